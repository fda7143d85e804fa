//! Renders an incident: the triggering event, containment state, blast radius, and the buttons that
//! contain it.

use crate::{containment_state::decide_with, params::QueryParams};
use std::{cmp::Reverse, collections::BTreeSet};

use maud::{Html, html};
use proofline_proto::v1::{self, Dimension, TargetKind};
use proofline_verifier::LogEntry;
use proofline_views::{
    clock::HOUR_NS,
    entry::{happened, session_of},
    incident::Incident,
    incident::period_in_words,
    lineage::{Window, WindowBound},
};

use super::{IncidentScreen, effect, reach, stages};
use crate::{
    containment_state::decide,
    context::RequestContext,
    export,
    html::{self, Tone, panel, text, time, words},
    layout::PageContent,
    screens::graph,
    targets, trace,
};

const ACTIONS_SHOWN: usize = 20;

impl IncidentScreen {
    pub(super) fn page(&self, at: &RequestContext) -> PageContent {
        let incident = self.incident(at);
        let lineage_query = self.lineage_query();

        let title = match (incident, self.subjects.first()) {
            (Some(incident), _) => format!("Incident: {}", incident.title),
            (None, Some(subject)) => {
                let name = if subject.id.is_empty() {
                    &subject.tenant_id
                } else {
                    &subject.id
                };
                format!("Incident: {} {}", words(subject.kind()), name)
            }
            (None, None) => "Incident".to_owned(),
        };

        let body = self.containment.show(|_| {
            html! {
                div.lead data-key="lead" { (self.sentence(at)) }
                (self.clock(at))
                (self.scope(at))

                div data-key="state" {
                    @let linked = incident
                        .iter()
                        .flat_map(|incident| &incident.containments)
                        .filter_map(|id| self.containment.get()?.get(*id)?.subject());
                    @for subject in self
                        .subjects
                        .iter()
                        .chain(linked.filter(|target| !self.subjects.contains(target)))
                    {
                        (self.containment.state(at, subject, &self.lineage, Tone::Bad))
                    }
                    (self.left_out(at))
                }

                div.actions data-key="actions" {
                    @if let Some(lineage_query) = &lineage_query {
                        (export::button(at, lineage_query, "Export evidence"))
                    }
                    (self.buttons(at))
                }

                @if let Some(incident) = incident {
                    (self.incidents.panel("Stages", |_| stages::show(at, incident, &self.signers)))
                }
                @for (containment, effect) in
                    self.containments().into_iter().filter_map(|containment| {
                        Some((containment, self.effects.get(&containment.containment_id)?))
                    })
                {
                    @let session = containment
                        .subject()
                        .and_then(|target| self.containment.get()?.session(&target.id));
                    (effect.panel(
                        &format!("Since containment {}", containment.containment_id),
                        |effect| html! {
                            @if let Some(open) = self.open_calls.get(&containment.containment_id).filter(|_| containment.is_in_force()) {
                                (open.show(|open| effect::still_open(at, open)))
                            }
                            (effect::show(at, effect, containment, session, &self.outlets))
                        },
                    ))
                }
                @if let Some(report) = &self.targets {
                    (panel("At the targets", self.containment.basis(), targets::report(at, report)))
                }
                @if lineage_query.is_some() {
                    (self.lineage.problems())
                    (self.below(at))
                } @else if !self.subjects.is_empty() {
                    (html::note(Tone::Plain, "A halt covers every agent, so it has no blast radius and no export. Calls lists what they did, and Audit exports it."))
                }
            }
        });

        let mut lines = vec![at.line("contain list")];
        lines.extend(incident.map(|_| at.line("incident list --closed")));
        lines.extend(
            self.effects
                .keys()
                .map(|id| at.line("contain effect").operand(id)),
        );
        lines.extend(lineage_query.iter().flat_map(|query| {
            [
                trace::line(at.line("lineage"), query),
                export::line(at, query),
            ]
        }));

        PageContent { title, body, lines }
    }

    /// The triggering event: the cause, or else the first event with the most severe finding in the
    /// day before the cause or the last event, and after the last release.
    fn alarm(&self) -> Option<&LogEntry> {
        let proven = self.lineage.entries.values().filter(|entry| {
            entry.event.is_some() && self.lineage.basis_of(entry.index.0).is_verified()
        });
        let end = match &self.cause {
            Some(cause) => cause.committed_unix_ns,
            None => proven.clone().map(happened).max()?,
        };
        let releases = self
            .containments()
            .into_iter()
            .filter_map(|it| Some(it.release.as_ref()?.committed_unix_ns));
        let start = releases
            .filter(|it| *it < end)
            .fold(end.saturating_sub(24 * HOUR_NS), u64::max);
        let recent = proven.filter(|entry| (start..=end).contains(&happened(entry)));

        // Any event of a session identifies its actor. An agent or a credential serves many.
        let is_of_sessions = self
            .subjects
            .iter()
            .all(|subject| subject.kind() == TargetKind::Session);
        let relevant = recent.filter(|entry| {
            is_of_sessions
                || finding(entry).is_some_and(|found| found.kind() != v1::FindingKind::BuiltIn)
        });

        self.cause
            .as_ref()
            .filter(|entry| entry.event.is_some())
            .or_else(|| {
                relevant.min_by_key(|entry| Reverse(finding(entry).map(|found| found.severity)))
            })
    }

