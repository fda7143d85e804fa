//! The retry policy: classifies responses, and computes the backoff.

use std::time::Duration;

use proofline_proto::v1::{Outlet, outlet::Kind};
use serde::Deserialize;

use crate::post::{Answer, NoAnswer};

/// The retry delays of Standard Webhooks after the first attempt, in seconds, when the first delay is 5 s.
const WEBHOOK_PAUSES_S: [u64; 9] = [5, 300, 1_800, 7_200, 18_000, 36_000, 50_400, 72_000, 86_400];
/// The first delay that the tables and bounds assume.
const FIRST_S: u32 = 5;
/// The maximum backoff of a stream, as a multiple of the first delay: an hour when that is 5 s.
const STREAM_PAUSE_MAX: u32 = 720;
/// Attempts of a message that the receiver cannot verify: it may fetch the keys meanwhile.
const KEY_ATTEMPTS: u32 = 3;
/// The maximum jitter, as a fraction of the delay.
const JITTER: f64 = 0.1;

/// The delivery protocol of an outlet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// RFC 8935.
    SharedSignals,
    /// Standard Webhooks.
    Webhook,
}

impl Protocol {
    pub(super) fn of(outlet: &Outlet) -> Self {
        match outlet.kind {
            Some(Kind::SharedSignals(_)) => Self::SharedSignals,
            Some(Kind::Webhook(_)) | None => Self::Webhook,
        }
    }
}

/// What to do after an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Acknowledged.
    Delivered,
    /// Retry, but not before the receiver's `Retry-After`.
    Again { error: String, not_before: Option<Duration> },
    /// A retry would not help.
    DeadLetter { error: String },
    /// The receiver rejects our credentials: an operator has to act.
    Pause { error: String },
    /// The receiver says that it is gone.
    Disable { error: String },
}

/// The body of a 400 response in RFC 8935.
#[derive(Deserialize)]
struct Refused {
    err: String,
}

/// Classifies the result of an attempt; `key_failures` is how often the receiver failed to verify this message before.
pub(super) fn judge(protocol: Protocol, sent: &Result<Answer, NoAnswer>, key_failures: u32) -> Verdict {
    let response = match sent {
        Ok(response) => response,
        Err(error) => return again(error.code(), None),
    };
    let code = format!("http_{}", response.status);
    match (protocol, response.status) {
        (Protocol::SharedSignals, 202) | (Protocol::Webhook, 200..=299) => Verdict::Delivered,
        (_, 300..=399) => Verdict::DeadLetter { error: "redirect".to_owned() },
        (_, 410) => Verdict::Disable { error: "gone".to_owned() },
        (Protocol::Webhook, _) => again(code, response.retry_after),
        (Protocol::SharedSignals, 400) => refused(response, key_failures),
        (Protocol::SharedSignals, 401) => Verdict::Pause { error: "authentication_failed".to_owned() },
        (Protocol::SharedSignals, 403) => Verdict::Pause { error: "access_denied".to_owned() },
        (Protocol::SharedSignals, 404 | 405 | 406 | 411..=424 | 426 | 428 | 430..=499) => Verdict::DeadLetter { error: code },
        (Protocol::SharedSignals, _) => again(code, response.retry_after),
    }
}

fn again(error: impl Into<String>, not_before: Option<Duration>) -> Verdict {
    Verdict::Again { error: error.into(), not_before }
}

fn refused(response: &Answer, key_failures: u32) -> Verdict {
    let refused = response.body.as_deref().and_then(|body| serde_json::from_slice::<Refused>(body).ok());
    match refused.as_ref().map(|it| it.err.as_str()) {
        Some(error @ ("invalid_request" | "invalid_issuer" | "invalid_audience" | "invalid_state")) => {
            Verdict::DeadLetter { error: error.to_owned() }
        }
        Some("invalid_key") if key_failures + 1 < KEY_ATTEMPTS => again("invalid_key", response.retry_after),
        Some("invalid_key") => Verdict::DeadLetter { error: "invalid_key".to_owned() },
        Some(error @ ("authentication_failed" | "access_denied")) => Verdict::Pause { error: error.to_owned() },
        // A code of the receiver's own is not repeated in the log.
        Some(_) => Verdict::DeadLetter { error: "unknown_error".to_owned() },
        None => Verdict::DeadLetter { error: "unreadable_error".to_owned() },
    }
}

/// The retry state of a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Standing<'a> {
    /// Its id, which seeds its jitter.
    pub(super) jti: &'a str,
    /// Attempts of this leader.
    pub(super) attempts: u32,
    /// Time since it first could have been acknowledged.
    pub(super) age: Duration,
}

/// The first retry delay, and when to give up.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    pub(super) first: Duration,
    pub(super) give_up_after: Duration,
}

/// Returns the backoff before the next attempt, or `None` to give up.
pub(super) fn pause(protocol: Protocol, state: Standing<'_>, policy: Patience, not_before: Option<Duration>) -> Option<Duration> {
    let pause = match protocol {
        Protocol::SharedSignals if state.age >= policy.give_up_after => return None,
        Protocol::SharedSignals => {
            let doublings = state.attempts.saturating_sub(1).min(31);
            policy.first.saturating_mul(1 << doublings).min(policy.first.saturating_mul(STREAM_PAUSE_MAX))
        }
        // By age and not by attempts, so that a new leader resumes the schedule.
        Protocol::Webhook => {
            let mut points = WEBHOOK_PAUSES_S.iter().scan(Duration::ZERO, |at, seconds| {
                *at += scaled(*seconds, policy.first);
                Some(*at)
            });
            points.find(|at| *at > state.age)? - state.age
        }
    };
    Some(pause.mul_f64(1.0 + jitter(state)).max(not_before.unwrap_or_default()))
}

fn scaled(seconds: u64, first: Duration) -> Duration {
    first.saturating_mul(u32::try_from(seconds).unwrap_or(u32::MAX)) / FIRST_S
}

/// Between 0 and a tenth, derived from the message and the attempt, so that retries are spread out.
fn jitter(state: Standing<'_>) -> f64 {
    let mut input = state.jti.as_bytes().to_vec();
    input.extend_from_slice(&state.attempts.to_be_bytes());
    let byte = blake3::hash(&input).as_bytes().first().copied().unwrap_or_default();
    JITTER * f64::from(byte) / 256.0
}

#[cfg(test)]
mod tests;
