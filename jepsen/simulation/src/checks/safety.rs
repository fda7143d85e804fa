//! P1 to P4: one log, nothing lost, nothing invented, nothing twice.

use std::collections::{HashMap, hash_map::Entry as Slot};

use proofline_proto::Reason;

use super::{
    Judgement,
    anomaly::{Anomaly, AnomalyCollector},
    entry::EntryBody,
    relay::{Deliveries, is_from},
    run_index::{BatchAttempts, ReplayResult, RequestAttempts, RunIndex},
};
use crate::history::{
    Action, Answer, LaneId, Mark, Moment, NodeId, Operation, Outcome, PAYLOAD_COLLECTOR,
    RELAY_COLLECTOR, Receipt, Ruling,
};

pub(super) fn agreement(reading: &RunIndex<'_>) -> Judgement {
    let mut found = AnomalyCollector::default();
    let nodes = &reading.case.finals.nodes;
    let Some(longest) = nodes.iter().max_by_key(|node| node.log.len()) else {
        found.open("the log of no node was read");
        return found.judgement();
    };
    for node in nodes {
        let differing = node
            .log
            .iter()
            .zip(&longest.log)
            .position(|(own, other)| own != other);
        if let Some(index) = differing {
            let anomaly =
                Anomaly::new("logs-differ", "two nodes have different bytes at one index");
            found.add(anomaly.at(index as u64).on([node.node, longest.node]));
        }
        let (length, demanded) = (
            node.log.len() as u64,
            recovered(reading).unwrap_or(longest.log.len() as u64),
        );
        found.check(length >= demanded, || {
            Anomaly::new(
                "logs-end-apart",
                format!("{length} entries, {demanded} are demanded"),
            )
            .on([node.node, longest.node])
        });
        match reading.replayed_to(node.log.len()) {
            ReplayResult::To(digest) => found.check(*digest == node.state_digest, || {
                let detail = format!(
                    "a replay leads to {digest}, the node has {}",
                    node.state_digest
                );
                Anomaly::new("state-is-not-of-the-log", detail).on([node.node])
            }),
            ReplayResult::Stopped { index, why } => found.add(Anomaly {
                index: *index,
                ..Anomaly::new("log-does-not-replay", why.clone())
            }),
        }
    }
    found.judgement()
}

pub(super) fn nothing_lost(reading: &RunIndex<'_>) -> Judgement {
    let mut found = AnomalyCollector::default();
    for batch in &reading.batches {
        for (operation, first, receipts) in batch.acknowledgements() {
            check_batch(reading, &mut found, batch, operation, first, receipts);
        }
    }
    for request in &reading.requests {
        for operation in &request.tries {
            check_request(reading, &mut found, request, operation);
        }
    }
    let marks = reading.case.history.marks.iter();
    let reported = marks
        .filter(|marked| matches!(marked.what, Mark::RelayDamageReported { records: 1.. }))
        .count() as u64;
    Deliveries::collect(reading.operations(), reading.log, &reading.entries)
        .check_nothing_lost(&mut found, reported);
    found.judgement()
}

fn check_batch(
    reading: &RunIndex<'_>,
    found: &mut AnomalyCollector,
    batch: &BatchAttempts<'_>,
    operation: &Operation,
    first: u64,
    receipts: &[Receipt],
) {
    let lost = |index, detail: &str| {
        Anomaly::new(
            "acknowledged-and-lost",
            format!("batch {}: {detail}", batch.id),
        )
        .at(index)
        .by([operation.id])
    };
    if batch.events.is_empty() {
        let is_there = matches!(reading.entry(first).map(|entry| &entry.body), Some(EntryBody::Closed { batch: at }) if at == batch.id);
        return found.check(is_there, || lost(first, "the closing batch is not there"));
    }
    found.check(receipts.len() == batch.events.len(), || {
        lost(first, "there is not one receipt for each event")
    });
    for ((offset, event), receipt) in (0_u32..).zip(batch.events).zip(receipts) {
        let index = first + u64::from(offset);
        let Some(entry) = reading.entry(index) else {
            found.add(lost(index, "there is no such entry"));
            continue;
        };
        let is_there = match &entry.body {
            EntryBody::Event {
                batch: at,
                offset: place,
                id,
                digest,
                ..
            } => {
                at == batch.id
                    && *place == offset
                    && *id == event.id
                    && *digest == event.digest
                    && receipt.ruling != Ruling::Rejected
            }
            EntryBody::Rejected {
                batch: at,
                offset: place,
                ..
            } => at == batch.id && *place == offset && receipt.ruling == Ruling::Rejected,
            _ => false,
        };
        found.check(is_there, || {
            lost(index, "another entry stands there, or other bytes")
        });
        let position = entry
            .session
            .as_ref()
            .map(|at| (at.session.as_str(), at.position));
        let is_placed = receipt.ruling == Ruling::Rejected
            || position == Some((event.session.as_str(), receipt.position));
        found.check(is_placed, || {
            lost(index, "it has another place in its session than was said")
        });
    }
}

