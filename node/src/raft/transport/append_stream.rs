//! Sends appends to one follower over a long-lived stream. A separate RPC per append would cost
//! more than all its other work.
//!
//! Raft follows each commit with an empty append that only announces it, and the next entries wait
//! for the response. So that append is deferred briefly, and dropped if entries follow, since they
//! carry the commit index too.
//!
//! Invariant: Raft gets a cached response only if the follower just gave the same response under
//! the same vote.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{Stream, StreamExt as _, stream};
use proofline_proto::peer::{
    AppendEntriesRequest, AppendEntriesResponse, LogId, Vote,
    append_entries_response::Result as Answer, log_entry::Payload, peer_client::PeerClient,
};
use prost::Message as _;
use tokio::{sync::mpsc, time::Instant};
use tonic::{Code, Status, Streaming, transport::Channel};

use crate::storage::directories::DirectoryIds;

/// How long a commit notification waits for entries. The timer rounds it up to the next
/// millisecond.
const COMMIT_DELAY: Duration = Duration::from_millis(1);
/// How long a response may be reused for the next append. Raft treats every response as proof of
/// liveness.
const CACHED_ACK_TTL: Duration = Duration::from_millis(5);
/// A larger append may block at the follower until earlier entries are applied, so the commit
/// notification is sent first.
const REPLACING_BYTES_MAX: usize = 1 << 20;

/// How the next append is sent. Sending consumes the value, so a failed or cancelled append closes
/// its stream, and its response cannot be mistaken for a later one's.
#[derive(Debug, Default)]
pub(super) enum AppendTransport {
    /// Nothing is open.
    #[default]
    Closed,
    /// The last append got its response on this stream.
    Open(Box<AppendStream<Streaming<AppendEntriesResponse>>>),
    /// The follower runs the first release, which has only the unary RPC. An upgrade breaks a call,
    /// and the next append retries the stream.
    Unary,
}

/// The node that an append goes to.
pub(super) struct AppendTarget<'a> {
    pub(super) client: PeerClient<Channel>,
    pub(super) node: u64,
    pub(super) directories: &'a DirectoryIds,
}

impl AppendTransport {
    /// Returns the response, and the transport for the next append.
    pub(super) async fn send(
        self,
        request: AppendEntriesRequest,
        to: AppendTarget<'_>,
    ) -> Result<(AppendEntriesResponse, Self), Status> {
        match self {
            Self::Open(mut open) => Ok((open.send(request).await?, Self::Open(open))),
            // Raft opens a connection for each leadership check, and sends a single heartbeat over
            // it.
            Self::Closed if !request.entries.is_empty() => Self::open(request, to).await,
            Self::Closed | Self::Unary => Ok((to.call(request).await?, self)),
        }
    }

    async fn open(
        first: AppendEntriesRequest,
        mut to: AppendTarget<'_>,
    ) -> Result<(AppendEntriesResponse, Self), Status> {
        let (requests, sent) = requests();
        requests.send(QueuedAppend::Now(first.clone())).await;
        match to
            .client
            .append_stream(to.directories.request(to.node, sent))
            .await
        {
            Ok(answers) => {
                let mut open = Box::new(AppendStream {
                    requests,
                    responses: answers.into_inner(),
                    confirmed: None,
                });
                Ok((open.response().await?, Self::Open(open)))
            }
            Err(status) if status.code() == Code::Unimplemented => {
                Ok((to.call(first).await?, Self::Unary))
            }
            Err(status) => Err(status),
        }
    }
}

impl AppendTarget<'_> {
    async fn call(
        mut self,
        request: AppendEntriesRequest,
    ) -> Result<AppendEntriesResponse, Status> {
        Ok(self
            .client
            .append_entries(self.directories.request(self.node, request))
            .await?
            .into_inner())
    }
}

/// A stream of appends, and the stream `A` of their responses.
#[derive(Debug)]
pub(super) struct AppendStream<A> {
    requests: AppendQueue,
    responses: A,
    /// The last response, if it allows deferring a commit notification.
    confirmed: Option<CachedAck>,
}

