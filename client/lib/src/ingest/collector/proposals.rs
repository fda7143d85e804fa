//! Proposals on one lane: intents, their verdicts, and the outcomes of allowed actions. Concurrent
//! ones may share a batch.
//!
//! Invariant: every allowed intent gets one outcome, from the caller or else from the collector.
//! CANCELLED means that no caller received the verdict; UNKNOWN, that a caller received it and
//! never reported. A caller may repeat the request that a crash interrupted, so that one is cancelled
//! only when the ledger no longer recognizes a repeat.

use std::{collections::HashSet, time::Duration};

use proofline_filter::truncate_event;
use proofline_proto::{
    units::SECOND_NS,
    v1::{self, event::Body},
};
use proofline_util::clock;
use prost::Message as _;
use tokio::time::Instant;

use super::{ChainState, Collector, DraftBatch, delivery::check_receipt};
use crate::{
    connection::{client::Link, retry::CallError},
    ingest::{
        append_error::AppendError,
        content::{name_owners, owner_tags},
        journal::Submission,
        lane::EVENT_BYTES_MAX,
        proposal::{Proposal, ProposalDecision, ProposalResult, ProposeError, observed_now},
    },
};

/// How long to wait for a node's verdict before also sending the request to the next node.
const HEDGE_DELAY: Duration = Duration::from_secs(1);

/// An action that may run, once. Pass its outcome to [`Collector::report`]. Otherwise the outcome
/// is UNKNOWN once the collector is closed or reopened.
#[derive(Debug)]
#[must_use = "an action that was allowed needs an outcome"]
pub struct AllowedAction {
    pub(crate) submission: Submission,
    payloads: Vec<v1::Commitment>,
    /// The verdict.
    pub decided: ProposalDecision,
}

impl AllowedAction {
    /// Adds a payload to the outcome, such as the commitment that [`crate::ContentQueue::push`]
    /// returned for the result.
    pub fn with_payload(mut self, commitment: v1::Commitment) -> Self {
        self.payloads.push(commitment);
        self
    }
}

/// An outcome on its way to the journal.
#[derive(Debug)]
pub(crate) struct PendingOutcome {
    pub(crate) intent: Submission,
    pub(crate) outcome: v1::ActionOutcome,
    pub(crate) payloads: Vec<v1::Commitment>,
    /// The caller has it on disk: see [`crate::Permit::with_stored_outcome`].
    pub(crate) is_stored: bool,
}

impl Collector {
    /// Proposes an action, and returns the ledger's verdict. A lane handles one proposal at a time;
    /// [`crate::Proposer`] runs many concurrently, and waits for approvals.
    ///
    /// After a second without a response, the same bytes are also sent to another node. If the
    /// proposal times out or is cancelled, the next call finds out whether the ledger has it, and
    /// reports CANCELLED if it was allowed.
    ///
    /// # Errors
    /// [`ProposeError`]: the action must not run.
    pub async fn propose(
        &mut self,
        proposal: &Proposal,
    ) -> Result<ProposalResult<AllowedAction>, ProposeError> {
        let until = Instant::now() + proposal.within;
        loop {
            let collector_id = &self.signer.name().collector_id;
            let read = self
                .tool_maps
                .read(proposal, &self.client, collector_id, until);
            let read = Box::pin(read).await?;
            let read = read.filter(self.privacy.as_ref(), collector_id).await?;

            let verdicts = self.propose_all(&[], &[&read], until, |_| true).await?;
            let verdict = verdicts
                .and_then(|mut verdicts| verdicts.pop())
                .ok_or(ProposeError::Late(proposal.within))?;
            if self.tool_maps.is_stale(&read, &verdict).await {
                continue;
            }

            let ProposalResult::Allowed(allowed) = verdict else {
                return Ok(verdict);
            };
            let Some(refusal) = read.refusal(&allowed.decided) else {
                return Ok(ProposalResult::Allowed(allowed));
            };
            let decided = allowed.decided.clone();
            Box::pin(self.report(allowed, refusal)).await?;
            return Ok(ProposalResult::Denied(decided));
        }
    }

