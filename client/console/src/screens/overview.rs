//! Overview: what needs a person now, and what the agents did over time.

mod attention;
mod unasked;

use crate::health::Health;
use anyhow::Result;
use maud::{Html, html};
use proofline_index::SevereFinding;
use proofline_index::{Activity, Ranked};
use proofline_proto::v1::Dimension;
use proofline_verifier::LogEntry;
use proofline_views::clock::HOUR_NS;
use proofline_views::{
    self as views, Listing,
    action::UnresolvedIntents,
    clock::{SECOND_NS, now_ns},
    collector::CollectorActivity,
    describe,
};

use self::{attention::Attention, unasked::RecentUnasked};
use super::approvals;
use crate::{
    chart,
    context::RequestContext,
    html::{self, number, table, text, time},
    indexed::IndexPart,
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    view::{Screen, View},
};

/// Most calls have their outcome within this time.
const UNRESOLVED_AFTER_S: u64 = 60;
const UNRESOLVED_MAX: u32 = 100;
const RANKED_MAX: usize = 6;
/// Far more agents or rules than a tenant has.
const NAMES_MAX: usize = 100_000;

#[derive(Default)]
pub(super) struct OverviewScreen {
    totals: IndexPart<Totals>,
    health: Health,
    attention: Attention,
    unresolved: Loadable<UnresolvedIntents>,
    unasked: Loadable<RecentUnasked>,
}

struct Totals {
    activity: Activity,
    agents: Vec<Ranked>,
    active_agents: usize,
    /// Without the ledger's built-in findings, of which most are remarks.
    rules: Vec<Ranked>,
    /// The high and critical findings of the last day, whatever period the page shows.
    severe: Vec<SevereFinding>,
}

impl Screen for OverviewScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        chart::period(&view.query)?;

        let short = &view.connection().with_short_timeout();
        tokio::join!(
            incidents(view),
            view.fill(
                |screen| &mut screen.attention.containment,
                view.containment_index(&[], Listing::Active)
            ),
            view.fill(
                |screen| &mut screen.attention.pending,
                approvals::pending(view)
            ),
            Self::tick(view),
            view.fill(
                |screen| &mut screen.attention.collectors,
                view.fetch(CollectorActivity::load(&view.tenant, short))
            ),
            view.fill(
                |screen| &mut screen.unasked,
                view.fetch(Box::pin(RecentUnasked::load(view)))
            ),
        );
        Ok(())
    }

    async fn tick(view: &View<Self>) {
        let Ok(period) = chart::period(&view.query) else {
            return;
        };

        let totals = view.read_index(move |reader| {
            let severe = reader.severe_findings(now_ns().saturating_sub(24 * HOUR_NS))?;

            let mut agents = reader.busiest(Dimension::Agent, period, NAMES_MAX)?;
            let mut rules = reader.busiest(Dimension::Rule, period, NAMES_MAX)?;
            rules.retain(|rule| rule.counts.actions > 0);
            rules.sort_by_key(|rule| std::cmp::Reverse(rule.counts.actions));
            agents.retain(|agent| agent.counts.actions > 0);
            let active_agents = agents.len();
            agents.truncate(RANKED_MAX);
            let rules = rules
                .into_iter()
                .filter(|rule| !rule.name.starts_with(views::rules::BUILT_IN))
                .take(RANKED_MAX)
                .collect();

            Ok(Totals {
                activity: reader.activity(None, period)?,
                agents,
                active_agents,
                rules,
                severe,
            })
        });

        let short = &view.connection().with_short_timeout();
        let before = now_ns().saturating_sub(UNRESOLVED_AFTER_S * SECOND_NS);
        let unresolved = view.fetch(views::action::unresolved(
            &view.tenant,
            Some(before),
            Some(UNRESOLVED_MAX),
            short,
        ));

        tokio::join!(
            view.fill(|screen| &mut screen.totals, totals),
            view.fill(|screen| &mut screen.unresolved, unresolved),
            view.fill(|screen| &mut screen.health, Health::load(view))
        );
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        if entries.iter().any(views::incident::is_changed_by) {
            incidents(view).await;
        }

        view.update(|screen| {
            screen.attention.containment.add(entries);
            for entry in entries {
                screen
                    .unasked
                    .grow(entry.index.0, |recent| recent.add(entry));
            }
            for entry in entries {
                screen
                    .attention
                    .collectors
                    .grow(entry.index.0, |all| CollectorActivity::apply(all, entry));
            }
        });

        approvals::follow(view, |screen| &mut screen.attention.pending, entries).await
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let totals = &self.totals;
        let body = html! {
            (self.health.notices())
            div.toolbar data-key="range" {
                (chart::range_tabs(at))
                (totals.basis())
            }
            (totals.notice())
            div.tiles data-key="tiles" {
                @if let Some(loaded) = totals.get() {
                    (self.tiles(at, loaded))
                }
            }
            div.columns.tall data-key="now" {
                (self.attention.panel(
                    at,
                    totals.get().map_or(&[], |loaded| &loaded.severe),
                    totals.coverage(),
                ))
                (totals.panel("Calls over time", |loaded| {
                    chart::actions(at, &loaded.activity, &QueryParams::default())
                }))
            }
            div.columns data-key="busiest" {
                (totals.panel("Busiest agents", |loaded| {
                    agents(at, loaded, totals.none("No agent acted in this period."))
                }))
                (totals.panel("Busiest rules", |loaded| {
                    rules(at, loaded, totals.none("No rule matched a call in this period."))
                }))
            }
            div.columns.capped data-key="coverage" {
                (self.unresolved
                    .panel("Calls without an outcome", |intents| {
                        unresolved(at, intents)
                    }))
                (self.unasked.panel("Accesses without authorization", |recent| recent.show(at)))
            }
            @if let Some(list) = self.unasked.get().and_then(|recent| recent.identities(at)) {
                (html::panel("Identities that act and do not report", self.unasked.basis(), list))
            }
        };

        let mut lines = Vec::from(
            [
                "incident list",
                "approval list",
                "contain list",
                "access collector list",
            ]
            .map(|command| at.line(command)),
        );
        lines.push(
            at.line("review unresolved")
                .option("older-than", UNRESOLVED_AFTER_S),
        );
        lines.extend(
            totals
                .get()
                .filter(|loaded| !loaded.rules.is_empty())
                .map(|loaded| {
                    let line = at.line("log query").option(
                        "from",
                        describe::time(loaded.activity.period.from_unix_ns()),
                    );
                    loaded
                        .rules
                        .iter()
                        .fold(line, |line, rule| line.option("rule", &rule.name))
                }),
        );
        lines.extend(self.unasked.get().and_then(|recent| recent.line(at)));

        PageContent {
            title: "Overview".to_owned(),
            body,
            lines,
        }
    }
}

