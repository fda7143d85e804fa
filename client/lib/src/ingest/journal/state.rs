//! The journal's in-memory state: the fold of its records.

use std::collections::BTreeMap;

use bytes::Bytes;
use proofline_proto::v1;
use prost::Message as _;

use super::{
    sources::{self, SourceIndex},
    steps::{
        BatchRecord, CommitPosition, EpochRecord, HeaderRecord, LanePosition, MigrationRecord,
        OpenIntent, Purpose, ReceiptRecord, Record, SnapshotRecord, SourceOffset, Step, Submission,
    },
};
use crate::ingest::{
    lane::{Epoch, LaneName, Sequence},
    source::SourceKey,
};

/// Whether the signature of a pending batch is still usable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchStatus {
    /// The ledger may accept it, or already has: it is retried unchanged.
    Signed,
    /// The ledger has not accepted it and never will: its events are signed again.
    Orphaned,
}

/// A batch without a receipt.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PendingBatch {
    pub(crate) batch: v1::Batch,
    pub(crate) sources: Vec<SourceKey>,
    pub(crate) purpose: Purpose,
    pub(crate) status: BatchStatus,
    /// For an intent: the boot id when it was signed.
    pub(crate) boot: Vec<u8>,
}

impl PendingBatch {
    /// Returns the events that record what has happened, and the intents whose callers wait for a
    /// verdict.
    pub(crate) fn split(&self) -> (&[Bytes], &[Bytes]) {
        let events = self.batch.events.as_slice();
        self.purpose
            .first_intent(events.len())
            .and_then(|first| events.split_at_checked(first))
            .unwrap_or((events, &[]))
    }

    pub(crate) fn intents(&self) -> &[Bytes] {
        self.split().1
    }
}

/// The fold of all records.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct JournalState {
    founded: Option<LaneName>,
    /// Origin of the log that the pending batches were signed for; `None` is the first log.
    successor: Option<String>,
    /// The newest epoch that this journal knows of.
    epoch: Epoch,
    /// The newest batch that the ledger gave a receipt for.
    acknowledged: Option<(Epoch, Sequence)>,
    next_submission: u64,
    waiting: BTreeMap<Submission, PendingBatch>,
    allowed: BTreeMap<Submission, OpenIntent>,
    sources: SourceIndex,
    read: SourceOffset,
    unreported_losses: Vec<v1::LossReport>,
}

impl JournalState {
    pub(crate) fn founded(&self) -> Option<&LaneName> {
        self.founded.as_ref()
    }

    pub(crate) fn successor(&self) -> Option<&str> {
        self.successor.as_deref()
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub(crate) fn acknowledged(&self) -> Option<(Epoch, Sequence)> {
        self.acknowledged
    }

    pub(crate) fn next_submission(&self) -> Submission {
        Submission(self.next_submission)
    }

    /// The batches without a receipt, in the order in which they were first signed.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (Submission, &PendingBatch)> {
        self.waiting
            .iter()
            .map(|(submission, waiting)| (*submission, waiting))
    }

    pub(crate) fn first_waiting(&self) -> Option<(Submission, &PendingBatch)> {
        self.waiting().next()
    }

    pub(crate) fn waiting_at(&self, submission: Submission) -> Option<&PendingBatch> {
        self.waiting.get(&submission)
    }

    /// The intents that were allowed and have no outcome yet.
    pub(crate) fn allowed(&self) -> impl Iterator<Item = (Submission, &OpenIntent)> {
        self.allowed
            .iter()
            .map(|(submission, allowed)| (*submission, allowed))
    }

    pub(crate) fn allowed_at(&self, submission: Submission) -> Option<&OpenIntent> {
        self.allowed.get(&submission)
    }

    /// The offset reached in an ordered source.
    pub(crate) fn read(&self) -> SourceOffset {
        self.read
    }

    pub(crate) fn unreported_losses(&self) -> &[v1::LossReport] {
        &self.unreported_losses
    }

