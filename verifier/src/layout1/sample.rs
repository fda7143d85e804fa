//! The table of sampled actions, each with its chain from the prompt to the outcome.
//!
//! A link that is shown is proven to be in the log. One that is not shown is only not in the file.

use std::collections::BTreeMap;

use proofline_proofs::{EntryIndex, LogEntry, action_of};
use proofline_proto::v1::{FindingKind, Verdict, command::Action, event::Body};
use prost::bytes::Bytes;

use super::calls::{deciding_rules, rule_findings, verdict};
use super::chain::{Chain, Link, body};
use super::excerpt::{PayloadReader, excerpt};
use super::table::{Call, Column, Signed, Style, Table, optional, time};

/// Ancestors that are searched for the prompt of a sub-agent.
const ANCESTORS_MAX: usize = 8;

const COLUMNS: [Column; 19] = [
    ("position", Style::Number),
    ("entry", Style::Number),
    ("committed", Style::Time),
    ("observed", Style::Time),
    ("agent", Style::Text),
    ("person", Style::Text),
    ("session", Style::Text),
    ("prompt_entry", Style::Number),
    ("prompt", Style::Text),
    ("prompt_text", Style::Text),
    ("credential", Style::Text),
    ("action", Style::Text),
    ("arguments", Style::Text),
    ("verdict", Style::Label),
    ("rules", Style::Text),
    ("approval", Style::Text),
    ("outcome_entry", Style::Number),
    ("outcome", Style::Text),
    ("result", Style::Text),
];

/// The entries of the file by session, unparsed because few are needed.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    entries: BTreeMap<String, Vec<Bytes>>,
    of_action: BTreeMap<EntryIndex, String>,
}

impl Sessions {
    pub(super) fn add(&mut self, entry: &LogEntry, exact: &Bytes, sample: &[(u64, EntryIndex)]) {
        let own = entry.session.as_ref().map(|place| place.session_id.clone());
        // An event without a session is a chain of its own.
        let session = own
            .or_else(|| action_of(entry)?.session_id().map(str::to_owned))
            .unwrap_or_else(|| format!("\n{}", entry.index));
        if sample
            .binary_search_by_key(&entry.index, |(_, index)| *index)
            .is_ok()
        {
            self.of_action.insert(entry.index, session.clone());
        }
        self.entries.entry(session).or_default().push(exact.clone());
    }

    fn parsed(&self, session: &str) -> Vec<LogEntry> {
        self.entries
            .get(session)
            .into_iter()
            .flatten()
            .filter_map(|exact| LogEntry::parse(exact).ok())
            .collect()
    }

    /// Returns the table, and the entries of all chains.
    pub(super) fn table(
        &self,
        sample: &[(u64, EntryIndex)],
        payloads: PayloadReader<'_>,
    ) -> (Table, Vec<EntryIndex>) {
        let mut linked = Vec::new();
        let rows: Vec<_> = sample
            .iter()
            .filter_map(|(position, index)| self.row(*position, *index, payloads, &mut linked))
            .collect();
        (Table::new("sample", "Sample", &COLUMNS, rows), linked)
    }

    fn row(
        &self,
        position: u64,
        index: EntryIndex,
        payloads: PayloadReader<'_>,
        linked: &mut Vec<EntryIndex>,
    ) -> Option<[String; COLUMNS.len()]> {
        let mut entries = self.parsed(self.of_action.get(&index)?);
        let mut searched = 0;
        for _ in 0..ANCESTORS_MAX {
            let is_prompt = |entry: &LogEntry| {
                entry.index < index && matches!(body(entry), Some(Body::IntentDeclared(_)))
            };
            let mut sessions = entries
                .iter()
                .skip(searched)
                .filter_map(|entry| entry.event.as_ref()?.session.as_ref());
            let parent = sessions
                .find(|session| !session.parent_session_id.is_empty())
                .map(|session| session.parent_session_id.clone());
            let Some(parent) = parent.filter(|_| !entries.iter().any(is_prompt)) else {
                break;
            };
            searched = entries.len();
            entries.extend(self.parsed(&parent));
        }

        let action = entries.iter().find(|entry| entry.index == index)?;
        let Chain {
            prompt,
            credential,
            outcome,
        } = Chain::from_entries(&entries, action);
        linked.extend(prompt.as_ref().map(|link| link.entry.index));
        linked.push(index);
        linked.extend(outcome.as_ref().map(|link| link.entry.index));

        let link_index = |link: Option<&Link<'_>>| optional(link.map(|link| link.entry.index));
        let link_detail = |link: Option<&Link<'_>>| optional(link.map(|link| &link.detail));
        let link_text =
            |link: Option<&Link<'_>>| optional(link.and_then(|link| excerpt(link.entry, payloads)));
        let Call {
            index,
            committed,
            observed,
            agent,
            person,
            session,
            action: description,
        } = Call::from_entry(action);
        Some([
            position.to_string(),
            index,
            committed,
            observed,
            agent,
            person,
            session,
            link_index(prompt.as_ref()),
            link_detail(prompt.as_ref()),
            link_text(prompt.as_ref()),
            optional(credential),
            description,
            optional(excerpt(action, payloads)),
            verdict(action),
            deciding_rules(action),
            optional(approval(&entries, action)),
            link_index(outcome.as_ref()),
            link_detail(outcome.as_ref()),
            link_text(outcome.as_ref()),
        ])
    }
}

/// Says who decided on a call that asked for an approval, or used one.
fn approval(entries: &[LogEntry], action: &LogEntry) -> Option<String> {
    let digest_of = |entry: &LogEntry| {
        entry
            .decision
            .as_ref()
            .map(|decision| decision.action_digest.clone())
            .filter(|it| !it.is_empty())
    };
    let is_used = rule_findings(action).any(|finding| finding.kind() == FindingKind::Approved);
    let is_request = |entry: &&LogEntry| match (body(entry), body(action)) {
        (Some(Body::ActionIntent(asked)), Some(Body::ActionIntent(ran))) => {
            let tools = [asked, ran].map(|intent| intent.tool.as_ref().map(|tool| &tool.name));
            entry.index < action.index
                && asked.action_digest == ran.action_digest
                && tools.first() == tools.last()
        }
        _ => false,
    };
    let digest = if is_used {
        entries.iter().rev().filter(is_request).find_map(digest_of)
    } else {
        digest_of(action)
    }?;
    let mut answers = entries
        .iter()
        .filter(|entry| (entry.index < action.index) == is_used)
        .filter_map(|entry| match action_of(entry)? {
            Action::ResolveApproval(it) if it.action_digest == digest => {
                Some((it.verdict(), Signed::from_entry(entry, &it.reason)))
            }
            _ => None,
        });
    let (verdict, signed) = if is_used {
        answers.next_back()
    } else {
        answers.next()
    }?;
    let decision = if verdict == Verdict::Allow {
        "approved"
    } else {
        "refused"
    };
    Some(format!(
        "{decision} by {} at {} (entry {}): {}",
        signed.by,
        time(signed.unix_ns),
        optional(signed.index),
        signed.reason
    ))
}