    /// Sends outcomes, and proposals that have passed the privacy filter, in one batch. Returns a
    /// verdict for each proposal, or `None` at the deadline. `is_awaited` says whether the caller
    /// of the proposal at an offset still waits: an allowed intent without one is cancelled.
    pub(crate) async fn propose_all(
        &mut self,
        outcomes: &[PendingOutcome],
        proposals: &[&Proposal],
        until: Instant,
        is_awaited: impl Fn(usize) -> bool,
    ) -> Result<Option<Vec<ProposalResult<AllowedAction>>>, AppendError> {
        let intents: Vec<_> = proposals
            .iter()
            .map(|proposal| {
                let event = proposal.attempt(self.content.as_ref());
                (event, proposal.caller.as_str())
            })
            .collect();
        for (place, (event, _)) in intents.iter().enumerate() {
            let bytes = event.encoded_len();
            if bytes > EVENT_BYTES_MAX {
                return Err(AppendError::EventTooLarge { place, bytes });
            }
        }

        let Ok(response) =
            tokio::time::timeout_at(until, self.request_verdicts(outcomes, &intents, until)).await
        else {
            return Ok(None);
        };
        let (batch, receipt) = response?;

        // In the batch, the intents come after the outcomes.
        let first_intent = receipt.events.len().saturating_sub(intents.len());
        let intent_receipts = receipt.events.iter().enumerate().skip(first_intent);
        let proposed = intents.into_iter().zip(proposals);
        let lane = self.signer.name().lane;

        let mut verdicts = Vec::new();
        let mut outcome_deadlines = Vec::new();
        let mut permitted = Vec::new();
        for ((offset, event_receipt), ((event, _), proposal)) in intent_receipts.zip(proposed) {
            let submission = batch.for_event(offset);
            let index = receipt.first_index + offset as u64;
            let verdict = event_receipt.verdict();

            if verdict == v1::Verdict::RequireApproval
                && let Some(queue) = &self.content
                && let Some(arguments) = &proposal.arguments
            {
                queue.push_for_approval(&proposal.caller, arguments, index);
            }

            if verdict == v1::Verdict::Allow && is_awaited(offset - first_intent) {
                let deadline = unix_s().saturating_add(proposal.outcome_timeout.as_secs());
                outcome_deadlines.push(deadline);
                permitted.push(submission);
            } else {
                // No caller will act on it. If it was allowed, 0 makes its outcome CANCELLED.
                outcome_deadlines.push(0);
            }

            let decided = ProposalDecision {
                index,
                lane,
                event_id: event.event_id,
                receipt: event_receipt.clone(),
            };
            verdicts.push(ProposalResult::new(decided, |decided| AllowedAction {
                submission,
                payloads: Vec::new(),
                decided,
            }));
        }

        // The callers get their verdicts only after this is written.
        self.journal
            .acknowledged_to_callers(batch, receipt, outcome_deadlines)?;
        self.permitted.extend(permitted);
        Ok(Some(verdicts))
    }

    /// Signs intents after all pending batches, so that rules see what preceded them, and requests
    /// their verdicts.
    async fn request_verdicts(
        &mut self,
        outcomes: &[PendingOutcome],
        intents: &[(v1::Event, &str)],
        until: Instant,
    ) -> Result<(Submission, v1::AppendResponse), AppendError> {
        let mut may_drop_content = true;
        loop {
            self.flush_and_open().await?;
            self.journal.compact_if_worthwhile()?;

            match self.request_verdicts_once(outcomes, intents, until).await {
                // The next attempt marks the payloads as dropped, and so is within the quota.
                Err(AppendError::Call(error))
                    if may_drop_content && self.drop_refused_payloads(&error) =>
                {
                    may_drop_content = false
                }
                // The ended log did not accept it, so retry in the successor.
                Err(error) if self.is_log_ended_error(&error) => (),
                result => return result,
            }
        }
    }

    async fn request_verdicts_once(
        &mut self,
        outcomes: &[PendingOutcome],
        intents: &[(v1::Event, &str)],
        until: Instant,
    ) -> Result<(Submission, v1::AppendResponse), AppendError> {
        let draft = DraftBatch::from_calls(self.outcome_events(outcomes)?, intents);
        let has_only_copy = draft.events.len() > intents.len() && !self.are_stored(outcomes);
        let is_shared = draft.events.len() > 1;

        let submission = self.write_signed(draft)?;
        for outcome in outcomes {
            self.permitted.remove(&outcome.intent);
        }

        // An outcome that the log has and the disk lacks would be reported again, as UNKNOWN. Other
        // batches are synced while the ledger decides.
        if has_only_copy {
            self.journal.sync().await?;
        }

        let Some(batch) = self.signed_batch(submission) else {
            return Err(self.taken_over());
        };
        let call = |link: Link| {
            let batch = Some(batch.clone());
            async move {
                // `Propose` takes a batch of one intent only.
                if is_shared {
                    link.ingest_api().append(v1::AppendRequest { batch }).await
                } else {
                    let response = link
                        .ingest_api()
                        .propose(v1::ProposeRequest { batch })
                        .await?;
                    Ok(response.map(receipt_of))
                }
            }
        };

        let within = until.saturating_duration_since(Instant::now());
        let (response, synced): (Result<_, CallError>, _) = tokio::join!(
            self.client.call_hedged(within, HEDGE_DELAY, call),
            self.journal.sync()
        );
        synced?;

        let receipt = response.map_err(|error| self.handle_send_error(error))?;
        check_receipt(&batch, &receipt)?;
        self.check_log(&receipt)?;
        self.claim_content(&batch.events, &receipt);
        Ok((submission, receipt))
    }

