//! The logic that all MCP proxies share: a client's message is forwarded or answered in the
//! server's stead, and each call is followed through its rounds or its task to one outcome.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use super::{
    client::{McpClient, ServerUpdate},
    message::{
        INVALID_REQUEST, JsonRpcMessage, McpCall, MessageBatch, PARSE_ERROR, ServerMessage, error,
        read, salvage_id,
    },
    open_calls::{Awaited, OpenCall, OpenCalls},
    outcome::{CallEnd, CallProgress, failure, task_outcome, unreadable},
};
use crate::{
    in_flight::InFlight,
    protocol::{json_scan::RawObject, response::AccessToken},
};

/// Beyond this size the deduplication cache is cleared, and servers and tools are recorded again.
const RECORDED_MAX: usize = 10_000;
/// How often the relay hears that a client still polls a task.
const PROLONG_INTERVAL: Duration = Duration::from_secs(10);

/// The members of a result that describe the server and its tools.
const SERVER_INFO: [&str; 5] = [
    "_meta",
    "capabilities",
    "protocolVersion",
    "serverInfo",
    "tools",
];

/// What to do with a client's message.
#[derive(Debug)]
pub(super) enum GateDecision {
    /// Forward it unchanged, with the access token of its only call. Its calls are tracked under
    /// these keys.
    Forward(Vec<String>, Option<AccessToken>),
    /// Send this response, and forward nothing.
    Respond(Value),
    /// The same for a message that is not valid MCP.
    Unreadable(Value),
}

/// Tracks open calls, and which servers and tools have been recorded.
#[derive(Debug, Default)]
pub(super) struct CallGate {
    open: Mutex<OpenCalls>,
    recorded: Mutex<HashMap<String, [u8; 32]>>,
    tasks: TaskTracker,
    /// The outcomes and definitions that are on their way to the relay, by caller.
    reports: InFlight,
}

impl CallGate {
    /// Decides what to do with a client's message. Only calls wait for the ledger.
    pub(super) async fn decide(&self, client: &McpClient, sent: &[u8]) -> GateDecision {
        let unreadable = |code, why: &str| {
            GateDecision::Unreadable(error(&salvage_id(sent).unwrap_or_default(), code, why))
        };

        let Some(MessageBatch { messages, is_batch }) = read(sent) else {
            return unreadable(
                PARSE_ERROR,
                "this message cannot be read, so it was not sent to the server",
            );
        };
        if let Some(why) = messages.iter().find_map(JsonRpcMessage::case_error) {
            return unreadable(INVALID_REQUEST, &why);
        }
        if messages
            .iter()
            .any(|message| message.is_call() && message.call().is_none())
        {
            return unreadable(
                INVALID_REQUEST,
                "a call needs an `id`, and `params` with the `name` of the tool or prompt, or the \
                 `uri`",
            );
        }

        // The first request that names a revision sets it for the connection.
        if let Some(protocol) = messages.iter().find_map(|message| message.protocol()) {
            drop(client.protocol.set(protocol.to_owned()));
        }

        let mut allowed = Vec::new();
        let mut only_token = None;
        for (id, call) in messages.iter().filter_map(JsonRpcMessage::call) {
            let why = match self.authorize(client, &call).await {
                // The token would also cover the other messages.
                Ok((open, Some(_))) if messages.len() > 1 => {
                    self.report(client, open, cancelled());
                    format!(
                        "{} needs an access token, so it cannot be sent in a batch",
                        call.tool
                    )
                }
                Ok((open, token)) => {
                    only_token = token;
                    allowed.push((client.key(id), open));
                    continue;
                }
                Err(why) => why,
            };

            // A batch is forwarded whole or not at all, so its allowed calls will never run.
            for (_, open) in allowed {
                self.report(client, open, cancelled());
            }

            let requests = messages
                .iter()
                .filter(|message| message.method.is_some())
                .filter_map(|message| Some((message, message.id.as_ref()?)));
            let mut answers = requests.map(|(request, request_id)| {
                if request_id == id {
                    request.refused(id, &why)
                } else {
                    error(
                        request_id,
                        INVALID_REQUEST,
                        "this was not sent to the server, because a call in the same batch was \
                         refused",
                    )
                }
            });
            let answer = if is_batch {
                answers.collect()
            } else {
                answers.next().unwrap_or_default()
            };
            return GateDecision::Respond(answer);
        }

        for message in &messages {
            self.track_request(client, message);
        }

        let keys = allowed.iter().map(|(key, _)| key.clone()).collect();
        for (key, open) in allowed {
            self.track(key, open);
        }
        GateDecision::Forward(keys, only_token)
    }

