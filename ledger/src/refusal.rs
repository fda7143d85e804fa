//! Why the ledger refused a submission. A refusal changes nothing, except that an equivocation is recorded.

use proofline_proto::v1;
use thiserror::Error;

use crate::hash::Hash;
use crate::ids::{EntryIndex, Epoch, Sequence, TreeSize};

/// A definite answer with no effect on the log, unless its variant says otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The item is not what the contract describes.
    #[error("malformed: {0}")]
    Malformed(&'static str),
    /// A limit of the contract is exceeded.
    #[error("{what} is {actual}, the limit is {limit}")]
    TooLarge {
        /// What was measured.
        what: &'static str,
        /// What came.
        actual: u64,
        /// What is allowed.
        limit: u64,
    },
    /// The signature does not verify under the key that came with it, or it was made for another origin.
    #[error("the signature is not valid for the log {origin}")]
    Forged {
        /// Origin of this ledger.
        origin: String,
    },
    /// A later apply version than the one in force brought it.
    #[error("this needs apply version {needed}, but version {in_force} is in force: `proofline upgrade` switches to a newer one")]
    LaterVersion {
        /// From which one on it is taken.
        needed: u32,
        /// By which one the ledger judges now.
        in_force: u32,
    },
    /// Nobody here knows the apply version.
    #[error("this node does not know apply version {asked}; the newest that it knows is {known}")]
    UnknownVersion {
        /// What was asked for.
        asked: u32,
        /// What this build knows.
        known: u32,
    },
    /// The ledger has no genesis entry yet.
    #[error("the ledger has no genesis entry yet")]
    NotBegun,
    /// The ledger has its genesis entry already.
    #[error("the ledger has a genesis entry already, with origin {origin}")]
    AlreadyBegun {
        /// Origin of this ledger.
        origin: String,
    },
    /// No registration names this collector.
    #[error("collector {0:?} is not registered")]
    UnknownCollector(String),
    /// The collector was revoked.
    #[error("collector {collector:?} was revoked by entry {at}")]
    CollectorRevoked {
        /// Who sent.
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
        /// What the batch names.
        epoch: Epoch,
        /// What is open, 0 when nothing ever was.
        current: Epoch,
    },
    /// A newer opening of the lane fenced this epoch for good.
    #[error("epoch {epoch} of this lane ended when epoch {current} was opened")]
    EpochFenced {
        /// What the batch names.
        epoch: Epoch,
        /// What is open now.
        current: Epoch,
    },
    /// The epoch ended with a closing batch.
    #[error("epoch {0} is closed: open the lane again")]
    EpochClosed(Epoch),
    /// The batch is not the next one.
    #[error("expected sequence {expected}, not {sequence}")]
    WrongSequence {
        /// What the batch names.
        sequence: Sequence,
        /// What comes next in this epoch.
        expected: Sequence,
        /// Digest that the next batch must name as `previous`.
        previous: Hash,
    },
    /// The batch continues another chain.
    #[error("the batch names {actual:?} as the previous batch, but the newest batch of the lane is {expected:?}")]
    WrongPrevious {
        /// What the batch names.
        actual: Hash,
        /// What the lane ends in.
        expected: Hash,
    },
    /// Another batch with a valid signature holds this position. The first such conflict of an epoch is recorded in the log.
    #[error("another batch was signed at epoch {epoch}, sequence {sequence}; recorded in entry {recorded}")]
    Equivocation {
        /// Epoch of both.
        epoch: Epoch,
        /// Sequence of both.
        sequence: Sequence,
        /// The entry that records the first conflict of the epoch.
        recorded: EntryIndex,
    },
    /// A state commitment is not behind the one before it, or covers entries that are not there.
    #[error("a state commitment over {size} entries cannot follow one over {committed}, in a log of {tree_size} entries")]
    CommitmentOutOfPlace {
        /// What it covers.
        size: u64,
        /// What the one before it covers.
        committed: u64,
        /// Entries in the log.
        tree_size: TreeSize,
    },
    /// The collector used up its hour.
    #[error("the quota of {limit} {what} per hour is used up; it renews in {retry_after_s} s")]
    QuotaExceeded {
        /// Events or sessions.
        what: &'static str,
        /// Registered limit.
        limit: u64,
        /// Until the next hour, by committed time.
        retry_after_s: u64,
    },
    /// The batch is larger than the whole hour of its collector: it never fits until the registration allows more.
    #[error("the batch has {actual} {what}, but the quota is {limit} per hour, so it can never fit")]
    BeyondQuota {
        /// Events or new sessions.
        what: &'static str,
        /// How many the batch has.
        actual: u64,
        /// Registered limit.
        limit: u64,
    },
    /// An agent's life does not go that way.
    #[error("agent {agent:?} is {}, and cannot become {} now", state_name(*.from), state_name(*.to))]
    IllegalTransition {
        /// Which agent.
        agent: String,
        /// What it is.
        from: v1::AgentState,
        /// What was asked for.
        to: v1::AgentState,
    },
    /// Nobody answers for the agent, or nobody knows how to stop it.
    #[error("agent {agent:?} needs a business owner, a technical owner and a revocation path before it goes into production")]
    NotOwned {
        /// Which agent.
        agent: String,
    },
    /// Nothing would stop the agent.
    #[error("no rules are in force: activate a rule set before an agent goes into production")]
    NoRules,
    /// The stages of an incident come in their order.
    #[error("the next stage of incident {incident:?} is {}, not {}", stage_name(*.next), stage_name(*.asked))]
    WrongStage {
        /// Which incident.
        incident: String,
        /// What was asked for.
        asked: v1::IncidentStage,
        /// What comes next.
        next: v1::IncidentStage,
    },
    /// The incident is said to be contained, and has no containment.
    #[error(
        "incident {incident:?} has no containment: contain something with --incident, or link an earlier containment with --containment"
    )]
    NothingContained {
        /// Which incident.
        incident: String,
    },
    /// The rules cannot be let in.
    #[error("the rules have {problems} problems; the first: {first}")]
    BadRules {
        /// How many.
        problems: usize,
        /// The first of them, with its place.
        first: String,
    },
    /// The rules would deny whatever happens, and the command does not say that this is meant.
    #[error("the rules deny every event, even the most harmless one, and the command does not say that this is intended")]
    RulesDenyEverything,
    /// The rules were written for another engine.
    #[error("the rules are for {asked:?}, but this ledger evaluates with {here:?}")]
    OtherRuleEngine {
        /// What the command names.
        asked: String,
        /// What this ledger has.
        here: &'static str,
    },
    /// The approval ends too early or too late.
    #[error("an approval must expire in the future, and within 24 hours")]
    ApprovalLife,
    /// Nobody approves what they asked for.
    #[error("the agent acts for operator {operator:?}, who cannot approve the action: somebody else must")]
    ApproverIsRequester {
        /// Who signed.
        operator: String,
    },
    /// Who approves must be known as a person, so that nobody approves what their own agent asks.
    #[error("operator {operator:?} may not approve without a registered subject, because the agent could be acting for them")]
    ApproverWithoutSubject {
        /// Who signed.
        operator: String,
    },
    /// A hold forbids the erasure. That it was asked for is recorded.
    #[error("hold {hold} covers payloads of the subject: nothing was erased, and entry {recorded} records the request")]
    ErasureDeferred {
        /// The hold, or the first of them.
        hold: u64,
        /// The entry that says so.
        recorded: EntryIndex,
    },
    /// Payloads must be kept longer.
    #[error("the retention must be at least {floor} days, not {days}")]
    BelowRetentionFloor {
        /// What was asked for.
        days: u32,
        /// What is allowed.
        floor: u32,
    },
    /// The command's end of life has come.
    #[error("the command expired")]
    CommandExpired,
    /// The command names an end of life that is further away than 24 hours.
    #[error("the command is valid for more than 24 hours")]
    CommandLivesTooLong,
    /// A command with this nonce was accepted before. To whoever sent it and lost the answer, `at` is the answer.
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
        /// Who signed.
        operator: String,
    },
    /// The end of the log is ordered.
    #[error("this log is ending, and {successor} begins in a moment: try again")]
    LogEnding {
        /// Origin of the next log.
        successor: String,
    },
    /// The command needs two operators, and two keys.
    #[error("this command needs the signatures of two operators")]
    SecondOperatorNeeded,
    /// The key is malformed, not canonical or of small order.
    #[error("the key of {0:?} is malformed or weak")]
    WeakKey(String),
    /// The key belongs to somebody already.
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
    /// The command names something that is in that state already.
    #[error("{what} {name:?} is already {state}")]
    AlreadyDone {
        /// Kind of the subject.
        what: &'static str,
        /// Its name.
        name: String,
        /// The state.
        state: &'static str,
    },
    /// What the command would stop is stopped in that way already.
    #[error("containment {containment} covers this already")]
    AlreadyContained {
        /// Number of the containment.
        containment: u64,
    },
    /// The command would leave nobody who can change the registry.
    #[error("this command would leave fewer than two registrars")]
    LastRegistrars,
    /// The command would leave nobody who can cosign a checkpoint.
    #[error("this command would leave no node that can cosign")]
    LastNode,
    /// The note to publish covers less than the one that is published.
    #[error("a checkpoint of size {published} is published already")]
    CheckpointNotNewer {
        /// Newest published size.
        published: u64,
    },
    /// Too few of the registered nodes stand behind the note to publish.
    #[error("only {cosigned} of {nodes} registered nodes cosigned the checkpoint; more than half are needed")]
    CheckpointNotCosigned {
        /// Nodes whose cosignature verifies.
        cosigned: usize,
        /// Nodes that are registered and not retired.
        nodes: usize,
    },
}

fn state_name(state: v1::AgentState) -> String {
    state.as_str_name().trim_start_matches("AGENT_STATE_").to_ascii_lowercase()
}

fn stage_name(stage: v1::IncidentStage) -> String {
    match stage {
        v1::IncidentStage::Unspecified => "nothing: it is closed".to_owned(),
        stage => stage.as_str_name().trim_start_matches("INCIDENT_STAGE_").to_ascii_lowercase().replace('_', " "),
    }
}
