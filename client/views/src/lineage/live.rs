//! The result of a lineage query in memory: verified page by page, then extended from a stream
//! without a proof.
//!
//! Always true: a streamed entry is never added to the range that a complete proof covers.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::OnceLock,
};

use anyhow::{Result, ensure};
use proofline_client::ErrorKind;
use proofline_proto::v1::{self, Dimension, event::Body};
use proofline_verifier::model::{
    State, StateCounts, call,
    fold::{Part, Report, WholeCalls},
};
use proofline_verifier::{
    EntryKey, EntryKeys, LineageEdge, LineageNode, LogEntry, VerifiedPage, describe::QuantityTally,
};

use super::{
    result::{Completeness, QueryResult},
    usage::{self, Usage},
};
use crate::{
    action::{Action, ActionOutcome, event_body, is_action},
    basis::{Basis, WithBasis},
    clock::now_ns,
    entry::happened,
};

/// The most verified entries, and the most streamed entries, that a result holds.
const ENTRIES_MAX: usize = 50_000;

/// How far the verification of a query has come.
#[derive(Clone, Debug, Default)]
pub enum ProofStatus {
    #[default]
    Unfinished,
    /// The result has every matching entry before this index.
    Complete(u64),
    /// The entries before this index are verified, but some may be missing, for this reason.
    Incomplete(u64, String),
    Failed(ErrorKind, String),
}

impl From<&QueryResult> for ProofStatus {
    fn from(result: &QueryResult) -> Self {
        let size = result.summary.question.to.0;
        match result.completeness() {
            Completeness::Complete => Self::Complete(size),
            Completeness::Incomplete => Self::Incomplete(
                size,
                [result.detail()]
                    .into_iter()
                    .chain(result.losses())
                    .collect::<Vec<_>>()
                    .join("; "),
            ),
        }
    }
}

/// One session, as reconstructed from its entries.
#[derive(Debug, Default)]
pub struct SessionNode {
    pub agent: String,
    pub initiator: Option<v1::Principal>,
    parent: Option<String>,
    /// The sessions that claim to have spawned it, each with the agent that it named.
    spawners: BTreeSet<(String, String)>,
    /// The session whose hand-off began it, and whose containments cover it.
    sender: Option<String>,
    pub credentials: BTreeSet<String>,
    /// Those of them that somebody other than the agent reported.
    pub observed_credentials: BTreeSet<String>,
    /// Index and time of its last event.
    pub last: (u64, u64),
    pub has_ended: bool,
}

impl SessionNode {
    /// The direct ancestors. As in the ledger, a spawn counts only for the agent that it names.
    pub fn above(&self) -> impl Iterator<Item = &String> {
        let spawners = self
            .spawners
            .iter()
            .filter(|(_, agent)| self.last.0 == 0 || *agent == self.agent);
        self.parent
            .iter()
            .chain(spawners.map(|(session, _)| session))
    }

    fn add(&mut self, index: u64, event: &v1::Event, keys: &EntryKeys) {
        let named = |dimension| {
            keys.carried
                .iter()
                .filter(move |key| key.dimension == dimension)
                .map(|key| key.value.clone())
        };

        if let Some(agent) = event.agent()
            && !agent.agent_id.is_empty()
        {
            self.agent.clone_from(&agent.agent_id);
        }
        if self.parent.is_none() {
            self.parent = named(Dimension::ParentSession).next();
        }
        if self.initiator.is_none() {
            self.initiator = event.initiator().cloned();
        }

        for id in named(Dimension::Credential) {
            let is_revocation = matches!(&event.body, Some(Body::CredentialRevoked(revoked)) if revoked.credential_id == id);
            if is_revocation {
                continue;
            }
            if event.vantage() != v1::Vantage::SelfReported {
                self.observed_credentials.insert(id.clone());
            }
            self.credentials.insert(id);
        }

        if index > self.last.0 {
            // A connector may report that it stops watching after the run has ended.
            self.has_ended = matches!(
                (&event.body, self.has_ended),
                (Some(Body::RunEnded(_)), _) | (Some(Body::Annotation(_)), true)
            );
            self.last = (index, event.observed_unix_ns);
        }
    }
}

/// The entries of a query, with the sessions, keys and actions that they show.
#[derive(Default)]
pub struct LiveLineage {
    pub proof: ProofStatus,
    /// Only what happened in this period is added, with the outcomes of its calls.
    pub period: Option<Range<u64>>,
    pub entries: BTreeMap<u64, LogEntry>,
    pub starts: BTreeSet<EntryKey>,
    pub nodes: Vec<LineageNode>,
    pub edges: Vec<LineageEdge>,
    pub sessions: BTreeMap<String, SessionNode>,
    /// These two are derived from the entries when they are first needed.
    calls: OnceLock<WholeCalls>,
    usage: OnceLock<Usage>,
    pub quantities: QuantityTally,
    streamed: BTreeSet<u64>,
    /// Sessions whose later entries belong to the result, as do those of their new descendants.
    followed: BTreeSet<String>,
    query: v1::LineageQuestion,
    /// The node of the newest streamed entry.
    node: String,
}

