//! Tracks which sessions telemetry covers, and reports that coverage to the log.
//!
//! Each message of an exporting process, including metrics, is a heartbeat. While heartbeats arrive, its sessions count as watched. Silence
//! means nothing from a process that has only ever sent agent spans: it may have none to send.

use std::collections::{BTreeMap, HashMap};

use proofline_proto::v1::{self, event::Body};
use proofline_traces::Instance;
use proofline_verifier::{Watch, WatchState};
use prost::Message as _;

/// A session in which nothing happens for so long is over.
const QUIET_S: u64 = 900;
/// A process that was silent for so long is forgotten.
const FORGOTTEN_S: u64 = 86_400;
/// How often a process's last heartbeat is persisted.
const KEPT_EVERY_S: u64 = 30;
const NS_PER_S: u64 = 1_000_000_000;
const PROCESS: u8 = b'p';
const SESSION: u8 = b's';

/// Hooks and proxies are no processes of their own to the relay: they count as one each for a caller.
const ASKING: [(&str, Instance); 2] = [("/hook", Instance(1)), ("/mcp", Instance(2))];

/// Returns who watches where the relay is asked about each call.
pub(crate) fn asking(via: &str) -> Instance {
    ASKING.iter().find(|(name, _)| *name == via).map_or(Instance(0), |(_, instance)| *instance)
}

/// A value to store under a key, or `None` to delete the key.
pub(crate) type Kept = (Vec<u8>, Option<Vec<u8>>);

