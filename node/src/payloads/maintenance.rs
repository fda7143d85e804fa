//! Background maintenance on the writer thread. It runs in bounded steps, so a put waits for one step at most.

use std::collections::{BTreeMap, VecDeque};

use proofline_ledger::{Retention, Store, listing, payloads};

use super::{Vault, VaultError};

/// Retention policies read per page.
const TENANTS_PER_PAGE: usize = 256;
/// Payloads of one tenant scanned per round. The next round continues with the rest.
const SCANNED_MAX: u64 = 65_536;

/// Pending maintenance work.
#[derive(Debug, Default)]
pub struct PayloadMaintenance {
    has_erasures: bool,
    /// Tenants that this round has yet to scan.
    round: VecDeque<Retention>,
    scanned: u64,
    /// Per tenant: the sweep's cursor, and the number of held payloads found so far.
    sweeping: BTreeMap<String, (Option<Vec<u8>>, u64)>,
    held: BTreeMap<String, u64>,
}

/// The result of one maintenance step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MaintenanceStep {
    /// There may be more.
    Done,
    /// Rows of erased payloads were deleted, but are still in SST files.
    RowsGone,
    /// A tenant's payloads were counted to the end.
    Counted,
    /// There is nothing to do.
    Nothing,
}

impl PayloadMaintenance {
    /// Notes that the state may have erasures that the store has not applied.
    pub fn erase(&mut self) {
        self.has_erasures = true;
    }

    /// Starts a sweep round, unless one is in progress.
    ///
    /// # Errors
    /// [`VaultError`] when the state cannot be read.
    pub fn sweep(&mut self, state: &impl Store) -> Result<(), VaultError> {
        // After a loss, the entry that placed a hold may be missing.
        if !self.round.is_empty() || listing::is_unconfirmed(state)? {
            return Ok(());
        }
        let mut after = String::new();
        loop {
            let page = payloads::retentions(state, &after, TENANTS_PER_PAGE)?;
            let Some(last) = page.last() else { return Ok(()) };
            after.clone_from(&last.tenant);
            self.round.extend(page);
        }
    }

    /// Returns, per tenant, the number of expired payloads kept by holds, as of the last complete sweep.
    #[must_use]
    pub fn held(&self) -> &BTreeMap<String, u64> {
        &self.held
    }

    /// Does one bounded step: destroys keys first, then deletes erased rows, then expired payloads.
    ///
    /// # Errors
    /// [`VaultError`] when the disk or the state fails.
    pub fn step(&mut self, vault: &Vault, state: &impl Store, now_unix_ns: u64) -> Result<MaintenanceStep, VaultError> {
        if self.has_erasures {
            self.has_erasures = vault.destroy_keys(state, now_unix_ns)? > 0;
            return Ok(MaintenanceStep::Done);
        }
        if vault.remove_erased()? {
            return Ok(MaintenanceStep::RowsGone);
        }
        self.sweep_some(vault, state)
    }

    fn sweep_some(&mut self, vault: &Vault, state: &impl Store) -> Result<MaintenanceStep, VaultError> {
        let Some(retention) = self.round.front() else { return Ok(MaintenanceStep::Nothing) };
        let (from, before) = self.sweeping.remove(&retention.tenant).unwrap_or_default();
        let swept = vault.sweep(state, retention, listing::last_committed(state)?, from.as_deref())?;
        if swept.deleted > 0 {
            tracing::info!(tenant = retention.tenant, deleted = swept.deleted, "expired payloads were deleted");
        }
        let held = before + swept.held;
        self.scanned += swept.deleted + swept.held;
        let is_counted = swept.next.is_none();
        match swept.next {
            Some(next) => drop(self.sweeping.insert(retention.tenant.clone(), (Some(next), held))),
            None => drop(self.held.insert(retention.tenant.clone(), held)),
        }
        if is_counted || self.scanned >= SCANNED_MAX {
            self.scanned = 0;
            self.round.pop_front();
        }
        Ok(if is_counted { MaintenanceStep::Counted } else { MaintenanceStep::Done })
    }
}
