//! The collector: appends each event exactly once and returns receipts, across crashes.
//!
//! It owns one lane: its journal, and the position of the next batch in its chain. Invariants:
//! every event is in the journal, in a signed batch, before it is sent, and a chain position is never
//! signed twice with different content. Each process starts a new epoch, which the ledger assigns, so even
//! a journal restored from a copy never signs a position twice. The new epoch fences the earlier
//! ones. Their unacknowledged batches are retried byte for byte, and the ledger then either has a
//! batch or proves that it never will. Only in that case are its events signed again. A permanently
//! refused batch is handled the same way, by leaving its epoch. Events pass the privacy filter
//! before they are signed.

mod deduplication;
mod delivery;
mod draft;
mod filtering;
mod foreign_outcomes;
mod loss_reports;
mod migration;
mod ownership;
mod pipeline;
mod proposals;
mod rejected_outcomes;
mod signing;
mod single_append;

use std::{
    collections::{BTreeSet, HashSet},
    path::Path,
};

use bytes::Bytes;
use proofline_proto::v1;

pub(super) use self::rejected_outcomes::RejectedOutcomes;
use super::tool_maps::ToolMapCache;
use crate::{
    connection::{client::Client, fault::Fault, retry::CallError},
    ingest::{
        append_error::AppendError,
        content::ContentQueue,
        journal::{BatchStatus, Journal, JournalError, Purpose, SourceOffset, Submission},
        lane::{ChainPosition, EVENT_BYTES_MAX, Epoch, LaneSigner},
        source::SourceEvent,
    },
    privacy::Privacy,
};
use draft::DraftBatch;
use migration::LogMigration;
use ownership::Ownership;
use pipeline::Pipeline;

pub use deduplication::DeduplicationScope;
pub(crate) use deduplication::name_of;
pub use foreign_outcomes::is_outcome_redundant;
pub use ownership::JournalBacklog;
pub use proposals::{AllowedAction, outcome_event};
pub(crate) use proposals::{PendingOutcome, unix_s};
pub(crate) use single_append::SingleAppend;

/// Maximum number of unacknowledged batches in a pipeline.
const WINDOW: usize = 32;

/// The result of one or more appends.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AppendReport {
    /// One receipt for each batch that was acknowledged, in the order of the log.
    pub receipts: Vec<v1::AppendResponse>,
    /// Receipts of batches left pending by earlier calls or processes.
    pub earlier: Vec<v1::AppendResponse>,
    /// Number of duplicate events: already in the journal or found in the log by their id, and not
    /// sent again.
    pub known: usize,
}

impl AppendReport {
    /// Counts the events that the receipts cover.
    pub fn events(&self) -> usize {
        self.receipts
            .iter()
            .map(|receipt| receipt.events.len())
            .sum()
    }

    /// Merges another report into this one.
    pub fn extend(&mut self, more: Self) {
        self.receipts.extend(more.receipts);
        self.earlier.extend(more.earlier);
        self.known += more.known;
    }
}

/// Whether the collector may sign.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ChainState {
    /// Not yet opened by this process, closed cleanly, or abandoned after a permanently refused
    /// batch.
    Unopened,
    /// Open, with the position of the next batch.
    Open(ChainPosition),
    /// Another process opened the lane after this one.
    TakenOver(Epoch),
}

/// Appends events to one lane of a ledger.
#[derive(Debug)]
pub struct Collector {
    client: Client,
    signer: LaneSigner,
    journal: Journal,
    chain: ChainState,
    pipeline: Option<Pipeline>,
    /// The first submission of this process. Earlier ones were left by a previous process.
    since: Submission,
    /// Receipts that no call has returned yet.
    unreported: Vec<(Submission, v1::AppendResponse)>,
    /// Allowed intents whose outcomes a caller in this process is to report.
    permitted: BTreeSet<Submission>,
    pub(super) rejected_outcomes: RejectedOutcomes,
    migration: Option<LogMigration>,
    logs_checked_at: Option<tokio::time::Instant>,
    lost_sources: usize,
    /// The ledger's apply version is too old for a loss report. It is asked again with the next
    /// epoch.
    is_loss_report_deferred: bool,
    ownership: Ownership,
    /// Allowed intents for which a copy of the journal has logged UNKNOWN or CANCELLED, and whose
    /// callers may still report.
    given_up_elsewhere: BTreeSet<Submission>,
    privacy: Option<Privacy>,
    /// The filter that the caller applies itself.
    callers_privacy: Option<Privacy>,
    tool_maps: ToolMapCache,
    content: Option<ContentQueue>,
    /// What the ledger said when it was last asked for events by id.
    deduplication: Option<DeduplicationScope>,
    /// During [`Self::append_single`]: the batch that was acknowledged last.
    last_acknowledged: Option<SingleAppend>,
}

