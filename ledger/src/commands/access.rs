//! Audit records of evidence access. The serving node signs an entry before it sends any response.

use crate::state::Tx;
use proofline_proto::units::HOUR_NS;
use proofline_proto::v1;
use v1::entry_core::Body;

use crate::commands::registry;
use crate::crypto::hash::log_read_digest;
use crate::ids::{EntryIndex, UnixNanos};
use crate::model::apply_error::ApplyError;
use crate::prepare::PreparedAccess;
use crate::state::log::EntryDraft;
use crate::storage::key;
use crate::storage::store::Table;

/// Records an access signed by a registered node. Log reads are deduplicated per reader, purpose
/// and hour: later ones return the first entry.
pub(crate) fn record(
    tx: &mut Tx<'_, '_>,
    prepared: &PreparedAccess,
) -> Result<EntryIndex, ApplyError> {
    let access = &prepared.access;
    registry::check_node(tx.writes, access.node_id, &access.public_key)?;

    if access.kind() == v1::AccessKind::LogRead {
        let hour_key = key::command_nonce(
            hour_end(tx.ledger.log.now()),
            &log_read_digest(&access.reader, &access.purpose).0,
        );
        if let Some(at) = tx.writes.bytes(Table::CommandNonces, &hour_key)? {
            let at = at.as_slice().try_into().map(u64::from_be_bytes);
            return Ok(at
                .map(EntryIndex)
                .map_err(|_| Table::CommandNonces.damaged(&hour_key))?);
        }

        tx.writes.put_bytes(
            Table::CommandNonces,
            hour_key,
            tx.ledger.log.next().0.to_be_bytes(),
        );
    }

    Ok(tx.ledger.log.append(
        tx.writes,
        EntryDraft::from_body(Body::AccessRecorded(access.clone())),
    ))
}

/// When the deduplication row of a log read expires. These rows share the table and the expiry
/// sweep of command nonces, whose keys are shorter.
fn hour_end(now: UnixNanos) -> UnixNanos {
    UnixNanos((now.0 / HOUR_NS + 1).saturating_mul(HOUR_NS))
}
