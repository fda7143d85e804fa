use proofline_testing::assert_error;
use proofline_verifier::verify_statement;
use proptest::prelude::*;

use super::*;

const ORIGIN: &str = "ledger.example/agents";

fn lane() -> VolatileLane {
    let name = LaneName {
        origin: ORIGIN.to_owned(),
        collector_id: "gateway".to_owned(),
        lane: 3,
    };
    let signer = LaneSigner::new(name, Arc::new(SigningKey::from_bytes(&[7; 32])));
    VolatileLane::at(
        signer,
        ChainPosition {
            epoch: Epoch(2),
            sequence: Sequence(1),
            previous: [9; 32],
            last: (Epoch(1), Sequence(7)),
            successor: None,
        },
    )
}

fn statement(batch: &v1::Batch) -> v1::BatchStatement {
    v1::BatchStatement {
        public_key: batch.public_key.clone(),
        collector_id: batch.collector_id.clone(),
        lane: batch.lane,
        epoch: batch.epoch,
        sequence: batch.sequence,
        previous: batch.previous.clone(),
        event_count: batch.events.len() as u32,
        events_root: proofline_verifier::TreeHash::as_bytes(&events_root(&batch.events)).to_vec(),
        signature: batch.signature.clone(),
    }
}

proptest! {
    #[test]
    fn every_chain_that_a_lane_signs_verifies(batches in proptest::collection::vec(
        proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..64), 0..9), 1..9,
    )) {
        let mut lane = lane();
        let mut previous = vec![9; 32];
        for (events, sequence) in batches.into_iter().zip(1..) {
            let batch = lane.sign(events.into_iter().map(Bytes::from).collect()).unwrap();
            prop_assert_eq!((batch.epoch, batch.sequence), (2, sequence));
            prop_assert_eq!(&batch.previous, &previous);
            let digest = verify_statement(ORIGIN, &statement(&batch)).unwrap();
            previous = digest.as_bytes().to_vec();
        }
    }
}

#[test]
fn batch_is_bound_to_its_origin() {
    let batch = lane().sign(vec![Bytes::from_static(b"event")]).unwrap();
    assert_error(
        verify_statement("other.example/agents", &statement(&batch)),
        "Forged",
    );
}

#[test]
fn oversized_batch_consumes_no_sequence() {
    let mut lane = lane();
    let events = vec![Bytes::from_static(b""); BATCH_EVENTS_MAX + 1];
    assert!(matches!(lane.sign(events), Err(LaneError::TooLarge { .. })));
    assert_eq!(lane.next().sequence, Sequence(1));
}

/// Test vectors of one opening and one batch, for authors of collectors in other languages.
fn vectors() -> String {
    let key = SigningKey::from_bytes(&std::array::from_fn(|place| place as u8));
    let name = LaneName {
        origin: ORIGIN.to_owned(),
        collector_id: "gateway".to_owned(),
        lane: 3,
    };
    let signer = LaneSigner::new(name, Arc::new(key.clone()));
    let opening = signer.opening(&signer.name.origin, [7; 16]).unwrap();
    let event = v1::Event {
        event_id: (0xa0..0xb0).collect(),
        tenant_id: "acme".to_owned(),
        observed_unix_ns: 1_700_000_000_000_000_000,
        vantage: v1::Vantage::GatewayObserved.into(),
        session: Some(v1::SessionRef {
            session_id: "run-42".to_owned(),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator: Some(v1::Principal {
                kind: v1::PrincipalKind::Human.into(),
                subject: "00u1".to_owned(),
                ..Default::default()
            }),
            agent: Some(v1::Agent {
                agent_id: "billing-01".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        }),
        body: Some(v1::event::Body::ActionIntent(v1::ActionIntent {
            verb: v1::ActionVerb::ToolCall.into(),
            tool: Some(v1::Tool {
                name: "refund".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        })),
        ..Default::default()
    };
    let event = Bytes::from(prost::Message::encode_to_vec(&event));
    // The ledger's response to the first opening of a lane.
    let last = v1::LaneHead {
        digest: vec![0; 32],
        ..Default::default()
    };
    let first = ChainPosition::opened(&v1::OpenLaneResponse {
        epoch: 1,
        last: Some(last),
    })
    .unwrap();
    let (batch, next) = signer.sign(&first, vec![event.clone()]).unwrap();
    let signed = batch_signed_bytes(ORIGIN, &statement(&batch)).unwrap();
    let rows: [(&str, &[u8]); 12] = [
        ("private key (Ed25519 seed)", key.as_bytes()),
        ("`public_key`", &opening.public_key),
        ("`nonce` of the opening", &opening.nonce),
        (
            "what the opening signs",
            &open_lane_signed_bytes(ORIGIN, &opening).unwrap(),
        ),
        ("`signature` of the opening", &opening.signature),
        ("answer: `epoch` 1, `last.digest`", &batch.previous),
        ("the event", &event),
        (
            "its leaf, which is `events_root` too",
            &statement(&batch).events_root,
        ),
        ("what the batch signs: `sequence` 1", &signed),
        ("`signature` of the batch", &batch.signature),
        (
            "the batch as protobuf",
            &prost::Message::encode_to_vec(&batch),
        ),
        ("`previous` of the next batch", &next.previous),
    ];
    let rows: String = rows
        .iter()
        .map(|(name, bytes)| format!("| {name} | `{}` |\n", hex::encode(bytes)))
        .collect();
    format!("| what | in hex |\n|---|---|\n{rows}")
}

/// `UPDATE_DOCS=1` writes them into the page.
#[test]
fn collector_docs_vectors_match_the_code() {
    let path = std::path::Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap())
        .join("../../docs/guides/write-a-collector.md");
    let (page, vectors) = (std::fs::read_to_string(&path).unwrap(), vectors());
    let (before, behind) = page
        .split_once("<!-- from the code: vectors -->\n")
        .unwrap();
    let (_, behind) = behind.split_once("\n\n").unwrap_or((behind, ""));
    let fresh = format!(
        "{before}<!-- from the code: vectors -->\n{vectors}{}{behind}",
        if behind.is_empty() { "" } else { "\n" }
    );
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, fresh).unwrap();
    } else {
        assert!(
            page == fresh,
            "docs/guides/write-a-collector.md has other vectors; UPDATE_DOCS=1 writes them"
        );
    }
}
