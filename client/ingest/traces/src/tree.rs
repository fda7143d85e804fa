//! The parent-child structure of a trace.

use std::collections::HashMap;

use foldhash::fast::FixedState;

use crate::{raw::Signal, span::Span};

/// The tree of a trace's spans, as indexes into their list.
#[derive(Debug)]
pub(crate) struct SpanTree {
    parents: Vec<Option<usize>>,
    /// Each span after its parent.
    pub(crate) order: Vec<usize>,
    has_children: Vec<bool>,
}

impl SpanTree {
    pub(crate) fn new(spans: &[Span]) -> Self {
        let mut by_id = HashMap::with_capacity_and_hasher(spans.len(), FixedState::default());
        for (at, span) in spans
            .iter()
            .enumerate()
            .filter(|(_, span)| span.signal == Signal::Span)
        {
            by_id.insert(span.id, at);
        }
        let parents = spans
            .iter()
            .map(|span| by_id.get(&span.parent?).copied())
            .collect();
        let mut tree = Self {
            parents,
            order: Vec::with_capacity(spans.len()),
            has_children: vec![false; spans.len()],
        };
        tree.sort();

        for (at, span) in spans.iter().enumerate() {
            let parent = tree.parent(at).filter(|_| span.signal == Signal::Span);
            if let Some(mark) = parent.and_then(|parent| tree.has_children.get_mut(parent)) {
                *mark = true;
            }
        }
        tree
    }

    /// Puts parents first; a span whose parents go in a circle is a root.
    fn sort(&mut self) {
        #[derive(Clone, Copy, PartialEq)]
        enum VisitState {
            No,
            Above,
            Placed,
        }

        let mut seen = vec![VisitState::No; self.parents.len()];
        for start in 0..self.parents.len() {
            let mut path = Vec::new();
            let mut next = Some(start);
            while let Some(at) = next {
                match seen.get(at) {
                    Some(VisitState::No) => path.push(at),
                    Some(VisitState::Above) => {
                        // Of the circle, the span that is first in time stands at the top.
                        let circle = path
                            .iter()
                            .position(|visited| *visited == at)
                            .and_then(|from| path.get(from..))
                            .unwrap_or_default();
                        let top = circle.iter().min().copied().unwrap_or(at);
                        if let Some(parent) = self.parents.get_mut(top) {
                            *parent = None;
                        }

                        // The cycle is cut, so the walk starts again.
                        path.iter()
                            .for_each(|at| set(&mut seen, *at, VisitState::No));
                        path.clear();
                        next = Some(start);
                        continue;
                    }
                    Some(VisitState::Placed) | None => break,
                }
                set(&mut seen, at, VisitState::Above);
                next = self.parent(at);
            }

            for at in path.into_iter().rev() {
                set(&mut seen, at, VisitState::Placed);
                self.order.push(at);
            }
        }

        fn set(seen: &mut [VisitState], at: usize, to: VisitState) {
            if let Some(state) = seen.get_mut(at) {
                *state = to;
            }
        }
    }

    pub(crate) fn parent(&self, at: usize) -> Option<usize> {
        self.parents.get(at).copied().flatten()
    }

    /// Goes up from a span, without it.
    pub(crate) fn ancestors(&self, at: usize) -> impl Iterator<Item = usize> + '_ {
        std::iter::successors(self.parent(at), |at| self.parent(*at))
    }

    /// Tells whether other spans lie in a span.
    pub(crate) fn has_children(&self, at: usize) -> bool {
        self.has_children.get(at).copied().unwrap_or_default()
    }
}
