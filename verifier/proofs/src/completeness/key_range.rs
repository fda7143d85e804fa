//! Ranges of a key's list, and the checks that they are contiguous.
//!
//! A key's list has the index of every entry that carries the key, in ascending order. The map
//! proves the list's length and root, and a set proof ties each range to its positions. The ranges
//! are complete for a window if they have no gap, begin at position 0 or before the window, and end
//! at the last position or after the window.

use proofline_proto::v1;
use thiserror::Error;

use super::key::{EntryKey, KeyHash, list_leaf};
use super::map::{self, MapError, MapValue};
use super::query::LineageQuery;
use super::set_proof::{SetProofError, fold_set};
use crate::check::{Outcome, Refusal};
use crate::coordinate::{EntryIndex, LeafIndex, TreeSize};
use crate::hash::{ContentHash, TreeHash};
use crate::tree::{expect_root, parse_hash, parse_path};

/// The ranges of a list do not cover exactly the query's window.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RangeError {
    #[error("a range is of a key that no entry can carry")]
    NoKey,
    /// An empty range for a present key, or a non-empty range for an absent key.
    #[error("the range of {0} has no entries though its key has, or the reverse")]
    Shape(EntryKey),
    /// Indexes that are not strictly increasing, or that the commitment does not cover.
    #[error("the indexes of {key} are not strictly increasing and below {size}")]
    Indexes {
        /// Key of the list.
        key: EntryKey,
        /// Entries that the commitment covers.
        size: u64,
    },
    /// The inclusion proof of the indexes in the list failed.
    #[error("the list of {key}: {source}")]
    NotListed {
        /// Key of the list.
        key: EntryKey,
        /// The cause.
        source: SetProofError,
    },
    /// The first range begins inside the window.
    #[error("the list of {key} begins at position {from}, and the entries before it are missing")]
    Head {
        /// Key of the list.
        key: EntryKey,
        /// The first position.
        from: u64,
    },
    /// A range does not start where the previous one ended.
    #[error("the list of {key} continues at position {from} instead of {expected}")]
    Gap {
        /// Key of the list.
        key: EntryKey,
        /// The actual start position.
        from: u64,
        /// The expected start position.
        expected: u64,
    },
    /// The list ends inside the window.
    #[error(
        "the list of {key} ends at position {position} of {count}, and the entries after it are \
         missing"
    )]
    Tail {
        /// Key of the list.
        key: EntryKey,
        /// The end position.
        position: u64,
        /// Entries that carry the key.
        count: u64,
    },
    #[error("the list of {0} continues past the window")]
    Beyond(EntryKey),
}

impl Refusal for RangeError {
    fn outcome(&self) -> Outcome {
        Outcome::Failed
    }
}

/// A well-formed range.
#[derive(Clone, Debug)]
pub(super) struct ListRange<'a> {
    pub(super) key: EntryKey,
    value: MapValue,
    count: u64,
    from: u64,
    pub(super) indexes: &'a [u64],
}

impl<'a> ListRange<'a> {
    /// Parses a range and checks it against the root of the map.
    pub(super) fn verify_map(
        range: &'a v1::KeyRange,
        map_root: &[u8; 32],
    ) -> Result<Self, MapOrRangeError> {
        let key = range
            .key
            .as_ref()
            .and_then(EntryKey::parse)
            .ok_or(RangeError::NoKey)?;

        let path = range
            .map_path
            .iter()
            .map(|hash| map::exactly("hash", hash))
            .collect::<Result<Vec<_>, _>>()?;
        let value = parse_value(range)?;
        map::verify(&key.hash(), &value, &path, map_root)?;

        Ok(Self {
            key,
            value,
            count: range.count,
            from: range.from,
            indexes: &range.indexes,
        })
    }

    /// Verifies that the indexes are in the list at their positions.
    pub(super) fn verify_list(&self, path: &[Vec<u8>], size: u64) -> Result<(), RangeError> {
        // An absent key has no list, so its range must be empty.
        let MapValue::Listed { count, root } = self.value else {
            let is_plain = self.indexes.is_empty() && path.is_empty() && self.from == 0;
            return if is_plain {
                Ok(())
            } else {
                Err(RangeError::Shape(self.key.clone()))
            };
        };

        if self.indexes.is_empty() {
            return Err(RangeError::Shape(self.key.clone()));
        }

        // The commitment knows only the first `size` entries of the log.
        let rises = self
            .indexes
            .iter()
            .zip(self.indexes.iter().skip(1))
            .all(|(one, next)| one < next);
        if !rises || self.indexes.last().is_none_or(|last| *last >= size) {
            return Err(RangeError::Indexes {
                key: self.key.clone(),
                size,
            });
        }

        // The indexes are placed at consecutive positions from `from` on, which rules out skipping
        // one.
        let not_listed = |source| RangeError::NotListed {
            key: self.key.clone(),
            source,
        };
        let leaf = |(position, index): (u64, &u64)| (LeafIndex(position), list_leaf(*index));
        let leaves: Vec<_> = (self.from..=u64::MAX).zip(self.indexes).map(leaf).collect();
        let path = parse_path::<ContentHash>(path).map_err(|error| not_listed(error.into()))?;
        // The positions would run past `u64::MAX`.
        if leaves.len() != self.indexes.len() {
            return Err(RangeError::Shape(self.key.clone()));
        }

        let computed = fold_set(TreeSize(count), &leaves, &path).map_err(not_listed)?;
        expect_root(computed, ContentHash::from_bytes(root))
            .map_err(|mismatch| not_listed(mismatch.into()))
    }
}

