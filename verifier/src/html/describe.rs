//! Human-readable descriptions of entries. The text is not escaped yet.

use proofline_proto::v1::{self, event::Body as EventBody};
use prost::Message as _;
use v1::entry_core::Body;

use crate::completeness::EntryKeys;
use crate::entry::LogEntry;
use crate::evidence::facts;
use crate::registry::command_in_words;

/// Describes an entry's action, its target and any amount of money.
pub(super) fn of_entry(entry: &LogEntry) -> String {
    if let Some(body) = entry.event.as_ref().and_then(|event| event.body.as_ref()) {
        return of_event(body);
    }
    match &entry.body {
        Body::Containment(of) => containment(of),
        Body::Command(of) => command(of, entry),
        Body::Rejection(of) => joined(["event rejected:", &named(of.reason().as_str_name(), "REJECTION_REASON_")]),
        other => facts::entry_kind(other).to_owned(),
    }
}

/// Describes the observer of an event.
pub(super) fn vantage(vantage: v1::Vantage) -> &'static str {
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
    let words = value.trim_start_matches(prefix).replace('_', " ").to_lowercase();
    if words == "unspecified" { String::new() } else { words }
}

fn joined<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
}

fn of_event(body: &EventBody) -> String {
    let kind = facts::event_kind(body);
    match body {
        EventBody::ActionIntent(it) => {
            let tool = it.tool.as_ref().map_or("", |tool| tool.name.as_str());
            let verb = named(it.verb().as_str_name(), "ACTION_VERB_");
            let what = [tool, &verb, kind].into_iter().find(|name| !name.is_empty()).unwrap_or_default();
            joined([what, &uris(&it.resources), &amount(it.amount_minor)])
        }
        EventBody::ActionOutcome(it) => {
            let touched = uris(it.accesses.iter().filter_map(|access| access.resource.as_ref()));
            joined(["outcome:", &named(it.status().as_str_name(), "OUTCOME_STATUS_"), &touched, &amount(it.amount_minor)])
        }
        EventBody::DataAccess(it) => joined([kind, &named(it.verb().as_str_name(), "ACTION_VERB_"), &uris(&it.resource)]),
        EventBody::CredentialUsed(it) => joined([kind, &uris(&it.target)]),
        EventBody::ModelCall(it) => joined([kind, &it.request_model]),
        EventBody::MemoryAccess(it) => joined([kind, &named(it.verb().as_str_name(), "MEMORY_VERB_"), &it.store_id, &it.record_id]),
        EventBody::SubAgentSpawned(it) => joined([kind, &it.child_agent_id, &it.child_session_id]),
        EventBody::HandedOff(it) => joined([kind, &it.to_session_id]),
        EventBody::McpConnected(it) => joined([kind, &it.server_id]),
        EventBody::ToolDefined(it) => joined([kind, &it.server_id, &it.name]),
        EventBody::AgentSeen(it) => joined([kind, &it.description]),
        EventBody::Annotation(it) => joined([kind, &it.key, &it.value]),
        _ => kind.to_owned(),
    }
}

fn uris<'a>(resources: impl IntoIterator<Item = &'a v1::Resource>) -> String {
    resources.into_iter().map(|it| it.uri.as_str()).collect::<Vec<_>>().join(", ")
}

/// Events do not say in which currency an amount is.
fn amount(minor: u64) -> String {
    if minor == 0 { String::new() } else { format!("({minor} minor units)") }
}

fn containment(containment: &v1::Containment) -> String {
    let target = |it: &v1::Target| {
        let id = if it.id.is_empty() { &it.tenant_id } else { &it.id };
        joined([named(it.kind().as_str_name(), "TARGET_KIND_").as_str(), id])
    };
    let targets: Vec<_> = containment.targets.iter().map(target).collect();
    let change = named(containment.change().as_str_name(), "CONTAINMENT_CHANGE_");
    let action = named(containment.action().as_str_name(), "CONTAINMENT_ACTION_");
    let reason = if containment.reason.is_empty() { String::new() } else { format!(" ({})", containment.reason) };
    format!("containment {} {change}: {action}, {}{reason}", containment.containment_id, targets.join(", "))
}

fn command(signed: &v1::SignedCommand, entry: &LogEntry) -> String {
    let action = v1::Command::decode(&signed.command[..]).ok().and_then(|it| it.action);
    let keys = EntryKeys::of(entry).carried;
    let about: Vec<_> = keys.iter().map(|key| key.value.as_str()).collect();
    let signers: Vec<_> = signed.signatures.iter().map(|it| it.operator_id.as_str()).collect();
    joined([action.as_ref().map_or("command", command_in_words), &about.join(", "), "signed by", &signers.join(", ")])
}
