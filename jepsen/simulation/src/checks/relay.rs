//! The relay's part of P2 to P4 and P20: what it acknowledged is in the log, once, and what it
//! refused is not.
//!
//! The relay chooses ids, lanes and batches itself, and may shorten an event. So each event has a
//! session of its own, by which it is found in the log.

use std::collections::BTreeMap;

use proofline_proto::v1::{self, entry_core::Body as Recorded, event::Body as Told};
use prost::{Message as _, bytes::Bytes};

use super::{
    anomaly::{Anomaly, AnomalyCollector},
    entry::{Entry, EntryBody},
};
use crate::history::{Action, Operation, Outcome, RELAY_COLLECTOR, RelayEvent};

/// Acknowledged events that a run with a relay must at least have.
const ACKNOWLEDGED_MIN: usize = 20;

/// The requests for one event, and where the log has it.
#[derive(Debug, Default)]
struct Delivery<'a> {
    tries: Vec<&'a Operation>,
    indexes: Vec<u64>,
    /// The harness reports every outcome as failed: any other status is the relay's own guess.
    has_other_status: bool,
}

impl Delivery<'_> {
    fn is_acknowledged(&self) -> bool {
        self.tries.iter().any(|it| it.answer().is_some())
    }
}

/// Every event that was sent to the relay or came from it, by session and kind.
#[derive(Debug)]
pub(super) struct Deliveries<'a> {
    events: BTreeMap<(String, RelayEvent), Delivery<'a>>,
    /// How many events the relay's heartbeats report as dropped.
    dropped: u64,
}

impl<'a> Deliveries<'a> {
    pub(super) fn collect(
        operations: &'a [Operation],
        log: &[Bytes],
        entries: &[Option<Entry>],
    ) -> Self {
        let relayed = (0..).zip(log).zip(entries);
        let relayed = relayed.filter(|(_, entry)| {
            entry
                .as_ref()
                .is_some_and(|entry| is_from(RELAY_COLLECTOR, &entry.body))
        });
        Self::new(
            operations,
            relayed.filter_map(|((index, exact), _)| Some((index, decode(exact)?))),
        )
    }

    fn new(operations: &'a [Operation], recorded: impl Iterator<Item = (u64, v1::Event)>) -> Self {
        let mut all: BTreeMap<_, Delivery<'a>> = BTreeMap::new();
        for operation in operations {
            let Action::Relay { event, sessions } = &operation.action else {
                continue;
            };
            sessions.iter().for_each(|session| {
                all.entry((session.clone(), *event))
                    .or_default()
                    .tries
                    .push(operation)
            });
        }

        let mut dropped = 0;
        for (index, event) in recorded {
            let (kind, has_other_status) = match event.body {
                Some(Told::ModelCall(_)) => (RelayEvent::ModelCall, false),
                Some(Told::Annotation(_)) => (RelayEvent::Annotation, false),
                Some(Told::ActionIntent(_)) => (RelayEvent::Intent, false),
                Some(Told::ActionOutcome(outcome)) => (
                    RelayEvent::Outcome,
                    outcome.status() != v1::OutcomeStatus::Failed,
                ),
                Some(Told::Heartbeat(heartbeat)) => {
                    dropped += heartbeat.dropped_since_last;
                    continue;
                }
                _ => continue,
            };
            let Some(session) = event.session else {
                continue;
            };
            let delivery = all.entry((session.session_id, kind)).or_default();
            delivery.indexes.push(index);
            delivery.has_other_status |= has_other_status;
        }
        Self {
            events: all,
            dropped,
        }
    }

    /// The relay may lose a damaged event if it has `reported` that in its health, and also in the
    /// log.
    pub(super) fn check_nothing_lost(&self, found: &mut AnomalyCollector, reported: u64) {
        let is_lost = |it: &Delivery<'_>| {
            it.is_acknowledged() && (it.indexes.is_empty() || it.has_other_status)
        };
        if self.events.values().filter(|it| is_lost(it)).count() as u64 > reported.min(self.dropped)
        {
            self.report(found, "relay-acknowledged-and-lost", |_, it| is_lost(it));
        }
    }

    pub(super) fn check_nothing_invented(&self, found: &mut AnomalyCollector) {
        self.report(found, "relay-refused-and-in-the-log", |kind, it| {
            // The relay closes a call whose outcome never came.
            let may_be_its_own = kind == RelayEvent::Outcome && it.has_other_status;
            !it.indexes.is_empty()
                && !may_be_its_own
                && it
                    .tries
                    .iter()
                    .all(|it| matches!(it.outcome, Outcome::Fail { .. }))
        });
    }

    pub(super) fn check_at_most_once(&self, found: &mut AnomalyCollector) {
        self.report(found, "relay-event-twice", |_, it| it.indexes.len() > 1);
    }

    pub(super) fn check_not_vacuous(&self, found: &mut AnomalyCollector) {
        let acknowledged = self
            .events
            .values()
            .filter(|it| it.is_acknowledged())
            .count();
        if acknowledged < ACKNOWLEDGED_MIN {
            found.open(format!(
                "the relay acknowledged {acknowledged} events, {ACKNOWLEDGED_MIN} are demanded"
            ));
        }
    }

    fn report(
        &self,
        found: &mut AnomalyCollector,
        name: &'static str,
        is_wrong: impl Fn(RelayEvent, &Delivery<'_>) -> bool,
    ) {
        for ((session, kind), delivery) in self
            .events
            .iter()
            .filter(|((_, kind), delivery)| is_wrong(*kind, delivery))
        {
            let detail = format!(
                "{kind:?} of session {session}, at entries {:?}",
                delivery.indexes
            );
            found.add(Anomaly::new(name, detail).by(delivery.tries.iter().map(|it| it.id)));
        }
    }
}

