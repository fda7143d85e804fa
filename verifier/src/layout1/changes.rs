//! The table of changes: every signed command of the period that is not a response to an agent's
//! action.

use proofline_proofs::LogEntry;
use proofline_proto::v1::{self, command::Action, entry_core::Body};

use super::describe::{self, words};
use super::table::{Column, Signed, Style, Table, joined, optional, target, time};

const COLUMNS: [Column; 9] = [
    ("entry", Style::Number),
    ("committed", Style::Time),
    ("category", Style::Label),
    ("change", Style::Text),
    ("subject", Style::Text),
    ("details", Style::Text),
    ("applies_to", Style::Hidden),
    ("signed_by", Style::Text),
    ("reason", Style::Text),
];

#[derive(Debug, Default)]
pub(super) struct Changes(Vec<[String; COLUMNS.len()]>);

impl Changes {
    /// Adds a command. `rule_changes` says what an activation changed.
    pub(super) fn add(
        &mut self,
        entry: &LogEntry,
        tenant: Option<&str>,
        action: &Action,
        rule_changes: Option<String>,
    ) {
        let Some((name, (category, subject, details, reason))) =
            describe::change(action).zip(cells(action))
        else {
            return;
        };
        let Signed { by, reason, .. } = Signed::from_entry(entry, reason);
        let change = match &entry.body {
            Body::ErasureDeferred(deferred) => {
                format!("erasure blocked by hold {}", deferred.hold_id)
            }
            _ => name.to_owned(),
        };
        let applies_to = if tenant == Some("*") {
            "all tenants"
        } else {
            "this tenant"
        }
        .to_owned();
        let (index, committed, details) = (
            entry.index.to_string(),
            time(entry.committed_unix_ns),
            rule_changes.unwrap_or(details),
        );
        self.0.push([
            index,
            committed,
            category.to_owned(),
            change,
            subject,
            details,
            applies_to,
            by,
            reason,
        ]);
    }

    pub(super) fn table(self) -> Table {
        Table::new("changes", "Changes", &COLUMNS, self.0)
    }
}

