//! Derives an entry's tenant, kinds and activity: docs/reference/formats.md, section 22.1.

use proofline_proto::built_in::{PAID_ABOVE_AUTHORIZATION, SELF_TEST, UNMATCHED_OUTCOME};
use proofline_proto::v1::{
    self, EntryKind, FindingKind, Verdict, command::Action, event::Body as EventBody,
};
use prost::Message as _;
use v1::entry_core::Body;

use crate::entry::LogEntry;

/// The tenant of entries that apply to all tenants.
pub(crate) const ALL_TENANTS: &str = "*";
/// The key of the annotations by which connectors report that they watch a session.
pub const WATCH_KEY: &str = "proofline.watch";
/// The built-in finding on an outcome which shows that a denied or held call ran.
pub const RAN_DESPITE_BLOCK: &str = "built-in/ran-despite-block";
/// The longest id, in bytes.
const ID_BYTES_MAX: usize = 256;

/// The tenant and the kinds of an entry. Under apply version 3 it carries a key for each kind.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EntryKinds {
    /// `*` for all tenants; `None` if the entry does not say.
    pub tenant: Option<String>,
    /// In the order of their numbers.
    pub kinds: Vec<EntryKind>,
}

impl EntryKinds {
    /// Reads them from an entry and its exact bytes.
    pub fn from_entry(entry: &LogEntry, exact: &[u8]) -> Self {
        let in_core = || Some(v1::EntryCore::from_entry(exact).ok()?.tenant_id);
        let tenant = named_tenant(entry)
            .filter(|tenant| !tenant.is_empty())
            .or_else(in_core)
            .filter(|tenant| !tenant.is_empty());
        Self {
            tenant,
            kinds: kinds_of(entry),
        }
    }
}

/// Returns the action of a command, or of a deferred erasure.
pub fn action_of(entry: &LogEntry) -> Option<Action> {
    signed_command(entry)?.decode_action().ok()
}

/// Returns the command of an entry, or of a deferred erasure, with its signatures.
pub fn signed_command(entry: &LogEntry) -> Option<&v1::SignedCommand> {
    match &entry.body {
        Body::Command(signed) => Some(signed),
        Body::ErasureDeferred(deferred) => deferred.command.as_ref(),
        _ => None,
    }
}

fn named_tenant(entry: &LogEntry) -> Option<String> {
    match &entry.body {
        Body::Event(_) => entry.event.as_ref().map(|event| event.tenant_id.clone()),
        Body::Containment(change) => change
            .targets
            .first()
            .map(|target| target.tenant_id.clone()),
        Body::Rejection(rejection) => Some(rejection.tenant_id.clone()),
        Body::InheritedCollector(collector) => Some(collector.tenant_id.clone()),
        Body::AccessRecorded(access) if access.kind() == v1::AccessKind::TenantRecord => Some(
            v1::TenantQuery::decode(access.question.as_slice())
                .ok()?
                .tenant_id,
        ),
        Body::AccessRecorded(access) if access.kind() == v1::AccessKind::Attestation => {
            Some(ALL_TENANTS.to_owned())
        }
        Body::Command(_) | Body::ErasureDeferred(_) => match action_of(entry)? {
            Action::GrantRole(v1::GrantRole { grant })
            | Action::RevokeRole(v1::RevokeRole { grant }) => Some(grant?.tenant_id),
            Action::RegisterOutlet(register) => Some(register.outlet?.tenant_id),
            Action::Release(_) | Action::ReleaseHold(_) | Action::RevokeCollector(_) => None,
            Action::RemoveOutlet(_) | Action::ResumeOutlet(_) | Action::VerifyOutlet(_) => None,
            other => Some(
                other
                    .target()
                    .map(|target| target.tenant_id.as_str())
                    .or(other.tenant_id())
                    .unwrap_or(ALL_TENANTS)
                    .to_owned(),
            ),
        },
        Body::Genesis(_)
        | Body::ErasureCarriedOut(_)
        | Body::Equivocation(_)
        | Body::LaneOpened(_)
        | Body::LaneClosed(_)
        | Body::OutletDelivery(_)
        | Body::StateCommitment(_)
        | Body::AccessRecorded(_)
        | Body::InheritedPasskey(_)
        | Body::LogEnded(_) => None,
    }
}

