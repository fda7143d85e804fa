//! Agents: the list, and one agent's owners, lifecycle stage and access review.

use std::collections::BTreeSet;

use anyhow::Result;
use maud::{Markup, html};
use proofline_client::{AccessReview, review_access};
use proofline_proto::v1::{self, Dimension, TargetKind};
use proofline_verifier::LogEntry;

use crate::command::agent::{agents, purpose::declared};
use crate::command::console::{
    frame::PageContent,
    html::{self, Tone, badge, panel, table, text, text_or, time, words},
    query::QueryParams,
    said::Unverified,
    stopping::{ContainmentIndex, decide},
    trail::{self, LiveLineage},
    view::{Screen, View},
    visit::RequestContext,
};

#[derive(Default)]
pub(super) struct AgentScreen {
    agents: Unverified<Vec<v1::AgentSummary>>,
    purposes: Unverified<Vec<v1::DeclarePurpose>>,
    stopping: Unverified<ContainmentIndex>,
    trail: LiveLineage,
}

impl Screen for AgentScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        view.fill(|it| &mut it.agents, view.ask(agents(&view.tenant, v1::AgentState::Unspecified, view.connection()))).await;
        let Some(id) = view.query.get("id") else { return Ok(()) };
        view.fill(|it| &mut it.stopping, view.ask(ContainmentIndex::ask(view, &[view.target(TargetKind::Agent, id)], false))).await;
        view.fill(|it| &mut it.purposes, view.ask(declared(&view.tenant, view.connection()))).await;
        view.trace(
            |it| &mut it.trail,
            &QueryParams::of("agent", id).and("direction", "none").and("depth", 0).and("from", view.query.text("from")),
        )
        .await
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|it| it.trail.add(view, entries));
        view.update_stopping(|it| (&mut it.stopping, None), entries).await;
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let Some(id) = at.query.get("id") else {
            return PageContent {
                title: "Agents".to_owned(),
                body: self.agents.panel("Registered or seen", |all| list(at, all)),
                lines: vec![at.line("agent list")],
            };
        };
        let review = html! {
            form.fields action="/agent" {
                (html::hidden(&QueryParams::of("id", id).and("tenant", &at.tenant))) (at.field("Recorded from (UTC)", "from", "datetime-local", "")) button { "Review" }
            }
            (self.trail.trouble())
            (self.purposes.show(|declared| self.review(at, &review_access(self.trail.entries.values(), declared))))
        };
        let body = html! {
            div data-key="state" { (self.stopping.state(at, &at.target(TargetKind::Agent, id), &self.trail, Tone::Plain)) }
            div.actions {
                a.button href=(at.link("/sessions", "agent", id)) { "Its sessions" }
                a.button href=(at.link("/lineage", "agent", id)) { "Lineage" }
                (decide(at, "agent", id, "Contain"))
            }
            (self.agents.panel("Registration", |all| registration(at, all.iter().find(|it| it.agent_id == id))))
            (panel("Review: used against granted", self.trail.basis(), review))
        };
        let lines = vec![at.line("agent list"), at.line("review access").operand(id).option("from", trail::time_option(&at.query, "from"))];
        PageContent { title: format!("Agent {id}"), body, lines }
    }
}

fn stage(agent: &v1::AgentSummary) -> Markup {
    badge(
        if matches!(agent.state(), v1::AgentState::Unregistered | v1::AgentState::Suspended) { Tone::Open } else { Tone::Plain },
        words(agent.state()),
    )
}

fn first_seen(at: &RequestContext, agent: &v1::AgentSummary) -> Markup {
    if agent.first_seen_unix_ns == 0 {
        text_or("", "never")
    } else {
        html! { (time(agent.first_seen_unix_ns)) ", entry " (at.entry(agent.first_seen_index)) }
    }
}

fn list(at: &RequestContext, agents: &[v1::AgentSummary]) -> Markup {
    let (shown, links) = at.pages("page", agents.len());
    let rows = html! {
        @for it in agents.get(shown).unwrap_or_default() {
            tr {
                td { (at.name(Dimension::Agent, &it.agent_id)) } td { (stage(it)) }
                td { (text_or(&it.business_owner, "nobody")) } td { (text_or(&it.technical_owner, "nobody")) } td { (first_seen(at, it)) }
            }
        }
    };
    html! { (links) (table(&["Agent", "Stage", "Business owner", "Technical owner", "First seen"], "The node lists no agent for this tenant.", rows)) }
}

fn registration(at: &RequestContext, agent: Option<&v1::AgentSummary>) -> Markup {
    let Some(it) = agent else { return html::empty("The node lists no such agent. Check the spelling and the tenant.") };
    html! {
        dl {
            dt { "Stage" } dd { (stage(it)) }
            dt { "Business owner" } dd { (text_or(&it.business_owner, "nobody")) }
            dt { "Technical owner" } dd { (text_or(&it.technical_owner, "nobody")) }
            dt { "Where to stop it" } dd { (text_or(&it.revocation_paths.join(" "), "not registered")) }
            @if let Some(built) = &it.deployment { dt { "Deployment" } dd { (text(&built.repository)) " " (text(&built.revision)) } }
            dt { "First seen" } dd { (first_seen(at, it)) }
        }
    }
}

impl AgentScreen {
    fn review(&self, at: &RequestContext, review: &AccessReview) -> Markup {
        let mut all = Vec::new();
        let kinds = [
            ("tool", &review.tools, &review.tools_not_granted, &review.tools_not_used),
            ("resource", &review.resources, &review.resources_not_granted, &review.resources_not_used),
        ];
        for (kind, used, not_granted, not_used) in kinds {
            let beyond: BTreeSet<_> = not_granted.iter().collect();
            all.extend(beyond.iter().map(|name| (kind, *name, used.get(*name), Tone::Bad, "used, not granted")));
            all.extend(not_used.iter().map(|name| (kind, name, None, Tone::Open, self.trail.none("granted, not used"))));
            all.extend(
                used.iter()
                    .filter(|(name, _)| !beyond.contains(name))
                    .map(|(name, it)| (kind, name, Some(it), Tone::Plain, "used and granted")),
            );
        }
        all.extend(review.credentials_not_used.iter().map(|id| ("credential", id, None, Tone::Open, self.trail.none("issued, not used"))));
        let (shown, links) = at.pages("page", all.len());
        let rows = html! {
            @for (kind, name, used, tone, finding) in all.get(shown).unwrap_or_default() {
                tr data-key={ (kind) (name) } {
                    td { span.muted { (kind) } " " (text(name)) } td { (badge(*tone, finding)) } td { (html::number(used.map_or(0, |it| it.times))) }
                    td { @if let Some(it) = used { (time(it.last.1)) ", entry " (at.entry(it.last.0.0)) } }
                }
            }
        };
        let purpose = |(id, it): (&String, &proofline_client::PurposeDeclared)| {
            format!("{id}{}", if *it == proofline_client::PurposeDeclared::No { " (declared by nobody)" } else { "" })
        };
        html! {
            p {
                @match at.query.time("from") { Ok(Some(from)) => { "Since " (time(from)) ". " } _ => "Since the ledger began. " }
                "Purposes in that time: " (text_or(&review.purposes.iter().map(purpose).collect::<Vec<_>>().join(", "), "none named, so nothing is granted")) ". "
                @if review.any_tool { "They grant any tool. " } @if review.any_resource { "They grant any resource. " } (self.purposes.basis())
            }
            (links) (table(&["Name", "Finding", "Allowed calls", "Last use"], self.trail.none("No allowed call of this agent is in that time."), rows))
        }
    }
}
