//! Opens epochs, and signs batches at the next position of the lane's chain.

use super::{ChainState, Collector, DraftBatch};
use crate::ingest::{
    append_error::AppendError,
    journal::{Journal, Submission},
    lane::{ChainPosition, new_nonce},
};

impl Collector {
    /// Signs the next batch of the open chain. On return: it is on disk.
    pub(super) async fn sign(&mut self, draft: DraftBatch) -> Result<Submission, AppendError> {
        let submission = self.write_signed(draft)?;
        self.journal.sync().await?;
        Ok(submission)
    }

    pub(super) async fn sign_as(
        &mut self,
        submission: Submission,
        draft: DraftBatch,
    ) -> Result<(), AppendError> {
        self.write_as(submission, draft)?;
        Ok(self.journal.sync().await?)
    }

    /// Signs the next batch and writes it to the journal without syncing: it survives a process
    /// crash, but not yet a system crash.
    pub(super) fn write_signed(&mut self, draft: DraftBatch) -> Result<Submission, AppendError> {
        let submission = self.journal.state().next_submission();
        self.write_as(submission, draft)?;
        Ok(submission)
    }

    fn write_as(
        &mut self,
        submission: Submission,
        mut draft: DraftBatch,
    ) -> Result<(), AppendError> {
        let position = match &self.chain {
            ChainState::Open(position) => position,
            ChainState::Unopened => return Err(AppendError::NotOpen),
            ChainState::TakenOver(ours) => return Err(AppendError::TakenOver { ours: *ours }),
        };

        if let Some(content) = &self.content {
            let callers = draft
                .callers
                .iter()
                .map(String::as_str)
                .chain(std::iter::repeat(""));
            for (event, caller) in draft.events.iter_mut().zip(callers) {
                content.admit(event, caller);
            }
        }

        if let Some(first) = draft.events.first_mut() {
            self.mark(first);
        }

        let is_closing = draft.events.is_empty();
        let (batch, next) = self.signer.sign(position, draft.events)?;

        // The position counts as used from here on, even if the write fails.
        self.chain = if is_closing {
            ChainState::Unopened
        } else {
            ChainState::Open(next)
        };

        let write = if draft.is_stored {
            Journal::signed_without_sync
        } else {
            Journal::signed
        };
        Ok(write(
            &mut self.journal,
            submission,
            batch,
            &draft.sources,
            &draft.purpose,
        )?)
    }

    /// Reopens the lane, which fences every earlier epoch.
    pub(super) async fn open_lane(&mut self) -> Result<ChainPosition, AppendError> {
        // Boxed, so that this rare path does not enlarge the future of every append.
        let pseudonym_key = Box::pin(self.check_keys()).await?;

        let nonce = new_nonce()?;
        let nonce = self
            .migration
            .as_mut()
            .map_or(nonce, |migration| *migration.nonce.get_or_insert(nonce));

        let opened = self
            .signer
            .open_with(&self.client, nonce, &pseudonym_key)
            .await;
        if let Some(migration) = &mut self.migration {
            migration.nonce = None;
        }
        Ok(opened?)
    }

    /// Records a new epoch in the journal's log.
    pub(super) fn begin_epoch(&mut self, position: &ChainPosition) -> Result<(), AppendError> {
        let known = self.journal.state().epoch();
        if position.epoch <= known {
            return Err(AppendError::EpochNotNew {
                opened: position.epoch,
                known,
            });
        }

        self.journal.opened(position.epoch)?;
        let Some(lost) = self.lost_before(position) else {
            return Ok(());
        };

        let (epoch, sequence) = position.last();
        self.journal.lost_after(epoch, sequence)?;
        Err(lost)
    }

    /// Returns an error if an acknowledged batch is missing from the newly opened lane.
    pub(super) fn lost_before(&self, position: &ChainPosition) -> Option<AppendError> {
        let (epoch, sequence) = position.last();
        let (acknowledged_epoch, acknowledged_sequence) = self
            .journal
            .state()
            .acknowledged()
            .filter(|known| *known > (epoch, sequence))?;
        Some(AppendError::AcknowledgedAndLost {
            acknowledged_epoch,
            acknowledged_sequence,
            epoch,
            sequence,
        })
    }
}
