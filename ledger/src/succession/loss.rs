//! Ends the permissions that the lost entries may have used up or withdrawn.
//!
//! Invariant: no verdict becomes milder, so a refusal stays in force.

use proofline_proto::v1;

use super::time_repair::{end_scopes, rewrite};
use crate::ids::UnixNanos;
use crate::storage::row::ApprovalRow;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

pub(super) fn end_approvals(writes: &mut WriteSet<'_>, now: UnixNanos) -> Result<(), StoreFault> {
    rewrite(writes, Table::Approvals, &[], |row: &mut ApprovalRow| {
        if row.verdict() == v1::Verdict::Allow {
            row.expires_unix_ns = row.expires_unix_ns.min(now.0);
            row.scope_until_unix_ns = row.scope_until_unix_ns.min(now.0);
        } else {
            row.approvers.clear();
        }
    })?;
    end_scopes(writes, now.0)
}
