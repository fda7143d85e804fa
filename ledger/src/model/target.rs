//! Containment targets, as named in events and commands.

use proofline_proto::{feature::Feature, v1};
use v1::{ContainmentAction, TargetKind};

use crate::limits::REASON_BYTES_MAX;
use crate::model::event::is_identifier;
use crate::model::refusal::Refusal;
use crate::storage::key;

/// Returns the targets whose containment covers an event whatever its session: all tenants, its
/// tenant, its agent, and the person, credentials, instance and MCP server that it names. `agent`
/// is the event's, or else its session's.
pub fn event_targets(event: &v1::Event, agent: &str) -> Vec<v1::Target> {
    let tenant = event.tenant_id.as_str();
    let mut targets = vec![
        target(TargetKind::Tenant, "*", ""),
        target(TargetKind::Tenant, tenant, ""),
    ];
    targets.extend((!agent.is_empty()).then(|| target(TargetKind::Agent, tenant, agent)));
    targets.extend(
        shown(event, agent)
            .iter()
            .map(|(kind, id)| target(*kind, tenant, id)),
    );
    targets.extend(server(event).map(|id| target(TargetKind::Server, tenant, id)));

    let attribution = event.attribution.as_ref();
    let person = attribution.and_then(|attribution| attribution.initiator.as_ref());
    targets.extend(person.map(|person| target(TargetKind::Person, tenant, &person.key())));
    targets
}

/// Returns whether a command's target needs [`Feature::PersonTargets`].
pub(crate) fn is_person(target: Option<&v1::Target>) -> bool {
    target.is_some_and(|target| target.kind() == TargetKind::Person)
}

/// Returns the identities that an event acted as, which its session may share with others.
pub(crate) fn shown(event: &v1::Event, agent: &str) -> Vec<(TargetKind, String)> {
    let attribution = event.attribution.as_ref();
    let credentials = credentials(event)
        .map(|credential| &credential.credential_id)
        .filter(|id| !id.is_empty());
    let instance = attribution
        .and_then(|attribution| attribution.agent.as_ref())
        .map_or("", |agent| &agent.instance_id);
    let instance = (!instance.is_empty() && !agent.is_empty()).then_some(instance);

    let mut shown = Vec::new();
    credentials.for_each(|id| shown.push((TargetKind::Credential, id.clone())));
    shown.extend(
        instance.map(|instance| (TargetKind::AgentInstance, format!("{agent}/{instance}"))),
    );

    shown.sort_unstable();
    shown.dedup();
    shown
}

fn credentials(event: &v1::Event) -> impl Iterator<Item = &v1::Credential> {
    use v1::event::Body;
    let named = match &event.body {
        Some(Body::CredentialUsed(used)) => used.credential.as_ref(),
        Some(Body::CredentialIssued(issued)) => issued.credential.as_ref(),
        Some(Body::SubAgentSpawned(spawned)) => spawned.child_credential.as_ref(),
        _ => None,
    };
    event.credential().into_iter().chain(named)
}

/// Returns id and issuer of the credentials in an event that may be JWTs. Apply version 1 remembers
/// no issuer.
pub(crate) fn tokens(event: &v1::Event, version: u32) -> impl Iterator<Item = (&String, &String)> {
    use v1::CredentialKind::{ApiKey, CloudSts, None, WorkloadSvidX509};
    credentials(event)
        .filter(move |credential| {
            Feature::TokenIssuers.is_in(version)
                && !matches!(
                    credential.kind(),
                    ApiKey | CloudSts | None | WorkloadSvidX509
                )
                && is_identifier(&credential.issuer)
        })
        .map(|credential| (&credential.credential_id, &credential.issuer))
}

/// Returns the MCP server that an event is about.
pub(crate) fn server(event: &v1::Event) -> Option<&str> {
    use v1::event::Body;
    let server = match &event.body {
        Some(Body::ActionIntent(intent)) => {
            intent.tool.as_ref().map(|tool| tool.server_id.as_str())
        }
        Some(Body::McpConnected(connected)) => Some(connected.server_id.as_str()),
        Some(Body::ToolDefined(defined)) => Some(defined.server_id.as_str()),
        _ => None,
    };
    server.filter(|id| !id.is_empty())
}

pub(crate) fn target(kind: TargetKind, tenant: &str, id: &str) -> v1::Target {
    v1::Target {
        kind: kind.into(),
        tenant_id: tenant.to_owned(),
        id: id.to_owned(),
    }
}

pub(crate) fn target_key(target: &v1::Target) -> Vec<u8> {
    let mut key = target.kind.to_be_bytes().to_vec();
    key.extend(key::scoped(&target.tenant_id, &target.id));
    key
}

pub(crate) fn is_short(reason: &str, incident: &str) -> bool {
    reason.len() <= REASON_BYTES_MAX && (incident.is_empty() || is_identifier(incident))
}

/// Checks that a command names a target that its action can stop.
pub(crate) fn check(request: &v1::Contain) -> Result<&v1::Target, Refusal> {
    let target = request
        .target
        .as_ref()
        .ok_or(Refusal::Malformed("the containment names no target"))?;
    if request.reason.is_empty() || !is_short(&request.reason, &request.incident_id) {
        return Err(Refusal::Malformed(
            "a containment gives no reason, or a reason or an incident that is too long",
        ));
    }

    let fits = match request.action() {
        ContainmentAction::SuspendSession | ContainmentAction::RevokeSession => {
            target.kind() == TargetKind::Session
        }
        ContainmentAction::RevokeCredential => target.kind() == TargetKind::Credential,
        ContainmentAction::QuarantineAgent => {
            matches!(target.kind(), TargetKind::Agent | TargetKind::AgentInstance)
        }
        ContainmentAction::BlockServer => target.kind() == TargetKind::Server,
        ContainmentAction::HaltAgents => target.kind() == TargetKind::Tenant,
        ContainmentAction::SuspendPerson => target.kind() == TargetKind::Person,
        ContainmentAction::Unspecified => false,
    };
    if !fits {
        return Err(Refusal::Malformed(
            "the action of the containment does not fit its target",
        ));
    }

    if names_something(target) {
        Ok(target)
    } else {
        Err(Refusal::Malformed("the containment names no target"))
    }
}

/// Returns whether an event could name this target. Otherwise a containment or hold on it would
/// have no effect.
pub(crate) fn names_something(target: &v1::Target) -> bool {
    let is_id = match target.kind() {
        TargetKind::Unspecified => false,
        TargetKind::Tenant => return target.id.is_empty() && is_identifier(&target.tenant_id),
        TargetKind::AgentInstance => target
            .id
            .split_once('/')
            .is_some_and(|(agent, instance)| is_identifier(agent) && is_identifier(instance)),
        TargetKind::Session
        | TargetKind::Credential
        | TargetKind::Agent
        | TargetKind::Server
        | TargetKind::Person => is_identifier(&target.id),
    };
    is_id && target.tenant_id != "*" && is_identifier(&target.tenant_id)
}
