//! Minimal unary gRPC: one length-prefixed message in, one out. OTLP has one method for each signal.

use std::{convert::Infallible, sync::Arc};

use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::State,
    http::{HeaderMap, HeaderValue, Response, header},
    routing::post,
};
use http_body_util::{BodyExt as _, Full};
use prost::Message as _;

use super::{OtlpSignal, decompress, export_response, ingest};
use crate::{
    Relay,
    caller::RequestOrigin,
    response::{ApiError, ErrorCode},
    telemetry::{OtlpEncoding, RejectedRecords},
};

const SERVICES: [(&str, OtlpSignal); 3] = [
    ("/opentelemetry.proto.collector.trace.v1.TraceService/Export", OtlpSignal::Traces),
    ("/opentelemetry.proto.collector.logs.v1.LogsService/Export", OtlpSignal::Logs),
    ("/opentelemetry.proto.collector.metrics.v1.MetricsService/Export", OtlpSignal::Metrics),
];
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const OK: HeaderValue = HeaderValue::from_static("0");
const HEAD_BYTES: usize = 5;

pub(super) fn routes() -> Router<Arc<Relay>> {
    let service = |signal: OtlpSignal| {
        post(
            move |State(relay): State<Arc<Relay>>, Extension(origin): Extension<RequestOrigin>, headers: HeaderMap, body: Bytes| async move {
                let shown = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
                let taking = async { ingest(&relay, signal, shown, origin, OtlpEncoding::Protobuf, message(&body)?).await };
                taking.await.map_or_else(|problem| refusal(&problem), answer)
            },
        )
    };
    SERVICES.into_iter().fold(Router::new(), |routes, (path, signal)| routes.route(path, service(signal)))
}

/// Maps an error to its gRPC code. Of these, an exporter retries only UNAVAILABLE.
pub(super) const fn code(error: ErrorCode) -> i32 {
    match error {
        ErrorCode::UnknownCaller => 16,
        ErrorCode::JournalFull | ErrorCode::LedgerAway | ErrorCode::StaleDirectory => 14,
        ErrorCode::TooLarge => 11,
        _ => 3,
    }
}

pub(crate) fn message(body: &Bytes) -> Result<Bytes, ApiError> {
    let cut = || ApiError::invalid("body", "the message is cut off");
    let (&[is_packed, length @ ..], message) = body.split_first_chunk::<HEAD_BYTES>().ok_or_else(cut)?;
    if usize::try_from(u32::from_be_bytes(length)).ok() != Some(message.len()) {
        return Err(cut());
    }
    if is_packed == 0 { Ok(body.slice_ref(message)) } else { decompress(message) }
}

fn answer(refused: RejectedRecords) -> Response<Body> {
    reply(&export_response(refused).encode_to_vec())
}

pub(crate) fn reply(message: &[u8]) -> Response<Body> {
    let length = u32::try_from(message.len()).unwrap_or_default().to_be_bytes();
    let framed = Bytes::from([&[0], &length[..], message].concat());
    let trailers = async { Some(Ok::<_, Infallible>(HeaderMap::from_iter([(header::HeaderName::from_static("grpc-status"), OK)]))) };
    let mut response = Response::new(Body::new(Full::new(framed).with_trailers(trailers)));
    response.headers_mut().insert(header::CONTENT_TYPE, GRPC);
    response
}

pub(crate) fn refusal(problem: &ApiError) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    let said = problem.message.replace(|it: char| !(' '..='~').contains(&it) || it == '%', " ");
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, GRPC);
    headers.insert("grpc-status", HeaderValue::from(code(problem.error)));
    headers.extend(HeaderValue::from_str(&said).ok().map(|said| (header::HeaderName::from_static("grpc-message"), said)));
    response
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::{Compression, write::GzEncoder};

    use super::*;

    fn framed(is_packed: u8, length: usize, message: &[u8]) -> Bytes {
        [&[is_packed], &u32::try_from(length).unwrap().to_be_bytes()[..], message].concat().into()
    }

    #[test]
    fn a_message_is_read_plain_or_packed_and_whole_or_not_at_all() {
        let mut packer = GzEncoder::new(Vec::new(), Compression::default());
        packer.write_all(b"spans").unwrap();
        let packed = packer.finish().unwrap();
        assert_eq!(message(&framed(0, 5, b"spans")).unwrap(), "spans");
        assert_eq!(message(&framed(1, packed.len(), &packed)).unwrap(), "spans");
        for broken in [framed(0, 6, b"spans"), framed(1, 5, b"spans"), Bytes::from_static(&[0, 0])] {
            assert_eq!(message(&broken).unwrap_err().error, ErrorCode::Invalid);
        }
    }

    #[tokio::test]
    async fn the_status_comes_behind_the_message() {
        let refused = RejectedRecords { count: 2, why: "two".to_owned() };
        let answered = answer(refused).into_body().collect().await.unwrap();
        assert_eq!(answered.trailers().unwrap().get("grpc-status").unwrap(), "0");
        assert!(answered.to_bytes().ends_with(b"\x08\x02\x12\x03two"));
        assert_eq!(refusal(&ApiError::new(ErrorCode::JournalFull, "später")).headers().get("grpc-status").unwrap(), "14");
    }
}
