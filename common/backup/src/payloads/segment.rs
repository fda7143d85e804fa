//! A segment: encrypted payloads in one file, and in another a record for each, with its position
//! and its key.
//!
//! ```text
//! record = entry (8 bytes) | digest (32) | offset (4) | length (4) | state (4) | key (32) | CRC-32 (4)
//! ```
//!
//! Records have one size and their own checksums, so damage in either file costs only the payloads
//! that it touches.

use std::io;

use proofline_proto::v1::UploadedPayload;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use zeroize::Zeroizing;

const RECORD_BYTES: usize = 88;
const SALT_BYTES: usize = 32;

/// Whether a payload has a key, or why it has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyState {
    /// The segment holds the payload.
    Live = 1,
    /// It was erased, has expired, or is of an entry that the ledger lost.
    Destroyed = 2,
    /// Its collector never uploaded it.
    NeverUploaded = 3,
}

/// What a backup knows of one payload.
#[derive(Clone)]
pub struct KeyRecord {
    /// The entry that commits to it.
    pub index: u64,
    /// The digest of that commitment.
    pub digest: [u8; 32],
    /// Whether it has a key.
    pub state: KeyState,
    offset: u32,
    length: u32,
    key: Zeroizing<[u8; 32]>,
}

impl KeyRecord {
    /// Forgets the key. The key file must then be overwritten.
    pub fn destroy(&mut self) {
        self.state = KeyState::Destroyed;
        *self.key = [0; 32];
    }

    /// Decrypts the payload; `None` unless that gives what the digest commits to.
    pub fn open(&self, sealed: &[u8]) -> Option<UploadedPayload> {
        let mut text = Zeroizing::new(
            sealed
                .get(self.offset as usize..)?
                .get(..self.length as usize)?
                .to_vec(),
        );
        let plain = self
            .cipher()?
            .open_in_place(nonce(), Aad::empty(), &mut text)
            .ok()?;

        let (salt, content) = plain.split_at_checked(SALT_BYTES)?;
        let payload = UploadedPayload {
            index: self.index,
            digest: self.digest.to_vec(),
            salt: salt.to_vec(),
            content: content.to_vec(),
        };
        matches_digest(&payload).then_some(payload)
    }

    /// Encrypts the payload into its position.
    ///
    /// # Errors
    /// When it is another payload than the record's.
    pub fn seal_into(&self, sealed: &mut Vec<u8>, payload: &UploadedPayload) -> io::Result<()> {
        let wrong = || {
            io::Error::other(format!(
                "the payload of entry {} does not match its digest",
                self.index
            ))
        };
        if payload.digest != self.digest || !matches_digest(payload) {
            return Err(wrong());
        }
        let cipher = self.cipher().ok_or_else(wrong)?;

        let mut text = Zeroizing::new([&payload.salt[..], &payload.content].concat());
        let tag = cipher
            .seal_in_place_separate_tag(nonce(), Aad::empty(), &mut text)
            .map_err(|_| wrong())?;
        let ciphertext = [&text[..], tag.as_ref()].concat();

        let range = self.offset as usize..self.offset as usize + ciphertext.len();
        sealed.resize(sealed.len().max(range.end), 0);
        sealed.splice(range, ciphertext);
        Ok(())
    }

    fn cipher(&self) -> Option<LessSafeKey> {
        if self.state != KeyState::Live {
            return None;
        }
        let key = UnboundKey::new(&CHACHA20_POLY1305, &*self.key).ok()?;
        Some(LessSafeKey::new(key))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend(self.index.to_be_bytes());
        out.extend(self.digest);
        out.extend(
            [self.offset, self.length, self.state as u32]
                .into_iter()
                .flat_map(u32::to_be_bytes),
        );
        out.extend(*self.key);
        out.extend(crc32fast::hash(out.split_at(start).1).to_be_bytes());
    }

    fn decode(record: &[u8]) -> Option<Self> {
        let (fields, _) = record
            .split_last_chunk()
            .filter(|(fields, checksum)| crc32fast::hash(fields).to_be_bytes() == **checksum)?;
        let (index, rest) = fields.split_first_chunk()?;
        let (digest, rest) = rest.split_first_chunk()?;
        let (offset, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (state, key) = rest.split_first_chunk()?;

        let states = [KeyState::Live, KeyState::Destroyed, KeyState::NeverUploaded];
        Some(Self {
            index: u64::from_be_bytes(*index),
            digest: *digest,
            state: states
                .into_iter()
                .find(|known| *known as u32 == u32::from_be_bytes(*state))?,
            offset: u32::from_be_bytes(*offset),
            length: u32::from_be_bytes(*length),
            key: Zeroizing::new(key.try_into().ok()?),
        })
    }
}

/// The records of one segment.
#[derive(Clone, Default)]
pub struct KeyFile {
    /// `None` for a record that is damaged, or was blanked because of that. The others keep their
    /// positions.
    slots: Vec<Option<KeyRecord>>,
    is_damaged: bool,
}

impl KeyFile {
    /// Reads what is intact.
    pub fn decode(file: &[u8]) -> Self {
        let slots: Vec<_> = file.chunks(RECORD_BYTES).map(KeyRecord::decode).collect();
        let is_blank = |record: &[u8]| record.iter().all(|byte| *byte == 0);
        let is_damaged = file
            .chunks(RECORD_BYTES)
            .zip(&slots)
            .any(|(record, slot)| slot.is_none() && !is_blank(record));
        Self { slots, is_damaged }
    }

