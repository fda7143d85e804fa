//! Formats entries: one line for people, the whole content for scripts.

mod entry_table;

use jiff::Timestamp;
use proofline_proto::{
    logs,
    v1::{self, command::Action, entry_core::Body, event},
};
use proofline_verifier::{EntryIndex, escape};
use prost::Message as _;
use serde_json::{Value, json};

pub(crate) use self::entry_table::{EntryRow, entry_table};
use crate::form::{self, FormError};

/// Schema of one entry.
pub(crate) const ENTRY_SCHEMA: &str = "proofline.entry/v1";

/// An entry that was decoded.
#[derive(Clone, Debug)]
pub(crate) struct DecodedEntry {
    pub(crate) index: EntryIndex,
    core: v1::EntryCore,
    event: Option<v1::Event>,
    session_root: Vec<u8>,
}

impl DecodedEntry {
    /// Decodes the exact bytes of an entry.
    pub(crate) fn new(bytes: &[u8]) -> Result<Self, prost::DecodeError> {
        let entry = v1::Entry::decode(bytes)?;
        let core = v1::EntryCore::decode(entry.core)?;
        let event = match &core.body {
            Some(Body::Event(recorded)) => Some(v1::Event::decode(recorded.event.clone())?),
            _ => None,
        };
        Ok(Self { index: EntryIndex(core.index), core, event, session_root: entry.session_root })
    }

    /// Wraps an entry that is already decoded. Its session position is omitted.
    pub(crate) fn of(entry: &proofline_verifier::LogEntry) -> Self {
        let core = v1::EntryCore {
            index: entry.index.0,
            committed_unix_ns: entry.committed_unix_ns,
            session: None,
            decision: entry.decision.clone(),
            body: Some(entry.body.clone()),
        };
        Self { index: entry.index, core, event: entry.event.clone(), session_root: Vec::new() }
    }

    pub(crate) fn session_id(&self) -> Option<&str> {
        self.core.session.as_ref().map(|session| session.session_id.as_str())
    }

    pub(crate) fn time(&self) -> String {
        time(self.core.committed_unix_ns)
    }

    /// Returns the kind of the entry.
    pub(crate) fn kind(&self) -> &'static str {
        match (&self.core.body, &self.event) {
            (_, Some(event)) => event.body.as_ref().map_or("empty event", event_kind),
            (Some(body), None) => body_kind(body),
            (None, None) => "empty",
        }
    }

    /// Session and position.
    pub(crate) fn session_position(&self) -> String {
        self.core.session.as_ref().map_or_else(String::new, |at| format!("{}#{}", at.session_id, at.position))
    }

    /// Verdict and findings of an event.
    pub(crate) fn decision(&self) -> String {
        let Some(decision) = &self.core.decision else { return String::new() };
        let mut text = verdict(decision.verdict()).to_owned();
        for finding in &decision.findings {
            text.push(' ');
            text.push_str(&finding.rule_id);
        }
        if decision.same_call_as != 0 {
            text.push_str(&format!(" (the call of entry {})", decision.same_call_as));
        }
        text
    }

    /// Returns the agent and its initiator.
    pub(crate) fn actor(&self) -> String {
        let Some(by) = self.event.as_ref().and_then(|event| event.attribution.as_ref()) else { return String::new() };
        let agent = by.agent.as_ref().map_or("?", |agent| agent.agent_id.as_str());
        let initiator = by.initiator.as_ref().map_or("?", |initiator| initiator.subject.as_str());
        format!("{agent} for {initiator}")
    }

    /// Returns a short description.
    pub(crate) fn what(&self) -> String {
        match (&self.core.body, self.event.as_ref().and_then(|event| event.body.as_ref())) {
            (_, Some(body)) => event_detail(body),
            (Some(body), None) => body_detail(body),
            (None, None) => String::new(),
        }
    }

    /// The line that `tail` prints.
    pub(crate) fn line(&self) -> String {
        let parts = [self.time(), self.kind().to_owned(), self.session_position(), self.what(), self.actor(), self.decision()];
        let shown: Vec<_> = parts.iter().filter(|part| !part.is_empty()).map(|part| escape(part)).collect();
        format!("{:>8}  {}", self.index, shown.join("  "))
    }

    /// The row of a table.
    pub(crate) fn row(&self) -> [String; 6] {
        [self.index.to_string(), self.time(), self.kind().to_owned(), self.what(), self.actor(), self.decision()]
    }

    /// The whole content.
    pub(crate) fn json(&self) -> Result<Value, FormError> {
        Ok(json!({ "core": form::to_json("EntryCore", &self.core)?, "session_root": hex::encode(&self.session_root) }))
    }
}

