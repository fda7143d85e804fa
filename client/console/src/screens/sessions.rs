//! Sessions: a filter, the newest matching sessions, and their export.

use std::collections::BTreeSet;

use anyhow::Result;
use maud::{Markup, html};
use proofline_proto::v1::{self, Dimension, TargetKind};
use proofline_verifier::LogEntry;
use proofline_views::{
    containment::ContainmentIndex,
    entry::session_of,
    session::{SessionCursor, merge_overview},
};

use super::search::principals;
use crate::{
    context::RequestContext,
    export,
    html::{self, Tone, badge, table, text_or, time, words},
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    trace,
    view::{Screen, View},
};

/// Below the limit on a query's start keys, so that a page can be exported.
const ROWS: usize = 50;
/// The name on the command line, the label, and the verdict.
const VERDICTS: [(&str, &str, v1::Verdict); 5] = [
    ("", "any", v1::Verdict::Unspecified),
    ("deny", "denied", v1::Verdict::Deny),
    ("require-approval", "approval required", v1::Verdict::RequireApproval),
    ("step-up", "sign-in required", v1::Verdict::StepUp),
    ("allow", "allowed", v1::Verdict::Allow),
];

#[derive(Default)]
pub(super) struct SessionsScreen {
    subjects: Vec<String>,
    found: Loadable<Vec<v1::SessionOverview>>,
    next: Option<SessionCursor>,
    is_finished: bool,
    containment: Loadable<ContainmentIndex>,
    /// The number of events since the list was loaded, and the newest of them.
    news: Option<(u64, LogEntry)>,
}

impl Screen for SessionsScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let (params, client) = (&view.query, &view.connection().client);
        let people = if let Some(typed) = params.get("person") { principals(view, typed.trim()).await? } else { BTreeSet::new() };
        let resource =
            proofline_views::names::recorded(&view.tenant, Dimension::Resource, params.text("resource"), view.connection()).await?;
        if let Some(address) = params
            .get("person")
            .filter(|typed| proofline_client::has_address(typed) && people.iter().all(|(_, subject)| typed.contains(subject)))
        {
            // There is no key. This says so, unless the log has the address in clear.
            let issuers: BTreeSet<_> = people.iter().map(|(issuer, _)| issuer.as_str()).collect();
            proofline_views::names::require_clear(&view.tenant, issuers, address.trim(), view.connection()).await?;
        }
        let filter = v1::SessionFilter {
            agent_id: params.text("agent").to_owned(),
            subjects: people.into_iter().map(|(_, subject)| subject).collect::<BTreeSet<_>>().into_iter().collect(),
            tool: params.text("tool").to_owned(),
            resource: resource.into_iter().next().unwrap_or_default(),
            verdict: params.choice("verdict", &VERDICTS.map(|(name, _, verdict)| (name, verdict)))?.map_or(0, Into::into),
            from_unix_ns: params.time("from")?.unwrap_or_default(),
            to_unix_ns: params.time("to")?.unwrap_or_default(),
        };
        view.update(|it| it.subjects.clone_from(&filter.subjects));
        let mut cursor = Some(params.number("before")?.map_or(SessionCursor::start(client).await?, SessionCursor));
        let (mut found, mut size) = (Vec::new(), None);
        while let Some(from) = cursor.filter(|_| found.len() < ROWS) {
            let (page, next) = from.page(&view.tenant, &filter, ROWS - found.len(), client).await?;
            page.sessions.into_iter().for_each(|part| merge_overview(&mut found, part));
            cursor = next;
            view.update(|it| {
                it.found = Loadable::Ready(view.connection().reported_at(Some(*size.get_or_insert(page.size)), found.clone()))
            });
        }
        view.update(|it| (it.next, it.is_finished) = (cursor, true));
        let listed: Vec<_> = found.into_iter().filter_map(|it| it.session).collect();
        view.fill(|it| &mut it.containment, view.fetch(ContainmentIndex::of_sessions(&view.tenant, listed, view.connection()))).await;
        Ok(())
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|it| {
            let from = if let Loadable::Ready(found) = &it.found { found.basis.size().unwrap_or(0) } else { 0 };
            let events = || entries.iter().filter(|entry| entry.index.0 >= from && entry.event.is_some() && entry.session.is_some());
            if let Some(newest) = events().next_back() {
                it.news = Some((it.news.as_ref().map_or(0, |(count, _)| *count) + events().count() as u64, newest.clone()));
            }
        });
        view.update_containment(|it| (&mut it.containment, None), entries).await;
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let body = html! {
            form.fields action="/sessions" {
                (html::hidden(&QueryParams::of("tenant", &at.tenant)))
                (at.field("Agent", "agent", "text", "")) (at.field("Person", "person", "text", ""))
                (at.field("Tool", "tool", "text", "server/name")) (at.field("Resource", "resource", "text", ""))
                (at.select("Verdict", "verdict", &VERDICTS.map(|(name, label, _)| (name, label))))
                (at.field("From (UTC)", "from", "datetime-local", "")) (at.field("To (UTC)", "to", "datetime-local", ""))
                button.primary { "Filter" }
            }
            p.ticker {
                @if let Some((count, newest)) = &self.news {
                    a href=(at.refresh_address()) { (html::count(*count, "new event")) } " since this list. The newest is in "
                    (at.name(Dimension::Session, session_of(newest))) ": " (html::what(newest)) " " (at.verdict(newest))
                }
            }
            (self.found.panel("Newest first", |found| self.list(at, found)))
        };
        let line = at.line("session list --newest").options(&["agent", "tool", "resource", "verdict"], &at.query);
        let line = self.subjects.iter().fold(line, |line, subject| line.option("person", subject));
        let line =
            line.option("happened-from", trace::time_option(&at.query, "from")).option("happened-to", trace::time_option(&at.query, "to"));
        PageContent { title: "Sessions".to_owned(), body, lines: vec![line] }
    }
}

