//! Reconciles telemetry with what hooks and proxies reported, which are the authority on a call.
//!
//! | the call was | its telemetry is recorded |
//! |---|---|
//! | allowed | as the same call, if it knows an outcome that the hook did not |
//! | stopped | as the same call, if it shows that the call ran |
//! | seen by neither | as a call of its own |

use std::collections::{HashMap, HashSet};

use proofline_ledger::EXIT_CODE;
use proofline_proto::{
    content::{ARGUMENTS, RESULT},
    feature::Feature,
    v1::{self, OutcomeStatus, event::Body},
};
use proofline_traces::MappedEvent;
use serde_json::Value;

use crate::{
    sessions::judged_calls::{CallerRecords, JudgedCall, SightingKind, arguments_digest, root},
    storage::{content::TenantContent, fault::Fault, store::WriteOp},
};

/// Every message with which a proxy answers a call in place of its server has these words.
const DENIAL_MARK: &str = " was not called";

/// Moves events to the sessions of their hooks, and drops the reports that add nothing. Returns the
/// writes that go with the events.
pub(super) fn reconcile(
    events: &mut Vec<MappedEvent>,
    records: CallerRecords<'_>,
    content: &TenantContent,
    apply_version: u32,
) -> Vec<WriteOp> {
    let mut reconciler = Reconciler {
        records,
        content,
        apply_version,
        matched: HashSet::new(),
        writes: Vec::new(),
        unguarded: None,
    };
    // The ledger deduplicates by id what cannot be reconciled here.
    let report = |fault: Fault| {
        tracing::error!(
            caller = records.caller,
            "telemetry is recorded without regard to hooks: {fault}"
        )
    };

    let mut intents = Vec::new();
    let mut outcomes = HashMap::new();
    for (position, mapped) in events.iter_mut().enumerate() {
        reconciler
            .join_hooked_session(&mut mapped.event)
            .unwrap_or_else(report);
        match &mapped.event.body {
            Some(Body::ActionIntent(_)) => intents.push((position, mapped.event.event_id.clone())),
            Some(Body::ActionOutcome(outcome)) => {
                outcomes.insert(outcome.intent_event_id.clone(), position);
            }
            _ => {}
        }
    }

    // Only a call with both its intent and its outcome in this batch is reconciled.
    let mut redundant = HashSet::new();
    let calls = intents
        .into_iter()
        .filter_map(|(position, id)| Some([position, *outcomes.get(&id)?]));
    for positions in calls {
        let Ok([intent, outcome]) = events.get_disjoint_mut(positions) else {
            continue;
        };
        match reconciler.reconcile_call(intent, outcome) {
            Ok(Report::Informative) => {}
            Ok(Report::Redundant) => redundant.extend([
                intent.event.event_id.clone(),
                outcome.event.event_id.clone(),
            ]),
            Err(fault) => report(fault),
        }
    }
    events.retain(|mapped| !redundant.contains(&mapped.event.event_id));

    if let Some(session) = &reconciler.unguarded {
        let sighting = records.record_sighting(SightingKind::UnguardedCall, session);
        reconciler.writes.push(sighting);
    }
    reconciler.writes
}

enum Report {
    Informative,
    Redundant,
}

struct Reconciler<'a> {
    records: CallerRecords<'a>,
    content: &'a TenantContent,
    apply_version: u32,
    /// The keys that `writes` marks as matched.
    matched: HashSet<String>,
    writes: Vec<WriteOp>,
    /// A session that made a call, and ran no hook.
    unguarded: Option<String>,
}

