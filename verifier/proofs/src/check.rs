//! The checks of a file by name, their outcomes, and what remains unproven even if all pass.

/// The outcome of one check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The check ran and passed.
    Passed,
    /// The check ran and failed: the evidence is proven wrong.
    Failed,
    /// The check could not run.
    NotChecked,
}

impl Outcome {
    /// Returns the word that reports use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Passed => "pass",
            Self::Failed => "fail",
            Self::NotChecked => "not checked",
        }
    }
}

/// An error that says whether it proves the evidence wrong ([`Outcome::Failed`]) or leaves it
/// undecided ([`Outcome::NotChecked`]).
///
/// Evidence that is unreadable, or needs an unavailable key or version, is undecided. Evidence that
/// parses but contradicts itself, a signature or a root is proven wrong.
pub trait Refusal: std::error::Error {
    /// Returns the outcome of a check that ends in this error.
    fn outcome(&self) -> Outcome;
}

/// The checks, by the names that reports use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckName {
    /// The file is in a known format, in its one canonical encoding.
    Format,
    /// The checkpoint carries a valid signature of a log of the policy.
    LogSignature,
    /// The valid cosignatures meet the policy's quorum.
    Quorum,
    /// The checkpoint continues an older one.
    Consistency,
    /// File and checkpoint name the same ledger.
    Origin,
    /// The entry is included in the checkpoint.
    LogInclusion,
    /// The session's last entry is included in the checkpoint.
    LastInclusion,
    /// The entries are canonical and contain their actual indexes.
    Entries,
    /// All entries belong to the one session.
    SessionIdentity,
    /// Positions are contiguous, indexes increase, timestamps never decrease, and nothing follows a
    /// seal.
    SessionOrder,
    /// The entry is included in the session tree.
    SessionInclusion,
    /// The session roots are those of the entries.
    SessionRoots,
    /// Genesis and the registrations are included in the checkpoint.
    RegistrationsInclusion,
    /// The genesis entry is of this ledger and names the policy's log key.
    Genesis,
    /// Every command is signed by operators who held the role then.
    CommandSignatures,
    /// Every event names one batch statement, and every statement is used.
    Statements,
    /// Every batch statement is signed by its collector's key.
    BatchSignatures,
    /// Every event is included in the batch that its collector signed.
    BatchInclusion,
    /// Every collector key was registered when it was used.
    CollectorKeys,
    /// Every event is within the scope of its collector's registration.
    CollectorScope,
    /// Every event itself names the session.
    EventSession,
    /// The query is valid, and matches the one that was sent.
    Question,
    /// The pages are those of one answer, in their order.
    PageOrder,
    /// Every entry of every page is included in the checkpoint.
    EntriesInclusion,
    /// A state commitment in the log authenticates the lists up to the end of the window.
    Commitment,
    /// The window matches the query's time bounds.
    WindowBounds,
    /// Every key's list matches the committed map.
    KeysMap,
    /// The ranges are those of the lists, without a gap in the window.
    KeyRanges,
    /// Every page holds the entries that its ranges list, and no others.
    PageEntries,
    /// Every listed entry carries the key.
    KeysCarried,
    /// The answer has exactly the lists that the traversal requires, in order.
    Walk,
    /// Every member of the file is the one that the manifest names.
    Members,
    /// The manifest counts what the file holds.
    Manifest,
    /// The facts are those that the decisions were made on.
    Facts,
    /// The payloads are those that the entries commit to, or were erased by a proven command.
    Payloads,
    /// Every log in the window answers, and every lineage edge between logs is followed.
    Logs,
    /// The rows are among those that the log inherited.
    RowsInclusion,
}

impl CheckName {
    /// Returns the name as reports print it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Format => "format",
            Self::LogSignature => "log-signature",
            Self::Quorum => "quorum",
            Self::Consistency => "consistency",
            Self::Origin => "origin",
            Self::LogInclusion => "log-inclusion",
            Self::LastInclusion => "last-inclusion",
            Self::Entries => "entries",
            Self::SessionIdentity => "session-identity",
            Self::SessionOrder => "session-order",
            Self::SessionInclusion => "session-inclusion",
            Self::SessionRoots => "session-roots",
            Self::RegistrationsInclusion => "registrations-inclusion",
            Self::Genesis => "genesis",
            Self::CommandSignatures => "command-signatures",
            Self::Statements => "statements",
            Self::BatchSignatures => "batch-signatures",
            Self::BatchInclusion => "batch-inclusion",
            Self::CollectorKeys => "collector-keys",
            Self::CollectorScope => "collector-scope",
            Self::EventSession => "event-session",
            Self::Question => "question",
            Self::PageOrder => "page-order",
            Self::EntriesInclusion => "entries-inclusion",
            Self::Commitment => "commitment",
            Self::WindowBounds => "window-bounds",
            Self::KeysMap => "keys-map",
            Self::KeyRanges => "key-ranges",
            Self::PageEntries => "page-entries",
            Self::KeysCarried => "keys-carried",
            Self::Walk => "walk",
            Self::Members => "members",
            Self::Manifest => "manifest",
            Self::Facts => "facts",
            Self::Payloads => "payloads",
            Self::Logs => "logs",
            Self::RowsInclusion => "rows-inclusion",
        }
    }
}

