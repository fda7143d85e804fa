//! The one place where errors become gRPC codes.
//!
//! Every refusal carries `google.rpc.ErrorInfo` with a reason and the values that a program needs
//! to act on it; retryable ones also carry `google.rpc.RetryInfo`.

use std::time::Duration;

use proofline_ledger::{EntryIndex, Refusal, StoreFault};
use proofline_proto::{Reason, logs, v1::LineageQuestion};
use tonic::{Code, Status};

pub(super) use crate::net::status::retryable_status;
use crate::{
    context::{QueryLimitError, read_barrier::NotCurrent},
    net::{
        status::{FAILOVER_DELAY, RETRY_DELAY, StatusBuilder},
        tls::PresentedCertificate,
    },
    payloads::VaultError,
    raft::inbox::{AdmissionError, SubmissionError},
};

/// The `ErrorInfo` metadata key that carries the entry index of a replayed command.
const REPLAYED_ENTRY: &str = "entry";

/// A `COMMAND_REPLAYED` status without a valid entry index.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the leader refused a command as replayed, but sent no valid entry index: {0:?}")]
pub(super) struct InvalidReplayIndex(Option<String>);

/// Returns the entry that a replayed command became the first time; `None` if the status has
/// another reason.
pub(super) fn replayed_entry(status: &Status) -> Result<Option<EntryIndex>, InvalidReplayIndex> {
    let info = tonic_types::StatusExt::get_details_error_info(status);
    let Some(mut info) = info.filter(|info| info.reason == Reason::CommandReplayed.as_str()) else {
        return Ok(None);
    };

    let value = info.metadata.remove(REPLAYED_ENTRY);
    match value.as_deref().map(str::parse::<u64>) {
        Some(Ok(index)) => Ok(Some(EntryIndex(index))),
        Some(Err(_)) | None => Err(InvalidReplayIndex(value)),
    }
}

/// Makes a signature failure retryable if the signature was checked against an older log than this
/// node's, whose origin is `newest`.
///
/// Nodes switch to a successor one by one, and the leader may be last. Until then it rejects what a
/// client rightly signed for the successor.
pub(super) fn retry_stale_signature_check(status: Status, newest: &str) -> Status {
    let info = tonic_types::StatusExt::get_details_error_info(&status)
        .filter(|info| info.reason == Reason::SignatureDoesNotVerify.as_str());
    let checked_log = info.and_then(|info| info.metadata.get("log")?.parse::<u32>().ok());

    match checked_log {
        Some(checked) if checked < logs::number(newest) => refusal_status(&Refusal::LogEnding {
            successor: newest.to_owned(),
        }),
        Some(_) | None => status,
    }
}

/// Maps a refusal by the state machine to a gRPC status.
pub(super) fn refusal_status(refusal: &Refusal) -> Status {
    status_builder(refusal).status(refusal.to_string())
}

