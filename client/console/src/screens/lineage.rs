//! Lineage: the result of a lineage query, as a graph and as tables.

use crate::content::{ContentRequest, ContentState};
use anyhow::{Result, ensure};
use maud::{Html, html};
use proofline_proto::v1::event::Body;
use proofline_verifier::DEPTH_MAX;
use proofline_verifier::{EntryKey, LogEntry, dimension_name, model::call};
use proofline_views::calls::{self, CallRow, RuleCatalog};

use super::graph;
use crate::{
    call_table,
    context::{PURPOSE, RequestContext},
    export,
    html::{self, panel, table},
    icon::Icon,
    layout::PageContent,
    params::QueryParams,
    trace::{self, DIMENSIONS, KEYS, LineageTrace},
    view::{Screen, View},
};

const DIRECTIONS: [(&str, &str); 4] = [
    ("both", "both directions"),
    ("up", "up: on whose authority"),
    ("down", "down: what it led to"),
    ("none", "only its own entries"),
];

#[derive(Default)]
pub(super) struct LineageScreen {
    lineage: LineageTrace,
    /// The query with its names resolved.
    params: Option<QueryParams>,
    notes: Vec<String>,
    rules: RuleCatalog,
    content: ContentState,
}

/// The form sends a new key as the fields `of` and `id`.
fn lineage_query(at: &RequestContext) -> Option<QueryParams> {
    let params = at
        .query
        .without(&[
            "of", "id", "person", "view", "page", "keys", "others", "flash", "tenant",
        ])
        .and(at.query.text("of"), at.query.text("id"))
        .and("principal", at.query.text("person"));
    KEYS.iter()
        .any(|name| params.get(name).is_some())
        .then_some(params)
}

fn label(key: &str) -> &str {
    if key == "principal" { "person" } else { key }
}

