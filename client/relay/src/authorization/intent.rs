//! Turns a caller's request into the intent that the ledger judges.
//!
//! Invariant: only a [`ClassifiedCall`] has the real arguments in its event. An [`Intent`] has
//! passed the privacy filter, and is all that is proposed or stored.

use std::sync::Arc;

use proofline_client::Content;
use proofline_proto::{feature::Feature, v1};
use proofline_tools::{Call, CallTargets, ToolHints, UnreadableValue, Workspace};
use tokio::time::Instant;

use super::{
    dependencies::Dependencies,
    pending::PendingRequest,
    provenance::{TargetTracer, TracedTargets},
};
use crate::{
    delivery::registration::Registration,
    identity::caller::Caller,
    policy::{Policy, tool_maps::ActiveMaps},
    protocol::{
        request::{self, AuthorizationRequest},
        response::ApiError,
    },
    recording::event::{prepare_intent, request_fingerprint, request_id},
    sessions::{
        Sessions,
        context::BoundSession,
        judged_calls::{VIA_HOOK, VIA_MCP},
        remembering::is_spawn,
        tool_call::ToolCall,
    },
    storage::{TenantStorage, fault::Fault},
};

/// An authorization request whose id and timeout are valid.
pub(super) struct ValidRequest<'a> {
    pub(super) body: AuthorizationRequest,
    pub(super) caller: &'a Caller,
    /// As the caller gave it, or a new one.
    pub(super) id: String,
    /// The id with the caller's name, under which the response is stored.
    pub(super) key: String,
    pub(super) deadline: Instant,
}

impl<'a> ValidRequest<'a> {
    pub(super) fn new(
        body: AuthorizationRequest,
        caller: &'a Caller,
        deadline: Instant,
    ) -> Result<Self, ApiError> {
        let id = request::id(body.id.as_deref())?;

        Ok(Self {
            key: request_id(caller, &id),
            body,
            caller,
            id,
            deadline,
        })
    }
}

/// A call as the tool maps read it, before the privacy filter.
pub(super) struct ClassifiedCall {
    pub(super) event: v1::Event,
    pub(super) maps: Arc<ActiveMaps>,
    /// The amounts and resources that the maps could not read.
    pub(super) unreadable: Vec<UnreadableValue>,
    session: BoundSession,
    workspace: Workspace,
    targets: CallTargets,
    /// The arguments as canonical JSON, until [`IntentBuilder::redact`] takes them.
    arguments: Option<String>,
    argument_bytes: usize,
    lacks_past: bool,
}

/// The redacted event of a call.
pub(super) struct Intent {
    pub(super) event: v1::Event,
    /// Tells a retry from another call under the same id.
    pub(super) fingerprint: [u8; 32],
    arguments: Option<Content>,
}

impl Intent {
    /// Names the prompt that led to the call. An empty id means that it is not known.
    pub(super) fn link_to_prompt(&mut self, prompt_event_id: Vec<u8>) {
        if let Some(session) = &mut self.event.session {
            session.parent_event_id = prompt_event_id;
        }
    }
}

/// Describes calls as intents.
#[derive(Debug)]
pub(super) struct IntentBuilder {
    registration: Arc<Registration>,
    storage: TenantStorage,
    policy: Arc<Policy>,
    sessions: Arc<Sessions>,
    tracer: TargetTracer,
}

impl IntentBuilder {
    pub(super) fn new(tenant: &Dependencies) -> Self {
        Self {
            registration: Arc::clone(&tenant.registration),
            storage: tenant.storage.clone(),
            policy: Arc::clone(&tenant.policy),
            sessions: Arc::clone(&tenant.sessions),
            tracer: TargetTracer::new(tenant),
        }
    }

    /// Learns the past of a request's session. If the ledger does not say it, the request gets no
    /// verdict later on, but its prompt is still recorded.
    pub(super) async fn recall(
        &self,
        request: &AuthorizationRequest,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        if self
            .sessions
            .recall(caller, &request.session, &request.parent_session, deadline)
            .await?
        {
            return Ok(());
        }

        let bound = self
            .sessions
            .update(caller.name())
            .bind(caller, &request.claim());
        bound.map(drop).map_err(ApiError::unless_ledger_knows)
    }

