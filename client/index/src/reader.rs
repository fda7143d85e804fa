//! Queries of one tenant. Each starts from a scope of that tenant, and all see the same state of
//! the file.

mod answers;
mod calls;
mod names;
mod sessions;
mod totals;

use std::path::Path;

use proofline_proto::{logs, v1::Dimension};
use rusqlite::{Connection, OpenFlags, OptionalExtension as _, Params, Row, params};

pub use self::{
    answers::{AnswerFilter, AnswerRow},
    names::{Matches, Name, SEARCH_CHARACTERS_MIN},
    sessions::{SessionFilter, SessionRow},
    totals::{Activity, Period, Ranked, SevereFinding},
};
use crate::{
    error::IndexError,
    model::{NameKind, Scope},
};

/// A snapshot of one tenant's part of an index.
pub struct TenantReader {
    database: Connection,
    tenant: String,
}

/// Rows, the newest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    pub rows: Vec<T>,
    /// The `before` of the next page, if there is one.
    pub next: Option<u64>,
}

impl<T> Page<T> {
    /// `rows` has one more than `limit` if the list continues.
    fn new(mut rows: Vec<T>, limit: usize, position: impl Fn(&T) -> u64) -> Self {
        let continues = rows.len() > limit;
        rows.truncate(limit);
        Self {
            next: rows.last().filter(|_| continues).map(position),
            rows,
        }
    }
}

impl TenantReader {
    pub fn open(path: &Path, tenant: &str) -> Result<Self, IndexError> {
        let database = connect(path)?;
        database.execute_batch("PRAGMA cache_size = -8192; PRAGMA temp_store = MEMORY; BEGIN")?;
        Ok(Self {
            database,
            tenant: tenant.to_owned(),
        })
    }

    /// Returns the index after the last entry that the snapshot covers, and the earlier logs that
    /// it lacks in whole or in part.
    pub(crate) fn extent(&self) -> Result<(u64, Vec<u32>), IndexError> {
        let next = self.rows(
            "SELECT next_index FROM feeds WHERE feed IN ('*', ?)",
            [&self.tenant],
            |row| row.get(0),
        )?;
        let gaps = self.rows(
            "SELECT from_index FROM gaps WHERE feed IN ('*', ?)",
            [&self.tenant],
            |row| row.get(0).map(logs::log_of),
        )?;
        Ok((next.into_iter().max().unwrap_or(0), gaps))
    }

    /// Returns an empty scope if the tenant has no such name.
    fn scope(&self, kind: NameKind) -> Result<Scope, IndexError> {
        let mut query = self
            .database
            .prepare_cached("SELECT id, names FROM scopes WHERE tenant = ? AND kind = ?")?;
        let found = query.query_row(params![self.tenant, kind.code()], |row| {
            Ok(Scope {
                id: row.get(0)?,
                names: row.get(1)?,
            })
        });
        Ok(found.optional()?.unwrap_or(Scope { id: 0, names: 0 }))
    }

    /// Returns the column `tenant` of its rows.
    fn tenant_id(&self) -> Result<u64, IndexError> {
        Ok(self.scope(NameKind::Key(Dimension::Session))?.id)
    }

    /// Returns the ids of those names that the tenant has, as a list in SQL.
    fn ids(&self, kind: NameKind, values: &[String]) -> Result<String, IndexError> {
        let scope = self.scope(kind)?;
        let mut ids = Vec::<u64>::new();
        for value in values {
            ids.extend(self.rows(
                "SELECT id FROM names WHERE scope = ? AND value = ?",
                params![scope.id, value],
                |row| row.get::<_, u64>(0),
            )?);
        }

        Ok(sql_list(ids))
    }

    fn rows<T>(
        &self,
        query: &str,
        values: impl Params,
        row: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>, IndexError> {
        Ok(self
            .database
            .prepare_cached(query)?
            .query_map(values, row)?
            .collect::<Result<_, _>>()?)
    }
}

/// Reads the whole file, and checks its structure.
pub(crate) fn check_integrity(database: &Connection) -> Result<(), IndexError> {
    let verdict: String = database.query_row("PRAGMA quick_check(1)", [], |row| row.get(0))?;
    if verdict == "ok" {
        Ok(())
    } else {
        Err(IndexError::Damaged(verdict))
    }
}

pub(crate) fn connect(path: &Path) -> Result<Connection, IndexError> {
    Ok(Connection::open_with_flags(
        path,
        OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX,
    )?)
}

/// SQLite's integers are signed.
fn bound(value: Option<u64>) -> i64 {
    value
        .and_then(|value| value.try_into().ok())
        .unwrap_or(i64::MAX)
}

/// The SQL for the value of the name in a column, or the empty text.
fn value_of(column: &str) -> String {
    format!("coalesce((SELECT value FROM names WHERE id = {column}), '')")
}

fn sql_list(numbers: impl IntoIterator<Item = u64>) -> String {
    let numbers: Vec<_> = numbers.into_iter().map(|it| it.to_string()).collect();
    format!("({})", numbers.join(", "))
}
