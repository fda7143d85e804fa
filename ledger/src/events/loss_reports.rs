//! Loss reports: a collector's claim that an earlier log lost events which it had acknowledged.
//!
//! The claim is about the lane that signs it, and so about one tenant. The first report of a
//! collector about a log is listed, and sends a notice.

use crate::state::Tx;
use proofline_proto::{logs, v1};
use prost::Message as _;
use v1::entry_core::Body;

use crate::events::notices;
use crate::ids::EntryIndex;
use crate::state::Ledger;
use crate::storage::lists::{self, ListKind, ListPosition, ListState};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The finding that every report gets.
pub(crate) const RULE: &str = "built-in/events-lost";

pub(crate) fn report_in(event: &v1::Event) -> Option<&v1::LossReport> {
    match &event.body {
        Some(v1::event::Body::LossReport(report)) => Some(report),
        _ => None,
    }
}

/// Returns whether a report is about a log that ended in a loss.
pub(crate) fn is_possible(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    report: &v1::LossReport,
) -> Result<bool, StoreFault> {
    if report.log >= ledger.log.size().log() {
        return Ok(false);
    }

    // The genesis entry of the next log says how that log ended.
    let successor = ledger
        .log
        .core(writes, EntryIndex(logs::first(report.log + 1)))?
        .and_then(|core| core.body);
    let Some(Body::Genesis(genesis)) = successor else {
        return Ok(false);
    };
    Ok(genesis
        .predecessor
        .as_ref()
        .is_some_and(|end| end.loss().is_some()))
}

/// Lists the report in the next entry and notifies the tenant's webhooks, unless the collector has
/// reported on that log before.
pub(crate) fn record(
    tx: &mut Tx<'_, '_>,
    event: &v1::Event,
    collector_id: &str,
    log: u32,
) -> Result<(), StoreFault> {
    let tenant = event.tenant_id.as_str();
    let index = tx.ledger.log.next().0;

    let reporter = lists::session(tenant, collector_id);
    let reported = ListPosition {
        list: ListKind::LossReporters,
        tenant: &reporter,
        state: ListState::Open,
        number: log.into(),
    };
    if tx.writes.bytes(Table::Listed, &reported.key())?.is_some() {
        return Ok(());
    }
    reported.enter(tx.writes, &index.to_be_bytes());

    let row = v1::RecordedLossReport {
        log,
        tenant_id: tenant.to_owned(),
        collector_id: collector_id.to_owned(),
        index,
    }
    .encode_to_vec();
    for tenant in [tenant, "*"] {
        ListPosition {
            list: ListKind::LossReports,
            tenant,
            state: ListState::Open,
            number: index,
        }
        .enter(tx.writes, &row);
    }

    let description = format!(
        "Collector {collector_id} reports that log {log} lost events which it had acknowledged"
    );
    notices::enqueue_for_all(tx, event, RULE, &description)
}
