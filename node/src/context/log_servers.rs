//! The servers of ended logs that have announced themselves to this node.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use proofline_proto::v1;

const ANNOUNCEMENT_TTL: Duration = Duration::from_mins(1);
const SERVERS_MAX: usize = 1_024;

type Announcements = BTreeMap<(u32, String), Instant>;

/// Clones share the announcements.
#[derive(Clone, Debug, Default)]
pub struct LogServers(Arc<Mutex<Announcements>>);

impl LogServers {
    /// Returns false if there is no room for another server.
    pub(crate) fn announce(&self, server: v1::LogServer) -> bool {
        let mut known = self.unexpired();
        let key = (server.log, server.client_address);
        let has_room = known.len() < SERVERS_MAX || known.contains_key(&key);
        if has_room {
            known.insert(key, Instant::now());
        }
        has_room
    }

    pub(crate) fn current(&self) -> Vec<v1::LogServer> {
        self.unexpired()
            .keys()
            .map(|(log, address)| v1::LogServer {
                log: *log,
                client_address: address.clone(),
            })
            .collect()
    }

    fn unexpired(&self) -> MutexGuard<'_, Announcements> {
        let mut known = self.0.lock();
        known.retain(|_, announced| announced.elapsed() < ANNOUNCEMENT_TTL);
        known
    }
}