fn check_request(
    reading: &RunIndex<'_>,
    found: &mut AnomalyCollector,
    request: &RequestAttempts<'_>,
    operation: &Operation,
) {
    let lost = |detail: &str| Anomaly::new("acknowledged-and-lost", detail).by([operation.id]);
    match operation.answer() {
        Some(Answer::Commanded { index }) => {
            let is_there = match reading.entry(*index).map(|entry| &entry.body) {
                Some(EntryBody::Revoke { nonce, session }) => {
                    *nonce == request.nonce
                        && matches!(request.action, Action::Revoke { session: asked, .. } if asked == session)
                }
                Some(EntryBody::Release { nonce, .. } | EntryBody::Command { nonce, .. }) => {
                    *nonce == request.nonce
                }
                _ => false,
            };
            found.check(is_there, || {
                lost("the command is not where it was said to be").at(*index)
            });
        }
        Some(Answer::Opened { epoch, .. }) => {
            let body = reading
                .request_indexes
                .get(&request.nonce)
                .and_then(|index| reading.entry(*index))
                .map(|entry| &entry.body);
            let is_in_log =
                matches!(body, Some(EntryBody::Opened { epoch: given, .. }) if given == epoch);
            found.check(is_in_log, || {
                lost("the opening is not in the log, or with another epoch")
            });
        }
        _ => {}
    }
}

pub(super) fn nothing_invented(reading: &RunIndex<'_>) -> Judgement {
    let mut found = AnomalyCollector::default();
    for (index, entry) in (0..).zip(&reading.entries) {
        match entry {
            Some(entry) if entry.index == index => {
                check_origin(reading, &mut found, index, &entry.body)
            }
            Some(entry) => found.add(
                Anomaly::new(
                    "entry-out-of-place",
                    format!("it says that it is entry {}", entry.index),
                )
                .at(index),
            ),
            None => found.add(Anomaly::new("unreadable-entry", "the bytes are no entry").at(index)),
        }
    }
    check_refused(reading, &mut found);
    Deliveries::collect(reading.operations(), reading.log, &reading.entries)
        .check_nothing_invented(&mut found);
    check_observed_after_sent(reading, &mut found);
    found.judgement()
}

fn check_origin(
    reading: &RunIndex<'_>,
    found: &mut AnomalyCollector,
    index: u64,
    body: &EntryBody,
) {
    let phantom = |detail: &str| Anomaly::new("phantom-entry", detail).at(index);
    match body {
        // The history has none of their batches.
        _ if is_from(RELAY_COLLECTOR, body) || is_from(PAYLOAD_COLLECTOR, body) => {}
        EntryBody::Event {
            offset, id, digest, ..
        } => {
            let sent = reading
                .batch_at(index)
                .and_then(|sent| sent.events.get(*offset as usize));
            match sent {
                Some(sent) => found.check(sent.id == *id && sent.digest == *digest, || {
                    phantom("the event has other bytes than were sent")
                }),
                None => found.add(phantom("nobody sent the event")),
            }
        }
        EntryBody::Rejected { .. } | EntryBody::Closed { .. } => {
            found.check(reading.batch_at(index).is_some(), || {
                phantom("nobody sent the batch")
            });
        }
        EntryBody::Revoke { nonce, .. }
        | EntryBody::Release { nonce, .. }
        | EntryBody::Opened { nonce, .. }
        | EntryBody::Command {
            nonce,
            registers: true,
        } => {
            found.check(reading.request(nonce).is_some(), || {
                phantom("nobody asked for it")
            });
        }
        EntryBody::Equivocation { batch } => {
            found.check(reading.second_at(batch).next().is_some(), || {
                phantom("nobody signed a second batch there")
            });
        }
        // The harness may register nodes, and the ledger makes entries of its own.
        EntryBody::Command {
            registers: false, ..
        }
        | EntryBody::Containment { .. }
        | EntryBody::Other => {}
    }
}