    /// Requests a verdict, once the relay has the results and definitions that the client has seen.
    /// A further round of an open call needs none: it has the same arguments, and uses up the state
    /// that the server returned. But once the call's access token has expired, it is a new call.
    ///
    /// # Errors
    /// Why the call may not run, for the model.
    pub(super) async fn authorize(
        &self,
        client: &McpClient,
        call: &McpCall<'_>,
    ) -> Result<(OpenCall, Option<AccessToken>), String> {
        let digest = client.call_digest(call);

        let paused = call.round.and_then(|state| {
            self.open
                .lock()
                .take(&Awaited::Round(digest.clone(), state.map(str::to_owned)))
        });
        if let Some(open) = paused {
            let (ledger, id) = (&client.ledger, &open.request_id);
            let token = if open.has_token {
                ledger.token(id).await
            } else {
                None
            };

            if token.is_some() == open.has_token && ledger.prolong(id, &client.server).await {
                let prolonged = Instant::now();
                return Ok((OpenCall { prolonged, ..open }, token));
            }
            self.report(client, open, cancelled());
        }

        self.reports.wait(client.ledger.caller()).await;
        let answer = client.authorize(call).await?;
        let open = OpenCall {
            request_id: answer.id,
            digest,
            since: Instant::now(),
            prolonged: Instant::now(),
            has_token: answer.token.is_some(),
        };

        // A standing credential of the proxy must not take the token's place.
        if let Some(why) = answer.token_error {
            self.report(client, open, cancelled());
            return Err(format!(
                "{} did not run, because it got no access token: {why}",
                call.tool
            ));
        }
        Ok((open, answer.token))
    }

    /// Awaits the response to a call under a key.
    pub(super) fn track(&self, key: String, call: OpenCall) {
        self.open.lock().put(Awaited::Response(key), call);
    }

    /// Follows cancellations, and requests about tasks.
    fn track_request(&self, client: &McpClient, message: &JsonRpcMessage) {
        if let Some(id) = message.cancelled() {
            self.end(client, &client.key(id), abandoned());
        }

        let Some((method, task)) = message.task() else {
            return;
        };
        let task = client.scoped(task);

        // A client that polls still waits for the task, so the relay must not expire its call.
        let mut open = self.open.lock();
        if let Some(call) = open.task(&task)
            && call.prolonged.elapsed() >= PROLONG_INTERVAL
        {
            call.prolonged = Instant::now();
            let client = client.clone();
            let id = call.request_id.clone();
            self.spawn(async move { _ = client.ledger.prolong(&id, &client.server).await });
        }

        if let ("tasks/result", Some(id)) = (method, &message.id) {
            open.expect_result(client.key(id), task);
        }
    }

    /// Inspects a server's message. Call it before the client gets the message, so that its next
    /// call is judged with it.
    pub(super) fn on_server_message(self: &Arc<Self>, client: &McpClient, sent: &[u8]) {
        let text = proofline_traces::replace_lone_surrogates(sent);
        let Some(messages) = ServerMessage::scan(&text) else {
            let call = salvage_id(sent).and_then(|id| self.open.lock().answered(&client.key(&id)));
            if let Some(call) = call {
                self.report(client, call, unreadable());
            }
            return;
        };

        for message in messages {
            match (
                &message.method,
                &message.id,
                &message.result.map(RawObject::new),
            ) {
                (None, Some(id), Some(result)) => {
                    let is_of_call = self.on_result(client, &client.key(id), result);
                    if !is_of_call {
                        self.on_other_result(client, result);
                    }
                }
                (None, Some(id), None) => {
                    let call = self.open.lock().answered(&client.key(id));
                    if let Some(call) = call {
                        let error = message.error.map(RawObject::new).unwrap_or_default();
                        self.report(client, call, failure(&error));
                    }
                }
                (Some(method), None, _) if method.contains("tasks") => {
                    self.on_task(
                        client,
                        &message.params.map(RawObject::new).unwrap_or_default(),
                    );
                }
                _ => {}
            }
        }
    }

    /// Takes the result of a call. Returns `false` if no call awaits one under this key.
    pub(super) fn on_result(&self, client: &McpClient, key: &str, result: &RawObject<'_>) -> bool {
        let Some(call) = self.open.lock().answered(key) else {
            return false;
        };

        match CallProgress::from_result(result) {
            CallProgress::Ended(outcome) => self.report(client, call, outcome),
            CallProgress::NeedsInput(state) => self
                .open
                .lock()
                .put(Awaited::Round(call.digest.clone(), state), call),
            CallProgress::Task(id) => self
                .open
                .lock()
                .put(Awaited::Task(client.scoped(&id)), call),
        }
        true
    }

