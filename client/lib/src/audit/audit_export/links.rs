//! What the record of one log needs to know of the others, because each log is read by itself.
//!
//! Nothing here needs a proof: it only selects further entries, and the verifier checks those.

use std::collections::BTreeMap;

use proofline_proto::{
    logs::log_of,
    v1::{self, EntryKind, command::Action},
};
use proofline_verifier::{
    LogEntry, action_of,
    model::{
        Containments, Incidents,
        call::{self, BlockedCalls, RanDespiteBlock},
    },
};

use super::Draft;
use crate::{audit::evidence_file::EvidenceExportError, connection::client::Client};

/// The most subjects that a node accepts in `reach_of`.
const REACH_SUBJECTS_MAX: usize = 64;
/// The same for `inherited_purposes`.
const INHERITED_PURPOSES_MAX: usize = 1_024;
/// The same for `blocked_calls_of`.
const BLOCKED_SESSIONS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Links {
    /// Who was contained. A session may have begun in an earlier log than its containment.
    pub(super) reach_of: Vec<v1::Target>,
    /// The purposes with an expiry with which each log began.
    inherited_purposes: BTreeMap<u32, Vec<v1::DeclarePurpose>>,
    /// The sessions in which a call ran that an earlier log may have blocked, each with the last log
    /// that has such an outcome.
    late_outcomes: BTreeMap<String, u32>,
}

impl Links {
    pub(super) fn inherited_purposes(&self, log: u32) -> Vec<v1::DeclarePurpose> {
        let purposes = self.inherited_purposes.get(&log);
        purposes.cloned().unwrap_or_default()
    }

    pub(super) fn blocked_calls_of(&self, log: u32) -> Vec<String> {
        self.late_outcomes
            .iter()
            .filter(|(_, reported_in)| log < **reported_in)
            .map(|(session, _)| session.clone())
            .take(BLOCKED_SESSIONS_MAX)
            .collect()
    }
}

impl Client {
    pub(super) async fn read_links(
        &self,
        draft: &Draft<'_>,
        newest: u32,
    ) -> Result<Links, EvidenceExportError> {
        let query = draft.scope.query.clone().unwrap_or_default();
        let asks = |wanted| query.kinds().any(|kind| kind == wanted);
        let has_containments = asks(EntryKind::Containment);
        let has_calls_of_several_logs = newest > 0 && (query.activity || asks(EntryKind::Refusal));

        let mut links = Links::default();
        if !(has_containments || has_calls_of_several_logs) {
            return Ok(links);
        }

        // With the refusals come the outcomes of those that ran.
        let mut kinds = Vec::from_iter(has_calls_of_several_logs.then_some(EntryKind::Refusal));
        kinds.extend([
            EntryKind::Containment,
            EntryKind::Incident,
            EntryKind::Change,
        ]);

        let mut expiries = BTreeMap::<String, u64>::new();
        let mut containments = Containments::default();
        let mut incidents = Incidents::default();
        let mut blocked = BlockedCalls::default();
        let mut start = u64::MAX;
        for log in 0..=newest {
            let inherited = expiring_after(&expiries, query.from_unix_ns);
            links.inherited_purposes.insert(log, inherited);

            let mut request = v1::ReadTenantRecordRequest {
                context: true,
                ..draft.read_request(log)
            };
            if let Some(query) = &mut request.query {
                query.kinds = kinds.iter().copied().map(i32::from).collect();
                query.activity = false;
            }

            let add = |entry: &LogEntry| {
                if entry.committed_unix_ns >= query.from_unix_ns
                    && entry.index.0 >= query.from_index
                {
                    start = start.min(entry.index.0);
                }
                if let Some(Action::DeclarePurpose(purpose)) = action_of(entry) {
                    expiries.insert(purpose.purpose_id, purpose.expires_unix_ns);
                }
                if blocked.add(entry).is_some_and(|ran| is_late(ran, log)) {
                    let session = call::session_id(entry).to_owned();
                    links.late_outcomes.insert(session, log);
                }
                containments.add(entry);
                incidents.add(entry);
            };
            self.scan_record(log, request, add).await?;
        }

        if has_containments {
            links.reach_of = containments.subjects_since(start, &incidents);
            links.reach_of.truncate(REACH_SUBJECTS_MAX);
        }
        Ok(links)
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

/// Returns whether a call that ran in a log may have been blocked in an earlier one.
fn is_late(ran: RanDespiteBlock<'_>, log: u32) -> bool {
    match ran {
        RanDespiteBlock::UnknownCall => true,
        RanDespiteBlock::Call(call) => log_of(call.first_report) < log,
    }
}
