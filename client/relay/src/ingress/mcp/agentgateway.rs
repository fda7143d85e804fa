//! The `ExtMcp` gRPC service, which agentgateway calls before a tool call and with its result. Only
//! the message fields in use are declared.
//!
//! The second request does not identify its call. So the response to the first sets a header with
//! the authorization request's id, and the gateway's configuration sends that header back as
//! metadata.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use axum::{Router, body::Bytes, http::HeaderMap};
use prost::Message;
use serde_json::Value;

use super::{
    client::McpClient,
    message::{McpCall, case_error, members},
    outcome::CallProgress,
    streamable::client_from_headers,
};
use crate::{
    identity::caller::RequestOrigin,
    ingress::{
        Relay,
        grpc::{self, GrpcCall},
    },
    protocol::{
        json_scan::RawObject,
        request::{invalid_json, read, without_boms},
        response::ApiError,
    },
};

const CHECK_REQUEST: &str = "/agentgateway.dev.ext_mcp.ExtMcp/CheckRequest";
const CHECK_RESPONSE: &str = "/agentgateway.dev.ext_mcp.ExtMcp/CheckResponse";
/// The header with the id of a call's authorization request.
const REQUEST_ID_HEADER: &str = "proofline-question";
const PERMISSION_DENIED: i32 = 1;

/// `McpRequest`
#[derive(Clone, PartialEq, Message)]
struct McpRequest {
    #[prost(string, repeated, tag = "1")]
    service_names: Vec<String>,
    #[prost(string, tag = "2")]
    method: String,
    #[prost(message, optional, tag = "3")]
    metadata_context: Option<Metadata>,
    #[prost(bytes = "vec", tag = "4")]
    mcp_request: Vec<u8>,
    #[prost(message, repeated, tag = "5")]
    headers: Vec<Header>,
}

/// `McpResponse`
#[derive(Clone, PartialEq, Message)]
struct McpResponse {
    #[prost(string, repeated, tag = "1")]
    service_names: Vec<String>,
    #[prost(string, tag = "2")]
    method: String,
    #[prost(message, optional, tag = "3")]
    metadata_context: Option<Metadata>,
    #[prost(bytes = "vec", tag = "4")]
    mcp_response: Vec<u8>,
}

/// `google.protobuf.Struct`, of which only string values are read.
#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(map = "string, message", tag = "1")]
    fields: HashMap<String, StringValue>,
}

#[derive(Clone, PartialEq, Message)]
struct StringValue {
    #[prost(string, tag = "3")]
    value: String,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// `McpRequestResult`, and `McpResponseResult` without headers.
#[derive(Clone, PartialEq, Message)]
struct CheckResult {
    #[prost(message, optional, tag = "1")]
    pass: Option<Pass>,
    #[prost(message, optional, tag = "3")]
    error: Option<AuthorizationError>,
    #[prost(message, optional, tag = "4")]
    header_mutation: Option<HeaderMutation>,
}

#[derive(Clone, PartialEq, Message)]
struct Pass {}

#[derive(Clone, PartialEq, Message)]
struct AuthorizationError {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    reason: String,
}

#[derive(Clone, PartialEq, Message)]
struct HeaderMutation {
    #[prost(message, repeated, tag = "1")]
    set: Vec<Header>,
}

impl CheckResult {
    fn pass() -> Self {
        Self {
            pass: Some(Pass {}),
            ..Self::default()
        }
    }

