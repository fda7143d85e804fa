//! Writes calls, and joins outcomes with them.

use proofline_proto::v1::Dimension;
use proofline_views::calls::{CallEnd, CallEvent, CallReport, CallRow, CallVerdict};
use rusqlite::{OptionalExtension as _, Result, params};

use super::TenantWriter;
use crate::model::{NameKind, numbered};

/// A row of `call_keys`.
type CallKey = (u64, u64, u64);

impl TenantWriter<'_> {
    pub(super) fn calls(&self) -> Result<()> {
        let mut keys = Vec::new();
        for event in &self.changes.calls {
            match event {
                CallEvent::Report(report, row) => {
                    self.report(report)?;
                    row.iter().try_for_each(|row| self.call(row, &mut keys))?;
                }
                CallEvent::End(end) => self.end(end, &mut keys)?,
            }
        }

        keys.sort_unstable();
        let mut insert = self
            .database
            .prepare_cached("INSERT OR IGNORE INTO call_keys VALUES (?, ?, ?)")?;
        keys.into_iter()
            .try_for_each(|key| insert.execute(key).map(drop))
    }

    fn report(&self, report: &CallReport) -> Result<()> {
        let upsert = "INSERT INTO call_reports VALUES (?1, ?2, ?3, ?4)
            ON CONFLICT DO UPDATE SET call = ?3, is_blocked = ?4 WHERE ?4 >= is_blocked";
        let values = params![
            self.session(&report.session),
            report.event_id,
            report.call,
            report.is_blocked
        ];
        self.database
            .prepare_cached(upsert)?
            .execute(values)
            .map(drop)
    }

    fn call(&self, row: &CallRow, keys: &mut Vec<CallKey>) -> Result<()> {
        let session = self.key(Dimension::Session, &row.session);
        let person = self.key(Dimension::Principal, &row.principal().key());
        let agent = self.key(Dimension::Agent, &row.agent);
        let tool = self.key(Dimension::Tool, &row.tool);
        let outline = self.name(NameKind::Outline, &row.outline);
        let resources = self.keys(Dimension::Resource, &row.resources);
        let findings = self.keys(Dimension::Rule, &row.findings);

        let insert =
            "INSERT INTO calls VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 0, 0, NULL)";
        self.database.prepare_cached(insert)?.execute(params![
            row.index.0,
            self.tenant,
            row.happened_unix_ns.0,
            row.committed_unix_ns.0,
            session,
            person,
            self.name(NameKind::Issuer, &row.issuer),
            agent,
            tool,
            outline,
            self.name(NameKind::RuleSet, &row.rule_set),
            list(&resources),
            list(&self.keys(Dimension::Rule, &row.deciding_rules)),
            list(&findings),
            row.amount,
            row.verdict as u8
        ])?;

        let names = [session, person, agent, tool, outline]
            .into_iter()
            .flatten();
        keys.extend(
            names
                .chain(resources)
                .chain(findings)
                .map(|name| (name, row.happened_unix_ns.0, row.index.0)),
        );
        Ok(())
    }

    fn end(&self, end: &CallEnd, keys: &mut Vec<CallKey>) -> Result<()> {
        let named = if end.call.is_none() {
            self.named_report(end)?
        } else {
            None
        };
        let Some(index) = end.call.or(named.as_ref().map(|report| report.call)) else {
            return Ok(());
        };

        let query = "SELECT ns, verdict, resources FROM calls WHERE entry_index = ? AND tenant = ?";
        let found = self
            .database
            .prepare_cached(query)?
            .query_row([index, self.tenant], |row| {
                Ok((
                    row.get(0)?,
                    numbered(&CallVerdict::ALL, row.get(1)?)?,
                    row.get::<_, String>(2)?,
                ))
            });
        let Some((unix_ns, verdict, mut resources)) = found.optional()? else {
            return Ok(());
        };

        let known = resources.len();
        for id in self.keys(Dimension::Resource, &end.resources) {
            let text = id.to_string();
            if !resources.split(' ').any(|it| it == text) {
                resources += &list(&[id]);
                keys.push((id, unix_ns, index));
            }
        }
        if resources.len() > known {
            let update = "UPDATE calls SET resources = ? WHERE entry_index = ?";
            self.database
                .prepare_cached(update)?
                .execute(params![resources, index])?;
        }

        let (rank, outcome) = end.judged(verdict, named.as_ref());
        let update = "UPDATE calls SET rank = ?1, outcome = ?2, outcome_index = ?3
            WHERE entry_index = ?4 AND rank < ?1";
        self.database
            .prepare_cached(update)?
            .execute(params![rank, outcome as u8, end.index, index])
            .map(drop)
    }

    fn named_report(&self, end: &CallEnd) -> Result<Option<CallReport>> {
        let query = "SELECT call, is_blocked FROM call_reports WHERE session = ? AND event_id = ?";
        let id = params![self.session(&end.session), end.intent_event_id];
        let found = self.database.prepare_cached(query)?.query_row(id, |row| {
            Ok(CallReport {
                session: end.session.clone(),
                event_id: end.intent_event_id.clone(),
                call: row.get(0)?,
                is_blocked: row.get(1)?,
            })
        });
        found.optional()
    }

    fn session(&self, id: &str) -> u64 {
        self.key(Dimension::Session, id).unwrap_or(self.tenant)
    }

    fn keys(&self, kind: Dimension, values: &[String]) -> Vec<u64> {
        values.iter().filter_map(|it| self.key(kind, it)).collect()
    }

    fn key(&self, kind: Dimension, value: &str) -> Option<u64> {
        self.name(NameKind::Key(kind), value)
    }

    fn name(&self, kind: NameKind, value: &str) -> Option<u64> {
        self.id(self.changes.slots.get(&(kind, value.to_owned())).copied())
    }
}

fn list(ids: &[u64]) -> String {
    ids.iter().map(|id| format!(" {id}")).collect()
}
