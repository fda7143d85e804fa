//! Writes calls. Each row keeps its call's parts, so that the fold can add those of a later batch.

use std::collections::{BTreeSet, HashMap};

use proofline_proto::v1::Dimension;
use proofline_verifier::model::fold::{Call, Calls, End, Part, Report};
use proofline_views::calls::{CallOutcome, CallRow, CallVerdict};
use prost::Message as _;
use rusqlite::{OptionalExtension as _, Result, params};

use super::{
    TenantWriter,
    call_counts::{CallCounts, Place},
};
use crate::model::{NameKind, decoded};

/// A row of `call_keys`.
type CallKey = (u64, u64, u64);

/// What the file has of a call.
struct StoredCall {
    place: Place,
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
                        .for_each(|(session, part)| calls.add_part(&session, part));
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
        let mut counts = CallCounts::default();
        for call in calls.whole() {
            let Some(index) = call.first_reports().next().map(|it| it.index) else {
                self.keep_early_outcomes(&call)?;
                continue;
            };

            let new;
            let known = match (stored.get(&index), self.changes.call_heads.get(&index)) {
                (Some(known), _) => known,
                (None, head) => {
                    let place = match head {
                        Some(head) => Some(self.insert(head, &call, &mut keys)?),
                        None => self.split_off(&call, &stored)?,
                    };
                    let Some(place) = place else { continue };
                    new = StoredCall {
                        place,
                        call: Call::default(),
                    };
                    &new
                }
            };

            counts.replace(self, known.place, &known.call, &call)?;
            self.add_changes(index, known, &call, &mut keys)?;
            if stored.contains_key(&index) && known.call != call {
                self.update(index, call)?;
            }
        }
        counts.write(self.database)?;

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
                Some(&it.action_key).filter(|key| !key.is_empty()),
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

        if let Part::Report(report) = part
            && let Some(guards) = report.guards_session(session)
        {
            let guards = self.stored_name(NameKind::Key(Dimension::Session), guards)?;
            for call in
                query.query_map(params![guards, report.call_id.as_bytes()], |row| row.get(0))?
            {
                found.insert(call?);
            }
        }

        // A retry may continue another call with the same action than the one that made the request.
        if matches!(part, Part::Report(it) if it.used_request.is_some()) {
            for index in found.clone() {
                let reports = self
                    .stored_call(index)?
                    .map_or_else(Vec::new, |it| it.call.reports);
                for request in reports.iter().filter(|it| it.is_request()).take(1) {
                    for call in query
                        .query_map(params![self.session(session), request.action_key], |row| {
                            row.get(0)
                        })?
                    {
                        found.insert(call?);
                    }
                }
            }
        }
        Ok(found)
    }

    fn stored_call(&self, index: u64) -> Result<Option<StoredCall>> {
        let query = "SELECT ns, session, agent, parts, (SELECT value FROM names WHERE id = session)
            FROM calls WHERE entry_index = ? AND tenant = ?";
        let found = self
            .database
            .prepare_cached(query)?
            .query_row([index, self.tenant], |row| {
                Ok(StoredCall {
                    place: Place {
                        unix_ns: row.get(0)?,
                        session: row.get(1)?,
                        agent: row.get(2)?,
                    },
                    call: Call {
                        session: row.get::<_, Option<String>>(4)?.unwrap_or_default(),
                        ..decoded(row, 3)?
                    },
                })
            });
        found.optional()
    }

    fn insert(&self, head: &CallRow, call: &Call, keys: &mut Vec<CallKey>) -> Result<Place> {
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

        let insert = "INSERT INTO calls VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
        let (verdicts, outcome, parts) = columns(call.clone());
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
            verdicts,
            outcome,
            parts
        ];
        self.database.prepare_cached(insert)?.execute(values)?;
        Ok(Place {
            unix_ns,
            session,
            agent,
        })
    }

    /// Gives a repeat its own row, once the call that it had joined turns out to have run.
    fn split_off(&self, call: &Call, stored: &HashMap<u64, StoredCall>) -> Result<Option<Place>> {
        let Some(first) = call.first_reports().next() else {
            return Ok(None);
        };
        let had_it =
            |known: &StoredCall| known.call.reports.iter().any(|it| it.index == first.index);
        let Some((former, known)) = stored.iter().find(|(_, known)| had_it(known)) else {
            return Ok(None);
        };

        let unix_ns = first.happened_unix_ns();
        let (verdicts, outcome, parts) = columns(call.clone());
        self.database.execute(
            "INSERT INTO calls SELECT ?, tenant, ?, ?, session, person, issuer, agent, tool, outline, rule_set,
             resources, ?, ?, ? FROM calls WHERE entry_index = ?",
            params![first.index, unix_ns, first.committed_unix_ns, verdicts, outcome, parts, former],
        )?;
        self.database.execute(
            "INSERT OR IGNORE INTO call_keys SELECT name.value, ?, ? FROM calls, json_each(
               '[' || coalesce(session, 0) || ',' || coalesce(person, 0) || ',' || coalesce(agent, 0) || ',' ||
               coalesce(tool, 0) || ',' || coalesce(outline, 0) || replace(resources, ' ', ',') || ']') name
             WHERE entry_index = ? AND name.value != 0",
            [unix_ns, first.index, *former],
        )?;
        Ok(Some(Place {
            unix_ns,
            ..known.place
        }))
    }

    fn update(&self, index: u64, call: Call) -> Result<()> {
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
        let session = known.place.session.unwrap_or(self.tenant);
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
            let session = match report.other_session.as_str() {
                "" => session,
                other => self.session(other),
            };
            let action = if report.is_request() {
                &report.action_key[..]
            } else {
                &[]
            };
            let call_id = if report.is_unasked {
                ""
            } else {
                &report.call_id
            };
            for name in [
                &report.event_id[..],
                &report.action_digest,
                own_entry,
                action,
                call_id.as_bytes(),
            ] {
                if !name.is_empty() {
                    link.execute(params![session, name, index])?;
                }
            }
        }

        let rules = call
            .reports
            .iter()
            .flat_map(|it| &it.findings)
            .map(|it| (Dimension::Rule, it));
        let resources = call
            .ends
            .iter()
            .flat_map(|it| &it.resources)
            .map(|it| (Dimension::Resource, it));
        for (kind, value) in rules.chain(resources) {
            // A call that is known has the keys of earlier batches already.
            let name = if known.call.reports.is_empty() {
                self.stored_name(NameKind::Key(kind), value)?
            } else {
                self.key(kind, value)
            };
            keys.extend(name.map(|name| (name, known.place.unix_ns, index)));
        }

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

    /// Also finds a name that this batch does not have.
    pub(super) fn stored_name(&self, kind: NameKind, value: &str) -> Result<Option<u64>> {
        if let Some(id) = self.name(kind, value) {
            return Ok(Some(id));
        }
        let query = "SELECT names.id FROM scopes own JOIN scopes ON scopes.tenant = own.tenant
            JOIN names ON scope = scopes.id WHERE own.id = ? AND scopes.kind = ? AND value = ?";
        let mut query = self.database.prepare_cached(query)?;
        query
            .query_row(params![self.tenant, kind.code(), value], |row| row.get(0))
            .optional()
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
        .fold(0, |bits, it| bits | 1 << CallVerdict::from_report(it) as u8);
    let (outcome, _) = CallOutcome::from_call(&call);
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
