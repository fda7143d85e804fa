//! After the loss of a majority, reports in the successor that this lane had receipts for more than
//! survived.
//!
//! The journal records the loss with the migration, and forgets it with the batch that reports it.
//! So it is reported once, across crashes.

use proofline_proto::{feature::Feature, v1};
use proofline_util::clock;

use super::{ChainState, Collector, DraftBatch};
use crate::ingest::{append_error::AppendError, journal::Purpose, lane::Epoch};

impl Collector {
    /// Moves a lane beyond a log that is known to have ended in a loss, and reports its lost
    /// events. Appending does this automatically; call it for a lane that is idle, after
    /// [`crate::Client::learn_logs`].
    pub async fn report_losses(&mut self) -> Result<(), AppendError> {
        if !self.may_have_unreported_loss() {
            return Ok(());
        }

        self.is_loss_report_deferred = false;
        self.flush_all().await?;

        // While the ledger cannot take the report, opening a lane again would only add entries.
        if self.is_outdated() || self.next_loss_report().await?.is_some() {
            self.ready().await?;
            self.catch_up().await?;
        }
        Ok(())
    }

    /// Reports the losses of a lane that this process does not use, and leaves no epoch open.
    pub(crate) async fn report_losses_and_close(mut self) -> Result<(), AppendError> {
        self.report_losses().await?;
        if matches!(self.chain, ChainState::Open(_)) {
            self.close().await?;
        }
        Ok(())
    }

    pub(crate) fn may_have_unreported_loss(&self) -> bool {
        let state = self.journal.state();
        let losses = self.client.known_logs().losses_since(state.successor());
        (!losses.is_empty() && self.epoch() > Epoch(0)) || !state.unreported_losses().is_empty()
    }

    /// Returns `None` if there is nothing to report, or the ledger cannot take it yet.
    pub(super) async fn next_loss_report(&mut self) -> Result<Option<DraftBatch>, AppendError> {
        if self.is_loss_report_deferred {
            return Ok(None);
        }
        let Some(report) = self.journal.state().unreported_losses().first().copied() else {
            return Ok(None);
        };

        let lane = self.signer.name();
        let request = v1::GetCollectorHeadRequest {
            collector_id: lane.collector_id.clone(),
            lane: lane.lane,
        };
        let head = self.client.send(&request).await?;
        let registration = match head.registration {
            Some(registration) if Feature::LossReports.is_in(head.apply_version) => registration,
            _ => {
                self.is_loss_report_deferred = true;
                return Ok(None);
            }
        };

        let event = v1::Event {
            event_id: uuid::Uuid::now_v7().as_bytes().to_vec(),
            tenant_id: registration.tenant_id,
            observed_unix_ns: clock::now_unix_ns(),
            vantage: registration.vantages.first().copied().unwrap_or_default(),
            attribution: Some(v1::Attribution {
                unattributed: v1::UnattributedReason::SystemInternal.into(),
                ..Default::default()
            }),
            body: Some(v1::event::Body::LossReport(report)),
            ..Default::default()
        };
        Ok(Some(DraftBatch::alone(
            &event,
            Purpose::ReportLoss(report.log),
        )))
    }
}