/// Monitors the sessions that one caller's processes report on.
#[derive(Debug, Default)]
pub(crate) struct Watching {
    processes: HashMap<Instance, Process>,
    sessions: BTreeMap<(Instance, String), Session>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Process {
    heard_s: u64,
    /// What the disk knows.
    kept_s: u64,
    /// It sends something also when no agent does anything.
    gives_signs: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Session {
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
pub(crate) struct Said {
    pub(crate) session: v1::SessionRef,
    pub(crate) by: Option<v1::Attribution>,
    pub(crate) at_unix_ns: u64,
    pub(crate) watch: Watch,
}

impl Watching {
    /// Takes back what the disk knows.
    pub(crate) fn restore(&mut self, key: &[u8], value: &[u8]) {
        let Some((kind, rest)) = key.split_first() else { return };
        let Some((instance, rest)) = rest.split_first_chunk() else { return };
        let instance = Instance(u64::from_be_bytes(*instance));
        match (*kind, Session::decode(value), value.split_first_chunk()) {
            (SESSION, Ok(session), _) => {
                self.sessions.insert((instance, String::from_utf8_lossy(rest).into_owned()), session);
            }
            (PROCESS, _, Some((heard, signs))) => {
                let heard_s = u64::from_be_bytes(*heard);
                self.processes.insert(instance, Process { heard_s, kept_s: heard_s, gives_signs: signs == [1] });
            }
            _ => (),
        }
    }

    /// Takes note of a message; one that tells of no agent is a sign of life.
    pub(crate) fn hear(&mut self, instance: Instance, now_s: u64, is_heartbeat: bool) {
        let process = self.processes.entry(instance).or_default();
        process.gives_signs |= is_heartbeat;
        process.heard_s = process.heard_s.max(now_s);
    }

    /// Takes note of an event that a process reported.
    pub(crate) fn see(&mut self, event: &v1::Event, instance: Instance, now_s: u64) {
        let Some(session) = &event.session else { return };
        let at = event.observed_unix_ns;
        let known = self.sessions.entry((instance, session.session_id.clone())).or_insert_with(|| Session {
            since_unix_ns: at,
            session: Some(v1::SessionRef { parent_event_id: Vec::new(), ..session.clone() }),
            by: event.attribution.clone(),
            ..Session::default()
        });
        known.since_unix_ns = known.since_unix_ns.min(at);
        known.seen_s = now_s;
        if at >= known.newest_unix_ns {
            (known.newest_unix_ns, known.is_over) = (at, matches!(event.body, Some(Body::RunEnded(_))));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the coverage reports that are due, and the state to persist with them. `is_refused` identifies sessions in which the ledger
    /// accepts no more events.
    pub(crate) fn tell(
        &mut self,
        caller: &str,
        now_s: u64,
        silent_after_s: u64,
        is_refused: impl Fn(&str) -> bool,
    ) -> (Vec<Said>, Vec<Kept>) {
        let (mut said, mut kept) = (Vec::new(), Vec::new());
        self.sessions.retain(|(instance, id), session| {
            let process = self.processes.get(instance).copied().unwrap_or(Process { heard_s: session.seen_s, ..Process::default() });
            let heard_s = process.heard_s;
            let is_lost = process.gives_signs && now_s.saturating_sub(heard_s) >= silent_after_s;
            if !is_lost && session.by.as_ref().is_none_or(|by| by.agent.is_none()) {
                // One call of nobody known: there is nothing more to watch.
                return false;
            }
            let Some(state) = session.next(process, now_s, silent_after_s) else { return true };
            let was_said = std::mem::replace(&mut session.said_s, now_s) > 0;
            let is_refused = was_said && is_refused(id);
            let goes_on = matches!(state, WatchState::Watching { .. }) && !is_refused;
            if !is_refused {
                let asking = ASKING.iter().find(|(_, known)| known == instance);
                let connector = asking.map_or_else(|| format!("{caller}/{:08x}", instance.0 >> 32), |(via, _)| format!("{caller}{via}"));
                let at_unix_ns = session.newest_unix_ns.max(if session.is_over { 0 } else { heard_s * NS_PER_S });
                let watch = Watch { connector, since_unix_ns: session.since_unix_ns, state };
                said.push(Said { session: session.session.clone().unwrap_or_default(), by: session.by.clone(), at_unix_ns, watch });
            }
            if goes_on || was_said {
                let key = [&[SESSION][..], &instance.0.to_be_bytes(), id.as_bytes()].concat();
                kept.push((key, goes_on.then(|| session.encode_to_vec())));
            }
            goes_on
        });
        self.processes.retain(|instance, process| {
            let is_forgotten = now_s.saturating_sub(process.heard_s) >= FORGOTTEN_S;
            if is_forgotten || process.heard_s >= process.kept_s + KEPT_EVERY_S {
                process.kept_s = process.heard_s;
                let key = [&[PROCESS][..], &instance.0.to_be_bytes()].concat();
                let value = || [&process.heard_s.to_be_bytes()[..], &[u8::from(process.gives_signs)]].concat();
                kept.push((key, (!is_forgotten).then(value)));
            }
            !is_forgotten
        });
        (said, kept)
    }
}

impl Session {
    /// Returns the session's next state, if a report is due.
    fn next(&self, by: Process, now_s: u64, silent_after_s: u64) -> Option<WatchState> {
        let since = |then_s: u64| now_s.saturating_sub(then_s);
        let every_s = (silent_after_s * 2 / 5).max(1);
        if self.is_over {
            Some(WatchState::Ended)
        } else if since(by.heard_s) >= silent_after_s {
            Some(if by.gives_signs { WatchState::Lost } else { WatchState::Ended })
        } else if since(self.seen_s) >= QUIET_S {
            Some(WatchState::Ended)
        } else {
            // Backoff: the longer the session is idle, the rarer the reports.
            let is_due = self.said_s == 0 || since(self.said_s) >= every_s.max(self.said_s.saturating_sub(self.seen_s));
            is_due.then(|| WatchState::Watching { next_within_s: every_s.max(since(self.seen_s)) + silent_after_s })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENT_S: u64 = 150;
    const PROCESS_A: Instance = Instance(1 << 40);

    fn event(at_s: u64, body: Body) -> v1::Event {
        v1::Event {
            observed_unix_ns: at_s * NS_PER_S,
            session: Some(v1::SessionRef { session_id: "run-42".to_owned(), ..Default::default() }),
            attribution: Some(v1::Attribution { agent: Some(v1::Agent::default()), ..Default::default() }),
            body: Some(body),
            ..Default::default()
        }
    }

    fn call(at_s: u64) -> v1::Event {
        event(at_s, Body::ActionIntent(v1::ActionIntent::default()))
    }

    /// Returns what is said: since when, as of when, how it goes on; in seconds.
    fn said(watching: &mut Watching, now_s: u64) -> Vec<(u64, u64, WatchState)> {
        let (said, _) = watching.tell("billing", now_s, SILENT_S, |_| false);
        said.iter().map(|it| (it.watch.since_unix_ns / NS_PER_S, it.at_unix_ns / NS_PER_S, it.watch.state)).collect()
    }

    #[test]
    fn a_session_is_watched_until_its_run_ends() {
        let mut watching = Watching::default();
        watching.hear(PROCESS_A, 1_000, true);
        watching.see(&call(990), PROCESS_A, 1_000);
        assert_eq!(said(&mut watching, 1_000), [(990, 1_000, WatchState::Watching { next_within_s: 210 })]);
        watching.hear(PROCESS_A, 1_050, true);
        assert_eq!(said(&mut watching, 1_059), []);
        assert_eq!(said(&mut watching, 1_060), [(990, 1_050, WatchState::Watching { next_within_s: 210 })], "a sign of life");
        watching.see(&event(1_070, Body::RunEnded(v1::RunEnded::default())), PROCESS_A, 1_080);
        assert_eq!(said(&mut watching, 1_080), [(990, 1_070, WatchState::Ended)]);
        assert_eq!(said(&mut watching, 9_000), [], "nothing more is expected");
    }

    #[test]
    fn a_process_that_falls_silent_leaves_its_session_unwatched_also_over_a_restart() {
        let mut before = Watching::default();
        before.hear(PROCESS_A, 1_000, true);
        before.see(&call(990), PROCESS_A, 1_000);
        let (_, kept) = before.tell("billing", 1_000, SILENT_S, |_| false);
        let mut watching = Watching::default();
        kept.iter().for_each(|(key, value)| watching.restore(key, value.as_ref().unwrap()));
        watching.hear(Instance(7), 1_140, true);
        assert_eq!(said(&mut watching, 1_149).len(), 1, "it may have nothing to report");
        assert_eq!(said(&mut watching, 1_150), [(990, 1_000, WatchState::Lost)], "another process does not speak for it");
        watching.see(&call(1_100), PROCESS_A, 1_300);
        assert_eq!(said(&mut watching, 1_300), [(1_100, 1_100, WatchState::Lost)]);
    }

    #[test]
    fn the_silence_of_a_process_that_gives_no_signs_means_nothing() {
        let mut watching = Watching::default();
        watching.hear(PROCESS_A, 1_000, false);
        watching.see(&call(990), PROCESS_A, 1_000);
        assert_eq!(said(&mut watching, 1_150), [(990, 1_000, WatchState::Ended)]);
    }

    #[test]
    fn a_quiet_session_is_told_of_less_and_less_and_then_is_over() {
        let mut watching = Watching::default();
        watching.see(&call(1_000), PROCESS_A, 1_000);
        let mut told = Vec::new();
        for now_s in 1_000..2_000 {
            watching.hear(PROCESS_A, now_s, true);
            told.extend(said(&mut watching, now_s).iter().map(|(_, at_s, state)| (*at_s, *state == WatchState::Ended)));
        }
        assert_eq!(told, [(1_000, false), (1_060, false), (1_120, false), (1_240, false), (1_480, false), (1_900, true)]);
        assert_eq!(watching.len(), 0);
    }

    #[test]
    fn a_session_that_takes_nothing_more_is_left_alone() {
        let mut watching = Watching::default();
        watching.hear(PROCESS_A, 1_000, true);
        watching.see(&call(1_000), PROCESS_A, 1_000);
        assert_eq!(said(&mut watching, 1_000).len(), 1);
        let (said, kept) = watching.tell("billing", 1_060, SILENT_S, |session| session == "run-42");
        assert!(said.is_empty() && matches!(&kept[..], [(_, None)]) && watching.len() == 0);
    }
}
