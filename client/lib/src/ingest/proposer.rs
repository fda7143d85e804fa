//! Runs many proposals concurrently.
//!
//! It holds a pool of one collector's lanes, each with its own journal in a directory. The
//! proposals and outcomes that arrive while a lane waits for the ledger share its next batch: one
//! signature and one fsync. Invariant: an allowed intent gets its outcome on the same lane, and the
//! intent is on disk before anything else is signed there.

mod lane;
mod queue;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use proofline_proto::v1::{self, ApprovalState};
use proofline_util::backoff::Backoff;
use tokio::{sync::watch, task::JoinSet, time::Instant};

use self::lane::{BACKOFF, Lanes};
pub use self::lane::{Permit, ReportedOutcome};
use crate::{
    connection::{
        client::Client,
        retry::{CallError, RetryPolicy},
    },
    ingest::{
        append_error::AppendError,
        collector::{Collector, unix_s},
        journal::{JournalError, Submission},
        lane::{LANES, LaneSigner},
        proposal::{Proposal, ProposalDecision, ProposalResult, ProposeError},
        tool_maps::ToolMapCache,
    },
    privacy::Privacy,
};

/// Retry policy for calls other than proposals: short, so that a lane can soon accept an outcome
/// while no node responds.
const RETRY: RetryPolicy = RetryPolicy {
    within: Duration::from_secs(6),
    attempt: Duration::from_secs(2),
};
/// Timeout for uploading a call's arguments before the caller learns that it needs an approval.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(1);

/// Requests verdicts on actions before they run, using several lanes of one collector. Concurrent
/// proposals and outcomes share batches, and a lone caller waits for no other. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Proposer(Arc<LanePool>);

#[derive(Debug)]
struct LanePool {
    client: Client,
    collector_id: String,
    privacy: Option<Privacy>,
    tool_maps: ToolMapCache,
    /// Whether the lanes have a content queue, which then uploads the arguments for approvers.
    has_content_queue: bool,
    lanes: Lanes,
    backlogs: Vec<ReportedOutcome>,
    /// The journals in the directory that the pool does not need, or leaves to another process.
    unused: Vec<(LaneSigner, PathBuf)>,
}

impl Proposer {
    /// Acquires up to `lanes` free lanes of a collector, from the highest down. Each has a journal
    /// in `directory`, and belongs to one process at a time. Lane 0 is reserved for appends. Any
    /// backlog that earlier processes left on a free lane is delivered.
    ///
    /// Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// [`ProposeError::AllLanesTaken`], or that of a journal.
    pub fn open(
        client: &Client,
        signer: &LaneSigner,
        directory: &Path,
        lanes: usize,
    ) -> Result<Self, ProposeError> {
        Self::open_with(client, signer, directory, lanes, |collector| collector)
    }

    /// Like [`Self::open`], and passes each lane's collector through `configure`: for
    /// [`Collector::with_content`], [`Collector::with_privacy`] or
    /// [`Collector::without_privacy_filter`].
    ///
    /// # Errors
    /// As for [`Self::open`].
    pub fn open_with(
        client: &Client,
        signer: &LaneSigner,
        directory: &Path,
        lanes: usize,
        configure: impl Fn(Collector) -> Collector,
    ) -> Result<Self, ProposeError> {
        Self::take(client, signer, directory, lanes, |collector| {
            // Another process is to report, and needs the lane for it.
            (!collector.awaits_a_report()).then(|| (configure(collector), Vec::new()))
        })
        .map(|(proposer, _)| proposer)
    }

    /// Like [`Self::open`], for the only process that uses `directory`: it resumes the intents that
    /// it had yet to report on ([`Proposal::reported_elsewhere`]) when it ended. Returns these
    /// intents with their permits.
    ///
    /// # Errors
    /// As for [`Self::open`].
    pub fn resume(
        client: &Client,
        signer: &LaneSigner,
        directory: &Path,
        lanes: usize,
    ) -> Result<(Self, Vec<(v1::Event, Permit)>), ProposeError> {
        Self::take(client, signer, directory, lanes, |mut collector| {
            let intents = collector.adopt_intents(unix_s());
            Some((collector, intents))
        })
    }

    /// As [`Self::resume`], for a process that must first make sure that `directory` is no stale
    /// copy: no lane is opened until `is_granted` is true. It also returns the intents whose time
    /// for a report is over, since the caller may have stored their outcomes. `configure` is as for
    /// [`Self::open_with`].
    ///
    /// # Errors
    /// As for [`Self::open`].
    pub fn resume_once_granted(
        client: &Client,
        signer: &LaneSigner,
        directory: &Path,
        lanes: usize,
        is_granted: &watch::Receiver<bool>,
        configure: impl Fn(Collector) -> Collector,
    ) -> Result<(Self, Vec<(v1::Event, Permit)>), ProposeError> {
        Self::take(client, signer, directory, lanes, |collector| {
            let mut collector = configure(collector).once_granted(is_granted.clone());
            let intents = collector.adopt_intents(0);
            Some((collector, intents))
        })
    }

