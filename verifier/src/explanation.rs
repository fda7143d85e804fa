//! One action, from the prompt to its outcome: which links of the chain are on record, and which
//! are absent.

use proofline_proofs::{EntryIndex, LogEntry};
use proofline_proto::v1;
use thiserror::Error;
use v1::event::Body;

use crate::model::{
    call,
    fold::{Call, Calls, End},
};
use crate::{describe, markup};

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
pub fn explain(entries: &[LogEntry], at: EntryIndex) -> Result<Explanation, NotAnAction> {
    let events: Vec<EventEntry<'_>> = entries.iter().filter_map(EventEntry::from_entry).collect();
    let selected = events
        .iter()
        .copied()
        .find(|event| event.entry.index == at)
        .ok_or(NotAnAction(at))?;

    let calls = Calls::from_iter(entries);
    let attempt = calls.attempt_of(at.0);
    let event_at = |index| events.iter().copied().find(|it| it.entry.index.0 == index);

    let (action, outcome) = match selected.body {
        Body::ActionIntent(_) => {
            // A held call ends with its retry, unless it has an outcome of its own.
            let own = attempt.and_then(|it| Some(it.outcome()?.index));
            let outcome = own.or_else(|| {
                let mut whole = calls.whole().into_iter();
                let call = whole.find(|it| it.reports.iter().any(|it| it.index == at.0))?;
                Some(call.outcome()?.index)
            });
            (Some(selected), outcome.and_then(event_at))
        }
        Body::ActionOutcome(_) => {
            let report = attempt.and_then(|it| it.report_of(at.0));
            (report.and_then(|it| event_at(it.index)), Some(selected))
        }
        // An event that only a target or a provider reports is both action and outcome.
        Body::DataAccess(_) | Body::ModelCall(_) | Body::MemoryAccess(_) => {
            (Some(selected), Some(selected))
        }
        _ => return Err(NotAnAction(at)),
    };

    let decided = action.unwrap_or(selected);
    let stricter = attempt
        .and_then(|it| it.strictest())
        .filter(|it| it.is_blocked() && call::verdict(decided.entry) != it.verdict());
    let judged = stricter
        .and_then(|it| event_at(it.index))
        .unwrap_or(decided);
    let links = vec![
        (LinkName::Intent, prompt(&events, decided)),
        (LinkName::PolicyDecision, policy_decision(&events, judged)),
        (LinkName::Credential, token_or_credential(&events, decided)),
        (
            LinkName::Session,
            entries
                .iter()
                .find(|entry| session_id(entry) == session_id(decided.entry))
                .and_then(session),
        ),
        (
            LinkName::Action,
            action.map(|action| {
                action.found(describe_action(action.body) + &seen_by(&events, action))
            }),
        ),
        (
            LinkName::Outcome,
            outcome.map(|outcome| {
                let rest = calls
                    .attempt_of(outcome.entry.index.0)
                    .map(|it| other_ends(it, &events));
                outcome.found(describe_outcome(outcome.body) + &rest.unwrap_or_default())
            }),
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
    fn from_entry(entry: &'a LogEntry) -> Option<Self> {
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

/// Returns the intent that the action names as its cause, or else the last that was declared before
/// it.
fn prompt(events: &[EventEntry<'_>], action: EventEntry<'_>) -> Option<ChainLink> {
    let declared = |candidate: &&EventEntry<'_>| {
        matches!(candidate.body, Body::IntentDeclared(_))
            && candidate.entry.index < action.entry.index
    };

    let cause = action
        .event
        .session
        .as_ref()
        .map(|session| session.parent_event_id.as_slice())
        .filter(|id| !id.is_empty());
    let named = events
        .iter()
        .filter(declared)
        .find(|candidate| Some(candidate.event.event_id.as_slice()) == cause);
    let found = named.or_else(|| events.iter().rev().find(declared))?;

    let Body::IntentDeclared(intent) = found.body else {
        return None;
    };
    let summary = if intent.summary_ref.is_empty() {
        &intent.template
    } else {
        &intent.summary_ref
    };

    let purpose = action
        .entry
        .purpose_ids()
        .next()
        .unwrap_or(&intent.declared_purpose);
    Some(found.found(if purpose.is_empty() {
        summary.clone()
    } else {
        format!("{summary} for {purpose}").trim_start().to_owned()
    }))
}

/// The ledger's own decision counts if rules were in force; an external engine's counts if it names
/// the action.
fn policy_decision(events: &[EventEntry<'_>], action: EventEntry<'_>) -> Option<ChainLink> {
    let by_rules = action
        .entry
        .decision
        .as_ref()
        .filter(|decision| !decision.rule_set_digest.is_empty())
        .map(|decision| {
            let rules: Vec<&str> = decision
                .findings
                .iter()
                .map(|finding| finding.rule_id.as_str())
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
        events.iter().find_map(|candidate| match candidate.body {
            Body::PolicyDecision(decision) if decision.intent_event_id == action.event.event_id => {
                let verdict = decision.verdict().label();
                Some(candidate.found(format!(
                    "{verdict} by {} {}",
                    decision.engine, decision.policy_id
                )))
            }
            _ => None,
        })
    })
}

/// A token of the ledger is what the action used. A credential that the agent names is only its
/// claim.
fn token_or_credential(events: &[EventEntry<'_>], action: EventEntry<'_>) -> Option<ChainLink> {
    let first = call::first_report(action.entry);
    let mut reports = events
        .iter()
        .filter(|report| call::first_report(report.entry) == first);
    let granting = reports.find(|report| call::token(report.entry).is_some());

    granting
        .and_then(|report| Some(report.found(describe::token(report.entry)?)))
        .or_else(|| credential(events, action))
}

/// Returns where the credential of the action was issued, or else where the session showed it
/// first.
fn credential(events: &[EventEntry<'_>], action: EventEntry<'_>) -> Option<ChainLink> {
    let credential_of = |candidate: &EventEntry<'_>| {
        candidate
            .event
            .credential()
            .cloned()
            .filter(|credential| !credential.credential_id.is_empty())
    };

    let id = action.entry.credential_id()?;
    let issued = events.iter().find_map(|candidate| match candidate.body {
        Body::CredentialIssued(issued) => issued
            .credential
            .as_ref()
            .filter(|credential| credential.credential_id == id)
            .map(|_| candidate.found(format!("{id}, issued"))),
        _ => None,
    });

    issued.or_else(|| {
        let first_use = events.iter().find(|candidate| {
            credential_of(candidate).is_some_and(|credential| credential.credential_id == id)
        });
        Some(match first_use {
            Some(first) => first.found(format!(
                "{id}, first shown; no record of its issue in the session"
            )),
            None => action.found(format!(
                "{id}, inherited from the session that spawned this one"
            )),
        })
    })
}

fn session_id(entry: &LogEntry) -> Option<&str> {
    entry
        .session
        .as_ref()
        .map(|location| location.session_id.as_str())
}

fn session(first: &LogEntry) -> Option<ChainLink> {
    let location = first.session.as_ref()?;
    let attribution = first
        .event
        .as_ref()
        .and_then(|event| event.attribution.as_ref());
    let agent = attribution
        .and_then(|attribution| attribution.agent.as_ref())
        .map_or("an unnamed agent", |agent| agent.agent_id.as_str());
    let subject = attribution
        .and_then(|attribution| attribution.initiator.as_ref())
        .map_or("nobody named", |initiator| initiator.subject.as_str());

    Some(ChainLink {
        index: first.index,
        detail: format!("{} by {agent} for {subject}", location.session_id),
    })
}

fn describe_action(body: &Body) -> String {
    match body {
        Body::ActionIntent(intent) => {
            let verb = intent.verb().label();
            let tool = intent.title();
            let resources: Vec<&str> = intent
                .resources_beside_title()
                .map(|resource| resource.uri.as_str())
                .collect();
            format!("{verb} {tool} {}", resources.join(" "))
                .trim_end()
                .to_owned()
        }
        Body::DataAccess(access) => format!(
            "access to {}",
            access
                .resource
                .as_ref()
                .map_or("", |resource| resource.uri.as_str())
        ),
        Body::ModelCall(call) => format!("model call to {}", call.request_model),
        Body::MemoryAccess(access) => format!("memory {} {}", access.store_id, access.record_id),
        _ => String::new(),
    }
}

/// Lists the vantages that reported a call, if there are several.
fn seen_by(events: &[EventEntry<'_>], action: EventEntry<'_>) -> String {
    let first = action.entry.same_call_as().unwrap_or(action.entry.index);
    let is_report = |report: &&EventEntry<'_>| {
        matches!(report.body, Body::ActionIntent(_))
            && (report.entry.index == first || report.entry.same_call_as() == Some(first))
    };
    let vantage = |report: &EventEntry<'_>| report.event.vantage().label().to_owned();

    let reports: Vec<_> = events
        .iter()
        .filter(is_report)
        .map(|report| format!("{} in entry {}", vantage(report), report.entry.index))
        .collect();
    if reports.len() < 2 {
        String::new()
    } else {
        format!(", seen by {}", reports.join(", "))
    }
}

/// Lists the outcomes of an attempt if there are several, and says if it ran despite a block.
fn other_ends(attempt: &Call, events: &[EventEntry<'_>]) -> String {
    let describe = |end: &End| {
        let event = events.iter().find(|it| it.entry.index.0 == end.index)?;
        let paid = describe::money(end.amount_minor, &end.currency);
        let paid = paid.map_or_else(String::new, |it| format!(", {it}"));
        Some(format!(
            "; entry {} reports {}{paid}",
            end.index,
            describe_outcome(event.body)
        ))
    };

    let outcomes = Vec::from_iter(attempt.ends.iter().filter(|it| it.is_outcome()));
    let mut text = String::new();
    if outcomes.len() > 1 {
        text.extend(outcomes.into_iter().filter_map(describe));
    }
    if attempt.run_despite_block().is_some() {
        text.push_str("; it ran despite a block");
    }
    text
}

fn describe_outcome(body: &Body) -> String {
    let status = |status: v1::OutcomeStatus| status.label().to_owned();
    let records = |number| markup::count(number, "record", "records");
    match body {
        Body::ActionOutcome(outcome) if outcome.error_type.is_empty() => {
            format!("{}, {}", status(outcome.status()), records(outcome.records))
        }
        Body::ActionOutcome(outcome) => {
            format!("{}: {}", status(outcome.status()), outcome.error_type)
        }
        Body::DataAccess(access) => {
            format!("{}, {}", status(access.status()), records(access.records))
        }
        Body::ModelCall(call) => format!(
            "{}, {} tokens",
            status(call.status()),
            call.input_tokens.saturating_add(call.output_tokens)
        ),
        Body::MemoryAccess(access) => records(access.records),
        _ => String::new(),
    }
}
