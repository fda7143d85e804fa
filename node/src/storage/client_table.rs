//! The last call of each client, and the certificate that it presented. It is no part of the log:
//! the nodes copy it from each other, and each keeps it in a file.
//!
//! A row is one holder with one release, because an old program may share the profile of a new one.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use proofline_proto::{
    units::DAY_NS,
    v1::{ClientStatus, ClusterStatusResponse},
};
use proofline_util::durable;
use prost::Message as _;

/// The rows that were silent longest make room for others.
pub(crate) const ROWS_MAX: usize = 4_096;
const RELEASES_PER_HOLDER_MAX: usize = 4;
/// A release counts as replaced if it has been silent this long, and another has called since.
const REPLACED_AFTER_NS: u64 = 3 * DAY_NS;

/// By SPIFFE id, the latest call first.
type Rows = BTreeMap<String, Vec<ClientStatus>>;

/// Clones share the table.
#[derive(Clone, Debug)]
pub struct ClientTable {
    rows: Arc<Mutex<Rows>>,
    /// Locked during a write.
    file: Arc<Mutex<SavedFile>>,
}

#[derive(Debug)]
struct SavedFile {
    path: PathBuf,
    content: Vec<u8>,
}

impl ClientTable {
    /// Without a readable file, the clients are unknown until they call, or another node tells.
    pub(crate) fn open(data_dir: &Path) -> Self {
        let path = data_dir.join("clients");
        let stored = fs::read(&path).and_then(|bytes| Ok(ClusterStatusResponse::decode(&*bytes)?));
        if let Err(error) = &stored
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, path = %path.display(), "cannot read the table of clients");
        }

        let content = Vec::new();
        let table = Self {
            rows: Arc::default(),
            file: Arc::new(Mutex::new(SavedFile { path, content })),
        };
        for row in stored.into_iter().flat_map(|stored| stored.clients) {
            table.merge(row);
        }
        table
    }

    /// Adds a call, or a row of another node. Of two calls of one release, the later one counts.
    pub(crate) fn merge(&self, mut row: ClientStatus) {
        let mut rows = self.rows.lock();
        let is_new = !rows.contains_key(&row.spiffe_id);
        let releases = rows.entry(row.spiffe_id.clone()).or_default();

        if let Some(position) = releases.iter().position(|it| it.release == row.release) {
            let mut earlier = releases.remove(position);
            if earlier.last_call_unix_ns > row.last_call_unix_ns {
                std::mem::swap(&mut earlier, &mut row);
            }
            row.reads_rules |= earlier.reads_rules;
            if earlier.not_after_unix_s == row.not_after_unix_s
                && earlier.renewal_fetched_unix_ns != 0
            {
                row.renewal_fetched_unix_ns = earlier.renewal_fetched_unix_ns;
            }
        }

        let position = releases.partition_point(|it| it.last_call_unix_ns > row.last_call_unix_ns);
        releases.insert(position, row);
        releases.truncate(RELEASES_PER_HOLDER_MAX);

        // `prune` counts the rows. Until then, the number of holders is the bound.
        if is_new && rows.len() > ROWS_MAX {
            let silent = rows.iter().min_by_key(|(_, releases)| last_call(releases));
            if let Some(silent) = silent.map(|(holder, _)| holder.clone()) {
                rows.remove(&silent);
            }
        }
    }

    /// Drops the holders without a role, replaced releases, and what exceeds the limit.
    pub(crate) fn prune(&self, has_role: impl Fn(&str) -> bool, now_ns: u64) {
        let mut rows = self.rows.lock();
        for releases in rows.values_mut() {
            // A call in the future, by a clock that was wrong, would outlast every real one.
            for row in &mut *releases {
                row.last_call_unix_ns = row.last_call_unix_ns.min(now_ns);
            }
            let kept_from = last_call(releases).min(now_ns.saturating_sub(REPLACED_AFTER_NS));
            releases.retain(|row| row.last_call_unix_ns >= kept_from);
        }
        rows.retain(|holder, _| has_role(holder));

        let mut times = Vec::from_iter(rows.values().flatten().map(|row| row.last_call_unix_ns));
        times.sort_unstable();
        if let Some(dropped) = times.iter().rev().nth(ROWS_MAX) {
            rows.retain(|_, releases| {
                releases.retain(|row| row.last_call_unix_ns > *dropped);
                !releases.is_empty()
            });
        }
    }

    pub(crate) fn all(&self) -> Vec<ClientStatus> {
        self.rows.lock().values().flatten().cloned().collect()
    }

    /// Writes the file, if the table has changed. Blocks on disk I/O.
    pub(crate) fn save(&self) -> io::Result<()> {
        let mut file = self.file.lock();
        let stored = ClusterStatusResponse {
            clients: self.all(),
            ..ClusterStatusResponse::default()
        };

        let content = stored.encode_to_vec();
        if content != file.content {
            durable::replace(&file.path, &content)?;
            file.content = content;
        }
        Ok(())
    }
}

fn last_call(releases: &[ClientStatus]) -> u64 {
    releases.first().map_or(0, |row| row.last_call_unix_ns)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(holder: &str, release: &str, day: u64) -> ClientStatus {
        ClientStatus {
            spiffe_id: holder.to_owned(),
            release: release.to_owned(),
            last_call_unix_ns: day * DAY_NS,
            not_after_unix_s: day,
            ..ClientStatus::default()
        }
    }

    fn table_of(calls: impl IntoIterator<Item = ClientStatus>) -> (tempfile::TempDir, ClientTable) {
        let directory = tempfile::tempdir().unwrap();
        let table = ClientTable::open(directory.path());
        calls.into_iter().for_each(|call| table.merge(call));
        (directory, table)
    }

    #[test]
    fn latest_call_survives_a_restart() {
        let (directory, table) = table_of([call("a", "1", 5), call("a", "1", 4)]);
        table.save().unwrap();
        assert_eq!(
            ClientTable::open(directory.path()).all(),
            [call("a", "1", 5)]
        );

        fs::write(directory.path().join("clients"), [0xff]).unwrap();
        assert_eq!(ClientTable::open(directory.path()).all(), []);
    }

    #[test]
    fn old_release_stays_until_it_is_silent_for_days() {
        let calls = [call("a", "2", 11), call("a", "", 10), call("left", "", 11)];
        let (_directory, table) = table_of(calls.clone());

        table.prune(|holder| holder == "a", 12 * DAY_NS);
        assert_eq!(table.all(), calls[..2]);
        table.prune(|_| true, 400 * DAY_NS);
        assert_eq!(table.all(), calls[..1]);
    }

    #[test]
    fn table_is_bounded() {
        let holders = (0..5_000).map(|day| call(&day.to_string(), "", day));
        let releases = (5_000..5_100).map(|day| call("a", &day.to_string(), day));
        let (_directory, table) = table_of(holders.chain(releases));
        assert_eq!(table.all().len(), ROWS_MAX - 1 + RELEASES_PER_HOLDER_MAX);

        table.prune(|_| true, 5_099 * DAY_NS);
        assert_eq!(table.all().len(), ROWS_MAX);
        assert!(table.all().contains(&call("4999", "", 4_999)));
    }
}