    fn sentence(&self, at: &RequestContext) -> Html {
        let Some(alarm) = self.alarm() else {
            return match self.subjects.first() {
                Some(subject) => html! { "Subject: " (at.named_target(subject)) "." },
                None => html! { "No containment is linked to this incident yet." },
            };
        };

        let attribution = alarm
            .event
            .as_ref()
            .and_then(|event| event.attribution.clone())
            .unwrap_or_default();
        html! {
            @if let Some(found) = finding(alarm) {
                (html::severity(found.severity())) " "
            }
            (at.name(Dimension::Agent, &attribution.agent.unwrap_or_default().agent_id))
            ", acting for " (at.person(attribution.initiator.as_ref()))
            @if let Some(found) = finding(alarm) {
                ", matched the rule " (at.name(Dimension::Rule, &found.rule_id)) " at "
                (time(happened(alarm))) " with " (html::what(alarm)) ". "
                strong { (text(self.words.get(&found.rule_id))) }
            } @else {
                ", acted at " (time(happened(alarm))) "."
            }
            " "
            span.basis { "Verified: entry " (at.entry(alarm.index.0)) }
        }
    }

    /// Says so if the page shows only some of its incident's containments.
    fn scope(&self, at: &RequestContext) -> Html {
        let is_left_out = |id: &u64| {
            let subject = self
                .containment
                .get()
                .and_then(|known| known.get(*id)?.subject());
            subject.is_some_and(|subject| !self.subjects.contains(subject))
        };

        html! {
            @if let Some(incident) = self
                .incident(at)
                .filter(|incident| incident.containments.iter().any(is_left_out))
            {
                p data-key="scope" {
                    "The blast radius, the graph and the export below cover only a part of the \
                     incident. "
                    a href=(at.link("/incident", "id", &incident.incident_id)) {
                        "Show the whole incident"
                    }
                }
            }
        }
    }

    fn clock(&self, at: &RequestContext) -> Html {
        let incident = self.incident(at);
        let opened = incident
            .and_then(Incident::opened)
            .map(|step| step.at_unix_ns);
        let Some(start) =
            opened.or_else(|| Some(self.alarm().or(self.cause.as_ref())?.committed_unix_ns))
        else {
            return html! {};
        };

        let stages = [
            (24, "contain and preserve", v1::IncidentStage::Preserved),
            (
                72,
                "scope, classify and revoke",
                v1::IncidentStage::CredentialsRevoked,
            ),
        ];
        html! {
            p.clock data-key="clock" {
                @for (hours, task, stage) in stages {
                    @let is_done = incident.is_some_and(|incident| incident.has_reached(stage));
                    span {
                        (hours) " hours to " (task) ": "
                        strong {
                            @if is_done {
                                "done"
                            } @else {
                                (html::due(start + hours * HOUR_NS))
                            }
                        }
                    }
                }
                @if incident.is_none() {
                    span.muted { "Counted from " (time(start)) ": no incident is open." }
                }
            }
        }
    }

    /// Lists the credentials and instances that a contained session used and that still work in
    /// other sessions.
    fn left_out(&self, at: &RequestContext) -> Html {
        let is_free = |target: &v1::Target| {
            self.containment
                .get()
                .is_some_and(|known| known.state_of(target).is_contained() != Some(true))
        };

        let mut named = BTreeSet::new();
        html! {
            @for containment in self
                .containments()
                .into_iter()
                .filter(|containment| containment.is_in_force())
            {
                @let free = containment.in_use.iter().filter_map(|usage| {
                    Some((
                        usage.target.as_ref().filter(|target| is_free(target))?,
                        usage.other_sessions,
                    ))
                });
                @let free: Vec<_> = free
                    .filter(|(target, _)| named.insert((target.kind, &target.id)))
                    .collect();
                @if containment.incomplete || !free.is_empty() {
                    (html::note(
                        Tone::Open,
                        html! {
                            strong { "Not contained with it: " }
                            @for (target, others) in free {
                                (at.named_target(target)) ", seen in "
                                (html::count(others, "other session")) ". "
                            }
                            @if containment.incomplete {
                                "It used more credentials and instances than the ledger tracks."
                            }
                        },
                    ))
                }
            }
        }
    }

