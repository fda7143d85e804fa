//! Values of the ledger in words, for the CLI and the console. The text is not escaped. Events are
//! in [`proofline_verifier::describe`].

use jiff::Timestamp;
use proofline_forms as form;
use proofline_proto::{
    built_in::{NOT_READ_BY_TOOL_MAPS, SESSION_MISMATCH, is_among},
    logs,
    units::DAY_S,
    v1::{self, command::Action, entry_core::Body},
};
pub use proofline_verifier::describe::verdict_label as verdict;
use proofline_verifier::{TreeSize, VerifiedCheckpoint};

/// Names the ledger's decision on history, or on an event that has a verdict.
pub fn decision(value: v1::Verdict) -> &'static str {
    if value == v1::Verdict::Unspecified {
        "HISTORY"
    } else {
        verdict(value)
    }
}

/// Like [`decision`], for any event: a live call that could not be judged has no verdict either.
pub fn decision_with(value: v1::Verdict, findings: &[v1::Finding]) -> &'static str {
    let is_unjudged = [NOT_READ_BY_TOOL_MAPS, SESSION_MISMATCH]
        .iter()
        .any(|id| is_among(id, findings));
    if value == v1::Verdict::Unspecified && is_unjudged {
        "NO VERDICT"
    } else {
        decision(value)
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
pub fn delay(delay_ns: u64) -> String {
    match delay_ns / 1_000_000 {
        ms @ 0..10_000 => format!("{ms} ms"),
        ms => format!("{} s", ms / 1_000),
    }
}

/// Returns the most telling fields of an entry that is not an event.
pub(crate) fn body_detail(body: &Body) -> String {
    match body {
        Body::Event(_) => String::new(),
        Body::Genesis(genesis) => genesis.origin.clone(),
        Body::LogEnded(ended) => format!("{} goes on", ended.successor_origin),
        Body::InheritedCollector(collector) => collector.collector_id.clone(),
        Body::InheritedPasskey(passkey) => passkey.operator_id.clone(),
        Body::Command(command) => command_detail(command),
        Body::Rejection(rejection) => {
            let reason = rejection.reason().label();
            let session = if rejection.session_id.is_empty() {
                String::new()
            } else {
                format!(" for session {}", rejection.session_id)
            };
            format!("{reason} from {}{session}", lane(rejection.at.as_ref()))
        }
        Body::Equivocation(equivocation) => equivocation
            .second
            .as_ref()
            .map_or_else(String::new, |second| {
                format!("{} signed twice", second.collector_id)
            }),
        Body::LaneOpened(opened) => opened.request.as_ref().map_or_else(String::new, |request| {
            format!(
                "{}/{} epoch {}",
                request.collector_id, request.lane, opened.epoch
            )
        }),
        Body::LaneClosed(closed) => lane(closed.at.as_ref()),
        Body::Containment(change) => containment(change),
        Body::OutletDelivery(attempt) => delivery(attempt),
        Body::StateCommitment(commitment) => {
            format!("of {} entries", logs::within(commitment.size))
        }
        Body::ErasureCarriedOut(done) => format!(
            "the order of entry {}, after the end of hold {}",
            done.order_index, done.hold_id
        ),
        Body::ErasureDeferred(deferred) => format!(
            "hold {}: {}",
            deferred.hold_id,
            deferred
                .command
                .as_ref()
                .map_or_else(String::new, command_detail)
        ),
        Body::AccessRecorded(access) => format!("{} by {}", access.kind().label(), access.reader),
    }
}

pub fn command_detail(signed: &v1::SignedCommand) -> String {
    signed
        .decode_action()
        .map_or_else(|error| error.to_string(), |action| action_detail(&action))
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
        Some(v1::outlet::Kind::SharedSignals(stream)) => {
            format!(
                "stream to {} for {} with key {} as {}",
                stream.endpoint, stream.audience, stream.key_id, stream.issuer
            )
        }
        Some(v1::outlet::Kind::Webhook(webhook))
            if webhook.format() == v1::WebhookFormat::Slack =>
        {
            format!(
                "Slack at {} with the address in {}.url",
                webhook.endpoint, webhook.key_id
            )
        }
        Some(v1::outlet::Kind::Webhook(webhook)) => {
            format!(
                "webhook to {} with key {}",
                webhook.endpoint, webhook.key_id
            )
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
        Action::RegisterOperator(command) => format!(
            "register operator {}",
            command
                .operator
                .as_ref()
                .map_or("", |operator| &operator.operator_id)
        ),
        Action::RegisterPasskey(command) => register_passkey(command),
        Action::RevokePasskey(command) => format!(
            "revoke a passkey of operator {}{}: {}",
            command.operator_id,
            String::from_iter(command.tenant_id.iter().map(|it| format!(" in {it}"))),
            command.reason
        ),
        Action::GrantRole(command) => format!(
            "grant role to {}",
            command.grant.as_ref().map_or("", |grant| &grant.spiffe_id)
        ),
        Action::RevokeRole(command) => format!(
            "revoke role of {}",
            command.grant.as_ref().map_or("", |grant| &grant.spiffe_id)
        ),
        Action::RegisterNode(command) => format!(
            "register node {}",
            command.node.as_ref().map_or("", |node| &node.name)
        ),
        Action::Contain(command) => {
            let target = command.target.as_ref().map_or_else(String::new, target);
            format!(
                "{} {target}: {}",
                containment_action(command.action()),
                command.reason
            )
        }
        Action::Release(command) => format!(
            "release containment {}{}: {}",
            command.containment_id,
            if command.ends_hold {
                " and its own hold"
            } else {
                ""
            },
            command.reason
        ),
        Action::RegisterOutlet(command) => command.outlet.as_ref().map_or_else(String::new, outlet),
        Action::VerifyOutlet(command) if command.state.is_empty() => {
            format!("verify outlet {}: {}", command.outlet_id, command.reason)
        }
        Action::VerifyOutlet(command) => format!(
            "verify outlet {} with state {:?}: {}",
            command.outlet_id, command.state, command.reason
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
        Action::ActivateRules(command) => {
            format!(
                "activate rules ({} bytes): {}",
                command.rules.len(),
                command.reason
            )
        }
        Action::StageRules(command) => format!(
            "stage a part of a rule bundle ({} bytes)",
            command.deflated.len()
        ),
        Action::ResolveApproval(command) if command.confirmation => format!(
            "confirm their own call of entry {} in session {}",
            command.intent_index, command.session_id
        ),
        Action::ResolveApproval(command) if command.partial => format!(
            "give one of the approvals that the call of entry {} in session {} needs: {}",
            command.intent_index, command.session_id, command.reason
        ),
        Action::ResolveApproval(command) => {
            let scope = match command.scope_until_unix_ns {
                0 => String::new(),
                until => format!(", and like calls until {}", time(until)),
            };
            format!(
                "{} the call of entry {} in session {}{scope}: {}",
                verdict(command.verdict()),
                command.intent_index,
                command.session_id,
                command.reason
            )
        }
        Action::WithdrawApproval(command) => {
            format!(
                "withdraw the approval of the call of entry {} in session {}: {}",
                command.intent_index, command.session_id, command.reason
            )
        }
        Action::PinTool(command) => {
            let how = if command.beside_others {
                "accept"
            } else {
                "pin"
            };
            let tool = if command.server_id.is_empty() {
                command.tool_name.clone()
            } else {
                format!("{}/{}", command.server_id, command.tool_name)
            };
            format!(
                "{how} definition {} of tool {tool}: {}",
                hex::encode(&command.definition_sha256),
                command.reason
            )
        }
        Action::ChangeAgentState(command) => {
            let state = command.state().label().to_ascii_lowercase();
            format!(
                "agent {} becomes {state}: {}",
                command.agent_id, command.reason
            )
        }
        Action::OpenIncident(command) => format!(
            "open incident {}{}: {}",
            command.incident_id,
            taking_in(&command.containment_ids),
            command.title
        ),
        Action::AdvanceIncident(command) => {
            format!(
                "incident {}{} is {}",
                command.incident_id,
                taking_in(&command.containment_ids),
                incident_stage(command.stage())
            )
        }
        Action::RegisterTokenKey(command) => format!(
            "let collector {} sign access tokens of {} as {}, with the key {}",
            command.collector_id,
            command.tenant_id,
            command.issuer,
            command.key.as_ref().map_or("", |key| &key.key_id)
        ),
        Action::RevokeTokenKey(command) => {
            format!("revoke token key {}: {}", command.key_id, command.reason)
        }
        Action::SignOffReview(command) => {
            let from = time(command.from_unix_ns);
            let to = time(command.to_unix_ns);
            let decision = command.decision().label().to_ascii_lowercase();
            format!(
                "sign off the access review of agent {} from {from} to {to} as {decision}: {}",
                command.agent_id, command.reason
            )
        }
        Action::PlaceHold(command) => format!(
            "hold {} for {}",
            command.target.as_ref().map_or_else(String::new, target),
            command.matter
        ),
        Action::EraseSubject(command) => {
            format!(
                "erase subject {} {}{}: {}",
                command.issuer,
                command.subject,
                erasure_terms(action),
                command.ground
            )
        }
        Action::ErasePayloads(command) => {
            let what = match (command.entry_index, command.session_ids.join(", ")) {
                (0, sessions) => format!("session {sessions}"),
                (entry, session) if session.is_empty() => format!("entry {entry}"),
                (entry, session) => format!("entry {entry}, and their copies in session {session}"),
            };
            let terms = erasure_terms(action);
            format!("erase the payloads of {what}{terms}: {}", command.ground)
        }
        Action::WithdrawErasure(command) => format!(
            "withdraw the erasure in entry {}: {}",
            command.order_index, command.reason
        ),
        Action::ActivateExceptions(command) => format!(
            "replace the exceptions of tenant {}: {}",
            command.tenant_id, command.reason
        ),
        Action::SetPrivacyCheck(command) => format!(
            "switch the privacy check of collector {} {}: {}",
            command.collector_id,
            if command.enabled { "on" } else { "off" },
            command.reason
        ),
        Action::SetMapExemption(command) => format!(
            "{} collector {} {} the tool maps: {}",
            if command.exempt { "exempt" } else { "bind" },
            command.collector_id,
            if command.exempt { "from" } else { "to" },
            command.reason
        ),
        Action::ChangePseudonymKeys(command) => {
            let add = command
                .add
                .iter()
                .map(|it| format!("add {}", hex::encode(it)));
            let retire = command
                .retire
                .iter()
                .map(|it| format!("retire {}", hex::encode(it)));
            format!(
                "pseudonym keys of {}: {}: {}",
                command.tenant_id,
                Vec::from_iter(add.chain(retire)).join(", "),
                command.reason
            )
        }
        Action::RaiseApplyVersion(command) => {
            format!(
                "raise the apply version to {}: {}",
                command.to, command.reason
            )
        }
        Action::EndLog(command) => end_log(command),
        Action::ConfirmRecovery(command) => format!(
            "confirm the recovery, and allow actions again: {}",
            command.reason
        ),
        Action::SetRetention(command) => format!(
            "keep payloads of {} for {} days: {}",
            command.tenant_id, command.days, command.reason
        ),
        Action::RegisterServer(command) => format!(
            "register server {}{}",
            command.server_id,
            if command.approved { ", approved" } else { "" }
        ),
        other => form::command_phrase(&v1::Command {
            action: Some(other.clone()),
        })
        .unwrap_or_default(),
    }
}

/// Part of [`action_detail`], so its text must not change.
fn erasure_terms(action: &Action) -> String {
    let mut terms = match action {
        Action::ErasePayloads(command) if !command.quotes.is_empty() => {
            format!(", with {}", count(command.quotes.len(), "quotation"))
        }
        _ => String::new(),
    };
    if action.is_standing_erasure() {
        terms.push_str(", now or when the last hold ends");
    }
    terms
}

/// Part of [`action_detail`], so its text must not change.
fn register_passkey(command: &v1::RegisterPasskey) -> String {
    let passkey = command.passkey.clone().unwrap_or_default();
    let fingerprint = crate::enrolment::fingerprint(&passkey);
    let page = passkey.page_origin;
    let tenants: Vec<_> = command
        .tenants
        .iter()
        .map(|tenant| {
            let limit = if tenant.confirms_only && tenant.groups.is_empty() {
                " (confirms own calls only)"
            } else {
                ""
            };
            let groups = tenant
                .groups
                .iter()
                .map(|it| format!(", approving for {it}"));
            format!(
                "{} as {}{limit}{}",
                tenant.tenant_id,
                tenant.subject,
                String::from_iter(groups)
            )
        })
        .collect();

    format!(
        "register passkey {fingerprint} of operator {}, made on {page}, for {}",
        command.operator_id,
        tenants.join(", ")
    )
}

/// Part of [`action_detail`], so its text must not change.
fn end_log(command: &v1::EndLog) -> String {
    let circumstance = match command.time_repair {
        Some(repair) if repair.wrong_since_unix_ns != 0 => format!(
            ", set time back to {} (wrong since {})",
            time(repair.at_unix_ns),
            time(repair.wrong_since_unix_ns)
        ),
        Some(repair) => format!(", set time back to {}", time(repair.at_unix_ns)),
        None if command.loss.is_some() => " after a loss".to_owned(),
        None => String::new(),
    };

    format!(
        "end the log{}, and go on in {}: {}",
        circumstance, command.successor_origin, command.reason
    )
}

/// Writes a number with its noun, such as `1 rule` or `2 entries`.
pub fn count(number: impl std::fmt::Display, noun: &str) -> String {
    match (number.to_string().as_str(), noun) {
        ("1", _) => format!("1 {noun}"),
        (many, "entry") => format!("{many} entries"),
        (many, "guess" | "match" | "batch") => format!("{many} {noun}es"),
        (many, _) => format!("{many} {noun}s"),
    }
}

/// Describes an expiry that is `seconds` away.
pub fn ends_in(seconds: u64) -> String {
    match seconds / DAY_S {
        0 if seconds == 0 => "HAS ENDED".to_owned(),
        0 => "ends within a day".to_owned(),
        days => format!("ends in {}", count(days, "day")),
    }
}

/// Formats a tree size as a count of entries, naming the log unless it is the first.
pub fn entries_in_words(size: TreeSize) -> String {
    match logs::log_of(size.0) {
        0 => count(size, "entry"),
        log => format!("{} of log {log}", count(size.within_log(), "entry")),
    }
}

/// Returns the names of a checkpoint's cosigners.
pub fn cosigners(checkpoint: &VerifiedCheckpoint) -> String {
    checkpoint
        .cosigners
        .iter()
        .map(|cosigner| cosigner.name.as_str())
        .collect::<Vec<_>>()
        .join(" ")
}
