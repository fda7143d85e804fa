//! Session: its timeline with verdicts, outcomes and gaps, and its sub-agent sessions.

use std::collections::BTreeSet;

use anyhow::Result;
use maud::{Markup, html};
use proofline_proto::v1::{self, Dimension, TargetKind};
use proofline_verifier::{LogEntry, WatchCoverage, describe::QuantityTally};
use proofline_views::{
    Listing,
    action::{is_action, is_blocked},
    clock::now_ns,
    containment::ContainmentIndex,
    entry::{happened, session_of},
    session::Rejections,
};

use crate::{
    containment_state::decide,
    content::{self, ContentRequest, ContentState},
    context::RequestContext,
    export,
    html::{self, Tone, panel, table, text, time},
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    trace::{self, LineageTrace},
    view::{Screen, View},
};

#[derive(Default)]
pub(super) struct SessionScreen {
    containment: Loadable<ContainmentIndex>,
    /// The events that were rejected after the seal.
    rejected: Option<Rejections>,
    lineage: LineageTrace,
    content: ContentState,
}

fn lineage_query(at: &RequestContext) -> QueryParams {
    trace::below(QueryParams::of("session", at.query.text("id"))).and("kind", "session")
}

impl Screen for SessionScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let id = view.query.needed("id")?;
        view.fill(|it| &mut it.containment, view.containment_index(&[view.target(TargetKind::Session, id)], Listing::Active)).await;
        if let Some(last) = view.read(|it| it.containment.get()?.session(id).filter(|found| found.sealed).map(|found| found.last_index)) {
            let rejected = Rejections::load(&view.session(id), last, view.connection()).await?;
            view.update(|it| it.rejected = Some(rejected));
        }
        view.trace(|it| &mut it.lineage, &lineage_query(view)).await?;
        view.update_containment(|it| (&mut it.containment, Some(&it.lineage)), &[]).await;
        Ok(())
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|it| it.lineage.add(view, entries));
        view.update_containment(|it| (&mut it.containment, Some(&it.lineage)), entries).await;
        Ok(())
    }

    fn content_request(&self, at: &RequestContext) -> Option<ContentRequest> {
        let session: Vec<_> = self.lineage.entries.values().filter(|it| session_of(it) == at.query.text("id")).cloned().collect();
        Some(ContentRequest { wanted: session.clone(), session })
    }

    fn set_content(&mut self, content: ContentState) {
        self.content = content;
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let (id, lineage) = (at.query.text("id"), &self.lineage);
        let below = self.containment.sessions(at, lineage, &lineage.tree(|of, _| of == id), "No sessions.");
        let body = html! {
            div data-key="state" { (self.containment.state(at, &at.target(TargetKind::Session, id), lineage, Tone::Plain)) }
            div.actions {
                (export::button(at, &lineage_query(at), "Export evidence"))
                a.button href=(at.link("/lineage", "session", id)) { "Lineage" }
                a.button href=(at.link("/incident", "session", id)) { "Blast radius" }
                (decide(at, "revoke", id, "Contain"))
                @if self.rejected.is_none() { (decide(at, "seal", id, "Seal")) }
            }
            div.columns.uneven.fixed.low {
                (self.containment.panel("Summary", |it| self.summary(at, it.session(id))))
                (panel("Sub-agent sessions", lineage.basis(), below))
            }
            (panel("Timeline", lineage.basis(), self.timeline(at, id)))
        };
        let lines = vec![
            at.line("session show").operand(id),
            trace::line(at.line("lineage"), &lineage_query(at)),
            export::line(at, &lineage_query(at)),
        ];
        PageContent { title: format!("Session {id}"), body, lines }
    }
}

