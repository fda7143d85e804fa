//! Classifies the errors of all operations, so that a program can choose its exit code and a user
//! knows what to do.

use std::{error::Error, io, iter};

use proofline_verifier::{CanonicalError, EntryError, Outcome, Refusal as _};
use tonic::Code;

use crate::{
    admin::{command::CommandError, membership::MembershipError},
    audit::{
        checkpoint_store::HeldError, evidence_file::EvidenceExportError, lineage::LineageError,
        node_policy::PolicyDerivationError, proof_export::ExportError, verified_entry::ProofError,
    },
    connection::{fault::Fault, retry::CallError},
    ingest::{
        append_error::AppendError, lane::LaneError, payload::PayloadError, proposal::ProposeError,
    },
    privacy::PrivacyError,
};

/// The category of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The ledger, a node or an archive is proven wrong.
    ProvenWrong,
    /// Nothing is proven either way.
    Undecided,
    /// No node responds in time, or there is no quorum.
    Unreachable,
    /// The caller or a signer is not allowed to do this.
    Denied,
    /// Anything else.
    Failed,
}

impl ErrorKind {
    /// Classifies why a proof was refused.
    pub fn from_outcome(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Failed => Self::ProvenWrong,
            Outcome::NotChecked | Outcome::Passed => Self::Undecided,
        }
    }
}

/// Returns whether an error comes from something that a later release wrote.
pub fn is_later_release(error: &(dyn Error + 'static)) -> bool {
    iter::successors(Some(error), |cause| (*cause).source()).any(|cause| {
        // An I/O error does not give what it wraps as its source.
        let wrapped = cause.downcast_ref().and_then(io::Error::get_ref);
        wrapped.is_some_and(|inner| is_later_release(inner))
            || cause
                .downcast_ref()
                .is_some_and(EntryError::is_later_release)
            || cause
                .downcast_ref()
                .is_some_and(CanonicalError::is_later_release)
    })
}

/// An error of an operation on a ledger.
pub trait OperationError: std::error::Error {
    /// Returns the error's category.
    fn kind(&self) -> ErrorKind;

    /// Returns the failed call, if that is the only thing that went wrong.
    fn call(&self) -> Option<&CallError>;
}

/// Implements [`OperationError::call`] for an error whose only failed call is its variant `Call`.
macro_rules! call_of_variant {
    () => {
        fn call(&self) -> Option<&CallError> {
            match self {
                Self::Call(call) => Some(call),
                _ => None,
            }
        }
    };
}

impl OperationError for CallError {
    fn kind(&self) -> ErrorKind {
        match self.refusal() {
            Some(refusal) if refusal.is_denial() => ErrorKind::Denied,
            Some(refusal) if !refusal.is_node_specific() => ErrorKind::Failed,
            Some(_) | None => ErrorKind::Unreachable,
        }
    }

    fn call(&self) -> Option<&CallError> {
        Some(self)
    }
}

impl OperationError for AppendError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(call) | Self::Lane(LaneError::Call(call)) => call.kind(),
            Self::AcknowledgedAndLost { .. } => ErrorKind::ProvenWrong,
            Self::Journal(_)
            | Self::Lane(_)
            | Self::EventTooLarge { .. }
            | Self::TakenOver { .. }
            | Self::NotOpen => ErrorKind::Failed,
            Self::EpochNotNew { .. } | Self::WrongReceipt { .. } => ErrorKind::Failed,
        }
    }

    fn call(&self) -> Option<&CallError> {
        match self {
            Self::Call(call) | Self::Lane(LaneError::Call(call)) => Some(call),
            _ => None,
        }
    }
}

impl OperationError for CommandError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(call) => call.kind(),
            Self::FateUnknown(_) => ErrorKind::Unreachable,
            Self::Layout(_) | Self::Expiry | Self::SignedAlready(_) | Self::NoRandomness(_) => {
                ErrorKind::Failed
            }
        }
    }

    // A command whose fate is unknown may have taken effect, so it is more than a failed call.
    call_of_variant!();
}

impl OperationError for EvidenceExportError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(call) => call.kind(),
            Self::Export(error) => error.kind(),
            Self::Lineage(error) => error.kind(),
            Self::Payload(error) => error.kind(),
            Self::Checkpoint(_)
            | Self::Path(_)
            | Self::File { .. }
            | Self::Exists(_)
            | Self::NoPage
            | Self::Registrations => ErrorKind::Failed,
        }
    }

    fn call(&self) -> Option<&CallError> {
        match self {
            Self::Call(call) => Some(call),
            Self::Export(error) => error.call(),
            Self::Lineage(error) => error.call(),
            Self::Payload(error) => error.call(),
            _ => None,
        }
    }
}

impl OperationError for ExportError {
    fn kind(&self) -> ErrorKind {
        self.call().map_or(ErrorKind::Failed, CallError::kind)
    }

    call_of_variant!();
}

impl OperationError for HeldError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(call) => call.kind(),
            Self::File { .. } | Self::Form { .. } => ErrorKind::Failed,
            Self::Untrusted(_)
            | Self::Rewritten { .. }
            | Self::WentBack { .. }
            | Self::Lost { .. }
            | Self::Superseded { .. }
            | Self::Undecided { .. }
            | Self::Proof(_) => ErrorKind::from_outcome(self.outcome()),
        }
    }

    call_of_variant!();
}

impl OperationError for LineageError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(call) => call.kind(),
            Self::Broken { .. } => ErrorKind::Failed,
            Self::Untrusted(error) => ErrorKind::from_outcome(error.outcome()),
            Self::Refused(error) => ErrorKind::from_outcome(error.outcome()),
        }
    }

    call_of_variant!();
}

impl OperationError for MembershipError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(call) => call.kind(),
            Self::NoLeader | Self::FateUnknown { .. } => ErrorKind::Unreachable,
            Self::Refused {
                fault: Fault::Refused(refusal),
                ..
            } if refusal.is_denial() => ErrorKind::Denied,
            // A deadline error concerns the node being added: the cluster itself responds.
            Self::Refused {
                fault: Fault::Refused(refusal),
                ..
            } if refusal.code == Code::Unavailable => ErrorKind::Unreachable,
            Self::Refused { .. } | Self::LeaderNotInProfile { .. } => ErrorKind::Failed,
        }
    }

    call_of_variant!();
}

impl OperationError for PrivacyError {
    fn kind(&self) -> ErrorKind {
        self.call().map_or(ErrorKind::Failed, CallError::kind)
    }

    call_of_variant!();
}

impl OperationError for PayloadError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(call) => call.kind(),
            Self::Wrong { .. } => ErrorKind::ProvenWrong,
        }
    }

    call_of_variant!();
}

impl OperationError for ProofError {
    fn kind(&self) -> ErrorKind {
        self.call()
            .map_or_else(|| ErrorKind::from_outcome(self.outcome()), CallError::kind)
    }

    call_of_variant!();
}

impl OperationError for ProposeError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Append(error) => error.kind(),
            Self::Late(_) | Self::NoLaneFree(_) | Self::AllLanesTaken => ErrorKind::Unreachable,
            Self::NotAnIntent | Self::NoRandomness(_) | Self::NotAllowed | Self::Unreadable(_) => {
                ErrorKind::Failed
            }
        }
    }

    fn call(&self) -> Option<&CallError> {
        if let Self::Append(error) = self {
            error.call()
        } else {
            None
        }
    }
}

impl OperationError for PolicyDerivationError {
    fn kind(&self) -> ErrorKind {
        self.call()
            .map_or_else(|| ErrorKind::from_outcome(self.outcome()), CallError::kind)
    }

    call_of_variant!();
}
