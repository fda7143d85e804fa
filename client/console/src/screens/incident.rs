//! Incident: finds what the URL names, loads its containments and lineage, and keeps them current.

mod effect;
mod page;
mod reach;
mod stages;

use proofline_views::action::OpenCalls;
use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use proofline_proto::v1::{self, TargetKind, command::Action};
use proofline_verifier::{
    LogEntry, RAN_DESPITE_BLOCK, dimension_name, format_rfc3339,
    model::{self, call},
};
use proofline_views::{
    self as views, Listing,
    action::is_blocked,
    containment::{Containment, ContainmentEffect, ContainmentIndex},
    entry::command_of,
    incident::{Incident, IncidentList, IncidentReach},
    lineage::Window,
    outlet::OutletList,
    rules::RuleDescriptions,
    targets::TargetReport,
};

use crate::{
    context::{PURPOSE, RequestContext},
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    targets,
    trace::{self, LineageTrace},
    view::{Screen, View},
};

#[derive(Default)]
pub(super) struct IncidentScreen {
    /// The subjects of the page: the session of an event, or the targets of containments.
    subjects: Vec<v1::Target>,
    /// The containments that the link names. Their release ends the period of the page.
    own_containments: Vec<u64>,
    /// The beginning of that period, as the link gives it.
    from_unix_ns: Option<u64>,
    /// The verified entry that the link names, or that caused the containment.
    cause: Option<LogEntry>,
    incidents: Loadable<IncidentList>,
    /// Who signed each stage, by its entry.
    signers: BTreeMap<u64, String>,
    containment: Loadable<ContainmentIndex>,
    outlets: Loadable<OutletList>,
    effects: BTreeMap<u64, Loadable<ContainmentEffect>>,
    /// Of the containments in force.
    open_calls: BTreeMap<u64, Loadable<OpenCalls>>,
    words: RuleDescriptions,
    lineage: LineageTrace,
    /// As of the time when the page was loaded.
    targets: Option<TargetReport>,
}

