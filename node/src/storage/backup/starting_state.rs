//! Fills a store with the rows from which the last log begins, in place of a replay of the others.

use std::{io, ops::Range};

use proofline_backup::StatePart;
use proofline_ledger::{
    Change, Changes, Direction, EntryIndex, Frontier, KeyRange, LogHash, Row, Store, Table,
    TreeHash as _, WritableStore, check_swept,
};
use proofline_proto::{logs, v1};

use super::{BackupReader, Layout};

impl BackupReader {
    /// Writes the rows into an empty store, and checks its swept tables. The replay of the last
    /// log's genesis checks the inherited ones.
    pub(super) fn load_starting_state(&self, store: &mut impl WritableStore) -> io::Result<()> {
        let lacking = || {
            io::Error::other(format!(
                "{} lacks the state from which its last log begins: replay all logs, or back up \
                 again while a node serves the log before",
                self.name
            ))
        };
        let Layout::Segments { objects, logs } = &self.layout else {
            return Err(lacking());
        };
        let last = logs.last().filter(|log| !log.state.is_empty());

        for part in &last.ok_or_else(lacking)?.state {
            let StatePart { rows } = part.read(&**objects)?;
            let rows = rows.into_iter().map(change).collect::<io::Result<_>>()?;
            store.write(Changes { rows }).map_err(io::Error::other)?;
        }

        let ends = self.ends()?;
        self.prove_entries(store, &ends)?;
        let sizes: Vec<u64> = ends.iter().map(|end| end.size).collect();
        check_swept(store, &sizes).map_err(|error| self.diverged(&error))
    }

    /// Returns how each log but the last ended, by the genesis of its successor.
    pub(crate) fn ends(&self) -> io::Result<Vec<v1::Predecessor>> {
        let successors = self.heads.iter().skip(1);
        let ends = successors.map(|head| Some(*head.genesis()?.predecessor?));
        ends.collect::<Option<_>>()
            .ok_or_else(|| self.diverged(&"a log has no genesis"))
    }

    /// Checks that each entry in the store is in its log. It goes through the logs from the newest
    /// back: each proves the genesis that names the root of the one before. The last
    /// log's own genesis is compared in its replay.
    fn prove_entries(&self, store: &impl Store, ends: &[v1::Predecessor]) -> io::Result<()> {
        let stored = |range: Range<u64>| {
            let (from, to) = (range.start.to_be_bytes(), range.end.to_be_bytes());
            let range = KeyRange {
                from: &from,
                to: &to,
            };
            let rows = store.scan(Table::Entries, range, Direction::Ascending, usize::MAX);
            rows.map_err(io::Error::other)
        };

        let mut beyond = u64::MAX;
        for (end, head) in ends.iter().zip(&self.heads).rev() {
            let first = logs::start(end.size);
            if !stored(end.size..beyond)?.is_empty() {
                return Err(self.foreign(end.size));
            }
            beyond = first;

            let mut rows = stored(first..end.size)?;
            let genesis = head.registrations.first().map(|it| Row {
                key: first.to_be_bytes().to_vec(),
                value: it.entry.to_vec(),
            });
            rows.splice(..0, genesis);
            if !self.are_in_shared_log(&rows, end) {
                self.hash_log(end, rows)?;
            }
        }
        Ok(())
    }

    fn are_in_shared_log(&self, rows: &[Row], end: &v1::Predecessor) -> bool {
        let Some(log) = self.shared.as_ref().and_then(|it| it.open(end)) else {
            return false;
        };
        let mut proven = log.prover(&end.root);
        rows.iter().all(|row| {
            let index = row.key[..].try_into().map(u64::from_be_bytes);
            index.is_ok_and(|it| proven(it).as_ref() == Some(&row.value))
        })
    }

    /// Checks that the backup's entries give a log's root, and that these rows are among them.
    pub(super) fn hash_log(&self, end: &v1::Predecessor, rows: Vec<Row>) -> io::Result<()> {
        let log = logs::log_of(end.size);
        tracing::info!(log, "hashing a log that is neither replayed nor shared");

        let mut tree = Frontier::<LogHash>::default();
        let mut rows = rows.into_iter().peekable();
        self.each_entry(logs::first(log)..end.size, |index, entry| {
            tree.push(LogHash::leaf(&entry), |_, _| ());
            while let Some(row) = rows.next_if(|row| row.key[..] <= index.to_be_bytes()[..]) {
                if row.key != index.to_be_bytes() || row.value != entry {
                    return Err(self.foreign(index));
                }
            }
            Ok(())
        })?;

        if tree.root().0[..] != end.root || rows.next().is_some() {
            return Err(self.diverged(&format!("log {log} does not end as its successor says")));
        }
        self.hashed.lock().insert(log);
        Ok(())
    }

    fn foreign(&self, index: u64) -> io::Error {
        self.diverged(&format!(
            "the starting state has an entry {} that is not in its log",
            EntryIndex(index)
        ))
    }
}

fn change(row: v1::InheritedRow) -> io::Result<Change> {
    let table = Table::named(&row.table).filter(|table| !Table::OF_ONE_NODE.contains(table));
    let unknown = || io::Error::other(format!("a starting state has no table {}", row.table));
    Ok(Change {
        table: table.ok_or_else(unknown)?,
        key: row.key,
        value: Some(row.value),
    })
}
