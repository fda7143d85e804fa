//! The sending end of a transfer. It has no overall timeout, as long as either end makes progress.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use openraft::{
    StorageError,
    errors::{ErrorSource as _, StreamingError},
    impls::BoxedErrorSource,
    raft::SnapshotResponse,
};
use proofline_proto::peer::{
    FileHeader, GetArrivalsRequest, SnapshotChunk, SnapshotHeader, peer_client::PeerClient,
    snapshot_chunk::Part,
};
use tokio::{sync::mpsc, task, time::Instant};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, transport::Channel};

use super::{CHUNK_QUEUE_CAPACITY, CONTEXT, TransferError};
use crate::{
    raft::{
        replica::{Snapshot, TypeConfig},
        transport::{convert, unreachable, unusable},
    },
    raft_types::Vote,
    storage::state::SnapshotFile,
};

/// Bytes of a file in one message.
const CHUNK_BYTES: usize = 1 << 20;
/// Interval between progress checks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Sends `snapshot` to the node that `request` addresses, and waits until it is installed, or has
/// made no progress for `stall_timeout`.
pub(in crate::raft::transport) async fn send(
    mut client: PeerClient<Channel>,
    vote: Vote,
    snapshot: Snapshot,
    stall_timeout: Duration,
    request: impl FnOnce(ReceiverStream<SnapshotChunk>) -> Request<ReceiverStream<SnapshotChunk>>,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let unreadable = |error: &TransferError| {
        let source = BoxedErrorSource::from_error(error);
        StreamingError::StorageError(StorageError::read_snapshot(
            Some(snapshot.meta.signature()),
            source,
        ))
    };
    let files = snapshot
        .snapshot
        .list()
        .map_err(|error| unreadable(&error.into()))?;
    let count = u32::try_from(files.len()).unwrap_or(u32::MAX);
    let header =
        convert::snapshot_header(vote, &snapshot.meta, count).map_err(|error| unusable(&error))?;
    let coming = GetArrivalsRequest {
        coming: files.iter().map(header_of).collect(),
    };
    let arrivals = tokio::time::timeout(stall_timeout, client.get_arrivals(coming))
        .await
        .unwrap_or_else(|_| Err(stalled(stall_timeout)))
        .map_err(|status| unreachable(&status))?;
    let arrived = BTreeSet::from_iter(arrivals.into_inner().digests);
    tracing::info!(
        files = count,
        arrived_before = arrived.len(),
        bytes = files.iter().map(|it| it.size_bytes).sum::<u64>(),
        "sending a snapshot"
    );

    let ((to, outgoing), sent, receiver) = (
        mpsc::channel(CHUNK_QUEUE_CAPACITY),
        Arc::<AtomicU64>::default(),
        client.clone(),
    );
    let pieces = ChunkSender {
        to,
        sent: Arc::clone(&sent),
        arrived,
    };
    let reading = task::spawn_blocking(move || pieces.read_all(header, &files));
    let steps = || {
        let (mut receiver, sent) = (receiver.clone(), sent.load(Ordering::Relaxed));
        async move {
            let answer = tokio::time::timeout(
                POLL_INTERVAL,
                receiver.get_arrivals(GetArrivalsRequest::default()),
            )
            .await;
            [
                sent,
                answer
                    .ok()
                    .and_then(Result::ok)
                    .map_or(0, |it| it.get_ref().steps),
            ]
        }
    };
    let answer = tokio::select! {
        answer = client.install_snapshot(request(ReceiverStream::new(outgoing))) => answer,
        why = wait_for_stall(stall_timeout, steps, || snapshot.snapshot.is_recalled()) => return Err(unreachable(&why).into()),
    };
    // The reader exits as soon as its channel is closed.
    if let Ok(Err(error)) = reading.await {
        return Err(unreadable(&error));
    }
    let answer = answer.map_err(|status| unreachable(&status))?.into_inner();
    Ok(SnapshotResponse::new(
        convert::parse_vote(answer.vote).map_err(|error| unusable(&error))?,
    ))
}

