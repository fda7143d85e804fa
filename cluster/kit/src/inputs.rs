//! Rules, events, spans and recordings that many tests of the relay send.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

/// Denies the tool `drop`, holds `refund` for an approval, and `pay_all` for a sign-in.
pub const RULES: &str = r#"
@id("no-drop") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "drop" };

@id("refunds") @containment("require_approval") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };

@id("payroll") @containment("step_up") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "pay_all" && context.step_up_age_s > 300 };
"#;

/// The trace of every [`span`].
pub const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

/// Returns the path of a file in `recordings/`.
#[must_use]
pub fn recording(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("recordings").join(name)
}

/// Returns an event that can be found in the log by its name.
#[must_use]
pub fn model_call(name: &str) -> Value {
    json!({ "session": "run-1", "model_call": { "provider": "example", "request_model": name } })
}

/// Returns a request with a [`model_call`] for each name.
#[must_use]
pub fn model_calls(names: &[&str]) -> Value {
    json!({ "events": names.iter().map(|name| model_call(name)).collect::<Vec<_>>() })
}

/// Returns a span in OTLP's JSON. A `parent` of 0 makes it a root.
#[must_use]
pub fn span(id: u64, parent: u64, attributes: &[(&str, &str)]) -> Value {
    json!({
        "traceId": TRACE,
        "spanId": format!("{id:016x}"),
        "parentSpanId": if parent == 0 { String::new() } else { format!("{parent:016x}") },
        "name": "span",
        "startTimeUnixNano": "1790000000000000000",
        "endTimeUnixNano": "1790000001000000000",
        "attributes": attributes.iter().map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})).collect::<Vec<_>>(),
    })
}
