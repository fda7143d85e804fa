//! One record of the Raft log: a Raft entry, chained to the one before it.
//!
//! ```text
//! version 1 | log id 24 | kind 1 | previous 32 | payload ... | chain hash 32
//! ```
//! The chain hash is BLAKE3 with the context of the log chain over everything before it. It is at
//! once the record's checksum and what the next record names as `previous`, so that a record can
//! neither change nor move nor go missing unnoticed.

use std::fmt;

use bytes::Bytes;

use super::{
    error::{RaftLogError, RecordDamage},
    layout::{ByteCursor, put_log_id},
};
use crate::raft_types::{Entry, EntryPayload, Group, LogId};

const CONTEXT: &str = "proofline/v1 raft log chain";
const VERSION: u8 = 1;
const HASH_BYTES: usize = 32;
const HEADER_BYTES: usize = 1 + 24 + 1 + HASH_BYTES;

/// Hash over a record and, through it, over every record before it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ChainHash(pub(super) [u8; HASH_BYTES]);

impl ChainHash {
    /// The predecessor hash of the first record.
    pub(super) const START: Self = Self([0; HASH_BYTES]);

    fn over(bytes: &[u8]) -> Self {
        Self(blake3::derive_key(CONTEXT, bytes))
    }

    /// Restarts the chain after `log_id`, whose record was never here: a snapshot replaced it.
    pub(super) fn anchor(log_id: &LogId) -> Self {
        let mut bytes = Vec::with_capacity(24);
        put_log_id(&mut bytes, log_id);
        Self::over(&bytes)
    }
}

impl fmt::Debug for ChainHash {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
    }
}

#[derive(Clone, Copy)]
#[repr(u8)]
enum RecordKind {
    Blank = 0,
    Group = 1,
    Membership = 2,
}

impl RecordKind {
    fn parse(byte: u8) -> Result<Self, RecordDamage> {
        match byte {
            0 => Ok(Self::Blank),
            1 => Ok(Self::Group),
            2 => Ok(Self::Membership),
            _ => Err(RecordDamage::Payload),
        }
    }
}

/// The chained part of a record whose checksum was verified.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChainLink {
    pub(super) log_id: LogId,
    pub(super) previous: ChainHash,
    pub(super) hash: ChainHash,
}

/// Encodes `entry` as the record that follows `previous`.
pub(super) fn encode(
    entry: &Entry,
    previous: ChainHash,
) -> Result<(Vec<u8>, ChainHash), RaftLogError> {
    let membership;
    let (kind, payload): (RecordKind, &[u8]) = match &entry.payload {
        EntryPayload::Blank => (RecordKind::Blank, &[]),
        EntryPayload::Normal(group) => (RecordKind::Group, group.bytes()),
        EntryPayload::Membership(members) => {
            let index = entry.log_id.index;
            membership = serde_json::to_vec(members)
                .map_err(|source| RaftLogError::Payload { index, source })?;
            (RecordKind::Membership, &membership)
        }
    };

    let mut record = Vec::with_capacity(HEADER_BYTES + payload.len() + HASH_BYTES);
    record.push(VERSION);
    put_log_id(&mut record, &entry.log_id);
    record.push(kind as u8);
    record.extend_from_slice(&previous.0);
    record.extend_from_slice(payload);

    let hash = ChainHash::over(&record);
    record.extend_from_slice(&hash.0);
    Ok((record, hash))
}

/// Verifies the record stored under `index` and returns its chain link.
pub(super) fn link(index: u64, record: &[u8]) -> Result<ChainLink, RecordDamage> {
    parse(index, record).map(|(link, _)| link)
}

/// Verifies the record stored under `index` and returns its entry. The payload is not copied.
pub(super) fn decode(index: u64, record: Vec<u8>) -> Result<Entry, RecordDamage> {
    let (ChainLink { log_id, .. }, kind) = parse(index, &record)?;
    let end = record.len().saturating_sub(HASH_BYTES);
    let payload = Bytes::from(record).slice(HEADER_BYTES..end);
    let payload = match kind {
        RecordKind::Blank => EntryPayload::Blank,
        RecordKind::Group => EntryPayload::Normal(Group::new(payload)),
        RecordKind::Membership => EntryPayload::Membership(
            serde_json::from_slice(&payload).map_err(|_| RecordDamage::Payload)?,
        ),
    };
    Ok(Entry { log_id, payload })
}

fn parse(index: u64, record: &[u8]) -> Result<(ChainLink, RecordKind), RecordDamage> {
    let (body, hash) = record
        .split_last_chunk::<HASH_BYTES>()
        .ok_or(RecordDamage::Short)?;
    let hash = ChainHash(*hash);
    if ChainHash::over(body) != hash {
        return Err(RecordDamage::Checksum);
    }
    let mut cursor = ByteCursor(body);
    if cursor.byte().ok_or(RecordDamage::Short)? != VERSION {
        return Err(RecordDamage::Version);
    }
    let log_id = cursor.log_id().ok_or(RecordDamage::Short)?;
    let kind = RecordKind::parse(cursor.byte().ok_or(RecordDamage::Short)?)?;
    let previous = ChainHash(cursor.array().ok_or(RecordDamage::Short)?);
    if log_id.index != index {
        return Err(RecordDamage::Misplaced);
    }
    Ok((
        ChainLink {
            log_id,
            previous,
            hash,
        },
        kind,
    ))
}

#[cfg(test)]
mod tests {

    use proofline_testing::assert_error;

    use super::*;
    use crate::raft_types::leader_id;

    fn entry(index: u64, payload: &'static [u8]) -> Entry {
        let log_id = LogId::new(leader_id(3, 2), index);
        Entry {
            log_id,
            payload: EntryPayload::Normal(Group::new(Bytes::from_static(payload))),
        }
    }

    #[test]
    fn record_round_trips() {
        let (record, hash) = encode(&entry(7, b"group"), ChainHash::START).unwrap();
        assert_eq!(link(7, &record).unwrap().hash, hash);
        assert_eq!(decode(7, record).unwrap(), entry(7, b"group"));
    }

    #[test]
    fn record_with_any_flipped_bit_is_damaged() {
        let (record, _) = encode(&entry(7, b"group"), ChainHash::START).unwrap();
        for bit in 0..record.len() * 8 {
            let mut flipped = record.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(link(7, &flipped).unwrap_err(), RecordDamage::Checksum);
        }
    }

    #[test]
    fn shortened_record_is_damaged() {
        let (record, _) = encode(&entry(7, b"group"), ChainHash::START).unwrap();
        for length in 0..record.len() {
            assert_error(link(7, &record[..length]), "Checksum|Short");
        }
    }

    #[test]
    fn record_at_the_wrong_index_is_damaged() {
        let (record, _) = encode(&entry(7, b"group"), ChainHash::START).unwrap();
        assert_eq!(link(8, &record).unwrap_err(), RecordDamage::Misplaced);
    }
}
