//! The collector: events go in once, receipts come out, whatever crashes in between.
//!
//! It holds one lane: its journal, and the place of the next batch in its chain.
//! Always true: every event is on disk in a signed batch before it is sent; a place in the chain once signed is never
//! signed with other content. Each start of a process goes on under a new epoch, which the ledger assigns, so not even a
//! journal that was restored from a copy signs a place twice. That fences the epochs before it: what was left unanswered in
//! them is sent once more, byte for byte, and the ledger then has it, or proves that it never will. Only that is signed again.
//! What was refused for good is left in the same way, with its epoch. It does not decide what an event says.

mod delivery;
mod draft;
mod following;
mod foreign_outcomes;
mod ownership;
mod pipeline;
mod proposing;
mod signing;

use std::{
    collections::{BTreeSet, HashSet},
    path::Path,
};

use bytes::Bytes;
use proofline_proto::v1;

use crate::{
    append_error::AppendError,
    call::CallError,
    client::Client,
    fault::Fault,
    journal::{Journal, JournalError, ReadTo, Standing, Submission},
    lane::{ChainPosition, EVENT_BYTES_MAX, Epoch, LaneSigner},
    source::SourceEvent,
};
use draft::Draft;
use following::Moving;
use ownership::Ownership;
use pipeline::Pipeline;

pub use foreign_outcomes::is_outcome_redundant;
pub use ownership::JournalBacklog;
pub use proposing::Allowed;
pub(crate) use proposing::unix_s;

/// Batches of a pipeline that may wait for their receipts.
const WINDOW: usize = 32;

/// What became of the events of one or more calls.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Appended {
    /// One receipt for each batch that was acknowledged, in the order of the log.
    pub receipts: Vec<v1::AppendResponse>,
    /// Receipts of batches that waited from calls or processes before.
    pub earlier: Vec<v1::AppendResponse>,
    /// Events that were in the journal already and were not sent again.
    pub known: usize,
}

impl Appended {
    /// Counts the events that the receipts are about.
    #[must_use]
    pub fn events(&self) -> usize {
        self.receipts.iter().map(|receipt| receipt.events.len()).sum()
    }

    /// Adds what became of further events.
    pub fn extend(&mut self, more: Self) {
        self.receipts.extend(more.receipts);
        self.earlier.extend(more.earlier);
        self.known += more.known;
    }
}

/// Whether the collector may sign.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Chain {
    /// Not opened by this process yet, or left: closed in order, or with a batch that was refused for good.
    Unopened,
    /// The next batch goes here.
    Open(ChainPosition),
    /// Somebody else opened the lane after us.
    TakenOver(Epoch),
}

/// Appends events to one lane of a ledger.
#[derive(Debug)]
pub struct Collector {
    client: Client,
    signer: LaneSigner,
    journal: Journal,
    chain: Chain,
    pipeline: Option<Pipeline>,
    /// Where this process began: what came before waits since an earlier one.
    since: Submission,
    /// Receipts that came, and that no call has handed out yet.
    untold: Vec<(Submission, v1::AppendResponse)>,
    /// Intents that were allowed, and on which a caller in this process is to report.
    permitted: BTreeSet<Submission>,
    moving: Option<Moving>,
    asked_for_logs: Option<tokio::time::Instant>,
    lost_sources: usize,
    ownership: Ownership,
    /// Allowed intents for which a copy of the journal has logged UNKNOWN or CANCELLED, and whose callers may still report.
    given_up_elsewhere: BTreeSet<Submission>,
}

impl Collector {
    /// Opens the journal in `directory`, or begins one. Nothing is sent before there is something to append.
    ///
    /// # Errors
    /// [`JournalError`]; the directory belongs to one collector at a time.
    pub fn open(client: Client, signer: LaneSigner, directory: &Path) -> Result<Self, JournalError> {
        let journal = Journal::open(directory, signer.name())?;
        client.recall_logs(&directory.join(following::LOGS));
        let since = journal.state().next_submission();
        let (untold, permitted) = (Vec::new(), BTreeSet::new());
        Ok(Self {
            client,
            signer,
            journal,
            chain: Chain::Unopened,
            pipeline: None,
            since,
            untold,
            permitted,
            moving: None,
            asked_for_logs: None,
            lost_sources: 0,
            ownership: Ownership::Any,
            given_up_elsewhere: BTreeSet::new(),
        })
    }