    /// Binds the request to its session, and reads the call with the caller's tool maps.
    pub(super) async fn classify(
        &self,
        request: &mut ValidRequest<'_>,
    ) -> Result<ClassifiedCall, ApiError> {
        self.policy.maps.known_by(request.deadline).await?;

        let caller = request.caller;
        let body = &mut request.body;
        let maps = self.policy.maps.for_caller(caller)?;
        maps.check()?;

        // The model sees a tool by its alias, or behind its dispatcher.
        let inner = maps.tools.inner_call(&Call {
            server: &body.server,
            tool: &body.tool,
            arguments: &body.arguments,
        });
        let tool = inner.as_ref().map_or(&body.tool, |it| &it.tool).clone();
        let dispatcher = inner.map(|it| it.dispatcher);
        let alias = body.tool_alias.clone().filter(|alias| *alias != body.tool);
        let aliases = Vec::from_iter(alias.iter().chain(&dispatcher));
        let rules = match aliases.as_slice() {
            [] => None,
            _ => self.policy.rules.latest(request.deadline).await?,
        };

        // The session's context fills in what the request leaves out.
        let mut update = self.sessions.update(caller.name());
        let mut session = update.bind(caller, &body.claim())?;
        caller.check_purpose(session.purpose.as_deref())?;
        describe_agent(&mut session.attribution, body);
        body.parent_session
            .clone_from(&session.session.parent_session_id);

        let tree = update.tree(&body.session)?;
        let workspace = self.sessions.workspace(caller.name(), &tree, body).await?;

        // The client of a proxy may have listed the server's tools through another relay.
        let may_lack_hints = body.via == VIA_MCP && tree.state.is_partial;
        let hints_of = |tool| self.sessions.hints(caller.name(), &body.server, tool);
        let hints = match hints_of(&tool)? {
            None if dispatcher.is_some() => hints_of(&body.tool)?.map(ToolHints::for_inner_tool),
            hints => hints,
        };
        let hints = hints.or_else(|| may_lack_hints.then(ToolHints::strictest));

        let call = Call {
            server: &body.server,
            tool: &body.tool,
            arguments: &body.arguments,
        };
        let mut classifier = self
            .sessions
            .classifier(&maps, &call, &workspace, &tree)
            .await;
        classifier.set_agent(caller.hook_map());
        if caller.hook_map().is_some() {
            classifier = classifier.holding_unmapped();
        }
        for alias in aliases {
            let rule = rules
                .as_ref()
                .and_then(|set| set.rule_for_alias(alias, &tool));
            classifier = classifier.with_alias(&call, alias, rule);
        }
        let mut reading = classifier.with_hints(hints.as_ref()).read(&call);
        if body.via == VIA_HOOK {
            let agent = session.attribution.agent.as_ref();
            let agent = agent.map_or("", |it| &it.agent_id);
            reading.tag_writing_scopes(&maps.tools, agent, maps.apply_version);
        }

        // Commit last, so that an invalid request binds nothing.
        let config = &self.registration.config;
        let event = prepare_intent(
            body,
            &request.id,
            caller,
            &session,
            config,
            reading.meaning.intent,
        )?;
        update.commit().await?;

        Ok(ClassifiedCall {
            event,
            maps,
            unreadable: reading.unreadable,
            session,
            workspace,
            targets: reading.targets,
            argument_bytes: reading.meaning.arguments.as_ref().map_or(0, String::len),
            arguments: reading.meaning.arguments,
            lacks_past: !tree.own.is_checked && !tree.state.is_partial,
        })
    }

    /// Applies the privacy filter, and binds the intent to the exact arguments with a keyed digest.
    pub(super) fn redact(
        &self,
        request: &ValidRequest<'_>,
        call: &mut ClassifiedCall,
    ) -> Result<Intent, Fault> {
        let content = &self.storage.content;

        // The session's purpose may change between attempts, so the fingerprint is taken without
        // it.
        let fingerprint = request_fingerprint(&request.body, &call.event);
        let mut event = call.event.clone();
        call.session.fill_purpose(&mut event);
        content.privacy.filter(&mut event)?;

        let given_digest = request.body.arguments_digest.as_deref();
        let arguments = call
            .arguments
            .take()
            .map(|exact| {
                content
                    .policy
                    .bind_arguments_with(&mut event, &exact, given_digest)
            })
            .transpose()?;

        let version = call.maps.apply_version;
        event.can_confirm = request.body.can_confirm && Feature::Confirmations.is_in(version);
        event.self_test = request.body.is_self_test && Feature::SelfTests.is_in(version);

        call.maps.name_in(&mut event);
        event.tool_maps_digest.clone_from(&call.maps.digest);

        // Coding agents choose their own ids, and some use one for many calls.
        if !request.body.is_self_test {
            let kind = if request.body.via == VIA_HOOK {
                v1::RequestKind::ReusableCall
            } else {
                v1::RequestKind::Call
            };
            event.request = self
                .sessions
                .caller_request(kind, &request.key, &fingerprint)?;
        }

        Ok(Intent {
            event,
            fingerprint,
            arguments,
        })
    }

