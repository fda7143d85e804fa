//! Exit codes, and hints for errors.

use std::{io, process::ExitCode};

use proofline_backup_engine::TileArchiveError;
use proofline_client::{
    AppendError, CallError, CommandError, ErrorKind, EvidenceExportError, Fault, HeldError,
    JournalError, KeyFileError, MembershipError, Reason, Refusal,
};
use proofline_verifier::TrustError;
use proofline_views::{self as views, error::call_error};
use thiserror::Error;
use tonic::Code;

const HINT_IN_USE: &str = "wait for the other process, or use another --lane";

/// The exit code. The numbers are documented and never change their meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// Done.
    Done,
    /// The operation failed.
    Failed,
    /// The arguments are wrong.
    Usage,
    /// Evidence, or the ledger, is proven wrong.
    ProvenWrong,
    /// Nothing is proven either way.
    Undecided,
    /// No node responds, or there is no quorum.
    Unreachable,
    /// Not allowed, or not known.
    Denied,
    /// The cluster works, but something is missing.
    Degraded,
    /// The action needs an approval first.
    ApprovalNeeded,
    /// The person has to sign in again first.
    SignInNeeded,
    /// The exit code of a child process.
    OfCommand(u8),
}

/// Arguments that parse but cannot be used.
#[derive(Debug, Error)]
#[error("{0}")]
pub(crate) struct UsageError(pub(crate) &'static str);

/// The cause is an ended log that nobody serves.
#[derive(Debug, Error)]
#[error("a log that this needs is not served")]
pub(crate) struct MissingLog;

/// Nothing has the given name.
#[derive(Debug, Error)]
#[error("{what}")]
pub(crate) struct NotFoundError {
    pub(crate) what: String,
    /// A suggestion, already escaped.
    pub(crate) hint: String,
}

impl Exit {
    pub(crate) fn number(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::ProvenWrong => 3,
            Self::Undecided => 4,
            Self::Unreachable => 5,
            Self::Denied => 6,
            Self::Degraded => 7,
            Self::ApprovalNeeded => 8,
            Self::SignInNeeded => 9,
            Self::OfCommand(code) => code,
        }
    }

    /// Returns the name of the exit code, for errors that have no better one.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Done => "DONE",
            Self::Failed | Self::OfCommand(_) => "FAILED",
            Self::Usage => "USAGE",
            Self::ProvenWrong => "PROVEN_WRONG",
            Self::Undecided => "UNDECIDED",
            Self::Unreachable => "UNREACHABLE",
            Self::Denied => "DENIED",
            Self::Degraded => "DEGRADED",
            Self::ApprovalNeeded => "APPROVAL_NEEDED",
            Self::SignInNeeded => "SIGN_IN_NEEDED",
        }
    }

    /// Classifies an error.
    pub(crate) fn from_error(error: &anyhow::Error) -> Self {
        if error.is::<UsageError>() {
            Self::Usage
        } else if error.is::<MissingLog>() {
            Self::Undecided
        } else {
            views::error::kind(error).into()
        }
    }
}

impl From<ErrorKind> for Exit {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::ProvenWrong => Self::ProvenWrong,
            ErrorKind::Undecided => Self::Undecided,
            ErrorKind::Unreachable => Self::Unreachable,
            ErrorKind::Denied => Self::Denied,
            ErrorKind::Failed => Self::Failed,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.number())
    }
}

/// Names an error for scripts: the reason that the ledger gave, else the name of the exit code.
pub(crate) fn code(error: &anyhow::Error) -> &'static str {
    if views::error::is_later_release(error) {
        return "LATER_RELEASE";
    }

    let refusal = match error.downcast_ref() {
        Some(MembershipError::Refused {
            fault: Fault::Refused(refusal),
            ..
        }) => Some(refusal),
        _ => call_error(error).and_then(CallError::refusal),
    };
    match refusal.map(|refusal| refusal.reason) {
        None | Some(Reason::Unnamed) => Exit::from_error(error).name(),
        Some(reason) => reason.as_str(),
    }
}

