//! The result of a lineage query: verified page by page, then extended from the stream without a proof.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use maud::{Markup, html};
use proofline_proto::v1::{self, Dimension, Verdict, event::Body};
use proofline_verifier::{AnswerExtent, DEPTH_MAX, EntryKey, EntryKeys, LineageEdge, LineageNode, LogEntry, rfc3339_of_nanoseconds};

use super::{
    html::{self, Tone, badge, happened, text, words},
    query::QueryParams,
    said::PageError,
    shell::CommandLine,
    view::{Screen, View},
    visit::RequestContext,
};
use crate::{
    arguments::{DirectionName, KeyArguments, ScopeArguments, WindowBound},
    command::{lineage, query},
    exit::Exit,
};

/// The query parameters have the names of the options of `proofline lineage`.
pub(super) const KEYS: [&str; 10] =
    ["session", "agent", "principal", "resource", "tool", "server", "system", "credential", "collector", "rule"];
pub(super) const PURPOSE: &str = "console";
/// The most entries that one page holds in memory.
const ENTRIES_MAX: usize = 50_000;

/// Parses a lineage query as the command line would.
pub(super) fn arguments(tenant: &str, query: &QueryParams) -> Result<(KeyArguments, ScopeArguments)> {
    let [session, agent, principal, resource, tool, server, system, credential, collector, rule] = KEYS.map(|name| query.all(name));
    let tenant = Some(tenant.to_owned());
    let depth = query.number("depth")?.unwrap_or(8);
    ensure!(depth <= DEPTH_MAX.into(), "a question follows at most {DEPTH_MAX} steps");
    let reach = ScopeArguments {
        direction: query.choice("direction")?.unwrap_or(DirectionName::Both),
        depth: u32::try_from(depth)?,
        kind: query.choice("kind")?.into_iter().collect(),
        from: query.time("from")?.map(WindowBound::UnixNs),
        to: query.time("to")?.map(WindowBound::UnixNs),
        purpose: query.get("purpose").unwrap_or(PURPOSE).to_owned(),
    };
    Ok((KeyArguments { session, agent, principal, resource, tool, server, system, credential, collector, rule, tenant }, reach))
}

/// The query for all descendants of some keys.
pub(super) fn below(keys: QueryParams) -> QueryParams {
    keys.and("direction", "down").and("depth", DEPTH_MAX)
}

pub(super) fn time_option(query: &QueryParams, name: &str) -> String {
    query.time(name).ok().flatten().map(rfc3339_of_nanoseconds).unwrap_or_default()
}

/// Adds a lineage query's options to a command.
pub(super) fn line(command: CommandLine, query: &QueryParams) -> CommandLine {
    let line = command.options(&KEYS, query).options(&["direction", "depth", "kind"], query);
    line.option("from", time_option(query, "from")).option("to", time_option(query, "to"))
}

#[derive(Default)]
pub(super) enum ProofStatus {
    #[default]
    Unfinished,
    /// The result has every matching entry before this index.
    Complete(u64),
    Incomplete(u64, String),
    Failed(PageError),
}

/// One session, as reconstructed from its entries.
#[derive(Default)]
pub(super) struct SessionNode {
    pub(super) agent: String,
    pub(super) initiator: Option<v1::Principal>,
    parent: Option<String>,
    /// The sessions that claim to have spawned it, each with the agent that it named.
    spawners: BTreeSet<(String, String)>,
    pub(super) credentials: BTreeSet<String>,
    /// Index and time of its last event.
    pub(super) last: (u64, u64),
    pub(super) has_ended: bool,
}

impl SessionNode {
    /// The direct ancestors. As in the ledger, a spawn counts only for the agent that it names.
    pub(super) fn above(&self) -> impl Iterator<Item = &String> {
        let spawners = self.spawners.iter().filter(|(_, agent)| self.last.0 == 0 || *agent == self.agent);
        self.parent.iter().chain(spawners.map(|(session, _)| session))
    }