    fn refused(reason: String) -> Self {
        Self {
            error: Some(AuthorizationError {
                code: PERMISSION_DENIED,
                reason,
            }),
            ..Self::default()
        }
    }
}

pub(super) fn routes() -> Router<Arc<Relay>> {
    Router::new()
        .route(CHECK_REQUEST, grpc::unary(check_request))
        .route(CHECK_RESPONSE, grpc::unary(check_response))
}

/// Decides a call before the gateway makes it. Everything else passes.
async fn check_request(
    GrpcCall {
        relay,
        origin,
        headers,
        message,
    }: GrpcCall,
) -> Result<CheckResult, ApiError> {
    let request: McpRequest = decoded(message)?;

    // The gateway's metadata comes last, so it overrides a client's header of the same name.
    let client_headers = request
        .headers
        .into_iter()
        .filter_map(|header| Some((header.key, String::from_utf8(header.value).ok()?)));
    let metadata = client_headers
        .chain(texts(request.metadata_context))
        .collect();
    let client =
        identify_client(&relay, origin, &headers, &request.service_names, &metadata).await?;

    if !McpCall::is_call(&request.method) {
        return Ok(CheckResult::pass());
    }
    let params: Value = read(&request.mcp_request)?;
    if let Some(why) = case_error(members(&params)) {
        return Ok(CheckResult::refused(why));
    }
    let call = McpCall::read(&request.method, &params).ok_or_else(|| {
        ApiError::invalid("mcp_request", "the call names nothing to call or to read")
    })?;

    let open = match relay.mcp.gate.authorize(&client, &call).await {
        Ok((open, _)) => open,
        Err(why) => return Ok(CheckResult::refused(why)),
    };

    let set = vec![Header {
        key: REQUEST_ID_HEADER.to_owned(),
        value: open.request_id.clone().into_bytes(),
    }];
    relay.mcp.gate.track(client.scoped(&open.request_id), open);
    Ok(CheckResult {
        header_mutation: Some(HeaderMutation { set }),
        ..CheckResult::pass()
    })
}

/// Records the outcome of a call, or a server's identity and tools. Never blocks the response.
async fn check_response(
    GrpcCall {
        relay,
        origin,
        headers,
        message,
    }: GrpcCall,
) -> Result<CheckResult, ApiError> {
    let response: McpResponse = decoded(message)?;
    let metadata = texts(response.metadata_context).collect();
    let client =
        identify_client(&relay, origin, &headers, &response.service_names, &metadata).await?;
    let text = proofline_traces::replace_lone_surrogates(without_boms(&response.mcp_response));
    let result = serde_json::from_slice(&text).map_err(|error| invalid_json(&error))?;
    let result = RawObject::new(result);

    let gate = &relay.mcp.gate;
    if McpCall::is_call(&response.method) {
        // After a restart the gate no longer knows the call, but the relay does.
        if let Some(id) = metadata.get(REQUEST_ID_HEADER)
            && !gate.on_result(&client, &client.scoped(id), &result)
            && let CallProgress::Ended(outcome) = CallProgress::from_result(&result)
            && let Err(message) = client.ledger.report(id, outcome).await
        {
            tracing::warn!("cannot record the outcome of a call: {message}");
        }
    } else if response.service_names.len() == 1 {
        // In a response merged from several servers, the tools cannot be attributed.
        gate.on_other_result(&client, &result);
    }

    Ok(CheckResult::pass())
}

fn decoded<T: Message + Default>(message: Bytes) -> Result<T, ApiError> {
    T::decode(message).map_err(|error| ApiError::invalid("body", error.to_string()))
}

fn texts(metadata: Option<Metadata>) -> impl Iterator<Item = (String, String)> {
    metadata
        .into_iter()
        .flat_map(|metadata| metadata.fields)
        .map(|(key, text)| (key, text.value))
}

/// Identifies the client: the gateway is the caller, and the metadata that it forwards names agent
/// and session.
async fn identify_client(
    relay: &Relay,
    origin: RequestOrigin,
    headers: &HeaderMap,
    servers: &[String],
    metadata: &BTreeMap<String, String>,
) -> Result<McpClient, ApiError> {
    let (caller, tenant) = relay.caller(headers, origin).await?;
    let server = servers.first().map_or("", String::as_str);

    Ok(client_from_headers(
        tenant,
        caller,
        server,
        "agentgateway",
        |name| {
            metadata
                .get(name)
                .filter(|value| !value.is_empty())
                .cloned()
        },
    ))
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    #[test]
    fn messages_match_gateway_encoding() {
        let request = [
            b"\x0a\x03crm\x12\x0atools/call\x1a\x08\x0a\x06\x0a\x01k\x12\x01".as_slice(),
            b"\x1a",
        ]
        .concat();
        // It is cut off.
        assert_error(McpRequest::decode(request.as_slice()), "InvalidVarint");
        let request = b"\x0a\x03crm\x12\x0atools/call\x1a\x0a\x0a\x08\x0a\x01k\x12\x03\x1a\x01v\x22\x02{}\x2a\x06\x0a\x01h\x12\x01x";
        let request = McpRequest::decode(request.as_slice()).unwrap();
        assert_eq!(
            (request.service_names, request.method, request.mcp_request),
            (
                vec!["crm".to_owned()],
                "tools/call".to_owned(),
                b"{}".to_vec()
            )
        );
        assert_eq!(
            texts(request.metadata_context).collect::<Vec<_>>(),
            [("k".to_owned(), "v".to_owned())]
        );
        assert_eq!(
            request.headers,
            [Header {
                key: "h".to_owned(),
                value: b"x".to_vec()
            }]
        );

        assert_eq!(CheckResult::pass().encode_to_vec(), b"\x0a\x00");
        assert_eq!(
            CheckResult::refused("no".to_owned()).encode_to_vec(),
            b"\x1a\x06\x08\x01\x12\x02no"
        );
    }
}
