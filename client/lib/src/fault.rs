//! What one attempt at one node met, and what that means for the next.

use std::{error::Error as _, time::Duration};

use thiserror::Error;
use tonic::{Code, Status};

use crate::refusal::{Reason, Refusal};

/// What one attempt met.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Fault {
    /// The ledger answered, and not with what was wished for.
    #[error("{0}")]
    Refused(Refusal),
    /// No connection, or it broke.
    #[error("no connection: {0}")]
    Connection(String),
    /// No answer in time.
    #[error("no answer within {} ms", .0.as_millis())]
    TimedOut(Duration),
}

impl Fault {
    pub(crate) fn of(status: &Status) -> Self {
        if is_of_the_connection(status) { Self::Connection(root_cause(status)) } else { Self::Refused(Refusal::of(status)) }
    }

    /// Tells whether an attempt that ended so did nothing: a node said so, or none was reached.
    pub(crate) fn is_without_effect(status: &Status) -> bool {
        match Self::of(status) {
            Self::Refused(refusal) => refusal.is_without_effect(),
            Self::Connection(_) | Self::TimedOut(_) => is_unreached(status),
        }
    }

    pub(crate) fn is(&self, reason: Reason) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.reason == reason)
    }

    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.is_retryable(),
            Self::Connection(_) | Self::TimedOut(_) => true,
        }
    }

    /// Tells whether another node may do better.
    pub(crate) fn is_of_the_node(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.is_of_the_node(),
            Self::Connection(_) | Self::TimedOut(_) => true,
        }
    }

    pub(crate) fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Refused(refusal) => refusal.retry_after,
            Self::Connection(_) | Self::TimedOut(_) => None,
        }
    }
}

/// A status that no node sent: the transport made it of an error that it met.
fn is_of_the_connection(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable | Code::Internal => status.source().is_some(),
        Code::Unknown | Code::Cancelled => status.details().is_empty(),
        _ => false,
    }
}

/// No connection was made, so nothing was sent.
fn is_unreached(status: &Status) -> bool {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = status.source();
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

/// The innermost error says what happened; those around it say that something did.
fn root_cause(status: &Status) -> String {
    let mut cause: Option<&dyn std::error::Error> = status.source();
    let mut text = status.message().to_owned();
    while let Some(error) = cause {
        text = error.to_string();
        cause = error.source();
    }
    text
}