    fn add(&mut self, index: u64, event: &v1::Event, keys: &EntryKeys) {
        let named = |dimension| keys.carried.iter().filter(move |key| key.dimension == dimension).map(|key| key.value.clone());
        let shown =
            named(Dimension::Credential).filter(|id| !matches!(&event.body, Some(Body::CredentialRevoked(it)) if it.credential_id == *id));
        let agent = event.attribution.as_ref().and_then(|by| by.agent.as_ref()).filter(|it| !it.agent_id.is_empty());
        agent.iter().for_each(|it| self.agent.clone_from(&it.agent_id));
        self.parent = self.parent.take().or_else(|| named(Dimension::ParentSession).next());
        self.initiator = self.initiator.take().or_else(|| event.attribution.as_ref()?.initiator.clone());
        self.credentials.extend(shown);
        if index > self.last.0 {
            // A connector may report that it stops watching after the run has ended.
            self.has_ended = matches!((&event.body, self.has_ended), (Some(Body::RunEnded(_)), _) | (Some(Body::Annotation(_)), true));
            self.last = (index, event.observed_unix_ns);
        }
    }
}

/// Event counts and the highest classification of a key. Orders by severity.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyUsage {
    pub(super) classification: v1::Classification,
    pub(super) allowed: u64,
    pub(super) refused: u64,
}

#[derive(Default)]
pub(super) struct LiveLineage {
    pub(super) proof: ProofStatus,
    pub(super) entries: BTreeMap<u64, LogEntry>,
    pub(super) starts: BTreeSet<EntryKey>,
    pub(super) nodes: Vec<LineageNode>,
    pub(super) edges: Vec<LineageEdge>,
    pub(super) runs: BTreeMap<String, SessionNode>,
    pub(super) reached: BTreeMap<Dimension, BTreeMap<String, KeyUsage>>,
    /// The outcome of each intent, by session and event id.
    outcomes: BTreeMap<(String, Vec<u8>), u64>,
    unproven: BTreeSet<u64>,
    /// Sessions whose later entries belong to the result, as do those of their new descendants.
    followed: BTreeSet<String>,
    question: v1::LineageQuestion,
    node: String,
}

impl<S: Screen> View<S> {
    /// Runs a lineage query, and shows each page once it is verified.
    pub(super) async fn trace(&self, part: fn(&mut S) -> &mut LiveLineage, query: &QueryParams) -> Result<()> {
        let (keys, reach) = arguments(&self.tenant, query)?;
        let question = query::of_keys(&keys, &reach)?;
        let starts = question.starts.iter().filter_map(EntryKey::parse).collect();
        self.update(|screen| *part(screen) = LiveLineage { starts, question: question.clone(), ..LiveLineage::default() });
        let traced = lineage::trace(question, reach.purpose, self.connection(), |page, _| {
            self.update(|screen| part(screen).add_page(&page.verified))
        })
        .await;
        let proof = match traced {
            Ok(it) if it.summary.extent == AnswerExtent::Complete => ProofStatus::Complete(it.summary.question.to.0),
            Ok(it) => ProofStatus::Incomplete(
                it.summary.question.to.0,
                [it.extent().1].into_iter().chain(it.losses()).collect::<Vec<_>>().join("; "),
            ),
            Err(error) => ProofStatus::Failed(error.into()),
        };
        // Without a quorum no query is recorded or answered, but a node still lists a session.
        let listed = if matches!(&proof, ProofStatus::Failed(it) if it.exit == Exit::Unreachable) { keys.session } else { Vec::new() };
        for session in listed {
            let Ok(found) = self.connection().with_short_timeout().client.session(&self.session(&session)).await else { break };
            let entries: Vec<_> = found.members.iter().filter_map(|it| LogEntry::parse(&it.entry).ok()).collect();
            self.update(|screen| part(screen).add(self, &entries));
        }
        self.update(|screen| part(screen).proof = proof);
        Ok(())
    }
}

pub(super) fn body(entry: &LogEntry) -> Option<&Body> {
    entry.event.as_ref()?.body.as_ref()
}

pub(super) fn action_of(entry: &LogEntry) -> Option<v1::command::Action> {
    let v1::entry_core::Body::Command(signed) = &entry.body else { return None };
    <v1::Command as prost::Message>::decode(signed.command.as_slice()).ok()?.action
}

pub(super) fn session_of(entry: &LogEntry) -> &str {
    entry.session.as_ref().map_or("", |it| &it.session_id)
}

pub(super) fn is_action(entry: &LogEntry) -> bool {
    let acts = matches!(
        body(entry),
        Some(
            Body::ActionIntent(_)
                | Body::DataAccess(_)
                | Body::MemoryAccess(_)
                | Body::CredentialUsed(_)
                | Body::SubAgentSpawned(_)
                | Body::HandedOff(_)
        )
    );
    acts && entry.same_call_as().is_none()
}

pub(super) fn is_refused(entry: &LogEntry) -> bool {
    entry.decision.as_ref().is_some_and(|it| it.verdict() != Verdict::Allow)
}

