//! Computes which events the first release made of a trace, so that a journal that holds their
//! names still recognizes the trace.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    dialects::fields::Field,
    phase::SpanPhase,
    raw::{Signal, SpanId, SpanSide},
    span::{LegacyRole, Span},
};

/// Returns the events that the first release made of these spans.
pub(crate) fn events(spans: &[Span]) -> BTreeSet<(SpanId, SpanPhase)> {
    let mut events = BTreeSet::new();
    let opened = sessions(spans);
    for span in spans {
        let is_remote = span.side == SpanSide::Client && span.parent.is_some();
        let moments: &[SpanPhase] = match span.legacy_role {
            LegacyRole::Nothing => &[],
            LegacyRole::Moment => &[SpanPhase::Happened],
            LegacyRole::Call => &[SpanPhase::Intended, SpanPhase::Ended],
            LegacyRole::Agent | LegacyRole::Workflow if opened.contains_key(&span.id) => {
                &[SpanPhase::Spawned, SpanPhase::Started, SpanPhase::RunEnded]
            }
            LegacyRole::Agent | LegacyRole::Workflow if is_remote => &[SpanPhase::Spawned],
            LegacyRole::Agent | LegacyRole::Workflow => &[SpanPhase::Started, SpanPhase::RunEnded],
        };
        events.extend(moments.iter().map(|moment| (span.id, *moment)));
    }
    events
}

/// Returns the spans that began a session of another agent, with that agent.
fn sessions(spans: &[Span]) -> BTreeMap<SpanId, String> {
    let agent = |span: &Span| {
        span.text(Field::AgentId)
            .filter(|_| span.attribute(Field::AgentId) == Some("gen_ai.agent.id"))
    };
    let parents: BTreeMap<SpanId, Option<SpanId>> =
        spans.iter().map(|span| (span.id, span.parent)).collect();

    let mut sorted: Vec<&Span> = spans
        .iter()
        .filter(|span| span.signal == Signal::Span)
        .collect();
    sorted.sort_by_key(|span| (span.parent.is_some(), span.start_unix_ns, span.id));
    let root = sorted
        .iter()
        .filter(|span| span.parent.is_none() || span.legacy_role == LegacyRole::Agent)
        .find_map(|span| agent(span));

    let mut opened: BTreeMap<SpanId, String> = BTreeMap::new();
    for span in sorted
        .into_iter()
        .filter(|span| span.legacy_role == LegacyRole::Agent)
    {
        // The limit ends the walk if the parents form a cycle.
        let mut ancestors =
            std::iter::successors(span.parent, |id| parents.get(id).copied().flatten())
                .take(parents.len());
        let caller = ancestors.find_map(|id| opened.get(&id)).or(root.as_ref());
        let other = agent(span).filter(|agent| Some(agent) != caller);

        if let Some(other) = other
            && span.parent.is_some()
            && span.side != SpanSide::Client
        {
            opened.insert(span.id, other);
        }
    }
    opened
}
