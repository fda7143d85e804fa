//! The audit entries of Vault, and of OpenBao.

use proofline_proto::{
    units::SECOND_NS,
    v1::{ActionVerb, OutcomeStatus},
};

use crate::{
    fields::Fields,
    record::{
        Access, AuditRecord, Format, Identity, IssuedCredential, RecordError, Request, Stage,
    },
};

/// A display name begins with the mount of its login. These are for machines.
const SERVICE_MOUNTS: [&str; 9] = [
    "root",
    "token",
    "approle",
    "jwt",
    "kubernetes",
    "aws",
    "azure",
    "gcp",
    "cert",
];

const OWN_TOKEN: [&str; 4] = [
    "auth/token/lookup-self",
    "auth/token/renew-self",
    "auth/token/revoke-self",
    "sys/capabilities-self",
];

const REFUSALS: [&str; 4] = [
    "permission denied",
    "invalid token",
    "missing client token",
    "bad token",
];

pub(crate) fn read(entry: Fields<'_>) -> Result<AuditRecord, RecordError> {
    let id = entry.text("request.id").unwrap_or("");
    let stage = match (entry.text("type") == Some("request"), may_end_log(entry)) {
        (true, false) => return Ok(AuditRecord::Skipped("first stages of requests")),
        (true, true) => Stage::Request(id.to_owned()),
        (false, true) => Stage::Response(id.to_owned()),
        (false, false) => Stage::Only,
    };

    let unix_ns = entry.unix_ns(&["time"]).ok_or(RecordError::Field("time"))?;
    let operation = entry
        .text("request.operation")
        .ok_or(RecordError::Field("request.operation"))?;
    let path = entry
        .text("request.path")
        .ok_or(RecordError::Field("request.path"))?
        .trim_matches('/');
    let namespace = entry.text("request.namespace.path").unwrap_or("");
    let resource = format!("{namespace}{}", without_names(path));

    // A renewal also returns a token, which is not new.
    let token = entry.text("response.auth.client_token");
    let wrapper = entry.text("response.wrap_info.token");
    let is_wrapped_login =
        wrapper.is_some() && is_auth_method(path) && path.split('/').nth(2) == Some("login");
    let is_login = is_wrapped_login
        || (token.is_some() && (is_auth_method(path) || path == "sys/mfa/validate"));
    let creates = path.starts_with("auth/token/create") || path == "sys/wrapping/unwrap";
    let new_token = token.filter(|_| is_login || creates).or(wrapper);
    let new_lease = entry
        .text("response.secret.lease_id")
        .filter(|_| !path.starts_with("sys/"));
    let lifetime_s = entry.number("response.auth.token_ttl").filter(|it| *it > 0);
    let issued = new_token.or(new_lease).map(|id| IssuedCredential {
        id: id.to_owned(),
        source: resource.clone(),
        expires_unix_ns: lifetime_s.map(|it| unix_ns.saturating_add(it.saturating_mul(SECOND_NS))),
    });

    let (name, credential) = if is_login {
        (
            entry.first_text(&["response.auth.display_name", "auth.display_name"]),
            login_token_id(entry, path),
        )
    } else {
        // Where both exist, only the first is the digest that the login gave.
        (
            entry.text("auth.display_name"),
            entry.first_text(&["auth.client_token", "request.client_token"]),
        )
    };

    let noise = match path {
        _ if OWN_TOKEN.contains(&path) => Some("requests about the caller's own token"),
        _ if path.starts_with("sys/internal/ui/") || operation == "help" => {
            Some("discovery and health checks")
        }
        _ => None,
    };

    let status = match (status(entry, path), &stage) {
        (OutcomeStatus::Succeeded, Stage::Request(_)) => OutcomeStatus::Unknown,
        (status, _) => status,
    };
    let access = Access::new(resource, verb(entry, operation, path));

    Ok(AuditRecord::Request(Box::new(Request {
        ended_unix_ns: None,
        format: Format::Vault,
        id: id.to_owned(),
        unix_ns,
        stage,
        identity: name.map(identity),
        credential: credential.map(str::to_owned),
        impersonated: None,
        operation: operation.to_owned(),
        status,
        accesses: Vec::from_iter((!is_login).then_some(access)),
        region: String::new(),
        issued,
        noise,
    })))
}

