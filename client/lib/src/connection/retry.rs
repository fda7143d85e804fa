//! Retries for one call across several nodes: failover, backoff and timeouts.

use std::{collections::BTreeSet, fmt, time::Duration};

use thiserror::Error;
use tokio::time::Instant;

use crate::connection::{
    fault::Fault,
    refusal::{Reason, Refusal},
    slow_call::{SlowCallListener, SlowCallTimer},
};

const BACKOFF_MIN: Duration = Duration::from_millis(25);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// A successor log starts within moments, and every writer waits for it.
const BACKOFF_WHILE_ENDING: Duration = Duration::from_millis(100);
/// The backoff is at most the elapsed time divided by this, so an election that ends during a
/// backoff is noticed with little delay.
const BACKOFF_DIVISOR: u32 = 4;

/// The timeouts that limit retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// Total timeout of a call, across all attempts.
    pub within: Duration,
    /// Timeout of one attempt.
    pub attempt: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            within: Duration::from_secs(30),
            attempt: Duration::from_secs(10),
        }
    }
}

/// An error from a call to the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CallError {
    /// The ledger refused the request. A retry would be refused too.
    #[error("{0}")]
    Refused(Refusal),
    /// Every attempt failed until the timeout. It is safe to retry later.
    #[error("gave up after {attempts} attempts in {} ms; the last one, at {endpoint}: {last}", .within.as_millis())]
    GaveUp {
        /// Total time spent.
        within: Duration,
        /// Number of attempts.
        attempts: u32,
        /// Endpoint of the last attempt.
        endpoint: String,
        /// Error of the last attempt.
        last: Box<Fault>,
    },
}

impl CallError {
    /// Returns whether a retry may succeed.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::GaveUp { .. })
    }

    /// Returns whether the server lacks the call, as a log server does.
    pub(crate) fn is_unimplemented(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.code == tonic::Code::Unimplemented)
    }

    /// Returns the ledger's last refusal, if any.
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused(refusal) => Some(refusal),
            Self::GaveUp { last, .. } => match &**last {
                Fault::Refused(refusal) => Some(refusal),
                Fault::Connection(_) | Fault::TimedOut(_) => None,
            },
        }
    }

    /// Returns whether the ledger's last refusal has this reason.
    pub fn has_reason(&self, reason: Reason) -> bool {
        self.refusal()
            .is_some_and(|refusal| refusal.reason == reason)
    }
}

/// The retry state of one call.
#[derive(Debug)]
pub(crate) struct RetryState {
    policy: RetryPolicy,
    /// Number of available nodes.
    nodes: usize,
    since: Instant,
    made: u32,
    /// Number of nodes that were unreachable since the last backoff.
    unreached: usize,
    /// Notifies the slow-call listener, if there is one.
    watch: Option<SlowCallTimer>,
    /// The ended log being read, and the endpoints that reported not having it.
    ended: Option<(u32, BTreeSet<String>)>,
}

impl RetryState {
    pub(crate) fn begin(
        policy: RetryPolicy,
        nodes: usize,
        listener: Option<&SlowCallListener>,
    ) -> Self {
        let watch = listener.and_then(|listener| SlowCallTimer::begin(listener, policy.within));
        Self {
            policy,
            nodes,
            since: Instant::now(),
            made: 0,
            unreached: 0,
            watch,
            ended: None,
        }
    }

    /// Gives up as soon as every endpoint lacks this ended log: retrying cannot help.
    pub(crate) fn for_ended_log(self, log: Option<u32>) -> Self {
        Self {
            ended: log.map(|log| (log, BTreeSet::new())),
            ..self
        }
    }

    /// Sleeps until the next attempt, or returns the final error.
    pub(crate) async fn back_off(
        &mut self,
        endpoint: &impl fmt::Display,
        fault: Fault,
    ) -> Result<(), CallError> {
        tokio::time::sleep(self.next_backoff(endpoint, fault)?).await;
        Ok(())
    }

