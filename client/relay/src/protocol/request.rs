//! The request bodies that `openapi.yaml` describes.

use std::{collections::BTreeMap, time::Duration};

use axum::body::Body;

use proofline_proto::{content::PROMPT, v1};
use proofline_tools::{ToolResult, UnsavedWork, Worktree};
use serde::{Deserialize, Serialize, Serializer, de::DeserializeOwned};
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

use crate::protocol::{
    body_budget::BodyRoom,
    gemini_parts,
    json_scan::{VALUES_MAX, has_too_many_values},
    report_body::ReportBody,
    response::{ApiError, ErrorCode},
};

const ID_BYTES_MAX: usize = 128;
const VERDICT_TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// A request for a verdict before a tool is called.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AuthorizationRequest {
    pub(crate) id: Option<String>,
    pub(crate) session: String,
    #[serde(default)]
    pub(crate) parent_session: String,
    pub(crate) agent: Option<String>,
    pub(crate) subject: Option<String>,
    pub(crate) purpose: Option<String>,
    pub(crate) credential: Option<Value>,
    pub(crate) tool: String,
    /// The name under which the model sees the tool, if a framework has changed it.
    pub(crate) tool_alias: Option<String>,
    #[serde(default)]
    pub(crate) server: String,
    #[serde(default)]
    pub(crate) call_id: String,
    #[serde(default)]
    pub(crate) arguments: Value,
    /// Identifies values of which `arguments` has only a rendering. An approval binds both.
    pub(crate) arguments_digest: Option<String>,
    /// The call has a value that neither `arguments` nor `arguments_digest` identifies, so no
    /// approval may let it run.
    #[serde(default)]
    pub(crate) arguments_incomplete: bool,
    pub(crate) cwd: Option<String>,
    /// The git branch that is checked out in `cwd`.
    pub(crate) branch: Option<String>,
    /// What a hook says of the repositories around the call.
    #[serde(skip)]
    pub(crate) worktrees: Vec<Worktree>,
    #[serde(skip)]
    pub(crate) unsaved: UnsavedWork,
    pub(crate) prompt: Option<String>,
    pub(crate) workload_token: Option<String>,
    /// What `workload_token` has shown, which takes its place.
    #[serde(skip)]
    pub(crate) workload: Option<Box<Workload>>,
    /// The model that wants the call, as the agent names it.
    pub(crate) model: Option<String>,
    #[serde(default = "timeout_ms", deserialize_with = "whole_number")]
    pub(crate) timeout_ms: u64,
    /// The entry point that sends the request: a hook and a proxy may both see one call.
    #[serde(skip)]
    pub(crate) via: &'static str,
    /// The agent's id for the prompt that led to the call.
    #[serde(skip)]
    pub(crate) turn: Option<String>,
    /// The key under which the approval request of the same action is remembered.
    #[serde(skip)]
    pub(crate) action_key: Option<String>,
    /// The agent asks its own user, if the verdict leaves that to it.
    #[serde(skip)]
    pub(crate) can_confirm: bool,
    /// The call only tests the rules.
    #[serde(skip)]
    pub(crate) is_self_test: bool,
    #[serde(skip)]
    pub(crate) token_recipient: TokenRecipient,
}

/// What a workload token shows.
#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) credential: v1::Credential,
    /// The token's `sub`.
    pub(crate) subject: String,
}

/// Returns whether a text can be the name of a model. It enters the log, so it must be no prose.
pub(crate) fn is_model_name(text: &str) -> bool {
    (1..=ID_BYTES_MAX).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_graphic())
}

/// Who gets the access token of an allowed call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TokenRecipient {
    /// The response may reach a model, as that of a hook does.
    #[default]
    Nobody,
    /// The code that runs the tool.
    Caller,
    /// The server behind the HTTP proxy.
    Server,
}

impl TokenRecipient {
    /// Returns who may get the token of a tool. `server` is empty for an agent's own.
    pub(crate) fn for_server(server: &str) -> Self {
        if server.is_empty() {
            Self::Caller
        } else {
            Self::Server
        }
    }
}

