//! Attributes each span to an agent, a user and a session.
//!
//! An agent's run has its own session, a child of the one that called it. A span outside any run is
//! unattributed unless the source names its agent: an append-only log must not guess.

mod live;

use std::collections::{BTreeSet, HashMap};

use proofline_format::limits::ID_BYTES_MAX;
use proofline_proto::v1;

use crate::{
    dialects::{Dialect, fields::Field, roles::SpanRole},
    phase::{SpanPhase, event_id},
    raw::SpanSide,
    span::Span,
    tree::SpanTree,
};

/// The session, agent and user of a span, as indexes into `TraceAttribution`.
#[derive(Clone, Copy, Debug, Default)]
struct SpanAttribution {
    session: usize,
    agent: Option<usize>,
    user: Option<usize>,
    /// Whether an agent's run lies around it.
    is_in_run: bool,
    is_in_workflow: bool,
}

/// The attribution of all spans of a trace.
#[derive(Debug, Default)]
pub(crate) struct TraceAttribution {
    sessions: Vec<v1::SessionRef>,
    agents: Vec<v1::Agent>,
    users: Vec<String>,
    around: Vec<SpanAttribution>,
    inside: Vec<SpanAttribution>,
    by_conversation: HashMap<String, usize>,
    by_actor: HashMap<(usize, String), usize>,
}

/// Trace-wide values, for spans that have none of their own.
#[derive(Default)]
struct TraceDefaults {
    conversation: Option<String>,
    user: Option<String>,
    /// The agent of all runs, where they are of one.
    agent: Option<String>,
}

impl TraceAttribution {
    pub(crate) fn new(spans: &[Span], tree: &SpanTree) -> Self {
        Self::with_defaults(spans, tree, &TraceDefaults::from_spans(spans, tree))
    }

    fn with_defaults(spans: &[Span], tree: &SpanTree, defaults: &TraceDefaults) -> Self {
        let blank = vec![SpanAttribution::default(); spans.len()];
        let mut this = Self {
            around: blank.clone(),
            inside: blank,
            ..Self::default()
        };

        // Parents come first in this order, so each span can inherit from its parent.
        for &at in &tree.order {
            let Some(span) = spans.get(at) else { continue };
            let above = tree
                .parent(at)
                .and_then(|parent| this.inside.get(parent))
                .copied();
            let around = this.around(span, above, defaults);
            let inside = this.inside(span, at, around, tree, spans, defaults);

            if let Some(slot) = this.around.get_mut(at) {
                *slot = around;
            }
            if let Some(slot) = this.inside.get_mut(at) {
                *slot = inside;
            }
        }
        this
    }

