//! Records the leader's state commitment: the map root and the state digest.
//!
//! It is only a claim. Each node verifies it independently before cosigning a tree that covers it.

use crate::state::Tx;
use proofline_proto::feature::Feature;
use proofline_proto::v1::entry_core::Body;
use prost::Message;

use crate::ids::EntryIndex;
use crate::index::link_keys;
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::prepare::PreparedCommitment;
use crate::state::blocked_calls;
use crate::state::idle_sessions;
use crate::state::log::{EntryDraft, Log};
use crate::storage::key;
use crate::storage::store::Table;

/// Records a commitment that covers existing entries and advances past the previous one. If the log
/// is ending, its last entry follows.
pub(crate) fn commit(
    tx: &mut Tx<'_, '_>,
    prepared: &PreparedCommitment,
) -> Result<EntryIndex, ApplyError> {
    let mut commitment = prepared.commitment.clone();
    let committed = tx.ledger.log.committed;
    if commitment.size <= committed || commitment.size > tx.ledger.log.size().0 {
        return Err(Refusal::CommitmentOutOfPlace {
            size: commitment.size,
            committed,
            tree_size: tx.ledger.log.size(),
        }
        .into());
    }

    tx.ledger.log.committed = commitment.size;
    commitment.clock_unix_ns = end_misdated_stretch(&mut tx.ledger.log, commitment.clock_unix_ns);
    commitment.links_from = Feature::Relations
        .is_in(tx.ledger.log.version)
        .then(|| link_keys::links_from(tx.writes))
        .transpose()?;
    if tx.ledger.log.end.is_none() {
        idle_sessions::advance(tx.writes)?;
        blocked_calls::expire(tx.writes, tx.ledger.log.now())?;
    }

    tx.writes.put_bytes(
        Table::StateCommitments,
        key::entry(tx.ledger.log.next()),
        commitment.encode_to_vec(),
    );
    let index = tx.ledger.log.append(
        tx.writes,
        EntryDraft::from_body(Body::StateCommitment(commitment)),
    );

    if let Some(end) = tx.ledger.log.end.clone() {
        tx.ledger
            .log
            .append(tx.writes, EntryDraft::from_body(Body::LogEnded(end)));
    }
    Ok(index)
}

/// If the log ends with a repair of time, lets the misdated stretch last until now, and returns
/// that time; otherwise 0.
///
/// A leader proposes no `recorded` time. A replay does, because it cannot know the leader's clock.
fn end_misdated_stretch(log: &mut Log, recorded: u64) -> u64 {
    let clock = if recorded == 0 {
        log.proposed().0
    } else {
        recorded
    };
    let Some(stretch) = log.end.as_mut().and_then(|end| end.misdated.as_mut()) else {
        return 0;
    };

    stretch.until_unix_ns = stretch.until_unix_ns.max(clock);
    stretch.until_unix_ns
}