impl Collector {
    /// Opens or creates the journal in `directory`. Sends nothing until there is something to
    /// append.
    ///
    /// # Errors
    /// [`JournalError`]; the directory belongs to one collector at a time.
    pub fn open(
        client: Client,
        signer: LaneSigner,
        directory: &Path,
    ) -> Result<Self, JournalError> {
        let journal = Journal::open(directory, signer.name())?;
        client.recall_logs(&directory.join(migration::LOGS));
        let since = journal.state().next_submission();

        Ok(Self {
            privacy: Some(Privacy::new(&client, directory)),
            callers_privacy: None,
            tool_maps: ToolMapCache::default(),
            content: None,
            deduplication: None,
            last_acknowledged: None,
            client,
            signer,
            journal,
            chain: ChainState::Unopened,
            pipeline: None,
            since,
            unreported: Vec::new(),
            permitted: BTreeSet::new(),
            rejected_outcomes: RejectedOutcomes::default(),
            migration: None,
            logs_checked_at: None,
            lost_sources: 0,
            is_loss_report_deferred: false,
            ownership: Ownership::Any,
            given_up_elsewhere: BTreeSet::new(),
        })
    }

    /// Returns the newest epoch that this journal has opened; 0 before the first.
    pub fn epoch(&self) -> Epoch {
        self.journal.state().epoch()
    }

    /// Counts the pending batches: sent and unacknowledged, by this process or an earlier one.
    pub fn waiting(&self) -> usize {
        self.journal.state().waiting_count()
    }

    /// Counts the events in the pending batches.
    pub fn waiting_events(&self) -> usize {
        self.journal
            .state()
            .waiting()
            .map(|(_, waiting)| waiting.batch.events.len())
            .sum()
    }

    /// Counts the source keys that the journal keeps for deduplication.
    pub fn known_sources(&self) -> usize {
        self.journal.state().source_count()
    }

    /// Returns the journal's directory.
    pub fn journal_directory(&self) -> &Path {
        self.journal.directory()
    }

    /// Returns whether an event from this source is in the journal.
    pub fn knows(&self, source: &crate::SourceKey) -> bool {
        self.journal.state().knows(source)
    }

    /// Takes the receipts that arrived before a call failed. Their events are in the log, and no
    /// other call returns them. Receipts for an earlier process are in `earlier`.
    pub fn take_untold(&mut self) -> AppendReport {
        if let Some(migration) = &mut self.migration {
            migration.receipts.clear();
        }

        let unreported = std::mem::take(&mut self.unreported);
        let (earlier, current): (Vec<_>, Vec<_>) = unreported
            .into_iter()
            .partition(|(submission, _)| *submission < self.since);

        let receipts_of = |batches: Vec<(Submission, v1::AppendResponse)>| {
            batches.into_iter().map(|(_, receipt)| receipt).collect()
        };
        AppendReport {
            receipts: receipts_of(current),
            earlier: receipts_of(earlier),
            known: 0,
        }
    }

    /// Makes the journal usable again after a failed write, as on a full disk, and compacts it.
    ///
    /// # Errors
    /// [`JournalError`], while writes to the disk still fail.
    pub fn repair_journal(&mut self) -> Result<(), JournalError> {
        self.journal.repair()?;
        self.journal.compact_idle()
    }

    pub(crate) fn repair_failed_journal(&mut self) -> Result<(), JournalError> {
        self.journal.repair()
    }

