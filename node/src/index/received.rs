//! Decides whether a node keeps the key index that came with a snapshot.

use std::time::Instant;

use proofline_ledger::{StoreFault, received_index};
use tokio_util::sync::CancellationToken;

use super::IndexerError;
use crate::{checkpoint::quorum::Quorum, storage::state::StateDb};

/// Accepts a received index if it matches a commitment that a quorum has cosigned. Otherwise clears
/// it, so that it is rebuilt from the entries. A shutdown leaves the decision to the next start.
pub(super) fn settle(
    state: &StateDb,
    quorum: &Quorum,
    shutdown: &CancellationToken,
) -> Result<(), IndexerError> {
    let Some(commitment) = received_index::commitment(state)? else {
        return Ok(());
    };
    if !quorum.vouches_for(state, commitment)? {
        tracing::info!("no known quorum has cosigned the snapshot's key index: rebuilding it");
        return Ok(state.forget_own()?);
    }

    let began = Instant::now();
    let checked = received_index::check_map(state, commitment.map_root, || shutdown.is_cancelled());
    match checked {
        Ok(true) => {
            tracing::info!(size = %commitment.size, took = ?began.elapsed(), "the snapshot's key index matches its commitment");
            Ok(state.write_own(received_index::accept(state)?)?)
        }
        Ok(false) if shutdown.is_cancelled() => Ok(()),
        Ok(false) | Err(StoreFault::Damaged { .. }) => {
            tracing::error!(
                "the snapshot's key index differs from its commitment: rebuilding it. Examine the \
                 node that sent it"
            );
            Ok(state.forget_own()?)
        }
        Err(fault) => Err(fault.into()),
    }
}