    /// Reports the outcome of an allowed action, [truncated](crate::truncate_event) if necessary.
    /// On return, it is in the log.
    ///
    /// # Errors
    /// [`AppendError`]. Anything already in the journal is retried by the next call or the next
    /// process.
    pub async fn report(
        &mut self,
        allowed: AllowedAction,
        outcome: v1::ActionOutcome,
    ) -> Result<(), AppendError> {
        let pending = PendingOutcome {
            intent: allowed.submission,
            outcome,
            payloads: allowed.payloads,
            is_stored: false,
        };

        self.record_outcomes(&[pending]).await?;
        self.flush().await.map(drop)
    }

    /// Returns the intent of an allowed action that has no outcome yet.
    pub fn open_intent(&self, intent_event_id: &[u8]) -> Option<v1::Event> {
        let allowed = self.journal.state().allowed();
        allowed
            .filter_map(|(_, allowed)| v1::Event::decode(&allowed.event[..]).ok())
            .find(|event| event.event_id == intent_event_id)
    }

    /// Reports on an intent that another process proposed on this lane
    /// ([`Proposal::reported_elsewhere`]), by the id of its event.
    ///
    /// # Errors
    /// [`ProposeError::NotAllowed`], or that of [`Self::report`].
    pub async fn report_on(
        &mut self,
        intent_event_id: &[u8],
        outcome: v1::ActionOutcome,
    ) -> Result<(), ProposeError> {
        let has_id = |event: &[u8]| {
            v1::Event::decode(event).is_ok_and(|event| event.event_id == intent_event_id)
        };
        let known = self
            .journal
            .state()
            .allowed()
            .find(|(_, allowed)| has_id(&allowed.event))
            .map(|(submission, _)| submission);
        let submission = known.ok_or(ProposeError::NotAllowed)?;

        self.permitted.insert(submission);
        let pending = PendingOutcome {
            intent: submission,
            outcome,
            payloads: Vec::new(),
            is_stored: false,
        };
        self.record_outcomes(&[pending]).await?;
        Ok(self.flush().await.map(drop)?)
    }

    /// Returns whether another process is to report on an intent of this lane, and its deadline has
    /// not passed.
    pub(crate) fn awaits_a_report(&self) -> bool {
        let now = unix_s();
        self.journal
            .state()
            .allowed()
            .any(|(_, allowed)| allowed.told_until_unix_s > now)
    }

    /// Names intents that have run, by their event ids, because the caller has
    /// [stored their outcomes](crate::Permit::with_stored_outcome). A proposer then resumes them even
    /// if a power cut has taken their verdicts from the journal.
    pub fn with_stored_outcomes(mut self, intent_ids: &HashSet<Vec<u8>>) -> Self {
        let have_run: Vec<_> = self
            .unanswered_intents()
            .filter(|(_, intent)| intent_ids.contains(&intent.event_id))
            .map(|(submission, _)| submission)
            .collect();

        self.permitted.extend(have_run);
        self
    }

    /// Returns the intents that were signed and have no verdict.
    pub(super) fn unanswered_intents(&self) -> impl Iterator<Item = (Submission, v1::Event)> {
        self.journal.state().waiting().flat_map(|(batch, waiting)| {
            let (recorded, intents) = waiting.split();

            // Always decodes: `Journal::open` checks the stored intents.
            (recorded.len()..)
                .zip(intents)
                .filter_map(move |(offset, intent)| {
                    Some((
                        batch.for_event(offset),
                        v1::Event::decode(intent.clone()).ok()?,
                    ))
                })
        })
    }