/// Returns a change's category, subject, details and reason; `None` for a command that is none.
fn cells(action: &Action) -> Option<(&'static str, String, String, &str)> {
    let none = String::new;
    let any = |values: &[String]| {
        if values.is_empty() {
            "any".to_owned()
        } else {
            joined(values)
        }
    };
    let owners = |business: &str, technical: &str| {
        let or_none = |owner: &str| {
            if owner.is_empty() {
                "none".to_owned()
            } else {
                owner.to_owned()
            }
        };
        format!(
            "business owner: {}; technical owner: {}",
            or_none(business),
            or_none(technical)
        )
    };
    let grant = |grant: &Option<v1::RoleGrant>| {
        let grant = grant.clone().unwrap_or_default();
        (
            "access",
            grant.spiffe_id.clone(),
            format!(
                "{} of tenant {}",
                words(grant.role().label()),
                grant.tenant_id
            ),
            "",
        )
    };
    Some(match action {
        Action::ActivateRules(it) => ("rules", none(), none(), &it.reason),
        Action::DeclarePurpose(it) => {
            let details = format!(
                "tools: {}; resources: {}",
                any(&it.allowed_tools),
                any(&it.allowed_resources)
            );
            ("access", it.purpose_id.clone(), details, &it.description)
        }
        Action::GrantRole(it) => grant(&it.grant),
        Action::RevokeRole(it) => grant(&it.grant),
        Action::RegisterOperator(it) => {
            let operator = it.operator.clone().unwrap_or_default();
            (
                "access",
                operator.operator_id.clone(),
                joined(operator.roles().map(|role| words(role.label()))),
                "",
            )
        }
        Action::RevokeOperator(it) => ("access", it.operator_id.clone(), none(), &it.reason),
        Action::RegisterPasskey(it) => (
            "access",
            it.operator_id.clone(),
            format!(
                "passkey for tenants: {}",
                joined(it.tenants.iter().map(|it| &it.tenant_id))
            ),
            "",
        ),
        Action::RevokePasskey(it) => (
            "access",
            it.operator_id.clone(),
            "one passkey".to_owned(),
            &it.reason,
        ),
        Action::RegisterCollector(it) => (
            "access",
            it.collector_id.clone(),
            format!("agents: {}", joined(&it.agents)),
            "",
        ),
        Action::RevokeCollector(it) => ("access", it.collector_id.clone(), none(), &it.reason),
        Action::RegisterAgent(it) => (
            "agents",
            it.agent_id.clone(),
            owners(&it.business_owner, &it.technical_owner),
            "",
        ),
        Action::RevokeAgent(it) => ("agents", it.agent_id.clone(), none(), &it.reason),
        Action::ChangeAgentState(it) => (
            "agents",
            it.agent_id.clone(),
            words(it.state().label()),
            &it.reason,
        ),
        Action::RegisterServer(it) => {
            let state = if it.approved {
                "approved"
            } else {
                "not approved"
            };
            (
                "tools",
                it.server_id.clone(),
                format!(
                    "{state}; {}",
                    owners(&it.business_owner, &it.technical_owner)
                ),
                "",
            )
        }
        Action::PinTool(it) => (
            "tools",
            it.tool_name.clone(),
            it.server_id.clone(),
            &it.reason,
        ),
        Action::PlaceHold(it) => (
            "data",
            optional(it.target.as_ref().map(target)),
            it.authority.clone(),
            &it.matter,
        ),
        Action::ReleaseHold(it) => ("data", format!("hold {}", it.hold_id), none(), &it.reason),
        Action::EraseSubject(it) => ("data", it.subject.clone(), none(), &it.ground),
        Action::ErasePayloads(it) if it.entry_index == 0 => {
            ("data", joined(&it.session_ids), none(), &it.ground)
        }
        Action::ErasePayloads(it) => (
            "data",
            format!("entry {}", it.entry_index),
            none(),
            &it.ground,
        ),
        Action::SetRetention(it) => ("data", none(), format!("{} days", it.days), &it.reason),
        Action::RegisterOutlet(it) => (
            "ledger",
            optional(it.outlet.as_ref().map(|outlet| &outlet.outlet_id)),
            none(),
            "",
        ),
        Action::RemoveOutlet(it) => ("ledger", it.outlet_id.clone(), none(), &it.reason),
        Action::ResumeOutlet(it) => ("ledger", it.outlet_id.clone(), none(), &it.reason),
        Action::VerifyOutlet(it) => ("ledger", it.outlet_id.clone(), none(), &it.reason),
        Action::RegisterNode(it) => (
            "ledger",
            optional(it.node.as_ref().map(|node| &node.name)),
            none(),
            "",
        ),
        Action::RetireNode(it) => ("ledger", format!("node {}", it.node_id), none(), &it.reason),
        Action::RaiseApplyVersion(it) => {
            ("ledger", none(), format!("version {}", it.to), &it.reason)
        }
        Action::EndLog(it) => (
            "ledger",
            none(),
            optional(it.time_repair.map(|_| "time set back")),
            &it.reason,
        ),
        Action::ConfirmRecovery(it) => ("ledger", none(), none(), &it.reason),
        Action::StageRules(_)
        | Action::SealSession(_)
        | Action::Contain(_)
        | Action::Release(_)
        | Action::ResolveApproval(_)
        | Action::WithdrawApproval(_)
        | Action::OpenIncident(_)
        | Action::AdvanceIncident(_)
        | Action::RegisterTokenKey(_)
        | Action::RevokeTokenKey(_)
        | Action::ActivateExceptions(_)
        | Action::ChangePseudonymKeys(_)
        | Action::SetPrivacyCheck(_)
        | Action::SetMapExemption(_)
        | Action::WithdrawErasure(_)
        | Action::SignOffReview(_) => return None,
    })
}
