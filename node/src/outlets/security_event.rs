//! Security event tokens: what a message says in the terms of CAEP 1.0, and its signed form (RFC
//! 8417, RFC 7515).

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use proofline_ledger::QueuedMessage;
use proofline_proto::v1::{
    Containment, SharedSignals, Signal, SignalKind, SigningAlgorithm, SubjectForm, Target,
    TargetKind,
};
use proofline_util::console::ConsoleLinks;
use serde::{Serialize, Serializer, ser::SerializeMap as _};

use super::keys::OutletKey;

const CAEP_EVENT_TYPES: &str = "https://schemas.openid.net/secevent/caep/event-type/";
const SSF_EVENT_TYPES: &str = "https://schemas.openid.net/secevent/ssf/event-type/";
/// CAEP names no kind of credential that software has; transmitter and receiver may agree on one.
const CREDENTIAL_TYPE: &str = "agent-credential";

/// The initiator of a change, in the terms of CAEP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Initiator {
    /// An operator's command.
    Admin,
    /// The ledger itself, by a rule or because a contained session showed something.
    Policy,
}

#[derive(Serialize)]
struct JwsHeader<'a> {
    typ: &'static str,
    alg: &'static str,
    kid: &'a str,
}

/// The claims, in serialization order: every node produces the same bytes.
#[derive(Serialize)]
struct Claims<'a> {
    iss: &'a str,
    jti: &'a str,
    iat: u64,
    aud: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    txn: Option<String>,
    sub_id: SubjectId<'a>,
    events: EventsClaim<'a>,
}

#[derive(Clone, Serialize)]
#[serde(untagged)]
enum SubjectId<'a> {
    Simple(SubjectMember<'a>),
    Complex(ComplexSubject<'a>),
}

/// The subject within an event, where drafts of the framework had it. Okta still reads it there.
#[derive(Serialize)]
#[serde(untagged)]
enum EventSubject<'a> {
    User { user: SubjectMember<'a> },
    Complex(ComplexSubject<'a>),
}

#[derive(Clone, Serialize)]
#[serde(tag = "format", rename_all = "snake_case")]
enum SubjectMember<'a> {
    IssSub { iss: &'a str, sub: &'a str },
    JwtId { iss: &'a str, jti: &'a str },
    Opaque { id: String },
}

/// Its members name one subject together: a session of a principal, carried on by an application.
#[derive(Clone, Serialize)]
struct ComplexSubject<'a> {
    format: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<SubjectMember<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<SubjectMember<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    application: Option<SubjectMember<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    device: Option<SubjectMember<'a>>,
    tenant: SubjectMember<'a>,
}

/// Exactly one event, under its type.
struct EventsClaim<'a> {
    types: &'static str,
    name: &'static str,
    event: SecurityEventBody<'a>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum SecurityEventBody<'a> {
    Change(CaepEvent<'a>),
    Stream(StreamEvent<'a>),
}

/// An event of the framework, about the stream itself.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum StreamEvent<'a> {
    Verification {
        #[serde(skip_serializing_if = "str::is_empty")]
        state: &'a str,
    },
    Updated {
        status: &'static str,
    },
}

impl Serialize for EventsClaim<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut events = serializer.serialize_map(Some(1))?;
        events.serialize_entry(&format!("{}{}", self.types, self.name), &self.event)?;
        events.end()
    }
}

#[derive(Serialize)]
struct LocalizedReason {
    en: String,
}

/// The token claims that changed.
#[derive(Serialize)]
struct TokenClaims {
    scope: &'static str,
}

#[derive(Serialize)]
struct CaepEvent<'a> {
    event_timestamp: u64,
    initiating_entity: &'static str,
    reason_admin: LocalizedReason,
    #[serde(skip_serializing_if = "Option::is_none")]
    claims: Option<TokenClaims>,
    #[serde(skip_serializing_if = "Option::is_none")]
    credential_type: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    change_type: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    friendly_name: Option<&'a str>,
    /// The page of the console. Receivers ignore members that they do not know.
    proofline_link: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Box<EventSubject<'a>>>,
}

/// Returns the claims of a message as JSON.
pub(super) fn claims(
    links: ConsoleLinks<'_>,
    stream: &SharedSignals,
    message: &QueuedMessage,
    change: &Containment,
    by: Initiator,
) -> Result<String, String> {
    let signal = &message.signal;
    let target = signal
        .target
        .as_ref()
        .ok_or("the message is about nothing that a stream can name")?;
    let seconds = message.committed.0 / 1_000_000_000;
    let sub_id = subject(stream.subject_form(), signal, target);
    let events = events(
        links,
        (signal, &sub_id),
        target,
        message,
        change,
        by,
        seconds,
    )?;
    let claims = Claims {
        iss: &stream.issuer,
        jti: &message.jti,
        iat: seconds,
        aud: &stream.audience,
        txn: Some(format!("ctn-{:012}", message.containment)),
        sub_id,
        events,
    };
    serde_json::to_string(&claims).map_err(|error| error.to_string())
}