/// Returns the hint for an error, if there is one.
pub(crate) fn hint(error: &anyhow::Error) -> Option<&str> {
    if let Some(NotFoundError { hint, .. }) = error.downcast_ref() {
        return Some(hint.as_str());
    }

    if let Some(CommandError::Call(call)) = error.downcast_ref()
        && call.refusal().is_none()
    {
        return Some(
            "the command reached no node, so it has no effect and is safe to repeat. `proofline \
             cluster status` shows which nodes answer",
        );
    }
    if let Some(call) = call_error(error) {
        return call.refusal().map_or(
            Some(
                "is the cluster running, and are the endpoints and certificates of the profile \
                 right? `proofline cluster status` shows which nodes answer",
            ),
            hint_of_refusal,
        );
    }
    if let Some(CommandError::FateUnknown(_)) = error.downcast_ref() {
        return Some(
            "do not repeat it yet. Once `proofline cluster status` shows a majority, look before \
             you do: `proofline contain list`, `proofline session show` or `proofline log tail`",
        );
    }

    if let Some(error) = error.downcast_ref::<MembershipError>() {
        return hint_of_membership(error);
    }
    if let Some(error) = error.downcast_ref::<AppendError>() {
        return hint_of_append(error);
    }
    if let Some(JournalError::InUse { .. }) = error.downcast_ref::<JournalError>() {
        return Some(HINT_IN_USE);
    }

    if let Some(HeldError::Untrusted(TrustError::UnknownOrigin { .. })) = error.downcast_ref() {
        return Some(
            "is the policy that of this ledger? After a restore, see \
             docs/operating/back-up.md#restore-from-before-a-logs-end",
        );
    }
    if let Some(HeldError::Undecided { .. }) = error.downcast_ref::<HeldError>() {
        return Some(
            "was the trust policy changed? Run `proofline evidence checkpoint` with the old \
             policy, then with the new one: the held checkpoint must satisfy both. If the old \
             policy can no longer be satisfied, move the held file away: nothing then proves that \
             the log has only grown since",
        );
    }
    if let Some(HeldError::Rewritten { .. }) = error.downcast_ref::<HeldError>() {
        return Some(
            "do not rely on this ledger, and tell its administrators (\"Two histories\" in \
             docs/operating/runbook.md). Keep the held file and the one next to it: together they \
             prove that two histories were signed",
        );
    }
    if let Some(HeldError::WentBack { .. }) = error.downcast_ref::<HeldError>() {
        return Some(
            "try again in a moment, then ask each node with --node; `proofline cluster status` \
             shows how far each one is. A node that does not catch up is cut off, or hides entries",
        );
    }

    if let Some(EvidenceExportError::Exists(_)) = error.downcast_ref() {
        return Some("name another file, or replace this one with --force");
    }

    if let Some(TileArchiveError::OtherLog { .. }) = error.downcast_ref() {
        return Some("name another directory: each log needs its own");
    }
    if let Some(TileArchiveError::InUse { .. }) = error.downcast_ref() {
        return Some(
            "wait until the other run has ended, then run this again: it continues from there",
        );
    }
    if let Some(TileArchiveError::OtherRoot { .. }) = error.downcast_ref() {
        return Some(
            "keep this directory unchanged, and start a new archive in an empty one: an \
             interrupted run may have left entries of another node",
        );
    }

    error.downcast_ref().and_then(hint_of_key)
}

fn hint_of_refusal(refusal: &Refusal) -> Option<&'static str> {
    let is_draft = refusal
        .number("needed")
        .is_some_and(|needed| needed > proofline_ledger::limits::APPLY_VERSION_FINAL.into());
    if refusal.reason == Reason::LaterApplyVersion && is_draft {
        return Some(
            "that version is still a draft. For a log that you will delete, give `proofline \
             cluster upgrade` --to and --draft",
        );
    }
    if refusal.reason == Reason::BelowRetentionFloor
        && refusal.number("floor_days").is_some_and(|floor| floor > 1)
    {
        return Some("a shorter retention needs apply version 3");
    }
    if refusal.reason == Reason::ErasureDeferred && refusal.number("standing").is_some() {
        return Some(
            "`proofline payload hold list` shows the holds. `proofline payload withdraw ENTRY` \
             withdraws the order",
        );
    }
    hint_of_reason(refusal.reason).or_else(|| hint_of_code(refusal.code))
}

