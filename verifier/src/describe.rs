//! Entries in words, for the HTML report, the command line and the console. The text is not
//! escaped.
//!
//! A report has room for [`entry`]. A table cell takes [`event_summary`], or a kind and
//! [`event_detail`] in two columns.

mod content;

use proofline_proofs::{EntryKeys, LogEntry, command_in_words};
use proofline_proto::v1::{self, command::Action, event::Body as EventBody};
use v1::entry_core::Body;

pub use self::content::{ContentText, dropped};
use crate::model::{Currency, SECOND_NS, call};
pub use crate::model::{Quantities, QuantityTally, Totals, grouped};

/// Describes an entry's action, its target and any amount of money.
pub fn entry(entry: &LogEntry) -> String {
    if let Some(body) = entry.event.as_ref().and_then(|event| event.body.as_ref()) {
        let token = token(entry).map(|token| format!("; {token}"));
        return event_text(body) + &token.unwrap_or_default();
    }
    match &entry.body {
        Body::Containment(change) => containment(change),
        Body::Command(signed) => command(signed, entry),
        Body::Rejection(rejection) => joined([
            "event rejected:",
            &named(rejection.reason().as_str_name(), "REJECTION_REASON_"),
        ]),
        other => entry_kind(other).to_owned(),
    }
}

/// Describes an event in one short phrase: its action, its first resource, and any amount of money
/// and number of records.
pub fn event_summary(body: &EventBody) -> String {
    let kind_and_detail = || format!("{} {}", event_kind(body), event_detail(body));
    let records = Quantities::from_body(body)
        .records_phrase()
        .map(|records| format!(", {records}"))
        .unwrap_or_default();
    match body {
        EventBody::ActionIntent(intent) => {
            let title = Some(intent.title()).filter(|title| !title.is_empty());
            phrase(
                title.unwrap_or_else(|| verb(intent.verb())),
                intent.resources_beside_title(),
                money(intent.amount_minor, &intent.currency),
            )
        }
        EventBody::ActionOutcome(event) => {
            let resources = event
                .accesses
                .iter()
                .filter_map(|access| access.resource.as_ref());
            phrase(
                format!("outcome: {}", outcome(event.status(), &event.error_type)),
                resources,
                money(event.amount_minor, &event.currency),
            ) + &records
        }
        EventBody::DataAccess(access) => {
            phrase(verb(access.verb()), access.resource.iter(), None) + &records
        }
        EventBody::CredentialUsed(used) => phrase(kind_and_detail(), used.target.iter(), None),
        _ => kind_and_detail().trim_end().to_owned(),
    }
}

/// Returns the most telling field of an event, to show next to its kind.
pub fn event_detail(body: &EventBody) -> String {
    let resource = |field: &Option<v1::Resource>| {
        field
            .as_ref()
            .map_or_else(String::new, |resource| resource.uri.clone())
    };
    let subject = |field: &Option<v1::Principal>| {
        field
            .as_ref()
            .map_or_else(String::new, |principal| principal.subject.clone())
    };
    let credential = |field: &Option<v1::Credential>| {
        field
            .as_ref()
            .map_or_else(String::new, |credential| credential.credential_id.clone())
    };

    match body {
        EventBody::RunStarted(event) => event.workflow.clone(),
        EventBody::RunEnded(event) => outcome(event.status(), &event.error_type),
        EventBody::IntentDeclared(event) => event.declared_purpose.clone(),
        EventBody::ModelCall(event) => format!(
            "{} {}",
            event.request_model,
            outcome(event.status(), &event.error_type)
        ),
        EventBody::ActionIntent(event) => event.title(),
        EventBody::ActionOutcome(event) => outcome(event.status(), &event.error_type),
        EventBody::DataAccess(event) => resource(&event.resource),
        EventBody::McpConnected(event) => event.name.clone(),
        EventBody::SubAgentSpawned(event) => event.child_agent_id.clone(),
        EventBody::HandedOff(event) => subject(&event.to),
        EventBody::CredentialIssued(event) => credential(&event.credential),
        EventBody::CredentialUsed(event) => credential(&event.credential),
        EventBody::CredentialRevoked(event) => event.credential_id.clone(),
        EventBody::PolicyDecision(event) => {
            format!("{} {}", event.policy_id, verdict_label(event.verdict()))
        }
        EventBody::ApprovalRequested(event) => subject(&event.requester),
        EventBody::ApprovalResolved(event) => {
            format!(
                "{} {} (reported, not signed)",
                subject(&event.approver),
                verdict_label(event.verdict())
            )
        }
        EventBody::StepUpCleared(event) => event.acr.clone(),
        EventBody::MemoryAccess(event) => event.store_id.clone(),
        EventBody::ToolDefined(event) => event.name.clone(),
        EventBody::AgentSeen(event) => event.description.clone(),
        EventBody::IdentityLinked(event) => subject(&event.linked),
        EventBody::Heartbeat(event) => format!(
            "{} events, {} dropped",
            event.events_since_last, event.dropped_since_last
        ),
        EventBody::Annotation(event) => event.key.clone(),
        EventBody::LossReport(event) => lost_batches(event),
    }
}

