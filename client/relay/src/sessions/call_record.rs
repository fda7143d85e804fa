//! The one record of a call: its intent, its response and its outcome, under the key of its request.
//!
//! It holds only what the log holds, so the ledger can give it again.

use base64::prelude::*;
use proofline_proto::v1::{self, event::Body};
use prost::Message as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use crate::{
    clock::now_s,
    issuing::Grant,
    protocol::response::{AuthorizationResponse, Verdict},
    storage::{
        fault::{Fault, FaultCause},
        queued_event::PROTOCOL,
        store::{RelayStore, WriteOp},
    },
};

/// How much longer than `ids_kept_s` a hook's or a proxy's call is kept: telemetry reports it when it
/// has ended.
pub(crate) const CALL_KEPT_S: u64 = 3_600;
/// The same for a call whose outcome may come after a weekend.
pub(crate) const LATE_CALL_KEPT_S: u64 = 7 * 24 * 3_600;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CallRecord {
    pub(crate) fingerprint: [u8; 32],
    pub(crate) answer: AuthorizationResponse,
    /// As the log has it. Earlier releases did not always keep it, or its id.
    #[serde(
        default,
        serialize_with = "write_event",
        deserialize_with = "read_event"
    )]
    pub(crate) intent: v1::Event,
    /// It is proposed again once its approval is resolved.
    #[serde(default)]
    pub(crate) is_held: bool,
    /// Its command runs in the background, and the agent has all of its result so far.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_background: bool,
    /// The digest of what the caller reported, and the outcome that it became.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<(String, Vec<u8>)>,
    /// The commitment to the result, if that is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) result: Option<Vec<u8>>,
    /// What its access token says, while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) grant: Option<Box<Grant>>,
}

/// Where releases up to 0.4.0 kept the intent.
#[derive(Deserialize)]
struct ReleasedRecord {
    waits: Option<ReleasedHold>,
    stopped_intent: Option<Vec<u8>>,
}

#[derive(Deserialize)]
struct ReleasedHold {
    event: Vec<u8>,
}

impl CallRecord {
    pub(crate) fn new(
        fingerprint: [u8; 32],
        intent: v1::Event,
        answer: AuthorizationResponse,
    ) -> Box<Self> {
        Box::new(Self {
            fingerprint,
            answer,
            intent,
            is_held: false,
            is_background: false,
            outcome: None,
            result: None,
            grant: None,
        })
    }

    pub(crate) fn read(store: &RelayStore, key: &str) -> Result<Option<Box<Self>>, Fault> {
        let Some(mut record) = store.json_record::<Box<Self>>(key)? else {
            return Ok(None);
        };
        if record.intent.body.is_none()
            && let Some(released) = store.json_record::<ReleasedRecord>(key)?
        {
            record.intent = decode(&released.stopped_intent.unwrap_or_default())?;
            if let Some(hold) = released.waits {
                record.intent = v1::Event {
                    event_id: record.intent.event_id,
                    ..decode(&hold.event)?
                };
                record.is_held = true;
            }
        }
        Ok(Some(record))
    }

    /// Returns the write of the record, to be committed with others.
    pub(crate) fn write(&self, key: &str) -> WriteOp {
        let extra_s = match self.via() {
            _ if self.answer.awaits_confirmation => LATE_CALL_KEPT_S,
            "" => 0,
            _ => CALL_KEPT_S,
        };
        self.write_for(key, extra_s)
    }

    pub(crate) fn write_for(&self, key: &str, extra_s: u64) -> WriteOp {
        let record = serde_json::to_vec(self).expect("the record has only string keys");
        WriteOp::PutIdempotencyRecord {
            key: key.to_owned(),
            record,
            at_s: now_s() + extra_s,
        }
    }

    /// Returns the entry of its intent. A restart or an outage may have left that unknown.
    pub(crate) fn index(&self) -> Option<u64> {
        self.answer.index.as_ref()?.parse().ok()
    }

    pub(crate) fn session(&self) -> &str {
        self.intent
            .session
            .as_ref()
            .map_or("", |session| &session.session_id)
    }

    pub(crate) fn action(&self) -> Option<&v1::ActionIntent> {
        action_of(&self.intent)
    }

    pub(crate) fn via(&self) -> &str {
        self.intent
            .correlation
            .as_ref()
            .and_then(|it| it.protocol.strip_prefix(PROTOCOL))
            .unwrap_or("")
    }

    /// Returns whether its response lets it run, perhaps after a confirmation.
    pub(crate) fn may_run(&self) -> bool {
        self.answer.go || self.answer.awaits_confirmation
    }

    /// Returns whether the hook after the call is still to come.
    pub(crate) fn awaits_report(&self) -> bool {
        self.answer.go && self.outcome.is_none() && !self.is_background
    }

    pub(crate) fn has_failed_open(&self) -> bool {
        self.answer.verdict == Verdict::Unavailable
    }

    pub(crate) fn reported_outcome(&self) -> Result<Option<v1::ActionOutcome>, Fault> {
        self.outcome
            .as_ref()
            .map(|(_, outcome)| decode(outcome))
            .transpose()
    }

    pub(crate) fn result_commitment(&self) -> Result<Option<v1::Commitment>, Fault> {
        self.result.as_deref().map(decode).transpose()
    }
}

pub(crate) fn action_of(event: &v1::Event) -> Option<&v1::ActionIntent> {
    match &event.body {
        Some(Body::ActionIntent(action)) => Some(action),
        _ => None,
    }
}

/// Returns the key of an event's request, and its parts: the caller and the id.
pub(crate) fn request_of(event: &v1::Event) -> (&str, &str, &str) {
    let key = event
        .correlation
        .as_ref()
        .map_or("", |correlation| &correlation.request_id);
    let (caller, id) = key.rsplit_once('/').unwrap_or_default();
    (key, caller, id)
}

fn decode<T: prost::Message + Default>(bytes: &[u8]) -> Result<T, Fault> {
    T::decode(bytes).map_err(|error| {
        Fault::new(
            FaultCause::DiskError,
            format!("the record of a call is damaged: {error}"),
        )
    })
}

fn write_event<S: Serializer>(event: &v1::Event, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(&BASE64_STANDARD.encode(event.encode_to_vec()))
}

fn read_event<'de, D: Deserializer<'de>>(input: D) -> Result<v1::Event, D::Error> {
    let bytes = BASE64_STANDARD
        .decode(String::deserialize(input)?)
        .map_err(D::Error::custom)?;
    v1::Event::decode(bytes.as_slice()).map_err(D::Error::custom)
}