/// RFC 3339 in UTC, with milliseconds.
pub(crate) fn time(unix_ns: u64) -> String {
    match Timestamp::from_nanosecond(i128::from(unix_ns)) {
        Ok(time) => format!("{time:.3}"),
        Err(_) => unix_ns.to_string(),
    }
}

/// Formats a duration: milliseconds up to ten seconds, then seconds.
pub(crate) fn delay(of_ns: u64) -> String {
    match of_ns / 1_000_000 {
        ms @ 0..10_000 => format!("{ms} ms"),
        ms => format!("{} s", ms / 1_000),
    }
}

pub(crate) fn verdict(verdict: v1::Verdict) -> &'static str {
    match verdict {
        v1::Verdict::Unspecified => "-",
        v1::Verdict::Allow => "ALLOW",
        v1::Verdict::Deny => "DENY",
        v1::Verdict::RequireApproval => "REQUIRE_APPROVAL",
        v1::Verdict::StepUp => "STEP_UP",
    }
}

fn body_kind(body: &Body) -> &'static str {
    match body {
        Body::Event(_) => "event",
        Body::Genesis(_) => "genesis",
        Body::Command(_) => "command",
        Body::Rejection(_) => "rejection",
        Body::Equivocation(_) => "equivocation",
        Body::LaneOpened(_) => "lane opened",
        Body::LaneClosed(_) => "lane closed",
        Body::Containment(_) => "containment",
        Body::OutletDelivery(_) => "outlet delivery",
        Body::StateCommitment(_) => "state commitment",
        Body::AccessRecorded(_) => "access recorded",
        Body::ErasureDeferred(_) => "erasure deferred",
        Body::LogEnded(_) => "log ended",
        Body::InheritedCollector(_) => "inherited collector",
    }
}

fn body_detail(body: &Body) -> String {
    match body {
        Body::Event(_) => String::new(),
        Body::Genesis(genesis) => genesis.origin.clone(),
        Body::LogEnded(it) => format!("{} goes on", it.successor_origin),
        Body::InheritedCollector(it) => it.collector_id.clone(),
        Body::Command(command) => command_detail(command),
        Body::Rejection(it) => {
            let reason = it.reason().as_str_name().trim_start_matches("REJECTION_REASON_");
            let session = if it.session_id.is_empty() { String::new() } else { format!(" for session {}", it.session_id) };
            format!("{reason} from {}{session}", lane(it.at.as_ref()))
        }
        Body::Equivocation(it) => it.second.as_ref().map_or_else(String::new, |it| format!("{} signed twice", it.collector_id)),
        Body::LaneOpened(it) => {
            it.request.as_ref().map_or_else(String::new, |of| format!("{}/{} epoch {}", of.collector_id, of.lane, it.epoch))
        }
        Body::LaneClosed(it) => lane(it.at.as_ref()),
        Body::Containment(it) => containment(it),
        Body::OutletDelivery(it) => delivery(it),
        Body::StateCommitment(it) => format!("of {} entries", logs::within(it.size)),
        Body::ErasureDeferred(it) => format!("hold {}: {}", it.hold_id, it.command.as_ref().map_or_else(String::new, command_detail)),
        Body::AccessRecorded(it) => format!("{} by {}", it.kind().as_str_name().trim_start_matches("ACCESS_KIND_"), it.reader),
    }
}

