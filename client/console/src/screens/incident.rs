//! Incident: the triggering event, containment state, blast radius, and the buttons that contain
//! it.

mod effect;
mod reach;
mod stages;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use anyhow::{Context as _, Result};
use maud::{Markup, html};
use proofline_proto::v1::{self, Dimension, TargetKind, command::Action};
use proofline_verifier::{LogEntry, dimension_name};
use proofline_views::{
    self as views, Listing,
    action::is_blocked,
    clock::HOUR_NS,
    containment::{Containment, ContainmentEffect, ContainmentIndex},
    entry::{command_of, happened, session_of},
    incident::{Incident, IncidentList, IncidentReach},
    lineage::Window,
    outlet::OutletList,
    rules::RuleDescriptions,
    targets::TargetReport,
};

use super::graph;
use crate::{
    containment_state::decide,
    context::{PURPOSE, RequestContext},
    export,
    html::{self, Tone, panel, text, time, words},
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    targets,
    trace::{self, LineageTrace},
    view::{Screen, View},
};

const ACTIONS_SHOWN: usize = 20;
/// Containments whose effects the page shows. Each of the others has a page of its own.
const EFFECTS_MAX: usize = 3;

#[derive(Default)]
pub(super) struct IncidentScreen {
    /// The subjects of the page: the session of an event, or the targets of containments.
    subjects: Vec<v1::Target>,
    /// The verified entry that the link names, or that caused the containment.
    cause: Option<LogEntry>,
    incidents: Loadable<IncidentList>,
    containment: Loadable<ContainmentIndex>,
    outlets: Loadable<OutletList>,
    effects: BTreeMap<u64, Loadable<ContainmentEffect>>,
    words: RuleDescriptions,
    lineage: LineageTrace,
    /// As of the time when the page was loaded.
    targets: Option<TargetReport>,
}

impl Screen for IncidentScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let connection = view.connection();
        tokio::join!(
            view.fill(
                |screen| &mut screen.incidents,
                view.fetch(views::incident::list(
                    &view.tenant,
                    Listing::All,
                    connection
                ))
            ),
            view.fill(
                |screen| &mut screen.words,
                RuleDescriptions::in_force(connection)
            ),
        );

        let load_containments = async {
            let known = ContainmentIndex::load(&view.tenant, &[], Listing::All, connection)
                .await?
                .value;
            let (subjects, cause) = subjects(view, &known).await?;
            view.update(|screen| {
                screen.subjects = subjects.clone();
                screen.cause = cause;
            });
            known.track(&subjects, connection).await
        };
        view.fill(
            |screen| &mut screen.containment,
            view.fetch(load_containments),
        )
        .await;

        let traced = async {
            let Some(lineage_query) = view.read(Self::lineage_query) else {
                return Ok(());
            };
            view.trace(|screen| &mut screen.lineage, &lineage_query)
                .await
        };
        tokio::join!(
            traced,
            effects(view),
            view.fill(
                |screen| &mut screen.outlets,
                view.fetch(views::outlet::list(&view.tenant, connection))
            )
        )
        .0?;

        view.update_containment(
            |screen| (&mut screen.containment, Some(&screen.lineage)),
            &[],
        )
        .await;
        check_targets(view).await
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|screen| screen.lineage.add(view, entries));
        view.update_containment(
            |screen| (&mut screen.containment, Some(&screen.lineage)),
            entries,
        )
        .await;

        if entries.iter().any(views::incident::is_changed_by) {
            view.fill(
                |screen| &mut screen.incidents,
                view.fetch(views::incident::list(
                    &view.tenant,
                    Listing::All,
                    view.connection(),
                )),
            )
            .await;
        }

        if entries
            .iter()
            .any(|entry| entry.event.is_none() || is_blocked(entry))
        {
            effects(view).await;
        }
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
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
                    (self.incidents.panel("Stages", |_| stages::show(at, incident)))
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
                        |effect| effect::show(at, effect, containment, session, &self.outlets),
                    ))
                }
                @if let Some(report) = &self.targets {
                    (panel("At the targets", self.containment.basis(), targets::report(at, report)))
                }
                @if lineage_query.is_some() {
                    (self.lineage.problems())
                    (self.below(at))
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
}

