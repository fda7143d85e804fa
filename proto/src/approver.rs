//! Counts the approvers of a call, and names them.

use std::fmt;

use crate::v1;

impl v1::ApproverQuorum {
    /// Returns who is still needed after these approvals, each of which is by another person.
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

impl v1::OperatorSummary {
    /// Keeps only what says for whom the operator approves in a tenant, if they do.
    pub fn into_approver(mut self, tenant: &str) -> Option<Self> {
        for registration in &mut self.passkeys {
            registration.passkey = None;
            registration.tenants.retain(|it| it.tenant_id == tenant);
        }
        self.passkeys.retain(|it| !it.tenants.is_empty());

        let key = self.operator.as_mut()?;
        key.public_key.clear();
        key.roles
            .retain(|role| *role == i32::from(v1::OperatorRole::Responder));
        let has_key =
            self.revoked_at_index == 0 && !(key.roles.is_empty() && key.groups.is_empty());
        let has_passkey = self
            .passkeys
            .iter()
            .flat_map(|it| &it.tenants)
            .any(|it| !it.confirms_only || !it.groups.is_empty());
        (has_key || has_passkey).then_some(self)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenant_learns_only_of_its_own_approvers() {
        let enrolment = |tenant: &str| v1::PasskeyTenant {
            tenant_id: tenant.to_owned(),
            ..Default::default()
        };
        let registrar = v1::OperatorSummary {
            operator: Some(v1::OperatorKey {
                public_key: vec![1],
                roles: vec![v1::OperatorRole::Registrar.into()],
                ..Default::default()
            }),
            passkeys: vec![v1::RegisterPasskey {
                tenants: vec![enrolment("acme"), enrolment("globex")],
                ..Default::default()
            }],
            ..Default::default()
        };

        let seen = v1::OperatorSummary {
            operator: Some(v1::OperatorKey::default()),
            passkeys: vec![v1::RegisterPasskey {
                tenants: vec![enrolment("acme")],
                ..Default::default()
            }],
            ..Default::default()
        };
        assert_eq!(registrar.clone().into_approver("acme"), Some(seen));
        assert_eq!(registrar.into_approver("initech"), None);
    }
}
