//! The audit events of a Kubernetes API server.

use proofline_proto::v1::{ActionVerb, OutcomeStatus};
use proofline_verifier::model::targets::is_token_id;

use crate::{
    fields::Fields,
    record::{
        Access, AuditRecord, Format, Identity, IssuedCredential, RecordError, Request, Stage,
    },
};

const CREDENTIAL: &str = "authentication.kubernetes.io/credential-id";
const ISSUED_CREDENTIAL: &str = "authentication.kubernetes.io/issued-credential-id";
const DECISION: &str = "authorization.k8s.io/decision";

/// The first three are the same in all stages of a request.
const TIMES: [&str; 4] = [
    "requestReceivedTimestamp",
    "requestReceivedTime",
    "timestamp",
    "stageTimestamp",
];

const CONTROL_PLANE: [&str; 7] = [
    "system:apiserver",
    "system:kube-controller-manager",
    "system:kube-scheduler",
    "system:kube-proxy",
    "system:cloud-controller-manager",
    "aksService",
    "hcpService",
];
const CONTROL_PLANE_PREFIXES: [&str; 2] = ["system:node:", "eks:"];

/// The first segments of the paths that every client and probe reads.
const DISCOVERY: [&str; 14] = [
    "",
    "api",
    "apis",
    "openapi",
    "swagger.json",
    "swaggerapi",
    "swagger-2.0.0.pb-v1",
    "version",
    "healthz",
    "livez",
    "readyz",
    "metrics",
    ".well-known",
    "openid",
];

/// A WebSocket opens these with GET.
const STREAMS: [&str; 3] = ["exec", "attach", "portforward"];

/// The subresources that obey `dryRun`. Others, such as `exec` and `proxy`, act in spite of it.
const DRY_SUBRESOURCES: [&str; 8] = [
    "approval",
    "binding",
    "ephemeralcontainers",
    "eviction",
    "finalize",
    "resize",
    "scale",
    "status",
];

pub(crate) fn read(event: Fields<'_>) -> Result<AuditRecord, RecordError> {
    // Any later stage may be a request's last. They all give the same event.
    if event.text("stage") == Some("RequestReceived") {
        return Ok(AuditRecord::Skipped("first stages of requests"));
    }

    let operation = event.text("verb").ok_or(RecordError::Field("verb"))?;
    let path = path(event).ok_or(RecordError::Field("objectRef or requestURI"))?;
    let verb = verb(event, operation);
    let status = status(event)?;

    // EKS names the AWS key instead, which CloudTrail shows being issued.
    let extra = event.object("user")?.member("extra");
    let credential = extra
        .member(CREDENTIAL)
        .as_text()
        .or(extra.text("accessKeyId"))
        .map(credential_id);
    let has_token = credential.as_deref().is_some_and(is_token_id);
    let user = event.text("user.username");

    let issued = event.at("annotations").member(ISSUED_CREDENTIAL).as_text();
    let issued = issued
        .filter(|_| status == OutcomeStatus::Succeeded)
        .map(|id| IssuedCredential {
            id: credential_id(id),
            source: path.clone(),
            expires_unix_ns: event.unix_ns(&["responseObject.status.expirationTimestamp"]),
        });

    let noise = match user.filter(|_| !has_token && !event.has("impersonatedUser")) {
        Some(name) if is_control_plane(event, name, verb) => Some("the platform's own requests"),
        Some(name) if is_leader_election(event, name, verb, status) => Some("leases"),
        _ => None,
    };

    Ok(AuditRecord::Request(Box::new(Request {
        format: Format::Kubernetes,
        id: event.text("auditID").unwrap_or("").to_owned(),
        unix_ns: event.unix_ns(&TIMES).ok_or(RecordError::Field(TIMES[0]))?,
        ended_unix_ns: end_of_stream(event, operation)
            .filter(|_| has_token && status == OutcomeStatus::Succeeded),
        stage: Stage::Only,
        // An access token names an agent, or a person as the ledger does already.
        identity: user.map(|name| {
            if has_token {
                Identity::Service(name.to_owned())
            } else {
                identity(name)
            }
        }),
        credential,
        impersonated: event.text("impersonatedUser.username").map(identity),
        operation: operation.to_owned(),
        status,
        noise: noise.or(is_discovery(event, &path, verb).then_some("discovery and health checks")),
        accesses: vec![Access::new(path, verb)],
        region: String::new(),
        issued,
    })))
}

/// Returns when a watch, a shell, a tunnel or a followed log has ended.
fn end_of_stream(event: Fields<'_>, operation: &str) -> Option<u64> {
    let subresource = event.text("objectRef.subresource").unwrap_or("");
    let stays_open = operation == "watch" || subresource == "log" || STREAMS.contains(&subresource);
    let is_over = event.text("stage") == Some("ResponseComplete");
    event
        .unix_ns(&["stageTimestamp"])
        .filter(|_| stays_open && is_over)
}