    /// Returns the file's bytes. A damaged record is blanked: it may still hold a key, which no
    /// erasure could name.
    pub fn encode(&self) -> Zeroizing<Vec<u8>> {
        let mut file = Zeroizing::new(Vec::with_capacity(self.slots.len() * RECORD_BYTES));
        for slot in &self.slots {
            match slot {
                Some(record) => record.encode(&mut file),
                None => file.extend([0; RECORD_BYTES]),
            }
        }
        file
    }

    /// Returns whether it was read with a damaged record.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// Returns the intact records.
    pub fn records(&self) -> impl Iterator<Item = &KeyRecord> {
        self.slots.iter().flatten()
    }

    /// Returns the records that have a key.
    pub fn live(&self) -> impl Iterator<Item = &KeyRecord> {
        self.records()
            .filter(|record| record.state == KeyState::Live)
    }

    /// Like [`Self::live`], for destroying keys.
    pub fn live_mut(&mut self) -> impl Iterator<Item = &mut KeyRecord> {
        self.slots
            .iter_mut()
            .flatten()
            .filter(|record| record.state == KeyState::Live)
    }
}

/// A segment that is being built.
#[derive(Default)]
pub struct Segment {
    /// The key file.
    pub keys: KeyFile,
    /// The sealed file.
    pub sealed: Vec<u8>,
}

impl Segment {
    /// Encrypts a payload under a new key.
    ///
    /// # Errors
    /// When it does not match its digest, the segment would exceed 4 GiB, or the system has no
    /// random numbers.
    pub fn add(&mut self, payload: &UploadedPayload) -> io::Result<()> {
        let mut record = keyless(payload.index, &payload.digest, KeyState::Live)?;
        record.offset = u32::try_from(self.sealed.len()).map_err(io::Error::other)?;
        record.length =
            u32::try_from(SALT_BYTES + payload.content.len() + CHACHA20_POLY1305.tag_len())
                .map_err(io::Error::other)?;
        getrandom::fill(&mut *record.key)?;

        record.seal_into(&mut self.sealed, payload)?;
        self.keys.slots.push(Some(record));
        Ok(())
    }

    /// Records why the backup does not have a payload.
    ///
    /// # Errors
    /// When the digest does not have 32 bytes.
    pub fn add_absent(&mut self, index: u64, digest: &[u8], state: KeyState) -> io::Result<()> {
        self.keys.slots.push(Some(keyless(index, digest, state)?));
        Ok(())
    }
}

fn keyless(index: u64, digest: &[u8], state: KeyState) -> io::Result<KeyRecord> {
    let digest = digest.try_into().map_err(|_| {
        io::Error::other(format!("a digest of entry {index} does not have 32 bytes"))
    })?;
    Ok(KeyRecord {
        index,
        digest,
        state,
        offset: 0,
        length: 0,
        key: Zeroizing::new([0; 32]),
    })
}

pub(crate) fn matches_digest(payload: &UploadedPayload) -> bool {
    payload
        .salt
        .as_slice()
        .try_into()
        .is_ok_and(|salt| blake3::keyed_hash(salt, &payload.content) == payload.digest[..])
}

/// No key encrypts a second message.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    fn payload(index: u64, content: &str) -> UploadedPayload {
        let digest = blake3::keyed_hash(&[7; 32], content.as_bytes())
            .as_bytes()
            .to_vec();
        UploadedPayload {
            index,
            digest,
            salt: vec![7; 32],
            content: content.into(),
        }
    }

    fn segment() -> Segment {
        let mut segment = Segment::default();
        (1..)
            .zip(["one", "two", "three"])
            .for_each(|(index, content)| segment.add(&payload(index, content)).unwrap());
        segment
    }

    fn readable(keys: &[u8], sealed: &[u8]) -> Vec<u64> {
        KeyFile::decode(keys)
            .records()
            .filter_map(|record| record.open(sealed))
            .map(|payload| payload.index)
            .collect()
    }

    #[test]
    fn any_flipped_bit_costs_exactly_one_payload() {
        let Segment { keys, sealed } = segment();
        let keys = keys.encode().to_vec();
        let flipped = |file: &[u8], bit: usize| {
            let mut file = file.to_vec();
            file[bit / 8] ^= 1 << (bit % 8);
            file
        };

        assert_eq!(readable(&keys, &sealed), [1, 2, 3]);
        for bit in 0..keys.len() * 8 {
            assert!(KeyFile::decode(&flipped(&keys, bit)).is_damaged());
            assert_eq!(
                readable(&flipped(&keys, bit), &sealed).len(),
                2,
                "bit {bit} of the keys"
            );
        }
        for bit in 0..sealed.len() * 8 {
            assert_eq!(
                readable(&keys, &flipped(&sealed, bit)).len(),
                2,
                "bit {bit} of the payloads"
            );
        }
    }

    #[test]
    fn repair_restores_only_the_same_bytes() {
        let Segment { keys, sealed } = segment();
        let mut repaired = Vec::new();
        for (record, content) in keys.records().zip(["one", "two", "three"]) {
            assert_error(
                record.seal_into(&mut repaired, &payload(record.index, "other")),
                "does not match its digest",
            );
            record
                .seal_into(&mut repaired, &payload(record.index, content))
                .unwrap();
        }
        assert_eq!(repaired, sealed);
    }
}
