//! Who read evidence: an entry, signed by the node that answered, before anything is answered.

use proofline_proto::v1;
use v1::entry_core::Body;

use crate::commands::registry;
use crate::halt::Halt;
use crate::hash::reading_digest;
use crate::ids::{EntryIndex, UnixNanos};
use crate::key;
use crate::log::Draft;
use crate::prepare::PreparedAccess;
use crate::state::Ledger;
use crate::store::{Store, StoreFault, Table};
use crate::writes::Writes;

/// Records an access that a registered node vouches for. Reading the log is recorded once an hour for each reader and purpose:
/// later ones of that hour are answered with the first.
pub(crate) fn record<S: Store>(ledger: &mut Ledger, writes: &mut Writes<'_, S>, prepared: &PreparedAccess) -> Result<EntryIndex, Halt> {
    let it = &prepared.access;
    registry::check_node(writes, it.node_id, &it.public_key)?;
    if it.kind() == v1::AccessKind::LogRead {
        let hour = key::command_nonce(hour_end(ledger.log.now()), &reading_digest(&it.reader, &it.purpose).0);
        if let Some(at) = writes.bytes(Table::CommandNonces, &hour)? {
            let at = at.as_slice().try_into().map(u64::from_be_bytes);
            return Ok(at.map(EntryIndex).map_err(|_| StoreFault::Damaged { table: Table::CommandNonces, key: hour })?);
        }
        writes.put_bytes(Table::CommandNonces, hour, ledger.log.next().0.to_be_bytes());
    }
    Ok(ledger.log.append(writes, Draft::of(Body::AccessRecorded(it.clone()))))
}

const HOUR_NS: u64 = 3_600 * 1_000_000_000;

/// Until when a reading is remembered, beside the nonces of commands, which are shorter. It is forgotten as they are.
fn hour_end(now: UnixNanos) -> UnixNanos {
    UnixNanos((now.0 / HOUR_NS + 1).saturating_mul(HOUR_NS))
}
