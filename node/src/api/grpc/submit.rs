//! Routes a submission to the leader, through this node's inbox or by forwarding, and returns the
//! response.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use proofline_ledger::{EntryIndex, Outcome, PreparedItem, Refusal, entry, listing};
use proofline_proto::{
    peer::{Item, ProposeRequest, ProposeResponse, item, propose_response},
    v1,
};
use prost::bytes::Bytes;
use tokio::{sync::mpsc, task::JoinError};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tonic_types::StatusExt as _;

use super::{
    NodeContext,
    forwarded_request::ForwardedRequest,
    privacy_check,
    status::{
        contradicted, fault_status, leader_unreachable, no_leader, refusal_status, replayed_entry,
        retry_stale_signature_check,
    },
};
use crate::raft::{
    clock_guard::ClockVerdict,
    inbox::{Submission, SubmissionError, SubmissionTicket},
    leadership::Leadership,
    replica::LogIndex,
};

/// How long a submission waits for an election to end before it fails.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long this node may take to apply what the leader acknowledged.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Batches of one stream that may be in flight.
const STREAM_WINDOW: usize = 128;

/// Batches up to this size are hashed and verified inline, so that small appends avoid a thread
/// switch.
const INLINE_EVENTS_MAX: usize = 128;
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Where a submission goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Here,
    Node(u64),
}

/// The outcome of a submission and its Raft log index, or the error.
pub(super) type SubmitResult = Result<ProposeResponse, Status>;

impl NodeContext {
    /// Submits one item and waits until this node has applied it.
    pub(super) async fn submit(&self, item: item::Item) -> SubmitResult {
        let leader = match self.route().await? {
            Route::Here => return self.submit_here(item).await,
            Route::Node(leader) => leader,
        };

        self.waiters.register();
        let forwarded = ForwardedRequest::from_item(&item);
        let request = ProposeRequest {
            item: Some(Item { item: Some(item) }),
        };
        let response = self
            .peers
            .propose(leader, request)
            .await
            .map_err(|status| self.forwarded_status(leader, status))?;

        self.verify_applied(leader, response, forwarded).await
    }

    /// Maps the leader's error. One without details came from the connection, so the submission may
    /// have arrived.
    fn forwarded_status(&self, leader: u64, status: Status) -> Status {
        match status.get_details_error_info() {
            Some(_) => retry_stale_signature_check(status, &self.newest_origin()),
            None => leader_unreachable(leader, &status),
        }
    }

    /// Submits one item to this node's own inbox.
    pub(super) async fn submit_here(&self, item: item::Item) -> SubmitResult {
        self.admit(item).await?.settle().await
    }

    async fn admit(&self, item: item::Item) -> Result<PendingSubmission, Status> {
        // Commands and access records have priority, so that load does not delay operators and
        // investigators.
        let has_priority = matches!(item, item::Item::Command(_) | item::Item::Access(_));

        Ok(match self.prepare(item).await? {
            CheckedSubmission::New(submission) if has_priority => {
                PendingSubmission::Waiting(self.inbox.admit_command(*submission)?)
            }
            CheckedSubmission::New(submission) => {
                PendingSubmission::Waiting(self.inbox.admit(*submission)?)
            }
            CheckedSubmission::Answered(response) => PendingSubmission::Answered(response),
        })
    }

    /// Parses an item and checks its signatures, once, before it takes queue capacity.
    async fn prepare(&self, item: item::Item) -> Result<CheckedSubmission, Status> {
        let cost = ParseCost::from_item(&item);
        let origin = self.newest_origin();
        let needs_check = self.needs_privacy_check(&item)?;
        let checked = run_by_cost(cost, move || {
            let withheld = match &item {
                item::Item::Batch(batch) if needs_check => privacy_check::withhold(batch),
                _ => None,
            };
            let withheld = withheld.map(item::Item::CheckedBatch);
            (prepare(&item, withheld.as_ref(), &origin), item, withheld)
        })
        .await;
        let (prepared, item, withheld) =
            checked.map_err(|_| Status::internal("parsing was interrupted"))?;

        let prepared = match prepared? {
            // A signature covers the log's origin, so an item that was signed for an ended log
            // looks forged to the newest one.
            PreparedItem::Refused(forged @ Refusal::Forged { .. }) => {
                let response = self.answer_from_ended_log(item, forged).await;
                return response
                    .map(CheckedSubmission::Answered)
                    .map_err(|status| retry_stale_signature_check(status, &self.newest_origin()));
            }
            PreparedItem::Refused(refusal) => return Err(refusal_status(&refusal)),
            prepared => prepared,
        };

        if let item::Item::Command(command) = &item {
            self.check_raise(command).await?;
            self.check_holds(command).await?;
            self.check_successor(command).await?;
        }

        let item = withheld.or(Some(item));
        let submission = Submission::new(Item { item }, prepared);
        Ok(CheckedSubmission::New(Box::new(submission)))
    }

