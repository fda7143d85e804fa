//! Snapshot transfer between nodes: a header, then each file's name, size and digest followed by
//! its bytes.
//!
//! Invariant: a snapshot is not used until every file has arrived with the announced size and
//! digest and is durable. Files are read and written on dedicated threads, one chunk at a time.

pub(crate) mod sender;

use std::{
    fs::File,
    io::{self, Write},
    path::PathBuf,
};

use futures::{Stream, StreamExt as _};
use proofline_proto::peer::{FileHeader, SnapshotChunk, SnapshotHeader, snapshot_chunk::Part};
use thiserror::Error;
use tokio::{sync::mpsc, task};
use tonic::Status;

use crate::{
    raft::replica::Snapshot,
    storage::state::{SnapshotFiles, StoreError},
};

const CONTEXT: &str = "proofline/v1 snapshot file";
/// Chunks queued between the disk and the connection.
const CHUNK_QUEUE_CAPACITY: usize = 4;

/// Why a snapshot transfer failed.
#[derive(Debug, Error)]
pub enum TransferError {
    #[error("the stream broke off: {0}")]
    Broken(#[from] Box<Status>),
    /// The parts arrived in an invalid order.
    #[error("unexpected part in a snapshot stream: {0}")]
    Unexpected(&'static str),
    /// A file's name is not one that a snapshot has, or came twice.
    #[error("a snapshot has no file {name:?}, or has it already")]
    Name {
        /// The name.
        name: String,
    },
    /// A file's content is not what was announced.
    #[error("file {name:?} of a snapshot arrived with other content than announced")]
    Content {
        /// The name.
        name: String,
    },
    /// Fewer or more files came than were announced.
    #[error("{received} files of a snapshot arrived, but {announced} were announced")]
    Count {
        /// Files that came.
        received: u32,
        /// Files that the header announced.
        announced: u32,
    },
    /// The files match their digests but are corrupt, so the sender's copy is corrupt.
    #[error(
        "the received snapshot is damaged where it came from ({reason}); the node that leads now \
         must be examined and replaced"
    )]
    Damaged {
        /// The database's error message.
        reason: String,
    },
    /// A file could not be read or written here.
    #[error("file {path} of a snapshot: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The snapshot directory could not be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The thread that writes the files is gone.
    #[error("the transfer was cancelled")]
    Cancelled,
}

/// Takes the header off the front of a snapshot stream.
pub(crate) async fn header(
    chunks: &mut (impl Stream<Item = Result<SnapshotChunk, Status>> + Unpin),
) -> Result<SnapshotHeader, TransferError> {
    match next_part(chunks).await? {
        Some(Part::Header(header)) => Ok(header),
        Some(Part::File(_) | Part::Bytes(_)) | None => {
            Err(TransferError::Unexpected("the header is missing"))
        }
    }
}

/// Receives `announced` files into `files`.
///
/// On return: all of them are whole and durable.
pub(crate) async fn receive(
    mut chunks: impl Stream<Item = Result<SnapshotChunk, Status>> + Unpin,
    files: SnapshotFiles,
    announced: u32,
) -> Result<SnapshotFiles, TransferError> {
    let (pieces, incoming) = mpsc::channel(CHUNK_QUEUE_CAPACITY);
    let writing =
        task::spawn_blocking(move || SnapshotReceiver::new(files, announced).run(incoming));
    let mut broken = None;
    loop {
        match next_part(&mut chunks).await {
            Ok(Some(part)) => {
                if pieces.send(part).await.is_err() {
                    // The writer failed, and returns the error below.
                    break;
                }
            }
            Ok(None) => break,
            Err(error) => {
                broken = Some(error);
                break;
            }
        }
    }
    drop(pieces);
    let written = writing.await.map_err(|_| TransferError::Cancelled)?;
    broken.map_or(written, Err)
}

/// Checks that received files are the snapshot that was announced, and whole.
pub(super) async fn check(snapshot: Snapshot) -> Result<Snapshot, TransferError> {
    let checking = move || {
        // The digests of the files are of what the sender read from its disk.
        let checked = snapshot
            .snapshot
            .check(&snapshot.meta)
            .and_then(|()| snapshot.snapshot.verify());
        if checked.is_err() {
            snapshot
                .snapshot
                .arrivals
                .iter()
                .for_each(crate::storage::state::ReceivedFiles::clear);
        }
        match checked {
            Ok(()) => Ok(snapshot),
            Err(StoreError::Corrupted { reason }) => Err(TransferError::Damaged { reason }),
            Err(error) => Err(error.into()),
        }
    };
    task::spawn_blocking(checking)
        .await
        .map_err(|_| TransferError::Cancelled)?
}

