//! Session: its timeline with those of its sub-agents, its graph, and whether it may still act.

mod timeline;

use anyhow::Result;
use maud::{Html, html};
use proofline_proto::v1::{self, Dimension, TargetKind};
use proofline_verifier::{LogEntry, describe::QuantityTally};
use proofline_views::{
    Listing, containment::ContainmentIndex, rules::RuleDescriptions, session::Rejections,
};

use self::timeline::{Details, Timeline};
use super::graph;
use crate::{
    containment_state::decide,
    content::{self, ContentRequest, ContentState},
    context::RequestContext,
    export,
    html::{self, Tone, panel, text, time},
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
    rules: RuleDescriptions,
    content: ContentState,
}

fn lineage_query(at: &RequestContext) -> QueryParams {
    trace::below(QueryParams::single("session", at.query.text("id"))).and("kind", "session")
}

impl Screen for SessionScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let id = view.query.needed("id")?;
        view.fill(
            |screen| &mut screen.containment,
            view.containment_index(&[view.target(TargetKind::Session, id)], Listing::Active),
        )
        .await;

        let sealed_at = view.read(|screen| {
            screen
                .containment
                .get()?
                .session(id)
                .filter(|session| session.sealed)
                .map(|session| session.last_index)
        });
        if let Some(last) = sealed_at {
            let rejected = Rejections::load(&view.session(id), last, view.connection()).await?;
            view.update(|screen| screen.rejected = Some(rejected));
        }

        view.trace(|screen| &mut screen.lineage, &lineage_query(view))
            .await?;
        view.fill(
            |screen| &mut screen.rules,
            RuleDescriptions::in_force(view.connection()),
        )
        .await;
        view.update_containment(
            |screen| (&mut screen.containment, Some(&screen.lineage)),
            &[],
        )
        .await;
        Ok(())
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|screen| screen.lineage.add(view, entries));
        view.update_containment(
            |screen| (&mut screen.containment, Some(&screen.lineage)),
            entries,
        )
        .await;
        Ok(())
    }

    fn content_request(&self, at: &RequestContext) -> Option<ContentRequest> {
        let mut session: Vec<_> = Timeline::new(&self.lineage, &at.tenant, at.query.text("id"))
            .entries()
            .cloned()
            .collect();
        session.sort_by_key(|entry| entry.index);
        Some(ContentRequest {
            wanted: session.clone(),
            session,
        })
    }

    fn set_content(&mut self, content: ContentState) {
        self.content = content;
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let id = at.query.text("id");
        let lineage = &self.lineage;
        let timeline = Timeline::new(lineage, &at.tenant, id);
        let lineage_address = at.address(
            "/lineage",
            &trace::below(QueryParams::single("session", id)),
        );

        let body = html! {
            div data-key="state" {
                (self.containment.state(
                    at,
                    &at.target(TargetKind::Session, id),
                    lineage,
                    Tone::Plain,
                ))
            }
            div.actions {
                (export::button(at, &lineage_query(at), "Export evidence"))
                @if !lineage.sessions.is_empty() {
                    a.button href="#graph" data-key="graph" { "Graph" }
                }
                a.button href=(at.link("/calls", "session", id)) { "View calls" }
                a.button href=(at.link("/lineage", "session", id)) { "Lineage" }
                a.button href=(at.link("/incident", "session", id)) { "Blast radius" }
                (decide(at, "revoke", id, "Contain"))
                @if self.rejected.is_none() {
                    (decide(at, "seal", id, "Seal"))
                }
            }
            (self.containment.panel("Summary", |known| {
                self.summary(at, known.session(id), &timeline)
            }))
            (panel("Timeline", lineage.basis(), self.timeline(at, &timeline)))
            (graph::panel(at, lineage, &lineage_address))
            (export::how_to_verify(at, "FILE"))
            @if lineage.sessions.len() > 1 {
                (panel(
                    "Sub-agent sessions",
                    lineage.basis(),
                    self.containment.sessions(
                        at,
                        lineage,
                        &lineage.tree(|session, _| session == id),
                        "No sessions.",
                    ),
                ))
            }
        };

        let lines = vec![
            at.line("session show").operand(id),
            trace::line(at.line("lineage"), &lineage_query(at)),
            export::line(at, &lineage_query(at)),
        ];
        PageContent {
            title: format!("Session {id}"),
            body,
            lines,
        }
    }
}

impl SessionScreen {
    fn summary(
        &self,
        at: &RequestContext,
        session: Option<&v1::SessionSummary>,
        timeline: &Timeline<'_>,
    ) -> Html {
        let Some(session) = session else {
            return html::empty("Session not found. Check the spelling and the tenant.");
        };

        html! {
            dl.facts {
                div {
                    dt { "Agent" }
                    dd { (at.name(Dimension::Agent, &session.agent_id)) }
                }
                div {
                    dt { "Person" }
                    dd {
                        (at.person(session.initiator.as_ref())) " "
                        small.muted {
                            (text(session.initiator.as_ref().map_or("", |by| &by.issuer)))
                        }
                    }
                }
                @if !session.parent_session_id.is_empty() {
                    div {
                        dt { "Parent session" }
                        dd { (at.name(Dimension::Session, &session.parent_session_id)) }
                    }
                }
                @if let Some((first, last)) = timeline.span {
                    div {
                        dt { "Started" }
                        dd {
                            (time(first))
                            @if let Some(entry) = timeline.entries().next() { (html::lateness(entry)) }
                        }
                    }
                    div {
                        dt { "Duration" }
                        dd { (html::elapsed(last - first)) }
                    }
                }
                div {
                    dt { "Own entries" }
                    dd {
                        (html::number(session.entries)) " "
                        small.muted {
                            "from " (at.entry(session.first_index)) " to "
                            (at.entry(session.last_index))
                        }
                    }
                }
                div {
                    dt { "Seal" }
                    dd {
                        @if let Some(rejected) = &self.rejected {
                            "Sealed. Rejected since: " (rejected)
                        } @else if session.sealed {
                            "Sealed"
                        } @else {
                            "Not sealed"
                        }
                    }
                }
            }
        }
    }

    fn timeline(&self, at: &RequestContext, timeline: &Timeline<'_>) -> Html {
        let mut tally = QuantityTally::default();
        timeline.entries().for_each(|entry| tally.add(entry));

        html! {
            (self.lineage.problems())
            div.toolbar {
                p {
                    (self.lineage.call_counts(|session| timeline.has(session)))
                    @for (count, thing) in [
                        (timeline.sub_agents(), "sub-agent"),
                        (timeline.gaps(), "gap"),
                    ] {
                        @if count > 0 {
                            " · " (html::count(count, thing))
                        }
                    }
                    @for quantity in tally.phrases() {
                        " · "
                        strong { (quantity) }
                    }
                }
                (self.content.button(at, "Show prompts, commands and results", timeline.entries()))
            }
            // The prompt of a sub-agent is in its parent's session.
            @for inherited in self.content.all().iter().filter(|opened| {
                opened.is_prompt() && !self.lineage.entries.contains_key(&opened.index.0)
            }) {
                (content::excerpt(at, inherited))
            }
            (timeline.show(&Details { at, content: &self.content, rules: &self.rules }))
        }
    }
}
