//! Counts the rows of calls for each session, and by the hour for the tenant, its agents and its rules.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::Dimension;
use proofline_verifier::model::fold::Call;
use proofline_views::{calls::CallVerdict, clock::HOUR_NS};
use rusqlite::{Result, params};

use super::TenantWriter;
use crate::model::{DAY, HOUR, NameKind, Scope};

/// Changes of the numbers of calls, of denied ones and of held ones.
type Change = [i64; 3];

/// What one call adds to the counts.
#[derive(PartialEq, Eq)]
pub(super) struct Share<'a> {
    counts: Change,
    rules: BTreeSet<&'a str>,
}

impl<'a> From<&'a Call> for Share<'a> {
    fn from(call: &'a Call) -> Self {
        let is_denied = call.strictest().map(CallVerdict::from_report) == Some(CallVerdict::Deny);
        let mut verdicts = call.reports.iter().map(CallVerdict::from_report);
        let is_held = verdicts.any(|it| it.stops() && it != CallVerdict::Deny);
        Self {
            counts: [!call.reports.is_empty(), is_denied, is_held].map(i64::from),
            rules: call
                .reports
                .iter()
                .flat_map(|it| &it.findings)
                .map(String::as_str)
                .collect(),
        }
    }
}

/// Where a call is counted.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) unix_ns: u64,
    pub(super) session: Option<u64>,
    pub(super) agent: Option<u64>,
}

#[derive(Default)]
pub(super) struct CallCounts {
    sessions: BTreeMap<u64, Change>,
    /// By name, length in hours, and first hour.
    totals: BTreeMap<(u64, u64, u64), Change>,
}

impl CallCounts {
    /// Counts a call in place of what was known of it.
    pub(super) fn replace(
        &mut self,
        writer: &TenantWriter<'_>,
        place: Place,
        old: &Call,
        new: &Call,
    ) -> Result<()> {
        let (old, new) = (Share::from(old), Share::from(new));
        if old == new {
            return Ok(());
        }

        let tenant = writer.stored_name(NameKind::Tenant, "")?;
        let hour = place.unix_ns / HOUR_NS;
        for (share, sign) in [(old, -1), (new, 1)] {
            let add = |sum: &mut Change| {
                sum.iter_mut()
                    .zip(share.counts)
                    .for_each(|(sum, count)| *sum += sign * count);
            };
            if let Some(session) = place.session {
                add(self.sessions.entry(session).or_default());
            }

            let mut names = vec![tenant, place.agent];
            for rule in &share.rules {
                names.push(writer.stored_name(NameKind::Key(Dimension::Rule), rule)?);
            }
            for name in names.into_iter().flatten() {
                for hours in [HOUR, DAY] {
                    add(self
                        .totals
                        .entry((name, hours, hour - hour % hours))
                        .or_default());
                }
            }
        }
        Ok(())
    }

    pub(super) fn write(self, database: &rusqlite::Connection) -> Result<()> {
        let mut update = database.prepare_cached(
            "UPDATE sessions SET actions = actions + ?, denied = denied + ?, held = held + ? WHERE name = ?",
        )?;
        for (name, [calls, denied, held]) in self.sessions {
            update.execute(params![calls, denied, held, name])?;
        }

        let mut upsert = database.prepare_cached(
            "INSERT INTO totals VALUES (?, ?, ?, ?, ?, ?, ?, 0, 0, 0, 0, 0) ON CONFLICT DO UPDATE SET
             actions = actions + excluded.actions, denied = denied + excluded.denied, held = held + excluded.held",
        )?;
        for ((name, hours, start), [calls, denied, held]) in self.totals {
            upsert.execute(params![
                Scope::id_of(name),
                hours,
                start,
                name,
                calls,
                denied,
                held
            ])?;
        }
        Ok(())
    }
}