/// Some languages write every number with a point, as in `812.0`.
fn whole_number<'de, D: serde::Deserializer<'de>>(input: D) -> Result<u64, D::Error> {
    let number = Value::Number(Deserialize::deserialize(input)?);
    proofline_forms::integer(&number).ok_or_else(|| {
        serde::de::Error::custom(format!("expected a whole number from 0 up, found {number}"))
    })
}

fn timeout_ms() -> u64 {
    3_000
}

/// What a request says of its session.
pub(crate) struct SessionClaim<'a> {
    pub(crate) session: &'a str,
    pub(crate) parent: &'a str,
    pub(crate) agent: Option<&'a str>,
    pub(crate) subject: Option<&'a str>,
    pub(crate) purpose: Option<&'a str>,
    /// Its id, or the contract's `Credential`.
    pub(crate) credential: Option<&'a Value>,
    /// Of an `intent_declared` event. Only the ledger knows whether it names a purpose.
    pub(crate) declared_purpose: &'a str,
}

impl AuthorizationRequest {
    pub(crate) fn claim(&self) -> SessionClaim<'_> {
        SessionClaim {
            session: &self.session,
            parent: &self.parent_session,
            agent: self.agent.as_deref(),
            subject: self.subject.as_deref(),
            purpose: self.purpose.as_deref(),
            credential: self.credential.as_ref(),
            declared_purpose: "",
        }
    }

    /// A longer timeout is clamped: the packages send their own, and repeat the request until it ends.
    pub(crate) fn timeout(&self) -> Result<Duration, ApiError> {
        match self.timeout_ms {
            0 => Err(ApiError::invalid("timeout_ms", "at least 1")),
            asked => Ok(Duration::from_millis(asked).min(VERDICT_TIMEOUT_MAX)),
        }
    }
}

/// The `error_type` of a command that has started, and whose end is not known.
pub(crate) const STILL_RUNNING: &str = "exit_code_unknown";

/// A caller's report of a call's outcome.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OutcomeReport {
    pub(crate) status: ReportedStatus,
    #[serde(default)]
    pub(crate) error_type: String,
    #[serde(default, deserialize_with = "whole_number")]
    pub(crate) records: u64,
    #[serde(default, deserialize_with = "whole_number")]
    pub(crate) bytes_in: u64,
    #[serde(default, deserialize_with = "whole_number")]
    pub(crate) bytes_out: u64,
    #[serde(default, deserialize_with = "whole_number")]
    pub(crate) duration_ms: u64,
    #[serde(default, deserialize_with = "whole_number")]
    pub(crate) amount_minor: u64,
    pub(crate) result: Option<Value>,
    /// Part of the request was too large to be read.
    #[serde(skip)]
    pub(crate) is_cut: bool,
}

impl OutcomeReport {
    pub(crate) async fn read(body: Body, room: BodyRoom) -> Result<Self, ApiError> {
        let body = ReportBody::read(body, room).await?;
        let mut outcome: Self = read(&body.json)?;
        outcome.record_cuts(&body, "result");
        Ok(outcome)
    }

    pub(crate) fn from_status(status: ReportedStatus, error_type: String) -> Self {
        Self {
            status,
            error_type,
            records: 0,
            bytes_in: 0,
            bytes_out: 0,
            duration_ms: 0,
            amount_minor: 0,
            result: None,
            is_cut: false,
        }
    }

    /// Digests what a caller reports.
    pub(crate) fn digest(&self) -> String {
        let sorted = |result| serde_json::to_string(&SortedJson(result)).expect("it was JSON");
        let result = self.result.as_ref().map(sorted);
        let numbers = [
            self.records,
            self.bytes_in,
            self.bytes_out,
            self.duration_ms,
            self.amount_minor,
        ];

        let text = format!(
            "{:?} {:?} {numbers:?} {result:?}",
            self.status, self.error_type
        );
        hex::encode(Sha256::digest(text))
    }