/// A request that was refused in every attempt, or once permanently, is not in the log.
fn check_refused(reading: &RunIndex<'_>, found: &mut AnomalyCollector) {
    for (index, entry) in (0..).zip(&reading.entries) {
        let Some(entry) = entry else { continue };
        let tries = match &entry.body {
            EntryBody::Event { .. } | EntryBody::Rejected { .. } | EntryBody::Closed { .. } => {
                reading
                    .batch_at(index)
                    .filter(|batch| batch.is_refused())
                    .map(|batch| &batch.tries)
            }
            EntryBody::Revoke { nonce, .. }
            | EntryBody::Release { nonce, .. }
            | EntryBody::Opened { nonce, .. }
            | EntryBody::Command { nonce, .. } => reading
                .request(nonce)
                .filter(|request| request.is_refused())
                .map(|request| &request.tries),
            EntryBody::Equivocation { .. } | EntryBody::Containment { .. } | EntryBody::Other => {
                None
            }
        };
        if let Some(tries) = tries {
            let anomaly = Anomaly::new(
                "refused-and-in-the-log",
                "it was said not to be appended, and never to be",
            );
            found.add(anomaly.at(index).by(tries.iter().map(|it| it.id)));
        }
    }
}

fn check_observed_after_sent(reading: &RunIndex<'_>, found: &mut AnomalyCollector) {
    let sent: Vec<Moment> = (0..reading.size())
        .map(|index| reading.sent(index).unwrap_or_default())
        .collect();
    for (operation, run, at) in reading.runs() {
        let (Ok(first), Ok(end)) = (usize::try_from(run.first), usize::try_from(run.end())) else {
            continue;
        };
        let early = sent
            .get(first..end.min(sent.len()))
            .and_then(|sent| sent.iter().position(|sent| *sent > at));
        if let Some(early) = early {
            let anomaly = Anomaly::new(
                "seen-before-it-was-sent",
                "an entry was read before anybody sent it",
            );
            found.add(anomaly.at(run.first + early as u64).by([operation.id]));
        }
    }
}

/// Reasons that deny that a batch was taken; the first accuses its collector.
const DENIALS: [Reason; 6] = [
    Reason::Equivocation,
    Reason::EpochClosed,
    Reason::EpochFenced,
    Reason::LaneNotOpen,
    Reason::WrongPrevious,
    Reason::WrongSequence,
];

fn denies(operation: &Operation, reasons: &[Reason]) -> bool {
    matches!(&operation.outcome, Outcome::Fail { reason, .. } if reasons.iter().any(|denial| denial.as_str() == reason))
}

