//! The groups that must approve a call, and the people who count for them.
//!
//! Each rule that holds a call needs its own quorum; a rule without a group needs one responder. A
//! person counts for one quorum only. Every answer but the last is partial, and only adds its signers
//! to the request.
//!
//! Invariant: an approval counts only if it was given after the last change to the approvers of each
//! of its rules.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1;

use crate::commands::{passkeys, registry};
use crate::ids::{EntryIndex, UnixNanos};

use crate::model::apply_error::ApplyError;
use crate::model::refusal::{Refusal, already};
use crate::rules::RuleSet;
use crate::storage::row::{self, ApprovalRow, OperatorRow, PasskeysRow};
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;
use crate::storage::{key, sets};

/// Stands for the responders among groups.
const RESPONDERS: &str = "";

/// The rows of an apply in progress, or those of a listing.
pub(crate) enum Rows<'a, 'w> {
    Pending(&'a WriteSet<'w>),
    Stored(&'a dyn Store),
}

/// A row of [`sets::Set::RuleApprovers`].
#[derive(Clone, PartialEq, prost::Message)]
struct RuleApproversRow {
    /// `None` if the rule has no group any more.
    #[prost(message, optional, tag = "1")]
    quorum: Option<v1::ApproverQuorum>,
    /// The activation that last changed it.
    #[prost(uint64, tag = "2")]
    changed_index: u64,
}

/// Who must approve a call that some rules hold.
#[derive(Debug, Default)]
pub(crate) struct Requirement {
    /// Empty if no rule names a group.
    pub(crate) quorums: Vec<v1::ApproverQuorum>,
    /// The last change to the approvers of any of the rules; 0 if there was none.
    pub(crate) changed_index: u64,
}

/// One key or passkey of an operator, within a tenant.
#[derive(Debug, Default)]
struct Credential {
    /// Empty for the signing key.
    passkey_id: Vec<u8>,
    subject: String,
    groups: Vec<String>,
}

impl Rows<'_, '_> {
    fn read<T: prost::Message + Default>(
        &self,
        table: Table,
        key: &[u8],
    ) -> Result<Option<T>, StoreFault> {
        match self {
            Self::Pending(writes) => writes.read(table, key),
            Self::Stored(store) => store
                .get(table, key)?
                .map(|it| row::decode(table, key, &it))
                .transpose(),
        }
    }

    fn credentials(&self, operator: &str, tenant: &str) -> Result<Vec<Credential>, StoreFault> {
        let with_role = |groups: Vec<String>, is_responder: bool| {
            Vec::from_iter(
                groups
                    .into_iter()
                    .chain(is_responder.then(|| RESPONDERS.to_owned())),
            )
        };

        let row: Option<OperatorRow> = self.read(Table::Operators, &key::text(operator))?;
        let key = row
            .filter(|it| it.revoked_at.is_none())
            .and_then(|it| it.key);
        let mut all = Vec::from_iter(key.map(|key| Credential {
            passkey_id: Vec::new(),
            groups: with_role(
                key.groups,
                key.roles.contains(&v1::OperatorRole::Responder.into()),
            ),
            subject: key.subject,
        }));

        let row: Option<PasskeysRow> = self.read(Table::Operators, &key::passkeys(operator))?;
        for registration in row.into_iter().flat_map(|it| it.passkeys) {
            let passkey_id = registration.passkey.unwrap_or_default().credential_id;
            let enrolments = registration.tenants.into_iter();
            all.extend(
                enrolments
                    .filter(|it| it.tenant_id == tenant)
                    .map(|it| Credential {
                        passkey_id: passkey_id.clone(),
                        subject: it.subject,
                        groups: with_role(it.groups, !it.confirms_only),
                    }),
            );
        }
        Ok(all)
    }

    /// Returns the credentials with which an operator has signed a command.
    fn signing(
        &self,
        signer: &v1::CommandSignature,
        tenant: &str,
    ) -> Result<Vec<Credential>, StoreFault> {
        let used = signer.assertion().map_or(&[][..], |it| &it.credential_id);
        let mut all = self.credentials(&signer.operator_id, tenant)?;
        all.retain(|it| it.passkey_id == used);
        Ok(all)
    }

