//! Lasting conditions that keep a relay from accepting or delivering events, or from getting verdicts. `/v1/health` and the
//! metrics name them by their cause.

use std::io::ErrorKind;

use proofline_client::{AppendError, CallError, JournalError, LaneError, Reason};

use crate::protocol::response::{ApiError, ErrorCode};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultCause {
    DiskFull,
    DiskError,
    /// `journal_max_mib` is reached.
    QueueFull,
    /// Another copy of the data directory has written to the ledger.
    StaleDirectory,
    LedgerUnreachable,
    QuotaExceeded,
    /// For any other reason, such as a revoked collector.
    LedgerRefuses,
    /// The ledger responds, but no call gets a verdict.
    NoVerdicts,
}

impl FaultCause {
    pub(crate) const ALL: [Self; 8] = [
        Self::DiskFull,
        Self::DiskError,
        Self::QueueFull,
        Self::StaleDirectory,
        Self::LedgerUnreachable,
        Self::QuotaExceeded,
        Self::LedgerRefuses,
        Self::NoVerdicts,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::DiskFull => "disk_full",
            Self::DiskError => "disk_error",
            Self::QueueFull => "queue_full",
            Self::StaleDirectory => "stale_directory",
            Self::LedgerUnreachable => "ledger_unreachable",
            Self::QuotaExceeded => "quota_exceeded",
            Self::LedgerRefuses => "ledger_refuses",
            Self::NoVerdicts => "no_verdicts",
        }
    }

    /// Tells whether the relay takes no events meanwhile. Under the other causes they wait on its
    /// disk.
    pub(crate) const fn stops_intake(self) -> bool {
        match self {
            Self::DiskFull | Self::DiskError | Self::QueueFull | Self::StaleDirectory => true,
            Self::LedgerUnreachable
            | Self::QuotaExceeded
            | Self::LedgerRefuses
            | Self::NoVerdicts => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Fault {
    pub(crate) cause: FaultCause,
    pub(crate) message: String,
}

impl Fault {
    pub(crate) fn new(cause: FaultCause, message: impl Into<String>) -> Self {
        Self {
            cause,
            message: message.into(),
        }
    }

    /// A failed read or write of the relay's own files.
    pub(crate) fn from_disk_error(error: &dyn std::fmt::Display, kind: Option<ErrorKind>) -> Self {
        let cause = if matches!(
            kind,
            Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
        ) {
            FaultCause::DiskFull
        } else {
            FaultCause::DiskError
        };
        Self::new(cause, format!("the relay cannot use its disk: {error}"))
    }

    pub(crate) fn stale_directory(collector_id: &str) -> Self {
        let message = format!(
            "the relay's data directory is out of date: another relay has written to the ledger \
             as collector {collector_id:?}. This directory is an old copy or a clone, or two \
             relays share a registration, so its events may be in the log already. If the other \
             relay still runs, give this one a registration of its own (`proofline access join \
             collector --relay`) and an empty `data_dir`. Otherwise run `proofline-relay \
             recover`, which keeps exactly the events that the log lacks"
        );
        Self::new(FaultCause::StaleDirectory, message)
    }
}

impl From<CallError> for Fault {
    fn from(error: CallError) -> Self {
        match error.refusal() {
            Some(refusal) if refusal.reason == Reason::QuotaExceeded => {
                Self::new(FaultCause::QuotaExceeded, refusal.to_string())
            }
            Some(refusal) if refusal.reason == Reason::BeyondQuota => {
                let remedy = "raise the quota, or stop the relay and run `proofline-relay \
                              recover`, after which it sends smaller batches";
                Self::new(FaultCause::QuotaExceeded, format!("{refusal}: {remedy}"))
            }
            _ if error.is_retryable() => Self::new(
                FaultCause::LedgerUnreachable,
                format!("the ledger does not answer: {error}"),
            ),
            _ => Self::new(
                FaultCause::LedgerRefuses,
                format!("the ledger refuses the relay's events: {error}"),
            ),
        }
    }
}

impl From<JournalError> for Fault {
    fn from(error: JournalError) -> Self {
        let kind = if let JournalError::File { source, .. } = &error {
            Some(source.kind())
        } else {
            None
        };
        Self::from_disk_error(&error, kind)
    }
}

impl From<AppendError> for Fault {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Call(error) | AppendError::Lane(LaneError::Call(error)) => error.into(),
            AppendError::Journal(error) => error.into(),
            other => Self::new(FaultCause::LedgerRefuses, other.to_string()),
        }
    }
}

impl From<Fault> for ApiError {
    fn from(fault: Fault) -> Self {
        let code = match fault.cause {
            FaultCause::DiskFull | FaultCause::DiskError | FaultCause::QueueFull => {
                ErrorCode::JournalFull
            }
            FaultCause::StaleDirectory => ErrorCode::StaleDirectory,
            FaultCause::LedgerUnreachable
            | FaultCause::QuotaExceeded
            | FaultCause::LedgerRefuses
            | FaultCause::NoVerdicts => ErrorCode::LedgerAway,
        };
        Self::new(code, fault.message)
    }
}
