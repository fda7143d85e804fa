//! The lineage graph in three columns: actors, sessions and targets. The layout is deterministic.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use proofline_proto::v1::Dimension;
use proofline_verifier::{EntryKey, dimension_name, escape};

use crate::command::console::{html, trail::LiveLineage, visit::RequestContext};

const FOLDED_ABOVE: usize = 200;
/// Keys of each kind that a folded graph still names.
const KEPT: usize = 5;
const LABEL_CHARACTERS: usize = 38;
const WIDTH: usize = 300;
const HEIGHT: usize = 38;
const COLUMN: usize = WIDTH + 110;
const ROW: usize = HEIGHT + 8;

/// One key, or the folded rest of a kind.
struct Shape<'a> {
    keys: Vec<&'a EntryKey>,
    x: usize,
    y: usize,
}

fn column(dimension: Dimension) -> usize {
    match dimension {
        Dimension::Session | Dimension::ParentSession => 1,
        Dimension::Resource | Dimension::Tool | Dimension::Server | Dimension::System => 2,
        _ => 0,
    }
}

/// Keys keep the order in which the query reached them, so the start keys come first.
fn lay_out(trail: &LiveLineage) -> Vec<Shape<'_>> {
    let (mut kinds, mut seen) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
    for key in trail.nodes.iter().map(|it| &it.key).filter(|key| seen.insert(*key)) {
        kinds.entry(key.dimension).or_default().push(key);
    }
    let mut columns = BTreeMap::<_, Vec<_>>::new();
    for (kind, mut keys) in kinds {
        let rest = (seen.len() > FOLDED_ABOVE && keys.len() > KEPT).then(|| keys.split_off(KEPT));
        columns.entry(column(kind)).or_default().extend(keys.into_iter().map(|key| vec![key]).chain(rest));
    }
    let placed = columns.into_values().enumerate().map(|(across, groups)| {
        groups.into_iter().enumerate().map(move |(down, keys)| Shape { keys, x: 2 + across * COLUMN, y: 2 + down * ROW })
    });
    placed.flatten().collect()
}

pub(super) fn draw(at: &RequestContext, trail: &LiveLineage) -> Markup {
    let shapes = lay_out(trail);
    let places: BTreeMap<_, _> =
        shapes.iter().flat_map(|shape| shape.keys.iter().map(|key| (*key, (shape.x, shape.y + HEIGHT / 2)))).collect();
    let ends = trail.edges.iter().filter_map(|it| Some((*places.get(&it.from)?, *places.get(&it.to)?)));
    let lines: BTreeSet<_> = ends.filter(|(from, to)| from != to).map(|(from, to)| (from.min(to), from.max(to))).collect();
    let (width, height) = shapes.iter().fold((0, 0), |(width, height), it| (width.max(it.x + WIDTH + 30), height.max(it.y + ROW)));
    html! {
        div.graph {
            svg width=(width) height=(height) role="group" aria-label="Graph of the lineage" {
                @for ((left, top), (right, bottom)) in lines {
                    @let from = left + WIDTH;
                    @let (bend, to) = if left == right { (from + 30, from) } else { (from.midpoint(right), right) };
                    path d=(format!("M{from} {top}C{bend} {top} {bend} {bottom} {to} {bottom}")) {}
                }
                @for it in &shapes { @if let Some(first) = it.keys.first() { (shape(at, it, first, trail.starts.contains(first))) } }
            }
        }
    }
}

fn shape(at: &RequestContext, shape: &Shape<'_>, first: &EntryKey, is_start: bool) -> Markup {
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
            rect x=(shape.x) y=(shape.y) width=(WIDTH) height=(HEIGHT) rx="6" {}
            text.kind x=(shape.x + 10) y=(shape.y + 14) { (kind) }
            text x=(shape.x + 10) y=(shape.y + 30) { @if cut > 0 { "…" } (name.chars().skip(cut).collect::<String>()) }
        }
    }
}