/// Streams files as a snapshot without a vote. If one cannot be read, the stream ends early, which
/// the receiver detects.
pub(crate) fn stream_files(files: Vec<SnapshotFile>) -> ReceiverStream<SnapshotChunk> {
    let (count, size_bytes) = (
        u32::try_from(files.len()).unwrap_or(u32::MAX),
        files.iter().map(|file| file.size_bytes).sum(),
    );
    let (to, outgoing) = mpsc::channel(CHUNK_QUEUE_CAPACITY);
    task::spawn_blocking(move || {
        let pieces = ChunkSender {
            to,
            sent: Arc::default(),
            arrived: BTreeSet::new(),
        };
        if let Err(error) = pieces.read_all(
            SnapshotHeader {
                files: count,
                size_bytes,
                ..SnapshotHeader::default()
            },
            &files,
        ) {
            tracing::warn!(%error, "cannot send the files of an ended log");
        }
    });
    ReceiverStream::new(outgoing)
}

/// Returns once neither end has made progress for `stall_timeout`, or the snapshot is obsolete.
pub(super) async fn wait_for_stall<F: Future<Output = [u64; 2]>>(
    stall_timeout: Duration,
    steps: impl Fn() -> F,
    is_recalled: impl Fn() -> bool,
) -> Status {
    let (mut greatest, mut moved) = ([0; 2], Instant::now());
    while moved.elapsed() < stall_timeout {
        tokio::time::sleep(POLL_INTERVAL).await;
        if is_recalled() {
            return Status::aborted(
                "the log after this snapshot was purged for lack of disk space: retrying with a \
                 newer snapshot",
            );
        }
        for (greatest, now) in greatest.iter_mut().zip(steps().await) {
            if now > *greatest {
                (*greatest, moved) = (now, Instant::now());
            }
        }
    }
    stalled(stall_timeout)
}

fn stalled(stall_timeout: Duration) -> Status {
    Status::deadline_exceeded(format!("no progress for {} s", stall_timeout.as_secs()))
}

fn header_of(file: &SnapshotFile) -> FileHeader {
    FileHeader {
        name: file.name.clone(),
        size_bytes: file.size_bytes,
        ..FileHeader::default()
    }
}

/// Reads the snapshot's files and sends them in chunks.
struct ChunkSender {
    to: mpsc::Sender<SnapshotChunk>,
    sent: Arc<AtomicU64>,
    /// Digests of the files that the receiver has.
    arrived: BTreeSet<Vec<u8>>,
}

impl ChunkSender {
    /// Returns whether the connection still accepts chunks. If not, the RPC's response has the
    /// error.
    fn put(&self, part: Part) -> bool {
        self.sent.fetch_add(1, Ordering::Relaxed);
        self.to
            .blocking_send(SnapshotChunk { part: Some(part) })
            .is_ok()
    }

    fn read_all(
        &self,
        header: SnapshotHeader,
        files: &[SnapshotFile],
    ) -> Result<(), TransferError> {
        self.put(Part::Header(header));
        let mut wanted = files.iter().take_while(|_| !self.to.is_closed());
        wanted.try_for_each(|file| {
            self.read_one(file).map_err(|source| TransferError::File {
                path: file.path.clone(),
                source,
            })
        })
    }

    fn read_one(&self, file: &SnapshotFile) -> io::Result<()> {
        let digest = blake3::Hasher::new_derive_key(CONTEXT)
            .update_reader(File::open(&file.path)?)?
            .finalize()
            .as_bytes()
            .to_vec();
        let arrived = self.arrived.contains(&digest);
        let mut goes_on = self.put(Part::File(FileHeader {
            digest,
            arrived,
            ..header_of(file)
        })) && !arrived;
        let mut source = File::open(&file.path)?;
        while goes_on {
            let mut piece = Vec::with_capacity(CHUNK_BYTES);
            Read::take(&mut source, CHUNK_BYTES as u64).read_to_end(&mut piece)?;
            goes_on = !piece.is_empty() && self.put(Part::Bytes(Bytes::from(piece)));
        }
        Ok(())
    }
}
