//! Names: search by a part, and the choices of a filter.

use proofline_proto::v1::{self, Dimension};
use rusqlite::{Row, params};

use super::TenantReader;
use crate::{
    error::IndexError,
    model::{NameKind, Scope},
};

/// A shorter text has no trigram, so it finds only the names that begin with it.
pub const SEARCH_CHARACTERS_MIN: usize = 3;
/// A longer text is looked up by its end, where ids differ, and then compared in full.
const PHRASE_CHARACTERS_MAX: usize = 32;
/// A trigram is rare if at most one in `RARE_ONE_IN` of the newest names has it, judged by its
/// `SAMPLE` newest matches.
const RARE_ONE_IN: u64 = 10;
const SAMPLE: u64 = 100;
const RARE_TRIGRAMS_MAX: usize = 3;
/// Choices come from this many of the newest names of a kind.
const CANDIDATES_MAX: u64 = 20_000;
const ISSUERS_MAX: usize = 32;
const COLUMNS: &str = "names.value, entries, last_index, last_ns";

/// An id that the log has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub value: String,
    /// The entries that carry it. A session that only its sub-agents name has none.
    pub entries: u64,
    pub last_index: u64,
    pub last_unix_ns: u64,
}

/// The names of one kind that match a text: an equal one first, then the newest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Matches {
    pub names: Vec<Name>,
    pub has_more: bool,
}

fn name(row: &Row<'_>) -> rusqlite::Result<Name> {
    Ok(Name {
        value: row.get(0)?,
        entries: row.get(1)?,
        last_index: row.get(2)?,
        last_unix_ns: row.get(3)?,
    })
}

impl TenantReader {
    /// Looks up an exact id.
    pub fn name(&self, kind: Dimension, value: &str) -> Result<Option<Name>, IndexError> {
        let query = format!("SELECT {COLUMNS} FROM names WHERE scope = ? AND value = ?");
        Ok(self
            .rows(
                &query,
                params![self.scope(NameKind::Key(kind))?.id, value],
                name,
            )?
            .pop())
    }

    /// Finds the ids that contain a text, ignoring case.
    pub fn search(&self, kind: Dimension, text: &str, limit: usize) -> Result<Matches, IndexError> {
        let scope = self.scope(NameKind::Key(kind))?;
        let length = text.chars().count();
        let by_prefix = format!(
            "SELECT {COLUMNS} FROM (SELECT ?2 AS start UNION SELECT lower(?2) UNION SELECT upper(?2)
               UNION SELECT upper(substr(?2, 1, 1)) || lower(substr(?2, 2)))
             CROSS JOIN names ON scope = ?1 AND value >= start AND value < start || char(1114111)"
        );
        let by_phrase = format!("SELECT {COLUMNS} FROM name_text CROSS JOIN names ON id = name_text.rowid
                 WHERE name_text MATCH ? AND name_text.rowid BETWEEN ? AND ? ORDER BY name_text.rowid DESC");
        let mut names = Vec::from_iter(self.name(kind, text)?);

        // The syntax of a phrase cannot express a null character.
        let has_phrase = length >= SEARCH_CHARACTERS_MIN && !text.contains('\0');
        let mut statement =
            self.database
                .prepare_cached(if has_phrase { &by_phrase } else { &by_prefix })?;
        let mut rows = if has_phrase {
            statement.query(params![
                self.candidates(scope, text)?,
                scope.ids().start(),
                scope.ids().end()
            ])?
        } else {
            statement.query(params![scope.id, text])?
        };

        // The query gives only candidates, so each is compared in full. One name more than the
        // limit shows that there are more.
        let lower = text.to_lowercase();
        while names.len() <= limit
            && let Some(row) = rows.next()?
        {
            let is_match =
                |found: &Name| found.value != text && found.value.to_lowercase().contains(&lower);
            names.extend(Some(name(row)?).filter(is_match));
        }

        let has_more = names.len() > limit;
        names.truncate(limit);
        Ok(Matches { names, has_more })
    }

    /// Returns a full-text query that every name with a text matches. Ids share long prefixes,
    /// whose trigrams list nearly all names and would take most of the time, so it asks for the
    /// rarest trigrams if there are any.
    fn candidates(&self, scope: Scope, text: &str) -> Result<String, IndexError> {
        let characters: Vec<_> = text.chars().collect();
        let end = characters
            .rchunks(PHRASE_CHARACTERS_MAX)
            .next()
            .unwrap_or_default();
        let quoted =
            |part: &[char]| format!("\"{}\"", String::from_iter(part).replace('"', "\"\""));

        let sample = "SELECT rowid FROM name_text WHERE name_text MATCH ? AND rowid BETWEEN ? AND \
                      ? ORDER BY rowid DESC LIMIT 1 OFFSET ?";
        let ids = scope.ids();
        let mut rare = Vec::new();
        for trigram in end.windows(SEARCH_CHARACTERS_MIN).map(quoted) {
            let oldest = self
                .rows(
                    sample,
                    params![trigram, ids.start(), ids.end(), SAMPLE],
                    |row| row.get::<_, u64>(0),
                )?
                .pop();
            if oldest.is_none_or(|id| ids.end() - id > SAMPLE * RARE_ONE_IN) {
                rare.push((oldest, trigram));
            }
        }

        rare.sort();
        let rarest: Vec<_> = rare
            .into_iter()
            .take(RARE_TRIGRAMS_MAX)
            .map(|(_, trigram)| trigram)
            .collect();
        Ok(if rarest.is_empty() {
            quoted(end)
        } else {
            rarest.join(" AND ")
        })
    }

    /// Splits the key of a person, which is the issuer, a space and the subject. Both may have
    /// spaces, and the issuer may be absent.
    pub fn principal(&self, key: &str) -> Result<v1::Principal, IndexError> {
        let scope = self.scope(NameKind::Issuer)?;
        for (issuer, subject) in key
            .match_indices(' ')
            .filter_map(|(at, _)| Some((key.get(..at)?, key.get(at + 1..)?)))
        {
            if self
                .database
                .prepare_cached("SELECT 1 FROM names WHERE scope = ? AND value = ?")?
                .exists(params![scope.id, issuer])?
            {
                return Ok(v1::Principal {
                    issuer: issuer.to_owned(),
                    subject: subject.to_owned(),
                    ..Default::default()
                });
            }
        }

        Ok(v1::Principal {
            subject: key.to_owned(),
            ..Default::default()
        })
    }

    /// Returns the most used ids of a kind.
    pub fn choices(&self, kind: Dimension, limit: usize) -> Result<Vec<String>, IndexError> {
        self.most_used(NameKind::Key(kind), limit)
    }

    /// Returns the operators who have answered an approval request.
    pub fn approvers(&self, limit: usize) -> Result<Vec<String>, IndexError> {
        self.most_used(NameKind::Operator, limit)
    }

    /// Returns the issuers of the people who started sessions.
    pub fn issuers(&self) -> Result<Vec<String>, IndexError> {
        self.most_used(NameKind::Issuer, ISSUERS_MAX)
    }

    fn most_used(&self, kind: NameKind, limit: usize) -> Result<Vec<String>, IndexError> {
        let ids = self.scope(kind)?.ids();
        let from = ids.end().saturating_sub(CANDIDATES_MAX).max(*ids.start());
        let query =
            "SELECT value FROM names WHERE id BETWEEN ? AND ? ORDER BY entries DESC, id LIMIT ?";
        self.rows(query, params![from, ids.end(), limit], |row| row.get(0))
    }
}