    /// Resolves the batches that an earlier process left unacknowledged, and opens the lane.
    /// [`Self::append`] does this automatically, except after [`AppendError::TakenOver`]: taking
    /// the lane back needs an explicit call.
    pub async fn recover(&mut self) -> Result<AppendReport, AppendError> {
        let report = if self.migration.is_some() {
            self.ready().await?
        } else {
            self.reopen().await?
        };
        Ok(self.mark_reported(report))
    }

    /// Marks the receipts as returned to the caller, so that they are not returned again.
    fn mark_reported(&mut self, report: AppendReport) -> AppendReport {
        self.unreported.clear();
        report
    }

    async fn reopen(&mut self) -> Result<AppendReport, AppendError> {
        let mut earlier = Vec::new();
        loop {
            self.pipeline = None;
            self.chain = ChainState::Unopened;
            self.journal.sync().await?;

            self.check_before_opening().await?;
            let position = self.open_lane().await?;
            self.check_opened(&position)?;

            match self.resume_at(&position, &mut earlier).await {
                // The log ended after the lane was opened, so open it again in the successor.
                Err(AppendError::Call(CallError::Refused(_)))
                    if self.client.known_logs().successor() != position.successor() => {}
                resumed => {
                    return resumed.map(|()| AppendReport {
                        earlier,
                        ..AppendReport::default()
                    });
                }
            }
        }
    }

    async fn resume_at(
        &mut self,
        position: &ChainPosition,
        receipts: &mut Vec<v1::AppendResponse>,
    ) -> Result<(), AppendError> {
        let log = self.log();
        if position.successor() == self.journal.state().successor() {
            self.begin_epoch(position)?;
            self.settle_signed(receipts).await?;
        } else {
            self.leave_log(position, receipts).await?;
        }

        // Boxed, so that this rare path does not enlarge the future of every append.
        Box::pin(self.drop_foreign_outcomes(log, position)).await?;

        self.chain = ChainState::Open(position.clone());
        self.is_loss_report_deferred = false;
        self.send_waiting(receipts).await
    }

    /// Appends events and waits for all receipts. On return, they are on disk at a quorum, with
    /// final indexes.
    ///
    /// # Errors
    /// [`AppendError`]. Whatever the error, events that reached the journal will be sent, and their
    /// sources are recorded.
    pub async fn append(&mut self, events: Vec<SourceEvent>) -> Result<AppendReport, AppendError> {
        let report = self.append_all(events).await?;
        Ok(self.mark_reported(report))
    }

    async fn append_all(
        &mut self,
        mut events: Vec<SourceEvent>,
    ) -> Result<AppendReport, AppendError> {
        let mut flushed = self.follow_for(&events).await?;
        self.filter_new(&mut events).await?;
        let in_log = self.drop_recorded(&mut events).await?;
        let (batches, in_journal) = self.batches(events)?;
        let known = in_log + in_journal;
        let mut appended = AppendReport {
            known,
            ..AppendReport::default()
        };

        flushed.extend(self.flush_all().await?);
        appended.earlier = [flushed.earlier, flushed.receipts].concat();
        if batches.is_empty() {
            return Ok(appended);
        }

        appended.extend(self.ready().await?);
        for batch in batches {
            let submission = self.sign(batch).await?;
            appended
                .receipts
                .extend(self.deliver_anywhere(submission).await?);
        }
        Ok(appended)
    }

    /// Appends events from an ordered source as one batch. The events, exactly as signed, and the
    /// source offset after them are written to disk atomically. After a crash, [`Self::read_to`]
    /// returns the offset to resume from.
    ///
    /// # Errors
    /// [`AppendError`]. If the offset has changed, the events are in the journal and will be sent.
    pub async fn append_read(
        &mut self,
        mut events: Vec<Bytes>,
        position: u64,
    ) -> Result<AppendReport, AppendError> {
        if let Some((place, event)) = events
            .iter()
            .enumerate()
            .find(|(_, event)| event.len() > EVENT_BYTES_MAX)
        {
            return Err(AppendError::EventTooLarge {
                place,
                bytes: event.len(),
            });
        }

        for event in &mut events {
            self.filter(event).await?;
        }

        let flushed = self.flush_all().await?;
        let mut appended = AppendReport {
            earlier: [flushed.earlier, flushed.receipts].concat(),
            ..AppendReport::default()
        };

        appended.extend(self.ready().await?);
        let submission = self.sign(DraftBatch::read(events, position)).await?;
        appended
            .receipts
            .extend(self.deliver_anywhere(submission).await?);
        Ok(self.mark_reported(appended))
    }