fn status_builder(refusal: &Refusal) -> StatusBuilder {
    use Code::{
        Aborted, AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, PermissionDenied,
        ResourceExhausted, Unavailable,
    };

    match refusal {
        Refusal::Malformed(_) => StatusBuilder::new(InvalidArgument, Reason::Malformed),
        Refusal::TooLarge { limit, .. } => {
            StatusBuilder::new(InvalidArgument, Reason::TooLarge).with("limit", limit)
        }
        Refusal::WeakKey(_) => StatusBuilder::new(InvalidArgument, Reason::WeakKey),
        Refusal::Forged { origin } => {
            StatusBuilder::new(PermissionDenied, Reason::SignatureDoesNotVerify)
                .with("log", logs::number(origin))
        }
        Refusal::NotBegun => StatusBuilder::new(Unavailable, Reason::NotBegun).retry(RETRY_DELAY),
        Refusal::LogEnding { .. } => {
            StatusBuilder::new(Unavailable, Reason::LogEnding).retry(RETRY_DELAY)
        }
        Refusal::AlreadyBegun { .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::AlreadyBegun)
        }
        Refusal::UnknownCollector(_) => StatusBuilder::new(NotFound, Reason::UnknownCollector),
        Refusal::CollectorRevoked { at, .. } => {
            StatusBuilder::new(PermissionDenied, Reason::CollectorRevoked).with("entry", at)
        }
        Refusal::KeyNotRegistered(_) => {
            StatusBuilder::new(PermissionDenied, Reason::KeyNotRegistered)
        }
        Refusal::LaneNotOpen { current, .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::LaneNotOpen)
                .with("current_epoch", current)
        }
        Refusal::EpochFenced { current, .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::EpochFenced)
                .with("current_epoch", current)
        }
        Refusal::EpochClosed(_) => StatusBuilder::new(FailedPrecondition, Reason::EpochClosed),
        Refusal::WrongSequence {
            expected, previous, ..
        } => StatusBuilder::new(Aborted, Reason::WrongSequence)
            .with("expected_sequence", expected)
            .with("expected_previous", hex::encode(previous.0)),
        Refusal::WrongPrevious { expected, .. } => {
            StatusBuilder::new(Aborted, Reason::WrongPrevious)
                .with("expected_previous", hex::encode(expected.0))
        }
        Refusal::Equivocation { recorded, .. } => {
            StatusBuilder::new(AlreadyExists, Reason::Equivocation).with("entry", recorded)
        }
        Refusal::QuotaExceeded { retry_after_s, .. } => {
            StatusBuilder::new(ResourceExhausted, Reason::QuotaExceeded)
                .retry(Duration::from_secs(*retry_after_s))
        }
        Refusal::BeyondQuota { limit, .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::BeyondQuota).with("limit", limit)
        }
        Refusal::ErasureDeferred { hold, recorded } => {
            StatusBuilder::new(FailedPrecondition, Reason::ErasureDeferred)
                .with("hold", hold)
                .with("entry", recorded)
        }
        Refusal::ErasureWaits { hold, recorded } => {
            StatusBuilder::new(FailedPrecondition, Reason::ErasureDeferred)
                .with("hold", hold)
                .with("entry", recorded)
                .with("standing", 1)
        }
        Refusal::BelowRetentionFloor { floor, .. } => {
            StatusBuilder::new(InvalidArgument, Reason::BelowRetentionFloor)
                .with("floor_days", floor)
        }
        Refusal::CommandExpired => StatusBuilder::new(FailedPrecondition, Reason::CommandExpired),
        Refusal::CommandLivesTooLong => {
            StatusBuilder::new(InvalidArgument, Reason::CommandLivesTooLong)
        }
        Refusal::CommandReplayed { at } => {
            StatusBuilder::new(AlreadyExists, Reason::CommandReplayed).with(REPLAYED_ENTRY, at)
        }
        Refusal::UnknownOperator(_) => {
            StatusBuilder::new(PermissionDenied, Reason::UnknownOperator)
        }
        Refusal::OperatorLacksRole { .. } => {
            StatusBuilder::new(PermissionDenied, Reason::OperatorLacksRole)
        }
        Refusal::SecondOperatorNeeded => {
            StatusBuilder::new(PermissionDenied, Reason::SecondOperatorNeeded)
        }
        Refusal::KeyInUse(_) => StatusBuilder::new(AlreadyExists, Reason::KeyInUse),
        Refusal::UnknownSubject { .. } => StatusBuilder::new(NotFound, Reason::UnknownSubject),
        Refusal::AlreadyDone { .. } => StatusBuilder::new(FailedPrecondition, Reason::AlreadyDone),
        Refusal::AlreadyContained { containment } => {
            StatusBuilder::new(AlreadyExists, Reason::AlreadyContained)
                .with("containment", containment)
        }
        Refusal::OpenCalls { .. } => StatusBuilder::new(FailedPrecondition, Reason::OpenCalls),
        Refusal::LastNode => StatusBuilder::new(FailedPrecondition, Reason::LastNode),
        Refusal::LastRegistrars => StatusBuilder::new(FailedPrecondition, Reason::LastRegistrars),
        Refusal::IllegalTransition { .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::IllegalTransition)
        }
        Refusal::NotOwned { .. } => StatusBuilder::new(FailedPrecondition, Reason::NotOwned),
        Refusal::NoRules => StatusBuilder::new(FailedPrecondition, Reason::NoRules),
        Refusal::WrongStage { .. } => StatusBuilder::new(FailedPrecondition, Reason::WrongStage),
        Refusal::NothingContained { .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::NothingContained)
        }
        Refusal::BadRules { .. } => StatusBuilder::new(InvalidArgument, Reason::BadRules),
        Refusal::RulesDenyEverything => {
            StatusBuilder::new(FailedPrecondition, Reason::RulesDenyEverything)
        }
        Refusal::LaterVersion { needed, in_force } => {
            StatusBuilder::new(FailedPrecondition, Reason::LaterApplyVersion)
                .with("needed", needed)
                .with("in_force", in_force)
        }
        Refusal::UnknownVersion { known, .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::UnknownApplyVersion).with("known", known)
        }
        Refusal::OtherRuleEngine { here, .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::OtherRuleEngine).with("engine", here)
        }
        Refusal::ApprovalLife => StatusBuilder::new(InvalidArgument, Reason::ApprovalLife),
        Refusal::ApproverIsRequester { .. } => {
            StatusBuilder::new(PermissionDenied, Reason::ApproverIsRequester)
        }
        Refusal::ApproverWithoutSubject { .. } | Refusal::ApproverSubjectOutdated { .. } => {
            StatusBuilder::new(PermissionDenied, Reason::ApproverWithoutSubject)
        }
        Refusal::Approvers(_) => StatusBuilder::new(FailedPrecondition, Reason::ApproversNeeded),
        Refusal::CheckpointNotNewer { .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::CheckpointNotNewer)
        }
        Refusal::CommitmentOutOfPlace { committed, .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::CommitmentOutOfPlace)
                .with("committed_size", committed)
        }
        Refusal::CheckpointNotCosigned { .. } => {
            StatusBuilder::new(FailedPrecondition, Reason::CheckpointNotCosigned)
        }
    }
}

