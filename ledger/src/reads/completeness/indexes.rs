//! The two encodings of a run of ascending entry indexes, in a block or in the tail of a list.

use proofline_proto::feature::Feature;
use prost::encoding::{decode_varint, encode_varint};

/// Begins a run of deltas. No index begins with this byte.
const DELTAS: u8 = u8::MAX;

/// How a run is written. Both are always read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IndexEncoding {
    /// Eight bytes each, which is all that releases up to 0.3.0 read.
    Plain,
    /// Each as a varint of its distance from the one before.
    Deltas,
}

impl IndexEncoding {
    pub(super) fn from_apply_version(apply_version: u32) -> Self {
        if Feature::CompactKeyIndex.is_in(apply_version) {
            Self::Deltas
        } else {
            Self::Plain
        }
    }

    pub(super) fn append(self, row: &mut Vec<u8>, indexes: &[u64]) {
        match self {
            Self::Plain => row.extend(indexes.iter().flat_map(|index| index.to_be_bytes())),
            Self::Deltas => {
                row.push(DELTAS);
                let mut previous = 0;
                for index in indexes {
                    encode_varint(index.wrapping_sub(previous), row);
                    previous = *index;
                }
            }
        }
    }
}

/// Reads a run in either encoding.
pub(super) fn decode(bytes: &[u8]) -> Option<Vec<u64>> {
    let Some(mut deltas) = bytes.strip_prefix(&[DELTAS]) else {
        let (chunks, rest) = bytes.as_chunks::<8>();
        let indexes = chunks.iter().copied().map(u64::from_be_bytes);
        return rest.is_empty().then(|| indexes.collect());
    };

    let mut indexes = Vec::new();
    let mut index = 0_u64;
    while !deltas.is_empty() {
        index = index.checked_add(decode_varint(&mut deltas).ok()?)?;
        indexes.push(index);
    }
    Some(indexes)
}
