//! Error reasons shared by nodes and clients. Their comments become docs/reference/errors.md.

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $code:literal,)*) => {
        /// The reason for a refusal, from the error details.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($(#[$doc])* $name,)*
            /// The response has no reason that this version knows. Its gRPC code and message still
            /// apply.
            Unnamed,
        }

        impl Reason {
            /// Every reason that a node of this version may return.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Parses the reason code of a `google.rpc.ErrorInfo`.
            pub fn parse(code: &str) -> Self {
                match code {
                    $($code => Self::$name,)*
                    _ => Self::Unnamed,
                }
            }

            /// Returns the reason code used on the wire.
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
    ///
    /// Code: INVALID_ARGUMENT. Retry: no.
    Malformed = "MALFORMED",
    /// A limit is exceeded, which the message names. See docs/reference/limits.md.
    ///
    /// Code: INVALID_ARGUMENT. Retry: no.
    TooLarge = "TOO_LARGE",
    /// A key is malformed or of small order.
    ///
    /// Code: INVALID_ARGUMENT. Retry: no.
    WeakKey = "WEAK_KEY",
    /// Signed with another key than it names, signed for another log (`origin`), or changed since.
    /// No role helps.
    ///
    /// Code: PERMISSION_DENIED. Retry: no.
    SignatureDoesNotVerify = "SIGNATURE_DOES_NOT_VERIFY",
    /// The ledger has no genesis entry yet.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    NotBegun = "NOT_BEGUN",
    /// The ledger already has a genesis entry.
    ///
    /// Code: FAILED_PRECONDITION. Retry: not for clients: this is between nodes, and has no effect.
    AlreadyBegun = "ALREADY_BEGUN",
    /// The log is ending, and its successor will start shortly. Nothing was appended.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    LogEnding = "LOG_ENDING",
    /// The request is for a log that has a successor. `successor` and `log` name the newest one.
    ///
    /// Code: FAILED_PRECONDITION. Retry: signed for the successor: see
    /// docs/operating/end-a-log.md#custom-clients.
    LogEnded = "LOG_ENDED",
    /// This node lags, or does not keep that ended log.
    ///
    /// Code: UNAVAILABLE. Retry: at another node, or at that log's own server.
    LogNotHere = "LOG_NOT_HERE",
    /// Voters or witnesses, which the message names, are not ready for the next log. The current
    /// log continues.
    ///
    /// Code: FAILED_PRECONDITION. Retry: later: `proofline cluster logs prepare` shows when.
    SuccessorNotReady = "SUCCESSOR_NOT_READY",
    /// The members to be removed hold the only copies of an ended log.
    ///
    /// Code: FAILED_PRECONDITION. Retry: after you copy or move its directory.
    LastCopyOfLog = "LAST_COPY_OF_LOG",
    /// The collector is not registered.
    ///
    /// Code: NOT_FOUND. Retry: later: once it is.
    UnknownCollector = "UNKNOWN_COLLECTOR",
    /// The collector was revoked. The response names the entry.
    ///
    /// Code: PERMISSION_DENIED. Retry: later: once it is registered again.
    CollectorRevoked = "COLLECTOR_REVOKED",
    /// The key is not the registered one.
    ///
    /// Code: PERMISSION_DENIED. Retry: later: once it is registered again.
    KeyNotRegistered = "KEY_NOT_REGISTERED",
    /// The ledger never assigned this epoch.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no: reopen the lane.
    LaneNotOpen = "LANE_NOT_OPEN",
    /// The lane was reopened, which permanently fenced this epoch.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no: reopen the lane.
    EpochFenced = "EPOCH_FENCED",
    /// The epoch ended with a closing batch.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no: reopen the lane.
    EpochClosed = "EPOCH_CLOSED",
    /// The batch does not have the next sequence number, which the response names.
    ///
    /// Code: ABORTED. Retry: no: reopen the lane.
    WrongSequence = "WRONG_SEQUENCE",
    /// The batch's previous digest belongs to a different chain.
    ///
    /// Code: ABORTED. Retry: no: reopen the lane.
    WrongPrevious = "WRONG_PREVIOUS",
    /// Another batch was signed for this position: a bug, or a stolen key. The log records it.
    ///
    /// Code: ALREADY_EXISTS. Retry: no.
    Equivocation = "EQUIVOCATION",
    /// The collector exhausted its hourly quota.
    ///
    /// Code: RESOURCE_EXHAUSTED. Retry: later: `RetryInfo` says when the next hour begins.
    QuotaExceeded = "QUOTA_EXCEEDED",
    /// The batch is larger than the collector's whole hourly quota. Its journal keeps the batch.
    ///
    /// Code: FAILED_PRECONDITION. Retry: later: once the collector is registered with a larger
    /// quota.
    BeyondQuota = "BEYOND_QUOTA",
    /// The command has expired, or the signer's clock is off.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no: sign a new one.
    CommandExpired = "COMMAND_EXPIRED",
    /// The command's expiry is further ahead than allowed.
    ///
    /// Code: INVALID_ARGUMENT. Retry: no: sign a new one.
    CommandLivesTooLong = "COMMAND_LIVES_TOO_LONG",
    /// The log has a command with this nonce, and the response names its entry. It may be this very
    /// command, which this node has not applied yet.
    ///
    /// Code: ALREADY_EXISTS. Retry: no: look at that entry.
    CommandReplayed = "COMMAND_REPLAYED",
    /// A signer is not a registered operator with that key.
    ///
    /// Code: PERMISSION_DENIED. Retry: no.
    UnknownOperator = "UNKNOWN_OPERATOR",
    /// A signing key lacks the role; the certificate does not matter here. See
    /// docs/operating/grant-access.md#commands-and-signers.
    ///
    /// Code: PERMISSION_DENIED. Retry: no.
    OperatorLacksRole = "OPERATOR_LACKS_ROLE",
    /// The command needs two operators.
    ///
    /// Code: PERMISSION_DENIED. Retry: no.
    SecondOperatorNeeded = "SECOND_OPERATOR_NEEDED",
    /// The key is already in use.
    ///
    /// Code: ALREADY_EXISTS. Retry: no.
    KeyInUse = "KEY_IN_USE",
    /// The command refers to an unknown object.
    ///
    /// Code: NOT_FOUND. Retry: no.
    UnknownSubject = "UNKNOWN_SUBJECT",
    /// The object is already in the requested state.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    AlreadyDone = "ALREADY_DONE",
    /// The command would leave fewer than two registrars.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    LastRegistrars = "LAST_REGISTRARS",
    /// The command would leave no node that can cosign.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    LastNode = "LAST_NODE",
    /// The target is already contained with that action.
    ///
    /// Code: ALREADY_EXISTS. Retry: no.
    AlreadyContained = "ALREADY_CONTAINED",
    /// The session has calls without an outcome, and the seal is not forced.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    OpenCalls = "OPEN_CALLS",
    /// The agent's lifecycle does not allow this transition.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    IllegalTransition = "ILLEGAL_TRANSITION",
    /// An agent cannot enter production without owners and a revocation path.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    NotOwned = "NOT_OWNED",
    /// No rule set is active.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    NoRules = "NO_RULES",
    /// Incident stages must be reached in order.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    WrongStage = "WRONG_STAGE",
    /// No containment refers to the incident.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    NothingContained = "NOTHING_CONTAINED",
    /// The rule set is invalid. The message says what is wrong, and where.
    ///
    /// Code: INVALID_ARGUMENT. Retry: no.
    BadRules = "BAD_RULES",
    /// The rules would deny every event, and `--denies-everything` was not given.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    RulesDenyEverything = "RULES_DENY_EVERYTHING",
    /// The rules were written for a different engine than the ledger's.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    OtherRuleEngine = "OTHER_RULE_ENGINE",
    /// This needs a later apply version than the active one. See
    /// docs/operating/upgrade.md#apply-version.
    ///
    /// Code: FAILED_PRECONDITION. Retry: later: after an upgrade.
    LaterApplyVersion = "LATER_APPLY_VERSION",
    /// A node does not support the requested apply version.
    ///
    /// Code: FAILED_PRECONDITION. Retry: later: after an upgrade.
    UnknownApplyVersion = "UNKNOWN_APPLY_VERSION",
    /// The approval's expiry is too early or too late.
    ///
    /// Code: INVALID_ARGUMENT. Retry: no.
    ApprovalLife = "APPROVAL_LIFE",
    /// A person cannot approve their own agent's request.
    ///
    /// Code: PERMISSION_DENIED. Retry: no: another person must.
    ApproverIsRequester = "APPROVER_IS_REQUESTER",
    /// The operator has no registered subject, or none under one of the tenant's pseudonym keys. So
    /// the ledger cannot tell whether the agent is their own.
    ///
    /// Code: PERMISSION_DENIED. Retry: later: after `proofline access operator register` with
    /// `--person`, which takes two registrars.
    ApproverWithoutSubject = "APPROVER_WITHOUT_SUBJECT",
    /// A rule names a group of approvers. The signers do not count for it, or the group has too few
    /// members.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no: the message says who is needed.
    ApproversNeeded = "APPROVERS_NEEDED",
    /// A legal hold covers the subject. The response names the hold, and the entry that records the
    /// request.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no for a standing erasure, which follows its last hold; otherwise lift the hold, then sign a new command.
    ErasureDeferred = "ERASURE_DEFERRED",
    /// The requested retention is below the minimum.
    ///
    /// Code: INVALID_ARGUMENT. Retry: no.
    BelowRetentionFloor = "BELOW_RETENTION_FLOOR",
    /// The content, salt or size does not match the event's commitment.
    ///
    /// Code: INVALID_ARGUMENT. Retry: no.
    WrongPayload = "WRONG_PAYLOAD",
    /// The entry has no such commitment, or belongs to another collector.
    ///
    /// Code: NOT_FOUND. Retry: no.
    UnknownCommitment = "UNKNOWN_COMMITMENT",
    /// The entry names no subject for the payload, so it could never be erased.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    NoSubject = "NO_SUBJECT",
    /// The subject was erased. The response names the entry.
    ///
    /// Code: NOT_FOUND. Retry: no.
    PayloadErased = "PAYLOAD_ERASED",
    /// The payload is past the tenant's retention.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    PayloadExpired = "PAYLOAD_EXPIRED",
    /// Every node responded, and none has the payload.
    ///
    /// Code: NOT_FOUND. Retry: later: once the collector has put it.
    PayloadNotUploaded = "PAYLOAD_NOT_UPLOADED",
    /// The collector marked the payload as dropped. It can be uploaded only if its entry requires
    /// an approval.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    PayloadDropped = "PAYLOAD_DROPPED",
    /// The node has not applied the entry yet.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    EntryNotApplied = "ENTRY_NOT_APPLIED",
    /// Too few voters have the payload on their disks.
    ///
    /// Code: UNAVAILABLE. Retry: yes: that completes it.
    PayloadNotDurable = "PAYLOAD_NOT_DURABLE",
    /// The nodes that may have the payload are unreachable.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    PayloadNotAtHand = "PAYLOAD_NOT_AT_HAND",
    /// The node is at its concurrency limit for payloads.
    ///
    /// Code: RESOURCE_EXHAUSTED. Retry: yes.
    TooManyPayloads = "TOO_MANY_PAYLOADS",
    /// After the change, acknowledged payloads would be on too few voters. See
    /// docs/operating/change-members.md#payloads-during-a-change.
    ///
    /// Code: FAILED_PRECONDITION. Retry: yes: it continues.
    PayloadsNotRepaired = "PAYLOADS_NOT_REPAIRED",
    /// After the change, no majority of the voters would have checked the whole log. See
    /// docs/operating/change-members.md#history-during-a-change.
    ///
    /// Code: FAILED_PRECONDITION. Retry: yes: it continues.
    HistoryNotChecked = "HISTORY_NOT_CHECKED",
    /// Neither this node nor a majority of the others has space for the payload. See
    /// docs/operating/runbook.md#disk.
    ///
    /// Code: RESOURCE_EXHAUSTED. Retry: later: once there is space.
    PayloadStoreFull = "PAYLOAD_STORE_FULL",
    /// The payload is damaged here and no other node could supply it (DATA_LOSS), or the disk
    /// failed (INTERNAL). The node's log names the file. After a failed write the node exits.
    ///
    /// Code: DATA_LOSS or INTERNAL. Retry: after INTERNAL, at another node.
    PayloadStoreFault = "PAYLOAD_STORE_FAULT",
    /// A proposal must be a batch of exactly one intent.
    ///
    /// Code: INVALID_ARGUMENT. Retry: no.
    NotAProposal = "NOT_A_PROPOSAL",
    /// No rule matched the entry, so its facts are not stored.
    ///
    /// Code: NOT_FOUND. Retry: no.
    NoFacts = "NO_FACTS",
    /// No rule set was activated by the entry.
    ///
    /// Code: NOT_FOUND. Retry: no.
    UnknownRuleSet = "UNKNOWN_RULE_SET",
    /// A newer checkpoint is already published.
    ///
    /// Code: FAILED_PRECONDITION. Retry: not for clients: this is between nodes, and has no effect.
    CheckpointNotNewer = "CHECKPOINT_NOT_NEWER",
    /// The node's submission queue is full; the request had no effect.
    ///
    /// Code: RESOURCE_EXHAUSTED. Retry: yes.
    InboxFull = "INBOX_FULL",
    /// No leader was elected in time. Nothing was appended.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    NoLeader = "NO_LEADER",
    /// The leader's clock is off, or too few voters respond to compare it. See
    /// docs/operating/runbook.md#clocks.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    ClockNotTrusted = "CLOCK_NOT_TRUSTED",
    /// The request may have succeeded: the leader changed, this node did not apply it in time, or
    /// nothing responded in time.
    ///
    /// Code: DEADLINE_EXCEEDED. Retry: yes.
    FateUnknown = "FATE_UNKNOWN",
    /// The leader acknowledged something that is not in this node's log, so one of them is faulty.
    /// If it recurs, compare them with `proofline cluster status` and stop the leader.
    ///
    /// Code: DEADLINE_EXCEEDED. Retry: yes.
    LeaderContradicted = "LEADER_CONTRADICTED",
    /// The node is shutting down; the request had no effect.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    ShuttingDown = "SHUTTING_DOWN",
    /// The entry is not published yet. `proofline` waits for it; other clients call `GetCheckpoint`
    /// with `covering_all`.
    ///
    /// Code: OUT_OF_RANGE. Retry: later: in a second.
    BeyondCheckpoint = "BEYOND_CHECKPOINT",
    /// The log has fewer entries. The response says how many.
    ///
    /// Code: OUT_OF_RANGE. Retry: no.
    BeyondLog = "BEYOND_LOG",
    /// No checkpoint is published yet.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    NotPublished = "NOT_PUBLISHED",
    /// No published state commitment covers the end of the window. The response says what is
    /// covered.
    ///
    /// Code: OUT_OF_RANGE. Retry: later: in a second.
    BeyondCommitment = "BEYOND_COMMITMENT",
    /// No state commitment came in time that covers the log as it was at the request. `--to`
    /// accepts an earlier end. A `commitment_interval_ms` above 4,000 causes this after every
    /// append.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    CommitmentBehind = "COMMITMENT_BEHIND",
    /// No checkpoint came in time that covers the log as it was at the request. If it persists, see
    /// docs/operating/monitor.md#a-node-does-not-cosign.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    CheckpointBehind = "CHECKPOINT_BEHIND",
    /// A state commitment does not advance past the previous one, or covers entries that do not
    /// exist.
    ///
    /// Code: FAILED_PRECONDITION. Retry: not for clients: this is between nodes, and has no effect.
    CommitmentOutOfPlace = "COMMITMENT_OUT_OF_PLACE",
    /// This node has no published state commitment: the ledger is new, or the node is catching up.
    ///
    /// Code: UNAVAILABLE. Retry: yes, at another node.
    NothingCommitted = "NOTHING_COMMITTED",
    /// The query has too many starts, is too deep, has an unknown word, or gives an edge of the
    /// window twice.
    ///
    /// Code: INVALID_ARGUMENT. Retry: no.
    MalformedQuestion = "MALFORMED_QUESTION",
    /// The query reaches too many keys. The error follows the pages already sent.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no: narrow it by depth, kinds or time.
    LineageTooWide = "LINEAGE_TOO_WIDE",
    /// This node is at its limit of concurrent queries, in all or for this reader.
    ///
    /// Code: RESOURCE_EXHAUSTED. Retry: yes.
    TooManyQuestions = "TOO_MANY_QUESTIONS",
    /// The response took too long (FAILED_PRECONDITION, after the pages already sent), or the
    /// reader stopped accepting entries (DEADLINE_EXCEEDED).
    ///
    /// Code: FAILED_PRECONDITION or DEADLINE_EXCEEDED. Retry: after the first, no: request less;
    /// after the second, yes: resume after the last entry.
    AnswerTooLong = "ANSWER_TOO_LONG",
    /// The log could not record the reader, so the query was not run. The message says why.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    NotRecorded = "NOT_RECORDED",
    /// The session is not in the published log. Check its spelling and the tenant.
    ///
    /// Code: NOT_FOUND. Retry: no.
    UnknownSession = "UNKNOWN_SESSION",
    /// The caller's certificate lacks the role. See docs/operating/grant-access.md.
    ///
    /// Code: PERMISSION_DENIED. Retry: later: once the role is granted.
    LacksRole = "LACKS_ROLE",
    /// The caller's certificate has expired, so it can only fetch its renewal. See
    /// docs/operating/rotate-keys.md#when-certificates-have-expired.
    ///
    /// Code: UNAVAILABLE. Retry: yes, on a new connection with the renewed certificate.
    CertificateExpired = "CERTIFICATE_EXPIRED",
    /// The caller is not the collector that the request names, or that wrote the entry.
    ///
    /// Code: PERMISSION_DENIED. Retry: no.
    OtherCollector = "OTHER_COLLECTOR",
    /// Only the leader takes this request, and the response names it. `proofline` follows by
    /// itself.
    ///
    /// Code: FAILED_PRECONDITION. Retry: at the leader.
    NotTheLeader = "NOT_THE_LEADER",
    /// The membership change is invalid.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    Membership = "MEMBERSHIP",
    /// The node to be added is unreachable at its address.
    ///
    /// Code: UNAVAILABLE. Retry: yes.
    MemberUnreachable = "MEMBER_UNREACHABLE",
    /// A different node responds at the address.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    OtherNode = "OTHER_NODE",
    /// A member does not support the new apply version, or is unreachable.
    ///
    /// Code: FAILED_PRECONDITION. Retry: later: once all nodes are upgraded.
    NotKnownEverywhere = "NOT_KNOWN_EVERYWHERE",
    /// The node to be added does not support the active apply version.
    ///
    /// Code: FAILED_PRECONDITION. Retry: later: with a newer release.
    OldRelease = "OLD_RELEASE",
    /// Between nodes: the request is for a different data directory than the called node's.
    ///
    /// Code: FAILED_PRECONDITION. Retry: not for clients: this is between nodes, and has no effect.
    OtherDirectory = "OTHER_DIRECTORY",
    /// Between nodes: the called node has no log data yet.
    ///
    /// Code: FAILED_PRECONDITION. Retry: not for clients: this is between nodes, and has no effect.
    NothingYet = "NOTHING_YET",
    /// The node is already a member, with different settings.
    ///
    /// Code: FAILED_PRECONDITION. Retry: no.
    OtherMember = "OTHER_MEMBER",
    /// The new node was too slow, and was removed again unless it was a member before.
    ///
    /// Code: DEADLINE_EXCEEDED. Retry: yes, with a longer `--within`.
    DidNotCatchUp = "DID_NOT_CATCH_UP",
    /// This node is about to exit: read its log.
    ///
    /// Code: UNAVAILABLE. Retry: yes, at another node.
    RaftStopped = "RAFT_STOPPED",
    /// The node found damage on its disk (DATA_LOSS) or could not read it (INTERNAL). Read its log;
    /// after damage, see docs/operating/change-members.md#replace-a-node.
    ///
    /// Code: DATA_LOSS or INTERNAL. Retry: at another node.
    StoreFault = "STORE_FAULT",
    /// The calling node (PERMISSION_DENIED) or the called node (UNAVAILABLE) is not a member of the
    /// cluster.
    ///
    /// Code: PERMISSION_DENIED or UNAVAILABLE. Retry: not for clients: this is between nodes, and
    /// has no effect.
    NotAMember = "NOT_A_MEMBER",
    /// Between nodes: the checkpoint lacks the cosignatures of a majority.
    ///
    /// Code: FAILED_PRECONDITION. Retry: not for clients: this is between nodes, and has no effect.
    CheckpointNotCosigned = "CHECKPOINT_NOT_COSIGNED",
    /// The called node refuses to cosign: its own log differs.
    ///
    /// Code: FAILED_PRECONDITION. Retry: not for clients: this is between nodes, and has no effect.
    NotCosigned = "NOT_COSIGNED",
    /// Between nodes: this node has not yet reached the tree size to cosign.
    ///
    /// Code: UNAVAILABLE. Retry: not for clients: this is between nodes, and has no effect.
    NotYetCosigned = "NOT_YET_COSIGNED",
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_round_trip_and_unknown_is_unnamed() {
        for reason in Reason::ALL {
            assert_eq!(Reason::parse(reason.as_str()), *reason);
        }
        assert_eq!(Reason::parse("A_REASON_OF_TOMORROW"), Reason::Unnamed);
    }
}
