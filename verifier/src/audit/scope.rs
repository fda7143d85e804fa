//! What an audit file must hold for its controls.

use std::collections::BTreeSet;

use proofline_proto::v1::{self, EntryKind};

use super::control::{Control, Topic};

/// The version of the tables and of the report.
pub const AUDIT_LAYOUT: u32 = 1;

/// Returns the query of an audit pack. `period` gives the tenant and the bounds.
pub(crate) fn pack_query(period: v1::TenantQuery) -> v1::TenantQuery {
    query_for(period, &Topic::of_pack().collect::<Vec<_>>())
}

/// Returns the query of the evidence for one control. The file of an unknown control says so, and
/// is not called complete.
pub(crate) fn control_query(period: v1::TenantQuery, id: &str) -> v1::TenantQuery {
    query_for(
        period,
        &Control::find(id).map_or_else(Vec::new, |control| control.topics),
    )
}

/// Returns the query that proves the tables of some topics.
pub(super) fn query_for(period: v1::TenantQuery, topics: &[Topic]) -> v1::TenantQuery {
    // Changes say which rules and collectors there were, and so whether anything could have been
    // found.
    let mut kinds = BTreeSet::from([EntryKind::Change]);
    kinds.extend(topics.iter().filter_map(|topic| topic.kind()));
    if topics.contains(&Topic::Incidents) {
        kinds.insert(EntryKind::Containment);
    }
    if topics.contains(&Topic::Events) {
        kinds.extend([
            EntryKind::Approval,
            EntryKind::Containment,
            EntryKind::Incident,
            EntryKind::Gap,
            EntryKind::Seal,
        ]);
    }
    let activity = topics.iter().any(|topic| {
        matches!(
            topic,
            Topic::Agents | Topic::Access | Topic::Gaps | Topic::Events
        )
    });
    v1::TenantQuery {
        kinds: kinds.into_iter().map(Into::into).collect(),
        activity,
        ..period
    }
}
