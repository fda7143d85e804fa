//! Records the events that callers report: `/v1/events`, prompts, and what the MCP proxies learn of
//! servers.

use std::{collections::HashMap, time::Duration};

use proofline_client::Content;
use proofline_proto::{
    content::PROMPT,
    v1::{self, event::Body},
};
use prost::Message as _;

use crate::{
    caller::Caller,
    clock::now_s,
    event::{check_report, fingerprint, prepare_event, request_id},
    fault::Fault,
    prompts::PromptRecord,
    queued_event::QueuedEvent,
    remembering::hints_write,
    request::{self, EventReport},
    response::{ApiError, Durability},
    session_context::ContextUpdate,
    store::WriteOp,
    tenant::Tenant,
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

impl Tenant {
    /// Records events atomically. Idempotent: an event with a known id is not recorded again.
    pub(crate) async fn record_events(
        &self,
        reports: &[EventReport],
        caller: &Caller,
        acknowledgement: Acknowledgement,
    ) -> Result<(Vec<String>, Durability), ApiError> {
        let (mut ids, mut new, mut of_request) = (Vec::new(), Vec::new(), HashMap::new());
        let mut update = ContextUpdate::new(self, caller.name());
        for (position, report) in reports.iter().enumerate() {
            let at = |problem: ApiError| ApiError {
                message: format!("event {position}: {}", problem.message),
                ..problem
            };
            let id = request::id(report.id.as_deref()).map_err(at)?;
            let (mut event, bound) =
                prepare_event(report, &id, caller, &self.config, &mut update).map_err(at)?;
            self.link_sessions(&mut update, caller, report, &event)?;
            let (key, fingerprint) = (
                format!("event:{}", request_id(caller, &id)),
                fingerprint(&event).to_vec(),
            );
            bound.fill_purpose(&mut event);
            let contents = self
                .content
                .prepare_report(report, &mut event)
                .map_err(at)?;
            check_report(&event, &contents).map_err(at)?;
            let known = match of_request.insert(key.clone(), fingerprint.clone()) {
                None if report.id.is_some() => self.store.idempotency_record(&key)?,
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
        let newest = *self.store.newest().borrow();
        if acknowledgement != Acknowledgement::InLog
            || !self.progress.wait_for_position(newest).await
        {
            return Ok((ids, Durability::OnDisk));
        }
        for (position, id) in ids.iter().enumerate() {
            if let Some(problem) = self.progress.rejected(&request_id(caller, id)) {
                return Err(ApiError {
                    message: format!("event {position}: {}", problem.message),
                    ..problem
                });
            }
        }
        let uploaded =
            tokio::time::timeout(UPLOAD_TIMEOUT, self.content.queue.delivered(&commitments)).await;
        Ok((
            ids,
            if uploaded.is_ok() {
                Durability::InLog
            } else {
                Durability::OnDisk
            },
        ))
    }

    /// Queues events and their content, and returns their commitments.
    async fn enqueue_reports(
        &self,
        new: Vec<NewEvent<'_>>,
        mut update: ContextUpdate<'_>,
        caller: &Caller,
        acknowledgement: Acknowledgement,
    ) -> Result<Vec<v1::Commitment>, Fault> {
        self.check_intake(new.iter().map(|new| new.event.encoded_len()).sum())?;
        let (mut events, mut writes) = (Vec::new(), Vec::new());
        for NewEvent {
            report,
            mut event,
            contents,
            key,
            fingerprint,
        } in new
        {
            for content in contents {
                self.content
                    .queue
                    .attach(caller.name(), &mut event, content);
            }
            let row = QueuedEvent::new(&event).encode_to_vec();
            // A retry may overtake its first attempt, so the writer looks at the id again.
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
            self.remember_report(&mut update, report, &event)?;
            let has_prompt = report.prompt.is_some()
                || report.payloads.iter().any(|payload| payload.name == PROMPT);
            if matches!(event.body, Some(Body::IntentDeclared(_))) && has_prompt {
                let digest = report
                    .prompt_text()
                    .map(|text| self.content.prompt_digest(&self.id, text))
                    .transpose()?
                    .unwrap_or_default();
                writes.extend(
                    PromptRecord {
                        event_id: event.event_id.clone(),
                        digest,
                    }
                    .writes(caller, &report.session, report.turn.as_deref()),
                );
            }
            events.push(event);
        }
        let commitments: Vec<_> = events
            .iter()
            .flat_map(|event| event.payloads.iter().cloned())
            .collect();
        if acknowledgement != Acknowledgement::EventsOnDisk && !commitments.is_empty() {
            self.content
                .queue
                .sync()
                .await
                .map_err(|error| Fault::from_disk_error(&error, Some(error.kind())))?;
        }
        update.commit().await?;
        self.store.write(writes).await?;
        self.note_queued(&events);
        Ok(commitments)
    }
}