/// The follower's acknowledgement that its log ends with `last`.
#[derive(Debug)]
struct CachedAck {
    vote: Option<Vote>,
    last: Option<LogId>,
    at: Instant,
    response: AppendEntriesResponse,
}

impl<A: Stream<Item = Result<AppendEntriesResponse, Status>> + Unpin> AppendStream<A> {
    async fn send(
        &mut self,
        request: AppendEntriesRequest,
    ) -> Result<AppendEntriesResponse, Status> {
        let is_same = |it: &&CachedAck| {
            (it.vote, it.last) == (request.vote, request.previous)
                && it.at.elapsed() < CACHED_ACK_TTL
        };
        if let Some(answer) = self
            .confirmed
            .as_ref()
            .filter(is_same)
            .map(|it| it.response)
            .filter(|_| request.entries.is_empty())
        {
            self.requests.send(QueuedAppend::Deferred(request)).await;
            return Ok(answer);
        }
        // A change of the membership may close this stream as soon as it is committed.
        let are_groups = request
            .entries
            .iter()
            .all(|entry| matches!(entry.payload, Some(Payload::Group(_))));
        let (vote, last) = (
            request.vote,
            request.entries.last().and_then(|entry| entry.log_id),
        );
        self.requests.send(QueuedAppend::Now(request)).await;
        let answer = self.response().await?;
        let may_wait = are_groups
            && last.is_some()
            && answer.commit_may_wait
            && matches!(answer.result, Some(Answer::Success(_)));
        self.confirmed = may_wait.then(|| CachedAck {
            vote,
            last,
            at: Instant::now(),
            response: answer,
        });
        Ok(answer)
    }

    /// Returns the response to the last request. Responses to deferred requests precede it and are
    /// skipped, since it supersedes them.
    async fn response(&mut self) -> Result<AppendEntriesResponse, Status> {
        loop {
            let answer = self
                .responses
                .next()
                .await
                .ok_or_else(|| Status::unavailable("the node is shutting down"))??;
            if self
                .requests
                .unawaited
                .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |count| {
                    count.checked_sub(1)
                })
                .is_err()
            {
                return Ok(answer);
            }
        }
    }
}

#[derive(Debug)]
enum QueuedAppend {
    Now(AppendEntriesRequest),
    /// Its response is not awaited, and the next request replaces it.
    Deferred(AppendEntriesRequest),
}

#[derive(Debug)]
struct AppendQueue {
    sender: mpsc::Sender<QueuedAppend>,
    /// Deferred requests that were sent, and whose responses are still unread.
    unawaited: Arc<AtomicUsize>,
}

impl AppendQueue {
    async fn send(&self, request: QueuedAppend) {
        // If the stream has ended, the response stream reports why.
        drop(self.sender.send(request).await);
    }
}

/// Returns the request queue, and the stream of requests that are actually sent.
fn requests() -> (
    AppendQueue,
    impl Stream<Item = AppendEntriesRequest> + Send + 'static,
) {
    let ((sender, receiver), unawaited) = (mpsc::channel(2), Arc::<AtomicUsize>::default());
    let sent = stream::unfold(
        (receiver, Arc::clone(&unawaited)),
        async |(mut receiver, unawaited)| {
            let mut next = receiver.recv().await?;
            let due = loop {
                let held = match next {
                    QueuedAppend::Now(request) => break [None, Some(request)],
                    QueuedAppend::Deferred(request) => request,
                };
                match tokio::time::timeout(COMMIT_DELAY, receiver.recv())
                    .await
                    .ok()
                    .flatten()
                {
                    Some(QueuedAppend::Now(large)) if large.encoded_len() > REPLACING_BYTES_MAX => {
                        break [Some(held), Some(large)];
                    }
                    Some(newer) => next = newer,
                    None => break [Some(held), None],
                }
            };
            let [held, _] = &due;
            unawaited.fetch_add(held.is_some().into(), Ordering::SeqCst);
            Some((
                stream::iter(due.into_iter().flatten()),
                (receiver, unawaited),
            ))
        },
    );
    (AppendQueue { sender, unawaited }, sent.flatten())
}

#[cfg(test)]
mod tests {
    use proofline_proto::peer::{LogEntry, append_entries_response::Success};
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;

    type Answers = UnboundedReceiverStream<Result<AppendEntriesResponse, Status>>;

