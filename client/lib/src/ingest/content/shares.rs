//! Divides a number of bytes among callers, so that none can use up what another needs.

use std::collections::HashMap;

/// Half of the capacity is guaranteed to the callers in equal parts. The other half is first come,
/// first served.
#[derive(Debug)]
pub(super) struct Shares {
    capacity: u64,
    callers: u64,
    used: HashMap<String, u64>,
    total: u64,
    /// What the callers use beyond their guaranteed parts.
    excess: u64,
}

impl Shares {
    pub(super) fn new(capacity: u64, callers: usize) -> Self {
        Self {
            capacity,
            callers: callers.max(1) as u64,
            used: HashMap::new(),
            total: 0,
            excess: 0,
        }
    }

    pub(super) fn total(&self) -> u64 {
        self.total
    }

    pub(super) fn set_capacity(&mut self, capacity: u64) {
        self.capacity = capacity;
        self.excess = self
            .used
            .values()
            .map(|used| used.saturating_sub(self.guaranteed()))
            .sum();
    }

    /// Takes `bytes` for a caller if its share allows that.
    pub(super) fn try_take(&mut self, caller: &str, bytes: u64) -> bool {
        let common = self.capacity - self.guaranteed() * self.callers;
        let before = self.excess;
        let after = self.excess_with(caller, self.used(caller).saturating_add(bytes));
        let fits = self.total.saturating_add(bytes) <= self.capacity
            && (after == before || after <= common);
        if fits {
            self.take(caller, bytes);
        }
        fits
    }

    /// Takes `bytes` whether or not they fit.
    pub(super) fn take(&mut self, caller: &str, bytes: u64) {
        self.set(caller, self.used(caller).saturating_add(bytes));
    }

    pub(super) fn release(&mut self, caller: &str, bytes: u64) {
        self.set(caller, self.used(caller).saturating_sub(bytes));
    }

    fn set(&mut self, caller: &str, used: u64) {
        self.excess = self.excess_with(caller, used);
        self.total = (self.total - self.used(caller)).saturating_add(used);
        if used == 0 {
            self.used.remove(caller);
        } else {
            self.used.insert(caller.to_owned(), used);
        }
    }

    fn excess_with(&self, caller: &str, used: u64) -> u64 {
        (self.excess - self.used(caller).saturating_sub(self.guaranteed()))
            .saturating_add(used.saturating_sub(self.guaranteed()))
    }

    fn used(&self, caller: &str) -> u64 {
        self.used.get(caller).copied().unwrap_or(0)
    }

    fn guaranteed(&self) -> u64 {
        self.capacity / 2 / self.callers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(shares: &mut Shares, caller: &str) -> u64 {
        (0..).take_while(|_| shares.try_take(caller, 1)).count() as u64
    }

    #[test]
    fn flood_leaves_other_callers_their_share() {
        let mut shares = Shares::new(600, 3);
        assert_eq!(
            [
                fill(&mut shares, "flood"),
                fill(&mut shares, "b"),
                fill(&mut shares, "c")
            ],
            [400, 100, 100]
        );
        shares.release("flood", 50);
        assert_eq!((fill(&mut shares, "b"), shares.total()), (50, 600));
    }

    #[test]
    fn sole_caller_may_use_full_capacity() {
        assert_eq!(fill(&mut Shares::new(601, 1), "only"), 601);
    }

    #[test]
    fn lower_capacity_honors_guaranteed_shares() {
        let mut shares = Shares::new(1_000, 2);
        shares.take("flood", 350);
        shares.set_capacity(400);
        assert_eq!(
            [fill(&mut shares, "flood"), fill(&mut shares, "b")],
            [0, 50]
        );
    }
}
