//! Length limits for an event's repeated fields. Two encoded bytes can decode to hundreds of bytes
//! in memory, so the limits prevent memory amplification.

use proofline_proto::v1;
use v1::event::Body;

use crate::limits::EVENT_LIST_MAX;

/// Returns whether no repeated field of the event has too many values.
pub(super) fn are_short(event: &v1::Event) -> bool {
    is_short(&event.payloads)
        && event
            .session
            .as_ref()
            .is_none_or(|session| is_short(&session.aliases))
        && event.attribution.as_ref().is_none_or(is_short_attribution)
        && event
            .correlation
            .as_ref()
            .is_none_or(|correlation| is_short(&correlation.tool_maps))
        && event
            .provenance
            .as_ref()
            .is_none_or(|provenance| is_short(&provenance.targets))
        && event
            .token_request
            .as_ref()
            .is_none_or(|request| is_short(&request.scopes))
        && event.body.as_ref().is_none_or(is_short_body)
}

fn is_short<T>(list: &[T]) -> bool {
    list.len() <= EVENT_LIST_MAX
}

fn is_short_attribution(attribution: &v1::Attribution) -> bool {
    is_short(&attribution.delegation)
        && attribution
            .delegation
            .iter()
            .all(|hop| is_short(&hop.scopes))
        && is_short_credential(attribution.credential.as_ref())
}

fn is_short_credential(named: Option<&v1::Credential>) -> bool {
    named.is_none_or(|credential| is_short(&credential.scopes))
}

fn is_short_resource(resource_ref: &v1::Resource) -> bool {
    is_short(&resource_ref.tags)
}

pub(super) fn is_short_access(access: &v1::DataAccess) -> bool {
    is_short(&access.document_ids) && access.resource.as_ref().is_none_or(is_short_resource)
}

fn is_short_body(body: &Body) -> bool {
    match body {
        Body::ModelCall(call) => is_short(&call.finish_reasons),
        Body::ActionIntent(intent) => {
            let steps = intent
                .outline
                .as_ref()
                .map_or(&[][..], |outline| &outline.steps);
            is_short(&intent.resources)
                && intent.resources.iter().all(is_short_resource)
                && is_short(steps)
                && steps
                    .iter()
                    .all(|step| is_short(&step.words) && is_short(&step.targets))
        }
        Body::ActionOutcome(outcome) => {
            is_short(&outcome.accesses) && outcome.accesses.iter().all(is_short_access)
        }
        Body::DataAccess(access) => is_short_access(access),
        Body::McpConnected(connected) => is_short(&connected.capabilities),
        Body::SubAgentSpawned(spawned) => {
            is_short(&spawned.inherited_scopes)
                && is_short_credential(spawned.child_credential.as_ref())
        }
        Body::CredentialIssued(issued) => is_short_credential(issued.credential.as_ref()),
        Body::CredentialUsed(used) => {
            is_short_credential(used.credential.as_ref())
                && used.target.as_ref().is_none_or(is_short_resource)
        }
        Body::StepUpCleared(step_up) => is_short(&step_up.amr),
        Body::RunStarted(_)
        | Body::RunEnded(_)
        | Body::IntentDeclared(_)
        | Body::HandedOff(_)
        | Body::CredentialRevoked(_)
        | Body::PolicyDecision(_)
        | Body::ApprovalRequested(_)
        | Body::ApprovalResolved(_)
        | Body::MemoryAccess(_)
        | Body::ToolDefined(_)
        | Body::AgentSeen(_)
        | Body::IdentityLinked(_)
        | Body::Heartbeat(_)
        | Body::LossReport(_)
        | Body::Annotation(_) => true,
    }
}
