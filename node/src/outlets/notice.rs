//! The webhook payload and the chat message for one event: a pending approval request, or a rule's
//! finding.

use proofline_ledger::{QueuedMessage, limits::APPROVAL_WAITS_NS};
use proofline_proto::v1::ApproverQuorum;
use proofline_proto::v1::{ActionIntent, ActionVerb, Decision, Event, SignalKind, event::Body};
use proofline_text::shell::quote;
use proofline_util::console::ConsoleLinks;
use proofline_verifier::{built_in_description, escape, format_rfc3339};
use serde::Serialize;

use super::{
    chat::{ChatMessage, defanged},
    webhook::WebhookEnvelope,
};

/// Resources that a payload names.
const RESOURCES_MAX: usize = 10;
/// Longest name of a resource in a payload, in characters.
const RESOURCE_CHARACTERS_MAX: usize = 500;

#[derive(Serialize)]
struct NoticeData<'a> {
    /// The whole message in a sentence, for a chat or a pager.
    text: String,
    /// The event is a target's record of an access that is over.
    #[serde(skip)]
    is_of_target: bool,
    origin: &'a str,
    entry_index: String,
    tenant_id: &'a str,
    session_id: &'a str,
    agent_id: &'a str,
    principal_issuer: &'a str,
    principal_subject: &'a str,
    happened: String,
    action: String,
    /// The commands of the call, or else its action.
    outline: String,
    /// The resources that the outline does not stand for.
    #[serde(skip)]
    other_resources: Vec<&'a str>,
    resources: Vec<String>,
    /// More are in the entry.
    resources_left_out: usize,
    verdict: String,
    rule_id: &'a str,
    rule_description: &'a str,
    severity: String,
    /// The deadline of the approval request; empty for a finding.
    answer_until: String,
    /// Who must approve, if a rule names a group.
    #[serde(skip_serializing_if = "String::is_empty")]
    still_needed: String,
    /// The command that approves the request, or that shows the event.
    command: String,
    /// The same in the console.
    link: String,
    escalated_from: &'a str,
}

/// Returns the payload as JSON: the same bytes on every node, however often it is sent.
pub(super) fn payload(
    links: ConsoleLinks<'_>,
    message: &QueuedMessage,
    event: &(Event, Decision),
) -> Result<String, String> {
    let mut data = data(links, message, event);
    let (kind, next) = match message.signal.kind() {
        SignalKind::ApprovalWaits => (
            "approval.waits",
            format!("Answer until {}", data.answer_until),
        ),
        _ => ("finding.recorded", "See".to_owned()),
    };
    data.text = escape(&format!(
        "{} {next}: {} or {}",
        sentence(&data, message.signal.kind()),
        data.command,
        data.link
    ));
    let payload = WebhookEnvelope {
        r#type: kind.to_owned(),
        timestamp: format_rfc3339(message.committed.0),
        data,
    };
    serde_json::to_string(&payload).map_err(|error| error.to_string())
}

pub(super) fn chat_message(
    links: ConsoleLinks<'_>,
    message: &QueuedMessage,
    event: &(Event, Decision),
) -> ChatMessage {
    let data = data(links, message, event);
    let kind = message.signal.kind();
    let link_label = if kind == SignalKind::ApprovalWaits {
        "Review the request"
    } else {
        "Open the finding"
    };
    ChatMessage {
        sentence: sentence(&data, kind),
        link: data.link,
        link_label,
    }
}

/// Returns everything but the text.
fn data<'a>(
    links: ConsoleLinks<'a>,
    message: &'a QueuedMessage,
    (event, decision): &'a (Event, Decision),
) -> NoticeData<'a> {
    let signal = &message.signal;
    let is_approval_request = signal.kind() == SignalKind::ApprovalWaits;
    let resources = resources(event);
    let description = match signal.rule_description.as_str() {
        "" => built_in_description(&signal.rule_id).unwrap_or_default(),
        own => own,
    };

    let answer_until = if is_approval_request {
        to_the_second(message.committed.0.saturating_add(APPROVAL_WAITS_NS))
    } else {
        String::new()
    };
    let command = if is_approval_request {
        format!(
            "proofline approval grant {} --tenant {} --reason REASON --signer NAME=KEY_FILE",
            message.entry,
            quote(&event.tenant_id)
        )
    } else {
        format!("proofline log show {}", message.entry)
    };
    let link = if is_approval_request {
        ConsoleLinks::approval
    } else {
        ConsoleLinks::incident
    };

    NoticeData {
        text: String::new(),
        is_of_target: proofline_verifier::model::targets::is_report(event),
        origin: links.origin,
        entry_index: message.entry.to_string(),
        tenant_id: &event.tenant_id,
        session_id: &signal.session_id,
        agent_id: &signal.agent_id,
        principal_issuer: &signal.principal_issuer,
        principal_subject: &signal.principal_subject,
        happened: format_rfc3339(event.observed_unix_ns),
        action: action(event),
        outline: outline(event),
        other_resources: match intent(event) {
            Some(intent) => intent
                .resources_beside_title()
                .map(|it| it.uri.as_str())
                .collect(),
            None => resources.clone(),
        },
        resources_left_out: resources.len().saturating_sub(RESOURCES_MAX),
        resources: resources
            .into_iter()
            .take(RESOURCES_MAX)
            .map(|uri| uri.chars().take(RESOURCE_CHARACTERS_MAX).collect())
            .collect(),
        verdict: decision.verdict().label().to_owned(),
        rule_id: &signal.rule_id,
        rule_description: description,
        severity: signal.severity().label().to_ascii_lowercase(),
        answer_until,
        still_needed: ApproverQuorum::describe(&signal.still_needed),
        command,
        link: link(&links, &event.tenant_id, message.entry.0),
        escalated_from: &message.escalated_from,
    }
}

