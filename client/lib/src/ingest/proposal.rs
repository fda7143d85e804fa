//! Proposals (authorization requests sent before an action) and the ledger's verdicts on them.
//!
//! Invariant: only [`ProposalResult::Allowed`] carries the handle for reporting an outcome.

use std::time::Duration;

use proofline_proto::{
    content::ARGUMENTS,
    v1::{self, event::Body},
};
use proofline_util::clock;
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use crate::{
    ingest::{
        append_error::AppendError,
        content::{Content, ContentError, ContentPolicy, ContentQueue, PAYLOAD_BYTES_MAX},
    },
    privacy::Privacy,
};

/// Default timeout of a proposal: longer than an election.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3);

/// An error that left a proposal without a verdict. In every case, the action must not run.
#[derive(Debug, Error)]
pub enum ProposeError {
    /// The event is not an action intent. Nothing was sent.
    #[error("only an event with an action_intent can be proposed")]
    NotAnIntent,
    /// The random number generator failed to produce a salt. Nothing was sent.
    #[error("the system has no random numbers: {0}")]
    NoRandomness(getrandom::Error),
    /// Every lane is waiting for the ledger. Nothing was sent.
    #[error("no lane was free within {} ms", .0.as_millis())]
    NoLaneFree(Duration),
    /// Every lane has a call that is running, or whose outcome is not reported. Nothing was sent.
    #[error(
        "all {} lanes of the collector have a call without an outcome: report those, or use \
         another collector", super::lane::LANES - 1
    )]
    AllLanesTaken,
    /// The proposal timed out. If the ledger later allows the action, the outcome CANCELLED is
    /// reported.
    #[error("no verdict within {} ms", .0.as_millis())]
    Late(Duration),
    /// No intent with this id waits for an outcome here.
    #[error(
        "no action with this id waits for an outcome: it was reported already, or its time is \
         over and the outcome is UNKNOWN"
    )]
    NotAllowed,
    /// The tool maps cannot be read, or cannot read the arguments. Nothing was sent.
    #[error("{0}")]
    Unreadable(String),
    /// The ledger refused the batch, or could not be reached, or the journal failed.
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl From<ContentError> for ProposeError {
    fn from(error: ContentError) -> Self {
        match error {
            ContentError::Key(error) => Self::Append(error.into()),
            ContentError::NoRandomness(error) => Self::NoRandomness(error),
        }
    }
}

impl ProposeError {
    /// Returns whether a retry of the same proposal may get a verdict without intervention.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::NoLaneFree(_) | Self::AllLanesTaken | Self::Late(_) => true,
            Self::NotAnIntent | Self::NoRandomness(_) | Self::NotAllowed | Self::Unreadable(_) => {
                false
            }
            Self::Append(error) => error.is_retryable(),
        }
    }
}

/// An action that an agent wants to take. It may be proposed repeatedly: each attempt is a separate
/// event.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub(crate) event: v1::Event,
    /// The arguments as the caller gave them, until the privacy filter has bound them.
    exact_arguments: Option<ExactArguments>,
    pub(crate) arguments: Option<Content>,
    storage: ArgumentStorage,
    pub(crate) caller: String,
    /// Whether the privacy filter is still to see more than the names of the session.
    needs_filter: bool,
    /// Whether the tool maps in force are to read it.
    pub(crate) needs_maps: bool,
    pub(crate) within: Duration,
    pub(crate) approval_timeout: Duration,
    pub(crate) outcome_timeout: Duration,
}

/// When a [`ContentQueue`] stores the arguments of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArgumentStorage {
    /// Whatever the verdict.
    Always,
    /// Only if the call needs approval.
    ForApproval,
}

#[derive(Clone, derive_more::Debug)]
#[debug("{} bytes", _0.len())]
struct ExactArguments(String);

