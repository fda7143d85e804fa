//! The announcement of a command that a passkey signed, so that the person notices one that they
//! did not mean to sign.

use proofline_ledger::{QueuedMessage, passkey_tenant};
use proofline_proto::v1::{SignedCommand, Verdict, command::Action};
use proofline_util::console::ConsoleLinks;
use proofline_verifier::format_rfc3339;
use serde::Serialize;

use super::{
    chat::{ChatMessage, defanged},
    webhook::{WebhookEnvelope, containment_in_words},
};

#[derive(Serialize)]
struct PasskeyCommandData<'a> {
    text: String,
    origin: &'a str,
    entry_index: String,
    tenant_id: &'a str,
    operator_id: &'a str,
    link: String,
    escalated_from: &'a str,
}

/// Returns the payload as JSON: the same bytes on every node and for every attempt.
pub(super) fn payload(
    links: ConsoleLinks<'_>,
    message: &QueuedMessage,
    command: &(SignedCommand, Action),
) -> Result<String, String> {
    let ChatMessage { sentence, link, .. } = chat_message(links, message, command)?;
    let (operator_id, tenant_id) = signer_and_tenant(command)?;
    let data = PasskeyCommandData {
        text: format!("{sentence} See: {link}"),
        origin: links.origin,
        entry_index: message.entry.to_string(),
        tenant_id,
        operator_id,
        link,
        escalated_from: &message.escalated_from,
    };
    let payload = WebhookEnvelope {
        r#type: "passkey.signed".to_owned(),
        timestamp: format_rfc3339(message.committed.0),
        data,
    };
    serde_json::to_string(&payload).map_err(|error| error.to_string())
}

pub(super) fn chat_message(
    links: ConsoleLinks<'_>,
    message: &QueuedMessage,
    command: &(SignedCommand, Action),
) -> Result<ChatMessage, String> {
    let (operator, tenant) = signer_and_tenant(command)?;
    let what = match &command.1 {
        Action::ResolveApproval(resolution) => {
            let verb = if resolution.confirmation {
                "confirm, as their own,"
            } else if resolution.verdict() == Verdict::Allow {
                "approve"
            } else {
                "deny"
            };
            format!(
                "{verb} the call in entry {} of session {}",
                resolution.intent_index,
                defanged(&resolution.session_id)
            )
        }
        Action::WithdrawApproval(withdrawal) => {
            format!(
                "withdraw the approval of entry {} in session {}",
                withdrawal.intent_index,
                defanged(&withdrawal.session_id)
            )
        }
        Action::Contain(contain) => containment_in_words(contain.action(), contain.target.as_ref()),
        Action::OpenIncident(incident) => {
            format!("open incident {}", defanged(&incident.incident_id))
        }
        Action::AdvanceIncident(incident) => {
            format!(
                "mark incident {} as {}",
                defanged(&incident.incident_id),
                incident
                    .stage()
                    .label()
                    .to_ascii_lowercase()
                    .replace('_', " ")
            )
        }
        _ => "sign a command".to_owned(),
    };

    Ok(ChatMessage {
        sentence: format!("{} used a passkey to {what}.", defanged(operator)),
        link: links.entry(tenant, message.entry.0),
        link_label: "See what was signed",
    })
}

fn signer_and_tenant((signed, action): &(SignedCommand, Action)) -> Result<(&str, &str), String> {
    let signer = signed
        .signatures
        .first()
        .map(|signature| signature.operator_id.as_str());
    signer
        .zip(passkey_tenant(action))
        .ok_or_else(|| "the command is none that a passkey signs".to_owned())
}
