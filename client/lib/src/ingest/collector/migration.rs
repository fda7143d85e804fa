//! Migrates a lane from an ended log to its successor, with each event in exactly one of them.
//!
//! The successor inherits the head of the lane. A batch beyond that head is not in the old log and
//! never will be, so it is signed again. Any other batch is retried to get its original receipt.
//! Only then does the journal move to the successor.

use std::time::Duration;

use proofline_proto::{Reason, logs, v1};
use tokio::time::Instant;
use tonic::Code;

use super::{
    AppendReport, ChainState, Collector,
    delivery::{is_not_in_the_log, send},
};
use crate::{
    connection::{
        refusal::Refusal,
        retry::{CallError, RetryPolicy},
    },
    ingest::{
        append_error::AppendError,
        journal::JournalError,
        lane::{ChainPosition, Epoch, Sequence},
        source::SourceEvent,
    },
};

/// A copy of the known logs in the journal's directory: that of the profile may be read-only.
pub(super) const LOGS: &str = "logs";
/// Timeout for requests that the collector can do without.
const OPTIONAL_CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the journal's sources are trusted without checking for a loss. No recovery is this
/// fast.
const LOSS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A migration in progress. It is stored here because the caller may cancel the call at any time.
#[derive(Debug, Default)]
pub(super) struct LogMigration {
    pub(super) receipts: Vec<v1::AppendResponse>,
    /// Nonce of an unacknowledged open request. With a new nonce, the first request could arrive
    /// late and fence its own retry.
    pub(super) nonce: Option<[u8; 16]>,
}

impl Collector {
    /// Checks whether the journal's log has ended, and migrates to the newest log if so. Appending
    /// does this automatically. Call it before [`Self::knows`], so that the sources of lost batches
    /// are forgotten first.
    pub async fn follow(&mut self) -> Result<AppendReport, AppendError> {
        if self.epoch() == Epoch(0) {
            return Ok(AppendReport::default());
        }

        self.client.learn_logs().await?;
        let done = if self.is_outdated() {
            self.ready().await?
        } else {
            AppendReport::default()
        };
        Ok(self.mark_reported(done))
    }

    /// Counts the sources that this process has forgotten because the ledger lost their events.
    /// Reading them again restores the events.
    pub fn lost_sources(&self) -> usize {
        self.lost_sources
    }

    /// Checks for a loss before deduplicating: the apparent duplicates may be the lost events.
    pub(super) async fn follow_for(
        &mut self,
        events: &[SourceEvent],
    ) -> Result<AppendReport, AppendError> {
        let has_duplicates = events
            .iter()
            .filter_map(|event| event.source.as_ref())
            .any(|source| self.knows(source));
        if !has_duplicates {
            return Ok(AppendReport::default());
        }

        if self
            .logs_checked_at
            .is_none_or(|checked_at| checked_at.elapsed() > LOSS_CHECK_INTERVAL)
        {
            if let Err(error) = self.client.with_retry(self.short()).learn_logs().await {
                tracing::debug!(%error, "cannot check whether the log has ended: deduplicating by the journal alone");
            }
            self.logs_checked_at = Some(Instant::now());
        }

        if self.is_outdated() {
            self.ready().await
        } else {
            Ok(AppendReport::default())
        }
    }

    fn short(&self) -> RetryPolicy {
        let RetryPolicy { within, attempt } = self.client.retry();
        RetryPolicy {
            within: within.min(OPTIONAL_CALL_TIMEOUT),
            attempt: attempt.min(OPTIONAL_CALL_TIMEOUT / 2),
        }
    }

    /// Returns whether the newest log that the client knows differs from the journal's.
    pub(super) fn is_outdated(&self) -> bool {
        self.client.known_logs().successor() != self.journal.state().successor()
    }

    /// Returns whether a batch failed only because its log is no longer the newest.
    pub(super) fn is_log_ended_error(&self, error: &AppendError) -> bool {
        matches!(error, AppendError::Call(CallError::Refused(_))) && self.is_outdated()
    }

    /// Migrates to the successor if sending failed because the log ended.
    pub(super) async fn or_migrate(
        &mut self,
        sent: Result<Vec<v1::AppendResponse>, AppendError>,
    ) -> Result<Vec<v1::AppendResponse>, AppendError> {
        match sent {
            Err(error) if self.is_log_ended_error(&error) => self.migrate().await,
            sent => sent,
        }
    }

