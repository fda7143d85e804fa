//! Reads headers and cookies of a request.

use axum::{
    extract::Request,
    http::{Method, header::COOKIE},
};

pub(super) fn header<'a>(request: &'a Request, name: &str) -> Option<&'a str> {
    request
        .headers()
        .get(name)
        .map(|value| value.to_str().unwrap_or_default())
}

/// Returns whether a browser navigates to a page.
pub(super) fn is_page(request: &Request) -> bool {
    request.method() == Method::GET
        && header(request, "accept").is_some_and(|accept| accept.starts_with("text/html"))
}

/// Returns a cookie's value, or nothing.
pub(super) fn sent(request: &Request, name: &str) -> String {
    // Cookies of other servers on this host are sent too, in any encoding. HTTP/2 may send a header
    // for each.
    let mut headers = request
        .headers()
        .get_all(COOKIE)
        .iter()
        .map(|value| String::from_utf8_lossy(value.as_bytes()));
    let find = |all: &str| {
        all.split(';').find_map(|cookie| {
            Some(
                cookie
                    .trim()
                    .strip_prefix(name)?
                    .strip_prefix('=')?
                    .to_owned(),
            )
        })
    };
    headers.find_map(|all| find(&all)).unwrap_or_default()
}

/// `Lax`, because the link in an alert comes from another site.
pub(super) fn cookie(name: &str, value: &str, seconds: u64) -> String {
    let secure = if name.starts_with("__Host-") {
        "; Secure"
    } else {
        ""
    };
    format!("{name}={value}; Max-Age={seconds}; Path=/; HttpOnly; SameSite=Lax{secure}")
}
