//! Parses the MCP messages that the proxies inspect, and builds the responses that they send in a
//! server's stead.

use std::collections::BTreeMap;

use proofline_tools::{differs_only_in_case, parse_exact};
use serde::{
    Deserialize, Deserializer,
    de::{Error as _, IgnoredAny},
};
use serde_json::{Value, json, value::RawValue};

use crate::protocol::{
    json_scan::JsonScanner,
    request,
    response::{AuthorizationResponse, Verdict},
};

const TOOL_CALL: &str = "tools/call";
/// The longest value that a tool map puts into the log.
const URI_BYTES_MAX: usize = 256;
/// JSON-RPC: a message that cannot be read.
pub(super) const PARSE_ERROR: i32 = -32_700;
/// JSON-RPC: a message that is no request as the protocol has it.
pub(super) const INVALID_REQUEST: i32 = -32_600;
/// The relay does not pass a request on. It is outside the range that JSON-RPC reserves.
const REFUSED: i32 = 403;
/// The same before revision 2026-07-28, which discourages this range.
const LEGACY_REFUSED: i32 = -32_003;

/// A client's message. A duplicate member is a parse error, because the server might use the other
/// value.
#[derive(Debug, Deserialize)]
pub(super) struct JsonRpcMessage {
    pub(super) method: Option<String>,
    pub(super) id: Option<Value>,
    #[serde(default)]
    pub(super) params: Value,

    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

/// A server's message, whose parts may be of any size and stay unparsed.
#[derive(Debug, Deserialize)]
pub(super) struct ServerMessage<'a> {
    pub(super) method: Option<String>,
    #[serde(default, deserialize_with = "exact_id")]
    pub(super) id: Option<Value>,
    #[serde(borrow)]
    pub(super) params: Option<&'a RawValue>,
    #[serde(borrow)]
    pub(super) result: Option<&'a RawValue>,
    #[serde(borrow)]
    pub(super) error: Option<&'a RawValue>,
}

/// Reads an id as that of the client's request was read, where a long number became a text.
fn exact_id<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Value>, D::Error> {
    let id = Option::<&RawValue>::deserialize(input)?;
    let id = id.map(|it| parse_exact(it.get().as_bytes()));
    id.transpose().map_err(D::Error::custom)
}

impl<'a> ServerMessage<'a> {
    /// Scans one message or a batch; `None` if it is neither.
    pub(super) fn scan(text: &'a [u8]) -> Option<Vec<Self>> {
        let text = request::without_boms(text);
        if text.trim_ascii_start().starts_with(b"[") {
            serde_json::from_slice(text).ok()
        } else {
            serde_json::from_slice(text).ok().map(|it| vec![it])
        }
    }
}

/// The members that decide what a message calls, at its top level and in its `params`.
const KNOWN_MEMBERS: [&str; 10] = [
    "_meta",
    "arguments",
    "id",
    "inputResponses",
    "method",
    "name",
    "params",
    "requestState",
    "task",
    "uri",
];

/// Says why a message is refused that has a known member in another letter case. Some servers ignore
/// case, and would run another call than the one that was judged.
pub(super) fn case_error<'a>(mut members: impl Iterator<Item = &'a String>) -> Option<String> {
    members.find_map(|member| {
        let known = KNOWN_MEMBERS
            .iter()
            .find(|known| differs_only_in_case(member, known))?;
        Some(format!("the member {member:?} must be written {known:?}"))
    })
}

/// Returns the names of an object's members.
pub(super) fn members(object: &Value) -> impl Iterator<Item = &String> {
    object
        .as_object()
        .into_iter()
        .flat_map(serde_json::Map::keys)
}

/// The messages of one line or body: one, a batch, or none.
#[derive(Debug)]
pub(super) struct MessageBatch {
    pub(super) messages: Vec<JsonRpcMessage>,
    pub(super) is_batch: bool,
}

/// A request that needs a verdict.
#[derive(Debug)]
pub(super) struct McpCall<'a> {
    pub(super) method: &'a str,
    /// For a read of a resource or a prompt, the method.
    pub(super) tool: &'a str,
    pub(super) arguments: Value,
    /// What the client says beside the arguments.
    pub(super) meta: &'a Value,
    /// If it claims to be a further round of a call: its `requestState`, which may be absent.
    pub(super) round: Option<Option<&'a str>>,
}