pub(super) fn at_most_once(reading: &RunIndex<'_>) -> Judgement {
    let mut found = AnomalyCollector::default();
    let (mut ids, mut places, mut nonces, mut accused) = (
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
    );
    for ((index, entry), place) in (0..).zip(&reading.entries).zip(&reading.batches_of_entries) {
        let Some(entry) = entry else { continue };
        // A batch's index identifies it as well as its id does, and compares faster.
        if let Some(batch) = entry.batch() {
            let offset = match &entry.body {
                EntryBody::Event { offset, .. } | EntryBody::Rejected { offset, .. } => {
                    Some(*offset)
                }
                _ => None,
            };
            let of = (
                *place,
                if place.is_none() { Some(batch) } else { None },
                offset,
            );
            once(&mut found, &mut places, of, index, "batch-position-twice");
        }
        match &entry.body {
            EntryBody::Event { id, .. } => once(&mut found, &mut ids, *id, index, "event-twice"),
            EntryBody::Revoke { nonce, .. }
            | EntryBody::Release { nonce, .. }
            | EntryBody::Opened { nonce, .. }
            | EntryBody::Command { nonce, .. } => {
                once(&mut found, &mut nonces, *nonce, index, "request-twice");
            }
            EntryBody::Equivocation { batch } => once(
                &mut found,
                &mut accused,
                (&batch.lane, batch.epoch),
                index,
                "equivocation-twice",
            ),
            EntryBody::Rejected { .. }
            | EntryBody::Closed { .. }
            | EntryBody::Containment { .. }
            | EntryBody::Other => {}
        }
    }
    Deliveries::collect(reading.operations(), reading.log, &reading.entries)
        .check_at_most_once(&mut found);
    check_second_batches(reading, &mut found, |lane, epoch| {
        accused.contains_key(&(lane, epoch))
    });
    let differs = |one: &Operation, other: &Operation| {
        Anomaly::new(
            "retry-got-another-answer",
            "two tries of the same request were answered differently",
        )
        .by([one.id, other.id])
    };
    for batch in &reading.batches {
        // All its attempts have the same bytes, so any node that has the batch knows them.
        let since = batch.acknowledged;
        for denied in batch.tries.iter().filter(|it| {
            denies(
                it,
                if it.invoked > since {
                    &DENIALS[..]
                } else {
                    &DENIALS[..1]
                },
            )
        }) {
            found.add(
                Anomaly::new("acknowledged-and-denied", format!("{:?}", denied.outcome))
                    .by([denied.id]),
            );
        }
        let mut answers = batch.acknowledgements();
        let Some(first) = answers.next() else {
            continue;
        };
        answers.for_each(|other| {
            found.check((first.1, first.2) == (other.1, other.2), || {
                differs(first.0, other.0).at(other.1)
            })
        });
    }
    for request in &reading.requests {
        let mut answers = request.tries.iter().filter(|it| it.answer().is_some());
        let Some(first) = answers.next() else {
            continue;
        };
        answers.for_each(|other| {
            found.check(first.answer() == other.answer(), || differs(first, other))
        });
    }
    found.judgement()
}

/// A collector that signs a second batch for a position gets an error, and the log records the
/// equivocation once per epoch.
fn check_second_batches(
    reading: &RunIndex<'_>,
    found: &mut AnomalyCollector,
    is_recorded: impl Fn(&LaneId, u64) -> bool,
) {
    for ((lane, epoch), tries) in &reading.equivocations {
        for it in tries {
            let wrong = |name, detail: &str| {
                Anomaly::new(name, format!("{lane:?} in epoch {epoch}: {detail}")).by([it.id])
            };
            if it.answer().is_some() {
                found.add(wrong("two-batches-at-one-place", "both were acknowledged"));
            } else if denies(it, &DENIALS[..1]) {
                found.check(is_recorded(lane, *epoch), || {
                    wrong(
                        "equivocation-not-recorded",
                        "nothing in the log shows the second batch",
                    )
                });
            } else if denies(it, &DENIALS[1..]) {
                found.add(wrong(
                    "equivocation-unnoticed",
                    "the second batch was refused as if no first one were there",
                ));
            }
        }
    }
}

fn once<K: std::hash::Hash + Eq>(
    found: &mut AnomalyCollector,
    seen: &mut HashMap<K, u64>,
    key: K,
    index: u64,
    name: &'static str,
) {
    match seen.entry(key) {
        Slot::Vacant(slot) => {
            slot.insert(index);
        }
        Slot::Occupied(slot) => found.add(
            Anomaly::new(name, format!("it stands at entry {} already", slot.get())).at(index),
        ),
    }
}

/// Returns the moment from which everything was healed, when the run has one.
pub(super) fn healed(reading: &RunIndex<'_>) -> Option<Moment> {
    reading
        .case
        .history
        .marks
        .iter()
        .rev()
        .find(|marked| marked.what == Mark::Healed)
        .map(|marked| marked.at)
}

/// Returns how many entries every node had when they were last seen to agree: what a leader commits
/// while nodes are stopped one after the other, the first of them need not have.
fn recovered(reading: &RunIndex<'_>) -> Option<u64> {
    reading
        .case
        .history
        .marks
        .iter()
        .rev()
        .find_map(|marked| match marked.what {
            Mark::Recovered { size } => Some(size),
            _ => None,
        })
}

/// Returns the nodes that were read at the end.
pub(super) fn present<'a>(reading: &'a RunIndex<'_>) -> impl Iterator<Item = NodeId> + 'a {
    reading.case.finals.nodes.iter().map(|node| node.node)
}
