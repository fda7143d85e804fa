//! Checks whether a journal still owns its lane.
//!
//! A copy of a journal looks like the original. The ledger tells them apart: only the journal that
//! signed the lane's newest batch knows everything that was sent. Any other would send events
//! again.

use bytes::Bytes;
use proofline_proto::v1;
use prost::Message as _;
use tokio::sync::watch;

use super::{Collector, DraftBatch, proposals::outcome_event};
use crate::{
    connection::retry::CallError,
    ingest::{
        append_error::AppendError,
        lane::{ChainPosition, Epoch, Sequence},
        lane_events::LaneCursor,
    },
};

/// When a collector may open its lane.
#[derive(Debug)]
pub(super) enum Ownership {
    /// Always.
    Any,
    /// Only while its journal has signed the lane's newest batch.
    Exclusive,
    /// Once this is true.
    Granted(watch::Receiver<bool>),
}

/// The events that a journal has not yet delivered, as far as it knows.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct JournalBacklog {
    /// The newest batch with a receipt.
    pub acknowledged: LaneCursor,
    /// The newest batch that it signed, or else the start of its epoch.
    pub signed: LaneCursor,
    /// Events that were signed and have no receipt. Proposals are excluded: their callers never
    /// received a verdict.
    pub unacknowledged: Vec<Bytes>,
    /// For each allowed intent without an outcome, the default outcome if none is reported.
    pub missing_outcomes: Vec<v1::Event>,
    /// Intents that were signed and have no verdict. A power cut may have taken it.
    pub unanswered: Vec<v1::Event>,
}

impl Collector {
    /// Makes the collector refuse to continue a lane in which another process has appended:
    /// [`AppendError::TakenOver`], also from [`Self::recover`]. It then sends nothing, and where it
    /// can tell beforehand it leaves the other process's epoch open. A journal that has never
    /// opened its lane is exempt.
    pub fn exclusive(self) -> Self {
        Self {
            ownership: Ownership::Exclusive,
            ..self
        }
    }

    /// Delays every opening of the lane until `is_granted` is true.
    pub(crate) fn once_granted(self, is_granted: watch::Receiver<bool>) -> Self {
        Self {
            ownership: Ownership::Granted(is_granted),
            ..self
        }
    }

    /// Appends a closing batch, so that every copy of the journal is behind its lane from now on.
    /// The next append opens the lane again.
    pub async fn claim_lane(&mut self) -> Result<(), AppendError> {
        self.flush_all().await?;
        self.ready().await?;
        let submission = self.sign(DraftBatch::default()).await?;
        self.deliver_anywhere(submission).await.map(drop)
    }

    /// Returns whether the ledger has batches of this lane that are newer than the journal's. If
    /// so, the journal is new or a stale copy, and cannot deduplicate their sources.
    pub async fn is_behind_its_lane(&self) -> Result<bool, CallError> {
        Ok(self.newest_known() < self.client.newest_batch(self.signer.name()).await?)
    }

    /// Returns the events that the journal has not yet delivered.
    pub fn backlog(&self) -> JournalBacklog {
        let state = self.journal.state();
        let log = self.log();
        let waiting = state.waiting().flat_map(|(_, waiting)| waiting.split().0);

        let missing = state.allowed().filter_map(|(_, allowed)| {
            let status = if allowed.told_until_unix_s > 0 {
                v1::OutcomeStatus::Unknown
            } else {
                v1::OutcomeStatus::Cancelled
            };
            let outcome = v1::ActionOutcome {
                status: status.into(),
                ..Default::default()
            };

            // Always decodes: `Journal::open` checks the stored intents, and this process encoded
            // the others.
            let intent = v1::Event::decode(allowed.event.clone()).ok()?;
            Some(outcome_event(intent, outcome, Vec::new()))
        });

        JournalBacklog {
            acknowledged: LaneCursor {
                log,
                batch: state.acknowledged().unwrap_or(LaneCursor::START.batch),
            },
            signed: LaneCursor {
                log,
                batch: self.newest_known(),
            },
            unacknowledged: waiting.cloned().collect(),
            missing_outcomes: missing.collect(),
            unanswered: self
                .unanswered_intents()
                .map(|(_, intent)| intent)
                .collect(),
        }
    }

    fn newest_known(&self) -> (Epoch, Sequence) {
        let state = self.journal.state();
        let signed = state
            .waiting()
            .map(|(_, waiting)| (Epoch(waiting.batch.epoch), Sequence(waiting.batch.sequence)));
        signed
            .chain(state.acknowledged())
            .fold((state.epoch(), Sequence(0)), Ord::max)
    }

    pub(super) fn is_granted_lane(&self) -> bool {
        matches!(self.ownership, Ownership::Granted(_))
    }

    fn is_guarded(&self) -> bool {
        matches!(self.ownership, Ownership::Exclusive)
            && self.newest_known() > LaneCursor::START.batch
    }

    /// An opening fences whichever process has the lane, so a journal that may not continue must
    /// not get that far.
    pub(super) async fn check_before_opening(&mut self) -> Result<(), AppendError> {
        if let Ownership::Granted(is_granted) = &mut self.ownership {
            is_granted
                .wait_for(|is_granted| *is_granted)
                .await
                .map_err(|_| AppendError::NotOpen)?;
        }

        if self.is_guarded() && self.is_behind_its_lane().await? {
            Err(self.taken_over())
        } else {
            Ok(())
        }
    }

    /// The authoritative check: an opening names the lane's newest batch, and no older epoch can
    /// add one afterwards.
    pub(super) fn check_opened(&mut self, opened: &ChainPosition) -> Result<(), AppendError> {
        if !self.is_guarded() {
            return Ok(());
        }

        let state = self.journal.state();
        // The clone of a running process may have signed other events at the same position.
        let is_forked = |batch: &v1::Batch| {
            let origin = state.successor().unwrap_or(&self.signer.name().origin);
            (Epoch(batch.epoch), Sequence(batch.sequence)) == opened.last()
                && !opened.follows(batch, origin)
        };
        let is_foreign = opened.last() > self.newest_known()
            || state
                .waiting()
                .any(|(_, waiting)| is_forked(&waiting.batch));

        if is_foreign {
            Err(self.taken_over())
        } else {
            Ok(())
        }
    }
}