impl From<QueryLimitError> for Status {
    fn from(why: QueryLimitError) -> Self {
        busy(Reason::TooManyQuestions, why.to_string())
    }
}

impl From<AdmissionError> for Status {
    fn from(why: AdmissionError) -> Self {
        match why {
            AdmissionError::Full => StatusBuilder::new(Code::ResourceExhausted, Reason::InboxFull)
                .retry(RETRY_DELAY)
                .status(why.to_string()),
            AdmissionError::ShuttingDown => shutting_down(why.to_string()),
        }
    }
}

impl From<SubmissionError> for Status {
    fn from(why: SubmissionError) -> Self {
        match why {
            SubmissionError::NotLeader | SubmissionError::NoQuorum => no_leader(&why.to_string()),
            SubmissionError::ClockNotTrusted => {
                StatusBuilder::new(Code::Unavailable, Reason::ClockNotTrusted)
                    .retry(Duration::from_secs(1))
                    .status(why.to_string())
            }
            SubmissionError::FateUnknown => fate_unknown(why.to_string()),
            SubmissionError::ShuttingDown => shutting_down(why.to_string()),
        }
    }
}

pub(super) fn shutting_down(message: String) -> Status {
    StatusBuilder::new(Code::Unavailable, Reason::ShuttingDown)
        .retry(FAILOVER_DELAY)
        .status(message)
}

/// No leader can accept a write now; nothing was appended. Retryable.
pub(super) fn no_leader(message: &str) -> Status {
    StatusBuilder::new(Code::Unavailable, Reason::NoLeader)
        .retry(FAILOVER_DELAY)
        .status(message.to_owned())
}

fn fate_unknown(message: String) -> Status {
    StatusBuilder::new(Code::DeadlineExceeded, Reason::FateUnknown)
        .retry(FAILOVER_DELAY)
        .status(message)
}

impl From<NotCurrent> for Status {
    fn from(error: NotCurrent) -> Self {
        let message = format!("{error}: ask another node");
        match error {
            NotCurrent::Behind(_) => retryable_status(Reason::EntryNotApplied, message),
            NotCurrent::NoLeader | NotCurrent::NoQuorum(_) | NotCurrent::Unconfirmed { .. } => {
                no_leader(&message)
            }
        }
    }
}

/// The leader did not respond to a forwarded request. Writes are idempotent, so the client may
/// retry.
pub(super) fn leader_unreachable(leader: u64, status: &Status) -> Status {
    let message = format!(
        "the leader, node {leader}, did not answer ({}): the request may have succeeded, and it \
         is safe to send it again",
        status.message()
    );
    fate_unknown(message)
}

/// The leader acknowledged something that is not in this node's log.
pub(super) fn contradicted(leader: u64) -> Status {
    let message = format!(
        "the leader, node {leader}, acknowledged what is not in this node's log: the request may \
         have succeeded; compare the nodes with `proofline cluster status`"
    );
    StatusBuilder::new(Code::DeadlineExceeded, Reason::LeaderContradicted)
        .retry(RETRY_DELAY)
        .status(message)
}

