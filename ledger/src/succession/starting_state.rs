//! The rows of an ended log from which its successor can be derived, so that a replay need not
//! begin with the first log.
//!
//! Nobody has to trust them. The successor's genesis has the root of the inherited rows, and its
//! first state commitment the digest. [`check_swept`] covers the tables that are in neither.

use std::cell::RefCell;
use std::collections::BTreeMap;

use proofline_proto::{logs, v1};
use prost::Message as _;
use thiserror::Error;

use super::chunks::TableKey;
use super::picked;
use super::sweep::Sweep;
use crate::entry;
use crate::events::duplicates;
use crate::events::facts::calls::CallsRow;
use crate::ids::EntryIndex;
use crate::model::event::facts_tenant;
use crate::reads::listing;
use crate::state::log::{Log, next_kept_from};
use crate::storage::key::{self, RowKey};
use crate::storage::row::{self, HeadRow};
use crate::storage::scan::{self, each_row, each_row_under};
use crate::storage::session_scope;
use crate::storage::sets::{self, IntentAllowed};
use crate::storage::store::{CALLS, Direction, KeyRange, Row, Store, StoreFault, Table};

const ROWS_AT_ONCE: usize = 1_024;

type RowsAndNext = (Vec<Row>, Vec<u8>);

/// Selects those rows from the final state of a log.
#[derive(Debug)]
pub struct StartingState {
    sweep: Sweep,
    /// What the derivation reads beside the inherited rows.
    read: BTreeMap<TableKey, Vec<u8>>,
}

impl StartingState {
    /// Finds out which rows the successor needs.
    pub fn from_ended(ended: &impl Store) -> Result<Self, StoreFault> {
        let recorder = Recorder {
            store: ended,
            read: RefCell::default(),
        };
        let log = Log::open(&recorder)?;
        picked::rows(&recorder)?;

        Ok(Self {
            sweep: Sweep::before(ended, next_kept_from(log.size().0, log.kept_from))?,
            read: recorder.read.into_inner(),
        })
    }

    /// Returns the rows from a key of a table on, in the order of tables and keys, until they have
    /// `bytes_max` bytes. It returns none only at the end.
    pub fn page(
        &self,
        ended: &impl Store,
        first: Table,
        from: &[u8],
        bytes_max: usize,
    ) -> Result<Vec<v1::InheritedRow>, StoreFault> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for table in Table::ALL.into_iter().filter(|table| *table >= first) {
            let mut from = if table == first { from } else { &[] }.to_vec();
            while let Some((found, next)) = self.some_rows(ended, table, &from)? {
                for Row { key, value } in found {
                    let row = v1::InheritedRow {
                        table: table.name().to_owned(),
                        key,
                        value,
                        ..Default::default()
                    };
                    bytes += row.encoded_len();
                    rows.push(row);
                    if bytes >= bytes_max {
                        return Ok(rows);
                    }
                }
                from = next;
            }
        }
        Ok(rows)
    }

    /// Returns the next rows of a table, perhaps none, and where to continue; `None` at its end.
    fn some_rows(
        &self,
        ended: &impl Store,
        table: Table,
        from: &[u8],
    ) -> Result<Option<RowsAndNext>, StoreFault> {
        let mut read = self
            .read
            .range((table, from.to_vec())..)
            .take_while(|((of, _), _)| *of == table)
            .map(|((_, key), value)| Row {
                key: key.clone(),
                value: value.clone(),
            });
        let after = |row: &Row| [&row.key[..], &[0]].concat();
        if table.is_left() {
            return Ok(read.next().map(|row| (vec![row.clone()], after(&row))));
        }

        // Of the entries, which may be many millions, it goes straight to those that are needed.
        let mut from = from.to_vec();
        if table == Table::Entries {
            let kept = self.sweep.first_kept_entry(&from);
            from = read.next().map_or(kept.clone(), |row| row.key.min(kept));
        }

        let mut rows = scan::page(ended, table, &[], &from, ROWS_AT_ONCE)?;
        let next = rows.last().map(after);
        rows.retain(|row| {
            !self.sweep.drops(table, &row.key, &row.value)
                || self.read.contains_key(&(table, row.key.clone()))
        });
        Ok(next.map(|next| (rows, next)))
    }
}

/// Notes the rows that are read from tables which are not inherited.
struct Recorder<'a, S> {
    store: &'a S,
    read: RefCell<BTreeMap<TableKey, Vec<u8>>>,
}

impl<S> Recorder<'_, S> {
    fn record(&self, table: Table, key: &[u8], value: &[u8]) {
        if !table.is_inherited() {
            let mut read = self.read.borrow_mut();
            read.insert((table, key.to_vec()), value.to_vec());
        }
    }
}

impl<S: Store> Store for Recorder<'_, S> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        let value = self.store.get(table, key)?;
        Ok(value.inspect(|value| self.record(table, key, value)))
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        let rows = self.store.scan(table, range, direction, limit)?;
        for row in &rows {
            self.record(table, &row.key, &row.value);
        }
        Ok(rows)
    }
}

