//! P17 to P20 and P22: liveness and its time limits.

use super::{
    Judgement,
    anomaly::{Anomaly, AnomalyCollector},
    majority,
    relay::Deliveries,
    run_index::RunIndex,
    safety::healed,
};
use crate::history::{Action, Answer, Installed, Mark, Moment, Operation, Outcome};

/// Returns the times in which the cluster had to work, as long as anybody wrote: between marks, or
/// the whole run when nothing was broken.
pub(super) fn stable_spans(reading: &RunIndex<'_>) -> Vec<(Moment, Moment)> {
    let history = &reading.case.history;
    if history.faults.is_empty() {
        return vec![(first_acknowledgement(reading), end_of_writes(reading))];
    }
    let mut spans = Vec::new();
    let mut since = None;
    for marked in &history.marks {
        match marked.what {
            Mark::Stable | Mark::Healed => since = since.or(Some(marked.at)),
            Mark::Unstable => spans.extend(since.take().map(|since| (since, marked.at))),
            _ => {}
        }
    }
    let end = end_of_writes(reading);
    spans.extend(since.map(|since| (since, end)));
    spans
        .into_iter()
        .map(|(from, to)| (from, to.min(end)))
        .filter(|(from, to)| from < to)
        .collect()
}

fn is_write(operation: &&Operation) -> bool {
    matches!(operation.action, Action::Append { .. })
}

fn first_acknowledgement(reading: &RunIndex<'_>) -> Moment {
    reading
        .batches
        .iter()
        .map(|batch| batch.acknowledged)
        .min()
        .unwrap_or(Moment::NEVER)
}

/// The time at which the last write was invoked.
fn end_of_writes(reading: &RunIndex<'_>) -> Moment {
    reading
        .operations()
        .iter()
        .filter(is_write)
        .map(|it| it.invoked)
        .max()
        .unwrap_or_default()
}

pub(super) fn recovery(reading: &RunIndex<'_>) -> Judgement {
    let mut found = AnomalyCollector::default();
    let history = &reading.case.history;
    let Some(healed) = healed(reading) else {
        if !history.faults.is_empty() || !history.run.scheduled.is_empty() {
            found.open("nobody recorded when everything was healed");
        }
        return found.judgement();
    };
    let after = |is: fn(&Mark) -> bool| {
        history
            .marks
            .iter()
            .find(|marked| marked.at >= healed && is(&marked.what))
    };
    let are_same = after(|what| matches!(what, Mark::Recovered { .. }));
    // Under load they are seldom seen with the same state: one is always an entry ahead.
    match are_same.and(after(|what| {
        matches!(what, Mark::CaughtUp { .. } | Mark::Recovered { .. })
    })) {
        None => found.open("nobody saw all nodes with the same state after everything was healed"),
        Some(caught_up) => {
            let installs = history
                .marks
                .iter()
                .filter(|marked| matches!(marked.what, Mark::SnapshotInstalled { .. }));
            let installed = installs
                .map(|marked| marked.at)
                .filter(|at| *at <= caught_up.at)
                .fold(healed, Moment::max);
            let (installing, took) = (installed.ms_since(healed), caught_up.at.ms_since(installed));
            let bounds = reading.case.bounds;
            found.check(installing <= bounds.installed_ms, || {
                Anomaly::new("late-snapshot", format!("it took {installing} ms"))
            });
            found.check(took <= bounds.recovered_ms, || {
                Anomaly::new("late-recovery", format!("it took {took} ms"))
            });
        }
    }
    found.judgement()
}

pub(super) fn liveness(reading: &RunIndex<'_>) -> Judgement {
    let mut found = AnomalyCollector::default();
    let acknowledged = acknowledgements(reading);
    let (bounds, spans) = (reading.case.bounds, stable_spans(reading));
    if !spans
        .iter()
        .any(|span| span.1.ms_since(span.0) > bounds.available_ms)
    {
        found.open("the cluster was never stable for long enough to say");
    }
    let writing = (first_acknowledgement(reading), end_of_writes(reading));
    let untouched = majority::untouched(reading)
        .into_iter()
        .map(|(from, to)| (from.max(writing.0), to.min(writing.1)));
    let beside_mute: Vec<_> = majority::untouched_beside_one_that_cannot_call(reading);
    let demands = [
        ("no-writes-though-stable", bounds.available_ms, spans),
        (
            "no-writes-though-a-majority-is-untouched",
            bounds.majority_ms,
            untouched.collect(),
        ),
        (
            "no-writes-though-one-node-only-cannot-call",
            bounds.cannot_call_ms,
            beside_mute,
        ),
        // No fault removes the majority for long, so no client may wait forever.
        ("starved", bounds.starved_ms, vec![writing]),
    ];
    for (name, bound, spans) in demands {
        for (from, to) in spans.into_iter().filter(|(from, to)| from < to) {
            check_gaps(&acknowledged, from, to, name, bound, &mut found);
        }
    }
    found.judgement()
}

