//! The personal console admits only this account's browser, with a session opened by a one-time
//! token.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::Result;
use axum::{
    body::to_bytes,
    extract::{ConnectInfo, Request},
    http::{Method, StatusCode, header::SET_COOKIE},
    response::{Html, IntoResponse as _, Redirect, Response},
};
use proofline_views::Connection;

use super::cookies::{cookie, is_page, sent};
use crate::{
    launch::LaunchFile,
    layout,
    params::{QueryParams, local},
    peer::PeerAccount,
    reader::{Reader, locked, random_id},
    session::{Session, Sessions},
};

const SESSION_TTL: Duration = Duration::from_hours(12);
const WANTED_FOR_S: u64 = 600;

pub(crate) struct LaunchGate {
    launch: LaunchFile,
    start_page: String,
    /// A hash, which compares in constant time.
    token: Mutex<blake3::Hash>,
    connection: Connection,
}

pub(super) fn is_own_account(request: &Request) -> bool {
    request
        .extensions()
        .get::<ConnectInfo<PeerAccount>>()
        .is_some_and(|peer| peer.is_own_account)
}

fn new_token(launch: &LaunchFile) -> Result<blake3::Hash> {
    let token = random_id()?;
    launch.offer(&token)?;
    Ok(blake3::hash(token.as_bytes()))
}

impl LaunchGate {
    pub(crate) fn new(
        launch: LaunchFile,
        start_page: String,
        connection: Connection,
    ) -> Result<Self> {
        Ok(Self {
            token: Mutex::new(new_token(&launch)?),
            launch,
            start_page,
            connection,
        })
    }

    /// Returns the request's session, or the response that it gets instead of a page.
    pub(super) async fn admit(
        &self,
        request: &mut Request,
        sessions: &Sessions,
    ) -> Result<Arc<Session>, Response> {
        if request.uri().path() == "/open" && request.method() == Method::POST {
            let form = QueryParams::parse(
                &to_bytes(std::mem::take(request.body_mut()), 1_024)
                    .await
                    .unwrap_or_default(),
            );
            let failed =
                |error| (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}")).into_response();
            return Err(self
                .open(form.text("token"), sessions)
                .unwrap_or_else(failed));
        }
        match sessions.find(&sent(request, &self.name("session"))) {
            None => Err(self.closed(request)),
            Some(_) if request.uri().path() == "/opened" => Err(self.resume(request)),
            Some(session) => Ok(session),
        }
    }

    fn open(&self, given: &str, sessions: &Sessions) -> Result<Response> {
        let mut token = locked(&self.token);
        if *token != blake3::hash(given.as_bytes()) {
            return Ok((
                StatusCode::UNAUTHORIZED,
                Html(layout::closed(self.launch.port).into_string()),
            )
                .into_response());
        }
        *token = new_token(&self.launch)?;
        let session = sessions.open(Reader::new(&self.connection, None), SESSION_TTL)?;
        // The POST from the launch file has no cookies, so the redirect target is read from the
        // next request.
        Ok((
            [(
                SET_COOKIE,
                cookie(&self.name("session"), &session, SESSION_TTL.as_secs()),
            )],
            Redirect::to("/opened"),
        )
            .into_response())
    }

    /// Responds with instructions for opening a session. A cookie remembers the requested page.
    fn closed(&self, request: &Request) -> Response {
        let wanted = || {
            [(
                SET_COOKIE,
                cookie(
                    &self.name("wanted"),
                    &hex::encode(request.uri().to_string()),
                    WANTED_FOR_S,
                ),
            )]
        };
        (
            StatusCode::UNAUTHORIZED,
            is_page(request).then(wanted),
            Html(layout::closed(self.launch.port).into_string()),
        )
            .into_response()
    }

    fn resume(&self, request: &Request) -> Response {
        let wanted = hex::decode(sent(request, &self.name("wanted"))).unwrap_or_default();
        let page = if wanted.is_empty() {
            self.start_page.as_str().into()
        } else {
            String::from_utf8_lossy(&wanted)
        };
        (
            [(SET_COOKIE, cookie(&self.name("wanted"), "", 0))],
            Redirect::to(local(&page)),
        )
            .into_response()
    }

    /// Browsers send a cookie to every port of a host.
    fn name(&self, cookie: &str) -> String {
        format!("proofline-{cookie}-{}", self.launch.port)
    }
}
