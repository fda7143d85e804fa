//! Asks one node about lineage, without the client library.

use proofline_cluster::TENANT;
use proofline_proto::v1::{self, AccessKind, Dimension, LineageDirection};
use tonic::Status;

use crate::{collector::Collector, inputs::event, prelude::*};

pub fn session(value: &str) -> v1::Key {
    v1::Key {
        dimension: Dimension::Session.into(),
        tenant_id: TENANT.to_owned(),
        value: value.to_owned(),
    }
}

pub fn about(starts: Vec<v1::Key>) -> v1::TraceLineageRequest {
    let question = v1::LineageQuestion {
        starts,
        direction: LineageDirection::Both.into(),
        depth: 4,
        ..Default::default()
    };
    v1::TraceLineageRequest {
        question: Some(question),
        kind: AccessKind::Lineage.into(),
        purpose: "case 7".to_owned(),
        page_entries: 40,
    }
}

/// Returns all pages of the answer.
pub async fn ask(
    fixture: &impl Fixture,
    place: usize,
    identity: &str,
    request: v1::TraceLineageRequest,
) -> Result<Vec<v1::LineagePage>, Status> {
    let _publishing = fixture.keep_publishing();
    let mut stream = fixture
        .audit(place, identity)
        .trace_lineage(request)
        .await?
        .into_inner();
    let mut pages = Vec::new();
    while let Some(page) = stream.message().await? {
        pages.push(page);
    }
    Ok(pages)
}

/// Appends 100 events to each of the sessions `s-0` to `s-2`, and returns the size of the log after
/// them.
pub async fn fill(fixture: &impl Fixture, gateway: &mut Collector) -> u64 {
    let events: Vec<_> = (0..300).map(|n| event(&format!("s-{}", n % 3))).collect();
    let request = gateway.sign(events);
    fixture
        .repeat_through(&gateway.id, request, &[0])
        .await
        .first_index
        + 300
}