    /// Returns the session that a span's own events belong to, and who acts in it.
    pub(crate) fn inside_of(&self, at: usize) -> Option<SessionScope<'_>> {
        self.scope(self.inside.get(at)?)
    }

    /// Returns the session that a span was called from.
    pub(crate) fn around_of(&self, at: usize) -> Option<SessionScope<'_>> {
        self.scope(self.around.get(at)?)
    }

    /// Tells whether a span begins a session.
    pub(crate) fn opens(&self, at: usize) -> bool {
        self.inside
            .get(at)
            .zip(self.around.get(at))
            .is_some_and(|(inside, around)| inside.session != around.session)
    }

    fn scope(&self, attribution: &SpanAttribution) -> Option<SessionScope<'_>> {
        Some(SessionScope {
            session: self.sessions.get(attribution.session)?,
            agent: attribution.agent.and_then(|agent| self.agents.get(agent)),
            user: attribution
                .user
                .and_then(|user| self.users.get(user))
                .map(String::as_str),
        })
    }

    fn around(
        &mut self,
        span: &Span,
        above: Option<SpanAttribution>,
        defaults: &TraceDefaults,
    ) -> SpanAttribution {
        let conversation = span.id(Field::Conversation);
        let mut attribution = above.unwrap_or_default();
        if above.is_none() || (conversation.is_some() && !attribution.is_in_run) {
            attribution.session =
                self.outermost(span, conversation.or_else(|| defaults.conversation.clone()));
        }

        let mut user = span.id(Field::User);
        if user.is_none() && attribution.user.is_none() {
            user.clone_from(&defaults.user);
        }
        if let Some(user) = user {
            attribution.user = Some(self.users.len());
            self.users.push(user);
        }
        attribution
    }

    /// Returns the session of a conversation; without one the trace is the session.
    fn outermost(&mut self, span: &Span, conversation: Option<String>) -> usize {
        let trace = hex::encode(span.trace.0);
        let id = conversation.clone().unwrap_or_else(|| trace.clone());
        if let Some(&known) = self.by_conversation.get(&id) {
            return known;
        }

        let mut aliases: Vec<_> = span
            .is_traced
            .then(|| alias(v1::AliasKind::OtelTrace, trace))
            .into_iter()
            .collect();
        aliases.extend(conversation.map(|id| alias(v1::AliasKind::GenaiConversation, id)));
        let at = self.open(v1::SessionRef {
            session_id: id.clone(),
            aliases,
            ..Default::default()
        });
        self.by_conversation.insert(id, at);
        at
    }

    fn open(&mut self, session: v1::SessionRef) -> usize {
        self.sessions.push(session);
        self.sessions.len() - 1
    }

    fn inside(
        &mut self,
        span: &Span,
        at: usize,
        around: SpanAttribution,
        tree: &SpanTree,
        spans: &[Span],
        defaults: &TraceDefaults,
    ) -> SpanAttribution {
        let mut attribution = around;
        let current = around
            .agent
            .and_then(|agent| self.agents.get(agent))
            .map(|agent| agent.agent_id.clone());

        match span.act {
            Some(SpanRole::Workflow) => attribution.is_in_workflow = true,
            Some(SpanRole::Agent) if is_remote(span, at, tree) => (),
            Some(SpanRole::Agent) => {
                if let Some(agent) =
                    agent(span).filter(|agent| Some(&agent.agent_id) != current.as_ref())
                {
                    // If all outermost runs of the trace are of one agent, they stay in the
                    // enclosing session.
                    let is_alone = !around.is_in_run
                        && !around.is_in_workflow
                        && defaults.agent.as_ref() == Some(&agent.agent_id);
                    if !is_alone {
                        attribution.session = self.below(around.session, span);
                    }
                    attribution.agent = Some(self.agents.len());
                    self.agents.push(agent);
                    attribution.is_in_run = true;
                }
            }
            _ => {
                self.apply_named_agent(span, at, &mut attribution, current.as_deref(), tree, spans)
            }
        }

        if attribution.agent.is_none()
            && let Some(main) = span.id(Field::MainAgent)
        {
            attribution.agent = Some(self.agents.len());
            self.agents.push(v1::Agent {
                agent_id: main.clone(),
                name: main,
                ..Default::default()
            });
        }
        attribution
    }

    /// Takes the agent that a span outside of runs names itself, and an actor wherever one is
    /// named.
    fn apply_named_agent(
        &mut self,
        span: &Span,
        at: usize,
        attribution: &mut SpanAttribution,
        current: Option<&str>,
        tree: &SpanTree,
        spans: &[Span],
    ) {
        if let Some(actor) = span.id(Field::Actor) {
            let kind = tree
                .ancestors(at)
                .filter_map(|at| spans.get(at))
                .find_map(|ancestor| ancestor.id(Field::Target));
            let is_actor =
                |agent: &v1::Agent| agent.instance_id == actor || agent.agent_id == actor;
            let is_same = attribution
                .agent
                .and_then(|agent| self.agents.get(agent))
                .is_some_and(is_actor);
            if !is_same {
                let name = kind.unwrap_or_else(|| actor.clone());
                attribution.session = self.attribute_actor(attribution.session, &actor, span);
                attribution.agent = Some(self.agents.len());
                self.agents.push(v1::Agent {
                    agent_id: name.clone(),
                    instance_id: actor,
                    name,
                    ..Default::default()
                });
            }
        } else if current.is_none()
            && span.act != Some(SpanRole::HandOver)
            && let Some(agent) = agent(span)
        {
            attribution.agent = Some(self.agents.len());
            self.agents.push(agent);
        }
    }

    /// Opens the session of a run below the one that it was called from.
    fn below(&mut self, parent: usize, span: &Span) -> usize {
        let parent = self
            .sessions
            .get(parent)
            .map(|session| session.session_id.clone())
            .unwrap_or_default();
        // A conversation that is held above is not this run's own.
        let conversation = span
            .id(Field::Conversation)
            .filter(|id| *id != parent && !self.by_conversation.contains_key(id));
        self.open(v1::SessionRef {
            session_id: conversation.unwrap_or_else(|| joined(&parent, &hex::encode(span.id.0))),
            parent_session_id: parent,
            parent_event_id: event_id(span, SpanPhase::Spawned),
            task_id: String::new(),
            aliases: vec![alias(v1::AliasKind::OtelTrace, hex::encode(span.trace.0))],
        })
    }

    /// Returns the session of an agent that only its steps name.
    fn attribute_actor(&mut self, parent: usize, actor: &str, span: &Span) -> usize {
        if let Some(&known) = self.by_actor.get(&(parent, actor.to_owned())) {
            return known;
        }

        let above = self
            .sessions
            .get(parent)
            .map(|session| session.session_id.clone())
            .unwrap_or_default();
        let aliases = vec![alias(v1::AliasKind::OtelTrace, hex::encode(span.trace.0))];
        let session = v1::SessionRef {
            session_id: joined(&above, actor),
            parent_session_id: above,
            aliases,
            ..Default::default()
        };
        let at = self.open(session);
        self.by_actor.insert((parent, actor.to_owned()), at);
        at
    }
}

