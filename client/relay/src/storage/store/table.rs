//! The tables of the store. Each value ends in a CRC-32 of its table's name, its key and itself, so
//! damage is never read as data.

use std::{ops::Bound, path::Path};

use redb::{ReadableTable, TableDefinition, TableHandle as _};

pub(super) type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;
pub(super) type Row = (Vec<u8>, Vec<u8>);
/// Keys as redb compares them: numbers are big-endian.
pub(super) type KeyRange<'k> = (Bound<&'k [u8]>, Bound<&'k [u8]>);

const CACHE_BYTES: usize = 16 << 20;

/// Events by their position: they go to the ledger in this order.
pub(super) const EVENTS: Definition = TableDefinition::new("checked-events");
/// Idempotency records by request id.
pub(super) const IDEMPOTENCY_RECORDS: Definition = TableDefinition::new("checked-records");
/// Without values: each idempotency record's time in seconds and its key, so that the oldest expire
/// first.
pub(super) const AGES: Definition = TableDefinition::new("checked-ages");
/// Spooled telemetry documents by number.
pub(super) const DOCUMENTS: Definition = TableDefinition::new("checked-documents");
/// Markers of the spans whose events were emitted.
pub(super) const MARKS: Definition = TableDefinition::new("checked-marks");
/// The state of the session monitors.
pub(super) const WATCHES: Definition = TableDefinition::new("checked-watches");
pub(super) const TABLES: [Definition; 6] =
    [EVENTS, IDEMPOTENCY_RECORDS, AGES, DOCUMENTS, MARKS, WATCHES];

pub(super) const ALL: KeyRange<'static> = (Bound::Unbounded, Bound::Unbounded);

/// A table that is open for reading or for writing.
pub(super) struct CheckedTable<T> {
    definition: Definition,
    pub(super) raw: T,
}

pub(super) type ReadTable = CheckedTable<redb::ReadOnlyTable<&'static [u8], &'static [u8]>>;
pub(super) type WriteTable<'t> = CheckedTable<redb::Table<'t, &'static [u8], &'static [u8]>>;

impl ReadTable {
    pub(super) fn open(
        transaction: &redb::ReadTransaction,
        definition: Definition,
    ) -> Result<Self, redb::Error> {
        Ok(Self {
            definition,
            raw: transaction.open_table(definition)?,
        })
    }
}

impl<'t> WriteTable<'t> {
    pub(super) fn open(
        transaction: &'t redb::WriteTransaction,
        definition: Definition,
    ) -> Result<Self, redb::Error> {
        Ok(Self {
            definition,
            raw: transaction.open_table(definition)?,
        })
    }

    pub(super) fn insert(&mut self, key: &[u8], value: &[u8]) -> Result<(), redb::Error> {
        self.raw
            .insert(key, [value, &self.checksum(key, value)].concat().as_slice())?;
        Ok(())
    }

    /// Returns the size of the value that it had.
    pub(super) fn remove(&mut self, key: &[u8]) -> Result<u64, redb::Error> {
        Ok(self
            .raw
            .remove(key)?
            .map_or(0, |stored| value_bytes(stored.value())))
    }

    /// Returns the number of rows that it removed, and the size of their values.
    pub(super) fn remove_range(
        &mut self,
        first: &[u8],
        last: &[u8],
    ) -> Result<(u64, u64), redb::Error> {
        let mut rows = 0;
        let mut bytes = 0;
        for row in self.raw.extract_if(first..=last, |_, _| true)? {
            rows += 1;
            bytes += value_bytes(row?.1.value());
        }
        Ok((rows, bytes))
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> CheckedTable<T> {
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, redb::Error> {
        self.raw
            .get(key)?
            .map(|stored| self.verify(key, stored.value()))
            .transpose()
    }

    /// A damaged row is an error, after which the iterator continues.
    pub(super) fn rows(
        &self,
        range: KeyRange<'_>,
    ) -> Result<impl DoubleEndedIterator<Item = Result<Row, redb::Error>>, redb::Error> {
        Ok(self.raw.range(range)?.map(|row| {
            let (key, stored) = row?;
            Ok((
                key.value().to_vec(),
                self.verify(key.value(), stored.value())?,
            ))
        }))
    }

    fn verify(&self, key: &[u8], stored: &[u8]) -> Result<Vec<u8>, redb::Error> {
        let intact = stored
            .split_last_chunk()
            .filter(|(value, checksum)| self.checksum(key, value) == **checksum);
        intact.map(|(value, _)| value.to_vec()).ok_or_else(|| {
            redb::Error::Corrupted(format!("a record of {} is damaged", self.definition.name()))
        })
    }

    fn checksum(&self, key: &[u8], value: &[u8]) -> [u8; 4] {
        let mut hasher = crc32fast::Hasher::new();
        [
            self.definition.name().as_bytes(),
            &(key.len() as u64).to_be_bytes(),
            key,
            value,
        ]
        .into_iter()
        .for_each(|part| hasher.update(part));
        hasher.finalize().to_be_bytes()
    }
}

/// Reads the key of an event or a document.
pub(super) fn number(key: &[u8]) -> Result<u64, redb::Error> {
    key.try_into()
        .map(u64::from_be_bytes)
        .map_err(|_| redb::Error::Corrupted("a key is not a number".to_owned()))
}

pub(super) fn age_key(at_s: u64, record_key: &str) -> Vec<u8> {
    [&at_s.to_be_bytes()[..], record_key.as_bytes()].concat()
}

fn value_bytes(stored: &[u8]) -> u64 {
    (stored.len() as u64).saturating_sub(4)
}

/// Opens a database file, or makes it.
pub(super) fn create(path: &Path) -> Result<redb::Database, redb::Error> {
    Ok(redb::Database::builder()
        .set_cache_size(CACHE_BYTES)
        .create(path)?)
}