fn hint_of_key(error: &KeyFileError) -> Option<&'static str> {
    match error {
        KeyFileError::File { source, .. } if source.kind() == io::ErrorKind::NotFound => Some(
            "is the path right? `proofline access keys generate FILE` makes a new key, which is \
             valid only after `proofline access collector register` or `proofline access operator \
             register`",
        ),
        KeyFileError::File { source, .. } if source.kind() == io::ErrorKind::AlreadyExists => {
            Some("name another file: a key is never overwritten")
        }
        KeyFileError::Exposed { .. } => {
            Some("run `chmod 600 FILE`; if another user may have read the key, revoke it")
        }
        KeyFileError::Form { .. } => Some(
            "use a key file that `proofline access keys generate` made; `proofline access keys \
             show FILE` checks it",
        ),
        KeyFileError::File { .. }
        | KeyFileError::Locked { .. }
        | KeyFileError::Passphrase
        | KeyFileError::Rsa(_)
        | KeyFileError::NoRandomness(_) => None,
    }
}

fn hint_of_membership(error: &MembershipError) -> Option<&'static str> {
    match error {
        MembershipError::FateUnknown { .. } => {
            Some("`proofline cluster status` lists the members; it is safe to repeat the command")
        }
        MembershipError::LeaderNotInProfile { .. } => {
            Some("add the address to the endpoints of the profile, and omit --node")
        }
        MembershipError::NoLeader => {
            Some("start nodes until a majority runs; `proofline cluster status` shows them")
        }
        MembershipError::Refused {
            fault: Fault::Refused(refusal),
            ..
        } => hint_of_refusal(refusal),
        MembershipError::Refused { .. } | MembershipError::Call(_) => None,
    }
}

fn hint_of_append(error: &AppendError) -> Option<&'static str> {
    match error {
        AppendError::Journal(JournalError::InUse { .. }) => Some(HINT_IN_USE),
        AppendError::AcknowledgedAndLost { .. } => Some(
            "a node acknowledged events that it did not append: keep the journal, and compare the \
             nodes with `proofline cluster status`. The next call continues",
        ),
        AppendError::TakenOver { .. } => {
            Some("another process uses the same lane: give each its own --lane")
        }
        _ => None,
    }
}

