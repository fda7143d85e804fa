//! Classifies the error of a read or a command, for exit codes and for the console's error notes.

use proofline_backup_engine::{BackupError, BackupUpdateError, TileArchiveError};
use proofline_client::{
    AppendError, CallError, CommandError, ErrorKind, EvidenceExportError, ExportError, HeldError,
    LineageError, MembershipError, OperationError, PayloadError, PolicyDerivationError,
    PrivacyError, ProfileError, ProofError, ProposeError,
};
use proofline_ledger::Divergence;
use proofline_proto::Reason;
use proofline_verifier::{
    KeyError, Outcome, PolicyError, PolicyLineError, Refusal as _, TrustError,
};

/// Returns the kind of an error, through any context that was added to it.
pub fn kind(error: &anyhow::Error) -> ErrorKind {
    if is_later_release(error) {
        return ErrorKind::Undecided;
    }
    if let Some(error) = operation_error(error) {
        return error.kind();
    }

    if let Some(PolicyError::Line {
        source: PolicyLineError::Key(KeyError::UnsupportedType(_)),
        ..
    }) = policy_error(error)
    {
        return ErrorKind::Undecided;
    }

    match error.downcast_ref::<TrustError>().map(TrustError::outcome) {
        Some(Outcome::Failed) => ErrorKind::ProvenWrong,
        Some(Outcome::NotChecked | Outcome::Passed) => ErrorKind::Undecided,
        None if error.is::<Divergence>() => ErrorKind::ProvenWrong,
        None => ErrorKind::Failed,
    }
}

/// Returns whether an error comes from something that a later release wrote.
pub fn is_later_release(error: &anyhow::Error) -> bool {
    error.chain().any(proofline_client::is_later_release)
}

/// Finds the call that failed, through the errors that carry one.
pub fn call_error(error: &anyhow::Error) -> Option<&CallError> {
    operation_error(error)?.call()
}

/// Returns whether the error is about an unknown session.
pub fn is_unknown_session(error: &anyhow::Error) -> bool {
    let refusal = call_error(error).and_then(CallError::refusal);
    refusal.is_some_and(|refusal| {
        matches!(
            refusal.reason,
            Reason::UnknownSession | Reason::UnknownSubject
        )
    })
}

/// Returns the log for lack of which a read has failed.
pub(crate) fn unserved_log(error: &anyhow::Error) -> Option<u32> {
    let refusal = call_error(error).and_then(CallError::refusal);
    let refusal = refusal.filter(|it| it.reason == Reason::LogNotHere)?;
    refusal.number("log")?.try_into().ok()
}

/// Returns whether a read failed because nobody serves its log.
pub fn is_unserved(error: &anyhow::Error) -> bool {
    let refusal = call_error(error).and_then(CallError::refusal);
    refusal.is_some_and(|refusal| refusal.reason == Reason::LogNotHere)
}

/// Says that a failed read left a question open, so that silence does not answer it.
pub fn could_not_check(question: &str, error: &anyhow::Error) -> String {
    format!(
        "could not check {question}: {}",
        proofline_verifier::escape(&in_one_line(error))
    )
}

/// Formats an error with its causes, each once: many errors already include their source.
pub fn in_one_line(error: &anyhow::Error) -> String {
    let mut line = String::new();
    for cause in error
        .chain()
        .map(|cause| cause.to_string().lines().collect::<Vec<_>>().join(" "))
    {
        if line.is_empty() {
            line = cause;
        } else if !line.contains(&cause) {
            line = format!("{line}: {cause}");
        }
    }
    line
}

fn policy_error(error: &anyhow::Error) -> Option<&PolicyError> {
    match error.downcast_ref::<ProfileError>() {
        Some(ProfileError::Policy { source, .. }) => Some(source),
        Some(_) | None => error.downcast_ref(),
    }
}

/// Finds an error of one type.
type ErrorDowncast = fn(&anyhow::Error) -> Option<&dyn OperationError>;

/// The errors of the client library that a command may end with.
const OPERATION_ERRORS: [ErrorDowncast; 16] = [
    find::<PrivacyError>,
    find::<AppendError>,
    find::<CallError>,
    find::<CommandError>,
    find::<EvidenceExportError>,
    find::<ExportError>,
    find::<HeldError>,
    find::<LineageError>,
    find::<MembershipError>,
    find::<PayloadError>,
    find::<ProofError>,
    find::<ProposeError>,
    find::<PolicyDerivationError>,
    find::<TileArchiveError>,
    find::<BackupError>,
    find::<BackupUpdateError>,
];

fn find<T: OperationError + Send + Sync + 'static>(
    error: &anyhow::Error,
) -> Option<&dyn OperationError> {
    error
        .downcast_ref::<T>()
        .map(|found| found as &dyn OperationError)
}

fn operation_error(error: &anyhow::Error) -> Option<&dyn OperationError> {
    OPERATION_ERRORS.iter().find_map(|find| find(error))
}
