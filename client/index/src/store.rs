//! Writes the index. A batch and the position of its feed are one transaction, so a crash counts no
//! entry twice.

mod call_counts;
mod calls;

use std::{
    collections::{BTreeMap, HashMap},
    io,
    path::{Path, PathBuf},
};

use proofline_verifier::{Checkpoint, LogHash, TreeHash as _};
use rusqlite::{Connection, OptionalExtension as _, Transaction, params};

use crate::{
    batch::{Batch, NameSlot, TenantBatch},
    error::IndexError,
    file::IndexFile,
    model::{Counts, DAY, Feed, HOUR, NameKind, Scope},
};

/// A file of another version is rebuilt.
const SCHEMA_VERSION: u32 = 6;
const SETTINGS: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA cache_size = -98304;
    PRAGMA wal_autocheckpoint = 16384; PRAGMA journal_size_limit = 134217728; PRAGMA temp_store = MEMORY;";

/// The writer of an index.
pub struct Store {
    // Closed before the file's lock is released.
    database: Connection,
    file: IndexFile,
    inodes: Option<Vec<u64>>,
}

/// The checkpoint that the entries in the file precede.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) origin: String,
    pub(crate) size: u64,
    pub(crate) root: LogHash,
}

/// How far the file has come.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    pub(crate) head: Option<Head>,
    /// The next index of each feed.
    pub(crate) feeds: BTreeMap<Feed, u64>,
    pub(crate) gaps: Vec<(Feed, u64)>,
}

impl From<&Checkpoint> for Head {
    fn from(checkpoint: &Checkpoint) -> Self {
        Self {
            origin: checkpoint.origin.to_string(),
            size: checkpoint.size.0,
            root: checkpoint.root,
        }
    }
}

impl Store {
    /// Opens an index in a directory. One that is unreadable or of another version is replaced with
    /// an empty one.
    pub fn open(directory: &Path) -> Result<Self, IndexError> {
        let file = IndexFile::claim(directory).map_err(unusable(directory))?;
        match connect(&file.path) {
            Ok(database) => Ok(Self {
                database,
                inodes: file.inodes(),
                file,
            }),
            Err(IndexError::Damaged(_)) => Self::create(file),
            Err(error) => Err(error),
        }
    }

    /// Deletes everything. No reader may be open.
    pub(crate) fn cleared(self) -> Result<Self, IndexError> {
        let Self { database, file, .. } = self;
        drop(database);
        Self::create(file)
    }

    fn create(file: IndexFile) -> Result<Self, IndexError> {
        file.empty()
            .map_err(unusable(file.path.parent().unwrap_or(&file.path)))?;
        Ok(Self {
            database: connect(&file.path)?,
            inodes: file.inodes(),
            file,
        })
    }

    pub fn path(&self) -> PathBuf {
        self.file.path.clone()
    }

    /// Returns whether its files are still those on disk.
    pub(crate) fn is_on_disk(&self) -> bool {
        self.inodes.is_some() && self.file.inodes() == self.inodes
    }

    pub(crate) fn progress(&self) -> Result<Progress, IndexError> {
        let head = |row: &rusqlite::Row<'_>| {
            Ok(Head {
                origin: row.get(0)?,
                size: row.get(1)?,
                root: LogHash::from_bytes(row.get(2)?),
            })
        };
        let positions = |query| -> rusqlite::Result<Vec<(Feed, u64)>> {
            self.database
                .prepare_cached(query)?
                .query_map([], |row| {
                    Ok((Feed::new(&row.get::<_, String>(0)?), row.get(1)?))
                })?
                .collect()
        };

        Ok(Progress {
            head: self
                .database
                .query_row("SELECT origin, size, root FROM head", [], head)
                .optional()?,
            feeds: positions("SELECT feed, next_index FROM feeds")?
                .into_iter()
                .collect(),
            gaps: positions("SELECT feed, from_index FROM gaps")?,
        })
    }

    pub(crate) fn set_head(&self, head: &Head) -> Result<(), IndexError> {
        self.database.execute(
            "INSERT OR REPLACE INTO head VALUES (1, ?, ?, ?)",
            params![head.origin, head.size, head.root.as_bytes()],
        )?;
        Ok(())
    }

    /// Records that a feed lacks the rest of a log, and continues at `next_index`.
    pub(crate) fn skip(
        &mut self,
        feed: &Feed,
        from_index: u64,
        next_index: u64,
    ) -> Result<(), IndexError> {
        let transaction = self.database.transaction()?;
        transaction.execute(
            "INSERT INTO gaps VALUES (?, ?)",
            params![feed.name(), from_index],
        )?;
        Ok(finish(transaction, feed, next_index)?)
    }

    /// Writes a batch, which has all entries of its feed since the last one and before
    /// `next_index`.
    pub fn commit(&mut self, batch: Batch, next_index: u64) -> Result<(), IndexError> {
        let transaction = self.database.transaction()?;
        let mut searchable = Vec::new();
        for (tenant, changes) in &batch.tenants {
            let writer = TenantWriter::new(&transaction, tenant, changes, &mut searchable)?;
            writer.sessions()?;
            writer.totals()?;
            writer.severe_findings()?;
            writer.calls()?;
            writer.approvals()?;
        }

        // The full-text table starts a new segment whenever an id is lower than the one before.
        searchable.sort_unstable();
        for (id, value) in searchable {
            transaction
                .prepare_cached("INSERT INTO name_text (rowid, value) VALUES (?, ?)")?
                .execute(params![id, value])?;
        }

        Ok(finish(transaction, &batch.feed, next_index)?)
    }
}

