//! Reads from a backup's entries which payloads the log commits to.

use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use proofline_backup::{BackedUpLog, Objects, PartRef};
use proofline_proto::{content::DroppedPayload, logs, v1};
use proofline_verifier::{
    Checkpoint, DataSubject, EntryError, Frontier, LogEntry, LogHash, TreeHash as _, TreeSize,
};

use crate::{TileArchive, TileArchiveError, backup::head::checkpoint_path, tile_archive::bundles};

/// Entries in a full bundle.
const BUNDLE_ENTRIES: u64 = 256;

/// A payload that a node would store: its collector has not dropped it, and it has a data subject.
pub(super) struct CommittedPayload {
    pub(super) index: u64,
    pub(super) tenant: String,
    pub(super) commitment: v1::Commitment,
    pub(super) committed_unix_ns: u64,
    pub(super) event: Arc<v1::Event>,
}

/// The entries of all logs in a backup.
pub(super) struct ArchivedEntries {
    source: EntrySource,
    /// The indexes in each bundle, in order.
    pub(super) bundles: Vec<Range<u64>>,
    /// The last one of each log.
    checkpoints: Vec<Vec<u8>>,
}

enum EntrySource {
    Tiles(TileArchive),
    Segments {
        objects: Arc<dyn Objects>,
        segments: Vec<PartRef>,
        cached: Mutex<SegmentCache>,
    },
}

/// Segments are known by their first index.
#[derive(Default)]
struct SegmentCache {
    last: Option<(u64, Vec<Bytes>)>,
    /// Why a segment could not be read. It is not requested again.
    failures: BTreeMap<u64, (io::ErrorKind, String)>,
    read_bytes: u64,
}

impl SegmentCache {
    fn entries(&mut self, part: &PartRef, objects: &dyn Objects) -> io::Result<&[Bytes]> {
        if let Some((kind, reason)) = self.failures.get(&part.first) {
            return Err(io::Error::new(*kind, reason.clone()));
        }
        if let Some(last) = self.last.take().filter(|(first, _)| *first == part.first) {
            return Ok(&self.last.insert(last).1);
        }

        let segment = part.read_segment(objects).inspect_err(|error| {
            self.failures
                .insert(part.first, (error.kind(), error.to_string()));
        })?;
        self.read_bytes += part.size;
        Ok(&self.last.insert((part.first, segment.entries)).1)
    }
}

impl EntrySource {
    fn read(&self, bundle: &Range<u64>) -> Result<Vec<Bytes>, TileArchiveError> {
        let width = bundle.end - bundle.start;
        let (objects, segments, cached) = match self {
            Self::Tiles(archive) => {
                let number = logs::within(bundle.start) / BUNDLE_ENTRIES;
                return archive
                    .for_log(logs::log_of(bundle.start))
                    .read_intact_bundle(number, width);
            }
            Self::Segments {
                objects,
                segments,
                cached,
            } => (objects, segments, cached),
        };

        let at = segments.partition_point(|part| part.next <= bundle.start);
        let part = segments.get(at).ok_or_else(|| TileArchiveError::Missing {
            file: format!("the segment of entry {}", bundle.start),
        })?;
        let mut cached = cached.lock().unwrap_or_else(PoisonError::into_inner);
        let entries =
            cached
                .entries(part, &**objects)
                .map_err(|source| TileArchiveError::File {
                    path: part.name.clone().into(),
                    source,
                })?;

        let indexed = (part.first..).zip(entries.iter());
        let skipped = usize::try_from(bundle.start - part.first).unwrap_or(usize::MAX);
        let wanted = indexed
            .skip(skipped)
            .take_while(|(index, _)| *index < bundle.end);
        Ok(wanted.map(|(_, entry)| entry.clone()).collect())
    }
}

impl ArchivedEntries {
    pub(super) fn from_segments(objects: Arc<dyn Objects>, logs: Vec<BackedUpLog>) -> Self {
        let checkpoints = logs.iter().map(|log| log.head.checkpoint.clone()).collect();
        let segments: Vec<_> = logs.into_iter().flat_map(|log| log.segments).collect();
        let bundles_of = |part: &PartRef| {
            let (first, next) = (part.first, part.next);
            let starts = (0..(next - first).div_ceil(BUNDLE_ENTRIES))
                .map(move |number| first + number * BUNDLE_ENTRIES);
            starts.map(move |start| start..next.min(start + BUNDLE_ENTRIES))
        };
        Self {
            checkpoints,
            bundles: segments.iter().flat_map(bundles_of).collect(),
            source: EntrySource::Segments {
                objects,
                segments,
                cached: Mutex::default(),
            },
        }
    }

