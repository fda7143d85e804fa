//! Verifies the events of a page against the batches that their collectors signed.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::{panic, thread};

use proofline_proto::v1;
use thiserror::Error;
use v1::entry_core::Body;

use super::set_proof::{SetProofError, fold_set};
use crate::check::{CheckName, Outcome, Refusal};
use crate::coordinate::{EntryIndex, LeafIndex, TreeSize};
use crate::entry::LogEntry;
use crate::hash::{ContentHash, TreeHash};
use crate::signed::{SignedError, verify_statement};
use crate::tree::{expect_root, parse_hash, parse_path};
use crate::trust::VerifiedCheckpoint;

/// Fewer signatures are not worth a thread.
const SIGNATURES_PER_THREAD_MIN: usize = 16;

/// Identifies a batch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BatchId {
    collector_id: String,
    lane: u32,
    epoch: u64,
    sequence: u64,
}

impl std::fmt::Display for BatchId {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            out,
            "batch {} of collector {:?}, lane {}, epoch {}",
            self.sequence, self.collector_id, self.lane, self.epoch
        )
    }
}

/// An error verifying the events of a page against their signed batches.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BatchPartError {
    /// A part without a statement.
    #[error("a part has no statement")]
    NoStatement,
    /// The statements are out of order.
    #[error("the {0} is out of order")]
    Order(String),
    /// An event whose statement is missing.
    #[error("the statement of entry {0} is missing")]
    Missing(EntryIndex),
    /// A statement that no event on the page refers to.
    #[error("the {0} has no event on the page")]
    Unused(String),
    /// A signature is wrong.
    #[error("the {place}: {source}")]
    Signature {
        /// The batch.
        place: String,
        /// The cause.
        source: SignedError,
    },
    /// The page claims that signatures are unavailable, which is not allowed here.
    #[error("the evidence claims that signatures are missing, but {0}")]
    Unsigned(&'static str),
    /// An event disagrees with its batch about the event count or the first event's index.
    #[error("entry {0} does not fit its batch")]
    OtherBatch(EntryIndex),
    /// The inclusion proof of the events in their batch failed.
    #[error("the {place}: {source}")]
    NotIncluded {
        /// The batch.
        place: String,
        /// The cause.
        source: SetProofError,
    },
}

impl BatchPartError {
    /// Returns the check that reported this error.
    pub fn check(&self) -> CheckName {
        match self {
            Self::NoStatement | Self::Order(_) | Self::Missing(_) | Self::Unused(_) => {
                CheckName::Statements
            }
            Self::Signature { .. } | Self::Unsigned(_) => CheckName::BatchSignatures,
            Self::OtherBatch(_) | Self::NotIncluded { .. } => CheckName::BatchInclusion,
        }
    }
}

impl Refusal for BatchPartError {
    fn outcome(&self) -> Outcome {
        if matches!(self, Self::Unsigned(_)) {
            Outcome::NotChecked
        } else {
            Outcome::Failed
        }
    }
}

/// An event of a page with its exact bytes.
struct PageEvent<'a> {
    index: EntryIndex,
    at: v1::BatchPosition,
    exact: &'a [u8],
}

/// Checks that collectors signed every event of a page.
pub(super) fn verify<'a>(
    entries: impl Iterator<Item = &'a LogEntry>,
    page: &v1::LineagePage,
    checkpoint: &VerifiedCheckpoint,
) -> Result<(), BatchPartError> {
    let mut batches: BTreeMap<BatchId, Vec<PageEvent<'_>>> = BTreeMap::new();
    for entry in entries {
        if let Body::Event(recorded) = &entry.body {
            let at = recorded.at.clone().unwrap_or_default();
            batches
                .entry(batch_id_of_event(&at))
                .or_default()
                .push(PageEvent {
                    index: entry.index,
                    at,
                    exact: &recorded.event,
                });
        }
    }

    // Batches and statements must match one to one: no event goes without a statement, and no
    // statement goes unchecked.
    let statements = in_order(&page.statements)?;
    if let Some(unused) = statements
        .keys()
        .find(|batch_id| !batches.contains_key(*batch_id))
    {
        return Err(BatchPartError::Unused(unused.to_string()));
    }
    if let Some((_, events)) = batches
        .iter()
        .find(|(batch_id, _)| !statements.contains_key(*batch_id))
    {
        return Err(BatchPartError::Missing(
            events.first().map_or(EntryIndex(0), |event| event.index),
        ));
    }

    // The signature rules out a batch that the ledger made up. Whether its key was registered is
    // checked elsewhere, against the registrations of an evidence file.
    if page.unsigned {
        check_unsigned(statements.values().map(|proof| proof.statement), checkpoint)?;
    } else {
        let signed = Vec::from_iter(statements.values().map(|proof| proof.statement));
        verify_signatures(checkpoint.origin.as_str(), &signed)?;
    }

    statements.iter().try_for_each(|(batch_id, proof)| {
        let events = batches.get(batch_id).map(Vec::as_slice).unwrap_or_default();
        verify_events(batch_id, proof, events)
    })
}