impl LiveLineage {
    pub fn new(query: &v1::LineageQuestion) -> Self {
        Self {
            starts: query.starts.iter().filter_map(EntryKey::parse).collect(),
            query: query.clone(),
            ..Self::default()
        }
    }

    pub fn add_page(&mut self, page: &VerifiedPage) -> Result<()> {
        ensure!(
            self.entries.len() < ENTRIES_MAX,
            "the result has more than {ENTRIES_MAX} entries. Choose a shorter time, or use the \
             command line"
        );

        for found in &page.found {
            self.insert(&found.entry, &EntryKeys::from_entry(&found.entry));
        }

        let read = page.nodes.iter().filter(|node| {
            node.key.dimension == Dimension::Session
                && (node.distance < self.query.depth
                    || self.query.depth == proofline_verifier::DEPTH_MAX)
        });
        self.followed
            .extend(read.map(|node| node.key.value.clone()));
        self.nodes.extend_from_slice(&page.nodes);
        self.edges.extend_from_slice(&page.edges);
        Ok(())
    }

    /// Adds those of a node's unverified entries that belong to the result.
    pub fn add_streamed(&mut self, node: &str, entries: &[LogEntry]) {
        let goes_down = self.query.depth > 1
            && matches!(
                self.query.direction(),
                v1::LineageDirection::Down | v1::LineageDirection::Both
            );
        let from = if let ProofStatus::Complete(to) = self.proof {
            to
        } else {
            0
        };
        // A `to_unix_ns` of 0 means no end, and wraps to the largest time.
        let window = self.query.from_unix_ns..=self.query.to_unix_ns.wrapping_sub(1);

        for entry in entries
            .iter()
            .filter(|entry| entry.index.0 >= from && window.contains(&entry.committed_unix_ns))
        {
            let keys = EntryKeys::from_entry(entry);
            let leads_here = |key: &EntryKey| {
                key.dimension == Dimension::Session
                    || (goes_down && key.dimension == Dimension::ParentSession)
            };
            let belongs = keys.carried.iter().any(|key| {
                self.starts.contains(key) || (leads_here(key) && self.followed.contains(&key.value))
            });
            let inherits = |key: &EntryKey| {
                key.dimension == Dimension::Credential && entry.credential_id() == Some(&key.value)
            };
            let belongs =
                belongs || self.continues_known_call(entry) || self.starts.iter().any(inherits);
            if !belongs || self.entries.contains_key(&entry.index.0) {
                continue;
            }

            if goes_down {
                let sessions = keys
                    .own_session
                    .iter()
                    .chain(&keys.down)
                    .filter(|key| key.dimension == Dimension::Session);
                self.followed.extend(sessions.map(|key| key.value.clone()));
            }

            if self.streamed.len() >= ENTRIES_MAX {
                self.proof = ProofStatus::Failed(
                    ErrorKind::Failed,
                    "Too many entries arrived since the query. Refresh it.".to_owned(),
                );
                return;
            }
            node.clone_into(&mut self.node);
            self.streamed.insert(entry.index.0);
            self.insert(entry, &keys);
        }
    }

    /// Returns the sessions that may have more of a held call: an answer carries no key but its session's.
    pub fn sessions_of_held_calls(&self) -> BTreeSet<String> {
        let is_read = |id: &String| {
            self.followed.contains(id)
                || self
                    .starts
                    .iter()
                    .any(|it| it.dimension == Dimension::Session && it.value == *id)
        };
        let held = self
            .calls()
            .iter()
            .filter(|it| it.reports.iter().any(Report::is_request));
        held.map(|it| it.session.clone())
            .filter(|id| !is_read(id))
            .collect()
    }

    /// Adds an entry to the call that it continues, and not to the result's own entries.
    pub fn complete_call(&mut self, entry: &LogEntry) {
        let request = call::relations(entry)
            .filter(|it| !it.by_scope)
            .map(|it| it.approval_index);
        let is_retry = request.is_some_and(|it| self.quantities.calls().attempt_of(it).is_some());
        if is_retry || entry.event.is_none() || self.continues_known_call(entry) {
            self.quantities.add(entry);
            (self.calls, self.usage) = Default::default();
        }
    }

    pub fn is_complete(&self) -> bool {
        matches!(self.proof, ProofStatus::Complete(_))
    }

    /// Returns the basis of one of the result's entries.
    pub fn basis_of(&self, index: u64) -> Basis {
        if self.streamed.contains(&index) {
            Basis::Reported {
                node: self.node.clone(),
                size: Some(index + 1),
            }
        } else {
            Basis::Verified { size: index + 1 }
        }
    }

    /// Returns the basis of the newest streamed entry, if there is one.
    pub fn streamed_basis(&self) -> Option<Basis> {
        self.streamed.last().map(|index| self.basis_of(*index))
    }

