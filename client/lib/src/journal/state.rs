//! What the records of a journal add up to.

use std::collections::BTreeMap;

use proofline_proto::v1;
use prost::Message as _;

use super::{
    sources::{self, Sources},
    steps::{Acknowledged, Allowed, Founded, Kept, Moved, Opened, Place, Purpose, ReadTo, Record, Signed, Step, Submission, Taken},
};
use crate::{
    lane::{Epoch, LaneName, Sequence},
    source::SourceKey,
};

/// Whether the signature of a waiting batch still counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It may be taken, or was taken: it is sent exactly as it is.
    Signed,
    /// It was not and cannot be taken: its events are signed again.
    Orphaned,
}

/// A batch without a receipt.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Waiting {
    pub(crate) batch: v1::Batch,
    pub(crate) sources: Vec<SourceKey>,
    pub(crate) purpose: Purpose,
    pub(crate) standing: Standing,
    /// Of an intent: the run of the system in which it was signed.
    pub(crate) boot: Vec<u8>,
}

/// The fold of all records.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct State {
    founded: Option<LaneName>,
    /// Origin of the log for which every signed batch that waits was signed; `None` is the first.
    successor: Option<String>,
    /// The newest epoch that this journal knows of.
    epoch: Epoch,
    /// The newest batch that the ledger gave a receipt for.
    acknowledged: Option<(Epoch, Sequence)>,
    next_submission: u64,
    waiting: BTreeMap<Submission, Waiting>,
    allowed: BTreeMap<Submission, Allowed>,
    sources: Sources,
    read: ReadTo,
}

impl State {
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
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (Submission, &Waiting)> {
        self.waiting.iter().map(|(submission, waiting)| (*submission, waiting))
    }

    pub(crate) fn first_waiting(&self) -> Option<(Submission, &Waiting)> {
        self.waiting().next()
    }

    pub(crate) fn waiting_at(&self, submission: Submission) -> Option<&Waiting> {
        self.waiting.get(&submission)
    }

    /// The intents that were allowed and have no outcome yet.
    pub(crate) fn allowed(&self) -> impl Iterator<Item = (Submission, &Allowed)> {
        self.allowed.iter().map(|(submission, allowed)| (*submission, allowed))
    }

    pub(crate) fn allowed_at(&self, submission: Submission) -> Option<&Allowed> {
        self.allowed.get(&submission)
    }

    /// How far a source is read that has an order.
    pub(crate) fn read(&self) -> ReadTo {
        self.read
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

    /// Takes the next record.
    pub(crate) fn apply(&mut self, record: Record) -> Result<(), &'static str> {
        match (record.step.ok_or("a record says nothing")?, &self.founded) {
            (Step::Founded(it), None) => self.founded = Some(it.into()),
            (Step::Founded(_), Some(_)) => return Err("it is founded twice"),
            (_, None) => return Err("it does not begin with whose it is"),
            (Step::Opened(it), Some(_)) => self.open(it)?,
            (Step::Signed(it), Some(_)) => self.sign(it)?,
            (Step::Acknowledged(it), Some(_)) => self.acknowledge(it)?,
            (Step::Orphaned(it), Some(_)) => self.orphan(Submission(it.submission))?,
            (Step::Kept(it), Some(_)) => self.keep(it)?,
            (Step::Moved(it), Some(_)) => self.move_on(it)?,
            (Step::Superseded(it), Some(_)) => self.supersede(Submission(it.submission))?,
        }
        Ok(())
    }

