//! Why the ledger refused a submission. A refusal changes nothing, except that an equivocation is
//! recorded.

use proofline_proto::v1;
use thiserror::Error;

use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, Epoch, Sequence, TreeSize};

/// A definitive rejection with no effect on the log, unless the variant says otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The item is malformed.
    #[error("malformed: {0}")]
    Malformed(&'static str),
    /// An API limit is exceeded.
    #[error("{what} is {actual}, the limit is {limit}")]
    TooLarge {
        /// What was measured.
        what: &'static str,
        /// The actual value.
        actual: u64,
        /// The limit.
        limit: u64,
    },
    /// The signature does not verify under the key that came with it, or it was made for another
    /// origin.
    #[error("the signature is not valid for the log {origin}")]
    Forged {
        /// Origin of this ledger.
        origin: String,
    },
    /// The item needs a later apply version than the active one.
    #[error(
        "this needs apply version {needed}, but version {in_force} is in force: `proofline \
         cluster upgrade` switches to a newer one"
    )]
    LaterVersion {
        /// The first version that accepts it.
        needed: u32,
        /// The active version.
        in_force: u32,
    },
    /// This build does not support the apply version.
    #[error("this node does not know apply version {asked}; the newest that it knows is {known}")]
    UnknownVersion {
        /// The requested version.
        asked: u32,
        /// The highest version that this build supports.
        known: u32,
    },
    #[error("the ledger has no genesis entry yet")]
    NotBegun,
    #[error("the ledger has a genesis entry already, with origin {origin}")]
    AlreadyBegun {
        /// Origin of this ledger.
        origin: String,
    },
    #[error("collector {0:?} is not registered")]
    UnknownCollector(String),
    #[error("collector {collector:?} was revoked by entry {at}")]
    CollectorRevoked {
        /// The collector's id.
        collector: String,
        /// The revoking entry.
        at: EntryIndex,
    },
    /// The key is not the one that is registered now.
    #[error("this is not the registered key of {0:?}")]
    KeyNotRegistered(String),
    /// The lane was never opened, or the epoch is one that the ledger never assigned.
    #[error("epoch {epoch} of this lane was never opened; the current epoch is {current}")]
    LaneNotOpen {
        /// The batch's epoch.
        epoch: Epoch,
        /// The current epoch; 0 if the lane was never opened.
        current: Epoch,
    },
    /// The lane was reopened, which permanently fenced this epoch.
    #[error("epoch {epoch} of this lane ended when epoch {current} was opened")]
    EpochFenced {
        /// The batch's epoch.
        epoch: Epoch,
        /// The current epoch.
        current: Epoch,
    },
    /// The epoch ended with a closing batch.
    #[error("epoch {0} is closed: open the lane again")]
    EpochClosed(Epoch),
    /// The batch is not the next one.
    #[error("expected sequence {expected}, not {sequence}")]
    WrongSequence {
        /// The batch's sequence number.
        sequence: Sequence,
        /// The next sequence number in this epoch.
        expected: Sequence,
        /// Digest that the next batch must name as `previous`.
        previous: Hash,
    },
    /// The batch continues another chain.
    #[error(
        "the batch names {actual:?} as the previous batch, but the newest batch of the lane is \
         {expected:?}"
    )]
    WrongPrevious {
        /// The batch's `previous` digest.
        actual: Hash,
        /// The digest of the lane's last batch.
        expected: Hash,
    },
    /// Another batch with a valid signature holds this position. The first such conflict of an
    /// epoch is recorded in the log.
    #[error(
        "another batch was signed at epoch {epoch}, sequence {sequence}; recorded in entry \
         {recorded}"
    )]
    Equivocation {
        /// Epoch of both.
        epoch: Epoch,
        /// Sequence of both.
        sequence: Sequence,
        /// The entry that records the first conflict of the epoch.
        recorded: EntryIndex,
    },
    /// A state commitment does not advance past the previous one, or covers entries that do not
    /// exist.
    #[error(
        "a state commitment over {size} entries cannot follow one over {committed}, in a log of \
         {tree_size} entries"
    )]
    CommitmentOutOfPlace {
        /// The size that it covers.
        size: u64,
        /// The size that the previous one covers.
        committed: u64,
        /// Entries in the log.
        tree_size: TreeSize,
    },
    /// The collector exhausted its hourly quota.
    #[error("the quota of {limit} {what} per hour is used up; it renews in {retry_after_s} s")]
    QuotaExceeded {
        /// Events or sessions.
        what: &'static str,
        /// Registered limit.
        limit: u64,
        /// Until the next hour, by committed time.
        retry_after_s: u64,
    },
    /// The batch exceeds its collector's entire hourly quota. Retries fail until the registered
    /// quota is raised.
    #[error(
        "the batch has {actual} {what}, but the quota is {limit} per hour, so it can never fit"
    )]
    BeyondQuota {
        /// Events or new sessions.
        what: &'static str,
        /// How many the batch has.
        actual: u64,
        /// Registered limit.
        limit: u64,
    },
    /// The agent's lifecycle does not allow this transition.
    #[error("agent {agent:?} is {}, and cannot become {} now", state_name(*.from), state_name(*.to))]
    IllegalTransition {
        /// The agent's id.
        agent: String,
        /// Its current state.
        from: v1::AgentState,
        /// The requested state.
        to: v1::AgentState,
    },
    /// The agent lacks an owner or a revocation path.
    #[error(
        "agent {agent:?} needs a business owner, a technical owner and a revocation path before \
         it goes into production"
    )]
    NotOwned {
        /// The agent's id.
        agent: String,
    },
    /// No rule set is active, so nothing would stop the agent.
    #[error("no rules are in force: activate a rule set before an agent goes into production")]
    NoRules,
    /// Incident stages must be reached in order.
    #[error("the next stage of incident {incident:?} is {}, not {}", stage_name(*.next), stage_name(*.asked))]
    WrongStage {
        /// The incident's id.
        incident: String,
        /// The requested stage.
        asked: v1::IncidentStage,
        /// The next stage.
        next: v1::IncidentStage,
    },
    /// The incident cannot be marked contained, because it has no containment.
    #[error(
        "incident {incident:?} has no containment: contain something with --incident, or link an \
         earlier containment with --containment"
    )]
    NothingContained {
        /// The incident's id.
        incident: String,
    },
    /// The rule set is invalid.
    #[error("the rules have {problems} problems; the first: {first}")]
    BadRules {
        /// The number of problems.
        problems: usize,
        /// The first problem, with its location.
        first: String,
    },
    /// The rules would deny every event, and the command does not confirm that this is intended.
    #[error(
        "the rules deny every event, even the most harmless one, and the command does not say \
         that this is intended"
    )]
    RulesDenyEverything,
    /// The rules were written for another engine.
    #[error("the rules are for {asked:?}, but this ledger evaluates with {here:?}")]
    OtherRuleEngine {
        /// The command's engine.
        asked: String,
        /// This ledger's engine.
        here: &'static str,
    },
    /// The approval's expiry is too early or too late.
    #[error("an approval must expire in the future, and within 24 hours")]
    ApprovalLife,
    /// Requesters cannot approve their own requests.
    #[error(
        "the agent acts for operator {operator:?}, who cannot approve the action: somebody else \
         must"
    )]
    ApproverIsRequester {
        /// The signer.
        operator: String,
    },
    /// The signers, or the members of a group, are not those that a rule needs.
    #[error("{0}")]
    Approvers(String),
    /// An approver needs a registered subject, so that self-approval can be ruled out.
    #[error(
        "operator {operator:?} may not approve without a registered subject, because the agent \
         could be acting for them"
    )]
    ApproverWithoutSubject {
        /// The signer.
        operator: String,
    },
    /// Events may name an approver by a pseudonym that their registration lacks.
    #[error(
        "operator {operator:?} may not approve until they are registered again with their address \
         and the tenant's pseudonym keys, because the agent could be acting for them"
    )]
    ApproverSubjectOutdated {
        /// The signer.
        operator: String,
    },
    /// A hold blocks the erasure. The request is recorded.
    #[error(
        "hold {hold} covers payloads of the subject: nothing was erased, and entry {recorded} \
         records the request"
    )]
    ErasureDeferred {
        /// The hold, or the first of them.
        hold: u64,
        /// The entry that records the request.
        recorded: EntryIndex,
    },
    /// A hold defers a standing erasure.
    #[error(
        "hold {hold} covers some of the payloads, so nothing is erased yet. Entry {recorded} keeps \
         the order, and the ledger carries it out when its last hold ends"
    )]
    ErasureWaits {
        /// The hold, or the first of them.
        hold: u64,
        /// The entry that records the order.
        recorded: EntryIndex,
    },
    /// The requested retention is below the minimum.
    #[error("the retention in days must be at least {floor}, not {days}")]
    BelowRetentionFloor {
        /// The requested number of days.
        days: u32,
        /// The minimum.
        floor: u32,
    },
    #[error("the command expired")]
    CommandExpired,
    /// The command's expiry is more than 24 hours ahead.
    #[error("the command is valid for more than 24 hours")]
    CommandLivesTooLong,
    /// A command with this nonce was already accepted. For a caller who retries after a lost
    /// response, `at` is the result.
    #[error("this command was accepted before, as entry {at}")]
    CommandReplayed {
        /// The entry that it became.
        at: EntryIndex,
    },
    /// A signer is not a registered operator, or signed with another key.
    #[error("{0:?} is not an operator registered with this key")]
    UnknownOperator(String),
    /// A signer may not sign this command.
    #[error("operator {operator:?} does not have the role that this command needs")]
    OperatorLacksRole {
        /// The signer.
        operator: String,
    },
    #[error("this log is ending, and {successor} begins in a moment: try again")]
    LogEnding {
        /// Origin of the next log.
        successor: String,
    },
    #[error("this command needs the signatures of two operators")]
    SecondOperatorNeeded,
    /// The key is malformed, not canonical or of small order.
    #[error("the key of {0:?} is malformed or weak")]
    WeakKey(String),
    /// The key is already in use.
    #[error("the key of {0:?} is registered for another name")]
    KeyInUse(String),
    /// The command names something that the ledger does not know.
    #[error("{what} {name:?} is unknown")]
    UnknownSubject {
        /// Kind of the subject.
        what: &'static str,
        /// Its name.
        name: String,
    },
    /// The object is already in the requested state.
    #[error("{what} {name:?} is already {state}")]
    AlreadyDone {
        /// Kind of the subject.
        what: &'static str,
        /// Its name.
        name: String,
        /// The state.
        state: &'static str,
    },
    /// The target is already contained with that action.
    #[error("containment {containment} covers this already")]
    AlreadyContained {
        /// Number of the containment.
        containment: u64,
    },
    /// A seal would lose the outcomes of calls.
    #[error(
        "the session {}, so a seal could lose an outcome",
        count.map_or("may have open calls".to_owned(), |it| format!("has open calls ({it})"))
    )]
    OpenCalls {
        /// `None` if the tenant has too many to tell.
        count: Option<usize>,
    },
    #[error("this command would leave fewer than two registrars")]
    LastRegistrars,
    #[error("this command would leave no node that can cosign")]
    LastNode,
    /// The note to publish covers less than the one that is published.
    #[error("a checkpoint of size {published} is published already")]
    CheckpointNotNewer {
        /// Newest published size.
        published: u64,
    },
    /// Too few registered nodes cosigned the note to publish.
    #[error(
        "only {cosigned} of {nodes} registered nodes cosigned the checkpoint; more than half are \
         needed"
    )]
    CheckpointNotCosigned {
        /// Nodes whose cosignature verifies.
        cosigned: usize,
        /// Nodes that are registered and not retired.
        nodes: usize,
    },
}

fn state_name(state: v1::AgentState) -> String {
    state.label().to_ascii_lowercase()
}

fn stage_name(stage: v1::IncidentStage) -> String {
    match stage {
        v1::IncidentStage::Unspecified => "nothing: it is closed".to_owned(),
        stage => stage.label().to_ascii_lowercase().replace('_', " "),
    }
}

pub(crate) fn unknown(what: &'static str, name: &str) -> Refusal {
    Refusal::UnknownSubject {
        what,
        name: name.to_owned(),
    }
}

pub(crate) fn already(what: &'static str, name: &str, state: &'static str) -> Refusal {
    Refusal::AlreadyDone {
        what,
        name: name.to_owned(),
        state,
    }
}