/// The promise of `status` covers the faults that it has had time to see, and none that begins
/// later.
pub(super) fn spare(reading: &RunIndex<'_>) -> Judgement {
    let (history, acknowledged) = (&reading.case.history, acknowledgements(reading));
    let mut found = AnomalyCollector::default();

    for marked in &history.marks {
        let Mark::SpareKilled {
            promised_ms,
            down_ms,
        } = marked.what
        else {
            continue;
        };
        let later_faults = history.faults.iter().filter(|fault| {
            !fault.fault.is_of_relay() && fault.began.plus_ms(promised_ms) > marked.at
        });
        let end = later_faults
            .map(|fault| fault.began)
            .fold(marked.at.plus_ms(down_ms), Moment::min);
        if marked.at < end {
            check_gaps(
                &acknowledged,
                marked.at,
                end,
                "no-writes-without-the-spare",
                reading.case.bounds.cannot_call_ms,
                &mut found,
            );
        }
    }
    found.judgement()
}

/// Returns when writes were acknowledged, in order.
fn acknowledgements(reading: &RunIndex<'_>) -> Vec<Moment> {
    let mut times: Vec<_> = reading
        .operations()
        .iter()
        .filter(is_write)
        .filter(|it| it.answer().is_some())
        .map(|it| it.returned)
        .collect();
    times.sort_unstable();
    times
}

fn check_gaps(
    acknowledged: &[Moment],
    from: Moment,
    to: Moment,
    name: &'static str,
    bound: u64,
    found: &mut AnomalyCollector,
) {
    let within = acknowledged.get(
        acknowledged.partition_point(|at| *at < from)..acknowledged.partition_point(|at| *at <= to),
    );
    let mut before = from;
    for at in within.into_iter().flatten().copied().chain([to]) {
        let gap = at.ms_since(before);
        found.check(gap <= bound, || {
            Anomaly::new(
                name,
                format!(
                    "nothing was acknowledged for {gap} ms from {} ms on",
                    before.ms_since(Moment(0))
                ),
            )
        });
        before = at;
    }
}

pub(super) fn overload(reading: &RunIndex<'_>) -> Judgement {
    let mut found = AnomalyCollector::default();
    let history = &reading.case.history;
    let mut samples = 0;
    for marked in &history.marks {
        let Mark::Resident { node, bytes } = marked.what else {
            continue;
        };
        samples += 1;
        let cap = reading.case.bounds.resident_bytes;
        found.check(bytes <= cap, || {
            Anomaly::new(
                "resident-above-cap",
                format!("{bytes} bytes, {cap} are allowed"),
            )
            .on([node])
        });
    }
    if samples == 0 && !history.run.scheduled.is_empty() {
        found.open("nobody measured memory");
    }
    found.judgement()
}

pub(super) fn not_vacuous(reading: &RunIndex<'_>) -> Judgement {
    let mut found = AnomalyCollector::default();
    let history = &reading.case.history;
    let acknowledged = reading
        .batches
        .iter()
        .filter(|batch| batch.acknowledged != Moment::NEVER)
        .count();
    if acknowledged < reading.case.bounds.acknowledged_min {
        found.open(format!(
            "{acknowledged} batches were acknowledged, {} are demanded",
            reading.case.bounds.acknowledged_min
        ));
    }
    let scheduled = &history.run.scheduled;
    for wanted in scheduled {
        if !history
            .faults
            .iter()
            .any(|it| it.fault == *wanted && it.was_seen())
        {
            found.open(format!(
                "{wanted:?} was scheduled, and nothing shows that it happened"
            ));
        }
    }
    for fault in history
        .faults
        .iter()
        .filter(|fault| fault.installed == Installed::Indeterminate)
    {
        found.open(format!(
            "nobody knows what became of {:?} {}",
            fault.fault, fault.detail
        ));
    }
    let leaders = history
        .marks
        .iter()
        .filter(|marked| matches!(marked.what, Mark::Leads { .. }))
        .count();
    if scheduled.iter().any(|fault| fault.changes_leader()) && leaders < 2 {
        found.open("faults that change the leader were scheduled, and one leader was seen");
    }
    let revoked = reading
        .requests
        .iter()
        .any(|it| matches!(it.action, Action::Revoke { .. }) && it.acknowledged != Moment::NEVER);
    if !revoked {
        found.open("no revocation was acknowledged");
    }
    let is_unknown = |it: &&Operation| matches!(it.outcome, Outcome::Info { .. });
    if scheduled.iter().any(|fault| fault.is_of_relay()) {
        Deliveries::collect(reading.operations(), reading.log, &reading.entries)
            .check_not_vacuous(&mut found);
    }
    if scheduled.iter().any(|fault| !fault.is_of_relay())
        && !reading.operations().iter().any(|it| is_unknown(&it))
    {
        found.open("faults were scheduled, and no operation ended without a definite answer");
    }
    let was_read = reading
        .operations()
        .iter()
        .any(|it| matches!(it.answer(), Some(Answer::Entries(_))))
        && reading.runs().next().is_some();
    if !was_read {
        found.open("nobody read entries");
    }
    found.judgement()
}
