//! How layout 2 reads entries where the model has since been corrected.

use proofline_proofs::{LogEntry, action_of};
use proofline_proto::v1::{self, command::Action};

use crate::model::{Approvals, record_answer};

/// Adds an entry, and takes every answer as one to the newest request for its action.
pub(super) fn add_approval(approvals: &mut Approvals, entry: &LogEntry) {
    let (key, request) = match action_of(entry) {
        Some(Action::ResolveApproval(it)) => ((it.session_id, it.action_digest), it.intent_index),
        Some(Action::WithdrawApproval(it)) => ((it.session_id, it.action_digest), it.intent_index),
        _ => return approvals.add(entry),
    };
    record_answer(approvals.newest_as(key, request), entry);
}

/// Returns an entry without the mark of a lost directory, which is then one dropped event.
pub(super) fn without_lost_directory(entry: &LogEntry) -> LogEntry {
    let mut plain = entry.clone();
    plain.event.iter_mut().for_each(|it| it.correlation = None);
    plain
}

/// Ranks every known outcome alike.
pub(super) fn outcome_rank(outcome: &v1::ActionOutcome) -> u8 {
    u8::from(outcome.status() != v1::OutcomeStatus::Unknown)
}
