//! The HTTP routes. A GET only reads, unless it carries a signed command; forms are posted and
//! redirect to a page.

use proofline_views::passkey::SIGNED_PARAMETER;
use std::{convert::Infallible, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, anyhow};
use axum::{
    Router,
    body::Bytes,
    extract::{FromRequestParts, Request},
    http::{
        StatusCode, Uri,
        header::{CONTENT_DISPOSITION, CONTENT_TYPE},
        request::Parts,
    },
    middleware,
    response::{
        Html, IntoResponse as _, Redirect, Response, Sse,
        sse::{Event, KeepAlive},
    },
    routing::{get, post},
};
use futures::{StreamExt as _, stream};
use multer::{Constraints, Multipart, SizeLimit};
use tokio::time::{sleep, timeout};

use crate::{
    auth::{self, AuthGate},
    confirm,
    context::{ConsoleState, RequestContext},
    export, layout,
    params::{QueryParams, local},
    reader::{Flash, random_id},
    screens,
    session::Session,
    sign,
    view::ViewHandle,
};

/// After this long a page is sent partly loaded. The rest follows as updates, or through a link.
const FIRST_VIEW_AFTER: Duration = Duration::from_millis(200);
const REST_WITHIN: Duration = Duration::from_secs(30);
const UPDATE_EVERY: Duration = Duration::from_millis(150);
const UPLOAD_BYTES_MAX: u64 = 1 << 20;
const RECEIVED_BYTES_MAX: usize = 64 << 20;

/// A request that `auth` has admitted.
struct Site {
    console: Arc<ConsoleState>,
    session: Arc<Session>,
}

impl FromRequestParts<Arc<ConsoleState>> for Site {
    type Rejection = StatusCode;

    async fn from_request_parts(
        parts: &mut Parts,
        console: &Arc<ConsoleState>,
    ) -> Result<Self, StatusCode> {
        Ok(Self {
            console: Arc::clone(console),
            session: parts.extensions.remove().ok_or(StatusCode::UNAUTHORIZED)?,
        })
    }
}

pub(crate) fn routes(gate: Arc<AuthGate>, console: ConsoleState) -> Router {
    let fixed = |kind: &'static str, text: &'static str| {
        get(move || async move { ([(CONTENT_TYPE, kind)], text) })
    };
    Router::new()
        .route(
            "/static/style.css",
            fixed(
                "text/css; charset=utf-8",
                include_str!("../static/style.css"),
            ),
        )
        .route(
            "/static/live.js",
            fixed(
                "text/javascript; charset=utf-8",
                include_str!("../static/live.js"),
            ),
        )
        .route(
            "/static/icon.svg",
            fixed("image/svg+xml", include_str!("../static/icon.svg")),
        )
        .route("/live", get(live))
        .route("/file", get(file).post(upload))
        .route("/sign", post(signed))
        .route("/signed", get(returned))
        .route("/confirm", get(confirmation))
        .route("/confirmed", get(confirmed))
        .route("/content", post(content))
        .route("/export", post(exported))
        .route("/", get(page))
        .route("/{page}", get(page))
        .layer(middleware::from_fn_with_state(gate, auth::guard))
        .with_state(Arc::new(console))
}

impl Site {
    fn visit(&self, uri: &Uri) -> RequestContext {
        self.context(uri.path(), uri.query().unwrap_or_default().as_bytes())
    }

    fn context(&self, path: &str, fields: &[u8]) -> RequestContext {
        RequestContext::new(
            &self.console,
            &self.session.reader,
            path,
            QueryParams::parse(fields),
        )
    }

    fn view(&self, at: &RequestContext) -> Option<Arc<ViewHandle>> {
        self.session.view(at.query.text("view"))
    }
}

fn failed(at: &RequestContext, status: StatusCode, title: &str, error: anyhow::Error) -> Response {
    (
        status,
        Html(layout::failure(at, title, at.error(&error)).into_string()),
    )
        .into_response()
}