    /// Opens lanes. `adopt` returns a lane with the intents that this process is to report on, or
    /// `None` to leave it alone.
    fn take(
        client: &Client,
        signer: &LaneSigner,
        directory: &Path,
        lanes: usize,
        adopt: impl Fn(Collector) -> Option<(Collector, Vec<(Submission, v1::Event)>)>,
    ) -> Result<(Self, Vec<(v1::Event, Permit)>), ProposeError> {
        let client = client.with_retry(RETRY);
        let default_privacy = Privacy::new(&client, directory);

        let mut taken = Lanes::default();
        let mut permits = Vec::new();
        let mut unused = Vec::new();
        let mut privacy = None;
        let mut has_content_queue = false;
        for number in (1..LANES).rev() {
            // Even with enough lanes, existing journals are opened: they may have a backlog.
            let path = directory.join(format!("lane-{number}"));
            let has_enough = taken.all().len() >= lanes;
            if has_enough && !path.is_dir() {
                continue;
            }

            let collector = match Collector::open(client.clone(), signer.on_lane(number), &path) {
                Ok(collector) => collector.with_privacy(default_privacy.clone()),
                Err(JournalError::InUse { .. }) => continue,
                Err(error) => return Err(AppendError::from(error).into()),
            };
            let Some((collector, intents)) = adopt(collector) else {
                unused.push((signer.on_lane(number), path));
                continue;
            };
            privacy = collector.privacy().cloned();
            has_content_queue = collector.content().is_some();

            let has_work = collector.has_backlog() || collector.retry_wait().is_some();
            if has_enough && intents.is_empty() && !has_work {
                unused.push((signer.on_lane(number), path));
                continue;
            }

            let lane = taken.add(collector);
            permits.extend(intents.into_iter().map(|(submission, event)| {
                let permit = Permit::resumed(Arc::clone(&lane), number, submission, &event);
                (event, permit)
            }));
        }

        if taken.all().is_empty() {
            return Err(ProposeError::AllLanesTaken);
        }

        let pool = LanePool {
            client,
            collector_id: signer.name().collector_id.clone(),
            privacy,
            tool_maps: ToolMapCache::default(),
            has_content_queue,
            backlogs: taken.deliver_backlogs(),
            lanes: taken,
            unused,
        };
        Ok((Self(Arc::new(pool)), permits))
    }

    /// Proposes an action, and returns the ledger's verdict. If an approval is required, waits for
    /// it up to the proposal's approval timeout.
    ///
    /// # Errors
    /// [`ProposeError`]: the action must not run. The proposal is resolved in the background.
    pub async fn propose(
        &self,
        proposal: &Proposal,
    ) -> Result<ProposalResult<Permit>, ProposeError> {
        self.propose_after(proposal, &[]).await
    }

    /// As [`Self::propose`], for an action whose verdict must take `outcomes` into account. It
    /// shares their batch if it can, and else waits for the first attempt to deliver them.
    ///
    /// # Errors
    /// As for [`Self::propose`].
    pub async fn propose_after(
        &self,
        proposal: &Proposal,
        outcomes: &[ReportedOutcome],
    ) -> Result<ProposalResult<Permit>, ProposeError> {
        let pool = &self.0;
        let approval_deadline = Instant::now() + proposal.approval_timeout;
        let mut until = Instant::now() + proposal.within;
        let mut backoff = BACKOFF;

        let mut read = pool.prepare(proposal, until).await?;

        loop {
            let verdict = pool
                .lanes
                .request_verdict(Arc::clone(&read), outcomes, until)
                .await?;
            if pool.tool_maps.is_stale(&read, &verdict).await {
                read = pool.prepare(proposal, until).await?;
                continue;
            }

            let proposal = &read;
            let ProposalResult::ApprovalNeeded(decision) = &verdict else {
                return Ok(
                    match verdict.map(|permit| permit.handed_to_caller(proposal)) {
                        ProposalResult::Allowed(permit)
                            if let Some(refusal) = proposal.refusal(permit.decided()) =>
                        {
                            let decided = permit.decided().clone();
                            permit.report_in_background(refusal);
                            ProposalResult::Denied(decided)
                        }
                        verdict => verdict,
                    },
                );
            };

            let should_retry = pool
                .wait_for_approval(decision, proposal, approval_deadline, &mut backoff)
                .await;
            if !should_retry {
                return Ok(verdict);
            }

            // An approval is valid once, so the attempt that consumes it gets all the remaining
            // time.
            until = approval_deadline.max(Instant::now() + proposal.within);
        }
    }

