//! Decides what enters a session's memory.

use std::collections::BTreeSet;

use proofline_proto::v1::{self, event::Body};
use proofline_tools::{ResultTrust, SessionText, ToolHints, ToolResult};
use serde_json::Value;

use crate::{
    clock::now_s,
    identity::caller::Caller,
    protocol::request::EventReport,
    sessions::{
        Sessions,
        context::ContextUpdate,
        context_store::TreeState,
        memory::{MemoryItem, TEXT_BYTES_MAX, TextSource},
        prompt_author,
        tool_call::{ErasureScope, ToolCall},
    },
    storage::{
        fault::{Fault, FaultCause},
        store::{NEVER_EXPIRES_S, WriteOp},
    },
};

/// How long an agent keeps a target after it was first allowed to use it.
const BASELINE_KEPT_S: u64 = 90 * 24 * 3_600;
/// A shorter argument of a spawning call is a name or an option.
const SPAWN_PROMPT_BYTES_MIN: usize = 16;

/// Why a call may run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clearance {
    /// The ledger allowed it, so its targets enter the agent's baseline.
    Verdict,
    /// The ledger was unreachable, its rules only observed, or the call's own person confirmed it.
    /// Nobody else judged its targets, so the baseline learns nothing.
    Unvouched,
}

impl Sessions {
    /// Adds items to the memory of a session's tree.
    pub(crate) fn remember(
        &self,
        update: &mut ContextUpdate<'_>,
        session: &str,
        scope: &ErasureScope,
        items: impl IntoIterator<Item = MemoryItem>,
    ) -> Result<(), Fault> {
        for item in items {
            if matches!(item, MemoryItem::Text(SessionText::Gap, _)) {
                let gap = TreeState {
                    has_gap: true,
                    ..TreeState::default()
                };
                update.mark(session, gap)?;
                continue;
            }

            let tree = update.tree(session)?;
            let has_written = matches!(item, MemoryItem::Text(SessionText::Written(_), _));
            let (read_free_text, is_cut) = match &item {
                MemoryItem::Text(SessionText::Result(result), _) => {
                    (result.is_free_text(), result.is_cut())
                }
                _ => (false, false),
            };

            // After a gap no result vouches, so it no longer matters what agents write.
            if has_written && tree.state.has_gap {
                continue;
            }

            // If agents have written in a tree whose memory is empty, that text was forgotten.
            let stored = self.memory.remember(&tree.key, scope, item);
            let has_gap = stored.lost_written || (stored.was_empty && tree.state.has_written);
            let state = TreeState {
                read_free_text,
                has_written,
                has_gap,
                has_lost_text: is_cut
                    || stored.lost_result
                    || (stored.was_empty && tree.state.read_free_text),
                ..TreeState::default()
            };
            update.mark(session, state)?;
        }
        Ok(())
    }

    /// Returns the names under which erasures may name the person, the owners and the session of an
    /// event.
    pub(crate) fn erasure_scope(&self, event: &v1::Event) -> Result<ErasureScope, Fault> {
        let spellings = |name: Option<&String>| -> Result<BTreeSet<String>, Fault> {
            let Some(name) = name else {
                return Ok(BTreeSet::new());
            };
            let privacy = &self.storage.content.privacy;
            let pseudonym = privacy.pseudonym(self.registration.tenant_id(), name)?;
            Ok([name.clone(), pseudonym].into())
        };

        let initiator = event
            .attribution
            .as_ref()
            .and_then(|attribution| attribution.initiator.as_ref());
        let mut subjects = spellings(initiator.map(|initiator| &initiator.subject))?;
        subjects.extend(proofline_client::owner_tags(event));

        let sessions = spellings(event.session.as_ref().map(|session| &session.session_id))?;
        Ok(ErasureScope { subjects, sessions })
    }

    /// Adds to what has happened in a session's tree.
    pub(crate) async fn mark(
        &self,
        caller: &str,
        session: &str,
        state: TreeState,
    ) -> Result<(), Fault> {
        let mut update = self.update(caller);
        update.mark(session, state)?;
        update.commit().await
    }

