//! A run as OpenTelemetry GenAI spans, in OTLP/JSON. A trace has no verdicts, so it holds the
//! routine calls only.

use serde_json::{Value, json};

use super::{Risk, Run, SECOND_NS};

/// Returns one export request with the run's trace.
pub(super) fn export_request(run: &Run) -> Value {
    let mut trace = Trace {
        id: id(&format!("{} {}", run.session, run.started_ns), 32),
        spans: Vec::new(),
    };
    trace.add_run(run, "");
    json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": trace.spans }] }] })
}

struct Trace {
    id: String,
    spans: Vec<Value>,
}

impl Trace {
    fn add_run(&mut self, run: &Run, parent: &str) {
        let prompt =
            json!([{ "role": "user", "parts": [{ "type": "text", "content": run.prompt }] }]);
        let mut attributes = vec![
            text("gen_ai.agent.id", run.agent.id),
            text("gen_ai.input.messages", &prompt.to_string()),
        ];
        if parent.is_empty() {
            attributes.extend([
                text("gen_ai.conversation.id", &run.session),
                text("user.id", run.person.subject),
            ]);
        }
        let agent_span = self.add(
            "invoke_agent",
            parent,
            run.started_ns,
            run.ended_ns,
            attributes,
        );

        for call in run
            .calls
            .iter()
            .filter(|call| call.action.risk == Risk::Routine)
        {
            let usage = [
                ("gen_ai.usage.input_tokens", call.input_tokens),
                ("gen_ai.usage.output_tokens", call.output_tokens),
            ];
            let usage = usage.map(
                |(key, count)| json!({ "key": key, "value": { "intValue": count.to_string() } }),
            );
            let model = [
                text("gen_ai.provider.name", "example"),
                text("gen_ai.request.model", "large"),
            ];
            self.add(
                "chat",
                &agent_span,
                call.started_ns - 2 * SECOND_NS,
                call.started_ns - SECOND_NS,
                [usage, model].concat(),
            );

            let action = &call.action;
            let result = match &action.result {
                Ok(result) => text("gen_ai.tool.call.result", &result.to_string()),
                Err(_) => text("error.type", "tool_error"),
            };
            let attributes = vec![
                text("gen_ai.tool.name", action.tool),
                text("gen_ai.tool.call.arguments", &action.arguments.to_string()),
                result,
            ];
            self.add(
                "execute_tool",
                &agent_span,
                call.started_ns,
                call.started_ns + call.duration_ms * 1_000_000,
                attributes,
            );
        }

        if let Some(helper) = &run.helper {
            self.add_run(helper, &agent_span);
        }
    }

    /// Returns the new span's id.
    fn add(
        &mut self,
        operation: &str,
        parent: &str,
        start_ns: u64,
        end_ns: u64,
        mut attributes: Vec<Value>,
    ) -> String {
        let span = id(&format!("{} {}", self.id, self.spans.len()), 16);
        attributes.push(text("gen_ai.operation.name", operation));
        self.spans.push(json!({
            "traceId": self.id, "spanId": span, "parentSpanId": parent, "name": operation, "kind": 1,
            "startTimeUnixNano": start_ns.to_string(), "endTimeUnixNano": end_ns.to_string(), "attributes": attributes,
        }));
        span
    }
}

fn id(name: &str, digits: usize) -> String {
    format!(
        "{:.digits$}",
        blake3::hash(name.as_bytes()).to_hex().as_str()
    )
}

fn text(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}
