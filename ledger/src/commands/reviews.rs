//! The sign-off of an agent's access review. It changes no state: its entry is the record.

use proofline_proto::v1;

use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::commands;
use crate::limits::REASON_BYTES_MAX;
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::storage::key;
use crate::storage::row::AgentRow;
use crate::storage::store::Table;
use crate::storage::writes::WriteSet;

commands! { |tx, context|
    [1 Registrar from 3] SignOffReview(request) of Tenant(&request.tenant_id), changes NoSigner =>
        check(tx.writes, request, context.now.0);
}

fn check(
    writes: &WriteSet<'_>,
    review: &v1::SignOffReview,
    now_unix_ns: u64,
) -> Result<(), ApplyError> {
    if review.decision() == v1::ReviewDecision::Unspecified
        || review.reason.is_empty()
        || review.reason.len() > REASON_BYTES_MAX
    {
        return Err(Refusal::Malformed(
            "a sign-off needs a decision, and a reason of at most 1,024 bytes",
        )
        .into());
    }
    if review.from_unix_ns >= review.to_unix_ns.min(now_unix_ns) {
        return Err(Refusal::Malformed("the reviewed period is empty, or has not begun").into());
    }

    match writes.read::<AgentRow>(
        Table::Agents,
        &key::scoped(&review.tenant_id, &review.agent_id),
    )? {
        Some(_) => Ok(()),
        None => Err(Refusal::UnknownSubject {
            what: "agent",
            name: review.agent_id.clone(),
        }
        .into()),
    }
}
