//! Fills a ledger through one lane, as a collector would: batches that a broken stream left
//! unacknowledged are retried.

use std::collections::VecDeque;

use anyhow::{Context as _, Result, ensure};
use proofline_client::{Client, Link};
use proofline_proto::v1;
use tokio_stream::wrappers::UnboundedReceiverStream;

/// Batches in flight.
pub(crate) const WINDOW: usize = 8;

/// Appends a batch, with the client's retries.
async fn append(client: &Client, request: &v1::AppendRequest) -> Result<v1::AppendResponse> {
    Ok(client
        .call(|link: Link| async move { link.ingest_api().append(request.clone()).await })
        .await?)
}

/// Appends all batches, and tells `progress` how many events have a receipt.
pub(crate) async fn fill(
    client: &Client,
    mut batches: impl Iterator<Item = Result<v1::AppendRequest>>,
    mut progress: impl FnMut(u64) -> Result<()>,
) -> Result<()> {
    let (mut under_way, mut done) = (VecDeque::new(), 0);
    let mut count = |receipt: v1::AppendResponse| {
        ensure!(
            receipt.events.iter().all(|event| event.rejection == 0),
            "an event was rejected"
        );
        ensure!(
            receipt
                .events
                .iter()
                .all(|event| event.verdict() != v1::Verdict::Deny),
            "an event was denied"
        );
        done += receipt.events.len() as u64;
        progress(done)
    };
    loop {
        let (sender, requests) = tokio::sync::mpsc::unbounded_channel();
        let mut receipts = client
            .ingest_api()
            .append_stream(UnboundedReceiverStream::new(requests))
            .await?
            .into_inner();
        let broken = loop {
            for request in batches
                .by_ref()
                .take(WINDOW - under_way.len())
                .collect::<Result<Vec<_>>>()?
            {
                // If the stream has ended, its answers say why.
                drop(sender.send(request.clone()));
                under_way.push_back(request);
            }
            if under_way.is_empty() {
                return Ok(());
            }
            match receipts.message().await {
                Ok(receipt) => {
                    count(receipt.context("the node closed the stream without a reason")?)?
                }
                Err(status) => break status,
            }
            under_way.pop_front();
        };
        eprintln!(
            "sending {} batches again after {:?}: {}",
            under_way.len(),
            broken.code(),
            broken.message()
        );
        for request in under_way.drain(..) {
            count(append(client, &request).await?)?;
        }
    }
}
