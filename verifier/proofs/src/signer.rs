//! What a role or a group lets a key or a passkey sign: docs/reference/formats.md, section 6.3.

use proofline_proto::v1::{self, command::Action};

/// A key, or a passkey within one tenant, as it is registered.
pub(crate) struct Signer<'a> {
    pub(crate) operator_id: &'a str,
    pub(crate) subject: &'a str,
    pub(crate) groups: &'a [String],
    /// Whether it has the role that the command needs.
    pub(crate) has_role: bool,
}

impl<'a> Signer<'a> {
    pub(crate) fn from_key(key: &'a v1::OperatorKey, role: v1::OperatorRole) -> Self {
        Self {
            operator_id: &key.operator_id,
            subject: &key.subject,
            groups: &key.groups,
            has_role: key.roles.contains(&role.into()),
        }
    }

    pub(crate) fn may_sign(&self, action: &Action) -> bool {
        let is_true = |claim: &v1::Approver| {
            let is_member =
                self.groups.contains(&claim.group) || (claim.group.is_empty() && self.has_role);
            is_member && claim.subject == self.subject
        };

        match action {
            Action::ResolveApproval(answer) if !answer.approvers.is_empty() => {
                let own = answer
                    .approvers
                    .iter()
                    .filter(|it| it.operator_id == self.operator_id);
                own.clone().next().is_some() && own.clone().all(is_true)
            }
            Action::ResolveApproval(answer) if answer.verdict() == v1::Verdict::Allow => {
                self.has_role
            }
            Action::ResolveApproval(_) | Action::WithdrawApproval(_) => {
                self.has_role || !self.groups.is_empty()
            }
            _ => self.has_role,
        }
    }
}
