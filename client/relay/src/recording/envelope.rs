//! Reads a report that has the form of the ledger's own events, as `proofline event append` takes them.
//!
//! Invariant: it becomes the same event as its short form. Whatever else it names must be what the
//! relay would have written.

use proofline_proto::v1::{self, event::Body};
use serde_json::Value;

use crate::{
    identity::caller::Caller,
    protocol::{
        request::{EventReport, invalid_json},
        response::ApiError,
    },
    sessions::Sessions,
};

/// Reads a report in either form.
pub(crate) fn read_report(json: Value) -> Result<EventReport, ApiError> {
    if json.get("session").is_some_and(Value::is_object) {
        return parse_event(&json).map_err(|error| ApiError::invalid("events", error.to_string()));
    }
    serde_json::from_value(json).map_err(|error| invalid_json(&error))
}

fn parse_event(json: &Value) -> anyhow::Result<EventReport> {
    let mut event: v1::Event = proofline_forms::from_json("Event", json)?;
    let body = proofline_forms::to_json(
        "Event",
        &v1::Event {
            body: event.body.take(),
            ..Default::default()
        },
    )?;
    let observed = jiff::Timestamp::from_nanosecond(event.observed_unix_ns.into())?;
    let session = event.session.clone().unwrap_or_default();
    let attribution = event.attribution.clone().unwrap_or_default();
    let given = |text: String| Some(text).filter(|text| !text.is_empty());

    Ok(EventReport {
        id: given(hex::encode(&event.event_id)),
        session: session.session_id,
        parent_session: session.parent_session_id,
        agent: attribution.agent.and_then(|it| given(it.agent_id)),
        subject: attribution.initiator.and_then(|it| given(it.subject)),
        purpose: given(attribution.purpose_id),
        credential: attribution
            .credential
            .map(|it| proofline_forms::to_json("Credential", &it))
            .transpose()?,
        observed: (event.observed_unix_ns != 0).then(|| observed.to_string()),
        body: serde_json::from_value(body)?,
        envelope: Some(Box::new(event)),
        ..EventReport::default()
    })
}

/// Refuses what the caller may not claim, and lets its outcomes name its intents by their ids.
pub(super) fn apply(
    claimed: &v1::Event,
    event: &mut v1::Event,
    caller: &Caller,
    sessions: &Sessions,
) -> Result<(), ApiError> {
    let mut rest = v1::Event {
        event_id: Vec::new(),
        observed_unix_ns: 0,
        deduplicate: false,
        ..claimed.clone()
    };
    // The caller's table has admitted its agent, which may have got a suffix.
    if let Some(agent) = rest.attribution.as_mut().and_then(|it| it.agent.as_mut()) {
        agent.agent_id.clear();
    }

    let json = |event| {
        proofline_forms::to_json("Event", event)
            .map_err(|error| ApiError::invalid("events", error.to_string()))
    };
    if let Some(path) = first_difference(&json(&rest)?, &json(event)?) {
        let field = path.trim_end_matches('.');
        return Err(ApiError::forbidden(
            field,
            format!("the relay sets `{field}`, and not to this value: leave it out"),
        ));
    }

    // The caller's own id could be that of another's event.
    let derived = |id: &[u8]| sessions.derived_id(&["event id", caller.name(), &hex::encode(id)]);
    match &mut event.body {
        Some(Body::ActionIntent(_)) if !claimed.event_id.is_empty() => {
            event.event_id = derived(&claimed.event_id)?
        }
        Some(
            Body::ActionOutcome(v1::ActionOutcome {
                intent_event_id: id,
                ..
            })
            | Body::ApprovalRequested(v1::ApprovalRequested {
                intent_event_id: id,
                ..
            })
            | Body::PolicyDecision(v1::PolicyDecision {
                intent_event_id: id,
                ..
            }),
        ) if !id.is_empty() => *id = derived(id)?,
        _ => (),
    }
    Ok(())
}

/// Returns the path of the first value of `part` that `whole` lacks.
fn first_difference(part: &Value, whole: &Value) -> Option<String> {
    let Value::Object(members) = part else {
        return (part != whole).then(String::new);
    };
    members.iter().find_map(|(name, value)| {
        Some(format!(
            "{name}.{}",
            first_difference(value, whole.get(name).unwrap_or(&Value::Null))?
        ))
    })
}
