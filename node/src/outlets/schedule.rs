//! The retry policy: classifies responses, and computes the backoff.

use std::time::Duration;

use proofline_proto::v1::{Outlet, WebhookFormat, outlet::Kind};
use proofline_util::backoff::Backoff;
use serde::Deserialize;

use crate::net::http_client::{HttpError, HttpResponse};

/// The retry delays of Standard Webhooks after the first attempt, in seconds, when the first delay
/// is 5 s.
const WEBHOOK_BACKOFF_S: [u64; 9] = [5, 300, 1_800, 7_200, 18_000, 36_000, 50_400, 72_000, 86_400];
/// The first delay that the tables and bounds assume.
const FIRST_S: u32 = 5;
/// The maximum backoff of a stream, as a multiple of the first delay: an hour when that is 5 s.
const STREAM_BACKOFF_MAX: u32 = 720;
/// Attempts of a message that the receiver cannot verify: it may fetch the keys meanwhile.
const KEY_ATTEMPTS: u32 = 3;
/// The maximum jitter, as a fraction of the delay.
const JITTER: f64 = 0.1;

/// The delivery protocol of an outlet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutletProtocol {
    /// RFC 8935.
    SharedSignals,
    /// Standard Webhooks.
    Webhook,
    /// An incoming webhook of Slack.
    Slack,
}

impl OutletProtocol {
    pub(super) fn from_outlet(outlet: &Outlet) -> Self {
        match &outlet.kind {
            Some(Kind::SharedSignals(_)) => Self::SharedSignals,
            Some(Kind::Webhook(webhook)) if webhook.format() == WebhookFormat::Slack => Self::Slack,
            Some(Kind::Webhook(_)) | None => Self::Webhook,
        }
    }
}

/// What to do after an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AttemptOutcome {
    /// Acknowledged.
    Delivered,
    /// Retry, at the receiver's `Retry-After` if it gave one.
    Retry {
        error: String,
        not_before: Option<Duration>,
    },
    /// A retry would not help.
    DeadLetter { error: String },
    /// The receiver rejects our credentials: an operator has to act.
    Pause { error: String },
    /// The receiver says that it is gone.
    Disable { error: String },
}

/// The body of a 400 response in RFC 8935.
#[derive(Deserialize)]
struct ReceiverError {
    err: String,
}

/// Classifies the result of an attempt; `key_failures` is how often the receiver failed to verify
/// this message before.
pub(super) fn classify(
    protocol: OutletProtocol,
    sent: &Result<HttpResponse, HttpError>,
    key_failures: u32,
) -> AttemptOutcome {
    let response = match sent {
        Ok(response) => response,
        Err(error) => return retry(error.code(), None),
    };

    let code = format!("http_{}", response.status);
    match (protocol, response.status) {
        (OutletProtocol::SharedSignals, 202)
        | (OutletProtocol::Webhook | OutletProtocol::Slack, 200..=299) => AttemptOutcome::Delivered,
        (_, 300..=399) => AttemptOutcome::DeadLetter {
            error: "redirect".to_owned(),
        },
        (_, 410) => AttemptOutcome::Disable {
            error: "gone".to_owned(),
        },
        (OutletProtocol::Slack, 400) => AttemptOutcome::DeadLetter { error: code },
        // The address was revoked, or may no longer post to its channel.
        (OutletProtocol::Slack, 401 | 403 | 404) => AttemptOutcome::Pause { error: code },
        (OutletProtocol::Webhook | OutletProtocol::Slack, _) => retry(code, response.retry_after),
        (OutletProtocol::SharedSignals, 400) => refused(response, key_failures),
        (OutletProtocol::SharedSignals, 401) => AttemptOutcome::Pause {
            error: "authentication_failed".to_owned(),
        },
        (OutletProtocol::SharedSignals, 403) => AttemptOutcome::Pause {
            error: "access_denied".to_owned(),
        },
        (OutletProtocol::SharedSignals, 404 | 405 | 406 | 411..=424 | 426 | 428 | 430..=499) => {
            AttemptOutcome::DeadLetter { error: code }
        }
        (OutletProtocol::SharedSignals, _) => retry(code, response.retry_after),
    }
}