    /// Returns the backoff before the next attempt, or the final error. An unreachable node causes
    /// no backoff while another node is untried.
    pub(crate) fn next_backoff(
        &mut self,
        endpoint: &impl fmt::Display,
        fault: Fault,
    ) -> Result<Duration, CallError> {
        self.made += 1;
        if let Some(watch) = &self.watch {
            watch.record_fault(endpoint.to_string(), fault.clone());
        }

        if !fault.is_retryable() {
            return Err(match fault {
                Fault::Refused(refusal) => CallError::Refused(refusal),
                Fault::Connection(_) | Fault::TimedOut(_) => self.gave_up(endpoint, fault),
            });
        }

        // Waiting cannot help once every node has said that it lacks the ended log.
        if let (Some((log, lacking)), Fault::Refused(refusal)) = (&mut self.ended, &fault)
            && refusal.reason == Reason::LogNotHere
            && refusal.number("log") == Some(u64::from(*log))
            && lacking.insert(endpoint.to_string())
            && lacking.len() >= self.nodes
        {
            return Err(self.gave_up(endpoint, fault));
        }

        let waited = self.since.elapsed();
        if self.has_untried_node(&fault) && waited < self.policy.within {
            tracing::debug!(%endpoint, %fault, attempt = self.made, "failing over to another node");
            return Ok(Duration::ZERO);
        }

        let backoff_max = if fault.is(Reason::LogEnding) {
            BACKOFF_WHILE_ENDING
        } else {
            BACKOFF_MAX
        };
        // A node's `retry_after` takes precedence over the cap.
        let backoff = jittered_backoff(waited)
            .min(backoff_max)
            .max(fault.retry_after().unwrap_or_default());
        if waited + backoff >= self.policy.within {
            return Err(self.gave_up(endpoint, fault));
        }

        tracing::debug!(%endpoint, %fault, attempt = self.made, pause_ms = backoff.as_millis(), "retrying after backoff");
        Ok(backoff)
    }

    pub(crate) fn gave_up(&self, endpoint: &impl fmt::Display, last: Fault) -> CallError {
        CallError::GaveUp {
            within: self.since.elapsed(),
            attempts: self.made,
            endpoint: endpoint.to_string(),
            last: Box::new(last),
        }
    }

    /// Returns whether the fault is specific to one node, and other nodes are still untried in this
    /// round.
    fn has_untried_node(&mut self, fault: &Fault) -> bool {
        let is_unreached = matches!(fault, Fault::Connection(_))
            || fault.is(Reason::LogNotHere)
            || fault.is(Reason::LogEnded);
        self.unreached = if is_unreached && self.unreached + 1 < self.nodes {
            self.unreached + 1
        } else {
            0
        };
        self.unreached > 0
    }
}

/// Returns a backoff that grows with the elapsed time. Half of it is random jitter, so that clients
/// do not retry in step.
fn jittered_backoff(waited: Duration) -> Duration {
    let pause = (waited / BACKOFF_DIVISOR).clamp(BACKOFF_MIN, BACKOFF_MAX);
    // Without randomness, the backoff merely loses its jitter.
    let random = getrandom::u32().unwrap_or_default();
    pause / 2 + (pause / 2).mul_f64(f64::from(random) / f64::from(u32::MAX))
}

#[cfg(test)]
mod tests {
    use tonic::{Code, Status};

    use super::*;

    #[test]
    fn backoff_is_a_bounded_share_of_elapsed_time() {
        for (waited, most) in [
            (0, 25),
            (100, 25),
            (1_000, 250),
            (4_000, 1_000),
            (60_000, 2_000),
        ] {
            let pause = jittered_backoff(Duration::from_millis(waited));
            assert!(
                pause.as_millis() <= most && pause.as_millis() >= most / 2 - 1,
                "{waited}: {pause:?}"
            );
        }
    }

