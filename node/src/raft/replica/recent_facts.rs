//! The facts of the newest events, so that candidate rules can be simulated without a replay of the
//! log.
//!
//! They are not replicated state, and any of them may be missing. A reader checks each against the
//! digest in its entry.

use std::{
    collections::VecDeque,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use proofline_ledger::limits::RECENT_EVENTS_MAX;
use proofline_proto::v1::{IndexedEntry, RecentFactsPage};
use proofline_util::durable;
use prost::Message as _;
use tokio_util::sync::CancellationToken;

const FILE: &str = "recent-facts";
const BYTES_MAX: usize = 16 << 20;
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// In the order of their entries. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct RecentFacts(Arc<Mutex<FactsRing>>);

#[derive(Debug, Default)]
struct FactsRing {
    facts: VecDeque<IndexedEntry>,
    bytes: usize,
}

impl FactsRing {
    /// Skips what is not newer than the newest: a restart applies some entries again.
    fn extend(&mut self, more: impl IntoIterator<Item = IndexedEntry>) {
        for facts in more {
            if self
                .facts
                .back()
                .is_none_or(|newest| newest.index < facts.index)
            {
                self.bytes += facts.entry.len();
                self.facts.push_back(facts);
            }
            while self.facts.len() > RECENT_EVENTS_MAX || self.bytes > BYTES_MAX {
                self.bytes -= self
                    .facts
                    .pop_front()
                    .map_or(self.bytes, |oldest| oldest.entry.len());
            }
        }
    }
}

impl RecentFacts {
    pub(super) fn extend(&self, more: Vec<IndexedEntry>) {
        self.0.lock().extend(more);
    }

    pub(crate) fn all(&self) -> Vec<IndexedEntry> {
        self.0.lock().facts.iter().cloned().collect()
    }

    /// Adds what the last process saved in a data directory.
    pub(crate) fn load(&self, directory: &Path) {
        let file = match fs::read(directory.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            read => read.unwrap_or_default(),
        };
        let content = file
            .split_last_chunk::<32>()
            .filter(|(content, checksum)| blake3::hash(content) == **checksum);
        let Some(saved) = content.and_then(|(content, _)| RecentFactsPage::decode(content).ok())
        else {
            return tracing::warn!(
                file = FILE,
                "cannot read the facts of recent events: simulations of rules begin with the next \
                 ones"
            );
        };
        let mut ring = self.0.lock();
        let applied = std::mem::take(&mut *ring).facts;
        ring.extend(saved.facts.into_iter().chain(applied));
    }

    fn save(&self, directory: &Path) -> io::Result<()> {
        let mut file = RecentFactsPage { facts: self.all() }.encode_to_vec();
        file.extend(blake3::hash(&file).as_bytes());
        durable::replace(&directory.join(FILE), &file)
    }

    /// Saves new facts periodically, and at shutdown.
    pub(crate) async fn keep_saved(self, directory: PathBuf, shutdown: CancellationToken) {
        let mut saved = None;
        loop {
            let is_last = shutdown
                .run_until_cancelled(tokio::time::sleep(SAVE_INTERVAL))
                .await
                .is_none();
            let newest = self.0.lock().facts.back().map(|facts| facts.index);
            let facts = self.clone();
            let directory = directory.clone();
            if newest != saved {
                match tokio::task::spawn_blocking(move || facts.save(&directory))
                    .await
                    .unwrap_or_else(|error| Err(error.into()))
                {
                    Ok(()) => saved = newest,
                    Err(error) => {
                        tracing::warn!(%error, file = FILE, "cannot save the facts of recent events")
                    }
                }
            }
            if is_last {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recent_facts(indexes: std::ops::Range<u64>, bytes: usize) -> RecentFacts {
        let facts = RecentFacts::default();
        facts.extend(
            indexes
                .map(|index| IndexedEntry {
                    index,
                    entry: vec![1; bytes].into(),
                })
                .collect(),
        );
        facts
    }

    fn indexes(facts: &RecentFacts) -> Vec<u64> {
        facts.all().iter().map(|facts| facts.index).collect()
    }

    #[test]
    fn newest_facts_stay_within_both_limits() {
        let most = RECENT_EVENTS_MAX as u64;
        assert_eq!(
            indexes(&recent_facts(0..most + 5, 1)),
            Vec::from_iter(5..most + 5)
        );
        assert_eq!(indexes(&recent_facts(0..9, BYTES_MAX / 2)), [7, 8]);
    }

    #[test]
    fn restart_merges_facts_and_ignores_damage() {
        let directory = tempfile::tempdir().unwrap();
        recent_facts(1..4, 9).save(directory.path()).unwrap();
        let restarted = recent_facts(3..6, 9);
        restarted.load(directory.path());
        assert_eq!(indexes(&restarted), [1, 2, 3, 4, 5]);

        let mut file = fs::read(directory.path().join(FILE)).unwrap();
        file[8] ^= 1;
        fs::write(directory.path().join(FILE), file).unwrap();
        let restarted = recent_facts(3..6, 9);
        restarted.load(directory.path());
        assert_eq!(indexes(&restarted), [3, 4, 5]);
    }
}
