//! Moves batches of payloads between nodes.

use std::time::Duration;

use proofline_ledger::CommittedPayload;
use proofline_proto::{
    peer::{HeldPayload, PayloadPlace},
    v1::PayloadStatus,
};
use tonic::{Code, Status};

use super::DecryptedPayload;
use crate::raft::peer_client::Peers;

/// Timeout for a request to another node.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

type SaltAndContent = (Vec<u8>, Vec<u8>);

/// Stores a batch on another node, and returns one result for each payload.
pub(crate) async fn store_on(
    peers: &Peers,
    node: u64,
    payloads: Vec<HeldPayload>,
) -> Vec<Result<(), Status>> {
    let count = payloads.len();
    match with_peer_timeout(peers.store_payloads(node, payloads))
        .await
        .and_then(|statuses| one_each(statuses, count))
    {
        Ok(statuses) => statuses.into_iter().map(decode_status).collect(),
        Err(status) => vec![Err(status); count],
    }
}

/// Fetches a batch from another node, and verifies it. Returns one result for each payload: `None`
/// if the node lacks it or sent wrong data.
pub(crate) async fn fetch_from(
    peers: &Peers,
    node: u64,
    payloads: &[CommittedPayload],
) -> Vec<Result<Option<DecryptedPayload>, Status>> {
    let place = |payload: &CommittedPayload| PayloadPlace {
        index: payload.index.0,
        digest: payload.commitment.digest.clone(),
    };
    let places: Vec<_> = payloads.iter().map(place).collect();

    let response = with_peer_timeout(peers.fetch_payloads(node, places)).await;
    let fetched: Vec<_> = match response.and_then(|results| one_each(results, payloads.len())) {
        Ok(results) => results
            .into_iter()
            .map(|reply| {
                decode_status(reply.status.unwrap_or_default())
                    .map(|()| (reply.salt, reply.content))
            })
            .collect(),
        Err(status) => vec![Err(status); payloads.len()],
    };

    let verified = |(payload, fetched): (&CommittedPayload, Result<SaltAndContent, Status>)| {
        match fetched {
            Ok((salt, content)) => match payload.check(&salt, &content) {
                Ok(()) => Ok(Some(DecryptedPayload {
                    salt,
                    content: content.into(),
                })),
                Err(wrong) => {
                    tracing::error!(node, entry = payload.index.0, %wrong, "another node sent a wrong payload");
                    Ok(None)
                }
            },
            Err(status) if status.code() == Code::NotFound => Ok(None),
            Err(status) => Err(status),
        }
    };
    payloads.iter().zip(fetched).map(verified).collect()
}

/// Fetches the entry of a payload of an ended log from another node; `None` when it has no such
/// payload.
pub(crate) async fn fetch_entry(
    peers: &Peers,
    node: u64,
    location: &PayloadPlace,
) -> Result<Option<Vec<u8>>, Status> {
    let is_there = |entry: &Vec<u8>| {
        CommittedPayload::from_entry(entry, &location.digest)
            .is_some_and(|payload| payload.index.0 == location.index)
    };
    match with_peer_timeout(peers.fetch_payload(node, location.clone())).await {
        Ok(held) => Ok(Some(held.entry).filter(is_there)),
        Err(status) if matches!(status.code(), Code::NotFound | Code::DataLoss) => Ok(None),
        Err(status) => Err(status),
    }
}

/// Applies the peer timeout to a request.
pub(crate) async fn with_peer_timeout<T>(
    request: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let late =
        |_| Status::deadline_exceeded(format!("no answer within {} s", PEER_TIMEOUT.as_secs()));
    tokio::time::timeout(PEER_TIMEOUT, request)
        .await
        .map_err(late)?
}

/// Encodes the failure of one payload of a batch.
pub(crate) fn encode_status(status: &Status) -> PayloadStatus {
    PayloadStatus {
        code: status.code().into(),
        message: status.message().to_owned(),
        details: status.details().to_vec(),
    }
}

fn decode_status(status: PayloadStatus) -> Result<(), Status> {
    match Code::from(status.code) {
        Code::Ok => Ok(()),
        code => Err(Status::with_details(
            code,
            status.message,
            status.details.into(),
        )),
    }
}

fn one_each<T>(results: Vec<T>, count: usize) -> Result<Vec<T>, Status> {
    if results.len() == count {
        Ok(results)
    } else {
        Err(Status::internal(format!(
            "{} results for {count} payloads",
            results.len()
        )))
    }
}
