//! Reads single entries of the logs that a restore does not replay. An entry names a payload's subject,
//! and so decides whether it was erased. Each is therefore proven under its log's root.

use std::io;

use bytes::Bytes;
use proofline_proto::{logs, v1};

use super::{BackupReader, Layout};
use crate::storage::state::EndedLog;

pub(crate) struct EndedEntries<'a> {
    backup: &'a BackupReader,
    ends: Vec<v1::Predecessor>,
    /// The log that was read last, and its shared copy.
    shared: Option<(u32, Option<EndedLog>)>,
    /// The first index and the entries of the segment that was read last.
    segment: (u64, Vec<Bytes>),
}

impl<'a> EndedEntries<'a> {
    pub(crate) fn new(backup: &'a BackupReader) -> io::Result<Self> {
        let mut ends = Vec::new();
        if backup.first_replayed > 0 {
            ends = backup.ends()?;
        }
        Ok(Self {
            backup,
            ends,
            shared: None,
            segment: (0, Vec::new()),
        })
    }

    /// Returns `None` for an entry of a log that is replayed, or that its log has lost.
    pub(crate) fn get(&mut self, index: u64) -> io::Result<Option<Vec<u8>>> {
        let log = logs::log_of(index);
        let Some(end) = self.ends.get(log as usize).filter(|end| index < end.size) else {
            return Ok(None);
        };

        self.shared.take_if(|(last, _)| *last != log);
        let open = || (log, self.backup.shared.as_ref().and_then(|it| it.open(end)));
        let (_, shared) = self.shared.get_or_insert_with(open);
        if let Some(entry) = shared.as_ref().and_then(|it| it.prover(&end.root)(index)) {
            return Ok(Some(entry));
        }

        let is_hashed = self.backup.hashed.lock().contains(&log);
        if !is_hashed {
            self.backup.hash_log(end, Vec::new())?;
        }
        self.in_backup(index).map(Some)
    }

    fn in_backup(&mut self, index: u64) -> io::Result<Vec<u8>> {
        let cached = |(first, entries): &(u64, Vec<Bytes>)| {
            let position = usize::try_from(index.checked_sub(*first)?).ok()?;
            Some(entries.get(position)?.to_vec())
        };

        if let (None, Layout::Segments { objects, logs }) =
            (cached(&self.segment), &self.backup.layout)
        {
            let mut parts = logs.iter().flat_map(|log| &log.segments);
            if let Some(part) = parts.find(|it| (it.first..it.next).contains(&index)) {
                self.segment = (part.first, part.read_segment(&**objects)?.entries);
            }
        }
        cached(&self.segment)
            .ok_or_else(|| self.backup.diverged(&format!("it lacks entry {index}")))
    }
}