    fn needs_privacy_check(&self, item: &item::Item) -> Result<bool, Status> {
        match item {
            item::Item::Batch(batch) if !privacy_check::is_filtered(batch) => {
                let collector = listing::collector(&*self.state.view(), &batch.collector_id);
                let collector = collector.map_err(|fault| fault_status(&fault))?;
                Ok(collector.is_some_and(|it| it.privacy_check))
            }
            _ => Ok(false),
        }
    }

    /// Finds the leader, waiting for an election in progress.
    pub(super) async fn route(&self) -> Result<Route, Status> {
        let mut leadership = self.leadership.clone();
        let has_leader =
            |current: &Leadership| matches!(current, Leadership::Here | Leadership::Other(_));
        let waited = tokio::time::timeout(LEADER_TIMEOUT, leadership.wait_for(has_leader))
            .await
            .map(|found| found.map(|current| *current));

        let Ok(Ok(current)) = waited else {
            let is_leader = *self.leadership.borrow() == Leadership::NoQuorum;
            // A skewed clock keeps this node from campaigning, and is what the operator has to fix.
            return Err(match self.clock.borrow().now() {
                ClockVerdict::Disagrees => SubmissionError::ClockNotTrusted.into(),
                ClockVerdict::Agrees | ClockVerdict::Unknown if is_leader => {
                    SubmissionError::NoQuorum.into()
                }
                ClockVerdict::Agrees | ClockVerdict::Unknown => {
                    no_leader("this node knows no leader: nothing was appended")
                }
            });
        };

        match current {
            Leadership::Other(leader) => Ok(Route::Node(leader)),
            Leadership::Here
            | Leadership::Elected
            | Leadership::NoQuorum
            | Leadership::NoLeader => Ok(Route::Here),
        }
    }

    /// Waits until this node has applied what the leader acknowledged, and verifies it against its
    /// own log: the leader is not trusted.
    async fn verify_applied(
        &self,
        leader: u64,
        response: ProposeResponse,
        request: ForwardedRequest,
    ) -> SubmitResult {
        use propose_response::Outcome::{Appended, Commanded};

        let mut progress = self.progress.clone();
        let reached =
            progress.wait_for(|current| current.applied >= Some(LogIndex(response.log_index)));
        match tokio::time::timeout(APPLY_TIMEOUT, reached).await {
            Ok(Ok(_)) => (),
            Ok(Err(_)) | Err(_) => return Err(SubmissionError::FateUnknown.into()),
        }

        // The entry may be in a log that has ended since.
        let state = match &response.outcome {
            Some(Commanded(claimed)) => self.state_with(EntryIndex(claimed.index)).await?,
            Some(Appended(claimed)) => self.state_with(EntryIndex(claimed.first_index)).await?,
            _ => self.state.view(),
        };

        let is_confirmed = request.is_answered_by(&*state, &response);
        if is_confirmed.map_err(|fault| fault_status(&fault))? {
            return Ok(response);
        }

        tracing::error!(
            leader,
            log_index = response.log_index,
            "the leader acknowledged what is not in this node's log"
        );
        Err(contradicted(leader))
    }

    /// Makes commands idempotent: a retry of an accepted command gets the original response, with
    /// its entry. The caller may lack read access, but has signed everything in that entry. Other
    /// refusals are returned unchanged.
    pub(super) async fn replay_response(
        &self,
        command: v1::SignedCommand,
        refusal: Status,
    ) -> Result<v1::SubmitCommandResponse, Status> {
        let index = match replayed_entry(&refusal) {
            Ok(Some(index)) => index,
            Ok(None) => return Err(refusal),
            Err(error) => {
                tracing::error!(%error, "cannot return the original response to a replayed command");
                return Err(refusal);
            }
        };

        // If this node does not catch up in time, the check below fails.
        let mut progress = self.progress.clone();
        let reached = progress.wait_for(|current| current.tree_size.0 > index.0);
        drop(tokio::time::timeout(APPLY_TIMEOUT, reached).await);

        // The index may come from the leader, which must not be able to disclose another entry.
        let entry = self.entry_in_any_log(index).await?;
        let is_same_command = entry::parse(&entry)
            .is_some_and(|(_, core)| core.body == Some(v1::entry_core::Body::Command(command)));
        if !is_same_command {
            return Err(refusal);
        }

        Ok(v1::SubmitCommandResponse {
            index: index.0,
            entry,
        })
    }