    fn id(index: u64) -> Option<LogId> {
        Some(LogId {
            index,
            ..Default::default()
        })
    }

    fn commit(index: u64) -> AppendEntriesRequest {
        AppendEntriesRequest {
            previous: id(index),
            leader_commit: id(index),
            ..Default::default()
        }
    }

    fn entries(index: u64) -> AppendEntriesRequest {
        let entry = LogEntry {
            log_id: id(index),
            payload: Some(Payload::Group(vec![1].into())),
        };
        AppendEntriesRequest {
            entries: vec![entry],
            ..commit(index - 1)
        }
    }

    /// Opens a stream to a node that takes only part of entry 9, and returns what the node gets.
    fn open(
        commit_may_wait: bool,
    ) -> (
        AppendStream<Answers>,
        mpsc::UnboundedReceiver<AppendEntriesRequest>,
    ) {
        let ((requests, sent), (answer, answers), (tell, got)) = (
            requests(),
            mpsc::unbounded_channel(),
            mpsc::unbounded_channel(),
        );
        tokio::spawn(sent.for_each(move |request| {
            let result = if request == entries(9) {
                id(8).map(Answer::Partial)
            } else {
                Some(Answer::Success(Success {}))
            };
            answer
                .send(Ok(AppendEntriesResponse {
                    result,
                    commit_may_wait,
                }))
                .unwrap();
            tell.send(request).unwrap();
            async {}
        }));
        (
            AppendStream {
                requests,
                responses: UnboundedReceiverStream::new(answers),
                confirmed: None,
            },
            got,
        )
    }

    fn so_far(
        got: &mut mpsc::UnboundedReceiver<AppendEntriesRequest>,
    ) -> Vec<AppendEntriesRequest> {
        std::iter::from_fn(|| got.try_recv().ok()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn commit_notice_is_sent_unless_entries_follow() {
        let (mut open, mut got) = open(true);
        for request in [entries(7), commit(7), entries(8), commit(8)] {
            open.send(request).await.unwrap();
        }
        assert_eq!(so_far(&mut got), [entries(7), entries(8)]);
        assert_eq!(got.recv().await, Some(commit(8)));
        let answer = open.send(entries(9)).await.unwrap();
        assert_eq!(
            answer.result,
            id(8).map(Answer::Partial),
            "the success of the commit must not pass for that of the entry"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn commit_notice_precedes_a_large_append() {
        let (mut open, mut got) = open(true);
        let entry = LogEntry {
            log_id: id(8),
            payload: Some(Payload::Group(vec![1; REPLACING_BYTES_MAX].into())),
        };
        let requests = [
            entries(7),
            commit(7),
            AppendEntriesRequest {
                entries: vec![entry],
                ..commit(7)
            },
        ];
        for request in &requests {
            open.send(request.clone()).await.unwrap();
        }
        assert!(so_far(&mut got) == requests);
        assert_eq!(
            open.send(entries(9)).await.unwrap().result,
            id(8).map(Answer::Partial)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn request_is_deferred_only_after_matching_ack() {
        let other_vote = AppendEntriesRequest {
            vote: Some(Vote {
                term: 2,
                ..Default::default()
            }),
            ..commit(7)
        };
        let of_raft = AppendEntriesRequest {
            entries: vec![LogEntry {
                log_id: id(7),
                payload: None,
            }],
            ..entries(7)
        };
        for (may_wait, first, pause, second) in [
            (false, entries(7), Duration::ZERO, commit(7)),
            (true, entries(7), CACHED_ACK_TTL, commit(7)),
            (true, entries(7), Duration::ZERO, commit(8)),
            (true, entries(7), Duration::ZERO, other_vote),
            (true, entries(9), Duration::ZERO, commit(9)),
            (true, commit(7), Duration::ZERO, commit(7)),
            (true, of_raft, Duration::ZERO, commit(7)),
        ] {
            let (mut open, mut got) = open(may_wait);
            open.send(first.clone()).await.unwrap();
            tokio::time::advance(pause).await;
            open.send(second.clone()).await.unwrap();
            assert_eq!(so_far(&mut got), [first, second]);
        }
    }
}
