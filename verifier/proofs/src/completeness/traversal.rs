//! Lineage traversal: derives from the entries alone which lists belong to the answer, and in which
//! order.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::Dimension;
use thiserror::Error;

use super::entry_keys::EntryKeys;
use super::key::EntryKey;
use super::links::link_keys;
use super::query::{Direction, LineageQuery};
use crate::check::{Outcome, Refusal};
use crate::coordinate::EntryIndex;
use crate::entry::LogEntry;

/// The lists of an answer differ from those that its query's traversal requires.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TraversalError {
    /// A list that is unexpected, or out of order.
    #[error("found the list of {found}, expected that of {expected}")]
    OtherList {
        /// The key in the answer.
        found: EntryKey,
        /// The key that the traversal requires.
        expected: EntryKey,
    },
    /// A list after the traversal has finished.
    #[error("the list of {0} is not required by the query")]
    StrayList(EntryKey),
    /// The answer ends before a required list.
    #[error("the answer ends without the list of {0}")]
    NoList(EntryKey),
    #[error("entry {index} does not carry {key}")]
    NotCarried {
        /// The entry.
        index: EntryIndex,
        /// Key of the list.
        key: EntryKey,
    },
}

impl Refusal for TraversalError {
    fn outcome(&self) -> Outcome {
        Outcome::Failed
    }
}

/// A key that an answer reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineageNode {
    /// The key.
    pub key: EntryKey,
    /// Steps from the nearest start.
    pub distance: u32,
}

/// A lineage edge, established by an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineageEdge {
    /// The key whose list held the entry.
    pub from: EntryKey,
    /// The key that it leads to.
    pub to: EntryKey,
    /// The first entry that establishes it.
    pub by: EntryIndex,
}

/// The interned id of a key in this traversal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct NodeId(u32);