pub(crate) fn command_detail(signed: &v1::SignedCommand) -> String {
    let command = v1::Command::decode(signed.command.as_slice()).ok();
    command.and_then(|command| command.action).map_or_else(String::new, |action| action_detail(&action))
}

/// Describes a delivery in one line.
pub(crate) fn delivery(delivery: &v1::OutletDelivery) -> String {
    let status = if delivery.http_status == 0 { String::new() } else { format!(" status {}", delivery.http_status) };
    let error = if delivery.error.is_empty() { String::new() } else { format!(" {}", delivery.error) };
    let what = if delivery.containment_id == 0 {
        format!("entry {}", delivery.entry_index)
    } else {
        format!("containment {}", delivery.containment_id)
    };
    format!("{what} to {}: {}{status}{error}, attempt {}", delivery.outlet_id, delivery_result(delivery.result()), delivery.attempts)
}

pub(crate) fn delivery_result(result: v1::DeliveryResult) -> String {
    result.as_str_name().trim_start_matches("DELIVERY_RESULT_").to_owned()
}

/// Describes a containment change in one line.
pub(crate) fn containment(containment: &v1::Containment) -> String {
    let change = containment.change().as_str_name().trim_start_matches("CONTAINMENT_CHANGE_").to_ascii_lowercase();
    let targets: Vec<_> = containment.targets.iter().map(target).collect();
    format!(
        "containment {} {change}: {} {} ({})",
        containment.containment_id,
        containment_action(containment.action()),
        targets.join(", "),
        containment.reason
    )
}

pub(crate) fn containment_action(action: v1::ContainmentAction) -> String {
    action.as_str_name().trim_start_matches("CONTAINMENT_ACTION_").to_owned()
}

pub(crate) fn target(target: &v1::Target) -> String {
    let kind = target.kind().as_str_name().trim_start_matches("TARGET_KIND_").to_ascii_lowercase().replace('_', " ");
    if target.id.is_empty() { format!("{kind} {}", target.tenant_id) } else { format!("{kind} {}/{}", target.tenant_id, target.id) }
}

fn lane(at: Option<&v1::BatchPosition>) -> String {
    at.map_or_else(String::new, |at| format!("{}/{} epoch {}", at.collector_id, at.lane, at.epoch))
}

/// Describes an outlet and its destination in one line, for its two signers.
fn outlet(outlet: &v1::Outlet) -> String {
    let what = match &outlet.kind {
        Some(v1::outlet::Kind::SharedSignals(it)) => {
            format!("stream to {} for {} with key {} as {}", it.endpoint, it.audience, it.key_id, it.issuer)
        }
        Some(v1::outlet::Kind::Webhook(it)) => format!("webhook to {} with key {}", it.endpoint, it.key_id),
        None => "nothing".to_owned(),
    };
    let escalates = if outlet.escalate_to.is_empty() {
        String::new()
    } else {
        format!(", after {} s to {}", outlet.escalate_after_s, outlet.escalate_to)
    };
    let only = if outlet.escalations_only { ", escalations only" } else { "" };
    let approvals = if outlet.approvals { ", approvals too" } else { "" };
    let findings = match outlet.findings_from() {
        v1::Severity::Unspecified => String::new(),
        from => format!(", findings from {} too", from.as_str_name().trim_start_matches("SEVERITY_").to_ascii_lowercase()),
    };
    format!("register outlet {} of {}: {what}{escalates}{only}{approvals}{findings}", outlet.outlet_id, outlet.tenant_id)
}

pub(crate) fn incident_stage(stage: v1::IncidentStage) -> String {
    stage.as_str_name().trim_start_matches("INCIDENT_STAGE_").to_ascii_lowercase().replace('_', " ")
}