    /// Submits a stream of batches to this node's own inbox. Responses are in batch order.
    pub(super) fn stream_here<S>(&self, batches: S) -> impl Stream<Item = SubmitResult> + use<S>
    where
        S: Stream<Item = Result<item::Item, Status>> + Send + 'static,
    {
        let (sender, tickets) = mpsc::channel(STREAM_WINDOW);
        let api = self.clone();

        // Ends with the batches, at the first refusal, or when the response stream is dropped.
        tokio::spawn(async move {
            let mut batches = std::pin::pin!(batches);
            while let Some(batch) = batches.next().await {
                let admitted = match batch {
                    Ok(item) => api.admit_with_backpressure(item).await,
                    Err(status) => Err(status),
                };

                let is_last = admitted.is_err();
                if sender.send(admitted).await.is_err() || is_last {
                    return;
                }
            }
        });

        let responses =
            ReceiverStream::new(tickets).then(|admitted| async move { admitted?.settle().await });
        until_refused(responses)
    }

    async fn admit_with_backpressure(&self, item: item::Item) -> Result<PendingSubmission, Status> {
        Ok(match self.prepare(item).await? {
            CheckedSubmission::New(submission) => {
                PendingSubmission::Waiting(self.inbox.admit_with_backpressure(*submission).await?)
            }
            CheckedSubmission::Answered(response) => PendingSubmission::Answered(response),
        })
    }

    /// Forwards a stream of batches to the leader. Responses are in batch order, and are sent once
    /// applied here.
    pub(super) async fn stream_to<S>(
        &self,
        leader: u64,
        batches: S,
    ) -> Result<impl Stream<Item = SubmitResult> + use<S>, Status>
    where
        S: Stream<Item = Result<item::Item, Status>> + Send + 'static,
    {
        let (request_sender, requests) = mpsc::channel(1);
        let (refusal_sender, refusals) = mpsc::channel(1);
        let waiters = self.waiters.clone();
        let (note_forwarded, mut forwarded) = mpsc::unbounded_channel();
        let batches = batches.inspect(move |batch| {
            waiters.register();
            if let Ok(item) = batch {
                // The receiver is gone once the responses have ended.
                drop(note_forwarded.send(ForwardedRequest::from_item(item)));
            }
        });
        tokio::spawn(self.forwarding.clone().forward_stream(
            batches,
            request_sender,
            refusal_sender,
        ));

        let responses: Streaming<ProposeResponse> = self
            .peers
            .propose_stream(leader, ReceiverStream::new(requests))
            .await
            .map_err(|status| self.forwarded_status(leader, status))?;

        let api = self.clone();
        let verified = responses.then(move |response| {
            let api = api.clone();
            let request = forwarded.try_recv();
            async move {
                let response = response.map_err(|status| api.forwarded_status(leader, status))?;
                let request = request.map_err(|_| contradicted(leader))?;
                api.verify_applied(leader, response, request).await
            }
        });

        // A refusal by this node follows the responses to all earlier batches.
        let refusals =
            ReceiverStream::new(refusals).map(|refusal| refusal.map(|never| match never {}));
        Ok(until_refused(verified.chain(refusals)))
    }
}

/// How much there is to parse and to hash before an item is admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ParseCost {
    /// Cheaper than a thread switch.
    Small,
    /// Enough to delay other requests.
    Large,
}

impl ParseCost {
    fn from_item(item: &item::Item) -> Self {
        let item::Item::Batch(batch) = item else {
            return Self::Small;
        };

        let is_small = batch.events.len() <= INLINE_EVENTS_MAX
            && batch.events.iter().map(Bytes::len).sum::<usize>() <= INLINE_BYTES_MAX;
        if is_small { Self::Small } else { Self::Large }
    }
}