/// Tells whether a collector signed what an entry records.
pub(super) fn is_from(collector: &str, body: &EntryBody) -> bool {
    match body {
        EntryBody::Event { batch, .. }
        | EntryBody::Rejected { batch, .. }
        | EntryBody::Closed { batch } => batch.lane.collector == collector,
        EntryBody::Opened { lane, .. } => lane.collector == collector,
        // An honest relay never signs two batches at one position.
        EntryBody::Equivocation { .. }
        | EntryBody::Revoke { .. }
        | EntryBody::Release { .. }
        | EntryBody::Command { .. }
        | EntryBody::Containment { .. }
        | EntryBody::Other => false,
    }
}

fn decode(exact: &Bytes) -> Option<v1::Event> {
    let core = v1::EntryCore::decode(v1::Entry::decode(exact.clone()).ok()?.core).ok()?;
    let Recorded::Event(recorded) = core.body? else {
        return None;
    };
    v1::Event::decode(recorded.event).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checks::Judgement,
        history::{Answer, Moment, NodeId, OperationId, Process},
    };

    /// Returns the anomalies of one outcome that was sent once, and is in the log with each of
    /// `statuses`.
    fn anomalies(outcome: Outcome, statuses: &[v1::OutcomeStatus]) -> Vec<&'static str> {
        let action = Action::Relay {
            event: RelayEvent::Outcome,
            sessions: vec!["s".to_owned()],
        };
        let (id, process, node, invoked, returned) =
            (OperationId(0), Process(0), NodeId(0), Moment(1), Moment(2));
        let operations = [Operation {
            id,
            process,
            node,
            action,
            invoked,
            returned,
            outcome,
            observed: Vec::new(),
        }];
        let event = |status: &v1::OutcomeStatus| v1::Event {
            session: Some(v1::SessionRef {
                session_id: "s".to_owned(),
                ..Default::default()
            }),
            body: Some(Told::ActionOutcome(v1::ActionOutcome {
                status: (*status).into(),
                ..Default::default()
            })),
            ..Default::default()
        };
        let (deliveries, mut found) = (
            Deliveries::new(&operations, (0..).zip(statuses.iter().map(event))),
            AnomalyCollector::default(),
        );
        deliveries.check_nothing_lost(&mut found, 0);
        deliveries.check_nothing_invented(&mut found);
        deliveries.check_at_most_once(&mut found);
        match found.judgement() {
            Judgement::False { anomalies, .. } => anomalies.iter().map(|it| it.name).collect(),
            Judgement::True | Judgement::Unknown(_) => Vec::new(),
        }
    }

    #[test]
    fn delivery_count_matches_the_response() {
        use v1::OutcomeStatus::{Failed, Unknown};
        let acknowledged = || Outcome::Ok {
            answer: Answer::Relayed,
        };
        let refused = || Outcome::Fail {
            reason: "413".to_owned(),
            for_good: true,
        };
        let unanswered = || Outcome::Info {
            reason: "timeout".to_owned(),
        };
        let cases: [(_, &[_], &[&str]); 10] = [
            (acknowledged(), &[Failed], &[]),
            (acknowledged(), &[], &["relay-acknowledged-and-lost"]),
            (acknowledged(), &[Unknown], &["relay-acknowledged-and-lost"]),
            (acknowledged(), &[Failed, Failed], &["relay-event-twice"]),
            (refused(), &[], &[]),
            (refused(), &[Unknown], &[]),
            (refused(), &[Failed], &["relay-refused-and-in-the-log"]),
            (unanswered(), &[], &[]),
            (unanswered(), &[Failed], &[]),
            (unanswered(), &[Failed, Unknown], &["relay-event-twice"]),
        ];
        for (outcome, statuses, expected) in cases {
            assert_eq!(
                anomalies(outcome.clone(), statuses),
                expected,
                "{outcome:?}, {statuses:?}"
            );
        }
    }
}
