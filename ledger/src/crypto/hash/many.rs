//! Batch hashing under one context. With SIMD, BLAKE3 compresses up to sixteen inputs in little
//! more than the time of one.
//!
//! Invariant: each result equals that of [`blake3::Hasher`] on the input alone. The library's batch
//! API is unstable, so its version is pinned and a test compares the two.

use blake3::IncrementCounter;
use blake3::hazmat::ContextKey;
use blake3::platform::{Platform, le_bytes_from_words_32, words_from_le_bytes_32};

use super::Hash;

// Block flags, from section 2.2 of the BLAKE3 paper.
const CHUNK_START: u8 = 1;
const CHUNK_END: u8 = 1 << 1;
const ROOT: u8 = 1 << 3;
const DERIVE_KEY_MATERIAL: u8 = 1 << 6;

const BLOCK_LENGTH: u8 = 64;
const BLOCK: usize = BLOCK_LENGTH as usize;
/// The number of lanes in the widest SIMD registers.
const LANES: usize = 16;
/// Longer inputs form a tree, which the library already hashes with SIMD.
const CHUNK: usize = 16 * BLOCK;

/// Hashes batches of inputs under one context.
pub(super) struct BatchHasher {
    key: ContextKey,
    words: [u32; 8],
    platform: Platform,
}

impl BatchHasher {
    pub(super) fn new(key: &ContextKey) -> Self {
        Self {
            key: *key,
            words: words_from_le_bytes_32(key),
            platform: Platform::detect(),
        }
    }

    /// Hashes one input, without the hasher's buffer and stack.
    #[inline]
    pub(super) fn one(&self, input: &[u8]) -> Hash {
        if input.len() > CHUNK {
            return super::keyed(&self.key, &[input]);
        }
        let (blocks, rest) = input.split_at(blocks_before_last(input) * BLOCK);
        let mut words = self.words;
        let mut start = CHUNK_START;
        for block in blocks.as_chunks().0 {
            self.platform.compress_in_place(
                &mut words,
                block,
                BLOCK_LENGTH,
                0,
                DERIVE_KEY_MATERIAL | std::mem::take(&mut start),
            );
        }
        self.last(words, rest, start)
    }

    /// Hashes inputs of one block, each made of two halves.
    pub(super) fn blocks(&self, inputs: &[[Hash; 2]]) -> Vec<Hash> {
        let mut hashes = Vec::with_capacity(inputs.len());
        let mut blocks = [[0; BLOCK]; LANES];
        for pairs in inputs.chunks(LANES) {
            for (block, [left, right]) in blocks.iter_mut().zip(pairs) {
                block[..32].copy_from_slice(&left.0);
                block[32..].copy_from_slice(&right.0);
            }
            hashes.extend(
                self.full(&blocks.each_ref(), pairs.len(), CHUNK_END | ROOT)
                    .iter()
                    .take(pairs.len())
                    .copied()
                    .map(Hash),
            );
        }
        hashes
    }

    /// Hashes inputs of any length.
    pub(super) fn texts(&self, inputs: &[impl AsRef<[u8]>]) -> Vec<Hash> {
        let mut hashes = vec![Hash::ZERO; inputs.len()];
        let mut waiting: Vec<(&[u8], &mut Hash)> =
            inputs.iter().map(AsRef::as_ref).zip(&mut hashes).collect();

        // Inputs with the same number of blocks are batched together.
        waiting.sort_unstable_by_key(|(input, _)| blocks_before_last(input));
        for alike in waiting
            .chunk_by_mut(|one, other| blocks_before_last(one.0) == blocks_before_last(other.0))
        {
            alike.chunks_mut(LANES).for_each(|lanes| self.alike(lanes));
        }
        hashes
    }

