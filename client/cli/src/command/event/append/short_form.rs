//! Reads events in the form that a relay takes at `/v1/events`.

use std::borrow::Cow;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use serde_json::{Value, json};

const CONTENT: [&str; 5] = ["prompt", "arguments", "result", "payloads", "definition"];

/// What a relay would take from its caller's configuration.
#[derive(Debug, Args)]
pub(super) struct CallerDefaults {
    /// Agent of events in a relay's form that name none
    #[arg(long)]
    agent: Option<String>,
    /// Person of events in a relay's form that name none
    #[arg(long = "person")]
    subject: Option<String>,
    /// Identity provider of the people in events of a relay's form
    #[arg(long)]
    issuer: Option<String>,
}

/// Returns the events of a request's body, or else the one event.
pub(super) fn unwrap(mut json: Result<Value>) -> Vec<Result<Value>> {
    if let Ok(Value::Object(body)) = &mut json
        && body.len() == 1
        && let Some(Value::Array(events)) = body.get_mut("events")
    {
        return events.drain(..).map(Ok).collect();
    }
    vec![json]
}

/// Returns an event in the ledger's own form.
pub(super) fn expand<'a>(json: &'a Value, defaults: &CallerDefaults) -> Result<Cow<'a, Value>> {
    let (Value::Object(short), Some(Value::String(_))) = (json, json.get("session")) else {
        return Ok(Cow::Borrowed(json));
    };
    let mut rest = short.clone();
    let mut take = |name: &str| rest.remove(name).filter(|value| !value.is_null());
    if let Some(name) = CONTENT
        .into_iter()
        .find(|name| take(name).is_some_and(|it| it != json!([])))
    {
        bail!("`{name}` is content, which only a relay stores: send this event to /v1/events");
    }

    let mut named = |name: &str, default: &Option<String>| {
        take(name)
            .or(default.clone().map(Value::from))
            .with_context(|| format!("the event has no {name}: add it, or give --{name}"))
    };
    let (agent, subject) = (
        named("agent", &defaults.agent)?,
        named("subject", &defaults.subject)?,
    );
    let fields = [
        (
            "event_id",
            json!(take("id").map(|id| {
                hex::encode(
                    blake3::hash(id.to_string().as_bytes())
                        .as_bytes()
                        .split_at(16)
                        .0,
                )
            })),
        ),
        ("observed_unix_ns", json!(take("observed"))),
        (
            "session",
            json!({
                "session_id": take("session"),
                "parent_session_id": take("parent_session").or_else(|| take("parentSession")),
            }),
        ),
        (
            "attribution",
            json!({
                "initiator": { "kind": "human", "issuer": defaults.issuer, "subject": subject },
                "agent": { "agent_id": agent },
                "purpose_id": take("purpose"),
                "credential": take("credential").map(credential),
            }),
        ),
    ];

    for (name, value) in fields {
        if rest.insert(name.to_owned(), value).is_some() {
            bail!("`{name}` needs `session` as an object, such as {{\"session_id\": \"run-42\"}}");
        }
    }
    Ok(Cow::Owned(rest.into()))
}

fn credential(given: Value) -> Value {
    if given.is_string() {
        json!({ "credential_id": given })
    } else {
        given
    }
}
