use std::{
    fmt,
    num::NonZeroUsize,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use super::{
    Judgement, Predicate, RecordedRun, RunIndex, availability, checkpoints, containment,
    corruption, order, payloads, reads, safety, sessions, streams,
};

/// The results of all predicates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckReport {
    /// One for each predicate, in order.
    pub judgements: Vec<(Predicate, Judgement)>,
}

impl CheckReport {
    /// Tells whether every predicate holds.
    pub fn passes(&self) -> bool {
        self.judgements
            .iter()
            .all(|(_, judgement)| judgement.is_true())
    }

    /// Returns the predicates that are false.
    pub fn violated(&self) -> Vec<Predicate> {
        let is_false = |judgement: &Judgement| matches!(judgement, Judgement::False { .. });
        self.judgements
            .iter()
            .filter(|(_, judgement)| is_false(judgement))
            .map(|(predicate, _)| *predicate)
            .collect()
    }
}

impl fmt::Display for CheckReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (predicate, judgement) in &self.judgements {
            match judgement {
                Judgement::True => writeln!(out, "true     {predicate}")?,
                Judgement::Unknown(why) => {
                    writeln!(out, "UNKNOWN  {predicate}")?;
                    why.iter()
                        .try_for_each(|why| writeln!(out, "           {why}"))?;
                }
                Judgement::False { anomalies, count } => {
                    writeln!(
                        out,
                        "FALSE    {predicate}: {count} found; {}",
                        predicate.words()
                    )?;
                    for anomaly in anomalies.iter().take(10) {
                        let index = anomaly
                            .index
                            .map_or(String::new(), |index| format!(" at entry {index}"));
                        let operations: Vec<u64> =
                            anomaly.operations.iter().map(|id| id.0).collect();
                        let nodes: Vec<u64> = anomaly.nodes.iter().map(|id| id.0).collect();
                        writeln!(
                            out,
                            "           {}{index}: {}; operations {operations:?}, nodes {nodes:?}",
                            anomaly.name, anomaly.detail
                        )?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Judges a run by every predicate.
pub fn judge(case: &RecordedRun) -> CheckReport {
    judge_read(&RunIndex::from_case(case))
}

/// Judges a run that was read, on all processors.
pub fn judge_read(reading: &RunIndex<'_>) -> CheckReport {
    let next = AtomicUsize::new(0);
    let worker = || {
        while let Some(predicate) = Predicate::ALL.get(next.fetch_add(1, Ordering::Relaxed)) {
            reading.judged(*predicate);
        }
    };
    thread::scope(|scope| {
        let others = thread::available_parallelism().map_or(1, NonZeroUsize::get) - 1;
        for _ in 0..others {
            scope.spawn(worker);
        }
        worker();
    });
    CheckReport {
        judgements: Predicate::ALL
            .into_iter()
            .map(|predicate| (predicate, reading.judged(predicate).clone()))
            .collect(),
    }
}

/// Judges a run by one predicate.
pub fn judge_one(case: &RecordedRun, predicate: Predicate) -> Judgement {
    RunIndex::from_case(case).judged(predicate).clone()
}

impl RunIndex<'_> {
    /// Returns the result of a predicate, which is computed once and cached.
    pub(super) fn judged(&self, predicate: Predicate) -> &Judgement {
        static NONE: Judgement = Judgement::Unknown(Vec::new());
        let place = Predicate::ALL.iter().position(|it| *it == predicate);
        let slot = place.and_then(|place| self.judged.get(place));
        slot.map_or(&NONE, |slot| slot.get_or_init(|| check(predicate, self)))
    }
}

fn check(predicate: Predicate, run: &RunIndex<'_>) -> Judgement {
    match predicate {
        Predicate::Agreement => safety::agreement(run),
        Predicate::NothingLost => safety::nothing_lost(run),
        Predicate::NothingInvented => safety::nothing_invented(run),
        Predicate::AtMostOnce => safety::at_most_once(run),
        Predicate::RealTime => order::real_time(run),
        Predicate::SessionOrder => sessions::session_order(run),
        Predicate::Linearizable => order::linearizable(run),
        Predicate::Reads => reads::reads(run),
        Predicate::Streams => streams::streams(run),
        Predicate::CheckpointTruth => checkpoints::truth(run),
        Predicate::NoEquivocation => checkpoints::no_equivocation(run),
        Predicate::CheckpointProgress => checkpoints::progress(run),
        Predicate::ProofsHold => checkpoints::proofs(run),
        Predicate::Containment => containment::containment(run),
        Predicate::Durable => corruption::durable(run),
        Predicate::Corruption => corruption::corruption(run),
        Predicate::Recovery => availability::recovery(run),
        Predicate::Liveness => availability::liveness(run),
        Predicate::Overload => availability::overload(run),
        Predicate::NotVacuous => availability::not_vacuous(run),
        Predicate::Payloads => payloads::none_lost(run),
        Predicate::Spare => availability::spare(run),
    }
}