    /// Remembers a call that may run now, under the key of its request.
    pub(crate) async fn remember_allowed(
        &self,
        caller: &str,
        key: &str,
        call: &ToolCall,
        clearance: Clearance,
    ) -> Result<(), Fault> {
        let mut update = self.update(caller);
        let written = call.may_write.then(|| {
            MemoryItem::Text(
                SessionText::written(&call.arguments, TEXT_BYTES_MAX),
                TextSource::default(),
            )
        });
        let items = written.into_iter().chain(MemoryItem::for_call(key, call));
        self.remember(&mut update, &call.session, &call.scope, items)?;

        let state = TreeState {
            read_free_text: call.is_untrusted,
            ..TreeState::default()
        };
        update.mark(&call.session, state)?;
        update.commit().await?;

        let judged_targets: &[String] = match clearance {
            Clearance::Verdict => &call.new_targets,
            Clearance::Unvouched => &[],
        };
        let learned = judged_targets
            .iter()
            .map(|key| WriteOp::PutIdempotencyRecord {
                key: key.clone(),
                record: Vec::new(),
                at_s: now_s() + BASELINE_KEPT_S,
            });
        let spawned = call
            .spawn_keys
            .iter()
            .map(|key| WriteOp::PutIdempotencyRecord {
                key: key.clone(),
                record: call.session.clone().into(),
                at_s: now_s(),
            });
        let writes: Vec<_> = learned.chain(spawned).collect();

        // A lost link to a sub-agent could make a verdict milder, and a lost target only stricter.
        if !call.spawn_keys.is_empty() {
            return self.storage.store.write(writes).await;
        }
        if !writes.is_empty() {
            self.storage.store.write_best_effort(writes).await;
        }
        Ok(())
    }

    /// Remembers the targets from nowhere that a person has confirmed, so that their session does not ask again.
    pub(crate) async fn remember_confirmed(
        &self,
        tree: &str,
        call: &ToolCall,
    ) -> Result<(), Fault> {
        let writes = call
            .new_targets
            .iter()
            .map(|target| WriteOp::PutIdempotencyRecord {
                key: confirmed_key(tree, target),
                record: Vec::new(),
                at_s: now_s(),
            });
        self.storage.store.write(writes.collect()).await
    }

    /// `target` is a baseline key.
    pub(crate) fn is_confirmed(&self, tree: &str, target: &str) -> Result<bool, Fault> {
        Ok(self
            .storage
            .store
            .idempotency_record(&confirmed_key(tree, target))?
            .is_some())
    }

    /// Returns the keys under which to recognize the prompts of a spawning call when a new session
    /// begins with one.
    pub(crate) fn spawn_keys(
        &self,
        caller: &str,
        intent: &v1::Event,
        arguments: &Value,
    ) -> Result<Vec<String>, Fault> {
        if !is_spawn(intent) {
            return Ok(Vec::new());
        }

        let texts = arguments
            .as_object()
            .into_iter()
            .flat_map(|members| members.values().filter_map(Value::as_str));
        texts
            .filter(|text| text.len() >= SPAWN_PROMPT_BYTES_MIN)
            .take(8)
            .map(|text| self.spawn_key(caller, intent, text))
            .collect()
    }

    fn spawn_key(&self, caller: &str, event: &v1::Event, prompt: &str) -> Result<String, Fault> {
        let content = &self.storage.content;
        let tenant_id = self.registration.tenant_id();

        let subject = event
            .attribution
            .as_ref()
            .and_then(|attribution| attribution.initiator.as_ref())
            .map_or("", |initiator| &initiator.subject);
        let subject = content.privacy.pseudonym(tenant_id, subject)?;

        let digest = content
            .policy
            .keyed_digest(tenant_id, &["spawn", caller, &subject, prompt.trim()])?;
        Ok(format!("spawned:{}", hex::encode(digest)))
    }

    /// Links the sessions that a reported event shows to be parent and child.
    pub(crate) fn link_sessions(
        &self,
        update: &mut ContextUpdate<'_>,
        caller: &Caller,
        report: &EventReport,
        event: &v1::Event,
    ) -> Result<(), Fault> {
        match (&event.body, report.prompt_text()) {
            (Some(Body::SubAgentSpawned(spawned)), _) => {
                update.link(&spawned.child_session_id, &report.session)
            }
            (Some(Body::HandedOff(handed)), _) if update.is_new(&handed.to_session_id)? => {
                update.link(&handed.to_session_id, &report.session)
            }
            (Some(Body::IntentDeclared(_)), Some(prompt)) => {
                // A prompt that a spawning call has passed on makes this session the child of that
                // call's session. An empty parent links nothing.
                let key = self.spawn_key(caller.name(), event, prompt)?;
                let spawner = self
                    .storage
                    .store
                    .idempotency_record(&key)?
                    .unwrap_or_default();
                update.link(&report.session, &String::from_utf8_lossy(&spawner))
            }
            _ => Ok(()),
        }
    }