    /// Adopts and returns the intents whose outcome deadline is after `due_after_unix_s`, and those
    /// with stored outcomes: this process now reports on them.
    pub(crate) fn adopt_intents(&mut self, due_after_unix_s: u64) -> Vec<(Submission, v1::Event)> {
        let allowed = self
            .journal
            .state()
            .allowed()
            .filter(|(_, allowed)| allowed.told_until_unix_s > due_after_unix_s)
            .filter_map(|(submission, allowed)| {
                let event = v1::Event::decode(allowed.event.clone()).ok()?;
                Some((submission, event))
            });
        let have_run = self
            .unanswered_intents()
            .filter(|(submission, _)| self.permitted.contains(submission));
        let open: Vec<_> = allowed.chain(have_run).collect();

        self.permitted
            .extend(open.iter().map(|(submission, _)| *submission));
        open
    }

    /// Signs the outcomes of intents in one batch, each once. On return, they are on disk and will
    /// be sent.
    pub(crate) async fn record_outcomes(
        &mut self,
        outcomes: &[PendingOutcome],
    ) -> Result<(), AppendError> {
        // They can be queued after in-flight batches at once, even while no node responds.
        if self.pipeline.is_some() || !self.is_under_way() {
            self.flush_and_open().await?;
        }

        let events = self.outcome_events(outcomes)?;
        if !events.is_empty() {
            let mut draft = DraftBatch::from_calls(events, &[]);
            draft.is_stored = self.are_stored(outcomes);
            self.sign(draft).await?;
        }

        for outcome in outcomes {
            self.permitted.remove(&outcome.intent);
        }
        Ok(())
    }

    /// Drops an intent whose outcome the log has from another collector.
    pub(crate) fn release(&mut self, intent: Submission) -> Result<(), AppendError> {
        self.permitted.remove(&intent);
        if self.journal.state().allowed_at(intent).is_some() {
            self.journal.superseded(intent)?;
        }
        Ok(())
    }

    /// Only a granted lane looks for its outcomes in the log when it is opened.
    fn are_stored(&self, outcomes: &[PendingOutcome]) -> bool {
        self.is_granted_lane() && outcomes.iter().all(|outcome| outcome.is_stored)
    }

    /// Builds the events for those outcomes whose intents have none yet.
    fn outcome_events(
        &mut self,
        outcomes: &[PendingOutcome],
    ) -> Result<Vec<(Submission, v1::Event)>, AppendError> {
        let mut events = Vec::new();
        for PendingOutcome {
            intent,
            outcome,
            payloads,
            ..
        } in outcomes
        {
            // A copy of the journal has logged a placeholder already, and a second adds nothing.
            if self.given_up_elsewhere.remove(intent) && is_placeholder(outcome.status()) {
                self.journal.superseded(*intent)?;
            }

            if let Some(event) = self.allowed_intent(*intent) {
                let outcome = self.filter_outcome(&event.tenant_id, outcome)?;
                events.push((*intent, outcome_event(event, outcome, payloads.clone())));
            }
        }
        Ok(events)
    }

    /// Sends the pending batches, and reports on abandoned intents. Takes the lane back if another
    /// process opened it.
    pub(crate) async fn settle(&mut self) -> Result<(), AppendError> {
        self.take_back().await?;
        self.flush().await.map(drop)
    }

    pub(crate) async fn take_back(&mut self) -> Result<(), AppendError> {
        if matches!(self.chain, ChainState::TakenOver(_)) {
            self.recover().await?;
        }
        Ok(())
    }

    /// Returns whether any batch or outcome is still to be delivered.
    pub(crate) fn has_backlog(&self) -> bool {
        self.waiting() > 0 || self.migration.is_some() || self.first_abandoned().is_some()
    }

    /// Returns whether an intent is pending whose caller gave up.
    pub(super) fn has_abandoned_proposal(&self) -> bool {
        self.journal
            .state()
            .waiting()
            .any(|(_, waiting)| !waiting.intents().is_empty())
    }

    async fn flush_and_open(&mut self) -> Result<(), AppendError> {
        self.flush_all().await?;
        self.ready().await.map(drop)
    }

    /// Returns the outcome of the first intent that was allowed and abandoned.
    pub(super) fn missing_outcome(&self) -> Option<DraftBatch> {
        let (submission, status) = self.first_abandoned()?;
        let outcome = v1::ActionOutcome {
            status: status.into(),
            ..Default::default()
        };

        let event = outcome_event(self.allowed_intent(submission)?, outcome, Vec::new());
        Some(DraftBatch::from_calls(vec![(submission, event)], &[]))
    }

