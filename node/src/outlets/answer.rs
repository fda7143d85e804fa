//! The announcement of the answer to an approval request.

use proofline_ledger::QueuedMessage;
use proofline_proto::v1::{ApproverQuorum, Event, ResolveApproval, SignedCommand, Verdict};
use proofline_util::console::ConsoleLinks;
use proofline_verifier::{escape, format_rfc3339};
use serde::Serialize;

use super::{
    chat::{ChatMessage, defanged},
    notice,
    webhook::WebhookEnvelope,
};

/// An answer, and the call that it is about.
pub(super) struct Answer {
    pub(super) signed: SignedCommand,
    pub(super) resolution: ResolveApproval,
    /// `None` if the node no longer has the log with the request.
    pub(super) request: Option<Event>,
}

#[derive(Serialize)]
struct AnswerData<'a> {
    text: String,
    origin: &'a str,
    entry_index: String,
    request_index: String,
    tenant_id: &'a str,
    session_id: &'a str,
    agent_id: &'a str,
    principal_issuer: &'a str,
    principal_subject: &'a str,
    outline: String,
    answer: &'static str,
    operator_ids: Vec<&'a str>,
    reason: &'a str,
    #[serde(skip_serializing_if = "String::is_empty")]
    still_needed: String,
    link: String,
    escalated_from: &'a str,
}

impl Answer {
    /// Returns the payload as JSON: the same bytes on every node that has the request.
    pub(super) fn payload(
        &self,
        links: ConsoleLinks<'_>,
        message: &QueuedMessage,
    ) -> Result<String, String> {
        let ChatMessage { sentence, link, .. } = self.chat_message(links, message);
        let (signal, resolution) = (&message.signal, &self.resolution);

        let data = AnswerData {
            text: escape(&format!("{sentence} See: {link}")),
            origin: links.origin,
            entry_index: message.entry.to_string(),
            request_index: resolution.intent_index.to_string(),
            tenant_id: &resolution.tenant_id,
            session_id: &resolution.session_id,
            agent_id: &signal.agent_id,
            principal_issuer: &signal.principal_issuer,
            principal_subject: &signal.principal_subject,
            outline: self.outline(),
            answer: self.verb(),
            operator_ids: self.signers(),
            reason: &resolution.reason,
            still_needed: ApproverQuorum::describe(&signal.still_needed),
            link,
            escalated_from: &message.escalated_from,
        };
        let payload = WebhookEnvelope {
            // A receiver that does not know partial approvals must not close its request.
            r#type: if resolution.partial {
                "approval.endorsed"
            } else {
                "approval.answered"
            }
            .to_owned(),
            timestamp: format_rfc3339(message.committed.0),
            data,
        };
        serde_json::to_string(&payload).map_err(|error| error.to_string())
    }

    pub(super) fn chat_message(
        &self,
        links: ConsoleLinks<'_>,
        message: &QueuedMessage,
    ) -> ChatMessage {
        let resolution = &self.resolution;
        let call = match self.outline().as_str() {
            "" => String::new(),
            outline => format!(": {}", defanged(outline)),
        };

        ChatMessage {
            sentence: format!(
                "{} {} request {} of {} for {}{call}. Reason: {}.{}",
                defanged(&self.signers().join(", ")),
                self.verb(),
                resolution.intent_index,
                defanged(&message.signal.agent_id),
                defanged(&message.signal.principal_subject),
                defanged(resolution.reason.trim_end_matches('.')),
                notice::needed_sentence(&ApproverQuorum::describe(&message.signal.still_needed)),
            ),
            link: links.approval(&resolution.tenant_id, resolution.intent_index),
            link_label: "Open the request",
        }
    }

    fn outline(&self) -> String {
        self.request
            .as_ref()
            .map_or_else(String::new, notice::outline)
    }

    fn verb(&self) -> &'static str {
        match self.resolution.verdict() {
            Verdict::Allow if self.resolution.confirmation => "confirmed",
            Verdict::Allow if self.resolution.partial => "endorsed",
            Verdict::Allow => "approved",
            _ => "refused",
        }
    }

    fn signers(&self) -> Vec<&str> {
        let signatures = self.signed.signatures.iter();
        signatures.map(|it| it.operator_id.as_str()).collect()
    }
}