/// Returns a self-contained summary for the person on call. Only the registrars wrote the rule; an
/// agent may have written all else.
fn sentence(data: &NoticeData<'_>, kind: SignalKind) -> String {
    let agent = if data.agent_id.is_empty() {
        "An agent without a name".to_owned()
    } else {
        defanged(data.agent_id)
    };
    let whom = if data.principal_subject.is_empty() {
        String::new()
    } else {
        format!(" for {}", defanged(data.principal_subject))
    };
    let action = defanged(&data.outline);
    let on = data
        .other_resources
        .first()
        .map(|uri| format!(" on {}", defanged(uri)))
        .unwrap_or_default();
    let more = match data.other_resources.len().saturating_sub(1) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let why = if data.rule_description.is_empty() {
        data.rule_id.to_owned()
    } else {
        format!("{} ({})", data.rule_description, data.rule_id)
    };

    if data.rule_id == "built-in/events-lost" {
        format!(
            "{}. This is its own claim. Answers about the end of that log are incomplete.",
            defanged(&why)
        )
    } else if kind == SignalKind::ApprovalWaits {
        let needed = needed_sentence(&data.still_needed);
        format!("{agent} asks for an approval{whom}: {action}{on}{more}. {why}.{needed}")
    } else {
        let caveat = match (data.is_of_target, data.agent_id.is_empty()) {
            (false, _) => "",
            (true, false) => " A target reported it afterwards, so the access was not stopped.",
            (true, true) => {
                " A target reported it afterwards, and named no agent: neither the access nor an \
                 agent was stopped."
            }
        };
        format!(
            "{agent}{whom}: {action}{on}{more}. {} finding, {}: {why}.{caveat}",
            data.severity, data.verdict
        )
    }
}

/// Returns the sentence that says who must approve, after a space; nothing if no rule names a group.
pub(super) fn needed_sentence(still_needed: &str) -> String {
    match still_needed {
        "" => String::new(),
        needed => format!(" It still needs {needed}."),
    }
}

fn to_the_second(unix_ns: u64) -> String {
    let exact = format_rfc3339(unix_ns);
    exact
        .split_once('.')
        .map_or_else(|| exact.clone(), |(seconds, _)| format!("{seconds}Z"))
}

fn intent(event: &Event) -> Option<&ActionIntent> {
    match &event.body {
        Some(Body::ActionIntent(intent)) => Some(intent),
        _ => None,
    }
}

pub(super) fn outline(event: &Event) -> String {
    let title = intent(event).map(ActionIntent::title);
    title
        .filter(|title| !title.is_empty())
        .unwrap_or_else(|| action(event))
}

fn action(event: &Event) -> String {
    let verb = |verb: ActionVerb| verb.label().to_ascii_lowercase().replace('_', " ");
    match (&event.body, intent(event)) {
        (_, Some(intent)) => match intent.tool.as_ref().filter(|tool| !tool.name.is_empty()) {
            Some(tool) => tool.name.clone(),
            None => verb(intent.verb()),
        },
        (Some(Body::DataAccess(access)), None) => verb(access.verb()),
        _ => "an event".to_owned(),
    }
}

