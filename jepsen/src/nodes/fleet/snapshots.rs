//! Reads from the nodes' disks which of them installed a snapshot, and have not cosigned since.

use std::{collections::BTreeSet, fs};

use super::{Fleet, NodeHost, Place};
use crate::offline::read_signed;

/// The database of a node that never installed a snapshot.
const FIRST_DATABASE: u64 = 1;

/// What was last seen on the disk in a slot.
#[derive(Debug, Default)]
pub(super) struct SnapshotWatch {
    node_id: u64,
    database: u64,
    signed: u64,
    is_verifying: bool,
}

impl SnapshotWatch {
    fn observe(&mut self, node_id: u64, database: u64, signed: u64) {
        let is_same_state = (node_id, database) == (self.node_id, self.database);
        let is_verifying = if is_same_state {
            self.is_verifying && signed == self.signed
        } else {
            database != FIRST_DATABASE
        };
        *self = Self {
            node_id,
            database,
            signed,
            is_verifying,
        };
    }
}

impl NodeHost {
    /// A disk that a fault has made unreadable changes nothing.
    pub(super) fn watch_snapshots(&mut self) {
        if self.process.is_some()
            && let Some(database) = self.database()
            && let Ok(Some((signed, _))) = read_signed(&self.disk.path().join("signed-tree"))
        {
            self.snapshots.observe(self.node.node_id, database, signed);
        }
    }

    fn database(&self) -> Option<u64> {
        let bytes = fs::read(self.disk.path().join("state/CURRENT")).ok()?;
        serde_json::from_slice::<serde_json::Value>(&bytes)
            .ok()?
            .get("database")?
            .as_u64()
    }
}

impl Fleet {
    /// Returns which database of the replicated state the node in a slot uses: an installed
    /// snapshot brings another one.
    pub fn database(&self, slot: Place) -> Option<u64> {
        self.stations.get(slot.0)?.database()
    }

    /// Returns the IDs of the nodes that, at the last look, had not cosigned since they installed a
    /// snapshot.
    pub fn verifying(&self) -> BTreeSet<u64> {
        self.stations
            .iter()
            .filter(|station| station.snapshots.is_verifying)
            .map(|station| station.node.node_id)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_verifying_from_snapshot_until_signing() {
        let mut watch = SnapshotWatch::default();
        let mut is_verifying = |node_id, database, signed| {
            watch.observe(node_id, database, signed);
            watch.is_verifying
        };
        assert!(
            !is_verifying(1, 1, 0) && !is_verifying(1, 1, 50),
            "a founder"
        );
        assert!(
            is_verifying(1, 4, 60) && is_verifying(1, 4, 60),
            "it installed a snapshot"
        );
        assert!(
            !is_verifying(1, 4, 900) && !is_verifying(1, 4, 900),
            "it signed, and then was not asked"
        );
        assert!(is_verifying(2, 4, 0), "its replacement");
    }
}
