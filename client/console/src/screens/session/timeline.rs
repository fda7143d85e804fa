//! The timeline of a session: prompts, calls with their verdicts and results, and gaps, with each
//! sub-agent nested where it began.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use maud::{Html, html};
use proofline_proto::v1::{self, Dimension, TargetKind, entry_core, event::Body};
use proofline_verifier::{
    LogEntry, WATCH_KEY, WatchCoverage, describe,
    model::{Concern, State, call},
};
use proofline_views::{
    action::{event_body, is_action},
    clock::{HOUR_NS, now_ns},
    entry::{DecodedEntry, happened, session_of},
    review::ApprovalAnswer,
    rules::RuleDescriptions,
};

use crate::{
    content::{self, ContentState},
    context::RequestContext,
    html::{self, text, time},
    icon::Icon,
    trace::LineageTrace,
};

const DAY_NS: u64 = 24 * HOUR_NS;
const REPEATS_SHOWN: usize = 5;

pub(super) struct Timeline<'a> {
    lineage: &'a LineageTrace,
    /// The entries of the session and of each descendant, in log order.
    entries: BTreeMap<&'a str, Vec<&'a LogEntry>>,
    rows: Vec<Row<'a>>,
    /// The times of the first and the last event.
    pub(super) span: Option<(u64, u64)>,
}

struct Row<'a> {
    /// The sub-agent sessions that lead to the row's own, which is the last.
    path: Rc<[&'a str]>,
    step: Step<'a>,
}

enum Step<'a> {
    Entry(&'a LogEntry),
    Gap {
        from_unix_ns: u64,
        to_unix_ns: Option<u64>,
    },
    /// A session that was spawned, and has no entry.
    Nothing,
}

/// What a page adds to the entries.
pub(super) struct Details<'a> {
    pub(super) at: &'a RequestContext,
    pub(super) content: &'a ContentState,
    pub(super) rules: &'a RuleDescriptions,
}

/// Returns whether an entry is a connector's note about itself. The gaps show what matters of
/// those.
fn is_bookkeeping(entry: &LogEntry) -> bool {
    match event_body(entry) {
        Some(Body::Annotation(annotation)) => annotation.key == WATCH_KEY,
        Some(Body::Heartbeat(heartbeat)) => heartbeat.dropped_since_last == 0,
        _ => false,
    }
}

impl<'a> Timeline<'a> {
    pub(super) fn new(lineage: &'a LineageTrace, tenant: &str, id: &str) -> Self {
        let tree = lineage.tree(|session, _| session == id);

        let mut children = BTreeMap::<&str, Vec<&str>>::new();
        let mut path = Vec::new();
        for (depth, session, _) in &tree {
            path.truncate(*depth);
            if let Some(parent) = path.last() {
                children.entry(*parent).or_default().push(session);
            }
            path.push(*session);
        }

        let mut entries: BTreeMap<_, Vec<_>> = tree
            .iter()
            .map(|(_, session, _)| (*session, Vec::new()))
            .collect();
        for entry in lineage.entries.values() {
            let contained = match &entry.body {
                entry_core::Body::Containment(change) => change
                    .targets
                    .first()
                    .filter(|target| target.kind() == TargetKind::Session),
                _ => None,
            };
            let session = contained.map_or(session_of(entry), |target| &target.id);
            if let Some(own) = entries.get_mut(session) {
                own.push(entry);
            }
        }

        let times = || {
            entries
                .values()
                .flatten()
                .filter(|entry| entry.event.is_some())
                .map(|entry| happened(entry))
        };
        let mut timeline = Self {
            lineage,
            span: times().min().zip(times().max()),
            entries,
            rows: Vec::new(),
        };
        if let Some((_, top, _)) = tree.first() {
            timeline.add_session(tenant, top, &Rc::from([]), &children);
        }
        timeline
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &'a LogEntry> + Clone {
        self.entries.values().flatten().copied()
    }

    pub(super) fn has(&self, session: &str) -> bool {
        self.entries.contains_key(session)
    }

    pub(super) fn gaps(&self) -> usize {
        self.rows
            .iter()
            .filter(|row| matches!(row.step, Step::Gap { .. }))
            .count()
    }

    pub(super) fn sub_agents(&self) -> usize {
        self.entries.len().saturating_sub(1)
    }

