//! A collector without the client library, so that a test can sign any bytes at any position.

use ed25519_dalek::{Signer as _, SigningKey};
use proofline_cluster::ORIGIN;
use proofline_proto::v1::{self, ingest_client::IngestClient};
use proofline_verifier::{
    BatchDigest, TreeHash as _, batch_signed_bytes, events_root, open_lane_signed_bytes,
};
use tonic::transport::Channel;

use crate::{inputs::random_id, status::definite};

/// Lane 0 of a collector, with its chain of batches in memory.
#[derive(Debug)]
pub struct Collector {
    pub id: String,
    pub key: SigningKey,
    pub epoch: u64,
    /// The number of the last batch.
    pub sequence: u64,
    /// The digest of the last batch.
    pub previous: BatchDigest,
}

impl Collector {
    pub(crate) async fn open(mut ingest: IngestClient<Channel>, id: &str, key: SigningKey) -> Self {
        let mut open = v1::SignedOpenLane {
            public_key: key.verifying_key().to_bytes().to_vec(),
            collector_id: id.to_owned(),
            lane: 0,
            nonce: random_id(),
            ..Default::default()
        };
        open.signature = key
            .sign(&open_lane_signed_bytes(ORIGIN, &open).unwrap())
            .to_bytes()
            .to_vec();

        let request = v1::OpenLaneRequest { open: Some(open) };
        let epoch = definite(async || ingest.open_lane(request.clone()).await)
            .await
            .unwrap()
            .epoch;
        Self {
            id: id.to_owned(),
            key,
            epoch,
            sequence: 0,
            previous: BatchDigest::NONE,
        }
    }

    /// Signs the next batch.
    pub fn sign(&mut self, events: Vec<Vec<u8>>) -> v1::AppendRequest {
        self.sequence += 1;
        let statement = v1::BatchStatement {
            public_key: self.key.verifying_key().to_bytes().to_vec(),
            collector_id: self.id.clone(),
            lane: 0,
            epoch: self.epoch,
            sequence: self.sequence,
            previous: self.previous.as_bytes().to_vec(),
            event_count: events.len().try_into().unwrap(),
            events_root: events_root(&events).as_bytes().to_vec(),
            signature: Vec::new(),
        };
        let message = batch_signed_bytes(ORIGIN, &statement).unwrap();
        self.previous = BatchDigest::from_signed_bytes(&message);

        let batch = v1::Batch {
            public_key: statement.public_key,
            collector_id: statement.collector_id,
            lane: statement.lane,
            epoch: statement.epoch,
            sequence: statement.sequence,
            previous: statement.previous,
            events: events.into_iter().map(Into::into).collect(),
            signature: self.key.sign(&message).to_bytes().to_vec(),
        };
        v1::AppendRequest { batch: Some(batch) }
    }
}
