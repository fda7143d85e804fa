//! Limits the memory of streams that are forwarded to the leader.

use std::{sync::Arc, time::Duration};

use tokio::sync::Semaphore;

/// Bytes waiting to be forwarded, over all streams.
const BYTES_MAX: usize = 16 << 20;
/// Timeout for one batch to get its permits, and then to be accepted by the connection to the
/// leader.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);

/// The byte budget that forwarded streams share. Clones share it too.
#[derive(Clone, Debug)]
pub struct ForwardLimiter {
    pub(crate) permits: Arc<Semaphore>,
    pub(crate) bytes_max: usize,
    pub(crate) timeout: Duration,
}

impl Default for ForwardLimiter {
    fn default() -> Self {
        Self::new(BYTES_MAX, FORWARD_TIMEOUT)
    }
}

impl ForwardLimiter {
    pub(crate) fn new(bytes_max: usize, timeout: Duration) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(bytes_max)),
            bytes_max,
            timeout,
        }
    }
}
