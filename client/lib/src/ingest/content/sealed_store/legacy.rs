//! Reads the segments of release 0.3.0, whose headers have no checksums.
//!
//! ```text
//! record = length (4 bytes) | id (8) | tag (8) | key (32) | ciphertext (length)
//! ```

use super::{RecordId, SealingKey, record::Record};

const NO_TAG: u64 = u64::MAX;

/// Returns the records of a segment. What follows an impossible length counts as one damaged
/// record, unless it is blank.
pub(super) fn records(mut segment: &[u8]) -> Vec<Record> {
    let mut records = Vec::new();
    while let Some((record, rest)) = split_record(segment) {
        records.push(record);
        segment = rest;
    }

    if segment.iter().any(|byte| *byte != 0) {
        records.push(Record::Damaged);
    }
    records
}

fn split_record(bytes: &[u8]) -> Option<(Record, &[u8])> {
    let (length, rest) = bytes
        .split_first_chunk()
        .filter(|(length, _)| **length != [0; 4])?;
    let (id, rest) = rest.split_first_chunk()?;
    let (tag, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_first_chunk::<32>()?;
    let (ciphertext, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    if *key == [0; 32] {
        return Some((Record::Removed, rest));
    }

    let id = RecordId(u64::from_be_bytes(*id));
    let tag = Some(u64::from_be_bytes(*tag)).filter(|tag| *tag != NO_TAG);
    let plaintext = SealingKey::from_bytes(key)?.open(ciphertext.to_vec());
    Some((
        plaintext.map_or(Record::Damaged, |plaintext| Record::Intact {
            id,
            tag,
            plaintext,
        }),
        rest,
    ))
}
