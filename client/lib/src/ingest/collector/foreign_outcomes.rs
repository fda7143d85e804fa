//! Keeps two copies of a journal from each reporting on the same intent.
//!
//! Until one of two clones is found stale, both may use a lane for proposals. Each opening shows
//! whether the other has appended since, and fences it, so the list of its outcomes is complete.

use std::collections::HashMap;

use proofline_proto::v1::{self, OutcomeStatus, event::Body};
use prost::Message as _;

use super::{Collector, proposals::is_placeholder};
use crate::{
    connection::retry::CallError,
    ingest::{
        append_error::AppendError,
        journal::Purpose,
        lane::ChainPosition,
        lane_events::{LaneCursor, LaneEventReader},
    },
};

/// Returns whether an outcome adds nothing to the one logged for the same intent. Only a caller's
/// own report after UNKNOWN or CANCELLED adds something.
pub fn is_outcome_redundant(status: OutcomeStatus, logged: OutcomeStatus) -> bool {
    is_placeholder(status) || !is_placeholder(logged)
}

impl Collector {
    /// Drops pending outcomes that the lane already has. `log` is the journal's log before the lane
    /// was `opened`.
    pub(super) async fn drop_foreign_outcomes(
        &mut self,
        log: u32,
        opened: &ChainPosition,
    ) -> Result<(), AppendError> {
        let state = self.journal.state();
        let acknowledged = state.acknowledged().unwrap_or(LaneCursor::START.batch);
        let has_pending = state.allowed().next().is_some() || state.waiting_count() > 0;
        if !self.is_granted_lane() || !has_pending || opened.last() <= acknowledged {
            return Ok(());
        }

        let cursor = LaneCursor {
            log,
            batch: acknowledged,
        };
        let logged = self.logged_outcomes(cursor, opened).await?;

        let state = self.journal.state();
        let mut redundant = Vec::new();
        for (submission, allowed) in state.allowed() {
            let intent = v1::Event::decode(allowed.event.clone()).ok();
            match intent.and_then(|intent| logged.get(&intent.event_id)) {
                // A caller here may still report what really happened.
                Some(status) if is_placeholder(*status) && self.permitted.contains(&submission) => {
                    self.given_up_elsewhere.insert(submission);
                }
                Some(_) => redundant.push(submission),
                None => {}
            }
        }

        for (submission, waiting) in state
            .waiting()
            .filter(|(_, waiting)| matches!(waiting.purpose, Purpose::Resolve(_)))
        {
            let event = waiting
                .batch
                .events
                .first()
                .and_then(|event| v1::Event::decode(event.clone()).ok());
            if let Some(Body::ActionOutcome(outcome)) = event.and_then(|event| event.body)
                && logged
                    .get(&outcome.intent_event_id)
                    .is_some_and(|logged| is_outcome_redundant(outcome.status(), *logged))
            {
                redundant.push(submission);
            }
        }

        for submission in redundant {
            self.journal.superseded(submission)?;
        }
        Ok(())
    }

    /// Returns the status of the last outcome of each intent after `cursor`.
    async fn logged_outcomes(
        &self,
        cursor: LaneCursor,
        opened: &ChainPosition,
    ) -> Result<HashMap<Vec<u8>, OutcomeStatus>, CallError> {
        let mut reader = LaneEventReader::new(&self.client, self.signer.name(), cursor);
        let mut logged = HashMap::new();
        let read = async {
            while let Some(page) = reader.next_page_until(opened.last()).await? {
                logged.extend(
                    page.into_iter()
                        .map(|event| (event.intent_event_id.clone(), event.status())),
                );
            }
            Ok(())
        };

        match read.await {
            Err(error) if !LaneEventReader::is_unlistable(&error) => return Err(error),
            // A duplicate outcome is better than none.
            Err(error) => {
                tracing::warn!(%error, lane = %self.signer.name(), "another process used the lane, and may have reported the same outcomes")
            }
            Ok(()) => {}
        }
        Ok(logged)
    }
}