    /// Returns the offset reached in the source of [`Self::append_read`].
    pub fn read_to(&self) -> SourceOffset {
        self.journal.state().read()
    }

    /// Queues events without waiting for their receipts, unless the window of pending batches is
    /// full. Returns the receipts that arrived meanwhile.
    ///
    /// # Errors
    /// [`AppendError`], as for [`Self::append`].
    pub async fn enqueue(&mut self, events: Vec<SourceEvent>) -> Result<AppendReport, AppendError> {
        let report = self.enqueue_all(events).await?;
        Ok(self.mark_reported(report))
    }

    async fn enqueue_all(
        &mut self,
        mut events: Vec<SourceEvent>,
    ) -> Result<AppendReport, AppendError> {
        let followed = self.follow_for(&events).await?;
        self.filter_new(&mut events).await?;
        let in_log = self.drop_recorded(&mut events).await?;
        let (batches, in_journal) = self.batches(events)?;
        let known = in_log + in_journal;
        let mut appended = AppendReport { known, ..followed };

        if batches.is_empty() && self.waiting() == 0 {
            return Ok(appended);
        }

        appended.extend(self.ready().await?);
        for batch in batches {
            self.sign(batch).await?;
            appended
                .receipts
                .extend(self.send_with_retry(WINDOW).await?);
        }
        Ok(appended)
    }

    /// Drives the batches that [`Self::enqueue`] left in flight: sends them, reconnects a broken
    /// stream, and returns with the next receipt. Stays pending while nothing is in flight.
    ///
    /// Cancellation safe, as in `select!`: no receipt or event is lost.
    ///
    /// # Errors
    /// [`AppendError`], as for [`Self::append`].
    pub async fn drive(&mut self) -> Result<AppendReport, AppendError> {
        if self.migration.is_some() {
            let report = self.ready().await?;
            return Ok(self.mark_reported(report));
        }

        let Some(others) = self.waiting().checked_sub(1) else {
            return std::future::pending().await;
        };
        if !self.is_under_way() {
            return std::future::pending().await;
        }

        // Only one receipt: there must be no await between recording it and returning it.
        let receipts = self.send_with_retry(others).await?;
        Ok(self.mark_reported(AppendReport {
            receipts,
            ..AppendReport::default()
        }))
    }

    /// Waits for the receipts of all pending batches, including those of an earlier process.
    pub async fn flush(&mut self) -> Result<AppendReport, AppendError> {
        let report = self.flush_all().await?;
        Ok(self.mark_reported(report))
    }

    async fn flush_all(&mut self) -> Result<AppendReport, AppendError> {
        if !self.has_backlog() {
            return Ok(AppendReport::default());
        }

        let mut appended = self.ready().await?;
        if self.pipeline.is_some() {
            appended.receipts.extend(self.send_with_retry(0).await?);
            appended.receipts.extend(self.catch_up().await?);
        }
        Ok(appended)
    }

    /// Ends the epoch cleanly with a closing batch, if one was opened. Returns the receipts that
    /// arrived meanwhile. An allowed intent without an outcome gets UNKNOWN.
    ///
    /// # Errors
    /// [`AppendError`]. An unacknowledged closing batch is retried at the next start.
    pub async fn close(mut self) -> Result<AppendReport, AppendError> {
        self.permitted.clear();
        let appended = self.flush().await?;

        // Runs a second time if the log ends first: the lane is then open in the successor.
        while matches!(self.chain, ChainState::Open(_)) {
            let submission = self.sign(DraftBatch::default()).await?;
            self.deliver_anywhere(submission).await?;
            self.journal.compact_idle()?;
        }
        Ok(appended)
    }

