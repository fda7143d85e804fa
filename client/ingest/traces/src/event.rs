//! Maps the spans of a trace to events.

mod bodies;
mod checks;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use proofline_proto::{
    content::PROMPT,
    v1::{self, event::Body},
};
use proofline_tools::{CallClassifier, Pseudonyms, ToolMap, Workspace};

use crate::{
    attribution::{SessionScope, TraceAttribution},
    dialects::{fields::Field, roles::SpanRole},
    error::SkippedSpan,
    first_release,
    fold::fold,
    instance::ExporterId,
    messages,
    phase::{SpanPhase, event_id},
    raw::{InputPosition, Signal, SpanId, TraceId},
    span::{DeferredLink, Span},
    trace::Trace,
    tree::SpanTree,
};

/// The settings that apply to all traces of one input: tenant, issuer, vantage, pseudonyms and tool
/// map.
#[derive(Debug)]
pub struct TraceSource {
    pub tenant_id: String,
    /// The issuer of the user ids.
    pub issuer: String,
    pub vantage: v1::Vantage,
    pub pseudonyms: Pseudonyms,
    /// What the tools do.
    pub tools: ToolMap,
    /// What is known without asking the source.
    pub own: KnownIdentity,
}

/// The person and the agent of a source, where the configuration knows them better than the
/// telemetry does.
#[derive(Clone, Debug, Default)]
pub struct KnownIdentity {
    /// The person, whomever the source names.
    pub person: Option<String>,
    /// The agent, where the source names none.
    pub agent: Option<String>,
}

/// Content that belongs to an event and stays outside the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventContent {
    /// What the GenAI conventions call it.
    pub name: &'static str,
    /// The arguments of an intent that has a digest are the exact text that the digest is of.
    pub text: String,
}

/// An event, with the span that it came from and its content.
#[derive(Clone, Debug)]
pub struct MappedEvent {
    pub trace: TraceId,
    pub span: SpanId,
    pub moment: SpanPhase,
    /// Whether the first release made an event of this moment, too.
    pub is_of_first_release: bool,
    pub event: v1::Event,
    pub content: Vec<EventContent>,
    pub place: InputPosition,
    /// Which process reported it.
    pub instance: ExporterId,
}

/// The result of mapping one trace.
#[derive(Debug, Default)]
pub struct TraceEvents {
    /// In the order of time.
    pub events: Vec<MappedEvent>,
    /// Spans whose events the ledger would reject.
    pub troubles: Vec<SkippedSpan>,
    pub summary: MappingSummary,
}

/// Counts of what was mapped and what was skipped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MappingSummary {
    pub traces: u64,
    /// Spans and log records.
    pub spans: u64,
    /// Records that showed a call that another one shows, too.
    pub folded: u64,
    /// Events of which the source does not say which agent acted.
    pub without_agent: u64,
    /// Spans that lie in spans which are not there: who acts in them may be missing.
    pub orphans: u64,
    /// Records that left no event.
    pub left_out: u64,
    /// Those among them that are an agent's, by what they say they are.
    pub left_out_of_agents: BTreeMap<String, u64>,
}

impl std::ops::AddAssign for MappingSummary {
    fn add_assign(&mut self, other: Self) {
        self.traces += other.traces;
        self.spans += other.spans;
        self.folded += other.folded;
        self.without_agent += other.without_agent;
        self.orphans += other.orphans;
        self.left_out += other.left_out;
        for (what, count) in other.left_out_of_agents {
            *self.left_out_of_agents.entry(what).or_default() += count;
        }
    }
}

impl TraceSource {
    /// Makes the events of a trace.
    pub fn map(&self, trace: Trace) -> TraceEvents {
        self.map_keeping(trace, |_| false)
    }

