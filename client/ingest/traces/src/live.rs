//! Streaming mode: maps spans to events before their trace is complete.
//!
//! Exporters send children first, and a run may end hours after its calls. So a span waits briefly
//! for duplicate records, and longer for the span that names its agent. Invariants: each span emits
//! its events once, and never under an agent that a missing span between the two may contradict.

mod mark;

use std::collections::{BTreeMap, BTreeSet, HashMap, btree_map::Entry};

use crate::{
    attribution::agent,
    dialects::{Dialect, fields::Field, roles::SpanRole},
    error::SkippedSpan,
    event::{MappedEvent, TraceSource},
    phase::SpanPhase,
    raw::{Signal, SpanId, TraceId},
    span::{DeferredLink, Span},
    trace::{REMEMBERED, Trace},
};

pub use mark::EmitMarker;

/// The timeouts after which buffered spans are flushed, in seconds.
#[derive(Clone, Copy, Debug)]
pub struct SpanTimeouts {
    /// For the spans around them, and for other records of the same thing.
    pub others_s: u64,
    /// For a span that names their agent.
    pub agent_s: u64,
    /// How long a trace is remembered after an event was emitted without its agent.
    pub link_s: u64,
}

/// Buffers the spans of incomplete traces. The caller supplies the time.
#[derive(Debug, Default)]
pub struct SpanBuffer {
    traces: HashMap<TraceId, OpenTrace>,
    documents: DocumentRefCounts,
    waiting: usize,
}

/// The number of buffered spans of each document.
#[derive(Debug, Default)]
struct DocumentRefCounts {
    held: HashMap<u64, usize>,
    released: Vec<u64>,
}

/// The output of one flush. It must be persisted atomically: after a crash, the remaining documents
/// and markers yield the rest.
#[derive(Debug, Default)]
pub struct FlushOutput {
    pub events: Vec<MappedEvent>,
    /// Spans whose events the ledger would reject.
    pub troubles: Vec<SkippedSpan>,
    /// The emitted events.
    pub marks: Vec<EmitMarker>,
    /// Documents that are not needed any more.
    pub documents: Vec<u64>,
    /// Traces whose marks are not needed any more.
    pub traces: Vec<TraceId>,
    /// Whether more is due already.
    pub has_more: bool,
}

/// About how many events come out at one time, so that writing them takes no longer than a moment.
const FLUSH_EVENTS_MAX: usize = 20_000;

type SpanKey = (SpanId, Signal);

#[derive(Debug, Default)]
struct OpenTrace {
    spans: BTreeMap<SpanKey, BufferedSpan>,
    touched_s: u64,
    /// Before this time nothing is due.
    due_s: u64,
    waiting: usize,
}

#[derive(Debug)]
struct BufferedSpan {
    span: Span,
    document: u64,
    since_s: u64,
    /// Whether it had its turn.
    is_done: bool,
}

impl SpanBuffer {
    /// Takes the spans of a document, which has a number of its own.
    pub fn push(&mut self, document: u64, spans: Vec<Span>, now_s: u64) {
        // This temporary reference releases a document that contributes no span.
        self.documents.hold(document);
        for span in spans {
            let open = self.traces.entry(span.trace).or_default();
            open.touched_s = open.touched_s.max(now_s);
            open.due_s = 0;

            match open.spans.entry((span.id, span.signal)) {
                Entry::Vacant(free) => {
                    free.insert(BufferedSpan {
                        span,
                        document,
                        since_s: now_s,
                        is_done: false,
                    });
                    self.documents.hold(document);
                }
                // Exporters retry a span when they get no response.
                Entry::Occupied(mut known)
                    if !known.get().is_done && span.rank() > known.get().span.rank() =>
                {
                    let before = std::mem::replace(&mut known.get_mut().document, document);
                    known.get_mut().span = span;
                    self.documents.hold(document);
                    self.documents.release(before);
                }
                Entry::Occupied(_) => {}
            }
        }
        self.documents.release(document);
    }

    /// Restores what was emitted before a restart, once the documents are there.
    pub fn restore(&mut self, mark: EmitMarker) {
        let buffered = self
            .traces
            .get_mut(&mark.trace)
            .and_then(|open| open.spans.get_mut(&(mark.span, mark.signal)));
        if let Some(buffered) = buffered {
            buffered.is_done = true;
            buffered.span.is_emitted = true;
            buffered.span.deferred_link = mark.untold;
        }
    }

    /// Counts the spans that waited for their agent when events were last taken.
    pub fn waiting(&self) -> usize {
        self.waiting
    }