    /// Ensures that the lane is open and that no batch is pending outside the pipeline, so that the
    /// next batch can be signed.
    async fn ready(&mut self) -> Result<AppendReport, AppendError> {
        if self.migration.is_some()
            || (matches!(self.chain, ChainState::Open(_)) && self.is_outdated())
        {
            return Ok(AppendReport {
                receipts: self.migrate().await?,
                ..AppendReport::default()
            });
        }

        match self.chain {
            // The proposal's caller gave up. A retry could consume an approval for nothing, so end
            // the epoch to learn whether the ledger has it.
            ChainState::Open(_) if self.has_abandoned_proposal() => self.reopen().await,
            ChainState::Open(_) if self.pipeline.is_some() || !self.has_backlog() => {
                Ok(AppendReport::default())
            }
            ChainState::Open(_) => {
                self.journal.sync().await?;
                let earlier = self.catch_up().await?;
                Ok(AppendReport {
                    earlier,
                    ..AppendReport::default()
                })
            }
            ChainState::Unopened => self.reopen().await,
            ChainState::TakenOver(ours) => Err(AppendError::TakenOver { ours }),
        }
    }

    /// Returns whether every pending batch was signed for the open epoch, so that a stream can send
    /// it unchanged.
    fn is_under_way(&self) -> bool {
        matches!(self.chain, ChainState::Open(_))
            && self
                .journal
                .state()
                .waiting()
                .all(|(_, waiting)| waiting.status == BatchStatus::Signed)
    }

    /// Drops duplicates, and splits the other events into batches within the size limits.
    fn batches(&self, events: Vec<SourceEvent>) -> Result<(Vec<DraftBatch>, usize), AppendError> {
        let mut known = 0;
        let mut seen = HashSet::new();
        let mut batches = vec![DraftBatch::default()];

        for (place, event) in events.into_iter().enumerate() {
            let bytes = event.event.len();
            if bytes > EVENT_BYTES_MAX {
                return Err(AppendError::EventTooLarge { place, bytes });
            }

            if event
                .source
                .is_some_and(|source| self.journal.state().knows(&source) || !seen.insert(source))
            {
                known += 1;
                continue;
            }

            match batches.last_mut().filter(|batch| batch.has_capacity(bytes)) {
                Some(batch) => batch.push(event),
                None => batches.push(DraftBatch::from_event(event)),
            }
        }

        batches.retain(|batch| !batch.events.is_empty());
        Ok((batches, known))
    }

    /// Sends the pending batches, to the successor if the log ends first.
    async fn catch_up(&mut self) -> Result<Vec<v1::AppendResponse>, AppendError> {
        let mut receipts = Vec::new();
        let sent = self.send_waiting(&mut receipts).await;
        receipts.extend(self.or_migrate(sent.map(|()| Vec::new())).await?);
        Ok(receipts)
    }

    /// Sends the pending batches one by one, in order, signing orphans again first. Then reports
    /// outcomes for abandoned allowed intents, and losses.
    async fn send_waiting(
        &mut self,
        receipts: &mut Vec<v1::AppendResponse>,
    ) -> Result<(), AppendError> {
        loop {
            while let Some((submission, waiting)) = self.journal.state().first_waiting() {
                let is_loss_report = matches!(waiting.purpose, Purpose::ReportLoss(_));
                if waiting.status == BatchStatus::Orphaned {
                    let draft = DraftBatch::from_pending(waiting);
                    self.sign_as(submission, draft).await?;
                }

                // No caller appended a loss report, so none expects its receipt.
                let receipt = self.deliver(submission).await?;
                if !is_loss_report {
                    receipts.push(receipt);
                }
            }

            let next = match self.missing_outcome() {
                Some(outcome) => Some(outcome),
                None if self.journal.state().unreported_losses().is_empty() => None,
                None => Box::pin(self.next_loss_report()).await?,
            };
            let Some(next) = next else { return Ok(()) };
            self.sign(next).await?;
        }
    }
}

/// Returns whether a refusal says that the epoch accepts no more batches. The ledger checks for a
/// duplicate first, so this also proves that it never accepted the refused batch, and never will.
fn is_epoch_over(fault: &Fault) -> bool {
    match fault {
        Fault::Refused(refusal) => matches!(
            refusal.reason,
            crate::Reason::EpochFenced | crate::Reason::EpochClosed
        ),
        Fault::Connection(_) | Fault::TimedOut(_) => false,
    }
}

#[cfg(test)]
mod tests;
