//! HTTP responses: verdicts and errors. Every response to an authorization request has the member
//! `go`.

use std::fmt;

use axum::{
    body::Body,
    http::{HeaderValue, Response, StatusCode, header},
};
use proofline_proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The ledger's verdict on an authorization request. It is also stored under the request's id, to
/// make retries idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AuthorizationResponse {
    pub(crate) id: String,
    pub(crate) go: bool,
    pub(crate) verdict: Verdict,
    pub(crate) message: String,
    /// Why the call was stopped and what to do instead, from the descriptions of the rules that
    /// decided.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) explanation: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) why: Vec<Finding>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) index: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) contained: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) wait: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sign_in: Option<String>,
    /// The entry under which responders find the approval request. That is an earlier one than
    /// `index` if the same action was waiting already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) approval: Option<String>,
    /// The command with which a responder approves the call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) grant: Option<String>,
    /// Who must grant it in all, if its rules name groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) approvers: Option<String>,
    /// The page on which the person that the call is made for can confirm it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) confirm: Option<String>,
    /// The call may run once the agent's own user has confirmed it. Only hooks get this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) awaits_confirmation: bool,
    /// It is added on the way out, so no stored response has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<AccessToken>,
    /// Why an allowed call has no token, although a tool map gives its tool one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) token_error: Option<String>,
}

/// A signed access token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AccessToken(pub(crate) String);

impl fmt::Debug for AccessToken {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("AccessToken(..)")
    }
}

impl AuthorizationResponse {
    pub(crate) fn with_token(self, token: Result<AccessToken, String>) -> Self {
        Self {
            token_error: token.as_ref().err().cloned(),
            token: token.ok(),
            ..self
        }
    }

    /// Names the rules that decided.
    pub(crate) fn rules(&self) -> String {
        match self.why.as_slice() {
            [] => "the ledger".to_owned(),
            why => Vec::from_iter(why.iter().map(|it| it.rule.as_str())).join(", "),
        }
    }

    /// Says who can let a held call run, and how.
    pub(crate) fn remedy(&self) -> String {
        // An earlier release stored no command.
        let plain = || {
            format!(
                "proofline approval grant {}",
                self.index.as_deref().unwrap_or("NUMBER")
            )
        };
        let grant = self.grant.clone().unwrap_or_else(plain);

        match (&self.approvers, &self.confirm) {
            (Some(approvers), _) => format!("In all, {approvers} must grant it with `{grant}`."),
            (None, Some(page)) => format!(
                "The person you work for can confirm it at {page} or an approver can grant it with \
                 `{grant}`."
            ),
            (None, None) => format!("An approver can grant it with `{grant}`."),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    Allow,
    Deny,
    RequireApproval,
    StepUp,
    /// The ledger is unreachable, and the configuration lets the tool run (fail open).
    Unavailable,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Finding {
    pub(crate) rule: String,
    pub(crate) severity: String,
}

impl Finding {
    pub(crate) fn from_proto(finding: &v1::Finding) -> Self {
        let severity = finding.severity().label().to_ascii_lowercase();
        Self {
            rule: finding.rule_id.clone(),
            severity,
        }
    }
}

/// Whether an accepted report is only on the relay's disk, or already in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Durability {
    OnDisk,
    InLog,
}

impl Durability {
    pub(crate) const fn status(self) -> StatusCode {
        match self {
            Self::OnDisk => StatusCode::ACCEPTED,
            Self::InLog => StatusCode::OK,
        }
    }
}

/// The machine-readable reason why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ErrorCode {
    Invalid,
    TooLarge,
    UnknownCaller,
    NotYours,
    ForeignHost,
    ForeignOrigin,
    NotFound,
    UnknownId,
    IdReused,
    AlreadyReported,
    NotAllowed,
    Rejected,
    LedgerAway,
    IssuerAway,
    JournalFull,
    StaleDirectory,
    Busy,
}

impl ErrorCode {
    const fn status(self) -> StatusCode {
        match self {
            Self::Invalid => StatusCode::BAD_REQUEST,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::UnknownCaller => StatusCode::UNAUTHORIZED,
            Self::NotYours | Self::ForeignHost | Self::ForeignOrigin => StatusCode::FORBIDDEN,
            Self::NotFound | Self::UnknownId => StatusCode::NOT_FOUND,
            Self::IdReused | Self::AlreadyReported | Self::NotAllowed => StatusCode::CONFLICT,
            Self::Rejected => StatusCode::UNPROCESSABLE_ENTITY,
            Self::LedgerAway | Self::IssuerAway | Self::StaleDirectory | Self::Busy => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Self::JournalFull => StatusCode::INSUFFICIENT_STORAGE,
        }
    }

    /// Returns whether a retry of the same request may succeed.
    const fn is_retryable(self) -> bool {
        matches!(
            self,
            Self::LedgerAway | Self::IssuerAway | Self::JournalFull | Self::Busy
        )
    }
}

/// A failed request. No part of it was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) error: ErrorCode,
    pub(crate) message: String,
    pub(crate) field: Option<String>,
    pub(crate) index: Option<String>,
}

/// The `Retry-After` value of retryable errors.
const RETRY_AFTER_S: &str = "1";
const MEMORY_FIELD: &str = "collector_memory";
const MAPS_FIELD: &str = "tool_maps_digest";