impl SessionScreen {
    fn summary(&self, at: &RequestContext, session: Option<&v1::SessionSummary>) -> Markup {
        let Some(it) = session else { return html::empty("Session not found. Check the spelling and the tenant.") };
        html! {
            dl {
                dt { "Agent" } dd { (at.name(Dimension::Agent, &it.agent_id)) }
                dt { "Initiator" } dd { (at.person(it.initiator.as_ref())) " " span.muted { (text(it.initiator.as_ref().map_or("", |by| &by.issuer))) } }
                @if !it.parent_session_id.is_empty() { dt { "Parent session" } dd { (at.name(Dimension::Session, &it.parent_session_id)) } }
                dt { "Entries" } dd { (html::number(it.entries)) ", from " (at.entry(it.first_index)) " to " (at.entry(it.last_index)) }
                dt { "Seal" } dd { @if let Some(rejected) = &self.rejected { "Sealed. Rejected since: " (rejected) }
                    @else if it.sealed { "Sealed" } @else { "Not sealed" } }
            }
        }
    }

    fn timeline(&self, at: &RequestContext, id: &str) -> Markup {
        let own: Vec<_> = self.lineage.entries.values().filter(|it| session_of(it) == id).collect();
        let beside: BTreeSet<_> = own.iter().filter_map(|it| Some(self.lineage.action(it).value.outcome?.index)).collect();
        // An outcome is shown in the row of its intent. It also gets its own row if a rule found something in it.
        let has_rule = |entry: &LogEntry| entry.decision.iter().flat_map(|it| &it.findings).any(|it| it.kind() != v1::FindingKind::BuiltIn);
        let entries: Vec<_> = own.iter().copied().filter(|it| !beside.contains(&it.index.0) || has_rule(it)).collect();
        let mut watched = WatchCoverage::default();
        own.iter().for_each(|entry| watched.add(entry));
        // Until the last page is read, an apparent silence of a connector is not a gap.
        if self.lineage.is_complete() {
            watched.read_at(now_ns());
        }
        let after = |unix_ns| entries.iter().rposition(|it| happened(it) <= unix_ns).unwrap_or(0);
        let gaps: Vec<_> =
            watched.gaps(&(at.tenant.clone(), id.to_owned())).into_iter().map(|gap| (after(gap.from_unix_ns), gap)).collect();
        let (shown, links) = at.pages("page", entries.len());
        let rows = html! {
            @for (position, entry) in entries.iter().enumerate().skip(shown.start).take(shown.len()) {
                @let action = self.lineage.action(entry);
                (self.lineage.row(at, &action, false))
                (self.content.row(at, [entry.index.0].into_iter().chain(action.outcome.as_ref().map(|it| it.index))))
                @for (_, gap) in gaps.iter().filter(|(after, _)| *after == position) {
                    tr.gap data-key={ "gap" (gap.from_unix_ns) } { td colspan="5" {
                        strong { "Gap. " } "Not monitored from " (time(gap.from_unix_ns)) @if let Some(to) = gap.to_unix_ns { " to " (time(to)) } @else { " onward" } "."
                    } }
                }
            }
        };
        let mut tally = QuantityTally::default();
        own.iter().for_each(|entry| tally.add(entry));
        let refused = own.iter().filter(|it| is_action(it) && is_blocked(it)).count();
        html! {
            (self.lineage.problems())
            p { strong { (self.lineage.total(own.len(), "entry")) } " · " (html::count(refused, "action")) " not allowed" @if !gaps.is_empty() { " · " (html::count(gaps.len(), "gap")) }
                @for quantity in tally.total().phrases() { " · " strong { (quantity) } } }
            (self.content.button(at, "Show prompts, commands and results", own.iter().copied()))
            // The prompt of a sub-agent is in its parent's session.
            @for inherited in self.content.all().iter().filter(|it| it.is_prompt() && own.binary_search_by_key(&it.index.0, |entry| entry.index.0).is_err()) {
                (content::excerpt(at, inherited))
            }
            (links)
            (table(&["Entry", "Time", "Event", "Verdict", "Outcome"], self.lineage.none("No entries in this session."), rows))
            (links)
        }
    }
}