    /// Delivers all pending batches to the newest log. Cancellation safe and idempotent.
    pub(super) async fn migrate(&mut self) -> Result<Vec<v1::AppendResponse>, AppendError> {
        self.migration.get_or_insert_default();
        // A cancelled call may have opened the lane already.
        if matches!(self.chain, ChainState::Open(_)) && !self.is_outdated() {
            self.journal.sync().await?;
            match Box::pin(self.send_waiting(&mut Vec::new())).await {
                Err(error) if !self.is_log_ended_error(&error) => return Err(error),
                _ => (),
            }
        }

        if !matches!(self.chain, ChainState::Open(_)) || self.is_outdated() {
            // Boxed, so that this rare path does not enlarge the future of every append.
            Box::pin(self.reopen()).await?;
        }

        Ok(self.migration.take().unwrap_or_default().receipts)
    }

    /// Rejects a receipt that lost machines may have issued. The successor decides whether the
    /// batch counts.
    pub(super) fn check_log(&mut self, receipt: &v1::AppendResponse) -> Result<(), AppendError> {
        let known = self.client.known_logs();
        let Some(end) = known.end(self.log()) else {
            return Ok(());
        };
        if end.loss().is_none() && receipt.first_index < end.size {
            return Ok(());
        }

        self.chain = ChainState::Unopened;
        let message = format!(
            "{} has ended, and its receipt for entry {} does not count",
            end.origin, receipt.first_index
        );
        let values = [("successor".to_owned(), known.newest_origin().to_owned())].into();
        Err(CallError::Refused(Refusal {
            code: Code::FailedPrecondition,
            reason: Reason::LogEnded,
            message,
            values,
            retry_after: None,
        })
        .into())
    }

    pub(super) fn log(&self) -> u32 {
        self.journal.state().successor().map_or(0, logs::number)
    }

    /// Resolves the batches signed for the journal's log, and moves the journal to the log in which
    /// the lane was `opened`.
    pub(super) async fn leave_log(
        &mut self,
        opened: &ChainPosition,
        receipts: &mut Vec<v1::AppendResponse>,
    ) -> Result<(), AppendError> {
        self.settle_ended(opened, receipts).await?;

        let known = self.client.known_logs();
        let ends = known.losses_since(self.journal.state().successor());
        let is_after_loss = !ends.is_empty();
        let sources_before = self.known_sources();
        let lost = self.lost_before(opened);

        // Written first, so that the journal never names a log that its directory does not know.
        let path = self.journal_directory().join(LOGS);
        known
            .write(&path)
            .map_err(|source| JournalError::File { path, source })?;

        self.journal
            .moved(opened.successor(), opened.last(), ends)?;
        self.journal.opened(opened.epoch)?;

        let forgotten = sources_before - self.known_sources();
        self.lost_sources += forgotten;

        match lost {
            Some(lost) if !is_after_loss => return Err(lost),
            Some(lost) => {
                tracing::warn!(lane = %self.signer.name(), forgotten, "the ledger lost its majority; read the source again. {lost}. From apply version 3 on, the log gets a loss report")
            }
            None => (),
        }
        Ok(())
    }

    async fn settle_ended(
        &mut self,
        opened: &ChainPosition,
        receipts: &mut Vec<v1::AppendResponse>,
    ) -> Result<(), AppendError> {
        let signed = self.signed_batches();
        let known = self.client.known_logs();
        let successor = self.journal.state().successor();
        let is_log_unknown = successor.is_some_and(|origin| !known.has(origin));
        let has_head = signed.iter().any(|(_, batch)| {
            opened.follows(batch, successor.unwrap_or(&self.signer.name().origin))
        });

        let mut is_served = true;
        for (submission, batch) in signed {
            if is_log_unknown || (Epoch(batch.epoch), Sequence(batch.sequence)) > opened.last() {
                self.journal.orphaned(submission).await?;
                continue;
            }

            // The head is chained to the batches before it in its epoch.
            let is_in_log = has_head && Epoch(batch.epoch) == opened.last().0;
            if is_in_log && !is_served {
                self.journal.taken_without_receipt(submission)?;
                continue;
            }

            // The short timeout comes first: a batch that is known to be in the log needs no
            // receipt, so it is not worth waiting for a node that serves the ended log.
            let mut sent = send(&self.client.with_retry(self.short()), &batch).await;
            is_served = !sent
                .as_ref()
                .is_err_and(|error| error.has_reason(Reason::LogNotHere));
            if sent.as_ref().is_err_and(CallError::is_retryable) && (is_served || !is_in_log) {
                sent = send(&self.client, &batch).await;
            }

            match sent {
                Ok(receipt) if !known.is_beyond_end(receipt.first_index) => {
                    receipts.push(self.write_receipt(submission, &batch, receipt)?)
                }
                _ if is_in_log => self.journal.taken_without_receipt(submission)?,
                Ok(_) => self.journal.orphaned(submission).await?,
                Err(CallError::Refused(refusal))
                    if refusal.reason == Reason::LogEnded || is_not_in_the_log(refusal.reason) =>
                {
                    self.journal.orphaned(submission).await?;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