fn taking_in(containments: &[u64]) -> String {
    let ids: Vec<_> = containments.iter().map(ToString::to_string).collect();
    if ids.is_empty() { String::new() } else { format!(" (with containment {})", ids.join(", ")) }
}

/// Describes a command in one line. This text must not change: command files contain it, and a release with other wording rejects them.
pub(crate) fn action_detail(action: &Action) -> String {
    match action {
        Action::RegisterOperator(it) => format!("register operator {}", it.operator.as_ref().map_or("", |it| &it.operator_id)),
        Action::GrantRole(it) => format!("grant role to {}", it.grant.as_ref().map_or("", |it| &it.spiffe_id)),
        Action::RevokeRole(it) => format!("revoke role of {}", it.grant.as_ref().map_or("", |it| &it.spiffe_id)),
        Action::RegisterNode(it) => format!("register node {}", it.node.as_ref().map_or("", |it| &it.name)),
        Action::Contain(it) => {
            let target = it.target.as_ref().map_or_else(String::new, target);
            format!("{} {target}: {}", containment_action(it.action()), it.reason)
        }
        Action::Release(it) => format!("release containment {}: {}", it.containment_id, it.reason),
        Action::RegisterOutlet(it) => it.outlet.as_ref().map_or_else(String::new, outlet),
        Action::VerifyOutlet(it) if it.state.is_empty() => format!("verify outlet {}: {}", it.outlet_id, it.reason),
        Action::VerifyOutlet(it) => format!("verify outlet {} with state {:?}: {}", it.outlet_id, it.state, it.reason),
        Action::ActivateRules(it) => format!("activate rules ({} bytes): {}", it.rules.len(), it.reason),
        Action::ResolveApproval(it) => {
            format!("{} what entry {} asks in session {}: {}", verdict(it.verdict()), it.intent_index, it.session_id, it.reason)
        }
        Action::WithdrawApproval(it) => {
            format!("take back the approval of what entry {} asks in session {}: {}", it.intent_index, it.session_id, it.reason)
        }
        Action::PinTool(it) => {
            let how = if it.beside_others { "accept" } else { "pin" };
            let tool = if it.server_id.is_empty() { it.tool_name.clone() } else { format!("{}/{}", it.server_id, it.tool_name) };
            format!("{how} definition {} of tool {tool}: {}", hex::encode(&it.definition_sha256), it.reason)
        }
        Action::ChangeAgentState(it) => {
            let state = it.state().as_str_name().trim_start_matches("AGENT_STATE_").to_ascii_lowercase();
            format!("agent {} becomes {state}: {}", it.agent_id, it.reason)
        }
        Action::OpenIncident(it) => format!("open incident {}{}: {}", it.incident_id, taking_in(&it.containment_ids), it.title),
        Action::AdvanceIncident(it) => {
            format!("incident {}{} is {}", it.incident_id, taking_in(&it.containment_ids), incident_stage(it.stage()))
        }
        Action::PlaceHold(it) => format!("hold {} for {}", it.target.as_ref().map_or_else(String::new, target), it.matter),
        Action::EraseSubject(it) => format!("erase subject {} {}: {}", it.issuer, it.subject, it.ground),
        Action::RaiseApplyVersion(it) => format!("raise the apply version to {}: {}", it.to, it.reason),
        Action::EndLog(it) => {
            format!(
                "end the log{}, and go on in {}: {}",
                if it.loss.is_some() { " after a loss" } else { "" },
                it.successor_origin,
                it.reason
            )
        }
        Action::ConfirmRecovery(it) => format!("confirm the recovery, and allow actions again: {}", it.reason),
        Action::SetRetention(it) => format!("keep payloads of {} for {} days: {}", it.tenant_id, it.days, it.reason),
        Action::RegisterServer(it) => format!("register server {}{}", it.server_id, if it.approved { ", approved" } else { "" }),
        other => form::command_phrase(&v1::Command { action: Some(other.clone()) }).unwrap_or_default(),
    }
}

