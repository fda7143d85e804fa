//! Containment state. It is shown in green only if a complete proof has the containment and no release of it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use maud::{Markup, html};
use proofline_proto::v1::{self, ContainmentChange as Change, Dimension, TargetKind, entry_core::Body};
use proofline_verifier::LogEntry;

use super::{
    html::{self, Tone, badge, key_of, note, text, words},
    query::QueryParams,
    said::Unverified,
    trail::{LiveLineage, ProofStatus, SessionNode, action_of, session_of},
    view::{Screen, View},
    visit::RequestContext,
};
use crate::{
    command::{contain::containments, session_state::ContainmentState},
    exit::is_unknown_session,
};

const SESSIONS_SHOWN: usize = 50;

/// The containments of a tenant, and the state that a node reports for each subject of a page.
#[derive(Clone, Default)]
pub(super) struct ContainmentIndex {
    pub(super) cases: Vec<v1::ContainmentSummary>,
    sessions: Vec<v1::SessionSummary>,
    states: BTreeMap<(TargetKind, String), ContainmentState>,
}

impl ContainmentIndex {
    pub(super) async fn ask(at: &RequestContext, subjects: &[v1::Target], released: bool) -> Result<Self> {
        Self { cases: containments(&at.tenant, released, at.connection()).await?, ..Self::default() }.about(at, subjects).await
    }

    pub(super) async fn among(at: &RequestContext, sessions: Vec<v1::SessionSummary>) -> Result<Self> {
        let subjects: Vec<_> = sessions.iter().map(|it| at.target(TargetKind::Session, &it.session_id)).collect();
        Self { cases: containments(&at.tenant, false, at.connection()).await?, sessions, ..Self::default() }.about(at, &subjects).await
    }

    pub(super) async fn about(mut self, at: &RequestContext, subjects: &[v1::Target]) -> Result<Self> {
        for subject in subjects.iter().filter(|it| it.kind() == TargetKind::Session && !it.id.is_empty()) {
            if self.session(&subject.id).is_some() {
                continue;
            }
            match at.connection().client.session_summary(&at.session(&subject.id)).await.map_err(anyhow::Error::from) {
                Ok(found) => self.sessions.push(v1::SessionSummary { session_id: subject.id.clone(), ..found }),
                Err(error) if is_unknown_session(&error) => {}
                Err(error) => return Err(error),
            }
        }
        let states = ContainmentState::of(subjects, &at.tenant, 0, at.connection()).await?;
        self.states.extend(subjects.iter().map(key).zip(states));
        Ok(self)
    }

    pub(super) fn session(&self, id: &str) -> Option<&v1::SessionSummary> {
        self.sessions.iter().find(|it| it.session_id == id)
    }

    pub(super) fn case(&self, id: u64) -> Option<&v1::ContainmentSummary> {
        self.cases.iter().find(|it| it.containment_id == id)
    }

    /// Returns the state that the node last reported for a subject.
    pub(super) fn state_of(&self, subject: &v1::Target) -> &ContainmentState {
        match self.states.get(&key(subject)) {
            Some(state) if *state != ContainmentState::Unknown => state,
            _ if self.in_force().next().is_none() => &ContainmentState::NotContained,
            _ => &ContainmentState::Unknown,
        }
    }

    fn in_force(&self) -> impl Iterator<Item = &v1::ContainmentSummary> {
        self.cases.iter().filter(|it| it.released_by_index == 0)
    }

    /// Returns the targets to query: the page's subjects, the sessions in its entries, and the identities that contained sessions used.
    fn subjects(&self, at: &RequestContext, trail: Option<&LiveLineage>) -> Vec<v1::Target> {
        if self.in_force().next().is_none() {
            return Vec::new();
        }
        let sessions = trail.into_iter().flat_map(|trail| trail.runs.keys()).map(|id| (TargetKind::Session, id.clone()));
        let identities = self.in_force().flat_map(|case| &case.in_use).filter_map(|it| it.target.as_ref()).map(key);
        let all: BTreeSet<_> = self.states.keys().cloned().chain(sessions).chain(identities).collect();
        all.iter().map(|(kind, id)| at.target(*kind, id)).collect()
    }

