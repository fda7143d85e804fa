//! The holds that a backup's entries leave active, and the events that they cover.
//!
//! This checks the nodes' claim that a payload has expired, so it shares no code with the ledger. In
//! doubt an event is covered: every claim of a parent or a spawn counts.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::relayed::product_of;
use proofline_proto::v1::{self, TargetKind, event::Body};

use super::committed::ArchivedEntries;
use crate::TileArchiveError;

/// A tenant, and an id in it.
type SessionKey = (String, String);

#[derive(Default)]
pub(super) struct Holds {
    /// By hold id. The ledger counts those of commands and of containments together, from 1.
    active: BTreeMap<u64, v1::Target>,
    placed: u64,
    last_containment: u64,
    /// The sessions of held identities, held ones, and all below them.
    sessions: BTreeSet<SessionKey>,
}

impl Holds {
    pub(super) fn place(&mut self, target: Option<v1::Target>) {
        self.placed += 1;
        self.active
            .extend(target.map(|target| (self.placed, target)));
    }

    /// A containment holds its first target. Its further targets may take further entries.
    pub(super) fn place_for(&mut self, began: &v1::Containment) {
        if began.containment_id > self.last_containment {
            self.last_containment = began.containment_id;
            self.place(began.targets.first().cloned());
        }
    }

    pub(super) fn release(&mut self, hold_id: u64) {
        self.active.remove(&hold_id);
    }

    /// Finds the sessions that the active holds reach. Call it before [`Self::covers`].
    pub(super) fn extend_to_sessions(
        &mut self,
        entries: &ArchivedEntries,
    ) -> Result<(), TileArchiveError> {
        let kinds = [
            TargetKind::Session,
            TargetKind::Agent,
            TargetKind::AgentInstance,
            TargetKind::Credential,
            TargetKind::Person,
        ];
        let inherited: Vec<_> = self
            .active
            .values()
            .filter(|target| kinds.contains(&target.kind()))
            .collect();
        if inherited.is_empty() {
            return Ok(());
        }

        // A held session may have children, and no event of its own.
        let held_sessions = inherited
            .iter()
            .filter(|target| target.kind() == TargetKind::Session);
        let mut reached: BTreeSet<_> = held_sessions
            .map(|target| (target.tenant_id.clone(), target.id.clone()))
            .collect();

        let mut children = BTreeMap::<SessionKey, BTreeSet<SessionKey>>::new();
        entries.for_each(|entry| {
            let Some(
                event @ v1::Event {
                    session: Some(session),
                    ..
                },
            ) = &entry.event
            else {
                return Ok(());
            };
            let key = |id: &str| (event.tenant_id.clone(), id.to_owned());
            let mut link = |parent: &str, child: &str| {
                children.entry(key(parent)).or_default().insert(key(child))
            };

            if !session.parent_session_id.is_empty() {
                link(&session.parent_session_id, &session.session_id);
            }
            if let Some(Body::SubAgentSpawned(spawn)) = &event.body {
                link(&session.session_id, &spawn.child_session_id);
            }
            if inherited.iter().any(|target| names(event, target)) {
                reached.insert(key(&session.session_id));
            }
            Ok(())
        })?;

        while let Some(session) = reached.pop_first() {
            reached.extend(children.remove(&session).into_iter().flatten());
            self.sessions.insert(session);
        }
        Ok(())
    }

    pub(super) fn covers(&self, event: &v1::Event) -> bool {
        let is_in_held_session = event.session.as_ref().is_some_and(|session| {
            self.sessions
                .contains(&(event.tenant_id.clone(), session.session_id.clone()))
        });
        is_in_held_session || self.active.values().any(|target| names(event, target))
    }
}

/// Returns whether the event itself names a target. A kind that this release does not know covers the
/// whole tenant.
fn names(event: &v1::Event, target: &v1::Target) -> bool {
    if target.tenant_id != "*" && target.tenant_id != event.tenant_id {
        return false;
    }

    let id = target.id.as_str();
    let attribution = event.attribution.as_ref();
    let agent = attribution.and_then(|attribution| attribution.agent.as_ref());
    match target.kind() {
        TargetKind::Tenant | TargetKind::Unspecified => true,
        TargetKind::Session => event
            .session
            .as_ref()
            .is_some_and(|session| session.session_id == id),
        TargetKind::Agent => agent
            .is_some_and(|agent| agent.agent_id == id || product_of(&agent.agent_id) == Some(id)),
        // An event may leave its agent's id to the session.
        TargetKind::AgentInstance => agent.is_some_and(|agent| {
            let held_agent = id.strip_suffix(&format!("/{}", agent.instance_id));
            held_agent.is_some_and(|held| agent.agent_id.is_empty() || held == agent.agent_id)
        }),
        TargetKind::Person => attribution
            .and_then(|attribution| attribution.initiator.as_ref())
            .is_some_and(|person| person.key() == id),
        TargetKind::Credential => {
            let own = attribution.and_then(|attribution| attribution.credential.as_ref());
            own.into_iter()
                .chain(credential_in(event))
                .any(|credential| credential.credential_id == id)
        }
        TargetKind::Server => server_in(event) == Some(id),
    }
}

fn credential_in(event: &v1::Event) -> Option<&v1::Credential> {
    match event.body.as_ref()? {
        Body::CredentialUsed(used) => used.credential.as_ref(),
        Body::CredentialIssued(issued) => issued.credential.as_ref(),
        Body::SubAgentSpawned(spawned) => spawned.child_credential.as_ref(),
        _ => None,
    }
}

fn server_in(event: &v1::Event) -> Option<&str> {
    match event.body.as_ref()? {
        Body::ActionIntent(intent) => Some(&intent.tool.as_ref()?.server_id),
        Body::McpConnected(connected) => Some(&connected.server_id),
        Body::ToolDefined(defined) => Some(&defined.server_id),
        _ => None,
    }
}
