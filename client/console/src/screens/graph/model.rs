//! Who acted for whom, and what each agent reached or only tried to reach.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::{self, Classification, Dimension, OutcomeStatus, event::Body};
use proofline_verifier::{EntryKeys, LogEntry};
use proofline_views::{
    action::Reach,
    entry::session_of,
    lineage::{LiveLineage, principal_key},
};

/// From left to right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Column {
    Person,
    Agent,
    SubAgent,
    DeeperAgent,
    Tool,
    Data,
}

/// An agent has a node for each column in which it has a session.
pub(super) type Node = (Column, String);

#[derive(Clone, Default)]
pub(super) struct Usage<'a> {
    pub(super) reached: u64,
    pub(super) blocked: u64,
    pub(super) ran_despite_block: u64,
    pub(super) classification: Classification,
    pub(super) sessions: BTreeSet<&'a str>,
    /// Whether the query starts here.
    pub(super) is_start: bool,
    pub(super) person: Option<&'a v1::Principal>,
}

#[derive(Default)]
pub(super) struct Graph<'a> {
    pub(super) nodes: BTreeMap<Node, Usage<'a>>,
    /// The furthest that any call along an edge came. `None` is a delegation.
    pub(super) edges: BTreeMap<(Node, Node), Option<Reach>>,
}

impl Usage<'_> {
    pub(super) fn reach(&self) -> Option<Reach> {
        let counts = [
            (self.ran_despite_block, Reach::RanDespiteBlock),
            (self.reached, Reach::Reached),
            (self.blocked, Reach::Blocked),
        ];
        counts
            .into_iter()
            .find(|(count, _)| *count > 0)
            .map(|(_, reach)| reach)
    }
}

impl<'a> Graph<'a> {
    pub(super) fn new(lineage: &'a LiveLineage) -> Self {
        let mut graph = Self::default();
        let mut agents = BTreeMap::<&str, Node>::new();
        let tree = lineage.tree(|_, session| {
            !session
                .above()
                .any(|above| lineage.sessions.contains_key(above))
        });
        for (depth, id, session) in &tree {
            let column = [Column::Agent, Column::SubAgent]
                .get(*depth)
                .copied()
                .unwrap_or(Column::DeeperAgent);
            let agent = graph.actor((column, session.agent.clone()), id);
            // A sub-agent acts for the person of its parent, unless it names another.
            let inherits = session
                .above()
                .filter_map(|above| lineage.sessions.get(above))
                .any(|above| above.initiator == session.initiator);
            let person = if inherits {
                None
            } else {
                session.initiator.as_ref()
            };
            graph.delegate(person, &agent, id);
            agents.insert(id, agent);
        }

        for (_, id, session) in &tree {
            session
                .above()
                .for_each(|above| graph.link(agents.get(above.as_str()), agents.get(id), None));
        }

        // An outcome that belongs to an intent is drawn with that intent.
        let paired: BTreeSet<_> = lineage
            .calls()
            .iter()
            .flat_map(|it| &it.ends)
            .filter(|it| it.is_outcome())
            .map(|it| it.index)
            .collect();
        // A call that several sources report is drawn once.
        for entry in lineage.entries.values().filter(|entry| {
            !paired.contains(&entry.index.0)
                && entry.same_call_as().is_none()
                && !lineage.calls().is_repeat(entry.index.0)
        }) {
            graph.add(lineage, entry, &agents);
        }

        for ((column, id), usage) in &mut graph.nodes {
            let dimension = match column {
                Column::Person => Dimension::Principal,
                Column::Agent | Column::SubAgent | Column::DeeperAgent => Dimension::Agent,
                Column::Tool => Dimension::Tool,
                Column::Data => Dimension::Resource,
            };
            usage.classification = lineage
                .usage()
                .get(&dimension)
                .and_then(|all| all.get(id))
                .map_or_else(Default::default, |reached| reached.classification);
            usage.is_start = lineage
                .starts
                .iter()
                .any(|key| match (key.dimension, dimension) {
                    (Dimension::Session, Dimension::Agent) => {
                        usage.sessions.contains(key.value.as_str())
                    }
                    (start, own) => start == own && key.value == *id,
                });
        }

        graph
    }

