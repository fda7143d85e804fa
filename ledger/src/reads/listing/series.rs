//! A series of sessions, for a client that names none.
//!
//! The ledger's state alone decides which session of a series is current, so all relays agree. A
//! session's id is the series, a hyphen, and a serial: the hour in which it began, times 1,000, plus
//! a count. It ends with its seal. It also ends a day after that hour, unless a new session would
//! escape a containment or lose an approval.

use proofline_proto::{units::HOUR_NS, v1};

use crate::ids::{SessionOrdinal, UnixNanos};
use crate::limits::APPROVAL_WAITS_NS;
use crate::model::target::target_key;
use crate::storage::row::{self, ApprovalRow, SessionHeadRow, SessionRow, TargetRow};
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};
use crate::storage::{key, scan};

const SERIALS_PER_HOUR: u64 = 1_000;
const LIFETIME_HOURS: u64 = 24;

/// Returns the id of a series' current session, which may not have begun, and the end of its day.
pub fn current_session(
    store: &impl Store,
    tenant: &str,
    series: &str,
    now: UnixNanos,
) -> Result<(String, UnixNanos), StoreFault> {
    let id_of = |serial: u64| format!("{series}-{serial:08x}");
    let end_of = |serial: u64| UnixNanos((serial / SERIALS_PER_HOUR + LIFETIME_HOURS) * HOUR_NS);
    let this_hour = now.0 / HOUR_NS * SERIALS_PER_HOUR;

    // The bound keeps a collector's invented id from becoming a session that never ends.
    let range = KeyRange {
        from: &key::scoped(tenant, &id_of(0)),
        to: &key::scoped(tenant, &id_of(this_hour + 2 * SERIALS_PER_HOUR)),
    };
    let latest = store.scan(Table::Sessions, range, Direction::Descending, 1)?;
    let latest = latest.first().and_then(|row| {
        let digits = std::str::from_utf8(row.key.last_chunk::<8>()?).ok()?;
        u64::from_str_radix(digits, 16).ok()
    });

    let serial = match latest {
        Some(serial) if continues(store, tenant, &id_of(serial), end_of(serial), now)? => serial,
        Some(serial) => this_hour.max(serial + 1),
        None => this_hour,
    };
    Ok((id_of(serial), end_of(serial)))
}

fn continues(
    store: &impl Store,
    tenant: &str,
    session: &str,
    end: UnixNanos,
    now: UnixNanos,
) -> Result<bool, StoreFault> {
    let target = v1::Target {
        kind: v1::TargetKind::Session.into(),
        tenant_id: tenant.to_owned(),
        id: session.to_owned(),
    };
    if row::read::<TargetRow>(store, Table::Contained, &target_key(&target))?.is_some() {
        return Ok(true);
    }

    let key = key::scoped(tenant, session);
    let bound = row::read::<SessionRow>(store, Table::Sessions, &key)?.unwrap_or_default();
    let head = key::session_head(SessionOrdinal(bound.ordinal));
    let head = row::read::<SessionHeadRow>(store, Table::SessionHeads, &head)?;
    if head.is_none_or(|head| head.sealed_at.is_some()) {
        return Ok(false);
    }
    if now < end {
        return Ok(true);
    }

    let mut awaits_approval = false;
    scan::each_row_under(store, Table::Approvals, &key, |row| {
        let approval: ApprovalRow = row::decode(Table::Approvals, &row.key, &row.value)?;
        awaits_approval |= match approval.verdict() {
            v1::Verdict::Unspecified => now.0 <= approval.asked_unix_ns + APPROVAL_WAITS_NS,
            v1::Verdict::Allow => {
                approval.used_by.or(approval.withdrawn_by).is_none()
                    && now.0 < approval.expires_unix_ns
            }
            v1::Verdict::Deny | v1::Verdict::RequireApproval | v1::Verdict::StepUp => false,
        };
        Ok(())
    })?;
    Ok(awaits_approval)
}
