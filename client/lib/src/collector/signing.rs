//! The next place of the lane's chain, and what is signed there.

use super::{Chain, Collector, Draft};
use crate::{append_error::AppendError, journal::Submission, lane::ChainPosition};

impl Collector {
    /// Signs the next batch of the open chain. On return: it is on disk.
    pub(super) async fn sign(&mut self, draft: Draft) -> Result<Submission, AppendError> {
        let submission = self.write_signed(draft)?;
        self.journal.sync().await?;
        Ok(submission)
    }

    pub(super) async fn sign_as(&mut self, submission: Submission, draft: Draft) -> Result<(), AppendError> {
        self.write_as(submission, draft)?;
        Ok(self.journal.sync().await?)
    }

    /// Signs the next batch, and writes it to the journal: it outlives the process, but not yet the system.
    pub(super) fn write_signed(&mut self, draft: Draft) -> Result<Submission, AppendError> {
        let submission = self.journal.state().next_submission();
        self.write_as(submission, draft)?;
        Ok(submission)
    }

    fn write_as(&mut self, submission: Submission, draft: Draft) -> Result<(), AppendError> {
        let position = match &self.chain {
            Chain::Open(position) => position,
            Chain::Unopened => return Err(AppendError::NotOpen),
            Chain::TakenOver(ours) => return Err(AppendError::TakenOver { ours: *ours }),
        };
        let is_closing = draft.events.is_empty();
        let (batch, next) = self.signer.sign(position, draft.events)?;
        // The place counts as used from here on, whatever becomes of the write.
        self.chain = if is_closing { Chain::Unopened } else { Chain::Open(next) };
        Ok(self.journal.signed(submission, batch, &draft.sources, draft.purpose)?)
    }

    /// Opens the lane anew, which fences every epoch before.
    pub(super) async fn open_lane(&mut self) -> Result<ChainPosition, AppendError> {
        let position = self.signer.open(&self.client).await?;
        let known = self.journal.state().epoch();
        if position.epoch <= known {
            return Err(AppendError::EpochNotNew { opened: position.epoch, known });
        }
        self.journal.opened(position.epoch)?;
        let (epoch, sequence) = position.last();
        if let Some((acknowledged_epoch, acknowledged_sequence)) =
            self.journal.state().acknowledged().filter(|known| *known > (epoch, sequence))
        {
            self.journal.lost_behind(epoch, sequence)?;
            return Err(AppendError::AcknowledgedAndLost { acknowledged_epoch, acknowledged_sequence, epoch, sequence });
        }
        Ok(position)
    }
}
