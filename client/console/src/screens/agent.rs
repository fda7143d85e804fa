//! Agents: the list, and one agent's activity, owners, lifecycle stage and access review.

mod limits;

use proofline_verifier::model::{State, call};
use proofline_views::entry::happened;
use std::collections::BTreeSet;
use std::{cmp::Reverse, collections::BTreeMap};

use anyhow::Result;
use maud::{Html, html};
use proofline_index::{Activity, Counts, Period};
use proofline_proto::v1::{self, Dimension, TargetKind};
use proofline_verifier::{
    LogEntry, format_rfc3339,
    model::{AccessFinding, AgentAccess, Moment, Uses},
};
use proofline_views::review::analysis::AccessReview;
use proofline_views::{
    self as views, Listing,
    agent::{Agent, AgentList},
    clock::now_ns,
    containment::ContainmentIndex,
    review::{TenantGrants, WITHOUT_HISTORY},
    targets::TargetReport,
};

use crate::{
    chart,
    containment_state::decide,
    context::{PURPOSE, RequestContext},
    html::{self, Tone, badge, panel, table, text, text_or, time, words},
    icon::Icon,
    indexed::IndexPart,
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    targets,
    trace::LineageTrace,
    view::{Screen, View},
};

/// The list has counts for this many of the busiest agents.
const COUNTED_MAX: usize = 100_000;
/// Unless the address gives a time, the review of an agent with more entries covers the longest of
/// these periods that has few enough actions.
const REVIEWED_ENTRIES_MAX: u64 = 20_000;
const REVIEWED_ACTIONS_MAX: u64 = 8_000;
/// The hours of a bucket, and the number of buckets.
const REVIEW_PERIODS: [(u64, u64); 5] = [(24, 90), (24, 30), (24, 7), (1, 24), (1, 2)];

#[derive(Default)]
pub(super) struct AgentScreen {
    /// Of every agent for the list, or else over time for one.
    counts: IndexPart<BTreeMap<String, Counts>>,
    activity: IndexPart<Activity>,
    agents: Loadable<AgentList>,
    purposes: Loadable<TenantGrants>,
    containment: Loadable<ContainmentIndex>,
    limits: Loadable<limits::Limits>,
    /// Where the review begins.
    from_unix_ns: Option<u64>,
    lineage: LineageTrace,
    /// Read only if it has a blocked call.
    targets: Option<TargetReport>,
}

/// Returns `None` for all time, also if the index cannot tell.
async fn default_review_start(at: &RequestContext, id: &str) -> Option<u64> {
    let id = id.to_owned();
    let start = at.read_index(move |reader| {
        let mut start = None;
        if reader
            .name(Dimension::Agent, &id)?
            .is_some_and(|name| name.entries > REVIEWED_ENTRIES_MAX)
        {
            for period in
                REVIEW_PERIODS.map(|(hours, buckets)| Period::until(now_ns(), hours, buckets))
            {
                start = Some(period.from_unix_ns());
                let activity = reader.activity(Some((Dimension::Agent, &id)), period)?;
                if activity.total.actions <= REVIEWED_ACTIONS_MAX {
                    break;
                }
            }
        }
        Ok(start)
    });
    *start.await.get()?
}

