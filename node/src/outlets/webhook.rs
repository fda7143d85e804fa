//! Standard Webhooks: the payload of a change, and its signed headers.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use ed25519_dalek::Signer as _;
use proofline_ledger::QueuedMessage;
use proofline_proto::v1::{Containment, ContainmentAction, ContainmentChange, Target, TargetKind};
use proofline_util::console::ConsoleLinks;
use ring::{digest, hmac};
use serde::Serialize;

use super::{
    chat::{ChatMessage, defanged},
    keys::WebhookKey,
};

/// The envelope of every payload.
#[derive(Serialize)]
pub(super) struct WebhookEnvelope<D> {
    pub(super) r#type: String,
    pub(super) timestamp: String,
    pub(super) data: D,
}

/// Bytes of targets in one payload: receivers are asked to take about 20 kB.
const TARGETS_BYTES_MAX: usize = 12 << 10;
/// The JSON overhead of a target, beside its names.
const TARGET_FRAME_BYTES: usize = 48;

#[derive(Serialize)]
struct ContainmentData<'a> {
    origin: &'a str,
    entry_index: String,
    containment_id: String,
    change: String,
    action: String,
    targets: Vec<TargetData<'a>>,
    /// More are in the entry.
    targets_left_out: usize,
    cause_index: String,
    reason: &'a str,
    incident_id: &'a str,
    incomplete: bool,
    /// The outlet that could not deliver it; empty in a message of this outlet's own.
    escalated_from: &'a str,
    /// The page of the console.
    link: String,
}

#[derive(Serialize)]
struct TargetData<'a> {
    kind: String,
    tenant_id: &'a str,
    id: &'a str,
}

/// Returns the payload of a change as JSON: the same bytes on every node and for every attempt.
pub(super) fn payload(
    links: ConsoleLinks<'_>,
    message: &QueuedMessage,
    change: &Containment,
) -> Result<String, String> {
    let short = |name: &str, prefix: &str| name.trim_start_matches(prefix).to_ascii_lowercase();
    let kind = short(change.change().as_str_name(), "CONTAINMENT_CHANGE_");

    // A message that another outlet could not deliver is about one target of the change, when it
    // says so.
    let targets: Vec<&Target> = match &message.signal.target {
        Some(target) => vec![target],
        None => change.targets.iter().collect(),
    };

    let mut bytes = 0;
    let fitting = targets.iter().take_while(|target| {
        bytes += target.tenant_id.len() + target.id.len() + TARGET_FRAME_BYTES;
        bytes <= TARGETS_BYTES_MAX
    });
    let named = |target: &&'_ Target| {
        (
            short(target.kind().as_str_name(), "TARGET_KIND_"),
            target.tenant_id.clone(),
            target.id.clone(),
        )
    };
    let fitting: Vec<_> = fitting.map(named).collect();

    let payload = WebhookEnvelope {
        r#type: format!("containment.{kind}"),
        timestamp: proofline_verifier::format_rfc3339(message.committed.0),
        data: ContainmentData {
            origin: links.origin,
            entry_index: message.entry.to_string(),
            containment_id: message.containment.to_string(),
            change: kind,
            action: short(change.action().as_str_name(), "CONTAINMENT_ACTION_"),
            targets: fitting
                .iter()
                .map(|(kind, tenant_id, id)| TargetData {
                    kind: kind.clone(),
                    tenant_id,
                    id,
                })
                .collect(),
            targets_left_out: targets.len() - fitting.len(),
            cause_index: change.cause_index.to_string(),
            reason: &change.reason,
            incident_id: &change.incident_id,
            incomplete: change.incomplete,
            escalated_from: &message.escalated_from,
            link: links.incident(
                change
                    .targets
                    .first()
                    .map_or("", |target| &target.tenant_id),
                message.entry.0,
            ),
        },
    };
    serde_json::to_string(&payload).map_err(|error| error.to_string())
}

/// Describes a change in a sentence.
pub(super) fn chat_message(
    links: ConsoleLinks<'_>,
    message: &QueuedMessage,
    change: &Containment,
) -> ChatMessage {
    let target = message.signal.target.as_ref().or(change.targets.first());
    let what = match change.change() {
        ContainmentChange::Began | ContainmentChange::Unspecified => {
            format!("began: {}", containment_in_words(change.action(), target))
        }
        ContainmentChange::Extended => format!("now also covers {}", target_in_words(target)),
        ContainmentChange::Released => format!("of {} was released", target_in_words(target)),
    };
    let reason = if change.reason.is_empty() {
        String::new()
    } else {
        format!(" Reason: {}", defanged(&change.reason))
    };
    ChatMessage {
        sentence: format!("Containment {} {what}.{reason}", message.containment),
        link: links.incident(
            target.map_or("", |target| &target.tenant_id),
            message.entry.0,
        ),
        link_label: "Open the containment",
    }
}

/// Describes a containment as an order, such as "suspend session s-1".
pub(super) fn containment_in_words(action: ContainmentAction, target: Option<&Target>) -> String {
    let verb = match action {
        ContainmentAction::SuspendSession | ContainmentAction::SuspendPerson => "suspend",
        ContainmentAction::RevokeSession | ContainmentAction::RevokeCredential => "revoke",
        ContainmentAction::QuarantineAgent => "quarantine",
        ContainmentAction::BlockServer => "block",
        ContainmentAction::HaltAgents => "halt",
        ContainmentAction::Unspecified => "contain",
    };
    format!("{verb} {}", target_in_words(target))
}

fn target_in_words(target: Option<&Target>) -> String {
    match target {
        None => "an unknown target".to_owned(),
        Some(target) if target.kind() != TargetKind::Tenant => {
            format!(
                "{} {}",
                target.kind().label().to_ascii_lowercase().replace('_', " "),
                defanged(&target.id)
            )
        }
        Some(target) if target.tenant_id == "*" => "all agents of all tenants".to_owned(),
        Some(target) => format!("all agents of tenant {}", defanged(&target.tenant_id)),
    }
}

/// Returns the headers of one attempt. Receivers compare the time with their clock, so it is that
/// of the attempt.
pub(super) fn headers(
    key: &WebhookKey,
    outlet_id: &str,
    id: &str,
    unix_s: u64,
    payload: &str,
) -> [(&'static str, String); 3] {
    let content = format!("{id}.{unix_s}.{payload}");
    let signatures = match key {
        WebhookKey::Shared(secret) => format!(
            "v1,{}",
            BASE64_STANDARD.encode(hmac::sign(secret, content.as_bytes()))
        ),
        WebhookKey::Ed25519(key) => {
            // An endpoint id must not have a dot. No outlet id has a tilde, so two outlets never
            // share one.
            let for_endpoint = digest::digest(
                &digest::SHA256,
                format!("{}.{content}", outlet_id.replace('.', "~")).as_bytes(),
            );
            let [first, second] = [content.as_bytes(), for_endpoint.as_ref()]
                .map(|signed| BASE64_STANDARD.encode(key.sign(signed).to_bytes()));
            format!("v1a,{first} v2a,{second}")
        }
    };
    [
        ("webhook-id", id.to_owned()),
        ("webhook-timestamp", unix_s.to_string()),
        ("webhook-signature", signatures),
    ]
}