    /// Like [`Self::map`], but leaves the users for which `keeps` is true as they are, for a later
    /// filter that gives them their pseudonyms.
    pub fn map_keeping(&self, trace: Trace, keeps: fn(&str) -> bool) -> TraceEvents {
        let mut spans = trace.spans;
        let of_first_release = first_release::events(&spans);
        let tree = SpanTree::new(&spans);
        let folded = fold(&mut spans, &tree, trace.is_live);
        let attribution = if trace.is_live {
            TraceAttribution::live(&spans, &tree, self.own.agent.as_deref())
        } else {
            TraceAttribution::new(&spans, &tree)
        };

        let mut classifier = CallClassifier::new(&self.tools, &self.issuer, &self.pseudonyms)
            .keeping(keeps)
            .in_workspace(Workspace::assumed());
        let mut mapper = TraceMapper {
            source: self,
            spans: &spans,
            attribution: &attribution,
            tree: &tree,
            is_live: trace.is_live,
        };

        let is_orphan = |(at, span): &(usize, &Span)| {
            span.signal == Signal::Span && span.parent.is_some() && tree.parent(*at).is_none()
        };
        let orphans = spans.iter().enumerate().filter(is_orphan).count() as u64;
        let summary = MappingSummary {
            traces: 1,
            folded,
            orphans,
            ..MappingSummary::default()
        };
        let mut events = TraceEvents {
            summary,
            ..TraceEvents::default()
        };

        // What a call means may depend on what an earlier one showed.
        for (at, span) in spans.iter().enumerate() {
            let parts = if span.is_known {
                mapper.deferred_links(at, span)
            } else {
                mapper.parts(at, span, &mut classifier)
            };
            events.summary.spans += u64::from(!span.is_known);
            if parts.is_empty() && !span.is_known {
                events.leave_out(span);
            }

            let mapped: Vec<_> = parts
                .into_iter()
                .map(|part| self.event(span, part, &of_first_release, keeps))
                .collect();

            // The sender of live telemetry was acknowledged long ago and cannot send less: the
            // relay truncates such an event.
            let too_long = |event| {
                if trace.is_live {
                    None
                } else {
                    checks::size_fault(event)
                }
            };
            let fault = mapped.iter().find_map(|mapped| {
                too_long(&mapped.event).or_else(|| checks::form_fault(&mapped.event))
            });
            match fault {
                Some(fault) => events.troubles.push(SkippedSpan {
                    place: span.position,
                    span: span.shown(),
                    fault,
                }),
                None => events.events.extend(mapped),
            }
        }

        sort_by_time(&mut events.events, &spans, &tree);

        let has_no_agent = |mapped: &&MappedEvent| {
            mapped
                .event
                .attribution
                .as_ref()
                .is_none_or(|attribution| attribution.agent.is_none())
        };
        events.summary.without_agent = events.events.iter().filter(has_no_agent).count() as u64;
        events
    }

    fn event(
        &self,
        span: &Span,
        part: EventDraft<'_>,
        of_first_release: &BTreeSet<(SpanId, SpanPhase)>,
        keeps: fn(&str) -> bool,
    ) -> MappedEvent {
        let attribution = self.attribution(part.scope, keeps);
        let trace_id = if span.is_traced {
            span.trace.0.to_vec()
        } else {
            Vec::new()
        };
        let span_id = if span.is_traced {
            span.id.0.to_vec()
        } else {
            Vec::new()
        };

        let event = v1::Event {
            event_id: event_id(span, part.moment),
            tenant_id: self.tenant_id.clone(),
            observed_unix_ns: part.moment.time(span),
            vantage: self.vantage.into(),
            session: Some(part.scope.session.clone()),
            attribution: Some(attribution),
            deduplicate: false,
            history: false,
            provenance: None,
            correlation: Some(v1::Correlation {
                span_id,
                trace_id,
                parent_span_id: span
                    .parent
                    .map(|parent| parent.0.to_vec())
                    .unwrap_or_default(),
                semconv_version: span.conventions.clone(),
                protocol: "otlp".to_owned(),
                ..Default::default()
            }),
            payloads: Vec::new(),
            body: Some(part.body),
            ..Default::default()
        };

        let is_of_first_release = of_first_release.contains(&(span.id, part.moment));
        let EventDraft {
            moment, content, ..
        } = part;
        MappedEvent {
            trace: span.trace,
            span: span.id,
            moment,
            is_of_first_release,
            event,
            content,
            place: span.position,
            instance: span.instance,
        }
    }