    /// Returns what an earlier process left undelivered, for the proposals that must
    /// [follow](Self::propose_after) it.
    pub fn pending_backlogs(&self) -> impl Iterator<Item = ReportedOutcome> {
        let backlogs = self.0.backlogs.iter();
        backlogs.filter(|backlog| backlog.is_pending()).cloned()
    }

    /// Returns how many outcomes were reported and are not in the log yet.
    pub fn waiting_outcomes(&self) -> u64 {
        self.0
            .lanes
            .all()
            .iter()
            .map(|lane| lane.waiting_outcomes.load(Ordering::SeqCst))
            .sum()
    }

    /// Calls [`Collector::report_losses`] for every lane with a journal in the directory. A busy
    /// lane does that by itself.
    ///
    /// # Errors
    /// [`AppendError`], from the first lane that fails. The next call continues with it.
    pub async fn report_losses(&self) -> Result<(), AppendError> {
        for lane in self.0.lanes.all() {
            if let Some(collector) = lane
                .collector
                .try_lock()
                .ok()
                .as_deref_mut()
                .and_then(Option::as_mut)
            {
                collector.report_losses().await?;
            }
        }

        if !self.0.client.known_logs().has_loss() {
            return Ok(());
        }
        for (signer, path) in &self.0.unused {
            match Collector::open(self.0.client.clone(), signer.clone(), path) {
                Ok(collector) => collector.report_losses_and_close().await?,
                Err(JournalError::InUse { .. }) => (),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Closes every lane cleanly, once its in-flight batches are in the log. Allowed intents
    /// without an outcome get UNKNOWN.
    ///
    /// # Errors
    /// [`AppendError`], from the first lane that could not be closed: its journal keeps the backlog
    /// for the next process.
    pub async fn close(self) -> Result<(), AppendError> {
        let mut closing = JoinSet::new();
        for lane in self.0.lanes.all() {
            closing.spawn(Arc::clone(lane).close());
        }

        let mut result = Ok(());
        while let Some(closed) = closing.join_next().await {
            result = result.and(closed.unwrap_or(Err(AppendError::NotOpen)));
        }
        result
    }
}

impl LanePool {
    /// Applies the tool maps, and then the privacy filter: the maps need the real arguments.
    async fn prepare(
        &self,
        proposal: &Proposal,
        until: Instant,
    ) -> Result<Arc<Proposal>, ProposeError> {
        let read = self
            .tool_maps
            .read(proposal, &self.client, &self.collector_id, until);
        let filtered = read
            .await?
            .filter(self.privacy.as_ref(), &self.collector_id);
        Ok(Arc::new(filtered.await?))
    }

    /// Uploads the call's arguments for the approver, and waits for the decision. Returns whether
    /// to propose again.
    async fn wait_for_approval(
        &self,
        decided: &ProposalDecision,
        proposal: &Proposal,
        until: Instant,
        backoff: &mut Backoff,
    ) -> bool {
        if decided.receipt.action_digest.is_empty() {
            // An action without known arguments, or in a session without an initiator, cannot be
            // approved.
            return false;
        }

        let mut is_upload_handled = self.has_content_queue;
        loop {
            is_upload_handled =
                is_upload_handled || self.upload_arguments(decided.index, proposal).await;

            let remaining = until.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return false;
            }

            match self
                .client
                .await_approvals(&self.collector_id, &[decided.index], remaining)
                .await
            {
                Ok(states) if states.iter().any(|state| *state != ApprovalState::Waiting) => {
                    return true;
                }
                Ok(_) | Err(CallError::GaveUp { .. }) => {}
                // A node of the first release cannot report approval states, so poll by proposing
                // again.
                Err(CallError::Refused(_)) => {
                    tokio::time::sleep(remaining.min(backoff.next_delay())).await;
                    return true;
                }
            }
        }
    }

    /// Returns whether the upload succeeded or failed permanently: arguments without an initiator
    /// are not stored, and the store may be full.
    async fn upload_arguments(&self, index: u64, proposal: &Proposal) -> bool {
        let Some(arguments) = &proposal.arguments else {
            return true;
        };
        let request = v1::PutPayloadRequest {
            collector_id: self.collector_id.clone(),
            index,
            digest: arguments.commitment.digest.clone(),
            salt: arguments.salt.to_vec(),
            content: arguments.bytes.clone(),
        };

        let client = self.client.with_retry(RetryPolicy {
            within: UPLOAD_TIMEOUT,
            attempt: UPLOAD_TIMEOUT,
        });
        match client.put_payload(request).await {
            Ok(_) => true,
            Err(error) => {
                tracing::debug!(index, %error, "cannot upload the arguments of a call that needs approval");
                !error.is_retryable()
            }
        }
    }
}
