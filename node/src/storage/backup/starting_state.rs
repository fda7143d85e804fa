//! Fills a store with the rows from which the last log begins, in place of a replay of the others.

use std::{io, ops::Range};

use proofline_backup::StatePart;
use proofline_ledger::{
    Change, Changes, Direction, EntryIndex, Frontier, KeyRange, LogHash, Store, Table,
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
    fn ends(&self) -> io::Result<Vec<v1::Predecessor>> {
        let successors = self.heads.iter().skip(1);
        let ends = successors.map(|head| Some(*head.genesis()?.predecessor?));
        ends.collect::<Option<_>>()
            .ok_or_else(|| self.diverged(&"a log has no genesis"))
    }

    /// Checks that each entry in the store is in its log. It reads those logs and hashes them, from
    /// the newest back: each proves the genesis that names the root of the one before. The last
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
        let foreign = |index: u64| {
            self.diverged(&format!(
                "the starting state has an entry {} that is not in its log",
                EntryIndex(index)
            ))
        };

        let mut beyond = u64::MAX;
        for (end, head) in ends.iter().zip(&self.heads).rev() {
            let first = logs::start(end.size);
            tracing::info!(
                log = logs::log_of(first),
                "hashing a log that is not replayed"
            );
            if !stored(end.size..beyond)?.is_empty() {
                return Err(foreign(end.size));
            }
            beyond = first;

            let mut tree = Frontier::<LogHash>::default();
            let mut kept = stored(first..end.size)?.into_iter().peekable();
            self.each_entry(first..end.size, |index, entry| {
                tree.push(LogHash::leaf(&entry), |_, _| ());
                let row = kept.next_if(|row| row.key[..] <= index.to_be_bytes()[..]);
                let is_same = |row: proofline_ledger::Row| {
                    row.key == index.to_be_bytes() && row.value == entry
                };
                let genesis = head.registrations.first().filter(|_| index == first);
                if row.is_none_or(is_same) && genesis.is_none_or(|it| it.entry == entry) {
                    Ok(())
                } else {
                    Err(foreign(index))
                }
            })?;

            if tree.root().0[..] != end.root || kept.next().is_some() {
                let log = logs::log_of(first);
                return Err(self.diverged(&format!("log {log} does not end as its successor says")));
            }
        }
        Ok(())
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