    pub(crate) fn waiting_count(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn knows(&self, source: &SourceKey) -> bool {
        self.sources.contains(source)
    }

    pub(crate) fn source_count(&self) -> usize {
        self.sources.len()
    }

    /// Checks that every intent that may still need an outcome decodes: the outcome is built from
    /// it.
    pub(crate) fn check_intents(&self) -> Result<(), &'static str> {
        let proposed = self.waiting.values().flat_map(PendingBatch::intents);
        let mut intents = self
            .allowed
            .values()
            .map(|allowed| &allowed.event)
            .chain(proposed);
        if intents.all(|event| v1::Event::decode(event.clone()).is_ok()) {
            Ok(())
        } else {
            Err("an intent cannot be decoded")
        }
    }

    /// Applies the next record.
    pub(crate) fn apply(&mut self, record: Record) -> Result<(), &'static str> {
        match (record.step.ok_or("a record is empty")?, &self.founded) {
            (Step::Founded(header), None) => self.founded = Some(header.into()),
            (Step::Founded(_), Some(_)) => return Err("it has two header records"),
            (_, None) => return Err("it does not begin with a header record"),
            (Step::Opened(opened), Some(_)) => self.open(opened)?,
            (Step::Signed(signed), Some(_)) => self.sign(signed.purpose(), signed)?,
            (Step::SignedShared(shared), Some(_)) => {
                let resolved = shared.resolves.into_iter().map(Submission).collect();
                self.sign(Purpose::Shared(resolved), shared.record)?;
            }
            (Step::Acknowledged(receipt), Some(_)) => self.acknowledge(receipt)?,
            (Step::Orphaned(orphaned), Some(_)) => self.orphan(Submission(orphaned.submission))?,
            (Step::Kept(snapshot), Some(_)) => self.keep(snapshot)?,
            (Step::Moved(migration), Some(_)) => self.move_on(migration)?,
            (Step::Superseded(superseded), Some(_)) => {
                self.supersede(Submission(superseded.submission))?
            }
        }

