//! Unary gRPC methods as routes of the relay. tonic does the framing and the status.

use std::sync::Arc;

use axum::{
    Extension,
    body::{Body, Bytes, to_bytes},
    extract::State,
    http::{HeaderMap, Request, Response},
    routing::{MethodRouter, post},
};
use bytes::BufMut as _;
use tonic::{
    Code, Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    server::Grpc,
};

use crate::{
    identity::caller::RequestOrigin,
    ingress::Relay,
    protocol::{
        body_budget::{BODY_BYTES_MAX, BodyShare},
        compression::decompress,
        response::{ApiError, ErrorCode},
    },
};

/// One call of a method.
pub(crate) struct GrpcCall {
    pub(crate) relay: Arc<Relay>,
    pub(crate) origin: RequestOrigin,
    pub(crate) headers: HeaderMap,
    /// The request, decompressed but not decoded: telemetry is spooled as it came.
    pub(crate) message: Bytes,
}

/// Returns the route of a unary method.
pub(crate) fn unary<Handler, Output, Reply>(handler: Handler) -> MethodRouter<Arc<Relay>>
where
    Handler: Fn(GrpcCall) -> Output + Copy + Send + Sync + 'static,
    Output: Future<Output = Result<Reply, ApiError>> + Send + 'static,
    Reply: prost::Message + 'static,
{
    post(
        move |State(relay): State<Arc<Relay>>,
              Extension(origin): Extension<RequestOrigin>,
              Extension(share): Extension<BodyShare>,
              headers: HeaderMap,
              body: Body| {
            serve(headers, body, share, move |headers, message| {
                handler(GrpcCall {
                    relay: Arc::clone(&relay),
                    origin,
                    headers,
                    message,
                })
            })
        },
    )
}

/// Maps an error to its gRPC code. Of these, an exporter retries only UNAVAILABLE.
pub(crate) const fn code(error: ErrorCode) -> Code {
    match error {
        ErrorCode::UnknownCaller => Code::Unauthenticated,
        ErrorCode::Busy
        | ErrorCode::JournalFull
        | ErrorCode::LedgerAway
        | ErrorCode::StaleDirectory => Code::Unavailable,
        ErrorCode::TooLarge => Code::ResourceExhausted,
        _ => Code::InvalidArgument,
    }
}

async fn serve<Output, Reply>(
    mut headers: HeaderMap,
    body: Body,
    share: BodyShare,
    handler: impl Fn(HeaderMap, Bytes) -> Output,
) -> Response<Body>
where
    Output: Future<Output = Result<Reply, ApiError>>,
    Reply: prost::Message,
{
    let encoding = headers.remove("grpc-encoding");
    let encoding = encoding
        .as_ref()
        .map_or("", |value| value.to_str().unwrap_or("?"));
    let message = match plain_message(encoding, body, &share).await {
        Ok(message) => message,
        Err(status) => return status.into_http(),
    };

    let service = tower::service_fn(move |request: tonic::Request<()>| {
        let output = handler(request.into_parts().0.into_headers(), message.clone());
        async move {
            let reply = output
                .await
                .map_err(|problem| Status::new(code(problem.error), problem.message))?;
            Ok(tonic::Response::new(reply.encode_to_vec()))
        }
    });

    // tonic gets an empty frame, because it would copy the message.
    let mut request = Request::new(Body::from(&[0; 5][..]));
    *request.headers_mut() = headers;
    Grpc::new(RawCodec)
        .unary(service, request)
        .await
        .map(Body::new)
}

/// Returns the request's one message without compression, of which tonic knows fewer kinds than
/// exporters do.
async fn plain_message(encoding: &str, body: Body, share: &BodyShare) -> Result<Bytes, Status> {
    let too_large = |_| {
        Status::resource_exhausted(format!(
            "the request did not arrive whole, or has more than {BODY_BYTES_MAX} bytes"
        ))
    };
    let frame = to_bytes(body, BODY_BYTES_MAX).await.map_err(too_large)?;

    let Some(([is_compressed, length @ ..], message)) = frame.split_first_chunk::<5>() else {
        return Err(Status::internal("no frame"));
    };
    if u32::from_be_bytes(*length) as usize != message.len() {
        return Err(Status::internal("the request is not one whole frame"));
    }
    if *is_compressed == 0 {
        return Ok(frame.slice(5..));
    }

    let message = decompress(encoding, frame.slice(5..), share).await;
    message.map_err(|problem| match code(problem.error) {
        Code::InvalidArgument => Status::internal(problem.message),
        code => Status::new(code, problem.message),
    })
}

/// Passes replies through as bytes.
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Vec<u8>;
    type Decode = ();
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = ();
    type Error = Status;

    fn decode(&mut self, _: &mut DecodeBuf<'_>) -> Result<Option<()>, Status> {
        Ok(Some(()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::{Compression, write::GzEncoder};
    use http_body_util::BodyExt as _;

    use super::*;

    fn frame(is_compressed: u8, length: usize, message: &[u8]) -> Bytes {
        [
            &[is_compressed],
            &u32::try_from(length).unwrap().to_be_bytes()[..],
            message,
        ]
        .concat()
        .into()
    }

    fn compressed(message: &[u8]) -> Bytes {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(message).unwrap();
        let bytes = encoder.finish().unwrap();
        frame(1, bytes.len(), &bytes)
    }

    /// Calls a method that echoes its message as a `BytesValue`, and fails on an empty one.
    async fn echo(body: Bytes) -> (Code, Bytes) {
        let headers =
            HeaderMap::from_iter([("grpc-encoding".parse().unwrap(), "gzip".parse().unwrap())]);
        let handler = async |_, message: Bytes| {
            if message.is_empty() {
                Err(ApiError::new(ErrorCode::JournalFull, "später"))
            } else {
                Ok(message)
            }
        };
        let share = crate::protocol::body_budget::BodyBudget::default().share_of(String::new());
        let (head, body) = serve(headers, body.into(), share, handler)
            .await
            .into_parts();
        let body = body.collect().await.unwrap();
        (
            Status::from_header_map(body.trailers().unwrap_or(&head.headers))
                .unwrap()
                .code(),
            body.to_bytes(),
        )
    }

    #[tokio::test]
    async fn message_arrives_plain_or_compressed() {
        for body in [frame(0, 5, b"spans"), compressed(b"spans")] {
            assert_eq!(echo(body).await, (Code::Ok, frame(0, 7, b"\x0a\x05spans")));
        }
    }

    #[tokio::test]
    async fn only_full_journal_status_is_retryable() {
        assert_eq!(echo(frame(0, 0, b"")).await.0, Code::Unavailable);
        for broken in [
            frame(0, 6, b"spans"),
            frame(1, 5, b"spans"),
            Bytes::from_static(&[0, 0]),
        ] {
            assert_eq!(echo(broken).await.0, Code::Internal);
        }
        // Without retry information, this code is final in OTLP.
        assert_eq!(
            echo(frame(0, BODY_BYTES_MAX, &vec![0; BODY_BYTES_MAX]))
                .await
                .0,
            Code::ResourceExhausted
        );
    }
}
