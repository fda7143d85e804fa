//! Builds an outgoing message from the log and this node's files, anew for each attempt.

use proofline_ledger::{EntryIndex, QueuedMessage, Store, StoreFault, outlets};
use proofline_proto::v1::{
    Containment, Decision, Event, Outlet, SharedSignals, SignalKind, SignedCommand, WebhookFormat,
    command::Action, entry_core::Body, outlet::Kind,
};
use proofline_util::console::ConsoleLinks;
use thiserror::Error;

use super::{
    OutletSettings,
    answer::Answer,
    notice, passkey_command,
    security_event::{self, Initiator, StreamEvent},
    webhook,
};
use crate::net::http_client::HttpRequest;

/// Why a message cannot be sent from this node.
#[derive(Debug, Error)]
pub(super) enum ComposeError {
    #[error("{0}")]
    Unable(String),
    #[error(transparent)]
    Store(#[from] StoreFault),
}

impl HttpRequest {
    /// Builds and signs the message for an outlet.
    pub(super) fn compose(
        store: &impl Store,
        origin: &str,
        settings: &OutletSettings,
        outlet: &Outlet,
        message: &QueuedMessage,
        unix_s: u64,
    ) -> Result<Self, ComposeError> {
        settings.check(outlet).map_err(ComposeError::Unable)?;
        let keys = settings.keys().map_err(ComposeError::Unable)?;
        let endpoint = keys.url(outlet).map_err(ComposeError::Unable)?.to_string();
        let links = ConsoleLinks {
            console_url: &outlet.console_url,
            origin,
        };

        match &outlet.kind {
            Some(Kind::SharedSignals(stream)) => {
                let key = keys
                    .signing(&stream.key_id, stream.algorithm())
                    .map_err(ComposeError::Unable)?;
                let claims = claims(store, links, outlet, stream, message)?;
                let body =
                    security_event::sign(stream, &key, &claims).map_err(ComposeError::Unable)?;

                let mut headers = vec![
                    ("content-type", "application/secevent+jwt".to_owned()),
                    ("accept", "application/json".to_owned()),
                ];
                let token = keys.token(outlet).map_err(ComposeError::Unable)?;
                headers.extend(
                    token.map(|token| ("authorization", format!("Bearer {}", token.as_str()))),
                );
                Ok(Self {
                    endpoint,
                    headers,
                    body,
                })
            }
            Some(Kind::Webhook(hook)) if hook.format() == WebhookFormat::Slack => {
                let chat = match message.signal.kind() {
                    SignalKind::ApprovalWaits | SignalKind::Finding => {
                        match answer(store, message.entry)? {
                            Some(answer) => answer.chat_message(links, message),
                            None => {
                                notice::chat_message(links, message, &event(store, message.entry)?)
                            }
                        }
                    }
                    SignalKind::PasskeyCommand => passkey_command::chat_message(
                        links,
                        message,
                        &command(store, message.entry)?,
                    )
                    .map_err(ComposeError::Unable)?,
                    _ => webhook::chat_message(links, message, &change(store, message.entry)?),
                };

                let headers = vec![("content-type", "application/json".to_owned())];
                Ok(Self {
                    endpoint,
                    headers,
                    body: chat.slack_payload().map_err(ComposeError::Unable)?,
                })
            }
            Some(Kind::Webhook(hook)) => {
                let key = keys
                    .webhook_key(&hook.key_id)
                    .map_err(ComposeError::Unable)?;
                let body = match message.signal.kind() {
                    SignalKind::ApprovalWaits | SignalKind::Finding => {
                        match answer(store, message.entry)? {
                            Some(answer) => answer.payload(links, message),
                            None => notice::payload(links, message, &event(store, message.entry)?),
                        }
                    }
                    SignalKind::PasskeyCommand => {
                        passkey_command::payload(links, message, &command(store, message.entry)?)
                    }
                    _ => webhook::payload(links, message, &change(store, message.entry)?),
                };
                let body = body.map_err(ComposeError::Unable)?;

                let mut headers = vec![("content-type", "application/json".to_owned())];
                headers.extend(webhook::headers(
                    &key,
                    &outlet.outlet_id,
                    &message.jti,
                    unix_s,
                    &body,
                ));
                Ok(Self {
                    endpoint,
                    headers,
                    body,
                })
            }
            None => Err(ComposeError::Unable("the outlet is of no kind".to_owned())),
        }
    }
}

/// Returns the claims for a stream: a containment change, or an event about the stream itself.
fn claims(
    store: &impl Store,
    links: ConsoleLinks<'_>,
    outlet: &Outlet,
    stream: &SharedSignals,
    message: &QueuedMessage,
) -> Result<String, ComposeError> {
    let about_stream = |event: StreamEvent<'_>| {
        security_event::about_stream(stream, &outlet.outlet_id, message, event)
    };
    let claims = match message.signal.kind() {
        SignalKind::Verification => about_stream(StreamEvent::Verification {
            state: &verification_state(store, message.entry)?,
        }),
        SignalKind::StreamEnabled => about_stream(StreamEvent::Updated { status: "enabled" }),
        _ => {
            let change = change(store, message.entry)?;
            let by = initiator(store, EntryIndex(change.cause_index))?;
            security_event::claims(links, stream, message, &change, by)
        }
    };
    claims.map_err(ComposeError::Unable)
}