    fn forget_states(&mut self) {
        self.states.values_mut().for_each(|state| *state = ContainmentState::Unknown);
    }

    fn add(&mut self, entry: &LogEntry) {
        for session in self.sessions.iter_mut().filter(|it| it.session_id == session_of(entry) && it.last_index < entry.index.0) {
            (session.entries, session.last_index) = (session.entries + 1, entry.index.0);
            session.sealed |= matches!(action_of(entry), Some(v1::command::Action::SealSession(_)));
        }
        let Body::Containment(change) = &entry.body else { return };
        self.forget_states();
        match (self.cases.iter_mut().find(|it| it.containment_id == change.containment_id), change.change()) {
            (Some(case), Change::Released) => case.released_by_index = change.cause_index,
            (Some(case), _) => {
                case.targets.extend(change.targets.iter().filter(|it| !case.targets.contains(it)).cloned().collect::<Vec<_>>())
            }
            (None, Change::Began) => {
                let v1::Containment { containment_id, action, targets, cause_index, reason, incident_id, incomplete, in_use, .. } =
                    change.clone();
                let began_unix_ns = entry.committed_unix_ns;
                self.cases.push(v1::ContainmentSummary {
                    containment_id,
                    action,
                    targets,
                    cause_index,
                    began_unix_ns,
                    released_by_index: 0,
                    reason,
                    incident_id,
                    incomplete,
                    in_use,
                });
            }
            (None, _) => {}
        }
    }
}

fn key(target: &v1::Target) -> (TargetKind, String) {
    (target.kind(), target.id.clone())
}

impl<S: Screen> View<S> {
    /// Applies entries from the stream and refetches the state of every subject, which any entry may have changed. `parts` also returns the
    /// lineage, if the page lists its sessions.
    pub(super) async fn update_stopping(
        &self,
        parts: fn(&mut S) -> (&mut Unverified<ContainmentIndex>, Option<&LiveLineage>),
        entries: &[LogEntry],
    ) {
        let subjects = self.update(|screen| {
            let (stopping, trail) = parts(screen);
            stopping.add(entries);
            stopping.get().map_or_else(Vec::new, |known| known.subjects(self, trail))
        });
        let min_size = entries.last().map_or(0, |entry| entry.index.0 + 1);
        let states = ContainmentState::of(&subjects, &self.tenant, min_size, &self.connection().with_short_timeout()).await;
        self.update(|screen| {
            parts(screen).0.grow(0, |known| match states {
                Ok(states) => known.states.extend(subjects.iter().map(key).zip(states)),
                // The page then shows the state as unknown, and retries on the next entry.
                Err(_) => known.forget_states(),
            })
        });
    }
}

/// Returns the entry that contains a subject, and the end of the proof that nothing released it.
fn proven<'a>(subject: &v1::Target, trail: &'a LiveLineage) -> Option<(u64, &'a v1::Containment, u64)> {
    let (ProofStatus::Complete(to), (dimension, value)) = (&trail.proof, key_of(subject)?) else { return None };
    // Only the entry list of a start key is certain to be read in full.
    trail.starts.iter().find(|it| it.dimension == dimension && it.value == value)?;
    let changes: Vec<_> = trail
        .entries
        .iter()
        .filter_map(|(index, it)| if let Body::Containment(change) = &it.body { Some((*index, change)) } else { None })
        .collect();
    let is_released = |id| changes.iter().any(|(_, it)| it.containment_id == id && it.change() == Change::Released);
    let found =
        changes.iter().find(|(index, it)| trail.is_proven(*index) && it.targets.contains(subject) && !is_released(it.containment_id));
    found.map(|(index, change)| (*index, *change, to.saturating_sub(1)))
}

impl Unverified<ContainmentIndex> {
    pub(super) fn add(&mut self, entries: &[LogEntry]) {
        entries.iter().for_each(|entry| self.grow(entry.index.0, |it| it.add(entry)));
    }

