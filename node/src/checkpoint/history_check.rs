//! Checks in the background what a node took on a quorum's word: the entries before that
//! checkpoint, and the lists of the key index. A failure stops the node.

use std::{sync::Arc, time::Instant};

use proofline_ledger::{StoreFault, Table, received_index};

use super::{
    recheck::{RecheckError, SnapshotRecheck},
    snapshot_check::{
        LOG_INTERVAL, STEP, SnapshotAuthenticator, UnverifiedSnapshot, blocking, not_recorded,
        unreadable, verify_slice,
    },
};
use crate::{
    failure::Failure,
    storage::{history::UncheckedHistory, state::StateDb},
};

impl SnapshotAuthenticator {
    /// Runs until all is checked, or another snapshot arrives.
    pub(super) async fn check_history(
        &mut self,
        snapshot: UnverifiedSnapshot,
    ) -> Result<(), Failure> {
        self.check_entries(snapshot).await?;

        // The indexer first accepts a received index, or discards it.
        let is_open = tokio::select! {
            confirmed = self.confirmed.wait_for(|known| known.restored_size == Some(snapshot.restored_size)) => confirmed.is_ok(),
            _ = self.progress.wait_for(|seen| UnverifiedSnapshot::in_state(seen) != snapshot) => false,
        };

        let mut has_more = is_open;
        while has_more && !self.is_superseded(snapshot) {
            let state = self.state.view();
            has_more = blocking(move || check_lists(&state)).await??;
        }
        Ok(())
    }

    async fn check_entries(&self, snapshot: UnverifiedSnapshot) -> Result<(), Failure> {
        let mut walk: Option<SnapshotRecheck> = None;
        let mut logged_at = Instant::now();

        while let Some(UncheckedHistory { checked, until }) = self.quorum.history.unchecked() {
            // A node that joins after a log's end does not check that log either.
            let state = self.state.view();
            if state.log() != until.size.log() {
                return self.record(None).await;
            }

            let (genesis, begun) = (self.quorum.genesis.clone(), walk.take());
            let step = blocking(move || verify_slice(&state, begun, genesis, checked, until));
            let step = step.await?;
            if self.is_superseded(snapshot) {
                return Ok(());
            }

            let (further, checked) = step.map_err(|error| match error {
                RecheckError::Store(fault) => unreadable(&fault),
                error => false_history(&error),
            })?;
            let left = (!further.is_done()).then_some(UncheckedHistory { checked, until });
            self.record(left).await?;
            walk = Some(further);

            if left.is_none() {
                tracing::info!(entries = %until.size, "the history before the snapshot is checked");
            } else if logged_at.elapsed() >= LOG_INTERVAL {
                tracing::info!(checked = %checked.size, of = %until.size, "checking the history before the snapshot");
                logged_at = Instant::now();
            }
        }
        Ok(())
    }

    pub(super) async fn record(&self, unchecked: Option<UncheckedHistory>) -> Result<(), Failure> {
        let history = self.quorum.history.clone();
        let recorded = blocking(move || history.set_unchecked(unchecked)).await?;
        recorded.map_err(|error| not_recorded(&error))
    }
}

/// Checks lists for one time slice, and returns whether there were any.
fn check_lists(state: &Arc<StateDb>) -> Result<bool, Failure> {
    let until = Instant::now() + STEP;
    let progress = received_index::check_lists(&state.frozen(), || Instant::now() >= until);
    let progress = progress.map_err(|fault| match fault {
        StoreFault::Damaged { table, .. } if Table::OF_ONE_NODE.contains(&table) => {
            false_history(&fault)
        }
        fault => unreadable(&fault),
    })?;

    let Some(progress) = progress else {
        return Ok(false);
    };
    let written = state.write_own(progress);
    written.map(|()| true).map_err(|error| not_recorded(&error))
}

fn false_history(why: &dyn std::error::Error) -> Failure {
    Failure::FalseHistory {
        reason: why.to_string(),
    }
}
