//! Finds damage in the database file, and replaces such a file by one with all of its intact
//! records.
//!
//! redb trusts its pages, so damage to their structure can hide records or make it panic. A scan in
//! each direction reaches what lies before and after a bad page.

use std::{
    fs::{self},
    path::Path,
};

use proofline_daemon::panic;
use proofline_proto::relayed::LOST_DIRECTORY;
use proofline_proto::v1;
use proofline_util::{clock, durable};
use prost::Message as _;
use redb::{
    ReadableDatabase as _, ReadableTable as _, ReadableTableMetadata as _, TableHandle as _,
};

use super::{
    legacy,
    table::{ALL, Definition, EVENTS, ReadTable, Row, TABLES, WriteTable, create, number},
};
use crate::storage::queued_event::QueuedEvent;

/// More events than a page holds. Only the table's stored length says how many are lost at its
/// ends, and that may be the damage.
const GAPS_AT_THE_END_MAX: u64 = 128;

/// How lost events are reported in the log.
#[derive(Clone, Debug)]
pub(crate) struct GapPolicy {
    pub(crate) tenant_id: String,
    pub(crate) vantage: v1::Vantage,
    /// The position up to which events are signed already: a report comes after it.
    pub(crate) read_to: u64,
}

impl GapPolicy {
    /// Returns the queued event that stands for a lost one. Audits list it as a gap.
    pub(super) fn event(&self) -> Vec<u8> {
        QueuedEvent::new(&self.heartbeat()).encode_to_vec()
    }

    /// Returns the queued event for all that a lost directory may have held, since a time.
    pub(crate) fn lost_directory(&self, since_unix_ns: u64) -> Vec<u8> {
        let correlation = v1::Correlation {
            protocol: LOST_DIRECTORY.to_owned(),
            ..Default::default()
        };
        QueuedEvent::new(&v1::Event {
            observed_unix_ns: since_unix_ns,
            correlation: Some(correlation),
            ..self.heartbeat()
        })
        .encode_to_vec()
    }

    fn heartbeat(&self) -> v1::Event {
        v1::Event {
            event_id: uuid::Uuid::now_v7().as_bytes().to_vec(),
            observed_unix_ns: clock::now_unix_ns(),
            tenant_id: self.tenant_id.clone(),
            vantage: self.vantage.into(),
            attribution: Some(v1::Attribution {
                unattributed: v1::UnattributedReason::SystemInternal.into(),
                ..Default::default()
            }),
            body: Some(v1::event::Body::Heartbeat(v1::Heartbeat {
                events_since_last: 0,
                dropped_since_last: 1,
            })),
            ..Default::default()
        }
    }
}

/// The records that a file had lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LostRecords {
    pub(super) events: u64,
    pub(super) others: u64,
}

/// Returns whether every record has its checksum, and is found both by a scan and by its key.
pub(super) fn is_intact(database: &redb::Database) -> Result<bool, redb::Error> {
    let verify = || {
        let transaction = database.begin_read()?;
        for definition in TABLES {
            let table = ReadTable::open(&transaction, definition)?;
            let mut rows = 0;
            for row in table.rows(ALL)? {
                rows += u64::from(table.raw.get(row?.0.as_slice())?.is_some());
            }
            if rows != table.raw.len()? {
                return Ok(false);
            }
        }
        Ok(true)
    };

    match panic::contain(verify) {
        Some(Err(error)) if is_damage(&error) => Ok(false),
        None => Ok(false),
        Some(verified) => verified,
    }
}

/// Copies the intact records into a new file, which then replaces the damaged one. An interrupted
/// run leaves that as it was.
pub(super) fn rebuild(
    damaged: redb::Database,
    path: &Path,
    gaps: &GapPolicy,
) -> Result<LostRecords, redb::Error> {
    let staged = path.with_extension("rebuilt");
    if staged.try_exists()? {
        fs::remove_file(&staged)?;
    }

    let rebuilt = create(&staged)?;
    let mut lost = LostRecords::default();
    let write = rebuilt.begin_write()?;
    legacy::exclude_older_releases(&write)?;
    for definition in TABLES {
        let mut table = WriteTable::open(&write, definition)?;
        let count = copy_intact(&damaged, definition, &mut table)?;

        if definition.name() == EVENTS.name() {
            lost.events = fill_gaps(&mut table, count, gaps)?;
        } else {
            lost.others += count;
        }
    }
    write.commit()?;

    // Closing writes to the file, which may meet the damage again.
    panic::contain(|| drop(damaged));
    drop(rebuilt);
    durable::rename(&staged, path)?;
    Ok(lost)
}

/// Returns how many records of the table are lost.
fn copy_intact(
    damaged: &redb::Database,
    definition: Definition,
    copy: &mut WriteTable<'_>,
) -> Result<u64, redb::Error> {
    let table = ReadTable::open(&damaged.begin_read()?, definition)?;
    let expected = table.raw.len()?;

    let mut copy_rows = |rows: &mut dyn Iterator<Item = Result<Row, redb::Error>>| {
        // A bad page may repeat its error, or lead in a circle.
        for row in rows.take(
            usize::try_from(expected)
                .unwrap_or(usize::MAX)
                .saturating_add(u16::MAX.into()),
        ) {
            match row {
                Ok((key, value)) => copy.insert(&key, &value)?,
                Err(error) if is_damage(&error) => (),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    };
    let forward = panic::contain(|| copy_rows(&mut table.rows(ALL)?));
    let backward = panic::contain(|| copy_rows(&mut table.rows(ALL)?.rev()));

    if let Some(error) = [forward, backward]
        .into_iter()
        .flatten()
        .filter_map(Result::err)
        .find(|error| !is_damage(error))
    {
        return Err(error);
    }
    Ok(expected.saturating_sub(copy.raw.len()?))
}

/// Puts an event that reports the loss in the place of each lost one, so that the others keep their
/// positions. Returns how many.
fn fill_gaps(events: &mut WriteTable<'_>, lost: u64, gaps: &GapPolicy) -> Result<u64, redb::Error> {
    let positions = events
        .rows(ALL)?
        .map(|row| number(&row?.0))
        .collect::<Result<Vec<_>, _>>()?;
    let holes = positions
        .iter()
        .zip(positions.iter().skip(1))
        .flat_map(|(one, next)| one + 1..*next);
    let end = positions
        .last()
        .map_or(gaps.read_to, |last| gaps.read_to.max(*last));

    let mut filled = 0;
    for (position, _) in holes
        .chain(end + 1..=end + GAPS_AT_THE_END_MAX)
        .zip(0..lost)
    {
        events.insert(&position.to_be_bytes(), &gaps.event())?;
        filled += 1;
    }
    Ok(filled)
}

/// A damaged page number leads beyond the end of the file.
fn is_damage(error: &redb::Error) -> bool {
    match error {
        redb::Error::Io(error) => error.kind() == std::io::ErrorKind::UnexpectedEof,
        other => matches!(other, redb::Error::Corrupted(_)),
    }
}