/// Signatures are most of a page's cost, so each processor checks a share. The error is that of the
/// first bad one.
fn verify_signatures(
    origin: &str,
    statements: &[&v1::BatchStatement],
) -> Result<(), BatchPartError> {
    let verify_share = |share: &[&v1::BatchStatement]| {
        share.iter().try_for_each(|statement| {
            verify_statement(origin, statement)
                .map(drop)
                .map_err(|source| BatchPartError::Signature {
                    place: batch_id_of_statement(statement).to_string(),
                    source,
                })
        })
    };

    // A browser has no threads, and reports no processors.
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    let share_size = SIGNATURES_PER_THREAD_MIN.max(statements.len().div_ceil(processors));
    let (own, rest) = statements.split_at(share_size.min(statements.len()));
    if rest.is_empty() {
        return verify_share(own);
    }

    thread::scope(|scope| {
        let shares = rest.chunks(share_size);
        let threads = Vec::from_iter(shares.map(|share| scope.spawn(|| verify_share(share))));
        verify_share(own)?;
        threads.into_iter().try_for_each(|it| {
            it.join()
                .unwrap_or_else(|cause| panic::resume_unwind(cause))
        })
    })
}

/// Only an ended log is served from tiles. Otherwise nodes could invent events and call their
/// signatures missing.
pub(crate) fn check_unsigned<'a>(
    mut statements: impl Iterator<Item = &'a v1::BatchStatement>,
    checkpoint: &VerifiedCheckpoint,
) -> Result<(), BatchPartError> {
    if checkpoint.end.is_none() {
        return Err(BatchPartError::Unsigned(
            "the policy does not say that the log has ended; `proofline cluster trust-policy` \
             writes a new one",
        ));
    }

    if statements.all(|statement| statement.signature.is_empty()) {
        Ok(())
    } else {
        Err(BatchPartError::Unsigned("a statement has one"))
    }
}

/// A statement, and the set proof of its events.
struct StatementProof<'a> {
    statement: &'a v1::BatchStatement,
    path: &'a [Vec<u8>],
}

/// Indexes the statements by batch. They must be strictly ascending, so no batch has two.
fn in_order(
    parts: &[v1::StatementPart],
) -> Result<BTreeMap<BatchId, StatementProof<'_>>, BatchPartError> {
    let mut statements = BTreeMap::<BatchId, StatementProof<'_>>::new();
    for part in parts {
        let statement = part.statement.as_ref().ok_or(BatchPartError::NoStatement)?;
        let batch_id = batch_id_of_statement(statement);
        if statements
            .last_key_value()
            .is_some_and(|(last, _)| *last >= batch_id)
        {
            return Err(BatchPartError::Order(batch_id.to_string()));
        }
        statements.insert(
            batch_id,
            StatementProof {
                statement,
                path: &part.batch_path,
            },
        );
    }
    Ok(statements)
}

fn verify_events(
    batch_id: &BatchId,
    proof: &StatementProof<'_>,
    events: &[PageEvent<'_>],
) -> Result<(), BatchPartError> {
    let StatementProof { statement, path } = proof;

    let mut first = None;
    for event in events {
        // A batch's entries are contiguous, so each must imply the same index for the batch's first
        // event.
        let implied_first = event.index.0.checked_sub(u64::from(event.at.offset));
        if implied_first.is_none()
            || event.at.count != statement.event_count
            || *first.get_or_insert(implied_first) != implied_first
        {
            return Err(BatchPartError::OtherBatch(event.index));
        }
    }

    // The statement's root covers the exact bytes and the offset of each event, which rules out one
    // that the ledger altered, added or moved.
    let leaf = |event: &PageEvent<'_>| {
        (
            LeafIndex(event.at.offset.into()),
            ContentHash::leaf(event.exact),
        )
    };
    let leaves: Vec<_> = events.iter().map(leaf).collect();
    let included = || {
        let root: ContentHash = parse_hash(&statement.events_root)?;
        let computed = fold_set(
            TreeSize(statement.event_count.into()),
            &leaves,
            &parse_path(path)?,
        )?;
        expect_root(computed, root).map_err(SetProofError::Tree)
    };

    included().map_err(|source| BatchPartError::NotIncluded {
        place: batch_id.to_string(),
        source,
    })
}

/// Returns the id of an event's batch.
pub(crate) fn batch_id_of_event(position: &v1::BatchPosition) -> BatchId {
    BatchId {
        collector_id: position.collector_id.clone(),
        lane: position.lane,
        epoch: position.epoch,
        sequence: position.sequence,
    }
}

/// Returns the id of a statement's batch.
pub(crate) fn batch_id_of_statement(statement: &v1::BatchStatement) -> BatchId {
    BatchId {
        collector_id: statement.collector_id.clone(),
        lane: statement.lane,
        epoch: statement.epoch,
        sequence: statement.sequence,
    }
}
