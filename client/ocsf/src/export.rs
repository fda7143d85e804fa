//! Entries as OCSF events. Every entry makes one, and each of its findings one more.

use proofline_forms as form;
use proofline_proto::{
    logs,
    v1::{self, ActionVerb, OutcomeStatus, Verdict, command::Action, entry_core::Body, event},
};
use proofline_verifier::{LogEntry, LogHash};
use proofline_verifier::{internal::is_unasked, model::targets::is_report};
use proofline_views::{describe, entry::DecodedEntry};
use prost::Message as _;
use serde_json::{Value, json};

use super::schema::{API_ACTIVITY, MILLISECOND_NS, PRODUCT, prune};

const VERSION: &str = "1.8.0";

/// Number, name and profiles.
type Class = (u64, &'static str, &'static [&'static str]);

const API: Class = (
    API_ACTIVITY,
    "API Activity",
    &["ai_operation", "security_control"],
);
const BASE: Class = (0, "Base Event", &[]);
const FINDING: Class = (2004, "Detection Finding", &["host", "security_control"]);
const REMEDIATION: Class = (7001, "Remediation Activity", &[]);
const OTHER: u64 = 99;
const SUCCESS: u64 = 1;
const FAILURE: u64 = 2;

/// A verified entry.
pub struct OcsfEntry<'a> {
    pub entry: &'a LogEntry,
    pub leaf: LogHash,
    /// Of the entry's log.
    pub origin: &'a str,
}

/// A verified entry of a kind that this release does not know.
pub struct UnknownEntry<'a> {
    pub core: &'a v1::EntryCore,
    pub leaf: LogHash,
    pub origin: &'a str,
}

impl UnknownEntry<'_> {
    /// See [`OcsfEntry::stamp`].
    pub fn stamp(&self) -> Value {
        let committed = self.core.committed_unix_ns;
        stamp(
            self.origin,
            self.core.index,
            0,
            self.leaf,
            committed,
            committed,
        )
    }

    /// Returns its one event.
    pub fn event(&self) -> Value {
        let message = json!({ "message": "An entry that a later release wrote" });
        let mut event = with([class(BASE, (0, "Unknown")), message, self.stamp()]);
        prune(&mut event);
        event
    }
}

fn stamp(
    origin: &str,
    index: u64,
    line: usize,
    leaf: LogHash,
    happened_unix_ns: u64,
    committed_unix_ns: u64,
) -> Value {
    let sequence = logs::within(index);
    json!({
        "time": happened_unix_ns / MILLISECOND_NS,
        "metadata": {
            "uid": format!("{origin}#{sequence}.{line}"),
            "log_name": origin,
            "sequence": sequence,
            "logged_time": committed_unix_ns / MILLISECOND_NS,
        },
        "unmapped": { "entry_index": index.to_string(), "leaf": leaf.to_string() },
    })
}

impl OcsfEntry<'_> {
    /// Returns what names and dates one of the entry's lines. The JSON form of `log tail --out` has
    /// the same members.
    pub fn stamp(&self, line: usize) -> Value {
        let LogEntry {
            index,
            committed_unix_ns,
            event,
            ..
        } = self.entry;
        let happened = event
            .as_ref()
            .map(|event| event.observed_unix_ns)
            .filter(|unix_ns| *unix_ns > 0)
            .unwrap_or(*committed_unix_ns);
        stamp(
            self.origin,
            index.0,
            line,
            self.leaf,
            happened,
            *committed_unix_ns,
        )
    }

    /// Returns the events. Their number and order must stay as they are: `log tail --out` resumes
    /// by counting them.
    pub fn events(&self) -> Vec<Value> {
        let described = DecodedEntry::from_entry(self.entry);
        let mut events = match (&self.entry.event, &self.entry.body) {
            (Some(event), _) => self.event_records(event, &described),
            (None, Body::Containment(change)) => vec![containment(change)],
            (None, body) => vec![ledger_record(body, &described)],
        };
        for (line, event) in events.iter_mut().enumerate() {
            add(event, self.stamp(line));
            prune(event);
        }
        events
    }

    fn event_records(&self, event: &v1::Event, described: &DecodedEntry) -> Vec<Value> {
        let decision = self.entry.decision.clone().unwrap_or_default();
        let collector = match &self.entry.body {
            Body::Event(recorded) => collector(recorded.at.as_ref()),
            _ => "",
        };
        let common = common(event, &decision);
        let source = json!({ "name": agent(event).agent_id, "svc_name": collector });

        let activity = with([
            class(API, activity(event, described)),
            common.clone(),
            status(event, decision.verdict()),
            json!({
                "message": message(described),
                "api": { "operation": described.kind(), "service": { "name": described.what() } },
                "src_endpoint": source,
            }),
        ]);

        let finding_event = |finding: &v1::Finding| {
            let own = json!({
                "severity_id": finding.severity() as i32,
                "status_id": 1,
                "is_alert": !matches!(finding.kind(), v1::FindingKind::ObserveOnly | v1::FindingKind::Approved),
                "finding_info": {
                    "uid": format!("{}:{}", self.entry.index, finding.rule_id),
                    "title": finding.rule_id,
                    "types": [finding.kind().label()],
                    "analytic": { "uid": finding.rule_id, "type_id": 1, "type": "Rule" },
                    "created_time": self.entry.committed_unix_ns / MILLISECOND_NS,
                },
                "evidences": [{
                    "actor": common.get("actor"),
                    "src_endpoint": source,
                    "data": { "entry_index": self.entry.index.to_string(), "leaf": self.leaf.to_string() },
                }],
            });
            with([class(FINDING, (1, "Create")), common.clone(), own])
        };

        std::iter::once(activity)
            .chain(decision.findings.iter().map(finding_event))
            .collect()
    }
}

