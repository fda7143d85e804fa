//! Counts the approvers of a call, and names them.

use std::fmt;

use crate::v1;

impl v1::ApproverQuorum {
    /// Returns who is still needed after these approvals, each of which is by another person or for
    /// another group.
    pub fn remaining(required: &[Self], approvers: &[v1::Approver]) -> Vec<Self> {
        let remaining = required.iter().map(|quorum| {
            let given = approvers.iter().filter(|it| it.group == quorum.group);
            Self {
                group: quorum.group.clone(),
                count: given.fold(quorum.count, |count, _| count.saturating_sub(1)),
            }
        });
        remaining.filter(|quorum| quorum.count > 0).collect()
    }

    /// Describes a list, such as `2 of finance and a responder`.
    pub fn describe(all: &[Self]) -> String {
        Vec::from_iter(all.iter().map(Self::to_string)).join(" and ")
    }
}

impl fmt::Display for v1::ApproverQuorum {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.group.as_str() {
            "" => out.write_str("a responder"),
            group => write!(out, "{} of {group}", self.count),
        }
    }
}

impl fmt::Display for v1::Approver {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.group.as_str() {
            "" => write!(out, "{} (responder)", self.operator_id),
            group => write!(out, "{} ({group})", self.operator_id),
        }
    }
}