/// Returns the claims of an event about the stream itself.
pub(super) fn about_stream(
    stream: &SharedSignals,
    stream_id: &str,
    message: &QueuedMessage,
    event: StreamEvent<'_>,
) -> Result<String, String> {
    let name = match event {
        StreamEvent::Verification { .. } => "verification",
        StreamEvent::Updated { .. } => "stream-updated",
    };
    let claims = Claims {
        iss: &stream.issuer,
        jti: &message.jti,
        iat: message.committed.0 / 1_000_000_000,
        aud: &stream.audience,
        txn: None,
        sub_id: SubjectId::Simple(SubjectMember::Opaque {
            id: stream_id.to_owned(),
        }),
        events: EventsClaim {
            types: SSF_EVENT_TYPES,
            name,
            event: SecurityEventBody::Stream(event),
        },
    };
    serde_json::to_string(&claims).map_err(|error| error.to_string())
}

fn events<'a>(
    links: ConsoleLinks<'_>,
    (signal, sub_id): (&Signal, &SubjectId<'a>),
    target: &'a Target,
    message: &QueuedMessage,
    change: &Containment,
    by: Initiator,
    event_timestamp: u64,
) -> Result<EventsClaim<'a>, String> {
    let bare = CaepEvent {
        event_timestamp,
        initiating_entity: match by {
            Initiator::Admin => "admin",
            Initiator::Policy => "policy",
        },
        reason_admin: LocalizedReason {
            en: format!(
                "{} (containment {}, entry {})",
                change.reason, message.containment, message.entry
            ),
        },
        claims: None,
        credential_type: None,
        change_type: None,
        friendly_name: None,
        proofline_link: links.incident(&target.tenant_id, message.entry.0),
        subject: None,
    };

    let (name, event) = match signal.kind() {
        SignalKind::SessionRevoked => {
            let subject = Some(Box::new(match sub_id.clone() {
                SubjectId::Simple(user) => EventSubject::User { user },
                SubjectId::Complex(complex) => EventSubject::Complex(complex),
            }));
            ("session-revoked", CaepEvent { subject, ..bare })
        }
        SignalKind::TokenClaimsChange if !signal.token_issuer.is_empty() => (
            "token-claims-change",
            CaepEvent {
                claims: Some(TokenClaims { scope: "" }),
                ..bare
            },
        ),
        // Only the subject can name a token, and that takes its issuer.
        SignalKind::TokenClaimsChange | SignalKind::CredentialChange => {
            let event = CaepEvent {
                credential_type: Some(CREDENTIAL_TYPE),
                change_type: Some("revoke"),
                friendly_name: Some(&target.id),
                ..bare
            };
            ("credential-change", event)
        }
        SignalKind::ContainmentChange
        | SignalKind::Verification
        | SignalKind::StreamEnabled
        | SignalKind::ApprovalWaits
        | SignalKind::Finding
        | SignalKind::PasskeyCommand
        | SignalKind::Unspecified => {
            return Err("this kind of change is not sent to streams".to_owned());
        }
    };

    Ok(EventsClaim {
        types: CAEP_EVENT_TYPES,
        name,
        event: SecurityEventBody::Change(event),
    })
}

fn subject<'a>(form: SubjectForm, signal: &'a Signal, target: &'a Target) -> SubjectId<'a> {
    let opaque = |id: &str| SubjectMember::Opaque { id: id.to_owned() };
    let user =
        (!signal.principal_issuer.is_empty() && !signal.principal_subject.is_empty()).then(|| {
            SubjectMember::IssSub {
                iss: &signal.principal_issuer,
                sub: &signal.principal_subject,
            }
        });
    let is_of_session = !signal.session_id.is_empty();

    match (form, user) {
        _ if !signal.token_issuer.is_empty() => SubjectId::Simple(SubjectMember::JwtId {
            iss: &signal.token_issuer,
            jti: &target.id,
        }),
        // Its owner is unknown: it is named by its own id.
        _ if target.kind() == TargetKind::Credential && !is_of_session => {
            SubjectId::Simple(opaque(&target.id))
        }
        (SubjectForm::Simple, Some(user)) => SubjectId::Simple(user),
        (SubjectForm::Simple | SubjectForm::Complex | SubjectForm::Unspecified, user) => {
            SubjectId::Complex(ComplexSubject {
                format: "complex",
                session: is_of_session.then(|| opaque(&signal.session_id)),
                user,
                application: (!signal.agent_id.is_empty())
                    .then(|| opaque(&format!("agent:{}", signal.agent_id))),
                device: (target.kind() == TargetKind::AgentInstance).then(|| opaque(&target.id)),
                tenant: opaque(&target.tenant_id),
            })
        }
    }
}

/// Signs claims as a compact JWS.
pub(super) fn sign(
    stream: &SharedSignals,
    key: &OutletKey,
    claims: &str,
) -> Result<String, String> {
    let alg = match stream.algorithm() {
        SigningAlgorithm::Rs256 => "RS256",
        SigningAlgorithm::Eddsa => "EdDSA",
        SigningAlgorithm::Unspecified => return Err("the stream names no algorithm".to_owned()),
    };
    let header = JwsHeader {
        typ: "secevent+jwt",
        alg,
        kid: &stream.key_id,
    };
    let header = serde_json::to_string(&header).map_err(|error| error.to_string())?;
    let signed = format!(
        "{}.{}",
        BASE64_URL_SAFE_NO_PAD.encode(header),
        BASE64_URL_SAFE_NO_PAD.encode(claims)
    );
    let signature = BASE64_URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes())?);
    Ok(format!("{signed}.{signature}"))
}

#[cfg(test)]
mod tests;
