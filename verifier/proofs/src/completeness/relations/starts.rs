//! Where a walk begins.

use std::collections::BTreeSet;

use proofline_proto::v1::{self, Dimension, LineageDirection, TargetKind};

use crate::completeness::key::EntryKey;
use crate::completeness::query::{DEPTH_MAX, LineageQuery, LineageQueryError, STARTS_MAX};

/// Returns the walk to everything that contained subjects reached, without a window. `None` if they
/// are only tenants.
pub fn walk_of_subjects<'a>(
    subjects: impl IntoIterator<Item = &'a v1::Target>,
) -> Option<v1::WalkQuery> {
    let (mut starts, mut instances) = (BTreeSet::new(), BTreeSet::new());
    for subject in subjects {
        let (keys, dimension) = match subject.kind() {
            TargetKind::Session => (&mut starts, Dimension::Session),
            TargetKind::Agent => (&mut starts, Dimension::Agent),
            TargetKind::AgentInstance => (&mut instances, Dimension::Agent),
            TargetKind::Credential => (&mut starts, Dimension::Credential),
            TargetKind::Server => (&mut starts, Dimension::Server),
            TargetKind::Person => (&mut starts, Dimension::Principal),
            TargetKind::Tenant | TargetKind::Unspecified => continue,
        };
        keys.insert(EntryKey {
            dimension,
            tenant_id: subject.tenant_id.clone(),
            value: subject.id.clone(),
        });
    }

    let question = v1::LineageQuestion {
        starts: starts.iter().map(EntryKey::to_message).collect(),
        direction: LineageDirection::Down.into(),
        depth: DEPTH_MAX,
        ..Default::default()
    };
    (starts.len() + instances.len() > 0).then(|| v1::WalkQuery {
        question: Some(question),
        instances: instances.iter().map(EntryKey::to_message).collect(),
        ..Default::default()
    })
}

/// A walk may have more starts than one query of a node.
pub(super) fn parse(question: &v1::LineageQuestion) -> Result<LineageQuery, LineageQueryError> {
    let mut part = v1::LineageQuestion {
        starts: Vec::new(),
        ..question.clone()
    };
    let mut query = LineageQuery::parse(&part)?;
    for starts in question.starts.chunks(STARTS_MAX) {
        part.starts = starts.to_vec();
        query.starts.extend(LineageQuery::parse(&part)?.starts);
    }

    if BTreeSet::from_iter(&query.starts).len() < query.starts.len() {
        return Err(LineageQueryError::Another("starts"));
    }
    Ok(query)
}