/// `FAILED_PRECONDITION`.
pub(super) fn refused(reason: Reason, message: impl Into<String>) -> Status {
    StatusBuilder::new(Code::FailedPrecondition, reason).status(message.into())
}

/// `INVALID_ARGUMENT`.
pub(super) fn malformed(reason: Reason, message: impl Into<String>) -> Status {
    StatusBuilder::new(Code::InvalidArgument, reason).status(message.into())
}

/// `PERMISSION_DENIED`.
pub(super) fn denied(reason: Reason, message: impl Into<String>) -> Status {
    StatusBuilder::new(Code::PermissionDenied, reason).status(message.into())
}

/// `NOT_FOUND`.
pub(super) fn unknown(reason: Reason, message: impl Into<String>) -> Status {
    StatusBuilder::new(Code::NotFound, reason).status(message.into())
}

/// `DEADLINE_EXCEEDED`.
pub(super) fn deadline_exceeded(reason: Reason, message: impl Into<String>) -> Status {
    StatusBuilder::new(Code::DeadlineExceeded, reason).status(message.into())
}

/// A request timed out. If it was a write, it may be in the log.
pub(crate) fn request_timed_out(within: Duration) -> Status {
    let message = format!(
        "no answer within {} s: a write may have succeeded, and it is safe to send it again",
        within.as_secs()
    );
    fate_unknown(message)
}

/// The requested entry is not covered by a published checkpoint yet.
pub(super) fn beyond(published: u64) -> Status {
    let message =
        format!("beyond the newest published checkpoint, which covers {published} entries");
    StatusBuilder::new(Code::OutOfRange, Reason::BeyondCheckpoint)
        .with("published_size", published)
        .status(message)
}

/// The requested range of a query by key is not covered by a state commitment yet.
pub(super) fn beyond_commitment(covered: u64) -> Status {
    let message = format!(
        "beyond the newest state commitment that is published, which covers {covered} entries"
    );
    StatusBuilder::new(Code::OutOfRange, Reason::BeyondCommitment)
        .with("commitment_size", covered)
        .status(message)
}

/// Denies a time window to a caller who may not see the entries that prove it, and gives the
/// equivalent index range.
pub(super) fn ask_by_index(resolved: &LineageQuestion) -> Status {
    // In a query by index, an end of 0 means no end. Entry 0 is the genesis and carries no key, so
    // including it does not change the answer.
    let from = resolved.from_index;
    let to = resolved.to_index.max(logs::start(resolved.from_index) + 1);

    let message = format!(
        "a window of time may need entries of other tenants as proof. Without a role for all \
         tenants, ask for the same window by index: --from {from} --to {to}"
    );
    StatusBuilder::new(Code::PermissionDenied, Reason::LacksRole)
        .with("from_index", from)
        .with("to_index", to)
        .status(message)
}

/// A concurrency limit is reached. Retryable.
pub(super) fn busy(reason: Reason, message: impl Into<String>) -> Status {
    StatusBuilder::new(Code::ResourceExhausted, reason)
        .retry(RETRY_DELAY)
        .status(message.into())
}

/// A resource is exhausted, and retrying soon will not help.
pub(super) fn exhausted(reason: Reason, message: impl Into<String>) -> Status {
    StatusBuilder::new(Code::ResourceExhausted, reason).status(message.into())
}

/// A payload was erased.
pub(super) fn erased(by: u64) -> Status {
    StatusBuilder::new(Code::NotFound, Reason::PayloadErased)
        .with("entry", by)
        .status(format!("payload erased at index {by}"))
}

/// The payload store failed.
pub(super) fn vault_status(error: &VaultError) -> Status {
    let code = match error {
        VaultError::Stopped => return shutting_down(error.to_string()),
        VaultError::Damaged { .. } | VaultError::Corrupt { .. } => Code::DataLoss,
        VaultError::State(_)
        | VaultError::File { .. }
        | VaultError::Database { .. }
        | VaultError::Randomness => Code::Internal,
    };
    tracing::error!(%error, "the payload store failed");
    StatusBuilder::new(code, Reason::PayloadStoreFault).status(error.to_string())
}

/// A watcher asked for what does not exist yet.
pub(super) fn beyond_log(size: u64) -> Status {
    let message = format!("beyond the end of the log, which has {size} entries");
    StatusBuilder::new(Code::OutOfRange, Reason::BeyondLog)
        .with("tree_size", size)
        .status(message)
}

