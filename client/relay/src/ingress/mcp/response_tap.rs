//! Reads the outcomes of calls from the responses that pass through the HTTP proxy.

use std::sync::Arc;

use axum::http::header;
use serde_json::{Value, json};

use super::{
    client::McpClient, gate::CallGate, masking::TokenMask, outcome::unreadable, sse::SseParser,
};
use crate::{fair_share::SharePermit, protocol::body_budget::BodyShare};

/// A longer answer passes too, and its outcome is unknown.
const RESPONSE_BYTES_MAX: usize = 24 << 20;
/// A connection's own buffers hold as much.
const UNCOUNTED_BYTES_MAX: usize = 512 << 10;

/// Inspects a response while it streams through. On drop, calls that it did not respond to get the
/// fallback outcome.
pub(super) struct ResponseTap {
    pub(super) gate: Arc<CallGate>,
    pub(super) client: McpClient,
    pub(super) calls: Vec<String>,
    pub(super) parser: BodyParser,
    pub(super) share: BodyShare,
    /// Set while it holds a large message. The inner `None` is a wait for room that timed out.
    pub(super) room: Option<Option<SharePermit>>,
    pub(super) mask: Option<TokenMask>,
    pub(super) _place: Option<SharePermit>,
    /// The outcome of the calls that the response does not answer.
    pub(super) fallback_outcome: Value,
}

pub(super) enum BodyParser {
    Nothing,
    Whole(Vec<u8>),
    Events(SseParser),
}

impl ResponseTap {
    pub(super) fn begin(&mut self, answer: &reqwest::Response) {
        let content_type = answer.headers().get(header::CONTENT_TYPE);
        let has_type = |kind: &str| {
            content_type.is_some_and(|value| value.as_bytes().starts_with(kind.as_bytes()))
        };
        if has_type("text/event-stream") {
            self.parser = BodyParser::Events(SseParser::default());
        } else if has_type("application/json") {
            self.parser = BodyParser::Whole(Vec::new());
        }

        // A gateway answers with 5xx when it gives up, and the server may still finish the call.
        let code = answer.status();
        if !code.is_success() {
            let status = if code.is_server_error() {
                "unknown"
            } else {
                "failed"
            };
            self.fallback_outcome = json!({ "status": status, "error_type": code.as_str() });
        }
    }

    /// Takes note that the server, and not the client, has ended the response.
    pub(super) fn finish(&mut self, is_whole: bool) {
        if self.fallback_outcome.get("error_type").is_none() {
            self.fallback_outcome = if is_whole {
                unreadable()
            } else {
                json!({ "status": "unknown" })
            };
        }
    }

    /// A large message waits for room in the budget, and its server with it.
    pub(super) async fn feed(&mut self, bytes: &[u8]) {
        self.parse(bytes);

        let held = match &self.parser {
            BodyParser::Nothing => 0,
            BodyParser::Whole(seen) => seen.len(),
            BodyParser::Events(events) => events.pending_bytes(),
        };
        if held <= UNCOUNTED_BYTES_MAX {
            self.room = None;
        } else if self.room.is_none() {
            self.room = Some(self.share.take_for_response(RESPONSE_BYTES_MAX).await);
        }
    }

    fn parse(&mut self, bytes: &[u8]) {
        match &mut self.parser {
            BodyParser::Whole(seen) if seen.len() < RESPONSE_BYTES_MAX => {
                seen.extend_from_slice(bytes)
            }
            BodyParser::Events(events) => {
                for message in events.read(bytes) {
                    self.gate.on_server_message(&self.client, &message);
                }
            }
            BodyParser::Whole(_) | BodyParser::Nothing => {}
        }
    }
}

impl Drop for ResponseTap {
    fn drop(&mut self) {
        match &self.parser {
            BodyParser::Whole(message) => self.gate.on_server_message(&self.client, message),
            // The client asks for the rest on another connection.
            BodyParser::Events(events) if events.is_resumable => return,
            BodyParser::Events(_) | BodyParser::Nothing => {}
        }

        for call in &self.calls {
            self.gate
                .end(&self.client, call, self.fallback_outcome.clone());
        }
    }
}
