//! Links a call to the prompt that led to it.

use crate::{
    identity::caller::Caller,
    protocol::{
        request::{AuthorizationRequest, EventReport},
        response::ApiError,
    },
    recording::{Acknowledgement, Recorder},
    sessions::prompts::PromptRecord,
    storage::fault::Fault,
};

impl Recorder {
    /// Returns the event id of the prompt that led to a call, or nothing if that is not known. A
    /// new prompt in the request is recorded first.
    pub(crate) async fn prompt_of(
        &self,
        request: &AuthorizationRequest,
        caller: &Caller,
    ) -> Result<Vec<u8>, ApiError> {
        let read = |session: &str, turn| {
            PromptRecord::read(&self.storage.store, caller.name(), session, turn)
        };

        if let Some(prompt) = &request.prompt {
            let digest = self
                .storage
                .content
                .prompt_digest(self.registration.tenant_id(), prompt)?;
            let known = || {
                Ok::<_, Fault>(
                    read(&request.session, None)?.filter(|latest| latest.digest == digest),
                )
            };
            if let Some(known) = known()? {
                return Ok(known.event_id);
            }

            // A parallel call may record the same prompt while this one waits for the lock.
            let _lock = self.prompt_locks.lock(&request.session).await;
            if known()?.is_none()
                && let Err(problem) = self
                    .record_events(
                        &[prompt_report(request, prompt)],
                        caller,
                        Acknowledgement::EventsOnDisk,
                    )
                    .await
            {
                // A full queue must not cost the call its verdict.
                tracing::warn!(
                    tenant = self.registration.tenant_id(),
                    session = request.session,
                    "a prompt is not recorded: {}",
                    problem.message
                );
            }

            return Ok(known()?.map(|known| known.event_id).unwrap_or_default());
        }

        // A sub-agent's turn is its parent's, or one of its own that no hook reports.
        let turn = request.turn.as_deref();
        let tree = self.sessions.tree(caller.name(), &request.session)?;
        let ancestor_turns = tree
            .sessions
            .iter()
            .skip(1)
            .flat_map(|ancestor| [(ancestor, turn), (ancestor, None)]);
        let turns = std::iter::once((&request.session, turn)).chain(ancestor_turns);

        // Another relay may have seen a later prompt. Readers then take the last one in the log.
        for (session, turn) in turns.filter(|(_, turn)| turn.is_some() || !tree.state.is_partial) {
            if let Some(found) = read(session, turn)? {
                return Ok(found.event_id);
            }
        }
        Ok(Vec::new())
    }
}

fn prompt_report(request: &AuthorizationRequest, prompt: &str) -> EventReport {
    EventReport {
        agent: request.agent.clone(),
        subject: request.subject.clone(),
        purpose: request.purpose.clone(),
        credential: request.credential.clone(),
        ..EventReport::for_prompt(
            request.session.clone(),
            request.parent_session.clone(),
            prompt.to_owned(),
        )
    }
}
