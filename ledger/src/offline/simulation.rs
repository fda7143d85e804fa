//! Backtests a candidate rule set against the log: which findings it would add, and which it would
//! remove.
//!
//! The facts are those of the actual log, although a candidate that contains more would have
//! changed later events. Each event is evaluated independently, except that a further report of a call
//! takes over the findings of the first, as in the ledger.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1;
use prost::{Message as _, bytes::Bytes};

use crate::crypto::hash::facts_digest;
use crate::entry;
use crate::ids::{EntryIndex, UnixNanos};
use crate::model::event::is_unasked;
use crate::offline::replay::{Divergence, Replay};
use crate::rules::{Consequence, RuleSet};
use crate::storage::store::{MapStore, WritableStore};

/// Example entries kept per rule difference.
const EXAMPLES_MAX: usize = 10;
/// How many of the newest calls are remembered for their further reports.
const FIRST_REPORTS_MAX: usize = 200_000;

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

/// A simulation in progress. All entries of a log are pushed in order; those in the window are
/// evaluated.
#[derive(Debug)]
pub struct Simulation<'a, S = MapStore> {
    comparison: RuleComparison<'a>,
    replay: Replay<S>,
    window: std::ops::Range<u64>,
    /// The entries of events in the window, held until their batch is complete and their
    /// facts are known.
    found: BTreeMap<EntryIndex, v1::EntryCore>,
}

impl<'a> Simulation<'a> {
    /// Starts from an empty state. The window is a range of entry indexes.
    ///
    /// # Errors
    /// None in practice: the store is a map in memory.
    pub fn new(candidate: &'a RuleSet, window: std::ops::Range<u64>) -> Result<Self, Divergence> {
        Self::over(MapStore::default(), candidate, window)
    }
}

impl<'a, S: WritableStore> Simulation<'a, S> {
    /// As [`Simulation::new`], and keeps the state in an empty store.
    pub fn over(
        store: S,
        candidate: &'a RuleSet,
        window: std::ops::Range<u64>,
    ) -> Result<Self, Divergence> {
        Ok(Self {
            comparison: RuleComparison::new(candidate),
            replay: Replay::over(store)?.observing(),
            window,
            found: BTreeMap::new(),
        })
    }

    /// Takes the next entry.
    ///
    /// # Errors
    /// [`Divergence`] at the first entry that the state machine would not have written.
    pub fn push(&mut self, exact: Bytes) -> Result<(), Divergence> {
        if let Some((_, core)) = entry::parse(&exact)
            && core.decision.is_some()
            && self.window.contains(&core.index)
        {
            self.found.insert(EntryIndex(core.index), core);
        }

        self.replay.push(exact)?;
        for (index, facts) in self.replay.observed() {
            if let Some(core) = self.found.remove(&index) {
                self.comparison.compare(&core, &facts);
            }
        }

        Ok(())
    }

    /// Returns the number of evaluated events, and the differences for each rule.
    pub fn finish(self) -> (u64, BTreeMap<String, RuleDifference>) {
        self.comparison.finish()
    }

    /// Returns the comparison, which can also say what it left out.
    pub fn into_comparison(self) -> RuleComparison<'a> {
        self.comparison
    }
}

/// Compares a candidate with the recorded findings of events whose facts are given. It needs no
/// earlier entries.
#[derive(Debug)]
pub struct RuleComparison<'a> {
    candidate: &'a RuleSet,
    differences: BTreeMap<String, RuleDifference>,
    judged: u64,
    first_reports: BTreeMap<u64, FirstReport>,
    /// Further reports that were not compared in full, because their first one is not known.
    pub without_first_report: u64,
}

/// What the further reports of a call take over from its first.
#[derive(Debug)]
struct FirstReport {
    verdict: v1::Verdict,
    request_key: Vec<u8>,
    simulated: BTreeSet<String>,
}

impl<'a> RuleComparison<'a> {
    /// Starts without any event.
    pub fn new(candidate: &'a RuleSet) -> Self {
        Self {
            candidate,
            differences: candidate
                .rules()
                .map(|rule| (rule.id.clone(), RuleDifference::default()))
                .collect(),
            judged: 0,
            first_reports: BTreeMap::new(),
            without_first_report: 0,
        }
    }

    /// Evaluates an event by the exact bytes of its facts. Returns false, and counts nothing,
    /// unless its decision has their digest.
    pub fn judge(
        &mut self,
        index: EntryIndex,
        decision: &v1::Decision,
        exact_facts: &[u8],
    ) -> bool {
        let core = v1::EntryCore {
            index: index.0,
            decision: Some(decision.clone()),
            ..Default::default()
        };
        self.judge_entry(&core, exact_facts)
    }

