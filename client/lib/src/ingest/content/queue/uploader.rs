//! The background tasks of a content queue.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proofline_proto::{Reason, content::DropReason, v1};
use proofline_util::backoff::Backoff;
use prost::Message as _;

use super::{
    ContentRecord, Priority, SharedQueue,
    batch_size::{BatchSize, retry_policy},
};
use crate::ingest::{content::sealed_store::RecordId, payload::PayloadUpload};

/// How long content waits for a fuller batch. Each batch costs every node a sync, which competes
/// with those that verdicts wait for.
const LINGER: Duration = Duration::from_millis(200);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
const QUOTA_INTERVAL: Duration = Duration::from_secs(30);

/// Uploads the payloads of one priority, and never returns.
pub(super) async fn upload(queue: Arc<SharedQueue>, priority: Priority) {
    let mut backoff = BACKOFF;
    let mut size = BatchSize::default();
    loop {
        let (batch, has_more) = queue.state().next_batch(priority, size.bytes());
        if batch.is_empty() {
            queue.ready(priority).notified().await;
            continue;
        }

        let batch = if priority == Priority::Normal && !has_more {
            // A timeout is the usual case.
            drop(tokio::time::timeout(LINGER, queue.flush.notified()).await);
            queue.state().next_batch(priority, size.bytes()).0
        } else {
            batch
        };

        let error = upload_batch(&queue, batch, &mut size).await.err();
        let previous = std::mem::replace(&mut queue.state().counters().error, error.clone());
        match error {
            Some(error) => {
                if previous.is_none() {
                    tracing::warn!(collector = queue.collector_id, "content waits: {error}");
                }
                tokio::time::sleep(backoff.next_delay()).await;
            }
            None => backoff.reset(),
        }
    }
}

/// Returns an error if any payload stays in the queue.
async fn upload_batch(
    queue: &SharedQueue,
    batch: Vec<(RecordId, u64)>,
    size: &mut BatchSize,
) -> Result<(), String> {
    let records = queue
        .store
        .read(batch.iter().map(|(id, _)| *id).collect())
        .await;
    let mut sent = Vec::new();
    let mut uploads = Vec::new();
    for ((id, index), record) in batch.into_iter().zip(records) {
        match record.and_then(|record| Ok(ContentRecord::decode(record.as_slice())?)) {
            Ok(ContentRecord {
                digest,
                salt,
                content,
                ..
            }) => {
                sent.push((id, index));
                uploads.push(PayloadUpload {
                    index,
                    digest,
                    salt,
                    content,
                });
            }
            Err(error) => {
                tracing::error!(index, %error, "a payload is lost");
                let mut state = queue.state();
                state.count_dropped(DropReason::DiskError);
                queue.remove(&mut state, id);
            }
        }
    }
    if uploads.is_empty() {
        return Ok(());
    }

    let bytes = uploads
        .iter()
        .map(|upload| upload.content.len() as u64)
        .sum();
    let began = Instant::now();
    let results = queue
        .client
        .with_retry(retry_policy(queue.client.retry(), bytes))
        .put_payloads(&queue.collector_id, uploads)
        .await;
    size.observe(bytes, began.elapsed());

    let results = results.map_err(|error| error.to_string())?;
    let mut state = queue.state();
    let mut outcome = Ok(());
    for ((id, index), result) in sent.into_iter().zip(results) {
        match result {
            Ok(()) => state.counters().delivered += 1,
            // Disks fill together, and are freed again. Meanwhile the content waits for as long as
            // the queue has room.
            Err(error) if error.is_retryable() || error.has_reason(Reason::PayloadStoreFull) => {
                outcome = Err(error.to_string());
                continue;
            }
            Err(error) => {
                tracing::warn!(index, %error, "the ledger does not store a payload");
                state.counters().refused += 1;
            }
        }
        queue.remove(&mut state, id);
    }
    outcome
}

/// Reads the payload quota at the start, and again while content arrives. Never returns.
pub(super) async fn follow_quota(queue: Arc<SharedQueue>) {
    let mut read_at = None;
    loop {
        let mark = queue.mark();
        if read_at != Some(mark) {
            let request = v1::GetCollectorHeadRequest {
                collector_id: queue.collector_id.clone(),
                lane: 0,
            };
            match queue.client.send(&request).await {
                Ok(head) => {
                    queue.state().set_quota(&head);
                    read_at = Some(mark);
                }
                Err(error) => tracing::debug!(%error, "cannot read the payload quota"),
            }
        }
        tokio::time::sleep(QUOTA_INTERVAL).await;
    }
}

/// Destroys content whose event never reached the log. Never returns.
pub(super) async fn expire_unclaimed(queue: Arc<SharedQueue>, timeout: Duration) {
    loop {
        let mark = queue.mark();
        tokio::time::sleep(timeout).await;
        queue.discard_unclaimed(mark);
    }
}