fn unusable(directory: &Path) -> impl Fn(io::Error) -> IndexError {
    move |source| IndexError::Directory {
        directory: directory.to_owned(),
        source,
    }
}

fn connect(path: &Path) -> Result<Connection, IndexError> {
    let database = Connection::open(path)?;
    database.set_prepared_statement_cache_capacity(48);
    database.execute_batch(SETTINGS)?;

    match database.pragma_query_value(None, "user_version", |row| row.get::<_, i64>(0))? {
        0 => database.execute_batch(&format!(
            "BEGIN; {} PRAGMA user_version = {SCHEMA_VERSION}; COMMIT;",
            include_str!("schema.sql")
        ))?,
        version if version == i64::from(SCHEMA_VERSION) => {}
        version => return Err(IndexError::Damaged(format!("it has version {version}"))),
    }
    Ok(database)
}

fn finish(transaction: Transaction<'_>, feed: &Feed, next_index: u64) -> rusqlite::Result<()> {
    transaction.execute(
        "INSERT OR REPLACE INTO feeds VALUES (?, ?)",
        params![feed.name(), next_index],
    )?;
    transaction.commit()
}

struct TenantWriter<'a> {
    database: &'a Connection,
    changes: &'a TenantBatch,
    /// The id of the scope of its sessions.
    tenant: u64,
    /// The scope and the id of each name.
    names: HashMap<NameSlot, (u64, u64)>,
}

