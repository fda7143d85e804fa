//! The table of changes: every signed command of the period that is not a response to an agent's
//! action.

use proofline_proofs::{LogEntry, Moment, signed_command};
use proofline_proto::v1::{command::Action, entry_core::Body};

use super::{Table, joined, time};
use crate::layout1;
use crate::model::{ChangeHistory, FieldChange, RuleChange};

/// The fields that say why a command was given.
const REASONS: [&str; 4] = ["reason", "ground", "matter", "description"];
/// The lists of a purpose that restrict nothing if they are empty.
const PURPOSE_LISTS: [&str; 2] = ["allowed_tools", "allowed_resources"];

#[derive(Clone, Debug)]
pub(in crate::audit) struct ChangeRow {
    pub(in crate::audit) at: Moment,
    pub(in crate::audit) category: &'static str,
    pub(in crate::audit) subject: String,
    /// Whether it alters or removes what an earlier command set.
    pub(in crate::audit) replaces: bool,
    change: String,
    details: String,
    is_for_all_tenants: bool,
    signed_by: String,
    reason: String,
}

#[derive(Clone, Debug, Default)]
pub(in crate::audit) struct ChangeRows {
    pub(in crate::audit) rows: Vec<ChangeRow>,
    history: ChangeHistory,
}

impl ChangeRows {
    /// Adds a command of the period, or from before it. `rules` is what an activation changed.
    pub(in crate::audit) fn add(
        &mut self,
        entry: &LogEntry,
        action: &Action,
        tenant: Option<&str>,
        rules: Option<RuleChange>,
        is_within: bool,
    ) {
        if matches!(action, Action::StageRules(_)) {
            return;
        }
        let mut fields = self.history.add(action);
        if !is_within {
            return;
        }

        let (category, subject_path) = subject_of(action);
        let mut take = |paths: &[&str]| {
            let taken = fields.extract_if(.., |field| paths.contains(&field.path.as_str()));
            joined(taken.flat_map(|field| field.values))
        };
        let subject = take(&[subject_path]);
        let reason = take(&REASONS);
        take(&["tenant_id"]);

        let (details, replaces) = match &rules {
            Some(rules) => describe_rules(rules),
            None => describe_fields(action, &fields),
        };
        let signatures = signed_command(entry)
            .into_iter()
            .flat_map(|command| &command.signatures);
        self.rows.push(ChangeRow {
            at: Moment::from_entry(entry),
            category,
            subject,
            replaces,
            change: match &entry.body {
                Body::ErasureDeferred(deferred) => {
                    format!("erasure blocked by hold {}", deferred.hold_id)
                }
                _ => layout1::change(action).unwrap_or(action.name()).to_owned(),
            },
            details,
            is_for_all_tenants: tenant == Some("*"),
            signed_by: joined(signatures.map(|signature| &signature.operator_id)),
            reason,
        });
    }

    pub(super) fn table(&self) -> Table {
        let tenants = |is_for_all| {
            if is_for_all {
                "all tenants"
            } else {
                "this tenant"
            }
        };

        Table::new(
            "changes",
            &self.rows,
            &[
                ("entry", &|row| row.at.index.to_string()),
                ("committed", &|row| time(row.at.unix_ns)),
                ("category", &|row| row.category.to_owned()),
                ("change", &|row| row.change.clone()),
                ("subject", &|row| row.subject.clone()),
                ("details", &|row| row.details.clone()),
                ("applies_to", &|row| {
                    tenants(row.is_for_all_tenants).to_owned()
                }),
                ("signed_by", &|row| row.signed_by.clone()),
                ("reason", &|row| row.reason.clone()),
            ],
        )
    }
}

