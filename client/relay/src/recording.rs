//! Records the events that callers report: `/v1/events`, prompts, and what the MCP proxies learn of
//! servers.

pub(crate) mod envelope;
pub(crate) mod event;
mod prompt;
pub(crate) mod queue;
pub(crate) mod sign_in;
pub(crate) mod telemetry;

use std::{collections::HashMap, sync::Arc, time::Duration};

use proofline_client::Content;
use proofline_proto::{
    content::PROMPT,
    v1::{self, event::Body},
};
use prost::Message as _;

use crate::{
    clock::now_s,
    delivery::registration::Registration,
    identity::caller::Caller,
    protocol::{
        request::{self, EventReport},
        response::{ApiError, Durability},
    },
    recording::{
        event::{check_report, fingerprint, prepare_event, request_id},
        queue::EventQueue,
    },
    sessions::{
        Sessions,
        context::ContextUpdate,
        prompts::{PromptRecord, SessionLocks},
        remembering::{hints_write, is_local},
    },
    storage::{TenantStorage, fault::Fault, queued_event::QueuedEvent, store::WriteOp},
};

/// How long a caller who waits for the log also waits for its payloads.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// When a report is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acknowledgement {
    /// Once its events are on disk. Nothing waits for its content.
    EventsOnDisk,
    /// Once its content is on disk too.
    ContentOnDisk,
    /// Once the ledger has both.
    InLog,
}

/// An event that has passed every check, before its content is queued.
struct NewEvent<'r> {
    report: &'r EventReport,
    event: v1::Event,
    contents: Vec<Content>,
    key: String,
    fingerprint: Vec<u8>,
}

/// Queues the events that one tenant's callers report.
#[derive(Debug)]
pub(crate) struct Recorder {
    prompt_locks: SessionLocks,
    registration: Arc<Registration>,
    storage: TenantStorage,
    sessions: Arc<Sessions>,
    queue: Arc<EventQueue>,
}

impl Recorder {
    pub(crate) fn new(
        registration: &Arc<Registration>,
        storage: &TenantStorage,
        sessions: &Arc<Sessions>,
        queue: &Arc<EventQueue>,
    ) -> Self {
        Self {
            prompt_locks: SessionLocks::default(),
            registration: Arc::clone(registration),
            storage: storage.clone(),
            sessions: Arc::clone(sessions),
            queue: Arc::clone(queue),
        }
    }

    /// Records events atomically. Idempotent: an event with a known id is not recorded again.
    pub(crate) async fn record_events(
        &self,
        reports: &[EventReport],
        caller: &Caller,
        acknowledgement: Acknowledgement,
    ) -> Result<(Vec<String>, Durability), ApiError> {
        let mut are_recalled = true;
        for report in reports {
            // One failure shows that the ledger is unreachable.
            are_recalled &= self
                .sessions
                .recall_briefly(
                    caller,
                    &report.session,
                    &report.parent_session,
                    are_recalled,
                )
                .await?;
        }

        // Every report is checked before any is queued.
        let mut ids = Vec::new();
        let mut new = Vec::new();
        let mut fingerprints = HashMap::new();
        let mut update = self.sessions.update(caller.name());
        for (position, report) in reports.iter().enumerate() {
            let at = |problem: ApiError| at_position(position, problem);

            let id = request::id(report.id.as_deref()).map_err(at)?;
            let (mut event, bound) =
                prepare_event(report, &id, caller, &self.registration.config, &mut update)
                    .map_err(|problem| {
                        if are_recalled {
                            problem
                        } else {
                            problem.unless_ledger_knows()
                        }
                    })
                    .map_err(at)?;
            if let Some(claimed) = &report.envelope {
                envelope::apply(claimed, &mut event, caller, &self.sessions).map_err(at)?;
            }
            self.sessions
                .link_sessions(&mut update, caller, report, &event)?;

            // The session's purpose may change before a retry, so it is filled in after the
            // fingerprint is taken.
            let key = format!("event:{}", request_id(caller, &id));
            let fingerprint = fingerprint(&event).to_vec();
            bound.fill_purpose(&mut event);
            let tree = update.tree(&report.session)?;
            event.collector_memory = self.sessions.memory_of_event(caller.name(), &tree)?;

            let local_only = self.sessions.shares_calls() && is_local(report, &event);
            if let Some(memory) = &mut event.collector_memory {
                memory.local_only = local_only;
            }

            // A caller can name the event again by its own id, or by the one that it waits for.
            if report.id.is_some() || acknowledgement == Acknowledgement::InLog {
                event.request = self.sessions.caller_request(
                    v1::RequestKind::Event,
                    &request_id(caller, &id),
                    &fingerprint,
                )?;
            }

            let contents = self
                .storage
                .content
                .prepare_report(report, &mut event)
                .map_err(at)?;
            check_report(&event, &contents).map_err(at)?;

            // The id may have been used earlier in this request, or in an earlier request.
            let known = match fingerprints.insert(key.clone(), fingerprint.clone()) {
                None if report.id.is_some() => self.storage.store.idempotency_record(&key)?,
                earlier => earlier,
            };
            match known {
                Some(known) if known == fingerprint => {}
                Some(_) => return Err(at(ApiError::reused(&id))),
                None => new.push(NewEvent {
                    report,
                    event,
                    contents,
                    key,
                    fingerprint,
                }),
            }
            ids.push(id);
        }

        let commitments = if new.is_empty() {
            Vec::new()
        } else {
            self.enqueue_reports(new, update, caller, acknowledgement)
                .await?
        };
        if acknowledgement != Acknowledgement::InLog || !self.queue.wait_until_delivered().await {
            return Ok((ids, Durability::OnDisk));
        }

        for (position, id) in ids.iter().enumerate() {
            if let Some(problem) = self.queue.progress().rejected(&request_id(caller, id)) {
                return Err(at_position(position, problem));
            }
        }

        let upload = self.storage.content.queue.delivered(&commitments);
        let is_uploaded = tokio::time::timeout(UPLOAD_TIMEOUT, upload).await.is_ok();
        let durability = if is_uploaded {
            Durability::InLog
        } else {
            Durability::OnDisk
        };
        Ok((ids, durability))
    }