    /// Renders a subject's containment state. `otherwise` is the tone if it is not contained.
    pub(super) fn state(&self, at: &RequestContext, subject: &v1::Target, trail: &LiveLineage, otherwise: Tone) -> Markup {
        let case = |id: u64| html! { a href=(at.link("/incident", "containment", id)) { "Containment " (id) } };
        if let Some((index, change, until)) = proven(subject, trail) {
            return note(
                Tone::Proven,
                html! {
                    strong { "Stopped. " } (case(change.containment_id)) " holds " (at.named_target(subject)) " since entry " (at.entry(index))
                    " (" (words(change.action())) ": " (text(&change.reason)) "). Proven until entry " (until) "."
                },
            );
        }
        self.show(|known| {
            let (state, named) = (known.state_of(subject), at.named_target(subject));
            let (tone, text) = match (state, state.main()) {
                (_, Some(main)) => {
                    let by = known.case(main.containment_id).and_then(|by| Some((by.targets.first()?, &by.reason)));
                    let text = html! {
                        strong { "Stopped, but not proven on this page. " } (case(main.containment_id))
                        @if let Some((target, reason)) = by { " holds " (at.named_target(target)) " (" (words(main.action())) ": " (text(reason)) ")" } ". "
                    };
                    (Tone::Open, text)
                }
                (ContainmentState::NotContained, None) => (otherwise, html! { strong { "Not stopped. " } "No containment holds " (named) ". " }),
                (ContainmentState::TooWide, None) => {
                    (Tone::Open, html! { strong { "Blocked. " } "The ledger denies every event of " (named) ": it has too many ancestors to check. " })
                }
                (ContainmentState::Unknown | ContainmentState::Contained(_), None) => {
                    (Tone::Open, html! { strong { "Unknown. " } "No node has said whether a containment covers " (named) ". Nodes before 0.3.0 cannot. " })
                }
            };
            note(tone, html! { (text) (self.basis()) })
        })
    }

    /// Sessions as a tree, each with whether it may still act.
    pub(super) fn sessions(&self, at: &RequestContext, trail: &LiveLineage, tree: &[(usize, &str, &SessionNode)], none: &str) -> Markup {
        let rows = html! {
            @for (depth, id, run) in tree.iter().take(SESSIONS_SHOWN) {
                tr data-key=(id) {
                    td { @if *depth > 0 { span.muted { ("\u{2003}".repeat(depth - 1)) "↳\u{a0}" } } (at.name(Dimension::Session, id)) }
                    td { (at.name(Dimension::Agent, &run.agent)) " for " (at.person(run.initiator.as_ref())) }
                    td { @if run.last.0 > 0 { (html::time(run.last.1)) } @else { span.muted { "none yet" } } }
                    td {
                        @let state = self.get().map_or(&ContainmentState::Unknown, |it| it.state_of(&at.target(TargetKind::Session, id)));
                        @match (state, state.main()) {
                            (_, Some(main)) => { "containment " (main.containment_id) }
                            _ if run.has_ended => "ended",
                            (ContainmentState::NotContained, None) => (badge(Tone::Open, "may still act")),
                            (ContainmentState::TooWide, None) => "blocked",
                            (ContainmentState::Unknown | ContainmentState::Contained(_), None) => span.muted { "not known" },
                        }
                    }
                }
            }
        };
        html! {
            (html::table(&["Session", "Who", "Last event", "The node says"], trail.none(none), rows))
            @if tree.len() > SESSIONS_SHOWN { p.muted { "The first " (SESSIONS_SHOWN) " of " (trail.total(tree.len(), "session")) "." } }
        }
    }
}

/// A button that leads to the preview of a command.
pub(super) fn decide(at: &RequestContext, deed: &str, id: impl std::fmt::Display, label: impl maud::Render) -> Markup {
    let incident = if at.path == "/incident" { at.query.text("id") } else { "" };
    let address = at.address("/decide", &QueryParams::of("do", deed).and("id", id).and("incident", incident));
    html! { a.button.grave[matches!(deed, "revoke" | "agent" | "credential")] data-key=(address) href=(address) { (label) } }
}
