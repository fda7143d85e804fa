//! Classifies errors: which ones mean that a write definitely did not happen, and never will.

use proofline_proto::Reason;
use tonic::Status;
use tonic_types::StatusExt as _;

use crate::history::{Answer, Outcome};

/// Reasons that mean this attempt had no effect, and will have none. Every other error leaves the
/// outcome of a write unknown.
pub const DEFINITE_REFUSALS: [Reason; 35] = [
    Reason::AlreadyContained,
    Reason::AlreadyDone,
    Reason::BeyondQuota,
    Reason::ClockNotTrusted,
    Reason::CollectorRevoked,
    Reason::CommandExpired,
    Reason::CommandLivesTooLong,
    Reason::EpochClosed,
    Reason::EpochFenced,
    Reason::Equivocation,
    Reason::InboxFull,
    Reason::KeyInUse,
    Reason::KeyNotRegistered,
    Reason::LacksRole,
    Reason::LaneNotOpen,
    Reason::LastNode,
    Reason::LastRegistrars,
    Reason::Malformed,
    Reason::NotAProposal,
    Reason::NotBegun,
    Reason::NoLeader,
    Reason::OperatorLacksRole,
    Reason::OtherCollector,
    Reason::QuotaExceeded,
    Reason::SecondOperatorNeeded,
    Reason::ShuttingDown,
    Reason::SignatureDoesNotVerify,
    Reason::TooLarge,
    Reason::TooManyQuestions,
    Reason::UnknownCollector,
    Reason::UnknownOperator,
    Reason::UnknownSubject,
    Reason::WeakKey,
    Reason::WrongPrevious,
    Reason::WrongSequence,
];

/// Reasons that mean a batch is not in the log, and no attempt, earlier or later, will put it
/// there. The ledger looks for the batch itself before it gives them.
pub const PERMANENT_REFUSALS: [Reason; 2] = [Reason::EpochClosed, Reason::EpochFenced];

/// Returns the reason that a node gave, and a value that stands with it.
pub fn refusal_of(status: &Status, value: &str) -> Option<(String, Option<u64>)> {
    let info = status.get_details_error_info()?;
    let number = info.metadata.get(value).and_then(|text| text.parse().ok());
    Some((info.reason, number))
}

/// Classifies the result of a write: done, definitely not done, or unknown.
pub fn write_outcome(answer: Result<Answer, Status>) -> Outcome {
    let status = match answer {
        Ok(answer) => return Outcome::Ok { answer },
        Err(status) => status,
    };
    match refusal_of(&status, "") {
        Some((reason, _)) if DEFINITE_REFUSALS.contains(&Reason::parse(&reason)) => Outcome::Fail {
            for_good: PERMANENT_REFUSALS.contains(&Reason::parse(&reason)),
            reason,
        },
        Some((reason, _)) => Outcome::Info { reason },
        None => Outcome::Info {
            reason: format!("{:?}: {}", status.code(), status.message()),
        },
    }
}

/// Says how a read ended: a read has no effect, so one without an answer did nothing.
pub(super) fn read_outcome(answer: Result<Answer, Status>) -> Outcome {
    match answer {
        Ok(answer) => Outcome::Ok { answer },
        Err(status) => {
            let reason = refusal_of(&status, "").map_or_else(
                || format!("{:?}: {}", status.code(), status.message()),
                |(reason, _)| reason,
            );
            Outcome::Fail {
                reason,
                for_good: false,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic::Code;
    use tonic_types::ErrorDetails;

    use super::*;

    fn refused(reason: &str) -> Outcome {
        let details = ErrorDetails::with_error_info(reason, "proofline", HashMap::new());
        write_outcome(Err(Status::with_error_details(
            Code::Unavailable,
            "no",
            details,
        )))
    }

    #[test]
    fn only_definite_refusals_count_as_failed() {
        assert!(matches!(
            refused("NO_LEADER"),
            Outcome::Fail {
                for_good: false,
                ..
            }
        ));
        assert!(matches!(
            refused("EPOCH_FENCED"),
            Outcome::Fail { for_good: true, .. }
        ));
        for unknown in ["FATE_UNKNOWN", "STORE_FAULT", "A_REASON_OF_TOMORROW"] {
            assert!(
                matches!(refused(unknown), Outcome::Info { .. }),
                "{unknown}"
            );
        }
        assert!(matches!(
            write_outcome(Err(Status::unavailable("connection reset"))),
            Outcome::Info { .. }
        ));
    }

    #[test]
    fn definite_refusals_sorted_include_permanent() {
        assert!(
            DEFINITE_REFUSALS.is_sorted_by_key(|reason| reason.as_str())
                && PERMANENT_REFUSALS
                    .iter()
                    .all(|reason| DEFINITE_REFUSALS.contains(reason))
        );
    }
}
