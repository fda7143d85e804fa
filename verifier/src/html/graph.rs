//! The lineage graph as SVG: principals and agents, sessions, tools, and resources.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{EntryKey, EntryKeys, dimension_name};
use proofline_proto::v1::Dimension;

use crate::graph_layout::{BoxSize, GraphBox, GraphLayout};
use crate::markup::{safe, short};

/// Maximum number of nodes drawn in one layer; the rest are counted.
const LAYER_NODES_MAX: usize = 15;
const LAYERS: usize = 4;
const BOX: BoxSize = BoxSize {
    width: 210,
    height: 26,
    column_step: 290,
    row_step: 36,
};
const LABEL_CHARACTERS: usize = 30;

/// The keys and edges collected from entries.
#[derive(Clone, Debug, Default)]
pub(super) struct LineageGraph {
    /// Entries that carry each key.
    nodes: BTreeMap<EntryKey, u64>,
    edges: BTreeSet<(EntryKey, EntryKey)>,
}

impl LineageGraph {
    /// Adds an entry's keys and edges.
    pub(super) fn add(&mut self, keys: &EntryKeys) {
        let Some(own) = &keys.own_session else { return };
        for key in keys
            .carried
            .iter()
            .filter(|key| layer(key.dimension).is_some())
        {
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
        let edges = self.edges.iter().map(|(from, to)| (from, to));
        let GraphLayout {
            boxes,
            paths,
            width,
            height,
        } = GraphLayout::new((0..LAYERS).map(|number| self.column(number)), edges, BOX);
        if boxes.is_empty() {
            return String::new();
        }
        let paths: String = paths
            .iter()
            .map(|path| format!("<path d=\"{path}\"/>"))
            .collect();
        let boxes: String = boxes.iter().map(|graph_box| self.node(graph_box)).collect();
        format!(
            "<svg viewBox=\"0 0 {width} {height}\" width=\"{width}\" height=\"{height}\" \
             role=\"img\" aria-label=\"Lineage\">{paths}{boxes}</svg>"
        )
    }

    /// Returns the boxes of a layer, the most frequent key first. The keys beyond the limit share
    /// the last box.
    fn column(&self, number: usize) -> Vec<Vec<&EntryKey>> {
        let mut counted: Vec<_> = self
            .nodes
            .iter()
            .filter(|(key, _)| layer(key.dimension) == Some(number))
            .collect();
        counted.sort_by(|(one, first), (other, second)| second.cmp(first).then(one.cmp(other)));
        let mut keys: Vec<_> = counted.into_iter().map(|(key, _)| key).collect();
        let rest = (keys.len() > LAYER_NODES_MAX).then(|| keys.split_off(LAYER_NODES_MAX));
        keys.into_iter().map(|key| vec![key]).chain(rest).collect()
    }

    fn node(&self, GraphBox { keys, column, x, y }: &GraphBox<&EntryKey>) -> String {
        let (title, label) = match keys.as_slice() {
            [key] => {
                let count = self.nodes.get(*key).copied().unwrap_or(0);
                (
                    safe(&format!(
                        "{} {}, in {count} entries",
                        dimension_name(key.dimension),
                        key.value
                    )),
                    short(label(key), LABEL_CHARACTERS),
                )
            }
            rest => (
                format!("and {} more", rest.len()),
                format!("and {} more", rest.len()),
            ),
        };
        let (BoxSize { width, height, .. }, text_x, text_y) = (BOX, x + 8, y + 17);
        format!(
            "<g class=\"l{column}\"><title>{title}</title><rect x=\"{x}\" y=\"{y}\" \
             width=\"{width}\" height=\"{height}\" rx=\"4\"/><text x=\"{text_x}\" \
             y=\"{text_y}\">{label}</text></g>"
        )
    }
}

/// Returns a node's label. The issuer is dropped, because all of its principals would begin with
/// the same text.
fn label(key: &EntryKey) -> &str {
    match (key.dimension, key.value.split_once(' ')) {
        (Dimension::Principal, Some((_, subject))) => subject,
        _ => &key.value,
    }
}

fn layer(dimension: Dimension) -> Option<usize> {
    match dimension {
        Dimension::Principal | Dimension::Agent => Some(0),
        Dimension::Session => Some(1),
        Dimension::Tool | Dimension::Credential => Some(2),
        Dimension::Resource | Dimension::System => Some(3),
        Dimension::Unspecified
        | Dimension::ParentSession
        | Dimension::Server
        | Dimension::Collector
        | Dimension::Rule => None,
        Dimension::Kind | Dimension::Activity | Dimension::Link => None,
    }
}
