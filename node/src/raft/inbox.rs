//! The bounded queue in which submissions wait for the next group. Each is admitted or rejected at
//! once.
//!
//! Invariants: every admitted submission gets exactly one response; queued bytes are bounded;
//! commands have their own queue and are drained first, so that no load keeps an operator from
//! acting.

use std::sync::Arc;

use proofline_ledger::{Outcome, PreparedItem};
use proofline_proto::peer::{Item, item};
use prost::Message as _;
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::raft::replica::LogIndex;

/// Limit on batches that are queued or in flight.
const BATCHES_MAX: usize = 16_384;
/// Limit on queued commands.
const COMMANDS_MAX: usize = 256;
/// Limit on the bytes of batches that are queued or in flight. Their parsed forms add little.
const BYTES_MAX: usize = 16 << 20;
/// The fixed overhead of an event, as an entry and as rows: a batch of empty events is not free.
const EVENT_FRAME_BYTES: usize = 300;
/// Yields to the runtime without a new submission after which a group is closed.
const IDLE_YIELDS_MAX: usize = 16;
/// Bytes of one group: one Raft entry, one fsync. A group is closed once it reaches this size.
const GROUP_BYTES_MAX: usize = 1 << 20;

/// The result of an admitted submission.
pub type SubmissionResult = Result<AppliedSubmission, SubmissionError>;

/// A submission that was committed and applied here.
#[derive(Clone, Debug)]
pub struct AppliedSubmission {
    /// Raft entry that carried it.
    pub log_index: LogIndex,
    /// The state machine's result.
    pub outcome: Outcome,
}

/// Why an admitted submission has no outcome.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum SubmissionError {
    /// This node is not the leader; nothing was appended here.
    #[error("this node is not the leader")]
    NotLeader,
    /// This node leads, but a majority has been silent for too long; nothing was appended.
    #[error(
        "this node is the leader, but no majority answers it: nothing was appended. The other \
         nodes are down, cut off or overloaded"
    )]
    NoQuorum,
    /// This node would have to timestamp the submission, and its clock is not trusted; nothing was
    /// appended.
    #[error(
        "this node's clock differs from the other voters' by more than 5 s, or too few of them \
         answer: nothing was appended"
    )]
    ClockNotTrusted,
    /// The leader changed while the submission was in flight: it may or may not be in the log.
    #[error("the leader changed during the request, which may have succeeded: it is safe to retry")]
    FateUnknown,
    /// The node shuts down.
    #[error("the node is shutting down")]
    ShuttingDown,
}

/// A submission that was not admitted: definitely without effect.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum AdmissionError {
    /// The inbox is full.
    #[error("too many requests are queued: nothing was appended, retry later")]
    Full,
    /// The node shuts down.
    #[error("the node is shutting down")]
    ShuttingDown,
}

/// A parsed, authenticated, uncommitted submission.
#[derive(Debug)]
pub struct Submission {
    item: Item,
    prepared: PreparedItem,
    bytes: usize,
}

impl Submission {
    /// Creates a submission from an item and its parsed form.
    pub fn new(item: Item, prepared: PreparedItem) -> Self {
        let events = match &item.item {
            Some(item::Item::Batch(batch)) => batch.events.len(),
            Some(item::Item::CheckedBatch(checked)) => {
                checked.batch.as_ref().map_or(0, |batch| batch.events.len())
            }
            Some(_) | None => 0,
        };
        Self {
            bytes: item.encoded_len() + events * EVENT_FRAME_BYTES,
            item,
            prepared,
        }
    }
}

/// Resolves when the submission was applied, or lost.
#[derive(Debug)]
pub struct SubmissionTicket(oneshot::Receiver<SubmissionResult>);

impl SubmissionTicket {
    /// Waits for the result.
    pub async fn result(self) -> SubmissionResult {
        self.0.await.unwrap_or(Err(SubmissionError::FateUnknown))
    }
}

/// A submission in the queue.
#[derive(Debug)]
struct QueuedSubmission {
    submission: Submission,
    reply: SubmissionReply,
}

/// The response channel of one submission.
#[derive(Debug)]
pub struct SubmissionReply {
    sender: oneshot::Sender<SubmissionResult>,
    /// Held until the response is sent, so that in-flight bytes count as well as queued ones.
    _bytes_held: Option<OwnedSemaphorePermit>,
}

impl SubmissionReply {
    /// Sends the result of the submission.
    pub fn resolve(self, result: SubmissionResult) {
        // A caller that has gone does not change what was committed.
        drop(self.sender.send(result));
    }
}

/// The submissions of one Raft entry, as three parallel lists.
#[derive(Debug, Default)]
pub struct SubmissionGroup {
    /// The items to propose.
    pub items: Vec<Item>,
    /// The parsed forms.
    pub prepared: Vec<PreparedItem>,
    /// The response channels.
    pub replies: Vec<SubmissionReply>,
    bytes: usize,
}