    fn attribution(&self, scope: SessionScope<'_>, keeps: fn(&str) -> bool) -> v1::Attribution {
        let named = || {
            scope.user.map(|user| {
                if keeps(user) {
                    user.to_owned()
                } else {
                    self.pseudonyms.subject(&self.issuer, user)
                }
            })
        };
        let initiator = self
            .own
            .person
            .clone()
            .or_else(named)
            .map(|subject| v1::Principal {
                kind: v1::PrincipalKind::Human.into(),
                issuer: self.issuer.clone(),
                subject,
                display_ref: String::new(),
            });

        let agent = scope.agent.cloned();
        let is_whole = initiator.is_some() && agent.is_some();
        let unattributed = if is_whole {
            v1::UnattributedReason::Unspecified
        } else {
            v1::UnattributedReason::NoIdentityInSource
        };
        v1::Attribution {
            initiator,
            agent,
            unattributed: unattributed.into(),
            ..Default::default()
        }
    }
}

/// Sorts events by time. Among events of the same instant, an outer span begins first and ends
/// last.
fn sort_by_time(events: &mut [MappedEvent], spans: &[Span], tree: &SpanTree) {
    let ranks: HashMap<SpanId, usize> = tree
        .order
        .iter()
        .zip(1..)
        .filter_map(|(at, rank)| Some((spans.get(*at)?.id, rank)))
        .collect();

    events.sort_by_key(|mapped| {
        let rank = ranks.get(&mapped.span).copied().unwrap_or_default();
        let is_end = mapped.moment > SpanPhase::Intended;
        let rank = if is_end { usize::MAX - rank } else { rank };
        (mapped.event.observed_unix_ns, is_end, rank, mapped.moment)
    });
}

fn spawned(child_session_id: String, child_agent_id: String) -> Body {
    Body::SubAgentSpawned(v1::SubAgentSpawned {
        child_session_id,
        child_agent_id,
        ..Default::default()
    })
}

impl TraceEvents {
    fn leave_out(&mut self, span: &Span) {
        self.summary.left_out += 1;
        if let Some(claims) = &span.claims {
            *self
                .summary
                .left_out_of_agents
                .entry(claims.clone())
                .or_default() += 1;
        }
    }
}

/// The context for mapping one trace.
struct TraceMapper<'a> {
    source: &'a TraceSource,
    spans: &'a [Span],
    attribution: &'a TraceAttribution,
    tree: &'a SpanTree,
    is_live: bool,
}

/// An event before its envelope is added.
struct EventDraft<'a> {
    scope: SessionScope<'a>,
    moment: SpanPhase,
    body: Body,
    content: Vec<EventContent>,
}

impl<'a> EventDraft<'a> {
    fn new(scope: SessionScope<'a>, moment: SpanPhase, body: Body) -> Self {
        Self {
            scope,
            moment,
            body,
            content: Vec::new(),
        }
    }