/// One check and its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The check.
    pub name: CheckName,
    /// Its outcome.
    pub outcome: Outcome,
    /// The values that were compared, or why it failed or was not made.
    pub detail: String,
}

/// Whether the file's content is what the ledger committed and the signers signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Integrity {
    /// Every check passed.
    Verified,
    /// No check failed, but some could not be made.
    Undecided,
    /// A check failed.
    ProvenWrong,
}

impl Integrity {
    /// Returns the verdict over some checks: one failure proves the evidence wrong, and one missing
    /// check leaves it undecided.
    pub fn from_checks(checks: &[Check]) -> Self {
        let any = |outcome| checks.iter().any(|check| check.outcome == outcome);
        if any(Outcome::Failed) {
            Self::ProvenWrong
        } else if any(Outcome::NotChecked) || checks.is_empty() {
            Self::Undecided
        } else {
            Self::Verified
        }
    }

    /// Returns the word that reports use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Verified => "verified",
            Self::Undecided => "could not be decided",
            Self::ProvenWrong => "proven wrong",
        }
    }

    /// Returns the exit code of `proofline-verify`.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Verified => 0,
            Self::ProvenWrong => 3,
            Self::Undecided => 4,
        }
    }
}

/// Whether the file contains every entry within its scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completeness {
    /// The evidence is about one entry; it makes no such claim.
    NotClaimed,
    /// Integrity does not hold, so nothing is known.
    Unknown,
    /// All entries up to the last one are here; the session was not sealed by then, so others may
    /// follow.
    OpenEnded,
    /// The answer was truncated, or entries were lost: the included entries are authentic, but some
    /// are missing.
    Incomplete,
    /// All entries are included: those of a session up to its seal, or all that match a query in
    /// its window.
    Complete,
}

impl Completeness {
    /// Returns the word that reports use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NotClaimed => "not claimed",
            Self::Unknown => "unknown",
            Self::OpenEnded => "open-ended",
            Self::Incomplete => "incomplete",
            Self::Complete => "complete",
        }
    }
}

/// The kinds of evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvidenceKind {
    /// One entry in the log.
    TlogProof,
    /// One entry in the log, attested by the log key alone.
    CoseReceipt,
    /// One entry in its session.
    SessionProof,
    /// A whole session.
    SessionEvidence,
    /// The answer to a query, with everything needed to verify its signatures.
    Evidence,
    /// Rows of the state that a log inherited.
    InheritedRows,
}

impl EvidenceKind {
    /// Returns the name, which is also the usual file extension.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::TlogProof => "tlog-proof",
            Self::CoseReceipt => "cose-receipt",
            Self::SessionProof => "session-proof",
            Self::SessionEvidence => "session-evidence",
            Self::Evidence => "evidence",
            Self::InheritedRows => "inherited-rows",
        }
    }
}

/// A claim that remains unproven even if every check passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotProven {
    /// Events that no collector sent.
    UnsentEvents,
    /// That decisions were right.
    DecisionsRight,
    /// That an event is accurate.
    EventsTrue,
    /// That the session ended here.
    SessionContinues,
    /// That `session_size` or the last entry is the newest that the checkpoint covers.
    SessionSizeNewest,
    /// That the collector signed the event.
    CollectorSignature,
    /// That operators signed the command.
    OperatorSignature,
    /// That a registered node signed the delivery.
    NodeSignature,
    /// That no registration or revocation was left out.
    RegistrationsComplete,
    /// The tree size and the quorum, which a receipt's signature does not cover.
    TreeSizeAndQuorum,
    /// That any key besides the log key signed the checkpoint.
    NoQuorumAsked,
    /// That the ledger shows the same log to all clients (no split view).
    SingleView,
    /// Entries after the window.
    BehindWindow,
    /// Keys that a collector left out.
    KeysClaimed,
    /// Facts that are not in the file.
    FactsMissing,
    /// Payloads that are not in the file.
    PayloadsMissing,
    /// That no copy of an erased payload remains.
    ErasureCarriedOut,
    /// The manifest's free-text description of the query.
    Asked,
    /// That collectors signed the events of a log that was served from tiles.
    SignaturesMissing,
}

