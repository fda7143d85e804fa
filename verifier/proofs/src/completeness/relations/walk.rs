//! The breadth-first walk: which lists each key reads, and where their entries lead.
//!
//! The rule: the result shows only entries in the window, but follows links from any time up to the
//! horizon. A list that was not proven is reported as missing, and never taken for empty. The steps:
//!
//! 1. Queue each start, with a [`Visit`] for its direction.
//! 2. For each queued key, add its entries in the window, and read its links. Queue the keys that they
//!    lead to, unless the depth limit is reached. Each key gets each kind of visit once.
//! 3. Add the outcomes of the calls that are shown, also those after the window.
//!
//! For example, session A spawned B on Monday, and B paid on Tuesday. A walk down from A with Tuesday as
//! its window shows the payment: the spawn is not shown, but its link is followed.

mod heirs;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use proofline_proto::cut;
use proofline_proto::logs;
use proofline_proto::v1::{self, DataLinks, Dimension};

use super::lists::ProvenLists;
use super::reader::{ListReader, overlap};
use super::result::WalkResult;
use super::starts::parse;
use crate::completeness::key::EntryKey;
use crate::completeness::links::{CallPart, EventLinks, Key, link_key, link_name, readers_key};
use crate::completeness::query::{DEPTH_MAX, Direction, LineageQuery, LineageQueryError};
use crate::completeness::traversal::{LineageEdge, LineageNode};
use crate::coordinate::EntryIndex;

impl ProvenLists {
    /// Walks a query whose window is given by indexes.
    ///
    /// # Errors
    ///
    /// [`LineageQueryError`] if the query is not one of this version.
    pub fn walk(&self, message: &v1::WalkQuery) -> Result<WalkResult, LineageQueryError> {
        let query = parse(
            message
                .question
                .as_ref()
                .ok_or(LineageQueryError::Missing)?,
        )?;
        let data = DataLinks::try_from(message.data)
            .map_err(|_| LineageQueryError::Unknown("kind of link"))?;
        let instances = message
            .instances
            .iter()
            .map(EntryKey::parse)
            .collect::<Option<Vec<_>>>();
        let instances = instances
            .filter(|keys| keys.iter().all(|key| key.dimension == Dimension::Agent))
            .ok_or(LineageQueryError::Unknown("start"))?;

        let starts = query.starts.iter().chain(&instances);
        let first_log = starts.map(|start| self.first_log_of(start)).min();

        let mut walk = RelationWalk {
            reader: ListReader::new(self),
            window: query.from.0..query.to.0,
            horizon: message.horizon.max(query.to.0),
            data,
            follows_all_heirs: message.all_heirs,
            queue: VecDeque::new(),
            visited: BTreeMap::new(),
            named: BTreeSet::new(),
            linked: BTreeSet::new(),
            result: WalkResult {
                query: query.clone(),
                shown: BTreeSet::new(),
                nodes: Vec::new(),
                edges: Vec::new(),
                beyond_depth: BTreeSet::new(),
                missing: Vec::new(),
                losses: BTreeSet::new(),
                loss_logs: BTreeSet::new(),
                first_log: first_log.unwrap_or(0),
                cut_write: None,
                sessionless_call: None,
                has_skipped_heirs: false,
            },
        };

        let visits: &[Visit] = match query.direction {
            Direction::None => &[Visit::Entries],
            Direction::Up => &[Visit::Up],
            Direction::Down => &[Visit::Down],
            Direction::Both => &[Visit::Up, Visit::Down],
        };
        for start in query.starts.into_iter().map(Key::new) {
            walk.add_node(&start, 0);
            for visit in visits {
                walk.enqueue(&start, *visit, 0);
            }
        }
        walk.result.query.starts.extend(instances.clone());
        for instance in instances {
            walk.enqueue(&Key::new(instance), Visit::Instance, 0);
        }
        Ok(walk.run())
    }
}

/// What the walk does at a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Visit {
    /// Only names it.
    Name,
    /// Shows the entries of a start, and goes nowhere.
    Entries,
    Up,
    Down,
    /// Goes down from an instance of an agent.
    Instance,
    /// Goes up from a credential to the session that got it.
    Issuer,
    /// Goes down to the uses of a credential that an entry issued or handed on.
    Uses(u64),
    /// Goes to the reads of a resource or a store after an entry that wrote it.
    LaterReaders(u64),
    /// Goes down to the reads of what an entry wrote into a memory record.
    RecordReaders(u64),
    /// Goes up to the write that an entry read from a memory record.
    RecordWriter(u64),
}