fn hint_of_reason(reason: Reason) -> Option<&'static str> {
    match reason {
        Reason::UnknownCollector => {
            Some("register it with `proofline access collector register`, or check the spelling")
        }
        Reason::KeyNotRegistered => Some(
            "register this key with `proofline access collector register`, or use the registered \
             one",
        ),
        Reason::NotBegun => Some(
            "a new cluster begins once a majority of its nodes runs: start the others, and see \
             their logs",
        ),
        Reason::CollectorRevoked => Some("a registrar can register the collector again"),
        Reason::QuotaExceeded => Some(
            "wait for the next hour, or set a larger quota with `proofline access collector \
             register`",
        ),
        Reason::BeyondQuota => Some(
            "set a larger quota with `proofline access collector register`, then try again: the \
             journal keeps the batch",
        ),
        Reason::SignatureDoesNotVerify => Some(
            "check that it was signed for this log (`origin` in the profile) with the right key, \
             and not changed since",
        ),
        Reason::ApproverIsRequester => Some("another person with a responder key must approve it"),
        Reason::ApproverWithoutSubject => Some(
            "two registrars can add the operator's subject at the identity provider: `proofline \
             access operator register ID --person SUBJECT`",
        ),
        Reason::OtherCollector => Some(
            "use the certificate that the collector is registered with (`proofline access \
             collector list` shows its SPIFFE id), or register it again",
        ),
        Reason::MemberUnreachable => Some(
            "is the node started, and can the other nodes reach it at that address? Does its \
             certificate have its name? Its log shows rejected callers",
        ),
        Reason::DidNotCatchUp => Some(
            "check the log, disk and network of the node, then repeat the command with a longer \
             --within",
        ),
        Reason::OpenCalls => Some(
            "`proofline review unresolved` lists them. Wait for them with `proofline session seal \
             --wait`, or record their outcomes as unknown with --force",
        ),
        Reason::AlreadyContained => Some(
            "to link it to an incident, give its number as --containment to `proofline incident \
             open` or `advance`",
        ),
        Reason::SecondOperatorNeeded => Some(
            "give --signer twice, or write the command to a file with --sign-to and have the \
             second signer run `proofline access command sign`",
        ),
        Reason::UnknownOperator => {
            Some("check the operator and their key with `proofline access operator list`")
        }
        Reason::OperatorLacksRole => Some(
            "registrations need a registrar key; seals, containments and releases need a \
             responder key",
        ),
        Reason::BeyondCheckpoint => Some(
            "the entry does not exist, or no checkpoint covers it yet: check the number, and try \
             again in a moment",
        ),
        Reason::BeyondCommitment => {
            Some("not provable yet: retry in a second, or omit --to to wait for it")
        }
        Reason::CommitmentBehind => {
            Some("use a longer --timeout, or --to N to accept a result that ends before entry N")
        }
        Reason::ClockNotTrusted => Some(
            "correct the clocks with NTP, or start the missing nodes: `proofline cluster status` \
             shows which",
        ),
        Reason::ErasureDeferred => Some(
            "find the hold with `proofline payload hold list`, release it with two responder \
             keys, then erase again",
        ),
        Reason::PayloadsNotRepaired => Some(
            "start the nodes that do not answer, or allow more time with --within; \
             --lose-payloads continues without the payloads",
        ),
        Reason::HistoryNotChecked => Some(
            "start or remove a node that does not answer, and give one that is still checking more \
             time with --within; `proofline cluster status` shows both",
        ),
        Reason::PayloadStoreFull => Some(
            "make room on the disks of the nodes, or set a shorter retention with `proofline \
             payload retention set`; then upload it again",
        ),
        Reason::LogEnding => Some(
            "the successor begins once a majority has cosigned the last checkpoint: `proofline \
             cluster status` shows the nodes",
        ),
        Reason::LogEnded => Some(
            "a command file holds for one log only: make and sign it again. `proofline cluster \
             logs list` shows the logs",
        ),
        Reason::LogNotHere => Some(
            "`proofline cluster logs list` shows who serves each log, and `proofline cluster \
             status` a missing shared directory. Name the server of an ended log in a [[logs]] \
             table of the profile, and remove lost nodes from its endpoints",
        ),
        Reason::SuccessorNotReady => {
            Some("`proofline cluster logs prepare --log-key KEY` shows who is not ready, and why")
        }
        Reason::WrongPayload => Some("upload the exact bytes and the salt of the commitment"),
        Reason::NoLeader | Reason::FateUnknown => {
            Some("start nodes until a majority runs; `proofline cluster status` shows them")
        }
        _ => None,
    }
}