impl NodeId {
    fn index(self) -> usize {
        self.0 as usize
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum StepDirection {
    Nowhere,
    Up,
    Down,
}

/// A node with a direction. Starts have distance 0, and nothing else has.
#[derive(Clone, Copy, Debug)]
struct WalkState {
    node: NodeId,
    way: StepDirection,
    distance: u32,
}

/// An entry's keys and edges: enough to traverse it again when another list includes it, without
/// keeping the entry.
#[derive(Debug, Default)]
struct EntryLinks {
    carried: Box<[NodeId]>,
    own_session: Option<NodeId>,
    up: Box<[NodeId]>,
    down: Box<[NodeId]>,
}

/// A cursor over the lists of the current state.
#[derive(Debug)]
struct ListCursor {
    state: WalkState,
    lists: Vec<NodeId>,
    at: usize,
    taken: Vec<u64>,
}

/// The breadth-first traversal of one answer. It keeps a few integers per entry, not the entries.
#[derive(Debug)]
pub(super) struct Traversal {
    direction: Direction,
    depth: u32,
    kinds: BTreeSet<Dimension>,
    has_link_starts: bool,
    numbers: BTreeMap<EntryKey, NodeId>,
    keys: Vec<EntryKey>,
    states: Vec<WalkState>,
    reached: BTreeSet<(NodeId, StepDirection)>,
    next_state: usize,
    cursor: Option<ListCursor>,
    /// Lists already received, with their indexes within the window.
    received: BTreeMap<NodeId, Vec<u64>>,
    links: BTreeMap<u64, EntryLinks>,
    steps: BTreeSet<(NodeId, NodeId)>,
    nodes: Vec<LineageNode>,
    edges: Vec<LineageEdge>,
}

impl Traversal {
    /// Starts from the start keys of a query.
    pub(super) fn new(question: &LineageQuery) -> Self {
        let mut traversal = Self {
            direction: question.direction,
            depth: question.depth,
            kinds: question.kinds.clone(),
            has_link_starts: question
                .starts
                .iter()
                .any(|key| key.dimension == Dimension::Link),
            numbers: BTreeMap::new(),
            keys: Vec::new(),
            states: Vec::new(),
            reached: BTreeSet::new(),
            next_state: 0,
            cursor: None,
            received: BTreeMap::new(),
            links: BTreeMap::new(),
            steps: BTreeSet::new(),
            nodes: Vec::new(),
            edges: Vec::new(),
        };

        let ways: &[StepDirection] = match question.direction {
            Direction::None => &[StepDirection::Nowhere],
            Direction::Up => &[StepDirection::Up],
            Direction::Down => &[StepDirection::Down],
            Direction::Both => &[StepDirection::Up, StepDirection::Down],
        };
        for start in &question.starts {
            let node = traversal.number(start);
            ways.iter().for_each(|way| traversal.reach(node, *way, 0));
        }
        traversal
    }

    /// Records an entry's keys and edges.
    pub(super) fn record_entry(&mut self, index: EntryIndex, entry: &LogEntry) {
        let mut keys = EntryKeys::from_entry(entry);
        if self.has_link_starts {
            keys.carried.extend(link_keys(entry));
        }

        let mut numbers =
            |keys: &BTreeSet<EntryKey>| keys.iter().map(|key| self.number(key)).collect();
        let links = EntryLinks {
            carried: numbers(&keys.carried),
            own_session: None,
            up: numbers(&keys.up),
            down: numbers(&keys.down),
        };
        let own_session = keys.own_session.as_ref().map(|key| self.number(key));
        self.links.insert(
            index.0,
            EntryLinks {
                own_session,
                ..links
            },
        );
    }

    /// Returns whether an entry was seen already.
    pub(super) fn has_entry(&self, index: EntryIndex) -> bool {
        self.links.contains_key(&index.0)
    }

    /// Returns the key of the list that must come next; `None` if the traversal is finished.
    pub(super) fn expected(&mut self) -> Option<EntryKey> {
        loop {
            if let Some(list) = self
                .cursor
                .as_ref()
                .and_then(|cursor| cursor.lists.get(cursor.at).copied())
            {
                // A list is sent only once, even if the traversal reaches its key in both
                // directions.
                if !self.received.contains_key(&list) {
                    return self.keys.get(list.index()).cloned();
                }
                self.follow_given(list);
                continue;
            }

            let state = *self.states.get(self.next_state)?;
            self.next_state += 1;
            let lists = if self.is_read(state) {
                self.lists_of(state)
            } else {
                Vec::new()
            };
            self.cursor = Some(ListCursor {
                state,
                lists,
                at: 0,
                taken: Vec::new(),
            });
        }
    }

    /// Returns the reached nodes whose lists are still to be read, starting with the current one.
    pub(super) fn pending(&self) -> impl Iterator<Item = &EntryKey> {
        let states = self.states.iter().skip(self.next_state.saturating_sub(1));
        states
            .filter(|state| self.is_read(**state))
            .filter_map(|state| self.keys.get(state.node.index()))
    }

    /// Processes the next entry of the expected list.
    pub(super) fn take(&mut self, index: EntryIndex) -> Result<(), TraversalError> {
        let Some(cursor) = &mut self.cursor else {
            return Ok(());
        };
        let Some(list) = cursor.lists.get(cursor.at).copied() else {
            return Ok(());
        };

        cursor.taken.push(index.0);
        let state = cursor.state;

        // The keys were derived from the entry itself, which rules out a list that is padded with
        // other entries.
        if !self
            .links
            .get(&index.0)
            .is_some_and(|links| links.carried.contains(&list))
        {
            let key = self.keys.get(list.index()).cloned();
            return key.map_or(Ok(()), |key| Err(TraversalError::NotCarried { index, key }));
        }

        self.follow(state, list, index.0);
        Ok(())
    }

    /// Ends the expected list.
    pub(super) fn close_list(&mut self) {
        if let Some(cursor) = &mut self.cursor {
            if let Some(list) = cursor.lists.get(cursor.at) {
                self.received
                    .insert(*list, std::mem::take(&mut cursor.taken));
            }
            cursor.at += 1;
        }
    }

    /// Drains the nodes and edges found since the last call.
    pub(super) fn drain_found(&mut self) -> (Vec<LineageNode>, Vec<LineageEdge>) {
        (
            std::mem::take(&mut self.nodes),
            std::mem::take(&mut self.edges),
        )
    }

    fn number(&mut self, key: &EntryKey) -> NodeId {
        if let Some(number) = self.numbers.get(key) {
            return *number;
        }
        // A ledger of 2^32 keys would not fit an answer.
        let number = NodeId(u32::try_from(self.keys.len()).unwrap_or(u32::MAX));
        self.keys.push(key.clone());
        self.numbers.insert(key.clone(), number);
        number
    }

    fn dimension(&self, node: NodeId) -> Dimension {
        self.keys
            .get(node.index())
            .map_or(Dimension::Unspecified, |key| key.dimension)
    }

    /// Returns whether the answer must have the lists of a state. A start always needs them, and
    /// any other node only if the traversal can continue from it.
    fn is_read(&self, state: WalkState) -> bool {
        state.distance == 0
            || (state.distance < self.depth && has_edges(self.dimension(state.node), state.way))
    }

    /// Returns the lists of a state. Going down from a session also needs the list of its children.
    fn lists_of(&mut self, state: WalkState) -> Vec<NodeId> {
        let parents = self
            .keys
            .get(state.node.index())
            .filter(|key| key.dimension == Dimension::Session && state.way == StepDirection::Down)
            .map(|key| EntryKey {
                dimension: Dimension::ParentSession,
                ..key.clone()
            });
        let parents = parents.map(|key| self.number(&key));
        [state.node].into_iter().chain(parents).collect()
    }

    /// Traverses a list again that was received for another state.
    fn follow_given(&mut self, list: NodeId) {
        let Some(state) = self.cursor.as_ref().map(|cursor| cursor.state) else {
            return;
        };

        let indexes = self.received.remove(&list).unwrap_or_default();
        for index in &indexes {
            self.follow(state, list, *index);
        }
        self.received.insert(list, indexes);
        if let Some(cursor) = &mut self.cursor {
            cursor.at += 1;
        }
    }

    /// Follows the edges of one entry in a state's list.
    fn follow(&mut self, state: WalkState, list: NodeId, index: u64) {
        let Some(links) = self.links.get(&index) else {
            return;
        };
        let next = next_nodes(
            links,
            state,
            self.dimension(state.node),
            self.dimension(list),
        );
        for node in next {
            self.step(state, node, index);
        }
    }

    fn step(&mut self, from: WalkState, to: NodeId, by: u64) {
        let distance = from.distance + 1;
        let dimension = self.dimension(to);
        if distance > self.depth || !(self.kinds.is_empty() || self.kinds.contains(&dimension)) {
            return;
        }

        if from.node != to && self.steps.insert((from.node, to)) {
            let ends = (
                self.keys.get(from.node.index()).cloned(),
                self.keys.get(to.index()).cloned(),
            );
            if let (Some(from), Some(to)) = ends {
                self.edges.push(LineageEdge {
                    from,
                    to,
                    by: EntryIndex(by),
                });
            }
        }

        self.reach(to, from.way, distance);
        if self.direction == Direction::Both
            && from.way == StepDirection::Up
            && dimension == Dimension::Session
        {
            self.reach(to, StepDirection::Down, distance);
        }
    }

    fn reach(&mut self, node: NodeId, way: StepDirection, distance: u32) {
        let is_new = [
            StepDirection::Nowhere,
            StepDirection::Up,
            StepDirection::Down,
        ]
        .iter()
        .all(|way| !self.reached.contains(&(node, *way)));

        if self.reached.insert((node, way)) {
            self.states.push(WalkState {
                node,
                way,
                distance,
            });
        }
        if let Some(key) = self.keys.get(node.index()).filter(|_| is_new) {
            self.nodes.push(LineageNode {
                key: key.clone(),
                distance,
            });
        }
    }
}

/// Returns whether such a node has outgoing edges, according to the table in section 17.5.
fn has_edges(node: Dimension, way: StepDirection) -> bool {
    use Dimension::{
        Agent, Collector, Credential, ParentSession, Principal, Resource, Rule, Server, Session,
        System, Tool, Unspecified,
    };
    match (node, way) {
        (_, StepDirection::Nowhere)
        | (
            Unspecified | ParentSession | Dimension::Kind | Dimension::Activity | Dimension::Link,
            _,
        ) => false,
        (Session | Credential | Collector | Rule, StepDirection::Up | StepDirection::Down) => true,
        (Resource | Tool | Server | System, way) => way == StepDirection::Up,
        (Principal | Agent, way) => way == StepDirection::Down,
    }
}

/// The next nodes of one entry, by dimension and value.
fn next_nodes(
    links: &EntryLinks,
    state: WalkState,
    node: Dimension,
    list: Dimension,
) -> Vec<NodeId> {
    let own = links.own_session;
    match (node, state.way) {
        (Dimension::Session, StepDirection::Up) if own == Some(state.node) => links.up.to_vec(),
        (Dimension::Session, StepDirection::Up) => own.into_iter().collect(),
        (Dimension::Session, StepDirection::Down) if list == Dimension::ParentSession => {
            own.into_iter().collect()
        }
        (Dimension::Session, StepDirection::Down) if own == Some(state.node) => links.down.to_vec(),
        (Dimension::Session, _) => Vec::new(),
        (node, way) if has_edges(node, way) => own.into_iter().collect(),
        (_, _) => Vec::new(),
    }
}
