//! The history of approvals.

use proofline_proto::v1::{Dimension, Principal};
use rusqlite::{Row, params};

use super::{Page, TenantReader, bound, value_of};
use crate::{
    error::IndexError,
    model::{Answer, NameKind},
};

/// An answer matches if it meets every condition that is set.
#[derive(Clone, Debug, Default)]
pub struct AnswerFilter {
    pub answer: Option<Answer>,
    pub agent: Option<String>,
    pub tool: Option<String>,
    pub operator: Option<String>,
    /// Its entry is before this one.
    pub before: Option<u64>,
}

/// An operator's answer to a request. What the index lacks of the request is empty.
#[derive(Clone, Debug, PartialEq)]
pub struct AnswerRow {
    pub entry_index: u64,
    pub unix_ns: u64,
    pub answer: Answer,
    pub operator: String,
    pub intent_index: u64,
    pub asked_unix_ns: Option<u64>,
    pub session: String,
    pub agent: String,
    /// For whom the agent acted.
    pub person: Principal,
    pub tool: String,
}

impl TenantReader {
    pub fn answers(
        &self,
        filter: &AnswerFilter,
        limit: usize,
    ) -> Result<Page<AnswerRow>, IndexError> {
        let mut conditions = filter.answer.map_or_else(String::new, |answer| {
            format!(" AND answer = {}", answer as u8)
        });
        for (column, kind, value) in [
            ("agent", NameKind::Key(Dimension::Agent), &filter.agent),
            ("tool", NameKind::Key(Dimension::Tool), &filter.tool),
            ("operator", NameKind::Operator, &filter.operator),
        ] {
            if value.is_some() {
                conditions += &format!(" AND {column} IN {}", self.ids(kind, value.as_slice())?);
            }
        }

        let names = ["operator", "session", "agent", "person", "tool"]
            .map(value_of)
            .join(", ");
        let query = format!("SELECT entry_index, answers.committed_ns, answer, intent_index, requests.committed_ns, {names}
             FROM answers LEFT JOIN requests USING (tenant, intent_index)
             WHERE tenant = ? AND entry_index < ?{conditions} ORDER BY entry_index DESC LIMIT ?");

        let mut rows = self.rows(
            &query,
            params![self.tenant_id()?, bound(filter.before), limit + 1],
            answer,
        )?;
        for row in &mut rows {
            row.person = self.principal(&row.person.subject)?;
        }
        Ok(Page::new(rows, limit, |row| row.entry_index))
    }

    /// Returns the entry of the last approval request that was committed before a time.
    pub fn last_request_before(&self, unix_ns: u64) -> Result<Option<u64>, IndexError> {
        let query = "SELECT intent_index FROM requests WHERE tenant = ? AND committed_ns < ? \
                     ORDER BY intent_index DESC LIMIT 1";
        Ok(self
            .rows(
                query,
                params![self.tenant_id()?, bound(Some(unix_ns))],
                |row| row.get(0),
            )?
            .pop())
    }
}

fn answer(row: &Row<'_>) -> rusqlite::Result<AnswerRow> {
    let code: i64 = row.get(2)?;
    let answer = [
        Answer::Approved,
        Answer::Denied,
        Answer::Withdrawn,
        Answer::Confirmed,
    ]
    .into_iter()
    .find(|answer| *answer as i64 == code);
    Ok(AnswerRow {
        entry_index: row.get(0)?,
        unix_ns: row.get(1)?,
        answer: answer.ok_or(rusqlite::Error::IntegralValueOutOfRange(2, code))?,
        intent_index: row.get(3)?,
        asked_unix_ns: row.get(4)?,
        operator: row.get(5)?,
        session: row.get(6)?,
        agent: row.get(7)?,
        person: Principal {
            subject: row.get(8)?,
            ..Principal::default()
        },
        tool: row.get(9)?,
    })
}
