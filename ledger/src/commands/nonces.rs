//! Replay protection for commands: a nonce is stored until its command expires.

use proofline_proto::v1;

use crate::ids::{EntryIndex, UnixNanos};
use crate::storage::key;
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Maximum expired nonces that one command removes.
const EXPIRED_NONCES_MAX: usize = 256;

fn row_key(signed_command: &v1::SignedCommand) -> Vec<u8> {
    key::command_nonce(
        UnixNanos(signed_command.expires_unix_ns),
        &signed_command.nonce,
    )
}

/// Returns the entry of an earlier command with the same nonce.
pub(crate) fn used_by(
    writes: &WriteSet<'_>,
    signed_command: &v1::SignedCommand,
) -> Result<Option<EntryIndex>, StoreFault> {
    let key = row_key(signed_command);
    let Some(at) = writes.bytes(Table::CommandNonces, &key)? else {
        return Ok(None);
    };

    let at = at.as_slice().try_into().map(u64::from_be_bytes);
    at.map(|at| Some(EntryIndex(at)))
        .map_err(|_| Table::CommandNonces.damaged(&key))
}

/// Stores the nonce of the command that becomes entry `index`, and removes expired nonces.
pub(crate) fn remember(
    writes: &mut WriteSet<'_>,
    signed_command: &v1::SignedCommand,
    index: EntryIndex,
    now: UnixNanos,
) -> Result<(), StoreFault> {
    forget_expired(writes, now)?;
    writes.put_bytes(
        Table::CommandNonces,
        row_key(signed_command),
        index.0.to_be_bytes(),
    );
    Ok(())
}

/// Removes expired nonces, oldest first. The result does not depend on how commands are grouped.
fn forget_expired(writes: &mut WriteSet<'_>, now: UnixNanos) -> Result<(), StoreFault> {
    let range = KeyRange {
        from: &[],
        to: &key::command_nonce(UnixNanos(now.0.saturating_add(1)), &[]),
    };

    // The store still has the rows that this group removed, so the scan reads that many more.
    let removed = writes.removed(Table::CommandNonces);
    let rows = writes.store().scan(
        Table::CommandNonces,
        range,
        Direction::Ascending,
        EXPIRED_NONCES_MAX + removed.len(),
    )?;

    for row in rows
        .into_iter()
        .filter(|row| !removed.contains(&row.key))
        .take(EXPIRED_NONCES_MAX)
    {
        writes.remove(Table::CommandNonces, row.key);
    }
    Ok(())
}
