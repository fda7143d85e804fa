//! Monitoring coverage of sessions, which distinguishes "nothing happened" from "no connector was
//! watching".
//!
//! A connector reports coverage in the session itself: at the start, as periodic heartbeats, and at
//! the end. Each report repeats the start time, so that a lost one leaves no gap.
//! `docs/reference/formats.md` has the format.

use std::collections::BTreeMap;

use proofline_proofs::{LogEntry, WATCH_KEY};
use proofline_proto::v1::{self, event::Body};
use serde_json::{Value, json};

const NS_PER_S: u64 = 1_000_000_000;

/// A connector's coverage report for a session, as of the event's time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    /// The connector, as its collector names it.
    pub connector: String,
    /// The start of its uninterrupted coverage.
    pub since_unix_ns: u64,
    /// The current state.
    pub state: WatchState,
}

/// The state of a connector's coverage of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchState {
    /// The connector is watching, and will send its next heartbeat within this many seconds.
    Watching {
        /// Seconds.
        next_within_s: u64,
    },
    /// There is nothing more to watch.
    Ended,
    /// The connector fell silent in the middle of the session.
    Lost,
}

impl Watch {
    /// Encodes the report as an annotation for the log.
    pub fn to_annotation(&self) -> v1::Annotation {
        let state = match self.state {
            WatchState::Watching { .. } => "watching",
            WatchState::Ended => "ended",
            WatchState::Lost => "lost",
        };
        let mut value = json!({ "connector": self.connector, "since_unix_ns": self.since_unix_ns.to_string(), "state": state });
        if let (WatchState::Watching { next_within_s }, Some(members)) =
            (self.state, value.as_object_mut())
        {
            members.insert("next_within_s".to_owned(), next_within_s.into());
        }
        v1::Annotation {
            key: WATCH_KEY.to_owned(),
            value: value.to_string(),
        }
    }

    /// Parses an annotation; `None` if it is not a valid coverage report.
    pub fn from_annotation(annotation: &v1::Annotation) -> Option<Self> {
        let value: Value = serde_json::from_str(&annotation.value)
            .ok()
            .filter(|_| annotation.key == WATCH_KEY)?;
        let state = match value.get("state")?.as_str()? {
            "watching" => WatchState::Watching {
                next_within_s: value.get("next_within_s")?.as_u64()?,
            },
            "ended" => WatchState::Ended,
            "lost" => WatchState::Lost,
            _ => return None,
        };
        let since_unix_ns = value.get("since_unix_ns")?.as_str()?.parse().ok()?;
        Some(Self {
            connector: value.get("connector")?.as_str()?.to_owned(),
            since_unix_ns,
            state,
        })
    }
}

/// An interval in which a connector watched a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchInterval {
    /// Its collector and its name.
    pub connector: (String, String),
    /// The start of the interval.
    pub from_unix_ns: u64,
    /// The time of its latest report.
    pub to_unix_ns: u64,
    /// The state in its latest report.
    pub state: WatchState,
}

/// An interval in which no connector watched a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoverageGap {
    /// The start of the gap.
    pub from_unix_ns: u64,
    /// The end of the gap; `None` if coverage has not resumed.
    pub to_unix_ns: Option<u64>,
}

/// A tenant and its session.
pub type WatchedSession = (String, String);

/// The coverage of each session, collected from log entries.
#[derive(Clone, Debug, Default)]
pub struct WatchCoverage {
    sessions: BTreeMap<WatchedSession, Vec<WatchInterval>>,
    newest_index: u64,
    newest_unix_ns: u64,
}

impl WatchCoverage {
    /// Reads the next entry of the log.
    pub fn add(&mut self, entry: &LogEntry) {
        // By index, because time may fall at a repair.
        (self.newest_index, self.newest_unix_ns) =
            (self.newest_index, self.newest_unix_ns).max((entry.index.0, entry.committed_unix_ns));

        let (Some(location), Some(event)) = (&entry.session, &entry.event) else {
            return;
        };
        let Some(Body::Annotation(annotation)) = &event.body else {
            return;
        };
        let Some(watch) = Watch::from_annotation(annotation) else {
            return;
        };

        let collector_id = match &entry.body {
            v1::entry_core::Body::Event(recorded) => recorded
                .at
                .as_ref()
                .map(|at| at.collector_id.clone())
                .unwrap_or_default(),
            _ => String::new(),
        };
        let stretches = self
            .sessions
            .entry((location.tenant_id.clone(), location.session_id.clone()))
            .or_default();

        let new = WatchInterval {
            connector: (collector_id, watch.connector),
            from_unix_ns: watch.since_unix_ns.min(event.observed_unix_ns),
            to_unix_ns: event.observed_unix_ns,
            state: watch.state,
        };

        // A report that overlaps the same connector's interval extends it.
        match stretches
            .iter_mut()
            .rfind(|known| known.connector == new.connector && new.from_unix_ns <= known.to_unix_ns)
        {
            Some(known) if new.to_unix_ns >= known.to_unix_ns => {
                *known = WatchInterval {
                    from_unix_ns: known.from_unix_ns.min(new.from_unix_ns),
                    ..new
                };
            }
            Some(known) => known.from_unix_ns = known.from_unix_ns.min(new.from_unix_ns),
            None => stretches.push(new),
        }
    }

    /// Advances the current time, so that heartbeats due before it count as missed.
    pub fn read_at(&mut self, unix_ns: u64) {
        self.newest_unix_ns = self.newest_unix_ns.max(unix_ns);
    }

    /// Returns the sessions that have coverage reports, each with its intervals.
    pub fn sessions(&self) -> impl Iterator<Item = (&WatchedSession, &[WatchInterval])> {
        self.sessions
            .iter()
            .map(|(session, stretches)| (session, stretches.as_slice()))
    }

