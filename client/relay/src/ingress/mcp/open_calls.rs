//! The calls that were allowed and have not ended: they await a response, the client's next round,
//! or the end of their task.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// The relay has long since recorded the outcome of a call that was silent for this long as
/// UNKNOWN.
const SILENCE_MAX: Duration = Duration::from_secs(3_600);

#[derive(Clone, Debug)]
pub(super) struct OpenCall {
    /// The id of its authorization request.
    pub(super) request_id: String,
    /// See [`super::client::McpClient::call_digest`].
    pub(super) digest: String,
    pub(super) since: Instant,
    /// When the relay last heard of it.
    pub(super) prolonged: Instant,
    /// Whether each of its rounds needs an access token.
    pub(super) has_token: bool,
}

/// What a call waits for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Awaited {
    /// The response to the request with this key.
    Response(String),
    /// A request with this digest and this `requestState`.
    Round(String, Option<String>),
    /// The end of the task with this scoped id.
    Task(String),
}

#[derive(Debug, Default)]
pub(super) struct OpenCalls {
    /// Equal calls may wait for equal rounds.
    calls: HashMap<Awaited, Vec<OpenCall>>,
    /// The task that each `tasks/result` request is about, by the request's key.
    result_requests: HashMap<String, String>,
}

impl OpenCalls {
    pub(super) fn put(&mut self, awaited: Awaited, call: OpenCall) {
        self.calls.retain(|_, calls| {
            calls
                .iter()
                .any(|call| call.prolonged.elapsed() < SILENCE_MAX)
        });
        self.result_requests
            .retain(|_, task| self.calls.contains_key(&Awaited::Task(task.clone())));

        self.calls.entry(awaited).or_default().push(call);
    }

    pub(super) fn take(&mut self, awaited: &Awaited) -> Option<OpenCall> {
        let calls = self.calls.get_mut(awaited)?;
        let call = calls.pop();
        if calls.is_empty() {
            self.calls.remove(awaited);
        }
        call
    }

    pub(super) fn task(&mut self, task: &str) -> Option<&mut OpenCall> {
        self.calls
            .get_mut(&Awaited::Task(task.to_owned()))?
            .last_mut()
    }

    /// Notes that the response to a request will be the result of a task.
    pub(super) fn expect_result(&mut self, key: String, task: String) {
        if self.task(&task).is_some() {
            self.result_requests.insert(key, task);
        }
    }

    /// Takes the call that a response belongs to.
    pub(super) fn answered(&mut self, key: &str) -> Option<OpenCall> {
        let awaited = self
            .result_requests
            .remove(key)
            .map_or_else(|| Awaited::Response(key.to_owned()), Awaited::Task);
        self.take(&awaited)
    }

    pub(super) fn take_all(&mut self) -> Vec<(Awaited, OpenCall)> {
        self.calls
            .drain()
            .flat_map(|(awaited, calls)| calls.into_iter().map(move |call| (awaited.clone(), call)))
            .collect()
    }
}
