//! One action, from the prompt to its outcome: which links of the chain are on record, and which
//! are absent.

use proofline_proto::v1;
use thiserror::Error;
use v1::event::Body;

use crate::coordinate::EntryIndex;
use crate::entry::LogEntry;

/// A link of the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkName {
    /// The prompt or plan that the action follows from.
    Intent,
    /// The verdict of the ledger's rules, or of an external policy engine.
    PolicyDecision,
    /// The credential used.
    Credential,
    /// The session of the action.
    Session,
    /// What the agent was about to do.
    Action,
    /// The action's outcome.
    Outcome,
}

impl LinkName {
    /// Returns the display name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Intent => "intent",
            Self::PolicyDecision => "policy decision",
            Self::Credential => "credential",
            Self::Session => "session",
            Self::Action => "action",
            Self::Outcome => "outcome",
        }
    }

    /// Returns the message to show when the link is absent.
    #[must_use]
    pub const fn absence(self) -> &'static str {
        match self {
            Self::Intent => "no prompt or plan was declared before it",
            Self::PolicyDecision => {
                "no rules were in force, and no decision of an engine outside is on record"
            }
            Self::Credential => "no credential is named",
            Self::Session => "no session is bound",
            Self::Action => "no record of what was to be done",
            Self::Outcome => "no record of what came of it",
        }
    }
}

/// A link that is on record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainLink {
    /// The entry that shows it.
    pub index: EntryIndex,
    /// A one-line description.
    pub detail: String,
}

/// The chain of one action, in its order; `None` where a link is absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// Every link once.
    pub links: Vec<(LinkName, Option<ChainLink>)>,
}

impl Explanation {
    /// Returns the links that are absent.
    pub fn absent(&self) -> impl Iterator<Item = LinkName> {
        self.links
            .iter()
            .filter(|(_, found)| found.is_none())
            .map(|(name, _)| *name)
    }
}

/// The entry does not describe an action.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error(
    "entry {0} is not among the session's entries, or is not an action: choose an intent, an \
     outcome, a data access or a model call"
)]
pub struct NotAnAction(pub EntryIndex);

/// Explains the action that the entry at `at` describes, from all entries of its session.
///
/// # Errors
/// [`NotAnAction`].
pub fn explain(entries: &[LogEntry], at: EntryIndex) -> Result<Explanation, NotAnAction> {
    let events: Vec<EventEntry<'_>> = entries.iter().filter_map(EventEntry::of).collect();
    let selected = events
        .iter()
        .copied()
        .find(|it| it.entry.index == at)
        .ok_or(NotAnAction(at))?;
    let (action, outcome) = match selected.body {
        Body::ActionIntent(_) => (Some(selected), outcome_of(&events, selected)),
        Body::ActionOutcome(it) => (intent_named(&events, &it.intent_event_id), Some(selected)),
        // An event that only a target or a provider reports is both action and outcome.
        Body::DataAccess(_) | Body::ModelCall(_) | Body::MemoryAccess(_) => {
            (Some(selected), Some(selected))
        }
        _ => return Err(NotAnAction(at)),
    };
    let decided = action.unwrap_or(selected);
    let links = vec![
        (LinkName::Intent, prompt(&events, decided)),
        (LinkName::PolicyDecision, policy_decision(&events, decided)),
        (LinkName::Credential, credential(&events, decided)),
        (
            LinkName::Session,
            entries
                .iter()
                .find(|it| session_id(it) == session_id(decided.entry))
                .and_then(session),
        ),
        (
            LinkName::Action,
            action.map(|it| it.found(describe_action(it.body) + &seen_by(&events, it))),
        ),
        (
            LinkName::Outcome,
            outcome.map(|it| it.found(describe_outcome(it.body))),
        ),
    ];
    Ok(Explanation { links })
}

/// An entry with its decoded event and body.
#[derive(Clone, Copy)]
struct EventEntry<'a> {
    entry: &'a LogEntry,
    event: &'a v1::Event,
    body: &'a Body,
}

