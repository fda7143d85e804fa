//! The values that a replay checks state commitments against: the map over the entries, and the
//! state digests.

use std::collections::BTreeMap;

use proofline_proto::v1;

use super::Divergence;
use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, TreeSize};
use crate::index::postings::RecentKeys;
use crate::reads::completeness::KeyIndex;
use crate::storage::store::WritableStore;

/// States since the last commitment, by size. A commitment covers a size at which a submission
/// ended.
#[derive(Debug, Default)]
pub(super) struct StateDigests {
    digests: BTreeMap<u64, Hash>,
}

impl StateDigests {
    /// Records the state digest after a submission.
    pub(super) fn reached(&mut self, size: TreeSize, digest: Hash) {
        self.digests.insert(size.0, digest);
    }

    /// Checks the state digest of the commitment in entry `index`, and returns the check of its
    /// map.
    pub(super) fn check(
        &mut self,
        index: EntryIndex,
        commitment: &v1::StateCommitment,
    ) -> Result<MapCheck, Divergence> {
        let size = TreeSize(commitment.size);
        let recorded = |bytes: &[u8]| Hash::from_slice(bytes).ok_or(Divergence::Unreadable(index));
        let map_root = recorded(&commitment.map_root)?;
        let state_digest = recorded(&commitment.state_digest)?;

        let computed = *self
            .digests
            .get(&size.0)
            .ok_or(Divergence::NoState { index, size })?;
        if computed != state_digest {
            return Err(Divergence::OtherState {
                index,
                size,
                recorded: state_digest,
                computed,
            });
        }

        self.digests = self.digests.split_off(&size.0);
        Ok(MapCheck {
            index,
            size,
            map_root,
        })
    }
}

/// The comparison of a state commitment's map with the entries that it covers.
#[derive(Clone, Copy, Debug)]
pub struct MapCheck {
    index: EntryIndex,
    size: TreeSize,
    map_root: Hash,
}

impl MapCheck {
    /// Extends the store's key index to the commitment. It reads the entries whose keys `recent`
    /// lacks. `kept` holds the index from one check to the next.
    pub fn run(
        self,
        store: &mut impl WritableStore,
        recent: &RecentKeys,
        kept: &mut Option<KeyIndex>,
    ) -> Result<(), Divergence> {
        let Self {
            index,
            size,
            map_root,
        } = self;

        let keys = match kept {
            Some(keys) if keys.size().log() == size.log() => keys,
            _ => kept.insert(KeyIndex::open(store)?),
        };
        while keys.size() < size {
            keys.advance_with(store, recent, size)?;
            store.write(keys.take_changes(store, None)?)?;
        }

        if keys.root() != map_root {
            return Err(Divergence::OtherMap {
                index,
                size,
                recorded: map_root,
                computed: keys.root(),
            });
        }

        Ok(store.write(keys.take_changes(store, Some(index))?)?)
    }
}
