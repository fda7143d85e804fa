//! Deduplicates records of the same thing: a call seen by client and server, by a framework and a
//! gateway, or by a span and a log event.

use std::collections::HashMap;

use serde_json::Value;

use crate::{
    attribution::agent,
    dialects::{Dialect, fields::Field, roles::SpanRole},
    raw::Signal,
    span::Span,
    tree::SpanTree,
    value,
};

/// How far the ends of a span and of the log event about it may lie apart.
const APART_MAX_NS: u64 = 1_000_000_000;

/// Folds records together. What was folded into another has no act any more.
///
/// Returns how many were.
pub(crate) fn fold(spans: &mut [Span], tree: &SpanTree, is_live: bool) -> u64 {
    if is_live {
        // Gemini CLI reports a model call as a span and as a log event, which has the usage too.
        // That event is in no trace, so the two cannot be paired, and only the event counts.
        let is_repeated = |span: &&mut Span| {
            (span.dialect, span.act, span.signal)
                == (
                    Some(Dialect::GeminiCli),
                    Some(SpanRole::ModelCall),
                    Signal::Span,
                )
        };
        spans
            .iter_mut()
            .filter(is_repeated)
            .for_each(|span| span.act = Some(SpanRole::Step));
    }

    // A call that paused its run has not begun. It gets another span if it runs after all.
    for span in spans.iter_mut().filter(|span| is_paused(span)) {
        span.act = Some(SpanRole::Step);
    }
    find_runs(spans, tree, is_live);
    name_arguments(spans, tree);

    let mut folded = 0;
    for (at, into) in empty_runs(spans, tree) {
        folded += u64::from(merge(spans, at, into));
    }

    // Children come first, so that the fields of the innermost record reach every record around it.
    for &at in tree.order.iter().rev() {
        let Some(into) = host(spans, tree, at) else {
            continue;
        };
        folded += u64::from(merge(spans, at, into));
    }

    let duplicates = beside_gateway(spans)
        .into_iter()
        .chain(repeated_by_logs(spans))
        .chain(model_calls_in_logs(spans));
    for (from, into) in duplicates {
        folded += u64::from(merge(spans, from, into));
    }

    for span in spans
        .iter_mut()
        .filter(|span| span.act == Some(SpanRole::Decision))
    {
        // A refusal without a result is the call's end; a consent says nothing that the result will
        // not say.
        span.act = if is_refused(span) {
            Some(SpanRole::ToolCall)
        } else {
            Some(SpanRole::Step)
        };
    }
    folded
}

/// Where each step names its agent, the outermost step of an agent is its run. While the agent
/// runs, every finished step looks like the outermost: then only the name tells a run from a step.
fn find_runs(spans: &mut [Span], tree: &SpanTree, is_live: bool) {
    for &at in &tree.order {
        let Some(actor) = spans
            .get(at)
            .filter(|span| !matches!(span.act, Some(SpanRole::ToolCall | SpanRole::ModelCall)))
            .filter(|span| {
                span.dialect != Some(Dialect::ClaudeCode)
                    || !matches!(span.act, Some(SpanRole::Detail | SpanRole::Decision))
            })
            .and_then(|span| span.id(Field::Actor))
        else {
            continue;
        };

        let around = tree
            .ancestors(at)
            .filter_map(|at| spans.get(at))
            .find_map(|span| span.id(Field::Actor));
        let is_step = |span: &Span| {
            is_live
                && span.parent.is_some()
                && tree.parent(at).is_none()
                && !is_named_after(span, &actor)
        };
        if let Some(span) = spans
            .get_mut(at)
            .filter(|span| around.as_ref() != Some(&actor) && !is_step(span))
        {
            span.act = Some(SpanRole::Agent);
            span.claims = None;
        }
    }
}

/// Instrumentations write the name of a run alone, behind an operation, or before a kind.
fn is_named_after(span: &Span, agent: &str) -> bool {
    span.name == agent
        || span.name.ends_with(&format!(" {agent}"))
        || span.name.starts_with(&format!("{agent}."))
}

/// Finds runs without anything in them that lie beside the same agent's run with all of it: some
/// instrumentation writes both.
fn empty_runs(spans: &[Span], tree: &SpanTree) -> Vec<(usize, usize)> {
    let runs = spans
        .iter()
        .enumerate()
        .filter(|(_, span)| span.act == Some(SpanRole::Agent) && span.signal == Signal::Span);
    let mut full: HashMap<(Option<usize>, String), Vec<usize>> = HashMap::new();
    let mut empty = Vec::new();
    for (at, span) in runs {
        let Some(agent) = agent(span) else { continue };
        let key = (tree.parent(at), agent.agent_id);
        if tree.has_children(at) {
            full.entry(key).or_default().push(at)
        } else {
            empty.push((at, key))
        }
    }

    let beside = |at: usize, candidates: &Vec<usize>| {
        candidates.iter().copied().find(|candidate| {
            spans
                .get(at)
                .zip(spans.get(*candidate))
                .is_some_and(|(one, other)| overlap(one, other))
        })
    };
    empty
        .into_iter()
        .filter_map(|(at, key)| Some((at, beside(at, full.get(&key)?)?)))
        .collect()
}

