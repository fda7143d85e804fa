//! Background maintenance on the writer thread. It runs in bounded steps, so a put waits for one
//! step at most.

use std::collections::{BTreeMap, VecDeque};

use proofline_ledger::{Store, listing, payloads};

use super::{Vault, VaultError};

/// Retention policies read per page.
const TENANTS_PER_PAGE: usize = 256;
/// Held payloads of one tenant that a round skips; the next round continues from there. Deletions
/// have no limit.
const SKIPPED_MAX: u64 = 65_536;

/// Pending maintenance work.
#[derive(Debug, Default)]
pub struct PayloadMaintenance {
    has_erasures: bool,
    /// Tenants that this round has yet to scan.
    round: VecDeque<TenantSweep>,
    /// Per tenant: the sweep's cursor, and the number of held payloads found so far.
    sweeping: BTreeMap<String, (Option<Vec<u8>>, u64)>,
    held: BTreeMap<String, u64>,
}

/// A tenant's part of a sweep round.
#[derive(Debug)]
struct TenantSweep {
    tenant: String,
    deleted: u64,
    skipped: u64,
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
    pub fn sweep(&mut self, state: &impl Store) -> Result<(), VaultError> {
        // After a loss, the entry that placed a hold may be missing.
        if !self.round.is_empty() || listing::is_unconfirmed(state)? {
            return Ok(());
        }
        let mut after = String::new();
        loop {
            let page = payloads::retentions(state, &after, TENANTS_PER_PAGE)?;
            let Some(last) = page.last() else {
                return Ok(());
            };
            after.clone_from(&last.tenant);
            self.round
                .extend(page.into_iter().map(|retention| TenantSweep {
                    tenant: retention.tenant,
                    deleted: 0,
                    skipped: 0,
                }));
        }
    }

    /// Returns, per tenant, the number of expired payloads kept by holds, as of the last complete
    /// sweep.
    pub fn held(&self) -> &BTreeMap<String, u64> {
        &self.held
    }

    /// Does one bounded step: destroys keys first, then deletes erased rows, then expired payloads.
    ///
    /// # Errors
    /// [`VaultError`] when the disk or the state fails.
    pub fn step(
        &mut self,
        vault: &Vault,
        state: &impl Store,
        now_unix_ns: u64,
    ) -> Result<MaintenanceStep, VaultError> {
        if self.has_erasures {
            self.has_erasures = vault.destroy_keys(state, now_unix_ns)? > 0;
            return Ok(MaintenanceStep::Done);
        }
        if vault.remove_linked(now_unix_ns)? || vault.remove_erased()? {
            return Ok(MaintenanceStep::RowsGone);
        }
        self.sweep_some(vault, state)
    }

    fn sweep_some(
        &mut self,
        vault: &Vault,
        state: &impl Store,
    ) -> Result<MaintenanceStep, VaultError> {
        let Some(mut turn) = self.round.pop_front() else {
            return Ok(MaintenanceStep::Nothing);
        };
        // A round can take long, and the retention can change meanwhile.
        let Some(retention) = payloads::retention(state, &turn.tenant)? else {
            return Ok(MaintenanceStep::Done);
        };

        let (from, before) = self.sweeping.remove(&turn.tenant).unwrap_or_default();
        let swept = vault.sweep(
            state,
            &retention,
            vault.retention_time(state)?,
            from.as_deref(),
        )?;

        let held = before + swept.held;
        turn.deleted += swept.deleted;
        turn.skipped += swept.held;
        let is_counted = swept.next.is_none();
        match swept.next {
            Some(next) => drop(self.sweeping.insert(retention.tenant, (Some(next), held))),
            None => drop(self.held.insert(retention.tenant, held)),
        }

        if !is_counted && turn.skipped < SKIPPED_MAX {
            self.round.push_back(turn);
        } else if turn.deleted > 0 {
            tracing::info!(
                tenant = turn.tenant,
                deleted = turn.deleted,
                "expired payloads were deleted"
            );
        }

        Ok(if is_counted {
            MaintenanceStep::Counted
        } else {
            MaintenanceStep::Done
        })
    }
}
