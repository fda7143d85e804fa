//! The runbook's remedy for a damaged payload store.

use std::fs;

use anyhow::Result;

use super::{Fleet, Place};

/// What a node says if only its payload store is damaged.
const REMEDY: &str = "remove `payloads`";

impl Fleet {
    /// Returns whether the node in a slot has stopped because of damage that a fault did.
    pub(super) fn has_found_damaged_payloads(&mut self, slot: Place) -> Result<bool> {
        Ok(self.at(slot)?.has_damaged_payloads && self.last_log_line(slot).contains(REMEDY))
    }

    /// Starts the node without its payload store, so that it fetches everything again.
    ///
    /// # Errors
    /// When the store cannot be removed, or the node cannot be started.
    pub async fn fetch_payloads_again(&mut self, slot: Place) -> Result<()> {
        let station = self.at(slot)?;
        fs::remove_dir_all(station.disk.path().join("payloads"))?;
        station.has_damaged_payloads = false;

        self.start(slot).await
    }
}
