//! Remembers what hooks and MCP proxies were told about each call, so that later reports of the
//! call are recognized.
//!
//! The records are idempotency records. They hold what the log holds, and a keyed digest of the
//! arguments. That of a stopped call is on disk before the response. If a crash loses that of an
//! allowed call, telemetry reports the call as if no hook had seen it.

use proofline_proto::{
    clock,
    v1::{self, event::Body},
};
use prost::Message;
use serde_json::Value;

use crate::{
    clock::now_s,
    protocol::request::AuthorizationRequest,
    storage::{
        content::TenantContent,
        fault::{Fault, FaultCause},
        store::{RelayStore, WriteOp},
    },
};

/// The `via` of a hook's authorization request.
pub(crate) const VIA_HOOK: &str = "/hook";
/// That of the MCP proxy's request.
pub(crate) const VIA_MCP: &str = "/mcp";
/// How much longer than other idempotency records a call is remembered: telemetry reports it when
/// it has ended.
const CALL_KEPT_S: u64 = 3_600;
/// The same for a call whose agent asks its user, who may answer after a weekend.
pub(crate) const CONFIRMATION_KEPT_S: u64 = 7 * 24 * 3_600;
const CONVERSATION_KEPT_S: u64 = 24 * 3_600;

/// A call that a hook or a proxy requested a verdict on.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct JudgedCall {
    /// Its intent, after the privacy filter.
    #[prost(message, required, tag = "1")]
    pub(crate) event: v1::Event,
    #[prost(bool, tag = "2")]
    pub(crate) is_allowed: bool,
    #[prost(bool, tag = "3")]
    pub(crate) is_hooked: bool,
    /// Set if the agent gave the call no id.
    #[prost(bytes = "vec", tag = "4")]
    arguments_digest: Vec<u8>,
    /// It is not allowed, but may run once the agent's own user has confirmed it.
    #[prost(bool, tag = "5")]
    pub(crate) awaits_confirmation: bool,
}

/// The session and the agent that hooks use for a conversation.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HookedSession {
    #[prost(string, tag = "1")]
    pub(crate) session: String,
    #[prost(string, tag = "2")]
    pub(crate) parent_session: String,
    #[prost(string, tag = "3")]
    pub(crate) agent: String,
}

/// The latest session in which something was seen.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Sighting {
    #[prost(string, tag = "1")]
    pub(crate) session: String,
    #[prost(uint64, tag = "2")]
    pub(crate) at_s: u64,
}

/// What a [`Sighting`] is of.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SightingKind {
    /// The agent ran a hook.
    Hook,
    /// Telemetry reported a tool call of a conversation that ran no hook.
    UnguardedCall,
}

/// The records of one caller.
#[derive(Clone, Copy)]
pub(crate) struct CallerRecords<'a> {
    pub(crate) store: &'a RelayStore,
    pub(crate) caller: &'a str,
}

/// A call that had no id, and that no later report has been matched with.
pub(crate) struct UnmatchedCall {
    pub(crate) key: String,
    pub(crate) call: JudgedCall,
}

/// Removes the description of a command: the model words it differently each time, and an approval
/// is for one exact call.
pub(crate) fn remove_description(arguments: &mut Value) {
    if let Some(arguments) = arguments.as_object_mut()
        && arguments.contains_key("command")
    {
        arguments.remove("description");
    }
}

pub(crate) fn arguments_digest(
    content: &TenantContent,
    tenant: &str,
    mut arguments: Value,
) -> Result<Vec<u8>, Fault> {
    remove_description(&mut arguments);
    arguments.sort_all_objects();

    let digest = content
        .policy
        .keyed_digest(tenant, &["call arguments", &arguments.to_string()])?;
    Ok(digest.to_vec())
}

/// Returns the session that holds a conversation's calls, including those of its sub-agents.
pub(crate) fn root<'a>(session: &'a str, parent_session: &'a str) -> &'a str {
    if parent_session.is_empty() {
        session
    } else {
        parent_session
    }
}

impl JudgedCall {
    /// Prepares the record of a hook's or a proxy's request, and returns it with its root session.
    pub(crate) fn of(
        request: &AuthorizationRequest,
        event: &v1::Event,
        content: &TenantContent,
    ) -> Result<Option<(String, Self)>, Fault> {
        if request.action_key.is_none() || request.call_id.is_empty() {
            return Ok(None);
        }

        // The relay gives a call without an id that of its request.
        let has_own_id = request.id.as_ref() != Some(&request.call_id);
        let call = Self {
            event: v1::Event {
                payloads: Vec::new(),
                correlation: None,
                collector_memory: None,
                // A later report comes after the call, when nobody can be asked any more.
                can_confirm: false,
                ..event.clone()
            },
            is_allowed: false,
            awaits_confirmation: false,
            is_hooked: request.via == VIA_HOOK,
            arguments_digest: if has_own_id {
                Vec::new()
            } else {
                arguments_digest(content, &event.tenant_id, request.arguments.clone())?
            },
        };

        let root = root(&request.session, &request.parent_session);
        Ok(Some((root.to_owned(), call)))
    }

