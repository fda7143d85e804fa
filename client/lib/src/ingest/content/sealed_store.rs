//! Stores records that must be gone from the disk once they are removed.
//!
//! A database would leave a deleted value in its free pages. Here each record is encrypted under a
//! key of its own, which is in the record's header, and removing the record overwrites that key in
//! place. Records are appended to segment files, and a segment is deleted with its last record.
//! Copies that the file system or the disk keep of overwritten blocks are out of reach.
//!
//! Damage costs the record that it touches, and is counted.
//!
//! One thread does all I/O, so no caller waits for the disk unless it asks to. A write survives a
//! crash of the process once that thread has made it, and a crash of the system about a second
//! later, or after [`SealedStore::sync`].

mod legacy;
mod record;
mod segments;

use std::{
    io,
    path::Path,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use tokio::sync::oneshot;
use zeroize::Zeroizing;

use self::segments::Segments;

/// How often the thread syncs records that stay, and measures the free space.
const TICK: Duration = Duration::from_secs(1);

/// Identifies a record. Later records have greater ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordId(pub u64);

/// A key that encrypts one message.
#[derive(derive_more::Debug)]
#[debug("SealingKey")]
pub struct SealingKey(Zeroizing<[u8; 32]>);

impl SealingKey {
    /// Encrypts a message in place under a new key.
    ///
    /// # Errors
    /// When the system has no random numbers.
    pub fn seal(message: &mut Vec<u8>) -> io::Result<Self> {
        let mut key = Self(Zeroizing::new([0; 32]));
        getrandom::fill(key.0.as_mut_slice())?;
        let sealed = key.cipher().and_then(|cipher| {
            cipher
                .seal_in_place_append_tag(Self::nonce(), Aad::empty(), message)
                .ok()
        });
        sealed
            .map(|()| key)
            .ok_or_else(|| io::Error::other("the message cannot be encrypted"))
    }

    /// Decrypts a message; `None` if it is damaged, or this is not its key.
    pub fn open(&self, mut message: Vec<u8>) -> Option<Vec<u8>> {
        let length = self
            .cipher()?
            .open_in_place(Self::nonce(), Aad::empty(), &mut message)
            .ok()?
            .len();
        message.truncate(length);
        Some(message)
    }

    /// Reads a key; `None` unless it has 32 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(Self(Zeroizing::new(bytes.try_into().ok()?)))
    }

    /// Returns the key's bytes.
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_slice()
    }

    fn cipher(&self) -> Option<LessSafeKey> {
        UnboundKey::new(&CHACHA20_POLY1305, self.as_bytes())
            .ok()
            .map(LessSafeKey::new)
    }

    /// No key encrypts a second message.
    fn nonce() -> Nonce {
        Nonce::assume_unique_for_key([0; 12])
    }
}

/// A directory of sealed records, which belongs to one process at a time.
#[derive(Debug)]
pub struct SealedStore {
    commands: mpsc::Sender<Command>,
    /// `None` once the store is closed.
    thread: Mutex<Option<JoinHandle<()>>>,
    next_id: AtomicU64,
    status: Arc<DiskStatus>,
}

#[derive(Debug, Default)]
struct DiskStatus {
    unwritten_bytes: AtomicU64,
    free_bytes: AtomicU64,
    damaged: AtomicU64,
    /// A write has failed since the last tick.
    is_failing: AtomicBool,
}

enum Command {
    Put(RecordId, Option<u64>, Vec<u8>),
    Tag(RecordId, u64),
    Remove(RecordId),
    Read(Vec<RecordId>, oneshot::Sender<Vec<io::Result<Vec<u8>>>>),
    Sync(Vec<RecordId>, oneshot::Sender<io::Result<()>>),
    Close,
}

impl SealedStore {
    /// Opens or creates a store, and passes each of its records with its tag to `found`. A record
    /// that is damaged, or that a crash left incomplete, is skipped and counted.
    ///
    /// # Errors
    /// Any I/O error; [`io::ErrorKind::WouldBlock`] if another process has the directory.
    pub fn open(
        directory: &Path,
        found: impl FnMut(RecordId, Option<u64>, Vec<u8>),
    ) -> io::Result<Self> {
        let (segments, next_id) = Segments::open(directory, found)?;
        let status = Arc::new(DiskStatus {
            free_bytes: AtomicU64::new(segments.free_bytes()?),
            damaged: AtomicU64::new(segments.damaged()),
            ..DiskStatus::default()
        });
        let (commands, received) = mpsc::channel();
        let shared = Arc::clone(&status);
        let thread = std::thread::Builder::new()
            .name("sealed-store".to_owned())
            .spawn(move || run(segments, &received, &shared))?;
        Ok(Self {
            commands,
            thread: Mutex::new(Some(thread)),
            next_id: AtomicU64::new(next_id.0),
            status,
        })
    }

