//! Converts callers' requests into ledger events.

use proofline_client::{Content, ExceededLimit, exceeded_limit};
use proofline_format::misformed;
use proofline_ledger::limits::ID_BYTES_MAX;
use proofline_proto::{
    relayed::VERIFIED_AGENT,
    v1::{self, event::Body},
};
use proofline_tools::ToolResult;
use proofline_util::clock;
use prost::Message as _;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{
    config::TenantConfig,
    identity::caller::Caller,
    protocol::{
        request::{AuthorizationRequest, EventReport},
        response::{ApiError, ErrorCode},
    },
    sessions::context::{BoundSession, ContextUpdate},
    storage::queued_event::PROTOCOL,
};

/// The resource that stands for what the arguments of a call leave out.
const INCOMPLETE_ARGUMENTS: &str = "arguments:incomplete";

/// Builds the event of an authorization request. `id` identifies it in the journal of the lane that
/// proposes it.
pub(crate) fn prepare_intent(
    request: &AuthorizationRequest,
    id: &str,
    caller: &Caller,
    bound: &BoundSession,
    tenant: &TenantConfig,
    mut intent: v1::ActionIntent,
) -> Result<v1::Event, ApiError> {
    if let Some(tool) = &mut intent.tool {
        tool.call_id.clone_from(&request.call_id);
    }

    let event = v1::Event {
        correlation: Some(v1::Correlation {
            protocol: format!("{PROTOCOL}{}", request.via),
            protocol_version: verification_marker(&bound.attribution),
            ..correlation(caller, id)
        }),
        ..attributed(Body::ActionIntent(intent), bound, tenant)
    };
    check(&event)?;
    Ok(event)
}

fn attributed(body: Body, bound: &BoundSession, tenant: &TenantConfig) -> v1::Event {
    v1::Event {
        tenant_id: tenant.id.clone(),
        vantage: tenant.vantage.into(),
        session: Some(bound.session.clone()),
        attribution: Some(bound.attribution.clone()),
        body: Some(body),
        ..Default::default()
    }
}

/// A request cannot name its agent's workload, instance or deployment, so these come from tokens.
fn verification_marker(attribution: &v1::Attribution) -> String {
    let is_described = attribution.agent.as_ref().is_some_and(|it| {
        !it.spiffe_id.is_empty() || !it.instance_id.is_empty() || it.deployment.is_some()
    });
    let marker = is_described.then_some(VERIFIED_AGENT);
    marker.unwrap_or_default().to_owned()
}

/// Returns the correlation of an event: the protocol and the caller's request id.
pub(crate) fn correlation(caller: &Caller, id: &str) -> v1::Correlation {
    v1::Correlation {
        protocol: PROTOCOL.to_owned(),
        request_id: request_id(caller, id),
        ..Default::default()
    }
}

pub(crate) fn request_id(caller: &Caller, id: &str) -> String {
    format!("{}/{id}", caller.name())
}

/// Hashes a request, to detect an id that is reused for a different one. Times, ids, salts, the
/// provenance and the link to a prompt are excluded.
pub(crate) fn fingerprint(event: &v1::Event) -> [u8; 32] {
    let mut exact = v1::Event {
        event_id: Vec::new(),
        observed_unix_ns: 0,
        payloads: Vec::new(),
        provenance: None,
        collector_memory: None,
        filtered: None,
        token_request: None,
        tool_maps_digest: Vec::new(),
        request: None,
        ..event.clone()
    };

    // A workload token is a new one each time, and the log may be upgraded before a retry.
    if let Some(attribution) = &mut exact.attribution {
        attribution.credential = None;
        attribution.initiator_verified = false;
    }
    // A retry may come from another pod.
    if let Some(agent) = exact.attribution.as_mut().and_then(|it| it.agent.as_mut()) {
        agent.spiffe_id.clear();
        agent.instance_id.clear();
        agent.model_name.clear();
        agent.deployment = None;
    }
    // Earlier releases stored fingerprints without one.
    if let Some(v1::event::Body::ActionIntent(intent)) = &mut exact.body {
        intent.outline = None;
    }
    if let Some(correlation) = &mut exact.correlation {
        correlation.tool_maps.clear();
        correlation.protocol_version.clear();
    }
    if let Some(session) = &mut exact.session {
        session.parent_event_id.clear();
    }

    Sha256::digest(exact.encode_to_vec()).into()
}

/// Like [`fingerprint`], but of the call as it was made and not of its meaning, so that a retry
/// survives a change of tool maps.
pub(crate) fn request_fingerprint(request: &AuthorizationRequest, event: &v1::Event) -> [u8; 32] {
    let mut call = serde_json::json!([
        request.server,
        request.tool,
        request.call_id,
        request.arguments
    ]);
    // Other requests keep the fingerprints that earlier releases stored.
    if request.arguments_digest.is_some() || request.arguments_incomplete {
        call = serde_json::json!([call, request.arguments_digest, request.arguments_incomplete]);
    }
    call.sort_all_objects();

    let envelope = v1::Event {
        body: None,
        ..event.clone()
    };
    Sha256::new()
        .chain_update(fingerprint(&envelope))
        .chain_update(call.to_string())
        .finalize()
        .into()
}

