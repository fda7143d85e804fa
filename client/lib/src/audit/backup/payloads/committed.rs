//! Reads from a backup's archive which payloads the log commits to.

use std::ops::Range;

use proofline_proto::{content::DroppedPayload, logs, v1};
use proofline_verifier::{DataSubject, LogEntry, TreeSize};

use crate::{
    TileArchive, TileArchiveError,
    audit::{backup::head::checkpoint_path, tile_archive::bundles},
};

/// Entries in a full bundle.
const BUNDLE_ENTRIES: u64 = 256;

/// A payload that a node would store: its collector has not dropped it, and it has a data subject.
pub(super) struct CommittedPayload {
    pub(super) index: u64,
    pub(super) tenant: String,
    pub(super) commitment: v1::Commitment,
    pub(super) committed_unix_ns: u64,
}

/// The entries of all logs in a backup.
pub(super) struct ArchivedEntries {
    archive: TileArchive,
    /// The indexes in each bundle, in order.
    pub(super) bundles: Vec<Range<u64>>,
}

impl ArchivedEntries {
    pub(super) fn open(archive: TileArchive, newest_log: u32) -> Result<Self, TileArchiveError> {
        let mut ranges = Vec::new();
        for log in 0..=newest_log {
            let size = logs::note_size(&archive.of_log(log).checkpoint()?);
            let size = size.ok_or_else(|| TileArchiveError::Differs {
                file: checkpoint_path(log),
            })?;

            let first = |number| logs::first(log) + number * BUNDLE_ENTRIES;
            ranges.extend(
                bundles(TreeSize(logs::within(size)))
                    .map(|(number, width)| first(number)..first(number) + width),
            );
        }
        Ok(Self {
            archive,
            bundles: ranges,
        })
    }

    /// Returns the bundle that has an entry.
    pub(super) fn bundle_of(&self, index: u64) -> Option<&Range<u64>> {
        self.bundles
            .get(self.bundles.partition_point(|bundle| bundle.end <= index))
            .filter(|bundle| bundle.contains(&index))
    }

    pub(super) fn payloads(
        &self,
        bundle: &Range<u64>,
    ) -> Result<Vec<CommittedPayload>, TileArchiveError> {
        let archive = self.archive.of_log(logs::log_of(bundle.start));
        let mut payloads = Vec::new();

        for (index, exact) in bundle.clone().zip(archive.read_bundle(
            logs::within(bundle.start) / BUNDLE_ENTRIES,
            bundle.end - bundle.start,
        )?) {
            let entry = LogEntry::parse(&exact).map_err(|_| TileArchiveError::Differs {
                file: format!("the bundle of entry {index}"),
            })?;
            let Some(event) = &entry.event else { continue };

            let is_stored = |commitment: &&v1::Commitment| {
                DroppedPayload::of(commitment).is_none()
                    && DataSubject::of(event, commitment).is_some()
            };
            payloads.extend(event.payloads.iter().filter(is_stored).map(|commitment| {
                CommittedPayload {
                    index,
                    tenant: event.tenant_id.clone(),
                    commitment: commitment.clone(),
                    committed_unix_ns: entry.committed_unix_ns,
                }
            }));
        }
        Ok(payloads)
    }

    /// Returns the payload of an entry with a digest.
    pub(super) fn find(
        &self,
        index: u64,
        digest: &[u8],
    ) -> Result<Option<CommittedPayload>, TileArchiveError> {
        let Some(bundle) = self.bundle_of(index) else {
            return Ok(None);
        };
        Ok(self
            .payloads(bundle)?
            .into_iter()
            .find(|payload| payload.index == index && payload.commitment.digest == digest))
    }
}
