//! Agents of real frameworks, traced by real instrumentation: each call is its agent's.

use std::{fs, path::Path, process::Command, thread};

use serde_json::{Value, json};

use crate::{Files, command, repository};

/// Each argument as a resource, so that the events say what the calls were given.
const TOOLS: &str = r#"
[[tool.plan_trip.resource]]
uri = "{arguments.city}"
[[tool.look_up.resource]]
uri = "{arguments.booking}"
[tool.pay]
amount = { paid = "arguments.amount" }
[[tool.pay.resource]]
uri = "{arguments.to}"
"#;

/// What the tools themselves saw, as (tool, agent, resource, amount).
fn expected(calls: &Value) -> Vec<Value> {
    let call = |it: &Value| {
        let given = &it["arguments"];
        let resource = ["city", "booking", "to"]
            .iter()
            .map(|name| &given[*name])
            .find(|value| !value.is_null());
        json!([
            it["tool"],
            it["agent"],
            resource,
            given["amount"].to_string().replace("null", "0")
        ])
    };
    calls.as_array().unwrap().iter().map(call).collect()
}

fn imported(events: &[Value]) -> Vec<Value> {
    let calls = events
        .iter()
        .filter(|event| event["action_intent"].is_object());
    let call = |event: &Value| {
        let intent = &event["action_intent"];
        let resource = intent["resources"].get(0).map(|it| &it["uri"]);
        let amount = intent["amount_minor"].as_str().unwrap_or("0");
        json!([
            intent["tool"]["name"],
            event["attribution"]["agent"]["agent_id"],
            resource,
            amount
        ])
    };
    calls.map(call).collect()
}

fn check(files: &Files, framework: &str, instrumentation: &str) {
    let name = format!("{framework}-{instrumentation}");
    let out = files.0.path().join(format!("{name}.jsonl"));
    let run = Command::new(repository().join("client/ingest/traces/tests/frameworks/run.sh"))
        .args([framework, instrumentation])
        .arg(&out)
        .output()
        .unwrap();
    assert!(
        run.status.success(),
        "{name}: {}",
        String::from_utf8_lossy(&run.stderr)
    );
    let tools = files.write(&format!("{name}.toml"), TOOLS);
    let said =
        crate::DryRunOutput::from(command(&[&out]).arg("--tools").arg(tools).output().unwrap());
    assert_eq!(said.code, Some(0), "{name}: {}", said.err);
    let seen: Value = serde_json::from_str(
        &fs::read_to_string(Path::new(&out).with_extension("expected.json")).unwrap(),
    )
    .unwrap();
    let (mut imported, mut expected) = (imported(&said.events), expected(&seen));
    imported.sort_by_key(ToString::to_string);
    expected.sort_by_key(ToString::to_string);
    assert_eq!(expected.len(), 4, "{name}: {seen}");
    assert_eq!(imported, expected, "{name}");
}

#[test]
fn calls_are_attributed_to_their_agent() {
    let files = Files::new();
    thread::scope(|scope| {
        for framework in ["openai-agents", "langchain"] {
            for instrumentation in ["openinference", "opentelemetry", "traceloop"] {
                let files = &files;
                scope.spawn(move || check(files, framework, instrumentation));
            }
        }
    });
}