impl Screen for AgentScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        chart::period(&view.query)?;
        tokio::join!(
            Self::tick(view),
            view.fill(
                |screen| &mut screen.agents,
                view.fetch(views::agent::list(&view.tenant, None, view.connection()))
            )
        );

        let Some(id) = view.query.get("id") else {
            return Ok(());
        };

        view.fill(
            |screen| &mut screen.containment,
            view.containment_index(&[view.target(TargetKind::Agent, id)], Listing::Active),
        )
        .await;
        view.fill(
            |screen| &mut screen.purposes,
            view.fetch(TenantGrants::load(&view.tenant, "", view.connection())),
        )
        .await;

        view.fill(
            |screen| &mut screen.limits,
            view.fetch(limits::load(view, id)),
        )
        .await;

        let from = if let Some(from) = view.query.time("from")? {
            Some(from)
        } else {
            default_review_start(view, id).await
        };
        view.update(|screen| screen.from_unix_ns = from);

        let query = QueryParams::single("agent", id)
            .and("direction", "none")
            .and("depth", 0)
            .and("from", view.read(Self::review_start));
        view.trace(|screen| &mut screen.lineage, &query).await?;

        let first_block = view.read(|screen| {
            let mut entries = screen.lineage.entries.values();
            Some(entries.find(|it| call::is_blocked(it))?.committed_unix_ns)
        });
        if let Some(since_ns) = first_block {
            let reading =
                views::calls::targets_since(since_ns, &view.tenant, PURPOSE, view.connection());
            let report = targets::in_time(reading).await?;
            view.update(|screen| screen.targets = report);
        }
        Ok(())
    }

    async fn tick(view: &View<Self>) {
        let Ok(period) = chart::period(&view.query) else {
            return;
        };

        if let Some(id) = view.query.get("id").map(str::to_owned) {
            view.fill(
                |screen| &mut screen.activity,
                view.read_index(move |reader| {
                    reader.activity(Some((Dimension::Agent, &id)), period)
                }),
            )
            .await;
        } else if view.read(|screen| screen.counts.is_behind()) {
            let counts = view.read_index(move |reader| {
                Ok(reader
                    .busiest(Dimension::Agent, period, COUNTED_MAX)?
                    .into_iter()
                    .map(|ranked| (ranked.name, ranked.counts))
                    .collect())
            });
            view.fill(|screen| &mut screen.counts, counts).await;
        }
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|screen| screen.lineage.add(view, entries));
        view.update_containment(|screen| (&mut screen.containment, None), entries)
            .await;
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let Some(id) = at.query.get("id") else {
            let body = html! {
                div.toolbar {
                    (chart::range_tabs(at))
                    (self.counts.basis())
                }
                (self.counts.notice())
                @if self.counts.get().is_none() {
                    (self.counts.show(|_| html! {}))
                }
                (self.agents.panel("Registered and observed agents", |all| {
                    list(at, &all.agents, self.counts.get())
                }))
            };
            return PageContent {
                title: "Agents".to_owned(),
                body,
                lines: vec![at.line("agent list")],
            };
        };

        let review = html! {
            form.fields action="/agent" {
                (html::hidden(&QueryParams::single("id", id).and("range", at.query.text("range")).and("tenant", &at.tenant)))
                (at.time_field("From (UTC)", "from"))
                button { "Review" }
            }
            (self.lineage.problems())
            p {
                a href=(at.address("/calls", &QueryParams::single("agent", id).and("from", self.review_start()))) { "In this period" }
                ": " (self.lineage.call_counts(|_| true))
            }
            (self.rules(at))
            (self.purposes.show(|known| self.review(at, known)))
            @if let Some(report) = &self.targets { (targets::sources(report)) }
        };

        let body = html! {
            div data-key="state" {
                (self.containment.state(
                    at,
                    &at.target(TargetKind::Agent, id),
                    &self.lineage,
                    Tone::Plain,
                ))
            }
            div.actions {
                a.button href=(at.link("/calls", "agent", id)) { "View calls" }
                a.button href=(at.link("/sessions", "agent", id)) { "View sessions" }
                a.button href=(at.link("/lineage", "agent", id)) { "Lineage" }
                (decide(at, "agent", id, "Contain"))
            }
            (self.activity.notice())
            div.columns.uneven {
                (self.agents.panel("Registration", |all| registration(at, all.get(id))))
                (self.activity.panel("Calls over time", |activity| {
                    html! {
                        div.toolbar { (chart::range_tabs(at)) }
                        (chart::actions(at, activity, &QueryParams::single("agent", id)))
                    }
                }))
            }
            (panel("Sessions and limits", self.lineage.basis(), self.limits.show(|limits| {
                limits::plots(at, limits, self.limits.basis(), &self.lineage)
            })))
            (panel("Access review", self.lineage.basis(), review))
        };

        let lines = vec![
            at.line("agent list"),
            at.line("review access")
                .operand(id)
                .option("from", self.review_start()),
        ];
        PageContent {
            title: format!("Agent {id}"),
            body,
            lines,
        }
    }
}

fn stage(agent: &Agent) -> Html {
    let needs_attention = matches!(
        agent.state(),
        v1::AgentState::Unregistered | v1::AgentState::Suspended
    );
    let tone = if needs_attention {
        Tone::Open
    } else {
        Tone::Plain
    };
    badge(tone, words(agent.state()))
}

fn first_seen(at: &RequestContext, agent: &Agent) -> Html {
    agent.first_event().map_or_else(
        || text_or("", "never"),
        |first| html! { (time(first.unix_ns)) ", entry " (at.entry(first.index)) },
    )
}

