//! Tracks which sessions telemetry covers, and reports that coverage to the log.
//!
//! Each message of an exporting process, including metrics, is a heartbeat. While heartbeats
//! arrive, its sessions count as watched. Silence means nothing from a process that has only ever
//! sent agent spans: it may have none to send.

use std::collections::{BTreeMap, HashMap};

use proofline_proto::v1::{self, event::Body};
use proofline_traces::ExporterId;
use proofline_verifier::{Watch, WatchState};
use prost::Message as _;

/// A session in which nothing happens for so long is over.
const IDLE_TIMEOUT_S: u64 = 900;
/// A process that was silent for so long is forgotten.
const PROCESS_EXPIRY_S: u64 = 86_400;
/// How often a process's last heartbeat is persisted.
const PERSIST_INTERVAL_S: u64 = 30;
const NS_PER_S: u64 = 1_000_000_000;
const PROCESS: u8 = b'p';
const SESSION: u8 = b's';

/// Hooks and proxies are no processes of their own to the relay: they count as one each for a
/// caller.
const GATE_INSTANCES: [(&str, ExporterId); 2] = [("/hook", ExporterId(1)), ("/mcp", ExporterId(2))];

/// Returns the exporter that stands for a caller's hooks, or for its proxies.
pub(crate) fn gate_instance(via: &str) -> ExporterId {
    GATE_INSTANCES
        .iter()
        .find(|(name, _)| *name == via)
        .map_or(ExporterId(0), |(_, instance)| *instance)
}

/// A value to store under a key, or `None` to delete the key.
pub(crate) type StateUpdate = (Vec<u8>, Option<Vec<u8>>);

/// Monitors the sessions that one caller's processes report on.
#[derive(Debug, Default)]
pub(crate) struct SessionMonitor {
    processes: HashMap<ExporterId, ExporterState>,
    sessions: BTreeMap<(ExporterId, String), WatchedSession>,
}

#[derive(Clone, Copy, Debug, Default)]
struct ExporterState {
    last_message_s: u64,
    /// The persisted state.
    persisted_s: u64,
    /// It sends something also when no agent does anything.
    sends_heartbeats: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WatchedSession {
    #[prost(uint64, tag = "1")]
    since_unix_ns: u64,
    /// The newest event.
    #[prost(uint64, tag = "2")]
    newest_unix_ns: u64,
    /// Whether that was the end of a run.
    #[prost(bool, tag = "3")]
    is_over: bool,
    /// When it came.
    #[prost(uint64, tag = "4")]
    seen_s: u64,
    /// When the log last heard of it; 0 if never.
    #[prost(uint64, tag = "5")]
    said_s: u64,
    #[prost(message, optional, tag = "6")]
    session: Option<v1::SessionRef>,
    #[prost(message, optional, tag = "7")]
    by: Option<v1::Attribution>,
}

/// A change or renewal of a session's coverage, to be recorded in the log.
pub(crate) struct CoverageReport {
    pub(crate) session: v1::SessionRef,
    pub(crate) attribution: Option<v1::Attribution>,
    pub(crate) at_unix_ns: u64,
    pub(crate) watch: Watch,
}

impl SessionMonitor {
    /// Restores a session or a process from its stored state.
    pub(crate) fn restore(&mut self, key: &[u8], value: &[u8]) {
        let Some((kind, rest)) = key.split_first() else {
            return;
        };
        let Some((instance, rest)) = rest.split_first_chunk() else {
            return;
        };
        let instance = ExporterId(u64::from_be_bytes(*instance));

        match (
            *kind,
            WatchedSession::decode(value),
            value.split_first_chunk(),
        ) {
            (SESSION, Ok(session), _) => {
                self.sessions.insert(
                    (instance, String::from_utf8_lossy(rest).into_owned()),
                    session,
                );
            }
            (PROCESS, _, Some((time, flags))) => {
                let last_message_s = u64::from_be_bytes(*time);
                self.processes.insert(
                    instance,
                    ExporterState {
                        last_message_s,
                        persisted_s: last_message_s,
                        sends_heartbeats: flags == [1],
                    },
                );
            }
            _ => (),
        }
    }

    /// Takes note of a message. One that reports on no agent is a heartbeat.
    pub(crate) fn record_message(&mut self, instance: ExporterId, now_s: u64, is_heartbeat: bool) {
        let process = self.processes.entry(instance).or_default();
        process.sends_heartbeats |= is_heartbeat;
        process.last_message_s = process.last_message_s.max(now_s);
    }

