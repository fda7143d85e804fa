//! The deduplication index: the key of each source read, with the batch that carried its event,
//! because a loss takes whole batches.

use std::{collections::HashMap, sync::Arc};

use super::steps::{CommitPosition, MigrationRecord, SnapshotRecord, SourceRun};
use crate::ingest::source::SourceKey;

/// Sources in one record of a compacted journal.
const SOURCES_PER_RECORD: usize = 4_096;
/// Approximate size of a source in such a record, including its share of a run.
const BYTES_PER_SOURCE: usize = SourceKey::BYTES + 14;

/// A source has no batch position while its batch is pending, or if the first release compacted it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct SourceIndex(HashMap<SourceKey, Option<Arc<CommitPosition>>>);

impl SourceIndex {
    pub(super) fn contains(&self, source: &SourceKey) -> bool {
        self.0.contains_key(source)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.len().saturating_mul(BYTES_PER_SOURCE)
    }

    pub(super) fn add(&mut self, sources: &[SourceKey], taken: Option<CommitPosition>) {
        let taken = taken.map(Arc::new);
        self.0
            .extend(sources.iter().map(|source| (*source, taken.clone())));
    }

    pub(super) fn remove(&mut self, source: &SourceKey) {
        self.0.remove(source);
    }

    pub(super) fn forget_lost(&mut self, moved: &MigrationRecord) {
        self.0
            .retain(|_, taken| taken.as_ref().is_none_or(|taken| !moved.loses(taken)));
    }

    pub(super) fn keep(&mut self, kept: &SnapshotRecord) -> Result<(), &'static str> {
        let sources = parse(&kept.sources)?;
        let mut remaining = sources.as_slice();

        for run in &kept.runs {
            let of_run = usize::try_from(run.sources)
                .ok()
                .and_then(|count| remaining.split_off(..count));
            self.add(
                of_run.ok_or("a batch has more sources than were kept")?,
                run.taken,
            );
        }

        self.add(remaining, None);
        Ok(())
    }

    /// Builds one record at a time, because an import may have millions of sources.
    pub(super) fn snapshot(&self) -> impl Iterator<Item = SnapshotRecord> {
        let mut all: Vec<_> = self
            .0
            .iter()
            .map(|(source, taken)| (taken.as_deref(), source))
            .collect();
        all.sort_unstable();

        (0..all.len())
            .step_by(SOURCES_PER_RECORD)
            .map(move |start| {
                let chunk: Vec<_> = all.iter().skip(start).take(SOURCES_PER_RECORD).collect();
                let runs = chunk.chunk_by(|one, other| one.0 == other.0);
                let runs = runs.map(|run| SourceRun {
                    sources: run.len() as u64,
                    taken: run.first().and_then(|(taken, _)| taken.copied()),
                });
                SnapshotRecord {
                    sources: chunk.iter().map(|(_, source)| source.to_vec()).collect(),
                    runs: runs.collect(),
                    ..SnapshotRecord::default()
                }
            })
    }
}

pub(super) fn parse(keys: &[Vec<u8>]) -> Result<Vec<SourceKey>, &'static str> {
    keys.iter()
        .map(|bytes| SourceKey::from_slice(bytes).ok_or("the key of a source is malformed"))
        .collect()
}
