//! Reads a provider's response, and tells its refusal from a temporary failure.
//!
//! Invariant: only an explicit refusal is final. Anything else may come from a rate limiter, a
//! firewall or a proxy, and says nothing about the person.

use anyhow::{Context as _, anyhow};
use reqwest::{
    RequestBuilder, StatusCode,
    header::{self, HeaderMap},
};
use serde::de::DeserializeOwned;
use serde_json::Value;
use thiserror::Error;

/// Why a provider grants nothing. Only [`Self::Refused`] is final.
#[derive(Debug, Error)]
pub enum GrantError {
    /// An error response of OAuth.
    #[error("the identity provider refused: {description}")]
    Refused { code: String, description: String },
    #[error("the identity provider limits the rate of requests: try again shortly")]
    Throttled,
    #[error("{0:#}")]
    Unreachable(#[from] anyhow::Error),
}

/// Sends a request that the provider may refuse.
pub(crate) async fn send<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, GrantError> {
    let response = request.send().await;
    let response = response.context("the identity provider does not answer")?;
    let status = response.status();
    let headers = response.headers().clone();

    // A failure need not have a body of JSON.
    let body = response.json().await.unwrap_or(Value::Null);
    if let Some(failure) = classify(status, &headers, &body) {
        return Err(failure);
    }

    // The error of the parser could quote a token.
    serde_json::from_value(body)
        .map_err(|_| anyhow!("the identity provider answered {status}, in an unknown form").into())
}

/// An error in the body counts with any status: Google has statuses of its own.
fn classify(status: StatusCode, headers: &HeaderMap, body: &Value) -> Option<GrantError> {
    let text = |name: &str| body.get(name).and_then(Value::as_str);
    let temporary = || anyhow!("the identity provider answered {status}: try again shortly").into();
    let refused = |code: &str| GrantError::Refused {
        code: code.to_owned(),
        description: text("error_description").unwrap_or(code).to_owned(),
    };

    Some(match (status.as_u16(), text("error")) {
        (200..300, None) => return None,
        (429, _) | (_, Some("slow_down" | "too_many_requests" | "rate_limit_exceeded")) => {
            GrantError::Throttled
        }
        (404 | 407 | 408 | 421 | 425 | 500.., _)
        | (_, Some("temporarily_unavailable" | "server_error")) => temporary(),
        (_, Some(code)) => refused(code),
        // The refusal of a bearer token needs no body (RFC 6750, section 3).
        (401, None) => refused("invalid_token"),
        (400 | 403, None) if headers.contains_key(header::WWW_AUTHENTICATE) => {
            refused("invalid_token")
        }
        (_, None) => temporary(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn is_final(status: u16, headers: &HeaderMap, code: Option<&str>) -> bool {
        let status = StatusCode::from_u16(status).unwrap();
        let failure = classify(status, headers, &json!({ "error": code })).unwrap();
        matches!(failure, GrantError::Refused { .. })
    }

    #[test]
    fn only_an_explicit_refusal_is_final() {
        let plain = HeaderMap::new();
        let challenge =
            HeaderMap::from_iter([(header::WWW_AUTHENTICATE, "Bearer".parse().unwrap())]);
        assert!(is_final(400, &plain, Some("invalid_grant")));
        assert!(is_final(200, &plain, Some("access_denied")));
        assert!(is_final(403, &challenge, None));

        for status in 300..600 {
            assert_eq!(is_final(status, &plain, None), status == 401, "{status}");
            for code in ["temporarily_unavailable", "server_error", "slow_down"] {
                assert!(!is_final(status, &challenge, Some(code)), "{status} {code}");
            }
        }
        for status in [408, 429, 500, 503] {
            assert!(
                !is_final(status, &challenge, Some("invalid_grant")),
                "{status}"
            );
        }
    }
}
