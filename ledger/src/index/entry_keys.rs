//! The keys that an entry carries, and the lineage edges of an event: docs/reference/formats.md,
//! sections 17.3 and 17.5.

use proofline_proto::v1;
use prost::bytes::Bytes;
use v1::command::Action;
use v1::entry_core::Body;
use v1::event::Body as EventBody;
use v1::{Dimension, LineageDirection, TargetKind};

use crate::crypto::hash::{self, Hash};
use crate::entry::{self, damaged};
use crate::ids::EntryIndex;
use crate::index::link_keys;
use crate::storage::store::{Store, StoreFault};

/// A lookup key for entries. Sorted by dimension, tenant and value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key {
    pub(crate) dimension: Dimension,
    pub(crate) tenant: String,
    pub(crate) value: String,
}

/// A key's value as borrowed pieces to concatenate, which avoids allocation.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Value<'a>([&'a str; 4]);

impl Value<'_> {
    fn is_empty(&self) -> bool {
        self.0.iter().all(|piece| piece.is_empty())
    }

    pub(crate) fn pieces(&self) -> &[&str] {
        &self.0
    }

    pub(crate) fn text(&self) -> String {
        self.0.concat()
    }
}

impl<'a> From<&'a str> for Value<'a> {
    fn from(whole: &'a str) -> Self {
        Self([whole, "", "", ""])
    }
}

impl Key {
    /// Returns the key of a tenant's entries of one kind.
    pub(crate) fn for_kind(tenant: &str, kind: v1::EntryKind) -> Self {
        Self {
            dimension: Dimension::Kind,
            tenant: tenant.to_owned(),
            value: kind.label().to_owned(),
        }
    }

    pub(crate) fn from_message(message: &v1::Key) -> Self {
        Self {
            dimension: message.dimension(),
            tenant: message.tenant_id.clone(),
            value: message.value.clone(),
        }
    }

    pub(crate) fn message(&self) -> v1::Key {
        v1::Key {
            dimension: self.dimension.into(),
            tenant_id: self.tenant.clone(),
            value: self.value.clone(),
        }
    }

    pub(crate) fn hash(&self) -> Hash {
        hash::map_key(self.dimension, &self.tenant, &self.value)
    }
}

/// An entry, parsed as far as keys need it.
pub(crate) struct ParsedEntry {
    pub(crate) core: v1::EntryCore,
    pub(crate) event: Option<v1::Event>,
}

impl ParsedEntry {
    /// Parses the exact bytes of an entry; `None` if they are invalid.
    pub(crate) fn parse(entry: Bytes) -> Option<Self> {
        let core = v1::EntryCore::from_entry(entry).ok()?;
        let event = match &core.body {
            Some(Body::Event(recorded)) => Some(recorded.decode_event().ok()?),
            _ => None,
        };
        Some(Self { core, event })
    }

    /// Reads an entry that must exist.
    pub(crate) fn read(store: &impl Store, index: u64) -> Result<Self, StoreFault> {
        entry::entry(store, EntryIndex(index))?
            .and_then(|exact| Self::parse(exact.into()))
            .ok_or_else(|| damaged(EntryIndex(index)))
    }
}

/// Calls `each` with the dimension, tenant and value of every key of an entry. Keys may repeat.
pub(crate) fn carried_by(
    core: &v1::EntryCore,
    event: Option<&v1::Event>,
    mut each: impl FnMut(Dimension, &str, Value<'_>),
) {
    let mut found = |dimension, tenant: &str, value: Value<'_>| {
        if !value.is_empty() {
            each(dimension, tenant, value);
        }
    };

    if let Some(session) = &core.session {
        found(
            Dimension::Session,
            &session.tenant_id,
            session.session_id.as_str().into(),
        );
    }

    match (event, &core.body) {
        (Some(event), body) => {
            let at = if let Some(Body::Event(recorded)) = body {
                recorded.at.as_ref()
            } else {
                None
            };
            let collector = at.map_or("", |at| &at.collector_id);
            carried_by_event(event, collector, core.decision.as_ref(), found);
        }
        (None, Some(body)) => other_keys(body, found),
        (None, None) => (),
    }
}

