//! Every mutation is planted in many runs, also in unusual ones. `make faults` runs these.

use super::*;

#[test]
fn every_mutation_is_caught_by_its_predicate() {
    let mut caught = BTreeSet::new();
    for seed in 1..=10 {
        let SyntheticRun { case, forgery } = made_up(seed);
        let mutated = mutate_all(&case, &forgery, seed);
        println!("{}", table(&mutated));
        for (mutation, became) in &mutated {
            assert_ne!(
                *became,
                MutationResult::Missed,
                "seed {seed}: {}",
                mutation.name
            );
            if matches!(became, MutationResult::Caught(_)) {
                caught.insert(mutation.name);
            }
        }
    }
    let all: BTreeSet<_> = MUTATIONS.iter().map(|mutation| mutation.name).collect();
    assert_eq!(
        caught, all,
        "each alteration must have had something to alter"
    );
}

/// Makes every read return one entry that no client sent.
fn read_only_what_the_ledger_made(case: &mut RecordedRun) {
    let log = &case.finals.nodes[0].log;
    let index = log
        .iter()
        .position(|exact| {
            matches!(
                Entry::parse(exact).unwrap().body,
                EntryBody::Containment { .. }
            )
        })
        .unwrap();
    let run = Run::over(index as u64, [LogHash::leaf(&log[index]).as_bytes()]);
    for operation in case
        .history
        .operations
        .iter_mut()
        .filter(|it| matches!(it.action, Action::Read { .. }))
    {
        operation.action = Action::Read {
            from: run.first,
            limit: 1,
        };
        operation.outcome = Outcome::Ok {
            answer: Answer::Entries(run),
        };
    }
}

/// Loses every response that reports a denial or an equivocation, and those to all revocations but
/// the last.
fn lose_responses(case: &mut RecordedRun) {
    let operations = &mut case.history.operations;
    let kept = operations
        .iter()
        .rfind(|it| matches!(it.action, Action::Revoke { .. }) && it.answer().is_some())
        .unwrap()
        .id;
    for operation in operations {
        let is_lost = match (&operation.action, operation.answer()) {
            (Action::Revoke { .. } | Action::Equivocate { .. }, _) => operation.id != kept,
            (_, Some(Answer::Appended { events, .. })) => {
                events.iter().any(|receipt| receipt.ruling == Ruling::Deny)
            }
            _ => false,
        };
        if is_lost {
            (operation.outcome, operation.returned) = (
                Outcome::Info {
                    reason: "no answer".to_owned(),
                },
                Moment::NEVER,
            );
        }
    }
}

/// Lets many writes overtake the first.
fn delay_the_first_response(case: &mut RecordedRun) {
    let first = case
        .history
        .operations
        .iter_mut()
        .find(|it| matches!(it.answer(), Some(Answer::Appended { .. })))
        .unwrap();
    first.returned = first.returned.plus_ms(4_000);
}

/// Follows each message of a stream of entries with two that have none.
fn stream_empty_messages(case: &mut RecordedRun) {
    for operation in case
        .history
        .operations
        .iter_mut()
        .filter(|it| matches!(it.action, Action::Tail { .. }))
    {
        for seen in std::mem::take(&mut operation.observed) {
            let Observed::Entries(run) = seen.what else {
                panic!("{seen:?}")
            };
            let empty = Observation {
                at: seen.at,
                what: Observed::Entries(Run::over(run.end(), [])),
            };
            operation.observed.extend([seen, empty.clone(), empty]);
        }
    }
}

fn catch_up_before_the_recovery(case: &mut RecordedRun) {
    let marks = &mut case.history.marks;
    let TimedMark {
        at,
        what: Mark::Recovered { size },
    } = *marks.last().unwrap()
    else {
        panic!("{marks:?}")
    };
    marks.insert(
        marks.len() - 1,
        TimedMark {
            at,
            what: Mark::CaughtUp { size },
        },
    );
}

#[test]
fn no_mutation_leaves_the_run_valid() {
    let mut missed = BTreeSet::new();
    for seed in 1..=4 {
        let SyntheticRun { mut case, forgery } = made_up(seed);
        read_only_what_the_ledger_made(&mut case);
        lose_responses(&mut case);
        delay_the_first_response(&mut case);
        stream_empty_messages(&mut case);
        catch_up_before_the_recovery(&mut case);
        let report = judge(&case);
        assert!(report.passes(), "seed {seed}: {report}");
        let mutated = mutate_all(&case, &forgery, seed).into_iter();
        missed.extend(
            mutated
                .filter(|(_, became)| *became == MutationResult::Missed)
                .map(|(mutation, _)| mutation.name),
        );
    }
    assert_eq!(missed, BTreeSet::new());
}
