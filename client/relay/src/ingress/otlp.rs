//! The OpenTelemetry receiver: OTLP traces and logs over HTTP and gRPC, as SDKs and collectors send
//! them.
//!
//! Only retryable errors get a status on which exporters retry. Of metrics, only the sender is
//! recorded.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::{Path, State},
    http::{HeaderMap, HeaderValue, Response, StatusCode, header},
    routing::{MethodRouter, post},
};
use prost::Message;
use serde_json::json;

use crate::{
    identity::caller::RequestOrigin,
    ingress::{
        Relay,
        grpc::{self, GrpcCall},
    },
    protocol::{
        body_budget::BodyShare,
        compression::decompress,
        response::{ApiError, ErrorCode},
    },
    storage::spool::{OtlpEncoding, RejectedRecords},
};

pub(crate) const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";
const RETRY_AFTER_S: &str = "5";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OtlpSignal {
    Traces,
    Logs,
    Metrics,
}

impl OtlpSignal {
    fn named(name: &str) -> Option<Self> {
        match name {
            "traces" => Some(Self::Traces),
            "logs" => Some(Self::Logs),
            "metrics" => Some(Self::Metrics),
            _ => None,
        }
    }

    const fn rejected(self) -> &'static str {
        match self {
            Self::Traces => "rejectedSpans",
            Self::Logs => "rejectedLogRecords",
            Self::Metrics => "rejectedDataPoints",
        }
    }
}

/// The response to an export of any signal.
#[derive(Clone, PartialEq, Message)]
struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

#[derive(Clone, PartialEq, Message)]
struct PartialSuccess {
    #[prost(int64, tag = "1")]
    rejected: i64,
    #[prost(string, tag = "2")]
    error_message: String,
}

/// `google.rpc.Status`
#[derive(Clone, PartialEq, Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
}

/// An endpoint of its own for each caller, because many exporters take an address and nothing else;
/// the others send the token.
pub(crate) fn routes() -> Router<Arc<Relay>> {
    let by_header = |signal: OtlpSignal| {
        post(
            move |State(relay): State<Arc<Relay>>,
                  Extension(origin): Extension<RequestOrigin>,
                  Extension(share): Extension<BodyShare>,
                  headers: HeaderMap,
                  body: Bytes| async move {
                let authorization = headers
                    .get(header::AUTHORIZATION)
                    .and_then(|value| value.to_str().ok())
                    .map(str::to_owned);
                export(
                    &relay,
                    signal,
                    authorization,
                    origin,
                    &headers,
                    body,
                    &share,
                )
                .await
            },
        )
    };

    Router::new()
        .route("/otlp/{token}/v1/{signal}", post(by_path))
        .route("/v1/traces", by_header(OtlpSignal::Traces))
        .route("/v1/logs", by_header(OtlpSignal::Logs))
        .route("/v1/metrics", by_header(OtlpSignal::Metrics))
        .route(
            "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
            by_grpc(OtlpSignal::Traces),
        )
        .route(
            "/opentelemetry.proto.collector.logs.v1.LogsService/Export",
            by_grpc(OtlpSignal::Logs),
        )
        .route(
            "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
            by_grpc(OtlpSignal::Metrics),
        )
}

fn by_grpc(signal: OtlpSignal) -> MethodRouter<Arc<Relay>> {
    grpc::unary(move |call: GrpcCall| async move {
        let authorization = call
            .headers
            .get(header::AUTHORIZATION)
            .and_then(|value| value.to_str().ok());
        ingest(
            &call.relay,
            signal,
            authorization,
            call.origin,
            OtlpEncoding::Protobuf,
            call.message,
        )
        .await
        .map(export_response)
    })
}

async fn by_path(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Extension(share): Extension<BodyShare>,
    Path((token, signal)): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    match OtlpSignal::named(&signal) {
        Some(signal) => {
            export(
                &relay,
                signal,
                Some(format!("Bearer {token}")),
                origin,
                &headers,
                body,
                &share,
            )
            .await
        }
        None => ApiError::new(
            ErrorCode::NotFound,
            "expected `traces`, `logs` or `metrics`",
        )
        .into_http_response(),
    }
}