    /// Takes the result out of the report, and notes its size. If it says that the tool failed, so does the report
    /// afterwards.
    pub(crate) fn take_result(&mut self) -> Option<ToolResult> {
        let result = ToolResult::read(gemini_parts::renamed(self.result.take()?));
        self.bytes_in = self.bytes_in.max(result.size_bytes());

        if result.is_error && self.status == ReportedStatus::Succeeded {
            self.status = ReportedStatus::Failed;
            "tool_error".clone_into(&mut self.error_type);
        }
        Some(result)
    }

    /// Takes note of what was cut from the body, in which `result` is the member with the tool's
    /// result. The result becomes its mark, and `error_type` carries that too: resources that the
    /// tool map would have found in it are missing.
    pub(crate) fn record_cuts(&mut self, body: &ReportBody, result: &str) {
        self.bytes_in = self.bytes_in.max(body.cut_bytes(result).unwrap_or(0));
        self.is_cut = body.has_cut(result) || body.has_cut("error_type");
        if body.has_cut(result)
            && let Some(Value::String(mark)) = self.result.as_ref()
        {
            self.error_type = format!("result {mark} {}", self.error_type)
                .trim_end()
                .to_owned();
        }
    }
}

/// Writes the members of each object in the order of their names, without a copy of the value.
struct SortedJson<'a>(&'a Value);

impl Serialize for SortedJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Array(items) => serializer.collect_seq(items.iter().map(Self)),
            Value::Object(members) => {
                BTreeMap::from_iter(members.iter().map(|(name, it)| (name, Self(it))))
                    .serialize(serializer)
            }
            other => other.serialize(serializer),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReportedStatus {
    Succeeded,
    Failed,
    Cancelled,
    TimedOut,
    Unknown,
}

impl From<ReportedStatus> for v1::OutcomeStatus {
    fn from(status: ReportedStatus) -> Self {
        match status {
            ReportedStatus::Succeeded => Self::Succeeded,
            ReportedStatus::Failed => Self::Failed,
            ReportedStatus::Cancelled => Self::Cancelled,
            ReportedStatus::TimedOut => Self::TimedOut,
            ReportedStatus::Unknown => Self::Unknown,
        }
    }
}

/// A caller's report of an event: session, attribution, and one body of the protobuf `Event`.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct EventReport {
    pub(crate) id: Option<String>,
    pub(crate) session: String,
    #[serde(default, alias = "parentSession")]
    pub(crate) parent_session: String,
    pub(crate) agent: Option<String>,
    pub(crate) subject: Option<String>,
    pub(crate) purpose: Option<String>,
    pub(crate) credential: Option<Value>,
    pub(crate) observed: Option<String>,
    #[serde(default)]
    pub(crate) payloads: Vec<Payload>,
    pub(crate) prompt: Option<String>,
    pub(crate) arguments: Option<Value>,
    pub(crate) result: Option<Value>,
    /// With `tool_defined`: the tool, as `tools/list` has it.
    pub(crate) definition: Option<Value>,
    /// The agent's id for this prompt.
    #[serde(skip)]
    pub(crate) turn: Option<String>,
    /// If it came in the form of the ledger's events: that event, without its body.
    #[serde(skip)]
    pub(crate) envelope: Option<Box<v1::Event>>,
    #[serde(flatten)]
    pub(crate) body: Map<String, Value>,
}

impl EventReport {
    pub(crate) fn claim<'a>(&'a self, declared_purpose: &'a str) -> SessionClaim<'a> {
        SessionClaim {
            session: &self.session,
            parent: &self.parent_session,
            agent: self.agent.as_deref(),
            subject: self.subject.as_deref(),
            purpose: self.purpose.as_deref(),
            credential: self.credential.as_ref(),
            declared_purpose,
        }
    }

