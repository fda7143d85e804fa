//! Lineage: the result of a lineage query, as a graph and as tables.

mod graph;

use anyhow::Result;
use maud::{Markup, html};
use proofline_verifier::{EntryKey, LogEntry, dimension_name};

use crate::{
    context::RequestContext,
    export,
    html::{self, panel, table},
    layout::PageContent,
    params::QueryParams,
    trace::{self, KEYS, LineageTrace},
    view::{Screen, View},
};

const DIRECTIONS: [(&str, &str); 4] =
    [("both", "both ways"), ("up", "up: on whose authority"), ("down", "down: what it touched"), ("none", "only its own entries")];

#[derive(Default)]
pub(super) struct LineageScreen {
    lineage: LineageTrace,
}

/// The form sends a new key as the fields `of` and `id`.
fn question(at: &RequestContext) -> Option<QueryParams> {
    let asked = at.query.without(&["of", "id", "view", "page", "keys", "slip", "tenant"]).and(at.query.text("of"), at.query.text("id"));
    KEYS.iter().any(|name| asked.get(name).is_some()).then_some(asked)
}

impl Screen for LineageScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let Some(asked) = question(view) else { return Ok(()) };
        view.trace(|it| &mut it.lineage, &asked).await
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|it| it.lineage.add(view, entries));
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let (asked, lineage) = (question(at), &self.lineage);
        let starts: Vec<_> = asked.iter().flat_map(|it| &it.0).filter(|(name, _)| KEYS.contains(&name.as_str())).cloned().collect();
        let title = match starts.as_slice() {
            [] => "Lineage".to_owned(),
            [(kind, id)] => format!("Lineage of {kind} {id}"),
            many => format!("Lineage of {} keys", many.len()),
        };
        let body = html! {
            form.fields action="/lineage" {
                (html::hidden(&QueryParams(starts).and("tenant", &at.tenant)))
                @if asked.is_none() { (at.select("Start from", "of", &KEYS.map(|name| (name, name)))) label.long { "Id" input name="id" required; } }
                (at.select("Direction", "direction", &DIRECTIONS)) (at.field("Steps", "depth", "number", "8"))
                (at.field("Recorded from (UTC)", "from", "datetime-local", "")) (at.field("As of (UTC)", "to", "datetime-local", ""))
                (at.field("Purpose, recorded", "purpose", "text", trace::PURPOSE))
                button.primary { "Trace" }
            }
            @if let Some(asked) = &asked {
                (lineage.trouble())
                div.actions {
                    (export::button(at, asked, "Export the evidence"))
                    span { strong { (lineage.total(lineage.entries.len(), "entry")) } " · " (lineage.total(lineage.nodes.len(), "key")) }
                    @if asked.text("direction") != "none" { span.muted { "The file has every entry below, also those about other people." } }
                }
                @if !lineage.edges.is_empty() { (panel("Graph", lineage.basis(), html! { (graph::draw(at, lineage)) (self.steps(at)) })) }
                (panel("Entries", lineage.basis(), self.entries(at)))
            } @else { p.muted { "Choose where to start. The answer comes with a proof that it leaves nothing out." } }
        };
        let lines = asked
            .map_or_else(|| vec![at.line("lineage --session ID")], |it| vec![trace::line(at.line("lineage"), &it), export::line(at, &it)]);
        PageContent { title, body, lines }
    }
}

impl LineageScreen {
    fn steps(&self, at: &RequestContext) -> Markup {
        let (shown, links) = at.pages("keys", self.lineage.edges.len());
        let key = |it: &EntryKey| html! { td { span.muted { (dimension_name(it.dimension)) } " " (at.name(it.dimension, &it.value)) } };
        let rows = html! { @for it in self.lineage.edges.get(shown).unwrap_or_default() { tr { (key(&it.from)) (key(&it.to)) td { (at.entry(it.by.0)) } } } };
        html! {
            details id="steps" open[at.query.get("keys").is_some()] {
                summary { "The same as a table: " (self.lineage.total(self.lineage.edges.len(), "step")) }
                (links) (table(&["From", "To", "Shown by entry"], "", rows))
            }
        }
    }

    fn entries(&self, at: &RequestContext) -> Markup {
        let (shown, links) = at.pages("page", self.lineage.entries.len());
        let rows = html! { @for entry in self.lineage.entries.values().skip(shown.start).take(shown.len()) { (self.lineage.row(at, &self.lineage.action(entry), true)) } };
        let none = self.lineage.none("No entry of this time carries exactly this id. Check the spelling and the tenant.");
        html! { (links) (table(&["Entry", "Time", "Session", "What", "Verdict", "Outcome"], none, rows)) (links) }
    }
}
