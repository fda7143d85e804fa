//! Attribution in streaming mode, while more spans may arrive: an agent has one session per
//! conversation, whatever its ancestors are.

use std::collections::HashMap;

use proofline_proto::v1;

use super::{TraceAttribution, TraceDefaults, alias, joined};
use crate::{
    dialects::{Dialect, fields::Field},
    span::Span,
    tree::SpanTree,
};

impl TraceAttribution {
    /// Attributes each span to a session and agent. `own` is the default where a span names no
    /// agent.
    pub(crate) fn live(spans: &[Span], tree: &SpanTree, own: Option<&str>) -> Self {
        let mut this = Self::with_defaults(spans, tree, &TraceDefaults::default());
        let own = own.map(|id| {
            this.agents.push(v1::Agent {
                agent_id: id.to_owned(),
                name: id.to_owned(),
                ..Default::default()
            });
            this.agents.len() - 1
        });

        // Parents come first in this order, so each span can inherit these two from its parent.
        let mut conversations: Vec<Option<String>> = vec![None; spans.len()];
        let mut sub_agents = conversations.clone();
        let mut opened = HashMap::new();
        for &at in &tree.order {
            let Some(span) = spans.get(at) else { continue };
            let above = || conversations.get(tree.parent(at)?)?.clone();
            let conversation = span.id(Field::Conversation).or_else(above);
            // A sub-agent acts as the caller's own agent, as it does for its hooks.
            let sub_agent = own.and_then(|_| {
                span.sub_agent()
                    .or_else(|| sub_agents.get(tree.parent(at)?)?.clone())
            });

            let mut session = |this: &mut Self, agent: Option<usize>| {
                let is_own = agent.is_some() && agent == own;
                let agent = agent
                    .and_then(|agent| this.agents.get(agent))
                    .map(|agent| agent.agent_id.clone());
                // The conversation of a coding agent is its own, and its hooks know it by this name
                // alone.
                let is_alone = is_own && span.dialect.is_some_and(Dialect::is_of_a_coding_agent);
                match conversation.as_deref() {
                    Some(conversation) if is_alone => {
                        this.as_for_hooks(span, conversation, sub_agent.as_deref(), &mut opened)
                    }
                    conversation => {
                        this.attribute_agent(span, conversation, agent.as_deref(), &mut opened)
                    }
                }
            };

            let acting_agent = |named: Option<usize>| {
                if sub_agent.is_some() {
                    own
                } else {
                    named.or(own)
                }
            };
            let inside = acting_agent(this.inside.get(at).and_then(|slot| slot.agent));
            let around = acting_agent(this.around.get(at).and_then(|slot| slot.agent));
            let inner = session(&mut this, inside);
            // A run with no known enclosing agent has no initiator.
            let outer = if around.is_some() {
                session(&mut this, around)
            } else {
                inner
            };

            if let Some(slot) = this.inside.get_mut(at) {
                slot.agent = inside;
                slot.session = inner;
            }
            if let Some(slot) = this.around.get_mut(at) {
                slot.agent = around;
                slot.session = outer;
            }
            if let Some(slot) = conversations.get_mut(at) {
                *slot = conversation;
            }
            if let Some(slot) = sub_agents.get_mut(at) {
                *slot = sub_agent;
            }
        }
        this
    }

    /// Returns the session of a coding agent, or that of its sub-agent below it.
    fn as_for_hooks(
        &mut self,
        span: &Span,
        conversation: &str,
        sub_agent: Option<&str>,
        opened: &mut HashMap<String, usize>,
    ) -> usize {
        let session_id =
            sub_agent.map_or_else(|| conversation.to_owned(), |id| joined(conversation, id));
        let at = self.named(span, session_id, Some(conversation), opened);
        if sub_agent.is_some()
            && let Some(session) = self.sessions.get_mut(at)
        {
            conversation.clone_into(&mut session.parent_session_id);
        }
        at
    }

    fn attribute_agent(
        &mut self,
        span: &Span,
        conversation: Option<&str>,
        agent: Option<&str>,
        opened: &mut HashMap<String, usize>,
    ) -> usize {
        let trace = hex::encode(span.trace.0);
        let session_id = match agent {
            Some(agent) => joined(conversation.unwrap_or(&trace), agent),
            // An unattributed span joins no other session.
            None => joined(&trace, &hex::encode(span.id.0)),
        };
        self.named(span, session_id, conversation, opened)
    }

    fn named(
        &mut self,
        span: &Span,
        session_id: String,
        conversation: Option<&str>,
        opened: &mut HashMap<String, usize>,
    ) -> usize {
        let trace = hex::encode(span.trace.0);
        if let Some(&known) = opened.get(&session_id) {
            return known;
        }

        let mut aliases: Vec<_> = span
            .is_traced
            .then(|| alias(v1::AliasKind::OtelTrace, trace))
            .into_iter()
            .collect();
        aliases
            .extend(conversation.map(|id| alias(v1::AliasKind::GenaiConversation, id.to_owned())));
        let at = self.open(v1::SessionRef {
            session_id: session_id.clone(),
            aliases,
            ..Default::default()
        });
        opened.insert(session_id, at);
        at
    }
}
