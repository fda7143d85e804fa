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
        let aliases = session.aliases.iter_mut().map(|alias| &mut alias.value);
        texts([&mut session.task_id].into_iter().chain(aliases), visit);
    }

    if let Some(attribution) = &mut event.attribution {
        texts(
            attribution
                .initiator
                .as_mut()
                .map(|initiator| &mut initiator.display_ref),
            visit,
        );

        if let Some(agent) = &mut attribution.agent {
            visit(Field::Id, &mut agent.instance_id);
            texts(
                (agent.name != agent.agent_id).then_some(&mut agent.name),
                visit,
            );
            texts(
                [
                    &mut agent.version,
                    &mut agent.framework,
                    &mut agent.spiffe_id,
                    &mut agent.model_provider,
                    &mut agent.model_name,
                ],
                visit,
            );
            if let Some(deployment) = &mut agent.deployment {
                texts(
                    [
                        &mut deployment.repository,
                        &mut deployment.revision,
                        &mut deployment.image_digest,
                        &mut deployment.pipeline_run,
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

    if let Some(correlation) = &mut event.correlation {
        texts(
            [
                &mut correlation.semconv_version,
                &mut correlation.protocol,
                &mut correlation.protocol_version,
            ]
            .into_iter()
            .chain(&mut correlation.tool_maps),
            visit,
        );
        visit(Field::Id, &mut correlation.logical_call_id);
        visit(Field::Id, &mut correlation.request_id);
    }

    let targets = event
        .provenance
        .iter_mut()
        .flat_map(|provenance| &mut provenance.targets);
    texts(targets.map(|target| &mut target.argument), visit);

    if let Some(request) = &mut event.token_request {
        visit(Field::Id, &mut request.audience);
        texts(
            [&mut request.key_id].into_iter().chain(&mut request.scopes),
            visit,
        );
    }

    for payload in &mut event.payloads {
        texts(
            [
                &mut payload.name,
                &mut payload.media_type,
                &mut payload.location,
            ],
            visit,
        );
        visit(Field::KeyRef, &mut payload.key_ref);
    }

    if let Some(event_body) = &mut event.body {
        body(event_body, visit);
    }
}

fn body(body: &mut Body, visit: Visitor<'_>) {
    match body {
        Body::RunStarted(run) => texts([&mut run.workflow, &mut run.operation], visit),
        Body::RunEnded(run) => texts([&mut run.error_type], visit),
        Body::IntentDeclared(intent) => texts(
            [
                &mut intent.summary_ref,
                &mut intent.template,
                &mut intent.declared_purpose,
            ],
            visit,
        ),
        Body::ModelCall(call) => {
            texts(
                [
                    &mut call.provider,
                    &mut call.request_model,
                    &mut call.response_model,
                    &mut call.response_id,
                ],
                visit,
            );
            texts(
                [&mut call.error_type, &mut call.operation]
                    .into_iter()
                    .chain(&mut call.finish_reasons),
                visit,
            );
        }
        Body::ActionIntent(intent) => {
            if let Some(tool) = &mut intent.tool {
                visit(Field::Id, &mut tool.server_id);
                visit(Field::Id, &mut tool.call_id);
                texts([&mut tool.name, &mut tool.r#type], visit);
            }
            for step in intent
                .outline
                .iter_mut()
                .flat_map(|outline| &mut outline.steps)
            {
                let words = step.words.iter_mut().chain(&mut step.targets);
                texts([&mut step.program].into_iter().chain(words), visit);
            }
            resources(&mut intent.resources, visit);
            texts([&mut intent.declared_purpose, &mut intent.currency], visit);
        }
        Body::ActionOutcome(outcome) => {
            texts([&mut outcome.error_type, &mut outcome.currency], visit);
            for data_access in &mut outcome.accesses {
                access(data_access, visit);
            }
        }
        Body::DataAccess(data_access) => access(data_access, visit),
        Body::McpConnected(server) => {
            visit(Field::Id, &mut server.server_id);
            texts(
                [
                    &mut server.name,
                    &mut server.version,
                    &mut server.protocol_version,
                    &mut server.transport,
                ],
                visit,
            );
            texts(&mut server.capabilities, visit);
        }
        Body::SubAgentSpawned(spawn) => {
            texts(&mut spawn.inherited_scopes, visit);
            credential(&mut spawn.child_credential, visit);
        }
        Body::HandedOff(handoff) => {
            principal(&mut handoff.to, visit);
            texts(
                [
                    &mut handoff.channel,
                    &mut handoff.task_id,
                    &mut handoff.task_state,
                ],
                visit,
            );
        }
        Body::CredentialIssued(issued) => {
            credential(&mut issued.credential, visit);
            texts([&mut issued.task_id], visit);
        }
        Body::CredentialUsed(used) => {
            credential(&mut used.credential, visit);
            resources(&mut used.target, visit);
        }
        Body::CredentialRevoked(revoked) => {
            visit(Field::Id, &mut revoked.credential_id);
            texts([&mut revoked.reason], visit);
        }
        Body::PolicyDecision(decision) => texts(
            [
                &mut decision.engine,
                &mut decision.policy_id,
                &mut decision.reason,
            ],
            visit,
        ),
        Body::ApprovalRequested(request) => principal(&mut request.requester, visit),
        Body::ApprovalResolved(resolution) => {
            principal(&mut resolution.approver, visit);
            texts([&mut resolution.reason], visit);
        }
        Body::StepUpCleared(step_up) => texts(
            [&mut step_up.acr].into_iter().chain(&mut step_up.amr),
            visit,
        ),
        Body::MemoryAccess(memory) => texts([&mut memory.store_id, &mut memory.record_id], visit),
        Body::ToolDefined(tool) => {
            visit(Field::Id, &mut tool.server_id);
            texts([&mut tool.name], visit);
        }
        Body::AgentSeen(agent) => texts([&mut agent.description], visit),
        Body::IdentityLinked(link) => {
            principal(&mut link.principal, visit);
            principal(&mut link.linked, visit);
        }
        Body::Heartbeat(_) | Body::LossReport(_) => (),
        Body::Annotation(annotation) => texts([&mut annotation.key, &mut annotation.value], visit),
    }
}

fn texts<'e>(texts: impl IntoIterator<Item = &'e mut String>, visit: Visitor<'_>) {
    texts.into_iter().for_each(|text| visit(Field::Text, text));
}

fn principal(principal: &mut Option<v1::Principal>, visit: Visitor<'_>) {
    let Some(principal) = principal else { return };
    visit(Field::Id, &mut principal.issuer);
    if principal.kind() != v1::PrincipalKind::Agent {
        visit(Field::Id, &mut principal.subject);
    }
    visit(Field::Text, &mut principal.display_ref);
}

fn credential(credential: &mut Option<v1::Credential>, visit: Visitor<'_>) {
    let Some(credential) = credential else { return };
    visit(Field::Id, &mut credential.credential_id);
    texts(
        [
            &mut credential.issuer,
            &mut credential.audience,
            &mut credential.transaction,
        ]
        .into_iter()
        .chain(&mut credential.scopes),
        visit,
    );
}

fn access(access: &mut v1::DataAccess, visit: Visitor<'_>) {
    resources(&mut access.resource, visit);
    texts(&mut access.document_ids, visit);
}

fn resources<'e>(resources: impl IntoIterator<Item = &'e mut v1::Resource>, visit: Visitor<'_>) {
    for resource in resources {
        texts(
            [
                &mut resource.uri,
                &mut resource.system,
                &mut resource.region,
            ],
            visit,
        );
        resource
            .tags
            .iter_mut()
            .for_each(|tag| visit(Field::Tag, tag));
    }
}