    fn add(
        &mut self,
        lineage: &'a LiveLineage,
        entry: &'a LogEntry,
        agents: &BTreeMap<&str, Node>,
    ) {
        let Some((event, body)) = entry
            .event
            .as_ref()
            .and_then(|event| Some((event, event.body.as_ref()?)))
        else {
            return;
        };

        let accessed = |outcome: &v1::ActionOutcome| -> Vec<_> {
            outcome
                .accesses
                .iter()
                .filter_map(|access| {
                    Some((
                        access.resource.as_ref()?.uri.clone(),
                        access.status() == OutcomeStatus::Denied,
                    ))
                })
                .collect()
        };
        // An access or the use of a credential reports what has already happened, so its verdict
        // stopped nothing.
        let happened = if lineage.action(entry).is_blocked() {
            Reach::RanDespiteBlock
        } else {
            Reach::Reached
        };

        let (tool, reach, resources): (_, _, Vec<(String, bool)>) = match body {
            Body::ActionIntent(intent) => {
                let action = lineage.action(entry).value;
                let tool = intent.tool.as_ref().filter(|tool| !tool.name.is_empty());
                let tool = tool.map(|tool| {
                    if tool.server_id.is_empty() {
                        tool.name.clone()
                    } else {
                        format!("{}/{}", tool.server_id, tool.name)
                    }
                });
                let named = intent
                    .resources
                    .iter()
                    .map(|resource| (resource.uri.clone(), false));
                let reach = action.reach();
                let reported = action
                    .outcome
                    .iter()
                    .flat_map(|outcome| accessed(outcome.report));
                (tool, reach, named.chain(reported).collect())
            }
            Body::ActionOutcome(outcome) => {
                let reach = if outcome.status() == OutcomeStatus::Denied {
                    Reach::Blocked
                } else {
                    Reach::Reached
                };
                (None, reach, accessed(outcome))
            }
            Body::DataAccess(access) => (
                None,
                happened,
                access
                    .resource
                    .iter()
                    .map(|resource| {
                        (
                            resource.uri.clone(),
                            access.status() == OutcomeStatus::Denied,
                        )
                    })
                    .collect(),
            ),
            Body::MemoryAccess(_) | Body::CredentialUsed(_) => {
                let keys = EntryKeys::from_entry(entry)
                    .carried
                    .into_iter()
                    .filter(|key| key.dimension == Dimension::Resource);
                (None, happened, keys.map(|key| (key.value, false)).collect())
            }
            Body::HandedOff(handoff) => {
                return self.link(
                    agents.get(session_of(entry)),
                    agents.get(handoff.to_session_id.as_str()),
                    None,
                );
            }
            _ => return,
        };

        let mut from = agents.get(session_of(entry)).cloned().unwrap_or_else(|| {
            let attribution = event.attribution.as_ref();
            let agent_id = attribution
                .and_then(|attribution| attribution.agent.as_ref())
                .map_or_else(String::new, |agent| agent.agent_id.clone());
            let initiator = attribution.and_then(|attribution| attribution.initiator.as_ref());

            let agent = self.actor((Column::Agent, agent_id), "");
            self.delegate(initiator, &agent, "");
            agent
        });
        if let Some(tool) = tool {
            from = self.call(&from, (Column::Tool, tool), reach);
        }

        // What an outcome says about a resource comes later, and replaces what its intent says.
        let resources: BTreeMap<_, _> = resources
            .into_iter()
            .filter(|(uri, _)| !uri.is_empty())
            .collect();
        for (uri, is_denied) in resources {
            let reach = if is_denied { Reach::Blocked } else { reach };
            self.call(&from, (Column::Data, uri), reach);
        }
    }

    fn actor(&mut self, node: Node, session: &'a str) -> Node {
        let usage = self.nodes.entry(node.clone()).or_default();
        if !session.is_empty() {
            usage.sessions.insert(session);
        }
        node
    }

    fn delegate(&mut self, person: Option<&'a v1::Principal>, agent: &Node, session: &'a str) {
        let Some(person) = person.filter(|person| !person.subject.is_empty()) else {
            return;
        };

        let node = self.actor((Column::Person, principal_key(person)), session);
        self.link(Some(&node), Some(agent), None);
        self.nodes.entry(node).or_default().person = Some(person);
    }

    fn call(&mut self, from: &Node, to: Node, reach: Reach) -> Node {
        let usage = self.nodes.entry(to.clone()).or_default();
        *match reach {
            Reach::Blocked => &mut usage.blocked,
            Reach::Reached => &mut usage.reached,
            Reach::RanDespiteBlock => &mut usage.ran_despite_block,
        } += 1;
        self.link(Some(from), Some(&to), Some(reach));
        to
    }

    fn link(&mut self, from: Option<&Node>, to: Option<&Node>, reach: Option<Reach>) {
        if let Some((from, to)) = from.zip(to) {
            let known = self
                .edges
                .entry((from.min(to).clone(), from.max(to).clone()))
                .or_default();
            *known = reach.max(*known);
        }
    }
}
