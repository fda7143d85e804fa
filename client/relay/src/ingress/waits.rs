//! The places for requests that keep their connection for long: waits for an approval, and streams.
//!
//! A caller gets a place only while it has fewer than are free. So it takes at most half of them, and
//! each further caller at most half of the rest.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

/// Clones share the places.
#[derive(Clone, Debug)]
pub(crate) struct WaitPlaces(Arc<Mutex<Places>>);

#[derive(Debug)]
struct Places {
    free: usize,
    /// By the name of a caller's table, of which there are few.
    taken: HashMap<String, usize>,
}

/// Frees its place when it is dropped.
#[derive(Debug)]
pub(super) struct WaitPermit {
    places: WaitPlaces,
    caller: String,
}

impl WaitPlaces {
    pub(crate) fn new(count: usize) -> Self {
        Self(Arc::new(Mutex::new(Places {
            free: count,
            taken: HashMap::new(),
        })))
    }

    pub(super) fn try_take(&self, caller: &str) -> Option<WaitPermit> {
        let Places { free, taken } = &mut *self.0.lock();
        let own = taken.entry(caller.to_owned()).or_default();
        if *own >= *free {
            return None;
        }

        *own += 1;
        *free -= 1;
        Some(WaitPermit {
            places: self.clone(),
            caller: caller.to_owned(),
        })
    }
}

impl Drop for WaitPermit {
    fn drop(&mut self) {
        let Places { free, taken } = &mut *self.places.0.lock();
        *free += 1;
        if let Some(own) = taken.get_mut(&self.caller) {
            *own -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_caller_leaves_places_for_the_next() {
        let places = WaitPlaces::new(16);
        let take_all = |caller| Vec::from_iter(std::iter::from_fn(|| places.try_take(caller)));

        let permits = ["a", "b", "c"].map(take_all);
        assert_eq!(permits.each_ref().map(Vec::len), [8, 4, 2]);
        drop(permits);
        assert_eq!(take_all("c").len(), 8);
    }
}