impl<'a> TenantWriter<'a> {
    /// Writes the names. Adds the new ones that can be searched to `searchable`.
    fn new(
        database: &'a Connection,
        tenant: &str,
        changes: &'a TenantBatch,
        searchable: &mut Vec<(u64, &'a str)>,
    ) -> rusqlite::Result<Self> {
        let scope_of = |kind: NameKind| {
            let query = "INSERT INTO scopes (tenant, kind, names) VALUES (?, ?, 0) ON CONFLICT DO \
                         UPDATE SET names = names RETURNING id, names";
            database
                .prepare_cached(query)?
                .query_row(params![tenant, kind.code()], |row| {
                    Ok(Scope {
                        id: row.get(0)?,
                        names: row.get(1)?,
                    })
                })
        };

        let mut find =
            database.prepare_cached("SELECT id FROM names WHERE scope = ? AND value = ?")?;
        let mut insert = database.prepare_cached("INSERT INTO names VALUES (?, ?, ?, ?, ?, ?)")?;
        let mut update = database.prepare_cached(
            "UPDATE names SET entries = entries + ?, last_index = max(last_index, ?), last_ns = \
             max(last_ns, ?) WHERE id = ?",
        )?;

        // In the order of their first entries, so that a higher id is a newer name.
        let mut ordered: Vec<_> = changes
            .slots
            .iter()
            .map(|((kind, value), slot)| (*kind, *slot, value.as_str()))
            .collect();
        ordered.sort_unstable();

        let mut names = HashMap::new();
        for of_kind in ordered.chunk_by(|one, other| one.0 == other.0) {
            let Some((kind, ..)) = of_kind.first() else {
                continue;
            };
            let mut scope = scope_of(*kind)?;
            for (_, slot, value) in of_kind {
                let used = changes.uses.get(slot).copied().unwrap_or_default();
                let known = find
                    .query_row(params![scope.id, value], |row| row.get(0))
                    .optional()?;
                let id = if let Some(id) = known {
                    update.execute(params![used.entries, used.last_index, used.last_ns, id])?;
                    id
                } else {
                    scope.names += 1;
                    let id = *scope.ids().end();
                    insert.execute(params![
                        id,
                        scope.id,
                        value,
                        used.entries,
                        used.last_index,
                        used.last_ns
                    ])?;
                    if matches!(kind, NameKind::Key(_)) {
                        searchable.push((id, *value));
                    }
                    id
                };
                names.insert(*slot, (scope.id, id));
            }

            database
                .prepare_cached("UPDATE scopes SET names = ? WHERE id = ?")?
                .execute(params![scope.names, scope.id])?;
        }

        Ok(Self {
            database,
            changes,
            tenant: scope_of(NameKind::Key(proofline_proto::v1::Dimension::Session))?.id,
            names,
        })
    }

    fn id(&self, slot: impl Into<Option<NameSlot>>) -> Option<u64> {
        self.names.get(&slot.into()?).map(|(_, id)| *id)
    }

    fn sessions(&self) -> rusqlite::Result<()> {
        let mut find = self
            .database
            .prepare_cached("SELECT first_index FROM sessions WHERE name = ?")?;
        let mut upsert = self
            .database
            .prepare_cached("INSERT INTO sessions VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 0, 0, 0, ?, ?, ?, ?) ON CONFLICT (tenant, first_index) DO UPDATE SET
               agent = coalesce(agent, excluded.agent), person = coalesce(person, excluded.person),
               parent = coalesce(parent, excluded.parent), purpose = coalesce(purpose, excluded.purpose),
               first_ns = min(first_ns, excluded.first_ns), last_ns = max(last_ns, excluded.last_ns),
               entries = entries + excluded.entries, outcome = coalesce(excluded.outcome, outcome), is_sealed = is_sealed | excluded.is_sealed,
               verdicts = verdicts | excluded.verdicts, vantages = vantages | excluded.vantages")?;

        let mut keys = Vec::new();
        for (slot, change) in &self.changes.sessions {
            let name = self.id(*slot);

            // A session is identified by its first entry, which may be in an earlier batch.
            let session: u64 = find
                .query_row([name], |row| row.get(0))
                .optional()?
                .unwrap_or(change.first_index);
            let [agent, person, parent, purpose] = [
                change.actor.agent,
                change.actor.person,
                change.parent,
                change.purpose,
            ]
            .map(|slot| self.id(slot));
            upsert.execute(params![
                self.tenant,
                session,
                name,
                agent,
                person,
                parent,
                purpose,
                change.first_ns,
                change.last_ns,
                change.entries,
                change.outcome,
                change.is_sealed,
                change.verdicts,
                change.vantages
            ])?;

            keys.extend(change.keys.iter().map(|key| (self.id(*key), session)));
        }

        let mut link = self
            .database
            .prepare_cached("INSERT OR IGNORE INTO sub_agents VALUES (?, ?)")?;
        for (parent, child) in &self.changes.sub_agents {
            link.execute([self.id(*parent), self.id(*child)])?;
        }

        keys.sort_unstable();
        let mut insert = self
            .database
            .prepare_cached("INSERT OR IGNORE INTO session_keys VALUES (?, ?)")?;
        keys.into_iter()
            .try_for_each(|key| insert.execute(key).map(drop))
    }

    fn totals(&self) -> rusqlite::Result<()> {
        let mut rows = BTreeMap::<_, Counts>::new();
        for ((hour, slot), counts) in &self.changes.totals {
            for (hours, (scope, name)) in [HOUR, DAY]
                .into_iter()
                .filter_map(|hours| Some((hours, self.names.get(slot)?)))
            {
                *rows
                    .entry((scope, hours, hour - hour % hours, name))
                    .or_default() += *counts;
            }
        }

        let mut upsert = self
            .database
            .prepare_cached("INSERT INTO totals VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE SET
               actions = actions + excluded.actions, denied = denied + excluded.denied, held = held + excluded.held,
               findings = findings + excluded.findings, incidents = incidents + excluded.incidents,
               severity = max(severity, excluded.severity), last_index = max(last_index, excluded.last_index), last_ns = max(last_ns, excluded.last_ns)")?;
        for ((scope, hours, start, name), counts) in rows {
            upsert.execute(params![
                scope,
                hours,
                start,
                name,
                counts.actions,
                counts.denied,
                counts.held,
                counts.findings,
                counts.incidents,
                i32::from(counts.severity),
                counts.last_index,
                counts.last_unix_ns
            ])?;
        }
        Ok(())
    }

    fn severe_findings(&self) -> rusqlite::Result<()> {
        let mut upsert = self.database.prepare_cached(
            "INSERT INTO severe_findings VALUES (?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE SET
             findings = findings + excluded.findings, severity = max(severity, excluded.severity),
             last_index = excluded.last_index, last_ns = excluded.last_ns",
        )?;
        for ((hour, rule, session), counts) in &self.changes.severe {
            upsert.execute(params![
                self.tenant,
                hour,
                self.id(*rule),
                self.id(*session).unwrap_or(0),
                counts.findings,
                i32::from(counts.severity),
                counts.last_index,
                counts.last_unix_ns
            ])?;
        }
        Ok(())
    }

    fn approvals(&self) -> rusqlite::Result<()> {
        for request in &self.changes.requests {
            let [session, agent, person, tool] = [
                request.session,
                request.actor.agent,
                request.actor.person,
                request.tool,
            ]
            .map(|slot| self.id(slot));
            let row = params![
                self.tenant,
                request.intent_index,
                request.committed_ns,
                session,
                agent,
                person,
                tool
            ];
            self.database
                .prepare_cached("INSERT INTO requests VALUES (?, ?, ?, ?, ?, ?, ?)")?
                .execute(row)?;
        }

        for answer in &self.changes.answers {
            let row = params![
                self.tenant,
                answer.entry_index,
                answer.intent_index,
                answer.committed_ns,
                answer.answer as u8,
                self.id(answer.operator)
            ];
            self.database
                .prepare_cached("INSERT OR REPLACE INTO answers VALUES (?, ?, ?, ?, ?, ?)")?
                .execute(row)?;
        }
        Ok(())
    }
}
