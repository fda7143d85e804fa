//! Row keys. Integers are big-endian, strings carry their length, so that no key is a prefix of
//! another by accident.

use smallvec::SmallVec;

use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, Epoch, Lane, Position, Sequence, SessionOrdinal, UnixNanos};

/// The key of a table that has one row.
pub(crate) const SINGLE: &[u8] = b"";

/// A lookup key. Most are stored inline, without allocation.
pub(crate) type RowKey = SmallVec<u8, SHORT_BYTES>;

/// The longest key that is stored inline.
const SHORT_BYTES: usize = 96;

/// Joins the pieces of a key.
pub(crate) fn join(pieces: &[&[u8]]) -> RowKey {
    let mut short = [0; SHORT_BYTES];
    let mut unused = short.as_mut_slice();
    for piece in pieces {
        let Some((destination, rest)) = unused.split_at_mut_checked(piece.len()) else {
            return pieces.concat().into();
        };
        destination.copy_from_slice(piece);
        unused = rest;
    }
    let length = SHORT_BYTES - unused.len();
    let mut key = RowKey::from(short);
    key.truncate(length);
    key
}

/// The length prefix of a string. Identifiers are limited to ID_BYTES_MAX on input.
#[inline]
pub(crate) fn length(text: &str) -> [u8; 2] {
    u16::try_from(text.len()).unwrap_or(u16::MAX).to_be_bytes()
}

pub(crate) fn push_text(key: &mut RowKey, text: &str) {
    key.extend(length(text));
    key.extend(text.as_bytes());
}

pub(crate) fn text(one: &str) -> RowKey {
    join(&[&length(one), one.as_bytes()])
}

/// Tenant and an identifier within it.
pub(crate) fn scoped(tenant: &str, id: &str) -> RowKey {
    join(&[
        &length(tenant),
        tenant.as_bytes(),
        &length(id),
        id.as_bytes(),
    ])
}

/// The prefixes of the three kinds of rows in the table of operators. A signing key is under the
/// operator's id alone, whose length begins with a zero byte.
pub(crate) const SIGNING_KEYS: &[u8] = &[0];
pub(crate) const PASSKEYS: &[u8] = &[1];
const PASSKEY_OWNERS: &[u8] = &[2];

/// The key of an operator's passkeys.
pub(crate) fn passkeys(operator: &str) -> RowKey {
    join(&[PASSKEYS, &text(operator)])
}

/// The key of the operator for whom a public key was enrolled.
pub(crate) fn passkey_owner(public_key: &[u8]) -> RowKey {
    join(&[PASSKEY_OWNERS, public_key])
}

pub(crate) fn entry(index: EntryIndex) -> [u8; 8] {
    index.0.to_be_bytes()
}

/// The key for the proof of an earlier log's last entry. It sorts after every entry index in the
/// same table.
pub(crate) fn last_entry(log: u32) -> RowKey {
    join(&[&[u8::MAX], &log.to_be_bytes()])
}

/// The key for the proof of the entry that activated the rules, if that is in an earlier log. It is
/// in the same table.
pub(crate) const ACTIVATION: &[u8] = &[u8::MAX];

pub(crate) fn lane(collector: &str, lane: Lane) -> RowKey {
    let mut key = text(collector);
    key.extend(lane.0.to_be_bytes());
    key
}

pub(crate) fn lane_epoch(collector: &str, lane_id: Lane, epoch: Epoch) -> RowKey {
    let mut key = lane(collector, lane_id);
    key.extend(epoch.0.to_be_bytes());
    key
}

pub(crate) fn statement(
    collector: &str,
    lane_id: Lane,
    epoch: Epoch,
    sequence: Sequence,
) -> RowKey {
    let mut key = lane_epoch(collector, lane_id, epoch);
    key.extend(sequence.0.to_be_bytes());
    key
}

pub(crate) fn session_head(ordinal: SessionOrdinal) -> [u8; 8] {
    ordinal.0.to_be_bytes()
}

pub(crate) fn session_leaf(ordinal: SessionOrdinal, position: Position) -> [u8; 16] {
    pair(ordinal.0, position.0)
}

pub(crate) fn session_chunk(ordinal: SessionOrdinal, chunk: u64) -> [u8; 16] {
    pair(ordinal.0, chunk)
}

