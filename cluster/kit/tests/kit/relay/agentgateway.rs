//! The relay answers agentgateway's checks.

use std::fs;

use proofline_cluster::TENANT;
use proofline_kit::prelude::*;
use prost::Message;
use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

use super::RelayFixture;

/// What agentgateway sends before and after a call.
#[derive(Clone, PartialEq, Message)]
struct Check {
    #[prost(string, repeated, tag = "1")]
    service_names: Vec<String>,
    #[prost(string, tag = "2")]
    method: String,
    #[prost(message, optional, tag = "3")]
    metadata_context: Option<prost_types::Struct>,
    #[prost(bytes = "vec", tag = "4")]
    message: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct CheckResponse {
    #[prost(message, optional, tag = "1")]
    pass: Option<()>,
    #[prost(message, optional, tag = "3")]
    error: Option<Refusal>,
    #[prost(message, optional, tag = "4")]
    header_mutation: Option<Mutation>,
}

#[derive(Clone, PartialEq, Message)]
struct Refusal {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    reason: String,
}

#[derive(Clone, PartialEq, Message)]
struct Mutation {
    #[prost(message, repeated, tag = "1")]
    set: Vec<Header>,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

async fn check(
    relayed: &RelayFixture,
    path: &'static str,
    metadata: &[(&str, &str)],
    message: &Value,
) -> CheckResponse {
    let text = |value: &str| prost_types::Value {
        kind: Some(prost_types::value::Kind::StringValue(value.to_owned())),
    };
    let fields = metadata
        .iter()
        .map(|(key, value)| ((*key).to_owned(), text(value)))
        .collect();
    let mut request = tonic::Request::new(Check {
        service_names: vec!["crm".to_owned()],
        method: "tools/call".to_owned(),
        metadata_context: Some(prost_types::Struct { fields }),
        message: message.to_string().into_bytes(),
    });
    let token = fs::read_to_string(&relayed.token).unwrap();
    request.metadata_mut().insert(
        "authorization",
        format!("Bearer {}", token.trim()).parse().unwrap(),
    );
    let channel = Channel::from_shared(format!("http://{}", relayed.address))
        .unwrap()
        .connect()
        .await
        .unwrap();
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let codec = ProstCodec::<Check, CheckResponse>::default();
    grpc.unary(request, http::uri::PathAndQuery::from_static(path), codec)
        .await
        .unwrap()
        .into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn agentgateway_authorizes_and_reports_calls() {
    const BEFORE: &str = "/agentgateway.dev.ext_mcp.ExtMcp/CheckRequest";
    const AFTER: &str = "/agentgateway.dev.ext_mcp.ExtMcp/CheckResponse";
    let relayed = RelayFixture::ruled("");
    let session = ("proofline-session", "run-1");
    let params = |tool: &str| json!({ "name": tool, "arguments": { "customer": 7 } });
    let refused = check(&relayed, BEFORE, &[session], &params("drop")).await;
    let error = refused.error.unwrap();
    assert!(
        refused.pass.is_none() && error.code == 1 && error.reason.contains("no-drop"),
        "{error:?}"
    );

    let allowed = check(&relayed, BEFORE, &[session], &params("search")).await;
    assert!(allowed.pass.is_some() && allowed.error.is_none());
    assert_eq!(relayed.kit.unresolved(), 1);
    let header = allowed.header_mutation.unwrap().set.remove(0);
    let question = String::from_utf8(header.value).unwrap();
    let result = json!({ "content": [{ "type": "text", "text": "done" }] });
    assert!(
        check(
            &relayed,
            AFTER,
            &[session, (header.key.as_str(), question.as_str())],
            &result
        )
        .await
        .pass
        .is_some()
    );
    relayed
        .until("the outcome is in the log", |it| it.kit.unresolved() == 0)
        .await;

    let refund = async || check(&relayed, BEFORE, &[session], &params("refund")).await;
    let reason = refund().await.error.unwrap().reason;
    assert_eq!(
        refund().await.error.unwrap().reason,
        reason,
        "a second try names the approval that waits"
    );
    let (_, behind) = reason.split_once("approval grant ").unwrap();
    let intent: String = behind.chars().take_while(char::is_ascii_digit).collect();
    let signer = relayed.kit.signer("rita");
    relayed.kit.json(&[
        "approval", "grant", &intent, "--tenant", TENANT, "--reason", "a test", "--signer", &signer,
    ]);
    assert!(
        refund().await.pass.is_some(),
        "the same call goes through once it is granted"
    );
    assert!(refund().await.error.is_some(), "and once only");
}