    /// Hashes inputs that have the same number of blocks.
    fn alike(&self, lanes: &mut [(&[u8], &mut Hash)]) {
        macro_rules! side_by_side {
            ($($count:literal)*) => {
                match lanes {
                    $([(first, _), _, ..] if blocks_before_last(first) == $count => self.behind::<{ $count * BLOCK }>(lanes),)*
                    _ => lanes.iter_mut().for_each(|(input, hash)| **hash = self.one(input)),
                }
            };
        }
        side_by_side!(1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
    }

    /// Hashes inputs whose last block starts after `N` bytes.
    fn behind<const N: usize>(&self, lanes: &mut [(&[u8], &mut Hash)]) {
        let beginnings = std::array::from_fn(|lane| {
            lanes
                .get(lane)
                .and_then(|(input, _)| input.first_chunk())
                .unwrap_or(&[0; N])
        });
        for (begun, (input, hash)) in self.full(&beginnings, lanes.len(), 0).iter().zip(lanes) {
            **hash = self.last(
                words_from_le_bytes_32(begun),
                input.get(N..).unwrap_or_default(),
                0,
            );
        }
    }

    /// Compresses the first `count` inputs.
    fn full<const N: usize>(
        &self,
        inputs: &[&[u8; N]; LANES],
        count: usize,
        end: u8,
    ) -> [[u8; 32]; LANES] {
        // The library has code for 16, 8 and 4 inputs. It would hash the remainder one by one, so
        // idle lanes are cheaper.
        let width = if count > 1 {
            count.next_power_of_two().max(4)
        } else {
            count
        };
        let inputs = inputs.get(..width).unwrap_or(inputs);

        let mut out = [[0; 32]; LANES];
        self.platform.hash_many(
            inputs,
            &self.words,
            0,
            IncrementCounter::No,
            DERIVE_KEY_MATERIAL,
            CHUNK_START,
            end,
            out.as_flattened_mut(),
        );
        out
    }

    #[inline]
    fn last(&self, mut words: [u32; 8], rest: &[u8], start: u8) -> Hash {
        let mut block = [0; BLOCK];
        block
            .iter_mut()
            .zip(rest)
            .for_each(|(slot, byte)| *slot = *byte);

        let length = u8::try_from(rest.len()).unwrap_or_default();
        self.platform.compress_in_place(
            &mut words,
            &block,
            length,
            0,
            DERIVE_KEY_MATERIAL | start | CHUNK_END | ROOT,
        );
        Hash(le_bytes_from_words_32(&words))
    }
}

fn blocks_before_last(input: &[u8]) -> usize {
    input.len().saturating_sub(1) / BLOCK
}

#[cfg(test)]
mod tests {
    #![allow(clippy::cast_possible_truncation, clippy::indexing_slicing)]
    use proptest::prelude::*;

    use super::*;
    use crate::crypto::hash::{ContentHash, TreeHash as _, keyed};

    const KEY: ContextKey = [7; 32];

    fn text(length: usize) -> Vec<u8> {
        (0..length).map(|at| (at * 7 + length) as u8).collect()
    }

    #[test]
    fn batch_hash_matches_single_at_any_length() {
        let texts: Vec<_> = (0..=CHUNK + 2 * BLOCK).map(text).collect();
        let alone: Vec<_> = texts.iter().map(|text| keyed(&KEY, &[text])).collect();
        assert_eq!(BatchHasher::new(&KEY).texts(&texts), alone);
        assert_eq!(
            texts
                .iter()
                .map(|text| BatchHasher::new(&KEY).one(text))
                .collect::<Vec<_>>(),
            alone
        );
    }

    #[test]
    fn batch_leaf_and_node_hashes_match_the_tree() {
        let leaves: Vec<_> = (0..100)
            .map(|number| ContentHash::leaf(&text(300 + number)))
            .collect();
        assert_eq!(
            ContentHash::leaves(
                &(0..100)
                    .map(|number| text(300 + number))
                    .collect::<Vec<_>>()
            ),
            leaves
        );
        let nodes: Vec<_> = leaves
            .chunks(2)
            .map(|pair| keyed(&crate::crypto::hash::NODE, &[&pair[0].0, &pair[1].0]))
            .collect();
        assert_eq!(ContentHash::nodes(&leaves), nodes);
    }

    proptest! {
        #[test]
        fn batch_hash_matches_single_at_any_count(lengths in prop::collection::vec(0..CHUNK + BLOCK, 0..70)) {
            let texts: Vec<_> = lengths.into_iter().map(text).collect();
            let alone: Vec<_> = texts.iter().map(|text| keyed(&KEY, &[text])).collect();
            prop_assert_eq!(BatchHasher::new(&KEY).texts(&texts), alone);
        }
    }
}
