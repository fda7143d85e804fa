//! One line for each event, for comparison.

use proofline_proto::v1::{self, event::Body};

use crate::TraceEvents;

pub(super) fn brief(events: &TraceEvents) -> String {
    events
        .events
        .iter()
        .map(|it| format!("{}\n", line(&it.event)))
        .collect()
}

fn line(event: &v1::Event) -> String {
    let session = event
        .session
        .as_ref()
        .map_or("-", |session| session.session_id.as_str());
    let by = event.attribution.clone().unwrap_or_default();
    let agent = by.agent.map_or("nobody".to_owned(), |agent| agent.agent_id);
    let user = by
        .initiator
        .map_or(String::new(), |user| format!(" for {}", user.subject));
    format!(
        "{session} | {agent}{user} | {}",
        body(event.body.as_ref().unwrap())
    )
}

fn body(body: &Body) -> String {
    let status = |status: v1::OutcomeStatus| status.label().to_lowercase();
    match body {
        Body::RunStarted(it) => format!("begins {} {}", it.operation, it.workflow)
            .trim_end()
            .to_owned(),
        Body::RunEnded(it) => format!("ends: {}", status(it.status())),
        Body::ActionIntent(it) => {
            let tool = it.tool.clone().unwrap_or_default();
            let digest = if it.action_digest.is_empty() {
                "no digest".to_owned()
            } else {
                hex::encode(&it.action_digest[..4])
            };
            format!(
                "calls {} of {:?}, {} {}",
                tool.name, tool.server_id, it.amount_minor, digest
            )
        }
        Body::ActionOutcome(it) => format!("call {}, {}", status(it.status()), it.amount_minor),
        Body::ModelCall(it) => {
            format!(
                "asks {} {}: {} in, {} out, {}",
                it.provider,
                it.request_model,
                it.input_tokens,
                it.output_tokens,
                status(it.status())
            )
        }
        Body::SubAgentSpawned(it) => {
            format!("spawns {} as {}", it.child_agent_id, it.child_session_id)
        }
        Body::HandedOff(it) => format!(
            "hands over to {} in {:?}",
            it.to.clone().unwrap_or_default().subject,
            it.to_session_id
        ),
        other => format!("{other:?}"),
    }
}
