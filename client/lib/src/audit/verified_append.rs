//! A verified append: it does not take one node's word for a receipt, but proves the entry under a
//! cosigned checkpoint.

use bytes::Bytes;
use proofline_proto::v1::{self, entry_core::Body};
use proofline_verifier::{EntryIndex, LogEntry, Policy};
use prost::Message as _;
use thiserror::Error;

use super::verified_entry::{ProofError, ProvenEntry};
use crate::{
    connection::client::Client,
    ingest::{
        append_error::AppendError,
        collector::{Collector, DeduplicationScope, SingleAppend, name_of},
    },
};

/// An event that is proven to be in the log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct VerifiedAppend {
    /// Its entry, and the checkpoint that covers it.
    pub proven: ProvenEntry,
    /// The ledger's decision, as that entry has it.
    pub decision: v1::Decision,
    /// The log had the event before, under its id. The decision is the one of that time, and
    /// permits nothing now.
    pub is_duplicate: bool,
}

/// Why an append is not verified.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum VerifiedAppendError {
    /// The event has no receipt. If it reached the journal, it is still sent later.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The event has `deduplicate`, which the ledger does not support yet. Nothing was appended.
    #[error("`deduplicate` needs apply version 4: upgrade the cluster")]
    NeedsUpgrade,
    /// A node acknowledged the event, but its entry could not be proven.
    #[error("entry {index} is acknowledged, but not verified: {source}")]
    Unproven {
        /// The entry that the receipt names.
        index: EntryIndex,
        /// Why.
        source: ProofError,
    },
    /// The ledger rejected the event: the proven entry is that rejection.
    #[error("the ledger rejected the event in entry {index}: {} {field}", reason.label())]
    Rejected {
        /// The entry of the rejection.
        index: EntryIndex,
        /// Why.
        reason: v1::RejectionReason,
        /// For a malformed event, the first invalid field.
        field: String,
    },
    /// The log has a different event under this id, so this one was not recorded.
    #[error("entry {index} has another event with the same id: give each event its own")]
    IdReused {
        /// The entry of the other event.
        index: EntryIndex,
    },
    /// The proven entry contradicts the receipt: the node that sent the receipt lied.
    #[error("NOT IN THE LOG: entry {index} does not have the {part} that its receipt claims")]
    WrongReceipt {
        /// The entry that the receipt names.
        index: EntryIndex,
        /// What differs.
        part: &'static str,
    },
}

impl Collector {
    /// Appends one event, and returns once its entry is under a checkpoint that `policy` trusts,
    /// and holds the event and the verdict of the receipt. That takes a fraction of a second longer
    /// than [`Self::append`].
    ///
    /// If the event has `deduplicate` and the log has its id, the first entry is proven instead.
    pub async fn append_verified(
        &mut self,
        event: &v1::Event,
        policy: &Policy,
    ) -> Result<VerifiedAppend, VerifiedAppendError> {
        if event.deduplicate {
            let (scope, _) = self
                .find_events(Vec::new())
                .await
                .map_err(AppendError::from)?;
            if scope == DeduplicationScope::NeedsUpgrade {
                return Err(VerifiedAppendError::NeedsUpgrade);
            }
        }

        let SingleAppend {
            signed,
            position,
            index,
            receipt,
        } = self.append_single(event).await?;
        let prover = OwnEntries {
            client: self.client(),
            collector_id: self.collector_id(),
            policy,
        };
        let index = EntryIndex(index);

        let Some(receipt) = receipt else {
            return prover.verify_first(&signed, index).await;
        };
        if receipt.rejection() == v1::RejectionReason::Duplicate {
            return prover
                .verify_first(&signed, EntryIndex(receipt.duplicate_of))
                .await;
        }

        let proven = prover.prove(index).await?;
        let decision = check_receipt(&proven.entry, &position, &signed, &receipt)?;
        Ok(VerifiedAppend {
            proven,
            decision,
            is_duplicate: false,
        })
    }
}

/// Proves the entries of one collector.
struct OwnEntries<'a> {
    client: &'a Client,
    collector_id: &'a str,
    policy: &'a Policy,
}

impl OwnEntries<'_> {
    /// Proves that entry `index` has the event that `repeat` repeats.
    async fn verify_first(
        &self,
        repeat: &Bytes,
        index: EntryIndex,
    ) -> Result<VerifiedAppend, VerifiedAppendError> {
        let proven = self.prove(index).await?;
        let (first, decision) = own_event(&proven.entry, self.collector_id)?;

        let wrong = || VerifiedAppendError::WrongReceipt {
            index,
            part: "event",
        };
        let first = v1::Event::decode(first.clone()).map_err(|_| wrong())?;
        let repeat = v1::Event::decode(repeat.clone()).map_err(|_| wrong())?;
        if name_of(&first) != name_of(&repeat) {
            return Err(wrong());
        }
        if without_attempt(first) != without_attempt(repeat) {
            return Err(VerifiedAppendError::IdReused { index });
        }

        Ok(VerifiedAppend {
            proven,
            decision,
            is_duplicate: true,
        })
    }

    async fn prove(&self, index: EntryIndex) -> Result<ProvenEntry, VerifiedAppendError> {
        let proven = self.client.proven_own_entry(self.policy, index).await;
        proven.map_err(|source| VerifiedAppendError::Unproven { index, source })
    }
}

