//! Callers that send too much, read too little, or send garbage get definite errors, and other
//! callers are unaffected.

use std::{marker::PhantomData, time::Duration};

use proofline_kit::{Kit, TIMEOUT, inputs::event, prelude::*};
use proofline_proto::v1;
use prost::{Message as _, bytes::BufMut as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::{
    Code, Status,
    codec::{Codec, EncodeBuf, Encoder},
};
use tonic_prost::{ProstCodec, ProstDecoder};
use tonic_types::StatusExt as _;

#[tokio::test]
async fn oversized_message_fails_connection_survives() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let mut ingest = kit.ingest(0, "gateway");
    let huge = v1::Batch {
        events: vec![vec![0_u8; 6 << 20].into()],
        collector_id: "gateway".to_owned(),
        ..Default::default()
    };
    let status = ingest
        .append(v1::AppendRequest { batch: Some(huge) })
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange, "{status:?}");
    ingest.append(gateway.sign(vec![event("s")])).await.unwrap();
}

#[tokio::test]
async fn oversized_event_is_rejected_uses_position() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let receipt = kit
        .ingest(0, "gateway")
        .append(gateway.sign(vec![vec![1; 60_001], event("s")]))
        .await
        .unwrap()
        .into_inner();
    let reasons: Vec<_> = receipt
        .events
        .iter()
        .map(v1::EventReceipt::rejection)
        .collect();
    assert_eq!(
        reasons,
        [
            v1::RejectionReason::Oversize,
            v1::RejectionReason::Unspecified
        ]
    );
}

#[tokio::test]
async fn oversize_header_is_refused() {
    let kit = Kit::start();
    let status = async |header_bytes| {
        let mut request = tonic::Request::new(v1::ClusterStatusRequest {});
        request
            .metadata_mut()
            .insert("x-filler", "a".repeat(header_bytes).parse().unwrap());
        kit.control(0, "admin").cluster_status(request).await
    };

    // Only the header's size differs, and the node continues to serve.
    status(1 << 10).await.unwrap();
    status(64 << 10).await.unwrap_err();
    status(1 << 10).await.unwrap();
}

#[tokio::test]
async fn invalid_http2_is_refused() {
    let kit = Kit::without_tls();
    let mut raw = tokio::net::TcpStream::connect(kit.node(0).client)
        .await
        .unwrap();
    raw.write_all(b"\x00\x01\x02 this is no HTTP/2 preface, and never will be\r\n\r\n")
        .await
        .unwrap();
    let mut answer = Vec::new();
    // After 20 s its keep-alive would close any silent connection.
    let closed = tokio::time::timeout(Duration::from_secs(15), raw.read_to_end(&mut answer)).await;
    assert!(
        closed.is_ok(),
        "the node keeps a connection open that speaks nothing"
    );
}

/// Sends bytes as they are in the place of a message.
#[derive(Default)]
pub(crate) struct RawCodec<Response>(PhantomData<Response>);

impl<Response: prost::Message + Default + 'static> Codec for RawCodec<Response> {
    type Encode = Vec<u8>;
    type Decode = Response;
    type Encoder = RawEncoder;
    type Decoder = ProstDecoder<Response>;

    fn encoder(&mut self) -> RawEncoder {
        RawEncoder
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstCodec::<(), Response>::default().decoder()
    }
}

pub(crate) struct RawEncoder;

impl Encoder for RawEncoder {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, bytes: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&bytes);
        Ok(())
    }
}

async fn append_bytes(kit: &Kit, bytes: Vec<u8>) -> Result<v1::AppendResponse, Status> {
    let mut grpc = tonic::client::Grpc::new(kit.channel(0, "gateway"));
    grpc.ready().await.unwrap();
    let path = http::uri::PathAndQuery::from_static("/proofline.v1.Ingest/Append");
    grpc.unary(tonic::Request::new(bytes), path, RawCodec::default())
        .await
        .map(tonic::Response::into_inner)
}