    fn first_abandoned(&self) -> Option<(Submission, v1::OutcomeStatus)> {
        let mut abandoned = self
            .journal
            .state()
            .allowed()
            .filter(|(submission, _)| !self.permitted.contains(submission));
        let (submission, allowed) =
            abandoned.find(|(submission, allowed)| match allowed.told_until_unix_s {
                0 => self.retry_deadline(*submission, &allowed.event) <= unix_s(),
                deadline => deadline <= unix_s(),
            })?;

        // Only a caller that received the verdict can have run the action.
        let status = if allowed.told_until_unix_s > 0 {
            v1::OutcomeStatus::Unknown
        } else {
            v1::OutcomeStatus::Cancelled
        };
        Some((submission, status))
    }

    /// Returns until when the ledger takes a caller's retry for an intent of an earlier process as the
    /// same call; 0 for any other intent.
    fn retry_deadline(&self, submission: Submission, intent: &[u8]) -> u64 {
        use v1::RequestKind::{Call, ReusableCall};

        let request = (submission < self.since).then(|| v1::Event::decode(intent).ok()?.request);
        let request = request
            .flatten()
            .filter(|it| matches!(it.kind(), Call | ReusableCall));
        request.map_or(0, |it| {
            (it.received_unix_ns / SECOND_NS).saturating_add(it.kept_s)
        })
    }

    /// Returns how long the last of those intents stays open for a retry.
    pub(crate) fn retry_wait(&self) -> Option<Duration> {
        let state = self.journal.state();
        let allowed = state.allowed().filter(|(_, it)| it.told_until_unix_s == 0);
        let allowed = allowed.map(|(submission, it)| self.retry_deadline(submission, &it.event));
        let unanswered = self
            .unanswered_intents()
            .map(|(submission, it)| self.retry_deadline(submission, &it.encode_to_vec()));

        let deadline = allowed.chain(unanswered).max()?;
        deadline.checked_sub(unix_s()).map(Duration::from_secs)
    }

    /// Filters an outcome. The rest of its event is that of the intent, which has passed the
    /// filter.
    fn filter_outcome(
        &self,
        tenant: &str,
        outcome: &v1::ActionOutcome,
    ) -> Result<v1::ActionOutcome, AppendError> {
        let Some(privacy) = self
            .privacy
            .as_ref()
            .filter(|privacy| privacy.may_change(&outcome.encode_to_vec()))
        else {
            return Ok(outcome.clone());
        };

        let mut event = v1::Event {
            tenant_id: tenant.to_owned(),
            body: Some(Body::ActionOutcome(outcome.clone())),
            ..Default::default()
        };
        privacy.filter(&mut event)?;

        Ok(if let Some(Body::ActionOutcome(filtered)) = event.body {
            filtered
        } else {
            v1::ActionOutcome::default()
        })
    }

    fn allowed_intent(&self, submission: Submission) -> Option<v1::Event> {
        v1::Event::decode(self.journal.state().allowed_at(submission)?.event.clone()).ok()
    }
}

/// Builds the outcome event for an intent. The action has run, so an oversized report is truncated
/// rather than refused. Whoever owns what the intent names also owns the result.
pub fn outcome_event(
    intent: v1::Event,
    outcome: v1::ActionOutcome,
    payloads: Vec<v1::Commitment>,
) -> v1::Event {
    let owners = owner_tags(&intent);
    let body = Body::ActionOutcome(v1::ActionOutcome {
        intent_event_id: intent.event_id.clone(),
        ..outcome
    });
    let mut event = observed_now(v1::Event {
        body: Some(body),
        payloads,
        provenance: None,
        collector_memory: None,
        token_request: None,
        tool_maps_digest: Vec::new(),
        ..intent
    });

    name_owners(&mut event, owners);
    truncate_event(event)
}

pub(crate) fn unix_s() -> u64 {
    clock::since_epoch().as_secs()
}

/// Converts the response into the receipt that an append of the same batch would get.
fn receipt_of(response: v1::ProposeResponse) -> v1::AppendResponse {
    let event = v1::EventReceipt {
        verdict: response.verdict,
        session_position: response.session_position,
        rejection: response.rejection,
        duplicate_of: response.duplicate_of,
        findings: response.findings,
        action_digest: response.action_digest,
        field: response.field,
        token: response.token,
    };
    v1::AppendResponse {
        epoch: response.epoch,
        sequence: response.sequence,
        first_index: response.index,
        events: vec![event],
    }
}

/// Returns whether a status is one that the collector reports when no caller does.
pub(super) fn is_placeholder(status: v1::OutcomeStatus) -> bool {
    matches!(
        status,
        v1::OutcomeStatus::Unknown | v1::OutcomeStatus::Cancelled
    )
}
