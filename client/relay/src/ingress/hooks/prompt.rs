//! Records the prompt of a hook, and whether a program or a person sent it.
//!
//! A turn that the agent has scheduled arrives like a typed prompt. It is recognized by the keyed
//! digest of its text.

use proofline_client::AUTOMATIC_PROMPT;
use serde_json::json;

use super::{
    background,
    call_ids::CallIds,
    dialect::{CodingAgent, HookInput},
};
use crate::{
    clock::now_s,
    identity::caller::Caller,
    protocol::{request::EventReport, response::ApiError},
    recording::Acknowledgement,
    sessions::prompt_author::typed_part,
    storage::fault::Fault,
    tenant::Tenant,
};

/// How long after it was scheduled, or last ran, a turn is recognized.
const SCHEDULE_KEPT_S: u64 = 400 * 24 * 3_600;

pub(super) async fn record(
    agent: CodingAgent,
    mut input: HookInput,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<(), ApiError> {
    let prompt = input
        .prompt
        .take()
        .ok_or_else(|| ApiError::invalid("prompt", "missing field `prompt`"))?;
    let ids = CallIds::new(agent, &input);

    // Codex gives the directory of a command as its hook's, so a call does not show the project.
    tenant
        .sessions
        .record_directory(
            caller,
            &ids.session,
            &ids.parent_session,
            input.cwd.as_deref(),
        )
        .await?;

    let is_scheduled = !input.is_typed()
        && tenant
            .storage
            .store
            .idempotency_record(&schedule_key(&prompt, caller, tenant)?)?
            .is_some();
    if is_scheduled {
        remember_schedule(&prompt, caller, tenant).await?;
    }

    // Another relay may have seen the turn being scheduled. Only Claude Code schedules turns.
    let tree = tenant.sessions.tree(caller.name(), &ids.session)?;
    let may_be_scheduled =
        matches!(agent, CodingAgent::ClaudeCode) && !input.is_typed() && tree.state.is_partial;
    let is_inserted = !prompt.trim().is_empty() && typed_part(&prompt).trim().is_empty();

    // The agent can word a turn that it schedules as it likes.
    let is_from_agent = !input.is_typed() && !is_scheduled;
    if agent == CodingAgent::ClaudeCode && is_from_agent {
        background::follow_notification(&input, &prompt, caller, tenant).await?;
    }

    let mut report = EventReport {
        turn: input.turn(),
        ..EventReport::for_prompt(ids.session, ids.parent_session, prompt)
    };
    if is_scheduled || may_be_scheduled || is_inserted || input.has_automatic_source() {
        report.body.insert(
            "intent_declared".to_owned(),
            json!({ "template": AUTOMATIC_PROMPT }),
        );
    }

    tenant
        .recorder
        .record_events(&[report], caller, Acknowledgement::EventsOnDisk)
        .await
        .map(drop)
}

/// Remembers the prompt of a scheduled turn, which may run in a later session of the caller.
pub(super) async fn remember_schedule(
    prompt: &str,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<(), Fault> {
    let key = schedule_key(prompt, caller, tenant)?;
    let store = &tenant.storage.store;
    store
        .put_idempotency_record(key, Vec::new(), now_s() + SCHEDULE_KEPT_S)
        .await
}

fn schedule_key(prompt: &str, caller: &Caller, tenant: &Tenant) -> Result<String, Fault> {
    let digest = tenant.storage.content.policy.keyed_digest(
        tenant.id(),
        &["scheduled prompt", caller.name(), prompt.trim()],
    )?;
    Ok(format!("scheduled:{}", hex::encode(digest)))
}