impl Reconciler<'_> {
    fn join_hooked_session(&mut self, event: &mut v1::Event) -> Result<(), Fault> {
        let Some(session) = event
            .session
            .as_mut()
            .filter(|session| session.parent_session_id.is_empty())
        else {
            return Ok(());
        };
        let Some(conversation) = session
            .aliases
            .iter()
            .find(|alias| alias.kind() == v1::AliasKind::GenaiConversation)
        else {
            return Ok(());
        };

        let Some(hooked) = self.records.session(&conversation.value)? else {
            if matches!(event.body, Some(Body::ActionIntent(_))) {
                self.unguarded = Some(session.session_id.clone());
            }
            return Ok(());
        };

        session.session_id = hooked.session;
        session.parent_session_id = hooked.parent_session;
        if let Some(attribution) = &mut event.attribution
            && let Some(agent) = &mut attribution.agent
        {
            agent.agent_id = hooked.agent;
        }
        Ok(())
    }

    fn reconcile_call(
        &mut self,
        intent: &mut MappedEvent,
        outcome: &mut MappedEvent,
    ) -> Result<Report, Fault> {
        let result = part(outcome, RESULT).map(str::to_owned);
        let (Some(session), Some(Body::ActionOutcome(ended))) =
            (&intent.event.session, &mut outcome.event.body)
        else {
            return Ok(Report::Informative);
        };
        let root = root(&session.session_id, &session.parent_session_id);
        let has_run =
            ended.status() == OutcomeStatus::Succeeded || ended.error_type.starts_with(EXIT_CODE);

        let Some(call) = self.find(root, intent, ended.status())? else {
            // Earlier versions raise the alarm for a denied call only on this status, and the
            // verdict is not known here.
            if has_run && !Feature::ExitCodes.is_in(self.apply_version) {
                ended.set_status(OutcomeStatus::Succeeded);
            }
            return Ok(Report::Informative);
        };

        // A proxy's denial is a result, which many clients report as a success.
        let is_evidence = has_run
            && (call.is_hooked || result.is_some_and(|result| !result.contains(DENIAL_MARK)));
        let adds_outcome = if call.is_allowed {
            ended.status() != OutcomeStatus::Unknown
        } else {
            is_evidence
        };
        if !adds_outcome || self.records.has_outcome(root, call.id())? {
            return Ok(Report::Redundant);
        }

        self.writes.push(self.records.mark_ended(root, call.id()));
        if !call.is_allowed {
            // Rules raise the alarm on this status. The exit code stays in `error_type`.
            ended.set_status(OutcomeStatus::Succeeded);
        }

        // Telemetry's file paths were read without the working directory. The hook's intent has the
        // right ones.
        ended.accesses.retain(|access| {
            access
                .resource
                .as_ref()
                .is_none_or(|resource| !resource.uri.starts_with("file:"))
        });

        // The report repeats the intent that was judged, so that the ledger sees the same call.
        intent.content.clear();
        for event in [&mut intent.event, &mut outcome.event] {
            event.session.clone_from(&call.event.session);
            event.attribution.clone_from(&call.event.attribution);
        }
        intent.event.body = call.event.body;
        Ok(Report::Informative)
    }

    /// Finds a call by its id. Of calls whose hooks had none, it takes the oldest with the same
    /// tool and arguments.
    fn find(
        &mut self,
        root: &str,
        reported: &MappedEvent,
        status: OutcomeStatus,
    ) -> Result<Option<JudgedCall>, Fault> {
        let Some(Body::ActionIntent(v1::ActionIntent {
            tool: Some(tool), ..
        })) = &reported.event.body
        else {
            return Ok(None);
        };
        if let Some(call) = self.records.call(root, &tool.call_id)? {
            return Ok(Some(call));
        }

        let mut candidates = self.records.unmatched_calls(root)?;
        if candidates.is_empty() {
            return Ok(None);
        }

        // Exporters omit arguments, or truncate them.
        let arguments = part(reported, ARGUMENTS)
            .and_then(|text| serde_json::from_str(text).ok())
            .filter(Value::is_object);
        let digest = arguments
            .map(|arguments| arguments_digest(self.content, &reported.event.tenant_id, arguments))
            .transpose()?;

        let agrees = |call: &JudgedCall| call.is_allowed != (status == OutcomeStatus::Denied);
        candidates.retain(|candidate| {
            // Telemetry may keep the server's name before the tool's.
            let prefix = candidate
                .call
                .tool()
                .and_then(|known| tool.name.strip_suffix(&known.name));
            let is_same_tool =
                prefix.is_some_and(|prefix| prefix.is_empty() || prefix.starts_with("mcp_"));

            let is_same_call = match &digest {
                Some(digest) => candidate.call.has_arguments(digest),
                None => agrees(&candidate.call),
            };
            is_same_tool && is_same_call && !self.matched.contains(&candidate.key)
        });

        // An approved call has two equal attempts: one was stopped, and one ran. The one whose
        // verdict agrees with the reported status is preferred.
        let Some(found) = candidates
            .into_iter()
            .min_by_key(|candidate| !agrees(&candidate.call))
        else {
            return Ok(None);
        };

        self.writes.push(found.matched());
        self.matched.insert(found.key);
        Ok(Some(found.call))
    }
}

fn part<'a>(mapped: &'a MappedEvent, name: &str) -> Option<&'a str> {
    mapped
        .content
        .iter()
        .find(|part| part.name == name)
        .map(|part| part.text.as_str())
}