/// Returns the kinds of an entry, in the order of their numbers.
pub fn kinds_of(entry: &LogEntry) -> Vec<EntryKind> {
    if let (Some(body), Some(decision)) = (
        entry.event.as_ref().and_then(|event| event.body.as_ref()),
        &entry.decision,
    ) {
        return kinds_of_event(body, decision);
    }

    let kind = match (&entry.body, action_of(entry)) {
        (_, Some(Action::ResolveApproval(_) | Action::WithdrawApproval(_))) => EntryKind::Approval,
        (Body::Containment(_), _) | (_, Some(Action::Contain(_) | Action::Release(_))) => {
            EntryKind::Containment
        }
        (_, Some(Action::OpenIncident(_) | Action::AdvanceIncident(_))) => EntryKind::Incident,
        (_, Some(Action::SignOffReview(_))) => EntryKind::Review,
        (_, Some(Action::SealSession(_))) => EntryKind::Seal,
        (Body::ErasureCarriedOut(_), _) | (_, Some(_)) => EntryKind::Change,
        (Body::Rejection(rejection), None)
            if matches!(
                rejection.reason(),
                v1::RejectionReason::Duplicate
                    | v1::RejectionReason::StaleMemory
                    | v1::RejectionReason::StaleToolMaps
            ) =>
        {
            return Vec::new();
        }
        (Body::Rejection(_) | Body::Equivocation(_), None) => EntryKind::Gap,
        (Body::AccessRecorded(access), None) if access.kind() == v1::AccessKind::TenantRecord => {
            EntryKind::Read
        }
        (Body::AccessRecorded(access), None) if access.kind() == v1::AccessKind::Attestation => {
            EntryKind::Attestation
        }
        (_, None) => return Vec::new(),
    };
    vec![kind]
}

fn kinds_of_event(body: &EventBody, decision: &v1::Decision) -> Vec<EntryKind> {
    if decision.has_built_in(SELF_TEST) {
        return vec![EntryKind::Event];
    }

    let rule_findings: Vec<_> = decision
        .findings
        .iter()
        .filter(|finding| finding.kind() != FindingKind::BuiltIn)
        .collect();

    let is_call = matches!(body, EventBody::ActionIntent(_));
    let is_reported_approval = matches!(
        body,
        EventBody::ApprovalRequested(_) | EventBody::ApprovalResolved(_)
    );
    let uses_approval = rule_findings
        .iter()
        .any(|finding| finding.kind() == FindingKind::Approved);
    let is_gap = match body {
        EventBody::Heartbeat(heartbeat) => heartbeat.dropped_since_last != 0,
        EventBody::LossReport(_) => true,
        EventBody::Annotation(annotation) => {
            annotation.key == WATCH_KEY && annotation.value.contains(r#""lost""#)
        }
        EventBody::PolicyDecision(outside) => {
            (outside.engine.as_str(), outside.policy_id.as_str())
                == ("proofline-relay", "when_away")
        }
        _ => false,
    };

    let none = v1::Relations::default();
    let relations = decision.relations.as_ref().unwrap_or(&none);
    let kinds = [
        (EntryKind::Event, true),
        (EntryKind::Action, is_call && decision.same_call_as == 0),
        (EntryKind::Finding, !rule_findings.is_empty()),
        (
            EntryKind::Refusal,
            is_call
                && matches!(
                    decision.verdict(),
                    Verdict::Deny | Verdict::RequireApproval | Verdict::StepUp
                ),
        ),
        (
            EntryKind::Approval,
            is_reported_approval
                || uses_approval
                || decision.is_confirmed()
                || !decision.action_digest.is_empty(),
        ),
        (
            EntryKind::Containment,
            rule_findings
                .iter()
                .any(|finding| finding.containment_id != 0),
        ),
        (EntryKind::Gap, is_gap),
        (
            EntryKind::RanDespiteBlock,
            decision.findings.iter().any(|finding| {
                finding.kind() == FindingKind::BuiltIn && finding.rule_id == RAN_DESPITE_BLOCK
            }),
        ),
        (
            EntryKind::NotRun,
            relations.result() == v1::CallResult::NotRun,
        ),
        (
            EntryKind::Excess,
            relations.exceeded != 0 || decision.has_built_in(PAID_ABOVE_AUTHORIZATION),
        ),
        (
            EntryKind::UnmatchedOutcome,
            decision.has_built_in(UNMATCHED_OUTCOME),
        ),
        (EntryKind::ScopeUse, relations.by_scope),
        (EntryKind::HoldLifted, relations.lifts_hold),
    ];
    kinds
        .into_iter()
        .filter_map(|(kind, is_member)| is_member.then_some(kind))
        .collect()
}

/// What became of the events of an activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ActivityClass {
    /// Calls that were allowed.
    Allowed,
    /// Calls that wait for an approval or a new sign-in.
    Held,
    /// Calls that were left to a confirmation in the agent. They may have run.
    LeftToConfirm,
    /// Calls that were denied.
    Denied,
    /// Calls that were reported after they ran.
    Unasked,
    /// Events that are not the first report of a call.
    Other,
}