    fn acknowledge(&mut self, it: Acknowledged) -> Result<(), &'static str> {
        let of = self.waiting.remove(&Submission(it.submission)).ok_or("a receipt for a batch that does not wait")?;
        self.acknowledged = self.acknowledged.max(Some((Epoch(of.batch.epoch), Sequence(of.batch.sequence))));
        let last_index = it.receipt.as_ref().map(|it| it.first_index.saturating_add((it.events.len() as u64).saturating_sub(1)));
        let receipt = it.receipt.unwrap_or_default();
        let is_allowed = receipt.events.first().is_some_and(|event| event.verdict() == v1::Verdict::Allow);
        if let Some(event) = of.batch.events.first().filter(|_| is_allowed && of.purpose == Purpose::Propose) {
            let allowed = Allowed { submission: it.submission, event: event.clone(), told_until_unix_s: it.told_until_unix_s };
            self.allowed.insert(Submission(it.submission), allowed);
        }
        if let Purpose::Read(position) = of.purpose {
            self.read = ReadTo { position, last_index };
        }
        let place = Place { epoch: of.batch.epoch, sequence: of.batch.sequence };
        self.sources.add(&of.sources, Some(Taken { place, last_index: last_index.unwrap_or_default() }));
        self.forget_rejected(&of.sources, &receipt);
        Ok(())
    }

    /// What was rejected is no event of the log: read again, it is sent again, by then perhaps within the collector's scope. Where
    /// not every event has a source, it cannot be told which of them were rejected.
    fn forget_rejected(&mut self, sources: &[SourceKey], receipt: &v1::AppendResponse) {
        if sources.len() != receipt.events.len() {
            return;
        }
        for (source, _) in sources.iter().zip(&receipt.events).filter(|(_, event)| event.rejection != 0) {
            self.sources.remove(source);
        }
    }

    fn move_on(&mut self, it: Moved) -> Result<(), &'static str> {
        if self.waiting.values().any(|waiting| waiting.standing == Standing::Signed) {
            return Err("a batch of an earlier log is not settled");
        }
        self.sources.forget_lost(&it);
        let head = Some((Epoch(it.head.epoch), Sequence(it.head.sequence)));
        if self.acknowledged > head {
            (self.acknowledged, self.read.last_index) = (head, None);
        }
        (self.successor, self.epoch) = (it.successor, Epoch(0));
        Ok(())
    }

    fn open(&mut self, it: Opened) -> Result<(), &'static str> {
        if Epoch(it.epoch) <= self.epoch {
            return Err("epochs do not rise");
        }
        self.epoch = Epoch(it.epoch);
        Ok(())
    }

    fn sign(&mut self, it: Signed) -> Result<(), &'static str> {
        let (submission, purpose) = (Submission(it.submission), it.purpose());
        let batch = it.batch.ok_or("a signed batch is missing")?;
        match self.waiting.get(&submission) {
            Some(waiting) if waiting.standing == Standing::Signed => return Err("a batch is signed twice"),
            Some(_) => {}
            None if it.submission == self.next_submission => self.next_submission += 1,
            None => return Err("a batch is numbered out of order"),
        }
        let sources = sources::parse(&it.sources)?;
        self.sources.add(&sources, None);
        match purpose {
            Purpose::Resolve(intent) => drop(self.allowed.remove(&intent)),
            Purpose::Read(position) => self.read = ReadTo { position, last_index: None },
            Purpose::Record | Purpose::Propose => {}
        }
        self.waiting.insert(submission, Waiting { batch, sources, purpose, standing: Standing::Signed, boot: it.boot });
        Ok(())
    }

    fn orphan(&mut self, submission: Submission) -> Result<(), &'static str> {
        let waiting = self.waiting.get_mut(&submission).ok_or("an orphan that does not wait")?;
        if waiting.batch.events.is_empty() || waiting.purpose == Purpose::Propose {
            // A closing batch has nothing to sign again, and the caller of a proposal has given up.
            self.waiting.remove(&submission);
        } else {
            waiting.standing = Standing::Orphaned;
        }
        Ok(())
    }

    fn supersede(&mut self, submission: Submission) -> Result<(), &'static str> {
        if self.waiting.get(&submission).is_some_and(|waiting| waiting.standing == Standing::Signed) {
            return Err("a batch is dropped that the ledger may have");
        }
        self.waiting.remove(&submission);
        self.allowed.remove(&submission);
        Ok(())
    }

    fn keep(&mut self, it: Kept) -> Result<(), &'static str> {
        self.sources.keep(&it)?;
        self.next_submission = self.next_submission.max(it.next_submission);
        self.allowed.extend(it.allowed.into_iter().map(|allowed| (Submission(allowed.submission), allowed)));
        self.read = it.read.unwrap_or(self.read);
        if let Some(Place { epoch, sequence }) = it.acknowledged {
            self.acknowledged = Some((Epoch(epoch), Sequence(sequence)));
        }
        Ok(())
    }

    /// Returns records whose fold is this state.
    pub(crate) fn snapshot(&self) -> Vec<Record> {
        let mut steps: Vec<Step> = self.founded.iter().map(|lane| Step::Founded(Founded::of(lane))).collect();
        if self.successor.is_some() {
            steps.push(Step::Moved(Moved { successor: self.successor.clone(), ..Moved::default() }));
        }
        if self.epoch > Epoch(0) {
            steps.push(Step::Opened(Opened { epoch: self.epoch.0 }));
        }
        steps.extend(self.sources.snapshot().into_iter().map(Step::Kept));
        for allowed in self.allowed.values() {
            steps.push(Step::Kept(Kept { allowed: vec![allowed.clone()], ..Kept::default() }));
        }
        for (submission, waiting) in &self.waiting {
            // Lets the numbering jump to this batch.
            steps.push(Step::Kept(Kept { next_submission: submission.0, ..Kept::default() }));
            let signed = Signed::new(*submission, waiting.batch.clone(), &waiting.sources, waiting.purpose);
            steps.push(Step::Signed(Signed { boot: waiting.boot.clone(), ..signed }));
            if waiting.standing == Standing::Orphaned {
                steps.push(Step::Orphaned(super::steps::Orphaned { submission: submission.0 }));
            }
        }
        let acknowledged = self.acknowledged.map(|(epoch, sequence)| Place { epoch: epoch.0, sequence: sequence.0 });
        let read = Some(self.read).filter(|read| read.position > 0);
        steps.push(Step::Kept(Kept { next_submission: self.next_submission, acknowledged, read, ..Kept::default() }));
        steps.into_iter().map(|step| Record { step: Some(step) }).collect()
    }

    /// About how many bytes a compacted journal would have.
    pub(crate) fn bytes_min(&self) -> u64 {
        let sources = self.sources.bytes();
        let waiting: usize = self.waiting.values().map(|waiting| waiting.batch.encoded_len()).sum();
        let allowed: usize = self.allowed.values().map(|allowed| allowed.event.len()).sum();
        u64::try_from(sources.saturating_add(waiting).saturating_add(allowed)).unwrap_or(u64::MAX)
    }
}