/// Returns the category of a command, and the field that names its subject.
fn subject_of(action: &Action) -> (&'static str, &'static str) {
    match action {
        Action::ActivateRules(_) | Action::ActivateExceptions(_) => ("rules", ""),
        Action::DeclarePurpose(_) => ("access", "purpose_id"),
        Action::GrantRole(_) | Action::RevokeRole(_) => ("access", "grant.spiffe_id"),
        Action::RegisterOperator(_) => ("access", "operator.operator_id"),
        Action::RevokeOperator(_) | Action::RegisterPasskey(_) | Action::RevokePasskey(_) => {
            ("access", "operator_id")
        }
        Action::RegisterCollector(_)
        | Action::RevokeCollector(_)
        | Action::SetPrivacyCheck(_)
        | Action::SetMapExemption(_) => ("access", "collector_id"),
        Action::RegisterTokenKey(_) => ("access", "key.key_id"),
        Action::RevokeTokenKey(_) => ("access", "key_id"),
        Action::RegisterAgent(_) | Action::RevokeAgent(_) | Action::ChangeAgentState(_) => {
            ("agents", "agent_id")
        }
        Action::RegisterServer(_) => ("tools", "server_id"),
        Action::PinTool(_) => ("tools", "tool_name"),
        Action::PlaceHold(_) => ("data", "target.id"),
        Action::ReleaseHold(_) => ("data", "hold_id"),
        Action::EraseSubject(_) => ("data", "subject"),
        Action::ErasePayloads(_) => ("data", "session_ids"),
        Action::WithdrawErasure(_) => ("data", "order_index"),
        Action::SetRetention(_) | Action::ChangePseudonymKeys(_) => ("data", ""),
        Action::RegisterOutlet(_) => ("ledger", "outlet.outlet_id"),
        Action::RemoveOutlet(_) | Action::ResumeOutlet(_) | Action::VerifyOutlet(_) => {
            ("ledger", "outlet_id")
        }
        Action::RegisterNode(_) => ("ledger", "node.name"),
        Action::RetireNode(_) => ("ledger", "node_id"),
        _ => ("ledger", ""),
    }
}

/// Lists the fields, those that changed first, and says whether any did.
fn describe_fields(action: &Action, fields: &[FieldChange]) -> (String, bool) {
    let is_purpose = matches!(action, Action::DeclarePurpose(_));
    let values = |values: &[String]| match values {
        [] if is_purpose => "any".to_owned(),
        [] => "none".to_owned(),
        some => joined(some),
    };
    let describe = |field: &FieldChange| match &field.replaced {
        Some(old) => format!(
            "{}: {} -> {}",
            field.path,
            values(old),
            values(&field.values)
        ),
        None => format!("{}: {}", field.path, values(&field.values)),
    };

    let (changed, kept): (Vec<_>, Vec<_>) =
        fields.iter().partition(|field| field.replaced.is_some());
    let unrestricted = PURPOSE_LISTS
        .into_iter()
        .filter(|path| is_purpose && fields.iter().all(|field| field.path != *path))
        .map(|path| format!("{path}: any"));

    let replaces = !changed.is_empty();
    let parts: Vec<_> = changed
        .into_iter()
        .chain(kept)
        .map(describe)
        .chain(unrestricted)
        .collect();
    (parts.join("; "), replaces)
}

/// Lists what an activation removed, changed and added, and says whether it did more than add.
fn describe_rules(change: &RuleChange) -> (String, bool) {
    let mut parts = vec![match change.rules {
        Some(1) => "1 rule".to_owned(),
        Some(rules) => format!("{rules} rules"),
        None => "rules not in this file".to_owned(),
    }];

    for (what, lists) in [("", &change.ids), (" tool maps", &change.maps)] {
        let named = ["removed", "changed", "added"]
            .into_iter()
            .zip(lists)
            .filter(|(_, names)| !names.is_empty());
        parts.extend(named.map(|(verb, names)| format!("{verb}{what}: {}", joined(names))));
    }

    let [removed, changed, _] = &change.ids;
    (parts.join("; "), !removed.is_empty() || !changed.is_empty())
}
