//! The graph of a lineage result, from people through agents and tools to data, as SVG.

mod layout;
mod model;

use maud::{Html, html};
use proofline_proto::v1::{Classification, Dimension};
use proofline_verifier::escape;
use proofline_views::action::Reach;

use self::{
    layout::{BOX_HEIGHT, Drawing, Shape},
    model::{Column, Graph, Usage},
};
use crate::{
    context::RequestContext,
    html::{self, number, words},
    trace::LineageTrace,
};

/// The width of a character of a box's first line, and of its second, in tenths of a pixel.
const CHARACTER_WIDTHS: [usize; 2] = [73, 63];
const PADDING: usize = 11;

/// Returns nothing for a result without events. A folded box leads to `all`.
pub(super) fn panel(at: &RequestContext, lineage: &LineageTrace, all: &str) -> Html {
    let graph = Graph::new(lineage);
    if graph.nodes.is_empty() {
        return html! {};
    }

    let drawing = Drawing::new(&graph);
    let body = html! {
        ul.legend {
            li.reached { "Reached" }
            li.blocked { "Blocked, and not reported as run" }
            @if graph.edges.values().any(|reach| *reach == Some(Reach::RanDespiteBlock)) {
                li.violation { "Ran despite the block" }
            }
        }
        div.graph {
            svg
                width=(drawing.width)
                height=(drawing.height)
                viewBox={ "0 0 " (drawing.width) " " (drawing.height) }
                role="group"
                aria-label="Lineage graph"
            {
                @for (column, x) in &drawing.columns {
                    text.heading x=(x + 1) y="12" { (heading(*column)) }
                }
                @for (path, reach) in &drawing.paths {
                    path class=(class(*reach)) d=(path) {}
                }
                @for node in &drawing.shapes {
                    (shape(at, node, all))
                }
            }
        }
    };

    html! { div id="graph" data-key="graph" { (html::panel("Graph", lineage.basis(), body)) } }
}

fn heading(column: Column) -> &'static str {
    match column {
        Column::Person => "Person",
        Column::Agent => "Agent",
        Column::SubAgent => "Sub-agent",
        Column::DeeperAgent => "Their sub-agents",
        Column::Tool => "Tool",
        Column::Data => "Data",
    }
}

fn class(reach: Option<Reach>) -> &'static str {
    match reach {
        None => "delegation",
        Some(Reach::Blocked) => "blocked",
        Some(Reach::Reached) => "reached",
        Some(Reach::RanDespiteBlock) => "violation",
    }
}

fn shape(at: &RequestContext, shape: &Shape<'_>, all: &str) -> Html {
    let Shape {
        column,
        usage,
        x,
        y,
        width,
        ..
    } = shape;

    let only_session = usage.sessions.first().filter(|_| usage.sessions.len() == 1);
    let (address, name) = match (shape.ids.as_slice(), column) {
        ([""], Column::Agent | Column::SubAgent | Column::DeeperAgent)
            if only_session.is_none() =>
        {
            (all.to_owned(), "unnamed".to_owned())
        }
        ([id], Column::Person) => {
            let (issuer, subject) = usage
                .person
                .map_or(("", *id), |person| (&person.issuer, &person.subject));
            (
                at.link("/calls", "person", id),
                at.display_name(issuer, subject)
                    .unwrap_or_else(|| subject.to_owned()),
            )
        }
        ([id], Column::Tool) => (at.address_of(Dimension::Tool, id), (*id).to_owned()),
        ([id], Column::Data) => (at.address_of(Dimension::Resource, id), (*id).to_owned()),
        ([id], _) => {
            let address = only_session.map_or_else(
                || at.link("/agent", "id", id),
                |session| at.link("/session", "id", session),
            );
            (
                address,
                if id.is_empty() { "unnamed" } else { id }.to_owned(),
            )
        }
        (many, _) => (all.to_owned(), format!("{} more", number(many.len()))),
    };

    let name = escape(&name);
    let detail = escape(&detail(*column, usage));
    let [name_max, detail_max] =
        CHARACTER_WIDTHS.map(|tenths| width.saturating_sub(2 * PADDING) * 10 / tenths);
    // The name of a tool says more than that of its server.
    let label = name
        .split_once('/')
        .filter(|_| *column == Column::Tool && name.chars().count() > name_max)
        .map_or(name.as_str(), |(_, tool)| tool);

    let kind = match column {
        Column::Person => "person",
        Column::Agent | Column::SubAgent | Column::DeeperAgent => "agent",
        Column::Tool | Column::Data => class(usage.reach()),
    };

    html! {
        a
            class={
                "node " (kind)
                @if usage.is_start { " start" }
                @if shape.ids.len() > 1 { " folded" }
            }
            href=(address)
        {
            title { (heading(*column)) " " (name) ": " (detail) }
            rect x=(x) y=(y) width=(width) height=(BOX_HEIGHT) rx="8" {}
            text x=(x + PADDING) y=(y + 19) { (shortened(label, name_max, name_max / 4)) }
            text.detail x=(x + PADDING) y=(y + 35) { (whole_parts(&detail, detail_max)) }
        }
    }
}

fn detail(column: Column, usage: &Usage<'_>) -> String {
    if !matches!(column, Column::Tool | Column::Data) {
        return match usage.sessions.first() {
            Some(only) if usage.sessions.len() == 1 && column != Column::Person => {
                (*only).to_owned()
            }
            _ => html::count(usage.sessions.len(), "session"),
        };
    }

    let counts = [
        (usage.ran_despite_block, "ran anyway"),
        (usage.blocked, "blocked"),
        (usage.reached, "reached"),
    ];
    let counts = counts
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{} {what}", number(count)));
    let sensitive =
        (usage.classification >= Classification::Confidential).then(|| words(usage.classification));
    counts.chain(sensitive).collect::<Vec<_>>().join(" · ")
}

/// Leaves out the last parts of a list until it fits, so that no count is cut. The tooltip has all.
fn whole_parts(list: &str, characters_max: usize) -> String {
    let mut shown = list.to_owned();
    while shown.chars().count() > characters_max
        && let Some((first, _)) = shown.rsplit_once(" · ")
    {
        shown = format!("{first} …");
    }
    shortened(&shown, characters_max, characters_max / 4)
}

/// Keeps the first `head` characters of a long text, and its end, where ids differ.
fn shortened(text: &str, characters_max: usize, head: usize) -> String {
    let length = text.chars().count();
    if length <= characters_max {
        return text.to_owned();
    }

    let kept = characters_max.saturating_sub(1);
    text.chars()
        .take(head.min(kept))
        .chain(['…'])
        .chain(text.chars().skip(length - kept.saturating_sub(head)))
        .collect()
}
