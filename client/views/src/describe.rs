//! Values of the ledger in words, for the CLI and the console. The text is not escaped. Events are
//! in [`proofline_verifier::describe`].

use jiff::Timestamp;
use proofline_forms as form;
use proofline_proto::{
    logs,
    v1::{self, command::Action, entry_core::Body},
};
pub use proofline_verifier::describe::verdict_label as verdict;
use proofline_verifier::{TreeSize, VerifiedCheckpoint};
use prost::Message as _;

const DAY_S: u64 = 86_400;

/// Names the ledger's decision on an event. Only history has no verdict.
pub fn decision(of: v1::Verdict) -> &'static str {
    if of == v1::Verdict::Unspecified {
        "HISTORY"
    } else {
        verdict(of)
    }
}

/// RFC 3339 in UTC, with milliseconds.
pub fn time(unix_ns: u64) -> String {
    match Timestamp::from_nanosecond(i128::from(unix_ns)) {
        Ok(time) => format!("{time:.3}"),
        Err(_) => unix_ns.to_string(),
    }
}

/// Like [`time`], but to the minute, for narrow tables.
pub fn minute(unix_ns: u64) -> String {
    Timestamp::from_nanosecond(i128::from(unix_ns)).map_or_else(
        |_| unix_ns.to_string(),
        |time| time.strftime("%Y-%m-%dT%H:%MZ").to_string(),
    )
}

/// Says who decided, when and why. Without the decision, as from a node of an earlier release, it
/// names the entry.
pub fn operator_decision(decision: Option<&v1::OperatorDecision>, index: u64) -> String {
    let Some(decision) = decision else {
        return format!("entry {index}");
    };
    let why = if decision.reason.is_empty() {
        String::new()
    } else {
        format!(": {}", decision.reason)
    };
    format!(
        "{} at {} (entry {index}){why}",
        decision.operator_ids.join(", "),
        time(decision.committed_unix_ns)
    )
}

/// Formats a duration: milliseconds up to ten seconds, then seconds.
pub fn delay(of_ns: u64) -> String {
    match of_ns / 1_000_000 {
        ms @ 0..10_000 => format!("{ms} ms"),
        ms => format!("{} s", ms / 1_000),
    }
}

/// Returns the most telling fields of an entry that is not an event.
pub(crate) fn body_detail(body: &Body) -> String {
    match body {
        Body::Event(_) => String::new(),
        Body::Genesis(genesis) => genesis.origin.clone(),
        Body::LogEnded(it) => format!("{} goes on", it.successor_origin),
        Body::InheritedCollector(it) => it.collector_id.clone(),
        Body::InheritedPasskey(it) => it.operator_id.clone(),
        Body::Command(command) => command_detail(command),
        Body::Rejection(it) => {
            let reason = it.reason().label();
            let session = if it.session_id.is_empty() {
                String::new()
            } else {
                format!(" for session {}", it.session_id)
            };
            format!("{reason} from {}{session}", lane(it.at.as_ref()))
        }
        Body::Equivocation(it) => it.second.as_ref().map_or_else(String::new, |it| {
            format!("{} signed twice", it.collector_id)
        }),
        Body::LaneOpened(it) => it.request.as_ref().map_or_else(String::new, |of| {
            format!("{}/{} epoch {}", of.collector_id, of.lane, it.epoch)
        }),
        Body::LaneClosed(it) => lane(it.at.as_ref()),
        Body::Containment(it) => containment(it),
        Body::OutletDelivery(it) => delivery(it),
        Body::StateCommitment(it) => format!("of {} entries", logs::within(it.size)),
        Body::ErasureDeferred(it) => format!(
            "hold {}: {}",
            it.hold_id,
            it.command.as_ref().map_or_else(String::new, command_detail)
        ),
        Body::AccessRecorded(it) => format!("{} by {}", it.kind().label(), it.reader),
    }
}

