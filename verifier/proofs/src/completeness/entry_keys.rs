//! Derives an entry's index keys and lineage edges: docs/reference/formats.md, sections 17.3 and
//! 17.5.

use std::collections::BTreeSet;

use proofline_proto::v1::{self, Dimension, TargetKind, command::Action, event::Body as EventBody};
use v1::entry_core::Body;

use super::key::EntryKey;
use crate::entry::LogEntry;
use crate::registry::{CommandObject, command_names};

/// The keys of one entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntryKeys {
    /// Every key that the entry carries, each once.
    pub carried: BTreeSet<EntryKey>,
    /// The session that an event itself names.
    pub own_session: Option<EntryKey>,
    /// Targets of the upward edges from the event's own session.
    pub up: BTreeSet<EntryKey>,
    /// Targets of the downward edges from the event's own session.
    pub down: BTreeSet<EntryKey>,
}

impl EntryKeys {
    /// Reads the keys of an entry.
    pub fn from_entry(entry: &LogEntry) -> Self {
        let mut keys = KeyCollector::default();
        if let Some(location) = &entry.session {
            keys.add(
                Dimension::Session,
                &location.tenant_id,
                &location.session_id,
            );
        }

        match (&entry.body, &entry.event) {
            (Body::Event(recorded), Some(event)) => {
                keys.collector(recorded.at.as_ref().map(|at| &at.collector_id));
                keys.event(event, entry.decision.as_ref());
            }
            (Body::Rejection(rejection), _) => {
                keys.collector(rejection.at.as_ref().map(|at| &at.collector_id))
            }
            (Body::LaneClosed(closed), _) => {
                keys.collector(closed.at.as_ref().map(|at| &at.collector_id))
            }
            (Body::LaneOpened(opened), _) => {
                keys.collector(opened.request.as_ref().map(|request| &request.collector_id))
            }
            (Body::Equivocation(equivocation), _) => keys.collector(
                equivocation
                    .second
                    .as_ref()
                    .map(|statement| &statement.collector_id),
            ),
            (Body::Containment(containment), _) => containment
                .targets
                .iter()
                .for_each(|target| keys.target(target)),
            (Body::Command(signed), _) => {
                if let Ok(action) = signed.decode_action() {
                    keys.command(&action);
                }
            }
            (
                Body::Event(_)
                | Body::Genesis(_)
                | Body::OutletDelivery(_)
                | Body::StateCommitment(_)
                | Body::AccessRecorded(_)
                | Body::ErasureDeferred(_)
                | Body::ErasureCarriedOut(_)
                | Body::LogEnded(_)
                | Body::InheritedCollector(_)
                | Body::InheritedPasskey(_),
                _,
            ) => {}
        }

        keys.0
    }
}

/// Collects an entry's keys, skipping empty values.
#[derive(Default)]
struct KeyCollector(EntryKeys);

impl KeyCollector {
    fn add(&mut self, dimension: Dimension, tenant_id: &str, value: &str) -> Option<EntryKey> {
        let key = key(dimension, tenant_id, value)?;
        self.0.carried.insert(key.clone());
        Some(key)
    }

    fn collector(&mut self, id: Option<&String>) {
        self.add(Dimension::Collector, "", id.map_or("", String::as_str));
    }

    fn target(&mut self, target: &v1::Target) {
        let (dimension, id) = match target.kind() {
            TargetKind::Session => (Dimension::Session, target.id.as_str()),
            TargetKind::Agent => (Dimension::Agent, target.id.as_str()),
            TargetKind::AgentInstance => (
                Dimension::Agent,
                target.id.split('/').next().unwrap_or_default(),
            ),
            TargetKind::Credential => (Dimension::Credential, target.id.as_str()),
            TargetKind::Server => (Dimension::Server, target.id.as_str()),
            TargetKind::Person => (Dimension::Principal, target.id.as_str()),
            TargetKind::Tenant | TargetKind::Unspecified => return,
        };
        self.add(dimension, &target.tenant_id, id);
    }

