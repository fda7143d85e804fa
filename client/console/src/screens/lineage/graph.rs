//! The lineage graph in three columns: actors, sessions and targets. The layout is deterministic.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use proofline_proto::v1::Dimension;
use proofline_verifier::{
    EntryKey, dimension_name, escape,
    graph_layout::{BoxSize, GraphBox, GraphLayout},
};

use crate::{context::RequestContext, html, trace::LineageTrace};

const FOLDED_ABOVE: usize = 200;
/// Keys of each kind that a folded graph still names.
const KEPT: usize = 5;
const LABEL_CHARACTERS: usize = 38;
const BOX: BoxSize = BoxSize { width: 300, height: 38, column_step: 410, row_step: 46 };

fn column(dimension: Dimension) -> usize {
    match dimension {
        Dimension::Session | Dimension::ParentSession => 1,
        Dimension::Resource | Dimension::Tool | Dimension::Server | Dimension::System => 2,
        _ => 0,
    }
}

/// Keys keep the order in which the query reached them, so the start keys come first.
fn lay_out(lineage: &LineageTrace) -> GraphLayout<&EntryKey> {
    let (mut kinds, mut seen) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
    for key in lineage.nodes.iter().map(|it| &it.key).filter(|key| seen.insert(*key)) {
        kinds.entry(key.dimension).or_default().push(key);
    }
    let mut columns = BTreeMap::<_, Vec<_>>::new();
    for (kind, mut keys) in kinds {
        let rest = (seen.len() > FOLDED_ABOVE && keys.len() > KEPT).then(|| keys.split_off(KEPT));
        columns.entry(column(kind)).or_default().extend(keys.into_iter().map(|key| vec![key]).chain(rest));
    }
    GraphLayout::new(columns.into_values(), lineage.edges.iter().map(|edge| (&edge.from, &edge.to)), BOX)
}

pub(super) fn draw(at: &RequestContext, lineage: &LineageTrace) -> Markup {
    let GraphLayout { boxes, paths, width, height } = lay_out(lineage);
    html! {
        div.graph {
            svg width=(width) height=(height) role="group" aria-label="Lineage graph" {
                @for curve in paths { path d=(curve) {} }
                @for it in &boxes { @if let Some(first) = it.keys.first() { (shape(at, it, first, lineage.starts.contains(first))) } }
            }
        }
    }
}

fn shape(at: &RequestContext, shape: &GraphBox<&EntryKey>, first: &EntryKey, is_start: bool) -> Markup {
    let kind = dimension_name(first.dimension);
    let (address, name) = match shape.keys.len() {
        1 => (at.address_of(first.dimension, &first.value), escape(&first.value)),
        count => (at.part("keys", 0) + "#steps", format!("{} more {kind}s, folded", html::number(count))),
    };
    // Ids differ at their ends.
    let cut = name.chars().count().saturating_sub(LABEL_CHARACTERS);
    html! {
        a.start[is_start].folded[shape.keys.len() > 1] href=(address) {
            title { (kind) " " (name) }
            rect x=(shape.x) y=(shape.y) width=(BOX.width) height=(BOX.height) rx="6" {}
            text.kind x=(shape.x + 10) y=(shape.y + 14) { (kind) }
            text x=(shape.x + 10) y=(shape.y + 30) { @if cut > 0 { "…" } (name.chars().skip(cut).collect::<String>()) }
        }
    }
}
