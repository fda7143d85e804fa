//! Error reasons shared by nodes and clients. `docs/ERRORS.md` explains each reason and what to do about it.

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $code:literal,)*) => {
        /// The reason for a refusal, from the error details.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($(#[$doc])* $name,)*
            /// The response has no reason that this version knows. Its gRPC code and message still apply.
            Unnamed,
        }

        impl Reason {
            /// Every reason that a node of this version may return.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Parses the reason code of a `google.rpc.ErrorInfo`.
            #[must_use]
            pub fn parse(code: &str) -> Self {
                match code {
                    $($code => Self::$name,)*
                    _ => Self::Unnamed,
                }
            }

            /// Returns the reason code used on the wire.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $code,)*
                    Self::Unnamed => "UNNAMED",
                }
            }
        }
    };
}

reasons! {
    /// The request is malformed.
    Malformed = "MALFORMED",
    /// An API limit is exceeded.
    TooLarge = "TOO_LARGE",
    /// A key is malformed or of small order.
    WeakKey = "WEAK_KEY",
    /// The signature does not verify, or was made for another origin.
    SignatureDoesNotVerify = "SIGNATURE_DOES_NOT_VERIFY",
    /// The ledger has no genesis entry yet.
    NotBegun = "NOT_BEGUN",
    /// The ledger already has a genesis entry.
    AlreadyBegun = "ALREADY_BEGUN",
    /// The log is ending, and its successor will start shortly.
    LogEnding = "LOG_ENDING",
    /// The request is for a log that has a successor.
    LogEnded = "LOG_ENDED",
    /// This node does not have the log that the request is for.
    LogNotHere = "LOG_NOT_HERE",
    /// Voters or witnesses are not ready for the next log.
    SuccessorNotReady = "SUCCESSOR_NOT_READY",
    /// The members to be removed hold the only copies of an ended log.
    LastCopyOfLog = "LAST_COPY_OF_LOG",
    /// The collector is not registered.
    UnknownCollector = "UNKNOWN_COLLECTOR",
    /// The collector was revoked.
    CollectorRevoked = "COLLECTOR_REVOKED",
    /// The key is not the registered one.
    KeyNotRegistered = "KEY_NOT_REGISTERED",
    /// The ledger never assigned this epoch.
    LaneNotOpen = "LANE_NOT_OPEN",
    /// The lane was reopened, which permanently fenced this epoch.
    EpochFenced = "EPOCH_FENCED",
    /// The epoch ended with a closing batch.
    EpochClosed = "EPOCH_CLOSED",
    /// The batch does not have the next sequence number.
    WrongSequence = "WRONG_SEQUENCE",
    /// The batch's previous digest belongs to a different chain.
    WrongPrevious = "WRONG_PREVIOUS",
    /// Another batch with a valid signature holds this position.
    Equivocation = "EQUIVOCATION",
    /// The collector exhausted its hourly quota.
    QuotaExceeded = "QUOTA_EXCEEDED",
    /// The batch exceeds the collector's entire hourly quota. Retries fail until an operator registers a larger quota.
    BeyondQuota = "BEYOND_QUOTA",
    /// The command has expired.
    CommandExpired = "COMMAND_EXPIRED",
    /// The command's expiry is further ahead than allowed.
    CommandLivesTooLong = "COMMAND_LIVES_TOO_LONG",
    /// The same command was already accepted.
    CommandReplayed = "COMMAND_REPLAYED",
    /// A signer is not a registered operator with that key.
    UnknownOperator = "UNKNOWN_OPERATOR",
    /// A signer's operator key lacks the required role.
    OperatorLacksRole = "OPERATOR_LACKS_ROLE",
    /// The command needs two operators.
    SecondOperatorNeeded = "SECOND_OPERATOR_NEEDED",
    /// The key is already in use.
    KeyInUse = "KEY_IN_USE",
    /// The command refers to an unknown object.
    UnknownSubject = "UNKNOWN_SUBJECT",
    /// The object is already in the requested state.
    AlreadyDone = "ALREADY_DONE",
    /// The command would leave fewer than two registrars.
    LastRegistrars = "LAST_REGISTRARS",
    /// The command would leave no node that can cosign.
    LastNode = "LAST_NODE",
    /// The target is already contained with that action.
    AlreadyContained = "ALREADY_CONTAINED",
    /// The agent's lifecycle does not allow this transition.
    IllegalTransition = "ILLEGAL_TRANSITION",
    /// An agent cannot enter production without owners and a revocation path.
    NotOwned = "NOT_OWNED",
    /// No rule set is active.
    NoRules = "NO_RULES",
    /// Incident stages must be reached in order.
    WrongStage = "WRONG_STAGE",
    /// No containment refers to the incident.
    NothingContained = "NOTHING_CONTAINED",
    /// The rule set is invalid; the message gives the problem and its location.
    BadRules = "BAD_RULES",
    /// The rules would deny every event, and the command does not confirm that this is intended.
    RulesDenyEverything = "RULES_DENY_EVERYTHING",
    /// The rules were written for a different engine than the ledger's.
    OtherRuleEngine = "OTHER_RULE_ENGINE",
    /// The request needs a later apply version than the active one.
    LaterApplyVersion = "LATER_APPLY_VERSION",
    /// A node does not support the requested apply version.
    UnknownApplyVersion = "UNKNOWN_APPLY_VERSION",
    /// The approval's expiry is too early or too late.
    ApprovalLife = "APPROVAL_LIFE",
    /// Requesters cannot approve their own requests.
    ApproverIsRequester = "APPROVER_IS_REQUESTER",
    /// The operator has no registered subject, so self-approval cannot be ruled out.
    ApproverWithoutSubject = "APPROVER_WITHOUT_SUBJECT",
    /// A hold covers payloads of the subject. Nothing was erased, and the request was recorded.
    ErasureDeferred = "ERASURE_DEFERRED",
    /// The requested retention is below the minimum.
    BelowRetentionFloor = "BELOW_RETENTION_FLOOR",
    /// The content, salt or size does not match the event's commitment.
    WrongPayload = "WRONG_PAYLOAD",
    /// The entry has no such commitment, or belongs to another collector.
    UnknownCommitment = "UNKNOWN_COMMITMENT",
    /// The entry names no subject for the payload, so it could never be erased.
    NoSubject = "NO_SUBJECT",
    /// The subject was erased by an entry after the payload's.
    PayloadErased = "PAYLOAD_ERASED",
    /// The payload is past the tenant's retention.
    PayloadExpired = "PAYLOAD_EXPIRED",
    /// The payload was never uploaded.
    PayloadNotUploaded = "PAYLOAD_NOT_UPLOADED",
    /// The node has not applied the entry yet.
    EntryNotApplied = "ENTRY_NOT_APPLIED",
    /// Too few voters have the payload on their disks.
    PayloadNotDurable = "PAYLOAD_NOT_DURABLE",
    /// The nodes that may have the payload are unreachable.
    PayloadNotAtHand = "PAYLOAD_NOT_AT_HAND",
    /// The node is at its concurrency limit for payloads.
    TooManyPayloads = "TOO_MANY_PAYLOADS",
    /// The membership change would leave acknowledged payloads on too few voters.
    PayloadsNotRepaired = "PAYLOADS_NOT_REPAIRED",
    /// Too many nodes are out of disk space for payloads.
    PayloadStoreFull = "PAYLOAD_STORE_FULL",
    /// The node's payload store failed.
    PayloadStoreFault = "PAYLOAD_STORE_FAULT",
    /// Only a batch of one intent can be proposed.
    NotAProposal = "NOT_A_PROPOSAL",
    /// No facts are stored for the entry.
    NoFacts = "NO_FACTS",
    /// No rule set was activated by the entry.
    UnknownRuleSet = "UNKNOWN_RULE_SET",
    /// A newer checkpoint is already published.
    CheckpointNotNewer = "CHECKPOINT_NOT_NEWER",
    /// The node's submission queue is full; the request had no effect.
    InboxFull = "INBOX_FULL",
    /// There is no leader; the request had no effect.
    NoLeader = "NO_LEADER",
    /// The leader's clock skew is too large or cannot be measured; the request had no effect.
    ClockNotTrusted = "CLOCK_NOT_TRUSTED",
    /// The outcome is unknown: the request may or may not have been applied.
    FateUnknown = "FATE_UNKNOWN",
    /// The leader acknowledged something that is missing from the log of the node that received the request. One of the two is faulty or
    /// dishonest.
    LeaderContradicted = "LEADER_CONTRADICTED",
    /// The node is shutting down; the request had no effect.
    ShuttingDown = "SHUTTING_DOWN",
    /// No published checkpoint covers the requested data yet.
    BeyondCheckpoint = "BEYOND_CHECKPOINT",
    /// The request is beyond the end of the log.
    BeyondLog = "BEYOND_LOG",
    /// No checkpoint is published yet.
    NotPublished = "NOT_PUBLISHED",
    /// The query window extends beyond the published state commitments.
    BeyondCommitment = "BEYOND_COMMITMENT",
    /// Timed out waiting for a published state commitment that covers the log as of the query.
    CommitmentBehind = "COMMITMENT_BEHIND",
    /// No published checkpoint covers the log as of the request yet.
    CheckpointBehind = "CHECKPOINT_BEHIND",
    /// A state commitment does not advance past the previous one, or covers entries that do not exist.
    CommitmentOutOfPlace = "COMMITMENT_OUT_OF_PLACE",
    /// The node has no confirmed and published state commitment to serve queries from yet.
    NothingCommitted = "NOTHING_COMMITTED",
    /// The query is malformed; the message says why.
    MalformedQuestion = "MALFORMED_QUESTION",
    /// The query reaches more keys than one result can hold.
    LineageTooWide = "LINEAGE_TOO_WIDE",
    /// The node is at its concurrency limit for queries.
    TooManyQuestions = "TOO_MANY_QUESTIONS",
    /// The response exceeded its time limit.
    AnswerTooLong = "ANSWER_TOO_LONG",
    /// The access could not be recorded, so no data is returned.
    NotRecorded = "NOT_RECORDED",
    /// No event has named the session.
    UnknownSession = "UNKNOWN_SESSION",
    /// The caller's certificate lacks the required role.
    LacksRole = "LACKS_ROLE",
    /// The caller is not the collector that the request names.
    OtherCollector = "OTHER_COLLECTOR",
    /// Membership changes must be sent to the leader.
    NotTheLeader = "NOT_THE_LEADER",
    /// The membership change is invalid.
    Membership = "MEMBERSHIP",
    /// The node to be added is unreachable at its address.
    MemberUnreachable = "MEMBER_UNREACHABLE",
    /// A different node responds at the address.
    OtherNode = "OTHER_NODE",
    /// A member does not support the new apply version, or is unreachable.
    NotKnownEverywhere = "NOT_KNOWN_EVERYWHERE",
    /// The node to be added does not support the active apply version.
    OldRelease = "OLD_RELEASE",
    /// Between nodes: the request is for a different data directory than the called node's.
    OtherDirectory = "OTHER_DIRECTORY",
    /// Between nodes: the called node has no log data yet.
    NothingYet = "NOTHING_YET",
    /// The node is already a member, with different settings.
    OtherMember = "OTHER_MEMBER",
    /// The node to be added did not catch up before the timeout, and was removed again.
    DidNotCatchUp = "DID_NOT_CATCH_UP",
    /// Raft has stopped at the node.
    RaftStopped = "RAFT_STOPPED",
    /// The node's own store failed.
    StoreFault = "STORE_FAULT",
    /// Between nodes: the caller or the target node is not a cluster member.
    NotAMember = "NOT_A_MEMBER",
    /// Between nodes: the checkpoint lacks the cosignatures of a majority.
    CheckpointNotCosigned = "CHECKPOINT_NOT_COSIGNED",
    /// Between nodes: the tree differs from this node's, so it does not cosign.
    NotCosigned = "NOT_COSIGNED",
    /// Between nodes: this node has not yet reached the tree size to cosign.
    NotYetCosigned = "NOT_YET_COSIGNED",
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_read_as_it_is_written_and_one_of_tomorrow_has_no_name() {
        for reason in Reason::ALL {
            assert_eq!(Reason::parse(reason.as_str()), *reason);
        }
        assert_eq!(Reason::parse("A_REASON_OF_TOMORROW"), Reason::Unnamed);
    }
}
