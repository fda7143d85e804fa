//! Which containment stops a session: one over itself, over a session above it, its agent or its tenant.

use std::{collections::BTreeMap, iter, slice};

use anyhow::Result;
use proofline_client::SessionName;
use proofline_proto::v1::{self, ContainmentAction, TargetKind};
use serde_json::{Value, json};

use super::containment::containments;
use crate::{connection::Connection, form};

/// The containments of a tenant that are in force, and which session stands above which.
pub(super) struct Stopped {
    in_force: Vec<v1::ContainmentSummary>,
    above: BTreeMap<String, String>,
}

impl Stopped {
    /// Asks what is in force, for sessions that are listed.
    pub(super) async fn among(sessions: &[v1::SessionSummary], tenant: &str, connection: &Connection) -> Result<Self> {
        let mut above: BTreeMap<_, _> = sessions.iter().map(|it| (it.session_id.clone(), it.parent_session_id.clone())).collect();
        let in_force = containments(tenant, false, connection).await?;
        // A list with a filter or a limit may lack the sessions in between.
        for session in sessions {
            let mut next = session.parent_session_id.clone();
            while !in_force.is_empty() && !next.is_empty() && !above.contains_key(&next) {
                let name = SessionName { tenant_id: tenant.to_owned(), session_id: next.clone() };
                // A parent may be named that the log does not have yet.
                let parent = connection.client.session_summary(&name).await.map(|it| it.parent_session_id).unwrap_or_default();
                above.insert(next, parent.clone());
                next = parent;
            }
        }
        Ok(Self { in_force, above })
    }

    /// The same for one session.
    pub(super) async fn over(session: &v1::SessionSummary, connection: &Connection) -> Result<Self> {
        Self::among(slice::from_ref(session), &session.tenant_id, connection).await
    }

    /// Returns what stops a session; a revocation before anything that is lifted more easily.
    fn by(&self, session: &v1::SessionSummary) -> Option<&v1::ContainmentSummary> {
        let up = iter::successors(Some(&session.session_id), |id| self.above.get(*id));
        // Sessions that name each other as parents have no top.
        let line: Vec<&String> = up.take(self.above.len() + 1).collect();
        let is_over = |target: &v1::Target| match target.kind() {
            TargetKind::Session => line.contains(&&target.id),
            TargetKind::Agent => target.id == session.agent_id,
            TargetKind::Tenant => true,
            TargetKind::AgentInstance | TargetKind::Credential | TargetKind::Server | TargetKind::Unspecified => false,
        };
        let over = self.in_force.iter().filter(|it| it.targets.iter().any(is_over));
        over.min_by_key(|it| it.action() != ContainmentAction::RevokeSession)
    }

    /// Whether anything in force stops a session.
    pub(super) fn is_stopped(&self, session: &v1::SessionSummary) -> bool {
        self.by(session).is_some()
    }

    /// Says whether a session may go on.
    pub(super) fn state(&self, of: &v1::SessionSummary) -> String {
        let sealed = if of.sealed { "sealed" } else { "open" };
        let Some(containment) = self.by(of) else { return sealed.to_owned() };
        let stopped = match containment.action() {
            ContainmentAction::SuspendSession => "suspended",
            ContainmentAction::RevokeSession => "revoked",
            ContainmentAction::QuarantineAgent => "agent quarantined",
            ContainmentAction::HaltAgents => "agents halted",
            _ => "contained",
        };
        let sealed = if of.sealed { "sealed, " } else { "" };
        format!("{sealed}{stopped} (containment {})", containment.containment_id)
    }

    /// Returns the summary for scripts, with the containment that stops the session.
    pub(super) fn json(&self, of: &v1::SessionSummary) -> Result<Value> {
        let mut json = form::to_json("SessionSummary", of)?;
        if let (Some(object), Some(containment)) = (json.as_object_mut(), self.by(of)) {
            object.insert("containment_id".to_owned(), json!(containment.containment_id.to_string()));
        }
        Ok(json)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(id: &str, parent: &str) -> v1::SessionSummary {
        let (session_id, parent_session_id) = (id.to_owned(), parent.to_owned());
        v1::SessionSummary { session_id, parent_session_id, agent_id: "billing".to_owned(), ..Default::default() }
    }

    fn containment(containment_id: u64, action: ContainmentAction, kind: TargetKind, id: &str) -> v1::ContainmentSummary {
        let target = v1::Target { kind: kind.into(), tenant_id: "acme".to_owned(), id: id.to_owned() };
        v1::ContainmentSummary { containment_id, action: action.into(), targets: vec![target], ..Default::default() }
    }

    fn stopped(in_force: Vec<v1::ContainmentSummary>) -> Stopped {
        let above = [("top", ""), ("below", "top"), ("one", "other"), ("other", "one")];
        Stopped { in_force, above: above.map(|(id, parent)| (id.to_owned(), parent.to_owned())).into() }
    }

    #[test]
    fn a_session_is_stopped_with_the_one_above_it_and_not_with_the_one_below() {
        let suspended = stopped(vec![containment(7, ContainmentAction::SuspendSession, TargetKind::Session, "top")]);
        assert_eq!(suspended.state(&session("below", "top")), "suspended (containment 7)");
        assert_eq!(suspended.json(&session("below", "top")).unwrap()["containment_id"], "7");
        let below = stopped(vec![containment(7, ContainmentAction::SuspendSession, TargetKind::Session, "below")]);
        assert_eq!(below.state(&session("top", "")), "open");
        assert_eq!(below.json(&session("top", "")).unwrap()["containment_id"], Value::Null);
        assert_eq!(below.state(&session("one", "other")), "open", "they name each other");
    }

    #[test]
    fn the_state_names_the_revocation_and_the_seal() {
        let both = stopped(vec![
            containment(1, ContainmentAction::QuarantineAgent, TargetKind::Agent, "billing"),
            containment(2, ContainmentAction::RevokeSession, TargetKind::Session, "top"),
            containment(3, ContainmentAction::RevokeCredential, TargetKind::Credential, "one"),
        ]);
        assert_eq!(both.state(&session("top", "")), "revoked (containment 2)");
        assert_eq!(both.state(&session("one", "other")), "agent quarantined (containment 1)");
        assert_eq!(both.state(&v1::SessionSummary { sealed: true, ..session("top", "") }), "sealed, revoked (containment 2)");
        let elsewhere = stopped(vec![containment(3, ContainmentAction::RevokeCredential, TargetKind::Credential, "one")]);
        assert_eq!(elsewhere.state(&v1::SessionSummary { sealed: true, ..session("one", "") }), "sealed");
    }
}
