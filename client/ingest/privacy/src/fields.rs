//! Visits the strings of an event. A test compares this list with the message definitions.

use proofline_proto::v1::{self, event::Body};

/// What a string is to the filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    Text,
    /// At most 256 bytes, and different ids must stay different.
    Id,
    /// A resource's tag, which may name its owner.
    Tag,
    /// A commitment's `key_ref`.
    KeyRef,
}

type Visitor<'v> = &'v mut dyn FnMut(Field, &mut String);

/// Visits every string except the tenant id, agent ids, session ids and the initiator's issuer and
/// subject.
pub(crate) fn visit(event: &mut v1::Event, visit: Visitor<'_>) {
    if let Some(session) = &mut event.session {
        texts(
            [&mut session.task_id]
                .into_iter()
                .chain(session.aliases.iter_mut().map(|alias| &mut alias.value)),
            visit,
        );
    }
    if let Some(attribution) = &mut event.attribution {
        texts(
            attribution.initiator.as_mut().map(|it| &mut it.display_ref),
            visit,
        );
        if let Some(it) = &mut attribution.agent {
            visit(Field::Id, &mut it.instance_id);
            texts((it.name != it.agent_id).then_some(&mut it.name), visit);
            texts(
                [
                    &mut it.version,
                    &mut it.framework,
                    &mut it.spiffe_id,
                    &mut it.model_provider,
                    &mut it.model_name,
                ],
                visit,
            );
            if let Some(it) = &mut it.deployment {
                texts(
                    [
                        &mut it.repository,
                        &mut it.revision,
                        &mut it.image_digest,
                        &mut it.pipeline_run,
                    ],
                    visit,
                );
            }
        }
        for hop in &mut attribution.delegation {
            principal(&mut hop.from, visit);
            principal(&mut hop.to, visit);
            texts(&mut hop.scopes, visit);
        }
        credential(&mut attribution.credential, visit);
        visit(Field::Id, &mut attribution.purpose_id);
    }
    if let Some(it) = &mut event.correlation {
        texts(
            [
                &mut it.semconv_version,
                &mut it.protocol,
                &mut it.protocol_version,
            ]
            .into_iter()
            .chain(&mut it.tool_maps),
            visit,
        );
        visit(Field::Id, &mut it.logical_call_id);
        visit(Field::Id, &mut it.request_id);
    }
    texts(
        event
            .provenance
            .iter_mut()
            .flat_map(|it| &mut it.targets)
            .map(|target| &mut target.argument),
        visit,
    );
    for it in &mut event.payloads {
        texts([&mut it.name, &mut it.media_type, &mut it.location], visit);
        visit(Field::KeyRef, &mut it.key_ref);
    }
    if let Some(it) = &mut event.body {
        body(it, visit);
    }
}

fn body(body: &mut Body, visit: Visitor<'_>) {
    match body {
        Body::RunStarted(it) => texts([&mut it.workflow, &mut it.operation], visit),
        Body::RunEnded(it) => texts([&mut it.error_type], visit),
        Body::IntentDeclared(it) => texts(
            [
                &mut it.summary_ref,
                &mut it.template,
                &mut it.declared_purpose,
            ],
            visit,
        ),
        Body::ModelCall(it) => {
            texts(
                [
                    &mut it.provider,
                    &mut it.request_model,
                    &mut it.response_model,
                    &mut it.response_id,
                ],
                visit,
            );
            texts(
                [&mut it.error_type, &mut it.operation]
                    .into_iter()
                    .chain(&mut it.finish_reasons),
                visit,
            );
        }
        Body::ActionIntent(it) => {
            if let Some(tool) = &mut it.tool {
                visit(Field::Id, &mut tool.server_id);
                visit(Field::Id, &mut tool.call_id);
                texts([&mut tool.name, &mut tool.r#type], visit);
            }
            resources(&mut it.resources, visit);
            texts([&mut it.declared_purpose], visit);
        }
        Body::ActionOutcome(it) => {
            texts([&mut it.error_type], visit);
            it.accesses.iter_mut().for_each(|it| access(it, visit));
        }
        Body::DataAccess(it) => access(it, visit),
        Body::McpConnected(it) => {
            visit(Field::Id, &mut it.server_id);
            texts(
                [
                    &mut it.name,
                    &mut it.version,
                    &mut it.protocol_version,
                    &mut it.transport,
                ],
                visit,
            );
            texts(&mut it.capabilities, visit);
        }
        Body::SubAgentSpawned(it) => {
            texts(&mut it.inherited_scopes, visit);
            credential(&mut it.child_credential, visit);
        }
        Body::HandedOff(it) => {
            principal(&mut it.to, visit);
            texts(
                [&mut it.channel, &mut it.task_id, &mut it.task_state],
                visit,
            );
        }
        Body::CredentialIssued(it) => {
            credential(&mut it.credential, visit);
            texts([&mut it.task_id], visit);
        }
        Body::CredentialUsed(it) => {
            credential(&mut it.credential, visit);
            resources(&mut it.target, visit);
        }
        Body::CredentialRevoked(it) => {
            visit(Field::Id, &mut it.credential_id);
            texts([&mut it.reason], visit);
        }
        Body::PolicyDecision(it) => {
            texts([&mut it.engine, &mut it.policy_id, &mut it.reason], visit)
        }
        Body::ApprovalRequested(it) => principal(&mut it.requester, visit),
        Body::ApprovalResolved(it) => {
            principal(&mut it.approver, visit);
            texts([&mut it.reason], visit);
        }
        Body::StepUpCleared(it) => texts([&mut it.acr].into_iter().chain(&mut it.amr), visit),
        Body::MemoryAccess(it) => texts([&mut it.store_id, &mut it.record_id], visit),
        Body::ToolDefined(it) => {
            visit(Field::Id, &mut it.server_id);
            texts([&mut it.name], visit);
        }
        Body::AgentSeen(it) => texts([&mut it.description], visit),
        Body::IdentityLinked(it) => {
            principal(&mut it.principal, visit);
            principal(&mut it.linked, visit);
        }
        Body::Heartbeat(_) | Body::LossReport(_) => (),
        Body::Annotation(it) => texts([&mut it.key, &mut it.value], visit),
    }
}

fn texts<'e>(texts: impl IntoIterator<Item = &'e mut String>, visit: Visitor<'_>) {
    texts.into_iter().for_each(|text| visit(Field::Text, text));
}

fn principal(principal: &mut Option<v1::Principal>, visit: Visitor<'_>) {
    let Some(it) = principal else { return };
    visit(Field::Id, &mut it.issuer);
    if it.kind() != v1::PrincipalKind::Agent {
        visit(Field::Id, &mut it.subject);
    }
    visit(Field::Text, &mut it.display_ref);
}

fn credential(credential: &mut Option<v1::Credential>, visit: Visitor<'_>) {
    let Some(it) = credential else { return };
    visit(Field::Id, &mut it.credential_id);
    texts(
        [&mut it.issuer, &mut it.audience, &mut it.transaction]
            .into_iter()
            .chain(&mut it.scopes),
        visit,
    );
}

fn access(access: &mut v1::DataAccess, visit: Visitor<'_>) {
    resources(&mut access.resource, visit);
    texts(&mut access.document_ids, visit);
}

fn resources<'e>(resources: impl IntoIterator<Item = &'e mut v1::Resource>, visit: Visitor<'_>) {
    for it in resources {
        texts([&mut it.uri, &mut it.system, &mut it.region], visit);
        it.tags.iter_mut().for_each(|tag| visit(Field::Tag, tag));
    }
}
