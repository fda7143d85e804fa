//! A budget that no caller can use up: places for waits, or bytes for bodies.
//!
//! A caller gets more only while it has less than is free. So it takes about half of the budget, and each
//! further caller half of the rest.

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Clones share the budget.
#[derive(Clone, Debug)]
pub(crate) struct FairShare(Arc<(Mutex<Shares>, Notify)>);

#[derive(Debug)]
struct Shares {
    free: usize,
    /// By caller.
    taken: HashMap<String, usize>,
}

/// Frees its amount when it is dropped.
#[derive(Debug)]
pub(crate) struct SharePermit {
    budget: FairShare,
    caller: String,
    amount: usize,
}

impl FairShare {
    pub(crate) fn new(free: usize) -> Self {
        let taken = HashMap::new();
        Self(Arc::new((
            Mutex::new(Shares { free, taken }),
            Notify::new(),
        )))
    }

    pub(crate) fn try_take(&self, caller: &str, amount: usize) -> Option<SharePermit> {
        let Shares { free, taken } = &mut *self.0.0.lock();
        if amount > *free || taken.get(caller).is_some_and(|own| own >= free) {
            return None;
        }

        *taken.entry(caller.to_owned()).or_default() += amount;
        *free -= amount;
        Some(SharePermit {
            budget: self.clone(),
            caller: caller.to_owned(),
            amount,
        })
    }

    pub(crate) async fn take(
        &self,
        caller: &str,
        amount: usize,
        timeout: Duration,
    ) -> Option<SharePermit> {
        let taking = async {
            loop {
                let freed = pin!(self.0.1.notified());
                if let Some(permit) = self.try_take(caller, amount) {
                    return permit;
                }
                freed.await;
            }
        };
        tokio::time::timeout(timeout, taking).await.ok()
    }
}

impl Drop for SharePermit {
    fn drop(&mut self) {
        let (shares, freed) = &*self.budget.0;
        let Shares { free, taken } = &mut *shares.lock();
        *free += self.amount;

        let own = taken.remove(&self.caller).unwrap_or(0);
        if own > self.amount {
            taken.insert(std::mem::take(&mut self.caller), own - self.amount);
        }
        freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_caller_leaves_places_for_the_next() {
        let places = FairShare::new(16);
        let take_all = |caller| Vec::from_iter(std::iter::from_fn(|| places.try_take(caller, 1)));

        let permits = ["a", "b", "c"].map(take_all);
        assert_eq!(permits.each_ref().map(Vec::len), [8, 4, 2]);
        drop(permits);
        assert_eq!(take_all("c").len(), 8);
    }

    #[tokio::test(start_paused = true)]
    async fn caller_waits_for_room_until_its_timeout() {
        let (bytes, second) = (FairShare::new(10), Duration::from_secs(1));
        let held = bytes.try_take("a", 7);
        assert!(bytes.take("b", 4, second).await.is_none());

        let freeing = async {
            tokio::time::sleep(second / 2).await;
            drop(held);
        };
        assert!(
            tokio::join!(bytes.take("b", 4, second), freeing)
                .0
                .is_some()
        );
    }
}
