//! Notes beside each call what the targets' own logs say of it.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use anyhow::Result;
use proofline_proto::v1::{Dimension, LineageDirection};
use proofline_verifier::{DEPTH_MAX, model::State};

use super::row::{CallOutcome, CallRow};
use crate::{
    connection::Connection,
    containment,
    json::Decimal,
    lineage,
    targets::{AccessClass, TargetAccess, TargetQuery, TargetReport},
};

/// No record leads to the call. It may still have run.
pub const NOT_SEEN: &str = "not-seen";

/// Returns `None` if there is no call, or no collector for a target. The log records its queries.
pub async fn check_targets(
    rows: &mut [CallRow],
    tenant: &str,
    purpose: &str,
    connection: &Connection,
) -> Result<Option<TargetReport>> {
    let Some(since_ns) = rows.iter().map(|row| row.happened_unix_ns.0).min() else {
        return Ok(None);
    };
    let sessions = BTreeSet::from_iter(rows.iter().map(|row| &row.session));
    let notes =
        TargetNotes::load(since_ns, sessions.into_iter(), tenant, purpose, connection).await?;

    rows.iter_mut().for_each(|row| notes.annotate(row));
    Ok(notes.report_on(
        &rows
            .iter()
            .flat_map(|row| notes.seen_reports(row))
            .collect(),
    ))
}

/// Reconciles what targets have recorded since a time. `None` if no collector reports for a target.
pub async fn targets_since(
    unix_ns: u64,
    tenant: &str,
    purpose: &str,
    connection: &Connection,
) -> Result<Option<TargetReport>> {
    let query = TargetQuery::since(unix_ns, tenant, purpose, connection);
    query
        .run_if_any(containment::history(tenant, connection))
        .await
}

/// What targets have recorded since some calls happened.
#[derive(Debug, Default)]
pub(super) struct TargetNotes {
    report: Option<TargetReport>,
    /// The positions of each first report's accesses in that.
    accesses: BTreeMap<Decimal, Vec<usize>>,
}

impl TargetNotes {
    pub(super) async fn load(
        since_ns: u64,
        sessions: impl Iterator<Item = &String>,
        tenant: &str,
        purpose: &str,
        connection: &Connection,
    ) -> Result<Self> {
        let mut query = TargetQuery::since(since_ns, tenant, purpose, connection);
        let sessions = sessions.filter(|id| !id.is_empty());
        let starts =
            Vec::from_iter(sessions.map(|id| lineage::key(tenant, Dimension::Session, id)));
        query.fallback = (!starts.is_empty()).then(|| {
            lineage::walk_of(
                query
                    .window
                    .query(starts, LineageDirection::Down, DEPTH_MAX),
            )
        });
        let report = query
            .run_if_any(containment::history(tenant, connection))
            .await?;

        let mut accesses = BTreeMap::<_, Vec<_>>::new();
        for (position, access) in report.iter().flat_map(|it| &it.accesses).enumerate() {
            for call in access.calls() {
                accesses.entry(call).or_default().push(position);
            }
        }
        Ok(Self { report, accesses })
    }

    pub(super) fn annotate(&self, row: &mut CallRow) {
        let Some(report) = &self.report else {
            return;
        };
        let positions = row
            .reports
            .iter()
            .filter_map(|it| self.accesses.get(&it.index));
        let accesses = positions
            .flatten()
            .filter_map(|it| report.accesses.get(*it));

        let shown = accesses.clone().min_by_key(|it| Reverse(rank(it)));
        row.target = shown
            .map(|it| it.class.name())
            .or(report.gap.is_none().then_some(NOT_SEEN));
        row.target_index = shown.map(|it| it.index);

        let is_own = |first: u64| row.reports.iter().any(|it| it.index.0 == first);
        let mut runs = accesses.filter(|it| it.blocked_run().is_some_and(is_own));
        if let Some(run) = runs
            .next()
            .filter(|_| row.outcome != CallOutcome::RanDespiteBlock)
        {
            row.state = State::RanDespiteBlock;
            (row.outcome, row.outcome_index) = (CallOutcome::RanDespiteBlock, Some(run.index));
        }
    }

    /// Returns those of a call's reports that a record leads to.
    pub(super) fn seen_reports(&self, row: &CallRow) -> impl Iterator<Item = Decimal> {
        let reports = row.reports.iter().map(|it| it.index);
        reports.filter(|index| self.accesses.contains_key(index))
    }

    /// Returns the report, with only the accesses of some calls.
    pub(super) fn report_on(&self, reports: &BTreeSet<Decimal>) -> Option<TargetReport> {
        let mut report = self.report.clone()?;
        report.created_credentials.clear();
        report
            .accesses
            .retain(|it| it.calls().any(|call| reports.contains(&call)));
        Some(report)
    }
}

/// A call shows the first access of the highest rank.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    OtherRequestRefused,
    /// A record without a resource may be of another request, so it yields to one with a resource.
    OwnRequest {
        names_resource: bool,
        is_served: bool,
    },
    Deviation {
        severity: u8,
    },
}

fn rank(access: &TargetAccess) -> Rank {
    match access.class {
        AccessClass::Refused if !access.is_named => Rank::OtherRequestRefused,
        AccessClass::Refused | AccessClass::Confirmed => Rank::OwnRequest {
            names_resource: access.names_resource,
            is_served: access.class == AccessClass::Confirmed,
        },
        AccessClass::UnknownToken
        | AccessClass::NeverAsked
        | AccessClass::AfterContainment
        | AccessClass::AfterDenial
        | AccessClass::BeyondCall => Rank::Deviation {
            severity: access.class.severity(),
        },
    }
}