    /// Returns whether a signer of an approval has been revoked since, or has left their group.
    pub(super) fn has_lost_approver(&self, approval: &ApprovalRow) -> Result<bool, StoreFault> {
        let signers = approval.signers.iter().map(|id| (id, None));
        let members = approval
            .approvers
            .iter()
            .map(|it| (&it.operator_id, Some(&it.group)));
        for (operator, group) in signers.chain(members) {
            let counts = |it: &Credential| group.is_none_or(|group| it.groups.contains(group));
            if !self
                .credentials(operator, &approval.tenant_id)?
                .iter()
                .any(counts)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the id and the subjects of an approver. Two who share one of those are one person.
    fn names(&self, approver: &v1::Approver, tenant: &str) -> Result<BTreeSet<String>, StoreFault> {
        let subjects = self
            .credentials(&approver.operator_id, tenant)?
            .into_iter()
            .map(|it| it.subject);
        let own = [approver.operator_id.clone(), approver.subject.clone()];
        Ok(subjects.chain(own).filter(|it| !it.is_empty()).collect())
    }
}

impl Requirement {
    pub(crate) fn load(rows: &Rows<'_, '_>, rules: &[impl AsRef<str>]) -> Result<Self, StoreFault> {
        let mut counts = BTreeMap::<String, u32>::new();
        let mut changed_index = 0;
        for rule in rules {
            let row: Option<RuleApproversRow> =
                rows.read(Table::Members, &sets::rule_approvers(rule.as_ref()))?;
            let row = row.unwrap_or_default();
            let (group, count) = row
                .quorum
                .map_or((RESPONDERS.to_owned(), 1), |it| (it.group, it.count));

            let highest = counts.entry(group).or_default();
            *highest = count.max(*highest);
            changed_index = changed_index.max(row.changed_index);
        }

        let has_group = counts.keys().any(|group| group != RESPONDERS);
        let quorums = counts.into_iter().rev().filter(|_| has_group);
        Ok(Self {
            quorums: quorums
                .map(|(group, count)| v1::ApproverQuorum { group, count })
                .collect(),
            changed_index,
        })
    }

    /// Returns the partial approvals of a request that still count.
    pub(crate) fn valid_approvers(
        &self,
        rows: &Rows<'_, '_>,
        request: &ApprovalRow,
        now: UnixNanos,
    ) -> Result<Vec<v1::Approver>, StoreFault> {
        let mut valid = Vec::new();
        for approver in &request.approvers {
            let credentials = rows.credentials(&approver.operator_id, &request.tenant_id)?;
            let is_member = credentials
                .iter()
                .any(|it| it.groups.contains(&approver.group));
            if is_member
                && approver.entry_index > self.changed_index
                && approver.expires_unix_ns > now.0
            {
                valid.push(approver.clone());
            }
        }
        Ok(valid)
    }

    /// Checks that each signer is a responder, or in a group that the call needs.
    pub(super) fn check_signers(
        &self,
        rows: &Rows<'_, '_>,
        signed: &v1::SignedCommand,
        tenant: &str,
    ) -> Result<(), ApplyError> {
        let is_needed = |group: &String| {
            group == RESPONDERS || self.quorums.iter().any(|it| it.group == *group)
        };
        for signer in &signed.signatures {
            if !rows
                .signing(signer, tenant)?
                .iter()
                .flat_map(|it| &it.groups)
                .any(is_needed)
            {
                return Err(self
                    .wrong_approver(&signer.operator_id, &self.quorums)
                    .into());
            }
        }
        Ok(())
    }

    /// Checks the approvers of an answer that becomes entry `index`, and returns them after the earlier
    /// ones.
    pub(super) fn add_approvers(
        &self,
        rows: &Rows<'_, '_>,
        request: &ApprovalRow,
        answer: &v1::ResolveApproval,
        signed: &v1::SignedCommand,
        index: EntryIndex,
        now: UnixNanos,
    ) -> Result<Vec<v1::Approver>, ApplyError> {
        let tenant = &request.tenant_id;
        let mut approvers = self.valid_approvers(rows, request, now)?;
        let needed = v1::ApproverQuorum::remaining(&self.quorums, &approvers);

        for signer in &signed.signatures {
            if answer
                .approvers
                .iter()
                .all(|it| it.operator_id != signer.operator_id)
            {
                return Err(self.wrong_approver(&signer.operator_id, &needed).into());
            }
        }
        for new in &answer.approvers {
            let mut has_signed = false;
            for signer in signed
                .signatures
                .iter()
                .filter(|it| it.operator_id == new.operator_id)
            {
                let is_named =
                    |it: &Credential| it.subject == new.subject && it.groups.contains(&new.group);
                has_signed |= rows.signing(signer, tenant)?.iter().any(is_named);
            }
            let is_needed = needed.iter().any(|it| it.group == new.group);
            if !has_signed || !is_needed || new.entry_index != 0 || new.expires_unix_ns != 0 {
                return Err(self.wrong_approver(&new.operator_id, &needed).into());
            }

            let names = rows.names(new, tenant)?;
            for earlier in &approvers {
                if !names.is_disjoint(&rows.names(earlier, tenant)?) {
                    return Err(already(
                        "approval of the person behind",
                        &new.operator_id,
                        "counted",
                    )
                    .into());
                }
            }
            approvers.push(v1::Approver {
                entry_index: index.0,
                expires_unix_ns: answer.expires_unix_ns,
                ..new.clone()
            });
        }

        // Readers take an approval that is not partial for a whole one, so the signers must have said which it is.
        let remaining = v1::ApproverQuorum::remaining(&self.quorums, &approvers);
        match (answer.partial, remaining.is_empty()) {
            (true, false) | (false, true) => Ok(approvers),
            (true, true) => Err(Refusal::Approvers(
                "another approver has answered meanwhile: approve again".to_owned(),
            )
            .into()),
            (false, false) => Err(Refusal::Approvers(format!(
                "the call also needs {}, so this approval must be partial",
                v1::ApproverQuorum::describe(&remaining)
            ))
            .into()),
        }
    }

    fn wrong_approver(&self, operator: &str, needed: &[v1::ApproverQuorum]) -> Refusal {
        if self.quorums.is_empty() {
            Refusal::OperatorLacksRole {
                operator: operator.to_owned(),
            }
        } else {
            Refusal::Approvers(format!(
                "the call needs {}, and operator {operator:?} does not count for that",
                v1::ApproverQuorum::describe(needed)
            ))
        }
    }
}

/// Records the groups that an activation changes, and refuses one that has too few members.
pub(crate) fn record_changes(
    writes: &mut WriteSet<'_>,
    before: Option<&RuleSet>,
    after: &RuleSet,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let quorum = |rules: Option<&RuleSet>, id: &str| rules?.rule(id)?.enforced_quorum().cloned();
    let rules = before.into_iter().chain([after]).flat_map(RuleSet::rules);
    let mut changed = BTreeSet::from_iter(rules.map(|it| it.id.as_str()));
    changed.retain(|id| quorum(before, id) != quorum(Some(after), id));

    for id in &changed {
        if let Some(needed) = quorum(Some(after), id)
            && let people = count_people(writes, &needed.group)?
            && people < needed.count
        {
            return Err(Refusal::Approvers(format!(
                "rule {id} needs {needed}, and that group has {people}. Two registrars add people with \
                 `proofline access operator register --group {}`",
                needed.group
            ))
            .into());
        }
    }

    for id in changed {
        let row = RuleApproversRow {
            quorum: quorum(Some(after), id),
            changed_index: index.0,
        };
        writes.put(Table::Members, sets::rule_approvers(id), &row);
    }
    Ok(())
}

/// Counts the different people of a group, in the tenant that has most of them.
fn count_people(writes: &WriteSet<'_>, group: &String) -> Result<u32, StoreFault> {
    let mut keys = registry::operators(writes)?;
    keys.retain(|(_, key)| key.groups.contains(group));
    let passkeys = passkeys::all(writes)?;
    let enrolments = || {
        let all = passkeys
            .iter()
            .flat_map(|it| it.tenants.iter().map(|tenant| (&it.operator_id, tenant)));
        all.filter(|(_, tenant)| tenant.groups.contains(group))
    };

    let in_tenant = |tenant: &str| {
        let of_keys = keys.iter().map(|(_, key)| [&key.operator_id, &key.subject]);
        let enrolled = enrolments().filter(|(_, it)| it.tenant_id == tenant);

        let (mut people, mut known) = (0, BTreeSet::new());
        for names in of_keys.chain(enrolled.map(|(operator, it)| [operator, &it.subject])) {
            people += u32::from(!names.iter().any(|it| known.contains(it)));
            known.extend(names);
        }
        people
    };
    let tenants = BTreeSet::from_iter(enrolments().map(|(_, it)| it.tenant_id.as_str()));
    Ok(tenants
        .into_iter()
        .map(in_tenant)
        .fold(in_tenant(""), u32::max))
}