/// Lists the busiest first.
fn list(at: &RequestContext, agents: &[Agent], counts: Option<&BTreeMap<String, Counts>>) -> Html {
    if agents.is_empty() {
        return html::blank(
            Icon::Agent,
            "No agents",
            "An agent appears here when it is registered, or with its first event.",
        );
    }

    let mut agents: Vec<_> = agents
        .iter()
        .map(|agent| {
            (
                agent,
                counts.map(|all| all.get(&agent.agent_id).copied().unwrap_or_default()),
            )
        })
        .collect();
    agents.sort_by_key(|(_, counts)| Reverse(counts.map(|counts| counts.actions)));
    let top = agents
        .first()
        .and_then(|(_, counts)| *counts)
        .map_or(0, |counts| counts.actions);

    let (shown, links) = at.pages("page", agents.len());
    let rows = html! {
        @for (agent, counts) in agents.get(shown).unwrap_or_default() {
            tr data-key=(agent.agent_id) {
                td {
                    a.title href=(at.link("/agent", "id", &agent.agent_id)) { (text(&agent.agent_id)) }
                    div.muted { (text(&agent.name)) }
                }
                td { (stage(agent)) }
                td {
                    (text_or(&agent.business_owner, "no business owner"))
                    div.muted { (text_or(&agent.technical_owner, "no technical owner")) }
                }
                td {
                    @if let Some(counts) = counts {
                        @let denied = counts.denied;
                        (html::number(counts.actions))
                        @if denied > 0 {
                            " " (badge(Tone::Bad, format!("{} denied", html::number(denied))))
                        }
                        (chart::meter(counts, top))
                    } @else {
                        span.muted { "unknown" }
                    }
                }
                td { (first_seen(at, agent)) }
            }
        }
    };

    html! {
        (html::brief_table(
            &["Agent", "Stage", "Owners", "Calls", "First seen"],
            &["Owners", "First seen"],
            "",
            rows,
        ))
        (links)
    }
}

fn registration(at: &RequestContext, agent: Option<&Agent>) -> Html {
    let Some(agent) = agent else {
        return html::empty("Agent not found. Check the spelling and the tenant.");
    };

    html! {
        dl {
            dt { "Name" }
            dd { (text_or(&agent.name, "none")) }
            dt { "Stage" }
            dd { (stage(agent)) }
            dt { "Business owner" }
            dd { (text_or(&agent.business_owner, "none")) }
            dt { "Technical owner" }
            dd { (text_or(&agent.technical_owner, "none")) }
            dt { "Revocation path" }
            dd { (text_or(&agent.revocation_paths.join(" "), "not registered")) }
            @if let Some(deployment) = &agent.deployment {
                dt { "Deployment" }
                dd { (text(&deployment.repository)) " " (text(&deployment.revision)) }
            }
            dt { "First seen" }
            dd { (first_seen(at, agent)) }
        }
    }
}

impl AgentScreen {
    fn review_start(&self) -> String {
        self.from_unix_ns.map(format_rfc3339).unwrap_or_default()
    }

    /// Lists the rules that matched its calls.
    fn rules(&self, at: &RequestContext) -> Html {
        let mut counts = BTreeMap::<&str, u64>::new();
        for call in self.lineage.calls().iter() {
            let rules = BTreeSet::from_iter(call.reports.iter().flat_map(|it| &it.matched_rules));
            rules
                .into_iter()
                .for_each(|rule| *counts.entry(rule).or_default() += 1);
        }

        let own =
            QueryParams::single("agent", at.query.text("id")).and("from", self.review_start());
        html! {
            @if !counts.is_empty() {
                p {
                    "Rules that matched:"
                    @for (rule, calls) in counts {
                        " " a href=(at.address("/calls", &own.clone().and("rule", rule))) { (text(rule)) } " (" (html::number(calls)) ")"
                    }
                }
            }
        }
    }