impl<'a> EventEntry<'a> {
    fn of(entry: &'a LogEntry) -> Option<Self> {
        let event = entry.event.as_ref()?;
        Some(Self {
            entry,
            event,
            body: event.body.as_ref()?,
        })
    }

    fn found(&self, detail: String) -> ChainLink {
        ChainLink {
            index: self.entry.index,
            detail,
        }
    }
}

fn intent_named<'a>(events: &[EventEntry<'a>], id: &[u8]) -> Option<EventEntry<'a>> {
    events
        .iter()
        .copied()
        .find(|it| matches!(it.body, Body::ActionIntent(_)) && it.event.event_id == id)
}

/// Returns the first outcome that any report of the call has. `unknown` counts only if there is no
/// other.
fn outcome_of<'a>(events: &[EventEntry<'a>], intent: EventEntry<'_>) -> Option<EventEntry<'a>> {
    let first = |of: &EventEntry<'_>| of.entry.same_call_as().unwrap_or(of.entry.index);
    let reports = events
        .iter()
        .filter(|it| matches!(it.body, Body::ActionIntent(_)) && first(it) == first(&intent));
    let ids: Vec<_> = reports.map(|it| &it.event.event_id).collect();
    let outcomes = events.iter().filter_map(|it| match it.body {
        Body::ActionOutcome(outcome) if ids.contains(&&outcome.intent_event_id) => {
            Some((outcome.status(), *it))
        }
        _ => None,
    });
    outcomes
        .min_by_key(|(status, _)| *status == v1::OutcomeStatus::Unknown)
        .map(|(_, outcome)| outcome)
}

/// Returns the intent that the action names as its cause, or else the last that was declared before
/// it.
fn prompt(events: &[EventEntry<'_>], action: EventEntry<'_>) -> Option<ChainLink> {
    let declared = |it: &&EventEntry<'_>| {
        matches!(it.body, Body::IntentDeclared(_)) && it.entry.index < action.entry.index
    };
    let cause = action
        .event
        .session
        .as_ref()
        .map(|it| it.parent_event_id.as_slice())
        .filter(|it| !it.is_empty());
    let named = events
        .iter()
        .filter(declared)
        .find(|it| Some(it.event.event_id.as_slice()) == cause);
    let found = named.or_else(|| events.iter().rev().find(declared))?;
    let Body::IntentDeclared(it) = found.body else {
        return None;
    };
    let said = if it.summary_ref.is_empty() {
        &it.template
    } else {
        &it.summary_ref
    };
    let purpose = action
        .entry
        .purpose_ids()
        .next()
        .unwrap_or(&it.declared_purpose);
    Some(found.found(if purpose.is_empty() {
        said.clone()
    } else {
        format!("{said} for {purpose}").trim_start().to_owned()
    }))
}