    fn command(&mut self, action: &Action) {
        for named in command_names(action) {
            match named {
                CommandObject::Collector(id) => drop(self.add(Dimension::Collector, "", id)),
                CommandObject::Agent(tenant, id) => drop(self.add(Dimension::Agent, tenant, id)),
                CommandObject::Server(tenant, id) => drop(self.add(Dimension::Server, tenant, id)),
                CommandObject::Session(tenant, id) => {
                    drop(self.add(Dimension::Session, tenant, id))
                }
                CommandObject::Tool(tenant, server, name) => self.tool(tenant, server, name),
                CommandObject::Target(target) => {
                    target.into_iter().for_each(|target| self.target(target))
                }
            }
        }
    }

    fn event(&mut self, event: &v1::Event, decision: Option<&v1::Decision>) {
        let tenant = event.tenant_id.as_str();
        if let Some(session) = &event.session {
            self.0.own_session = self.add(Dimension::Session, tenant, &session.session_id);
            self.add(Dimension::ParentSession, tenant, &session.parent_session_id);
            // The parent is an edge target, although the event does not carry it as a session key.
            self.0
                .up
                .extend(key(Dimension::Session, tenant, &session.parent_session_id));
        }

        if let Some(attribution) = &event.attribution {
            self.attribution(tenant, attribution);
        }
        for finding in decision.into_iter().flat_map(|decision| &decision.findings) {
            self.add(Dimension::Rule, tenant, &finding.rule_id);
        }
        if let Some(token) = decision.and_then(|decision| decision.token.as_ref()) {
            self.add(Dimension::Credential, tenant, &token.token_id);
        }
        if let Some(body) = &event.body {
            self.body(tenant, body);
        }

        let is_touched = |key: &&EntryKey| {
            matches!(
                key.dimension,
                Dimension::Tool | Dimension::Server | Dimension::Resource | Dimension::System
            )
        };
        let touched: Vec<_> = self.0.carried.iter().filter(is_touched).cloned().collect();
        self.0.down.extend(touched);
    }

    fn attribution(&mut self, tenant: &str, attribution: &v1::Attribution) {
        let agent = attribution
            .agent
            .as_ref()
            .map_or("", |agent| &agent.agent_id);
        let credential = attribution
            .credential
            .as_ref()
            .map_or("", |credential| &credential.credential_id);
        let above = [
            self.add(Dimension::Agent, tenant, agent),
            self.add(Dimension::Credential, tenant, credential),
        ];
        self.0.up.extend(above.into_iter().flatten());

        let hops = attribution
            .delegation
            .iter()
            .flat_map(|hop| [hop.from.as_ref(), hop.to.as_ref()]);
        for principal in hops.chain([attribution.initiator.as_ref()]) {
            let found = self.principal(tenant, principal);
            self.0.up.extend(found);
        }
    }

    fn principal(&mut self, tenant: &str, candidate: Option<&v1::Principal>) -> Option<EntryKey> {
        let principal = candidate.filter(|principal| !principal.subject.is_empty())?;
        let value = match principal.issuer.as_str() {
            "" => principal.subject.clone(),
            issuer => format!("{issuer} {}", principal.subject),
        };
        self.add(Dimension::Principal, tenant, &value)
    }

    fn resource(&mut self, tenant: &str, resource: &v1::Resource) {
        self.add(Dimension::Resource, tenant, &resource.uri);
        self.add(Dimension::System, tenant, &resource.system);
    }

    fn tool(&mut self, tenant: &str, server_id: &str, name: &str) {
        if !name.is_empty() {
            self.add(Dimension::Tool, tenant, &joined(server_id, name));
        }
        self.add(Dimension::Server, tenant, server_id);
    }