impl Screen for LineageScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let Some(params) = lineage_query(view) else {
            return Ok(());
        };

        let mut resolved = params.without(&KEYS);
        for (field, kind) in KEYS.into_iter().zip(DIMENSIONS) {
            for typed in params.all(field) {
                let name = view.resolve(kind, &typed).await?;
                ensure!(!name.is_prefix, "only Calls takes the prefix of a resource");
                resolved = name
                    .values
                    .iter()
                    .fold(resolved, |all, it| all.and(field, it));
                view.update(|screen| screen.notes.extend(name.note));
            }
        }
        view.update(|screen| screen.params = Some(resolved.clone()));
        view.trace(|screen| &mut screen.lineage, &resolved).await?;

        let calls = view.read(Self::calls);
        view.fill(
            |screen| &mut screen.rules,
            RuleCatalog::load(&calls, view.connection()),
        )
        .await;
        Ok(())
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|screen| screen.lineage.add(view, entries));
        Ok(())
    }

    fn content_request(&self, _: &RequestContext) -> Option<ContentRequest> {
        let prompts = Vec::from_iter(self.prompts().cloned());
        Some(ContentRequest {
            wanted: prompts.clone(),
            session: prompts,
        })
    }

    fn set_content(&mut self, content: ContentState) {
        self.content = content;
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let params = self.params.clone();
        let lineage = &self.lineage;
        let starts: Vec<_> = params
            .iter()
            .flat_map(|params| &params.0)
            .filter(|(name, _)| KEYS.contains(&name.as_str()))
            .cloned()
            .collect();
        let title = match starts.as_slice() {
            [] => "Lineage".to_owned(),
            [(kind, id)] => format!("Lineage of {} {id}", label(kind)),
            many => format!("Lineage of {} keys", many.len()),
        };

        // The form always sends its default direction, which would export a session's siblings.
        let is_narrowed = starts.iter().all(|(kind, _)| kind == "session")
            && ["", "both"].contains(&at.query.text("direction"));
        let omitted: &[&str] = if is_narrowed { &["direction"] } else { &[] };

        let body = html! {
            form.fields.filter action="/lineage" data-key=(params.is_some()) {
                (html::hidden(&QueryParams(starts).and("tenant", &at.tenant)))
                @if params.is_none() {
                    (at.select("Start from", "of", &KEYS.map(|name| (name, label(name)))))
                    label.long {
                        "Id"
                        input name="id" required;
                    }
                }
                (at.select("Direction", "direction", &DIRECTIONS))
                (at.field("Depth", "depth", "number", &DEPTH_MAX.to_string()))
                (at.time_field("From (UTC)", "from"))
                (at.time_field("To (UTC)", "to"))
                (at.field("Reason (recorded)", "purpose", "text", PURPOSE))
                button.primary { "Trace" }
            }
            @if let Some(params) = &params {
                (html::notes(&self.notes))
                @if let Ok(Some(depth @ 1..)) = params.number("depth") {
                    @if lineage.nodes.iter().any(|node| u64::from(node.distance) >= depth) && depth < DEPTH_MAX.into() {
                        (html::note(html::Tone::Plain, html! {
                            "The query stops at depth " (depth) ", and more may lie beyond. "
                            a href=(at.address("/lineage", &params.without(&["depth"]))) { "Follow every link" }
                        }))
                    }
                }
                (lineage.problems())
                div.actions {
                    (export::button(at, &params.without(omitted), "Export evidence"))
                    span {
                        strong { (lineage.total(lineage.entries.len(), "entry")) }
                        " · " (lineage.total(lineage.nodes.len(), "key"))
                    }
                    @if params.get("from").or(params.get("to")).is_some() {
                        span.muted { "The export goes by the time of commit, so it differs for late reports." }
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
                    "Calls",
                    lineage.basis(),
                    html! {
                        (self.call_table(at))
                        (self.other_entries(at))
                        @if !lineage.edges.is_empty() {
                            (self.steps(at))
                        }
                    },
                ))
                (export::how_to_verify(at, "FILE"))
            } @else if lineage_query(at).is_some() {
                (html::empty("Loading…"))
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
    fn steps(&self, at: &RequestContext) -> Html {
        let (shown, links) = at.pages("keys", self.lineage.edges.len());
        let key = |key: &EntryKey| {
            html! {
                td {
                    span.muted { (label(dimension_name(key.dimension))) }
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

    fn prompts(&self) -> impl Iterator<Item = &LogEntry> {
        let entries = self.lineage.entries.values();
        entries.filter(|it| matches!(call::event_body(it), Some(Body::IntentDeclared(_))))
    }

    fn calls(&self) -> Vec<CallRow> {
        let mut rows = calls::rows(self.lineage.quantities.calls(), |index| {
            CallRow::head(self.lineage.entries.get(&index)?)
        });
        self.rules.narrow_all(&mut rows);
        rows
    }

    fn call_table(&self, at: &RequestContext) -> Html {
        let rows = self.calls();
        if rows.is_empty() {
            let none = if self.lineage.entries.is_empty() {
                "No entries with exactly this id in this period. Check the spelling and the tenant."
            } else {
                "No calls in this period."
            };
            return html::empty(self.lineage.none(none));
        }

        let (shown, links) = at.pages("page", rows.len());
        let is_unverified = |index| !self.lineage.basis_of(index).is_verified();
        html! {
            (links)
            (call_table::table(at, rows.get(shown).unwrap_or_default(), is_unverified))
            (links)
        }
    }

    /// Lists what is not the first report of a call: outcomes, prompts, accesses and commands.
    fn other_entries(&self, at: &RequestContext) -> Html {
        let all = &self.lineage.entries;
        let others: Vec<_> = all
            .values()
            .filter(|it| call::class(it).is_none() && !self.lineage.calls().is_repeat(it.index.0))
            .collect();
        let (shown, links) = at.pages("others", others.len());
        let rows = html! {
            @for entry in others.get(shown).unwrap_or_default() {
                (self.lineage.row(at, &self.lineage.action(entry), true))
                (self.content.row(at, [entry.index.0]))
            }
        };

        html! {
            @if !others.is_empty() {
                details open[others.len() == all.len() || at.query.get("others").is_some()] {
                    summary { "Prompts, outcomes and other entries: " (html::number(others.len())) }
                    (self.content.button(at, "Show prompts", self.prompts()))
                    (links)
                    (trace::entry_table("", rows))
                }
            }
        }
    }
}
