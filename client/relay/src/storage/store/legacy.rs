//! Upgrades the stores of earlier releases: that of 0.2.0 is copied into the layout of 0.3.0, which
//! then gets checksums.

use std::{fs, path::Path};

use anyhow::Result;
use redb::{
    ReadableDatabase as _, ReadableTable as _, TableDefinition, TableHandle as _, WriteTransaction,
};

use super::table::{self, WriteTable, create};

const EVENTS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("events");
const IDEMPOTENCY_RECORDS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("remembered");
const AGES: TableDefinition<'_, (u64, &str), ()> = TableDefinition::new("ages");
const DOCUMENTS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("documents");
const MARKS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("marks");
const WATCHES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("watches");
/// Empty. A file that has this table has never held content in clear text.
const SEALED: TableDefinition<'_, (), ()> = TableDefinition::new("sealed");
/// Empty. Its type makes an older release refuse the file, instead of taking its queue for empty.
const NO_EVENTS: TableDefinition<'_, (), ()> = TableDefinition::new("events");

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

/// Writes the rows that `convert` returns to `to`. Returns `false`, and does nothing, if `from` is
/// missing or needs no upgrade.
pub(crate) fn copy_legacy_store(
    from: &Path,
    to: &Path,
    convert: impl Fn(StoreRow) -> Result<Vec<StoreRow>>,
) -> Result<bool> {
    if !from.try_exists()? {
        return Ok(false);
    }
    // The store reports a file that is too damaged to be opened.
    let Some(old) = proofline_daemon::panic::contain(|| create(from)).transpose()? else {
        return Ok(false);
    };
    let read = old.begin_read()?;
    let tables: Vec<_> = read
        .list_tables()?
        .map(|table| table.name().to_owned())
        .collect();
    if tables.is_empty() || tables.iter().any(|name| name == SEALED.name()) {
        return Ok(false);
    }

    // An interrupted run may have left a file there.
    if to.try_exists()? {
        fs::remove_file(to)?;
    }
    let new = create(to)?;
    let write = new.begin_write()?;
    write.open_table(SEALED)?;

    // The tables are closed at the end of this block, before the commit.
    {
        let mut events = write.open_table(EVENTS)?;
        let mut documents = write.open_table(DOCUMENTS)?;
        let mut records = write.open_table(IDEMPOTENCY_RECORDS)?;
        let mut ages = write.open_table(AGES)?;

        for row in read.open_table(AGES)?.iter()? {
            ages.insert(row?.0.value(), ())?;
        }

        let mut copy = |row| -> Result<()> {
            for row in convert(row)? {
                match row {
                    StoreRow::Event(position, event) => {
                        drop(events.insert(position, event.as_slice())?)
                    }
                    StoreRow::Document(number, document) => {
                        drop(documents.insert(number, document.as_slice())?)
                    }
                    StoreRow::IdempotencyRecord { key, record, at_s } => {
                        records.insert(key.as_str(), record.as_slice())?;
                        if let Some(at_s) = at_s {
                            ages.insert((at_s, key.as_str()), ())?;
                        }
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
            copy(StoreRow::Document(
                number.value(),
                document.value().to_vec(),
            ))?;
        }
        for row in read.open_table(IDEMPOTENCY_RECORDS)?.iter()? {
            let (key, record) = row?;
            copy(StoreRow::IdempotencyRecord {
                key: key.value().to_owned(),
                record: record.value().to_vec(),
                at_s: None,
            })?;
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

/// Moves the rows of release 0.3.0 into the current tables, in one transaction. A new file gets
/// these tables empty.
pub(super) fn add_checksums(database: &redb::Database) -> Result<(), redb::Error> {
    if database
        .begin_read()?
        .list_tables()?
        .any(|found| found.name() == table::EVENTS.name())
    {
        return Ok(());
    }

    let write = database.begin_write()?;
    for (old, new) in [(EVENTS, table::EVENTS), (DOCUMENTS, table::DOCUMENTS)] {
        move_rows(&write, old, new, |number, value| {
            (number.to_be_bytes().to_vec(), value.to_vec())
        })?;
    }
    for (old, new) in [(MARKS, table::MARKS), (WATCHES, table::WATCHES)] {
        move_rows(&write, old, new, |key, value| {
            (key.to_vec(), value.to_vec())
        })?;
    }
    move_rows(
        &write,
        IDEMPOTENCY_RECORDS,
        table::IDEMPOTENCY_RECORDS,
        |key, record| (key.as_bytes().to_vec(), record.to_vec()),
    )?;
    move_rows(&write, AGES, table::AGES, |(at_s, key), ()| {
        (table::age_key(at_s, key), Vec::new())
    })?;

    exclude_older_releases(&write)?;
    Ok(write.commit()?)
}

pub(super) fn exclude_older_releases(write: &WriteTransaction) -> Result<(), redb::Error> {
    write.open_table(SEALED)?;
    write.open_table(NO_EVENTS)?;
    Ok(())
}

fn move_rows<K: redb::Key + 'static, V: redb::Value + 'static>(
    write: &WriteTransaction,
    old: TableDefinition<'_, K, V>,
    new: table::Definition,
    convert: impl Fn(K::SelfType<'_>, V::SelfType<'_>) -> table::Row,
) -> Result<(), redb::Error> {
    let mut new = WriteTable::open(write, new)?;
    for row in write.open_table(old)?.iter()? {
        let (key, value) = row?;
        let (key, value) = convert(key.value(), value.value());
        new.insert(&key, &value)?;
    }
    write.delete_table(old)?;
    Ok(())
}
