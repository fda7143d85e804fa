//! The failure of one attempt at one node, and whether to retry or fail over.

use std::{error::Error as _, time::Duration};

use thiserror::Error;
use tonic::{Code, Status};

use crate::connection::refusal::{Reason, Refusal};

/// The failure of one attempt.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Fault {
    /// The ledger responded with an error.
    #[error("{0}")]
    Refused(Refusal),
    /// The connection failed or broke.
    #[error("no connection: {0}")]
    Connection(String),
    /// The attempt timed out.
    #[error("no answer within {} ms", .0.as_millis())]
    TimedOut(Duration),
}

impl Fault {
    pub(crate) fn from_status(status: &Status) -> Self {
        if is_transport_error(status) {
            Self::Connection(root_cause(status))
        } else {
            Self::Refused(Refusal::from_status(status))
        }
    }

    /// Returns whether an attempt with this status had no effect: a node said so, or none was
    /// reached.
    pub(crate) fn is_without_effect(status: &Status) -> bool {
        match Self::from_status(status) {
            Self::Refused(refusal) => refusal.is_without_effect(),
            Self::Connection(_) | Self::TimedOut(_) => is_connect_error(status),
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

    /// Returns whether another node may succeed.
    pub(crate) fn is_node_specific(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.is_node_specific(),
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

/// Returns whether the status came from the transport rather than from a node.
fn is_transport_error(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable | Code::Internal => status.source().is_some(),
        Code::Unknown | Code::Cancelled => status.details().is_empty(),
        _ => false,
    }
}

/// No connection was made, so nothing was sent.
fn is_connect_error(status: &Status) -> bool {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = status.source();
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Returns the innermost error's message: the outer ones add no detail.
fn root_cause(status: &Status) -> String {
    let mut cause: Option<&dyn std::error::Error> = status.source();
    let mut text = status.message().to_owned();
    while let Some(error) = cause {
        text = error.to_string();
        cause = error.source();
    }
    text
}
