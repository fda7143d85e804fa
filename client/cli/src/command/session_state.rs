//! Whether a session or another subject is contained, as a node reports it. The CLI and the console work nothing out themselves.

use anyhow::Result;
use proofline_proto::v1::{self, ContainmentAction, TargetKind};
use serde_json::{Value, json};

use super::contain::containments;
use crate::{connection::Connection, form};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum ContainmentState {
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
    pub(super) async fn of(subjects: &[v1::Target], tenant: &str, min_size: u64, connection: &Connection) -> Result<Vec<Self>> {
        if let Some(statuses) = connection.client.containment_statuses(tenant, subjects, min_size).await? {
            return Ok(statuses.into_iter().map(Self::reported).collect());
        }
        let in_force = containments(tenant, false, connection).await?;
        Ok(subjects.iter().map(|subject| Self::without_report(subject, &in_force)).collect())
    }

    pub(super) async fn of_sessions(sessions: &[v1::SessionSummary], tenant: &str, connection: &Connection) -> Result<Vec<Self>> {
        let subject = |it: &v1::SessionSummary| v1::Target {
            kind: TargetKind::Session.into(),
            tenant_id: tenant.to_owned(),
            id: it.session_id.clone(),
        };
        let min_size = sessions.iter().map(|it| it.last_index + 1).max().unwrap_or(0);
        Self::of(&sessions.iter().map(subject).collect::<Vec<_>>(), tenant, min_size, connection).await
    }

    pub(super) async fn of_session(session: &v1::SessionSummary, connection: &Connection) -> Result<Self> {
        Ok(Self::of_sessions(std::slice::from_ref(session), &session.tenant_id, connection).await?.pop().unwrap_or(Self::Unknown))
    }

    fn reported(status: v1::ContainmentStatus) -> Self {
        match status {
            v1::ContainmentStatus { containments, .. } if !containments.is_empty() => Self::Contained(containments),
            v1::ContainmentStatus { too_wide: true, .. } => Self::TooWide,
            v1::ContainmentStatus { .. } => Self::NotContained,
        }
    }

    /// Nodes of release 0.2.0 and earlier only list containments. That settles it if none is in force, or if one names the subject itself.
    fn without_report(subject: &v1::Target, in_force: &[v1::ContainmentSummary]) -> Self {
        let names_it = |case: &&v1::ContainmentSummary| case.targets.iter().any(|it| it == subject || it.kind() == TargetKind::Tenant);
        let covering = |case: &v1::ContainmentSummary| v1::CoveringContainment { containment_id: case.containment_id, action: case.action };
        match in_force.iter().filter(names_it).map(covering).collect::<Vec<_>>() {
            named if !named.is_empty() => Self::Contained(named),
            _ if in_force.is_empty() => Self::NotContained,
            _ => Self::Unknown,
        }
    }

    /// Returns the containment to name: a revocation before anything that is lifted more easily.
    pub(super) fn main(&self) -> Option<&v1::CoveringContainment> {
        self.covering().iter().min_by_key(|it| it.action() != ContainmentAction::RevokeSession)
    }

    pub(super) fn covering(&self) -> &[v1::CoveringContainment] {
        if let Self::Contained(containments) = self { containments } else { &[] }
    }

    /// Returns the state of a session for a table.
    pub(super) fn label(&self, session: &v1::SessionSummary) -> String {
        let state = match (self, self.main()) {
            (_, Some(containment)) => {
                let action = match containment.action() {
                    ContainmentAction::SuspendSession => "suspended",
                    ContainmentAction::RevokeSession => "revoked",
                    ContainmentAction::QuarantineAgent => "agent quarantined",
                    ContainmentAction::RevokeCredential => "credential revoked",
                    ContainmentAction::HaltAgents => "agents halted",
                    ContainmentAction::BlockServer | ContainmentAction::Unspecified => "contained",
                };
                format!("{action} (containment {})", containment.containment_id)
            }
            (Self::NotContained, None) => return if session.sealed { "sealed" } else { "open" }.to_owned(),
            (Self::TooWide, None) => "blocked (too many ancestors)".to_owned(),
            (Self::Unknown | Self::Contained(_), None) => "unknown (upgrade the nodes)".to_owned(),
        };
        if session.sealed { format!("sealed, {state}") } else { state }
    }

    /// Returns the summary for scripts, with this state.
    pub(super) fn json(&self, session: &v1::SessionSummary) -> Result<Value> {
        let mut json = form::to_json("SessionSummary", session)?;
        if let Some(object) = json.as_object_mut() {
            let contained = match self {
                Self::NotContained => "no",
                Self::Contained(_) | Self::TooWide => "yes",
                Self::Unknown => "unknown",
            };
            object.insert("contained".to_owned(), json!(contained));
            object.extend(self.main().map(|it| ("containment_id".to_owned(), json!(it.containment_id.to_string()))));
        }
        Ok(json)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(id: &str) -> v1::Target {
        v1::Target { kind: TargetKind::Session.into(), tenant_id: "acme".to_owned(), id: id.to_owned() }
    }

    #[test]
    fn the_state_names_the_revocation_and_the_seal() {
        let by = |containment_id, action: ContainmentAction| v1::CoveringContainment { containment_id, action: action.into() };
        let both = ContainmentState::Contained(vec![by(1, ContainmentAction::QuarantineAgent), by(2, ContainmentAction::RevokeSession)]);
        let (open, sealed) = (v1::SessionSummary::default(), v1::SessionSummary { sealed: true, ..Default::default() });
        assert_eq!([both.label(&open), both.label(&sealed)], ["revoked (containment 2)", "sealed, revoked (containment 2)"]);
        assert_eq!(both.json(&open).unwrap()["containment_id"], "2");
        assert_eq!([&open, &sealed].map(|it| ContainmentState::NotContained.label(it)), ["open", "sealed"]);
    }

    #[test]
    fn without_a_report_a_session_is_open_only_if_nothing_is_contained() {
        let action = ContainmentAction::SuspendSession.into();
        let in_force = [v1::ContainmentSummary { containment_id: 7, action, targets: vec![target("top")], ..Default::default() }];
        let state = |id, in_force| ContainmentState::without_report(&target(id), in_force);
        let session = v1::SessionSummary::default();
        assert_eq!(state("top", &in_force).label(&session), "suspended (containment 7)");
        assert_eq!(state("other", &in_force).json(&session).unwrap()["contained"], "unknown");
        assert_eq!(state("other", &[]), ContainmentState::NotContained);
    }
}
