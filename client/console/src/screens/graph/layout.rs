//! Places a graph in columns. The layout is deterministic, and no line passes behind a box.

use std::{cmp::Reverse, collections::BTreeMap};

use proofline_views::action::Reach;

use super::model::{Column, Graph, Node, Usage};

pub(super) const BOX_HEIGHT: usize = 44;
const BOX_WIDTH_MAX: usize = 280;
/// The columns share this width.
const WIDTH: usize = 1_040;
const COLUMN_GAP: usize = 48;
const ROW_GAP: usize = 10;
const LANE_HEIGHT: usize = 28;
const HEADING_HEIGHT: usize = 26;
/// A longer column folds the rest into one box for each reach.
const BOXES_MAX: usize = 10;

pub(super) struct Drawing<'a> {
    /// Each with its left edge.
    pub(super) columns: Vec<(Column, usize)>,
    pub(super) shapes: Vec<Shape<'a>>,
    /// SVG path data, the least alarming first.
    pub(super) paths: Vec<(String, Option<Reach>)>,
    pub(super) width: usize,
    pub(super) height: usize,
}

/// The box of one node, or of several that are folded.
pub(super) struct Shape<'a> {
    pub(super) column: Column,
    pub(super) ids: Vec<&'a str>,
    pub(super) usage: Usage<'a>,
    pub(super) x: usize,
    pub(super) y: usize,
    pub(super) width: usize,
}

/// A column and a shape. In a later column than the shape's own, it is the lane in which the
/// shape's lines cross that column.
type Slot = (usize, usize);

impl<'a> Drawing<'a> {
    pub(super) fn new(graph: &'a Graph<'a>) -> Self {
        let mut shapes = fold(graph);
        let mut columns: Vec<_> = shapes.iter().map(|shape| shape.column).collect();
        columns.dedup();
        let homes: Vec<Slot> = shapes
            .iter()
            .enumerate()
            .map(|(position, shape)| {
                (
                    columns.partition_point(|column| *column < shape.column),
                    position,
                )
            })
            .collect();
        let slots: BTreeMap<_, _> = shapes
            .iter()
            .zip(&homes)
            .flat_map(|(shape, home)| shape.ids.iter().map(|id| ((shape.column, *id), *home)))
            .collect();
        let slot = |(column, id): &'a Node| slots.get(&(*column, id.as_str())).copied();

        // An edge that skips columns crosses them in a lane of its source, so that no line passes
        // behind a box.
        let mut segments = BTreeMap::<(Slot, Slot), Option<Reach>>::new();
        for (from, to, reach) in graph
            .edges
            .iter()
            .filter_map(|((from, to), reach)| Some((slot(from)?, slot(to)?, *reach)))
        {
            let route: Vec<_> = [from]
                .into_iter()
                .chain((from.0 + 1..to.0).map(|column| (column, from.1)))
                .chain([to])
                .collect();
            for [left, right] in route.array_windows().filter(|[left, right]| left != right) {
                let known = segments.entry((*left, *right)).or_default();
                *known = reach.max(*known);
            }
        }

        let is_box = |slot: &Slot| homes.get(slot.1) == Some(slot);
        let (middles, height) = rows(columns.len(), &homes, &segments, |slot| {
            if is_box(slot) {
                BOX_HEIGHT
            } else {
                LANE_HEIGHT
            }
        });

        let spans = spans(&columns);
        let width_of = |slot: &Slot| spans.get(slot.0).map_or(0, |(_, width)| *width);
        let corner = |slot: &Slot| {
            (
                spans.get(slot.0).map_or(0, |(x, _)| *x),
                HEADING_HEIGHT + middles.get(slot).copied().unwrap_or(0),
            )
        };
        for (shape, home) in shapes.iter_mut().zip(&homes) {
            let (x, middle) = corner(home);
            shape.x = x;
            shape.y = middle - BOX_HEIGHT / 2;
            shape.width = width_of(home);
        }

        let path = |(from, to): &(Slot, Slot)| {
            let (left, y1) = corner(from);
            let (x2, y2) = corner(to);
            let x1 = left + width_of(from);
            match (from.0 == to.0, x1.midpoint(x2)) {
                (true, _) => format!(
                    "M{x1} {y1}C{0} {y1} {0} {y2} {x1} {y2}",
                    x1 + COLUMN_GAP / 2
                ),
                (false, bend) => {
                    format!(
                        "M{x1} {y1}C{bend} {y1} {bend} {y2} {x2} {y2}H{}",
                        if is_box(to) { x2 } else { x2 + width_of(to) }
                    )
                }
            }
        };
        let mut paths: Vec<_> = segments
            .iter()
            .map(|(ends, reach)| (path(ends), *reach))
            .collect();
        paths.sort_by_key(|(_, reach)| *reach);

        let columns: Vec<_> = columns
            .into_iter()
            .enumerate()
            .map(|(position, column)| (column, corner(&(position, 0)).0))
            .collect();
        Self {
            width: spans.last().map_or(0, |(x, width)| x + width + 2),
            height: HEADING_HEIGHT + height,
            columns,
            shapes,
            paths,
        }
    }
}