fn event_kind(body: &event::Body) -> &'static str {
    match body {
        event::Body::RunStarted(_) => "run started",
        event::Body::RunEnded(_) => "run ended",
        event::Body::IntentDeclared(_) => "intent declared",
        event::Body::ModelCall(_) => "model call",
        event::Body::ActionIntent(_) => "action intent",
        event::Body::ActionOutcome(_) => "action outcome",
        event::Body::DataAccess(_) => "data access",
        event::Body::McpConnected(_) => "MCP connected",
        event::Body::SubAgentSpawned(_) => "sub-agent spawned",
        event::Body::HandedOff(_) => "handed off",
        event::Body::CredentialIssued(_) => "credential issued",
        event::Body::CredentialUsed(_) => "credential used",
        event::Body::CredentialRevoked(_) => "credential revoked",
        event::Body::PolicyDecision(_) => "policy decision",
        event::Body::ApprovalRequested(_) => "approval requested",
        event::Body::ApprovalResolved(_) => "approval resolved",
        event::Body::StepUpCleared(_) => "step-up cleared",
        event::Body::MemoryAccess(_) => "memory access",
        event::Body::ToolDefined(_) => "tool defined",
        event::Body::AgentSeen(_) => "agent seen",
        event::Body::IdentityLinked(_) => "identity linked",
        event::Body::Heartbeat(_) => "heartbeat",
        event::Body::Annotation(_) => "annotation",
    }
}

fn event_detail(body: &event::Body) -> String {
    let resource = |of: &Option<v1::Resource>| of.as_ref().map_or_else(String::new, |it| it.uri.clone());
    let subject = |of: &Option<v1::Principal>| of.as_ref().map_or_else(String::new, |it| it.subject.clone());
    let credential = |of: &Option<v1::Credential>| of.as_ref().map_or_else(String::new, |it| it.credential_id.clone());
    match body {
        event::Body::RunStarted(it) => it.workflow.clone(),
        event::Body::RunEnded(it) => outcome(it.status(), &it.error_type),
        event::Body::IntentDeclared(it) => it.declared_purpose.clone(),
        event::Body::ModelCall(it) => format!("{} {}", it.request_model, outcome(it.status(), &it.error_type)),
        event::Body::ActionIntent(it) => it.tool.as_ref().map_or_else(String::new, |tool| tool.name.clone()),
        event::Body::ActionOutcome(it) => outcome(it.status(), &it.error_type),
        event::Body::DataAccess(it) => resource(&it.resource),
        event::Body::McpConnected(it) => it.name.clone(),
        event::Body::SubAgentSpawned(it) => it.child_agent_id.clone(),
        event::Body::HandedOff(it) => subject(&it.to),
        event::Body::CredentialIssued(it) => credential(&it.credential),
        event::Body::CredentialUsed(it) => credential(&it.credential),
        event::Body::CredentialRevoked(it) => it.credential_id.clone(),
        event::Body::PolicyDecision(it) => format!("{} {}", it.policy_id, verdict(it.verdict())),
        event::Body::ApprovalRequested(it) => subject(&it.requester),
        event::Body::ApprovalResolved(it) => format!("{} {}", subject(&it.approver), verdict(it.verdict())),
        event::Body::StepUpCleared(it) => it.acr.clone(),
        event::Body::MemoryAccess(it) => it.store_id.clone(),
        event::Body::ToolDefined(it) => it.name.clone(),
        event::Body::AgentSeen(it) => it.description.clone(),
        event::Body::IdentityLinked(it) => subject(&it.linked),
        event::Body::Heartbeat(it) => format!("{} events, {} dropped", it.events_since_last, it.dropped_since_last),
        event::Body::Annotation(it) => it.key.clone(),
    }
}

fn outcome(status: v1::OutcomeStatus, error: &str) -> String {
    let status = status.as_str_name().trim_start_matches("OUTCOME_STATUS_").to_ascii_lowercase();
    if error.is_empty() { status } else { format!("{status}: {error}") }
}