    /// Offers to contain the session, the agent and the credential of the event, unless they are
    /// contained.
    fn buttons(&self, at: &RequestContext) -> Html {
        let attribution = self
            .alarm()
            .and_then(|alarm| alarm.event.as_ref()?.attribution.clone())
            .unwrap_or_default();

        let named = |kind, otherwise: String| {
            self.subjects
                .iter()
                .find(|subject| subject.kind() == kind)
                .cloned()
                .unwrap_or_else(|| at.target(kind, &otherwise))
        };
        let session = named(
            TargetKind::Session,
            self.alarm().map(session_of).unwrap_or_default().to_owned(),
        );
        let credential = attribution
            .credential
            .map(|credential| credential.credential_id)
            .or_else(|| {
                self.lineage
                    .sessions
                    .get(&session.id)?
                    .credentials
                    .first()
                    .cloned()
            });

        let offers = [
            ("revoke", session, "Contain session and sub-agents"),
            (
                "agent",
                named(
                    TargetKind::Agent,
                    attribution.agent.unwrap_or_default().agent_id,
                ),
                "Contain agent",
            ),
            (
                "credential",
                named(TargetKind::Credential, credential.unwrap_or_default()),
                "Contain credential",
            ),
        ];

        let in_force: Vec<_> = self
            .containments()
            .into_iter()
            .filter(|containment| containment.is_in_force())
            .collect();
        let open_incident = self
            .incident(at)
            .filter(|it| it.is_open())
            .map_or("", |it| &it.incident_id);
        let severity = self
            .alarm()
            .and_then(finding)
            .map(|it| it.severity())
            .filter(|it| *it == v1::Severity::Critical);
        let is_linked = |id| {
            self.incidents
                .get()
                .is_some_and(|all| all.opened().any(|it| it.containments.contains(&id)))
        };
        let unlinked = in_force.iter().find(|it| !is_linked(it.containment_id));
        let is_held = |target| {
            self.containment.get().is_some_and(|known| {
                known
                    .in_force()
                    .any(|containment| containment.targets.contains(target))
            })
        };

        html! {
            @for (operation, target, label) in &offers {
                @if target.id.is_empty() || is_held(target) {
                    @let why = if target.id.is_empty() {
                        "Not named in the events"
                    } else {
                        "Already contained"
                    };
                    button disabled title=(why) { (label) }
                } @else {
                    (decide_with(at, &QueryParams::single("do", operation).and("id", &target.id).and("incident", open_incident), label))
                }
            }
            @for containment in &in_force {
                (decide(
                    at,
                    "release",
                    containment.containment_id,
                    format!("Release containment {}", containment.containment_id),
                ))
            }
            @if let ("", Some(containment), 2..) = (open_incident, unlinked, at.roles.apply_version) {
                @let query = QueryParams::single("do", "incident")
                    .and("id", containment.containment_id)
                    .and("severity", severity.map(words).unwrap_or_default());
                (decide_with(at, &query, "Open an incident"))
            }
        }
    }

    /// Names the period of the figures, and offers another beginning.
    fn period(&self, at: &RequestContext) -> Html {
        let window = Window {
            from: self.from_unix_ns.map(WindowBound::UnixNs),
            ..Window::default()
        };
        let released = self.released().filter(|it| it.release.is_some());
        let kept = at
            .query
            .without(&["from", "tenant", "view", "flash"])
            .and("tenant", &at.tenant);

        html! {
            @if self.subjects.iter().any(|it| it.kind() == v1::TargetKind::Tenant) {
                p data-key="halt" {
                    strong { "Incomplete: " }
                    "the tenant was halted, and these figures cover only the other containments."
                }
            }
            p.muted { "Period: " (period_in_words(&window, released)) "." }
            form.fields action=(at.path) data-key="period" {
                (html::hidden(&kept))
                (at.time_field("From (UTC)", "from"))
                button { "Set the beginning" }
            }
        }
    }

    fn below(&self, at: &RequestContext) -> Html {
        let lineage = &self.lineage;
        let tree = lineage.tree(|id, run| {
            self.subjects.iter().any(|subject| subject.id == id)
                || !run
                    .above()
                    .any(|ancestor| lineage.sessions.contains_key(ancestor))
        });

        let rows = html! {
            @for action in lineage.actions().rev().take(ACTIONS_SHOWN) {
                (lineage.row(at, &action, true))
            }
        };
        let lineage_address = at.address("/lineage", &self.lineage_query().unwrap_or_default());

        html! {
            div.columns.uneven data-key="below" {
                (panel("Blast radius", lineage.basis(), html! { (reach::reach(at, lineage)) (self.period(at)) }))
                (panel(
                    "Sub-agent sessions",
                    lineage.basis(),
                    self.containment
                        .sessions(at, lineage, &tree, "No sessions."),
                ))
            }
            (graph::panel(at, lineage, &lineage_address))
            (panel(
                "Last 20 actions",
                lineage.basis(),
                trace::entry_table(lineage.none("No actions."), rows),
            ))
        }
    }
}

/// The most severe finding, ignoring those that only report a containment in force.
fn finding(entry: &LogEntry) -> Option<&v1::Finding> {
    let own = entry.decision.as_ref()?.findings.iter().filter(|finding| {
        finding.kind() != v1::FindingKind::BuiltIn || finding.containment_id == 0
    });
    own.min_by_key(|finding| Reverse(finding.severity))
}
