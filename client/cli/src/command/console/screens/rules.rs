//! Rules: the active rules, their recent findings, and the result of a simulation.

use std::cmp::Reverse;

use anyhow::{Context as _, Result, anyhow, ensure};
use maud::{Markup, html};
use proofline_client::Link;
use proofline_ledger::{Mode, Rule, RuleSet};
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::{LogEntry, escape_json};

use crate::command::console::{
    frame::PageContent,
    html::{self, HOUR_NS, panel, table, text, text_or, time},
    said::Unverified,
    shell::CommandLine,
    view::{Screen, View},
    visit::RequestContext,
};
use crate::command::{
    approval::now_ns,
    rules::{
        pack,
        simulate::{SimulationReport, simulate},
    },
};

/// The active rules, each with its finding count in this tenant.
pub(super) struct ActiveRules {
    set: Option<v1::RuleSetSummary>,
    text: String,
    rules: Vec<(Rule, v1::KeyCount)>,
    /// Positions of the rules with recent findings: the most severe first, then in stream order.
    lately: Vec<usize>,
    since_unix_ns: u64,
}

impl ActiveRules {
    pub(super) async fn ask(at: &RequestContext) -> Result<Self> {
        let found = at
            .connection()
            .client
            .call(|link: Link| async move { link.control_api().get_rules(v1::GetRulesRequest::default()).await })
            .await?;
        let mut rules = Vec::new();
        if let Some(set) = &found.rule_set {
            let parsed = RuleSet::parse(&found.rules).ok().filter(|parsed| parsed.digest().0.as_slice() == set.digest);
            rules.extend(parsed.context("the node sent rules with a wrong digest")?.rules().cloned());
        }
        rules.sort_by_key(|it| Reverse(it.severity));
        let (keys, since_unix_ns) = (rules.iter().map(|it| at.key(Dimension::Rule, &it.id)).collect::<Vec<_>>(), now_ns() - 24 * HOUR_NS);
        let counts = at.count(&keys, since_unix_ns).await?;
        let lately = counts.iter().enumerate().filter(|(_, it)| it.recent > 0).map(|(place, _)| place).collect();
        Ok(Self { set: found.rule_set, text: found.rules, rules: rules.into_iter().zip(counts).collect(), lately, since_unix_ns })
    }

    /// Counts new findings. An activation belongs to no tenant, so it is detected by the first decision under another rule set.
    pub(super) async fn follow<S: Screen>(view: &View<S>, part: fn(&mut S) -> &mut Unverified<Self>, entries: &[LogEntry]) {
        let known = view.update(|screen| part(screen).get()?.set.clone()).unwrap_or_default();
        let decided = || entries.iter().filter(|it| it.decision.is_some() && it.index.0 > known.activated_index);
        if decided().flat_map(|it| &it.decision).any(|it| !it.rule_set_digest.is_empty() && it.rule_set_digest != known.digest) {
            view.fill(part, view.ask(Self::ask(view))).await;
        }
        view.update(|screen| decided().for_each(|entry| part(screen).grow(entry.index.0, |rules| rules.add(entry))));
    }

    fn since(&self) -> String {
        jiff::Timestamp::from_nanosecond(self.since_unix_ns.into()).unwrap_or_default().strftime("Since %d %b %H:%M").to_string()
    }

    fn add(&mut self, entry: &LogEntry) {
        for finding in entry.decision.iter().flat_map(|it| &it.findings) {
            let found =
                self.rules.iter_mut().enumerate().find(|(_, (rule, count))| rule.id == finding.rule_id && count.last_index < entry.index.0);
            let Some((place, (_, count))) = found else { continue };
            self.lately.extend((count.recent == 0).then_some(place));
            *count = v1::KeyCount {
                entries: count.entries + 1,
                recent: count.recent + 1,
                last_index: entry.index.0,
                last_unix_ns: entry.committed_unix_ns,
            };
        }
    }

    pub(super) fn lately(&self, at: &RequestContext) -> Markup {
        let rows = html! {
            @for (rule, count) in self.lately.iter().filter_map(|place| self.rules.get(*place)) {
                tr data-key=(rule.id) { td { (html::severity(rule.severity)) " " (at.name(Dimension::Rule, &rule.id)) } (counted(at, count)) }
            }
        };
        let none = if self.rules.is_empty() {
            "The node lists no rules in force, so no rule can match."
        } else {
            "The node counts no finding of the rules in force in the last day."
        };
        table(&["Rule", &self.since(), "Newest"], none, rows)
    }

    /// The command that lists those findings.
    pub(super) fn line(&self, at: &RequestContext) -> Option<CommandLine> {
        let line = at.line("log query").option("from", crate::describe::time(self.since_unix_ns));
        let rules = self.lately.iter().filter_map(|place| self.rules.get(*place));
        (!self.lately.is_empty()).then(|| rules.fold(line, |line, (rule, _)| line.option("rule", &rule.id)))
    }
}