/// An error from either of the two checks made when a range is parsed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum MapOrRangeError {
    #[error(transparent)]
    Map(#[from] MapError),
    #[error(transparent)]
    Range(#[from] RangeError),
}

fn parse_value(range: &v1::KeyRange) -> Result<MapValue, MapError> {
    let has_other = !range.other_key.is_empty() || !range.other_value.is_empty();
    match (range.count, has_other) {
        (0, _) if !range.root.is_empty() => Err(MapError::StrayPart("absent")),
        (0, false) => Ok(MapValue::Nothing),
        (0, true) => Ok(MapValue::Other {
            key: KeyHash(map::exactly("hash of another key", &range.other_key)?),
            value: map::exactly("value of another key", &range.other_value)?,
        }),
        (_, true) => Err(MapError::StrayPart("present")),
        (count, false) => {
            let root: ContentHash = parse_hash(&range.root).map_err(|_| MapError::Length {
                what: "root",
                bytes: range.root.len(),
                expected: 32,
            })?;
            Ok(MapValue::Listed {
                count,
                root: *root.as_bytes(),
            })
        }
    }
}

/// A partially received list.
#[derive(Clone, Debug)]
pub(super) struct OpenList {
    pub(super) key: EntryKey,
    pub(super) count: u64,
    /// The position after the last index received.
    pub(super) position: u64,
    last: Option<u64>,
}

impl OpenList {
    /// Starts a list from its first range.
    pub(super) fn begin(range: &ListRange<'_>, window: &LineageQuery) -> Result<Self, RangeError> {
        // A range that starts in the middle of the list must start with an entry from before the
        // window. Otherwise the positions before it could be in the window too.
        let is_head_missing = range.from > 0
            && range
                .indexes
                .first()
                .is_none_or(|first| *first >= window.from.0);
        if is_head_missing {
            return Err(RangeError::Head {
                key: range.key.clone(),
                from: range.from,
            });
        }

        let mut list = Self {
            key: range.key.clone(),
            count: range.count,
            position: range.from,
            last: None,
        };
        list.append(range, window)?;
        Ok(list)
    }

    /// Appends the next range.
    pub(super) fn append(
        &mut self,
        range: &ListRange<'_>,
        window: &LineageQuery,
    ) -> Result<(), RangeError> {
        // A range must start where the previous one ended, or the entries between them would be
        // left out.
        if (range.from, range.count) != (self.position, self.count) {
            return Err(RangeError::Gap {
                key: self.key.clone(),
                from: range.from,
                expected: self.position,
            });
        }

        // One index after the window proves that the list has no more in it. A second one proves
        // nothing.
        let after_window = range
            .indexes
            .iter()
            .filter(|index| **index >= window.to.0)
            .count();
        if after_window > 1 {
            return Err(RangeError::Beyond(self.key.clone()));
        }

        self.position += range.indexes.len() as u64;
        self.last = range.indexes.last().copied().or(self.last);
        Ok(())
    }

    /// Returns whether the list has no more entries in the window.
    pub(super) fn is_finished(&self, window: &LineageQuery) -> bool {
        self.position >= self.count || self.last.is_some_and(|last| last >= window.to.0)
    }

    /// Returns the error for a list that is truncated here.
    pub(super) fn truncation_error(&self) -> RangeError {
        RangeError::Tail {
            key: self.key.clone(),
            position: self.position,
            count: self.count,
        }
    }

    /// Returns the indexes of a range that are within the window.
    pub(super) fn in_window<'a>(
        range: &'a ListRange<'_>,
        window: &'a LineageQuery,
    ) -> impl Iterator<Item = EntryIndex> + 'a {
        range
            .indexes
            .iter()
            .map(|index| EntryIndex(*index))
            .filter(|index| window.contains(*index))
    }
}