impl ApiError {
    pub(crate) fn new(error: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            error,
            message: message.into(),
            field: None,
            index: None,
        }
    }

    pub(crate) fn invalid(field: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            field: Some(field.into()),
            ..Self::new(ErrorCode::Invalid, message)
        }
    }

    pub(crate) fn too_large(field: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            field: Some(field.into()),
            ..Self::new(ErrorCode::TooLarge, message)
        }
    }

    pub(crate) fn forbidden(field: &str, message: String) -> Self {
        Self {
            field: Some(field.to_owned()),
            ..Self::new(ErrorCode::NotYours, message)
        }
    }

    pub(crate) fn unknown_id(id: &str) -> Self {
        Self::new(
            ErrorCode::UnknownId,
            format!("this caller has no recent request with the id {id:?}"),
        )
    }

    pub(crate) fn ended(id: &str) -> Self {
        Self::new(
            ErrorCode::AlreadyReported,
            format!(
                "the call with the id {id:?} has ended, and may not run again: ask with a new id"
            ),
        )
    }

    pub(crate) fn too_many_waits() -> Self {
        Self::new(
            ErrorCode::Busy,
            "too many requests of this caller are waiting: ask again after a pause",
        )
    }

    pub(crate) fn no_room() -> Self {
        Self::new(
            ErrorCode::Busy,
            "the relay has no room for a request of this size now: send it again after a pause",
        )
    }

    pub(crate) fn unknown_ticket() -> Self {
        Self::new(ErrorCode::UnknownCaller, "the request has no valid ticket")
    }

    pub(crate) fn reused(id: &str) -> Self {
        Self::new(
            ErrorCode::IdReused,
            format!("the id {id:?} was used for another request"),
        )
    }

    pub(crate) fn unreachable(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::LedgerAway, message)
    }

    /// For a request whose session the ledger was asked for in vain: the session may have the
    /// person and the agent that the request leaves out.
    pub(crate) fn unless_ledger_knows(self) -> Self {
        let is_left_out = matches!(self.field.as_deref(), Some("agent" | "subject"));
        if self.error == ErrorCode::Invalid && is_left_out {
            Self::unreachable(format!("the ledger does not answer, and {}", self.message))
        } else {
            self
        }
    }

    /// Returns whether the ledger rejected an intent because another relay has served its session.
    pub(crate) fn is_stale_memory(&self) -> bool {
        self.error == ErrorCode::Rejected && self.field.as_deref() == Some(MEMORY_FIELD)
    }

    /// Returns whether the ledger rejected an intent because other tool maps are in force.
    pub(crate) fn is_stale_maps(&self) -> bool {
        self.error == ErrorCode::Rejected && self.field.as_deref() == Some(MAPS_FIELD)
    }

    /// For a request that gives only an id: the call must be read again, which needs its arguments.
    pub(crate) fn asking_to_resend(self) -> Self {
        if !self.is_stale_maps() {
            return self;
        }
        Self::new(
            ErrorCode::UnknownId,
            "the tool maps have changed: send the same request again. Its approval stays valid if \
             they read it as before",
        )
    }

    /// The ledger records what it rejects, with the reason.
    pub(crate) fn rejected(index: u64, receipt: &v1::EventReceipt) -> Self {
        let reason = receipt.rejection().label().to_ascii_lowercase();
        let advice = match receipt.rejection() {
            v1::RejectionReason::SessionMismatch => {
                ". The session already has another person, agent or parent: use a new session id"
            }
            v1::RejectionReason::SessionSealed => ". The session is sealed: use a new session id",
            _ => "",
        };
        let message =
            format!("the ledger rejected the event ({reason}), and recorded the rejection{advice}");

        let field = match receipt.rejection() {
            v1::RejectionReason::StaleMemory => Some(MEMORY_FIELD.to_owned()),
            v1::RejectionReason::StaleToolMaps => Some(MAPS_FIELD.to_owned()),
            _ => (!receipt.field.is_empty()).then(|| receipt.field.clone()),
        };
        Self {
            field,
            index: Some(index.to_string()),
            ..Self::new(
                if receipt.rejection() == v1::RejectionReason::IdReused {
                    ErrorCode::IdReused
                } else {
                    ErrorCode::Rejected
                },
                message,
            )
        }
    }

    /// Builds the response to an authorization request, which must always have `go`.
    pub(crate) fn into_denial(self) -> Response<Body> {
        self.response(true)
    }

    pub(crate) fn into_http_response(self) -> Response<Body> {
        self.response(false)
    }

    fn response(self, is_authorization: bool) -> Response<Body> {
        let mut body = serde_json::Map::new();
        if is_authorization {
            body.insert("go".to_owned(), false.into());
        }
        body.insert("error".to_owned(), json!(self.error));
        body.insert("message".to_owned(), self.message.into());
        body.insert("retry".to_owned(), self.error.is_retryable().into());
        body.extend(self.field.map(|field| ("field".to_owned(), field.into())));
        body.extend(self.index.map(|index| ("index".to_owned(), index.into())));
        let mut response = response(self.error.status(), &body);
        if self.error.is_retryable() {
            response
                .headers_mut()
                .insert(header::RETRY_AFTER, HeaderValue::from_static(RETRY_AFTER_S));
        }
        if self.error == ErrorCode::Busy {
            response
                .headers_mut()
                .insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

/// Builds a JSON response.
pub(crate) fn response(status: StatusCode, body: &impl Serialize) -> Response<Body> {
    let text = serde_json::to_string(body).expect("responses hold only strings and numbers");

    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    response.headers_mut().insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/json"),
    );
    response
        .headers_mut()
        .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_mismatch_has_a_next_step() {
        let mut receipt = v1::EventReceipt::default();
        receipt.set_rejection(v1::RejectionReason::SessionMismatch);

        let message = ApiError::rejected(7, &receipt).message;
        assert!(message.contains("(session_mismatch)"), "{message}");
        assert!(message.ends_with("use a new session id"), "{message}");
    }
}
