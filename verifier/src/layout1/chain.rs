//! The links of a sampled action: its prompt, its credential and its outcome.

use proofline_proofs::LogEntry;
use proofline_proto::v1::{self, event::Body};

/// The links that the file has.
pub(super) struct Chain<'a> {
    pub(super) prompt: Option<Link<'a>>,
    pub(super) credential: Option<String>,
    pub(super) outcome: Option<Link<'a>>,
}

pub(super) struct Link<'a> {
    pub(super) entry: &'a LogEntry,
    pub(super) detail: String,
}

impl<'a> Chain<'a> {
    /// Finds the links of an action among the entries of its session, and of the sessions above it.
    pub(super) fn from_entries(entries: &'a [LogEntry], action: &LogEntry) -> Self {
        Self {
            prompt: prompt(entries, action),
            credential: credential(entries, action),
            outcome: outcome(entries, action),
        }
    }
}

pub(super) fn body(entry: &LogEntry) -> Option<&Body> {
    entry.event.as_ref()?.body.as_ref()
}

/// Returns the intent that the action names as its cause, or else the last that was declared before
/// it.
fn prompt<'a>(entries: &'a [LogEntry], action: &LogEntry) -> Option<Link<'a>> {
    let mut declared = entries
        .iter()
        .filter(|entry| entry.index < action.index)
        .filter_map(|entry| match body(entry)? {
            Body::IntentDeclared(intent) => Some((entry, intent)),
            _ => None,
        });
    let cause = action
        .event
        .as_ref()?
        .session
        .as_ref()
        .map(|session| session.parent_event_id.as_slice())
        .filter(|id| !id.is_empty());
    let named = declared.clone().find(|(entry, _)| event_id(entry) == cause);
    let (entry, intent) = named.or_else(|| declared.next_back())?;

    let summary = if intent.summary_ref.is_empty() {
        &intent.template
    } else {
        &intent.summary_ref
    };
    let purpose = action
        .purpose_ids()
        .next()
        .unwrap_or(&intent.declared_purpose);
    let detail = if purpose.is_empty() {
        summary.clone()
    } else {
        format!("{summary} for {purpose}").trim_start().to_owned()
    };
    Some(Link { entry, detail })
}

/// Names the credential of the action, and says where it comes from.
fn credential(entries: &[LogEntry], action: &LogEntry) -> Option<String> {
    let id = action.credential_id()?;
    let is_same = |credential: Option<&v1::Credential>| {
        credential.is_some_and(|credential| credential.credential_id == id)
    };
    let mut events = entries
        .iter()
        .filter_map(|entry| entry.event.as_ref())
        .filter(|event| event.body.is_some());

    let issues = |event: &v1::Event| matches!(&event.body, Some(Body::CredentialIssued(issued)) if is_same(issued.credential.as_ref()));
    let origin = if events.clone().any(issues) {
        "issued"
    } else if events.any(|event| {
        is_same(
            event
                .attribution
                .as_ref()
                .and_then(|attribution| attribution.credential.as_ref()),
        )
    }) {
        "first shown; no record of its issue in the session"
    } else {
        "inherited from the session that spawned this one"
    };
    Some(format!("{id}, {origin}"))
}

/// Returns the first outcome that any report of the call has. `unknown` counts only if there is no
/// other.
fn outcome<'a>(entries: &'a [LogEntry], action: &LogEntry) -> Option<Link<'a>> {
    let first_report = |entry: &LogEntry| entry.same_call_as().unwrap_or(entry.index);
    let is_report = |entry: &&LogEntry| {
        matches!(body(entry), Some(Body::ActionIntent(_)))
            && first_report(entry) == first_report(action)
    };
    let reports: Vec<_> = entries
        .iter()
        .filter(is_report)
        .filter_map(event_id)
        .collect();

    let outcomes = entries.iter().filter_map(|entry| match body(entry)? {
        Body::ActionOutcome(outcome) if reports.contains(&outcome.intent_event_id.as_slice()) => {
            Some((entry, outcome))
        }
        _ => None,
    });
    let (entry, outcome) =
        outcomes.min_by_key(|(_, outcome)| outcome.status() == v1::OutcomeStatus::Unknown)?;

    let status = outcome.status().label();
    let detail = match outcome.error_type.as_str() {
        "" => format!("{status}, {} records", outcome.records),
        error => format!("{status}: {error}"),
    };
    Some(Link {
        entry,
        detail: detail.to_lowercase(),
    })
}

fn event_id(entry: &LogEntry) -> Option<&[u8]> {
    entry.event.as_ref().map(|event| event.event_id.as_slice())
}