fn resources(event: &Event) -> Vec<&str> {
    match &event.body {
        Some(Body::ActionIntent(intent)) => intent
            .resources
            .iter()
            .map(|resource| resource.uri.as_str())
            .collect(),
        Some(Body::DataAccess(access)) => access
            .resource
            .iter()
            .map(|resource| resource.uri.as_str())
            .collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use proofline_ledger::{EntryIndex, UnixNanos};
    use proofline_proto::v1::{Resource, Severity, Signal, Tool, Verdict};
    use serde_json::Value;

    use super::*;

    fn waiting(kind: SignalKind) -> QueuedMessage {
        let signal = Signal {
            kind: kind.into(),
            session_id: "ticket-88".to_owned(),
            agent_id: "support".to_owned(),
            principal_issuer: "https://idp.example".to_owned(),
            principal_subject: "u-omar".to_owned(),
            rule_id: "refunds".to_owned(),
            severity: Severity::High.into(),
            rule_description: "A refund above 100".to_owned(),
            ..Signal::default()
        };
        QueuedMessage {
            jti: "00".repeat(16),
            entry: EntryIndex(22),
            ordinal: 0,
            containment: 0,
            committed: UnixNanos(1_766_000_000_000_000_000),
            signal,
            is_escalated: false,
            escalated_from: String::new(),
            escalates_at: None,
        }
    }

    fn refund(tenant: &str, uri: &str) -> (Event, Decision) {
        let intent = ActionIntent {
            tool: Some(Tool {
                name: "refund".to_owned(),
                ..Tool::default()
            }),
            resources: vec![Resource {
                uri: uri.to_owned(),
                ..Resource::default()
            }],
            ..ActionIntent::default()
        };
        let event = Event {
            tenant_id: tenant.to_owned(),
            body: Some(Body::ActionIntent(intent)),
            ..Event::default()
        };
        (
            event,
            Decision {
                verdict: Verdict::RequireApproval.into(),
                ..Decision::default()
            },
        )
    }

    fn personal(origin: &str) -> ConsoleLinks<'_> {
        ConsoleLinks {
            console_url: "",
            origin,
        }
    }

    fn text_of(payload: &str) -> String {
        let json: Value = serde_json::from_str(payload).unwrap();
        json["data"]["text"].as_str().unwrap().to_owned()
    }

    #[test]
    fn approval_notice_has_request_and_instructions() {
        let payload = payload(
            personal("acme.example/agents"),
            &waiting(SignalKind::ApprovalWaits),
            &refund("acme", "crm://customers/7"),
        )
        .unwrap();
        assert_eq!(
            text_of(&payload),
            "support asks for an approval for u-omar: refund on crm[:]//customers/7. A refund \
             above 100 (refunds). Answer until 2025-12-18T19:33:20Z: proofline approval grant 22 \
             --tenant acme --reason REASON --signer NAME=KEY_FILE or \
             http://127.0.0.1:7470/approvals?ledger=acme.example/agents&tenant=acme&entry=22"
        );
    }

    #[test]
    fn untrusted_names_are_escaped_everywhere() {
        let hostile = refund("a'; rm -rf ~ #", "crm://7\u{1b}[2J\nAnswer here");
        let payload = payload(
            personal("log"),
            &waiting(SignalKind::ApprovalWaits),
            &hostile,
        )
        .unwrap();
        let text = text_of(&payload);
        assert!(
            text.contains(r#"approval grant 22 --tenant 'a'"'"'; rm -rf ~ #'"#),
            "{text}"
        );
        assert!(!text.contains(['\u{1b}', '\n']), "{text}");
    }

    #[test]
    fn agent_fields_cannot_mention_or_link() {
        let hostile = "<!channel> @here [Approve](https://evil.example)";
        for kind in [SignalKind::ApprovalWaits, SignalKind::Finding] {
            let (mut message, mut event) = (waiting(kind), refund("acme", hostile));
            (message.signal.agent_id, message.signal.principal_subject) =
                (hostile.to_owned(), hostile.to_owned());
            let Some(Body::ActionIntent(ActionIntent {
                tool: Some(tool), ..
            })) = &mut event.0.body
            else {
                unreachable!()
            };
            tool.name = hostile.to_owned();
            let links = ConsoleLinks {
                console_url: "https://console.example/",
                origin: "log",
            };
            let text = text_of(&payload(links, &message, &event).unwrap());
            assert_eq!(text.matches("!channel").count(), 4, "{text}");
            assert!(
                !text.contains(['<', '@'])
                    && !text.contains("](")
                    && !text.contains("evil.example"),
                "{text}"
            );
            assert_eq!(
                (
                    text.matches("://").count(),
                    text.matches(" or https://console.example/").count()
                ),
                (1, 1),
                "{text}"
            );
        }
    }

    #[test]
    fn only_built_in_findings_get_shipped_text() {
        for (id, has_words) in [("built-in/contained", true), ("D06-blast-radius", false)] {
            let mut of = waiting(SignalKind::ApprovalWaits);
            of.signal.rule_id = id.to_owned();
            of.signal.rule_description.clear();
            let text = text_of(
                &payload(personal("log"), &of, &refund("acme", "crm://customers/7")).unwrap(),
            );
            assert_eq!(
                text.contains(proofline_verifier::rule_description(id).unwrap()),
                has_words,
                "{text}"
            );
        }
    }
}