async fn incidents(view: &View<OverviewScreen>) {
    view.fill(
        |screen| &mut screen.attention.incidents,
        view.fetch(views::incident::list(
            &view.tenant,
            Listing::Active,
            view.connection(),
        )),
    )
    .await;
}

impl OverviewScreen {
    fn tiles(
        &self,
        at: &RequestContext,
        Totals {
            activity,
            active_agents,
            ..
        }: &Totals,
    ) -> Html {
        let total = activity.total;
        let since = since(activity);
        let now = |count: Option<usize>, state| {
            count.map_or_else(String::new, |count| {
                format!("{} {state} now", number(count))
            })
        };

        let pending = self.attention.pending.get().map(|all| {
            all.0
                .values()
                .filter(|request| request.is_pending())
                .count()
        });
        let open = self
            .attention
            .incidents
            .get()
            .map(|all| all.opened().count());

        html! {
            (chart::tile(
                activity,
                chart::ACTIONS,
                &at.address("/calls", &since),
                &format!("by {}", html::count(*active_agents, "agent")),
            ))
            (chart::tile(
                activity,
                chart::DENIED,
                &at.address("/calls", &since.clone().and("verdict", "deny")),
                &chart::share(total.denied, total.actions),
            ))
            (chart::tile(
                activity,
                chart::HELD,
                &at.address("/calls", &since.and("verdict", "held")),
                &now(pending, "pending"),
            ))
            (chart::tile(
                activity,
                chart::INCIDENTS,
                &at.address("/incidents", &QueryParams::default()),
                &now(open, "open"),
            ))
        }
    }
}

fn since(activity: &Activity) -> QueryParams {
    QueryParams::single("from", chart::minute(activity.period.from_unix_ns()))
}

fn agents(at: &RequestContext, totals: &Totals, none: &str) -> Html {
    let top = totals
        .agents
        .first()
        .map_or(0, |agent| agent.counts.actions);
    let rows = html! {
        @for Ranked { name, counts } in &totals.agents {
            @let calls = since(&totals.activity).and("agent", name);
            tr data-key=(name) {
                td.ranked {
                    (at.name(Dimension::Agent, name))
                    (chart::meter(counts, top))
                }
                td { a href=(at.address("/calls", &calls)) { (number(counts.actions)) } }
                td {
                    @if counts.denied == 0 {
                        span.muted { "0" }
                    } @else {
                        a href=(at.address("/calls", &calls.and("verdict", "deny"))) {
                            (number(counts.denied))
                        }
                    }
                }
            }
        }
    };

    html! { div.numbers { (table(&["Agent", "Calls", "Denied"], none, rows)) } }
}

fn rules(at: &RequestContext, totals: &Totals, none: &str) -> Html {
    let top = totals.rules.first().map_or(0, |rule| rule.counts.actions);
    let rows = html! {
        @for Ranked { name, counts } in &totals.rules {
            tr data-key=(name) {
                td.ranked {
                    (at.name(Dimension::Rule, name)) " " (html::severity(counts.severity))
                    (chart::meter(counts, top))
                }
                td { @let calls = since(&totals.activity).and("rule", name);
                    a href=(at.address("/calls", &calls)) { (number(counts.actions)) } }
                td {
                    a href=(at.link("/entry", "index", counts.last_index)) {
                        (html::ago(counts.last_unix_ns))
                    }
                }
            }
        }
    };

    html! { div.numbers { (table(&["Rule", "Calls", "Newest"], none, rows)) } }
}

fn unresolved(at: &RequestContext, list: &UnresolvedIntents) -> Html {
    let rows = html! {
        @for intent in &list.intents {
            tr data-key=(intent.index) {
                td { (at.entry(intent.index)) " " (text(&intent.tool)) }
                td { (at.name(Dimension::Session, &intent.session_id)) }
                td { (time(intent.committed_unix_ns)) }
            }
        }
    };

    html! {
        @if list.has_more {
            p.muted { "The oldest " (UNRESOLVED_MAX) ". The command below lists all." }
        }
        (table(&["Intent", "Session", "Since"], "No outcome is more than a minute overdue.", rows))
        p.muted {
            "When a relay stops waiting, a call moves to those with "
            a href=(at.link("/calls", "outcome", "unknown")) { "an unknown outcome" } "."
        }
    }
}
