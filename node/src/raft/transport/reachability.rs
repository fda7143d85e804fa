//! Logs a peer's reachability: once when it is lost, and once when it is back. openraft would log
//! every attempt.

use std::{
    error::Error,
    fmt,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tonic::Status;

/// A slow disk's stall does not count as unreachable.
const LOST_AFTER: Duration = Duration::from_secs(1);
/// Failures further apart than this are unrelated: a leader calls its followers far more often.
const FAILURE_GAP_MAX: Duration = Duration::from_secs(5);
/// Minimum interval between log lines about failed snapshot transfers.
const SNAPSHOT_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The reachability of one peer, across all connections to it.
#[derive(Debug)]
pub(super) struct Reachability {
    node: u64,
    address: String,
    seen: Mutex<ReachabilityState>,
}

#[derive(Debug, Default)]
struct ReachabilityState {
    /// The times of the first and the latest failure in the current streak.
    failing: Option<(Instant, Instant)>,
    is_lost: bool,
    snapshot_logged: Option<Instant>,
}

impl Reachability {
    /// Starts by assuming that the peer is reachable.
    pub(super) fn new(node: u64, address: String) -> Self {
        Self {
            node,
            address,
            seen: Mutex::default(),
        }
    }

    /// Records a successful call.
    pub(super) fn succeeded(&self) {
        if self.seen.lock().succeeded() {
            tracing::info!(
                node = self.node,
                address = self.address,
                "a node can be reached again"
            );
        }
    }

    /// Records a failed call.
    pub(super) fn failed(&self, reason: &dyn fmt::Display) {
        if self.seen.lock().failed(Instant::now()) {
            tracing::warn!(node = self.node, address = self.address, %reason, "a node cannot be reached");
        }
    }

    /// Records a failed snapshot transfer.
    pub(super) fn snapshot_failed(&self, reason: &dyn fmt::Display) {
        if self.seen.lock().snapshot_failed(Instant::now()) {
            tracing::warn!(node = self.node, address = self.address, %reason, "cannot send a snapshot to a node; logged once a minute");
        }
    }
}

/// Each method returns whether to log the event.
impl ReachabilityState {
    fn succeeded(&mut self) -> bool {
        self.failing = None;
        std::mem::replace(&mut self.is_lost, false)
    }

    fn failed(&mut self, now: Instant) -> bool {
        // Only a leader makes calls, so failures from before a gap are irrelevant.
        let going_on = self
            .failing
            .filter(|(_, last)| now.duration_since(*last) < FAILURE_GAP_MAX);
        let since = going_on.map_or(now, |(since, _)| since);
        self.failing = Some((since, now));
        now.duration_since(since) >= LOST_AFTER && !std::mem::replace(&mut self.is_lost, true)
    }

    fn snapshot_failed(&mut self, now: Instant) -> bool {
        let is_due = self
            .snapshot_logged
            .is_none_or(|told| now.duration_since(told) >= SNAPSHOT_LOG_INTERVAL);
        if is_due {
            self.snapshot_logged = Some(now);
        }
        is_due
    }
}

/// Returns the message of the innermost error. The outer ones are generic.
pub(crate) fn root_cause(status: &Status) -> String {
    let mut cause: Option<&dyn Error> = status.source();
    let mut text = status.message().to_owned();
    while let Some(error) = cause {
        text = error.to_string();
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_loss_and_recovery_are_reported_once() {
        let mut seen = ReachabilityState::default();
        let begin = Instant::now();
        let at = |ms| begin + Duration::from_millis(ms);
        assert_eq!(
            [seen.failed(at(0)), seen.failed(at(900)), seen.succeeded()],
            [false; 3],
            "a pause"
        );
        assert_eq!(
            [seen.failed(at(1_000)), seen.failed(at(1_900))],
            [false; 2],
            "it counts from the answer on"
        );
        assert_eq!(
            [seen.failed(at(2_000)), seen.failed(at(3_000))],
            [true, false]
        );
        assert_eq!([seen.succeeded(), seen.succeeded()], [true, false]);
        assert_eq!(
            [
                seen.failed(at(4_000)),
                seen.failed(at(60_000)),
                seen.failed(at(60_900))
            ],
            [false; 3],
            "nobody asked in between"
        );
        assert!(seen.failed(at(61_000)));
    }

    #[test]
    fn failed_snapshot_is_logged_once_a_minute() {
        let mut seen = ReachabilityState::default();
        let begin = Instant::now();
        let told = [0, 1, 59, 60, 100, 120]
            .map(|seconds| seen.snapshot_failed(begin + Duration::from_secs(seconds)));
        assert_eq!(told, [true, false, false, true, false, true]);
    }
}
