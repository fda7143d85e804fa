//! The column layout of a lineage graph, for the HTML report. It is deterministic.

use std::collections::{BTreeMap, BTreeSet};

/// The margin around the boxes.
const MARGIN: usize = 10;
/// How far an edge leaves its box horizontally before it bends.
const BEND: usize = 40;

/// The size of a box, and the distances from one box to the next, in pixels.
#[derive(Clone, Copy, Debug)]
pub struct BoxSize {
    /// The width of a box.
    pub width: usize,
    /// Its height.
    pub height: usize,
    /// The distance between the left edges of neighbouring columns.
    pub column_step: usize,
    /// The distance between the top edges of neighbouring rows.
    pub row_step: usize,
}

/// One box: a single key, or a group that was folded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GraphBox<K> {
    /// The keys that it stands for.
    pub keys: Vec<K>,
    /// Its column, from 0.
    pub column: usize,
    /// Its left edge.
    pub x: usize,
    /// Its top edge.
    pub y: usize,
}

/// The positions of all boxes, and the curves between them.
#[derive(Clone, Debug)]
pub struct GraphLayout<K> {
    /// Column by column, from the top.
    pub boxes: Vec<GraphBox<K>>,
    /// SVG path data: one curve for each pair of linked boxes.
    pub paths: Vec<String>,
    /// The width of the drawing.
    pub width: usize,
    /// Its height.
    pub height: usize,
}

impl<K: Clone + Ord> GraphLayout<K> {
    /// Lays out columns of boxes, each box given as its keys. Edges within one box, or to a key
    /// without a box, are left out.
    pub fn new(
        columns: impl IntoIterator<Item = Vec<Vec<K>>>,
        edges: impl IntoIterator<Item = (K, K)>,
        size: BoxSize,
    ) -> Self {
        let mut boxes = Vec::new();
        for (column, groups) in columns.into_iter().enumerate() {
            let x = MARGIN + column * size.column_step;
            boxes.extend(groups.into_iter().enumerate().map(|(row, keys)| GraphBox {
                keys,
                column,
                x,
                y: MARGIN + row * size.row_step,
            }));
        }

        let anchors: BTreeMap<_, _> = boxes
            .iter()
            .flat_map(|graph_box| {
                graph_box
                    .keys
                    .iter()
                    .map(|key| (key, (graph_box.x, graph_box.y + size.height / 2)))
            })
            .collect();
        let ends = edges
            .into_iter()
            .filter_map(|(from, to)| Some((*anchors.get(&from)?, *anchors.get(&to)?)));
        let pairs: BTreeSet<_> = ends
            .filter(|(from, to)| from != to)
            .map(|(from, to)| (from.min(to), from.max(to)))
            .collect();

        let path = |((left, y1), (right, y2))| {
            let x1 = left + size.width;
            // An edge within one column leaves and arrives on the right.
            let (x2, bend) = if left == right {
                (x1, x1 + BEND)
            } else {
                (right, usize::saturating_sub(right, BEND))
            };
            format!("M{x1} {y1}C{} {y1} {bend} {y2} {x2} {y2}", x1 + BEND)
        };
        let paths = pairs.into_iter().map(path).collect();

        let width = boxes
            .iter()
            .map(|graph_box| graph_box.x + size.width + BEND)
            .max()
            .unwrap_or(0);
        let height = boxes
            .iter()
            .map(|graph_box| graph_box.y + size.height + MARGIN)
            .max()
            .unwrap_or(0);
        Self {
            boxes,
            paths,
            width,
            height,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pair_of_linked_boxes_gets_one_curve() {
        let size = BoxSize {
            width: 100,
            height: 20,
            column_step: 200,
            row_step: 30,
        };
        let columns = [vec![vec!["a"], vec!["b"]], vec![vec!["c", "d"]]];
        let layout = GraphLayout::new(
            columns,
            [
                ("a", "c"),
                ("d", "a"),
                ("c", "d"),
                ("b", "a"),
                ("a", "unknown"),
            ],
            size,
        );
        assert_eq!(
            layout.paths,
            [
                "M110 20C150 20 150 50 110 50",
                "M110 20C150 20 170 20 210 20"
            ]
        );
        assert_eq!((layout.width, layout.height), (350, 70));
    }
}
