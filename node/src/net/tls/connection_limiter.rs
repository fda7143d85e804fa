use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// One identity may hold the capacity divided by this.
const SHARE: usize = 4;

/// Limits the number of connections of one listener.
///
/// Invariant: no connection waits for a slot. At the limit, a new one evicts another: an
/// unauthenticated one if possible, otherwise the one idle for longest. So silent callers evict
/// each other, and active connections stay. One identity holds at most a quarter of the slots.
#[derive(Debug)]
pub struct ConnectionLimiter {
    capacity: usize,
    since: Instant,
    table: Mutex<SlotTable>,
}

#[derive(Debug, Default)]
struct SlotTable {
    next: u64,
    slots: BTreeMap<u64, Arc<SlotState>>,
}

/// The state of one connection.
#[derive(Debug)]
struct SlotState {
    number: u64,
    /// When it last sent data, in milliseconds since the limiter was created.
    last_active: AtomicU64,
    auth: Mutex<AuthState>,
    evicted: CancellationToken,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AuthState {
    /// Its handshake is not done.
    Unauthenticated,
    /// Its handshake is done; with its identity, if it has one.
    Admitted(Option<Arc<str>>),
}

/// A connection's slot in the limiter, released on drop.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    limiter: Arc<ConnectionLimiter>,
    state: Arc<SlotState>,
}

impl ConnectionLimiter {
    /// Creates a limiter with this capacity, at least 1.
    pub fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self {
            capacity: capacity.max(1),
            since: Instant::now(),
            table: Mutex::default(),
        })
    }

    /// Returns the capacity.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Acquires a slot for a newly accepted connection.
    pub(super) fn acquire(self: &Arc<Self>) -> ConnectionSlot {
        let mut taken = self.table.lock();
        if taken.slots.len() >= self.capacity {
            taken.evict(|_| true);
        }
        let number = taken.next;
        taken.next += 1;
        let seat = Arc::new(SlotState {
            number,
            last_active: AtomicU64::new(self.now()),
            auth: Mutex::new(AuthState::Unauthenticated),
            evicted: CancellationToken::new(),
        });
        taken.slots.insert(number, Arc::clone(&seat));
        ConnectionSlot {
            limiter: Arc::clone(self),
            state: seat,
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl SlotTable {
    /// Evicts one connection that matches `may_go`: unauthenticated ones first, then the one idle
    /// for longest.
    fn evict(&mut self, may_go: impl Fn(&AuthState) -> bool) {
        let candidates = self
            .slots
            .values()
            .map(|seat| (seat.auth(), seat))
            .filter(|(standing, _)| may_go(standing));
        let order = |(standing, seat): &(AuthState, &Arc<SlotState>)| {
            (
                *standing != AuthState::Unauthenticated,
                seat.last_active.load(Ordering::Relaxed),
                seat.number,
            )
        };
        if let Some((_, seat)) = candidates.min_by_key(order) {
            seat.evicted.cancel();
            let number = seat.number;
            self.slots.remove(&number);
        }
    }
}

impl SlotState {
    fn auth(&self) -> AuthState {
        self.auth.lock().clone()
    }
}

impl ConnectionSlot {
    /// Records the connection's identity after its handshake. If that identity is at its quota,
    /// evicts one of its other connections.
    pub(super) fn admit(&self, identity: Option<&str>) {
        let identity: Option<Arc<str>> = identity.map(Arc::from);
        let standing = AuthState::Admitted(identity.clone());
        let mut taken = self.limiter.table.lock();
        if identity.is_some() {
            let held = taken
                .slots
                .values()
                .filter(|seat| seat.auth() == standing)
                .count();
            if held >= (self.limiter.capacity / SHARE).max(1) {
                taken.evict(|candidate| *candidate == standing);
            }
        }
        *self.state.auth.lock() = standing;
    }

    /// Records that data arrived.
    pub(super) fn mark_active(&self) {
        self.state
            .last_active
            .store(self.limiter.now(), Ordering::Relaxed);
    }

    /// Returns a token that is cancelled when this connection is evicted.
    pub(super) fn eviction_token(&self) -> CancellationToken {
        self.state.evicted.clone()
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.limiter.table.lock().slots.remove(&self.state.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_away(slot: &ConnectionSlot) -> bool {
        slot.eviction_token().is_cancelled()
    }

    #[test]
    fn unauthenticated_connections_are_evicted_first() {
        let room = ConnectionLimiter::new(8);
        let known = room.acquire();
        known.admit(Some("spiffe://a"));
        let strangers: Vec<ConnectionSlot> = (0..100).map(|_| room.acquire()).collect();
        assert!(!is_away(&known), "whoever showed a certificate stays");
        assert_eq!(strangers.iter().filter(|place| !is_away(place)).count(), 7);
        assert!(
            strangers.iter().rev().take(7).all(|place| !is_away(place)),
            "the newest stay"
        );
    }

    #[test]
    fn identity_over_a_quarter_evicts_itself() {
        let room = ConnectionLimiter::new(8);
        let other = room.acquire();
        other.admit(Some("spiffe://b"));
        let many: Vec<ConnectionSlot> = (0..20)
            .map(|_| {
                let place = room.acquire();
                place.admit(Some("spiffe://a"));
                place
            })
            .collect();
        assert_eq!(many.iter().filter(|place| !is_away(place)).count(), 2);
        assert!(!is_away(&other) && !is_away(many.last().unwrap()));
    }

    #[test]
    fn longest_idle_connection_is_evicted() {
        let room = ConnectionLimiter::new(3);
        let places: Vec<ConnectionSlot> = (0..3).map(|_| room.acquire()).collect();
        places.iter().for_each(|place| place.admit(None));
        places[0].state.last_active.store(30, Ordering::Relaxed);
        places[1].state.last_active.store(10, Ordering::Relaxed);
        places[2].state.last_active.store(20, Ordering::Relaxed);
        let _fourth = room.acquire();
        assert_eq!(
            places.iter().map(is_away).collect::<Vec<_>>(),
            [false, true, false]
        );
    }

    #[test]
    fn dropped_slot_is_released() {
        let room = ConnectionLimiter::new(2);
        drop((room.acquire(), room.acquire()));
        let (one, other) = (room.acquire(), room.acquire());
        assert!(!is_away(&one) && !is_away(&other));
        assert_eq!(room.capacity(), 2);
    }
}