/// Describes the access token that a call was granted, or why it got none. Returns `None` if it
/// requested none, or was not allowed.
pub fn token(entry: &LogEntry) -> Option<String> {
    let refusal = entry.decision.as_ref()?.token.as_ref()?.refusal();
    let Some((grant, request)) = call::token(entry) else {
        return Some(format!("no token: {}", refusal.in_words()));
    };

    Some(format!(
        "token {} for {} ({}), valid for {} s",
        grant.token_id,
        request.audience,
        request.scopes.join(" "),
        grant.expires_unix_ns.saturating_sub(grant.issued_unix_ns) / SECOND_NS
    ))
}

/// Names the type of an entry.
pub fn entry_kind(body: &Body) -> &'static str {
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
        Body::ErasureCarriedOut(_) => "erasure carried out",
        Body::LogEnded(_) => "log ended",
        Body::InheritedCollector(_) => "inherited collector",
        Body::InheritedPasskey(_) => "inherited passkey",
    }
}

/// Names the type of an event.
pub fn event_kind(body: &EventBody) -> &'static str {
    match body {
        EventBody::RunStarted(_) => "run started",
        EventBody::RunEnded(_) => "run ended",
        EventBody::IntentDeclared(_) => "intent declared",
        EventBody::ModelCall(_) => "model call",
        EventBody::ActionIntent(_) => "action intent",
        EventBody::ActionOutcome(_) => "action outcome",
        EventBody::DataAccess(_) => "data access",
        EventBody::McpConnected(_) => "MCP connected",
        EventBody::SubAgentSpawned(_) => "sub-agent spawned",
        EventBody::HandedOff(_) => "handed off",
        EventBody::CredentialIssued(_) => "credential issued",
        EventBody::CredentialUsed(_) => "credential used",
        EventBody::CredentialRevoked(_) => "credential revoked",
        EventBody::PolicyDecision(_) => "policy decision",
        EventBody::ApprovalRequested(_) => "approval requested",
        EventBody::ApprovalResolved(_) => "approval resolved",
        EventBody::StepUpCleared(_) => "step-up cleared",
        EventBody::MemoryAccess(_) => "memory access",
        EventBody::ToolDefined(_) => "tool defined",
        EventBody::AgentSeen(_) => "agent seen",
        EventBody::IdentityLinked(_) => "identity linked",
        EventBody::Heartbeat(_) => "heartbeat",
        EventBody::Annotation(_) => "annotation",
        EventBody::LossReport(_) => "loss report",
    }
}

/// Names a verdict in capitals.
pub fn verdict_label(verdict: v1::Verdict) -> &'static str {
    match verdict {
        v1::Verdict::Unspecified => "-",
        v1::Verdict::Allow => "ALLOW",
        v1::Verdict::Deny => "DENY",
        v1::Verdict::RequireApproval => "REQUIRE_APPROVAL",
        v1::Verdict::StepUp => "STEP_UP",
    }
}