/// A session, with its agent and user.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionScope<'a> {
    pub(crate) session: &'a v1::SessionRef,
    pub(crate) agent: Option<&'a v1::Agent>,
    pub(crate) user: Option<&'a str>,
}

impl TraceDefaults {
    fn from_spans(spans: &[Span], tree: &SpanTree) -> Self {
        let outermost = |field: Field| {
            let mut is_named = vec![false; spans.len()];
            let mut values = BTreeSet::new();
            for &at in &tree.order {
                let is_named_above = tree
                    .parent(at)
                    .and_then(|parent| is_named.get(parent))
                    .copied()
                    .unwrap_or_default();
                let value = if is_named_above {
                    None
                } else {
                    spans.get(at).and_then(|span| span.id(field))
                };
                if let Some(is_named) = is_named.get_mut(at) {
                    *is_named = is_named_above || value.is_some();
                }
                values.extend(value);
            }
            the_only(values)
        };

        let is_run = |at: usize| {
            spans
                .get(at)
                .is_some_and(|span| span.act == Some(SpanRole::Agent) && !is_remote(span, at, tree))
        };
        let runs = (0..spans.len()).filter(|at| is_run(*at) && !tree.ancestors(*at).any(is_run));
        let agents = runs
            .filter_map(|at| Some(agent(spans.get(at)?)?.agent_id))
            .collect();

        Self {
            conversation: outermost(Field::Conversation),
            user: outermost(Field::User),
            agent: the_only(agents),
        }
    }
}

fn the_only(mut values: BTreeSet<String>) -> Option<String> {
    values.pop_first().filter(|_| values.is_empty())
}

/// Tells whether a span shows only that an agent was called, which reports its own spans elsewhere.
pub(crate) fn is_remote(span: &Span, at: usize, tree: &SpanTree) -> bool {
    span.act == Some(SpanRole::Agent)
        && span.side == SpanSide::Client
        && span.parent.is_some()
        && !tree.has_children(at)
}

/// Returns the agent that a span names. Its id and its name come from this span and no other.
pub(crate) fn agent(span: &Span) -> Option<v1::Agent> {
    let name = span
        .id(Field::Actor)
        .or_else(|| span.id(Field::AgentName))
        .or_else(|| name_in_the_spans_name(span));
    let id = span.id(Field::AgentId);

    // Frameworks that know no ids make one up for each process or run.
    let (id, instance) = match (id, &name) {
        (Some(id), Some(name)) if uuid::Uuid::try_parse(&id).is_ok() => (name.clone(), id),
        (Some(id), _) => (id, String::new()),
        (None, name) => (name.clone()?, String::new()),
    };

    let is_of_a_model = span.dialect != Some(Dialect::Traceloop);
    Some(v1::Agent {
        agent_id: id,
        instance_id: instance,
        name: name.unwrap_or_default(),
        version: span.text_or_empty(Field::AgentVersion),
        model_provider: span
            .text(Field::Provider)
            .filter(|_| is_of_a_model)
            .unwrap_or_default(),
        model_name: span.text_or_empty(Field::RequestModel),
        ..Default::default()
    })
}

/// Some instrumentation names the agent in the span's name only.
fn name_in_the_spans_name(span: &Span) -> Option<String> {
    if span.act != Some(SpanRole::Agent) {
        return None;
    }
    let name = match span.dialect? {
        Dialect::GenAi => span.name.strip_prefix("invoke_agent ")?,
        Dialect::OpenInference => span.name.strip_suffix(".run").unwrap_or(&span.name),
        Dialect::Traceloop => span.name.strip_suffix(".agent")?,
        _ => return None,
    };
    // One SDK puts the model there.
    Some(name.to_owned())
        .filter(|name| !name.is_empty() && span.text(Field::RequestModel).as_ref() != Some(name))
}

/// Joins a parent's id and a child's. If the result would be too long, the parent's id is replaced
/// by its digest.
fn joined(above: &str, id: &str) -> String {
    let joined = format!("{above}/{id}");
    if joined.len() <= ID_BYTES_MAX {
        joined
    } else {
        format!("{}/{id}", &blake3::hash(above.as_bytes()).to_hex()[..32])
    }
}

fn alias(kind: v1::AliasKind, value: String) -> v1::Alias {
    v1::Alias {
        kind: kind.into(),
        value,
    }
}

impl TraceAttribution {
    /// Returns the session that an agent began at a time or later: where a hand-over led.
    pub(crate) fn begun_by(&self, agent: &str, since_unix_ns: u64, spans: &[Span]) -> Option<&str> {
        let begun = spans
            .iter()
            .enumerate()
            .filter(|(at, span)| span.start_unix_ns >= since_unix_ns && self.opens(*at));
        let mut scopes = begun.filter_map(|(at, _)| self.inside_of(at));
        scopes
            .find(|scope| {
                scope
                    .agent
                    .is_some_and(|candidate| candidate.agent_id == agent)
            })
            .map(|scope| scope.session.session_id.as_str())
    }
}
