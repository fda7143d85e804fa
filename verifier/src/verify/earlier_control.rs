//! Releases 0.1 and 0.2 exported the evidence for a control as the answer to a lineage query. That
//! answer may be complete and still lack what the control needs.

use std::collections::BTreeSet;

use proofline_proofs::LineageQuery;
use proofline_proto::v1::Dimension;

/// Returns a warning if the manifest's description says that a file is for a control. `tenants` are
/// those of its events.
pub(super) fn warning(
    asked: &str,
    query: &LineageQuery,
    tenants: &BTreeSet<String>,
) -> Option<String> {
    let control = asked.strip_prefix("for control ")?.split(' ').next()?;
    if query
        .starts
        .iter()
        .any(|key| key.dimension == Dimension::Rule)
    {
        Some(format!(
            "this file is not complete for control {control}: it asks only for the findings of \
             shipped rules, and lacks those of own rules, approvals, containments, incidents and \
             changes. Export it again with release 0.3.0 or later"
        ))
    } else {
        (tenants.len() > 1).then(|| {
            format!(
                "this file for control {control} holds the entries of {} tenants: check before \
                 you pass it on",
                tenants.len()
            )
        })
    }
}