fn pair(first: u64, second: u64) -> [u8; 16] {
    let mut key = [0; 16];
    let (left, right) = key.split_at_mut(8);
    left.copy_from_slice(&first.to_be_bytes());
    right.copy_from_slice(&second.to_be_bytes());
    key
}

pub(crate) fn log_hash(level: u8, number: u64) -> [u8; 9] {
    let mut key = [level; 9];
    if let Some(tail) = key.last_chunk_mut::<8>() {
        *tail = number.to_be_bytes();
    }
    key
}

pub(crate) fn command_nonce(expires: UnixNanos, nonce: &[u8]) -> Vec<u8> {
    [&expires.0.to_be_bytes()[..], nonce].concat()
}

pub(crate) fn command(subject: &str, index: EntryIndex) -> RowKey {
    let mut key = text(subject);
    key.extend(index.0.to_be_bytes());
    key
}

/// The key prefix of an identity's grants of one role, for all tenants.
pub(crate) fn grants(spiffe_id: &str, role: i32) -> RowKey {
    let mut key = text(spiffe_id);
    key.extend(role.to_be_bytes());
    key
}

pub(crate) fn grant(spiffe_id: &str, role: i32, tenant: &str) -> RowKey {
    let mut key = grants(spiffe_id, role);
    push_text(&mut key, tenant);
    key
}

/// Parses the key of a grant.
pub(crate) fn parse_grant(key: &[u8]) -> Option<(String, i32, String)> {
    let (spiffe_id, rest) = split_text(key)?;
    let (role, rest) = rest.split_first_chunk()?;
    let (tenant, rest) = split_text(rest)?;
    rest.is_empty()
        .then(|| (spiffe_id, i32::from_be_bytes(*role), tenant))
}

fn split_text(key: &[u8]) -> Option<(String, &[u8])> {
    let (length, rest) = key.split_first_chunk()?;
    let (text, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
    Some((String::from_utf8(text.to_vec()).ok()?, rest))
}

/// The key of a queued message: its outlet, the change, and its ordinal among that change's
/// messages.
pub(crate) fn outbox(outlet: &str, index: EntryIndex, ordinal: u32) -> RowKey {
    let mut key = text(outlet);
    key.extend(index.0.to_be_bytes());
    key.extend(ordinal.to_be_bytes());
    key
}

/// Parses the entry index and ordinal from an [`outbox`] key.
pub(crate) fn parse_outbox(key: &[u8]) -> Option<(EntryIndex, u32)> {
    let (rest, ordinal) = key.split_last_chunk()?;
    let index = rest.last_chunk()?;
    Some((
        EntryIndex(u64::from_be_bytes(*index)),
        u32::from_be_bytes(*ordinal),
    ))
}

pub(crate) fn after_containment(containment: u64, index: EntryIndex) -> [u8; 16] {
    pair(containment, index.0)
}

pub(crate) fn delivery(outlet: &str, index: EntryIndex) -> RowKey {
    let mut key = text(outlet);
    key.extend(index.0.to_be_bytes());
    key
}

/// A block of the list of a key, by the key's hash.
pub(crate) fn key_block(hashed_key: &Hash, number: u64) -> Vec<u8> {
    [&hashed_key.0[..], &number.to_be_bytes()].concat()
}

/// A subtree of the list of a key, by the key's hash.
pub(crate) fn key_hash(hashed_key: &Hash, level: u8, number: u64) -> Vec<u8> {
    [&hashed_key.0[..], &[level], &number.to_be_bytes()].concat()
}

/// Returns the exclusive upper bound of all keys that begin with `prefix`.
pub(crate) fn prefix_end(prefix: &[u8]) -> RowKey {
    let mut key = RowKey::from(prefix);
    while let Some(last) = key.pop() {
        if last < u8::MAX {
            key.push(last + 1);
            return key;
        }
    }
    RowKey::from([u8::MAX; 64])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_concatenates_parts_of_any_length() {
        for length in [
            0,
            1,
            SHORT_BYTES - 4,
            SHORT_BYTES - 3,
            SHORT_BYTES - 2,
            SHORT_BYTES,
            600,
        ] {
            let long = vec![7; length];
            for pieces in [
                [&[1, 2][..], &long, &[3]],
                [&long[..], &[1], &[2, 3]],
                [&[1], &[2, 3], &long],
            ] {
                assert_eq!(join(&pieces).as_slice(), pieces.concat(), "{length}");
            }
        }
    }
}
