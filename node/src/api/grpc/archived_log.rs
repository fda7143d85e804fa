//! Serves an ended log without Raft. The nodes of the newest log authorize its readers, and record
//! their accesses.

use std::sync::Arc;

use super::live_cluster::LiveClusterClient;
use crate::{
    context::{QueryLimiter, RecentReaderCache},
    storage::state::EndedLog,
};

/// The state of a server of one ended log.
pub(crate) struct ArchivedLogServer {
    pub(super) log: Arc<EndedLog>,
    pub(super) newest: Arc<LiveClusterClient>,
    pub(super) readers: RecentReaderCache,
    pub(super) lineage_limiter: QueryLimiter,
    pub(super) read_limiter: QueryLimiter,
}

impl ArchivedLogServer {
    pub(crate) fn new(log: EndedLog, newest: Arc<LiveClusterClient>) -> Self {
        Self {
            log: Arc::new(log),
            newest,
            readers: RecentReaderCache::default(),
            lineage_limiter: QueryLimiter::lineage(),
            read_limiter: QueryLimiter::reading(),
        }
    }
}