pub fn command_detail(signed: &v1::SignedCommand) -> String {
    let command = v1::Command::decode(signed.command.as_slice()).ok();
    command
        .and_then(|command| command.action)
        .map_or_else(String::new, |action| action_detail(&action))
}

/// Describes a delivery in one line.
pub fn delivery(delivery: &v1::OutletDelivery) -> String {
    let status = if delivery.http_status == 0 {
        String::new()
    } else {
        format!(" status {}", delivery.http_status)
    };
    let error = if delivery.error.is_empty() {
        String::new()
    } else {
        format!(" {}", delivery.error)
    };
    let what = if delivery.containment_id == 0 {
        format!("entry {}", delivery.entry_index)
    } else {
        format!("containment {}", delivery.containment_id)
    };
    format!(
        "{what} to {}: {}{status}{error}, attempt {}",
        delivery.outlet_id,
        delivery_result(delivery.result()),
        delivery.attempts
    )
}

pub fn delivery_result(result: v1::DeliveryResult) -> String {
    result.label().to_owned()
}

/// Describes a containment change in one line.
pub fn containment(containment: &v1::Containment) -> String {
    let change = containment.change().label().to_ascii_lowercase();
    let targets: Vec<_> = containment.targets.iter().map(target).collect();
    format!(
        "containment {} {change}: {} {} ({})",
        containment.containment_id,
        containment_action(containment.action()),
        targets.join(", "),
        containment.reason
    )
}

pub fn containment_action(action: v1::ContainmentAction) -> String {
    action.label().to_owned()
}

pub fn target(target: &v1::Target) -> String {
    let kind = target.kind().label().to_ascii_lowercase().replace('_', " ");
    if target.id.is_empty() {
        format!("{kind} {}", target.tenant_id)
    } else {
        format!("{kind} {}/{}", target.tenant_id, target.id)
    }
}

fn lane(at: Option<&v1::BatchPosition>) -> String {
    at.map_or_else(String::new, |at| {
        format!("{}/{} epoch {}", at.collector_id, at.lane, at.epoch)
    })
}

/// Describes an outlet and its destination in one line, for its two signers.
fn outlet(outlet: &v1::Outlet) -> String {
    let what = match &outlet.kind {
        Some(v1::outlet::Kind::SharedSignals(it)) => {
            format!(
                "stream to {} for {} with key {} as {}",
                it.endpoint, it.audience, it.key_id, it.issuer
            )
        }
        Some(v1::outlet::Kind::Webhook(it)) if it.format() == v1::WebhookFormat::Slack => {
            format!(
                "Slack at {} with the address in {}.url",
                it.endpoint, it.key_id
            )
        }
        Some(v1::outlet::Kind::Webhook(it)) => {
            format!("webhook to {} with key {}", it.endpoint, it.key_id)
        }
        None => "nothing".to_owned(),
    };
    let escalates = if outlet.escalate_to.is_empty() {
        String::new()
    } else {
        format!(
            ", after {} s to {}",
            outlet.escalate_after_s, outlet.escalate_to
        )
    };
    let only = if outlet.escalations_only {
        ", escalations only"
    } else {
        ""
    };
    let approvals = if outlet.approvals {
        ", approvals too"
    } else {
        ""
    };
    let findings = match outlet.findings_from() {
        v1::Severity::Unspecified => String::new(),
        from => format!(", findings from {} too", from.label().to_ascii_lowercase()),
    };
    let console = if outlet.console_url.is_empty() {
        String::new()
    } else {
        format!(", with links to {}", outlet.console_url)
    };
    format!(
        "register outlet {} of {}: {what}{escalates}{only}{approvals}{findings}{console}",
        outlet.outlet_id, outlet.tenant_id
    )
}

pub fn incident_stage(stage: v1::IncidentStage) -> String {
    stage.label().to_ascii_lowercase().replace('_', " ")
}

