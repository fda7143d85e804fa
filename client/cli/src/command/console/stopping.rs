//! Is it stopped? The answer is green only if a complete proof has the containment and no release of it.

use anyhow::Result;
use maud::{Markup, html};
use proofline_proto::v1::{self, ContainmentChange as Change, Dimension, TargetKind, entry_core::Body};
use proofline_verifier::LogEntry;

use super::{
    html::{self, Tone, badge, key_of, note, text, words},
    query::Query,
    said::Said,
    trail::{Proof, Run, Trail, action_of, session_of},
    visit::Visit,
};
use crate::{command::containment::containments, exit::is_unknown_session};

const SESSIONS_SHOWN: usize = 50;

/// The containments of a tenant, and the sessions that a page is about with all above them.
#[derive(Clone, Default)]
pub(super) struct Stopping {
    pub(super) cases: Vec<v1::ContainmentSummary>,
    sessions: Vec<v1::SessionSummary>,
}

impl Stopping {
    pub(super) async fn ask(at: &Visit, subjects: &[v1::Target], released: bool) -> Result<Self> {
        Self { cases: containments(&at.tenant, released, at.connection()).await?, sessions: Vec::new() }.about(at, subjects).await
    }

    pub(super) async fn among(at: &Visit, sessions: Vec<v1::SessionSummary>) -> Result<Self> {
        let parents: Vec<_> = sessions.iter().map(|it| at.target(TargetKind::Session, &it.parent_session_id)).collect();
        Self { cases: containments(&at.tenant, false, at.connection()).await?, sessions }.about(at, &parents).await
    }