/// Merges objects at every depth. A later value replaces an earlier one.
fn with<const N: usize>(parts: [Value; N]) -> Value {
    let mut whole = json!({});
    parts.into_iter().for_each(|part| add(&mut whole, part));
    whole
}

fn add(whole: &mut Value, part: Value) {
    match (whole, part) {
        (Value::Object(whole), Value::Object(part)) => part
            .into_iter()
            .for_each(|(name, value)| add(whole.entry(name).or_insert(Value::Null), value)),
        (whole, part) => *whole = part,
    }
}

fn class((uid, name, profiles): Class, (activity_id, activity_name): (u64, &str)) -> Value {
    json!({
        "class_uid": uid, "class_name": name, "category_uid": uid / 1000,
        "activity_id": activity_id, "activity_name": activity_name, "type_uid": uid * 100 + activity_id,
        "severity_id": 1,
        "metadata": { "version": VERSION, "profiles": profiles, "product": { "name": PRODUCT, "vendor_name": PRODUCT } },
    })
}

fn message(entry: &DecodedEntry) -> String {
    format!("{}: {}", entry.kind(), entry.what())
        .trim_end_matches([':', ' '])
        .to_owned()
}

fn collector(at: Option<&v1::BatchPosition>) -> &str {
    at.map_or("", |position| &position.collector_id)
}

fn agent(event: &v1::Event) -> v1::Agent {
    event.agent().cloned().unwrap_or_default()
}

fn action(decided: Verdict) -> Value {
    let (id, name) = match decided {
        Verdict::Unspecified => (0, "Unknown"),
        Verdict::Allow => (1, "Allowed"),
        Verdict::Deny => (2, "Denied"),
        Verdict::RequireApproval | Verdict::StepUp => (OTHER, describe::verdict(decided)),
    };
    json!({ "action_id": id, "action": name })
}

/// OCSF's action is what a control did about an activity. The ledger does nothing about one that is reported
/// afterwards, but a target may have refused it.
fn disposition(event: &v1::Event, verdict: Verdict) -> Value {
    let is_refused = matches!(&event.body, Some(event::Body::DataAccess(it)) if it.status() == OutcomeStatus::Denied);
    match (is_report(event), is_unasked(event)) {
        (true, _) if is_refused => action(Verdict::Deny),
        (true, _) | (_, true) if verdict != Verdict::Unspecified => {
            json!({ "action_id": 3, "action": "Observed" })
        }
        _ => action(verdict),
    }
}

