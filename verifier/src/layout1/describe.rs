//! Events, commands and numbers in the words of layout 1. The text is not escaped.

use proofline_proofs::LogEntry;
use proofline_proto::v1::{self, command::Action, event::Body};

/// Describes an event's action, its target and any amount of money.
pub(super) fn event(entry: &LogEntry) -> String {
    let Some(body) = entry.event.as_ref().and_then(|event| event.body.as_ref()) else {
        return "event".to_owned();
    };

    match body {
        Body::ActionIntent(intent) => {
            let tool = intent.tool.as_ref().map_or("", |tool| tool.name.as_str());
            let verb = words(intent.verb().label());
            let name = [tool, &verb]
                .into_iter()
                .find(|name| !name.is_empty())
                .unwrap_or("action intent");
            phrase([name, &uris(&intent.resources), &amount(intent.amount_minor)])
        }
        Body::ActionOutcome(outcome) => {
            let touched = uris(
                outcome
                    .accesses
                    .iter()
                    .filter_map(|access| access.resource.as_ref()),
            );
            phrase([
                "outcome:",
                &words(outcome.status().label()),
                &touched,
                &amount(outcome.amount_minor),
            ])
        }
        Body::DataAccess(access) => phrase([
            "data access",
            &words(access.verb().label()),
            &uris(&access.resource),
        ]),
        Body::CredentialUsed(used) => phrase(["credential used", &uris(&used.target)]),
        Body::ModelCall(call) => phrase(["model call", &call.request_model]),
        Body::MemoryAccess(access) => phrase([
            "memory access",
            &words(access.verb().label()),
            &access.store_id,
            &access.record_id,
        ]),
        Body::SubAgentSpawned(spawned) => phrase([
            "sub-agent spawned",
            &spawned.child_agent_id,
            &spawned.child_session_id,
        ]),
        Body::HandedOff(handed) => phrase(["handed off", &handed.to_session_id]),
        Body::McpConnected(server) => phrase(["MCP connected", &server.server_id]),
        Body::ToolDefined(tool) => phrase(["tool defined", &tool.server_id, &tool.name]),
        Body::AgentSeen(agent) => phrase(["agent seen", &agent.description]),
        Body::Annotation(annotation) => phrase(["annotation", &annotation.key, &annotation.value]),
        Body::RunStarted(_) => "run started".to_owned(),
        Body::RunEnded(_) => "run ended".to_owned(),
        Body::IntentDeclared(_) => "intent declared".to_owned(),
        Body::CredentialIssued(_) => "credential issued".to_owned(),
        Body::CredentialRevoked(_) => "credential revoked".to_owned(),
        Body::PolicyDecision(_) => "policy decision".to_owned(),
        Body::ApprovalRequested(_) => "approval requested".to_owned(),
        Body::ApprovalResolved(_) => "approval resolved".to_owned(),
        Body::StepUpCleared(_) => "step-up cleared".to_owned(),
        Body::IdentityLinked(_) => "identity linked".to_owned(),
        Body::Heartbeat(_) => "heartbeat".to_owned(),
        Body::LossReport(_) => "loss report".to_owned(),
    }
}

/// Names a command in the table of changes; `None` for a command that is no change.
pub(crate) fn change(action: &Action) -> Option<&'static str> {
    Some(match action {
        Action::RegisterOperator(_) => "operator registered",
        Action::RevokeOperator(_) => "operator revoked",
        Action::RegisterPasskey(_) => "passkey registered",
        Action::RevokePasskey(_) => "passkey revoked",
        Action::RegisterNode(_) => "node registered",
        Action::RetireNode(_) => "node retired",
        Action::ActivateRules(_) => "rules activated",
        Action::RaiseApplyVersion(_) => "apply version raised",
        Action::RegisterOutlet(_) => "outlet registered",
        Action::RemoveOutlet(_) => "outlet removed",
        Action::EraseSubject(_) => "erasure ordered",
        Action::ErasePayloads(_) => "erasure of payloads ordered",
        Action::SetRetention(_) => "retention set",
        Action::EndLog(_) => "end of the log ordered",
        Action::RegisterCollector(_) => "collector registered",
        Action::RevokeCollector(_) => "collector revoked",
        Action::RegisterAgent(_) => "agent registered",
        Action::RevokeAgent(_) => "agent revoked",
        Action::ChangeAgentState(_) => "state of an agent changed",
        Action::GrantRole(_) => "role granted",
        Action::RevokeRole(_) => "role revoked",
        Action::DeclarePurpose(_) => "purpose declared",
        Action::RegisterServer(_) => "server registered",
        Action::PinTool(_) => "tool pinned",
        Action::ResumeOutlet(_) => "outlet resumed",
        Action::VerifyOutlet(_) => "outlet verified",
        Action::PlaceHold(_) => "hold placed",
        Action::ReleaseHold(_) => "hold released",
        Action::ConfirmRecovery(_) => "recovery confirmed",
        Action::StageRules(_)
        | Action::SealSession(_)
        | Action::Contain(_)
        | Action::Release(_)
        | Action::ResolveApproval(_)
        | Action::WithdrawApproval(_)
        | Action::OpenIncident(_)
        | Action::AdvanceIncident(_)
        | Action::RegisterTokenKey(_)
        | Action::RevokeTokenKey(_)
        | Action::ActivateExceptions(_)
        | Action::ChangePseudonymKeys(_)
        | Action::SetPrivacyCheck(_)
        | Action::SetMapExemption(_)
        | Action::WithdrawErasure(_)
        | Action::SignOffReview(_) => return None,
    })
}

/// Describes what a collector claims in a loss report.
pub(super) fn lost_batches(report: &v1::LossReport) -> String {
    let v1::LossReport {
        log,
        survived_epoch,
        survived_sequence,
        acknowledged_epoch,
        acknowledged_sequence,
    } = report;
    format!(
        "claims that log {log} acknowledged batch {acknowledged_sequence} of epoch {acknowledged_epoch}; \
         it kept batch {survived_sequence} of epoch {survived_epoch}"
    )
}

/// Describes a collector's report that events are lost, as the claim that it is.
pub(super) fn reported_loss(report: &v1::RecordedLossReport) -> String {
    let v1::RecordedLossReport {
        log,
        collector_id,
        index,
        ..
    } = report;
    format!(
        "collector {collector_id:?} reports in entry {index} that log {log} lost events which it had acknowledged"
    )
}

/// Formats the name of a protobuf enum value as words.
pub(super) fn words(label: &str) -> String {
    if label == "UNSPECIFIED" {
        String::new()
    } else {
        label.to_ascii_lowercase().replace('_', " ")
    }
}

/// Formats a number with commas between thousands.
pub(super) fn grouped(number: u64) -> String {
    if number < 1_000 {
        number.to_string()
    } else {
        format!("{},{:03}", grouped(number / 1_000), number % 1_000)
    }
}

/// Formats a count with its noun: "1 finding", "2 findings".
pub(super) fn count(number: u64, one: &str, many: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { many })
}

fn phrase<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    parts
        .into_iter()
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

fn uris<'a>(resources: impl IntoIterator<Item = &'a v1::Resource>) -> String {
    resources
        .into_iter()
        .map(|resource| resource.uri.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

/// Events do not say in which currency an amount is.
fn amount(minor: u64) -> String {
    if minor == 0 {
        String::new()
    } else {
        format!("({minor} minor units)")
    }
}