/// Returns the verification state that an operator asked to have echoed.
fn verification_state(store: &impl Store, index: EntryIndex) -> Result<String, ComposeError> {
    match command(store, index)? {
        (_, Action::VerifyOutlet(verification)) => Ok(verification.state),
        _ => Err(ComposeError::Unable(format!(
            "entry {index} asks for no verification"
        ))),
    }
}

fn command(store: &impl Store, index: EntryIndex) -> Result<(SignedCommand, Action), ComposeError> {
    let signed = match outlets::core(store, index)?.and_then(|core| core.body) {
        Some(Body::Command(signed)) => Some(signed),
        Some(_) | None => None,
    };
    let action = signed
        .as_ref()
        .and_then(|signed| signed.decode_action().ok());
    signed
        .zip(action)
        .ok_or_else(|| ComposeError::Unable(format!("entry {index} is not a command")))
}

/// Returns `None` unless the entry answers an approval request.
fn answer(store: &impl Store, index: EntryIndex) -> Result<Option<Answer>, ComposeError> {
    let (signed, resolution) = match command(store, index) {
        Ok((signed, Action::ResolveApproval(resolution))) => (signed, resolution),
        Ok(_) | Err(ComposeError::Unable(_)) => return Ok(None),
        Err(fault) => return Err(fault),
    };
    let request = match event(store, EntryIndex(resolution.intent_index)) {
        Ok((request, _)) => Some(request),
        Err(ComposeError::Unable(_)) => None,
        Err(fault) => return Err(fault),
    };

    Ok(Some(Answer {
        signed,
        resolution,
        request,
    }))
}

fn event(store: &impl Store, index: EntryIndex) -> Result<(Event, Decision), ComposeError> {
    let core = outlets::core(store, index)?.unwrap_or_default();
    let event = match core.body {
        Some(Body::Event(recorded)) => recorded.decode_event().ok(),
        Some(_) | None => None,
    };
    event
        .zip(core.decision)
        .ok_or_else(|| ComposeError::Unable(format!("entry {index} is not an event")))
}

fn change(store: &impl Store, index: EntryIndex) -> Result<Containment, ComposeError> {
    match outlets::core(store, index)?.and_then(|core| core.body) {
        Some(Body::Containment(change)) => Ok(change),
        Some(_) | None => Err(ComposeError::Unable(format!(
            "entry {index} does not change a containment"
        ))),
    }
}

/// A change caused by a command is an admin's; any other is the ledger's own.
fn initiator(store: &impl Store, cause: EntryIndex) -> Result<Initiator, ComposeError> {
    Ok(
        match outlets::core(store, cause)?.and_then(|core| core.body) {
            Some(Body::Command(_)) => Initiator::Admin,
            Some(_) | None => Initiator::Policy,
        },
    )
}