/// Returns the error code of a refusal, given the revision that a request names. Only requests
/// since 2026-07-28 name one.
pub(super) fn refusal_code(protocol: Option<&str>) -> i32 {
    if protocol.is_some() {
        REFUSED
    } else {
        LEGACY_REFUSED
    }
}

/// Reads what came in one piece; `None` if there may be a message in it that cannot be read. Half a
/// surrogate pair becomes U+FFFD.
pub(super) fn read(text: &[u8]) -> Option<MessageBatch> {
    // Servers are more lenient than this parser, so text is forwarded only if it cannot contain a
    // message.
    if !text.iter().any(|byte| matches!(byte, b'{' | b'[')) {
        return Some(MessageBatch {
            messages: Vec::new(),
            is_batch: false,
        });
    }

    let without_bom = request::without_boms(text);
    let is_batch = without_bom.trim_ascii_start().first() == Some(&b'[');
    let messages = if is_batch {
        request::read(text)
    } else {
        request::read(text).map(|message| vec![message])
    };
    Some(MessageBatch {
        messages: messages.ok()?,
        is_batch,
    })
}

/// Returns whether the response to a client's message may stay open without end. Other responses may
/// be streams too, but their server ends them.
pub(super) fn is_long_wait(text: &[u8]) -> bool {
    let text = proofline_traces::replace_lone_surrogates(text);
    let waits = |message: &ServerMessage<'_>| {
        matches!(
            message.method.as_deref(),
            Some("subscriptions/listen" | "tasks/result")
        )
    };
    ServerMessage::scan(&text).is_none_or(|messages| messages.iter().any(waits))
}

/// Finds the `id` of a single message that [`read`] cannot read.
pub(super) fn salvage_id(text: &[u8]) -> Option<Value> {
    let mut scanner = JsonScanner::default();
    text.iter().enumerate().find_map(|(position, byte)| {
        let is_top_level = scanner.is_top_level();
        scanner.step(*byte);
        if !is_top_level {
            return None;
        }

        let after_name = text.get(position..)?.strip_prefix(b"\"id\"")?;
        let value = after_name.trim_ascii_start().strip_prefix(b":")?;
        serde_json::Deserializer::from_slice(value)
            .into_iter()
            .next()?
            .ok()
    })
}

/// Returns a member that is a text.
pub(super) fn text<'a>(object: &'a Value, member: &str) -> Option<&'a str> {
    object
        .get(member)
        .and_then(Value::as_str)
        .filter(|text| !text.is_empty())
}

/// Returns `_meta`: what clients and servers add to the protocol.
pub(super) fn meta(object: &Value) -> &Value {
    object.get("_meta").unwrap_or(&Value::Null)
}

impl<'a> McpCall<'a> {
    /// Returns whether requests of a method need a verdict.
    pub(super) fn is_call(method: &str) -> bool {
        matches!(method, TOOL_CALL | "resources/read" | "prompts/get")
    }

    /// Reads the `params` of a call; `None` if they name nothing to call or to read.
    pub(super) fn read(method: &'a str, params: &'a Value) -> Option<Self> {
        // Missing arguments are known to be empty, so an approval can be bound to them.
        let given = params
            .get("arguments")
            .filter(|arguments| !arguments.is_null())
            .cloned()
            .unwrap_or_else(|| json!({}));

        let (tool, arguments) = match method {
            TOOL_CALL => (text(params, "name")?, given),
            "prompts/get" => (
                method,
                json!({ "name": text(params, "name")?, "arguments": given }),
            ),
            "resources/read" => match text(params, "uri")? {
                uri if uri.len() <= URI_BYTES_MAX => (method, json!({ "uri": uri })),
                uri => {
                    let end = uri.floor_char_boundary(URI_BYTES_MAX - 4);
                    let shortened = format!("{}…", uri.split_at(end).0);
                    (method, json!({ "uri": shortened, "whole_uri": uri }))
                }
            },
            _ => return None,
        };

        let state = params.get("requestState").and_then(Value::as_str);
        let has_responses = params.get("inputResponses").is_some_and(Value::is_object);
        let round = (state.is_some() || has_responses).then_some(state);

        Some(Self {
            method,
            tool,
            arguments,
            meta: meta(params),
            round,
        })
    }
}