    /// Takes note of an event that a process reported.
    pub(crate) fn record_event(&mut self, event: &v1::Event, instance: ExporterId, now_s: u64) {
        let Some(session) = &event.session else {
            return;
        };

        let at = event.observed_unix_ns;
        let known = self
            .sessions
            .entry((instance, session.session_id.clone()))
            .or_insert_with(|| WatchedSession {
                since_unix_ns: at,
                session: Some(v1::SessionRef {
                    parent_event_id: Vec::new(),
                    ..session.clone()
                }),
                by: event.attribution.clone(),
                ..WatchedSession::default()
            });

        known.since_unix_ns = known.since_unix_ns.min(at);
        known.seen_s = now_s;
        if at >= known.newest_unix_ns {
            known.newest_unix_ns = at;
            known.is_over = matches!(event.body, Some(Body::RunEnded(_)));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the coverage reports that are due, and the state to persist with them. `is_refused`
    /// identifies sessions in which the ledger accepts no more events.
    pub(crate) fn due_reports(
        &mut self,
        caller: &str,
        now_s: u64,
        silent_after_s: u64,
        is_refused: impl Fn(&str) -> bool,
    ) -> (Vec<CoverageReport>, Vec<StateUpdate>) {
        let mut reports = Vec::new();
        let mut updates = Vec::new();

        self.sessions.retain(|(instance, id), session| {
            let process = self
                .processes
                .get(instance)
                .copied()
                .unwrap_or(ExporterState {
                    last_message_s: session.seen_s,
                    ..ExporterState::default()
                });
            let silent_s = now_s.saturating_sub(process.last_message_s);
            let is_lost = process.sends_heartbeats && silent_s >= silent_after_s;
            let has_agent = session
                .by
                .as_ref()
                .is_some_and(|attribution| attribution.agent.is_some());
            if !is_lost && !has_agent {
                // A single call without a known session needs no monitoring.
                return false;
            }

            let Some(state) = session.next(process, now_s, silent_after_s) else {
                return true;
            };
            let was_reported = std::mem::replace(&mut session.said_s, now_s) > 0;
            let is_refused = was_reported && is_refused(id);
            let continues = matches!(state, WatchState::Watching { .. }) && !is_refused;

            if !is_refused {
                let gate = GATE_INSTANCES.iter().find(|(_, known)| known == instance);
                let connector = match gate {
                    Some((via, _)) => format!("{caller}{via}"),
                    None => format!("{caller}/{:08x}", instance.0 >> 32),
                };

                // Coverage lasts until the end of the run, or else until the last message.
                let at_unix_ns = if session.is_over {
                    session.newest_unix_ns
                } else {
                    session
                        .newest_unix_ns
                        .max(process.last_message_s * NS_PER_S)
                };

                let watch = Watch {
                    connector,
                    since_unix_ns: session.since_unix_ns,
                    state,
                };
                reports.push(CoverageReport {
                    session: session.session.clone().unwrap_or_default(),
                    attribution: session.by.clone(),
                    at_unix_ns,
                    watch,
                });
            }

            // A session is stored from its first report, so only then is there one to delete.
            if continues || was_reported {
                let key = [&[SESSION][..], &instance.0.to_be_bytes(), id.as_bytes()].concat();
                updates.push((key, continues.then(|| session.encode_to_vec())));
            }
            continues
        });

        self.processes.retain(|instance, process| {
            let is_forgotten = now_s.saturating_sub(process.last_message_s) >= PROCESS_EXPIRY_S;
            if is_forgotten || process.last_message_s >= process.persisted_s + PERSIST_INTERVAL_S {
                process.persisted_s = process.last_message_s;
                let key = [&[PROCESS][..], &instance.0.to_be_bytes()].concat();
                let value = || {
                    [
                        &process.last_message_s.to_be_bytes()[..],
                        &[u8::from(process.sends_heartbeats)],
                    ]
                    .concat()
                };
                updates.push((key, (!is_forgotten).then(value)));
            }
            !is_forgotten
        });

        (reports, updates)
    }
}

impl WatchedSession {
    /// Returns the session's next state, if a report is due.
    fn next(&self, process: ExporterState, now_s: u64, silent_after_s: u64) -> Option<WatchState> {
        let since = |then_s: u64| now_s.saturating_sub(then_s);
        let every_s = (silent_after_s * 2 / 5).max(1);

        if self.is_over {
            Some(WatchState::Ended)
        } else if since(process.last_message_s) >= silent_after_s {
            Some(if process.sends_heartbeats {
                WatchState::Lost
            } else {
                WatchState::Ended
            })
        } else if since(self.seen_s) >= IDLE_TIMEOUT_S {
            Some(WatchState::Ended)
        } else {
            // Backoff: the longer the session is idle, the rarer the reports.
            let is_due = self.said_s == 0
                || since(self.said_s) >= every_s.max(self.said_s.saturating_sub(self.seen_s));
            is_due.then(|| WatchState::Watching {
                next_within_s: every_s.max(since(self.seen_s)) + silent_after_s,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENT_S: u64 = 150;
    const PROCESS_A: ExporterId = ExporterId(1 << 40);

    fn event(at_s: u64, body: Body) -> v1::Event {
        v1::Event {
            observed_unix_ns: at_s * NS_PER_S,
            session: Some(v1::SessionRef {
                session_id: "run-42".to_owned(),
                ..Default::default()
            }),
            attribution: Some(v1::Attribution {
                agent: Some(v1::Agent::default()),
                ..Default::default()
            }),
            body: Some(body),
            ..Default::default()
        }
    }

    fn call(at_s: u64) -> v1::Event {
        event(at_s, Body::ActionIntent(v1::ActionIntent::default()))
    }

    /// Returns the reported start, observation time and next interval, in seconds.
    fn said(watching: &mut SessionMonitor, now_s: u64) -> Vec<(u64, u64, WatchState)> {
        let (said, _) = watching.due_reports("billing", now_s, SILENT_S, |_| false);
        said.iter()
            .map(|it| {
                (
                    it.watch.since_unix_ns / NS_PER_S,
                    it.at_unix_ns / NS_PER_S,
                    it.watch.state,
                )
            })
            .collect()
    }

    #[test]
    fn session_is_watched_until_its_run_ends() {
        let mut watching = SessionMonitor::default();
        watching.record_message(PROCESS_A, 1_000, true);
        watching.record_event(&call(990), PROCESS_A, 1_000);
        assert_eq!(
            said(&mut watching, 1_000),
            [(990, 1_000, WatchState::Watching { next_within_s: 210 })]
        );
        watching.record_message(PROCESS_A, 1_050, true);
        assert_eq!(said(&mut watching, 1_059), []);
        assert_eq!(
            said(&mut watching, 1_060),
            [(990, 1_050, WatchState::Watching { next_within_s: 210 })],
            "a sign of life"
        );
        watching.record_event(
            &event(1_070, Body::RunEnded(v1::RunEnded::default())),
            PROCESS_A,
            1_080,
        );
        assert_eq!(
            said(&mut watching, 1_080),
            [(990, 1_070, WatchState::Ended)]
        );
        assert_eq!(said(&mut watching, 9_000), [], "nothing more is expected");
    }

    #[test]
    fn silent_process_leaves_session_unwatched() {
        let mut before = SessionMonitor::default();
        before.record_message(PROCESS_A, 1_000, true);
        before.record_event(&call(990), PROCESS_A, 1_000);
        let (_, kept) = before.due_reports("billing", 1_000, SILENT_S, |_| false);
        let mut watching = SessionMonitor::default();
        kept.iter()
            .for_each(|(key, value)| watching.restore(key, value.as_ref().unwrap()));
        watching.record_message(ExporterId(7), 1_140, true);
        assert_eq!(
            said(&mut watching, 1_149).len(),
            1,
            "it may have nothing to report"
        );
        assert_eq!(
            said(&mut watching, 1_150),
            [(990, 1_000, WatchState::Lost)],
            "another process does not speak for it"
        );
        watching.record_event(&call(1_100), PROCESS_A, 1_300);
        assert_eq!(
            said(&mut watching, 1_300),
            [(1_100, 1_100, WatchState::Lost)]
        );
    }

    #[test]
    fn silence_is_ignored_without_heartbeats() {
        let mut watching = SessionMonitor::default();
        watching.record_message(PROCESS_A, 1_000, false);
        watching.record_event(&call(990), PROCESS_A, 1_000);
        assert_eq!(
            said(&mut watching, 1_150),
            [(990, 1_000, WatchState::Ended)]
        );
    }

    #[test]
    fn idle_session_reports_back_off_then_end() {
        let mut watching = SessionMonitor::default();
        watching.record_event(&call(1_000), PROCESS_A, 1_000);
        let mut told = Vec::new();
        for now_s in 1_000..2_000 {
            watching.record_message(PROCESS_A, now_s, true);
            told.extend(
                said(&mut watching, now_s)
                    .iter()
                    .map(|(_, at_s, state)| (*at_s, *state == WatchState::Ended)),
            );
        }
        assert_eq!(
            told,
            [
                (1_000, false),
                (1_060, false),
                (1_120, false),
                (1_240, false),
                (1_480, false),
                (1_900, true)
            ]
        );
        assert_eq!(watching.len(), 0);
    }

    #[test]
    fn closed_session_is_no_longer_monitored() {
        let mut watching = SessionMonitor::default();
        watching.record_message(PROCESS_A, 1_000, true);
        watching.record_event(&call(1_000), PROCESS_A, 1_000);
        assert_eq!(said(&mut watching, 1_000).len(), 1);
        let (said, kept) =
            watching.due_reports("billing", 1_060, SILENT_S, |session| session == "run-42");
        assert!(said.is_empty() && matches!(&kept[..], [(_, None)]) && watching.len() == 0);
    }
}