impl NotProven {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::UnsentEvents => "unsent-events",
            Self::DecisionsRight => "decisions-right",
            Self::EventsTrue => "events-true",
            Self::SessionContinues => "session-continues",
            Self::SessionSizeNewest => "session-size-newest",
            Self::CollectorSignature => "collector-signature",
            Self::OperatorSignature => "operator-signature",
            Self::NodeSignature => "node-signature",
            Self::RegistrationsComplete => "registrations-complete",
            Self::TreeSizeAndQuorum => "tree-size-and-quorum",
            Self::NoQuorumAsked => "no-quorum-asked",
            Self::SingleView => "single-view",
            Self::BehindWindow => "behind-window",
            Self::KeysClaimed => "keys-claimed",
            Self::FactsMissing => "facts-missing",
            Self::PayloadsMissing => "payloads-missing",
            Self::ErasureCarriedOut => "erasure-carried-out",
            Self::Asked => "asked",
            Self::SignaturesMissing => "signatures-missing",
        }
    }

    /// Returns the human-readable explanation.
    pub fn sentence(self) -> &'static str {
        match self {
            Self::UnsentEvents => {
                "that everything was recorded: an action that no collector reported leaves no trace"
            }
            Self::DecisionsRight => {
                "that verdicts and findings are correct: only that the ledger committed them as \
                 shown"
            }
            Self::EventsTrue => "that an event is accurate: it is only what its collector reported",
            Self::SessionContinues => {
                "that the session ended here: it is not sealed, and entries may follow the last \
                 one shown"
            }
            Self::SessionSizeNewest => {
                "that the checkpoint covers no later entries of this session"
            }
            Self::CollectorSignature => {
                "that a collector signed the event: this format does not include the signed batch"
            }
            Self::OperatorSignature => {
                "that the operators who signed the command had the required role: this format does \
                 not include their registrations"
            }
            Self::NodeSignature => {
                "that the node that signed a delivery or the record of a read was registered, or \
                 that it happened as the node reports"
            }
            Self::RegistrationsComplete => {
                "that the file includes every later registration and revocation of a key"
            }
            Self::TreeSizeAndQuorum => {
                "the tree size, or that a quorum cosigned: only the log key signed the receipt's \
                 root (check it against a checkpoint with --consistent-with)"
            }
            Self::NoQuorumAsked => {
                "that anyone besides the holder of the log key signed the checkpoint: the policy \
                 requires no cosignatures"
            }
            Self::SingleView => {
                "that everyone else sees the same log (compare it with a checkpoint that you \
                 saved, with --consistent-with)"
            }
            Self::BehindWindow => {
                "that no entry after the queried range, or after the state commitment, matches the \
                 query"
            }
            Self::KeysClaimed => {
                "that an event lists everything that the action touched: a query finds entries \
                 only by what collectors recorded in them"
            }
            Self::SignaturesMissing => {
                "that collectors signed the events of a log that was read from a tile archive: the \
                 signatures are missing"
            }
            Self::FactsMissing => {
                "the facts that some decisions were based on: the file does not include them"
            }
            Self::PayloadsMissing => {
                "the content of some payloads: the file includes only their commitments"
            }
            Self::ErasureCarriedOut => {
                "that every copy of an erased payload is gone: only that two operators ordered the \
                 erasure, at that log index"
            }
            Self::Asked => {
                "that the manifest describes the query correctly: only the query in the result \
                 pages is verified"
            }
        }
    }
}

/// The checks of one file, with their outcomes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checklist {
    /// The file's format; `None` if it was not recognised.
    pub kind: Option<EvidenceKind>,
    /// Every check that this kind of evidence needs, in the order in which they are made.
    pub checks: Vec<Check>,
    /// Claims that remain unproven even if every check passes.
    pub not_proven: Vec<NotProven>,
}

impl Checklist {
    /// Starts a list in which none of these checks was made yet.
    pub(crate) fn new(kind: Option<EvidenceKind>, checks: &[CheckName]) -> Self {
        let unmade = |&name| Check {
            name,
            outcome: Outcome::NotChecked,
            detail: "an earlier check did not pass".to_owned(),
        };
        Self {
            kind,
            checks: checks.iter().map(unmade).collect(),
            not_proven: Vec::new(),
        }
    }

    /// Records the outcome of a check, and returns its value if it passed.
    pub(crate) fn record<T, E: Refusal>(
        &mut self,
        name: CheckName,
        detail: impl FnOnce(&T) -> String,
        result: Result<T, E>,
    ) -> Option<T> {
        let (outcome, detail, established) = match result {
            Ok(value) => (Outcome::Passed, detail(&value), Some(value)),
            Err(error) => (error.outcome(), error.to_string(), None),
        };

        match self.checks.iter_mut().find(|check| check.name == name) {
            Some(check) => (check.outcome, check.detail) = (outcome, detail),
            None => self.checks.push(Check {
                name,
                outcome,
                detail,
            }),
        }
        established
    }

    /// Takes note of a log without the collectors' signatures. Their checks did not run for every
    /// event, so they must not be listed as passed.
    pub(crate) fn mark_unsigned(&mut self) {
        self.checks.retain(|check| {
            !matches!(
                check.name,
                CheckName::BatchSignatures | CheckName::BatchInclusion | CheckName::CollectorKeys
            )
        });
        self.not_proven.push(NotProven::SignaturesMissing);
    }
}