/// Why the swept tables of a starting state are not those of its logs.
#[derive(Debug, Error)]
pub enum SweptRowsError {
    /// The head names other entries as kept than the sizes of the logs give.
    #[error("the state keeps other entries than its logs leave")]
    OtherKeptFrom,
    /// An entry that the successor may read is not there.
    #[error("the state lacks entry {0}")]
    MissingEntry(u64),
    /// No row leads to an entry, although one must.
    #[error("the state lacks the row that leads to entry {0}")]
    MissingRow(u64),
    /// A row leads to an entry that is not what its key says.
    #[error("the row {key:02x?} of table {} does not match its entry", table.name())]
    FalseRow {
        /// Its table.
        table: Table,
        /// Its key.
        key: Vec<u8>,
    },
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreFault),
}

/// Checks the swept tables of a starting state against its entries, which the caller must have
/// proven. `sizes` are the ends of all logs up to the one whose state it is.
///
/// # Errors
/// [`SweptRowsError`] at the first row that is false or missing.
pub fn check_swept(state: &impl Store, sizes: &[u64]) -> Result<(), SweptRowsError> {
    let head: HeadRow = row::read(state, Table::Head, key::SINGLE)?.unwrap_or_default();
    let kept_from = sizes.iter().fold(0, |at, size| next_kept_from(*size, at));
    if next_kept_from(head.size, head.kept_from) != kept_from {
        return Err(SweptRowsError::OtherKeptFrom);
    }

    let sweep = Sweep::before(state, kept_from)?;
    let recent = sizes
        .iter()
        .flat_map(|size| logs::start(*size).max(kept_from)..*size);
    for index in sweep.referred().chain(recent) {
        if listing::entry(state, EntryIndex(index))?.is_none() {
            return Err(SweptRowsError::MissingEntry(index));
        }

        // A later event with the same id overwrites the row, and an old one may then be swept.
        let keys = event_at(state, index)?.map(|event| event.row_keys());
        for key in keys.into_iter().flatten().filter(|_| index >= kept_from) {
            if state.get(Table::Intents, &key)? < Some(index.to_be_bytes().to_vec()) {
                return Err(SweptRowsError::MissingRow(index));
            }
        }
    }

    let mut false_row = None;
    each_row(state, Table::Intents, |row| {
        let index = row.value[..].try_into().map_or(0, u64::from_be_bytes);
        let keys = event_at(state, index)?.map(|event| event.row_keys());
        if !keys.is_some_and(|keys| keys.iter().any(|key| key[..] == row.key[..])) {
            false_row.get_or_insert((Table::Intents, row.key.clone()));
        }
        Ok(())
    })?;
    each_row_under(state, CALLS.0, CALLS.1.from, |row| {
        let calls: CallsRow = row::decode(CALLS.0, &row.key, &row.value)?;
        for first in calls.firsts().filter(|first| sweep.keeps_entry(*first)) {
            if !event_at(state, first)?.is_some_and(|event| event.may_be_call_of(&row.key)) {
                false_row.get_or_insert((CALLS.0, row.key.clone()));
            }
        }
        Ok(())
    })?;
    false_row.map_or(Ok(()), |(table, key)| {
        Err(SweptRowsError::FalseRow { table, key })
    })
}

/// An event with what its rows were made from.
struct RecordedEvent {
    event: v1::Event,
    collector_id: String,
    is_allowed: bool,
    /// That of its session.
    scope: RowKey,
}

fn event_at(state: &impl Store, index: u64) -> Result<Option<RecordedEvent>, StoreFault> {
    let exact = listing::entry(state, EntryIndex(index))?;
    let Some((_, core)) = exact.as_deref().and_then(entry::parse) else {
        return Ok(None);
    };
    let Some(v1::entry_core::Body::Event(recorded)) = core.body else {
        return Ok(None);
    };
    let Ok(event) = recorded.decode_event() else {
        return Ok(None);
    };

    let session = event.session_id();
    let scope = session_scope::read(state, &facts_tenant(&event), session)?;
    let verdict = core.decision.unwrap_or_default().verdict();
    Ok(Some(RecordedEvent {
        collector_id: recorded.at.unwrap_or_default().collector_id,
        is_allowed: verdict == v1::Verdict::Allow || event.history,
        scope,
        event,
    }))
}

impl RecordedEvent {
    fn is_intent(&self) -> bool {
        matches!(self.event.body, Some(v1::event::Body::ActionIntent(_)))
    }

    /// Returns the keys under which [`Table::Intents`] leads to it.
    fn row_keys(&self) -> Vec<RowKey> {
        let (scope, id) = (&self.scope, &self.event.event_id);
        let allowed = if self.is_allowed {
            IntentAllowed::Yes
        } else {
            IntentAllowed::No
        };

        let as_intent = self.is_intent().then(|| sets::intent(scope, id, allowed));
        let by_id =
            (self.event.deduplicate).then(|| duplicates::key_of(&self.collector_id, &self.event));
        as_intent.into_iter().chain(by_id).collect()
    }

    fn may_be_call_of(&self, key: &[u8]) -> bool {
        let scoped = key.strip_prefix(CALLS.1.from).unwrap_or_default();
        self.is_intent() && scoped.starts_with(&self.scope)
    }
}