fn overlap(one: &Span, other: &Span) -> bool {
    one.start_unix_ns <= other.end_unix_ns.unwrap_or(u64::MAX)
        && other.start_unix_ns <= one.end_unix_ns.unwrap_or(u64::MAX)
}

/// LiteLLM reports a call in addition to its MCP library's span, which names no agent.
fn beside_gateway(spans: &[Span]) -> Vec<(usize, usize)> {
    let calls = |dialect| {
        spans.iter().enumerate().filter(move |(_, span)| {
            span.act == Some(SpanRole::ToolCall) && span.dialect == Some(dialect)
        })
    };
    let gateway: Vec<_> = calls(Dialect::LiteLlm).collect();
    let pair = |(at, call): (usize, &Span)| {
        let is_this = |(_, reported): &&(usize, &Span)| {
            overlap(call, reported)
                && (is_same_call(reported, call) || is_same_call(call, reported))
        };
        Some((at, gateway.iter().find(is_this)?.0))
    };
    calls(Dialect::Mcp).filter_map(pair).collect()
}

/// One tracer keeps only the value of a single argument; the step around the call has the names,
/// too.
fn name_arguments(spans: &mut [Span], tree: &SpanTree) {
    for at in 0..spans.len() {
        let Some(span) = spans.get(at).filter(|span| {
            span.act == Some(SpanRole::ToolCall) && span.dialect == Some(Dialect::OpenInference)
        }) else {
            continue;
        };
        let Some(calls) = tree
            .parent(at)
            .and_then(|parent| spans.get(parent)?.get(Field::Calls).cloned())
        else {
            continue;
        };
        if span
            .get(Field::Arguments)
            .cloned()
            .map(value::read)
            .is_none_or(|arguments| arguments.is_object())
        {
            continue;
        }

        let tool = span.tool();
        let id = span.id(Field::CallId);
        let is_this = |call: &&Value| {
            call["name"] == tool.as_str() && id.as_ref().is_none_or(|id| call["id"] == id.as_str())
        };
        let read = value::read(calls);
        let named = read
            .as_array()
            .and_then(|calls| calls.iter().find(is_this))
            .map(|call| call["args"].clone());
        if let Some((span, named)) = spans.get_mut(at).zip(named.filter(Value::is_object)) {
            span.set(Field::Arguments, named);
        }
    }
}

pub(crate) fn is_refused(span: &Span) -> bool {
    let decision = span.text_or_empty(Field::Decision);
    decision.starts_with("denied") || matches!(decision.as_str(), "reject" | "abort" | "timed_out")
}

fn is_paused(span: &Span) -> bool {
    let decision = span.text(Field::Decision);
    span.act == Some(SpanRole::ToolCall)
        && matches!(decision.as_deref(), Some("paused" | "ApprovalRequired"))
}

fn merge(spans: &mut [Span], from: usize, into: usize) -> bool {
    let Some(source) = spans.get(from).cloned() else {
        return false;
    };
    let Some(target) = spans.get_mut(into) else {
        return false;
    };
    target.merge_from(&source);
    // An event that was emitted is not emitted again for the enclosing record.
    target.is_known |=
        source.is_emitted && (source.act == target.act || source.act == Some(SpanRole::Decision));
    if let Some(source) = spans.get_mut(from) {
        source.act = None;
        source.claims = None;
    }
    source.act != Some(SpanRole::Detail)
}

/// Returns the record that a record is a part or another view of.
fn host(spans: &mut [Span], tree: &SpanTree, at: usize) -> Option<usize> {
    let span = spans.get(at)?;
    match span.act? {
        SpanRole::Detail => tree.parent(at),
        SpanRole::ToolCall => {
            let is_run = |at: &usize| {
                spans
                    .get(*at)
                    .is_some_and(|span| span.act == Some(SpanRole::Agent))
            };
            let mut around = tree.ancestors(at).take_while(|at| !is_run(at));
            around.find(|at| {
                spans.get(*at).is_some_and(|outer| {
                    outer.act == Some(SpanRole::ToolCall) && is_same_call(span, outer)
                })
            })
        }
        SpanRole::ModelCall => {
            let holds_calls = |at: &usize| {
                !matches!(
                    spans.get(*at).and_then(|outer| outer.act),
                    Some(SpanRole::Agent | SpanRole::Workflow | SpanRole::ToolCall)
                )
            };
            let around: Vec<usize> = tree.ancestors(at).take_while(holds_calls).collect();
            let mut outer = around.into_iter().filter(|at| {
                spans
                    .get(*at)
                    .is_some_and(|outer| outer.act == Some(SpanRole::ModelCall))
            });

            if span.signal == Signal::Log {
                return outer.next();
            }

            // The outer calls are a framework's view of the calls inside them. They pass their
            // fields inwards, and emit nothing themselves.
            for around in outer.collect::<Vec<_>>() {
                let known = spans.get(around).cloned()?;
                let inner = spans.get_mut(at)?;
                inner.merge_from(&known);
                inner.is_known |= known.is_emitted;
                spans.get_mut(around)?.act = Some(SpanRole::Step);
            }
            None
        }
        _ => None,
    }
}