/// The attributes that an event shares with its findings.
fn common(event: &v1::Event, decision: &v1::Decision) -> Value {
    let attribution = event.attribution.clone().unwrap_or_default();
    let session = event.session.clone().unwrap_or_default();
    let agent = agent(event);
    let initiator = attribution.initiator.unwrap_or_default();
    let credential_id = attribution
        .credential
        .map(|credential| credential.credential_id);

    let mut actor = json!({
        "app_uid": agent.agent_id,
        "app_name": agent.name,
        "user": { "uid": initiator.subject, "domain": initiator.issuer },
        "session": { "uid": session.session_id, "credential_uid": credential_id },
    });
    // The class requires an actor.
    if !prune(&mut actor) {
        actor = json!({ "user": { "name": "unknown", "type_id": 0 } });
    }

    let resources: Vec<_> = resources(event)
        .iter()
        .map(|resource| json!({ "uid": resource.uri, "name": resource.system }))
        .collect();
    let own = json!({
        "actor": actor,
        "resources": resources,
        "metadata": { "original_event_uid": hex::encode(&event.event_id), "tenant_uid": event.tenant_id },
        "unmapped": {
            "ai_agent": { "uid": agent.agent_id, "name": agent.name, "version": agent.version, "instance_uid": agent.instance_id },
            "parent_session_id": session.parent_session_id,
            "vantage": event.vantage().label(),
            "same_call_as": (decision.same_call_as != 0).then(|| decision.same_call_as.to_string()),
        },
    });
    with([own, disposition(event, decision.verdict())])
}

/// How it ended, as the event itself says. An intent has not ended, unless it was denied.
fn status(event: &v1::Event, verdict: Verdict) -> Value {
    let (status, detail) = match &event.body {
        Some(event::Body::ActionOutcome(outcome)) => {
            (outcome.status(), outcome.error_type.as_str())
        }
        Some(event::Body::RunEnded(run)) => (run.status(), run.error_type.as_str()),
        Some(event::Body::ModelCall(call)) => (call.status(), call.error_type.as_str()),
        Some(event::Body::DataAccess(access)) => (access.status(), ""),
        Some(event::Body::ActionIntent(_)) if verdict == Verdict::Deny && !is_unasked(event) => {
            (OutcomeStatus::Denied, "")
        }
        _ => (OutcomeStatus::Unspecified, ""),
    };

    let id = match status {
        OutcomeStatus::Unspecified | OutcomeStatus::Unknown => return json!({ "status_id": 0 }),
        OutcomeStatus::Succeeded => SUCCESS,
        OutcomeStatus::Failed
        | OutcomeStatus::Denied
        | OutcomeStatus::Cancelled
        | OutcomeStatus::TimedOut => FAILURE,
    };
    json!({ "status_id": id, "status_code": status.label(), "status_detail": detail })
}

fn resources(event: &v1::Event) -> Vec<&v1::Resource> {
    match &event.body {
        Some(event::Body::ActionIntent(intent)) => intent.resources.iter().collect(),
        Some(event::Body::ActionOutcome(outcome)) => outcome
            .accesses
            .iter()
            .filter_map(|access| access.resource.as_ref())
            .collect(),
        Some(event::Body::DataAccess(access)) => access.resource.iter().collect(),
        Some(event::Body::CredentialUsed(used)) => used.target.iter().collect(),
        _ => Vec::new(),
    }
}

fn activity(event: &v1::Event, described: &DecodedEntry) -> (u64, &'static str) {
    let verb = match &event.body {
        Some(event::Body::ActionIntent(intent)) => intent.verb(),
        Some(event::Body::DataAccess(access)) => access.verb(),
        _ => ActionVerb::Unspecified,
    };
    match verb {
        ActionVerb::Spawn => (1, "Create"),
        ActionVerb::ResourceRead => (2, "Read"),
        ActionVerb::ResourceWrite | ActionVerb::ConfigChange => (3, "Update"),
        ActionVerb::ResourceDelete => (4, "Delete"),
        _ => (OTHER, described.kind()),
    }
}

fn containment(change: &v1::Containment) -> Value {
    let is_release = change.change() == v1::ContainmentChange::Released;
    let target = |target: &v1::Target| json!({ "kind": target.kind().label(), "uid": target.id });
    let own = json!({
        "severity_id": if is_release { 1 } else { 4 },
        "status_id": SUCCESS,
        "command_uid": change.containment_id.to_string(),
        "message": describe::containment(change),
        "metadata": { "tenant_uid": change.targets.first().map(|target| &target.tenant_id) },
        "unmapped": {
            "containment_action": describe::containment_action(change.action()),
            "targets": change.targets.iter().map(target).collect::<Vec<_>>(),
            "cause_index": change.cause_index.to_string(),
            "incident_id": change.incident_id,
        },
    });

    let activity = if is_release {
        (3, "Restore")
    } else {
        (1, "Isolate")
    };
    with([class(REMEDIATION, activity), own])
}

