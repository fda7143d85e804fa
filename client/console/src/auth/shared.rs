//! The shared console admits the people whom an identity provider vouches for, and whose groups
//! have a tenant.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use axum::{
    extract::Request,
    http::{
        Method, StatusCode, Uri,
        header::{REFRESH, SET_COOKIE},
    },
    response::{AppendHeaders, Html, IntoResponse as _, Redirect, Response},
};
use proofline_oidc::Attempt;
use proofline_proto::v1;
use proofline_verifier::escape;
use proofline_views::{Connection, error::in_one_line, registry};

use super::{
    cookies::{cookie, header, is_page, sent},
    oidc::Provider,
};
use crate::{
    config::{Group, SharedConfig},
    html::sentence,
    layout,
    params::{QueryParams, local},
    reader::{Person, Reader},
    session::{Session, Sessions},
};

/// The prefix keeps other hosts of the domain from setting these cookies.
const SESSION: &str = "__Host-proofline-session";
const ATTEMPT: &str = "__Host-proofline-sign-in-";
/// Set from a sign-out until the next sign-in. Meanwhile no page goes to the identity provider by
/// itself, which would sign the person in again without a question.
const SIGNED_OUT: &str = "__Host-proofline-signed-out";
const SIGNED_OUT_TTL_S: u64 = 365 * 24 * 3_600;
const ATTEMPT_TTL_S: u64 = 600;
const CALLBACK: &str = "/callback";

pub(crate) struct SignInGate {
    provider: Provider,
    issuer: String,
    groups: Vec<Group>,
    lifetime: Duration,
    connection: Connection,
}

impl SignInGate {
    /// Fails if the certificate has other roles than CONSOLE, or the identity provider cannot be
    /// used.
    pub(crate) async fn new(config: &SharedConfig, connection: Connection) -> Result<Self> {
        let provider = Provider::new(
            config.sign_in.clone(),
            format!("{}{CALLBACK}", config.origin()),
        )?;
        check_roles(&connection).await?;
        provider.begin().await?;

        let issuer = config.sign_in.issuer.clone();
        let lifetime = Duration::from_secs(config.sign_in.session_s);
        Ok(Self {
            provider,
            issuer,
            groups: config.groups.clone(),
            lifetime,
            connection,
        })
    }

    /// Returns the request's session, or the response that it gets instead of a page.
    pub(super) async fn admit(
        &self,
        request: &mut Request,
        sessions: &Sessions,
    ) -> Result<Arc<Session>, Response> {
        let session = sessions.find(&sent(request, SESSION));
        let query = QueryParams::parse(request.uri().query().unwrap_or("").as_bytes());

        let response = match (request.uri().path(), session) {
            ("/sign-in", _) => self.begin(local(query.text("next"))).await,
            (CALLBACK, _) => {
                let attempt = sent(request, &attempt_cookie(query.text("state")));
                self.finish(&query, &QueryParams::parse(attempt.as_bytes()), sessions)
                    .await
            }
            ("/sign-out", session) if request.method() == Method::POST => {
                session.inspect(|session| session.end());
                let page = layout::sign_in(
                    "Signed out",
                    "You are still signed in at your identity provider.",
                    "/sign-in",
                );
                let cookies = AppendHeaders([
                    (SET_COOKIE, cookie(SESSION, "", 0)),
                    (SET_COOKIE, cookie(SIGNED_OUT, "1", SIGNED_OUT_TTL_S)),
                ]);
                Ok((cookies, Html(page.into_string())).into_response())
            }
            (path, Some(session)) if session.only_confirms() && !path.starts_with("/confirm") => {
                let page = layout::notice(
                    "Nothing to show",
                    "You may confirm your own agents' calls here. Open the link that an agent \
                     shows you.",
                    None,
                );
                Ok((StatusCode::FORBIDDEN, Html(page.into_string())).into_response())
            }
            (_, Some(session)) => return Ok(session),
            (_, None) => Ok(unauthorized(request)),
        };

        Err(response.unwrap_or_else(|error| {
            let problem = in_one_line(&error);
            anstream::eprintln!("a sign-in failed: {}", escape(&problem));
            let page = layout::sign_in("Sign-in failed", &sentence(&problem), "/sign-in");
            (StatusCode::FORBIDDEN, Html(page.into_string())).into_response()
        }))
    }

    /// The attempt is kept in the browser, so that strangers cannot fill the console's memory.
    async fn begin(&self, next: &str) -> Result<Response> {
        let (address, attempt) = self.provider.begin().await?;

        let kept = QueryParams::single("state", &attempt.state)
            .and("nonce", attempt.nonce)
            .and("verifier", attempt.verifier)
            .and("next", next);
        let cookie = cookie(
            &attempt_cookie(&attempt.state),
            &kept.to_string(),
            ATTEMPT_TTL_S,
        );
        Ok(([(SET_COOKIE, cookie)], Redirect::to(&address)).into_response())
    }

