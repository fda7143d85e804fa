//! Collects each session's peaks from the facts of a replay.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
    iter,
    ops::Range,
};

use proofline_ledger::EventVolume;
use proofline_proto::v1::{self, entry_core::Body};
use proofline_verifier::LogEntry;

use crate::{lineage::WindowBound, rules::limits::LimitScope};

/// Ends the search for a contained ancestor if parents form a cycle.
const ANCESTORS_MAX: usize = 64;

/// A tenant, and the id of one of its sessions.
type SessionKey = (String, String);

pub(super) struct History {
    tenant: Option<String>,
    window: [Option<WindowBound>; 2],
    /// The first entry that has reached each bound.
    reached: [Option<u64>; 2],
    /// The events whose batch is not yet complete, and whose facts are not known.
    pending: HashMap<u64, (v1::Event, v1::Decision)>,
    sessions: HashMap<SessionKey, SessionRecord>,
    contained: HashSet<SessionKey>,
}

#[derive(Default)]
struct SessionRecord {
    agent: String,
    parent: String,
    last_index: u64,
    peaks: [u64; 3],
    /// It has a call from before prompts ended turns.
    has_early_call: bool,
    /// The agent reported the end of a turn or of a run.
    has_turn_end: bool,
    /// A prompt should have ended a turn, and did not.
    has_merged_turns: bool,
    sized_results: u64,
    unsized_results: u64,
}

impl History {
    pub(super) fn new(tenant: Option<&str>, [from, to]: [Option<WindowBound>; 2]) -> Self {
        Self {
            tenant: tenant.map(str::to_owned),
            window: [from.or(Some(WindowBound::Index(0))), to],
            reached: [None; 2],
            pending: HashMap::new(),
            sessions: HashMap::new(),
            contained: HashSet::new(),
        }
    }

    /// Takes the next entry of the log.
    pub(super) fn add_entry(&mut self, entry: LogEntry) {
        for (bound, reached) in self.window.iter().zip(&mut self.reached) {
            *reached = reached.or(match *bound {
                Some(WindowBound::Index(index)) if entry.index.0 >= index => Some(index),
                Some(WindowBound::UnixNs(time)) if entry.committed_unix_ns >= time => {
                    Some(entry.index.0)
                }
                _ => None,
            });
        }
        let [from, None] = self.reached else { return };

        if let Body::Containment(containment) = entry.body {
            let sessions = containment
                .targets
                .into_iter()
                .filter(|it| it.kind() == v1::TargetKind::Session);
            self.contained
                .extend(sessions.map(|it| (it.tenant_id, it.id)));
        }

        let teaches = |event: &v1::Event| {
            from.is_some()
                && !event.self_test
                && event.vantage() != v1::Vantage::TargetObserved
                && self
                    .tenant
                    .as_ref()
                    .is_none_or(|tenant| *tenant == event.tenant_id)
        };
        if let Some(judged) = entry.event.filter(teaches).zip(entry.decision) {
            self.pending.insert(entry.index.0, judged);
        }
    }

    /// Takes the facts of an event whose entry was added.
    pub(super) fn add_facts(&mut self, index: u64, facts: &v1::Facts) {
        let Some((event, decision)) = self.pending.remove(&index) else {
            return;
        };
        let Some(session) = event.session.as_ref().filter(|_| !facts.agent.is_empty()) else {
            return;
        };

        let key = (event.tenant_id.clone(), session.session_id.clone());
        if decision
            .findings
            .iter()
            .any(|finding| finding.containment_id != 0)
        {
            self.contained.insert(key.clone());
        }

        let record = self.sessions.entry(key).or_default();
        record.agent.clone_from(&facts.agent);
        record.last_index = index;

        let spawner = decision.relations.as_ref().map(|it| &it.spawned_by);
        if let Some(parent) = spawner
            .into_iter()
            .chain([&session.parent_session_id])
            .find(|id| !id.is_empty())
        {
            record.parent.clone_from(parent);
        }

        let values = [
            facts.session_resources,
            facts.turn_calls,
            facts.session_bytes_read,
        ];
        for (peak, value) in record.peaks.iter_mut().zip(values) {
            *peak = value.max(*peak);
        }

        // Prompts end turns from the apply version on that states relations.
        let volume = EventVolume::new(&event, &decision);
        let is_early = decision.relations.is_none();
        record.has_early_call |= is_early && volume.is_call;
        record.has_turn_end |= volume.ends_turn;
        record.has_merged_turns |= is_early && volume.is_prompt && facts.turn_calls > 0;

        let is_result = facts.action == "action_outcome"
            && facts.status == "succeeded"
            && decision.same_call_as == 0;
        record.sized_results += u64::from(volume.bytes_read > 0);
        record.unsized_results += u64::from(is_result && volume.bytes_read == 0);
    }

    /// Returns the window as entry indexes, in a log of this size.
    pub(super) fn range(&self, size: u64) -> Range<u64> {
        let [from, to] = self.reached.map(|index| index.unwrap_or(size));
        from..to
    }

    /// Returns each agent's peaks of each measure, newest first.
    pub(super) fn peaks(&self) -> BTreeMap<LimitScope, [Vec<u64>; 3]> {
        let mut sessions = Vec::from_iter(&self.sessions);
        sessions.sort_by_key(|(_, record)| Reverse(record.last_index));

        let mut agents = BTreeMap::<_, [Vec<u64>; 3]>::new();
        for (key, record) in sessions {
            let lists = agents
                .entry(LimitScope::new(&key.0, &record.agent))
                .or_default();
            if !self.is_contained(key) {
                for (list, peak) in lists.iter_mut().zip(record.measured_peaks()) {
                    list.extend(peak);
                }
            }
        }
        agents
    }

    fn is_contained(&self, key: &SessionKey) -> bool {
        let parent =
            |key: &SessionKey| Some((key.0.clone(), self.sessions.get(key)?.parent.clone()));
        iter::successors(Some(key.clone()), parent)
            .take(ANCESTORS_MAX)
            .any(|key| self.contained.contains(&key))
    }
}

impl SessionRecord {
    /// An empty result looks like one that nobody measured, so at least half must have a size.
    fn measured_peaks(&self) -> [Option<u64>; 3] {
        let [resources, calls, bytes] = self.peaks;
        if calls == 0 {
            return [None; 3];
        }

        let has_turns = !self.has_early_call || (self.has_turn_end && !self.has_merged_turns);
        let has_sizes = self.sized_results >= self.unsized_results.max(1);
        [
            (resources > 0).then_some(resources),
            has_turns.then_some(calls),
            has_sizes.then_some(bytes),
        ]
    }
}
