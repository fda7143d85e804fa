//! Groups records into traces.

use std::collections::{BTreeMap, HashMap, VecDeque};

use crate::{
    dialects::fields::Field,
    raw::{Signal, SpanId, TraceId},
    span::Span,
};

/// Traces that were taken before they were whole, and whose late spans still find out who acts.
const REMEMBERED_MAX: usize = 4_096;

/// What a late span needs to know of the spans around it.
pub(crate) const REMEMBERED: [Field; 14] = [
    Field::AgentId,
    Field::AgentName,
    Field::AgentVersion,
    Field::Actor,
    Field::MainAgent,
    Field::User,
    Field::Conversation,
    Field::ToolName,
    Field::CallId,
    Field::Decision,
    Field::Success,
    Field::ErrorType,
    Field::Provider,
    Field::RequestModel,
];

/// The records of one trace.
#[derive(Debug)]
pub struct Trace {
    /// In the order of time.
    pub(crate) spans: Vec<Span>,
    /// Whether more of it may come: then nothing is concluded from what is not there.
    pub(crate) is_live: bool,
}

impl Trace {
    /// Returns how many records are new in it.
    pub fn len(&self) -> usize {
        self.spans.iter().filter(|span| !span.is_known).count()
    }

    /// Tells whether nothing is new in it.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Collects records into traces until the caller takes them.
///
/// What comes out depends only on what went in, never on its order: the caller decides when a trace
/// is taken.
#[derive(Debug, Default)]
pub struct TraceAssembler {
    open: HashMap<TraceId, BTreeMap<(SpanId, Signal), Span>>,
    taken: HashMap<TraceId, Vec<Span>>,
    /// The oldest first.
    order: VecDeque<TraceId>,
}

impl TraceAssembler {
    /// Takes a record in. Of two copies of a span the one that tells more counts.
    pub fn push(&mut self, span: Span) {
        let spans = self.open.entry(span.trace).or_default();
        match spans.entry((span.id, span.signal)) {
            std::collections::btree_map::Entry::Vacant(free) => {
                free.insert(span);
            }
            std::collections::btree_map::Entry::Occupied(mut known) => {
                if span.rank() > known.get().rank() {
                    known.insert(span);
                }
            }
        }
    }

    /// Returns the traces that are open.
    pub fn open(&self) -> impl Iterator<Item = TraceId> + '_ {
        self.open.keys().copied()
    }

    /// Returns the spans of an open trace whose parents have not come. Exporters send a parent
    /// after its children; while one is missing, who acted in them may still change. A parent in a
    /// process that exports nothing never comes.
    pub fn waiting(&self, trace: TraceId) -> impl Iterator<Item = SpanId> + '_ {
        let spans = self.open.get(&trace);
        let taken = self.taken.get(&trace);
        let has = move |id: SpanId| {
            spans.is_some_and(|spans| spans.contains_key(&(id, Signal::Span)))
                || taken.into_iter().flatten().any(|span| span.id == id)
        };
        let parents = spans
            .into_iter()
            .flatten()
            .filter(move |(_, span)| span.parent.is_some_and(|parent| !has(parent)));
        parents.map(|((id, _), _)| *id)
    }

    /// Takes a trace out that is whole, or to which nothing comes any more.
    pub fn take(&mut self, trace: TraceId) -> Option<Trace> {
        let known = self.taken.remove(&trace).unwrap_or_default();
        let mut spans: Vec<_> = self
            .open
            .remove(&trace)?
            .into_values()
            .chain(known)
            .collect();
        spans.sort_by_key(|span| (span.start_unix_ns, span.id, span.signal));
        Some(Trace {
            spans,
            is_live: false,
        })
    }

    /// Takes out what has come of a trace so far, and remembers who acts in it for what comes
    /// later.
    pub fn take_early(&mut self, trace: TraceId) -> Option<Trace> {
        let taken = self.take(trace)?;
        self.taken.insert(
            trace,
            taken
                .spans
                .iter()
                .map(|span| span.remembered(&REMEMBERED))
                .collect(),
        );
        self.order.push_back(trace);
        if self.order.len() > REMEMBERED_MAX {
            let oldest = self.order.pop_front();
            // A trace may occur in the queue more than once.
            if let Some(oldest) = oldest.filter(|oldest| !self.order.contains(oldest)) {
                self.taken.remove(&oldest);
            }
        }
        Some(taken)
    }

    /// Takes out all that is left, in the order in which it began.
    pub fn take_all(&mut self) -> Vec<Trace> {
        let ids: Vec<_> = self.open().collect();
        let mut traces: Vec<_> = ids.into_iter().filter_map(|id| self.take(id)).collect();
        traces.sort_by_key(|trace| {
            trace
                .spans
                .first()
                .map(|span| (span.start_unix_ns, span.trace))
        });
        traces
    }
}
