//! Writes calls. Each row keeps its call's parts, so that the fold can add those of a later batch.

use std::collections::{BTreeSet, HashMap};

use proofline_proto::v1::Dimension;
use proofline_verifier::model::fold::{Call, Calls, End, Part, Report};
use proofline_views::{
    calls::{CallOutcome, CallRow, CallVerdict},
    clock::HOUR_NS,
};
use prost::Message as _;
use rusqlite::{OptionalExtension as _, Result, params};

use super::TenantWriter;
use crate::model::{DAY, HOUR, NameKind, decoded};

/// A row of `call_keys`.
type CallKey = (u64, u64, u64);

/// What the file has of a call.
struct StoredCall {
    unix_ns: u64,
    agent: Option<u64>,
    call: Call,
}

impl TenantWriter<'_> {
    pub(super) fn calls(&self) -> Result<()> {
        let mut calls = Calls::default();
        let mut stored = HashMap::new();
        for (session, part) in &self.changes.call_parts {
            for index in self.linked_calls(session, part)? {
                if !stored.contains_key(&index)
                    && let Some(known) = self.stored_call(index)?
                {
                    known
                        .call
                        .clone()
                        .into_parts()
                        .for_each(|part| calls.add_part(session, part));
                    stored.insert(index, known);
                }
            }
            if let Part::Report(report) = part {
                for end in self.take_early_outcomes(session, report)? {
                    calls.add_part(session, Part::End(end));
                }
            }
            calls.add_part(session, part.clone());
        }

        let mut keys = Vec::new();
        for call in calls.whole() {
            let first = call.first_reports().next().map(|it| it.index);
            match first.map(|it| (it, stored.get(&it), self.changes.call_heads.get(&it))) {
                Some((index, Some(known), _)) => self.update(index, known, call, &mut keys)?,
                Some((_, None, Some(head))) => self.insert(head, call, &mut keys)?,
                Some((_, None, None)) => (),
                None => self.keep_early_outcomes(&call)?,
            }
        }

        keys.sort_unstable();
        let mut insert = self
            .database
            .prepare_cached("INSERT OR IGNORE INTO call_keys VALUES (?, ?, ?)")?;
        keys.into_iter()
            .try_for_each(|key| insert.execute(key).map(drop))
    }

    /// Returns the rows that a part may belong to. The fold decides whether it does.
    fn linked_calls(&self, session: &str, part: &Part) -> Result<BTreeSet<u64>> {
        let (entries, name) = match part {
            Part::Report(it) => (
                [it.same_call_as, it.used_request.filter(|_| !it.is_in_scope)],
                None,
            ),
            Part::End(it) => (
                [it.stated_attempt, None],
                it.stated_attempt.is_none().then_some(&it.report_id),
            ),
            Part::Answer(it) => ([Some(it.request), None], Some(&it.action_digest)),
            Part::Seal(_) => {
                let query = "SELECT DISTINCT call FROM call_links WHERE session = ?";
                let mut query = self.database.prepare_cached(query)?;
                let calls = query.query_map([self.session(session)], |row| row.get(0))?;
                return calls.collect();
            }
        };
        let entries = entries.into_iter().flatten();
        let earlier: Vec<_> = entries
            .filter(|it| !self.changes.call_heads.contains_key(it))
            .collect();

        let query = "SELECT call FROM call_links WHERE session = ? AND link = ?";
        let mut query = self.database.prepare_cached(query)?;
        let mut found = BTreeSet::from_iter(earlier.iter().copied());
        for link in earlier
            .iter()
            .map(|it| it.to_be_bytes().to_vec())
            .chain(name.cloned())
        {
            for call in query.query_map(params![self.session(session), link], |row| {
                row.get::<_, u64>(0)
            })? {
                found.insert(call?);
            }
        }
        Ok(found)
    }

    fn stored_call(&self, index: u64) -> Result<Option<StoredCall>> {
        let query = "SELECT ns, agent, parts FROM calls WHERE entry_index = ? AND tenant = ?";
        let found = self
            .database
            .prepare_cached(query)?
            .query_row([index, self.tenant], |row| {
                Ok(StoredCall {
                    unix_ns: row.get(0)?,
                    agent: row.get(1)?,
                    call: decoded(row, 2)?,
                })
            });
        found.optional()
    }

    fn insert(&self, head: &CallRow, call: Call, keys: &mut Vec<CallKey>) -> Result<()> {
        let session = self.key(Dimension::Session, &head.session);
        let person = self.key(Dimension::Principal, &head.principal().key());
        let agent = self.key(Dimension::Agent, &head.agent);
        let tool = self.key(Dimension::Tool, &head.tool);
        let outline = self.name(NameKind::Outline, &head.outline);
        let resources = self.keys(Dimension::Resource, &head.resources);

        let (index, unix_ns) = (head.index.0, head.happened_unix_ns.0);
        let names = [session, person, agent, tool, outline]
            .into_iter()
            .flatten();
        keys.extend(
            names
                .chain(resources.iter().copied())
                .map(|name| (name, unix_ns, index)),
        );

        let new = StoredCall {
            unix_ns,
            agent,
            call: Call::default(),
        };
        self.add_changes(index, &new, &call, keys)?;

        let insert = "INSERT INTO calls VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
        let (verdicts, outcome, parts) = columns(call);
        let values = params![
            index,
            self.tenant,
            unix_ns,
            head.committed_unix_ns.0,
            session,
            person,
            self.name(NameKind::Issuer, &head.issuer),
            agent,
            tool,
            outline,
            self.name(NameKind::RuleSet, &head.rule_set),
            resources
                .iter()
                .map(|id| format!(" {id}"))
                .collect::<String>(),
            head.amount,
            verdicts,
            outcome,
            parts
        ];
        self.database
            .prepare_cached(insert)?
            .execute(values)
            .map(drop)
    }

    fn update(
        &self,
        index: u64,
        known: &StoredCall,
        call: Call,
        keys: &mut Vec<CallKey>,
    ) -> Result<()> {
        self.add_changes(index, known, &call, keys)?;

        let update = "UPDATE calls SET verdicts = ?, outcome = ?, parts = ? WHERE entry_index = ?";
        let (verdicts, outcome, parts) = columns(call);
        let values = params![verdicts, outcome, parts, index];
        self.database
            .prepare_cached(update)?
            .execute(values)
            .map(drop)
    }

    /// Brings the other tables up to date with the parts that a call has gained.
    fn add_changes(
        &self,
        index: u64,
        known: &StoredCall,
        call: &Call,
        keys: &mut Vec<CallKey>,
    ) -> Result<()> {
        let session = self.session(&call.session);
        let mut link = self
            .database
            .prepare_cached("INSERT OR IGNORE INTO call_links VALUES (?, ?, ?)")?;
        for report in call
            .reports
            .iter()
            .filter(|it| !known.call.reports.contains(it))
        {
            let entry = report.index.to_be_bytes();
            let own_entry = if report.index == index {
                &[][..]
            } else {
                &entry
            };
            for name in [&report.event_id[..], &report.action_digest, own_entry] {
                if !name.is_empty() {
                    link.execute(params![session, name, index])?;
                }
            }
        }

        // A name of an earlier batch has its key already.
        let rules = call
            .reports
            .iter()
            .flat_map(|it| self.keys(Dimension::Rule, &it.findings));
        let resources = call
            .ends
            .iter()
            .flat_map(|it| self.keys(Dimension::Resource, &it.resources));
        keys.extend(
            rules
                .chain(resources)
                .map(|name| (name, known.unix_ns, index)),
        );

        let change = match (is_open(&known.call), is_open(call)) {
            (false, true) => Some("INSERT OR IGNORE INTO open_calls VALUES (?, ?)"),
            (true, false) => Some("DELETE FROM open_calls WHERE session = ? AND call = ?"),
            _ => None,
        };
        if let Some(change) = change {
            self.database
                .prepare_cached(change)?
                .execute([session, index])?;
        }
        self.recount(known, call)
    }

    /// The totals count a call by its first report. This moves it if a later one was stricter.
    fn recount(&self, known: &StoredCall, call: &Call) -> Result<()> {
        let counted = |report: Option<&Report>| {
            let verdict = report.map(CallVerdict::of);
            let is_denied = verdict == Some(CallVerdict::Deny);
            let is_held = verdict.is_some_and(CallVerdict::stops) && !is_denied;
            [is_denied, is_held].map(i64::from)
        };
        let [was_denied, was_held] =
            counted(known.call.strictest().or(call.first_reports().next()));
        let [is_denied, is_held] = counted(call.strictest());
        let (denied, held) = (is_denied - was_denied, is_held - was_held);
        if (denied, held) == (0, 0) {
            return Ok(());
        }

        let session =
            "UPDATE sessions SET denied = denied + ?, held = max(held + ?, 0) WHERE name = ?";
        let values = params![denied, held, self.key(Dimension::Session, &call.session)];
        self.database.prepare_cached(session)?.execute(values)?;

        let tenant = "SELECT names.id FROM scopes own JOIN scopes ON scopes.tenant = own.tenant
            JOIN names ON scope = scopes.id WHERE own.id = ? AND scopes.kind = ?";
        let values = params![self.tenant, NameKind::Tenant.code()];
        let tenant: Option<u64> = self
            .database
            .query_row(tenant, values, |row| row.get(0))
            .optional()?;

        let totals = "UPDATE totals SET denied = denied + ?1, held = max(held + ?2, 0)
            WHERE scope = (SELECT scope FROM names WHERE id = ?3) AND hours = ?4 AND start = ?5 AND name = ?3";
        let hour = known.unix_ns / HOUR_NS;
        for name in tenant.into_iter().chain(known.agent) {
            for hours in [HOUR, DAY] {
                let values = params![denied, held, name, hours, hour - hour % hours];
                self.database.prepare_cached(totals)?.execute(values)?;
            }
        }
        Ok(())
    }

    fn keep_early_outcomes(&self, call: &Call) -> Result<()> {
        let insert = "INSERT OR IGNORE INTO early_outcomes VALUES (?, ?, ?, ?)";
        for end in call
            .ends
            .iter()
            .filter(|it| it.attempt.is_none() && !it.report_id.is_empty())
        {
            let values = params![
                self.session(&call.session),
                end.report_id,
                end.index,
                end.encode_to_vec()
            ];
            self.database.prepare_cached(insert)?.execute(values)?;
        }
        Ok(())
    }

    fn take_early_outcomes(&self, session: &str, report: &Report) -> Result<Vec<End>> {
        let values = params![self.session(session), report.event_id];
        let query = "SELECT part FROM early_outcomes WHERE session = ? AND event_id = ?";
        let mut query = self.database.prepare_cached(query)?;
        let ends: Vec<End> = query
            .query_map(values, |row| decoded(row, 0))?
            .collect::<Result<_>>()?;

        if !ends.is_empty() {
            self.database.execute(
                "DELETE FROM early_outcomes WHERE session = ? AND event_id = ?",
                values,
            )?;
        }
        Ok(ends)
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

/// Returns the columns `verdicts`, `outcome` and `parts`.
fn columns(mut call: Call) -> (u8, u8, Vec<u8>) {
    let verdicts = call
        .reports
        .iter()
        .fold(0, |bits, it| bits | 1 << CallVerdict::of(it) as u8);
    let (outcome, _) = CallOutcome::of(&call);
    call.session.clear();
    (verdicts, outcome as u8, call.encode_to_vec())
}

/// Returns whether its last attempt was allowed, and has no outcome.
fn is_open(call: &Call) -> bool {
    let last = call.first_reports().last();
    last.is_some_and(|report| {
        report.verdict() == proofline_proto::v1::Verdict::Allow
            && call
                .ends
                .iter()
                .all(|end| end.attempt != Some(report.index))
    })
}