    /// Flushes the spans that have waited long enough. With `is_tight`, when space is low, traces
    /// are evicted early.
    pub fn take(
        &mut self,
        source: &TraceSource,
        now_s: u64,
        timeouts: SpanTimeouts,
        is_tight: bool,
    ) -> FlushOutput {
        let mut output = FlushOutput::default();
        for open in self.traces.values_mut().filter(|open| open.due_s <= now_s) {
            if output.events.len() >= FLUSH_EVENTS_MAX {
                output.has_more = true;
                break;
            }
            open.flush(source, now_s, timeouts, &mut output);
        }
        self.waiting = self.traces.values().map(|open| open.waiting).sum();

        let is_over = |open: &OpenTrace| open.is_over(now_s, timeouts, is_tight);
        let over: Vec<_> = self.traces.extract_if(|_, open| is_over(open)).collect();
        for (trace, open) in over {
            output.traces.push(trace);
            open.spans
                .into_values()
                .for_each(|buffered| self.documents.release(buffered.document));
        }
        output.documents = std::mem::take(&mut self.documents.released);
        output
    }
}

impl DocumentRefCounts {
    fn hold(&mut self, document: u64) {
        *self.held.entry(document).or_default() += 1;
    }

    fn release(&mut self, document: u64) {
        let Some(held) = self.held.get_mut(&document) else {
            return;
        };
        *held -= 1;
        if *held == 0 {
            self.held.remove(&document);
            self.released.push(document);
        }
    }
}

impl OpenTrace {
    /// Emits the events of the spans that are due, and schedules the next flush.
    fn flush(
        &mut self,
        source: &TraceSource,
        now_s: u64,
        timeouts: SpanTimeouts,
        output: &mut FlushOutput,
    ) {
        let waited = |buffered: &BufferedSpan| now_s.saturating_sub(buffered.since_s);
        let is_own = source.own.agent.is_some();
        let is_known = |buffered: &BufferedSpan| {
            is_own
                || !buffered.span.is_relevant()
                || self.is_settled(&buffered.span)
                || waited(buffered) >= timeouts.agent_s
        };
        let ready = self
            .spans
            .iter()
            .filter(|(_, buffered)| !buffered.is_done && waited(buffered) >= timeouts.others_s);
        let (due, unknown): (Vec<_>, Vec<_>) = ready.partition(|(_, buffered)| is_known(buffered));
        let waiting = unknown.len();
        let due: BTreeSet<SpanKey> = due.into_iter().map(|(key, _)| *key).collect();

        let next = |(key, buffered): (&SpanKey, &BufferedSpan)| {
            let wait_s = if waited(buffered) < timeouts.others_s {
                timeouts.others_s
            } else {
                timeouts.agent_s
            };
            (!buffered.is_done && !due.contains(key))
                .then(|| buffered.since_s.saturating_add(wait_s))
        };
        self.due_s = self.spans.iter().filter_map(next).min().unwrap_or(u64::MAX);
        self.waiting = waiting;
        if due.is_empty() {
            return;
        }

        // The spans that are not due are mapped too, marked as known, because attribution needs
        // them.
        let as_now = |(key, buffered): (&SpanKey, &BufferedSpan)| Span {
            is_known: !due.contains(key),
            ..self.without_guess(&buffered.span)
        };
        let mut spans: Vec<_> = self.spans.iter().map(as_now).collect();
        spans.sort_by_key(|span| (span.start_unix_ns, span.id, span.signal));
        let events = source.map(Trace {
            spans,
            is_live: true,
        });

        for key in &due {
            if let Some(buffered) = self.spans.get_mut(key) {
                buffered.is_done = true;
            }
        }
        self.record_emitted(&events.events, output);

        // A finished span keeps only the fields that say who acts, unless it may still be folded
        // into one that waits.
        let has_waiting = self.spans.values().any(|buffered| !buffered.is_done);
        for buffered in self
            .spans
            .values_mut()
            .filter(|buffered| buffered.is_done && !buffered.span.is_known)
        {
            if buffered.span.is_emitted || !has_waiting || !buffered.span.is_relevant() {
                buffered.span = Span {
                    is_emitted: buffered.span.is_emitted,
                    ..buffered.span.remembered(&REMEMBERED)
                };
            }
        }

        output.events.extend(events.events);
        output.troubles.extend(events.troubles);
    }

    /// Returns a span without the main agent of its process, as long as a missing span around it
    /// may name another agent.
    fn without_guess(&self, span: &Span) -> Span {
        let mut certain = span.clone();
        if span.has_from_resource(Field::MainAgent) && !self.is_rooted(span) {
            certain
                .fields
                .retain(|(field, ..)| *field != Field::MainAgent);
        }
        certain
    }

