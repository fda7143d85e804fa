//! How much of the streams on their way to the leader a node holds.

use std::{sync::Arc, time::Duration};

use tokio::sync::Semaphore;

/// Bytes of all streams together that wait to be passed on.
const BYTES_MAX: usize = 16 << 20;
/// How long one batch may wait for room, and then to be taken by the connection to the leader.
const PASSED_WITHIN: Duration = Duration::from_secs(30);

/// The room that streams share on their way. Clones share it too.
#[derive(Clone, Debug)]
pub struct Forwarding {
    pub(crate) room: Arc<Semaphore>,
    pub(crate) bytes_max: usize,
    pub(crate) within: Duration,
}

impl Default for Forwarding {
    fn default() -> Self {
        Self::new(BYTES_MAX, PASSED_WITHIN)
    }
}

impl Forwarding {
    pub(crate) fn new(bytes_max: usize, within: Duration) -> Self {
        Self { room: Arc::new(Semaphore::new(bytes_max)), bytes_max, within }
    }
}