/// The value of a key of the dimension ACTIVITY. Every event has exactly one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Activity<'a> {
    /// What became of its events.
    pub class: ActivityClass,
    /// Empty if its events name none.
    pub agent: &'a str,
    /// Empty if none applied.
    pub purpose: &'a str,
    /// Empty if its events name none.
    pub tool: &'a str,
}

impl<'a> Activity<'a> {
    /// Reads the value of a key.
    pub fn parse(value: &'a str) -> Option<Self> {
        let mut lines = value.splitn(4, '\n');
        let class = match lines.next()? {
            "ALLOW" => ActivityClass::Allowed,
            "REQUIRE_APPROVAL" | "STEP_UP" => ActivityClass::Held,
            "CONFIRMATION" => ActivityClass::LeftToConfirm,
            "DENY" => ActivityClass::Denied,
            "UNASKED" => ActivityClass::Unasked,
            "OTHER" => ActivityClass::Other,
            _ => return None,
        };
        Some(Self {
            class,
            agent: lines.next()?,
            purpose: lines.next()?,
            tool: lines.next()?,
        })
    }
}

/// Returns whether a call was reported only after it ran: as history, or by telemetry.
pub fn is_unasked(event: &v1::Event) -> bool {
    event.history
        || event.unasked
        || event
            .correlation
            .as_ref()
            .is_some_and(|correlation| correlation.protocol == "otlp")
}

/// Returns the activity of an event.
pub fn activity_of(entry: &LogEntry) -> Option<String> {
    let event = entry.event.as_ref()?;
    let decision = entry.decision.as_ref()?;
    let agent = entry.agent_id();
    let Some(EventBody::ActionIntent(call)) = event
        .body
        .as_ref()
        .filter(|_| decision.same_call_as == 0 && !decision.has_built_in(SELF_TEST))
    else {
        return Some(format!("OTHER\n{agent}\n\n"));
    };

    let class = if is_unasked(event) || decision.verdict() == v1::Verdict::Unspecified {
        "UNASKED"
    } else if decision.awaits_confirmation() {
        "CONFIRMATION"
    } else {
        decision.verdict().label()
    };
    let is_id = |text: &&str| text.len() <= ID_BYTES_MAX && !text.contains(char::is_control);
    let purpose = entry.purpose_ids().next().filter(is_id).unwrap_or_default();
    Some(format!(
        "{class}\n{agent}\n{purpose}\n{}",
        call.tool.as_ref().map_or("", |tool| &tool.name)
    ))
}
