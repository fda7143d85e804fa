//! What the record of one log needs to know of the others, because each log is read by itself.
//!
//! Nothing here needs a proof: it only selects further entries, and the verifier checks those.

use std::collections::BTreeMap;

use proofline_proto::{
    logs::log_of,
    v1::{self, EntryKind, command::Action},
};
use proofline_verifier::{LogEntry, action_of};

use super::Draft;
use crate::{audit::evidence_file::EvidenceExportError, connection::client::Client};

/// The most purposes that a node accepts in `inherited_purposes`.
const INHERITED_PURPOSES_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct EarlierLogs {
    /// The purposes with an expiry with which each log began.
    inherited_purposes: BTreeMap<u32, Vec<v1::DeclarePurpose>>,
    /// Whether the period may have outcomes of blocked calls that the ledger forgot without a mark.
    pub(super) needs_refusals: bool,
}

impl EarlierLogs {
    pub(super) fn inherited_purposes(&self, log: u32) -> Vec<v1::DeclarePurpose> {
        let purposes = self.inherited_purposes.get(&log);
        purposes.cloned().unwrap_or_default()
    }
}

impl Client {
    pub(super) async fn read_earlier_logs(
        &self,
        draft: &Draft<'_>,
        newest: u32,
    ) -> Result<EarlierLogs, EvidenceExportError> {
        let query = draft.scope.query.clone().unwrap_or_default();
        let has_calls = query.activity
            || query
                .kinds()
                .any(|kind| matches!(kind, EntryKind::Refusal | EntryKind::Approval));
        let mut earlier = EarlierLogs {
            needs_refusals: newest > 0 && has_calls,
            ..EarlierLogs::default()
        };
        if !earlier.needs_refusals {
            return Ok(earlier);
        }

        let mut expiries = BTreeMap::<String, u64>::new();
        for log in 0..=newest {
            earlier
                .inherited_purposes
                .insert(log, expiring_after(&expiries, query.from_unix_ns));

            let mut request = draft.read_request(log);
            if let Some(query) = &mut request.query {
                query.kinds = vec![EntryKind::Change.into()];
                query.activity = false;
            }

            let add = |entry: &LogEntry| {
                if let Some(Action::DeclarePurpose(purpose)) = action_of(entry) {
                    expiries.insert(purpose.purpose_id, purpose.expires_unix_ns);
                }
                if let v1::entry_core::Body::StateCommitment(commitment) = &entry.body
                    && let Some(links_from) = commitment.links_from
                {
                    let is_before = entry.committed_unix_ns < query.from_unix_ns
                        || links_from <= query.from_index;
                    earlier.needs_refusals &= !is_before && log_of(links_from) > 0;
                }
            };
            self.scan_record(log, request, add).await?;
        }
        Ok(earlier)
    }
}

fn expiring_after(expiries: &BTreeMap<String, u64>, unix_ns: u64) -> Vec<v1::DeclarePurpose> {
    expiries
        .iter()
        .filter(|(_, expiry)| **expiry > unix_ns)
        .map(|(id, expiry)| v1::DeclarePurpose {
            purpose_id: id.clone(),
            expires_unix_ns: *expiry,
            ..Default::default()
        })
        .take(INHERITED_PURPOSES_MAX)
        .collect()
}