    /// As [`Self::judge`], with the event's workload and model, and without the exceptions that had
    /// expired at its commit.
    pub fn judge_entry(&mut self, core: &v1::EntryCore, exact_facts: &[u8]) -> bool {
        let (Ok(facts), Some(decision)) = (v1::Facts::decode(exact_facts), &core.decision) else {
            return false;
        };
        if facts_digest(exact_facts).0[..] != decision.facts_digest {
            return false;
        }

        self.compare(core, &facts);
        true
    }

    fn compare(&mut self, core: &v1::EntryCore, facts: &v1::Facts) {
        let (index, committed) = (EntryIndex(core.index), UnixNanos(core.committed_unix_ns));
        let recorded = core
            .decision
            .as_ref()
            .map(matched_rules)
            .unwrap_or_default();
        let event = match &core.body {
            Some(v1::entry_core::Body::Event(recorded)) => recorded.decode_event().ok(),
            _ => None,
        };

        self.judged += 1;
        let (mut simulated, _) = self.candidate.evaluate_at(facts, event.as_ref(), committed);
        if let Some((event, decision)) = event.as_ref().zip(core.decision.as_ref())
            && matches!(event.body, Some(v1::event::Body::ActionIntent(_)))
        {
            if decision.same_call_as == 0 {
                let first = FirstReport {
                    verdict: decision.verdict(),
                    request_key: request_key(event).to_vec(),
                    simulated: simulated.clone(),
                };
                self.first_reports.insert(core.index, first);
                if self.first_reports.len() > FIRST_REPORTS_MAX {
                    self.first_reports.pop_first();
                }
            } else {
                simulated = self.rules_for_further_report(event, decision, &recorded, simulated);
            }
        }

        for rule in recorded.union(&simulated) {
            let difference = self.differences.entry(rule.clone()).or_default();
            match (recorded.contains(rule), simulated.contains(rule)) {
                (true, true) => difference.kept += 1,
                (false, _) => difference.added += 1,
                (true, false) => difference.removed += 1,
            }

            if recorded.contains(rule) != simulated.contains(rule)
                && difference.examples.len() < EXAMPLES_MAX
            {
                difference.examples.push(index);
            }
        }
    }

    /// Returns the findings that a further report of a call would get, given the rules that `fire` on
    /// its own facts. Without the first report, only a rule that the candidate lacks is a difference.
    fn rules_for_further_report(
        &mut self,
        event: &v1::Event,
        decision: &v1::Decision,
        recorded: &BTreeSet<String>,
        mut fire: BTreeSet<String>,
    ) -> BTreeSet<String> {
        let rules = || self.candidate.rules();
        let Some(first) = self.first_reports.get(&decision.same_call_as) else {
            self.without_first_report += 1;
            let kept = rules().filter(|rule| recorded.contains(&rule.id));
            return kept.map(|rule| rule.id.clone()).collect();
        };

        // A held call is judged anew. Another reporter can still stop an allowed one, but an alert
        // would stop nothing.
        let was_held = matches!(
            first.verdict,
            v1::Verdict::RequireApproval | v1::Verdict::StepUp
        );
        let is_same_request =
            !first.request_key.is_empty() && first.request_key == request_key(event);
        let can_be_stopped = first.verdict == v1::Verdict::Allow && !is_same_request;
        let is_alert =
            |id: &str| rules().any(|it| it.id == id && it.consequence == Consequence::Alert);
        fire.retain(|id| {
            recorded.contains(id)
                || (!is_unasked(event) && (was_held || (can_be_stopped && !is_alert(id))))
        });

        let taken_over = first.simulated.iter().filter(|id| recorded.contains(*id));
        fire.extend(taken_over.cloned());
        fire
    }

    /// Returns the number of evaluated events, and the differences for each rule.
    pub fn finish(self) -> (u64, BTreeMap<String, RuleDifference>) {
        (self.judged, self.differences)
    }
}

fn request_key(event: &v1::Event) -> &[u8] {
    event.request.as_ref().map_or(&[], |request| &request.key)
}

/// Returns the rules that fired, excluding built-in findings.
fn matched_rules(decision: &v1::Decision) -> BTreeSet<String> {
    let is_of_rules = |finding: &&v1::Finding| finding.kind() != v1::FindingKind::BuiltIn;
    decision
        .findings
        .iter()
        .filter(is_of_rules)
        .map(|finding| finding.rule_id.clone())
        .collect()
}