    /// Adds a credential and a downward edge to it.
    fn given_credential(&mut self, tenant: &str, credential: Option<&v1::Credential>) {
        let found = self.add(
            Dimension::Credential,
            tenant,
            credential.map_or("", |credential| &credential.credential_id),
        );
        self.0.down.extend(found);
    }

    fn body(&mut self, tenant: &str, body: &EventBody) {
        match body {
            EventBody::ActionIntent(intent) => {
                intent
                    .tool
                    .iter()
                    .for_each(|tool| self.tool(tenant, &tool.server_id, &tool.name));
                intent
                    .resources
                    .iter()
                    .for_each(|resource| self.resource(tenant, resource));
            }
            EventBody::ActionOutcome(outcome) => {
                outcome
                    .accesses
                    .iter()
                    .filter_map(|access| access.resource.as_ref())
                    .for_each(|resource| self.resource(tenant, resource));
            }
            EventBody::DataAccess(access) => access
                .resource
                .iter()
                .for_each(|resource| self.resource(tenant, resource)),
            EventBody::McpConnected(connected) => {
                drop(self.add(Dimension::Server, tenant, &connected.server_id))
            }
            EventBody::ToolDefined(tool) => self.tool(tenant, &tool.server_id, &tool.name),
            EventBody::SubAgentSpawned(spawned) => {
                self.add(Dimension::Agent, tenant, &spawned.child_agent_id);
                let child = self.add(Dimension::Session, tenant, &spawned.child_session_id);
                self.0.down.extend(child);
                self.given_credential(tenant, spawned.child_credential.as_ref());
            }
            EventBody::HandedOff(handoff) => {
                self.principal(tenant, handoff.to.as_ref());
                let to = self.add(Dimension::Session, tenant, &handoff.to_session_id);
                self.0.down.extend(to);
            }
            EventBody::CredentialIssued(issued) => {
                self.given_credential(tenant, issued.credential.as_ref())
            }
            EventBody::CredentialUsed(used) => {
                self.add(
                    Dimension::Credential,
                    tenant,
                    used.credential
                        .as_ref()
                        .map_or("", |credential| &credential.credential_id),
                );
                used.target
                    .iter()
                    .for_each(|target| self.resource(tenant, target));
            }
            EventBody::CredentialRevoked(revoked) => {
                drop(self.add(Dimension::Credential, tenant, &revoked.credential_id))
            }
            EventBody::ApprovalRequested(requested) => {
                drop(self.principal(tenant, requested.requester.as_ref()))
            }
            EventBody::ApprovalResolved(resolved) => {
                drop(self.principal(tenant, resolved.approver.as_ref()))
            }
            EventBody::IdentityLinked(link) => {
                self.principal(tenant, link.principal.as_ref());
                self.principal(tenant, link.linked.as_ref());
            }
            EventBody::MemoryAccess(access) => {
                if !access.record_id.is_empty() {
                    self.add(
                        Dimension::Resource,
                        tenant,
                        &format!("memory:{}", joined(&access.store_id, &access.record_id)),
                    );
                }
                self.add(Dimension::System, tenant, &access.store_id);
            }
            EventBody::RunStarted(_)
            | EventBody::RunEnded(_)
            | EventBody::IntentDeclared(_)
            | EventBody::ModelCall(_)
            | EventBody::PolicyDecision(_)
            | EventBody::StepUpCleared(_)
            | EventBody::AgentSeen(_)
            | EventBody::Heartbeat(_)
            | EventBody::LossReport(_)
            | EventBody::Annotation(_) => {}
        }
    }
}

fn key(dimension: Dimension, tenant_id: &str, value: &str) -> Option<EntryKey> {
    (!value.is_empty()).then(|| EntryKey {
        dimension,
        tenant_id: tenant_id.to_owned(),
        value: value.to_owned(),
    })
}

fn joined(before: &str, name: &str) -> String {
    if before.is_empty() {
        name.to_owned()
    } else {
        format!("{before}/{name}")
    }
}
