//! Filters the events of telemetry, and stores the prompts, arguments and results in it.

use proofline_proto::{
    content::{ARGUMENTS, ContentKind, PROMPT, RESULT},
    v1::{self, event::Body},
};
use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap};
use proofline_traces::EventContent;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{
    sessions::{prompts::PromptRecord, workspaces},
    storage::{content::TenantContent, fault::Fault, store::RelayStore},
};

const INPUT_MESSAGES: &str = "gen_ai.input.messages";

/// Returns the events to record for one mapped event, and queues their content. A run's input
/// becomes a prompt before it.
pub(super) fn prepare(
    mut event: v1::Event,
    parts: &[EventContent],
    caller: &str,
    content: &TenantContent,
    store: &RelayStore,
) -> Result<Vec<v1::Event>, Fault> {
    let part = |name: &str| {
        parts
            .iter()
            .find(|part| part.name == name)
            .map(|part| part.text.as_str())
    };

    content.privacy.filter(&mut event)?;

    let stores_prompts = content.stores(ContentKind::Prompt);
    let prompt = |mut event: v1::Event, text: Option<&str>| -> Result<Option<v1::Event>, Fault> {
        // A hook or a package has recorded the session's prompts already.
        let session = event
            .session
            .as_ref()
            .map_or("", |session| &session.session_id);
        if PromptRecord::read(store, caller, session, None)?.is_some() {
            return Ok(None);
        }

        if let Some(text) = text.filter(|_| stores_prompts) {
            content
                .queue
                .attach(caller, &mut event, content.policy.prompt(text)?);
        }
        Ok(Some(event))
    };

    match (
        &event.body,
        part(PROMPT),
        part(INPUT_MESSAGES),
        part(ARGUMENTS),
        part(RESULT),
    ) {
        (Some(Body::IntentDeclared(declared)), text, ..) if declared.template.is_empty() => {
            return Ok(prompt(event, text)?.into_iter().collect());
        }
        (Some(Body::RunStarted(_)), _, Some(input), ..) if stores_prompts => {
            let declared = v1::Event {
                event_id: prompt_id(&event.event_id),
                body: Some(Body::IntentDeclared(v1::IntentDeclared::default())),
                ..event.clone()
            };
            let declared = prompt(declared, Some(input))?;
            return Ok([Some(event), declared].into_iter().flatten().collect());
        }
        (Some(Body::ActionIntent(intent)), _, _, Some(exact), _)
            if !intent.action_digest.is_empty() =>
        {
            let arguments = content.policy.bind_arguments(&mut event, exact)?;
            if content.stores(ContentKind::Arguments) {
                content.queue.attach(caller, &mut event, arguments);
            } else {
                event.payloads.clear();
            }
        }
        (Some(Body::ActionOutcome(_)), .., Some(result)) => {
            let result = serde_json::from_str(result).unwrap_or_else(|_| Value::from(result));
            event
                .payloads
                .extend(content.push_result(caller, Some(&result))?);
        }
        _ => {}
    }

    Ok(vec![event])
}

/// Reads a call again in the workspace in which its hook was judged. Otherwise its paths would make
/// it another call, and a stricter one.
pub(super) fn resolve_paths(
    event: &mut v1::Event,
    parts: &[EventContent],
    caller: &str,
    tools: &ToolMap,
    store: &RelayStore,
) -> Result<(), Fault> {
    let (Some(Body::ActionIntent(intent)), Some(session)) = (&mut event.body, &event.session)
    else {
        return Ok(());
    };
    let arguments = parts
        .iter()
        .find(|part| part.name == ARGUMENTS)
        .and_then(|part| serde_json::from_str(&part.text).ok());
    let (Some(tool), Some(arguments)) = (&mut intent.tool, arguments) else {
        return Ok(());
    };
    let Some(workspace) =
        workspaces::reported_call_workspace(store, caller, &session.session_id, &tool.call_id)?
    else {
        return Ok(());
    };

    let call = Call::from_recorded(tool, &arguments);
    let read = CallClassifier::new(tools, "", &Pseudonyms::AsGiven)
        .in_workspace(workspace)
        .intend(&call)
        .intent;

    tool.tier = read.tool.map_or(tool.tier, |read| read.tier);
    intent.verb = read.verb;
    intent.resources = read.resources;
    intent.egress = read.egress;
    intent.outline = read.outline;
    Ok(())
}

/// Derives the id of a run's prompt from that of its start, so that it is the same wherever it is
/// made. Time and version stay.
fn prompt_id(run_started: &[u8]) -> Vec<u8> {
    let digest = Sha256::digest(run_started);
    run_started
        .iter()
        .zip(digest)
        .enumerate()
        .map(|(position, (byte, random))| if position < 9 { *byte } else { random })
        .collect()
}
