//! Lineage: the result of a lineage query, as a graph and as tables.

use anyhow::Result;
use maud::{Markup, html};
use proofline_verifier::{EntryKey, LogEntry, dimension_name};

use super::graph;
use crate::{
    context::{PURPOSE, RequestContext},
    export,
    html::{self, panel, table},
    icon::Icon,
    layout::PageContent,
    params::QueryParams,
    trace::{self, KEYS, LineageTrace},
    view::{Screen, View},
};

const DIRECTIONS: [(&str, &str); 4] = [
    ("both", "both directions"),
    ("up", "up: on whose authority"),
    ("down", "down: what it touched"),
    ("none", "only its own entries"),
];

#[derive(Default)]
pub(super) struct LineageScreen {
    lineage: LineageTrace,
}

/// The form sends a new key as the fields `of` and `id`.
fn lineage_query(at: &RequestContext) -> Option<QueryParams> {
    let params = at
        .query
        .without(&["of", "id", "view", "page", "keys", "flash", "tenant"])
        .and(at.query.text("of"), at.query.text("id"));
    KEYS.iter()
        .any(|name| params.get(name).is_some())
        .then_some(params)
}

impl Screen for LineageScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let Some(params) = lineage_query(view) else {
            return Ok(());
        };
        view.trace(|screen| &mut screen.lineage, &params).await
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|screen| screen.lineage.add(view, entries));
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let params = lineage_query(at);
        let lineage = &self.lineage;
        let starts: Vec<_> = params
            .iter()
            .flat_map(|params| &params.0)
            .filter(|(name, _)| KEYS.contains(&name.as_str()))
            .cloned()
            .collect();
        let title = match starts.as_slice() {
            [] => "Lineage".to_owned(),
            [(kind, id)] => format!("Lineage of {kind} {id}"),
            many => format!("Lineage of {} keys", many.len()),
        };

        // The form always sends its default direction, which would export a session's siblings.
        let is_narrowed = starts.iter().all(|(kind, _)| kind == "session")
            && ["", "both"].contains(&at.query.text("direction"));
        let omitted: &[&str] = if is_narrowed { &["direction"] } else { &[] };

        let body = html! {
            form.fields.filter action="/lineage" {
                (html::hidden(&QueryParams(starts).and("tenant", &at.tenant)))
                @if params.is_none() {
                    (at.select("Start from", "of", &KEYS.map(|name| (name, name))))
                    label.long {
                        "Id"
                        input name="id" required;
                    }
                }
                (at.select("Direction", "direction", &DIRECTIONS))
                (at.field("Depth", "depth", "number", "8"))
                (at.field("Recorded from (UTC)", "from", "datetime-local", ""))
                (at.field("As of (UTC)", "to", "datetime-local", ""))
                (at.field("Purpose (recorded)", "purpose", "text", PURPOSE))
                button.primary { "Trace" }
            }
            @if let Some(params) = &params {
                (lineage.problems())
                div.actions {
                    (export::button(at, &params.without(omitted), "Export evidence"))
                    span {
                        strong { (lineage.total(lineage.entries.len(), "entry")) }
                        " · " (lineage.total(lineage.nodes.len(), "key"))
                    }
                    @if is_narrowed {
                        span.muted { "The export has only this session and those below it." }
                    } @else if params.text("direction") != "none" {
                        span.muted {
                            "The export has every entry below, including those about other people."
                        }
                    }
                }
                (graph::panel(at, lineage, &(at.part("keys", 0) + "#steps")))
                (panel(
                    "Entries",
                    lineage.basis(),
                    html! {
                        (self.entries(at))
                        @if !lineage.edges.is_empty() {
                            (self.steps(at))
                        }
                    },
                ))
            } @else {
                (html::blank(
                    Icon::Lineage,
                    "Choose where to start",
                    "See on whose authority something happened, and what it touched. The result comes with a proof of completeness.",
                ))
            }
        };

        let lines = params.map_or_else(
            || vec![at.line("lineage --session ID")],
            |params| {
                vec![
                    trace::line(at.line("lineage"), &params),
                    export::line(at, &params),
                ]
            },
        );
        PageContent { title, body, lines }
    }
}

impl LineageScreen {
    fn steps(&self, at: &RequestContext) -> Markup {
        let (shown, links) = at.pages("keys", self.lineage.edges.len());
        let key = |key: &EntryKey| {
            html! {
                td {
                    span.muted { (dimension_name(key.dimension)) }
                    " " (at.name(key.dimension, &key.value))
                }
            }
        };
        let rows = html! {
            @for edge in self.lineage.edges.get(shown).unwrap_or_default() {
                tr {
                    (key(&edge.from))
                    (key(&edge.to))
                    td { (at.entry(edge.by.0)) }
                }
            }
        };

        html! {
            details id="steps" open[at.query.get("keys").is_some()] {
                summary {
                    "How the keys are linked: "
                    (self.lineage.total(self.lineage.edges.len(), "step"))
                }
                (links)
                (table(&["From", "To", "Linking entry"], "", rows))
            }
        }
    }

    fn entries(&self, at: &RequestContext) -> Markup {
        let (shown, links) = at.pages("page", self.lineage.entries.len());
        let rows = html! {
            @for entry in self.lineage.entries.values().skip(shown.start).take(shown.len()) {
                (self.lineage.row(at, &self.lineage.action(entry), true))
            }
        };

        let none = self.lineage.none(
            "No entries with exactly this id in this period. Check the spelling and the tenant.",
        );
        html! {
            (links)
            (table(&["Entry", "Time", "Session", "Event", "Verdict", "Outcome"], none, rows))
            (links)
        }
    }
}