    fn add_session(
        &mut self,
        tenant: &str,
        id: &'a str,
        path: &Rc<[&'a str]>,
        children: &BTreeMap<&'a str, Vec<&'a str>>,
    ) {
        let own = self.entries.get(id).cloned().unwrap_or_default();
        let shown = self.with_own_row(&own);

        let mut coverage = WatchCoverage::default();
        own.iter().for_each(|entry| coverage.add(entry));
        // Until the last page is read, an apparent silence of a connector is not a gap.
        if self.lineage.is_complete() {
            coverage.read_at(now_ns());
        }

        // Gaps and sub-agents are both keyed by the number of the session's own rows before them.
        let mut gaps = BTreeMap::<_, Vec<_>>::new();
        for gap in coverage.gaps(&(tenant.to_owned(), id.to_owned())) {
            let before = shown
                .iter()
                .rposition(|entry| happened(entry) <= gap.from_unix_ns)
                .map_or(0, |position| position + 1);
            gaps.entry(before).or_default().push(Step::Gap {
                from_unix_ns: gap.from_unix_ns,
                to_unix_ns: gap.to_unix_ns,
            });
        }

        let mut nested = BTreeMap::<_, Vec<_>>::new();
        let spawned = |(position, entry): (usize, &&'a LogEntry)| match event_body(entry) {
            Some(Body::SubAgentSpawned(spawn)) => {
                Some((spawn.child_session_id.as_str(), position + 1))
            }
            _ => None,
        };
        // Reversed, so that the first spawn of a session is the one that stays in the map.
        let spawns: BTreeMap<_, _> = shown.iter().enumerate().rev().filter_map(spawned).collect();
        for child in children.get(id).into_iter().flatten() {
            let first = self
                .entries
                .get(child)
                .and_then(|entries| {
                    entries
                        .iter()
                        .map(|entry| (happened(entry), entry.index.0))
                        .min()
                })
                .unwrap_or((u64::MAX, 0));
            let before = spawns.get(child).copied().unwrap_or_else(|| {
                shown
                    .iter()
                    .rposition(|entry| (happened(entry), entry.index.0) < first)
                    .map_or(0, |position| position + 1)
            });
            nested.entry(before).or_default().push((first, *child));
        }

        let row = |step| Row {
            path: Rc::clone(path),
            step,
        };
        if own.is_empty() && !path.is_empty() {
            self.rows.push(row(Step::Nothing));
        }
        for position in 0..=shown.len() {
            self.rows
                .extend(gaps.remove(&position).into_iter().flatten().map(row));
            let sub_agents: BTreeSet<_> = nested.remove(&position).into_iter().flatten().collect();
            for (_, child) in sub_agents {
                let child_path: Rc<[&'a str]> = path.iter().copied().chain([child]).collect();
                self.add_session(tenant, child, &child_path, children);
            }
            self.rows
                .extend(shown.get(position).map(|entry| row(Step::Entry(entry))));
        }
    }

    /// Returns the entries by their times. A call has one row, with its repeats and its outcome. That gets
    /// its own row only if a rule found something in it, and so does bookkeeping.
    fn with_own_row(&self, own: &[&'a LogEntry]) -> Vec<&'a LogEntry> {
        let beside: BTreeSet<_> = own
            .iter()
            .filter_map(|entry| Some(self.lineage.action(entry).value.outcome?.index))
            .collect();
        let has_rule = |entry: &LogEntry| {
            entry
                .decision
                .iter()
                .flat_map(|decision| &decision.findings)
                .any(|finding| finding.kind() != v1::FindingKind::BuiltIn)
        };

        let mut shown = own.to_vec();
        shown.retain(|entry| {
            !self.lineage.calls().is_repeat(entry.index.0)
                && (!(beside.contains(&entry.index.0) || is_bookkeeping(entry)) || has_rule(entry))
        });
        shown.sort_by_key(|entry| happened(entry));
        shown
    }

    pub(super) fn show(&self, details: &Details<'_>) -> Html {
        if self.rows.is_empty() {
            return html::empty(self.lineage.none("No entries in this session."));
        }

        let (shown, links) = details.at.pages("page", self.rows.len());
        html! {
            (links)
            (self.list(details, self.rows.get(shown).unwrap_or_default(), 0))
            (links)
        }
    }

    fn list(&self, details: &Details<'_>, rows: &[Row<'a>], depth: usize) -> Html {
        html! {
            ol.timeline {
                @for group in
                    rows.chunk_by(|one, other| one.path.get(depth) == other.path.get(depth))
                {
                    @if let Some(session) = group.first().and_then(|row| row.path.get(depth)) {
                        li.nested data-key={ "session " (session) } {
                            a.open-session href=(details.at.link("/session", "id", session)) {
                                "Open session"
                            }
                            details open {
                                summary { (self.sub_agent(session)) }
                                (self.list(details, group, depth + 1))
                            }
                        }
                    } @else {
                        @for row in group {
                            (self.step(details, &row.step))
                        }
                    }
                }
            }
        }
    }

    fn sub_agent(&self, session: &str) -> Html {
        html! {
            "Sub-agent "
            strong { (text(self.lineage.sessions.get(session).map_or("", |node| &node.agent))) }
            " "
            span.muted { (text(session)) } " · " (self.lineage.call_counts(|it| it == session))
        }
    }

    fn step(&self, details: &Details<'_>, step: &Step<'a>) -> Html {
        match step {
            Step::Entry(entry) => self.entry(details, entry),
            Step::Nothing => {
                html! {
                    li.step.quiet {
                        span.mark { (Icon::Dot) }
                        div.what { (self.lineage.none("No entries.")) }
                    }
                }
            }
            Step::Gap {
                from_unix_ns,
                to_unix_ns,
            } => html! {
                li.step.gap data-key={ "gap" (from_unix_ns) } {
                    span.mark.open { (Icon::Incident) }
                    div.what {
                        strong { "Gap. " }
                        "Not monitored from " (time(*from_unix_ns))
                        @if let Some(to) = to_unix_ns {
                            " to " (time(*to))
                        } @else {
                            " onward"
                        }
                        "."
                    }
                }
            },
        }
    }

    fn entry(&self, Details { at, content, rules }: &Details<'_>, entry: &'a LogEntry) -> Html {
        let action = self.lineage.action(entry);
        let (state, strictest) = (action.state(), self.lineage.strictest(&action));
        let findings = || call::findings(strictest).filter(html::is_notable);
        let own_call = call::intent(entry).and(action.call);
        let reports = || {
            own_call
                .iter()
                .flat_map(|it| &it.reports)
                .filter_map(|it| self.lineage.entries.get(&it.index))
        };

        let (icon, tone) = match (event_body(entry), state.map(State::concern)) {
            (_, Some(Concern::Grave)) => (Icon::Blocked, "bad"),
            (_, Some(Concern::Open)) => (Icon::Waiting, "open"),
            (Some(Body::IntentDeclared(_)), _) => (Icon::Prompt, "prompt"),
            (Some(Body::ActionIntent(_)), _) => (Icon::Call, "call"),
            (Some(Body::DataAccess(_) | Body::MemoryAccess(_)), _) => (Icon::Data, "call"),
            (Some(Body::SubAgentSpawned(_) | Body::HandedOff(_)), _) => (Icon::Agent, "call"),
            _ if matches!(entry.body, entry_core::Body::Containment(_)) => (Icon::Rule, "bad"),
            _ => (Icon::Dot, ""),
        };

        let answers = own_call.map(|call| {
            let entries = call
                .answers
                .iter()
                .filter_map(|it| self.lineage.entries.get(&it.index));
            ApprovalAnswer::for_call(call, entries)
        });
        let spans_days = self
            .span
            .is_some_and(|(first, last)| first / DAY_NS != last / DAY_NS);

        let ended = action
            .outcome
            .as_ref()
            .and_then(|outcome| self.lineage.entries.get(&outcome.index))
            .map(happened);
        let reported = action
            .outcome
            .as_ref()
            .map(|outcome| outcome.report.duration_ms.saturating_mul(1_000_000))
            .filter(|duration_ns| *duration_ns > 0);
        let began = own_call
            .and_then(|it| it.first_reports().last())
            .map_or(happened(entry), |it| it.happened_unix_ns());
        let took = reported.or_else(|| ended?.checked_sub(began));

        let has_label = is_action(entry)
            || own_call.is_some()
            || state.is_some_and(|it| it.concern() != Concern::None)
            || findings().next().is_some();
        let rule_descriptions = findings()
            .map(|finding| rules.get(&finding.rule_id))
            .filter(|description| !description.is_empty());
        let texts = || {
            let with_arguments = reports()
                .map(|it| it.index.0)
                .find(|it| content.get(*it).is_some());
            [with_arguments.unwrap_or(entry.index.0)]
                .into_iter()
                .chain(action.outcome.as_ref().map(|outcome| outcome.index))
                .filter_map(|index| content.get(index))
        };

        html! {
            li.step.quiet[tone.is_empty()] data-key=(entry.index) {
                span class={ "mark " (tone) } { (icon) }
                div.what {
                    div {
                        (title(at, entry))
                        @if has_label {
                            " " (at.labelled(state, strictest))
                        }
                    }
                    @if reports().nth(1).is_some() {
                        div.muted {
                            "Also reported or asked for in"
                            @for report in reports().skip(1).take(REPEATS_SHOWN) { " " (at.entry(report.index.0)) }
                            @if let more @ 1.. = reports().skip(1 + REPEATS_SHOWN).count() { " and " (more) " more" }
                        }
                    }
                    @for description in rule_descriptions {
                        div.muted { (text(description)) }
                    }
                    @for ApprovalAnswer { answer, decision } in answers.iter().flatten() {
                        div {
                            "Approval: "
                            strong { (answer) }
                            " by " (at.named_subject("", &decision.operator_ids.join(", "))) ", "
                            (text(&decision.reason)) " "
                            small.muted { "(entry " (at.entry(decision.index)) ")" }
                        }
                    }
                    @if let Some(token) = reports().find_map(describe::token) {
                        div { span.muted { "Access: " } (text(&token)) }
                    }
                    @if action.outcome.is_some() || action.lacks_outcome() {
                        div.result {
                            span.muted { "Result: " }
                            (self.lineage.outcome(at, &action, self.lineage.none("none recorded")))
                        }
                    }
                }
                div.when {
                    (self.bar(happened(entry), took.unwrap_or(0), tone))
                    small.muted {
                        @if spans_days { (time(happened(entry))) } @else { (html::clock(happened(entry))) }
                        @if let Some(took) = took {
                            " · " (html::elapsed(took))
                        }
                    }
                    small {
                        (at.entry(entry.index.0))
                        @if !action.basis.is_verified() {
                            " "
                            span.muted { "unverified" }
                        }
                    }
                }
                @if texts().next().is_some() {
                    div.content {
                        @for opened in texts() {
                            (content::excerpt(at, opened))
                        }
                    }
                }
            }
        }
    }

    /// Shows where in the session something happened, and for how long.
    fn bar(&self, unix_ns: u64, took_ns: u64, tone: &str) -> Html {
        const WIDTH: u128 = 200;
        const MARK: u128 = 4;

        let (first, last) = self.span.unwrap_or((unix_ns, unix_ns));
        let along = |ns: u64| {
            u128::from(ns.clamp(first, last) - first) * (WIDTH - MARK)
                / u128::from(last - first).max(1)
        };
        let from = along(unix_ns);
        let to = along(unix_ns.saturating_add(took_ns));

        html! {
            svg.span viewBox={ "0 0 " (WIDTH) " 6" } preserveAspectRatio="none" aria-hidden="true" {
                rect class=(tone) x=(from) width=(to - from + MARK) height="6" {}
            }
        }
    }
}

fn title(at: &RequestContext, entry: &LogEntry) -> Html {
    match event_body(entry) {
        Some(Body::IntentDeclared(prompt)) => {
            let purpose = if prompt.declared_purpose.is_empty() {
                &prompt.template
            } else {
                &prompt.declared_purpose
            };
            html! {
                strong { "Prompt" }
                " " (text(purpose))
            }
        }
        Some(Body::ActionIntent(v1::ActionIntent {
            tool: Some(tool), ..
        })) if !tool.name.is_empty() => {
            let summary = DecodedEntry::from_entry(entry).action();
            let target = summary.strip_prefix(&tool.name).unwrap_or(&summary);
            html! {
                strong { (text(&tool.name)) }
                " "
                span.target { (text(target.trim_start())) }
            }
        }
        Some(Body::SubAgentSpawned(spawn)) => {
            html! {
                strong { "Starts a sub-agent" }
                " " (at.name(Dimension::Agent, &spawn.child_agent_id))
            }
        }
        _ => match &entry.body {
            entry_core::Body::Containment(change) => html! {
                strong { "Containment " (change.containment_id) " " (html::words(change.change())) }
                " "
                span.muted { (html::words(change.action())) ": " (text(&change.reason)) }
            },
            _ => html::what(entry),
        },
    }
}