#[tokio::test]
async fn invalid_protobuf_appends_nothing() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let size = kit.status(0).await.nodes[0].tree_size;
    let honest = gateway.sign(vec![event("s")]).encode_to_vec();
    // The batch is field 1; in it, the id of the collector is field 2.
    let unreadable = [
        (
            "a batch that is longer than the message",
            vec![0x0a, 0x05, 0x01],
        ),
        (
            "a length that does not end",
            [&[0x0a][..], &[0xff; 11]].concat(),
        ),
        ("a key that does not end", vec![0xff; 11]),
        ("a field 0", vec![0x02, 0x00]),
        ("a kind of field that there is not", vec![0x0f]),
        ("a number for a batch", vec![0x08, 0x01]),
        (
            "a field in the batch that is longer than it",
            vec![0x0a, 0x03, 0x12, 0x7f, b'g'],
        ),
        ("an id that is no text", vec![0x0a, 0x03, 0x12, 0x01, 0xff]),
        (
            "an honest batch that lost its last byte",
            honest[..honest.len() - 1].to_vec(),
        ),
    ];
    for (what, bytes) in unreadable {
        let status = append_bytes(&kit, bytes).await.unwrap_err();
        // INTERNAL is what gRPC says of a message that its server cannot parse.
        assert_eq!(status.code(), Code::Internal, "{what}: {status:?}");
        assert!(
            status
                .message()
                .contains("failed to decode Protobuf message"),
            "{what}: {status:?}"
        );
    }
    let asked = v1::GetCollectorHeadRequest {
        collector_id: "gateway".to_owned(),
        lane: 0,
    };
    let head = kit
        .ingest(0, "gateway")
        .get_collector_head(asked)
        .await
        .unwrap()
        .into_inner();
    assert_eq!((head.epoch, head.last), (1, None), "no batch was taken");
    let receipt = append_bytes(&kit, honest)
        .await
        .expect("whole, the same bytes are a batch");
    assert_eq!(
        (receipt.sequence, receipt.first_index),
        (1, size),
        "nothing was appended before it"
    );
}

#[tokio::test]
async fn refusal_has_machine_readable_details() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let mut ingest = kit.ingest(0, "gateway");
    let first = gateway.sign(vec![event("s")]);
    ingest.append(first.clone()).await.unwrap();
    gateway.sequence += 1;
    let status = ingest
        .append(gateway.sign(vec![event("s")]))
        .await
        .unwrap_err();
    let details = status.get_error_details();
    let info = details.error_info().unwrap();
    assert_eq!(
        (status.code(), info.reason.as_str()),
        (Code::Aborted, "WRONG_SEQUENCE")
    );
    assert_eq!(info.metadata["expected_sequence"], "2");
    ingest
        .append(first)
        .await
        .expect("a repeated batch is answered again");
}

#[tokio::test]
async fn stream_sends_receipts_before_its_refusal() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let mut batches: Vec<_> = (0..5).map(|_| gateway.sign(vec![event("s")])).collect();
    batches.remove(3);
    let mut receipts = kit
        .ingest(0, "gateway")
        .append_stream(tokio_stream::iter(batches))
        .await
        .unwrap()
        .into_inner();
    for sequence in 1..=3 {
        assert_eq!(
            receipts.message().await.unwrap().unwrap().sequence,
            sequence
        );
    }
    assert_eq!(receipts.message().await.unwrap_err().code(), Code::Aborted);
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn unread_stream_does_not_block_others() {
        let kit = Kit::start();
        let (mut lazy, mut honest) = (kit.collector("lazy").await, kit.collector("honest").await);
        let batches: Vec<_> = (0..2_000)
            .map(|n| lazy.sign(vec![event(&format!("lazy-{n}")); 20]))
            .collect();
        let _unread = kit
            .ingest(0, "lazy")
            .append_stream(tokio_stream::iter(batches))
            .await
            .unwrap();
        let mut ingest = kit.ingest(0, "honest");
        for _ in 0..20 {
            let appended = ingest.append(honest.sign(vec![event("honest")]));
            tokio::time::timeout(TIMEOUT, appended)
                .await
                .expect("answered in time")
                .unwrap();
        }
    }
}