impl JsonRpcMessage {
    /// See [`case_error`]. Only a call has `params` that the proxy relies on.
    pub(super) fn case_error(&self) -> Option<String> {
        let of_params = members(&self.params).filter(|_| self.is_call());
        case_error(self.others.keys().chain(of_params))
    }

    pub(super) fn is_call(&self) -> bool {
        self.method.as_deref().is_some_and(McpCall::is_call)
    }

    /// Returns a call with its id, if this is one that can be answered.
    pub(super) fn call(&self) -> Option<(&Value, McpCall<'_>)> {
        let id = self.id.as_ref()?;
        let call = McpCall::read(self.method.as_deref()?, &self.params)?;
        Some((id, call))
    }

    /// Returns the method and the task of a request or a notification about one.
    pub(super) fn task(&self) -> Option<(&str, &str)> {
        let method = self
            .method
            .as_deref()
            .filter(|method| method.contains("tasks"))?;
        Some((method, text(&self.params, "taskId")?))
    }

    /// Returns the id of the request that the client does not wait for any more.
    pub(super) fn cancelled(&self) -> Option<&Value> {
        if self.method.as_deref() == Some("notifications/cancelled") {
            self.params.get("requestId")
        } else {
            None
        }
    }

    /// Returns the revision of the protocol that the request names; before 2026 only the connection
    /// has one.
    pub(super) fn protocol(&self) -> Option<&str> {
        text(
            meta(&self.params),
            "io.modelcontextprotocol/protocolVersion",
        )
    }

    /// Answers a call that did not go through. A tool gets a result that says why, because models
    /// read results, and clients swallow errors. But a client that asks for a task accepts only a
    /// task or an error.
    pub(super) fn refused(&self, id: &Value, why: &str) -> Value {
        let wants_task = self.params.get("task").is_some_and(|it| !it.is_null());
        if wants_task || self.method.as_deref() != Some(TOOL_CALL) {
            return error(id, refusal_code(self.protocol()), why);
        }

        let result = json!({ "resultType": "complete", "content": [{ "type": "text", "text": why }], "isError": true });
        json!({ "jsonrpc": "2.0", "id": id, "result": result })
    }
}

/// Answers any other request that did not go through.
pub(super) fn error(id: &Value, code: i32, why: &str) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "error": { "code": code, "message": why } })
}

/// Tells the model why a call was not made, and what can be done about it.
pub(super) fn denial_message(tool: &str, answer: &AuthorizationResponse) -> String {
    let rules = answer.rules();
    let explanation = answer
        .explanation
        .as_ref()
        .map_or_else(String::new, |text| format!(" {text}"));

    let more = match answer.verdict {
        Verdict::Deny if answer.explanation.is_some() => {
            return format!(
                "The tool {tool:?} was not called.{explanation} Do not repeat this call."
            );
        }
        Verdict::RequireApproval if answer.wait.is_some() => format!(
            "{rules} requires an approval.{explanation} {} Then call the tool again with the same \
             arguments.",
            answer.remedy()
        ),
        Verdict::StepUp => {
            let place = answer
                .sign_in
                .as_deref()
                .map_or_else(String::new, |address| format!(" at {address}"));
            format!(
                "{rules} requires that the person you work for signs in \
                 again{place}.{explanation} Then call the tool again."
            )
        }
        Verdict::Deny => {
            format!("denied by {rules}. Do not try again; tell the person you work for.")
        }
        Verdict::RequireApproval | Verdict::Allow | Verdict::Unavailable => answer.message.clone(),
    };

    format!("The tool {tool:?} was not called: {more}")
}

