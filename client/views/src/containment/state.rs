//! "Is it contained?" The ledger decides and a node reports it: no client walks a session's
//! ancestors itself.

use anyhow::Result;
use proofline_proto::v1::{self, ContainmentAction};

use crate::connection::Connection;

/// Whether a session, an agent or another subject is contained.
#[derive(Clone, Debug, PartialEq)]
pub enum ContainmentState {
    NotContained,
    /// By at least one containment, the oldest first.
    Contained(Vec<v1::CoveringContainment>),
    /// The session has more ancestors than the ledger visits, so its events are denied.
    TooWide,
    /// No node has reported whether a containment covers the subject.
    Unknown,
}

impl ContainmentState {
    /// Fetches the state of each subject from a node that has applied at least `min_size` entries.
    pub async fn fetch(
        subjects: &[v1::Target],
        tenant: &str,
        min_size: u64,
        connection: &Connection,
    ) -> Result<Vec<Self>> {
        let statuses = connection
            .client
            .containment_statuses(tenant, subjects, min_size)
            .await?;
        Ok(statuses.into_iter().map(Self::reported).collect())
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
}
