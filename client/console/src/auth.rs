//! Authentication: admits a request only at the console's own address, from its own pages, and with
//! a session.

mod cookies;
mod oidc;
mod personal;
mod shared;

use std::sync::Arc;

use anyhow::Result;
use axum::{
    extract::{Request, State},
    http::{HeaderValue, StatusCode, header::CONTENT_SECURITY_POLICY},
    middleware::Next,
    response::{IntoResponse as _, Response},
};

use self::cookies::header;
pub(crate) use self::{personal::LaunchGate, shared::SignInGate};
use crate::session::Sessions;

const HEADERS: [(&str, &str); 6] = [
    ("x-frame-options", "DENY"),
    ("x-content-type-options", "nosniff"),
    // With `no-referrer`, browsers would send `Origin: null` with the console's own forms.
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// How a browser gets a session.
pub(crate) enum Entrance {
    Personal(Box<LaunchGate>),
    Shared(Box<SignInGate>),
}

pub(crate) struct AuthGate {
    entrance: Entrance,
    /// Scheme, host and port.
    origin: String,
    content_policy: HeaderValue,
    pub(crate) sessions: Sessions,
}

pub(crate) async fn guard(
    State(gate): State<Arc<AuthGate>>,
    mut request: Request,
    next: Next,
) -> Response {
    let mut response = if let Some(why) = gate.refusal(&request) {
        (StatusCode::FORBIDDEN, why).into_response()
    } else if request.uri().path().starts_with("/static/") {
        next.run(request).await
    } else {
        let admitted = match &gate.entrance {
            Entrance::Personal(launch) => launch.admit(&mut request, &gate.sessions).await,
            Entrance::Shared(sign_in) => sign_in.admit(&mut request, &gate.sessions).await,
        };
        match admitted {
            Ok(session) => {
                request.extensions_mut().insert(session);
                next.run(request).await
            }
            Err(response) => response,
        }
    };
    let headers = response.headers_mut();
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.insert(CONTENT_SECURITY_POLICY, gate.content_policy.clone());
    if matches!(gate.entrance, Entrance::Shared(_)) {
        headers.insert(
            "strict-transport-security",
            HeaderValue::from_static("max-age=31536000"),
        );
    }
    response
}

impl AuthGate {
    /// Forms may lead on to the origin of the signing page.
    pub(crate) fn new(
        entrance: Entrance,
        origin: String,
        signing_origin: Option<String>,
    ) -> Result<Self> {
        let signing = signing_origin
            .map(|origin| format!(" {origin}"))
            .unwrap_or_default();
        let content_policy = format!(
            "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src \
             'self'; form-action 'self'{signing}; base-uri 'none'; frame-ancestors 'none'"
        );
        Ok(Self {
            entrance,
            origin,
            content_policy: content_policy.try_into()?,
            sessions: Sessions::default(),
        })
    }

    fn refusal(&self, request: &Request) -> Option<String> {
        let is_personal = matches!(self.entrance, Entrance::Personal(_));
        let is_own_origin = match header(request, "origin") {
            // A file has no origin.
            Some("null" | "file://") => is_personal && request.uri().path() == "/open",
            Some(origin) => origin == self.origin,
            None => request.method().is_safe(),
        };
        let is_embedded = header(request, "sec-fetch-site")
            .is_some_and(|site| site != "same-origin")
            && header(request, "sec-fetch-dest") != Some("document");
        let host = header(request, "host").or(request
            .uri()
            .authority()
            .map(|authority| authority.as_str()));
        if is_personal && !personal::is_own_account(request) {
            Some("This console belongs to another account of this machine.".to_owned())
        } else if host != self.origin.split_once("://").map(|(_, own)| own) {
            Some(format!("The console is served only at {}/.", self.origin))
        } else {
            (!is_own_origin || is_embedded)
                .then(|| "The console rejects requests from other pages.".to_owned())
        }
    }
}