/// Like `carried_by`, for an event entry given by its parts. The entry's session is the event's.
pub(crate) fn carried_by_event(
    event: &v1::Event,
    collector: &str,
    decision: Option<&v1::Decision>,
    mut each: impl FnMut(Dimension, &str, Value<'_>),
) {
    let mut found = |dimension, tenant: &str, value: Value<'_>| {
        if !value.is_empty() {
            each(dimension, tenant, value);
        }
    };

    event_keys(event, |dimension, value| {
        found(dimension, &event.tenant_id, value)
    });
    found(Dimension::Collector, "", collector.into());

    let Some(decision) = decision else { return };
    for finding in &decision.findings {
        let rule = finding.rule_id.as_str();
        found(Dimension::Rule, &event.tenant_id, rule.into());
    }
    if let Some(token) = &decision.token {
        let id = token.token_id.as_str();
        found(Dimension::Credential, &event.tenant_id, id.into());
    }
    link_keys::for_each_event_key(event, decision, |name, id| {
        found(
            Dimension::Link,
            &event.tenant_id,
            Value([name, " ", id, ""]),
        );
    });
}

fn collector(at: Option<&v1::BatchPosition>) -> Value<'_> {
    at.map_or("", |at| &at.collector_id).into()
}

/// Keys of a non-event entry.
fn other_keys(body: &Body, mut found: impl FnMut(Dimension, &str, Value<'_>)) {
    match body {
        Body::Rejection(rejection) => {
            found(Dimension::Collector, "", collector(rejection.at.as_ref()))
        }
        Body::LaneClosed(closed) => found(Dimension::Collector, "", collector(closed.at.as_ref())),
        Body::LaneOpened(opened) => {
            let request = opened
                .request
                .as_ref()
                .map_or("", |request| &request.collector_id);
            found(Dimension::Collector, "", request.into());
        }
        Body::Equivocation(equivocation) => {
            let second = equivocation
                .second
                .as_ref()
                .map_or("", |second| &second.collector_id);
            found(Dimension::Collector, "", second.into());
        }
        Body::Containment(change) => change
            .targets
            .iter()
            .for_each(|target| named(target, &mut found)),
        Body::Command(signed) => {
            if let Ok(action) = signed.decode_action() {
                command_keys(&action, found);
            }
        }
        Body::Event(_)
        | Body::Genesis(_)
        | Body::OutletDelivery(_)
        | Body::StateCommitment(_)
        | Body::AccessRecorded(_)
        | Body::ErasureDeferred(_)
        | Body::ErasureCarriedOut(_)
        | Body::LogEnded(_)
        | Body::InheritedCollector(_)
        | Body::InheritedPasskey(_) => (),
    }
}

/// A command is indexed by the objects that its fields name.
fn command_keys(action: &Action, mut found: impl FnMut(Dimension, &str, Value<'_>)) {
    // Its entry is in the session, so it already has that key.
    if matches!(action, Action::SealSession(_)) {
        return;
    }

    let tenant = action.tenant_id().unwrap_or_default();
    found(
        Dimension::Collector,
        "",
        action.collector_id().unwrap_or_default().into(),
    );
    found(
        Dimension::Session,
        tenant,
        action.session_id().unwrap_or_default().into(),
    );
    found(
        Dimension::Agent,
        tenant,
        action.agent_id().unwrap_or_default().into(),
    );

    let server = action.server_id().unwrap_or_default();
    let tool = action.tool_name().unwrap_or_default();
    tool_keys(server, tool, &mut |dimension, value| {
        found(dimension, tenant, value)
    });
    if let Some(target) = action.target() {
        named(target, &mut found);
    }
}

fn named(target: &v1::Target, found: &mut impl FnMut(Dimension, &str, Value<'_>)) {
    let (dimension, value) = match target.kind() {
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
    found(dimension, &target.tenant_id, value.into());
}

/// Keys of an event, excluding its collector and rules. Values may be empty.
fn event_keys(event: &v1::Event, mut found: impl FnMut(Dimension, Value<'_>)) {
    found(Dimension::Session, event.session_id().into());
    found(Dimension::ParentSession, parent_session(event).into());
    if let Some(attribution) = &event.attribution {
        found(Dimension::Agent, agent(attribution).into());
        link_keys::principals(attribution)
            .for_each(|identity| found(Dimension::Principal, principal(identity)));
        found(
            Dimension::Credential,
            credential(attribution.credential.as_ref()).into(),
        );
    }

    touched(event, &mut found);
    given(event, &mut found);

    match &event.body {
        Some(EventBody::SubAgentSpawned(spawned)) => {
            found(Dimension::Agent, spawned.child_agent_id.as_str().into())
        }
        Some(EventBody::HandedOff(handoff)) => handoff
            .to
            .iter()
            .for_each(|recipient| found(Dimension::Principal, principal(recipient))),
        Some(EventBody::ApprovalRequested(request)) => request
            .requester
            .iter()
            .for_each(|requester| found(Dimension::Principal, principal(requester))),
        Some(EventBody::ApprovalResolved(resolution)) => resolution
            .approver
            .iter()
            .for_each(|approver| found(Dimension::Principal, principal(approver))),
        Some(EventBody::IdentityLinked(link)) => {
            link.principal
                .iter()
                .chain(&link.linked)
                .for_each(|identity| found(Dimension::Principal, principal(identity)));
        }
        Some(EventBody::McpConnected(connected)) => {
            found(Dimension::Server, connected.server_id.as_str().into())
        }
        Some(EventBody::CredentialUsed(used)) => found(
            Dimension::Credential,
            credential(used.credential.as_ref()).into(),
        ),
        Some(EventBody::CredentialRevoked(revoked)) => {
            found(Dimension::Credential, revoked.credential_id.as_str().into())
        }
        _ => (),
    }
}

/// Tools, servers, resources and systems of an event, except the server of McpConnected.
fn touched(event: &v1::Event, found: &mut impl FnMut(Dimension, Value<'_>)) {
    match &event.body {
        Some(EventBody::ActionIntent(intent)) => {
            intent
                .tool
                .iter()
                .for_each(|tool| tool_keys(&tool.server_id, &tool.name, found));
            intent
                .resources
                .iter()
                .for_each(|target| resource(target, found));
        }
        Some(EventBody::ToolDefined(defined)) => {
            tool_keys(&defined.server_id, &defined.name, found)
        }
        Some(EventBody::ActionOutcome(outcome)) => outcome
            .accesses
            .iter()
            .flat_map(|access| &access.resource)
            .for_each(|target| resource(target, found)),
        Some(EventBody::DataAccess(access)) => access
            .resource
            .iter()
            .for_each(|target| resource(target, found)),
        Some(EventBody::CredentialUsed(used)) => used
            .target
            .iter()
            .for_each(|target| resource(target, found)),
        Some(EventBody::MemoryAccess(access)) => {
            if !access.record_id.is_empty() {
                let Value([store, slash, record, _]) = joined(&access.store_id, &access.record_id);
                found(
                    Dimension::Resource,
                    Value(["memory:", store, slash, record]),
                );
            }
            found(Dimension::System, access.store_id.as_str().into());
        }
        _ => (),
    }
}

/// Credentials and sessions that an event created or handed off to.
fn given(event: &v1::Event, found: &mut impl FnMut(Dimension, Value<'_>)) {
    match &event.body {
        Some(EventBody::CredentialIssued(issued)) => found(
            Dimension::Credential,
            credential(issued.credential.as_ref()).into(),
        ),
        Some(EventBody::SubAgentSpawned(spawned)) => {
            found(
                Dimension::Credential,
                credential(spawned.child_credential.as_ref()).into(),
            );
            found(Dimension::Session, spawned.child_session_id.as_str().into());
        }
        Some(EventBody::HandedOff(handoff)) => {
            found(Dimension::Session, handoff.to_session_id.as_str().into())
        }
        _ => (),
    }
}

fn tool_keys(server: &str, name: &str, found: &mut impl FnMut(Dimension, Value<'_>)) {
    if !name.is_empty() {
        found(Dimension::Tool, joined(server, name));
    }
    found(Dimension::Server, server.into());
}

fn resource(resource_ref: &v1::Resource, found: &mut impl FnMut(Dimension, Value<'_>)) {
    found(Dimension::Resource, resource_ref.uri.as_str().into());
    found(Dimension::System, resource_ref.system.as_str().into());
}

/// Joins two strings with a slash, or returns the second if the first is empty.
fn joined<'a>(first: &'a str, second: &'a str) -> Value<'a> {
    if first.is_empty() {
        second.into()
    } else {
        Value([first, "/", second, ""])
    }
}

fn parent_session(event: &v1::Event) -> &str {
    event
        .session
        .as_ref()
        .map_or("", |session| &session.parent_session_id)
}

fn agent(attribution: &v1::Attribution) -> &str {
    attribution
        .agent
        .as_ref()
        .map_or("", |agent| &agent.agent_id)
}

fn credential(named_credential: Option<&v1::Credential>) -> &str {
    named_credential.map_or("", |credential| &credential.credential_id)
}

fn principal(identity: &v1::Principal) -> Value<'_> {
    match (identity.issuer.is_empty(), identity.subject.is_empty()) {
        (_, true) => Value::default(),
        (true, false) => identity.subject.as_str().into(),
        (false, false) => Value([&identity.issuer, " ", &identity.subject, ""]),
    }
}

/// The edges followed from a node in a given direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EdgeKind {
    /// Whose authority the session's events had.
    Authority,
    /// What the session's events accessed, and its child sessions.
    Effects,
    /// The session of every event.
    OwnSession,
    /// No edges.
    Nowhere,
}

impl EdgeKind {
    /// Implements the table of section 17.5.
    pub(crate) fn new(dimension: Dimension, direction: LineageDirection) -> Self {
        use Dimension::{
            Agent, Collector, Credential, ParentSession, Principal, Resource, Rule, Server,
            Session, System, Tool,
        };
        use LineageDirection::{Both, Down, Unspecified, Up};
        match (dimension, direction) {
            (Session, Up) => Self::Authority,
            (Session, Down) => Self::Effects,
            (Credential | Collector | Rule, Up | Down)
            | (Resource | Tool | Server | System, Up)
            | (Principal | Agent, Down) => Self::OwnSession,
            (Resource | Tool | Server | System, Down)
            | (Principal | Agent, Up)
            | (
                ParentSession
                | Dimension::Kind
                | Dimension::Activity
                | Dimension::Link
                | Dimension::Unspecified,
                _,
            )
            | (_, Unspecified | Both) => Self::Nowhere,
        }
    }

    /// Returns the nodes reached through an event in one of the lists of `from`, sorted by
    /// dimension and value.
    pub(crate) fn next(self, from: &Key, list: Dimension, event: &v1::Event) -> Vec<Key> {
        let mut next = Vec::new();
        let mut found = |dimension, value: Value<'_>| {
            if !value.is_empty() {
                next.push(Key {
                    dimension,
                    tenant: event.tenant_id.clone(),
                    value: value.text(),
                });
            }
        };

        let own = event.session_id();
        match self {
            Self::Nowhere => (),
            Self::OwnSession => found(Dimension::Session, own.into()),
            Self::Authority if own == from.value => authority(event, &mut found),
            Self::Authority => found(Dimension::Session, own.into()),
            Self::Effects => {
                if own == from.value {
                    effects(event, &mut found);
                }
                if list == Dimension::ParentSession {
                    found(Dimension::Session, own.into());
                }
            }
        }

        next.sort_unstable();
        next.dedup();
        next
    }
}

fn authority(event: &v1::Event, found: &mut impl FnMut(Dimension, Value<'_>)) {
    found(Dimension::Session, parent_session(event).into());
    if let Some(attribution) = &event.attribution {
        link_keys::principals(attribution)
            .for_each(|identity| found(Dimension::Principal, principal(identity)));
        found(Dimension::Agent, agent(attribution).into());
        found(
            Dimension::Credential,
            credential(attribution.credential.as_ref()).into(),
        );
    }
}

fn effects(event: &v1::Event, found: &mut impl FnMut(Dimension, Value<'_>)) {
    touched(event, found);
    given(event, found);
    if let Some(EventBody::McpConnected(connected)) = &event.body {
        found(Dimension::Server, connected.server_id.as_str().into());
    }
}

#[cfg(test)]
mod tests;