impl Proposal {
    /// Creates a proposal from an intent event. Its id and observation time are set when it is
    /// proposed.
    pub fn new(event: v1::Event) -> Result<Self, ProposeError> {
        if !matches!(event.body, Some(Body::ActionIntent(_))) {
            return Err(ProposeError::NotAnIntent);
        }
        Ok(Self {
            event,
            exact_arguments: None,
            arguments: None,
            storage: ArgumentStorage::Always,
            caller: String::new(),
            needs_filter: true,
            needs_maps: true,
            within: DEFAULT_TIMEOUT,
            approval_timeout: Duration::ZERO,
            outcome_timeout: Duration::ZERO,
        })
    }

    /// Binds the action to the exact JSON text of its arguments: an approval covers nothing else.
    /// The privacy filter keys their digest and redacts them, as [`ContentPolicy::bind_arguments`]
    /// describes. They are stored as a payload if the call needs approval, and with a
    /// [`ContentQueue`] for every call. That needs an initiator, who may have them erased.
    pub fn with_arguments(mut self, text: &str) -> Result<Self, ProposeError> {
        if let Some(Body::ActionIntent(intent)) = &mut self.event.body {
            intent.action_digest = Sha256::digest(text).to_vec();
        }

        let initiator = self.event.initiator();
        if text.len() <= PAYLOAD_BYTES_MAX
            && initiator.is_some_and(|initiator| !initiator.subject.is_empty())
        {
            let mut salt = [0; 32];
            getrandom::fill(&mut salt).map_err(ProposeError::NoRandomness)?;
            let content = Content::verbatim(ARGUMENTS, "application/json", salt, text.into());
            self.event.payloads.retain(|known| known.name != ARGUMENTS);
            self.event.payloads.push(content.commitment.clone());
            self.arguments = Some(content);
        }

        Ok(Self {
            exact_arguments: Some(ExactArguments(text.to_owned())),
            ..self
        })
    }

    /// For a caller that has applied the [`Privacy`] filter and [`ContentPolicy::bind_arguments`]
    /// itself, and passes what the latter returned.
    pub fn filtered(self, arguments: Option<Content>) -> Self {
        Self {
            exact_arguments: None,
            arguments,
            needs_filter: false,
            needs_maps: false,
            ..self
        }
    }

    /// Sends the intent as it is stated. From apply version 7 the activated tool maps read a
    /// proposal and its arguments otherwise, and an allowed call that they cannot read is denied.
    /// The ledger takes this only from an exempt collector, or with the event's `tool_maps_digest`.
    pub fn without_tool_maps(self) -> Self {
        Self {
            needs_maps: false,
            ..self
        }
    }

    /// Says whose share of the [`ContentQueue`] the arguments use, and when they are stored.
    pub fn stored_for(self, caller: &str, storage: ArgumentStorage) -> Self {
        Self {
            caller: caller.to_owned(),
            storage,
            ..self
        }
    }

    /// Sets the timeout for a verdict; the default is three seconds. Losing the leader costs more
    /// than one second.
    pub fn within(self, within: Duration) -> Self {
        Self { within, ..self }
    }

    /// Sets how long to wait for a required approval, after which the action is proposed again.
    /// Only a [`crate::Proposer`] waits.
    pub fn waiting_for_approval(self, timeout: Duration) -> Self {
        Self {
            approval_timeout: timeout,
            ..self
        }
    }

    /// Lets another process report the outcome, with [`crate::Collector::report_on`]. After this
    /// timeout the outcome is UNKNOWN.
    pub fn reported_elsewhere(self, within: Duration) -> Self {
        Self {
            outcome_timeout: within,
            ..self
        }
    }

    /// Applies the privacy filter, within the proposal's timeout.
    pub(crate) async fn filter(
        mut self,
        privacy: Option<&Privacy>,
        collector_id: &str,
    ) -> Result<Self, ProposeError> {
        let Some(privacy) = privacy else {
            return Ok(self);
        };
        let keys = privacy.prepare_keys(collector_id, &self.event.tenant_id);
        tokio::time::timeout(self.within, keys)
            .await
            .map_err(|_| ProposeError::Late(self.within))?
            .map_err(AppendError::from)?;

        if self.needs_filter {
            privacy.filter(&mut self.event).map_err(AppendError::from)?;
        }
        if let Some(ExactArguments(text)) = self.exact_arguments.take() {
            self.arguments =
                Some(ContentPolicy::new(privacy.clone()).bind_arguments(&mut self.event, &text)?);
        }
        let naming = tokio::time::timeout(
            self.within,
            privacy.filter_names(collector_id, &mut self.event),
        );
        Box::pin(naming)
            .await
            .map_err(|_| ProposeError::Late(self.within))?
            .map_err(AppendError::from)?;
        Ok(self)
    }

