//! Computes which events the first release made of a trace, so that a journal that holds their names still recognizes the trace.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    dialects::fields::Field,
    moment::Moment,
    raw::{Side, Signal, SpanId},
    span::{Before, Span},
};

/// Returns the events that the first release made of these spans.
pub(crate) fn events(spans: &[Span]) -> BTreeSet<(SpanId, Moment)> {
    let mut events = BTreeSet::new();
    let opened = sessions(spans);
    for span in spans {
        let is_remote = span.side == Side::Client && span.parent.is_some();
        let moments: &[Moment] = match span.before {
            Before::Nothing => &[],
            Before::Moment => &[Moment::Happened],
            Before::Call => &[Moment::Intended, Moment::Ended],
            Before::Agent | Before::Workflow if opened.contains_key(&span.id) => &[Moment::Spawned, Moment::Started, Moment::RunEnded],
            Before::Agent | Before::Workflow if is_remote => &[Moment::Spawned],
            Before::Agent | Before::Workflow => &[Moment::Started, Moment::RunEnded],
        };
        events.extend(moments.iter().map(|moment| (span.id, *moment)));
    }
    events
}

/// Returns the spans that began a session of another agent, with that agent.
fn sessions(spans: &[Span]) -> BTreeMap<SpanId, String> {
    let agent = |span: &Span| span.text(Field::AgentId).filter(|_| span.attribute(Field::AgentId) == Some("gen_ai.agent.id"));
    let parents: BTreeMap<SpanId, Option<SpanId>> = spans.iter().map(|span| (span.id, span.parent)).collect();
    let mut sorted: Vec<&Span> = spans.iter().filter(|span| span.signal == Signal::Span).collect();
    sorted.sort_by_key(|span| (span.parent.is_some(), span.start_unix_ns, span.id));
    let root = sorted.iter().filter(|span| span.parent.is_none() || span.before == Before::Agent).find_map(|span| agent(span));
    let mut opened: BTreeMap<SpanId, String> = BTreeMap::new();
    for span in sorted.into_iter().filter(|span| span.before == Before::Agent) {
        let above = std::iter::successors(span.parent, |id| parents.get(id).copied().flatten()).take(parents.len());
        let caller = above.into_iter().find_map(|id| opened.get(&id)).or(root.as_ref());
        let other = agent(span).filter(|agent| Some(agent) != caller);
        if let Some(other) = other.filter(|_| span.parent.is_some() && span.side != Side::Client) {
            opened.insert(span.id, other);
        }
    }
    opened
}
