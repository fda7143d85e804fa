//! The sampled actions, each with its chain from the prompt to the outcome.
//!
//! A link that is shown is proven to be in the log. One that is not shown is only not in the file.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{Disclosure, EntryIndex, LogEntry};
use proofline_proto::content::ContentKind;
use proofline_proto::v1::{self, Verdict, event::Body};
use prost::bytes::Bytes;

use super::tables::{CallCells, Table, amount, optional, time, words};
use super::{Audit, Difference, layout2, layout3};
use crate::describe::{self, ContentText};
use crate::explanation::{LinkName, explain};
use crate::model::{Approvals, Quantities, call};

/// Ancestors that are searched for the prompt of a sub-agent.
const ANCESTORS_MAX: usize = 8;
/// The table and the report show this much of a payload. The file has all of it.
const CHARACTERS_MAX: usize = 600;
const LINES_MAX: usize = 12;

/// Returns what the file has of an entry's payload.
pub(crate) type PayloadReader<'a> = &'a dyn Fn(EntryIndex, &v1::Commitment) -> Disclosure;

#[derive(Clone, Debug)]
pub(super) struct SampledAction {
    pub(super) position: u64,
    pub(super) call: CallCells,
    pub(super) arguments: Excerpt,
    pub(super) prompt: Option<Link>,
    pub(super) credential: String,
    /// The id of its access token, and that in words.
    pub(super) token: Option<(String, String)>,
    pub(super) approval: String,
    pub(super) outcome: Option<Link>,
}

/// A prompt or an outcome.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) index: EntryIndex,
    pub(super) detail: String,
    /// What an outcome reports.
    pub(super) quantities: Quantities,
    pub(super) content: Excerpt,
}

/// The beginning of an entry's content; empty if the file lacks it.
#[derive(Clone, Debug, Default)]
pub(super) struct Excerpt {
    /// As it is stored, for the table.
    stored: String,
    /// As people read it, for the report.
    pub(super) readable: String,
}

/// The events of the file by session. Few are needed, so they are read again once the sample is drawn.
#[derive(Debug)]
pub(super) struct Sessions {
    quantities: fn(&Body) -> Quantities,
    /// How the layout ranks the outcomes of a call; `None` if it leaves that to the fold.
    outcome_rank: Option<fn(&v1::ActionOutcome) -> u8>,
    events: BTreeMap<String, Vec<u64>>,
    /// The first parent that each session names.
    parents: BTreeMap<String, String>,
    /// The session of each sampled action.
    of_action: BTreeMap<EntryIndex, String>,
    /// The events of those sessions, and of the ones above them.
    loaded: BTreeMap<u64, Bytes>,
}

