//! Checks that `openapi.yaml` matches the code.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tower::ServiceExt as _;

use super::*;
use crate::{
    identity::{caller::RequestOrigin, registry::CallerRegistry, tokens::TokenVerifier},
    ingress::{http::EventsRequest, mcp::UpstreamServers},
    protocol::{
        request::{
            AuthorizationRequest, EventReport, OutcomeReport, Payload, ReportedStatus,
            SignInRequest, read,
        },
        response::{AccessToken, AuthorizationResponse, Finding, Verdict},
    },
};

fn contract() -> Value {
    serde_saphyr::from_str(CONTRACT).unwrap()
}

fn keys(object: &Value) -> BTreeSet<String> {
    object.as_object().unwrap().keys().cloned().collect()
}

/// What the schema of this name allows: members or words.
fn described(schema: &str) -> BTreeSet<String> {
    let of = &contract()["components"]["schemas"][schema];
    match of["enum"].as_array() {
        Some(words) => words
            .iter()
            .map(|word| word.as_str().unwrap().to_owned())
            .collect(),
        None => keys(&of["properties"]),
    }
}

/// What a type takes: serde lists it when it is given something else.
fn taken<T: DeserializeOwned>(other: &str) -> BTreeSet<String> {
    let error = serde_json::from_str::<T>(other).err().unwrap().to_string();
    let (_, listed) = error.split_once("expected").unwrap();
    listed
        .split('`')
        .skip(1)
        .step_by(2)
        .map(str::to_owned)
        .collect()
}

async fn status(method: &Method, path: &str) -> StatusCode {
    let (identities, mcp) = (
        TokenVerifier::new(&[]).unwrap(),
        UpstreamServers::new(&[]).unwrap(),
    );
    let relay = Relay {
        bodies: Default::default(),
        unserved: Default::default(),
        certificate: None,
        callers: CallerRegistry::default(),
        tenants: BTreeMap::new(),
        identities,
        mcp,
    };
    let routes = routes(Arc::new(relay))
        .layer(Extension(AllowedHosts::default()))
        .layer(Extension(ingress::WaitPlaces(
            crate::fair_share::FairShare::new(2),
        )))
        .layer(Extension(RequestOrigin::Network));
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, "localhost")
        .body(Body::empty())
        .unwrap();
    routes.oneshot(request).await.unwrap().status()
}

#[tokio::test]
async fn every_route_is_documented_and_responds() {
    let contract = contract();
    assert_eq!(
        keys(&contract["paths"]),
        paths().iter().map(|(path, _)| (*path).to_owned()).collect()
    );
    for (path, methods) in contract["paths"].as_object().unwrap() {
        for method in methods
            .as_object()
            .unwrap()
            .keys()
            .filter(|it| *it != "parameters")
        {
            let found = status(
                &method.to_uppercase().parse().unwrap(),
                &path.replace("{id}", "q-1").replace("{tenant}", "acme"),
            )
            .await;
            let expected = if path == "/v1/health" || path == "/v1/login" {
                StatusCode::OK
            } else if path.starts_with("/issuers/") {
                StatusCode::NOT_FOUND
            } else {
                StatusCode::UNAUTHORIZED
            };
            assert_eq!(found, expected, "{method} {path}");
        }
    }
    assert_eq!(
        status(&Method::DELETE, "/v1/ask").await,
        StatusCode::NOT_FOUND
    );
}

#[test]
fn every_field_and_enum_value_is_documented() {
    let other = r#"{"?": 1}"#;
    assert_eq!(taken::<AuthorizationRequest>(other), described("Question"));
    assert_eq!(taken::<OutcomeReport>(other), described("Outcome"));
    assert_eq!(taken::<Payload>(other), described("Payload"));
    assert_eq!(taken::<SignInRequest>(other), described("SignIn"));
    assert_eq!(taken::<EventsRequest>(other), described("Events"));
    assert_eq!(taken::<ErrorCode>("\"?\""), described("Word"));
    let listed = |of: &Value| {
        of["enum"]
            .as_array()
            .unwrap()
            .iter()
            .map(|word| word.as_str().unwrap().to_owned())
            .collect()
    };
    let schemas = &contract()["components"]["schemas"];
    assert_eq!(
        taken::<Verdict>("\"?\""),
        listed(&schemas["Answer"]["properties"]["verdict"])
    );
    assert_eq!(
        taken::<ReportedStatus>("\"?\""),
        listed(&schemas["Outcome"]["properties"]["status"])
    );

    let text = Some("x".to_owned());
    let answer = AuthorizationResponse {
        id: "q".to_owned(),
        go: true,
        verdict: Verdict::Allow,
        message: String::new(),
        explanation: text.clone(),
        why: vec![Finding {
            rule: String::new(),
            severity: String::new(),
        }],
        index: text.clone(),
        contained: text.clone(),
        wait: text.clone(),
        sign_in: text.clone(),
        approval: Some(String::new()),
        grant: text.clone(),
        approvers: text.clone(),
        confirm: text.clone(),
        awaits_confirmation: false,
        token: text.clone().map(AccessToken),
        token_error: text,
    };
    assert_eq!(
        keys(&serde_json::to_value(answer).unwrap()),
        described("Answer")
    );
}

#[test]
fn every_problem_cause_is_documented() {
    use crate::storage::fault::FaultCause;

    let described = &contract()["components"]["schemas"]["Health"]["properties"]["problems"]["items"]
        ["properties"]["cause"]["enum"];
    let mut causes = Vec::from(FaultCause::ALL.map(FaultCause::name));
    causes.push("certificate_invalid");
    assert_eq!(*described, json!(causes));
}

#[test]
fn documented_event_fields_are_not_in_body() {
    let whole = json!({
        "id": "e", "session": "s", "parent_session": "p", "agent": "a", "subject": "u", "observed": "2026-03-02T12:00:00Z", "payloads": [],
        "prompt": "p", "arguments": {}, "result": "r", "purpose": "p", "credential": "c", "definition": {},
    });
    assert_eq!(keys(&whole), described("Event"));
    assert!(
        read::<EventReport>(whole.to_string().as_bytes())
            .unwrap()
            .body
            .is_empty()
    );
}
