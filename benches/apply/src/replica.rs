//! Takes submissions through the stages of a node, on one thread.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use proofline_ledger::{
    EntryIndex, Hash, KeyIndex, Ledger, Outcome, PreparedGroup, RecentKeys, TreeSize,
};
use proofline_proto::{
    peer::{self, item::Item},
    v1,
};
use prost::Message as _;

use crate::{
    costs::{Costs, Stage},
    storage::State,
    submissions::{self, Load, NOW, ORIGIN},
};

/// As on a busy node: batches in a Raft entry, events between two state commitments, and entries
/// between two writes of the index.
const GROUP_BATCHES: u64 = 4;
pub(crate) const COMMITMENT_EVENTS: u64 = 4_000;
const UNDRAINED_MAX: u64 = 200_000;

pub(crate) struct Replica {
    pub(crate) state: State,
    pub(crate) ledger: Ledger,
    pub(crate) index: KeyIndex,
    pub(crate) costs: Costs,
    load: Load,
    keys: RecentKeys,
    drained: TreeSize,
}

impl Replica {
    pub(crate) fn open(path: &Path, load: Load) -> Result<Self> {
        let state = State::open(path)?;
        let mut ledger = Ledger::open(&state)?;
        ledger.collect_keys();
        ledger.collect_facts();

        let mut replica = Self {
            index: KeyIndex::open(&state)?,
            drained: ledger.tree_size(),
            state,
            ledger,
            costs: Costs::default(),
            load,
            keys: RecentKeys::default(),
        };
        if replica.ledger.tree_size() == TreeSize(0) {
            replica.submit(submissions::founding(load))?;
            replica.costs = Costs::default();
        }
        Ok(replica)
    }

    pub(crate) fn append(&mut self, events: u64) -> Result<()> {
        for _ in 0..events.div_ceil(GROUP_BATCHES * self.load.batch_events()) {
            self.submit(submissions::next_batches(
                &self.state,
                self.load,
                GROUP_BATCHES,
            )?)?;
        }
        Ok(())
    }

    /// Indexes the new entries, and appends a state commitment.
    pub(crate) fn commit(&mut self) -> Result<()> {
        let size = self.ledger.tree_size();
        self.costs.charge(Stage::Index, &self.state, || {
            while self.index.size() < size {
                self.index.advance_with(&self.state, &self.keys, size)?;
            }
            let (completed, snapshot) = self.index.snapshot(Some(EntryIndex(size.0)));
            self.state.rows.add(completed.iter())?;
            self.state.publish_index(snapshot)
        })?;
        if size.0 - self.drained.0 >= UNDRAINED_MAX {
            self.drain_index()?;
        }

        self.submit(vec![Item::Commitment(v1::StateCommitment {
            size: size.0,
            map_root: self.index.root().0.into(),
            state_digest: self.ledger.state_digest().0.into(),
            ..Default::default()
        })])
    }

    pub(crate) fn drain(&mut self) -> Result<()> {
        self.costs
            .charge(Stage::Write, &self.state, || self.state.rows.drain())?;
        self.drain_index()
    }

    fn drain_index(&mut self) -> Result<()> {
        self.drained = self.index.size();
        self.costs
            .charge(Stage::Index, &self.state, || self.state.drain_index())
    }

    /// Completes the work that the events have left for later.
    pub(crate) fn finish(&mut self) -> Result<()> {
        self.drain()?;
        self.state.rows.settle()
    }

    /// Returns the log's root, the state digest and the map's root. No tuning may change them.
    pub(crate) fn roots(&self) -> [Hash; 3] {
        [
            self.ledger.log_root(),
            self.ledger.state_digest(),
            self.index.root(),
        ]
    }

    fn submit(&mut self, items: Vec<Item>) -> Result<()> {
        let Self {
            state,
            ledger,
            costs,
            keys,
            ..
        } = self;
        let items = items
            .into_iter()
            .map(|item| peer::Item { item: Some(item) })
            .collect();
        let bytes = peer::Group {
            proposed_unix_ns: NOW,
            items,
        }
        .encode_to_vec()
        .into();

        let group = costs.charge(Stage::Prepare, state, || {
            Ok(PreparedGroup::decode(&bytes, ORIGIN))
        })?;
        let outcomes = costs.charge(Stage::Apply, state, || {
            let outcomes = ledger.apply_in_place(state, &group)?;
            if let Some(postings) = ledger.take_keys() {
                keys.push(postings);
            }
            ledger.take_facts();
            Ok(outcomes)
        })?;
        costs.charge(Stage::Write, state, || state.rows.add(ledger.written()))?;

        outcomes.into_iter().try_for_each(check)
    }
}

/// Fails on whatever would make an event cheaper than the load intends.
fn check(outcome: Outcome) -> Result<()> {
    match outcome {
        Outcome::Refused(refusal) => bail!("the ledger refused the load: {refusal}"),
        Outcome::Appended(receipt) => {
            for event in receipt.events {
                ensure!(
                    event.verdict() == v1::Verdict::Allow,
                    "an event was not allowed: {event:?}"
                );
            }
        }
        _ => (),
    }
    Ok(())
}
