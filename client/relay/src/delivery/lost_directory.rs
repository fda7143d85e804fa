//! Reports a directory that was replaced. It may have acknowledged events that it never delivered, and
//! nothing tells how many.

use proofline_client::{Client, LaneCursor, Link};
use proofline_proto::v1;

use crate::storage::{
    fault::Fault,
    store::{GapPolicy, NEVER_EXPIRES_S, RelayStore, WriteOp},
};

/// Queues a gap if another directory has used the queue's lane after `signed`. The queue is delivered
/// in order, so the gap begins with that directory's last batch.
pub(crate) async fn report(
    client: &Client,
    collector_id: &str,
    signed: LaneCursor,
    store: &RelayStore,
    gaps: &GapPolicy,
) -> Result<(), Fault> {
    let request = &v1::GetCollectorHeadRequest {
        collector_id: collector_id.to_owned(),
        lane: 0,
    };
    let head = client
        .call(
            |link: Link| async move { link.ingest_api().get_collector_head(request.clone()).await },
        )
        .await?;
    let (epoch, sequence) = signed.batch;
    let Some(last) = head
        .last
        .filter(|last| (last.epoch, last.sequence) > (epoch.0, sequence.0))
    else {
        return Ok(());
    };

    tracing::warn!(
        collector = collector_id,
        "this directory replaces another: the log gets a gap"
    );
    let write = WriteOp::EventOnce {
        event: gaps.lost_directory(head.last_committed_unix_ns),
        key: format!("lost-directory:{}:{}", last.epoch, last.sequence),
        fingerprint: Vec::new(),
        at_s: NEVER_EXPIRES_S,
    };
    store.write(vec![write]).await
}
