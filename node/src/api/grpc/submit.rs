//! Routes a submission to the leader, through this node's inbox or by forwarding, and returns the
//! response.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use proofline_ledger::{EntryIndex, Outcome, PreparedItem, Refusal, entry};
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
        match self.route().await? {
            Route::Here => self.submit_here(item).await,
            Route::Node(leader) => {
                self.waiters.note();
                let request = ForwardedRequest::of(&item);
                let answer = self
                    .peers
                    .propose(
                        leader,
                        ProposeRequest {
                            item: Some(Item { item: Some(item) }),
                        },
                    )
                    .await;
                self.applied(
                    leader,
                    answer.map_err(|status| self.forwarded_status(leader, status))?,
                    request,
                )
                .await
            }
        }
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
        let goes_first = matches!(item, item::Item::Command(_) | item::Item::Access(_));
        Ok(match self.prepare(item).await? {
            CheckedSubmission::New(submission) if goes_first => {
                PendingSubmission::Waiting(self.inbox.admit_command(*submission)?)
            }
            CheckedSubmission::New(submission) => {
                PendingSubmission::Waiting(self.inbox.admit(*submission)?)
            }
            CheckedSubmission::Answered(answer) => PendingSubmission::Answered(answer),
        })
    }

    /// Parses an item and checks its signatures, once, before it takes queue capacity.
    async fn prepare(&self, item: item::Item) -> Result<CheckedSubmission, Status> {
        let (work, origin) = (ParseCost::of(&item), self.newest_origin());
        let checked = run_by_cost(work, move || (prepare(&item, &origin), item)).await;
        let (prepared, item) = checked.map_err(|_| Status::internal("parsing was interrupted"))?;
        let prepared = match prepared? {
            PreparedItem::Refused(forged @ Refusal::Forged { .. }) => {
                let response = self
                    .of_ended_log(item, forged)
                    .await
                    .map(CheckedSubmission::Answered);
                return response
                    .map_err(|status| retry_stale_signature_check(status, &self.newest_origin()));
            }
            PreparedItem::Refused(refusal) => return Err(refusal_status(&refusal)),
            prepared => prepared,
        };
        if let item::Item::Command(command) = &item {
            self.check_raise(command).await?;
            self.check_successor(command).await?;
        }
        Ok(CheckedSubmission::New(Box::new(Submission::new(
            Item { item: Some(item) },
            prepared,
        ))))
    }

    /// Finds the leader, waiting for an election in progress.
    pub(super) async fn route(&self) -> Result<Route, Status> {
        let mut leadership = self.leadership.clone();
        let known = |seen: &Leadership| matches!(seen, Leadership::Here | Leadership::Other(_));
        let Ok(Ok(seen)) = tokio::time::timeout(LEADER_TIMEOUT, leadership.wait_for(known))
            .await
            .map(|seen| seen.map(|seen| *seen))
        else {
            // A skewed clock keeps this node from campaigning, and is what the operator has to fix.
            return Err(match self.clock.borrow().now() {
                ClockVerdict::Disagrees => SubmissionError::ClockNotTrusted.into(),
                ClockVerdict::Agrees | ClockVerdict::Unknown => {
                    no_leader("this node knows no leader: nothing was appended")
                }
            });
        };
        match seen {
            Leadership::Other(leader) => Ok(Route::Node(leader)),
            Leadership::Here
            | Leadership::Elected
            | Leadership::NoQuorum
            | Leadership::NoLeader => Ok(Route::Here),
        }
    }

    /// Waits until this node has applied what the leader acknowledged, and verifies it against its
    /// own log: the leader is not trusted.
    async fn applied(
        &self,
        leader: u64,
        response: ProposeResponse,
        request: ForwardedRequest,
    ) -> SubmitResult {
        let mut progress = self.progress.clone();
        let reached = progress.wait_for(|seen| seen.applied >= Some(LogIndex(response.log_index)));
        match tokio::time::timeout(APPLY_TIMEOUT, reached).await {
            Ok(Ok(_)) => (),
            Ok(Err(_)) | Err(_) => return Err(SubmissionError::FateUnknown.into()),
        }
        let state = match &response.outcome {
            Some(propose_response::Outcome::Commanded(said)) => {
                self.state_with(EntryIndex(said.index)).await?
            }
            Some(propose_response::Outcome::Appended(said)) => {
                self.state_with(EntryIndex(said.first_index)).await?
            }
            _ => self.state.view(),
        };
        let is_true = match (&response.outcome, request) {
            (
                Some(propose_response::Outcome::Commanded(said)),
                ForwardedRequest::Command(command),
            ) => entry::is_command_at(&*state, EntryIndex(said.index), &command),
            (Some(propose_response::Outcome::Appended(said)), ForwardedRequest::Other) => {
                entry::is_receipt_of(&*state, said)
            }
            (
                Some(propose_response::Outcome::Opened(_) | propose_response::Outcome::Recorded(_)),
                ForwardedRequest::Other,
            ) => Ok(true),
            (Some(_), ForwardedRequest::Command(_) | ForwardedRequest::Other) | (None, _) => {
                Ok(false)
            }
        };
        if is_true.map_err(|fault| fault_status(&fault))? {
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
        let mut progress = self.progress.clone();
        // If this node does not catch up in time, the check below fails.
        drop(
            tokio::time::timeout(
                APPLY_TIMEOUT,
                progress.wait_for(|seen| seen.tree_size.0 > index.0),
            )
            .await,
        );
        let entry = self.entry_in_any_log(index).await?;
        let is_it = entry::parse(&entry)
            .is_some_and(|(_, core)| core.body == Some(v1::entry_core::Body::Command(command)));
        if is_it {
            Ok(v1::SubmitCommandResponse {
                index: index.0,
                entry,
            })
        } else {
            Err(refusal)
        }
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
        until_refused(
            ReceiverStream::new(tickets).then(|admitted| async move { admitted?.settle().await }),
        )
    }

    async fn admit_with_backpressure(&self, item: item::Item) -> Result<PendingSubmission, Status> {
        Ok(match self.prepare(item).await? {
            CheckedSubmission::New(submission) => {
                PendingSubmission::Waiting(self.inbox.admit_with_backpressure(*submission).await?)
            }
            CheckedSubmission::Answered(answer) => PendingSubmission::Answered(answer),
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
        let (sender, requests) = mpsc::channel(1);
        let (refuse, refused) = mpsc::channel(1);
        let waiters = self.waiters.clone();
        tokio::spawn(self.forwarding.clone().forward_stream(
            batches.inspect(move |_| waiters.note()),
            sender,
            refuse,
        ));
        let answers: Streaming<ProposeResponse> = self
            .peers
            .propose_stream(leader, ReceiverStream::new(requests))
            .await
            .map_err(|status| self.forwarded_status(leader, status))?;
        let api = self.clone();
        let settled = answers.then(move |answer| {
            let api = api.clone();
            async move {
                api.applied(
                    leader,
                    answer.map_err(|status| api.forwarded_status(leader, status))?,
                    ForwardedRequest::Other,
                )
                .await
            }
        });
        // A refusal by this node follows the responses to all earlier batches.
        let refused =
            ReceiverStream::new(refused).map(|refused| refused.map(|never| match never {}));
        Ok(until_refused(settled.chain(refused)))
    }
}

/// The part of a forwarded request that is needed to verify the leader's response.
enum ForwardedRequest {
    Command(Box<v1::SignedCommand>),
    Other,
}

impl ForwardedRequest {
    fn of(item: &item::Item) -> Self {
        match item {
            item::Item::Command(command) => Self::Command(Box::new(command.clone())),
            _ => Self::Other,
        }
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
    fn of(item: &item::Item) -> Self {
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
    work: ParseCost,
    what: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    match work {
        ParseCost::Small => Ok(what()),
        ParseCost::Large => tokio::task::spawn_blocking(what).await,
    }
}

fn prepare(item: &item::Item, origin: &str) -> Result<PreparedItem, Status> {
    match item {
        item::Item::Batch(_)
        | item::Item::OpenLane(_)
        | item::Item::Command(_)
        | item::Item::Access(_) => Ok(PreparedItem::new(
            Item {
                item: Some(item.clone()),
            },
            origin,
        )),
        item::Item::Genesis(_)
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

enum PendingSubmission {
    Waiting(SubmissionTicket),
    Answered(ProposeResponse),
}

impl PendingSubmission {
    async fn settle(self) -> SubmitResult {
        match self {
            Self::Waiting(ticket) => settle(ticket).await,
            Self::Answered(answer) => Ok(answer),
        }
    }
}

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
        let answer = responses.next().await?;
        let rest = answer.is_ok().then_some(responses);
        Some((answer, rest))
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
    fn only_large_batches_are_much_work() {
        for little in [
            batch(0, 0),
            batch(128, 512),
            batch(1, 64 << 10),
            item::Item::Command(v1::SignedCommand::default()),
        ] {
            assert_eq!(ParseCost::of(&little), ParseCost::Small);
        }
        for much in [batch(129, 1), batch(1, (64 << 10) + 1), batch(4_096, 1)] {
            assert_eq!(ParseCost::of(&much), ParseCost::Large);
        }
    }

    #[tokio::test]
    async fn much_work_leaves_the_threads_that_answer_calls() {
        let here = thread::current().id();
        let at = |work| async move { run_by_cost(work, || thread::current().id()).await.unwrap() };
        assert_eq!(at(ParseCost::Small).await, here);
        assert_ne!(at(ParseCost::Large).await, here);
    }
}