/// Returns the left edge and the width of each column. Tools and data have the longer names.
fn spans(columns: &[Column]) -> Vec<(usize, usize)> {
    let weight = |column: &Column| match column {
        Column::Person | Column::Agent | Column::SubAgent | Column::DeeperAgent => 3,
        Column::Tool => 4,
        Column::Data => 5,
    };

    let gaps = columns.len().saturating_sub(1);
    let weights = columns.iter().map(weight).sum::<usize>();
    let widths: Vec<_> = columns
        .iter()
        .map(|column| ((WIDTH - gaps * COLUMN_GAP) * weight(column) / weights).min(BOX_WIDTH_MAX))
        .collect();

    let gap = (WIDTH - widths.iter().sum::<usize>()) / gaps.max(1);
    widths
        .into_iter()
        .scan(2, |x, width| {
            Some((std::mem::replace(x, *x + width + gap), width))
        })
        .collect()
}

/// Returns the shapes by column. A full column keeps the start of the query, what was blocked and
/// what is sensitive.
fn fold<'a>(graph: &'a Graph<'a>) -> Vec<Shape<'a>> {
    let nodes: Vec<_> = graph.nodes.iter().collect();
    let mut shapes = Vec::new();
    for column_nodes in nodes.chunk_by(|(one, _), (other, _)| one.0 == other.0) {
        let mut ranked = column_nodes.to_vec();
        ranked.sort_by_key(|(_, usage)| {
            Reverse((
                usage.is_start,
                usage.ran_despite_block > 0,
                usage.classification,
                usage.blocked > 0,
                usage.reached,
                usage.sessions.len(),
            ))
        });

        // The nodes from rank `kept` on share that rank, and so get one box for each reach.
        let kept = if ranked.len() > BOXES_MAX {
            BOXES_MAX - 2
        } else {
            BOXES_MAX
        };
        let mut column_shapes = BTreeMap::new();
        for (rank, ((column, id), usage)) in ranked.into_iter().enumerate() {
            let shape = || Shape {
                column: *column,
                ids: Vec::new(),
                usage: Usage::default(),
                x: 0,
                y: 0,
                width: 0,
            };
            let Shape {
                ids, usage: sum, ..
            } = column_shapes
                .entry((rank.min(kept), usage.reach()))
                .or_insert_with(shape);

            ids.push(id.as_str());
            sum.sessions.extend(&usage.sessions);
            sum.reached += usage.reached;
            sum.blocked += usage.blocked;
            sum.ran_despite_block += usage.ran_despite_block;
            sum.is_start |= usage.is_start;
            sum.classification = sum.classification.max(usage.classification);
            sum.person = usage.person;
        }
        shapes.extend(column_shapes.into_values());
    }

    shapes
}

/// Orders each column by the mean height of what leads to its slots, and centres it. Returns the
/// middle of each slot, and the height.
fn rows(
    columns: usize,
    homes: &[Slot],
    segments: &BTreeMap<(Slot, Slot), Option<Reach>>,
    height_of: impl Fn(&Slot) -> usize,
) -> (BTreeMap<Slot, usize>, usize) {
    let mut middles = BTreeMap::<Slot, usize>::new();
    let mut heights = Vec::new();
    for column in 0..columns {
        let mut slots: Vec<_> = homes
            .iter()
            .chain(segments.keys().map(|(_, to)| to))
            .filter(|slot| slot.0 == column)
            .copied()
            .collect();
        slots.sort_unstable();
        slots.dedup();

        slots.sort_by_cached_key(|slot| {
            let before: Vec<_> = segments
                .keys()
                .filter(|(_, to)| to == slot)
                .filter_map(|(from, _)| middles.get(from))
                .collect();
            before
                .iter()
                .copied()
                .sum::<usize>()
                .checked_div(before.len())
                .unwrap_or(usize::MAX)
        });

        let mut top = 0;
        for slot in slots {
            middles.insert(slot, top + height_of(&slot) / 2);
            top += height_of(&slot) + ROW_GAP;
        }
        heights.push(top);
    }

    let height = heights.iter().copied().max().unwrap_or(0);
    for ((column, _), middle) in &mut middles {
        *middle += (height - heights.get(*column).copied().unwrap_or(0)) / 2;
    }
    (middles, height)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folding_keeps_blocked_and_reached_apart() {
        let node = |number: u64| {
            (
                (Column::Data, format!("crm://{number}")),
                Usage {
                    reached: number % 2,
                    blocked: 1 - number % 2,
                    ..Usage::default()
                },
            )
        };
        let graph = Graph {
            nodes: (0..40).map(node).collect(),
            ..Graph::default()
        };
        let folded: Vec<_> = fold(&graph)
            .iter()
            .skip(8)
            .map(|it| (it.ids.len(), it.usage.blocked, it.usage.reached))
            .collect();
        assert_eq!(folded, [(12, 12, 0), (20, 0, 20)]);
    }
}