    /// Adds a record without waiting. If the write fails, reading or syncing the record does.
    pub fn put(&self, tag: Option<u64>, record: Vec<u8>) -> RecordId {
        let id = RecordId(self.next_id.fetch_add(1, Ordering::Relaxed));
        self.status
            .unwritten_bytes
            .fetch_add(record.len() as u64, Ordering::Relaxed);
        self.send(Command::Put(id, tag, record));
        id
    }

    /// Sets the number that [`Self::open`] returns with a record.
    pub fn tag(&self, id: RecordId, tag: u64) {
        self.send(Command::Tag(id, tag));
    }

    /// Destroys a record without waiting. A failure is retried.
    pub fn remove(&self, id: RecordId) {
        self.send(Command::Remove(id));
    }

    /// Reads records, in the order of `ids`.
    pub async fn read(&self, ids: Vec<RecordId>) -> Vec<io::Result<Vec<u8>>> {
        let count = ids.len();
        let (reply, answer) = oneshot::channel();
        self.send(Command::Read(ids, reply));
        answer
            .await
            .unwrap_or_else(|_| (0..count).map(|_| Err(thread_ended())).collect())
    }

    /// Makes all earlier changes durable.
    ///
    /// # Errors
    /// Any I/O error, also if one of `expected` could not be written.
    pub async fn sync(&self, expected: Vec<RecordId>) -> io::Result<()> {
        let (reply, answer) = oneshot::channel();
        self.send(Command::Sync(expected, reply));
        answer.await.unwrap_or_else(|_| Err(thread_ended()))
    }

    /// Returns the id that the next record gets.
    pub(super) fn next_id(&self) -> RecordId {
        RecordId(self.next_id.load(Ordering::Relaxed))
    }

    /// Returns the size of the records that are still in memory.
    pub fn unwritten_bytes(&self) -> u64 {
        self.status.unwritten_bytes.load(Ordering::Relaxed)
    }

    /// Returns how many damaged records were found since the store was opened, or on opening it.
    pub fn damaged_records(&self) -> u64 {
        self.status.damaged.load(Ordering::Relaxed)
    }

    /// Returns how much more the disk takes: nothing while writes fail.
    pub fn free_bytes(&self) -> u64 {
        let is_failing = self.status.is_failing.load(Ordering::Relaxed);
        if is_failing {
            0
        } else {
            self.status
                .free_bytes
                .load(Ordering::Relaxed)
                .saturating_sub(self.unwritten_bytes())
        }
    }

    /// Writes what is queued, and releases the directory. Later calls fail as on a bad disk.
    pub(super) fn close(&self) {
        self.send(Command::Close);
        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        // A thread that panicked has said so.
        drop(thread.take().map(JoinHandle::join));
    }

    fn send(&self, command: Command) {
        if self.commands.send(command).is_err() {
            self.status.is_failing.store(true, Ordering::Relaxed);
        }
    }
}

impl Drop for SealedStore {
    fn drop(&mut self) {
        self.close();
    }
}

fn run(mut segments: Segments, commands: &mpsc::Receiver<Command>, status: &DiskStatus) {
    let note = |result: io::Result<()>| {
        if let Err(error) = result
            && !status.is_failing.swap(true, Ordering::Relaxed)
        {
            tracing::error!(%error, "cannot write content to disk");
        }
    };

    let mut tick = Instant::now() + TICK;
    loop {
        match commands.recv_timeout(tick.saturating_duration_since(Instant::now())) {
            Ok(Command::Put(id, tag, record)) => {
                let bytes = record.len() as u64;
                note(segments.put(id, tag, record));

                let free_bytes = status
                    .free_bytes
                    .load(Ordering::Relaxed)
                    .saturating_sub(bytes);
                status.free_bytes.store(free_bytes, Ordering::Relaxed);
                status.unwritten_bytes.fetch_sub(bytes, Ordering::Relaxed);
            }
            Ok(Command::Tag(id, tag)) => note(segments.tag(id, tag)),
            Ok(Command::Remove(id)) => note(segments.remove(id)),
            Ok(Command::Read(ids, reply)) => {
                let records = ids.into_iter().map(|id| segments.read(id)).collect();
                status.damaged.store(segments.damaged(), Ordering::Relaxed);
                // The caller may have stopped waiting.
                drop(reply.send(records));
            }
            Ok(Command::Sync(expected, reply)) => {
                let synced = segments
                    .check_written(&expected)
                    .and_then(|()| segments.sync());
                drop(reply.send(synced));
            }
            Err(RecvTimeoutError::Timeout) => {}
            Ok(Command::Close) | Err(RecvTimeoutError::Disconnected) => {
                return note(segments.close());
            }
        }

        if Instant::now() >= tick {
            status.is_failing.store(false, Ordering::Relaxed);
            let free_bytes = segments.tick().and_then(|()| segments.free_bytes());
            note(free_bytes.map(|free| status.free_bytes.store(free, Ordering::Relaxed)));
            tick = Instant::now() + TICK;
        }
    }
}

fn thread_ended() -> io::Error {
    io::Error::other("the thread that writes content has ended")
}

#[cfg(test)]
mod tests;
