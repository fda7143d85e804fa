//! Reads the log in order, as a stream.

use std::pin::Pin;

use futures::{Stream, StreamExt as _, stream};
use proofline_ledger::{EntryIndex, listing};
use proofline_proto::{
    Reason, logs,
    v1::{ReadEntriesRequest, ReadEntriesResponse},
};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{OpenLog, lineage::SLOW_READER_TIMEOUT, open_log::fault, status::deadline_exceeded};
use crate::{
    api::access::{Caller, Rpc, TenantScope},
    context::QueryPermit,
};

/// Entries in one message of a read, and their bytes.
const CHUNK_ENTRIES: usize = 512;
const CHUNK_BYTES: usize = 1 << 20;

pub(super) type EntryChunkStream =
    Pin<Box<dyn Stream<Item = Result<ReadEntriesResponse, Status>> + Send>>;

impl OpenLog {
    /// Streams all entries. With `tenant` a role for that tenant is enough, so the entries of
    /// others must be taken out afterwards.
    pub(super) async fn stream_entries(
        &self,
        caller: Caller,
        purpose: &[u8],
        tenant: Option<String>,
        request: ReadEntriesRequest,
    ) -> Result<EntryChunkStream, Status> {
        let next = request.from_index.max(logs::first(self.log));
        let end = if request.limit == 0 {
            u64::MAX
        } else {
            next.saturating_add(request.limit)
        };
        let streamer = EntryStreamer {
            log: self.clone(),
            caller,
            tenant,
            next,
            end,
            follows: request.follow,
        };

        streamer.check_role()?;
        self.record_read(&streamer.caller, purpose).await?;
        let permit = self
            .router
            .read_limiter()
            .admit(&streamer.caller.to_string())?;

        let (sender, receiver) = mpsc::channel(1);
        // The timeout's error needs a channel of its own, because the other one is full by then.
        let (timeout_sender, timed_out) = oneshot::channel();
        tokio::spawn(streamer.run(sender, timeout_sender, permit));

        let timeout_error =
            stream::once(timed_out).filter_map(|status| async move { status.ok().map(Err) });
        Ok(Box::pin(ReceiverStream::new(receiver).chain(timeout_error)))
    }
}

/// Streams the log in order, at the reader's pace.
struct EntryStreamer {
    log: OpenLog,
    caller: Caller,
    tenant: Option<String>,
    next: u64,
    end: u64,
    follows: bool,
}

impl EntryStreamer {
    fn check_role(&self) -> Result<(), Status> {
        match &self.tenant {
            Some(tenant) => {
                self.log
                    .check_role(&self.caller, Rpc::FollowTenant, TenantScope::Tenant(tenant))
            }
            None => self
                .log
                .check_role(&self.caller, Rpc::ReadEntries, TenantScope::Everything),
        }
    }

    /// Sends entries until the end, or until the reader disconnects. A reader that reads nothing
    /// for `SLOW_READER_TIMEOUT` loses its permit.
    async fn run(
        mut self,
        sender: mpsc::Sender<Result<ReadEntriesResponse, Status>>,
        timeout_sender: oneshot::Sender<Status>,
        _permit: QueryPermit,
    ) {
        loop {
            let step = tokio::select! {
                () = sender.closed() => return,
                step = self.step() => step.transpose(),
            };
            let Some(message) = step else { return };

            let is_end = message.is_err();
            match tokio::time::timeout(SLOW_READER_TIMEOUT, sender.send(message)).await {
                Ok(Ok(())) if !is_end => (),
                Ok(Ok(()) | Err(_)) => return,
                Err(_) => {
                    let message = format!(
                        "the caller read no entries for {} s: continue from the last one",
                        SLOW_READER_TIMEOUT.as_secs()
                    );
                    return drop(
                        timeout_sender.send(deadline_exceeded(Reason::AnswerTooLong, message)),
                    );
                }
            }
        }
    }

    async fn step(&mut self) -> Result<Option<ReadEntriesResponse>, Status> {
        let mut checkpoints = match self.log.live() {
            Some(api) if self.follows => Some(api.published.clone()),
            _ => None,
        };

        while self.next < self.end {
            // Marked before the view is taken, so that no later checkpoint is missed.
            if let Some(checkpoints) = &mut checkpoints {
                checkpoints.mark_unchanged();
            }
            let covered = self.log.try_view()?.map_or(0, |view| view.size().0);
            if self.next < covered {
                // A following reader may stay for months, so it is reauthorized for each message.
                self.check_role()?;
                let first_index = self.next;
                let entries = self.chunk(covered.min(self.end)).await?;
                self.next += entries.len() as u64;
                return Ok(Some(ReadEntriesResponse {
                    first_index,
                    entries,
                }));
            }

            let Some(checkpoints) = &mut checkpoints else {
                break;
            };
            if checkpoints.changed().await.is_err() {
                break;
            }
        }
        Ok(None)
    }

    async fn chunk(&self, to: u64) -> Result<Vec<prost::bytes::Bytes>, Status> {
        let from = self.next;
        let entries = self.log.read(move |view| {
            listing::entries_within(
                &*view.state,
                EntryIndex(from),
                EntryIndex(to),
                CHUNK_ENTRIES,
                CHUNK_BYTES,
            )
            .map_err(fault)
        });
        let entries = entries.await?;
        if entries.is_empty() {
            return Err(Status::data_loss(format!("entry {from} is missing")));
        }
        Ok(entries.into_iter().map(Into::into).collect())
    }
}