    pub(super) fn open(archive: TileArchive, newest_log: u32) -> Result<Self, TileArchiveError> {
        let (mut ranges, mut checkpoints) = (Vec::new(), Vec::new());
        for log in 0..=newest_log {
            let checkpoint = archive.for_log(log).checkpoint()?;
            let size = logs::note_size(&checkpoint);
            checkpoints.push(checkpoint);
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
            source: EntrySource::Tiles(archive),
            bundles: ranges,
            checkpoints,
        })
    }

    /// Returns how many bytes of segments were read.
    pub(super) fn read_bytes(&self) -> u64 {
        match &self.source {
            EntrySource::Tiles(_) => 0,
            EntrySource::Segments { cached, .. } => {
                cached
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .read_bytes
            }
        }
    }

    /// Returns the index after the last entry.
    pub(super) fn end(&self) -> u64 {
        self.bundles.last().map_or(0, |bundle| bundle.end)
    }

    /// Returns the bundle that has an entry.
    pub(super) fn bundle_of(&self, index: u64) -> Option<&Range<u64>> {
        self.bundles
            .get(self.bundles.partition_point(|bundle| bundle.end <= index))
            .filter(|bundle| bundle.contains(&index))
    }

    /// Passes every entry to `take`, in order. One of a later release is an error, because it may
    /// place a hold.
    pub(super) fn for_each(
        &self,
        mut take: impl FnMut(&LogEntry) -> Result<(), TileArchiveError>,
    ) -> Result<(), TileArchiveError> {
        for bundle in &self.bundles {
            for (index, exact) in bundle.clone().zip(self.source.read(bundle)?) {
                take(&LogEntry::parse(&exact).map_err(|error| unreadable(index, error))?)?;
            }
        }
        Ok(())
    }

    /// Passes the entries from `from` on to `take`, each with its exact bytes. `tree` has the entries of
    /// that log before it. Returns where the last log ends and its tree, or `None` if some log's entries
    /// do not continue `tree` to its checkpoint.
    pub(super) fn continue_from(
        &self,
        from: u64,
        mut tree: Frontier<LogHash>,
        mut take: impl FnMut(&LogEntry, &Bytes) -> Result<(), TileArchiveError>,
    ) -> Result<Option<(u64, Frontier<LogHash>)>, TileArchiveError> {
        let mut end = None;
        for (log, note) in (0..)
            .zip(&self.checkpoints)
            .skip(logs::log_of(from) as usize)
        {
            let is_unread = |it: &&Range<u64>| logs::log_of(it.start) == log && it.end > from;
            for bundle in self.bundles.iter().filter(is_unread) {
                let entries = bundle.clone().zip(self.source.read(bundle)?);
                for (index, exact) in entries.filter(|(index, _)| *index >= from) {
                    tree.push(LogHash::leaf(&exact));
                    let entry =
                        LogEntry::parse(&exact).map_err(|error| unreadable(index, error))?;
                    take(&entry, &exact)?;
                }
            }

            if root_of(note) != Some(tree.root()) {
                return Ok(None);
            }
            end = Some((logs::first(log) + tree.size().0, std::mem::take(&mut tree)));
        }
        Ok(end)
    }

    pub(super) fn payloads(
        &self,
        bundle: &Range<u64>,
    ) -> Result<Vec<CommittedPayload>, TileArchiveError> {
        let mut payloads = Vec::new();

        for (index, exact) in bundle.clone().zip(self.source.read(bundle)?) {
            let entry = match LogEntry::parse_known(&exact) {
                Ok((entry, _)) => entry,
                // It is of an unknown kind, and so no event.
                Err(error) if error.is_later_release() => continue,
                Err(error) => return Err(unreadable(index, error)),
            };
            let Some(event) = &entry.event.map(Arc::new) else {
                continue;
            };

            let is_stored = |commitment: &&v1::Commitment| {
                DroppedPayload::from_commitment(commitment).is_none()
                    && DataSubject::from_event(event, commitment).is_some()
            };
            payloads.extend(event.payloads.iter().filter(is_stored).map(|commitment| {
                CommittedPayload {
                    index,
                    tenant: event.tenant_id.clone(),
                    commitment: commitment.clone(),
                    committed_unix_ns: entry.committed_unix_ns,
                    event: Arc::clone(event),
                }
            }));
        }
        Ok(payloads)
    }

    /// Returns the payload of an entry with a digest. `cache` keeps the bundle for the next call.
    pub(super) fn find<'c>(
        &self,
        wanted: &v1::PayloadRef,
        cache: &'c mut BundleCache,
    ) -> Result<Option<&'c CommittedPayload>, TileArchiveError> {
        let Some(bundle) = self.bundle_of(wanted.index) else {
            return Ok(None);
        };
        if cache.bundle != *bundle {
            cache.payloads = self.payloads(bundle)?;
            cache.bundle = bundle.clone();
        }

        Ok(cache.payloads.iter().find(|payload| {
            payload.index == wanted.index && payload.commitment.digest == wanted.digest
        }))
    }
}

fn unreadable(index: u64, error: EntryError) -> TileArchiveError {
    if error.is_later_release() {
        TileArchiveError::File {
            path: format!("entry {index}").into(),
            source: io::Error::other(error),
        }
    } else {
        TileArchiveError::Differs {
            file: format!("the bundle of entry {index}"),
        }
    }
}

/// The run that stored the checkpoint has verified its signatures.
fn root_of(note: &[u8]) -> Option<LogHash> {
    Some(Checkpoint::parse_note(note).ok()?.root)
}

/// The payloads of the bundle that was read last.
#[derive(Default)]
pub(super) struct BundleCache {
    bundle: Range<u64>,
    payloads: Vec<CommittedPayload>,
}
