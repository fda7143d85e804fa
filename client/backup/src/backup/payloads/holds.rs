//! The holds that a backup's entries leave active, and the events that they cover.
//!
//! This checks the nodes' claim that a payload has expired, so it shares no code with the ledger. In
//! doubt an event is covered: every claim of a parent or a spawn counts.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::relayed::product_of;
use proofline_proto::v1::{self, TargetKind, event::Body};
use prost::Message;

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
    /// Each session that an event puts below another, after that one.
    links: BTreeSet<(SessionKey, String)>,
    /// By hold id, the sessions that name its target. A hold is here once all entries were searched for it.
    named: BTreeMap<u64, BTreeSet<SessionKey>>,
    /// The sessions of held identities, held ones, and all below them.
    sessions: BTreeSet<SessionKey>,
}

/// What only the events tell of [`Holds`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct SavedSessions {
    #[prost(message, repeated, tag = "1")]
    links: Vec<SavedSession>,
    #[prost(message, repeated, tag = "2")]
    named: Vec<SavedHold>,
}

#[derive(Clone, PartialEq, Message)]
struct SavedHold {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, repeated, tag = "2")]
    sessions: Vec<SavedSession>,
}

#[derive(Clone, PartialEq, Message)]
struct SavedSession {
    #[prost(string, tag = "1")]
    tenant: String,
    #[prost(string, tag = "2")]
    id: String,
    /// Only in a link.
    #[prost(string, tag = "3")]
    child: String,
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
        self.named.remove(&hold_id);
    }

    /// Takes the next event.
    pub(super) fn add_event(&mut self, event: &v1::Event) {
        let Some(session) = &event.session else {
            return;
        };
        let key = |id: &str| (event.tenant_id.clone(), id.to_owned());

        if !session.parent_session_id.is_empty() {
            self.links
                .insert((key(&session.parent_session_id), session.session_id.clone()));
        }
        if let Some(Body::SubAgentSpawned(spawn)) = &event.body {
            self.links
                .insert((key(&session.session_id), spawn.child_session_id.clone()));
        }
        for (id, sessions) in &mut self.named {
            if self
                .active
                .get(id)
                .is_some_and(|target| names(event, target))
            {
                sessions.insert(key(&session.session_id));
            }
        }
    }

    /// Finds the sessions that the active holds reach. Call it before [`Self::covers`].
    pub(super) fn extend_to_sessions(
        &mut self,
        entries: &ArchivedEntries,
    ) -> Result<(), TileArchiveError> {
        let needs_search = |target: &v1::Target| match target.kind() {
            TargetKind::Session => target.tenant_id == "*",
            TargetKind::Tenant | TargetKind::Server | TargetKind::Unspecified => false,
            TargetKind::Agent
            | TargetKind::AgentInstance
            | TargetKind::Credential
            | TargetKind::Person => true,
        };
        let new = self
            .active
            .iter()
            .filter(|(id, it)| needs_search(it) && !self.named.contains_key(id));
        let new: Vec<_> = new.map(|(id, _)| (*id, BTreeSet::new())).collect();
        if !new.is_empty() {
            self.named.extend(new);
            entries.for_each(|entry| {
                entry.event.iter().for_each(|it| self.add_event(it));
                Ok(())
            })?;
        }

        // A held session may have children, and no event of its own.
        let held = self
            .active
            .values()
            .filter(|it| it.kind() == TargetKind::Session);
        let held = held.map(|target| (target.tenant_id.clone(), target.id.clone()));
        let mut reached: Vec<_> = held.chain(self.named.values().flatten().cloned()).collect();

        while let Some(session) = reached.pop() {
            if self.sessions.insert(session.clone()) {
                let links = self.links.range((session.clone(), String::new())..);
                let children = links.take_while(|(parent, _)| *parent == session);
                reached.extend(children.map(|(_, child)| (session.0.clone(), child.clone())));
            }
        }
        Ok(())
    }

    pub(super) fn saved(&self) -> SavedSessions {
        let save = |(tenant, id): &SessionKey, child: &str| SavedSession {
            tenant: tenant.clone(),
            id: id.clone(),
            child: child.to_owned(),
        };
        let hold = |(id, sessions): (&u64, &BTreeSet<_>)| SavedHold {
            id: *id,
            sessions: sessions.iter().map(|it| save(it, "")).collect(),
        };
        SavedSessions {
            links: self
                .links
                .iter()
                .map(|(parent, child)| save(parent, child))
                .collect(),
            named: self.named.iter().map(hold).collect(),
        }
    }

    pub(super) fn restore(&mut self, SavedSessions { links, named }: SavedSessions) {
        let key = |it: SavedSession| (it.tenant, it.id);
        self.links = links
            .into_iter()
            .map(|it| ((it.tenant, it.id), it.child))
            .collect();
        self.named = named
            .into_iter()
            .map(|it| (it.id, it.sessions.into_iter().map(key).collect()))
            .collect();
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