    pub(super) async fn about(mut self, at: &Visit, subjects: &[v1::Target]) -> Result<Self> {
        let mut waiting: Vec<_> = subjects.iter().filter(|it| it.kind() == TargetKind::Session).map(|it| it.id.clone()).collect();
        while let Some(id) = waiting.pop() {
            if id.is_empty() || self.session(&id).is_some() {
                continue;
            }
            match at.connection().client.session_summary(&at.session(&id)).await.map_err(anyhow::Error::from) {
                Ok(found) => {
                    waiting.push(found.parent_session_id.clone());
                    self.sessions.push(v1::SessionSummary { session_id: id, ..found });
                }
                Err(error) if is_unknown_session(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(self)
    }

    pub(super) fn session(&self, id: &str) -> Option<&v1::SessionSummary> {
        self.sessions.iter().find(|it| it.session_id == id)
    }

    pub(super) fn case(&self, id: u64) -> Option<&v1::ContainmentSummary> {
        self.cases.iter().find(|it| it.containment_id == id)
    }

    /// Tells whether a contained credential or instance may stop a session through entries that the page does not have.
    fn may_hold(&self, subject: &v1::Target, trail: &Trail) -> bool {
        let is_all_read =
            matches!(trail.proof, Proof::Complete(_)) && trail.runs.get(&subject.id).is_none_or(|run| run.above().next().is_none());
        let mut held = self.cases.iter().filter(|it| it.released_by_index == 0).flat_map(|it| &it.targets);
        subject.kind() == TargetKind::Session
            && !is_all_read
            && held.any(|it| matches!(it.kind(), TargetKind::Credential | TargetKind::AgentInstance))
    }

    fn add(&mut self, entry: &LogEntry) {
        for session in self.sessions.iter_mut().filter(|it| it.session_id == session_of(entry) && it.last_index < entry.index.0) {
            (session.entries, session.last_index) = (session.entries + 1, entry.index.0);
            session.sealed |= matches!(action_of(entry), Some(v1::command::Action::SealSession(_)));
        }
        let Body::Containment(change) = &entry.body else { return };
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

    /// Returns the containments over a subject, or over something that it hangs on. Released ones are among them.
    pub(super) fn over(&self, subject: &v1::Target, trail: &Trail) -> Vec<&v1::ContainmentSummary> {
        let (mut line, mut next) = (vec![(subject.kind(), subject.id.as_str()), (TargetKind::Tenant, "")], 0);
        while let Some((kind, id)) = line.get(next).copied() {
            next += 1;
            let mut above = Vec::new();
            if let Some(it) = self.session(id) {
                above.extend([(TargetKind::Session, &it.parent_session_id), (TargetKind::Agent, &it.agent_id)]);
            }
            if let Some(run) = trail.runs.get(id) {
                above.extend(run.above().map(|id| (TargetKind::Session, id)).chain([(TargetKind::Agent, &run.agent)]));
                above.extend(run.identities.iter().map(|(kind, id)| (*kind, id)));
            }
            above.retain(|(of, id)| kind == TargetKind::Session && !line.contains(&(*of, id.as_str())));
            line.extend(above.into_iter().map(|(kind, id)| (kind, id.as_str())));
        }
        self.cases.iter().filter(|case| case.targets.iter().any(|it| line.contains(&(it.kind(), it.id.as_str())))).collect()
    }

    pub(super) fn in_force(&self, subject: &v1::Target, trail: &Trail) -> Option<&v1::ContainmentSummary> {
        self.over(subject, trail).into_iter().find(|it| it.released_by_index == 0)
    }
}

/// Returns the entry that contains a subject, and the end of the proof that nothing released it.
fn proven<'a>(subject: &v1::Target, trail: &'a Trail) -> Option<(u64, &'a v1::Containment, u64)> {
    let (Proof::Complete(to), (dimension, value)) = (&trail.proof, key_of(subject)?) else { return None };
    // Only the list of a start is certain to be read whole.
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

impl Said<Stopping> {
    pub(super) fn add(&mut self, entries: &[LogEntry]) {
        entries.iter().for_each(|entry| self.grow(entry.index.0, |it| it.add(entry)));
    }

    /// Says whether a subject is stopped. `otherwise` is the tone if it is not.
    pub(super) fn state(&self, at: &Visit, subject: &v1::Target, trail: &Trail, otherwise: Tone) -> Markup {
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
        self.show(|known| match known.in_force(subject, trail) {
            Some(by) => note(
                Tone::Open,
                html! {
                    strong { "Stopped, but not proven on this page. " } (case(by.containment_id)) " holds "
                    @if let Some(target) = by.targets.first() { (at.named_target(target)) }
                    " (" (words(by.action())) ": " (text(&by.reason)) "). " (self.basis())
                },
            ),
            None if known.may_hold(subject, trail) => note(
                otherwise,
                html! {
                    strong { "Not known to be stopped. " } "No containment names " (at.named_target(subject)) " or a session above it. "
                    "A contained credential or instance may hold it: see its verdicts. " (self.basis())
                },
            ),
            None => {
                note(otherwise, html! { strong { "Not stopped. " } "No containment holds " (at.named_target(subject)) ". " (self.basis()) })
            }
        })
    }

    /// Sessions as a tree, each with whether it may still act.
    pub(super) fn sessions(&self, at: &Visit, trail: &Trail, tree: &[(usize, &str, &Run)], none: &str) -> Markup {
        let rows = html! {
            @for (depth, id, run) in tree.iter().take(SESSIONS_SHOWN) {
                tr data-key=(id) {
                    td { @if *depth > 0 { span.muted { ("\u{2003}".repeat(depth - 1)) "↳\u{a0}" } } (at.name(Dimension::Session, id)) }
                    td { (at.name(Dimension::Agent, &run.agent)) " for " (at.person(run.initiator.as_ref())) }
                    td { @if run.last.0 > 0 { (html::time(run.last.1)) } @else { span.muted { "none yet" } } }
                    td {
                        @match self.get().map(|it| it.in_force(&at.target(TargetKind::Session, id), trail)) {
                            Some(Some(case)) => { "containment " (case.containment_id) }
                            _ if run.has_ended => "ended",
                            Some(None) => (badge(Tone::Open, "may still act")),
                            None => span.muted { "not known" },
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
pub(super) fn decide(at: &Visit, deed: &str, id: impl std::fmt::Display, label: impl maud::Render) -> Markup {
    let incident = if at.path == "/incident" { at.query.text("id") } else { "" };
    let address = at.address("/decide", &Query::of("do", deed).and("id", id).and("incident", incident));
    html! { a.button.grave[matches!(deed, "revoke" | "agent" | "credential")] data-key=(address) href=(address) { (label) } }
}
