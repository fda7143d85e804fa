//! "Is it contained?" The ledger decides and a node reports it: no client walks a session's
//! ancestors itself.

use anyhow::Result;
use proofline_proto::v1::{self, ContainmentAction, TargetKind};

use super::list::{self, Containment};
use crate::connection::{Connection, Listing};

/// Whether a session, an agent or another subject is contained.
#[derive(Clone, Debug, PartialEq)]
pub enum ContainmentState {
    NotContained,
    /// By at least one containment, the oldest first.
    Contained(Vec<v1::CoveringContainment>),
    /// The session has more ancestors than the ledger visits, so its events are denied.
    TooWide,
    /// Some containment is in force, and no node has reported whether it covers the subject.
    Unknown,
}

impl ContainmentState {
    /// Fetches the state of each subject from a node that has applied at least `min_size` entries.
    pub async fn of(
        subjects: &[v1::Target],
        tenant: &str,
        min_size: u64,
        connection: &Connection,
    ) -> Result<Vec<Self>> {
        if let Some(statuses) = connection
            .client
            .containment_statuses(tenant, subjects, min_size)
            .await?
        {
            return Ok(statuses.into_iter().map(Self::reported).collect());
        }

        let in_force = list::list(tenant, Listing::Active, connection).await?;
        Ok(subjects
            .iter()
            .map(|subject| Self::without_report(subject, &in_force.containments))
            .collect())
    }

    /// Returns whether the ledger denies the subject's events, or `None` if that is unknown.
    pub fn is_contained(&self) -> Option<bool> {
        match self {
            Self::NotContained => Some(false),
            Self::Contained(_) | Self::TooWide => Some(true),
            Self::Unknown => None,
        }
    }

    /// Returns the containment to name: a revocation before any that is released more easily.
    pub fn main(&self) -> Option<&v1::CoveringContainment> {
        self.covering()
            .iter()
            .min_by_key(|containment| containment.action() != ContainmentAction::RevokeSession)
    }

    pub fn covering(&self) -> &[v1::CoveringContainment] {
        if let Self::Contained(containments) = self {
            containments
        } else {
            &[]
        }
    }

    fn reported(status: v1::ContainmentStatus) -> Self {
        match status {
            v1::ContainmentStatus { containments, .. } if !containments.is_empty() => {
                Self::Contained(containments)
            }
            v1::ContainmentStatus { too_wide: true, .. } => Self::TooWide,
            v1::ContainmentStatus { .. } => Self::NotContained,
        }
    }

    /// The fallback without a node's report, as from releases up to 0.2.0. The list settles it only
    /// if no containment is in force, or if one names the subject itself.
    fn without_report(subject: &v1::Target, in_force: &[Containment]) -> Self {
        let names_subject = |containment: &&Containment| {
            containment
                .targets
                .iter()
                .any(|target| target == subject || target.kind() == TargetKind::Tenant)
        };
        let covering = |containment: &Containment| v1::CoveringContainment {
            containment_id: containment.containment_id,
            action: containment.action,
        };

        let named: Vec<_> = in_force
            .iter()
            .filter(names_subject)
            .map(covering)
            .collect();
        if !named.is_empty() {
            Self::Contained(named)
        } else if in_force.is_empty() {
            Self::NotContained
        } else {
            Self::Unknown
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreported_session_is_open_if_none_contained() {
        let target = |id: &str| v1::Target {
            kind: TargetKind::Session.into(),
            tenant_id: "acme".to_owned(),
            id: id.to_owned(),
        };
        let in_force = [v1::ContainmentSummary {
            containment_id: 7,
            targets: vec![target("top")],
            ..Default::default()
        }
        .into()];
        let state = |id, in_force| ContainmentState::without_report(&target(id), in_force);
        assert_eq!(state("top", &in_force).main().unwrap().containment_id, 7);
        assert_eq!(state("other", &in_force).is_contained(), None);
        assert_eq!(state("other", &[]).is_contained(), Some(false));
    }
}