    fn review(&self, at: &RequestContext, known: &TenantGrants) -> Html {
        let entries = self.lineage.entries.values();
        let now = Moment {
            index: u64::MAX,
            unix_ns: now_ns(),
        };
        let seen_run = self
            .targets
            .iter()
            .flat_map(TargetReport::blocked_runs)
            .collect();
        let mut access = AgentAccess::default();
        access.add_entries(entries.clone(), &known.grants, &seen_run);
        let review = &AccessReview::from_access(&access, entries, &known.grants, now);

        // Without any purpose there is one finding, and the rows only list what was used.
        let ungranted = if review.purposes.is_empty() {
            (Tone::Plain, "used")
        } else {
            (Tone::Bad, "used, not granted")
        };
        let kinds = [
            (
                "tool",
                &access.tools,
                &review.tools_not_granted,
                &review.tools_not_used,
            ),
            (
                "resource",
                &access.resources,
                &review.resources_not_granted,
                &review.resources_not_used,
            ),
        ];

        let granted_tools = access.granted_tools(&known.grants, now);
        let violations = self.lineage.calls().iter().filter(|it| {
            it.run_despite_block().is_some()
                || it.reports.iter().any(|it| seen_run.contains(&it.index))
        });
        let violated = violations
            .filter_map(|it| call::intent(self.lineage.entries.get(&it.reports.first()?.index)?));
        let violated = BTreeSet::from_iter(violated.map(call::tool_name));

        let mut findings = Vec::new();
        for (kind, used, not_granted, not_used) in kinds {
            let unused = self.lineage.none("granted, not used");
            let granted = used.iter().filter(|(name, uses)| {
                !name.is_empty() && uses.finding() == AccessFinding::Granted
            });

            findings.extend(not_granted.iter().map(|name| {
                let is_granted_tool = kind == "tool"
                    && (review.any_tool || granted_tools.contains_key(name.as_str()));
                let finding = if is_granted_tool {
                    "granted, and used beyond its purpose"
                } else {
                    ungranted.1
                };
                (kind, name, used.get(name), ungranted.0, finding)
            }));
            findings.extend(
                not_used
                    .iter()
                    .map(|name| (kind, name, None, Tone::Open, unused)),
            );
            findings.extend(
                granted
                    .map(|(name, uses)| (kind, name, Some(uses), Tone::Plain, "used and granted")),
            );
        }
        for (name, uses) in &access.tools {
            if violated.contains(name.as_str()) {
                findings.push((
                    "tool",
                    name,
                    Some(uses),
                    Tone::Bad,
                    State::RanDespiteBlock.name(),
                ));
            } else if uses.ran() == 0 && uses.blocked > 0 {
                findings.push(("call of", name, Some(uses), Tone::Open, "only tried"));
            }
        }
        findings.extend(review.credentials_not_used.iter().map(|id| {
            (
                "credential",
                id,
                None,
                Tone::Open,
                self.lineage.none("issued, not used"),
            )
        }));

        let (shown, links) = at.pages("page", findings.len());
        let rows = html! {
            @for (kind, name, used, tone, finding) in findings.get(shown).unwrap_or_default() {
                tr data-key={ (kind) (name) } {
                    td {
                        span.muted { (kind) }
                        " " (text(name))
                    }
                    td { (badge(*tone, finding)) }
                    td {
                        (html::number(used.map_or(0, Uses::ran)))
                        @if let Some(uses) = used.filter(|uses| (1..uses.ran()).contains(&uses.granted)) {
                            span.muted { ", " (html::number(uses.granted)) " with a grant" }
                        }
                    }
                    td {
                        @if let Some(last) = used.and_then(|uses| uses.last) {
                            (time(self.lineage.entries.get(&last.index).map_or(last.unix_ns, happened))) ", entry " (at.entry(last.index))
                        }
                    }
                }
            }
        };

        let purpose =
            |(id, declared): (&String, &proofline_views::review::analysis::PurposeDeclared)| {
                let is_undeclared =
                    *declared == proofline_views::review::analysis::PurposeDeclared::No;
                format!("{id}{}", if is_undeclared { " (undeclared)" } else { "" })
            };
        let purposes = review
            .purposes
            .iter()
            .map(purpose)
            .collect::<Vec<_>>()
            .join(", ");

        html! {
            p {
                @if let Some(from) = self.from_unix_ns {
                    "Since " (time(from)) ". "
                } @else {
                    "All time. "
                }
                "Purposes in this period: "
                (text_or(&purposes, "none")) ". "
                @if review.any_tool { "They grant any tool. " }
                @if review.any_resource { "They grant any resource. " }
                (self.purposes.basis())
            }
            @if review.purposes.is_empty() && !review.tools.is_empty() {
                (html::note(Tone::Open, html! { "This agent named no purpose, so none of its calls had a grant." }))
            } @else if !known.has_history {
                (html::note(Tone::Open, html! { "Not proven: " (WITHOUT_HISTORY) "." }))
            }
            (links)
            (table(
                &["Name", "Finding", "Calls that ran", "Last use"],
                self.lineage.none("No call ran in this period."),
                rows,
            ))
        }
    }
}
