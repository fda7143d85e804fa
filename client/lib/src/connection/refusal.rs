//! The ledger's error responses: a machine-readable reason, and when to retry.

use std::{collections::BTreeMap, fmt, time::Duration};

pub(crate) use proofline_proto::Reason;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// An error response from the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// gRPC code.
    pub code: Code,
    /// The machine-readable reason.
    pub reason: Reason,
    /// The human-readable message.
    pub message: String,
    /// Values that a program needs to act, by name.
    pub values: BTreeMap<String, String>,
    /// How long to wait before a retry.
    pub retry_after: Option<Duration>,
}

impl Refusal {
    pub(crate) fn from_status(status: &Status) -> Self {
        let details = status.get_error_details();
        let info = details.error_info();
        Self {
            code: status.code(),
            reason: info.map_or(Reason::Unnamed, |info| Reason::parse(&info.reason)),
            message: match (status.code(), status.message()) {
                (Code::Unimplemented, "") => "the node runs a release that does not know this \
                                              request: upgrade the nodes first"
                    .to_owned(),
                (_, message) => message.to_owned(),
            },
            values: info
                .map(|info| info.metadata.clone().into_iter().collect())
                .unwrap_or_default(),
            retry_after: details.retry_info().and_then(|info| info.retry_delay),
        }
    }

    /// Returns a value as a number.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.values.get(name)?.parse().ok()
    }

    /// Returns whether a retry may succeed. Retrying a batch or a command is always safe: both are
    /// idempotent.
    pub fn is_retryable(&self) -> bool {
        match self.code {
            Code::Unavailable | Code::DeadlineExceeded => true,
            Code::ResourceExhausted => self.retry_after.is_some(),
            _ => false,
        }
    }

    /// Returns whether another node may succeed.
    pub(crate) fn is_node_specific(&self) -> bool {
        matches!(self.code, Code::Unavailable | Code::DeadlineExceeded)
    }

    /// Returns whether the request had no effect and never will; false if that is unknown.
    pub fn is_without_effect(&self) -> bool {
        match self.reason {
            Reason::FateUnknown
            | Reason::LeaderContradicted
            | Reason::StoreFault
            | Reason::RaftStopped => false,
            // The status may not have come from a node.
            Reason::Unnamed => {
                matches!(
                    self.code,
                    Code::InvalidArgument
                        | Code::PermissionDenied
                        | Code::Unauthenticated
                        | Code::Unimplemented
                )
            }
            _ => !matches!(
                self.code,
                Code::Internal
                    | Code::DataLoss
                    | Code::Unknown
                    | Code::DeadlineExceeded
                    | Code::Cancelled
            ),
        }
    }

    /// Returns whether the caller or a signer lacks permission.
    pub fn is_denial(&self) -> bool {
        matches!(self.code, Code::PermissionDenied | Code::Unauthenticated)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.reason {
            Reason::Unnamed => write!(out, "{} ({:?})", self.message, self.code),
            reason => write!(out, "{} ({})", self.message, reason.as_str()),
        }
    }
}
