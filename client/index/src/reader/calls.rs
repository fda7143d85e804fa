//! Calls that match a filter, the newest first. SQL only finds candidates: the filter itself decides.

use proofline_verifier::model::{call_record::CallHead, fold::Call};
use std::collections::HashMap;

use proofline_proto::v1::Dimension;
use proofline_views::calls::{CallFilter, CallOutcome, CallRow};
use rusqlite::{Row, params};

use super::{Page, TenantReader, bound, sql_list};
use crate::{
    error::IndexError,
    model::{NameKind, decoded},
};

/// The lists of several names must be sorted together. From this length on, it is quicker to go
/// through all calls until the page is full.
const SORTED_MAX: usize = 20_000;

/// The names of one condition, as a list in SQL.
struct NameList {
    ids: String,
    /// Their calls, up to [`SORTED_MAX`].
    calls: usize,
}

impl TenantReader {
    /// `before` is the entry of the last call on the page before.
    pub fn calls(
        &self,
        filter: &CallFilter,
        before: Option<u64>,
        limit: usize,
    ) -> Result<Page<CallRow>, IndexError> {
        let mut filter = filter.clone();
        filter.add_sub_agents(|parent| self.sub_agents(parent))?;
        let filter = &filter;

        let tenant = self.tenant_id()?;
        let mut end = (bound(filter.to_unix_ns), 0);
        if before.is_some() {
            let query = "SELECT ns, entry_index FROM calls WHERE entry_index = ? AND tenant = ?";
            let last = self.rows(query, params![bound(before), tenant], |row| {
                Ok((row.get(0)?, row.get::<_, i64>(1)?))
            })?;
            end = last.into_iter().fold(end, Ord::min);
        }

        let mut statement = self.database.prepare(&self.candidate_calls(filter)?)?;
        let from = filter.from_unix_ns.unwrap_or(0);
        let from = bound(Some(from.saturating_sub(CallFilter::RETRY_DELAY_MAX_NS)));
        let mut candidates = statement.query(params![tenant, from, end.0, end.1])?;

        let mut names = NameCache {
            reader: self,
            values: HashMap::new(),
        };
        let mut rows: Vec<CallRow> = Vec::new();
        while rows.len() <= limit
            && let Some(candidate) = candidates.next()?
        {
            // A call comes once for each of its names that matches.
            let row = names.call(candidate)?;
            if filter.matches(&row) && rows.last().is_none_or(|last| last.index != row.index) {
                rows.push(row);
            }
        }
        Ok(Page::new(rows, limit, |row| row.index.0))
    }

    fn sub_agents(&self, parent: &str) -> Result<Vec<String>, IndexError> {
        let query = "SELECT child.value FROM names own JOIN sub_agents ON parent = own.id
            JOIN names child ON child.id = sub_agents.child WHERE own.scope = ? AND own.value = ?";
        self.rows(query, params![self.tenant_id()?, parent], |row| row.get(0))
    }

    fn candidate_calls(&self, filter: &CallFilter) -> Result<String, IndexError> {
        // A partial index is used only if the query repeats its condition.
        let mut conditions = String::new();
        let mut index = "calls_by_time";
        if let Some(outcome) = filter.outcome {
            conditions += &format!(" AND outcome = {}", outcome as u8);
            if outcome != CallOutcome::Succeeded {
                conditions += " AND outcome != 1";
                index = "unsuccessful_calls";
            }
        }
        if !filter.verdicts.is_empty() {
            let bits = filter
                .verdicts
                .iter()
                .fold(0, |bits, it| bits | 1 << *it as u8);
            conditions += &format!(" AND verdicts & {bits} != 0");
            if filter.verdicts.iter().all(|it| it.stops()) {
                conditions += " AND verdicts & 14 != 0";
                index = "stopped_calls";
            }
        }

        // Only a held call can have happened before the period, and been retried in it.
        if let Some(from) = filter.from_unix_ns {
            conditions += &format!(" AND (c.ns >= {} OR verdicts & 4 != 0)", bound(Some(from)));
        }

        // The shortest list drives the query. One name's list is in order already.
        let mut lists = self.name_lists(filter)?;
        let is_single = |list: &NameList| !list.ids.contains(',');
        lists.retain(|list| list.calls < SORTED_MAX || is_single(list));
        lists.sort_by_key(|list| list.calls);
        let driver = lists
            .first()
            .filter(|list| list.calls < SORTED_MAX || index == "calls_by_time");
        let (source, by) = match driver {
            Some(NameList { ids, .. }) => (
                format!(
                    "call_keys k CROSS JOIN calls c ON k.name IN {ids} AND c.entry_index = k.entry_index"
                ),
                "k",
            ),
            None => (format!("calls c INDEXED BY {index}"), "c"),
        };
        for NameList { ids, .. } in lists.iter().filter(|list| is_single(list)) {
            conditions += &format!(
                " AND EXISTS (SELECT 1 FROM call_keys
                    WHERE name IN {ids} AND ns = c.ns AND entry_index = c.entry_index)"
            );
        }