impl LiveLineage {
    fn add_page(&mut self, page: &proofline_verifier::VerifiedPage) -> Result<()> {
        let more = html::number(ENTRIES_MAX);
        ensure!(
            self.entries.len() < ENTRIES_MAX,
            "the answer has more than {more} entries. Ask for a shorter time, or use the command below"
        );
        page.found.iter().for_each(|found| self.insert(&found.entry, &EntryKeys::of(&found.entry)));
        let read = page.nodes.iter().filter(|it| it.key.dimension == Dimension::Session && it.distance < self.question.depth);
        self.followed.extend(read.map(|it| it.key.value.clone()));
        self.nodes.extend_from_slice(&page.nodes);
        self.edges.extend_from_slice(&page.edges);
        Ok(())
    }

    /// Adds the streamed entries that belong to the result.
    pub(super) fn add(&mut self, at: &RequestContext, entries: &[LogEntry]) {
        let goes_down =
            self.question.depth > 1 && matches!(self.question.direction(), v1::LineageDirection::Down | v1::LineageDirection::Both);
        // Unverified entries are never added to the range that a proof covers.
        let from = if let ProofStatus::Complete(to) = self.proof { to } else { 0 };
        let window = self.question.from_unix_ns..=self.question.to_unix_ns.wrapping_sub(1);
        for entry in entries.iter().filter(|it| it.index.0 >= from && window.contains(&it.committed_unix_ns)) {
            let keys = EntryKeys::of(entry);
            let leads_here =
                |key: &EntryKey| key.dimension == Dimension::Session || (goes_down && key.dimension == Dimension::ParentSession);
            let belongs =
                keys.carried.iter().any(|key| self.starts.contains(key) || (leads_here(key) && self.followed.contains(&key.value)));
            if !belongs || self.entries.contains_key(&entry.index.0) {
                continue;
            }
            if goes_down {
                let sessions = keys.own_session.iter().chain(&keys.down).filter(|key| key.dimension == Dimension::Session);
                self.followed.extend(sessions.map(|key| key.value.clone()));
            }
            if self.unproven.len() >= ENTRIES_MAX {
                self.proof = ProofStatus::Failed(anyhow::anyhow!("too many entries came since this page asked: ask again").into());
                return;
            }
            self.node = at.word(0).node;
            self.unproven.insert(entry.index.0);
            self.insert(entry, &keys);
        }
    }

    fn insert(&mut self, entry: &LogEntry, keys: &EntryKeys) {
        let is_new = self.entries.insert(entry.index.0, entry.clone()).is_none();
        let Some(event) = entry.event.as_ref().filter(|_| is_new) else { return };
        let resources: Vec<&v1::Resource> = match &event.body {
            Some(Body::ActionIntent(it)) => it.resources.iter().collect(),
            Some(Body::ActionOutcome(it)) => it.accesses.iter().filter_map(|access| access.resource.as_ref()).collect(),
            Some(Body::DataAccess(it)) => it.resource.iter().collect(),
            _ => Vec::new(),
        };
        for key in &keys.carried {
            let touch = self.reached.entry(key.dimension).or_default().entry(key.value.clone()).or_default();
            *(if is_refused(entry) { &mut touch.refused } else { &mut touch.allowed }) += 1;
            touch.classification =
                resources.iter().filter(|it| it.uri == key.value).map(|it| it.classification()).fold(touch.classification, Ord::max);
        }
        let Some(session) = event.session.as_ref().filter(|it| !it.session_id.is_empty()) else { return };
        match &event.body {
            Some(Body::ActionOutcome(it)) => {
                // A later report must not hide that an action succeeded.
                let known = self.outcomes.entry((session.session_id.clone(), it.intent_event_id.clone())).or_insert(entry.index.0);
                if it.status() == v1::OutcomeStatus::Succeeded {
                    *known = entry.index.0;
                }
            }
            Some(Body::SubAgentSpawned(it)) if !it.child_session_id.is_empty() => {
                self.runs
                    .entry(it.child_session_id.clone())
                    .or_default()
                    .spawners
                    .insert((session.session_id.clone(), it.child_agent_id.clone()));
            }
            _ => {}
        }
        self.runs.entry(session.session_id.clone()).or_default().add(entry.index.0, event, keys);
    }

    pub(super) fn is_proven(&self, index: u64) -> bool {
        !self.unproven.contains(&index)
    }