/// Everything else is an activity at the ledger's own API.
fn ledger_record(body: &Body, described: &DecodedEntry) -> Value {
    let failed = |severity: v1::Severity, code: &str| json!({ "severity_id": severity as i32, "status_id": FAILURE, "status_code": code });
    let from = |collector: &str| json!({ "src_endpoint": { "svc_name": collector } });

    let own = match body {
        Body::Command(signed) => command(signed),
        Body::ErasureDeferred(deferred) => with([
            command(&deferred.command.clone().unwrap_or_default()),
            failed(v1::Severity::Low, "ERASURE_DEFERRED"),
        ]),
        Body::Rejection(rejection) => with([
            if rejection.is_gap() {
                failed(v1::Severity::Low, rejection.reason().label())
            } else {
                json!({ "status_code": rejection.reason().label() })
            },
            from(collector(rejection.at.as_ref())),
            json!({ "status_detail": rejection.field, "actor": { "session": { "uid": rejection.session_id } }, "metadata": { "tenant_uid": rejection.tenant_id } }),
        ]),
        Body::Equivocation(equivocation) => with([
            failed(v1::Severity::High, "EQUIVOCATION"),
            from(
                equivocation
                    .second
                    .as_ref()
                    .map_or(PRODUCT, |second| &second.collector_id),
            ),
        ]),
        Body::OutletDelivery(delivery) if delivery.result() != v1::DeliveryResult::Delivered => {
            failed(
                v1::Severity::Medium,
                &describe::delivery_result(delivery.result()),
            )
        }
        Body::AccessRecorded(access) => {
            json!({ "actor": { "user": { "uid": access.reader } }, "unmapped": { "purpose": access.purpose } })
        }
        Body::Genesis(genesis)
            if genesis
                .predecessor
                .as_ref()
                .is_some_and(|before| before.loss().is_some()) =>
        {
            json!({ "severity_id": v1::Severity::High as i32, "status_detail": "the log before this one lost its majority, and may have lost entries" })
        }
        _ => json!({}),
    };

    // `own` is merged last, so that it overrides these defaults.
    let common = json!({
        "status_id": SUCCESS,
        "message": message(described),
        "api": { "operation": described.kind(), "service": { "name": PRODUCT } },
        "actor": { "app_name": PRODUCT },
    });
    with([
        class(API, (OTHER, described.kind())),
        action(Verdict::Unspecified),
        from(PRODUCT),
        common,
        own,
    ])
}

fn command(signed: &v1::SignedCommand) -> Value {
    let Ok(command) = v1::Command::decode(signed.command.as_slice()) else {
        return json!({ "unmapped": { "command": "unreadable" } });
    };
    let Some(command_action) = &command.action else {
        return json!({});
    };

    let name = form::to_json("Command", &command)
        .ok()
        .and_then(|json| json.as_object()?.keys().next().cloned());
    let signers: Vec<_> = signed
        .signatures
        .iter()
        .map(|signature| &signature.operator_id)
        .collect();

    let own = match command_action {
        Action::ResolveApproval(resolution) if resolution.partial => json!({
            "message": "one of several approvals that the call needs",
            "unmapped": { "intent_index": resolution.intent_index.to_string() },
        }),
        Action::ResolveApproval(resolution) => with([
            action(resolution.verdict()),
            json!({ "unmapped": { "intent_index": resolution.intent_index.to_string() } }),
            if resolution.confirmation {
                json!({ "message": "confirmed by the call's own person, and by no second one" })
            } else {
                json!({})
            },
        ]),
        Action::WithdrawApproval(withdrawal) => {
            json!({ "unmapped": { "intent_index": withdrawal.intent_index.to_string() } })
        }
        _ => json!({}),
    };

    let common = json!({
        "api": { "operation": name.as_deref().unwrap_or("command").replace('_', " ") },
        "actor": { "user": { "uid": signers.first() } },
        "metadata": { "tenant_uid": command_action.tenant_id().or(command_action.target().map(|target| target.tenant_id.as_str())) },
        "unmapped": { "signers": signers, "session_id": command_action.session_id() },
    });
    with([common, own])
}