    pub(crate) fn exact_arguments(&self) -> Option<&str> {
        self.exact_arguments.as_ref().map(|exact| exact.0.as_str())
    }

    pub(crate) fn event_bytes(&self) -> usize {
        prost::Message::encoded_len(&self.event)
    }

    /// Returns the event for a new attempt, and queues the arguments for its entry.
    pub(crate) fn attempt(&self, queue: Option<&ContentQueue>) -> v1::Event {
        let mut event = observed_now(self.event.clone());
        if let (Some(queue), Some(arguments), ArgumentStorage::Always) =
            (queue, &self.arguments, self.storage)
        {
            queue.attach(&self.caller, &mut event, arguments.clone());
        }
        event
    }
}

/// The ledger's verdict on a proposal. **Only `Allowed` lets the action run.** `P` is the handle
/// for reporting its outcome.
#[derive(Debug)]
#[must_use = "an action that was allowed needs an outcome, any other must not go on"]
pub enum ProposalResult<P> {
    /// The action may run, once.
    Allowed(P),
    /// A rule forbids it, or the session, the agent or something else that the event names is
    /// contained.
    Denied(ProposalDecision),
    /// This exact action needs an approval. Propose it again afterwards.
    ApprovalNeeded(ProposalDecision),
    /// The person must authenticate again. Propose the action again afterwards.
    StepUpNeeded(ProposalDecision),
    /// The event is malformed, outside the collector's scope, or inconsistent with its session: a
    /// caller error.
    Rejected(ProposalDecision),
}

/// A decision, and its position in the log.
#[derive(Clone, Debug, PartialEq)]
pub struct ProposalDecision {
    /// The entry of the intent.
    pub index: u64,
    /// The lane that it was proposed on.
    pub lane: u32,
    /// Id of the intent's event.
    pub event_id: Vec<u8>,
    /// Verdict and findings, or why the event was rejected.
    pub receipt: v1::EventReceipt,
}

impl<P> ProposalResult<P> {
    /// Classifies a decision. An unspecified verdict does not allow the action.
    pub(crate) fn new(
        decided: ProposalDecision,
        allow: impl FnOnce(ProposalDecision) -> P,
    ) -> Self {
        match decided.receipt.verdict() {
            _ if decided.receipt.rejection != 0 => Self::Rejected(decided),
            v1::Verdict::Allow => Self::Allowed(allow(decided)),
            v1::Verdict::Deny => Self::Denied(decided),
            v1::Verdict::RequireApproval => Self::ApprovalNeeded(decided),
            v1::Verdict::StepUp => Self::StepUpNeeded(decided),
            v1::Verdict::Unspecified => Self::Rejected(decided),
        }
    }

    pub(crate) fn map<Q>(self, allow: impl FnOnce(P) -> Q) -> ProposalResult<Q> {
        match self {
            Self::Allowed(permit) => ProposalResult::Allowed(allow(permit)),
            Self::Denied(decided) => ProposalResult::Denied(decided),
            Self::ApprovalNeeded(decided) => ProposalResult::ApprovalNeeded(decided),
            Self::StepUpNeeded(decided) => ProposalResult::StepUpNeeded(decided),
            Self::Rejected(decided) => ProposalResult::Rejected(decided),
        }
    }
}

/// Gives an event a new id and the current observation time.
pub(crate) fn observed_now(event: v1::Event) -> v1::Event {
    let observed_unix_ns = clock::now_unix_ns();
    v1::Event {
        event_id: uuid::Uuid::now_v7().as_bytes().to_vec(),
        observed_unix_ns,
        ..event
    }
}