impl Sessions {
    pub(super) fn new(audit: &Audit) -> Self {
        Self {
            outcome_rank: match (
                audit.has(Difference::RankedOutcomes),
                audit.has(Difference::CallFold),
            ) {
                (_, true) => None,
                (true, false) => Some(call::outcome_rank),
                (false, false) => Some(layout2::outcome_rank),
            },
            quantities: audit.quantities(),
            events: BTreeMap::new(),
            parents: BTreeMap::new(),
            of_action: BTreeMap::new(),
            loaded: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, entry: &LogEntry) {
        let session = match &entry.session {
            _ if entry.event.is_none() => return,
            Some(place) => place.session_id.clone(),
            // An event without a session is a chain of its own.
            None => format!("\n{}", entry.index),
        };

        let named = entry.event.as_ref().and_then(|it| it.session.as_ref());
        if let Some(named) = named.filter(|it| !it.parent_session_id.is_empty()) {
            let parent = self.parents.entry(session.clone());
            parent.or_insert_with(|| named.parent_session_id.clone());
        }
        self.events.entry(session).or_default().push(entry.index.0);
    }

    /// Keeps those of the entries that the chains of a sample may have.
    pub(super) fn load(
        &mut self,
        sample: &[(u64, EntryIndex)],
        entries: impl Iterator<Item = (u64, Bytes)>,
    ) {
        let sampled = BTreeSet::from_iter(sample.iter().map(|(_, index)| index.0));
        for (session, events) in &self.events {
            let actions = events.iter().filter(|index| sampled.contains(index));
            self.of_action
                .extend(actions.map(|index| (EntryIndex(*index), session.clone())));
        }

        let lineages = self.of_action.values().flat_map(|it| self.lineage(it));
        let wanted = BTreeSet::from_iter(lineages.flatten().copied());
        let entries = entries.filter(|(index, _)| wanted.contains(index));

        // A slice would keep its whole page in memory.
        let copied = entries.map(|(index, exact)| (index, Bytes::copy_from_slice(&exact)));
        if !wanted.is_empty() {
            self.loaded = copied.collect();
        }
    }

    /// Returns the events of a session, and of each one above it.
    fn lineage<'a>(&'a self, session: &'a str) -> impl Iterator<Item = &'a Vec<u64>> {
        std::iter::successors(Some(session), |it| {
            self.parents.get(*it).map(String::as_str)
        })
        .take(ANCESTORS_MAX + 1)
        .map_while(|session| self.events.get(session))
    }

    /// Returns the sampled actions, and the entries of all their chains.
    pub(super) fn chains(
        &self,
        sample: &[(u64, EntryIndex)],
        approvals: &Approvals,
        payloads: PayloadReader<'_>,
    ) -> (Vec<SampledAction>, Vec<EntryIndex>) {
        let chain = |(position, index): &(u64, EntryIndex)| {
            self.chain(*position, *index, approvals, payloads)
        };
        let actions: Vec<_> = sample.iter().filter_map(chain).collect();

        let mut linked = Vec::new();
        for action in &actions {
            linked.push(EntryIndex(action.call.at.index));
            linked.extend(
                action
                    .prompt
                    .iter()
                    .chain(&action.outcome)
                    .map(|link| link.index),
            );
        }
        (actions, linked)
    }

    fn chain(
        &self,
        position: u64,
        index: EntryIndex,
        approvals: &Approvals,
        payloads: PayloadReader<'_>,
    ) -> Option<SampledAction> {
        let entries = self.with_ancestors(self.of_action.get(&index)?, index);
        let entry_at = |index| entries.iter().find(|entry| entry.index == index);
        let action = entry_at(index).filter(|it| call::intent(it).is_some())?;

        let links = explain(&entries, index).ok()?.links;
        let link = |wanted| {
            let (_, found) = links.iter().find(|(name, _)| *name == wanted)?;
            let entry = match self.outcome_rank.filter(|_| wanted == LinkName::Outcome) {
                Some(rank) => layout3::outcome_of(&entries, action, rank)?,
                None => entry_at(found.as_ref()?.index)?,
            };
            Some(Link {
                index: entry.index,
                detail: detail(entry)?,
                quantities: (self.quantities)(call::event_body(entry)?),
                content: Excerpt::from_entry(entry, payloads),
            })
        };

        let token = entries
            .iter()
            .filter(|report| call::first_report(report) == index.0)
            .find_map(|report| {
                let (grant, _) = call::token(report)?;
                Some((grant.token_id.clone(), describe::token(report)?))
            });

        Some(SampledAction {
            position,
            call: CallCells::from_entry(action),
            arguments: Excerpt::from_entry(action, payloads),
            prompt: link(LinkName::Intent),
            credential: optional(action.credential_id()),
            token,
            approval: optional(approvals.for_call(action).and_then(describe_approval)),
            outcome: link(LinkName::Outcome),
        })
    }

    /// Returns the events of a session, and of the sessions above it until one has a prompt before
    /// the action.
    fn with_ancestors(&self, session: &str, action: EntryIndex) -> Vec<LogEntry> {
        let is_prompt = |entry: &LogEntry| {
            entry.index < action && matches!(call::event_body(entry), Some(Body::IntentDeclared(_)))
        };

        let mut entries = Vec::new();
        for events in self.lineage(session) {
            let own = events.iter().filter_map(|index| self.loaded.get(index));
            let own = Vec::from_iter(own.filter_map(|exact| LogEntry::parse(exact).ok()));
            let has_prompt = own.iter().any(is_prompt);
            entries.extend(own);
            if has_prompt {
                break;
            }
        }
        entries
    }
}

fn detail(entry: &LogEntry) -> Option<String> {
    match call::event_body(entry)? {
        Body::IntentDeclared(intent) if intent.summary_ref.is_empty() => {
            Some(intent.template.clone())
        }
        Body::IntentDeclared(intent) => Some(intent.summary_ref.clone()),
        Body::ActionOutcome(outcome) => {
            let status = words(outcome.status().label());
            Some(match outcome.error_type.as_str() {
                "" => format!("{status}, {} records", outcome.records),
                error => format!("{status}: {error}"),
            })
        }
        _ => None,
    }
}

fn describe_approval(request: &v1::Approval) -> Option<String> {
    let (decision, answer) = match (&request.withdrawal, request.verdict()) {
        (Some(withdrawal), _) => ("withdrawn", withdrawal),
        (None, _) if request.confirmation => ("confirmed", request.resolution.as_ref()?),
        (None, Verdict::Allow) => ("approved", request.resolution.as_ref()?),
        (None, _) => ("refused", request.resolution.as_ref()?),
    };
    Some(format!(
        "{decision} by {} at {} (entry {}): {}",
        answer.operator_ids.join(", "),
        time(answer.committed_unix_ns),
        answer.index,
        answer.reason
    ))
}

impl Excerpt {
    fn from_entry(entry: &LogEntry, payloads: PayloadReader<'_>) -> Self {
        let content = entry.event.as_ref().and_then(|event| {
            let with_kind =
                |commitment| Some((ContentKind::from_event(event, commitment)?, commitment));
            event.payloads.iter().find_map(with_kind)
        });

        match content.map(|(kind, commitment)| (kind, payloads(entry.index, commitment))) {
            Some((kind, Disclosure::Content(stored))) => Self {
                stored: beginning(&String::from_utf8_lossy(&stored)),
                readable: readable(&ContentText::new(kind, call::intent(entry), &stored)),
            },
            Some((_, Disclosure::ErasedBy(by))) => {
                let note = format!("[erased by entry {by}]");
                Self {
                    stored: note.clone(),
                    readable: note,
                }
            }
            Some((_, Disclosure::Absent)) | None => Self::default(),
        }
    }
}

fn beginning(text: &str) -> String {
    let shown: String = text.chars().take(CHARACTERS_MAX).collect();
    match text.chars().count().saturating_sub(CHARACTERS_MAX) {
        0 => shown,
        more => format!("{shown} [{more} more characters]"),
    }
}

fn readable(content: &ContentText) -> String {
    let (shown, more) = content.excerpt(LINES_MAX, CHARACTERS_MAX);
    let more = (more > 0).then(|| format!("{more} more characters"));
    let notes = more
        .into_iter()
        .chain(content.other_arguments.clone())
        .chain(content.caveats());
    notes.fold(shown.to_owned(), |text, note| format!("{text} [{note}]"))
}

pub(super) fn table(sample: &[SampledAction]) -> Table {
    let index = |link: &Option<Link>| optional(link.as_ref().map(|link| link.index));
    let detail = |link: &Option<Link>| optional(link.as_ref().map(|link| &link.detail));
    let text = |link: &Option<Link>| optional(link.as_ref().map(|link| &link.content.stored));

    let mut table = Table::new(
        "sample",
        sample,
        &[
            ("position", &|row| row.position.to_string()),
            ("entry", &|row| row.call.at.index.to_string()),
            ("committed", &|row| time(row.call.at.unix_ns)),
            ("observed", &|row| time(row.call.observed_unix_ns)),
            ("agent", &|row| row.call.agent.clone()),
            ("person", &|row| row.call.person.clone()),
            ("session", &|row| row.call.session.clone()),
            ("prompt_entry", &|row| index(&row.prompt)),
            ("prompt", &|row| detail(&row.prompt)),
            ("prompt_text", &|row| text(&row.prompt)),
            ("credential", &|row| row.credential.clone()),
            ("action", &|row| row.call.action.clone()),
            ("arguments", &|row| row.arguments.stored.clone()),
            ("verdict", &|row| row.call.verdict_cell()),
            ("rules", &|row| row.call.rules.clone()),
            ("approval", &|row| row.approval.clone()),
            ("outcome_entry", &|row| index(&row.outcome)),
            ("outcome", &|row| detail(&row.outcome)),
            ("result", &|row| text(&row.outcome)),
        ],
    );

    // Only then, so that the table of a pack without tokens keeps its bytes.
    if sample.iter().any(|action| action.token.is_some()) {
        let ids = sample.iter().map(|action| action.token.as_ref());
        table.add_column("token", ids.map(|token| optional(token.map(|(id, _)| id))));
    }

    // Likewise. Only apply version 4 records currencies.
    let paid = sample
        .iter()
        .map(|action| Some(action.outcome.as_ref()?.quantities));
    if paid.clone().flatten().any(|paid| paid.currency.is_some()) {
        let cell = |paid: Quantities| amount(paid.amount_minor, paid.currency);
        table.add_column("paid", paid.map(|paid| optional(paid.map(cell))));
    }
    table
}
