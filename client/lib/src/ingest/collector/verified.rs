//! A verified append: it does not take one node's word for a receipt, but proves the entry under a
//! cosigned checkpoint.

use bytes::Bytes;
use proofline_proto::v1::{self, entry_core::Body};
use proofline_verifier::{EntryIndex, Policy};
use prost::Message as _;
use thiserror::Error;

use super::{Collector, DeduplicationScope, deduplication::name_of};
use crate::{
    audit::verified_entry::{ProofError, ProvenEntry},
    ingest::{append_error::AppendError, source::SourceEvent},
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
    /// The ledger rejected the event, and the log has only that rejection.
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

/// The events of a batch as they were signed, after the privacy filter, and its receipt.
#[derive(Debug, Default)]
pub(super) struct Acknowledgement {
    pub(super) events: Vec<Bytes>,
    pub(super) receipt: v1::AppendResponse,
}

impl Collector {
    /// Appends one event, and returns once its entry is under a checkpoint that `policy` trusts,
    /// and holds the event and the verdict of the receipt. That takes a fraction of a second longer
    /// than [`Self::append`].
    ///
    /// If the event has `deduplicate` and the log has its id, the first entry is proven instead.
    ///
    /// # Errors
    /// [`VerifiedAppendError`].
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

        self.last_acknowledged = Some(Acknowledgement::default());
        let appended = self.append(vec![SourceEvent::once(event)]).await;
        let acknowledged = self.last_acknowledged.take().unwrap_or_default();

        if appended?.known > 0 {
            return self.verify_known(event, policy).await;
        }

        // The event's batch was signed last, so it was acknowledged last.
        let index = EntryIndex(acknowledged.receipt.first_index);
        let ([signed], [receipt]) = (&acknowledged.events[..], &acknowledged.receipt.events[..])
        else {
            return Err(VerifiedAppendError::WrongReceipt {
                index,
                part: "batch",
            });
        };

        match receipt.rejection() {
            v1::RejectionReason::Unspecified if receipt.rejection == 0 => {
                let proven = self.prove_own(policy, index).await?;
                let decision = check_receipt(&proven, self.collector_id(), signed, receipt)?;
                Ok(VerifiedAppend {
                    proven,
                    decision,
                    is_duplicate: false,
                })
            }
            v1::RejectionReason::Duplicate => {
                self.verify_first(signed, EntryIndex(receipt.duplicate_of), policy)
                    .await
            }
            reason => Err(VerifiedAppendError::Rejected {
                index,
                reason,
                field: receipt.field.clone(),
            }),
        }
    }

    /// Proves the entry of an event that was not sent, because a node found its id.
    async fn verify_known(
        &mut self,
        event: &v1::Event,
        policy: &Policy,
    ) -> Result<VerifiedAppend, VerifiedAppendError> {
        let mut filtered = event.encode_to_vec().into();
        self.filter(&mut filtered).await?;
        let name = name_of(
            &v1::Event::decode(filtered.clone()).expect("the filter encodes what it decoded"),
        );

        let (_, indexes) = self
            .find_events(vec![name])
            .await
            .map_err(AppendError::from)?;
        let index = EntryIndex(indexes.first().copied().unwrap_or(0));
        self.verify_first(&filtered, index, policy).await
    }

    /// Proves that entry `index` has the event that `repeat` repeats.
    async fn verify_first(
        &self,
        repeat: &Bytes,
        index: EntryIndex,
        policy: &Policy,
    ) -> Result<VerifiedAppend, VerifiedAppendError> {
        let proven = self.prove_own(policy, index).await?;
        let (first, decision) = own_event(&proven, self.collector_id())?;

        let wrong = VerifiedAppendError::WrongReceipt {
            index,
            part: "event",
        };
        let (Ok(first), Ok(repeat)) = (
            v1::Event::decode(first.clone()),
            v1::Event::decode(repeat.clone()),
        ) else {
            return Err(wrong);
        };
        if name_of(&first) != name_of(&repeat) {
            return Err(wrong);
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

    async fn prove_own(
        &self,
        policy: &Policy,
        index: EntryIndex,
    ) -> Result<ProvenEntry, VerifiedAppendError> {
        self.client
            .proven_own_entry(policy, index)
            .await
            .map_err(|source| VerifiedAppendError::Unproven { index, source })
    }

    fn collector_id(&self) -> &str {
        &self.signer.name().collector_id
    }
}

/// Checks that an entry holds the signed event and what its receipt says, and returns its decision.
fn check_receipt(
    proven: &ProvenEntry,
    collector_id: &str,
    signed: &Bytes,
    receipt: &v1::EventReceipt,
) -> Result<v1::Decision, VerifiedAppendError> {
    let wrong = |part| VerifiedAppendError::WrongReceipt {
        index: proven.entry.index,
        part,
    };
    let (event, decision) = own_event(proven, collector_id)?;

    if event != signed {
        return Err(wrong("event"));
    }
    if decision.verdict != receipt.verdict || decision.findings != receipt.findings {
        return Err(wrong("verdict"));
    }
    Ok(decision)
}

/// Returns the exact event and the decision of an entry that this collector wrote.
fn own_event<'a>(
    proven: &'a ProvenEntry,
    collector_id: &str,
) -> Result<(&'a Bytes, v1::Decision), VerifiedAppendError> {
    match (&proven.entry.body, &proven.entry.decision) {
        (Body::Event(recorded), Some(decision))
            if recorded
                .at
                .as_ref()
                .is_some_and(|at| at.collector_id == collector_id) =>
        {
            Ok((&recorded.event, decision.clone()))
        }
        _ => Err(VerifiedAppendError::WrongReceipt {
            index: proven.entry.index,
            part: "event",
        }),
    }
}

/// Clears what differs between two attempts to append one event: the time, and the salted
/// commitments.
fn without_attempt(event: v1::Event) -> v1::Event {
    v1::Event {
        observed_unix_ns: 0,
        payloads: Vec::new(),
        ..event
    }
}