        Ok(format!(
            "SELECT c.* FROM {source} WHERE tenant = ?1 AND {by}.ns BETWEEN ?2 AND ?3
                AND ({by}.ns < ?3 OR {by}.entry_index < ?4){conditions}
            ORDER BY {by}.ns DESC, {by}.entry_index DESC"
        ))
    }

    fn name_lists(&self, filter: &CallFilter) -> Result<Vec<NameList>, IndexError> {
        let mut lists = Vec::new();
        for (kind, values) in &filter.keys {
            lists.push(self.ids(NameKind::Key(*kind), values)?);
        }

        let patterns = [
            (
                NameKind::Key(Dimension::Resource),
                filter.prefixes.as_slice(),
                "value >= ?2 AND value < ?2 || x'ff'",
            ),
            (
                NameKind::Outline,
                filter.outline.as_slice(),
                "instr(lower(value), lower(?2))",
            ),
        ];
        for (kind, texts, condition) in patterns {
            let query = format!("SELECT id FROM names WHERE scope = ?1 AND {condition} LIMIT ?3");
            let mut ids = Vec::new();
            for text in texts {
                ids.extend(self.rows(
                    &query,
                    params![self.scope(kind)?.id, text, SORTED_MAX],
                    |row| row.get::<_, u64>(0),
                )?);
            }
            if !texts.is_empty() && ids.len() < SORTED_MAX {
                lists.push(sql_list(ids));
            }
        }

        let counted = |ids| {
            let query = format!(
                "SELECT count(*) FROM (SELECT 1 FROM call_keys WHERE name IN {ids} LIMIT ?)"
            );
            let calls = self
                .database
                .query_row(&query, [SORTED_MAX], |row| row.get(0))?;
            Ok(NameList { ids, calls })
        };
        lists.into_iter().map(counted).collect()
    }
}

struct NameCache<'a> {
    reader: &'a TenantReader,
    values: HashMap<u64, String>,
}

impl NameCache<'_> {
    fn call(&mut self, row: &Row<'_>) -> Result<CallRow, IndexError> {
        let person = self.value(row.get(5)?)?;
        let issuer = self.value(row.get(6)?)?;
        let subject = person
            .strip_prefix(&format!("{issuer} "))
            .filter(|_| !issuer.is_empty());

        let head = CallHead {
            person: subject.unwrap_or(&person).to_owned(),
            issuer,
            agent: self.value(row.get(7)?)?,
            tool: self.value(row.get(8)?)?,
            outline: self.value(row.get(9)?)?,
            resources: self.list(&row.get::<_, String>(11)?)?,
        };
        let session = self.value(row.get(4)?)?;
        let call = Call {
            session: session.clone(),
            ..decoded(row, 14)?
        };

        let head = CallRow {
            index: row.get::<_, u64>(0)?.into(),
            happened_unix_ns: row.get::<_, u64>(2)?.into(),
            committed_unix_ns: row.get::<_, u64>(3)?.into(),
            session,
            rule_set: self.value(row.get(10)?)?,
            ..head.into()
        };
        Ok(head.with(call))
    }

    fn list(&mut self, ids: &str) -> Result<Vec<String>, IndexError> {
        let damaged = |_| IndexError::Damaged(format!("a call lists the names {ids:?}"));
        ids.split_whitespace()
            .map(|id| self.value(Some(id.parse().map_err(damaged)?)))
            .collect()
    }

    fn value(&mut self, id: Option<u64>) -> Result<String, IndexError> {
        let Some(id) = id else {
            return Ok(String::new());
        };
        if let Some(value) = self.values.get(&id) {
            return Ok(value.clone());
        }

        let mut query = self
            .reader
            .database
            .prepare_cached("SELECT value FROM names WHERE id = ?")?;
        let value: String = query.query_row([id], |row| row.get(0))?;
        self.values.insert(id, value.clone());
        Ok(value)
    }
}