/// Resolves the page's URL to its subjects and causing entry.
async fn subjects(
    view: &View<IncidentScreen>,
    known: &ContainmentIndex,
) -> Result<(Vec<v1::Target>, Option<LogEntry>)> {
    let containments: Vec<&Containment> = if let Some(index) = view.query.number("entry")? {
        let entry = match views::entry::verified(index, view.connection()).await {
            Ok(proven) => proven.value.entry,
            // A role for one tenant cannot read the entry of a kill switch for all tenants. That
            // entry directly follows its command.
            Err(error) => {
                let for_all_tenants = |containment: &&Containment| {
                    containment
                        .targets
                        .iter()
                        .any(|target| target.tenant_id == "*")
                };
                let kill_switch = known
                    .containments
                    .iter()
                    .filter(for_all_tenants)
                    .find(|containment| {
                        [
                            containment.cause_index + 1,
                            containment.released_by_index + 1,
                        ]
                        .contains(&index)
                    })
                    .ok_or(error)?;
                return Ok((kill_switch.targets.clone(), None));
            }
        };

        match (&entry.body, command_of(&entry)) {
            (v1::entry_core::Body::Containment(change), _) => {
                vec![
                    known
                        .get(change.containment_id)
                        .context("this containment was not found in this tenant")?,
                ]
            }
            (_, Some(Action::Contain(command))) => {
                return Ok((Vec::from_iter(command.target), Some(entry)));
            }
            _ => return Ok((vec![actor(view, &entry)?], Some(entry))),
        }
    } else if let Some(id) = view.query.number("containment")? {
        vec![
            known
                .get(id)
                .with_context(|| format!("containment {id} was not found in this tenant"))?,
        ]
    } else if let Some(session) = view.query.get("session") {
        return Ok((vec![view.target(TargetKind::Session, session)], None));
    } else {
        let id = view.query.needed("id")?;
        let incidents = view
            .read(|screen| screen.incident(view).and(screen.incidents.get()).cloned())
            .context("this tenant has no such incident")?;
        incidents.containments_of(id, &known.containments).collect()
    };

    let mut subjects = Vec::new();
    for target in containments
        .iter()
        .filter_map(|containment| containment.subject())
    {
        if !subjects.contains(target) {
            subjects.push(target.clone());
        }
    }

    // The cause is optional: it may be in a log that no node serves.
    let cause = if let Some(first) = containments.first() {
        views::entry::verified(first.cause_index, view.connection())
            .await
            .ok()
            .map(|verified| verified.value.entry)
    } else {
        None
    };
    Ok((subjects, cause))
}

fn actor(at: &RequestContext, entry: &LogEntry) -> Result<v1::Target> {
    let event = entry
        .event
        .as_ref()
        .filter(|event| event.tenant_id == at.tenant)
        .context("the entry is not an event or a containment of this tenant")?;

    let agent = || {
        Some(at.target(
            TargetKind::Agent,
            &event.attribution.as_ref()?.agent.as_ref()?.agent_id,
        ))
    };

    entry
        .session
        .as_ref()
        .map(|session| at.target(TargetKind::Session, &session.session_id))
        .or_else(agent)
        .context("the event names no session and no agent")
}

