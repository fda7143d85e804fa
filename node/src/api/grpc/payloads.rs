//! The `Payloads` service: uploads, reads, searches, and reports on erasure and retention.

mod erasure;
mod matcher;
mod peer;
mod read;
mod search;
mod upload;

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use proofline_ledger::{CommittedPayload, EntryIndex, StoreFault, TreeSize, listing, payloads};
use proofline_proto::{
    Reason,
    v1::{self, GetRetentionRequest, RetentionReport, payloads_server::Payloads},
};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};

use super::{
    NodeContext, authenticate,
    lineage::SLOW_READER_TIMEOUT,
    open_log::blocking,
    service::grpc_service,
    status::{busy, deadline_exceeded, refused, retryable_status, unknown, vault_status},
};
use crate::{
    api::access::Rpc,
    context::QueryPermit,
    payloads::{Vault, VaultError},
    storage::state::{StateDb, StateStore},
};

/// Timeout for this node to apply the entry of a payload.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// Holds that a report names.
const HOLDS_MAX: usize = 1_000;
/// Tenants without a retention that a status names.
const TENANTS_MAX: usize = 100;

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

grpc_service! {
    impl Payloads for NodeContext {
        type ReadPayloadsStream = ResponseStream<v1::ReadPayloadsResponse>;
        type SearchPayloadsStream = ResponseStream<v1::SearchPayloadsResponse>;

        fn put_payload(v1::PutPayloadRequest) -> v1::PutPayloadResponse;
        fn put_payloads(v1::PutPayloadsRequest) -> v1::PutPayloadsResponse;
        fn get_payload(v1::GetPayloadRequest) -> v1::GetPayloadResponse;
        fn read_payloads(v1::ReadPayloadsRequest) -> ResponseStream<v1::ReadPayloadsResponse>;
        fn search_payloads(v1::SearchPayloadsRequest) -> ResponseStream<v1::SearchPayloadsResponse>;
        fn get_erasure(v1::GetErasureRequest) -> v1::GetErasureResponse;
        fn get_retention(GetRetentionRequest) -> RetentionReport;
        fn preview_release(v1::PreviewReleaseRequest) -> v1::PreviewReleaseResponse;
    }
}

impl NodeContext {
    async fn get_retention(
        &self,
        request: Request<GetRetentionRequest>,
    ) -> Result<RetentionReport, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::GetRetention, &request.tenant_id)?;

        self.retention_of(request.tenant_id).await
    }

    pub(super) async fn tenants_without_retention(&self) -> Result<Vec<String>, Status> {
        self.read_vault(|vault, store| vault.tenants_without_retention(&*store.view(), TENANTS_MAX))
            .await
    }

    /// Runs `read` on a blocking thread.
    async fn read_vault<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Vault, &StateStore) -> Result<T, VaultError> + Send + 'static,
    ) -> Result<T, Status> {
        let vault = Arc::clone(self.payloads.vault());
        let store = self.state.clone();
        blocking(move || read(&vault, &store).map_err(|error| vault_status(&error))).await
    }

    /// Waits, with a timeout, until this node has applied an entry.
    async fn applied_through(&self, index: u64) -> Result<(), Status> {
        self.waiters.register();

        let mut progress = self.progress.clone();
        let applied = progress.wait_for(|current| current.tree_size > TreeSize(index));
        match tokio::time::timeout(APPLY_TIMEOUT, applied).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(not_applied(index)),
        }
    }

    async fn retention_of(&self, tenant_id: String) -> Result<RetentionReport, Status> {
        let vault = self.payloads.vault().clone();
        let tenant = tenant_id.clone();
        let read = move |state: &StateDb| -> Result<_, StoreFault> {
            let holds = payloads::holds(state, &tenant, HOLDS_MAX)?;
            let totals = vault.totals(&tenant);

            let committed_at = |index| {
                let entry = vault.entry(state, index).ok()??;
                let (_, core) = proofline_ledger::entry::parse(&entry)?;
                Some(core.committed_unix_ns)
            };
            let oldest = totals.as_ref().ok().and_then(|totals| totals.oldest);
            let oldest = oldest.map(|index| (index, committed_at(index)));

            let version = listing::apply_version(state)?;
            let retention = payloads::retention(state, &tenant)?;
            Ok((version, retention, holds, totals, oldest))
        };
        let (version, retention, holds, totals, oldest) = self.read_applied(read).await?;
        let totals = totals.map_err(|error| vault_status(&error))?;

        Ok(RetentionReport {
            floor_days: payloads::retention_floor(version),
            days: retention.as_ref().map_or(0, |retention| retention.days),
            set_by_index: retention.map_or(0, |retention| retention.set_by.0),
            payloads: totals.payloads,
            bytes: totals.bytes,
            oldest_index: oldest.map_or(0, |(index, _)| index.0),
            oldest_unix_ns: oldest.and_then(|(_, at)| at).unwrap_or(0),
            kept_by_holds: self.payloads.held(&tenant_id),
            holds: holds.into_iter().take(HOLDS_MAX).collect(),
            tenant_id,
        })
    }
}

/// Finds a commitment in any log that is here.
fn find(
    vault: &Vault,
    store: &StateStore,
    index: u64,
    digest: &[u8],
) -> Result<Option<CommittedPayload>, VaultError> {
    Ok(vault
        .entry_in_any_log(store, EntryIndex(index))?
        .and_then(|entry| CommittedPayload::from_entry(&entry, digest)))
}

/// Sends responses at the reader's pace. A reader that reads nothing for [`SLOW_READER_TIMEOUT`]
/// loses its permit.
fn paced<T: Send + 'static>(
    responses: impl Stream<Item = Result<T, Status>> + Send + 'static,
    permit: QueryPermit,
) -> ResponseStream<T> {
    let (sender, receiver) = mpsc::channel(1);
    // The timeout's error needs a channel of its own, because the other one is full by then.
    let (timeout_sender, timed_out) = oneshot::channel();

    tokio::spawn(async move {
        let mut responses = std::pin::pin!(responses.take_until(sender.closed()));
        let _permit = permit;

        while let Some(response) = responses.next().await {
            if tokio::time::timeout(SLOW_READER_TIMEOUT, sender.send(response))
                .await
                .is_err()
            {
                let message = format!(
                    "the caller read nothing for {} s",
                    SLOW_READER_TIMEOUT.as_secs()
                );
                return drop(
                    timeout_sender.send(deadline_exceeded(Reason::AnswerTooLong, message)),
                );
            }
        }
    });

    Box::pin(
        ReceiverStream::new(receiver).chain(
            stream::once(timed_out).filter_map(|status| async move { status.ok().map(Err) }),
        ),
    )
}

fn not_applied(index: u64) -> Status {
    retryable_status(
        Reason::EntryNotApplied,
        format!("this node has not applied entry {index} yet"),
    )
}

fn expired(index: EntryIndex) -> Status {
    refused(
        Reason::PayloadExpired,
        format!("the payload of entry {index} has expired under the retention of its tenant"),
    )
}

fn no_commitment(index: u64) -> Status {
    unknown(
        Reason::UnknownCommitment,
        format!("entry {index} has no such commitment, or is not an event of this collector"),
    )
}

fn full() -> Status {
    busy(
        Reason::TooManyPayloads,
        "this node is handling the maximum number of payloads: try again",
    )
}
