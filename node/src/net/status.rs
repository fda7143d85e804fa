//! Builds gRPC error statuses. `rpc::status` maps each error to one.

use std::{collections::HashMap, time::Duration};

use proofline_proto::Reason;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

const DOMAIN: &str = "proofline";
/// The retry delay that is usually suggested to clients.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The same when the leader changes. It is short, because a node holds a write during an election.
pub(crate) const FAILOVER_DELAY: Duration = Duration::from_millis(10);

/// Builds a `Status`: a code, and the details that a program needs to act on it.
pub(crate) struct StatusBuilder {
    code: Code,
    reason: Reason,
    values: Vec<(&'static str, String)>,
    retry: Option<Duration>,
}

impl StatusBuilder {
    pub(crate) fn new(code: Code, reason: Reason) -> Self {
        Self {
            code,
            reason,
            values: Vec::new(),
            retry: None,
        }
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.values.push((name, value.to_string()));
        self
    }

    pub(crate) fn retry(mut self, after: Duration) -> Self {
        self.retry = Some(after);
        self
    }

    pub(crate) fn status(self, message: String) -> Status {
        let values: HashMap<String, String> = self
            .values
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect();
        let mut details = ErrorDetails::with_error_info(self.reason.as_str(), DOMAIN, values);
        if let Some(after) = self.retry {
            details.set_retry_info(Some(after));
        }
        Status::with_error_details(self.code, message, details)
    }
}

/// Returns a retryable `UNAVAILABLE` status: the request had no effect.
pub(crate) fn retryable_status(reason: Reason, message: impl Into<String>) -> Status {
    StatusBuilder::new(Code::Unavailable, reason)
        .retry(RETRY_DELAY)
        .status(message.into())
}