/// Keeps every approval from covering an intent whose arguments are incomplete. Rules judge it as
/// they judge any other.
pub(crate) fn exclude_from_approvals(event: &mut v1::Event) {
    let Some(Body::ActionIntent(intent)) = &mut event.body else {
        return;
    };

    // Without a digest the ledger neither requests an approval nor uses one.
    intent.action_digest.clear();

    // An earlier approval covers a call if its scope has all `ask-first` resources. No scope has
    // this one.
    let asking = intent
        .resources
        .iter()
        .find(|resource| resource.tags.iter().any(|tag| tag == "ask-first"));
    let uncovered = asking.map(|resource| v1::Resource {
        uri: INCOMPLETE_ARGUMENTS.to_owned(),
        ..resource.clone()
    });
    intent.resources.extend(uncovered);
}

/// Builds the event of a caller's report, without its content.
pub(crate) fn prepare_event(
    report: &EventReport,
    id: &str,
    caller: &Caller,
    tenant: &TenantConfig,
    update: &mut ContextUpdate<'_>,
) -> Result<(v1::Event, BoundSession), ApiError> {
    let given: v1::Event = proofline_forms::from_json("Event", &Value::Object(report.body.clone()))
        .map_err(|error| {
            ApiError::invalid(
                report.body.keys().next().map_or("events", String::as_str),
                error.to_string(),
            )
        })?;

    // The relay sets every other field, so that a caller cannot choose its tenant or vantage.
    let envelope = v1::Event {
        body: None,
        ..given.clone()
    };
    let is_body_alone = envelope == v1::Event::default();
    let body = if is_body_alone { given.body } else { None };
    let Some(body) = body else {
        return Err(ApiError::invalid(
            "events",
            "give exactly one body, such as `model_call`, and no other field of the ledger's \
             events",
        ));
    };

    if matches!(body, Body::StepUpCleared(_)) {
        return Err(ApiError::invalid(
            "step_up_cleared",
            "use /v1/sign-in to report that the user signed in again",
        ));
    }
    if report.definition.is_some() && !matches!(body, Body::ToolDefined(_)) {
        return Err(ApiError::invalid(
            "definition",
            "`definition` belongs to `tool_defined`",
        ));
    }

    let mut body = body;
    if let (Body::ActionOutcome(outcome), Some(result)) = (&mut body, &report.result) {
        outcome.bytes_in = outcome
            .bytes_in
            .max(ToolResult::read(result.clone()).size_bytes());
    }

    let declared_purpose = if let Body::IntentDeclared(intent) = &body {
        intent.declared_purpose.as_str()
    } else {
        ""
    };
    let bound = update.bind(caller, &report.claim(declared_purpose))?;

    let event = v1::Event {
        event_id: uuid::Uuid::now_v7().as_bytes().to_vec(),
        observed_unix_ns: observed(report.observed.as_deref())?,
        correlation: Some(v1::Correlation {
            protocol_version: verification_marker(&bound.attribution),
            ..correlation(caller, id)
        }),
        ..attributed(body, &bound, tenant)
    };
    Ok((event, bound))
}

/// Refuses a reported event that the ledger would reject once it commits to its content.
pub(crate) fn check_report(event: &v1::Event, contents: &[Content]) -> Result<(), ApiError> {
    let event = v1::Event {
        payloads: contents
            .iter()
            .map(|content| content.commitment().clone())
            .collect(),
        ..event.clone()
    };

    // These repeat what a tool or a server sent, which must not be able to hide by padding. They
    // are truncated on delivery.
    if matches!(
        event.body,
        Some(Body::ActionOutcome(_) | Body::ToolDefined(_) | Body::McpConnected(_))
    ) {
        check_form(&event)
    } else {
        check(&event)
    }
}

fn observed(given: Option<&str>) -> Result<u64, ApiError> {
    let Some(given) = given else {
        return Ok(clock::now_unix_ns());
    };

    let time: Option<jiff::Timestamp> = given.parse().ok();
    let time = time.and_then(|time| u64::try_from(time.as_nanosecond()).ok());
    time.ok_or_else(|| ApiError::invalid("observed", "a time such as 2026-03-02T12:00:00Z"))
}

/// Refuses an event that the ledger would reject for its form or its size.
pub(crate) fn check(event: &v1::Event) -> Result<(), ApiError> {
    check_form(event)?;
    match exceeded_limit(event) {
        None => Ok(()),
        Some(ref limit @ ExceededLimit::Values { ref field, .. }) => {
            Err(ApiError::too_large(field, limit.to_string()))
        }
        Some(limit) => Err(ApiError::new(
            ErrorCode::TooLarge,
            format!("{limit}: send long content as a payload"),
        )),
    }
}

fn check_form(event: &v1::Event) -> Result<(), ApiError> {
    let named = v1::Event {
        event_id: vec![0; 16],
        ..event.clone()
    };

    match misformed(&named) {
        None => Ok(()),
        Some(part) => {
            let (field, should) = part.split_once(": ").unwrap_or((part, "malformed"));
            let limit = if should.starts_with("an id") {
                format!(". An id has 1 to {ID_BYTES_MAX} bytes, and no control character")
            } else {
                String::new()
            };
            Err(ApiError::invalid(
                field,
                format!("`{field}`: expected {should}{limit}"),
            ))
        }
    }
}