/// Describes the observer of an event.
pub(crate) fn vantage(vantage: v1::Vantage) -> &'static str {
    match vantage {
        v1::Vantage::Unspecified => "an unspecified source",
        v1::Vantage::SelfReported => "the agent itself",
        v1::Vantage::GatewayObserved => "a gateway",
        v1::Vantage::TargetObserved => "the target system",
        v1::Vantage::IdpObserved => "the identity provider",
    }
}

/// Converts a protobuf enum name to words: `ACTION_VERB_TOOL_CALL` becomes "tool call".
fn named(value: &str, prefix: &str) -> String {
    let words = value
        .trim_start_matches(prefix)
        .replace('_', " ")
        .to_lowercase();
    if words == "unspecified" {
        String::new()
    } else {
        words
    }
}

fn joined<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    parts
        .into_iter()
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

fn event_text(body: &EventBody) -> String {
    let kind = event_kind(body);
    match body {
        EventBody::ActionIntent(event) => {
            let verb = named(event.verb().as_str_name(), "ACTION_VERB_");
            let title = event.title();
            let what = [title.as_str(), &verb, kind]
                .into_iter()
                .find(|name| !name.is_empty())
                .unwrap_or_default();
            joined([
                what,
                &uris(event.resources_beside_title()),
                &amount(event.amount_minor, &event.currency),
            ])
        }
        EventBody::ActionOutcome(event) => {
            let touched = uris(
                event
                    .accesses
                    .iter()
                    .filter_map(|access| access.resource.as_ref()),
            );
            joined([
                "outcome:",
                &named(event.status().as_str_name(), "OUTCOME_STATUS_"),
                &touched,
                &amount(event.amount_minor, &event.currency),
            ])
        }
        EventBody::DataAccess(event) => joined([
            kind,
            &named(event.verb().as_str_name(), "ACTION_VERB_"),
            &uris(&event.resource),
        ]),
        EventBody::CredentialUsed(event) => joined([kind, &uris(&event.target)]),
        EventBody::ModelCall(event) => joined([kind, &event.request_model]),
        EventBody::MemoryAccess(event) => joined([
            kind,
            &named(event.verb().as_str_name(), "MEMORY_VERB_"),
            &event.store_id,
            &event.record_id,
        ]),
        EventBody::SubAgentSpawned(event) => {
            joined([kind, &event.child_agent_id, &event.child_session_id])
        }
        EventBody::HandedOff(event) => joined([kind, &event.to_session_id]),
        EventBody::McpConnected(event) => joined([kind, &event.server_id]),
        EventBody::ToolDefined(event) => joined([kind, &event.server_id, &event.name]),
        EventBody::AgentSeen(event) => joined([kind, &event.description]),
        EventBody::Annotation(event) => joined([kind, &event.key, &event.value]),
        EventBody::ApprovalResolved(_) => joined([kind, "(reported, not signed)"]),
        _ => kind.to_owned(),
    }
}

