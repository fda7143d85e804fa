//! Rewrites the times in inherited rows when a successor begins before its predecessor ended.
//!
//! Invariant: no verdict becomes milder, neither now nor when the true time reaches the false one.

use crate::events::facts::day_counters::{self, CounterRow};
use crate::ids::UnixNanos;
use proofline_proto::v1;
use prost::Message;

use crate::limits::APPROVAL_WAITS_NS;
use crate::limits::OPEN_REQUEST_KEPT_NS;
use crate::state::approval_scope::CoveredRow;
use crate::state::blocked_calls::BlockedCallRow;
use crate::state::requests::RequestRow;
use crate::storage::fact_rows::{CredentialRow, SessionTraits};
use crate::storage::row::{self, ApprovalRow, OutboxRow, OutletRow};
use crate::storage::scan::each_row_under;
use crate::storage::sets::Set;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

pub(super) fn redate_rows(
    writes: &mut WriteSet<'_>,
    stretch: v1::MisdatedStretch,
) -> Result<(), StoreFault> {
    let v1::MisdatedStretch {
        after_unix_ns,
        until_unix_ns: now,
        ..
    } = stretch;

    // Every approval ends: an older one had expired under the false time, and must not return.
    rewrite(
        writes,
        Table::Approvals,
        &[],
        |approval: &mut ApprovalRow| {
            approval.expires_unix_ns = approval.expires_unix_ns.min(now);
            for approver in &mut approval.approvers {
                approver.expires_unix_ns = approver.expires_unix_ns.min(now);
            }
            if approval.asked_unix_ns > after_unix_ns
                || approval.verdict() == v1::Verdict::Unspecified
            {
                approval.asked_unix_ns = approval
                    .asked_unix_ns
                    .min(now.saturating_sub(APPROVAL_WAITS_NS + 1));
            }
        },
    )?;
    end_scopes(writes, now)?;

    rewrite(
        writes,
        Table::SessionTraits,
        &[],
        |session: &mut SessionTraits| {
            if session.stepped_up_unix_ns > after_unix_ns {
                session.stepped_up_unix_ns = 0;
                session.step_up_acr.clear();
            }
            for time in session
                .denied_unix_ns
                .iter_mut()
                .chain(&mut session.spawned_unix_ns)
            {
                *time = stretch.latest(*time);
            }
        },
    )?;

    // A credential is as old as it can be. 0 would mean that it was never seen.
    rewrite(
        writes,
        Table::CredentialsSeen,
        &[],
        |credential: &mut CredentialRow| {
            credential.first_seen_unix_ns = credential.first_seen_unix_ns.min(after_unix_ns.max(1));
        },
    )?;

    // A call that is dated in the future would keep all later ones from expiring.
    rewrite(
        writes,
        Table::Members,
        &[Set::BlockedCalls as u8],
        |call: &mut BlockedCallRow| {
            call.committed_unix_ns = call.committed_unix_ns.min(now);
        },
    )?;

    rewrite(
        writes,
        Table::Members,
        &[Set::Requests as u8],
        |request: &mut RequestRow| {
            request.expires_unix_ns = request
                .expires_unix_ns
                .min(now.saturating_add(OPEN_REQUEST_KEPT_NS));
        },
    )?;

    // What is dated in the future would count against the daily limits until then.
    let hour = day_counters::hour(UnixNanos(now));
    rewrite(
        writes,
        Table::Members,
        &[Set::DayCounters as u8],
        |counter: &mut CounterRow| {
            counter
                .hours
                .iter_mut()
                .for_each(|it| it.hour = it.hour.min(hour));
        },
    )?;

    // Escalations and the list of calls without an outcome count from these times.
    rewrite(writes, Table::Outbox, &[], |message: &mut OutboxRow| {
        message.committed_unix_ns = message.committed_unix_ns.min(now)
    })?;
    rewrite(writes, Table::Outlets, &[], |outlet: &mut OutletRow| {
        outlet.active_since_unix_ns = outlet.active_since_unix_ns.min(now)
    })?;
    each_row_under(&writes.store(), Table::Unresolved, &[], |intent| {
        if intent.value[..] > now.to_be_bytes()[..] {
            writes.put_bytes(Table::Unresolved, &intent.key, now.to_be_bytes());
        }
        Ok(())
    })
}

pub(super) fn end_scopes(writes: &mut WriteSet<'_>, now: u64) -> Result<(), StoreFault> {
    rewrite(
        writes,
        Table::Members,
        &[Set::AgentApprovals as u8],
        |scope: &mut CoveredRow| {
            scope.until_unix_ns = scope.until_unix_ns.min(now);
        },
    )
}

/// Applies a change to each row under a prefix, and writes those that it has changed.
pub(super) fn rewrite<T: Message + Default + Clone + PartialEq>(
    writes: &mut WriteSet<'_>,
    table: Table,
    prefix: &[u8],
    change: impl Fn(&mut T),
) -> Result<(), StoreFault> {
    each_row_under(&writes.store(), table, prefix, |found| {
        let before: T = row::decode(table, &found.key, &found.value)?;
        let mut after = before.clone();
        change(&mut after);

        if after != before {
            writes.put(table, &found.key, &after);
        }
        Ok(())
    })
}