impl SessionsScreen {
    fn list(&self, at: &RequestContext, found: &[v1::SessionOverview]) -> Markup {
        let ids: BTreeSet<_> = found.iter().filter_map(|it| Some(&it.session.as_ref()?.session_id)).collect();
        let lineage_query = ids.iter().fold(QueryParams::of("direction", "none").and("depth", 0), |params, id| params.and("session", id));
        let rows = html! { @for it in found { @if let Some(session) = &it.session { (self.row(at, it, session)) } } };
        let none = if self.is_finished { "No matching sessions. This list is unverified. Use Lineage for proof." } else { "" };
        html! {
            div.actions {
                @if !self.is_finished { (badge(Tone::Open, format!("In progress: {} so far", html::count(ids.len(), "session")))) }
                @else if !ids.is_empty() { (export::button(at, &lineage_query, &format!("Export this selection: {}", html::count(ids.len(), "session")))) }
                @if let Some(next) = self.next {
                    a href=(at.address("/sessions", &at.query.without(&["before", "view", "flash"]).and("before", next.0))) { "Older sessions" }
                    span.muted { "The export covers this page only." }
                }
            }
            (table(&["Session", "Started", "Actor", "Purpose", "Outcome", "Entries", "Vantage"], none, rows))
        }
    }

    fn row(&self, at: &RequestContext, overview: &v1::SessionOverview, session: &v1::SessionSummary) -> Markup {
        let is_contained =
            self.containment.get().and_then(|known| known.state_of(&at.target(TargetKind::Session, &session.session_id)).is_contained());
        let some = if overview.partial { "at least " } else { "" };
        html! {
            tr {
                td { (at.name(Dimension::Session, &session.session_id)) }
                td { (time(overview.first_unix_ns)) }
                td { (at.name(Dimension::Agent, &session.agent_id)) " for " (at.person(session.initiator.as_ref())) }
                td { (text_or(&overview.purpose, "not declared")) }
                td {
                    @if is_contained == Some(true) { (badge(Tone::Bad, "contained")) }
                    @else if overview.outcome == 0 { span.muted { "no end recorded" } } @else { (words(overview.outcome())) }
                    @if is_contained.is_none() { " " span.muted { "containment unknown" } }
                    @if overview.refused > 0 { " " (badge(Tone::Open, format!("{some}{} not allowed", overview.refused))) }
                }
                td {
                    @let log = proofline_proto::logs::log_of(session.last_index);
                    @if log < at.connection().client.newest_log() { "Until the end of log " (log) ": " }
                    (html::count(session.entries, "entry")) @if session.sealed { ", sealed" } @else { ", not sealed" }
                    div.muted {
                        @if overview.unresolved > 0 { (some) (html::count(overview.unresolved, "outcome")) " missing" }
                        @else if overview.partial { "partly checked" } @else { "All outcomes recorded" }
                    }
                }
                td { (overview.vantages().map(|from| words(from).replace(" observed", "")).collect::<Vec<_>>().join(", ")) }
            }
        }
    }
}