impl SubmissionGroup {
    fn push(&mut self, queued: QueuedSubmission) {
        self.bytes += queued.submission.bytes;
        self.items.push(queued.submission.item);
        self.prepared.push(queued.submission.prepared);
        self.replies.push(queued.reply);
    }
}

/// The sending side.
#[derive(Clone, Debug)]
pub struct Inbox {
    batches: mpsc::Sender<QueuedSubmission>,
    commands: mpsc::Sender<QueuedSubmission>,
    bytes: Arc<Semaphore>,
}

/// The receiving side; there is one.
#[derive(Debug)]
pub struct InboxReceiver {
    batches: mpsc::Receiver<QueuedSubmission>,
    commands: mpsc::Receiver<QueuedSubmission>,
    /// The last group held more than one submission.
    is_busy: bool,
}

/// Creates an inbox.
pub fn inbox() -> (Inbox, InboxReceiver) {
    let (batch_sender, batch_receiver) = mpsc::channel(BATCHES_MAX);
    let (command_sender, command_receiver) = mpsc::channel(COMMANDS_MAX);

    let inbox = Inbox {
        batches: batch_sender,
        commands: command_sender,
        bytes: Arc::new(Semaphore::new(BYTES_MAX)),
    };
    let receiver = InboxReceiver {
        batches: batch_receiver,
        commands: command_receiver,
        is_busy: false,
    };
    (inbox, receiver)
}

impl Inbox {
    /// Admits a batch or a lane opening, or rejects it at once.
    ///
    /// # Errors
    /// [`AdmissionError`]: nothing happened.
    pub fn admit(&self, submission: Submission) -> Result<SubmissionTicket, AdmissionError> {
        let held = Arc::clone(&self.bytes)
            .try_acquire_many_owned(weight(&submission))
            .map_err(|_| AdmissionError::Full)?;
        send(&self.batches, submission, Some(held))
    }

    /// Admits a batch as soon as there is capacity: streams get backpressure instead of a
    /// rejection.
    ///
    /// # Errors
    /// [`AdmissionError::ShuttingDown`]: nothing happened.
    pub async fn admit_with_backpressure(
        &self,
        submission: Submission,
    ) -> Result<SubmissionTicket, AdmissionError> {
        let held = Arc::clone(&self.bytes)
            .acquire_many_owned(weight(&submission))
            .await;
        let held = held.map_err(|_| AdmissionError::ShuttingDown)?;

        let permit = self
            .batches
            .reserve()
            .await
            .map_err(|_| AdmissionError::ShuttingDown)?;

        let (entry, ticket) = queued(submission, Some(held));
        permit.send(entry);
        Ok(ticket)
    }

    /// Admits a command, the genesis or a checkpoint: drained before any batch.
    ///
    /// # Errors
    /// [`AdmissionError`]: nothing happened.
    pub fn admit_command(
        &self,
        submission: Submission,
    ) -> Result<SubmissionTicket, AdmissionError> {
        send(&self.commands, submission, None)
    }

    /// Returns the number of queued submissions.
    pub fn depth(&self) -> usize {
        (self.batches.max_capacity() - self.batches.capacity())
            + (self.commands.max_capacity() - self.commands.capacity())
    }
}

fn weight(submission: &Submission) -> u32 {
    u32::try_from(submission.bytes).unwrap_or(u32::MAX)
}

fn queued(
    submission: Submission,
    held: Option<OwnedSemaphorePermit>,
) -> (QueuedSubmission, SubmissionTicket) {
    let (sender, ticket) = oneshot::channel();
    let reply = SubmissionReply {
        sender,
        _bytes_held: held,
    };
    (
        QueuedSubmission { submission, reply },
        SubmissionTicket(ticket),
    )
}

fn send(
    queue: &mpsc::Sender<QueuedSubmission>,
    submission: Submission,
    held: Option<OwnedSemaphorePermit>,
) -> Result<SubmissionTicket, AdmissionError> {
    let (entry, ticket) = queued(submission, held);
    match queue.try_send(entry) {
        Ok(()) => Ok(ticket),
        Err(mpsc::error::TrySendError::Full(_)) => Err(AdmissionError::Full),
        Err(mpsc::error::TrySendError::Closed(_)) => Err(AdmissionError::ShuttingDown),
    }
}

impl InboxReceiver {
    /// Waits for a submission, then drains the queues into one group, up to its size limit,
    /// commands first. `None` when every sender is gone.
    pub async fn group(&mut self) -> Option<SubmissionGroup> {
        let first = tokio::select! {
            biased;
            Some(command) = self.commands.recv() => command,
            Some(batch) = self.batches.recv() => batch,
            else => return None,
        };
        let mut group = SubmissionGroup::default();
        group.push(first);

        // Callers of the last group send again at once: a few yields to the runtime let them join
        // this one. For a lone caller that would only add latency.
        let mut idle_yields = 0;
        while group.bytes < GROUP_BYTES_MAX && idle_yields < IDLE_YIELDS_MAX {
            match self
                .commands
                .try_recv()
                .or_else(|_| self.batches.try_recv())
            {
                Ok(next) => {
                    group.push(next);
                    idle_yields = 0;
                }
                Err(_) if !self.is_busy => break,
                Err(_) => {
                    tokio::task::yield_now().await;
                    idle_yields += 1;
                }
            }
        }

        self.is_busy = group.items.len() > 1;
        Some(group)
    }

