//! Caches the last node that responded, next to the profile, so that not every command waits for an
//! unreachable one.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use proofline_client::Client;

/// Lifetime of the cache. After it the profile's first node, which may be the nearest, is tried
/// again.
const CACHE_TTL: Duration = Duration::from_mins(10);

/// Writes the cache when dropped.
#[derive(Debug)]
pub(super) struct LastNodeCache {
    client: Client,
    began_with: String,
    file: PathBuf,
}

impl LastNodeCache {
    /// Makes the client try the cached node first.
    pub(super) fn begin(client: Client, profile: &Path) -> (Client, Self) {
        let file = profile.with_extension("node");
        let age = fs::metadata(&file)
            .and_then(|metadata| metadata.modified())
            .ok()
            .and_then(|modified| modified.elapsed().ok());
        let last = age
            .filter(|age| *age < CACHE_TTL)
            .and_then(|_| fs::read_to_string(&file).ok());

        let client = match last {
            Some(endpoint) => client.asking_first(endpoint.trim()),
            None => client,
        };
        let began_with = client.link().endpoint().to_owned();
        let cache = Self {
            client: client.clone(),
            began_with,
            file,
        };
        (client, cache)
    }
}

impl Drop for LastNodeCache {
    fn drop(&mut self) {
        let now = self.client.link().endpoint();
        if now != self.began_with {
            // In a read-only directory, each command finds a node by itself.
            drop(fs::write(&self.file, now));
        }
    }
}
