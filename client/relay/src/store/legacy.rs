//! Copies the live rows of a store of release 0.2.0 into a new file.

use std::{fs, path::Path};

use anyhow::Result;
use redb::{ReadableDatabase as _, ReadableTable as _, TableHandle as _};

use super::database::{AGES, CACHE_BYTES, DOCUMENTS, EVENTS, IDEMPOTENCY_RECORDS, MARKS, SEALED, WATCHES};

/// A row that may hold content.
pub(crate) enum StoreRow {
    Event(u64, Vec<u8>),
    Document(u64, Vec<u8>),
    /// `at_s` is `None` for a record that keeps its age.
    IdempotencyRecord {
        key: String,
        record: Vec<u8>,
        at_s: Option<u64>,
    },
}

/// Writes the rows that `convert` returns to `to`. Returns `false`, and does nothing, if `from` is missing or needs no upgrade.
pub(crate) fn copy_legacy_store(from: &Path, to: &Path, convert: impl Fn(StoreRow) -> Result<Vec<StoreRow>>) -> Result<bool> {
    if !from.try_exists()? {
        return Ok(false);
    }
    let open = |path| redb::Database::builder().set_cache_size(CACHE_BYTES).create(path);
    let old = open(from)?;
    let read = old.begin_read()?;
    let tables: Vec<_> = read.list_tables()?.map(|table| table.name().to_owned()).collect();
    if tables.is_empty() || tables.iter().any(|name| name == SEALED.name()) {
        return Ok(false);
    }
    if to.try_exists()? {
        fs::remove_file(to)?;
    }
    let new = open(to)?;
    let write = new.begin_write()?;
    write.open_table(SEALED)?;
    {
        let (mut events, mut documents) = (write.open_table(EVENTS)?, write.open_table(DOCUMENTS)?);
        let (mut records, mut ages) = (write.open_table(IDEMPOTENCY_RECORDS)?, write.open_table(AGES)?);
        for row in read.open_table(AGES)?.iter()? {
            ages.insert(row?.0.value(), ())?;
        }
        let mut copy = |row| -> Result<()> {
            for row in convert(row)? {
                match row {
                    StoreRow::Event(position, event) => drop(events.insert(position, event.as_slice())?),
                    StoreRow::Document(number, document) => drop(documents.insert(number, document.as_slice())?),
                    StoreRow::IdempotencyRecord { key, record, at_s } => {
                        records.insert(key.as_str(), record.as_slice())?;
                        at_s.map(|at_s| ages.insert((at_s, key.as_str()), ())).transpose()?;
                    }
                }
            }
            Ok(())
        };
        for row in read.open_table(EVENTS)?.iter()? {
            let (position, event) = row?;
            copy(StoreRow::Event(position.value(), event.value().to_vec()))?;
        }
        for row in read.open_table(DOCUMENTS)?.iter()? {
            let (number, document) = row?;
            copy(StoreRow::Document(number.value(), document.value().to_vec()))?;
        }
        for row in read.open_table(IDEMPOTENCY_RECORDS)?.iter()? {
            let (key, record) = row?;
            copy(StoreRow::IdempotencyRecord { key: key.value().to_owned(), record: record.value().to_vec(), at_s: None })?;
        }
    }
    for table in [MARKS, WATCHES] {
        let mut copied = write.open_table(table)?;
        for row in read.open_table(table)?.iter()? {
            let (key, value) = row?;
            copied.insert(key.value(), value.value())?;
        }
    }
    write.commit()?;
    Ok(true)
}