fn retry(error: impl Into<String>, not_before: Option<Duration>) -> AttemptOutcome {
    AttemptOutcome::Retry {
        error: error.into(),
        not_before,
    }
}

fn refused(response: &HttpResponse, key_failures: u32) -> AttemptOutcome {
    let refused = response
        .body
        .as_deref()
        .and_then(|body| serde_json::from_slice::<ReceiverError>(body).ok());
    match refused.as_ref().map(|refusal| refusal.err.as_str()) {
        Some(
            error @ ("invalid_request" | "invalid_issuer" | "invalid_audience" | "invalid_state"),
        ) => AttemptOutcome::DeadLetter {
            error: error.to_owned(),
        },
        Some("invalid_key") if key_failures + 1 < KEY_ATTEMPTS => {
            retry("invalid_key", response.retry_after)
        }
        Some("invalid_key") => AttemptOutcome::DeadLetter {
            error: "invalid_key".to_owned(),
        },
        Some(error @ ("authentication_failed" | "access_denied")) => AttemptOutcome::Pause {
            error: error.to_owned(),
        },
        // A code of the receiver's own is not repeated in the log.
        Some(_) => AttemptOutcome::DeadLetter {
            error: "unknown_error".to_owned(),
        },
        None => AttemptOutcome::DeadLetter {
            error: "unreadable_error".to_owned(),
        },
    }
}

/// The retry state of a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetryState<'a> {
    /// Its id, which seeds its jitter.
    pub(super) jti: &'a str,
    /// Attempts of this leader.
    pub(super) attempts: u32,
    /// Time since it first could have been acknowledged.
    pub(super) age: Duration,
}

/// The first retry delay, and when to give up.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetryPolicy {
    pub(super) first: Duration,
    pub(super) give_up_after: Duration,
}

/// Returns the backoff before the next attempt, or `None` to give up.
pub(super) fn backoff(
    protocol: OutletProtocol,
    state: RetryState<'_>,
    policy: RetryPolicy,
    not_before: Option<Duration>,
) -> Option<Duration> {
    let pause = match protocol {
        OutletProtocol::SharedSignals if state.age >= policy.give_up_after => return None,
        OutletProtocol::SharedSignals => Backoff::new(
            policy.first,
            policy.first.saturating_mul(STREAM_BACKOFF_MAX),
        )
        .delay(state.attempts.saturating_sub(1)),
        // By age and not by attempts, so that a new leader resumes the schedule.
        OutletProtocol::Webhook | OutletProtocol::Slack => {
            let mut points = WEBHOOK_BACKOFF_S
                .iter()
                .scan(Duration::ZERO, |at, seconds| {
                    *at += scaled(*seconds, policy.first);
                    Some(*at)
                });
            points.find(|at| *at > state.age)? - state.age
        }
    };
    // A receiver that names a time knows better than the schedule, unless it would be called
    // without a pause.
    Some(not_before.map_or_else(
        || pause.mul_f64(1.0 + jitter(state)),
        |delay| delay.max(policy.first),
    ))
}

fn scaled(seconds: u64, first: Duration) -> Duration {
    first.saturating_mul(u32::try_from(seconds).unwrap_or(u32::MAX)) / FIRST_S
}

/// Between 0 and a tenth, derived from the message and the attempt, so that retries are spread out.
fn jitter(state: RetryState<'_>) -> f64 {
    let mut input = state.jti.as_bytes().to_vec();
    input.extend_from_slice(&state.attempts.to_be_bytes());
    let byte = blake3::hash(&input)
        .as_bytes()
        .first()
        .copied()
        .unwrap_or_default();
    JITTER * f64::from(byte) / 256.0
}

#[cfg(test)]
mod tests;