/// Reconciles the targets' logs, once for the incident and its containments.
async fn check_targets(view: &View<IncidentScreen>) -> Result<()> {
    let (reach, walk) = view.read(|screen| {
        let mut reach = IncidentReach::of(screen.containments());
        screen
            .lineage
            .entries
            .values()
            .for_each(|entry| reach.add(entry));
        (
            reach,
            proofline_verifier::internal::walk_of_subjects(&screen.subjects),
        )
    });

    let window = Window {
        purpose: PURPOSE.to_owned(),
        ..Window::default()
    };
    let query = reach.at_targets(walk, &view.tenant, &window, view.connection());
    let Some(report) = targets::in_time(query).await? else {
        return Ok(());
    };

    view.update(|screen| {
        for effect in screen.effects.values_mut() {
            if let Loadable::Ready(effect) = effect {
                effect.add_targets(report.clone());
            }
        }
        screen.targets = Some(report);
    });
    Ok(())
}

/// Fetches the new entries that followed each containment.
async fn effects(view: &View<IncidentScreen>) {
    let ids: Vec<u64> = view.read(|screen| {
        screen
            .containments()
            .iter()
            .rev()
            .take(EFFECTS_MAX)
            .map(|containment| containment.containment_id)
            .collect()
    });

    for id in ids {
        let known = view
            .update(|screen| screen.effects.entry(id).or_default().get().cloned())
            .unwrap_or_default();
        let effect = view
            .fetch(known.update(id, &view.tenant, view.connection(), drop))
            .await;
        view.update(|screen| screen.effects.insert(id, effect));
    }
}

impl IncidentScreen {
    fn lineage_query(&self) -> Option<QueryParams> {
        let walk = proofline_verifier::internal::walk_of_subjects(&self.subjects)?;
        let question = walk.question?;
        let starts = question
            .starts
            .iter()
            .map(|key| (dimension_name(key.dimension()), key));
        let keys = starts.chain(walk.instances.iter().map(|key| ("instance", key)));
        let params = keys.fold(QueryParams::default(), |params, (name, key)| {
            params.and(name, &key.value)
        });

        Some(trace::below(params))
    }

    fn containments(&self) -> Vec<&Containment> {
        self.containment
            .get()
            .map_or_else(Vec::new, |known| known.concerning(&self.subjects))
    }

    fn incident(&self, at: &RequestContext) -> Option<&Incident> {
        let containments = self.containments();
        self.incidents
            .get()?
            .opened()
            .find(|incident| match at.query.get("id") {
                Some(id) => incident.incident_id == id,
                None => containments
                    .iter()
                    .any(|containment| incident.containments.contains(&containment.containment_id)),
            })
    }

    /// The triggering event: the cause, or else the first event with the most severe finding in the
    /// day before the cause or the last event.
    fn alarm(&self) -> Option<&LogEntry> {
        let proven = self.lineage.entries.values().filter(|entry| {
            entry.event.is_some() && self.lineage.basis_of(entry.index.0).is_verified()
        });
        let end = self
            .cause
            .as_ref()
            .or_else(|| proven.clone().next_back())?
            .committed_unix_ns;
        let recent = proven.filter(|entry| {
            (end.saturating_sub(24 * HOUR_NS)..=end).contains(&entry.committed_unix_ns)
        });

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

    fn sentence(&self, at: &RequestContext) -> Markup {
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
                strong { (text(self.words.of(&found.rule_id))) }
            } @else {
                ", acted at " (time(happened(alarm))) "."
            }
            " "
            span.basis { "Verified: entry " (at.entry(alarm.index.0)) }
        }
    }

    /// Says so if the page shows only some of its incident's containments.
    fn scope(&self, at: &RequestContext) -> Markup {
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

    fn clock(&self, at: &RequestContext) -> Markup {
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
    fn left_out(&self, at: &RequestContext) -> Markup {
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
    fn buttons(&self, at: &RequestContext) -> Markup {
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
                    (decide(at, operation, &target.id, label))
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
            @if let (None, Some(containment), 2..) =
                (self.incident(at), in_force.first(), at.roles.apply_version)
            {
                (decide(at, "incident", containment.containment_id, "Open an incident"))
            }
        }
    }

    fn below(&self, at: &RequestContext) -> Markup {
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
                (panel("Blast radius", lineage.basis(), reach::reach(at, lineage)))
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