/// The caller does not know the newest log.
pub(super) fn log_ended(newest: &str) -> Status {
    let log = logs::number(newest);
    let message = format!(
        "this log has ended, and the ledger continues as {newest}. Upgrade this program, if it is \
         one of Proofline's: it then follows by itself. A client of your own must open its lanes \
         again, sign for the new origin, and send the metadata `proofline-newest-log: {log}` \
         (docs/operating/end-a-log.md)"
    );
    StatusBuilder::new(Code::FailedPrecondition, Reason::LogEnded)
        .with("successor", newest)
        .with("log", log)
        .status(message)
}

/// Another node, or a server of ended logs, may have it.
pub(crate) fn log_not_here(log: u32) -> Status {
    StatusBuilder::new(Code::Unavailable, Reason::LogNotHere)
        .with("log", log)
        .retry(RETRY_DELAY)
        .status(format!("this node does not have log {log}"))
}

/// It is retryable like a failed handshake, so that no collector gives up a batch for it.
pub(crate) fn certificate_expired(certificate: &PresentedCertificate, consequence: &str) -> Status {
    let holder = &certificate.holder;
    StatusBuilder::new(Code::Unavailable, Reason::CertificateExpired)
        .with("not_after_unix_s", certificate.not_after_unix_s)
        .retry(RETRY_DELAY)
        .status(format!(
            "the certificate of {holder} has expired, and {consequence}"
        ))
}

/// Returns whether a status has this reason.
pub(super) fn has_reason(status: &Status, reason: Reason) -> bool {
    tonic_types::StatusExt::get_details_error_info(status)
        .is_some_and(|info| info.reason == reason.as_str())
}

/// The local store failed.
pub(super) fn fault_status(fault: &StoreFault) -> Status {
    let code = match fault {
        StoreFault::Damaged { .. } | StoreFault::Corrupted { .. } => Code::DataLoss,
        StoreFault::Unreadable { .. } => Code::Internal,
    };
    tracing::error!(%fault, "a read failed");
    StatusBuilder::new(code, Reason::StoreFault).status(fault.to_string())
}

pub(super) fn not_recorded(status: Status) -> Status {
    retryable_status(
        Reason::NotRecorded,
        format!(
            "the query could not be recorded in the log, so it was not run: {}",
            status.message()
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replayed() -> StatusBuilder {
        StatusBuilder::new(Code::AlreadyExists, Reason::CommandReplayed)
    }

    #[test]
    fn bad_signature_is_retryable_only_on_older_log() {
        let first = "example.com/agents".to_owned();
        let second = logs::successor(&first, &[1; 32]);
        let code = |checked: &String, newest| {
            retry_stale_signature_check(
                refusal_status(&Refusal::Forged {
                    origin: checked.clone(),
                }),
                newest,
            )
            .code()
        };
        assert_eq!(code(&first, &second), Code::Unavailable);
        assert_eq!(
            [
                code(&first, &first),
                code(&second, &second),
                code(&second, &first)
            ],
            [Code::PermissionDenied; 3]
        );
        assert!(has_reason(
            &retry_stale_signature_check(log_not_here(0), &second),
            Reason::LogNotHere
        ));
    }

    #[test]
    fn replay_index_round_trips_through_status() {
        for at in [EntryIndex(7), EntryIndex(logs::first(1) + 7)] {
            assert_eq!(
                replayed_entry(&refusal_status(&Refusal::CommandReplayed { at })),
                Ok(Some(at))
            );
        }
    }

    #[test]
    fn replay_index_parses_from_release_0_2_0() {
        assert_eq!(
            replayed_entry(&replayed().with("entry", "7").status(String::new())),
            Ok(Some(EntryIndex(7)))
        );
    }

    #[test]
    fn other_refusal_with_an_entry_is_not_a_replay() {
        assert_eq!(replayed_entry(&erased(7)), Ok(None));
    }

    #[test]
    fn absent_or_malformed_index_is_an_error() {
        assert_eq!(
            replayed_entry(&replayed().status("entry 7".to_owned())),
            Err(InvalidReplayIndex(None))
        );
        let malformed_index = replayed().with("entry", "seven").status(String::new());
        assert_eq!(
            replayed_entry(&malformed_index),
            Err(InvalidReplayIndex(Some("seven".to_owned())))
        );
    }
}