    /// Adds to the intent where each of its targets came from.
    pub(super) async fn trace_targets(
        &self,
        request: &ValidRequest<'_>,
        call: &ClassifiedCall,
        intent: &mut Intent,
    ) -> Result<TracedTargets, Fault> {
        // Read the tree again: the prompt may have shown whose child the session is.
        let caller = request.caller.name();
        let mut tree = self.sessions.tree(caller, &request.body.session)?;
        tree.state = tree.state.join(self.sessions.missing_results.state(&tree));

        intent.event.collector_memory = self.sessions.memory_of_intent(caller, &tree)?;
        if !Feature::Provenance.is_in(call.maps.apply_version) {
            return Ok(TracedTargets::default());
        }

        let arguments = (&request.body.arguments, intent.arguments.as_ref());
        self.tracer
            .trace(
                &mut intent.event,
                &call.targets,
                &tree,
                call.maps.apply_version,
                arguments,
            )
            .await
    }

    /// Puts together what is proposed, and what the relay learns if the call runs.
    pub(super) fn pending_request(
        &self,
        request: ValidRequest<'_>,
        call: &ClassifiedCall,
        mut intent: Intent,
        targets: TracedTargets,
    ) -> Result<PendingRequest, Fault> {
        let ValidRequest {
            body,
            caller,
            id,
            key,
            ..
        } = request;
        let scope = self.sessions.erasure_scope(&intent.event)?;
        let spawn_keys = self
            .sessions
            .spawn_keys(caller.name(), &intent.event, &body.arguments)?;

        let is_of_server = !body.server.is_empty() || body.tool.starts_with("mcp__");
        let tool_call = ToolCall {
            is_local: caller.hook_map().is_some() && !is_of_server && !call.targets.is_untrusted,
            is_spawn: is_spawn(&intent.event),
            session: body.session,
            server: body.server,
            tool: body.tool,
            arguments: body.arguments,
            argument_bytes: call.argument_bytes,
            workspace: call.workspace.clone(),
            maps: Some(Arc::clone(&call.maps)),
            scope,
            may_write: call.targets.may_write,
            result_trust: call.targets.result_trust,
            is_untrusted: call.targets.is_untrusted,
            new_targets: targets.new_targets,
            spawn_keys,
        };

        if let Some(memory) = &mut intent.event.collector_memory {
            memory.local_only = tool_call.is_local && self.sessions.shares_calls();
        }

        Ok(PendingRequest {
            id,
            key,
            fingerprint: intent.fingerprint,
            caller: caller.name().to_owned(),
            event: intent.event,
            arguments: intent.arguments,
            for_approver: targets.for_approver,
            call: Some(Box::new(tool_call)),
            lacks_past: call.lacks_past,
        })
    }

    /// Builds the event of a request without classifying its call. It has the session and the
    /// attribution only.
    pub(super) fn unclassified(
        &self,
        request: &AuthorizationRequest,
        id: &str,
        caller: &Caller,
    ) -> Result<v1::Event, ApiError> {
        let session = self
            .sessions
            .update(caller.name())
            .bind(caller, &request.claim())?;
        let intent = v1::ActionIntent {
            verb: v1::ActionVerb::ToolCall.into(),
            ..Default::default()
        };

        let mut event = prepare_intent(
            request,
            id,
            caller,
            &session,
            &self.registration.config,
            intent,
        )?;
        session.fill_purpose(&mut event);
        Ok(event)
    }

    /// Returns the names of the tool maps that read a caller's calls now.
    pub(super) fn tool_maps(&self, caller: &Caller) -> Result<Vec<String>, ApiError> {
        Ok(self.policy.maps.for_caller(caller)?.sources.clone())
    }
}

/// Adds a request's model and its verified workload token. The workload of the caller's own token
/// stays.
fn describe_agent(attribution: &mut v1::Attribution, request: &AuthorizationRequest) {
    let agent = attribution.agent.get_or_insert_default();
    agent.model_name = request.model.clone().unwrap_or_default();

    if let Some(workload) = &request.workload {
        attribution.credential = Some(workload.credential.clone());
        if agent.spiffe_id.is_empty() {
            agent.spiffe_id.clone_from(&workload.subject);
        }
    }
}