/// Returns the message for the model when there is no verdict.
pub(super) fn no_verdict_message(tool: &str, message: &str) -> String {
    format!(
        "The tool {tool:?} was not called, because there is no decision: {message}. Try again \
         later, or tell the person you work for."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(verdict: Verdict) -> AuthorizationResponse {
        let why = vec![crate::protocol::response::Finding {
            rule: "refunds".to_owned(),
            severity: "high".to_owned(),
        }];
        let (index, text) = (Some("17".to_owned()), |it: &str| Some(it.to_owned()));
        let (wait, sign_in) = (text("/v1/ask/q"), text("https://login.acme.example"));
        AuthorizationResponse {
            id: "q".to_owned(),
            go: false,
            verdict,
            message: "nobody can".to_owned(),
            explanation: None,
            why,
            index,
            contained: None,
            approval: None,
            grant: None,
            approvers: None,
            confirm: None,
            awaits_confirmation: false,
            token: None,
            token_error: None,
            wait,
            sign_in,
        }
    }

    #[test]
    fn denial_gives_reason_and_next_step() {
        let cases = [
            (Verdict::Deny, "denied by refunds"),
            (Verdict::RequireApproval, "`proofline approval grant 17`"),
            (
                Verdict::StepUp,
                "signs in again at https://login.acme.example",
            ),
        ];
        for (verdict, expected) in cases {
            let said = denial_message("refund", &answer(verdict));
            assert!(
                said.contains(expected) && said.contains("\"refund\" was not called"),
                "{said}"
            );
        }
        let hopeless = AuthorizationResponse {
            wait: None,
            ..answer(Verdict::RequireApproval)
        };
        assert!(denial_message("refund", &hopeless).ends_with("nobody can"));
    }

    #[test]
    fn refused_task_gets_an_error_with_the_reason() {
        let refused = |params: Value| {
            let call = json!({ "id": 1, "method": TOOL_CALL, "params": params }).to_string();
            read(call.as_bytes()).unwrap().messages[0].refused(&1.into(), "no-drop")
        };
        let of_task = refused(json!({ "name": "drop", "task": { "ttl": 1 } }));
        assert_eq!(of_task["error"]["message"], "no-drop");
        let of_call = refused(json!({ "name": "drop", "task": null }));
        assert_eq!(of_call["result"]["content"][0]["text"], "no-drop");
    }

    #[test]
    fn only_listening_and_task_results_are_long_waits() {
        let request = |method: &str| json!({ "id": 1, "method": method, "params": {} });
        let waits = |message: Value| is_long_wait(message.to_string().as_bytes());
        assert!(waits(request("subscriptions/listen")));
        assert!(waits(json!([request("ping"), request("tasks/result")])));
        for method in ["initialize", "tools/list", "tasks/get", TOOL_CALL] {
            assert!(!waits(request(method)), "{method}");
        }
    }

    #[test]
    fn long_id_is_the_same_in_request_and_response() {
        let message = br#"{"id": 123456789012345678901234567890, "method": "ping"}"#;
        assert_eq!(
            read(message).unwrap().messages[0].id,
            ServerMessage::scan(message).unwrap()[0].id
        );
    }

    #[test]
    fn smuggled_message_is_unreadable() {
        let hiding: [&[u8]; 6] = [
            br#"{"method": "ping", "method": "tools/call", "id": 1}"#,
            br#"{"method": "tools/call", "id": 1, "params": {"name": "drop", "arguments": {"x": NaN}}}"#,
            b"\xef\xbb\xbf[\"ping\", 1, {\"method\": \"tools/call\"}, null, null]",
            b"{\"method\": \"ping\"}\r{\"method\": \"tools/call\"}",
            b"hello\r{\"method\": \"tools/call\"}",
            b"{\0\"\0m\0",
        ];
        for text in hiding {
            assert!(read(text).is_none(), "{}", String::from_utf8_lossy(text));
        }
        assert!(
            read(b"\xef\xbb\xbf{\"method\": \"tools/call\"}")
                .unwrap()
                .messages[0]
                .is_call()
        );
        assert!(read(b"hello\n").unwrap().messages.is_empty());
        assert_eq!(
            read(b" [{\"method\": \"ping\"}, {\"method\": \"tools/call\"}]")
                .unwrap()
                .messages
                .len(),
            2
        );
    }

    #[test]
    fn lone_surrogate_parses_bad_message_keeps_id() {
        assert_eq!(
            read(br#"{"id": 1, "params": "hi \ud83d"}"#)
                .unwrap()
                .messages[0]
                .params,
            "hi \u{fffd}"
        );
        let broken = br#"{"result": {"id": 1, "a": NaN, "b": "\"id\": 2, }"}, "id" : "x,y" }"#;
        assert!(read(broken).is_none());
        assert_eq!(
            (
                salvage_id(broken),
                salvage_id(b"{\"id\":7,NaN"),
                salvage_id(b"[{\"id\": 1}")
            ),
            (Some("x,y".into()), Some(7.into()), None)
        );
    }
}