async fn page(site: Site, uri: Uri) -> Response {
    let mut at = site.visit(&uri);
    let ours = &site.console.connection.profile.origin;
    if let Some(theirs) = at.query.get("ledger").filter(|theirs| theirs != ours) {
        let error = anyhow!(
            "the link is for the ledger {theirs}, and this console shows {ours}. Use a console \
             with a profile of the other ledger"
        );
        return failed(
            &site.visit(&Uri::default()),
            StatusCode::CONFLICT,
            "This console shows another ledger",
            error,
        );
    }

    let Some(open) = screens::at(&at.path) else {
        return failed(
            &at,
            StatusCode::NOT_FOUND,
            "Page not found",
            anyhow!("the console has no page at this address"),
        );
    };

    let found = at.find_tenant().await;
    let id = random_id();
    if found.is_ok() && at.is_forbidden(&at.roles) {
        // A tenant that does not exist gets the same response.
        let own = RequestContext {
            roles: at.roles,
            ..site.visit(&Uri::default())
        };
        return failed(
            &own,
            StatusCode::FORBIDDEN,
            "Access denied",
            anyhow!("none of your groups may read that tenant"),
        );
    }

    // These two pages are of use without a tenant.
    let is_tenant_optional =
        matches!(at.path.as_str(), "/cluster" | "/command") && at.reader.person.is_none();
    let id = if is_tenant_optional {
        id
    } else {
        found.and(id)
    };
    match id {
        Ok(id) => at.view = id,
        Err(error) => {
            return failed(
                &at,
                StatusCode::SERVICE_UNAVAILABLE,
                "Console unavailable",
                error,
            );
        }
    }

    let existing = site
        .view(&at)
        .filter(|view| view.visit.refresh_address() == at.refresh_address());
    let (view, within) = match existing {
        Some(view) => (view, REST_WITHIN),
        None => (site.session.keep(open(at.clone())), FIRST_VIEW_AFTER),
    };
    at.view.clone_from(&view.visit.view);
    at.connection = Arc::clone(&view.visit.connection);

    // After the timeout the page is sent as far as it has loaded.
    drop(
        timeout(
            within,
            view.status.clone().wait_for(|status| status.is_loaded),
        )
        .await,
    );
    Html(view.render(&at).into_string()).into_response()
}

/// Sends the whole page again whenever it has changed.
async fn live(site: Site, uri: Uri) -> Response {
    let request = site.visit(&uri);
    let Some(view) = site.view(&request) else {
        return StatusCode::GONE.into_response();
    };

    let at = RequestContext {
        query: request.query,
        flash: request.flash,
        ..view.visit.clone()
    };
    let mut status = view.status.clone();
    status.mark_changed();

    let updates = stream::unfold(
        (view.watch(), at, status, String::new()),
        |(watcher, at, mut status, sent)| async move {
            loop {
                let pause = if sent.is_empty() {
                    Duration::ZERO
                } else {
                    UPDATE_EVERY
                };
                sleep(pause).await;
                status.changed().await.ok()?;
                let page = watcher.0.render(&at).into_string();
                if page != sent {
                    let event =
                        Event::default().data(serde_json::Value::from(page.as_str()).to_string());
                    return Some((Ok::<_, Infallible>(event), (watcher, at, status, page)));
                }
            }
        },
    );

    Sse::new(updates.take_until(async move { site.session.ended().await }))
        .keep_alive(KeepAlive::default())
        .into_response()
}

fn attachment(name: &str, bytes: Bytes) -> Response {
    let harmless = |letter: char| {
        if letter.is_alphanumeric() || letter == '.' {
            letter
        } else {
            '-'
        }
    };
    let name = String::from_iter(name.chars().map(harmless));
    let encoded = String::from_iter(form_urlencoded::byte_serialize(name.as_bytes()));
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (
            CONTENT_DISPOSITION,
            if encoded == name {
                format!("attachment; filename=\"{name}\"")
            } else {
                format!("attachment; filename*=UTF-8''{encoded}")
            },
        ),
    ];
    (headers, bytes).into_response()
}

async fn file(site: Site, uri: Uri) -> Response {
    let at = site.visit(&uri);
    match at.flash.file.clone() {
        Some(bytes) => attachment(&format!("{}.command", at.query.text("name")), bytes),
        None => failed(
            &at,
            StatusCode::GONE,
            "File expired",
            anyhow!("the console no longer has this file: sign the command again"),
        ),
    }
}