/// Runs small work inline, and large work on a blocking thread.
async fn run_by_cost<T: Send + 'static>(
    cost: ParseCost,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    match cost {
        ParseCost::Small => Ok(work()),
        ParseCost::Large => tokio::task::spawn_blocking(work).await,
    }
}

/// `withheld` takes the place of a batch that has failed the privacy check.
fn prepare(
    item: &item::Item,
    withheld: Option<&item::Item>,
    origin: &str,
) -> Result<PreparedItem, Status> {
    match item {
        item::Item::Batch(_)
        | item::Item::OpenLane(_)
        | item::Item::Command(_)
        | item::Item::Access(_) => {
            let item = Item {
                item: Some(withheld.unwrap_or(item).clone()),
            };
            Ok(PreparedItem::new(item, origin))
        }
        item::Item::Genesis(_)
        | item::Item::CheckedBatch(_)
        | item::Item::Checkpoint(_)
        | item::Item::Delivery(_)
        | item::Item::Commitment(_) => Err(Status::invalid_argument("not a submission")),
    }
}

/// An item whose signatures were checked.
enum CheckedSubmission {
    New(Box<Submission>),
    /// An ended log accepted it.
    Answered(ProposeResponse),
}

/// An admitted item, whose response may still be outstanding.
enum PendingSubmission {
    Waiting(SubmissionTicket),
    Answered(ProposeResponse),
}

impl PendingSubmission {
    async fn settle(self) -> SubmitResult {
        match self {
            Self::Waiting(ticket) => settle(ticket).await,
            Self::Answered(response) => Ok(response),
        }
    }
}

/// Waits until a submission is applied, and converts its outcome to a response.
async fn settle(ticket: SubmissionTicket) -> SubmitResult {
    let applied = ticket.result().await?;

    let outcome = match applied.outcome {
        Outcome::Appended(receipt) => propose_response::Outcome::Appended(receipt),
        Outcome::Opened(opened) => propose_response::Outcome::Opened(opened),
        Outcome::Commanded(index) => {
            propose_response::Outcome::Commanded(v1::SubmitCommandResponse {
                index: index.0,
                ..Default::default()
            })
        }
        // The signatures were valid at admission, so the successor log began meanwhile.
        Outcome::Refused(Refusal::Forged { origin }) => {
            return Err(refusal_status(&Refusal::LogEnding { successor: origin }));
        }
        Outcome::Refused(refusal) => return Err(refusal_status(&refusal)),
        Outcome::Recorded(index) => propose_response::Outcome::Recorded(index.0),
        Outcome::Began | Outcome::Published | Outcome::Delivered(_) | Outcome::Committed(_) => {
            return Err(Status::internal("the outcome of another kind of item"));
        }
    };

    Ok(ProposeResponse {
        log_index: applied.log_index.0,
        outcome: Some(outcome),
    })
}

/// Ends a stream with its first error.
fn until_refused<S>(responses: S) -> impl Stream<Item = SubmitResult> + use<S>
where
    S: Stream<Item = SubmitResult>,
{
    stream::unfold(Some(Box::pin(responses)), |responses| async move {
        let mut responses = responses?;
        let response = responses.next().await?;
        let rest = response.is_ok().then_some(responses);
        Some((response, rest))
    })
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    fn batch(events: usize, bytes: usize) -> item::Item {
        item::Item::Batch(v1::Batch {
            events: vec![vec![0; bytes].into(); events],
            ..Default::default()
        })
    }

    #[test]
    fn only_large_batches_have_large_parse_cost() {
        for little in [
            batch(0, 0),
            batch(128, 512),
            batch(1, 64 << 10),
            item::Item::Command(v1::SignedCommand::default()),
        ] {
            assert_eq!(ParseCost::from_item(&little), ParseCost::Small);
        }
        for much in [batch(129, 1), batch(1, (64 << 10) + 1), batch(4_096, 1)] {
            assert_eq!(ParseCost::from_item(&much), ParseCost::Large);
        }
    }

    #[tokio::test]
    async fn large_parse_runs_off_the_request_thread() {
        let here = thread::current().id();
        let at = |work| async move { run_by_cost(work, || thread::current().id()).await.unwrap() };
        assert_eq!(at(ParseCost::Small).await, here);
        assert_ne!(at(ParseCost::Large).await, here);
    }
}
