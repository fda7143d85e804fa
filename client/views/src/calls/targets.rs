//! Notes beside each call what the targets' own logs say of it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use proofline_proto::v1::{Dimension, LineageDirection};
use proofline_verifier::DEPTH_MAX;

use super::row::CallRow;
use crate::{
    connection::Connection,
    containment, lineage,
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
    let mut query = TargetQuery::since(since_ns, tenant, purpose, connection);

    let sessions: BTreeSet<_> = rows
        .iter()
        .map(|row| &row.session)
        .filter(|id| !id.is_empty())
        .collect();
    let starts: Vec<_> = sessions
        .into_iter()
        .map(|id| lineage::key(tenant, Dimension::Session, id))
        .collect();
    query.fallback = (!starts.is_empty()).then(|| {
        lineage::walk_of(
            query
                .window
                .query(starts, LineageDirection::Down, DEPTH_MAX),
        )
    });

    let Some(mut report) = query
        .run_if_any(containment::history(tenant, connection))
        .await?
    else {
        return Ok(None);
    };
    let calls: BTreeSet<_> = rows
        .iter()
        .flat_map(|row| &row.reports)
        .map(|it| it.index)
        .collect();
    report.created_credentials.clear();
    report
        .accesses
        .retain(|it| it.calls().any(|call| calls.contains(&call)));

    let mut shown = BTreeMap::new();
    for access in &report.accesses {
        for call in access.calls() {
            let known = shown.entry(call).or_insert(access);
            if rank(access) > rank(known) {
                *known = access;
            }
        }
    }

    for row in rows {
        let of_reports = row.reports.iter().filter_map(|it| shown.get(&it.index));
        let access = of_reports.min_by_key(|it| std::cmp::Reverse(rank(it)));
        row.target = access
            .map(|it| it.class.name())
            .or(report.gap.is_none().then_some(NOT_SEEN));
        row.target_index = access.map(|it| it.index);
    }
    Ok(Some(report))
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