fn hint_of_code(code: Code) -> Option<&'static str> {
    match code {
        Code::PermissionDenied => Some(
            "use a profile whose certificate has the right role, or have a registrar grant it: \
             `proofline access role grant`",
        ),
        Code::Unauthenticated => {
            Some("the node requires a client certificate: check [tls] in the profile")
        }
        Code::NotFound => Some(
            "check the spelling and the tenant; something written just now may take a second to \
             appear",
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use anyhow::Context as _;
    use proofline_client::{ExportError, LaneError, LineageError, PayloadError, ProposeError};
    use proofline_ledger::Divergence;

    use super::*;

    fn gave_up(last: Fault) -> CallError {
        CallError::GaveUp {
            within: Duration::from_secs(1),
            attempts: 2,
            endpoint: "https://node:1".to_owned(),
            last: Box::new(last),
        }
    }

    #[test]
    fn nested_errors_get_their_exit_code() {
        let nobody = || gave_up(Fault::Connection("refused".to_owned()));
        let errors = [
            anyhow::Error::from(nobody()),
            AppendError::Call(nobody()).into(),
            AppendError::Lane(LaneError::Call(nobody())).into(),
            CommandError::Call(nobody()).into(),
            ExportError::Call(nobody()).into(),
            HeldError::Call(nobody()).into(),
            MembershipError::Call(nobody()).into(),
            TileArchiveError::Call(nobody()).into(),
            EvidenceExportError::Lineage(LineageError::Call(nobody())).into(),
            EvidenceExportError::Payload(PayloadError::Call(nobody())).into(),
            Err::<(), _>(nobody()).context("while trying").unwrap_err(),
        ];
        for error in errors {
            assert_eq!(Exit::from_error(&error), Exit::Unreachable, "{error}");
            assert!(hint(&error).is_some());
        }
    }

    #[test]
    fn wrong_undecided_and_failed_exits_differ() {
        let (path, why) = (std::path::PathBuf::from("held.json"), String::new());
        let errors: [(anyhow::Error, Exit); 6] = [
            (
                ProposeError::Late(Duration::from_secs(3)).into(),
                Exit::Unreachable,
            ),
            (AppendError::NotOpen.into(), Exit::Failed),
            (HeldError::Form { path, why }.into(), Exit::Failed),
            (
                TileArchiveError::Missing {
                    file: "checkpoint".to_owned(),
                }
                .into(),
                Exit::Undecided,
            ),
            (
                TileArchiveError::Differs {
                    file: "checkpoint".to_owned(),
                }
                .into(),
                Exit::ProvenWrong,
            ),
            (EvidenceExportError::NoPage.into(), Exit::Failed),
        ];
        for (error, exit) in errors {
            assert_eq!(Exit::from_error(&error), exit, "{error}");
        }
    }

    #[test]
    fn refused_membership_change_has_a_hint() {
        for (code, reason, exit, said) in [
            (
                Code::Unavailable,
                Reason::MemberUnreachable,
                Exit::Unreachable,
                "is the node started",
            ),
            (
                Code::DeadlineExceeded,
                Reason::DidNotCatchUp,
                Exit::Failed,
                "--within",
            ),
            (
                Code::FailedPrecondition,
                Reason::PayloadsNotRepaired,
                Exit::Failed,
                "--lose-payloads",
            ),
            (
                Code::PermissionDenied,
                Reason::LacksRole,
                Exit::Denied,
                "role grant",
            ),
        ] {
            let refusal = Refusal {
                code,
                reason,
                message: String::new(),
                values: Default::default(),
                retry_after: None,
            };
            let refused = MembershipError::Refused {
                endpoint: "https://node:1".to_owned(),
                fault: Fault::Refused(refusal),
            }
            .into();
            assert_eq!(
                (Exit::from_error(&refused), super::code(&refused)),
                (exit, reason.as_str()),
                "{refused}"
            );
            assert!(
                hint(&refused).is_some_and(|hint| hint.contains(said)),
                "{refused}"
            );
        }
    }

    #[test]
    fn unknown_fate_hints_to_check_before_retry() {
        let error = anyhow::Error::from(CommandError::FateUnknown(gave_up(Fault::TimedOut(
            Duration::from_secs(1),
        ))));
        assert_eq!(Exit::from_error(&error), Exit::Unreachable);
        assert!(
            error.to_string().contains("may still take effect"),
            "{error}"
        );
        assert!(hint(&error).is_some_and(|hint| hint.contains("look before")));
    }

    #[test]
    fn usage_error_exits_with_usage_code() {
        assert_eq!(
            Exit::from_error(&UsageError("give --tenant").into()),
            Exit::Usage
        );
    }

    #[test]
    fn missing_key_file_hints_at_the_path() {
        let error = |kind: io::ErrorKind| KeyFileError::File {
            path: "alice.key.pem".into(),
            source: kind.into(),
        };
        assert!(
            hint(&error(io::ErrorKind::NotFound).into())
                .is_some_and(|hint| hint.starts_with("is the path right?"))
        );
        assert_eq!(hint(&error(io::ErrorKind::PermissionDenied).into()), None);
    }

    #[test]
    fn divergence_proves_the_log_wrong() {
        let index = proofline_ledger::EntryIndex(4);
        assert_eq!(
            Exit::from_error(&Divergence::Different(index).into()),
            Exit::ProvenWrong
        );
    }
}