async fn next_part(
    chunks: &mut (impl Stream<Item = Result<SnapshotChunk, Status>> + Unpin),
) -> Result<Option<Part>, TransferError> {
    match chunks.next().await {
        None => Ok(None),
        Some(Err(status)) => Err(Box::new(status).into()),
        Some(Ok(chunk)) => chunk
            .part
            .map(Some)
            .ok_or(TransferError::Unexpected("an empty part")),
    }
}

/// The files of a snapshot as they arrive.
struct SnapshotReceiver {
    files: SnapshotFiles,
    announced: u32,
    received: u32,
    current: Option<IncomingFile>,
}

/// One file as it arrives.
struct IncomingFile {
    header: FileHeader,
    path: PathBuf,
    file: File,
    bytes: u64,
    hasher: blake3::Hasher,
}

impl SnapshotReceiver {
    fn new(files: SnapshotFiles, announced: u32) -> Self {
        Self {
            files,
            announced,
            received: 0,
            current: None,
        }
    }

    fn run(mut self, mut parts: mpsc::Receiver<Part>) -> Result<SnapshotFiles, TransferError> {
        while let Some(part) = parts.blocking_recv() {
            self.files.step();
            match part {
                Part::Header(_) => return Err(TransferError::Unexpected("a second header")),
                Part::File(header) => self.begin(header)?,
                Part::Bytes(bytes) => {
                    self.current
                        .as_mut()
                        .ok_or(TransferError::Unexpected("bytes of no file"))?
                        .write(&bytes)?;
                }
            }
        }
        self.end_current()?;
        if self.received != self.announced {
            return Err(TransferError::Count {
                received: self.received,
                announced: self.announced,
            });
        }
        self.files.sync()?;
        Ok(self.files)
    }

    fn begin(&mut self, header: FileHeader) -> Result<(), TransferError> {
        self.end_current()?;
        let named = |name: &str| TransferError::Name {
            name: name.to_owned(),
        };
        let path = self
            .files
            .path_of(&header.name)
            .ok_or_else(|| named(&header.name))?;
        if let Some(arrivals) = self.files.arrivals.as_ref().filter(|_| header.arrived) {
            self.received = self.received.saturating_add(1);
            return arrivals
                .link(&header, &path)
                .inspect_err(|_| arrivals.clear())
                .map_err(|source| TransferError::File { path, source });
        }
        let file = File::create_new(&path).map_err(|source| match source.kind() {
            io::ErrorKind::AlreadyExists => named(&header.name),
            _ => TransferError::File {
                path: path.clone(),
                source,
            },
        })?;
        self.current = Some(IncomingFile {
            header,
            path,
            file,
            bytes: 0,
            hasher: blake3::Hasher::new_derive_key(CONTEXT),
        });
        Ok(())
    }

    fn end_current(&mut self) -> Result<(), TransferError> {
        if let Some(arriving) = self.current.take() {
            arriving.check()?;
            let IncomingFile {
                header, path, file, ..
            } = arriving;
            let kept = file.sync_all().and_then(|()| {
                self.files
                    .arrivals
                    .iter()
                    .try_for_each(|arrivals| arrivals.keep(&path, &header))
            });
            kept.map_err(|source| TransferError::File { path, source })?;
            self.received = self.received.saturating_add(1);
        }
        Ok(())
    }
}

impl IncomingFile {
    fn write(&mut self, piece: &[u8]) -> Result<(), TransferError> {
        self.bytes = self.bytes.saturating_add(piece.len() as u64);
        if self.bytes > self.header.size_bytes {
            return Err(TransferError::Content {
                name: self.header.name.clone(),
            });
        }
        self.hasher.update(piece);
        self.file
            .write_all(piece)
            .map_err(|source| TransferError::File {
                path: self.path.clone(),
                source,
            })
    }

    fn check(&self) -> Result<(), TransferError> {
        let digest: [u8; 32] = self.hasher.finalize().into();
        if self.bytes == self.header.size_bytes && self.header.digest == digest {
            return Ok(());
        }
        Err(TransferError::Content {
            name: self.header.name.clone(),
        })
    }
}

#[cfg(test)]
mod tests;
