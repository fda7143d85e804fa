//! Pipelines appends to one follower over a long-lived stream. A separate RPC per append would cost
//! more than all its other work.
//!
//! Raft follows each commit with an empty append that only announces it. That append is deferred
//! briefly, and dropped if entries follow, since they carry the commit index too.

use std::{collections::VecDeque, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use openraft::{
    errors::RPCError,
    raft::{AppendEntriesRequest, AppendResult},
};
use proofline_proto::peer;
use prost::Message as _;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use tonic::Status;

use super::{
    PeerError,
    convert::{self, AppendRange},
    unreachable, unusable,
};
use crate::raft_types::TypeConfig;

/// Appends that may await their response. Later entries gather in the next one.
const IN_FLIGHT_MAX: usize = 4;
/// How long a commit notification waits for entries. The timer rounds it up to the next
/// millisecond.
const COMMIT_DELAY: Duration = Duration::from_millis(1);
/// A larger append may block at the follower until earlier entries are applied, so the commit
/// notification is sent first.
const REPLACING_BYTES_MAX: usize = 1 << 20;

type Answer = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Sends Raft's `appends` to `requests`, and returns what their `responses` mean. It ends after the
/// first one that is not a whole success, or when none has come for `timeout`.
pub fn pipeline(
    appends: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin + Send,
    requests: mpsc::UnboundedSender<peer::AppendEntriesRequest>,
    responses: impl Stream<Item = Result<peer::AppendEntriesResponse, Status>> + Unpin + Send,
    timeout: Duration,
) -> impl Stream<Item = Answer> + Send {
    let window = Window {
        requests,
        in_flight: VecDeque::new(),
        deferred: None,
        commit_may_wait: false,
        progress_at: Instant::now(),
        is_broken: false,
    };

    let state = (window, appends.fuse(), responses);
    stream::unfold(
        state,
        move |(mut window, mut appends, mut responses)| async move {
            let answer = window.next(&mut appends, &mut responses, timeout).await?;
            Some((answer, (window, appends, responses)))
        },
    )
}

/// The appends that are not answered yet.
struct Window {
    requests: mpsc::UnboundedSender<peer::AppendEntriesRequest>,
    in_flight: VecDeque<AppendRange>,
    /// A commit notification, and when it is due.
    deferred: Option<(peer::AppendEntriesRequest, AppendRange, Instant)>,
    /// What the follower said last.
    commit_may_wait: bool,
    /// When the last response came, or an append was sent on an idle stream.
    progress_at: Instant,
    is_broken: bool,
}

impl Window {
    async fn next(
        &mut self,
        appends: &mut stream::Fuse<impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin>,
        responses: &mut (impl Stream<Item = Result<peer::AppendEntriesResponse, Status>> + Unpin),
        timeout: Duration,
    ) -> Option<Answer> {
        let failure = loop {
            if self.is_broken || (appends.is_done() && self.in_flight.is_empty()) {
                return None;
            }
            let has_room = !appends.is_done() && self.in_flight.len() < IN_FLIGHT_MAX;
            let due = self.deferred.as_ref().map(|(.., due)| *due);

            let step = tokio::select! {
                biased;
                response = responses.next() => match self.receive(response) {
                    Ok(result) => return Some(Ok(result)),
                    Err(failure) => Err(failure),
                },
                append = appends.next(), if has_room => self.submit(append),
                () = sleep_until(due.unwrap_or(self.progress_at)), if due.is_some() => self.submit(None),
                () = sleep_until(self.progress_at + timeout), if !self.in_flight.is_empty() => {
                    Err(unreachable(&Status::deadline_exceeded("no answer in time")).into())
                }
            };
            if let Err(failure) = step {
                break failure;
            }
        };

        self.is_broken = true;
        Some(Err(failure))
    }

    /// Sends or defers an append. Without one, sends what was deferred.
    fn submit(
        &mut self,
        append: Option<AppendEntriesRequest<TypeConfig>>,
    ) -> Result<(), RPCError<TypeConfig>> {
        let deferred = self.deferred.take();
        let Some(append) = append else {
            deferred
                .into_iter()
                .for_each(|(request, range, _)| self.send(request, range));
            return Ok(());
        };

        let range = AppendRange::from(&append);
        let request = convert::append_request(append).map_err(|error| unusable(&error))?;
        if request.entries.is_empty() && self.commit_may_wait {
            let due = deferred.map_or_else(|| Instant::now() + COMMIT_DELAY, |(.., due)| due);
            self.deferred = Some((request, range, due));
            return Ok(());
        }

        if let Some((notification, range, _)) = deferred
            && request.encoded_len() > REPLACING_BYTES_MAX
        {
            self.send(notification, range);
        }
        self.send(request, range);
        Ok(())
    }

    fn send(&mut self, request: peer::AppendEntriesRequest, range: AppendRange) {
        if self.in_flight.is_empty() {
            self.progress_at = Instant::now();
        }
        self.in_flight.push_back(range);

        // If the stream has ended, the responses say why.
        drop(self.requests.send(request));
    }

    fn receive(&mut self, response: Option<Result<peer::AppendEntriesResponse, Status>>) -> Answer {
        let response =
            response.unwrap_or_else(|| Err(Status::unavailable("the node is shutting down")));
        let response = response.map_err(|status| unreachable(&status))?;

        let range = self.in_flight.pop_front();
        let range =
            range.ok_or_else(|| unusable(&PeerError::Malformed("a response to no append")))?;
        let result =
            convert::parse_append_response(response, range).map_err(|error| unusable(&error))?;

        self.progress_at = Instant::now();
        self.commit_may_wait = response.commit_may_wait;
        self.is_broken = result != Ok(range.last);
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proofline_proto::peer::append_entries_response::{Result as Reply, Success};
    use proofline_testing::assert_error;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;
    use crate::raft_types::{Entry, EntryPayload, Group, LogId, Vote, leader_id};

    const TIMEOUT: Duration = Duration::from_secs(2);

    fn id(index: u64) -> LogId {
        LogId::new(leader_id(1, 1), index)
    }

    fn commit(index: u64) -> AppendEntriesRequest<TypeConfig> {
        AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(id(index)),
            leader_commit: Some(id(index)),
            entries: Vec::new(),
        }
    }

    fn entry(index: u64, bytes: usize) -> AppendEntriesRequest<TypeConfig> {
        let payload = EntryPayload::Normal(Group::new(Bytes::from(vec![1; bytes])));
        AppendEntriesRequest {
            entries: vec![Entry {
                log_id: id(index),
                payload,
            }],
            ..commit(index - 1)
        }
    }

    /// A pipeline, with Raft's end of it and the follower's.
    struct Link {
        appends: Option<mpsc::UnboundedSender<AppendEntriesRequest<TypeConfig>>>,
        answers: mpsc::UnboundedReceiver<Answer>,
        requests: mpsc::UnboundedReceiver<peer::AppendEntriesRequest>,
        responses: mpsc::UnboundedSender<Result<peer::AppendEntriesResponse, Status>>,
    }

    impl Link {
        fn open() -> Self {
            let (appends, appended) = mpsc::unbounded_channel();
            let (sent, requests) = mpsc::unbounded_channel();
            let (responses, responded) = mpsc::unbounded_channel();
            let (answered, answers) = mpsc::unbounded_channel();

            let (appended, responded) = (
                UnboundedReceiverStream::new(appended),
                UnboundedReceiverStream::new(responded),
            );
            let running = pipeline(appended, sent, responded, TIMEOUT);
            tokio::spawn(running.for_each(move |answer| {
                drop(answered.send(answer));
                async {}
            }));
            Self {
                appends: Some(appends),
                answers,
                requests,
                responses,
            }
        }

        /// Returns a link whose follower has acknowledged entry 7.
        async fn acknowledged(commit_may_wait: bool) -> Self {
            let mut link = Self::open();
            link.append([entry(7, 1)]).await;
            link.respond(Reply::Success(Success {}), commit_may_wait)
                .await
                .unwrap()
                .unwrap();
            link
        }

        /// Returns what the follower gets at once: each request's previous index and entry count.
        async fn append(
            &mut self,
            appends: impl IntoIterator<Item = AppendEntriesRequest<TypeConfig>>,
        ) -> Vec<(u64, usize)> {
            for append in appends {
                self.appends.as_ref().unwrap().send(append).unwrap();
            }
            tokio::task::yield_now().await;

            let requests = std::iter::from_fn(|| self.requests.try_recv().ok());
            requests
                .map(|request| (request.previous.unwrap().index, request.entries.len()))
                .collect()
        }

        async fn respond(&mut self, reply: Reply, commit_may_wait: bool) -> Answer {
            let response = peer::AppendEntriesResponse {
                result: Some(reply),
                commit_may_wait,
            };
            self.responses.send(Ok(response)).unwrap();
            self.answers.recv().await.unwrap()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn commit_notice_is_sent_unless_entries_follow() {
        let mut link = Link::acknowledged(true).await;
        assert_eq!(
            link.append([commit(7), entry(8, 1), commit(8)]).await,
            [(7, 1)]
        );

        tokio::time::sleep(2 * COMMIT_DELAY).await;
        assert_eq!(link.append([]).await, [(8, 0)]);
    }

    #[tokio::test(start_paused = true)]
    async fn commit_notice_precedes_a_large_append() {
        let mut link = Link::acknowledged(true).await;
        let appends = [commit(7), entry(8, REPLACING_BYTES_MAX)];
        assert_eq!(link.append(appends).await, [(7, 0), (7, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn commit_notice_waits_only_if_the_follower_agrees_and_the_stream_goes_on() {
        assert_eq!(Link::open().append([commit(7)]).await, [(7, 0)]);
        assert_eq!(
            Link::acknowledged(false).await.append([commit(7)]).await,
            [(7, 0)]
        );

        let mut link = Link::acknowledged(true).await;
        assert_eq!(link.append([commit(7)]).await, []);
        link.appends = None;
        assert_eq!(link.append([]).await, [(7, 0)]);
    }

    #[tokio::test(start_paused = true)]
    async fn responses_match_their_appends_until_one_is_partial() {
        let mut link = Link::open();
        let sent = link.append((1..=9).map(|index| entry(index, 1))).await;
        assert_eq!(sent.len(), IN_FLIGHT_MAX);

        let whole = link.respond(Reply::Success(Success {}), false).await;
        assert_eq!(whole.unwrap(), Ok(Some(id(1))));

        let first = peer::LogId {
            term: 1,
            node_id: 1,
            index: 1,
        };
        let partial = link.respond(Reply::Partial(first), false).await;
        assert_eq!(partial.unwrap(), Ok(Some(id(1))));
        assert!(link.answers.recv().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_unanswered_append_times_out() {
        let mut link = Link::acknowledged(false).await;
        tokio::time::sleep(10 * TIMEOUT).await;

        let sent_at = Instant::now();
        link.append([entry(8, 1)]).await;
        assert_error(link.answers.recv().await.unwrap(), "no answer in time");
        assert_eq!(sent_at.elapsed(), TIMEOUT);
    }
}
