//! Authentication: admits only this account's browser, at the console's own address, with a session opened by a one-time token.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use anyhow::Result;
use axum::{
    body::to_bytes,
    extract::{ConnectInfo, Request, State},
    http::{HeaderValue, Method, StatusCode, header::SET_COOKIE},
    middleware::Next,
    response::{Html, IntoResponse as _, Redirect, Response},
};

use crate::{
    context::{locked, random_id},
    launch::LaunchFile,
    layout,
    params::{QueryParams, local},
    peer::PeerAccount,
};

const SESSION_TTL: Duration = Duration::from_hours(12);
const WANTED_FOR_S: u64 = 600;

const HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
         base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-frame-options", "DENY"),
    ("x-content-type-options", "nosniff"),
    // With `no-referrer`, browsers would send `Origin: null` with the console's own forms.
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Stores secrets as hashes, which compare in constant time.
pub(crate) struct AuthGate {
    launch: LaunchFile,
    token: Mutex<blake3::Hash>,
    sessions: Mutex<Vec<(blake3::Hash, SystemTime)>>,
}

pub(crate) async fn guard(
    State(gate): State<Arc<AuthGate>>,
    ConnectInfo(peer): ConnectInfo<PeerAccount>,
    request: Request,
    next: Next,
) -> Response {
    let (refusal, path) = (gate.refusal(peer, &request), request.uri().path().to_owned());
    let mut response = match refusal {
        Some(why) => (StatusCode::FORBIDDEN, why).into_response(),
        None if path == "/open" && request.method() == Method::POST => {
            let form = QueryParams::parse(&to_bytes(request.into_body(), 1_024).await.unwrap_or_default());
            gate.open(form.text("token")).unwrap_or_else(|error| (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}")).into_response())
        }
        None if path.starts_with("/static/") => next.run(request).await,
        None if !gate.has_session(&request) => gate.closed(&request),
        None if path == "/opened" => gate.resume(&request),
        None => next.run(request).await,
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn header<'a>(request: &'a Request, name: &str) -> Option<&'a str> {
    request.headers().get(name).map(|value| value.to_str().unwrap_or_default())
}

fn new_token(launch: &LaunchFile) -> Result<blake3::Hash> {
    let token = random_id()?;
    launch.offer(&token)?;
    Ok(blake3::hash(token.as_bytes()))
}

impl AuthGate {
    pub(crate) fn new(launch: LaunchFile) -> Result<Self> {
        Ok(Self { token: Mutex::new(new_token(&launch)?), launch, sessions: Mutex::default() })
    }

    fn refusal(&self, peer: PeerAccount, request: &Request) -> Option<String> {
        let host = format!("127.0.0.1:{}", self.launch.port);
        let is_own_origin = match header(request, "origin") {
            // A file has no origin.
            Some("null" | "file://") => request.uri().path() == "/open",
            Some(origin) => origin.strip_prefix("http://") == Some(&host),
            None => request.method().is_safe(),
        };
        let is_embedded = header(request, "sec-fetch-site").is_some_and(|site| site != "same-origin")
            && header(request, "sec-fetch-dest") != Some("document");
        if !peer.is_own_account {
            Some("This console belongs to another account of this machine.".to_owned())
        } else if header(request, "host") != Some(&host) {
            Some(format!("The console is served only at http://{host}/."))
        } else {
            (!is_own_origin || is_embedded).then(|| "The console rejects requests from other pages.".to_owned())
        }
    }

    fn open(&self, given: &str) -> Result<Response> {
        let mut token = locked(&self.token);
        if *token != blake3::hash(given.as_bytes()) {
            return Ok((StatusCode::UNAUTHORIZED, Html(layout::closed(self.launch.port).0)).into_response());
        }
        *token = new_token(&self.launch)?;
        let session = random_id()?;
        locked(&self.sessions).push((blake3::hash(session.as_bytes()), SystemTime::now() + SESSION_TTL));
        // The POST from the launch file has no cookies, so the redirect target is read from the next request.
        Ok(([(SET_COOKIE, self.cookie("session", &session, SESSION_TTL.as_secs()))], Redirect::to("/opened")).into_response())
    }

    fn has_session(&self, request: &Request) -> bool {
        let given = blake3::hash(self.sent(request, "session").as_bytes());
        let mut sessions = locked(&self.sessions);
        sessions.retain(|(_, until)| *until > SystemTime::now());
        sessions.iter().any(|(session, _)| *session == given)
    }

    /// Responds with instructions for opening a session. A cookie remembers the requested page.
    fn closed(&self, request: &Request) -> Response {
        let is_page = request.method() == Method::GET && header(request, "accept").is_some_and(|it| it.starts_with("text/html"));
        let wanted = is_page.then(|| [(SET_COOKIE, self.cookie("wanted", &hex::encode(request.uri().to_string()), WANTED_FOR_S))]);
        (StatusCode::UNAUTHORIZED, wanted, Html(layout::closed(self.launch.port).0)).into_response()
    }

    fn resume(&self, request: &Request) -> Response {
        let wanted = hex::decode(self.sent(request, "wanted")).unwrap_or_default();
        ([(SET_COOKIE, self.cookie("wanted", "", 0))], Redirect::to(local(&String::from_utf8_lossy(&wanted)))).into_response()
    }

    /// `Lax`, because the link in an alert comes from another site.
    fn cookie(&self, name: &str, value: &str, seconds: u64) -> String {
        format!("proofline-{name}-{}={value}; Max-Age={seconds}; Path=/; HttpOnly; SameSite=Lax", self.launch.port)
    }

    fn sent(&self, request: &Request, name: &str) -> String {
        let name = format!("proofline-{name}-{}=", self.launch.port);
        // Cookies of other local servers are sent too, in any encoding.
        let all = String::from_utf8_lossy(request.headers().get("cookie").map_or(&[], HeaderValue::as_bytes));
        all.split(';').find_map(|cookie| cookie.trim().strip_prefix(&name)).unwrap_or_default().to_owned()
    }
}
