//! The layout of a record in a segment file.
//!
//! ```text
//! record = length (4 bytes) | id (8) | CRC-32 (4) | tag (8) | CRC-32 (4) | key (32) | ciphertext (length)
//! ```
//!
//! The first checksum covers the record's offset too, so a reader finds the next record after any
//! damage. The cipher authenticates the rest.

use std::io;

use super::{RecordId, SealingKey};

pub(super) const TAG_OFFSET: u64 = 16;
pub(super) const KEY_OFFSET: u64 = 28;
pub(super) const HEADER_BYTES: usize = 60;
/// Not zeros, which is what a failing disk returns.
pub(super) const DESTROYED_KEY: [u8; 32] = [0xdd; 32];
const NO_TAG: u64 = u64::MAX;

/// A record as it is read.
pub(super) enum Record {
    Intact {
        id: RecordId,
        tag: Option<u64>,
        plaintext: Vec<u8>,
    },
    Removed,
    Damaged,
}

/// Encrypts a record for an offset.
pub(super) fn encode(
    offset: u64,
    id: RecordId,
    tag: Option<u64>,
    mut plaintext: Vec<u8>,
) -> io::Result<Vec<u8>> {
    let key = SealingKey::seal(&mut plaintext)?;
    Ok([
        &frame(offset, plaintext.len(), id)?[..],
        &encode_tag(tag),
        key.as_bytes(),
        &plaintext,
    ]
    .concat())
}

pub(super) fn encode_tag(tag: Option<u64>) -> Vec<u8> {
    let tag = tag.unwrap_or(NO_TAG).to_be_bytes();
    [&tag[..], &crc32fast::hash(&tag).to_be_bytes()].concat()
}

/// Returns a removed record of `bytes` in all, which overwrites whatever key a damaged one holds.
/// `None` if no record is so short.
pub(super) fn filler(offset: u64, bytes: usize) -> io::Result<Option<Vec<u8>>> {
    let Some(length) = bytes.checked_sub(HEADER_BYTES) else {
        return Ok(None);
    };
    Ok(Some(
        [
            &frame(offset, length, RecordId(0))?[..],
            &encode_tag(None),
            &DESTROYED_KEY,
            &vec![0; length],
        ]
        .concat(),
    ))
}

/// Reads the record at the start of `bytes`, and returns its size too. Damage reaches to the next
/// intact frame.
pub(super) fn decode(offset: u64, bytes: &[u8]) -> (Record, usize) {
    let framed = parse_frame(offset, bytes)
        .and_then(|(length, id)| Some((bytes.get(..HEADER_BYTES + length)?, id)));
    let Some((record, id)) = framed else {
        let is_frame = |skipped: &usize| {
            parse_frame(offset + *skipped as u64, bytes.split_at(*skipped).1).is_some()
        };
        return (
            Record::Damaged,
            (1..bytes.len()).find(is_frame).unwrap_or(bytes.len()),
        );
    };
    (open(id, record).unwrap_or(Record::Damaged), record.len())
}

fn open(id: RecordId, record: &[u8]) -> Option<Record> {
    let (_, rest) = record.split_first_chunk::<16>()?;
    let (tag_field, rest) = rest.split_first_chunk::<12>()?;
    let (key, ciphertext) = rest.split_first_chunk::<32>()?;
    if *key == DESTROYED_KEY {
        return Some(Record::Removed);
    }

    let tag = Some(u64::from_be_bytes(*tag_field.first_chunk()?)).filter(|tag| *tag != NO_TAG);
    let plaintext = SealingKey::from_bytes(key)?.open(ciphertext.to_vec())?;
    (encode_tag(tag) == tag_field).then_some(Record::Intact { id, tag, plaintext })
}

fn frame(offset: u64, length: usize, id: RecordId) -> io::Result<Vec<u8>> {
    let fields = [
        &u32::try_from(length)
            .map_err(io::Error::other)?
            .to_be_bytes()[..],
        &id.0.to_be_bytes(),
    ]
    .concat();
    Ok([&fields[..], &checksum(offset, &fields)].concat())
}

fn parse_frame(offset: u64, bytes: &[u8]) -> Option<(usize, RecordId)> {
    let (fields, rest) = bytes.split_first_chunk::<12>()?;
    let length = u32::from_be_bytes(*fields.first_chunk()?);
    let id = u64::from_be_bytes(*fields.last_chunk()?);
    (checksum(offset, fields) == *rest.first_chunk()?).then_some((length as usize, RecordId(id)))
}

fn checksum(offset: u64, fields: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&offset.to_be_bytes());
    hasher.update(fields);
    hasher.finalize().to_be_bytes()
}