fn uris<'a>(resources: impl IntoIterator<Item = &'a v1::Resource>) -> String {
    resources
        .into_iter()
        .map(|resource| resource.uri.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

/// Formats an amount of money in its currency, or in minor units if `currency` names none. Returns
/// `None` for no money.
pub fn money(minor: u64, currency: &str) -> Option<String> {
    match Currency::parse(currency) {
        _ if minor == 0 => None,
        Some(currency) => Some(currency.format(minor)),
        None => Some(format!("{minor} minor units")),
    }
}

fn amount(minor: u64, currency: &str) -> String {
    money(minor, currency).map_or_else(String::new, |money| format!("({money})"))
}

/// Formats nanoseconds with their two largest units, as in "3 h 20 min". Audit tables use it, so it
/// changes only with their layout.
pub fn duration(nanoseconds: u64) -> String {
    let seconds = nanoseconds / SECOND_NS;
    match (seconds / 86_400, seconds / 3_600 % 24, seconds / 60 % 60) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}

fn containment(containment: &v1::Containment) -> String {
    let target = |target: &v1::Target| {
        let id = if target.id.is_empty() {
            &target.tenant_id
        } else {
            &target.id
        };
        joined([
            named(target.kind().as_str_name(), "TARGET_KIND_").as_str(),
            id,
        ])
    };
    let targets: Vec<_> = containment.targets.iter().map(target).collect();
    let change = named(containment.change().as_str_name(), "CONTAINMENT_CHANGE_");
    let action = named(containment.action().as_str_name(), "CONTAINMENT_ACTION_");
    let reason = if containment.reason.is_empty() {
        String::new()
    } else {
        format!(" ({})", containment.reason)
    };
    format!(
        "containment {} {change}: {action}, {}{reason}",
        containment.containment_id,
        targets.join(", ")
    )
}

fn command(signed: &v1::SignedCommand, entry: &LogEntry) -> String {
    let action = signed.decode_action().ok();
    let keys = EntryKeys::from_entry(entry).carried;
    let about: Vec<_> = keys.iter().map(|key| key.value.as_str()).collect();
    let signers: Vec<_> = signed
        .signatures
        .iter()
        .map(|signature| signature.operator_id.as_str())
        .collect();

    let how = if signed.is_signed_by_passkeys_only() {
        "with a passkey"
    } else {
        ""
    };
    let what = match &action {
        Some(Action::ResolveApproval(resolution)) if resolution.confirmation => {
            format!(
                "call of entry {} confirmed by its own person in",
                resolution.intent_index
            )
        }
        Some(Action::ResolveApproval(resolution)) if resolution.partial => {
            format!(
                "one of the approvals that entry {} needs given in",
                resolution.intent_index
            )
        }
        Some(Action::ResolveApproval(resolution)) if resolution.verdict() == v1::Verdict::Allow => {
            format!("approval of entry {} granted in", resolution.intent_index)
        }
        Some(Action::ResolveApproval(resolution)) => {
            format!("approval of entry {} refused in", resolution.intent_index)
        }
        _ => action
            .as_ref()
            .map_or("command", command_in_words)
            .to_owned(),
    };

    let signed_by = joined([
        what.as_str(),
        &about.join(", "),
        "signed by",
        &signers.join(", "),
        how,
    ]);
    match v1::OperatorDecision::new(entry.index.0, entry.committed_unix_ns, &entry.body) {
        Some(decision) if !decision.reason.is_empty() => {
            format!("{signed_by}: {}", decision.reason)
        }
        _ => signed_by,
    }
}

fn outcome(status: v1::OutcomeStatus, error: &str) -> String {
    let status = status.label().to_ascii_lowercase();
    if error.is_empty() {
        status
    } else {
        format!("{status}: {error}")
    }
}

fn verb(verb: v1::ActionVerb) -> String {
    verb.label().to_ascii_lowercase().replace('_', " ")
}

/// Names the first record, how many more there are, and the money.
fn phrase<'a>(
    what: String,
    mut resources: impl Iterator<Item = &'a v1::Resource>,
    money: Option<String>,
) -> String {
    let first = resources
        .next()
        .map(|resource| format!(" {}", resource.uri))
        .unwrap_or_default();
    let more = Some(resources.count())
        .filter(|more| *more > 0)
        .map(|more| format!(" +{more}"))
        .unwrap_or_default();
    let amount = money.map_or_else(String::new, |money| format!(", {money}"));
    format!("{what}{first}{more}{amount}")
}

/// Describes what a collector claims in a loss report.
fn lost_batches(report: &v1::LossReport) -> String {
    let v1::LossReport {
        log,
        survived_epoch,
        survived_sequence,
        acknowledged_epoch,
        acknowledged_sequence,
    } = report;
    format!(
        "claims that log {log} acknowledged batch {acknowledged_sequence} of epoch \
         {acknowledged_epoch}; it kept batch {survived_sequence} of epoch {survived_epoch}"
    )
}

/// Describes a collector's report that events are lost, as the claim that it is.
pub fn reported_loss(report: &v1::RecordedLossReport) -> String {
    let v1::RecordedLossReport {
        log,
        collector_id,
        index,
        ..
    } = report;
    format!(
        "collector {collector_id:?} reports in entry {index} that log {log} lost events which it \
         had acknowledged"
    )
}