fn taking_in(containments: &[u64]) -> String {
    let ids: Vec<_> = containments.iter().map(ToString::to_string).collect();
    if ids.is_empty() {
        String::new()
    } else {
        format!(" (with containment {})", ids.join(", "))
    }
}

/// Describes a command in one line. This text must not change: command files contain it, and a
/// release with other wording rejects them.
pub fn action_detail(action: &Action) -> String {
    match action {
        Action::RegisterOperator(it) => format!(
            "register operator {}",
            it.operator.as_ref().map_or("", |it| &it.operator_id)
        ),
        Action::RegisterPasskey(it) => {
            let passkey = it.passkey.clone().unwrap_or_default();
            let tenants: Vec<_> = it
                .tenants
                .iter()
                .map(|it| format!("{} as {}", it.tenant_id, it.subject))
                .collect();
            let (fingerprint, page) =
                (crate::enrolment::fingerprint(&passkey), passkey.page_origin);
            format!(
                "register passkey {fingerprint} of operator {}, made on {page}, for {}",
                it.operator_id,
                tenants.join(", ")
            )
        }
        Action::RevokePasskey(it) => format!(
            "revoke a passkey of operator {}: {}",
            it.operator_id, it.reason
        ),
        Action::GrantRole(it) => format!(
            "grant role to {}",
            it.grant.as_ref().map_or("", |it| &it.spiffe_id)
        ),
        Action::RevokeRole(it) => format!(
            "revoke role of {}",
            it.grant.as_ref().map_or("", |it| &it.spiffe_id)
        ),
        Action::RegisterNode(it) => format!(
            "register node {}",
            it.node.as_ref().map_or("", |it| &it.name)
        ),
        Action::Contain(it) => {
            let target = it.target.as_ref().map_or_else(String::new, target);
            format!(
                "{} {target}: {}",
                containment_action(it.action()),
                it.reason
            )
        }
        Action::Release(it) => format!("release containment {}: {}", it.containment_id, it.reason),
        Action::RegisterOutlet(it) => it.outlet.as_ref().map_or_else(String::new, outlet),
        Action::VerifyOutlet(it) if it.state.is_empty() => {
            format!("verify outlet {}: {}", it.outlet_id, it.reason)
        }
        Action::VerifyOutlet(it) => format!(
            "verify outlet {} with state {:?}: {}",
            it.outlet_id, it.state, it.reason
        ),
        Action::ActivateRules(v1::ActivateRules {
            rules,
            bundle: Some(bundle),
            reason,
            ..
        }) => {
            let bundled: u64 = bundle
                .files
                .iter()
                .filter(|file| file.tool_maps.is_empty())
                .map(|file| file.size_bytes)
                .sum();
            let files: Vec<_> = bundle
                .files
                .iter()
                .map(|file| format!("{} (SHA-256 {})", file.name, hex::encode(&file.sha256)))
                .collect();
            format!(
                "activate rules ({} bytes) with {}: {reason}",
                bundled.saturating_add(rules.len() as u64),
                files.join(", ")
            )
        }
        Action::ActivateRules(it) => {
            format!("activate rules ({} bytes): {}", it.rules.len(), it.reason)
        }
        Action::StageRules(it) => format!(
            "stage a part of a rule bundle ({} bytes)",
            it.deflated.len()
        ),
        Action::ResolveApproval(it) => {
            format!(
                "{} what entry {} asks in session {}: {}",
                verdict(it.verdict()),
                it.intent_index,
                it.session_id,
                it.reason
            )
        }
        Action::WithdrawApproval(it) => {
            format!(
                "take back the approval of what entry {} asks in session {}: {}",
                it.intent_index, it.session_id, it.reason
            )
        }
        Action::PinTool(it) => {
            let how = if it.beside_others { "accept" } else { "pin" };
            let tool = if it.server_id.is_empty() {
                it.tool_name.clone()
            } else {
                format!("{}/{}", it.server_id, it.tool_name)
            };
            format!(
                "{how} definition {} of tool {tool}: {}",
                hex::encode(&it.definition_sha256),
                it.reason
            )
        }
        Action::ChangeAgentState(it) => {
            let state = it.state().label().to_ascii_lowercase();
            format!("agent {} becomes {state}: {}", it.agent_id, it.reason)
        }
        Action::OpenIncident(it) => format!(
            "open incident {}{}: {}",
            it.incident_id,
            taking_in(&it.containment_ids),
            it.title
        ),
        Action::AdvanceIncident(it) => {
            format!(
                "incident {}{} is {}",
                it.incident_id,
                taking_in(&it.containment_ids),
                incident_stage(it.stage())
            )
        }
        Action::SignOffReview(it) => {
            let (from, to, decision) = (
                time(it.from_unix_ns),
                time(it.to_unix_ns),
                it.decision().label().to_ascii_lowercase(),
            );
            format!(
                "sign off the access review of agent {} from {from} to {to} as {decision}: {}",
                it.agent_id, it.reason
            )
        }
        Action::PlaceHold(it) => format!(
            "hold {} for {}",
            it.target.as_ref().map_or_else(String::new, target),
            it.matter
        ),
        Action::EraseSubject(it) => {
            format!("erase subject {} {}: {}", it.issuer, it.subject, it.ground)
        }
        Action::ErasePayloads(it) => match (it.entry_index, it.session_ids.join(", ")) {
            (0, sessions) => format!("erase the payloads of session {sessions}: {}", it.ground),
            (entry, session) if session.is_empty() => {
                format!("erase the payloads of entry {entry}: {}", it.ground)
            }
            (entry, session) => format!(
                "erase the payloads of entry {entry}, and their copies in session {session}: {}",
                it.ground
            ),
        },
        Action::RaiseApplyVersion(it) => {
            format!("raise the apply version to {}: {}", it.to, it.reason)
        }
        Action::EndLog(it) => {
            format!(
                "end the log{}, and go on in {}: {}",
                match it.time_repair {
                    Some(repair) if repair.wrong_since_unix_ns != 0 => {
                        format!(
                            ", set time back to {} (wrong since {})",
                            time(repair.at_unix_ns),
                            time(repair.wrong_since_unix_ns)
                        )
                    }
                    Some(repair) => format!(", set time back to {}", time(repair.at_unix_ns)),
                    None if it.loss.is_some() => " after a loss".to_owned(),
                    None => String::new(),
                },
                it.successor_origin,
                it.reason
            )
        }
        Action::ConfirmRecovery(it) => format!(
            "confirm the recovery, and allow actions again: {}",
            it.reason
        ),
        Action::SetRetention(it) => format!(
            "keep payloads of {} for {} days: {}",
            it.tenant_id, it.days, it.reason
        ),
        Action::RegisterServer(it) => format!(
            "register server {}{}",
            it.server_id,
            if it.approved { ", approved" } else { "" }
        ),
        other => form::command_phrase(&v1::Command {
            action: Some(other.clone()),
        })
        .unwrap_or_default(),
    }
}

/// Describes an expiry that is `seconds` away.
pub fn ends_in(seconds: u64) -> String {
    match seconds / DAY_S {
        0 if seconds == 0 => "HAS ENDED".to_owned(),
        0 => "ends within a day".to_owned(),
        1 => "ends in 1 day".to_owned(),
        days => format!("ends in {days} days"),
    }
}

/// Formats a tree size as a count of entries, naming the log unless it is the first.
pub fn entries_in_words(size: TreeSize) -> String {
    match logs::log_of(size.0) {
        0 => format!("{size} entries"),
        log => format!("{} entries of log {log}", size.within_log()),
    }
}

/// Returns the names of a checkpoint's cosigners.
pub fn cosigners(checkpoint: &VerifiedCheckpoint) -> String {
    checkpoint
        .cosigners
        .iter()
        .map(|it| it.name.as_str())
        .collect::<Vec<_>>()
        .join(" ")
}
