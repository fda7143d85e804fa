//! The lineage graph as SVG: principals and agents, sessions, tools, and resources.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::Dimension;

use super::text::{safe, short};
use crate::completeness::{EntryKey, EntryKeys, dimension_name};

/// Maximum number of nodes drawn in one layer; the rest are counted.
const LAYER_NODES_MAX: usize = 15;
const LAYERS: usize = 4;
const WIDTH: usize = 210;
const HEIGHT: usize = 26;
const COLUMN: usize = 290;
const ROW: usize = 36;
const LABEL_CHARACTERS: usize = 30;

/// The keys and edges collected from entries.
#[derive(Clone, Debug, Default)]
pub(super) struct LineageGraph {
    /// Entries that carry each key.
    nodes: BTreeMap<EntryKey, u64>,
    edges: BTreeSet<(EntryKey, EntryKey)>,
}

/// A node's grid cell. Nodes beyond the limit of their layer share one cell.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct GridCell {
    layer: usize,
    row: usize,
}

impl LineageGraph {
    /// Adds an entry's keys and edges.
    pub(super) fn add(&mut self, keys: &EntryKeys) {
        let Some(own) = &keys.own_session else { return };
        for key in keys.carried.iter().filter(|key| layer(key.dimension).is_some()) {
            *self.nodes.entry(key.clone()).or_default() += 1;
        }
        let above = keys.up.iter().map(|key| (key.clone(), own.clone()));
        let below = keys.down.iter().map(|key| (own.clone(), key.clone()));
        for (from, to) in above.chain(below).filter(|(from, to)| from != to) {
            if layer(from.dimension).is_some() && layer(to.dimension).is_some() {
                self.nodes.entry(from.clone()).or_default();
                self.nodes.entry(to.clone()).or_default();
                self.edges.insert((from, to));
            }
        }
    }

    /// Renders the graph; empty if there are no nodes.
    pub(super) fn draw(&self) -> String {
        let (places, left_out) = self.layout();
        let rows = places.values().map(|place| place.row + 1).max().unwrap_or(0);
        if rows == 0 {
            return String::new();
        }
        let (width, height) = (COLUMN * (LAYERS - 1) + WIDTH + 20, rows * ROW + 20);
        let lines: BTreeSet<(GridCell, GridCell)> = self
            .edges
            .iter()
            .filter_map(|(from, to)| Some((*places.get(from)?, *places.get(to)?)))
            .filter(|(from, to)| from != to)
            .collect();
        let lines: String = lines.into_iter().map(|(from, to)| line(from, to)).collect();
        let boxes: String =
            places.iter().filter(|(_, place)| place.row < LAYER_NODES_MAX).map(|(key, place)| self.node(key, *place)).collect();
        let counted: String = left_out.iter().map(|(layer, count)| counted(*layer, *count)).collect();
        format!(
            "<svg viewBox=\"0 0 {width} {height}\" width=\"{width}\" height=\"{height}\" role=\"img\" aria-label=\"Lineage\">{lines}{boxes}{counted}</svg>"
        )
    }

    /// Assigns each node a cell, most frequent first, and counts the nodes of each layer that share the overflow cell.
    fn layout(&self) -> (BTreeMap<EntryKey, GridCell>, BTreeMap<usize, usize>) {
        let (mut places, mut left_out) = (BTreeMap::new(), BTreeMap::new());
        for of in 0..LAYERS {
            let mut keys: Vec<_> = self.nodes.iter().filter(|(key, _)| layer(key.dimension) == Some(of)).collect();
            keys.sort_by(|(one, first), (other, second)| second.cmp(first).then(one.cmp(other)));
            if keys.len() > LAYER_NODES_MAX {
                left_out.insert(of, keys.len() - LAYER_NODES_MAX);
            }
            for (row, (key, _)) in keys.into_iter().enumerate() {
                places.insert(key.clone(), GridCell { layer: of, row: row.min(LAYER_NODES_MAX) });
            }
        }
        (places, left_out)
    }

    fn node(&self, key: &EntryKey, cell: GridCell) -> String {
        let count = self.nodes.get(key).copied().unwrap_or(0);
        let title = format!("{} {}, in {count} entries", dimension_name(key.dimension), key.value);
        boxed(cell, &safe(&title), &short(label(key), LABEL_CHARACTERS))
    }
}

/// Returns a node's label. The issuer is dropped, because all of its principals would begin with the same text.
fn label(key: &EntryKey) -> &str {
    match (key.dimension, key.value.split_once(' ')) {
        (Dimension::Principal, Some((_, subject))) => subject,
        _ => &key.value,
    }
}

fn counted(layer: usize, count: usize) -> String {
    let label = format!("and {count} more");
    boxed(GridCell { layer, row: LAYER_NODES_MAX }, &label, &label)
}

/// Renders a box with a title; both texts must be escaped already.
fn boxed(cell: GridCell, title: &str, label: &str) -> String {
    let (x, y) = (10 + cell.layer * COLUMN, 10 + cell.row * ROW);
    format!(
        "<g class=\"l{}\"><title>{title}</title><rect x=\"{x}\" y=\"{y}\" width=\"{WIDTH}\" height=\"{HEIGHT}\" rx=\"4\"/><text x=\"{}\" y=\"{}\">{label}</text></g>",
        cell.layer,
        x + 8,
        y + 17
    )
}

fn line(from: GridCell, to: GridCell) -> String {
    let middle = |place: GridCell| 10 + place.row * ROW + HEIGHT / 2;
    let left = |place: GridCell| 10 + place.layer * COLUMN;
    let right = |place: GridCell| left(place) + WIDTH;
    let (y1, y2) = (middle(from), middle(to));
    // Sessions lead to sessions too: those lines leave and arrive on the right.
    let (x1, x2, bend1, bend2) = if from.layer == to.layer {
        (right(from), right(to), right(from) + 40, right(to) + 40)
    } else if from.layer < to.layer {
        (right(from), left(to), right(from) + 40, left(to).saturating_sub(40))
    } else {
        (left(from), right(to), left(from).saturating_sub(40), right(to) + 40)
    };
    format!("<path d=\"M{x1} {y1}C{bend1} {y1} {bend2} {y2} {x2} {y2}\"/>")
}

fn layer(dimension: Dimension) -> Option<usize> {
    match dimension {
        Dimension::Principal | Dimension::Agent => Some(0),
        Dimension::Session => Some(1),
        Dimension::Tool | Dimension::Credential => Some(2),
        Dimension::Resource | Dimension::System => Some(3),
        Dimension::Unspecified | Dimension::ParentSession | Dimension::Server | Dimension::Collector | Dimension::Rule => None,
    }
}
