//! Now: what needs attention. The panels have a fixed height and append rows, so a new row moves no other.

mod unasked;

use anyhow::Result;
use maud::{Markup, html};
use proofline_client::{Link, SILENCE_MAX_NS};
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::LogEntry;

use self::unasked::RecentUnasked;
use super::{
    approvals::PendingApprovals,
    cluster::{CollectorActivity, collector_activity},
    incident::changes_incident,
    rules::ActiveRules,
};
use crate::command::console::{
    frame::PageContent,
    html::{self, SECOND_NS, Tone, badge, table, text, time, words},
    said::Unverified,
    stopping::ContainmentIndex,
    view::{Screen, View},
    visit::RequestContext,
};
use crate::command::{approval::now_ns, incident::incidents};

/// Most calls have their outcome within this time.
const UNRESOLVED_AFTER_S: u64 = 60;
const ROWS_MAX: u32 = 100;

#[derive(Default)]
pub(super) struct NowScreen {
    incidents: Unverified<Vec<v1::IncidentSummary>>,
    stopping: Unverified<ContainmentIndex>,
    waiting: Unverified<PendingApprovals>,
    rules: Unverified<ActiveRules>,
    unresolved: Unverified<v1::ListUnresolvedResponse>,
    collectors: Unverified<Vec<CollectorActivity>>,
    unasked: Unverified<RecentUnasked>,
}

impl Screen for NowScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        tokio::join!(
            view.fill(|it| &mut it.incidents, view.ask(incidents(&view.tenant, false, view.connection()))),
            view.fill(|it| &mut it.stopping, view.ask(ContainmentIndex::ask(view, &[], false))),
            view.fill(|it| &mut it.waiting, view.ask(PendingApprovals::ask(view))),
            view.fill(|it| &mut it.rules, view.ask(ActiveRules::ask(view))),
            Self::tick(view),
            view.fill(|it| &mut it.collectors, view.ask(collector_activity(view))),
            view.fill(|it| &mut it.unasked, view.ask(Box::pin(RecentUnasked::ask(view)))),
        );
        Ok(())
    }

    async fn tick(view: &View<Self>) {
        let before_unix_ns = now_ns() - UNRESOLVED_AFTER_S * SECOND_NS;
        let unresolved = |link: Link| {
            let request =
                v1::ListUnresolvedRequest { tenant_id: view.tenant.clone(), page_size: ROWS_MAX, before_unix_ns, ..Default::default() };
            async move { link.control_api().list_unresolved(request).await }
        };
        view.fill(|it| &mut it.unresolved, view.ask(view.connection().client.call(unresolved))).await;
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        if entries.iter().any(changes_incident) {
            view.fill(|it| &mut it.incidents, view.ask(incidents(&view.tenant, false, view.connection()))).await;
        }
        view.update(|it| {
            it.stopping.add(entries);
            entries.iter().for_each(|entry| it.unasked.grow(entry.index.0, |lately| lately.add(entry)));
            entries.iter().for_each(|entry| it.collectors.grow(entry.index.0, |all| CollectorActivity::add(all, entry)));
        });
        ActiveRules::follow(view, |it| &mut it.rules, entries).await;
        PendingApprovals::add(view, |it| &mut it.waiting, entries).await
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let body = html! {
            div.columns.fixed {
                (self.incidents.panel("Open incidents", |it| open_incidents(at, it)))
                (self.waiting.panel("Approvals waiting", |it| it.in_short(at)))
                (self.stopping.panel("Containments", |it| containments(at, it)))
                (self.rules.panel("Recent findings", |it| it.lately(at)))
                (self.unresolved.panel("Allowed, without an outcome", |it| unresolved(at, it)))
                (self.collectors.panel("Silent collectors", |it| silent(at, it)))
            }
            (self.unasked.panel("Accesses that nobody asked for", |it| it.show(at)))
        };
        let mut lines =
            Vec::from(["incident list", "approval list", "contain list", "access collector list"].map(|command| at.line(command)));
        lines.push(at.line("review unresolved").option("older-than", UNRESOLVED_AFTER_S));
        lines.extend(self.rules.get().and_then(|it| it.line(at)));
        lines.extend(self.unasked.get().and_then(|it| it.line(at)));
        PageContent { title: "Now".to_owned(), body, lines }
    }
}

fn open_incidents(at: &RequestContext, incidents: &[v1::IncidentSummary]) -> Markup {
    let mut oldest_first: Vec<_> = incidents.iter().filter(|it| !it.steps.is_empty()).collect();
    oldest_first.sort_by_key(|it| it.steps.first().map(|step| step.index));
    let rows = html! {
        @for it in oldest_first {
            tr data-key=(it.incident_id) {
                td { a href=(at.link("/incident", "id", &it.incident_id)) { (text(&it.title)) } }
                td { (html::severity(it.severity())) }
                td { "to be marked as " (words(it.next())) @if it.next_due_unix_ns > 0 { ": " (html::due(it.next_due_unix_ns)) } }
            }
        }
    };
    table(&["Incident", "Severity", "Next stage"], "The node lists no open incident.", rows)
}

fn containments(at: &RequestContext, index: &ContainmentIndex) -> Markup {
    let (shown, links) = at.pages("page", index.cases.len());
    let rows = html! {
        @for it in index.cases.get(shown).unwrap_or_default() {
            tr data-key=(it.containment_id) {
                td.tight { a href=(at.link("/incident", "containment", it.containment_id)) { "No. " (it.containment_id) } }
                td { @if let Some(target) = it.targets.first() { (at.named_target(target)) } }
                td { @if it.released_by_index == 0 { (text(&it.reason)) } @else { (badge(Tone::Open, "released")) } }
            }
        }
    };
    html! { (links) (table(&["Containment", "Holds", "Reason"], "The node lists no containment in force.", rows)) }
}

fn unresolved(at: &RequestContext, list: &v1::ListUnresolvedResponse) -> Markup {
    let rows = html! {
        @for it in &list.intents {
            tr data-key=(it.index) {
                td { (at.entry(it.index)) " " (text(&it.tool)) }
                td { (at.name(Dimension::Session, &it.session_id)) }
                td { (time(it.committed_unix_ns)) }
            }
        }
    };
    html! {
        @if list.next_after != 0 { p.muted { "The oldest " (ROWS_MAX) ". The command below lists all." } }
        (table(&["Intent", "Session", "Since"], "The node lists no intent that has waited a minute for its outcome.", rows))
    }
}

fn silent(at: &RequestContext, collectors: &[CollectorActivity]) -> Markup {
    let rows = html! {
        @for it in collectors.iter().filter(|it| now_ns().saturating_sub(it.count.last_unix_ns) > SILENCE_MAX_NS) {
            tr data-key=(it.registration.collector_id) { td { (at.name(Dimension::Collector, &it.registration.collector_id)) } td { (it.last()) } }
        }
    };
    let none = match collectors.len() {
        0 => "The node lists no collector for this tenant, so nothing is recorded.".to_owned(),
        _ => format!("The node has an entry of every collector from the last {}.", html::duration(SILENCE_MAX_NS)),
    };
    table(&["Collector", "Last entry"], &none, rows)
}