    /// Notes what was emitted for each span, and what is still pending.
    fn record_emitted(&mut self, events: &[MappedEvent], output: &mut FlushOutput) {
        let spans_with = |phase: SpanPhase| {
            events
                .iter()
                .filter(move |mapped| mapped.moment == phase)
                .map(|mapped| mapped.span)
                .collect::<BTreeSet<_>>()
        };
        let linked = spans_with(SpanPhase::Spawned);
        let begun = spans_with(SpanPhase::Started);
        let without_agent: HashMap<_, _> = events
            .iter()
            .filter(|mapped| {
                mapped
                    .event
                    .attribution
                    .as_ref()
                    .is_none_or(|attribution| attribution.agent.is_none())
            })
            .filter_map(|mapped| {
                Some((
                    mapped.span,
                    mapped.event.session.as_ref()?.session_id.clone(),
                ))
            })
            .collect();

        let emitted: BTreeSet<_> = events.iter().map(|mapped| mapped.span).collect();
        for id in emitted {
            let key = [Signal::Span, Signal::Log]
                .map(|signal| (id, signal))
                .into_iter()
                .find(|key| self.spans.contains_key(key));
            let Some(key) = key else { continue };

            // While an ancestor is missing, it may still arrive and name the agent or the caller.
            let is_open = self
                .spans
                .get(&key)
                .is_some_and(|buffered| !self.is_rooted(&buffered.span));
            let deferred_link = match without_agent.get(&id) {
                Some(session) if is_open => DeferredLink::Agent(session.clone()),
                None if is_open && begun.contains(&id) && !linked.contains(&id) => {
                    DeferredLink::Caller
                }
                _ => DeferredLink::Nothing,
            };

            if let Some(buffered) = self.spans.get_mut(&key) {
                buffered.span.is_emitted = true;
                buffered.span.deferred_link = deferred_link.clone();
                output.marks.push(EmitMarker {
                    trace: buffered.span.trace,
                    span: id,
                    signal: key.1,
                    untold: deferred_link,
                });
            }
        }
    }

    /// Tells whether it is settled who acts in a span: it or one around it names an agent, or all
    /// that lie around it have come.
    fn is_settled(&self, span: &Span) -> bool {
        self.around(span).any(names_agent) || self.is_rooted(span)
    }

    fn is_rooted(&self, span: &Span) -> bool {
        // A cycle has no last element.
        self.around(span)
            .last()
            .is_none_or(|outermost| outermost.parent.is_none() || self.has(outermost.parent))
    }

    fn has(&self, id: Option<SpanId>) -> bool {
        id.is_some_and(|id| self.spans.contains_key(&(id, Signal::Span)))
    }

    /// Goes from a span outwards, as far as spans have come.
    fn around<'a>(&'a self, span: &'a Span) -> impl Iterator<Item = &'a Span> {
        let next = |span: &&'a Span| {
            self.spans
                .get(&(span.parent?, Signal::Span))
                .map(|buffered| &buffered.span)
        };
        std::iter::successors(Some(span), next).take(self.spans.len() + 1)
    }

    fn is_over(&self, now_s: u64, timeouts: SpanTimeouts, is_tight: bool) -> bool {
        let quiet = now_s.saturating_sub(self.touched_s);
        // Where all spans around it have come, nothing more will be known.
        let is_linked = || {
            self.spans.values().all(|buffered| {
                buffered.span.deferred_link == DeferredLink::Nothing
                    || self.is_rooted(&buffered.span)
            })
        };
        let enough = match is_tight {
            true => timeouts.others_s * 2,
            false if is_linked() => timeouts.agent_s,
            false => timeouts.link_s,
        };
        quiet >= enough && self.spans.values().all(|buffered| buffered.is_done)
    }
}

fn names_agent(span: &Span) -> bool {
    let names_main =
        span.id(Field::MainAgent).is_some() && !span.has_from_resource(Field::MainAgent);
    names_main || (span.act != Some(SpanRole::HandOver) && agent(span).is_some())
}

impl Span {
    /// Forgets the agent that only the name of the service suggests: the caller knows its own
    /// better.
    pub fn forget_service(&mut self) {
        self.fields
            .retain(|(field, at, _)| *field != Field::MainAgent || *at != u16::MAX);
        // Gemini CLI also writes that name as the agent's. Its sub-agents act as the caller's
        // agent, as they do for its hooks.
        if self.dialect == Some(Dialect::GeminiCli) {
            self.fields
                .retain(|(field, ..)| !matches!(field, Field::AgentId | Field::AgentName));
        }
    }

    /// Returns the agent that a span names.
    pub fn agent(&self) -> Option<String> {
        agent(self)
            .map(|agent| agent.agent_id)
            .or_else(|| self.id(Field::MainAgent))
    }
}
