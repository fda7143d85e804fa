//! What the ledger answers when it does not do what was asked: a reason to act on, and when to come again.

use std::{collections::BTreeMap, fmt, time::Duration};

pub(crate) use proofline_proto::Reason;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// A definite answer other than the one that was wished for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// gRPC code.
    pub code: Code,
    /// Why.
    pub reason: Reason,
    /// The sentence for people.
    pub message: String,
    /// Values that a program needs to act, by name.
    pub values: BTreeMap<String, String>,
    /// When the ledger wants the request again.
    pub retry_after: Option<Duration>,
}

impl Refusal {
    pub(crate) fn of(status: &Status) -> Self {
        let details = status.get_error_details();
        let info = details.error_info();
        Self {
            code: status.code(),
            reason: info.map_or(Reason::Unnamed, |info| Reason::parse(&info.reason)),
            message: status.message().to_owned(),
            values: info.map(|info| info.metadata.clone().into_iter().collect()).unwrap_or_default(),
            retry_after: details.retry_info().and_then(|info| info.retry_delay),
        }
    }

    /// Returns a value that is a number.
    #[must_use]
    pub fn number(&self, name: &str) -> Option<u64> {
        self.values.get(name)?.parse().ok()
    }

    /// Tells whether the same request, sent again, may be answered otherwise. Sending a batch or command again is always safe.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self.code {
            Code::Unavailable | Code::DeadlineExceeded => true,
            Code::ResourceExhausted => self.retry_after.is_some(),
            _ => false,
        }
    }

    /// Tells whether another node may do better.
    pub(crate) fn is_of_the_node(&self) -> bool {
        matches!(self.code, Code::Unavailable | Code::DeadlineExceeded)
    }

    /// Tells whether what was asked for did not happen and will not; false where nobody can tell.
    #[must_use]
    pub fn is_without_effect(&self) -> bool {
        match self.reason {
            Reason::FateUnknown | Reason::LeaderContradicted | Reason::StoreFault | Reason::RaftStopped => false,
            // Perhaps not the word of a node.
            Reason::Unnamed => {
                matches!(self.code, Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated | Code::Unimplemented)
            }
            _ => !matches!(self.code, Code::Internal | Code::DataLoss | Code::Unknown | Code::DeadlineExceeded | Code::Cancelled),
        }
    }

    /// Tells whether the caller or a signer is not allowed to do this.
    #[must_use]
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
