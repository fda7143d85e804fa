//! What an audit file must hold for its controls.

use std::collections::BTreeSet;

use proofline_proto::v1::{self, EntryKind};

use super::control::Topic;

/// The version of the tables and of the report.
pub(crate) const AUDIT_LAYOUT: u32 = 1;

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