    #[test]
    fn unreachable_nodes_are_skipped_for_a_round() {
        let unreached = || Fault::Connection("refused".to_owned());
        let mut attempts = RetryState::begin(RetryPolicy::default(), 3, None);
        let passed_over: Vec<bool> = (0..6)
            .map(|_| attempts.has_untried_node(&unreached()))
            .collect();
        assert_eq!(passed_over, [true, true, false, true, true, false]);
        assert!(!attempts.has_untried_node(&Fault::TimedOut(Duration::from_secs(1))));
        assert!(!RetryState::begin(RetryPolicy::default(), 1, None).has_untried_node(&unreached()));
    }

    #[test]
    fn detailed_refusal_is_not_a_connection_error() {
        let status = Status::unavailable("no leader");
        assert!(
            matches!(Fault::from_status(&status), Fault::Refused(refusal) if refusal.is_retryable())
        );
        assert!(matches!(
            Fault::from_status(&Status::unknown("h2 protocol error")),
            Fault::Connection(_)
        ));
    }

    #[test]
    fn untrusted_clock_retries_via_another_node() {
        let details = tonic_types::ErrorDetails::with_error_info(
            "CLOCK_NOT_TRUSTED",
            "proofline",
            std::collections::HashMap::new(),
        );
        let status = <Status as tonic_types::StatusExt>::with_error_details(
            Code::Unavailable,
            "the clock is off",
            details,
        );
        let fault = Fault::from_status(&status);
        assert!(fault.is_retryable() && fault.is_node_specific());
        assert!(
            matches!(fault, Fault::Refused(refusal) if refusal.reason == crate::Reason::ClockNotTrusted)
        );
    }

    #[test]
    fn only_refused_or_unsent_calls_have_no_effect() {
        let refused = |code, reason: &str| {
            let details = tonic_types::ErrorDetails::with_error_info(
                reason,
                "proofline",
                std::collections::HashMap::new(),
            );
            <Status as tonic_types::StatusExt>::with_error_details(code, "said by a node", details)
        };
        assert!(Fault::is_without_effect(&refused(
            Code::Unavailable,
            "NO_LEADER"
        )));
        assert!(Fault::is_without_effect(&refused(
            Code::PermissionDenied,
            "OPERATOR_LACKS_ROLE"
        )));
        for (code, reason) in [
            (Code::Unavailable, "FATE_UNKNOWN"),
            (Code::Unavailable, "LEADER_CONTRADICTED"),
            (Code::DataLoss, "STORE_FAULT"),
            (Code::Unavailable, "NOBODY_KNOWS_THIS"),
        ] {
            assert!(
                !Fault::is_without_effect(&refused(code, reason)),
                "{reason}"
            );
        }
        assert!(
            !Fault::is_without_effect(&Status::unavailable("a proxy")),
            "no node said so"
        );
        let source = |error: Box<dyn std::error::Error + Send + Sync>| Status::from_error(error);
        assert!(!Fault::is_without_effect(&source(
            "the connection broke with it on its way".into()
        )));
        assert!(
            Fault::is_without_effect(&source(Box::new(tonic::ConnectError("refused".into())))),
            "nothing was sent"
        );
    }

    #[tokio::test]
    async fn retry_past_the_deadline_is_skipped() {
        let mut attempts = RetryState::begin(
            RetryPolicy {
                within: Duration::from_secs(5),
                attempt: Duration::from_secs(1),
            },
            1,
            None,
        );
        let refusal = Refusal {
            code: Code::ResourceExhausted,
            reason: crate::Reason::QuotaExceeded,
            message: String::new(),
            values: Default::default(),
            retry_after: Some(Duration::from_secs(3_000)),
        };
        let ended = attempts.back_off(&"node", Fault::Refused(refusal)).await;
        assert!(matches!(ended, Err(CallError::GaveUp { attempts: 1, .. })));
    }
}