    /// Returns the newest epoch that this journal has opened; 0 before the first.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.journal.state().epoch()
    }

    /// Counts the batches that wait for their receipts: sent and unanswered, now or by a process before.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.journal.state().waiting_count()
    }

    /// Counts the events in the batches that wait.
    #[must_use]
    pub fn waiting_events(&self) -> usize {
        self.journal.state().waiting().map(|(_, waiting)| waiting.batch.events.len()).sum()
    }

    /// Counts the sources that the journal remembers.
    #[must_use]
    pub fn known_sources(&self) -> usize {
        self.journal.state().source_count()
    }

    /// Returns the journal's directory.
    #[must_use]
    pub fn journal_directory(&self) -> &Path {
        self.journal.directory()
    }

    /// Tells whether an event of this source is in the journal.
    #[must_use]
    pub fn knows(&self, source: &crate::SourceKey) -> bool {
        self.journal.state().knows(source)
    }

    /// Takes the receipts that came before a call failed: what they are about is in the log, and no other call tells of it. Of a
    /// process before this one are those under `earlier`.
    pub fn take_untold(&mut self) -> Appended {
        if let Some(moving) = &mut self.moving {
            moving.receipts.clear();
        }
        let untold = std::mem::take(&mut self.untold);
        let (earlier, receipts): (Vec<_>, Vec<_>) = untold.into_iter().partition(|(submission, _)| *submission < self.since);
        let told = |of: Vec<(Submission, v1::AppendResponse)>| of.into_iter().map(|(_, receipt)| receipt).collect();
        Appended { receipts: told(receipts), earlier: told(earlier), known: 0 }
    }

    /// Makes the journal usable again after a failed write, as on a full disk, and gives back the space that its history takes.
    ///
    /// # Errors
    /// [`JournalError`], while the disk still takes no writes.
    pub fn repair_journal(&mut self) -> Result<(), JournalError> {
        self.journal.repair()?;
        self.journal.tidy()
    }

    pub(crate) fn repair_failed_journal(&mut self) -> Result<(), JournalError> {
        self.journal.repair()
    }

    /// Settles what a process before this one left unanswered, and opens the lane. [`Self::append`] does it by itself; after
    /// [`AppendError::TakenOver`] it is asked for by name, because it takes the lane back.
    ///
    /// # Errors
    /// [`AppendError`].
    pub async fn recover(&mut self) -> Result<Appended, AppendError> {
        let done = if self.moving.is_some() { self.ready().await? } else { self.reopen().await? };
        Ok(self.told(done))
    }

    /// What is handed out now need not be told another time.
    fn told(&mut self, done: Appended) -> Appended {
        self.untold.clear();
        done
    }

    async fn reopen(&mut self) -> Result<Appended, AppendError> {
        let mut earlier = Vec::new();
        loop {
            self.pipeline = None;
            self.chain = Chain::Unopened;
            self.journal.sync().await?;
            self.check_before_opening().await?;
            let position = self.open_lane().await?;
            self.check_opened(&position)?;
            match self.go_on_at(&position, &mut earlier).await {
                // That log has ended meanwhile.
                Err(AppendError::Call(CallError::Refused(_))) if self.client.known_logs().successor() != position.successor() => (),
                done => return done.map(|()| Appended { earlier, ..Appended::default() }),
            }
        }
    }

    async fn go_on_at(&mut self, position: &ChainPosition, receipts: &mut Vec<v1::AppendResponse>) -> Result<(), AppendError> {
        let log = self.log();
        if position.successor() == self.journal.state().successor() {
            self.begin_epoch(position)?;
            self.settle_signed(receipts).await?;
        } else {
            self.leave_log(position, receipts).await?;
        }
        // Boxed, so that this rare path does not enlarge the future of every append.
        Box::pin(self.drop_foreign_outcomes(log, position)).await?;
        self.chain = Chain::Open(position.clone());
        self.send_waiting(receipts).await
    }

    /// Appends events and waits for all receipts. On return: they are on disk at a quorum, under final indexes.
    ///
    /// # Errors
    /// [`AppendError`]; whatever the error, events that reached the journal will be sent, and their sources are known.
    pub async fn append(&mut self, events: Vec<SourceEvent>) -> Result<Appended, AppendError> {
        let done = self.append_all(events).await?;
        Ok(self.told(done))
    }

    async fn append_all(&mut self, events: Vec<SourceEvent>) -> Result<Appended, AppendError> {
        let mut flushed = self.follow_for(&events).await?;
        let (batches, known) = self.batches(events)?;
        let mut appended = Appended { known, ..Appended::default() };
        flushed.extend(self.flush_all().await?);
        appended.earlier = [flushed.earlier, flushed.receipts].concat();
        if batches.is_empty() {
            return Ok(appended);
        }
        appended.extend(self.ready().await?);
        for batch in batches {
            let submission = self.sign(batch).await?;
            appended.receipts.extend(self.deliver_anywhere(submission).await?);
        }
        Ok(appended)
    }

    /// Appends what was read from a source that has an order, as one batch: events, exactly as they are signed, and the position
    /// behind them are on the disk together. After a crash [`Self::read_to`] says where to go on.
    ///
    /// # Errors
    /// [`AppendError`]. If the position has changed, the events are in the journal and will be sent.
    pub async fn append_read(&mut self, events: Vec<Bytes>, position: u64) -> Result<Appended, AppendError> {
        if let Some((place, event)) = events.iter().enumerate().find(|(_, event)| event.len() > EVENT_BYTES_MAX) {
            return Err(AppendError::EventTooLarge { place, bytes: event.len() });
        }
        let flushed = self.flush_all().await?;
        let mut appended = Appended { earlier: [flushed.earlier, flushed.receipts].concat(), ..Appended::default() };
        appended.extend(self.ready().await?);
        let submission = self.sign(Draft::read(events, position)).await?;
        appended.receipts.extend(self.deliver_anywhere(submission).await?);
        Ok(self.told(appended))
    }

    /// Returns how far a source is read of which the events come in [`Self::append_read`].
    #[must_use]
    pub fn read_to(&self) -> ReadTo {
        self.journal.state().read()
    }

    /// Appends events without waiting for their receipts, as long as fewer than a window of batches wait. Returns what was
    /// acknowledged meanwhile.
    ///
    /// # Errors
    /// [`AppendError`], as for [`Self::append`].
    pub async fn enqueue(&mut self, events: Vec<SourceEvent>) -> Result<Appended, AppendError> {
        let done = self.enqueue_all(events).await?;
        Ok(self.told(done))
    }

    async fn enqueue_all(&mut self, events: Vec<SourceEvent>) -> Result<Appended, AppendError> {
        let followed = self.follow_for(&events).await?;
        let (batches, known) = self.batches(events)?;
        let mut appended = Appended { known, ..followed };
        if batches.is_empty() && self.waiting() == 0 {
            return Ok(appended);
        }
        appended.extend(self.ready().await?);
        for batch in batches {
            self.sign(batch).await?;
            appended.receipts.extend(self.pump(WINDOW).await?);
        }
        Ok(appended)
    }

    /// Goes on with what [`Self::enqueue`] left under way, while the caller waits for something else: sends, makes a broken
    /// stream anew, and returns with the next receipt. Pends for as long as nothing is under way.
    ///
    /// Safe to drop at any time, as `select!` does: no receipt and no event is lost.
    ///
    /// # Errors
    /// [`AppendError`], as for [`Self::append`].
    pub async fn drive(&mut self) -> Result<Appended, AppendError> {
        if self.moving.is_some() {
            let done = self.ready().await?;
            return Ok(self.told(done));
        }
        let Some(others) = self.waiting().checked_sub(1).filter(|_| self.is_under_way()) else { return std::future::pending().await };
        // One receipt only: nothing may be awaited between writing it down and handing it out.
        let receipts = self.pump(others).await?;
        Ok(self.told(Appended { receipts, ..Appended::default() }))
    }

    /// Waits for the receipts of everything that waits, also of what a process before left unanswered.
    ///
    /// # Errors
    /// [`AppendError`].
    pub async fn flush(&mut self) -> Result<Appended, AppendError> {
        let done = self.flush_all().await?;
        Ok(self.told(done))
    }

    async fn flush_all(&mut self) -> Result<Appended, AppendError> {
        if !self.owes() {
            return Ok(Appended::default());
        }
        let mut appended = self.ready().await?;
        if self.pipeline.is_some() {
            appended.receipts.extend(self.pump(0).await?);
            appended.receipts.extend(self.catch_up().await?);
        }
        Ok(appended)
    }

    /// Ends the epoch in order with a closing batch, if one was opened. Returns what was acknowledged on the way. An intent that
    /// was allowed and has no outcome gets UNKNOWN.
    ///
    /// # Errors
    /// [`AppendError`]; a closing batch that got no answer is sent again at the next start.
    pub async fn close(mut self) -> Result<Appended, AppendError> {
        self.permitted.clear();
        let appended = self.flush().await?;
        // A second time if the log ends first: the lane is then open in the successor.
        while matches!(self.chain, Chain::Open(_)) {
            let submission = self.sign(Draft::default()).await?;
            self.deliver_anywhere(submission).await?;
            self.journal.tidy()?;
        }
        Ok(appended)
    }

    /// Sees to it that the lane is open and that no batch waits outside the pipeline: then the next batch may be signed.
    async fn ready(&mut self) -> Result<Appended, AppendError> {
        if self.moving.is_some() || (matches!(self.chain, Chain::Open(_)) && self.is_outdated()) {
            return Ok(Appended { receipts: self.move_on().await?, ..Appended::default() });
        }
        match self.chain {
            // Its caller gave up. Sent now, it could use up an approval for nothing: the end of the epoch shows whether the ledger has it.
            Chain::Open(_) if self.has_unheard_proposal() => self.reopen().await,
            Chain::Open(_) if self.pipeline.is_some() || !self.owes() => Ok(Appended::default()),
            Chain::Open(_) => {
                self.journal.sync().await?;
                let earlier = self.catch_up().await?;
                Ok(Appended { earlier, ..Appended::default() })
            }
            Chain::Unopened => self.reopen().await,
            Chain::TakenOver(ours) => Err(AppendError::TakenOver { ours }),
        }
    }

    /// Tells whether all that waits was signed for the open epoch, so that a stream can take it as it is.
    fn is_under_way(&self) -> bool {
        matches!(self.chain, Chain::Open(_)) && self.journal.state().waiting().all(|(_, waiting)| waiting.standing == Standing::Signed)
    }

    /// Leaves out what the journal knows, and parts the rest into batches of the allowed size.
    fn batches(&self, events: Vec<SourceEvent>) -> Result<(Vec<Draft>, usize), AppendError> {
        let mut known = 0;
        let mut seen = HashSet::new();
        let mut batches = vec![Draft::default()];
        for (place, event) in events.into_iter().enumerate() {
            let bytes = event.event.len();
            if bytes > EVENT_BYTES_MAX {
                return Err(AppendError::EventTooLarge { place, bytes });
            }
            if event.source.is_some_and(|source| self.journal.state().knows(&source) || !seen.insert(source)) {
                known += 1;
                continue;
            }
            match batches.last_mut().filter(|batch| batch.has_room(bytes)) {
                Some(batch) => batch.push(event),
                None => batches.push(Draft::of(event)),
            }
        }
        batches.retain(|batch| !batch.events.is_empty());
        Ok((batches, known))
    }

    /// Sends what waits, into the successor if the log ends first.
    async fn catch_up(&mut self) -> Result<Vec<v1::AppendResponse>, AppendError> {
        let mut receipts = Vec::new();
        let sent = self.send_waiting(&mut receipts).await;
        receipts.extend(self.or_move_on(sent.map(|()| Vec::new())).await?);
        Ok(receipts)
    }

    /// Goes through the batches that wait, in order, one by one: orphans are signed again, signed ones are sent. Then reports on
    /// intents that were allowed and abandoned.
    async fn send_waiting(&mut self, receipts: &mut Vec<v1::AppendResponse>) -> Result<(), AppendError> {
        loop {
            while let Some((submission, waiting)) = self.journal.state().first_waiting() {
                if waiting.standing == Standing::Orphaned {
                    let draft = Draft::again(waiting);
                    self.sign_as(submission, draft).await?;
                }
                receipts.push(self.deliver(submission).await?);
            }
            let Some(outcome) = self.missing_outcome() else { return Ok(()) };
            self.sign(outcome).await?;
        }
    }
}

/// Whether a refusal says that the epoch takes no more batches. The ledger looks for the batch itself first, so this also
/// proves that it never took the one that was refused, and never will.
fn proves_untakeable(fault: &Fault) -> bool {
    match fault {
        Fault::Refused(refusal) => matches!(refusal.reason, crate::Reason::EpochFenced | crate::Reason::EpochClosed),
        Fault::Connection(_) | Fault::TimedOut(_) => false,
    }
}

#[cfg(test)]
mod tests;