    /// Queues events and their content, and returns their commitments.
    async fn enqueue_reports(
        &self,
        new: Vec<NewEvent<'_>>,
        mut update: ContextUpdate<'_>,
        caller: &Caller,
        acknowledgement: Acknowledgement,
    ) -> Result<Vec<v1::Commitment>, Fault> {
        let bytes = new.iter().map(|new| new.event.encoded_len()).sum();
        self.queue.check_intake(bytes)?;

        let mut events = Vec::new();
        let mut writes = Vec::new();
        for NewEvent {
            report,
            mut event,
            contents,
            key,
            fingerprint,
        } in new
        {
            for content in contents {
                self.storage
                    .content
                    .queue
                    .attach(caller.name(), &mut event, content);
            }

            // A retry may overtake its first attempt, so the writer looks at the id again.
            let row = QueuedEvent::new(&event).encode_to_vec();
            writes.push(if report.id.is_some() {
                WriteOp::EventOnce {
                    event: row,
                    key,
                    fingerprint,
                    at_s: now_s(),
                }
            } else {
                WriteOp::Event(row)
            });

            writes.extend(hints_write(caller.name(), report, &event));
            self.sessions.remember_report(&mut update, report, &event)?;

            let has_prompt = report.prompt.is_some()
                || report.payloads.iter().any(|payload| payload.name == PROMPT);
            if matches!(event.body, Some(Body::IntentDeclared(_))) && has_prompt {
                let digest = match report.prompt_text() {
                    Some(text) => self
                        .storage
                        .content
                        .prompt_digest(self.registration.tenant_id(), text)?,
                    None => Vec::new(),
                };
                let prompt = PromptRecord {
                    event_id: event.event_id.clone(),
                    digest,
                };
                writes.extend(prompt.writes(caller, &report.session, report.turn.as_deref()));
            }

            events.push(event);
        }

        // If the caller waits for the content, it is synced first, so that a crash leaves no event
        // without it.
        let commitments: Vec<_> = events
            .iter()
            .flat_map(|event| event.payloads.iter().cloned())
            .collect();
        if acknowledgement != Acknowledgement::EventsOnDisk && !commitments.is_empty() {
            self.storage
                .content
                .queue
                .sync()
                .await
                .map_err(|error| Fault::from_disk_error(&error, Some(error.kind())))?;
        }

        // The contexts become durable with the write that follows them.
        update.commit().await?;
        self.storage.store.write(writes).await?;

        self.queue.mark_queued(&events);
        Ok(commitments)
    }
}

/// Says in an error which event of a request it is about.
fn at_position(position: usize, problem: ApiError) -> ApiError {
    ApiError {
        message: format!("event {position}: {}", problem.message),
        ..problem
    }
}
