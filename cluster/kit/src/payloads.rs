//! Commits to payloads, uploads and reads them one at a time, and erases their subject.

use std::{path::PathBuf, time::Instant};

use proofline_cluster::TENANT;
use proofline_proto::v1::{self, command::Action};
use prost::Message as _;
use tonic::Status;

use crate::{
    collector::Collector,
    inputs::run_started,
    prelude::*,
    status::definite,
    wait::{POLL_INTERVAL, TIMEOUT},
};

/// The salt of every payload.
pub const SALT: [u8; 32] = [5; 32];

/// A payload, and the entry that commits to it.
#[derive(Clone, Debug)]
pub struct Given {
    pub index: u64,
    pub digest: Vec<u8>,
    pub content: Vec<u8>,
}

impl Given {
    pub fn request(&self) -> v1::PutPayloadRequest {
        let collector_id = "gateway".to_owned();
        v1::PutPayloadRequest {
            collector_id,
            index: self.index,
            digest: self.digest.clone(),
            salt: SALT.to_vec(),
            content: self.content.clone(),
        }
    }

    pub fn read(&self) -> v1::GetPayloadRequest {
        v1::GetPayloadRequest {
            index: self.index,
            digest: self.digest.clone(),
            purpose: "case 7".to_owned(),
        }
    }
}

/// Returns an event that commits to a content, and the digest.
pub fn committing(session: &str, content: &[u8], key_ref: &str) -> (Vec<u8>, Vec<u8>) {
    let digest = blake3::keyed_hash(&SALT, content).as_bytes().to_vec();
    let commitment = v1::Commitment {
        name: "prompt".to_owned(),
        algorithm: v1::CommitmentAlgorithm::Blake3Keyed.into(),
        digest: digest.clone(),
        size_bytes: content.len() as u64,
        media_type: "text/plain".to_owned(),
        key_ref: key_ref.to_owned(),
        location: String::new(),
    };
    let event = v1::Event {
        payloads: vec![commitment],
        ..run_started(session)
    };
    (event.encode_to_vec(), digest)
}

/// Appends an event that commits to a content.
pub async fn commit(
    fixture: &impl Fixture,
    gateway: &mut Collector,
    content: &[u8],
    through: &[usize],
) -> Given {
    let (event, digest) = committing("s", content, "");
    let batch = gateway.sign(vec![event]);
    let index = fixture
        .repeat_through(&gateway.id, batch, through)
        .await
        .first_index;
    Given {
        index,
        digest,
        content: content.to_vec(),
    }
}

pub async fn put(
    fixture: &impl Fixture,
    place: usize,
    given: &Given,
) -> Result<v1::PutPayloadResponse, Status> {
    definite(async || {
        fixture
            .payloads(place, "gateway")
            .put_payload(given.request())
            .await
    })
    .await
}

pub async fn get(
    fixture: &impl Fixture,
    place: usize,
    given: &Given,
) -> Result<v1::GetPayloadResponse, Status> {
    definite(async || {
        fixture
            .payloads(place, "auditor")
            .get_payload(given.read())
            .await
    })
    .await
}

/// Waits until a node itself has as many payloads.
pub async fn holds(fixture: &impl Fixture, place: usize, count: u64) {
    let until = Instant::now() + TIMEOUT;
    let request = v1::GetRetentionRequest {
        tenant_id: TENANT.to_owned(),
    };
    loop {
        let report = definite(async || {
            fixture
                .payloads(place, "auditor")
                .get_retention(request.clone())
                .await
        })
        .await
        .unwrap();
        if report.payloads == count {
            return;
        }
        assert!(
            Instant::now() < until,
            "node {place} has {} payloads",
            report.payloads
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the command that erases the subject of these payloads.
pub fn erase() -> Action {
    let ground = "asked for".to_owned();
    Action::EraseSubject(v1::EraseSubject {
        tenant_id: TENANT.to_owned(),
        issuer: String::new(),
        subject: "u-1".to_owned(),
        ground,
        ..Default::default()
    })
}

pub async fn erasure(fixture: &impl Fixture, place: usize) -> v1::GetErasureResponse {
    let request = v1::GetErasureRequest {
        tenant_id: TENANT.to_owned(),
        subject: "u-1".to_owned(),
        ..Default::default()
    };
    definite(async || {
        fixture
            .payloads(place, "auditor")
            .get_erasure(request.clone())
            .await
    })
    .await
    .unwrap()
}

/// Waits until every node says that it carried the erasure out.
pub async fn destroyed_everywhere(fixture: &impl Fixture, by: u64) -> v1::GetErasureResponse {
    let until = Instant::now() + TIMEOUT;
    loop {
        let answer = erasure(fixture, 0).await;
        if answer
            .nodes
            .iter()
            .all(|node| node.error.is_empty() && node.destroyed_by == by && node.rewritten)
        {
            return answer;
        }
        assert!(Instant::now() < until, "{answer:?}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns a part of a node's payload store: `db` or `keys`.
pub fn directory(fixture: &impl Fixture, place: usize, of: &str) -> PathBuf {
    fixture
        .plan()
        .root
        .join(&fixture.node(place).name)
        .join("payloads")
        .join(of)
}

/// Returns the published entries, once they are at least `size`.
pub async fn all_entries(fixture: &impl Fixture, size: u64) -> Vec<v1::EntryCore> {
    fixture.published(0, size).await;
    let mut stream = fixture
        .audit(0, "auditor")
        .read_entries(v1::ReadEntriesRequest::default())
        .await
        .unwrap()
        .into_inner();
    let mut entries = Vec::new();
    while let Some(chunk) = stream.message().await.unwrap() {
        let core = |bytes: &prost::bytes::Bytes| {
            v1::EntryCore::decode(v1::Entry::decode(bytes.clone()).unwrap().core).unwrap()
        };
        entries.extend(chunk.entries.iter().map(core));
    }
    entries
}