    /// Remembers the prompt, the arguments or the result of a reported event. No map has read such
    /// a result, so it vouches for nothing.
    pub(crate) fn remember_report(
        &self,
        update: &mut ContextUpdate<'_>,
        report: &EventReport,
        event: &v1::Event,
    ) -> Result<(), Fault> {
        let texts = match (
            &event.body,
            report.prompt_text(),
            &report.arguments,
            &report.result,
        ) {
            (Some(Body::IntentDeclared(intent)), Some(prompt), ..)
                if update.tree(&report.session)?.sessions.len() == 1 =>
            {
                prompt_author::session_texts(prompt, intent)
            }
            // An agent wrote a sub-agent's prompt.
            (Some(Body::IntentDeclared(_)), Some(prompt), ..) => {
                vec![SessionText::Written(vec![prompt.to_owned()])]
            }
            (.., Some(arguments), _) => vec![SessionText::written(arguments, TEXT_BYTES_MAX)],
            (.., Some(result)) => {
                let result = ToolResult::read(result.clone());
                if result.has_dropped_block {
                    let unread = TreeState {
                        has_lost_text: true,
                        ..TreeState::FREE_TEXT
                    };
                    update.mark(&report.session, unread)?;
                }

                let result = SessionText::result(
                    &result,
                    &Value::Null,
                    ResultTrust::Nothing,
                    TEXT_BYTES_MAX,
                );
                vec![SessionText::Result(result)]
            }
            _ => return Ok(()),
        };

        let source = TextSource {
            event_id: event.event_id.clone(),
            owners: proofline_client::owner_tags(event),
            ..TextSource::default()
        };
        let items = texts
            .into_iter()
            .map(|text| MemoryItem::Text(text, source.clone()));
        self.remember(update, &report.session, &self.erasure_scope(event)?, items)
    }

    /// Returns what a caller's server last said of a tool.
    pub(crate) fn hints(
        &self,
        caller: &str,
        server: &str,
        tool: &str,
    ) -> Result<Option<ToolHints>, Fault> {
        let damaged = |error| {
            Fault::new(
                FaultCause::DiskError,
                format!("the stored definition of tool {tool:?} is damaged: {error}"),
            )
        };

        let record = self
            .storage
            .store
            .idempotency_record(&hints_key(caller, server, tool))?;
        record
            .map(|record| serde_json::from_slice(&record).map_err(damaged))
            .transpose()
    }
}

/// Returns whether a reported event brings its agent no text from outside.
pub(crate) fn is_local(report: &EventReport, event: &v1::Event) -> bool {
    match (&event.body, report.prompt_text()) {
        (Some(Body::IntentDeclared(intent)), Some(prompt)) => {
            prompt_author::session_texts(prompt, intent)
                .iter()
                .all(|text| matches!(text, SessionText::Prompt(_)))
        }
        (Some(Body::ActionIntent(_) | Body::ActionOutcome(_)), _) => false,
        _ => true,
    }
}

pub(crate) fn is_spawn(event: &v1::Event) -> bool {
    matches!(&event.body, Some(Body::ActionIntent(intent)) if intent.verb() == v1::ActionVerb::Spawn)
}

/// Returns the write that keeps what a `tool_defined` event's definition says.
pub(crate) fn hints_write(
    caller: &str,
    report: &EventReport,
    event: &v1::Event,
) -> Option<WriteOp> {
    let Some(Body::ToolDefined(tool)) = &event.body else {
        return None;
    };

    let record =
        serde_json::to_vec(&ToolHints::from_definition(report.definition.as_ref()?)).ok()?;
    Some(WriteOp::PutIdempotencyRecord {
        key: hints_key(caller, &tool.server_id, &tool.name),
        record,
        at_s: NEVER_EXPIRES_S,
    })
}

fn confirmed_key(tree: &str, target: &str) -> String {
    format!("confirmed:{tree}\n{target}")
}

fn hints_key(caller: &str, server: &str, tool: &str) -> String {
    format!("hints:{caller}\n{}", ToolHints::key(server, tool))
}
