//! Rules: the active rules, their recent findings, and the result of a simulation.

use crate::{chart, indexed::IndexPart, params::QueryParams};
use anyhow::{Context as _, Result, anyhow, ensure};
use maud::{Html, html};
use proofline_ledger::{Mode, RuleSet};
use proofline_proto::risk::EXCEPTION_PREFIX;
use proofline_proto::v1::Dimension;
use proofline_verifier::escape_json;
use proofline_views::{
    self as views, WithBasis, describe,
    rules::{ActiveRules, format_problems, simulation::SimulationReport},
};
use std::collections::BTreeMap;

use crate::{
    context::RequestContext,
    html::{self, panel, table, text, text_or, time},
    layout::PageContent,
    loadable::Loadable,
    shell::CommandLine,
    view::{Screen, View},
};

const RULES_MAX: usize = 100_000;

/// The command that lists the recent findings.
fn line(at: &RequestContext, active: &ActiveRules) -> Option<CommandLine> {
    let line = at
        .line("log query")
        .option("from", describe::time(active.since_unix_ns));
    let rules = active.recent();
    active
        .recent()
        .next()
        .is_some()
        .then(|| rules.fold(line, |line, (rule, _)| line.option("rule", &rule.id)))
}

#[derive(Default)]
pub(super) struct RulesScreen {
    in_force: Loadable<ActiveRules>,
    /// The calls that each rule matched in the chosen period.
    calls: IndexPart<BTreeMap<String, u64>>,
    simulation: Loadable<SimulationReport>,
}

impl Screen for RulesScreen {
    const IS_LIVE: bool = false;
    const IS_POLLED: bool = true;

    async fn load(view: &View<Self>) -> Result<()> {
        chart::period(&view.query)?;
        Self::tick(view).await;
        if let Some(file) = &view.flash.file {
            view.fill(
                |screen| &mut screen.simulation,
                view.fetch(simulation(view, file)),
            )
            .await;
        }
        Ok(())
    }

    /// An activation belongs to no tenant, so no stream of one would show it.
    async fn tick(view: &View<Self>) {
        let Ok(period) = chart::period(&view.query) else {
            return;
        };
        let calls = view.read_index(move |reader| {
            let ranked = reader
                .busiest(Dimension::Rule, period, RULES_MAX)?
                .into_iter();
            Ok(ranked.map(|it| (it.name, it.counts.actions)).collect())
        });
        let active = view.fetch(ActiveRules::load(&view.tenant, view.connection()));
        tokio::join!(
            view.fill(|screen| &mut screen.in_force, active),
            view.fill(|screen| &mut screen.calls, calls)
        );
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let form = at.upload(
            "A simulation report, or a Cedar file to simulate (needs a role for all tenants)",
            "Show result",
        );
        let body = html! {
            @if let Some(file) = &at.flash.file {
                (self.result(at, file))
            }
            div.toolbar { (chart::range_tabs(at)) (self.calls.basis()) }
            (self.calls.notice())
            (self.in_force.panel("Active rules", |active| in_force(at, active, self.calls.get())))
            (panel("Simulation", html! {}, form))
        };

        let mut lines = vec![
            CommandLine::new("rules show"),
            CommandLine::new("rules simulate rules.cedar --out simulation.json"),
        ];
        lines.extend(self.in_force.get().and_then(|active| line(at, active)));
        PageContent {
            title: "Rules".to_owned(),
            body,
            lines,
        }
    }
}

fn as_text(file: &[u8]) -> Result<String> {
    proofline_client::read_text_from(file).context("the file cannot be read")
}

fn is_report(file: &[u8]) -> bool {
    as_text(file).is_ok_and(|text| text.trim_start().starts_with('{'))
}

async fn simulation(at: &RequestContext, file: &[u8]) -> Result<WithBasis<SimulationReport>> {
    if is_report(file) {
        let report: SimulationReport =
            serde_json::from_str(&as_text(file)?).context("the file is not a simulation report")?;
        ensure!(
            report.origin == at.connection().profile.origin,
            "the report is about another ledger, {}",
            report.origin
        );
        return Ok(at.connection().reported(report));
    }

    let set = RuleSet::parse(&as_text(file)?)
        .map_err(|problems| anyhow!(format_problems("the file", &problems)))?;
    let simulated =
        views::rules::simulation::simulate_recent(&set, at.connection(), |_, _| ()).await?;
    Ok(simulated.map(|result| result.report))
}