    /// Returns the coverage gaps of a session before its end. The time before the first report is
    /// not a gap.
    pub fn gaps(&self, session: &WatchedSession) -> Vec<CoverageGap> {
        let mut stretches: Vec<_> = self.sessions.get(session).into_iter().flatten().collect();
        stretches.sort_by_key(|stretch| stretch.from_unix_ns);

        let mut gaps = Vec::new();
        let mut newest: Option<&WatchInterval> = None;
        for stretch in stretches {
            let leaves_gap = |known: &&WatchInterval| {
                stretch.from_unix_ns > known.to_unix_ns && known.state != WatchState::Ended
            };
            gaps.extend(newest.filter(leaves_gap).map(|known| CoverageGap {
                from_unix_ns: known.to_unix_ns,
                to_unix_ns: Some(stretch.from_unix_ns),
            }));
            if newest.is_none_or(|known| stretch.to_unix_ns >= known.to_unix_ns) {
                newest = Some(stretch);
            }
        }

        // Coverage that was lost, or whose heartbeat is overdue, leaves a gap that is still open.
        let is_over = |coverage: &&WatchInterval| match coverage.state {
            WatchState::Ended => false,
            WatchState::Lost => true,
            WatchState::Watching { next_within_s } => {
                coverage
                    .to_unix_ns
                    .saturating_add(next_within_s.saturating_mul(NS_PER_S))
                    < self.newest_unix_ns
            }
        };
        gaps.extend(newest.filter(is_over).map(|last| CoverageGap {
            from_unix_ns: last.to_unix_ns,
            to_unix_ns: None,
        }));

        gaps
    }
}

#[cfg(test)]
mod tests {
    use proofline_proofs::{
        ContentHash, EntryIndex, SessionLocation, SessionPosition, TreeHash as _,
    };

    use super::*;

    const SESSION: (&str, &str) = ("acme", "run-42");

    /// Builds coverage from reports of connector, start time, report time and state; times are in
    /// seconds.
    fn watched(words: &[(&str, u64, u64, WatchState)]) -> WatchCoverage {
        let mut watched = WatchCoverage::default();
        for (connector, since, at, state) in words {
            let watch = Watch {
                connector: (*connector).to_owned(),
                since_unix_ns: since * NS_PER_S,
                state: *state,
            };
            let event = v1::Event {
                observed_unix_ns: at * NS_PER_S,
                body: Some(Body::Annotation(watch.to_annotation())),
                ..Default::default()
            };
            watched.add(&LogEntry {
                index: EntryIndex(0),
                committed_unix_ns: at * NS_PER_S,
                session: Some(SessionLocation {
                    is_first: false,
                    tenant_id: SESSION.0.to_owned(),
                    session_id: SESSION.1.to_owned(),
                    position: SessionPosition(0),
                    root: ContentHash::leaf(b""),
                }),
                session_leaf: ContentHash::leaf(b""),
                decision: None,
                body: v1::entry_core::Body::Event(v1::RecordedEvent::default()),
                event: Some(event),
            });
        }
        watched
    }

    fn gaps(coverage: &WatchCoverage) -> Vec<(u64, Option<u64>)> {
        let gaps = coverage.gaps(&(SESSION.0.to_owned(), SESSION.1.to_owned()));
        gaps.iter()
            .map(|gap| {
                (
                    gap.from_unix_ns / NS_PER_S,
                    gap.to_unix_ns.map(|to| to / NS_PER_S),
                )
            })
            .collect()
    }

    #[test]
    fn silence_is_a_gap_but_session_end_is_not() {
        const ON: WatchState = WatchState::Watching { next_within_s: 100 };
        let whole = watched(&[
            ("a", 10, 10, ON),
            ("a", 10, 70, ON),
            ("a", 10, 90, WatchState::Ended),
        ]);
        assert_eq!(gaps(&whole), []);
        let lost = watched(&[("a", 10, 10, ON), ("a", 10, 70, WatchState::Lost)]);
        assert_eq!(gaps(&lost), [(70, None)]);
        let came_back = watched(&[("a", 10, 70, WatchState::Lost), ("a", 200, 260, ON)]);
        assert_eq!(gaps(&came_back), [(70, Some(200))]);
        let seen_later = watched(&[("a", 10, 70, WatchState::Lost), ("a", 60, 260, ON)]);
        assert_eq!(
            gaps(&seen_later),
            [],
            "a call that was running all the time was watched"
        );
        let by_two = watched(&[("a", 10, 70, WatchState::Lost), ("b", 20, 90, ON)]);
        assert_eq!(gaps(&by_two), []);
    }

    #[test]
    fn missed_heartbeat_is_detected_when_due() {
        let mut watched = watched(&[("a", 10, 70, WatchState::Watching { next_within_s: 100 })]);
        watched.read_at(170 * NS_PER_S);
        assert_eq!(gaps(&watched), []);
        watched.read_at(171 * NS_PER_S);
        assert_eq!(gaps(&watched), [(70, None)]);
    }

    #[test]
    fn unrelated_annotations_are_ignored() {
        let other = |key: &str, value: &str| {
            Watch::from_annotation(&v1::Annotation {
                key: key.to_owned(),
                value: value.to_owned(),
            })
        };
        let value = Watch {
            connector: "a".to_owned(),
            since_unix_ns: 1,
            state: WatchState::Lost,
        }
        .to_annotation()
        .value;
        assert!(other(WATCH_KEY, &value).is_some());
        assert!(
            other("note", &value).is_none()
                && other(WATCH_KEY, "yes").is_none()
                && other(WATCH_KEY, "{}").is_none()
        );
    }
}