    pub(super) fn outcome_of(&self, intent: &LogEntry) -> Option<&LogEntry> {
        let event = intent.event.as_ref().filter(|it| matches!(it.body, Some(Body::ActionIntent(_))))?;
        self.entries.get(self.outcomes.get(&(session_of(intent).to_owned(), event.event_id.clone()))?)
    }

    /// Returns the chosen sessions and all below them, each with its depth, parents before their children.
    pub(super) fn tree(&self, is_top: impl Fn(&str, &SessionNode) -> bool) -> Vec<(usize, &str, &SessionNode)> {
        let mut children = BTreeMap::<&str, Vec<_>>::new();
        for (id, run) in &self.runs {
            run.above().for_each(|above| children.entry(above).or_default().push((id.as_str(), run)));
        }
        let mut waiting: Vec<_> =
            self.runs.iter().rev().filter(|(id, run)| is_top(id, run)).map(|(id, run)| (0, id.as_str(), run)).collect();
        let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
        while let Some((depth, id, run)) = waiting.pop() {
            if seen.insert(id) {
                found.push((depth, id, run));
                waiting.extend(children.get(id).into_iter().flatten().rev().map(|(id, run)| (depth + 1, *id, *run)));
            }
        }
        found
    }

    /// Formats a total, marked as partial unless the result is verified complete.
    pub(super) fn total(&self, count: usize, thing: &str) -> String {
        format!("{}{}", html::count(count, thing), if matches!(self.proof, ProofStatus::Complete(_)) { "" } else { " so far" })
    }

    /// The text of an empty table. Only a complete result shows that there is nothing.
    pub(super) fn none<'a>(&self, proven: &'a str) -> &'a str {
        match self.proof {
            ProofStatus::Complete(_) => proven,
            ProofStatus::Unfinished => "Asking…",
            ProofStatus::Incomplete(..) | ProofStatus::Failed(_) => "Not known.",
        }
    }

    pub(super) fn basis(&self) -> Markup {
        html! {
            span.basis {
                @match &self.proof {
                    ProofStatus::Unfinished => (badge(Tone::Open, format!("Unfinished: {} verified", html::count(self.entries.len(), "entry")))),
                    ProofStatus::Complete(to) => (badge(Tone::Proven, format!("Proven complete until entry {}", to.saturating_sub(1)))),
                    ProofStatus::Incomplete(to, _) => (badge(Tone::Open, format!("Verified until entry {}, but incomplete", to.saturating_sub(1)))),
                    ProofStatus::Failed(_) => (badge(Tone::Bad, "Not proven")),
                }
                @if let Some(last) = self.unproven.last() { " then word of " (html::node(&self.node)) ", until " (last) }
            }
        }
    }

    /// Renders the reason why the result is incomplete.
    pub(super) fn trouble(&self) -> Markup {
        html! {
            @match &self.proof {
                ProofStatus::Incomplete(_, why) => (html::note(Tone::Open, html! { strong { "Incomplete. " } (text(&html::sentence(why))) })),
                ProofStatus::Failed(problem) => (problem),
                ProofStatus::Unfinished | ProofStatus::Complete(_) => {}
            }
        }
    }

    /// An entry with its verdict, and the outcome beside an intent.
    pub(super) fn row(&self, at: &RequestContext, entry: &LogEntry, names_session: bool) -> Markup {
        let outcome =
            self.outcome_of(entry).and_then(|it| if let Body::ActionOutcome(said) = body(it)? { Some((it.index.0, said)) } else { None });
        let unproven = |index| html! { @if !self.is_proven(index) { " " small.muted { "unproven" } } };
        html! {
            tr.refused[is_refused(entry)] data-key=(entry.index) {
                td.tight { (at.entry(entry.index.0)) (unproven(entry.index.0)) }
                td { (html::time(happened(entry))) }
                @if names_session { td { @if entry.session.is_some() { (at.name(Dimension::Session, session_of(entry))) } } }
                td { (html::what(entry)) }
                td { (at.verdict(entry)) }
                td {
                    @if let Some((index, said)) = outcome {
                        @if is_refused(entry) && said.status() == v1::OutcomeStatus::Succeeded { (badge(Tone::Bad, "carried out all the same")) }
                        @else { (words(said.status())) " " (text(&said.error_type)) }
                        " " small { (at.entry(index)) } (unproven(index))
                    } @else if matches!(body(entry), Some(Body::ActionIntent(_))) && !is_refused(entry) { span.muted { (if names_session { "–" } else { self.none("none recorded") }) } }
                }
            }
        }
    }
}