fn in_force(
    at: &RequestContext,
    active: &ActiveRules,
    calls: Option<&BTreeMap<String, u64>>,
) -> Html {
    let from = chart::period(&at.query).map(|it| chart::minute(it.from_unix_ns()));
    let since = QueryParams::single("from", from.unwrap_or_default());
    let rows = html! {
        @for (rule, count) in &active.rules {
            tr data-key=(rule.id) {
                td {
                    (at.name(Dimension::Rule, &rule.id))
                    div.muted { (text(&rule.description)) }
                }
                td { (html::severity(rule.severity)) }
                td {
                    @if active.expired.contains(&rule.id) {
                        (html::badge(html::Tone::Open, "expired: waives nothing"))
                    } @else if rule.id.starts_with(EXCEPTION_PREFIX) {
                        "waives an approval"
                    } @else {
                        (rule.consequence.name().replace('_', " "))
                    }
                    @if rule.mode == Mode::Observe { " (observe only)" }
                }
                td {
                    @if let Some(calls) = calls {
                        a href=(at.address("/calls", &since.clone().and("rule", &rule.id))) {
                            (html::number(calls.get(&rule.id).copied().unwrap_or(0)))
                        }
                    } @else {
                        span.muted { "unknown" }
                    }
                }
                td {
                    @if count.entries > 0 {
                        a href=(at.link("/entry", "index", count.last_index)) { (time(count.last_unix_ns)) }
                    } @else {
                        span.muted { "never" }
                    }
                }
            }
        }
    };

    html! {
        @if let Some(set) = &active.set {
            dl {
                dt { "Since" }
                dd { (time(set.activated_unix_ns)) ", entry " (set.activated_index) }
                dt { "Activated by" }
                dd { (text_or(&set.activated_by.join(" and "), "operators of an earlier log")) }
                dt { "Digest" }
                dd { code { (hex::encode(&set.digest)) } }
            }
        }
        (html::brief_table(
            &[
                "Rule",
                "Severity",
                "On match",
                "Calls",
                "Newest finding",
            ],
            &["Severity", "Newest finding"],
            "No active rules.",
            rows,
        ))
        @for file in &active.tool_map_files {
            details {
                summary {
                    "Tool map file " (text(&file.name)) " (" (text(&file.tool_maps.join(", "))) ")"
                }
                pre { (escape_json(&file.text.replace("\r\n", "\n"))) }
            }
        }
        @if !active.rules.is_empty() {
            details {
                summary { "Cedar source" }
                pre { (escape_json(&active.text.replace("\r\n", "\n"))) }
            }
        }
    }
}

impl RulesScreen {
    fn result(&self, at: &RequestContext, file: &[u8]) -> Html {
        let is_signed_for = self
            .in_force
            .get()
            .and_then(|active| active.set.as_ref())
            .is_some_and(|set| set.simulation_digest == blake3::hash(file).as_bytes());

        let body = self.simulation.show(|found| {
            let rows = html! {
                @for (rule, change) in &found.rules {
                    tr {
                        @for cell in [rule, &change.kept, &change.added, &change.removed] {
                            td { (text(cell)) }
                        }
                        td {
                            @for index in change
                                .examples
                                .iter()
                                .filter_map(|index| index.parse().ok())
                            {
                                (at.entry(index)) " "
                            }
                        }
                    }
                }
            };
            html! {
                p {
                    (text(&found.events)) " events from entry " (text(&found.from)) " to before "
                    (text(&found.to)) ", each evaluated on its own. "
                    @if is_signed_for { "The activation of the active rules names this report." }
                }
                (table(
                    &["Rule", "Unchanged", "Added", "Removed", "First entries"],
                    "No findings.",
                    rows,
                ))
            }
        });

        let basis = if is_report(file) {
            html! { span.basis { "From the uploaded file" } }
        } else {
            self.simulation.basis()
        };
        panel("Simulation result", basis, body)
    }
}
