//! A command is used once: its nonce is remembered until it has expired.

use proofline_proto::v1;

use crate::ids::{EntryIndex, UnixNanos};
use crate::key;
use crate::store::{Direction, KeyRange, Store, StoreFault, Table};
use crate::writes::Writes;

/// Nonces that one command removes at most, once their commands have expired.
const EXPIRED_NONCES_MAX: usize = 256;

fn row_key(of: &v1::SignedCommand) -> Vec<u8> {
    key::command_nonce(UnixNanos(of.expires_unix_ns), &of.nonce)
}

/// Returns the entry that a command with the same nonce became.
pub(crate) fn used_by<S: Store>(writes: &Writes<'_, S>, of: &v1::SignedCommand) -> Result<Option<EntryIndex>, StoreFault> {
    let key = row_key(of);
    let Some(at) = writes.bytes(Table::CommandNonces, &key)? else { return Ok(None) };
    let at = at.as_slice().try_into().map(u64::from_be_bytes);
    at.map(|at| Some(EntryIndex(at))).map_err(|_| StoreFault::Damaged { table: Table::CommandNonces, key })
}

/// Takes note of the nonce of a command that becomes entry `index`, and forgets nonces that can no longer be used.
pub(crate) fn remember<S: Store>(
    writes: &mut Writes<'_, S>,
    of: &v1::SignedCommand,
    index: EntryIndex,
    now: UnixNanos,
) -> Result<(), StoreFault> {
    forget_expired(writes, now)?;
    writes.put_bytes(Table::CommandNonces, row_key(of), index.0.to_be_bytes());
    Ok(())
}

/// Removes nonces of commands that have expired: the oldest first, and the same ones however commands are grouped.
fn forget_expired<S: Store>(writes: &mut Writes<'_, S>, now: UnixNanos) -> Result<(), StoreFault> {
    let range = KeyRange { from: &[], to: &key::command_nonce(UnixNanos(now.0.saturating_add(1)), &[]) };
    let removed = writes.removed(Table::CommandNonces);
    let rows = writes.store().scan(Table::CommandNonces, range, Direction::Ascending, EXPIRED_NONCES_MAX + removed.len())?;
    for row in rows.into_iter().filter(|row| !removed.contains(&row.key)).take(EXPIRED_NONCES_MAX) {
        writes.remove(Table::CommandNonces, row.key);
    }
    Ok(())
}