        Ok(())
    }

    fn acknowledge(&mut self, record: ReceiptRecord) -> Result<(), &'static str> {
        let pending = self
            .waiting
            .remove(&Submission(record.submission))
            .ok_or("a receipt refers to a batch that is not pending")?;
        let position = (Epoch(pending.batch.epoch), Sequence(pending.batch.sequence));
        self.acknowledged = self.acknowledged.max(Some(position));

        // A batch of an ended log may have no receipt, and then has no known index or verdict.
        let last_index = record.receipt.as_ref().map(|receipt| {
            let last_offset = (receipt.events.len() as u64).saturating_sub(1);
            receipt.first_index.saturating_add(last_offset)
        });
        let receipt = record.receipt.unwrap_or_default();

        // An allowed intent is kept, because its outcome is built from it.
        let (recorded, intents) = pending.split();
        let mut deadlines = record.told_until_unix_s.into_iter();
        for (offset, event) in (recorded.len()..).zip(intents) {
            let submission = Submission(record.submission).for_event(offset);
            let told_until_unix_s = deadlines.next().unwrap_or(0);
            let is_allowed = receipt
                .events
                .get(offset)
                .is_some_and(|event| event.verdict() == v1::Verdict::Allow);
            if is_allowed {
                let intent = OpenIntent {
                    submission: submission.0,
                    event: event.clone(),
                    told_until_unix_s,
                };
                self.allowed.insert(submission, intent);
            }
        }

        if let Purpose::Read(position) = pending.purpose {
            self.read = SourceOffset {
                position,
                last_index,
            };
        }

        let committed = CommitPosition {
            place: LanePosition {
                epoch: pending.batch.epoch,
                sequence: pending.batch.sequence,
            },
            last_index: last_index.unwrap_or_default(),
        };
        self.sources.add(&pending.sources, Some(committed));
        self.forget_rejected(&pending.sources, &receipt);
        Ok(())
    }

    /// Forgets the sources of rejected events, so that rereading sends them again, perhaps by then
    /// within the collector's scope. If some events have no source, the rejected ones cannot be
    /// identified. A duplicate is kept: the log has its event.
    fn forget_rejected(&mut self, sources: &[SourceKey], receipt: &v1::AppendResponse) {
        if sources.len() != receipt.events.len() {
            return;
        }

        for (source, event) in sources.iter().zip(&receipt.events) {
            if event.rejection != 0 && event.rejection() != v1::RejectionReason::Duplicate {
                self.sources.remove(source);
            }
        }
    }

    fn move_on(&mut self, record: MigrationRecord) -> Result<(), &'static str> {
        if self
            .waiting
            .values()
            .any(|waiting| waiting.status == BatchStatus::Signed)
        {
            return Err("a batch of an earlier log is not settled");
        }

        self.sources.forget_lost(&record);
        let head = Some((Epoch(record.head.epoch), Sequence(record.head.sequence)));
        if self.acknowledged > head {
            self.acknowledged = head;
            self.read.last_index = None;
        }

        self.unreported_losses.extend(record.losses);
        self.successor = record.successor;
        self.epoch = Epoch(0);
        Ok(())
    }

    fn open(&mut self, record: EpochRecord) -> Result<(), &'static str> {
        if Epoch(record.epoch) <= self.epoch {
            return Err("epochs do not increase");
        }
        self.epoch = Epoch(record.epoch);
        Ok(())
    }

    fn sign(&mut self, purpose: Purpose, record: BatchRecord) -> Result<(), &'static str> {
        let submission = Submission(record.submission);
        let batch = record.batch.ok_or("a signed batch is missing")?;

        let next = match &purpose {
            Purpose::Shared(resolved) if batch.events.len() < resolved.len().max(1) => {
                return Err("a shared batch lacks events");
            }
            Purpose::Shared(_) => submission.for_event(batch.events.len()),
            _ => submission.for_event(1),
        };
        match self.waiting.get(&submission) {
            Some(waiting) if waiting.status == BatchStatus::Signed => {
                return Err("a batch is signed twice");
            }
            // An orphan is signed again under the number that it already has.
            Some(_) => {}
            None if record.submission == self.next_submission => self.next_submission = next.0,
            None => return Err("a batch is numbered out of order"),
        }

        let sources = sources::parse(&record.sources)?;
        self.sources.add(&sources, None);

        match &purpose {
            Purpose::Resolve(intent) => drop(self.allowed.remove(intent)),
            Purpose::Shared(resolved) => resolved
                .iter()
                .for_each(|intent| drop(self.allowed.remove(intent))),
            Purpose::Read(position) => {
                self.read = SourceOffset {
                    position: *position,
                    last_index: None,
                }
            }
            Purpose::ReportLoss(log) => self.unreported_losses.retain(|loss| loss.log != *log),
            Purpose::Record | Purpose::Propose => {}
        }

        self.waiting.insert(
            submission,
            PendingBatch {
                batch,
                sources,
                purpose,
                status: BatchStatus::Signed,
                boot: record.boot,
            },
        );
        Ok(())
    }

    /// Keeps what must be signed again. A closing batch has nothing, and the callers of proposals
    /// have given up. The outcomes of a shared batch become a batch each, in case it was refused
    /// for its size.
    fn orphan(&mut self, submission: Submission) -> Result<(), &'static str> {
        let mut orphan = self
            .waiting
            .remove(&submission)
            .ok_or("an orphaned batch is not pending")?;
        orphan.status = BatchStatus::Orphaned;

        if let Purpose::Shared(resolved) = &orphan.purpose {
            let events = std::mem::take(&mut orphan.batch.events);
            for (offset, (intent, event)) in resolved.iter().copied().zip(events).enumerate() {
                let batch = v1::Batch {
                    events: vec![event],
                    ..orphan.batch.clone()
                };
                let alone = PendingBatch {
                    batch,
                    sources: Vec::new(),
                    purpose: Purpose::Resolve(intent),
                    status: orphan.status,
                    boot: Vec::new(),
                };
                self.waiting.insert(submission.for_event(offset), alone);
            }
        } else if !orphan.split().0.is_empty() {
            self.waiting.insert(submission, orphan);
        }
        Ok(())
    }

    fn supersede(&mut self, submission: Submission) -> Result<(), &'static str> {
        if self
            .waiting
            .get(&submission)
            .is_some_and(|waiting| waiting.status == BatchStatus::Signed)
        {
            return Err("a batch is dropped that the ledger may have");
        }

        self.waiting.remove(&submission);
        self.allowed.remove(&submission);
        Ok(())
    }

    fn keep(&mut self, record: SnapshotRecord) -> Result<(), &'static str> {
        self.sources.keep(&record)?;
        self.next_submission = self.next_submission.max(record.next_submission);
        self.allowed.extend(
            record
                .allowed
                .into_iter()
                .map(|allowed| (Submission(allowed.submission), allowed)),
        );

        self.read = record.read.unwrap_or(self.read);
        if let Some(LanePosition { epoch, sequence }) = record.acknowledged {
            self.acknowledged = Some((Epoch(epoch), Sequence(sequence)));
        }
        Ok(())
    }

    /// Returns records whose fold is this state.
    pub(crate) fn snapshot(&self) -> impl Iterator<Item = Record> {
        let mut steps: Vec<Step> = self
            .founded
            .iter()
            .map(|lane| Step::Founded(HeaderRecord::from_lane(lane)))
            .collect();

        // A migration resets the epoch, so it must come before the epoch's record.
        if self.successor.is_some() {
            steps.push(Step::Moved(MigrationRecord {
                successor: self.successor.clone(),
                losses: self.unreported_losses.clone(),
                ..MigrationRecord::default()
            }));
        }
        if self.epoch > Epoch(0) {
            steps.push(Step::Opened(EpochRecord {
                epoch: self.epoch.0,
            }));
        }

        let beginning = std::mem::take(&mut steps).into_iter();
        let beginning = beginning.chain(self.sources.snapshot().map(Step::Kept));

        for allowed in self.allowed.values() {
            steps.push(Step::Kept(SnapshotRecord {
                allowed: vec![allowed.clone()],
                ..SnapshotRecord::default()
            }));
        }

        for (submission, waiting) in &self.waiting {
            // Lets the numbering jump to this batch.
            steps.push(Step::Kept(SnapshotRecord {
                next_submission: submission.0,
                ..SnapshotRecord::default()
            }));
            steps.push(Step::signed(
                *submission,
                waiting.batch.clone(),
                &waiting.sources,
                &waiting.purpose,
                waiting.boot.clone(),
            ));
            if waiting.status == BatchStatus::Orphaned {
                steps.push(Step::Orphaned(super::steps::OrphanRecord {
                    submission: submission.0,
                }));
            }
        }

        let acknowledged = self.acknowledged.map(|(epoch, sequence)| LanePosition {
            epoch: epoch.0,
            sequence: sequence.0,
        });
        let read = (self.read.position > 0).then_some(self.read);
        steps.push(Step::Kept(SnapshotRecord {
            next_submission: self.next_submission,
            acknowledged,
            read,
            ..SnapshotRecord::default()
        }));

        beginning
            .chain(steps)
            .map(|step| Record { step: Some(step) })
    }

    /// Returns the approximate size of the journal after compaction.
    pub(crate) fn bytes_min(&self) -> u64 {
        let sources = self.sources.bytes();
        let waiting: usize = self
            .waiting
            .values()
            .map(|waiting| waiting.batch.encoded_len())
            .sum();
        let allowed: usize = self
            .allowed
            .values()
            .map(|allowed| allowed.event.len())
            .sum();
        u64::try_from(sources.saturating_add(waiting).saturating_add(allowed)).unwrap_or(u64::MAX)
    }
}