struct State {
    key: Key,
    visit: Visit,
    distance: u32,
}

/// Events in log order, each with its index.
type Events<'a> = Vec<(u64, &'a EventLinks)>;

struct RelationWalk<'a> {
    reader: ListReader<'a>,
    window: Range<u64>,
    horizon: u64,
    data: DataLinks,
    follows_all_heirs: bool,
    queue: VecDeque<State>,
    /// Each with the earliest entry after which it reads.
    visited: BTreeMap<(Key, Visit), u64>,
    named: BTreeSet<Key>,
    linked: BTreeSet<(Key, Key)>,
    result: WalkResult,
}

impl<'a> RelationWalk<'a> {
    fn run(mut self) -> WalkResult {
        while let Some(state) = self.queue.pop_front() {
            match (state.visit, state.key.dimension) {
                (Visit::Name, _) => (),
                (Visit::Up, Dimension::Session) => self.session_up(&state),
                (Visit::Down, Dimension::Session) => self.session_down(&state),
                (Visit::Entries | Visit::Up | Visit::Down, _) => self.start(&state),
                (Visit::Instance, _) => self.instance(&state),
                (Visit::Issuer, _) => self.issuer(&state),
                (Visit::Uses(issued), _) => self.uses(&state, issued),
                (Visit::LaterReaders(write), _) => self.later_readers(&state, write),
                (Visit::RecordReaders(write), _) => self.record_readers(&state, write),
                (Visit::RecordWriter(read), _) => self.record_writer(&state, read),
            }
        }
        self.add_outcomes();

        WalkResult {
            missing: self.reader.missing,
            losses: &self.reader.losses & &self.reader.lists.proven_losses,
            loss_logs: self.reader.losses.into_iter().map(logs::log_of).collect(),
            ..self.result
        }
    }

    /// Visits a start that is no session, or that has no direction.
    fn start(&mut self, state: &State) {
        use Dimension::{
            Agent, Collector, Credential, Principal, Resource, Rule, Server, System, Tool,
        };

        let key = &state.key;
        let mut events = self.add_window_entries(key, key);
        if key.dimension == Credential {
            events.extend(self.show_heirs(key));
        }

        match (key.dimension, state.visit) {
            (Credential, Visit::Up | Visit::Down) | (Agent | Principal, Visit::Down) => {
                let issuers = (key.dimension == Credential).then_some("issuer");
                let names: Vec<_> = issuers.into_iter().chain([link_name(key)]).collect();
                events.extend(self.links_outside_window(state, &[key], &names));
                if key.dimension == Credential {
                    events.extend(self.heirs_outside(key));
                }
                events.sort_by_key(|(index, _)| *index);
                self.sessions_of_identity(state, &events);

                if key.dimension == Agent && self.is_below_depth_limit(0) {
                    for (index, event) in self.links(key, &[], &["product"], &(0..self.horizon)) {
                        self.step(state, &event.session, Visit::Down, index);
                    }
                }
            }
            (Collector | Rule | Server, Visit::Up | Visit::Down)
            | (Resource | Tool | System, Visit::Up) => {
                for (index, event) in events {
                    self.step(state, &event.session, state.visit, index);
                }
            }
            (Resource, Visit::Down) if self.data != DataLinks::Unspecified => {
                // A reader that is followed counts at any time.
                if self.is_below_depth_limit(0)
                    && (self.data == DataLinks::All || key.value.starts_with("memory:"))
                {
                    events = self.read(key, key, 0..self.horizon);
                }
                for (index, event) in events {
                    if event.record.as_ref().is_some_and(|record| !record.is_write) {
                        self.step(state, &event.session, Visit::Down, index);
                    } else if event.reads.contains(key) {
                        self.step(state, &event.session, self.visit_of_reader(), index);
                    }
                }
            }
            _ => (),
        }
    }

    /// A session that only mentions an identity, as its approver or its child's agent, did not act
    /// as that.
    fn sessions_of_identity(&mut self, state: &State, events: &[(u64, &EventLinks)]) {
        for &(index, event) in events {
            let is_shown = self.window.contains(&index);
            let is_authority =
                state.visit == Visit::Up && event.issued.as_ref() == Some(&state.key);
            if event.acts_as(&state.key) || is_authority {
                self.step(state, &event.session, state.visit, index);
            } else if is_shown && event.is_spawn {
                self.step_to_each(state, &event.next, Visit::Name, index);
            } else if is_shown {
                self.step(state, &event.session, Visit::Name, index);
            }
        }
    }