    fn with(mut self, span: &Span, fields: &[(Field, &'static str)]) -> Self {
        let text = |field: Field, name: &str| {
            let text = match span.get(field)? {
                serde_json::Value::String(text) => text.clone(),
                value => value.to_string(),
            };
            match field {
                // A person may paste anything into a prompt.
                Field::InputMessages if name != PROMPT => messages::user_text(&text),
                Field::OutputMessages => messages::without_transcript(&text),
                _ => Some(text),
            }
        };
        self.content = fields
            .iter()
            .filter_map(|(field, name)| {
                Some(EventContent {
                    name,
                    text: text(*field, name)?,
                })
            })
            .collect();
        self
    }
}

impl<'a> TraceMapper<'a> {
    fn parts(
        &mut self,
        at: usize,
        span: &Span,
        classifier: &mut CallClassifier<'_>,
    ) -> Vec<EventDraft<'a>> {
        let Some(scope) = self.attribution.inside_of(at) else {
            return Vec::new();
        };

        let one = |body: Body| vec![EventDraft::new(scope, SpanPhase::Happened, body)];
        match span.act {
            Some(SpanRole::Agent | SpanRole::Workflow) => self.run(at, span, scope),
            Some(SpanRole::ModelCall) => vec![bodies::model_call(span, scope)],
            Some(SpanRole::ToolCall) => bodies::tool_call(span, scope, classifier, self.is_live),
            Some(SpanRole::Plan) if span.signal == Signal::Log => {
                vec![bodies::prompt(span, scope)]
            }
            Some(SpanRole::Plan) => vec![bodies::plan(span, scope)],
            Some(SpanRole::AgentMade) => one(Body::AgentSeen(v1::AgentSeen {
                description: span.text_or_empty(Field::AgentDescription),
            })),
            Some(SpanRole::Retrieval) => vec![bodies::retrieval(span, scope)],
            Some(SpanRole::ResourceRead) => one(bodies::resource_read(span)),
            Some(SpanRole::Memory(verb)) => one(bodies::memory(span, verb)),
            Some(SpanRole::Connection) => one(bodies::connection(span)),
            Some(SpanRole::HandOver) => self
                .hand_over(span)
                .into_iter()
                .map(|body| EventDraft::new(scope, SpanPhase::Happened, body))
                .collect(),
            Some(SpanRole::Decision | SpanRole::Detail | SpanRole::Step) | None => Vec::new(),
        }
    }

    fn run(&self, at: usize, span: &Span, scope: SessionScope<'a>) -> Vec<EventDraft<'a>> {
        let mut parts: Vec<_> = self.call(at, span, scope).into_iter().collect();
        if !crate::attribution::is_remote(span, at, self.tree) {
            parts.extend(bodies::run(span, scope));
        }
        parts
    }

    /// Returns the event by which the caller of a run spawned it.
    fn call(&self, at: usize, span: &Span, scope: SessionScope<'a>) -> Option<EventDraft<'a>> {
        let opens = self.attribution.opens(at);
        if !opens && !crate::attribution::is_remote(span, at, self.tree) {
            return None;
        }

        let around = self.attribution.around_of(at)?;
        let called = crate::attribution::agent(span)
            .map(|agent| agent.agent_id)
            .unwrap_or_default();
        let child_session_id = if opens {
            scope.session.session_id.clone()
        } else {
            String::new()
        };
        Some(EventDraft::new(
            around,
            SpanPhase::Spawned,
            spawned(child_session_id, called),
        ))
    }

    /// Returns the links that were still unknown when the span's own events were emitted.
    fn deferred_links(&self, at: usize, span: &Span) -> Vec<EventDraft<'a>> {
        let Some(scope) = self.attribution.inside_of(at) else {
            return Vec::new();
        };
        let link = match &span.deferred_link {
            DeferredLink::Nothing => None,
            DeferredLink::Caller => self.call(at, span, scope),
            DeferredLink::Agent(session) => scope.agent.map(|_| {
                EventDraft::new(
                    scope,
                    SpanPhase::Spawned,
                    spawned(session.clone(), String::new()),
                )
            }),
        };
        link.into_iter().collect()
    }

    fn hand_over(&self, span: &Span) -> Option<Body> {
        let target = span.id(Field::Target)?;
        let to_session_id = self
            .attribution
            .begun_by(&target, span.start_unix_ns, self.spans)
            .unwrap_or_default()
            .to_owned();
        let to = v1::Principal {
            kind: v1::PrincipalKind::Agent.into(),
            issuer: self.source.issuer.clone(),
            subject: target,
            display_ref: String::new(),
        };
        Some(Body::HandedOff(v1::HandedOff {
            to: Some(to),
            to_session_id,
            ..Default::default()
        }))
    }
}
