//! Compares the collector's pseudonym keys with those that the ledger lists for its tenant.

use std::time::{Duration, Instant};

use proofline_filter::{KeyError, TenantFilter};
use proofline_privacy::{EventFilter, PseudonymKey, may_have_digest};
use proofline_proto::v1::{self, FilterStep, LedgerCall};
use prost::Message as _;

use super::calls::{Calls, Stop};

/// After this long the ledger is asked again, because an upgrade makes it take the filter's mark.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct KeyCheck {
    request: Vec<u8>,
    asked_at: Option<Instant>,
}

impl KeyCheck {
    pub(super) fn new(collector_id: &str) -> Self {
        let request = v1::GetCollectorHeadRequest {
            collector_id: collector_id.to_owned(),
            lane: 0,
        };
        Self {
            request: request.encode_to_vec(),
            asked_at: None,
        }
    }

    /// Nothing is proposed or signed before the first check has passed.
    pub(super) fn refresh(
        &mut self,
        step: FilterStep,
        filter: &TenantFilter,
        calls: &Calls,
    ) -> Result<(), Stop> {
        let may_fail = filter.has_checked_keys() || step == FilterStep::Record;
        if may_fail
            && self
                .asked_at
                .is_some_and(|at| at.elapsed() < CHECK_INTERVAL)
        {
            return Ok(());
        }

        let call = LedgerCall {
            method: "Ingest/GetCollectorHead".to_owned(),
            request: self.request.clone(),
            may_fail,
            ..Default::default()
        };
        if let Some(head) = calls.response(&call)? {
            filter.check_keys(&head)?;
        }
        self.asked_at = Some(Instant::now());
        Ok(())
    }
}

/// Loads or creates the keys that an event needs. Returns `false` if there are none, and the ledger
/// has not yet said whether they may be created: the event then waits for its pass before the
/// signature, so that an outage does not lose it.
pub(super) fn prepare(filter: &TenantFilter, event: &mut v1::Event) -> Result<bool, KeyError> {
    let encoded = event.encode_to_vec();
    let probe = EventFilter::new(filter.redactor(), PseudonymKey::new([0; 32]));
    let needs_keys = filter.may_change(&encoded)
        && (may_have_digest(&encoded)
            || probe.would_change_names(event)
            || probe.would_change(event));
    if !needs_keys {
        return Ok(true);
    }

    match filter.load_or_list_keys(&event.tenant_id) {
        Err(KeyError::Missing { .. }) if !filter.has_checked_keys() => Ok(false),
        loaded => loaded.map(|()| true),
    }
}
