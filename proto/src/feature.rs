//! What each apply version adds.
//!
//! An apply version fixes how the ledger judges and writes entries, so that old entries replay byte
//! for byte. Code whose behaviour depends on it names a feature of this table, and never a number.
//! Only a new command declares its version in its own row, and a new field in its protobuf comment.

/// Declares [`Feature`] from a table of versions and what each adds.
macro_rules! features {
    ($($version:literal => { $($(#[$doc:meta])+ $name:ident,)* })*) => {
        /// A behaviour that a log has from some apply version on.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($($(#[$doc])+ $name,)*)*
        }

        impl Feature {
            /// The newest apply version, which this release reads.
            pub const NEWEST_VERSION: u32 = *[$($version),*].last().expect("there is a version");

            /// Returns the first apply version that has the feature.
            pub const fn version(self) -> u32 {
                match self {
                    $($(Self::$name => $version,)*)*
                }
            }
        }
    };
}

features! {
    2 => {
        /// An approval request lapses after a time, and a call that ended earlier than that opens
        /// none.
        ApprovalTimeout,
        /// An approved access enters the agent's baseline, even if it is self-reported.
        ApprovedAccessIsKnown,
        /// Only an operator with a subject can grant an approval, which rules out self-approval.
        ApproverSubject,
        /// A call that a hook, a proxy and telemetry all report counts once.
        CallDeduplication,
        /// Containing a session covers its credentials only if the command or the rule says so.
        ContainmentWithIdentities,
        /// A log can end, and another can continue it.
        LogSuccession,
        /// Changes of the cluster's members are recorded.
        MembershipAudit,
        /// Outlets can be told of approval requests and findings.
        Notices,
        /// A stream that was paused or disabled is told again what is contained.
        OutletResync,
        /// Reads of entries, sessions and archives are recorded.
        ReadAudit,
        /// A rejection names the field that was wrong, and the event's session.
        RejectionDetails,
        /// The ledger remembers which sessions have shown an identity.
        SessionsByIdentity,
        /// A Shared Signals stream is told when it is enabled again, and can be verified without a
        /// state.
        SharedSignalsStreams,
        /// The ledger remembers who issued each token, so that a containment can name the issuer.
        TokenIssuers,
    }
    3 => {
        /// An approval can cover the later calls of its session that use the same resources.
        ApprovalScopes,
        /// A session remembers when its calls were denied.
        DenialMemory,
        /// Facts say what a session has accessed outside development.
        DevelopmentFacts,
        /// Every entry names its tenant and is indexed by its kinds, which makes a tenant's record
        /// provable.
        EntryKinds,
        /// A command that exited with an error code has run.
        ExitCodes,
        /// An imported event can be marked as history.
        HistoryImports,
        /// Every node lists the events of a lane, so a collector can ask what its journal has lost.
        LaneListings,
        /// A collector reports the acknowledged events that an earlier log lost.
        LossReports,
        /// Erasures and holds also cover the payloads that a person owns.
        OwnerErasure,
        /// Operators can sign with passkeys.
        Passkeys,
        /// A read or a search of many payloads is recorded as one access.
        PayloadBatchAudit,
        /// An intent says where its targets came from.
        Provenance,
        /// A purpose can limit amounts.
        PurposeAmounts,
        /// A later report of a call is compared more closely with the first, and can still be
        /// stopped.
        RepeatedCallChecks,
        /// An activation holds larger rule sets and tool maps, and events name the maps that read
        /// them.
        RuleBundles,
        /// Containing a credential covers the sessions that only reported it themselves.
        SelfReportedCredentials,
        /// A self-reported tool definition cannot replace the one that other sessions are compared
        /// with.
        SelfReportedTools,
        /// A session's purpose and credential apply to its later events and to its descendants.
        SessionContext,
        /// Payload retention can be shorter than the floor of earlier versions.
        ShortRetention,
        /// A decided approval request stays listed when its action is requested again.
        SupersededApprovals,
        /// A result that could not be read counts as untrusted text.
        UnreadResults,
    }
    4 => {
        /// A decision can grant an access token, which a registered key of its collector signs.
        AccessTokens,
        /// Nodes record timestamps and witnessed checkpoints.
        Attestations,
        /// An approver can choose a scope of later calls that an approval also covers.
        ChosenScopes,
        /// An event can name its collector's memory of the session, and the ledger notices a second
        /// one.
        CollectorMemory,
        /// A node stores the lists of its key index as deltas.
        CompactKeyIndex,
        /// A rule can let the person that a call is made for confirm it.
        Confirmations,
        /// An amount can name its currency.
        Currencies,
        /// An event can ask to be rejected if its id is in the log already.
        EventDeduplication,
        /// After a log's end, sessions that had long been idle lose their sets.
        IdleSessionsForget,
        /// A node that gets a snapshot cosigns from a quorum's checkpoint on, and checks the history
        /// before it later.
        JoinFromCheckpoint,
        /// A write that names no record does not clear the taint of its memory store.
        LastingStoreTaint,
        /// A call that an observing rule would have stopped adds nothing to its agent's baseline.
        ObservedCallsTeachNothing,
        /// The rows of a new session are ordered by the time when it began.
        OrderedSessionRows,
        /// An intent can have an outline, and rules can read it.
        Outlines,
        /// A passkey's client data is read as JSON, in any form.
        ParsedClientData,
        /// A containment or a hold can name a person.
        PersonTargets,
        /// An outcome which shows that a denied or held call ran gets a finding, whichever rules
        /// are active.
        RanDespiteBlock,
        /// Each set of an agent has its own limit, and drops its oldest members when it is full.
        RollingAgentSets,
        /// An intent can be marked as a self-test.
        SelfTests,
    }
    5 => {
        /// A session keeps its newest identities, an inherited credential is always checked, and
        /// the hold of an identity covers the sessions that used it.
        EffectiveIdentities,
        /// A decision states how its event relates to earlier ones, and links have keys of their
        /// own. A successor log inherits blocked calls by their age.
        Relations,
        /// The ledger lists each person's sessions.
        PersonSessions,
        /// Rules can read the person, and whether a token verified them.
        PersonFacts,
        /// A containment, a hold or a registration of `NAME` also covers each agent `NAME~SUFFIX`.
        Products,
        /// A containment keeps the head of a session that was sealed in an earlier log.
        SealedHeads,
        /// The ledger recognizes a caller's request through any relay, and knows how its call ended.
        SharedCalls,
        /// A target's report adds nothing to a baseline, ties no credential to its session, and
        /// need not name an agent.
        TargetReports,
        /// A provenance can say that its untrusted targets are local, and came from nowhere.
        UnsourcedTargets,
        /// A person's prompt ends a turn, and a session counts its repeated calls.
        VolumeFacts,
    }
    6 => {
        /// A notice of an approval request names the rule that needs the second person, and the
        /// answer gets a notice too.
        AnswerNotices,
        /// A rule set can have exceptions.
        Exceptions,
        /// A session's counters follow each call as a whole, in any order of reports. An outcome with
        /// greater quantities is recorded, and a later report's block counts for the whole call.
        WholeCallCounters,
        /// The loss of a majority ends all approvals and their scopes.
        LossEndsApprovals,
        /// The end of a run in telemetry ends no wait for an approval: the run may only have paused.
        PausedRuns,
        /// A running shell call gets a new access token each time that it asks.
        ShellTokens,
        /// Rules can read an agent's verified workload and deployment, and its model.
        WorkloadFacts,
    }
    7 => {
        /// A rule can name a group of approvers, and how many of them it needs.
        ApproverGroups,
        /// An approver has a subject under each pseudonym key of the tenant, or cannot approve.
        ApproverPseudonyms,
        /// An unused approval ends when one of its signers is revoked, or leaves their group.
        ApproverRevocation,
        /// A containment covers the sessions that a hand-off began, those below one that was too deep,
        /// and an instance under its product's name.
        ContainmentFollowsWork,
        /// Rules can read the amounts and records of the last day, and requested records count until their
        /// outcome.
        DailyLimits,
        /// A rule that fails to evaluate stops the call, if it would have stopped a match.
        ErrorsStop,
        /// A report that contradicts its session is recorded, and a seal is refused while calls are open.
        KeptReports,
        /// A call is allowed only if the tool maps in force have read it.
        MapsInForce,
        /// A containment that names a closed incident is linked to none.
        ClosedIncidents,
        /// A decision states the position of its call, and outcomes are listed by that.
        OutcomesByPosition,
        /// A collector's registration can have the leader check its events for secrets and
        /// addresses.
        PrivacyCheck,
        /// The ledger keeps the fingerprints of each tenant's pseudonym keys.
        PseudonymKeys,
        /// An approval can be withdrawn while its call runs, which ends its tokens. The ledger lists the
        /// tokens that have not expired.
        RunningCalls,
        /// An erasure can wait for its holds, and a containment's hold can end with its release.
        StandingErasures,
        /// A tenant's exceptions are activated apart from the rules that all tenants share.
        TenantExceptions,
        /// Facts say that a purpose is not declared, and that records could not be counted.
        UnknownFacts,
        /// A call that its tool map cannot read is denied, unless a person has approved it.
        UnreadableCalls,
        /// Audit packs have layout 6, in which a call and its repeats are one row.
        WholeCallTables,
        /// An outcome can pack further accesses, and a cut names the scheme of what it leaves out.
        WholeLists,
    }
    8 => {
        /// A tool map can name the arguments in which a dispatcher gets its inner call.
        DispatcherMaps,
        /// A successor log inherits the entry that activated the rules, with its proof.
        InheritedActivation,
        /// A passkey is enrolled and revoked in each tenant by an entry of that tenant.
        TenantPasskeys,
    }
}

impl Feature {
    /// Returns whether a log under this apply version has the feature.
    pub const fn is_in(self, apply_version: u32) -> bool {
        apply_version >= self.version()
    }
}
