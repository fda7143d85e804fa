//! Finds the calls of hooks and MCP proxies by the agent's own ids, so that later reports of a call
//! are recognized.
//!
//! A reference is written before its call's record, and becomes durable with that. If a crash loses
//! both, telemetry reports the call as if no hook had seen it.

use proofline_proto::v1::{self, event::Body};
use proofline_util::clock;
use prost::Message;
use serde_json::Value;

use super::call_record::{CALL_KEPT_S, CallRecord, LATE_CALL_KEPT_S, action_of, request_of};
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
const CONVERSATION_KEPT_S: u64 = 24 * 3_600;

/// A reference to the record of a call. Reading fills in the intent and the verdict, of which releases
/// up to 0.4.0 stored a copy.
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
    #[prost(string, tag = "6")]
    pub(crate) request_key: String,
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
    /// Lets later reports find the call of a hook's or a proxy's request.
    pub(crate) async fn remember_call(
        self,
        request: &AuthorizationRequest,
        intent: &v1::Event,
        content: &TenantContent,
    ) -> Result<(), Fault> {
        let id = action_of(intent)
            .and_then(|it| it.tool.as_ref())
            .map_or("", |tool| &tool.call_id);
        if request.action_key.is_none() || id.is_empty() {
            return Ok(());
        }
        let root = root(&request.session, &request.parent_session);
        let mut call = JudgedCall {
            request_key: request_of(intent).0.to_owned(),
            is_hooked: request.via == VIA_HOOK,
            ..JudgedCall::default()
        };

        // A call without an id has that of its request, and is found by its arguments. The time in the
        // key sorts such calls, oldest first.
        let mut writes = Vec::new();
        if request.id.as_ref() == Some(&request.call_id) {
            call.arguments_digest =
                arguments_digest(content, &intent.tenant_id, request.arguments.clone())?;
            let position = format!("{:020} {id}", clock::now_unix_ns());
            writes.push(put(
                self.key("unmatched-call", &[root, &position]),
                id.into(),
                CALL_KEPT_S,
            ));
        }
        if self.has_outcome(root, id)? {
            writes.push(put(
                self.key("call-outcome", &[root, id]),
                b"reused".into(),
                0,
            ));
        }

        let kept_s = if request.can_confirm {
            LATE_CALL_KEPT_S
        } else {
            CALL_KEPT_S
        };
        writes.push(put(
            self.key("call", &[root, id]),
            call.encode_to_vec(),
            kept_s,
        ));
        self.store.write_best_effort(writes).await;
        Ok(())
    }

    pub(crate) fn call(self, root: &str, id: &str) -> Result<Option<JudgedCall>, Fault> {
        match self.read::<JudgedCall>(&self.key("call", &[root, id]))? {
            Some(call) if !call.request_key.is_empty() => {
                let record = CallRecord::read(self.store, &call.request_key)?;
                Ok(record.map(|record| JudgedCall {
                    is_allowed: record.answer.go,
                    event: record.intent,
                    ..call
                }))
            }
            released => Ok(released),
        }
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
    pub(crate) fn mark_ended(self, root: &str, id: &str) -> WriteOp {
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
            .is_some_and(|note| note.is_empty()))
    }

    /// Lets a report that names only a background task find the call that started it.
    pub(crate) async fn remember_task(self, root: &str, task: &str, call_id: &str) {
        let write = put(self.key("task", &[root, task]), call_id.into(), CALL_KEPT_S);
        self.store.write_best_effort(vec![write]).await;
    }

    pub(crate) fn call_of_task(self, root: &str, task: &str) -> Result<Option<String>, Fault> {
        let id = self
            .store
            .idempotency_record(&self.key("task", &[root, task]))?;
        Ok(id.map(|id| String::from_utf8_lossy(&id).into_owned()))
    }

    /// `conversation` is the id that the agent's telemetry uses. Codex gives each sub-agent its
    /// own.
    pub(crate) async fn remember_session(self, conversation: &str, hooked: &HookedSession) {
        let session = put(
            self.key("conversation", &[conversation]),
            hooked.encode_to_vec(),
            CONVERSATION_KEPT_S,
        );
        let sighting = self.record_sighting(SightingKind::Hook, &hooked.session);
        self.store.write_best_effort(vec![session, sighting]).await;
    }

    pub(crate) fn session(self, conversation: &str) -> Result<Option<HookedSession>, Fault> {
        self.read(&self.key("conversation", &[conversation]))
    }

    pub(crate) fn record_sighting(self, kind: SightingKind, session: &str) -> WriteOp {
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
