//! Tests of the checker: valid runs pass, and each mutation is caught by its predicate.

mod faults;

use std::collections::BTreeSet;

use proofline_simulation::{
    checks::{
        Entry, EntryBody, Judgement, MUTATIONS, MutationResult, Predicate, RecordedRun,
        SyntheticRun, judge, judge_one, mutate_all, second_opinion, synthesise, table,
    },
    history::{
        Action, Answer, Mark, Moment, NodeId, Observation, Observed, Operation, Outcome, Ruling,
        Run, TimedMark,
    },
};
use proofline_testing::quick_or_full;
use proofline_verifier::{LogHash, TreeHash as _};
use proptest::prelude::*;

const STEPS: usize = 400;

fn made_up(seed: u64) -> SyntheticRun {
    synthesise(seed, STEPS).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(3, 12), ..ProptestConfig::default() })]

    #[test]
    fn valid_runs_pass_for_any_seed(seed: u64) {
        let report = judge(&made_up(seed).case);
        prop_assert!(report.passes(), "{}", report);
    }

    #[test]
    fn no_mutation_is_missed_for_any_seed(seed: u64, place in 0..MUTATIONS.len()) {
        let SyntheticRun { case, forgery } = made_up(seed);
        prop_assert_ne!(MUTATIONS[place].apply(&case, &forgery, seed), MutationResult::Missed, "{}", MUTATIONS[place].name);
    }
}

#[test]
fn every_predicate_has_a_mutation() {
    let named: BTreeSet<Predicate> = MUTATIONS
        .iter()
        .map(|mutation| mutation.caught_by)
        .collect();
    assert_eq!(named, Predicate::ALL.into_iter().collect());
}

#[test]
fn every_predicate_is_documented() {
    let text = include_str!("../../../CHECKS.md");
    for predicate in Predicate::ALL {
        let row = format!("| {} | {} |", predicate.label(), predicate.words());
        assert!(text.contains(&row), "missing: {row}");
    }
}

#[test]
fn external_checker_accepts_valid_runs() {
    for seed in 1..=4 {
        let SyntheticRun { case, .. } = made_up(seed);
        let opinion = second_opinion(&case);
        assert_eq!(
            (opinion.linearizable, opinion.refuted.len()),
            (3, 0),
            "seed {seed}: {opinion:?}"
        );
    }
}

#[test]
fn external_checker_refutes_a_stale_open() {
    let SyntheticRun { case, forgery } = made_up(3);
    let stale = MUTATIONS
        .iter()
        .find(|mutation| mutation.caught_by == Predicate::Linearizable)
        .unwrap();
    let altered = stale.altered(&case, &forgery, 3).unwrap();
    assert!(matches!(
        judge_one(&altered, Predicate::Linearizable),
        Judgement::False { .. }
    ));
    assert_eq!(second_opinion(&altered).refuted.len(), 1);
}

/// Two batches of one lane, of which the second was answered before anybody had sent the first.
#[test]
fn external_checker_refutes_real_time_violation() {
    let SyntheticRun { mut case, .. } = made_up(4);
    let of = |operation: &Operation, wanted: u64| match &operation.action {
        Action::Append { batch, .. } => {
            batch.lane.collector == "collector-1" && batch.epoch == 1 && batch.sequence == wanted
        }
        _ => false,
    };
    let first = case
        .history
        .operations
        .iter()
        .filter(|it| of(it, 1))
        .map(|it| it.invoked)
        .min()
        .unwrap();
    for operation in case.history.operations.iter_mut().filter(|it| of(it, 2)) {
        operation.invoked.0 = first.0 - 2;
        operation.returned.0 = first.0 - 1;
    }
    assert!(matches!(
        judge_one(&case, Predicate::RealTime),
        Judgement::False { .. }
    ));
    assert_eq!(second_opinion(&case).refuted.len(), 1);
}

#[test]
fn only_a_timely_snapshot_extends_recovery() {
    let anomalies = |installed_ms: Option<u64>, caught_up_ms: u64| {
        let SyntheticRun { mut case, .. } = made_up(1);
        let marks = &mut case.history.marks;
        let healed = marks
            .iter()
            .rfind(|marked| marked.what == Mark::Healed)
            .unwrap()
            .at;
        marks
            .iter_mut()
            .rfind(|marked| matches!(marked.what, Mark::Recovered { .. }))
            .unwrap()
            .at = healed.plus_ms(caught_up_ms);
        marks.extend(installed_ms.map(|ms| TimedMark {
            at: healed.plus_ms(ms),
            what: Mark::SnapshotInstalled { node: NodeId(1) },
        }));
        match judge_one(&case, Predicate::Recovery) {
            Judgement::True => Vec::new(),
            Judgement::False { anomalies, .. } => {
                anomalies.iter().map(|anomaly| anomaly.name).collect()
            }
            Judgement::Unknown(why) => panic!("{why:?}"),
        }
    };
    assert_eq!(anomalies(None, 8_000), ["late-recovery"]);
    assert_eq!(anomalies(Some(7_000), 8_000), [""; 0]);
    assert_eq!(anomalies(Some(2_000), 8_000), ["late-recovery"]);
    assert_eq!(anomalies(Some(9_000), 8_000), ["late-recovery"]);
    assert_eq!(anomalies(Some(31_000), 32_000), ["late-snapshot"]);
}

#[test]
fn timely_verification_excuses_late_checkpoint() {
    // Healed at the first acknowledgement. Nobody sees a checkpoint with an event for 8 s, and from
    // then on all are current.
    let anomalies = |verified_ms: Option<u64>, bound_ms: u64| {
        let SyntheticRun { mut case, .. } = synthesise(1, 2 * STEPS).unwrap();
        let history = &mut case.history;
        let is_acknowledged =
            |it: &&Operation| matches!(it.answer(), Some(Answer::Appended { .. }));
        let healed = history
            .operations
            .iter()
            .filter(is_acknowledged)
            .map(|it| it.returned)
            .min()
            .unwrap();
        let is_checkpoint = |it: &Operation| matches!(it.answer(), Some(Answer::Checkpoint(_)));
        let resumed = healed.plus_ms(8_000);
        history
            .operations
            .retain(|it| !(is_checkpoint(it) && (healed..resumed).contains(&it.returned)));
        history.marks = vec![TimedMark {
            at: healed,
            what: Mark::Healed,
        }];
        history.marks.extend(verified_ms.map(|ms| TimedMark {
            at: healed.plus_ms(ms),
            what: Mark::SnapshotsVerified,
        }));
        case.bounds.verified_ms = bound_ms;
        match judge_one(&case, Predicate::CheckpointProgress) {
            Judgement::True => BTreeSet::new(),
            Judgement::False { anomalies, .. } => {
                anomalies.iter().map(|anomaly| anomaly.name).collect()
            }
            Judgement::Unknown(why) => panic!("{why:?}"),
        }
    };
    assert_eq!(anomalies(None, 10_000), ["not-covered-in-time"].into());
    assert_eq!(anomalies(Some(7_000), 10_000), [].into());
    assert_eq!(
        anomalies(Some(1_000), 10_000),
        ["not-covered-in-time"].into()
    );
    assert_eq!(anomalies(Some(7_000), 5_000), ["late-verification"].into());
}
