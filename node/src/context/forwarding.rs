//! Limits the memory of streams that are forwarded to the leader.

use std::{sync::Arc, time::Duration};

use tokio::sync::Semaphore;

/// Bytes waiting to be forwarded, over all streams.
const BYTES_MAX: usize = 16 << 20;
/// Timeout for one batch to get its permits, and then to be accepted by the connection to the leader.
const PASSED_WITHIN: Duration = Duration::from_secs(30);

/// The byte budget that forwarded streams share. Clones share it too.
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
    pub(crate) fn new(bytes_max: usize, timeout: Duration) -> Self {
        Self { room: Arc::new(Semaphore::new(bytes_max)), bytes_max, within: timeout }
    }
}