/// Checks that an entry holds the event that was signed at `position`, and what its receipt says.
/// Returns its decision, or its rejection as an error.
fn check_receipt(
    entry: &LogEntry,
    position: &v1::BatchPosition,
    signed: &Bytes,
    receipt: &v1::EventReceipt,
) -> Result<v1::Decision, VerifiedAppendError> {
    let wrong = |part| VerifiedAppendError::WrongReceipt {
        index: entry.index,
        part,
    };

    match (&entry.body, &entry.decision) {
        (Body::Event(recorded), Some(decision))
            if recorded.at.as_ref() == Some(position) && recorded.event == signed =>
        {
            let is_as_told = receipt.rejection == 0
                && decision.verdict == receipt.verdict
                && decision.findings == receipt.findings
                && decision.token == receipt.token;
            is_as_told.then(|| decision.clone()).ok_or(wrong("verdict"))
        }
        (Body::Rejection(rejection), _) if rejection.at.as_ref() == Some(position) => {
            if rejection.reason != receipt.rejection {
                return Err(wrong("verdict"));
            }
            Err(VerifiedAppendError::Rejected {
                index: entry.index,
                reason: rejection.reason(),
                field: rejection.field.clone(),
            })
        }
        _ => Err(wrong("event")),
    }
}

/// Returns the exact event and the decision of an entry that this collector wrote.
fn own_event<'a>(
    entry: &'a LogEntry,
    collector_id: &str,
) -> Result<(&'a Bytes, v1::Decision), VerifiedAppendError> {
    match (&entry.body, &entry.decision) {
        (Body::Event(recorded), Some(decision))
            if recorded
                .at
                .as_ref()
                .is_some_and(|at| at.collector_id == collector_id) =>
        {
            Ok((&recorded.event, decision.clone()))
        }
        _ => Err(VerifiedAppendError::WrongReceipt {
            index: entry.index,
            part: "event",
        }),
    }
}

/// Clears what differs between two attempts to append one event: the time, the salted
/// commitments, and the filter's mark.
fn without_attempt(event: v1::Event) -> v1::Event {
    v1::Event {
        observed_unix_ns: 0,
        payloads: Vec::new(),
        filtered: None,
        tool_maps_digest: Vec::new(),
        ..event
    }
}

#[cfg(test)]
mod tests {
    use v1::Verdict::{Allow, Deny};

    use super::*;

    fn position(collector_id: &str, sequence: u64) -> v1::BatchPosition {
        v1::BatchPosition {
            collector_id: collector_id.to_owned(),
            sequence,
            count: 1,
            ..Default::default()
        }
    }

    fn event(id: u8) -> Bytes {
        let event = v1::Event {
            event_id: vec![id; 16],
            body: Some(v1::event::Body::RunStarted(Default::default())),
            ..Default::default()
        };
        event.encode_to_vec().into()
    }

    fn entry(body: Body, decision: Option<v1::Decision>) -> LogEntry {
        let core = v1::EntryCore {
            index: 7,
            decision,
            body: Some(body),
            ..Default::default()
        };
        let entry = v1::Entry {
            core: core.encode_to_vec().into(),
            ..Default::default()
        };
        LogEntry::parse_at(&entry.encode_to_vec(), EntryIndex(7)).unwrap()
    }

    fn recorded(at: v1::BatchPosition, event: Bytes, verdict: v1::Verdict) -> LogEntry {
        let decision = v1::Decision {
            verdict: verdict.into(),
            ..Default::default()
        };
        let recorded = v1::RecordedEvent {
            at: Some(at),
            event,
        };
        entry(Body::Event(recorded), Some(decision))
    }

    fn rejected(at: v1::BatchPosition) -> LogEntry {
        let rejection = v1::Rejection {
            at: Some(at),
            reason: v1::RejectionReason::Malformed.into(),
            ..Default::default()
        };
        entry(Body::Rejection(rejection), None)
    }

    /// Checks a receipt for event 1, which `gateway` signed as batch 5.
    fn check(entry: &LogEntry, receipt: &v1::EventReceipt) -> &'static str {
        match check_receipt(entry, &position("gateway", 5), &event(1), receipt) {
            Ok(_) => "verified",
            Err(VerifiedAppendError::Rejected { .. }) => "rejected",
            Err(VerifiedAppendError::WrongReceipt { part, .. }) => part,
            Err(error) => panic!("{error}"),
        }
    }

    #[test]
    fn false_receipt_is_noticed() {
        let allowed = v1::EventReceipt {
            verdict: Allow.into(),
            ..Default::default()
        };
        let own = || position("gateway", 5);

        let cases = [
            (recorded(own(), event(1), Allow), "verified"),
            (recorded(own(), event(1), Deny), "verdict"),
            (recorded(own(), event(2), Allow), "event"),
            (recorded(position("other", 5), event(1), Allow), "event"),
            // The same event, appended and allowed earlier.
            (recorded(position("gateway", 4), event(1), Allow), "event"),
            (rejected(own()), "verdict"),
        ];
        for (entry, expected) in cases {
            assert_eq!(check(&entry, &allowed), expected, "{:?}", entry.body);
        }
    }

    #[test]
    fn false_rejection_is_noticed() {
        let malformed = v1::EventReceipt {
            rejection: v1::RejectionReason::Malformed.into(),
            ..Default::default()
        };

        let cases = [
            (rejected(position("gateway", 5)), "rejected"),
            (rejected(position("gateway", 4)), "event"),
            (recorded(position("gateway", 5), event(1), Allow), "verdict"),
        ];
        for (entry, expected) in cases {
            assert_eq!(check(&entry, &malformed), expected, "{:?}", entry.body);
        }
    }
}