fn counted(at: &RequestContext, count: &v1::KeyCount) -> Markup {
    html! {
        td { (html::number(count.recent)) }
        td { @if count.entries > 0 { a href=(at.link("/incident", "entry", count.last_index)) { (time(count.last_unix_ns)) } } @else { span.muted { "never" } } }
    }
}

#[derive(Default)]
pub(super) struct RulesScreen {
    in_force: Unverified<ActiveRules>,
    simulation: Unverified<SimulationReport>,
}

impl Screen for RulesScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        view.fill(|it| &mut it.in_force, view.ask(ActiveRules::ask(view))).await;
        if let Some(file) = &view.flash.file {
            view.fill(|it| &mut it.simulation, view.ask(simulation(view, file))).await;
        }
        Ok(())
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        ActiveRules::follow(view, |it| &mut it.in_force, entries).await;
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let form = at.upload("A simulation report, or a Cedar file to simulate (needs a role for all tenants)", "Show the result");
        let body = html! {
            @if let Some(file) = &at.flash.file { (self.result(at, file)) }
            (self.in_force.panel("In force", |it| in_force(at, it)))
            (panel("Simulation", html! {}, form))
        };
        let mut lines = vec![CommandLine::new("rules show"), CommandLine::new("rules simulate rules.cedar --out simulation.json")];
        lines.extend(self.in_force.get().and_then(|it| it.line(at)));
        PageContent { title: "Rules".to_owned(), body, lines }
    }
}

fn as_text(file: &[u8]) -> Result<&str> {
    Ok(std::str::from_utf8(file).context("the file is not UTF-8 text")?.trim_start_matches('\u{feff}'))
}

fn is_report(file: &[u8]) -> bool {
    as_text(file).is_ok_and(|text| text.trim_start().starts_with('{'))
}

async fn simulation(at: &RequestContext, file: &[u8]) -> Result<SimulationReport> {
    if is_report(file) {
        let report: SimulationReport = serde_json::from_str(as_text(file)?).context("the file is not a simulation report")?;
        ensure!(report.origin == at.connection().profile.origin, "the report is about another ledger, {}", report.origin);
        return Ok(report);
    }
    let set = RuleSet::parse(as_text(file)?).map_err(|problems| anyhow!(pack::format_problems("the file".as_ref(), &problems)))?;
    Ok(simulate(&set, 0, None, at.connection()).await?.form)
}

fn in_force(at: &RequestContext, active: &ActiveRules) -> Markup {
    let rows = html! {
        @for (rule, count) in &active.rules {
            tr data-key=(rule.id) {
                td { (at.name(Dimension::Rule, &rule.id)) div.muted { (text(&rule.description)) } }
                td { (html::severity(rule.severity)) }
                td { (rule.consequence.name().replace('_', " ")) @if rule.mode == Mode::Observe { " (observes only)" } }
                (counted(at, count))
            }
        }
    };
    html! {
        @if let Some(set) = &active.set {
            dl {
                dt { "Since" } dd { (time(set.activated_unix_ns)) ", entry " (set.activated_index) }
                dt { "Activated by" } dd { (text_or(&set.activated_by.join(" and "), "operators whom an earlier log names")) }
                dt { "Digest" } dd { code { (hex::encode(&set.digest)) } }
            }
        }
        (table(&["Rule", "Severity", "When it matches", &active.since(), "Newest finding"], "The node lists no rules in force.", rows))
        @if !active.rules.is_empty() { details { summary { "The Cedar text" } pre { (escape_json(&active.text.replace("\r\n", "\n"))) } } }
    }
}

impl RulesScreen {
    fn result(&self, at: &RequestContext, file: &[u8]) -> Markup {
        let is_signed_for =
            self.in_force.get().and_then(|it| it.set.as_ref()).is_some_and(|it| it.simulation_digest == blake3::hash(file).as_bytes());
        let body = self.simulation.show(|found| {
            let rows = html! {
                @for (rule, it) in &found.rules {
                    tr {
                        @for cell in [rule, &it.kept, &it.added, &it.removed] { td { (text(cell)) } }
                        td { @for index in it.examples.iter().filter_map(|index| index.parse().ok()) { (at.entry(index)) " " } }
                    }
                }
            };
            html! {
                p {
                    (text(&found.events)) " events from entry " (text(&found.from)) " to before " (text(&found.to)) ", each judged by itself. "
                    @if is_signed_for { "The activation of the rules in force names this report." }
                }
                (table(&["Rule", "Same findings", "Added", "Removed", "First entries"], "The simulation lists no finding.", rows))
            }
        });
        panel(
            "Result of the simulation",
            if is_report(file) {
                html! { span.basis { "Word of the file" } }
            } else {
                self.simulation.basis()
            },
            body,
        )
    }
}