    /// Pairs one of the result's entries with its outcome.
    pub fn action<'a>(&'a self, entry: &'a LogEntry) -> WithBasis<Action<'a>> {
        let call = self.calls().containing(entry.index.0);
        let outcome = || {
            let index = call::intent(entry).and(call)?.outcome()?.index;
            let Body::ActionOutcome(report) = event_body(self.entries.get(&index)?)? else {
                return None;
            };
            Some(WithBasis {
                value: ActionOutcome { index, report },
                basis: self.basis_of(index),
            })
        };

        WithBasis {
            value: Action {
                entry,
                outcome: outcome(),
                call,
            },
            basis: self.basis_of(entry.index.0),
        }
    }

    /// Returns the entry with the strictest verdict on an action.
    pub fn strictest<'a>(&'a self, action: &Action<'a>) -> &'a LogEntry {
        let report = call::intent(action.entry)
            .and(action.call)
            .and_then(|it| it.strictest())
            .filter(|it| it.is_blocked());
        report
            .and_then(|it| self.entries.get(&it.index))
            .unwrap_or(action.entry)
    }

    pub fn calls(&self) -> &WholeCalls {
        self.calls.get_or_init(|| self.quantities.calls().into())
    }

    /// Counts the calls of some sessions by their states.
    pub fn states(&self, is_wanted: impl Fn(&str) -> bool) -> StateCounts {
        let now_ns = now_ns();
        let calls = self.calls().iter().filter(|it| is_wanted(&it.session));
        calls.map(|it| State::from_call(it, now_ns)).collect()
    }

    /// Returns how each key was used, by its kind.
    pub fn usage(&self) -> &Usage {
        self.usage
            .get_or_init(|| usage::count(self.entries.values(), self.calls()))
    }

    /// Returns the actions in log order, each call once.
    pub fn actions(&self) -> impl DoubleEndedIterator<Item = WithBasis<Action<'_>>> {
        self.entries
            .values()
            .filter(|entry| is_action(entry) && !self.calls().is_repeat(entry.index.0))
            .map(|entry| self.action(entry))
    }

    /// Returns the chosen sessions and their descendants, each with its depth, parents before their
    /// children.
    pub fn tree(
        &self,
        is_top: impl Fn(&str, &SessionNode) -> bool,
    ) -> Vec<(usize, &str, &SessionNode)> {
        self.tree_with(is_top, false)
    }

    /// Like [`Self::tree`], with all that a containment of the tops would cover: hand-offs too.
    pub fn covered(
        &self,
        is_top: impl Fn(&str, &SessionNode) -> bool,
    ) -> Vec<(usize, &str, &SessionNode)> {
        self.tree_with(is_top, true)
    }

    fn tree_with(
        &self,
        is_top: impl Fn(&str, &SessionNode) -> bool,
        has_hand_offs: bool,
    ) -> Vec<(usize, &str, &SessionNode)> {
        let mut children = BTreeMap::<&str, Vec<_>>::new();
        for (id, session) in &self.sessions {
            let sender = session.sender.as_ref().filter(|_| has_hand_offs);
            for above in session.above().chain(sender) {
                children
                    .entry(above)
                    .or_default()
                    .push((id.as_str(), session));
            }
        }

        let tops = self
            .sessions
            .iter()
            .rev()
            .filter(|(id, session)| is_top(id, session));
        let mut stack: Vec<_> = tops
            .map(|(id, session)| (0, id.as_str(), session))
            .collect();

        let mut found = Vec::new();
        let mut seen = BTreeSet::new();
        while let Some((depth, id, session)) = stack.pop() {
            if seen.insert(id) {
                found.push((depth, id, session));
                stack.extend(
                    children
                        .get(id)
                        .into_iter()
                        .flatten()
                        .rev()
                        .map(|(id, session)| (depth + 1, *id, *session)),
                );
            }
        }
        found
    }

    /// Returns whether an entry is a later report, an end or an answer of a call that the result has.
    fn continues_known_call(&self, entry: &LogEntry) -> bool {
        Part::from_entry(entry)
            .is_some_and(|(session, part)| self.quantities.calls().has_report_for(&session, &part))
    }

    fn insert(&mut self, entry: &LogEntry, keys: &EntryKeys) {
        let is_outside = self
            .period
            .as_ref()
            .is_some_and(|it| !it.contains(&happened(entry)));
        if is_outside && !self.continues_known_call(entry) {
            return;
        }

        let is_new = self.entries.insert(entry.index.0, entry.clone()).is_none();
        if !is_new {
            return;
        }
        self.quantities.add(entry);
        (self.calls, self.usage) = Default::default();
        let Some(event) = &entry.event else {
            return;
        };

        let Some(session) = &event.session else {
            return;
        };
        let session_id = &session.session_id;
        if session_id.is_empty() {
            return;
        }

        if let Some(Body::SubAgentSpawned(spawn)) = &event.body
            && !spawn.child_session_id.is_empty()
        {
            let child = self
                .sessions
                .entry(spawn.child_session_id.clone())
                .or_default();
            child
                .spawners
                .insert((session_id.clone(), spawn.child_agent_id.clone()));
        }

        let node = self.sessions.entry(session_id.clone()).or_default();
        node.add(entry.index.0, event, keys);
        if let Some(relations) = call::relations(entry).filter(|it| !it.handed_off_by.is_empty()) {
            node.sender = Some(relations.handed_off_by.clone());
        }
    }
}