    /// Returns the text of its prompt, which may be a payload.
    pub(crate) fn prompt_text(&self) -> Option<&str> {
        self.prompt.as_deref().or_else(|| {
            self.payloads
                .iter()
                .find(|payload| payload.name == PROMPT)?
                .text
                .as_deref()
        })
    }
}

/// Content that stays outside the log.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Payload {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) media_type: String,
    pub(crate) text: Option<String>,
    pub(crate) json: Option<Value>,
    pub(crate) base64: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SignInRequest {
    pub(crate) session: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) agent: Option<String>,
    pub(crate) token: String,
}

/// Skips byte-order marks. Each pipe of Windows PowerShell can add one.
pub(crate) fn without_boms(mut body: &[u8]) -> &[u8] {
    while let Some(rest) = body.strip_prefix("\u{feff}".as_bytes()) {
        body = rest;
    }
    body
}

/// Reads a body, or says which member is wrong. Byte-order marks are skipped, and half a surrogate
/// pair becomes U+FFFD.
pub(crate) fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    check_value_count(body)?;
    let body = &*proofline_tools::quote_long_numbers(without_boms(body));
    let value = serde_json::from_slice(body).or_else(|error| {
        if error.is_syntax() {
            serde_json::from_slice(&proofline_traces::replace_lone_surrogates(body))
        } else {
            Err(error)
        }
    });
    value.map_err(|error| invalid_json(&error))
}

pub(crate) fn invalid_json(error: &serde_json::Error) -> ApiError {
    ApiError::invalid(member(&error.to_string()), error.to_string())
}

pub(crate) fn check_value_count(body: &[u8]) -> Result<(), ApiError> {
    if has_too_many_values(body) {
        return Err(ApiError::new(
            ErrorCode::TooLarge,
            format!("the body has more than {VALUES_MAX} JSON values"),
        ));
    }
    Ok(())
}

/// Returns the member that an error names in backticks.
fn member(error: &str) -> String {
    error.split('`').nth(1).unwrap_or("body").to_owned()
}

/// Checks the caller's id, or makes one.
pub(crate) fn id(given: Option<&str>) -> Result<String, ApiError> {
    let Some(id) = given else {
        return Ok(uuid::Uuid::now_v7().to_string());
    };
    let is_id = (1..=ID_BYTES_MAX).contains(&id.len())
        && id
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._:-".contains(&byte));
    if is_id {
        Ok(id.to_owned())
    } else {
        Err(ApiError::invalid(
            "id",
            "1 to 128 letters, digits, `.`, `_`, `:` and `-`",
        ))
    }
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    #[test]
    fn lone_surrogate_and_bom_are_accepted() {
        let body = [
            b"\xEF\xBB\xBF\xEF\xBB\xBF",
            br#"["\ud83e", "\udd14\ud83e\udd14", "\\ud83e"]"#.as_slice(),
        ]
        .concat();
        assert_eq!(
            read::<Vec<String>>(&body).unwrap(),
            ["\u{fffd}", "\u{fffd}\u{1f914}", r"\ud83e"]
        );
    }

    #[test]
    fn sorted_json_is_that_of_a_sorted_value() {
        let mut value = serde_json::json!({ "b": [{ "z": 1.5, "é": null, "A": "\n" }], "a": {} });
        let written = serde_json::to_string(&SortedJson(&value)).unwrap();
        value.sort_all_objects();
        assert_eq!(written, value.to_string());
    }

    #[test]
    fn error_names_the_invalid_field() {
        let wrong = |text: &str| {
            read::<AuthorizationRequest>(text.as_bytes())
                .unwrap_err()
                .field
                .unwrap()
        };
        assert_eq!(wrong(r#"{"tool": "pay"}"#), "session");
        assert_eq!(
            wrong(r#"{"session": "s", "tool": "pay", "tenant": "acme"}"#),
            "tenant"
        );
        assert_eq!(wrong("nothing"), "body");
        assert_error(id(Some("a/b")), "letters, digits");
        assert_error(id(Some("")), "letters, digits");
        assert!(id(None).is_ok());
    }
}