    async fn finish(
        &self,
        callback: &QueryParams,
        kept: &QueryParams,
        sessions: &Sessions,
    ) -> Result<Response> {
        // The state in the cookie ties the callback to the browser that began the sign-in.
        let state = kept
            .get("state")
            .filter(|state| *state == callback.text("state"));
        let state = state
            .context("this sign-in began in another browser, or more than ten minutes ago")?
            .to_owned();
        if let Some(error) = callback.get("error") {
            bail!(
                "the identity provider refused: {}",
                callback.get("error_description").unwrap_or(error)
            );
        }

        let cleared = cookie(&attempt_cookie(&state), "", 0);
        let attempt = Attempt {
            state,
            nonce: kept.needed("nonce")?.to_owned(),
            verifier: kept.needed("verifier")?.to_owned(),
        };
        let identity = self
            .provider
            .finish(callback.needed("code")?, &attempt)
            .await?;

        let tenants = |is_wanted: fn(&Group) -> bool| -> Vec<String> {
            let own = self
                .groups
                .iter()
                .filter(|group| identity.groups.contains(&group.name) && is_wanted(group));
            own.flat_map(|group| group.tenants.clone())
                .collect::<std::collections::BTreeSet<_>>()
                .into_iter()
                .collect()
        };
        let all_tenants = tenants(|_| true);
        let tenant_ids = tenants(|group| !group.confirm_only);
        let content_tenant_ids = tenants(|group| group.content);
        ensure!(
            !all_tenants.is_empty(),
            "none of your groups may read a tenant: ask the console's administrator"
        );
        check_roles(&self.connection).await?;

        let name = identity.name.unwrap_or_else(|| identity.subject.clone());
        let access = v1::NamedReader {
            issuer: self.issuer.clone(),
            subject: identity.subject,
            tenant_ids,
            content_tenant_ids,
        };
        let own_calls = v1::NamedReader {
            tenant_ids: all_tenants.clone(),
            content_tenant_ids: all_tenants,
            ..access.clone()
        };
        let session = sessions.open(
            Reader::new(
                &self.connection,
                Some(Person {
                    access,
                    own_calls,
                    name,
                }),
            ),
            self.lifetime,
        )?;

        let cookies = AppendHeaders([
            (SET_COOKIE, cleared),
            (SET_COOKIE, cookie(SIGNED_OUT, "", 0)),
            (
                SET_COOKIE,
                cookie(SESSION, &session, self.lifetime.as_secs()),
            ),
        ]);
        Ok((cookies, Redirect::to(local(kept.text("next")))).into_response())
    }
}

/// Each tab has its own attempt.
fn attempt_cookie(state: &str) -> String {
    format!("{ATTEMPT}{state}")
}

/// Leads to the sign-in, and from there back to the page. A form is not sent again.
fn unauthorized(request: &Request) -> Response {
    let page = if request.method() == Method::GET {
        Some(request.uri().clone())
    } else {
        header(request, "referer").and_then(|referer| referer.parse().ok())
    };
    let next = page
        .as_ref()
        .and_then(Uri::path_and_query)
        .map_or("/", |path| local(path.as_str()));
    let address = format!("/sign-in?{}", QueryParams::single("next", next));

    // The content policy would block a redirect to the provider that follows a form.
    let is_automatic = is_page(request) && sent(request, SIGNED_OUT).is_empty();
    let onward = is_automatic.then(|| [(REFRESH, format!("0; url={address}"))]);
    let lead = if request.method().is_safe() {
        "Continue at your identity provider."
    } else {
        "Your sign-in has expired, and nothing was done."
    };
    (
        StatusCode::UNAUTHORIZED,
        onward,
        Html(layout::sign_in("Sign in", lead, &address).into_string()),
    )
        .into_response()
}

/// Whoever breaks into the console gets its certificate, which therefore must not submit other
/// commands or change the members.
async fn check_roles(connection: &Connection) -> Result<()> {
    let own = registry::own_grants(connection).await?;
    if let Some(other) = own
        .grants
        .iter()
        .find(|grant| grant.role() != v1::Role::Console)
    {
        bail!(
            "{} has the role {}, and a shared console may have only CONSOLE: request a \
             certificate with `proofline access join console`",
            own.caller,
            other.role().label()
        );
    }

    ensure!(
        !own.grants.is_empty(),
        "{} lacks the role CONSOLE: a registrar grants it with `proofline access role grant`",
        own.caller
    );
    Ok(())
}
