//! Rate limits: how much a collector may add to the log per hour of commit time.
//!
//! The quota counts events, new sessions, lane openings (one event each), and the bytes of
//! committed payloads, which every node stores once uploaded. A closing batch and an equivocation
//! occur at most once per epoch, so openings bound them. Commands need an operator and are not
//! counted.

use std::collections::BTreeSet;

use proofline_proto::units::HOUR_NS;
use proofline_proto::v1;

use crate::limits::{
    EVENTS_PER_HOUR_DEFAULT, PAYLOAD_BYTES_MAX, PAYLOAD_BYTES_PER_HOUR_DEFAULT,
    SESSIONS_PER_HOUR_DEFAULT,
};
use crate::model::apply_error::ApplyError;
use crate::model::event::ParsedEvent;
use crate::model::refusal::Refusal;
use crate::state::Ledger;
use crate::state::session::SessionClaim;
use crate::storage::key;
use crate::storage::row::QuotaRow;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Charges a batch of `events` to its collector's hourly quota. A batch that does not fit is
/// refused whole, before it is decoded. Writes nothing: the row belongs to the caller's entry.
pub(crate) fn reserve(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    registration: &v1::RegisterCollector,
    events: usize,
) -> Result<QuotaWindow, ApplyError> {
    let mut window = QuotaWindow::load(ledger, writes, registration)?;
    window.take_events(events as u64)?;
    Ok(window)
}

/// Charges a lane opening to its collector's hourly quota. It is an entry, and allows two more that
/// are not counted.
pub(crate) fn reserve_opening(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    registration: &v1::RegisterCollector,
) -> Result<QuotaRow, ApplyError> {
    let mut window = QuotaWindow::load(ledger, writes, registration)?;
    window.take_events(1)?;
    Ok(window.row)
}

/// A collector's quota for the current hour.
pub(crate) struct QuotaWindow {
    row: QuotaRow,
    events_max: u64,
    sessions_max: u64,
    payload_bytes_max: u64,
    renews_in_s: u64,
}

impl QuotaWindow {
    fn load(
        ledger: &Ledger,
        writes: &WriteSet<'_>,
        registration: &v1::RegisterCollector,
    ) -> Result<Self, StoreFault> {
        let now = ledger.log.now().0;
        let hour = now / HOUR_NS;
        let stored: QuotaRow = writes
            .read(Table::Quotas, &key::text(&registration.collector_id))?
            .unwrap_or_default();
        let row = if stored.hour == hour {
            stored
        } else {
            QuotaRow {
                hour,
                ..QuotaRow::default()
            }
        };

        Ok(Self {
            row,
            events_max: limit(registration.events_per_hour, EVENTS_PER_HOUR_DEFAULT),
            sessions_max: limit(registration.sessions_per_hour, SESSIONS_PER_HOUR_DEFAULT),
            payload_bytes_max: limit(
                registration.payload_bytes_per_hour,
                PAYLOAD_BYTES_PER_HOUR_DEFAULT,
            ),
            renews_in_s: ((hour + 1) * HOUR_NS - now).div_ceil(1_000_000_000),
        })
    }

    fn take_events(&mut self, count: u64) -> Result<(), Refusal> {
        self.check("events", self.row.events, count, self.events_max)?;
        self.row.events += count;
        Ok(())
    }

    /// Checks the batch against the payload and session quotas.
    pub(crate) fn admit(
        self,
        ledger: &mut Ledger,
        writes: &WriteSet<'_>,
        batch: &[ParsedEvent],
    ) -> Result<QuotaRow, ApplyError> {
        self.check_payloads(batch)?;

        // A batch opens at most one session per event, so look up sessions only if the quota might
        // be exceeded.
        if self.row.sessions.saturating_add(batch.len() as u64) > self.sessions_max {
            self.check_sessions(new_sessions(ledger, writes, batch)?)?;
        }

        Ok(self.row)
    }

    /// Only checks the quota; payloads are charged when their events are recorded.
    fn check_payloads(&self, batch: &[ParsedEvent]) -> Result<(), Refusal> {
        let bytes = batch.iter().flatten().map(payload_bytes).sum();
        self.check(
            "bytes of payloads",
            self.row.payload_bytes,
            bytes,
            self.payload_bytes_max,
        )
    }

    /// Only checks the quota; sessions are charged when they start.
    fn check_sessions(&self, new: u64) -> Result<(), Refusal> {
        self.check("sessions", self.row.sessions, new, self.sessions_max)
    }

    /// Tells apart what can never fit, and what will fit when the quota renews.
    fn check(&self, what: &'static str, used: u64, more: u64, limit: u64) -> Result<(), Refusal> {
        if more > limit {
            Err(Refusal::BeyondQuota {
                what,
                actual: more,
                limit,
            })
        } else if used.saturating_add(more) > limit {
            Err(Refusal::QuotaExceeded {
                what,
                limit,
                retry_after_s: self.renews_in_s,
            })
        } else {
            Ok(())
        }
    }
}

fn limit(registered: u64, default: u64) -> u64 {
    if registered == 0 { default } else { registered }
}

/// Returns the uploadable bytes of an event's payloads. Content above the payload size limit is
/// stored elsewhere and not counted.
pub(crate) fn payload_bytes(event: &v1::Event) -> u64 {
    let sizes = event
        .payloads
        .iter()
        .map(|commitment| commitment.size_bytes);
    sizes
        .filter(|bytes| *bytes <= PAYLOAD_BYTES_MAX as u64)
        .sum()
}

/// Counts the distinct sessions that a batch would start.
fn new_sessions(
    ledger: &mut Ledger,
    writes: &WriteSet<'_>,
    batch: &[ParsedEvent],
) -> Result<u64, StoreFault> {
    let mut seen = BTreeSet::new();
    for event in batch.iter().flatten() {
        let Some(claim) = SessionClaim::from_event(event) else {
            continue;
        };

        let key = key::scoped(claim.tenant, claim.id);
        if !seen.contains(&key) && ledger.sessions.find(writes, &key)?.is_none() {
            seen.insert(key);
        }
    }

    Ok(seen.len() as u64)
}
