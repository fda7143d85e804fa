//! Completes the approval of a call whose rules name groups.

use std::time::Duration;

use anyhow::{Result, bail};
use proofline_proto::v1::{self, ApproverQuorum};

use crate::{connection::Connection, json::Proto, registry};

/// How long a partial approval waits for the others by default: almost as long as its request can.
pub const PARTIAL_APPROVAL_LIFE: Duration = Duration::from_hours(23);

/// Who will sign an approval.
#[derive(Clone, Copy, Debug)]
pub enum Signers<'a> {
    /// The signing keys of these operators.
    Keys(&'a [String]),
    /// The passkey of the person with this subject.
    Passkey(&'a str),
}

/// Names the groups for which the signers approve, and says whether the call needs others. The ledger
/// checks both.
pub async fn name_approvers(
    answer: &mut v1::ResolveApproval,
    request: &v1::Approval,
    signers: Signers<'_>,
    connection: &Connection,
) -> Result<()> {
    let needed = &request.still_needed;
    if answer.verdict() != v1::Verdict::Allow || needed.is_empty() {
        return Ok(());
    }

    let operators = registry::approvers(&request.tenant_id, connection)
        .await?
        .value
        .operators;
    let size = |group: &str| {
        let is_member = |operator: &&Proto<v1::OperatorSummary>| {
            let of_key = operator.operator.iter().flat_map(|it| &it.groups);
            let enrolments = operator.passkeys.iter().flat_map(|it| &it.tenants);
            group.is_empty()
                || of_key
                    .chain(enrolments.flat_map(|it| &it.groups))
                    .any(|it| it == group)
        };
        operators.iter().filter(is_member).count()
    };

    for operator in &operators {
        let remaining = ApproverQuorum::remaining(needed, &answer.approvers);

        // A person counts once, so for the group that has the fewest others to spare.
        let spare = |approver: &v1::Approver| {
            let quorum = remaining.iter().find(|it| it.group == approver.group)?;
            Some(size(&quorum.group).saturating_sub(quorum.count as usize))
        };
        let candidates = memberships(operator, signers, &request.tenant_id).into_iter();
        let chosen = candidates
            .filter(|it| {
                is_new(it, &request.approvers)
                    && is_new(it, &answer.approvers)
                    && spare(it).is_some()
            })
            .min_by_key(spare);
        answer.approvers.extend(chosen);
    }

    if answer.approvers.is_empty() {
        let mut own = operators
            .iter()
            .flat_map(|it| memberships(it, signers, &request.tenant_id));
        let reason = if own.all(|it| is_new(&it, &request.approvers)) {
            "you are not among those"
        } else {
            "you have approved it already"
        };
        bail!(
            "this call still needs {}, and {reason}",
            ApproverQuorum::describe(needed)
        );
    }
    answer.partial = !ApproverQuorum::remaining(needed, &answer.approvers).is_empty();
    Ok(())
}

fn is_new(approver: &v1::Approver, counted: &[v1::Approver]) -> bool {
    counted
        .iter()
        .all(|it| it.operator_id != approver.operator_id && it.subject != approver.subject)
}

/// Returns an operator once for each of their groups, if they are among the signers.
fn memberships(
    operator: &v1::OperatorSummary,
    signers: Signers<'_>,
    tenant: &str,
) -> Vec<v1::Approver> {
    let mut found = Vec::new();
    let mut add = |operator_id: &str, subject: &str, groups: &[String], is_responder: bool| {
        let groups = groups.iter().cloned().chain(is_responder.then(String::new));
        found.extend(groups.map(|group| v1::Approver {
            operator_id: operator_id.to_owned(),
            subject: subject.to_owned(),
            group,
            ..Default::default()
        }));
    };

    match signers {
        Signers::Keys(ids) => {
            for key in operator
                .operator
                .iter()
                .filter(|it| ids.contains(&it.operator_id))
            {
                let is_responder = key.roles().any(|it| it == v1::OperatorRole::Responder);
                add(&key.operator_id, &key.subject, &key.groups, is_responder);
            }
        }
        Signers::Passkey(subject) => {
            for passkey in &operator.passkeys {
                let enrolments = passkey.tenants.iter();
                for it in enrolments.filter(|it| it.tenant_id == tenant && it.subject == subject) {
                    add(&passkey.operator_id, subject, &it.groups, !it.confirms_only);
                }
            }
        }
    }
    found
}

/// Takes the partial approvals that have expired out of a pending request. A node lists them, because its
/// time advances only with entries.
pub(super) fn drop_expired(request: &mut v1::Approval, now_ns: u64) {
    if request.verdict() != v1::Verdict::Unspecified {
        return;
    }

    for expired in request
        .approvers
        .extract_if(.., |it| it.expires_unix_ns <= now_ns)
    {
        match request
            .still_needed
            .iter_mut()
            .find(|it| it.group == expired.group)
        {
            Some(quorum) => quorum.count += 1,
            None => request.still_needed.push(ApproverQuorum {
                group: expired.group,
                count: 1,
            }),
        }
    }
}
