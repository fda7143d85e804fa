//! A witness's store of its last cosigned checkpoints: one note for each log, replaced atomically.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use proofline_util::durable;
use proofline_verifier::{Checkpoint, KeyName, SignedNote};
use sha2::{Digest as _, Sha256};
use tokio::sync::{Mutex, MutexGuard};

/// A directory of notes, by the SHA-256 of the log's origin.
#[derive(Debug)]
pub(super) struct CheckpointStore {
    directory: PathBuf,
    turn: Mutex<()>,
}

/// Exclusive access to the store, to compare and replace.
pub(super) struct StoreGuard<'a> {
    directory: &'a Path,
    _turn: MutexGuard<'a, ()>,
}

impl CheckpointStore {
    pub(super) fn open(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        Ok(Self {
            directory: directory.to_owned(),
            turn: Mutex::default(),
        })
    }

    pub(super) async fn lock(&self) -> StoreGuard<'_> {
        StoreGuard {
            _turn: self.turn.lock().await,
            directory: &self.directory,
        }
    }

    pub(super) fn named(&self, origin_sha256: &str) -> io::Result<Option<String>> {
        let is_name =
            origin_sha256.len() == 64 && origin_sha256.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_name {
            read(&self.directory.join(origin_sha256))
        } else {
            Ok(None)
        }
    }
}

impl StoreGuard<'_> {
    pub(super) fn newest(&self, origin: &KeyName) -> io::Result<Option<Checkpoint>> {
        let Some(note) = read(&self.path(origin))? else {
            return Ok(None);
        };
        let parsed = SignedNote::parse(note.as_bytes())
            .ok()
            .and_then(|note| Checkpoint::parse_extended(note.text()).ok());
        // An unreadable note must not be treated as a missing one.
        parsed.map(Some).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{} is not a valid checkpoint", self.path(origin).display()),
            )
        })
    }

    pub(super) fn save(&mut self, origin: &KeyName, note: &str) -> io::Result<()> {
        durable::replace(&self.path(origin), note.as_bytes())
    }

    fn path(&self, origin: &KeyName) -> PathBuf {
        self.directory.join(name(origin))
    }
}

/// Returns the SHA-256 of an origin in hexadecimal digits.
fn name(origin: &KeyName) -> String {
    Sha256::digest(origin.as_str())
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

fn read(path: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(note) => Ok(Some(note)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