impl Screen for IncidentScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let connection = view.connection();
        let from_unix_ns = view.query.time("from")?;
        view.update(|screen| screen.from_unix_ns = from_unix_ns);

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
            signers(view),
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
        later_outcomes(view).await;
        check_targets(view).await
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|screen| screen.lineage.add(view, entries));
        view.update_containment(
            |screen| (&mut screen.containment, Some(&screen.lineage)),
            entries,
        )
        .await;

        view.update(|screen| {
            if let Some(unix_ns) = screen.released_unix_ns() {
                screen.lineage.end_at(unix_ns);
            }
        });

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
            signers(view).await;
        }
        if entries
            .iter()
            .any(|entry| entry.event.is_none() || is_blocked(entry))
        {
            effects(view).await;
        }
        let is_uncovered_run =
            |entry: &LogEntry| call::has_built_in(entry, RAN_DESPITE_BLOCK) && !is_blocked(entry);
        if entries.iter().any(is_uncovered_run) {
            later_outcomes(view).await;
        }
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        self.page(at)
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
                let own = known
                    .containments
                    .iter()
                    .filter(|it| it.cause_index == index);
                view.update(|screen| {
                    screen.own_containments = own.map(|it| it.containment_id).collect()
                });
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

    let ids = containments.iter().map(|it| it.containment_id).collect();
    view.update(|screen| screen.own_containments = ids);

    let mut subjects = Vec::new();
    for target in containments.iter().flat_map(|it| &it.targets) {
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

    let agent = || Some(at.target(TargetKind::Agent, &event.agent()?.agent_id));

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
        let mut reach = IncidentReach::from_containments(screen.containments());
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

/// A stage whose entry cannot be read is shown without its signers.
async fn signers(view: &View<IncidentScreen>) {
    let steps = view.read(|screen| {
        Vec::from_iter(
            screen
                .incident(view)
                .iter()
                .flat_map(|it| &it.steps)
                .map(|it| it.index),
        )
    });
    for index in steps {
        let proven = views::entry::verified(index, view.connection()).await;
        if let Some(decision) = proven
            .ok()
            .and_then(|it| views::entry::operator_decision(&it.entry))
        {
            view.update(|screen| {
                screen
                    .signers
                    .insert(index, decision.operator_ids.join(", "))
            });
        }
    }
}

/// Fetches the new entries that followed each containment.
async fn effects(view: &View<IncidentScreen>) {
    let ids: Vec<_> = view.read(|screen| {
        screen
            .containments()
            .iter()
            .rev()
            .map(|it| (it.containment_id, it.is_in_force()))
            .collect()
    });

    for (id, is_in_force) in ids {
        if is_in_force {
            let listed = async {
                let open = views::action::open_calls(id, &view.tenant, view.connection()).await?;
                Ok(view.connection().reported(open))
            };
            let open = view.fetch(listed).await;
            view.update(|screen| screen.open_calls.insert(id, open));
        }

        let known = view
            .update(|screen| screen.effects.entry(id).or_default().get().cloned())
            .unwrap_or_default();
        let effect = view
            .fetch(known.update(id, &view.tenant, view.connection(), drop))
            .await;
        view.update(|screen| screen.effects.insert(id, effect));
    }
}

/// Adds the outcomes that the containments did not cover. The log records each read, so it is not
/// repeated for every new entry.
async fn later_outcomes(view: &View<IncidentScreen>) {
    let known: Vec<_> = view.read(|screen| {
        let effects = screen.effects.iter();
        effects
            .filter_map(|(id, it)| Some((*id, it.get()?.clone())))
            .collect()
    });

    for (id, mut effect) in known {
        effect.read_later_outcomes(view.connection()).await;
        let pseudonyms =
            views::containment::check_pseudonyms(&effect.containment, view.connection());
        Box::pin(pseudonyms).await;
        view.update(|screen| {
            if let Some(Loadable::Ready(shown)) = screen.effects.get_mut(&id) {
                shown.value = effect;
            }
        });
    }
}

impl IncidentScreen {
    /// Returns the containment whose release ended the period.
    fn released(&self) -> Option<&v1::ContainmentSummary> {
        let known = self.containment.get()?;
        let own = self.own_containments.iter().filter_map(|id| known.get(*id));
        let precedes_period = |it: &&v1::ContainmentSummary| {
            it.release
                .as_ref()
                .is_some_and(|release| Some(release.committed_unix_ns) <= self.from_unix_ns)
        };
        model::last_release(own.map(|it| &**it)).filter(|it| !precedes_period(it))
    }

    fn released_unix_ns(&self) -> Option<u64> {
        Some(self.released()?.release.as_ref()?.committed_unix_ns)
    }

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

        let period = [("from", self.from_unix_ns), ("to", self.released_unix_ns())];
        Some(
            period
                .into_iter()
                .fold(trace::below(params), |params, (name, bound)| {
                    params.and(name, bound.map(format_rfc3339).unwrap_or_default())
                }),
        )
    }

    fn containments(&self) -> Vec<&Containment> {
        self.containment
            .get()
            .map_or_else(Vec::new, |known| known.concerning(&self.subjects))
    }

    /// Returns the incident that the address names, or that has a containment which it names. A page about
    /// an event or a session belongs only to an open one.
    fn incident(&self, at: &RequestContext) -> Option<&Incident> {
        let containments = self.containments();
        self.incidents.get()?.opened().find(|incident| {
            let has = |id: &u64| incident.containments.contains(id);
            match at.query.get("id") {
                Some(id) => incident.incident_id == id,
                None if self.own_containments.is_empty() => {
                    incident.is_open() && containments.iter().any(|it| has(&it.containment_id))
                }
                None => self.own_containments.iter().any(has),
            }
        })
    }
}