async fn export(
    relay: &Relay,
    signal: OtlpSignal,
    authorization: Option<String>,
    origin: RequestOrigin,
    headers: &HeaderMap,
    body: Bytes,
    share: &BodyShare,
) -> Response<Body> {
    let is_json = headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(JSON.as_bytes()));
    let form = if is_json {
        OtlpEncoding::Json
    } else {
        OtlpEncoding::Protobuf
    };

    let ingesting = async {
        let encoding = headers
            .get(header::CONTENT_ENCODING)
            .map_or("", |value| value.to_str().unwrap_or("?"));
        let body = decompress(encoding, body, share).await?;
        ingest(relay, signal, authorization.as_deref(), origin, form, body).await
    };

    match (ingesting.await, form) {
        (Ok(refused), OtlpEncoding::Protobuf) => response(
            StatusCode::OK,
            form,
            export_response(refused).encode_to_vec(),
        ),
        (Ok(refused), OtlpEncoding::Json) if refused == RejectedRecords::default() => {
            response(StatusCode::OK, form, b"{}".to_vec())
        }
        (Ok(RejectedRecords { count, why }), OtlpEncoding::Json) => {
            let partial = json!({
                "partialSuccess": { signal.rejected(): count.to_string(), "errorMessage": why },
            });
            response(StatusCode::OK, form, partial.to_string().into_bytes())
        }
        (Err(problem), _) => refusal(&problem, form),
    }
}

/// Ingests a message. On return, its records about agents are on disk.
async fn ingest(
    relay: &Relay,
    signal: OtlpSignal,
    authorization: Option<&str>,
    origin: RequestOrigin,
    form: OtlpEncoding,
    body: Bytes,
) -> Result<RejectedRecords, ApiError> {
    let (caller, tenant) = relay.exporter(authorization, origin).await?;

    // In JSON, the empty request is an object without members.
    let is_empty_object = form == OtlpEncoding::Json
        && body
            .iter()
            .filter(|byte| !byte.is_ascii_whitespace())
            .eq(b"{}");
    if body.is_empty() || is_empty_object {
        return Ok(RejectedRecords::default());
    }

    if signal == OtlpSignal::Metrics {
        return tenant
            .telemetry
            .receive_metrics(&caller, form, &body)
            .await
            .map(|()| RejectedRecords::default());
    }

    tenant.queue.check_recording()?;
    tenant
        .telemetry
        .receive(&caller, form, body, &tenant.storage.store)
        .await
}

fn export_response(refused: RejectedRecords) -> ExportResponse {
    let RejectedRecords { count, why } = refused;
    let partial = PartialSuccess {
        rejected: i64::try_from(count).unwrap_or(i64::MAX),
        error_message: why,
    };
    ExportResponse {
        partial_success: (partial != PartialSuccess::default()).then_some(partial),
    }
}

fn refusal(problem: &ApiError, form: OtlpEncoding) -> Response<Body> {
    let status = match problem.error {
        ErrorCode::UnknownCaller => StatusCode::UNAUTHORIZED,
        ErrorCode::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        // The only errors that an exporter retries.
        ErrorCode::Busy
        | ErrorCode::JournalFull
        | ErrorCode::LedgerAway
        | ErrorCode::StaleDirectory => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };

    let body = match form {
        OtlpEncoding::Json => {
            json!({ "code": i32::from(grpc::code(problem.error)), "message": problem.message })
                .to_string()
                .into_bytes()
        }
        OtlpEncoding::Protobuf => RpcStatus {
            code: i32::from(grpc::code(problem.error)),
            message: problem.message.clone(),
        }
        .encode_to_vec(),
    };

    let mut response = response(status, form, body);
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response
            .headers_mut()
            .insert(header::RETRY_AFTER, HeaderValue::from_static(RETRY_AFTER_S));
    }
    response
}

fn response(status: StatusCode, form: OtlpEncoding, body: Vec<u8>) -> Response<Body> {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    let kind = if form == OtlpEncoding::Json {
        JSON
    } else {
        PROTOBUF
    };
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_transient_errors_are_retryable() {
        let answer = |word| {
            let answer = refusal(&ApiError::new(word, "no"), OtlpEncoding::Protobuf);
            (
                answer.status().as_u16(),
                answer.headers().contains_key(header::RETRY_AFTER),
            )
        };
        let answers = [
            ErrorCode::JournalFull,
            ErrorCode::Invalid,
            ErrorCode::UnknownCaller,
            ErrorCode::TooLarge,
        ]
        .map(answer);
        assert_eq!(
            answers,
            [(503, true), (400, false), (401, false), (413, false)]
        );
    }
}