    pub(crate) fn tool(&self) -> Option<&v1::Tool> {
        if let Some(Body::ActionIntent(intent)) = &self.event.body {
            intent.tool.as_ref()
        } else {
            None
        }
    }

    pub(crate) fn id(&self) -> &str {
        self.tool().map_or("", |tool| &tool.call_id)
    }

    pub(crate) fn has_arguments(&self, digest: &[u8]) -> bool {
        self.arguments_digest == digest
    }
}

impl UnmatchedCall {
    /// Returns the write after which no other report matches the call.
    pub(crate) fn matched(&self) -> WriteOp {
        put(self.key.clone(), Vec::new(), CALL_KEPT_S)
    }
}

impl CallerRecords<'_> {
    pub(crate) async fn remember_call(self, root: &str, call: &JudgedCall) {
        let kept_s = if call.awaits_confirmation {
            CONFIRMATION_KEPT_S
        } else {
            CALL_KEPT_S
        };
        let mut writes = vec![put(
            self.key("call", &[root, call.id()]),
            call.encode_to_vec(),
            kept_s,
        )];

        // Later reports find a call without an id by its arguments. The time in the key sorts such
        // calls, oldest first.
        if !call.arguments_digest.is_empty() {
            let position = format!("{:020} {}", clock::now_unix_ns(), call.id());
            writes.push(put(
                self.key("unmatched-call", &[root, &position]),
                call.id().into(),
                CALL_KEPT_S,
            ));
        }

        if call.is_allowed {
            self.store.write_best_effort(writes).await;
        } else if let Err(fault) = self.store.write(writes).await {
            tracing::error!(
                caller = self.caller,
                "later reports of a stopped call will not be recognized: {fault}"
            );
        }
    }

    pub(crate) fn call(self, root: &str, id: &str) -> Result<Option<JudgedCall>, Fault> {
        self.read(&self.key("call", &[root, id]))
    }

    /// Returns the oldest first.
    pub(crate) fn unmatched_calls(self, root: &str) -> Result<Vec<UnmatchedCall>, Fault> {
        let prefix = self.key("unmatched-call", &[root, ""]);
        let mut calls = Vec::new();
        for position in self.store.idempotency_keys(&prefix)? {
            let key = format!("{prefix}{position}");

            // `UnmatchedCall::matched` leaves an empty record.
            if let Some(id) = self.store.idempotency_record(&key)?
                && !id.is_empty()
                && let Some(call) = self.call(root, &String::from_utf8_lossy(&id))?
            {
                calls.push(UnmatchedCall { key, call });
            }
        }
        Ok(calls)
    }

    /// Returns the write which says that it is known how a call ended.
    pub(crate) fn note_outcome(self, root: &str, id: &str) -> WriteOp {
        put(
            self.key("call-outcome", &[root, id]),
            Vec::new(),
            CALL_KEPT_S,
        )
    }

    pub(crate) fn has_outcome(self, root: &str, id: &str) -> Result<bool, Fault> {
        Ok(self
            .store
            .idempotency_record(&self.key("call-outcome", &[root, id]))?
            .is_some())
    }

    /// `conversation` is the id that the agent's telemetry uses. Codex gives each sub-agent its
    /// own.
    pub(crate) async fn remember_session(self, conversation: &str, hooked: &HookedSession) {
        let session = put(
            self.key("conversation", &[conversation]),
            hooked.encode_to_vec(),
            CONVERSATION_KEPT_S,
        );
        let sighting = self.note_sighting(SightingKind::Hook, &hooked.session);
        self.store.write_best_effort(vec![session, sighting]).await;
    }

    pub(crate) fn session(self, conversation: &str) -> Result<Option<HookedSession>, Fault> {
        self.read(&self.key("conversation", &[conversation]))
    }

    pub(crate) fn note_sighting(self, kind: SightingKind, session: &str) -> WriteOp {
        let key = self.key(kind.name(), &[]);
        let sighting = Sighting {
            session: session.to_owned(),
            at_s: now_s(),
        };
        put(key, sighting.encode_to_vec(), CONVERSATION_KEPT_S)
    }

    pub(crate) fn sighting(self, kind: SightingKind) -> Result<Option<Sighting>, Fault> {
        self.read(&self.key(kind.name(), &[]))
    }

    fn key(self, kind: &str, parts: &[&str]) -> String {
        format!("{kind}:{}\n{}", self.caller, parts.join("\n"))
    }

    fn read<T: Message + Default>(self, key: &str) -> Result<Option<T>, Fault> {
        let damaged = |error| {
            Fault::new(
                FaultCause::DiskError,
                format!("the stored record {key:?} is damaged: {error}"),
            )
        };
        self.store
            .idempotency_record(key)?
            .map(|record| T::decode(record.as_slice()).map_err(damaged))
            .transpose()
    }
}

impl SightingKind {
    const fn name(self) -> &'static str {
        match self {
            Self::Hook => "last-hook",
            Self::UnguardedCall => "last-unguarded-call",
        }
    }
}

fn put(key: String, record: Vec<u8>, kept_s: u64) -> WriteOp {
    WriteOp::PutIdempotencyRecord {
        key,
        record,
        at_s: now_s() + kept_s,
    }
}
