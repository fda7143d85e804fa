//! Sends one batch at a time, retrying until the ledger returns a receipt or a final refusal.

use proofline_proto::v1;

use super::{ChainState, Collector, SingleAppend, is_epoch_over};
use crate::{
    connection::{client::Client, fault::Fault, refusal::Reason, retry::CallError},
    ingest::{
        append_error::AppendError,
        journal::{BatchStatus, Purpose, Submission},
    },
};

impl Collector {
    /// Retries a batch of the open epoch until it is acknowledged.
    pub(super) async fn deliver(
        &mut self,
        submission: Submission,
    ) -> Result<v1::AppendResponse, AppendError> {
        let Some(batch) = self.signed_batch(submission) else {
            return Err(self.taken_over());
        };

        let receipt = send(&self.client, &batch)
            .await
            .map_err(|error| self.handle_send_error(error))?;
        self.acknowledge(submission, &batch, receipt)
    }

    /// Sends the only pending batch, to the successor if its log ends first.
    pub(super) async fn deliver_anywhere(
        &mut self,
        submission: Submission,
    ) -> Result<Vec<v1::AppendResponse>, AppendError> {
        let sent = self.deliver(submission).await;
        self.or_migrate(sent.map(|receipt| vec![receipt])).await
    }

    /// Handles a failure to send a batch of the open epoch. A permanently refused batch may still
    /// be in flight through another node, so its position is not reused, and the next call starts a
    /// new epoch.
    pub(super) fn handle_send_error(&mut self, error: CallError) -> AppendError {
        if self.drop_refused_payloads(&error) {
            self.chain = ChainState::Unopened;
            return error.into();
        }

        match error {
            CallError::Refused(refusal) if is_epoch_over(&Fault::Refused(refusal.clone())) => {
                self.taken_over()
            }
            CallError::Refused(_) => {
                self.chain = ChainState::Unopened;
                error.into()
            }
            // No node serves the batch's log. Reopening the lane shows whether the batch was
            // accepted.
            CallError::GaveUp { .. } if error.has_reason(Reason::LogNotHere) => {
                self.chain = ChainState::Unopened;
                error.into()
            }
            CallError::GaveUp { .. } => error.into(),
        }
    }

    /// Retries the batches of earlier epochs in order, now that those are fenced. A batch that the
    /// ledger does not have becomes an orphan.
    pub(super) async fn settle_signed(
        &mut self,
        receipts: &mut Vec<v1::AppendResponse>,
    ) -> Result<(), AppendError> {
        for (submission, batch) in self.signed_batches() {
            match send(&self.client, &batch).await {
                Ok(receipt) => receipts.push(self.acknowledge(submission, &batch, receipt)?),
                Err(CallError::Refused(refusal)) if is_not_in_the_log(refusal.reason) => {
                    self.journal.orphaned(submission).await?
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    pub(super) fn signed_batches(&self) -> Vec<(Submission, v1::Batch)> {
        let signed = self
            .journal
            .state()
            .waiting()
            .filter(|(_, waiting)| waiting.status == BatchStatus::Signed);
        signed
            .map(|(submission, waiting)| (submission, waiting.batch.clone()))
            .collect()
    }

    /// Records a receipt, unless its log had ended.
    pub(super) fn acknowledge(
        &mut self,
        submission: Submission,
        batch: &v1::Batch,
        receipt: v1::AppendResponse,
    ) -> Result<v1::AppendResponse, AppendError> {
        self.check_log(&receipt)?;
        self.write_receipt(submission, batch, receipt)
    }

    /// Records a receipt, after checking that it matches the batch.
    pub(super) fn write_receipt(
        &mut self,
        submission: Submission,
        batch: &v1::Batch,
        receipt: v1::AppendResponse,
    ) -> Result<v1::AppendResponse, AppendError> {
        check_receipt(batch, &receipt)?;
        self.claim_content(&batch.events, &receipt);

        let purpose = self
            .journal
            .state()
            .waiting_at(submission)
            .map(|waiting| waiting.purpose.clone());
        self.journal.acknowledged(submission, receipt.clone())?;

        match &purpose {
            Some(Purpose::Resolve(intent)) => self.rejected_outcomes.record(&[*intent], &receipt),
            Some(Purpose::Shared(intents)) => self.rejected_outcomes.record(intents, &receipt),
            _ => (),
        }
        if purpose == Some(Purpose::Record) {
            if let Some(last) = &mut self.last_acknowledged {
                *last = SingleAppend::new(batch, &receipt);
            }
            self.unreported.push((submission, receipt.clone()));
        }
        if let Some(migration) = &mut self.migration
            && !matches!(purpose, Some(Purpose::ReportLoss(_)))
        {
            migration.receipts.push(receipt.clone());
        }

        Ok(receipt)
    }

    pub(super) fn signed_batch(&self, submission: Submission) -> Option<v1::Batch> {
        self.journal
            .state()
            .waiting_at(submission)
            .map(|waiting| waiting.batch.clone())
    }

    pub(super) fn taken_over(&mut self) -> AppendError {
        let ours = self.journal.state().epoch();
        self.pipeline = None;
        self.migration = None;
        self.chain = ChainState::TakenOver(ours);
        AppendError::TakenOver { ours }
    }
}

pub(super) async fn send(
    client: &Client,
    batch: &v1::Batch,
) -> Result<v1::AppendResponse, CallError> {
    let call = |link: crate::Link| {
        let request = v1::AppendRequest {
            batch: Some(batch.clone()),
        };
        async move { link.ingest_api().append(request).await }
    };
    client.call(call).await
}

pub(super) fn check_receipt(
    batch: &v1::Batch,
    receipt: &v1::AppendResponse,
) -> Result<(), AppendError> {
    if (receipt.epoch, receipt.sequence, receipt.events.len())
        == (batch.epoch, batch.sequence, batch.events.len())
    {
        return Ok(());
    }

    Err(AppendError::WrongReceipt {
        expected_epoch: batch.epoch,
        expected_sequence: batch.sequence,
        epoch: receipt.epoch,
        sequence: receipt.sequence,
    })
}

/// Returns whether the refusal of a batch of a fenced epoch proves that the ledger does not have
/// it, and so never will. The ledger checks for a duplicate before it checks the key and position,
/// and it never accepted a malformed or inauthentic batch. Other refusals concern the collector, or
/// come from a node that does not know it yet.
pub(super) fn is_not_in_the_log(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::EpochFenced
            | Reason::EpochClosed
            | Reason::KeyNotRegistered
            | Reason::Equivocation
            | Reason::Malformed
            | Reason::TooLarge
            | Reason::WeakKey
            | Reason::SignatureDoesNotVerify
    )
}
