//! Counts over time, from the hourly and daily totals.

use proofline_proto::v1::{Dimension, Severity};
use proofline_views::clock::HOUR_NS;
use rusqlite::{Row, params};

use super::{TenantReader, value_of};
use crate::{
    error::IndexError,
    model::{Counts, DAY, HOUR, NameKind},
};

const SUMS: &str = "sum(actions), sum(denied), sum(held), sum(findings), sum(incidents), \
                    max(severity), max(last_index), max(last_ns)";

/// Consecutive buckets of equal length. They begin at multiples of that length since the Unix
/// epoch, so a day is a day in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    start_hour: u64,
    bucket_hours: u64,
    buckets: u64,
}

/// What happened in a period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Activity {
    pub period: Period,
    /// The time at which each bucket begins, and its counts.
    pub buckets: Vec<(u64, Counts)>,
    pub total: Counts,
}

/// An agent or a rule, with its counts in a period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ranked {
    pub name: String,
    pub counts: Counts,
}

/// The high and critical findings of one rule in one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SevereFinding {
    pub rule: String,
    /// Empty if the events have none.
    pub session: String,
    pub count: u64,
    pub severity: Severity,
    pub last_index: u64,
    pub last_unix_ns: u64,
}

impl Period {
    /// Returns the period whose last bucket has a time.
    pub fn until(unix_ns: u64, bucket_hours: u64, buckets: u64) -> Self {
        assert!(bucket_hours > 0);
        Self {
            start_hour: (unix_ns / HOUR_NS / bucket_hours + 1).saturating_sub(buckets)
                * bucket_hours,
            bucket_hours,
            buckets,
        }
    }

    pub fn from_unix_ns(self) -> u64 {
        self.start_hour * HOUR_NS
    }

    pub fn bucket_ns(self) -> u64 {
        self.bucket_hours * HOUR_NS
    }

    /// Returns the length of the totals to read, and the first and last hour.
    fn bounds(self) -> (u64, u64, u64) {
        let hours = if self.bucket_hours.is_multiple_of(DAY) {
            DAY
        } else {
            HOUR
        };
        (
            hours,
            self.start_hour,
            (self.start_hour + self.buckets * self.bucket_hours).saturating_sub(1),
        )
    }
}

impl TenantReader {
    /// Returns the activity of the tenant, or of one of its agents or rules.
    pub fn activity(
        &self,
        key: Option<(Dimension, &str)>,
        period: Period,
    ) -> Result<Activity, IndexError> {
        let (kind, value) = key.map_or((NameKind::Tenant, ""), |(kind, value)| {
            (NameKind::Key(kind), value)
        });
        let ids = self.ids(kind, &[value.to_owned()])?;
        let (hours, first, last) = period.bounds();
        let query = format!("SELECT {SUMS}, (start - ?3) / ?5 AS bucket FROM totals
             WHERE scope = ?1 AND hours = ?2 AND start BETWEEN ?3 AND ?4 AND name IN {ids} GROUP BY bucket");
        let values = params![
            self.scope(kind)?.id,
            hours,
            first,
            last,
            period.bucket_hours
        ];

        let mut buckets: Vec<_> = (0..period.buckets)
            .map(|position| {
                (
                    period.from_unix_ns() + position * period.bucket_ns(),
                    Counts::default(),
                )
            })
            .collect();
        let mut total = Counts::default();
        let rows = self.rows(&query, values, |row| {
            Ok((counts(row)?, row.get::<_, usize>(8)?))
        })?;
        for (found, position) in rows {
            if let Some((_, bucket)) = buckets.get_mut(position) {
                *bucket = found;
            }
            total += found;
        }

        Ok(Activity {
            period,
            buckets,
            total,
        })
    }

    /// Returns those that were committed in the hour of a time, or later.
    pub fn severe_findings(&self, since_unix_ns: u64) -> Result<Vec<SevereFinding>, IndexError> {
        let query = format!(
            "SELECT {}, {}, sum(findings), max(severity), max(last_index), max(last_ns) FROM severe_findings
             WHERE tenant = ? AND hour >= ? GROUP BY rule, session",
            value_of("rule"),
            value_of("session")
        );
        self.rows(
            &query,
            params![self.tenant_id()?, since_unix_ns / HOUR_NS],
            |row| {
                Ok(SevereFinding {
                    rule: row.get(0)?,
                    session: row.get(1)?,
                    count: row.get(2)?,
                    severity: Severity::try_from(row.get::<_, i32>(3)?)
                        .unwrap_or(Severity::Critical),
                    last_index: row.get(4)?,
                    last_unix_ns: row.get(5)?,
                })
            },
        )
    }

    /// Returns the agents with the most actions, or the rules with the most findings.
    pub fn busiest(
        &self,
        kind: Dimension,
        period: Period,
        limit: usize,
    ) -> Result<Vec<Ranked>, IndexError> {
        let measure = if kind == Dimension::Rule {
            "findings"
        } else {
            "actions"
        };
        let (hours, first, last) = period.bounds();
        let query = format!(
            "SELECT {SUMS}, {} FROM totals WHERE scope = ? AND hours = ? AND start BETWEEN ? AND ?
             GROUP BY name ORDER BY sum({measure}) DESC, name LIMIT ?",
            value_of("name")
        );
        let values = params![
            self.scope(NameKind::Key(kind))?.id,
            hours,
            first,
            last,
            limit
        ];

        self.rows(&query, values, |row| {
            Ok(Ranked {
                counts: counts(row)?,
                name: row.get(8)?,
            })
        })
    }
}

fn counts(row: &Row<'_>) -> rusqlite::Result<Counts> {
    Ok(Counts {
        actions: row.get(0)?,
        denied: row.get(1)?,
        held: row.get(2)?,
        findings: row.get(3)?,
        incidents: row.get(4)?,
        severity: Severity::try_from(row.get::<_, i32>(5)?).unwrap_or(Severity::Critical),
        last_index: row.get(6)?,
        last_unix_ns: row.get(7)?,
    })
}