/// Tells whether a tool call inside another one is the same, seen from further in.
fn is_same_call(inner: &Span, outer: &Span) -> bool {
    let differ = |field: Field| {
        inner
            .text(field)
            .zip(outer.text(field))
            .is_some_and(|(one, other)| one != other)
    };

    let inner_name = inner.tool();
    let outer_name = outer.tool();
    // Frameworks put the server's name in front.
    let is_named_alike =
        outer_name == inner_name || (!inner_name.is_empty() && outer_name.ends_with(&inner_name));

    let arguments = |span: &Span| span.get(Field::Arguments).cloned().map(value::arguments);
    let is_protocol = inner.dialect == Some(Dialect::Mcp) || outer.dialect == Some(Dialect::Mcp);
    let has_other_arguments = || {
        arguments(inner)
            .zip(arguments(outer))
            .is_some_and(|(one, other)| one != other)
    };
    is_named_alike && !differ(Field::CallId) && (is_protocol || !has_other_arguments())
}

/// Finds the calls that log events tell of again: by the call's id; where there is none, by the
/// tool's name and the time.
fn repeated_by_logs(spans: &[Span]) -> Vec<(usize, usize)> {
    let is_of_call =
        |span: &Span| matches!(span.act, Some(SpanRole::ToolCall | SpanRole::Decision));
    let mut calls: Vec<_> = spans
        .iter()
        .enumerate()
        .filter(|(_, span)| is_of_call(span))
        .collect();
    // Spans first, then results, then decisions: each may be repeated by what follows.
    calls.sort_by_key(|(at, span)| (span.signal, span.act == Some(SpanRole::Decision), *at));

    let mut by_id: HashMap<String, usize> = HashMap::new();
    let mut by_tool: HashMap<String, Vec<usize>> = HashMap::new();
    let mut pairs = Vec::new();
    for (at, span) in calls {
        let tool = span.tool();
        let known = match (span.id(Field::CallId), span.signal) {
            (Some(id), signal) => match by_id.get(&id).copied() {
                Some(first) if signal == Signal::Log => Some(first),
                Some(_) => None,
                None => {
                    by_id.insert(id, at);
                    None
                }
            },
            (None, Signal::Span) => None,
            (None, Signal::Log) => by_tool
                .get_mut(&tool)
                .and_then(|near| take_nearest(spans, span, near)),
        };

        pairs.extend(known.map(|known| (at, known)));
        if span.signal == Signal::Span {
            by_tool.entry(tool).or_default().push(at);
        }
    }
    pairs
}

/// Claude Code logs each model call beside its span, and not inside it.
fn model_calls_in_logs(spans: &[Span]) -> Vec<(usize, usize)> {
    let calls = |signal: Signal| {
        let is_call = move |span: &Span| {
            (span.dialect, span.act, span.signal)
                == (Some(Dialect::ClaudeCode), Some(SpanRole::ModelCall), signal)
        };
        spans
            .iter()
            .enumerate()
            .filter(move |(_, span)| is_call(span))
    };
    let mut unpaired: Vec<_> = calls(Signal::Span).map(|(at, _)| at).collect();
    calls(Signal::Log)
        .filter_map(|(at, log)| Some((at, take_nearest(spans, log, &mut unpaired)?)))
        .collect()
}

/// Takes the span out that ended nearest to a log event, if one did at all.
fn take_nearest(spans: &[Span], log: &Span, among: &mut Vec<usize>) -> Option<usize> {
    let apart = |at: usize| {
        spans
            .get(at)
            .and_then(|span| ends_apart(log, span))
            .filter(|apart| *apart <= APART_MAX_NS)
    };
    let near = among
        .iter()
        .enumerate()
        .filter_map(|(position, at)| Some((apart(*at)?, position)));
    let (_, position) = near.min()?;
    Some(among.remove(position))
}

fn ends_apart(one: &Span, other: &Span) -> Option<u64> {
    Some(one.end_unix_ns?.abs_diff(other.end_unix_ns?))
}