    /// Takes the result of any other request, which may describe a task, the server or its tools.
    pub(super) fn on_other_result(self: &Arc<Self>, client: &McpClient, result: &RawObject<'_>) {
        self.on_task(client, result);

        let member = |name| Some((name, result.parse(name)?));
        self.record_server_info(
            client,
            &SERVER_INFO.into_iter().filter_map(member).collect(),
        );
    }

    fn on_task(&self, client: &McpClient, task: &RawObject<'_>) {
        let Some(id) = task.text("taskId") else {
            return;
        };
        let Some(outcome) = task_outcome(task) else {
            return;
        };

        let call = self.open.lock().take(&Awaited::Task(client.scoped(&id)));
        if let Some(call) = call {
            self.report(client, call, outcome);
        }
    }

    /// Reports the outcome of a call, if it still awaits its response.
    pub(super) fn end(&self, client: &McpClient, key: &str, outcome: Value) {
        let call = self.open.lock().take(&Awaited::Response(key.to_owned()));
        if let Some(call) = call {
            self.report(client, call, outcome);
        }
    }

    /// Records the server and the tools that a response describes, each once until it changes. Only
    /// calls wait for this: if the relay is unreachable, the next such response retries.
    fn record_server_info(self: &Arc<Self>, client: &McpClient, result: &Value) {
        let tools = result
            .get("tools")
            .and_then(Value::as_array)
            .map(Vec::as_slice)
            .unwrap_or_default();
        let mut updates: Vec<ServerUpdate> = client
            .connected(result)
            .into_iter()
            .chain(tools.iter().filter_map(|tool| client.defined(tool)))
            .collect();

        let mut recorded = self.recorded.lock();
        if recorded.len() > RECORDED_MAX {
            recorded.clear();
        }
        updates.retain(|update| {
            recorded.insert(update.key.clone(), update.digest) != Some(update.digest)
        });
        drop(recorded);
        if updates.is_empty() {
            return;
        }

        // The report is in flight before its task starts, so that the client's next call waits for
        // it.
        let gate = Arc::clone(self);
        let client = client.clone();
        let in_flight = self.reports.begin(client.ledger.caller());
        self.spawn(async move {
            let (keys, mut events): (Vec<_>, Vec<_>) = updates
                .into_iter()
                .map(|update| (update.key, update.event))
                .unzip();
            let recording = async {
                let context = client.context(&client.session_of(&Value::Null).await?);
                for event in events.iter_mut().filter_map(Value::as_object_mut) {
                    event.extend(context.clone());
                }
                client.ledger.record(&events).await
            };

            if let Err(message) = recording.await {
                tracing::warn!("cannot record a server and its tools: {message}");
                gate.recorded.lock().retain(|key, _| !keys.contains(key));
            }
            drop(in_flight);
        });
    }

    fn report(&self, client: &McpClient, call: OpenCall, outcome: impl Into<CallEnd>) {
        let mut outcome: CallEnd = outcome.into();
        let took = u64::try_from(call.since.elapsed().as_millis()).unwrap_or(u64::MAX);
        if let Some(outcome) = outcome.members.as_object_mut() {
            outcome.insert("duration_ms".to_owned(), took.into());
        }

        let ledger = client.ledger.clone();
        let in_flight = self.reports.begin(client.ledger.caller());
        self.spawn(async move {
            if let Err(message) = ledger.report(&call.request_id, outcome).await {
                tracing::warn!("cannot record the outcome of a call: {message}");
            }
            drop(in_flight);
        });
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // A connection may end together with the process: then the relay finds out at its next
        // start.
        if let Ok(runtime) = Handle::try_current() {
            self.tasks.spawn_on(task, &runtime);
        }
    }

    /// Shuts down with the only connection. A call between two rounds is cancelled, and others get
    /// the outcome UNKNOWN.
    pub(super) async fn close(&self, client: &McpClient) {
        let left = self.open.lock().take_all();
        for (awaited, call) in left {
            let outcome = if matches!(awaited, Awaited::Round(..)) {
                cancelled()
            } else {
                json!({ "status": "unknown" })
            };
            self.report(client, call, outcome);
        }

        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// The outcome of a call that its client gave up on. The server may still finish it.
pub(super) fn abandoned() -> Value {
    json!({ "status": "unknown", "error_type": "cancelled_by_client" })
}

/// The outcome of a call that the server never got.
pub(super) fn cancelled() -> Value {
    json!({ "status": "cancelled" })
}

#[cfg(test)]
mod tests;
