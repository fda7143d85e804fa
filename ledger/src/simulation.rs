//! Backtests a candidate rule set against the log: which findings it would add, and which it would remove.
//!
//! The facts are those of the actual log, although a candidate that contains more would have changed later events. Each event is evaluated
//! independently.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1;
use prost::bytes::Bytes;

use crate::entry;
use crate::ids::EntryIndex;
use crate::replay::{Divergence, Replay};
use crate::rules::RuleSet;

/// Example entries kept per rule difference.
const EXAMPLES_MAX: usize = 10;

/// The differences between the candidate and the log for one rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleDifference {
    /// Events on which the rule fires in both the log and the candidate.
    pub kept: u64,
    /// Events on which it fires only in the candidate.
    pub added: u64,
    /// Events on which it fires only in the log.
    pub removed: u64,
    /// The first entries of those that were added, or removed.
    pub examples: Vec<EntryIndex>,
}

/// A simulation in progress. All entries of a log are pushed in order; those in the window are evaluated.
#[derive(Debug)]
pub struct Simulation<'a> {
    candidate: &'a RuleSet,
    replay: Replay,
    window: std::ops::Range<u64>,
    differences: BTreeMap<String, RuleDifference>,
    /// The recorded findings of events in the window, held until their batch is complete and their facts are known.
    found: BTreeMap<EntryIndex, BTreeSet<String>>,
    judged: u64,
}

impl<'a> Simulation<'a> {
    /// Starts from an empty state. The window is a range of entry indexes.
    ///
    /// # Errors
    /// None in practice: the store is a map in memory.
    pub fn new(candidate: &'a RuleSet, window: std::ops::Range<u64>) -> Result<Self, Divergence> {
        let names = candidate.rules().map(|rule| (rule.id.clone(), RuleDifference::default()));
        Ok(Self { candidate, replay: Replay::observing()?, window, differences: names.collect(), found: BTreeMap::new(), judged: 0 })
    }

    /// Takes the next entry.
    ///
    /// # Errors
    /// [`Divergence`] at the first entry that the state machine would not have written.
    pub fn push(&mut self, exact: Bytes) -> Result<(), Divergence> {
        if let Some((_, core)) = entry::parse(&exact)
            && let Some(decision) = &core.decision
            && self.window.contains(&core.index)
        {
            self.found.insert(EntryIndex(core.index), of_rules(decision));
        }
        self.replay.push(exact)?;
        for (index, facts) in self.replay.observed() {
            let Some(found) = self.found.remove(&index) else { continue };
            self.judged += 1;
            let would = self.candidate.evaluate(&facts);
            for rule in found.union(&would) {
                let difference = self.differences.entry(rule.clone()).or_default();
                match (found.contains(rule), would.contains(rule)) {
                    (true, true) => difference.kept += 1,
                    (false, _) => difference.added += 1,
                    (true, false) => difference.removed += 1,
                }
                if found.contains(rule) != would.contains(rule) && difference.examples.len() < EXAMPLES_MAX {
                    difference.examples.push(index);
                }
            }
        }
        Ok(())
    }

    /// Returns the number of evaluated events, and the differences for each rule.
    #[must_use]
    pub fn finish(self) -> (u64, BTreeMap<String, RuleDifference>) {
        (self.judged, self.differences)
    }
}

/// Returns the rules that fired, excluding built-in findings.
fn of_rules(decision: &v1::Decision) -> BTreeSet<String> {
    let is_of_rules = |finding: &&v1::Finding| finding.kind() != v1::FindingKind::BuiltIn;
    decision.findings.iter().filter(is_of_rules).map(|finding| finding.rule_id.clone()).collect()
}