    /// An instance has no list of its own. The id of its agent may itself have slashes.
    fn instance(&mut self, state: &State) {
        let id = &state.key.value;
        for agent in id
            .match_indices('/')
            .filter_map(|(at, _)| id.get(..at))
            .filter(|it| !it.is_empty())
        {
            let key = Key::new(EntryKey {
                value: agent.to_owned(),
                ..EntryKey::clone(&state.key)
            });
            let agent = State {
                key: Key::clone(&key),
                ..*state
            };

            for (index, event) in self.links(&key, &[&key], &["agent"], &(0..self.horizon)) {
                if event.instance.as_ref() == Some(&state.key) && event.acts_as(&key) {
                    self.add_node(&key, 0);
                    self.step(&agent, &event.session, Visit::Down, index);
                }
            }
        }
    }

    /// Shows the lists of a session, and returns their events with its links from other times.
    fn session_events(&mut self, state: &State, lists: &[&EntryKey]) -> Events<'a> {
        let names: &[&str] = match self.data {
            DataLinks::Unspecified => &["session"],
            DataLinks::Memory | DataLinks::All => &["session", "data"],
        };
        let mut events = self.links_outside_window(state, lists, names);
        for list in lists {
            events.extend(self.add_window_entries(&state.key, list));
        }
        events.sort_by_key(|(index, _)| *index);
        events
    }

    fn session_up(&mut self, state: &State) {
        for (index, event) in self.session_events(state, &[&state.key]) {
            if event.session != state.key {
                if event.next.as_ref() == Some(&state.key) {
                    self.step(state, &event.session, Visit::Up, index);
                }
                continue;
            }

            self.step_to_each(
                state,
                event.parent.iter().chain(&event.spawned_by),
                Visit::Up,
                index,
            );

            // A credential's other users are bystanders. But a target knows an agent only by it.
            for identity in event.identities.iter().chain(&event.inherited) {
                let leads_on = event.is_of_target && identity.dimension == Dimension::Credential;
                self.step(
                    state,
                    identity,
                    if leads_on { Visit::Issuer } else { Visit::Name },
                    index,
                );
            }

            if let Some(record) = &event.record
                && !record.is_write
                && self.data != DataLinks::Unspecified
            {
                self.step(state, &record.key, Visit::RecordWriter(index), index);
            }
        }
    }

    fn session_down(&mut self, state: &State) {
        for (index, event) in self.session_events(state, &[&state.key, &children_key(&state.key)]) {
            if event.session == state.key {
                self.effects(state, index, event);
            } else if event.parent.as_ref() == Some(&state.key) {
                self.step(state, &event.session, Visit::Down, index);
            }
        }
    }

    /// Follows what one event set in motion.
    fn effects(&mut self, state: &State, index: u64, event: &EventLinks) {
        self.step_to_each(state, &event.next, Visit::Down, index);
        if self.window.contains(&index) {
            self.step_to_each(state, &event.touched, Visit::Name, index);
        }
        self.step_to_each(state, &event.issued, Visit::Uses(index), index);

        // Others may share a child's credential, so it leads on only if nothing else does.
        if event.is_spawn {
            let visit = if event.next.is_none() {
                Visit::Uses(index)
            } else {
                Visit::Name
            };
            self.step_to_each(state, &event.credential, visit, index);
        }

        if self.data != DataLinks::Unspecified {
            let written = event
                .record
                .iter()
                .filter(|it| it.is_write)
                .map(|it| &it.key);
            self.step_to_each(state, written, Visit::RecordReaders(index), index);

            // These stand for a tool, so everybody who calls that would count as a reader.
            let holds_data = |key: &&Key| {
                !["shell:", "tool:"]
                    .iter()
                    .any(|it| key.value.starts_with(it))
            };
            self.step_to_each(
                state,
                event.writes.iter().filter(holds_data),
                Visit::LaterReaders(index),
                index,
            );

            if !self.window.contains(&index)
                && event
                    .writes
                    .iter()
                    .any(|key| cut::is_placeholder(&key.value))
            {
                self.result.cut_write.get_or_insert(index);
            }
        }
    }

    fn issuer(&mut self, state: &State) {
        for (index, event) in self.links(&state.key, &[&state.key], &["issuer"], &(0..self.horizon))
        {
            if event.issued.as_ref() == Some(&state.key) {
                self.step(state, &event.session, Visit::Up, index);
            }
        }
    }

    fn uses(&mut self, state: &State, issued: u64) {
        // An issuer may report late. But a credential that a spawn hands on may have had other users.
        let is_spawn = self
            .reader
            .lists
            .event(issued)
            .is_some_and(|it| it.is_spawn);
        let from = if is_spawn { issued } else { 0 };
        let indexes = self.reader.read(&state.key, &state.key, from..self.horizon);
        self.result
            .shown
            .extend(indexes.iter().filter(|index| self.window.contains(index)));

        for (index, event) in self.events(indexes) {
            if index == issued || !event.acts_as(&state.key) {
                continue;
            }

            // A target's session may hold the accesses of many agents.
            if event.is_of_target {
                self.step(state, &event.session, Visit::Name, index);
                self.effects(state, index, event);
            } else {
                self.step(state, &event.session, Visit::Down, index);
            }
        }
    }

    fn visit_of_reader(&self) -> Visit {
        if self.data == DataLinks::All {
            Visit::Down
        } else {
            Visit::Name
        }
    }

    fn later_readers(&mut self, state: &State, write: u64) {
        let visit = self.visit_of_reader();
        let later = write + 1..self.horizon;
        let window = if visit == Visit::Name {
            overlap(&later, &self.window)
        } else {
            later
        };

        for (index, event) in self.read(&state.key, &state.key, window) {
            if event.reads.contains(&state.key) {
                self.result
                    .shown
                    .extend(self.window.contains(&index).then_some(index));
                self.step(state, &event.session, visit, index);
            }
        }
    }

    fn record_readers(&mut self, state: &State, write: u64) {
        let later = write + 1..self.horizon;
        let readers = if write >= self.reader.lists.links_from() {
            self.read(&state.key, &readers_key(&state.key.tenant_id, write), later)
        } else {
            let accesses = self.record_accesses(state, write, later);
            accesses
                .take_while(|(_, event)| !writes_record(event))
                .collect()
        };

        for (index, event) in readers {
            self.result
                .shown
                .extend(self.window.contains(&index).then_some(index));
            self.step(state, &event.session, Visit::Down, index);
        }
    }

    fn record_writer(&mut self, state: &State, read: u64) {
        let lists = self.reader.lists;
        if let Some((_, session)) = lists
            .event(read)
            .and_then(|it| it.record.as_ref()?.writer.as_ref())
        {
            return self.step(state, session, Visit::Up, read);
        }

        let mut accesses = self.record_accesses(state, read, 0..read.min(lists.links_from()));
        if let Some((_, writer)) = accesses.rfind(|(_, event)| writes_record(event)) {
            self.step(state, &writer.session, Visit::Up, read);
        }
    }

    /// Returns the accesses of a memory record that are history if the entry `like` is. With a gap
    /// in the list there are none, because it may hide a write.
    fn record_accesses(
        &mut self,
        state: &State,
        like: u64,
        window: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = (u64, &'a EventLinks)> + use<'a> {
        let lists = self.reader.lists;
        let is_history = |event: &EventLinks| event.record.as_ref().map(|it| it.is_history);
        let wanted = lists.event(like).and_then(is_history);
        let is_whole = lists.gaps(&state.key, window.clone()).is_empty();

        self.reader.require(&state.key, &state.key, &window);
        let indexes = lists.indexes(&state.key, if is_whole { window } else { 0..0 });
        let events = indexes.filter_map(move |index| Some((index, lists.event(index)?)));
        events.filter(move |(_, event)| is_history(event) == wanted)
    }

    fn add_outcomes(&mut self) {
        let mut sessions = BTreeMap::<&Key, (u64, Vec<_>)>::new();
        for (index, event) in self.events(self.result.shown.iter().copied()) {
            if let Some(CallPart::Report { first, event_id }) = &event.call {
                let (_, calls) = sessions
                    .entry(&event.session)
                    .or_insert((index, Vec::new()));
                calls.push((event_id.as_slice(), *first));
            }
        }

        // Lanes are not ordered among each other, so an outcome may precede its intent.
        for (session, (earliest, calls)) in sessions {
            if session.value.is_empty() && earliest < self.reader.lists.links_from() {
                self.result.sessionless_call = Some(earliest);
            }
            let from = logs::start(earliest).max(self.window.start);
            let from = calls.iter().map(|(_, first)| *first).fold(from, u64::min);
            self.result
                .shown
                .extend(self.reader.outcomes(session, &calls, from..self.horizon));
        }
    }

    fn events(&self, indexes: impl IntoIterator<Item = u64>) -> Events<'a> {
        let lists = self.reader.lists;
        indexes
            .into_iter()
            .filter_map(|index| Some((index, lists.event(index)?)))
            .collect()
    }

    fn read(&mut self, subject: &EntryKey, list: &EntryKey, window: Range<u64>) -> Events<'a> {
        let indexes = self.reader.read(subject, list, window);
        self.events(indexes)
    }

    /// Shows the entries that a list has in the window, and returns the events among them.
    fn add_window_entries(&mut self, subject: &EntryKey, list: &EntryKey) -> Events<'a> {
        let indexes = self.reader.read(subject, list, self.window.clone());
        self.result.shown.extend(&indexes);
        self.events(indexes)
    }

    /// Reads the links of a state outside the window, unless the depth allows no step.
    fn links_outside_window(
        &mut self,
        state: &State,
        lists: &[&EntryKey],
        names: &[&str],
    ) -> Events<'a> {
        let mut events = Vec::new();
        if self.is_below_depth_limit(state.distance) {
            for part in [0..self.window.start, self.window.end..self.horizon] {
                events.extend(self.links(&state.key, lists, names, &part));
            }
        }
        events
    }

    /// Reads the links of a subject: under its link keys of these names, and before those existed
    /// from its whole lists.
    fn links(
        &mut self,
        subject: &EntryKey,
        lists: &[&EntryKey],
        names: &[&str],
        window: &Range<u64>,
    ) -> Events<'a> {
        let links_from = self.reader.lists.links_from();
        let mut events = Vec::new();
        for list in lists {
            events.extend(self.read(subject, list, overlap(window, &(0..links_from))));
        }
        for name in names {
            events.extend(self.read(
                subject,
                &link_key(name, subject),
                overlap(window, &(links_from..u64::MAX)),
            ));
        }
        events
    }

    fn is_below_depth_limit(&self, distance: u32) -> bool {
        let depth = self.result.query.depth;
        depth == DEPTH_MAX || distance < depth
    }

    fn step_to_each<'k>(
        &mut self,
        from: &State,
        keys: impl IntoIterator<Item = &'k Key>,
        visit: Visit,
        by: u64,
    ) {
        for key in keys {
            self.step(from, key, visit, by);
        }
    }

    fn step(&mut self, from: &State, to: &Key, visit: Visit, by: u64) {
        let LineageQuery {
            kinds, direction, ..
        } = &self.result.query;
        let turns_down = visit == Visit::Up && *direction == Direction::Both;
        let is_wanted = kinds.is_empty() || kinds.contains(&to.dimension);
        if to.value.is_empty() || !is_wanted || !self.is_below_depth_limit(from.distance) {
            return;
        }

        if from.key != *to && self.linked.insert((Key::clone(&from.key), Key::clone(to))) {
            self.result.edges.push(LineageEdge {
                from: EntryKey::clone(&from.key),
                to: EntryKey::clone(to),
                by: EntryIndex(by),
            });
        }
        self.add_node(to, from.distance + 1);
        if visit != Visit::Name {
            self.enqueue(to, visit, from.distance + 1);
        }
        if turns_down {
            self.enqueue(to, Visit::Down, from.distance + 1);
        }
    }

    fn add_node(&mut self, key: &Key, distance: u32) {
        if self.named.insert(Key::clone(key)) {
            self.result.nodes.push(LineageNode {
                key: EntryKey::clone(key),
                distance,
            });
        }
    }

    fn enqueue(&mut self, key: &Key, visit: Visit, distance: u32) {
        // What follows a later write also follows an earlier one.
        let (kind, after) = match visit {
            Visit::LaterReaders(write) => (Visit::LaterReaders(0), write),
            other => (other, 0),
        };
        let earliest = self
            .visited
            .entry((Key::clone(key), kind))
            .or_insert(u64::MAX);
        if *earliest <= after {
            return;
        }
        *earliest = after;

        if distance == 0 || self.is_below_depth_limit(distance) {
            self.queue.push_back(State {
                key: Key::clone(key),
                visit,
                distance,
            });
        } else {
            self.result.beyond_depth.insert(EntryKey::clone(key));
        }
    }
}

fn children_key(session: &EntryKey) -> EntryKey {
    EntryKey {
        dimension: Dimension::ParentSession,
        ..session.clone()
    }
}

fn writes_record(event: &EventLinks) -> bool {
    event.record.as_ref().is_some_and(|record| record.is_write)
}
