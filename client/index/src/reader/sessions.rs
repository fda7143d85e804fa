//! Sessions that match a filter, the newest first.

use proofline_proto::v1::{Dimension, OutcomeStatus, Principal, Vantage, Verdict};
use rusqlite::{Row, params};

use super::{Page, TenantReader, bound, value_of};
use crate::{error::IndexError, model::NameKind};

/// A session matches if it meets every condition that is set.
#[derive(Clone, Debug, Default)]
pub struct SessionFilter {
    /// Each is a kind with its alternatives. An agent or a principal is the session's own; a tool,
    /// a resource or a rule is that of any of its entries. Other kinds match nothing.
    pub keys: Vec<(Dimension, Vec<String>)>,
    /// One of its events got this verdict.
    pub verdict: Option<Verdict>,
    /// Its last entry is at or after this time.
    pub from_unix_ns: Option<u64>,
    /// Its first entry is before this time.
    pub to_unix_ns: Option<u64>,
    /// Its first entry is before this one.
    pub before: Option<u64>,
}

/// A session, over all logs. An id that its events lack is empty.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionRow {
    pub id: String,
    pub agent: String,
    /// Its initiator.
    pub person: Principal,
    pub parent: String,
    pub purpose: String,
    pub first_index: u64,
    pub first_unix_ns: u64,
    pub last_unix_ns: u64,
    pub entries: u64,
    pub actions: u64,
    pub denied: u64,
    pub held: u64,
    /// Allowed intents without an outcome.
    pub unresolved: u64,
    /// Of its run. Unspecified if no end is recorded.
    pub outcome: OutcomeStatus,
    pub is_sealed: bool,
    pub vantages: Vec<Vantage>,
}

impl TenantReader {
    pub fn sessions(
        &self,
        filter: &SessionFilter,
        limit: usize,
    ) -> Result<Page<SessionRow>, IndexError> {
        let mut conditions = String::new();
        let mut listed = Vec::new();
        for (kind, values) in &filter.keys {
            let ids = self.ids(NameKind::Key(*kind), values)?;
            match kind {
                Dimension::Agent => conditions += &format!(" AND agent IN {ids}"),
                Dimension::Principal => conditions += &format!(" AND person IN {ids}"),
                _ => {
                    let query = format!("SELECT entries FROM names WHERE id IN {ids}");
                    let entries = self.rows(&query, [], |row| row.get::<_, u64>(0))?;
                    listed.push((entries, ids));
                }
            }
        }

        // The shortest list drives the query, and the others are probed.
        listed.sort_by_key(|(entries, _)| entries.iter().sum::<u64>());
        let mut lists = listed.into_iter().map(|(_, ids)| ids);
        let from = match lists.next() {
            Some(ids) => format!(
                "session_keys k CROSS JOIN sessions s ON k.name IN {ids} AND s.first_index = k.session"
            ),
            None => "sessions s".to_owned(),
        };
        conditions.extend(lists.map(|ids| {
            format!(
                " AND EXISTS (SELECT 1 FROM session_keys WHERE name IN {ids} AND session = \
                 s.first_index)"
            )
        }));

        let names = ["s.name", "agent", "person", "parent", "purpose"]
            .map(value_of)
            .join(", ");
        let query = format!("SELECT {names}, first_index, first_ns, last_ns, entries, actions, denied, held,
               (SELECT count(*) FROM open_calls WHERE session = s.name), coalesce(outcome, 0), is_sealed, vantages
             FROM sessions s WHERE tenant = ?1 AND first_index IN (
               SELECT first_index FROM (
                    SELECT DISTINCT s.first_index, first_ns FROM {from}
                    WHERE tenant = ?1 AND (first_ns, s.first_index) < (?7, ?2) AND last_ns >= ?3 AND first_ns < ?4
                        AND verdicts & ?5 = ?5{conditions}
                    ORDER BY first_ns DESC, s.first_index DESC LIMIT ?6
                )
            ) ORDER BY first_ns DESC, first_index DESC");

        let of_cursor = "SELECT first_ns FROM sessions WHERE tenant = ? AND first_index = ?";
        let before_ns: Vec<i64> = self.rows(
            of_cursor,
            params![self.tenant_id()?, bound(filter.before)],
            |row| row.get(0),
        )?;
        let verdict = filter.verdict.map_or(0, |verdict| 1 << i32::from(verdict));
        let from_ns = bound(filter.from_unix_ns.or(Some(0)));
        let values = params![
            self.tenant_id()?,
            bound(filter.before),
            from_ns,
            bound(filter.to_unix_ns),
            verdict,
            limit + 1,
            before_ns.first().copied().unwrap_or(i64::MAX)
        ];

        let mut rows = self.rows(&query, values, session)?;
        for row in &mut rows {
            row.person = self.principal(&row.person.subject)?;
        }
        Ok(Page::new(rows, limit, |row| row.first_index))
    }
}

fn session(row: &Row<'_>) -> rusqlite::Result<SessionRow> {
    let vantages: u32 = row.get(15)?;
    Ok(SessionRow {
        id: row.get(0)?,
        agent: row.get(1)?,
        person: Principal {
            subject: row.get(2)?,
            ..Principal::default()
        },
        parent: row.get(3)?,
        purpose: row.get(4)?,
        first_index: row.get(5)?,
        first_unix_ns: row.get(6)?,
        last_unix_ns: row.get(7)?,
        entries: row.get(8)?,
        actions: row.get(9)?,
        denied: row.get(10)?,
        held: row.get(11)?,
        unresolved: row.get(12)?,
        outcome: OutcomeStatus::try_from(row.get::<_, i32>(13)?).unwrap_or(OutcomeStatus::Unknown),
        is_sealed: row.get(14)?,
        vantages: (0..32)
            .filter(|bit| vantages >> bit & 1 == 1)
            .filter_map(|bit| Vantage::try_from(bit).ok())
            .collect(),
    })
}