/// Vault logs no response to a seal or a step-down, and none to the audit device that it disables.
fn may_end_log(entry: Fields<'_>) -> bool {
    let path = entry.text("request.path").map(|it| it.trim_matches('/'));
    match (entry.text("request.operation"), path) {
        (Some("update"), Some("sys/seal" | "sys/step-down")) => true,
        (Some("delete"), Some(path)) => path.starts_with("sys/audit/"),
        _ => false,
    }
}

fn verb(entry: Fields<'_>, operation: &str, path: &str) -> ActionVerb {
    match operation {
        "read" | "list" | "scan" | "header" | "help" => ActionVerb::ResourceRead,
        "delete" => ActionVerb::ResourceDelete,
        _ if deletes_versions(entry, path) => ActionVerb::ResourceDelete,
        _ => ActionVerb::ResourceWrite,
    }
}

/// `vault kv destroy` and `vault kv delete -versions` are updates of a path below the mount.
fn deletes_versions(entry: Fields<'_>, path: &str) -> bool {
    let namespace = entry.text("request.namespace.path").unwrap_or("");
    let mount = entry.text("request.mount_point");
    let below_mount = mount
        .and_then(|it| {
            path.strip_prefix(it)
                .or_else(|| path.strip_prefix(it.strip_prefix(namespace)?))
        })
        .or(path.split_once('/').map(|(_, rest)| rest));

    // In version 1 of the engine, a secret may have such a path.
    entry.text("request.mount_type").is_none_or(|it| it == "kv")
        && below_mount.is_some_and(|it| it.starts_with("destroy/") || it.starts_with("delete/"))
        && (entry.has("request.data.versions") || !entry.has("request.data"))
}

/// Only a login with a JWT vouches for `jti`. Elsewhere, a caller chooses a token's metadata.
fn login_token_id<'a>(entry: Fields<'a>, path: &str) -> Option<&'a str> {
    let method = entry
        .first_text(&["request.mount_type", "response.mount_type"])
        .or(path.split('/').nth(1));
    let field = match entry.text("response.auth.client_token") {
        Some(_) => "response.auth.metadata.jti",
        // A wrapped response hides the login's result.
        None => "auth.metadata.jti",
    };
    entry
        .text(field)
        .filter(|_| matches!(method, Some("jwt" | "oidc")))
}

fn is_auth_method(path: &str) -> bool {
    path.starts_with("auth/") && !path.starts_with("auth/token/")
}

/// Cuts off the user of a login, and the token that older clients put into the path.
fn without_names(path: &str) -> String {
    let segments: Vec<_> = path.split('/').collect();
    let kept = match segments.as_slice() {
        ["auth", "token", "create" | "roles", ..] => None,
        ["auth", "token", ..] => Some(2),
        ["auth", ..] => segments.iter().position(|it| *it == "login"),
        _ => None,
    };
    kept.and_then(|last| segments.get(..=last))
        .unwrap_or(&segments)
        .join("/")
}

fn status(entry: Fields<'_>, path: &str) -> OutcomeStatus {
    let error = entry.text("error");
    // A backend's error is in the data, where a secret may have a key of that name too.
    let data = entry.at("response.data").0.as_object();
    let has_failed =
        error.is_some() || data.is_some_and(|it| it.len() == 1 && it.contains_key("error"));

    let is_login = is_auth_method(path) && path.split('/').any(|it| it == "login");
    let is_refusal = error.is_some_and(|text| REFUSALS.iter().any(|it| text.contains(it)));
    match (has_failed, is_login || is_refusal) {
        (false, _) => OutcomeStatus::Succeeded,
        (true, true) => OutcomeStatus::Denied,
        (true, false) => OutcomeStatus::Failed,
    }
}

fn identity(name: &str) -> Identity {
    match name.split('-').next() {
        Some(mount) if SERVICE_MOUNTS.contains(&mount) => Identity::Service(name.to_owned()),
        _ => Identity::User(name.to_owned()),
    }
}