    /// Rejects all queued and future submissions.
    pub fn close(&mut self) {
        self.commands.close();
        self.batches.close();

        while let Ok(queued) = self
            .commands
            .try_recv()
            .or_else(|_| self.batches.try_recv())
        {
            queued.reply.resolve(Err(SubmissionError::ShuttingDown));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proofline_ledger::Refusal;
    use proofline_proto::v1;

    fn submission(bytes: usize) -> Submission {
        let batch = v1::Batch {
            events: vec![vec![0_u8; bytes].into()],
            ..Default::default()
        };
        let item = Item {
            item: Some(item::Item::Batch(batch)),
        };
        Submission::new(
            item,
            PreparedItem::Refused(Refusal::Malformed("only its size matters here")),
        )
    }

    fn applied() -> SubmissionResult {
        Ok(AppliedSubmission {
            log_index: LogIndex(1),
            outcome: Outcome::Began,
        })
    }

    #[tokio::test]
    async fn full_inbox_refuses_until_drained() {
        let (inbox, mut outbox) = inbox();
        let mut tickets = Vec::new();
        let refused = loop {
            match inbox.admit(submission(4 << 20)) {
                Ok(ticket) => tickets.push(ticket),
                Err(refused) => break refused,
            }
        };
        assert_eq!(
            (refused, tickets.len()),
            (AdmissionError::Full, 3),
            "16 MiB hold three batches of 4 MiB and their frames"
        );
        let group = outbox.group().await.unwrap();
        assert_eq!(
            inbox.admit(submission(4 << 20)).unwrap_err(),
            AdmissionError::Full,
            "what is under way counts too"
        );
        group
            .replies
            .into_iter()
            .for_each(|reply| reply.resolve(applied()));
        inbox.admit(submission(4 << 20)).unwrap();
    }

    #[tokio::test]
    async fn commands_have_priority_and_own_capacity() {
        let (inbox, mut outbox) = inbox();
        while inbox.admit(submission(4 << 20)).is_ok() {}
        inbox.admit_command(submission(7)).unwrap();
        let group = outbox.group().await.unwrap();
        let sizes: Vec<usize> = group
            .items
            .iter()
            .map(prost::Message::encoded_len)
            .collect();
        assert!(sizes[0] < 100 && sizes[1] > 4 << 20, "{sizes:?}");
    }

    #[tokio::test]
    async fn queued_items_form_one_bounded_group() {
        let (inbox, mut outbox) = inbox();
        let tickets: Vec<_> = (0..1000)
            .map(|_| inbox.admit(submission(100)).unwrap())
            .collect();
        let group = outbox.group().await.unwrap();
        assert_eq!(group.items.len(), 1000);
        group
            .replies
            .into_iter()
            .for_each(|reply| reply.resolve(applied()));
        for ticket in tickets {
            ticket.result().await.unwrap();
        }
        let _held: Vec<_> = (0..4)
            .map(|_| inbox.admit(submission(2 << 20)).unwrap())
            .collect();
        assert_eq!(
            outbox.group().await.unwrap().items.len(),
            1,
            "a group is closed once it holds 1 MiB"
        );
    }

    #[tokio::test]
    async fn closed_inbox_answers_queued_and_refuses_new() {
        let (inbox, mut outbox) = inbox();
        let ticket = inbox.admit(submission(1)).unwrap();
        outbox.close();
        assert_eq!(
            ticket.result().await.unwrap_err(),
            SubmissionError::ShuttingDown
        );
        assert_eq!(
            inbox.admit(submission(1)).unwrap_err(),
            AdmissionError::ShuttingDown
        );
        assert_eq!(
            inbox
                .admit_with_backpressure(submission(1))
                .await
                .unwrap_err(),
            AdmissionError::ShuttingDown
        );
    }

    #[tokio::test]
    async fn stream_waits_for_capacity() {
        let (inbox, mut outbox) = inbox();
        while inbox.admit(submission(4 << 20)).is_ok() {}
        let waiting = inbox.admit_with_backpressure(submission(4 << 20));
        tokio::pin!(waiting);
        assert!(futures::poll!(waiting.as_mut()).is_pending());
        outbox
            .group()
            .await
            .unwrap()
            .replies
            .into_iter()
            .for_each(|reply| reply.resolve(applied()));
        waiting.await.unwrap();
    }
}