/// Returns `NAMESPACE/RESOURCE/NAME/SUBRESOURCE`, as far as the request has them.
fn path(event: Fields<'_>) -> Option<String> {
    let object = event.at("objectRef");
    let Some(resource) = object.text("resource") else {
        // A query may hold secrets.
        let path = event.text("requestURI")?.split('?').next()?;
        return Some(format!("-/{}", path.trim_matches('/')));
    };

    // A custom resource may have the name of a built-in one.
    let is_custom = |group: &&str| group.contains('.') && !group.ends_with(".k8s.io");
    let resource = match object.text("apiGroup").filter(is_custom) {
        Some(group) => format!("{resource}.{group}"),
        None => resource.to_owned(),
    };

    let parts = [
        object.text("namespace").or(Some("-")),
        Some(&resource),
        object.text("name"),
        object.text("subresource"),
    ];
    Some(parts.into_iter().flatten().collect::<Vec<_>>().join("/"))
}

fn verb(event: Fields<'_>, operation: &str) -> ActionVerb {
    let opens_stream = event
        .text("objectRef.subresource")
        .is_some_and(|it| STREAMS.contains(&it));
    match operation {
        "get" | "list" | "watch" | "head" if !opens_stream => ActionVerb::ResourceRead,
        _ if is_dry_run(event, operation) => ActionVerb::ResourceRead,
        "delete" | "deletecollection" => ActionVerb::ResourceDelete,
        _ => ActionVerb::ResourceWrite,
    }
}

fn is_dry_run(event: Fields<'_>, operation: &str) -> bool {
    let subresource = event.text("objectRef.subresource");
    let obeys = event.has("objectRef.resource")
        && subresource.is_none_or(|it| DRY_SUBRESOURCES.contains(&it));
    let query = event.text("requestURI").and_then(|it| it.split_once('?'));

    obeys
        && match operation {
            "create" | "update" | "patch" => {
                query.is_some_and(|(_, query)| query.split('&').any(|it| it == "dryRun=All"))
            }
            // The server ignores the query of a deletion that has a body.
            "delete" | "deletecollection" => event.text("requestObject.dryRun") == Some("All"),
            _ => false,
        }
}

fn status(event: Fields<'_>) -> Result<OutcomeStatus, RecordError> {
    const CODE: &str = "responseStatus.code";

    Ok(match event.number(CODE) {
        Some(401 | 403) => OutcomeStatus::Denied,
        Some(400..) => OutcomeStatus::Failed,
        Some(100..) => OutcomeStatus::Succeeded,
        None if event.has(CODE) => return Err(RecordError::Field(CODE)),
        _ if event.at("annotations").member(DECISION).as_text() == Some("forbid") => {
            OutcomeStatus::Denied
        }
        _ => OutcomeStatus::Unknown,
    })
}

fn credential_id(logged: &str) -> String {
    logged.strip_prefix("JTI=").unwrap_or(logged).to_owned()
}

fn identity(name: &str) -> Identity {
    if name.starts_with("system:") {
        Identity::Service(name.to_owned())
    } else {
        Identity::User(name.to_owned())
    }
}

/// An agent may mint a token for a controller's account, so only the routine of those is noise.
fn is_control_plane(event: Fields<'_>, user: &str, verb: ActionVerb) -> bool {
    if CONTROL_PLANE.contains(&user) || CONTROL_PLANE_PREFIXES.iter().any(|it| user.starts_with(it))
    {
        return true;
    }

    user.starts_with("system:serviceaccount:kube-system:")
        && match event.text("objectRef.resource") {
            Some("secrets") => false,
            Some("leases" | "events" | "tokenreviews" | "subjectaccessreviews") => true,
            _ => {
                verb == ActionVerb::ResourceRead
                    || event.text("objectRef.subresource") == Some("status")
            }
        }
}

/// Every operator renews its lease every few seconds.
fn is_leader_election(
    event: Fields<'_>,
    user: &str,
    verb: ActionVerb,
    status: OutcomeStatus,
) -> bool {
    user.starts_with("system:serviceaccount:")
        && event.text("objectRef.apiGroup") == Some("coordination.k8s.io")
        && event.text("objectRef.resource") == Some("leases")
        && verb != ActionVerb::ResourceDelete
        && status != OutcomeStatus::Denied
}

fn is_discovery(event: Fields<'_>, path: &str, verb: ActionVerb) -> bool {
    if let Some(resource) = event.text("objectRef.resource") {
        return resource.starts_with("selfsubject");
    }

    // A longer path names a resource, although the event has lost its `objectRef`.
    let segments: Vec<_> = path.split('/').skip(1).collect();
    verb == ActionVerb::ResourceRead
        && match segments.as_slice() {
            ["api", _, _, ..] | ["apis", _, _, _, ..] | [] => false,
            [first, ..] => DISCOVERY.contains(first),
        }
}