/// The ledger's own decision counts if rules were in force; an external engine's counts if it names
/// the action.
fn policy_decision(events: &[EventEntry<'_>], action: EventEntry<'_>) -> Option<ChainLink> {
    let by_rules = action
        .entry
        .decision
        .as_ref()
        .filter(|it| !it.rule_set_digest.is_empty())
        .map(|decision| {
            let rules: Vec<&str> = decision
                .findings
                .iter()
                .map(|it| it.rule_id.as_str())
                .collect();
            let verdict = if action.event.history {
                "none, since it is history"
            } else {
                decision.verdict().label()
            };
            action.found(if rules.is_empty() {
                verdict.to_owned()
            } else {
                format!("{verdict}: {}", rules.join(", "))
            })
        });
    by_rules.or_else(|| {
        events.iter().find_map(|it| match it.body {
            Body::PolicyDecision(said) if said.intent_event_id == action.event.event_id => {
                let verdict = said.verdict().label();
                Some(it.found(format!("{verdict} by {} {}", said.engine, said.policy_id)))
            }
            _ => None,
        })
    })
}

/// Returns where the credential of the action was issued, or else where the session showed it
/// first.
fn credential(events: &[EventEntry<'_>], action: EventEntry<'_>) -> Option<ChainLink> {
    let of = |it: &EventEntry<'_>| {
        it.event
            .attribution
            .as_ref()
            .and_then(|it| it.credential.clone())
            .filter(|it| !it.credential_id.is_empty())
    };
    let id = action.entry.credential_id()?;
    let issued = events.iter().find_map(|it| match it.body {
        Body::CredentialIssued(issued) => issued
            .credential
            .as_ref()
            .filter(|it| it.credential_id == id)
            .map(|_| it.found(format!("{id}, issued"))),
        _ => None,
    });
    issued.or_else(|| {
        Some(
            match events
                .iter()
                .find(|it| of(it).is_some_and(|it| it.credential_id == id))
            {
                Some(first) => first.found(format!(
                    "{id}, first shown; no record of its issue in the session"
                )),
                None => action.found(format!(
                    "{id}, inherited from the session that spawned this one"
                )),
            },
        )
    })
}

fn session_id(entry: &LogEntry) -> Option<&str> {
    entry
        .session
        .as_ref()
        .map(|place| place.session_id.as_str())
}

fn session(first: &LogEntry) -> Option<ChainLink> {
    let place = first.session.as_ref()?;
    let attribution = first.event.as_ref().and_then(|it| it.attribution.as_ref());
    let by = attribution
        .and_then(|it| it.agent.as_ref())
        .map_or("an unnamed agent", |it| it.agent_id.as_str());
    let of = attribution
        .and_then(|it| it.initiator.as_ref())
        .map_or("nobody named", |it| it.subject.as_str());
    Some(ChainLink {
        index: first.index,
        detail: format!("{} by {by} for {of}", place.session_id),
    })
}

fn describe_action(body: &Body) -> String {
    match body {
        Body::ActionIntent(it) => {
            let verb = it.verb().label();
            let tool = it.tool.as_ref().map_or("", |tool| tool.name.as_str());
            let resources: Vec<&str> = it.resources.iter().map(|it| it.uri.as_str()).collect();
            format!("{verb} {tool} {}", resources.join(" "))
                .trim_end()
                .to_owned()
        }
        Body::DataAccess(it) => format!(
            "access to {}",
            it.resource.as_ref().map_or("", |it| it.uri.as_str())
        ),
        Body::ModelCall(it) => format!("model call to {}", it.request_model),
        Body::MemoryAccess(it) => format!("memory {} {}", it.store_id, it.record_id),
        _ => String::new(),
    }
}

/// Lists the vantages that reported a call, if there are several.
fn seen_by(events: &[EventEntry<'_>], action: EventEntry<'_>) -> String {
    let first = action.entry.same_call_as().unwrap_or(action.entry.index);
    let is_report = |it: &&EventEntry<'_>| {
        matches!(it.body, Body::ActionIntent(_))
            && (it.entry.index == first || it.entry.same_call_as() == Some(first))
    };
    let vantage = |it: &EventEntry<'_>| it.event.vantage().label().to_owned();
    let reports: Vec<_> = events
        .iter()
        .filter(is_report)
        .map(|it| format!("{} in entry {}", vantage(it), it.entry.index))
        .collect();
    if reports.len() < 2 {
        String::new()
    } else {
        format!(", seen by {}", reports.join(", "))
    }
}

fn describe_outcome(body: &Body) -> String {
    let status = |it: v1::OutcomeStatus| it.label().to_owned();
    match body {
        Body::ActionOutcome(it) if it.error_type.is_empty() => {
            format!("{}, {} records", status(it.status()), it.records)
        }
        Body::ActionOutcome(it) => format!("{}: {}", status(it.status()), it.error_type),
        Body::DataAccess(it) => format!("{}, {} records", status(it.status()), it.records),
        Body::ModelCall(it) => format!(
            "{}, {} tokens",
            status(it.status()),
            it.input_tokens.saturating_add(it.output_tokens)
        ),
        Body::MemoryAccess(it) => format!("{} records", it.records),
        _ => String::new(),
    }
}