/// Redirects to the result of a form, or back to the form with the error.
fn onward(at: &RequestContext, done: Result<(String, Flash)>) -> Response {
    let (address, flash) = done.unwrap_or_else(|error| {
        let typed = at
            .query
            .without(&["passphrase", "command", "query", "back", SIGNED_PARAMETER]);
        (
            local(at.query.text("back")).to_owned(),
            Flash {
                message: Some(Err(at.error(&error).text)),
                typed,
                file: at.flash.file.clone(),
            },
        )
    });

    let (path, query) = address.split_once('?').unwrap_or((&address, ""));
    match at.reader.keep(flash) {
        Ok(id) => {
            let kept = QueryParams::parse(query.as_bytes()).without(&["flash"]);
            Redirect::to(&format!("{path}?{}", kept.and("flash", id))).into_response()
        }
        Err(error) => failed(
            at,
            StatusCode::INTERNAL_SERVER_ERROR,
            "The result cannot be shown",
            error,
        ),
    }
}

async fn signed(site: Site, form: Bytes) -> Response {
    let at = site.context("/", &form);
    if at.reader.person.is_none() {
        return onward(&at, sign::submit(&at).await);
    }
    sign::passkey_link(&at).await.map_or_else(
        |error| onward(&at, Err(error)),
        |link| Redirect::to(&link).into_response(),
    )
}

/// The signing page is on another site, which cannot post here. The signature authorizes the
/// command, and its nonce makes it count once.
async fn returned(site: Site, uri: Uri) -> Response {
    let at = site.visit(&uri);
    if at.query.get(SIGNED_PARAMETER).is_none() {
        return onward(&at, Err(anyhow!("cancelled: nothing was signed")));
    }
    onward(
        &at,
        sign::submit_returned(&at)
            .await
            .context("the command was not accepted"),
    )
}

async fn confirmation(site: Site, uri: Uri) -> Response {
    confirm::respond(confirm::offer(&site.visit(&uri)).await)
}

async fn confirmed(site: Site, uri: Uri) -> Response {
    confirm::respond(confirm::submit(&site.visit(&uri)).await)
}

async fn content(site: Site, form: Bytes) -> Response {
    let at = site.context("/", &form);
    let Some(view) = site.view(&at) else {
        return onward(
            &at,
            Err(anyhow!(
                "the page had expired, and was loaded again: click once more"
            )),
        );
    };

    // A slow read arrives as an update of the page.
    match timeout(REST_WITHIN, view.read_content()).await {
        Ok(Err(error)) => onward(&at, Err(error.context("nothing was read"))),
        Ok(Ok(())) | Err(_) => Redirect::to(local(at.query.text("back"))).into_response(),
    }
}

async fn exported(site: Site, form: Bytes) -> Response {
    let at = site.context("/", &form);
    match export::file(&at).await {
        Ok((name, bytes)) => attachment(&name, bytes.into()),
        Err(error) => onward(&at, Err(error.context("nothing was exported"))),
    }
}

/// Stores an uploaded file for the page that sent it.
async fn upload(site: Site, request: Request) -> Response {
    let at = site.visit(request.uri());
    let (parts, body) = request.into_parts();

    let read = async {
        let content_type = parts
            .headers
            .get(CONTENT_TYPE)
            .context("the form has no type")?;
        let boundary = multer::parse_boundary(content_type.to_str()?)?;
        let limit = Constraints::new().size_limit(SizeLimit::new().whole_stream(UPLOAD_BYTES_MAX));

        // A browser shows the response only if it could send its whole request.
        let whole = axum::body::to_bytes(body, RECEIVED_BYTES_MAX).await;
        let mut form = Multipart::with_constraints(stream::iter([whole]), boundary, limit);
        let file = form
            .next_field()
            .await?
            .context("the form has no file")?
            .bytes()
            .await?;

        anyhow::Ok((
            local(at.query.text("back")).to_owned(),
            Flash {
                file: Some(file),
                ..Flash::default()
            },
        ))
    };

    onward(
        &at,
        read.await
            .context("the file was not read; it may have at most 1 MiB"),
    )
}
