//! Data outside the log: content under salted digests, and the pseudonym key.
//!
//! Everything here can be erased without touching a proof: remove a session's file, and its digests can no longer be
//! opened; remove the pseudonyms' key, and no subject leads back to a user.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use proofline_proto::v1;
use proofline_traces::{EventContent, Pseudonyms};
use serde_json::json;
use thiserror::Error;

use crate::{file_name::file_name, payload_record::KEPT_SCHEMA};

const OWNER_ONLY_FILE: u32 = 0o600;
const OWNER_ONLY_DIRECTORY: u32 = 0o700;

/// Why content cannot be kept.
#[derive(Debug, Error)]
pub(crate) enum ContentError {
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("{0} is not a key of pseudonyms: expected 64 hex digits")]
    Key(PathBuf),
    #[error("the system has no random numbers: {0}")]
    NoRandomness(getrandom::Error),
}

/// Reads the key of the pseudonyms, or makes one.
pub(crate) fn pseudonyms(path: &Path) -> Result<Pseudonyms, ContentError> {
    match known_pseudonyms(path)? {
        Some(known) => Ok(known),
        None => new_pseudonyms(path),
    }
}

/// Reads the key of the pseudonyms, if there is one.
pub(crate) fn known_pseudonyms(path: &Path) -> Result<Option<Pseudonyms>, ContentError> {
    match fs::read_to_string(path) {
        Ok(text) => {
            let key = hex::decode(text.trim()).ok().and_then(|bytes| bytes.try_into().ok());
            key.map(|key| Some(Pseudonyms::Keyed(Box::new(key)))).ok_or_else(|| ContentError::Key(path.to_owned()))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(ContentError::File { path: path.to_owned(), source }),
    }
}

fn new_pseudonyms(path: &Path) -> Result<Pseudonyms, ContentError> {
    let key = random()?;
    let write = || {
        make_directory(path.parent().unwrap_or(Path::new(".")))?;
        let mut file = File::options().write(true).create_new(true).mode(OWNER_ONLY_FILE).open(path)?;
        writeln!(file, "{}", hex::encode(key))?;
        file.sync_all()
    };
    write().map_err(|source| ContentError::File { path: path.to_owned(), source })?;
    Ok(Pseudonyms::Keyed(Box::new(key)))
}

/// Makes pseudonyms under a throwaway key.
pub(crate) fn ephemeral_pseudonyms() -> Result<Pseudonyms, ContentError> {
    Ok(Pseudonyms::Keyed(Box::new(random()?)))
}

/// A directory of content: one file for each session, a line for each commitment.
#[derive(Debug)]
pub(crate) struct PayloadStore {
    directory: PathBuf,
    unsynced: BTreeSet<PathBuf>,
}

impl PayloadStore {
    /// Takes a directory, or makes it.
    pub(crate) fn open(directory: &Path) -> Result<Self, ContentError> {
        make_directory(directory).map_err(|source| ContentError::File { path: directory.to_owned(), source })?;
        Ok(Self { directory: directory.to_owned(), unsynced: BTreeSet::new() })
    }

    /// Keeps the content of an event with fresh salts, and puts their digests into the event.
    pub(crate) fn commit(&mut self, event: &mut v1::Event, content: &[EventContent]) -> Result<(), ContentError> {
        let session = event.session.as_ref().map_or("", |session| session.session_id.as_str());
        let path = self.directory.join(format!("{}.jsonl", file_name(session)));
        let mut lines = String::new();
        for part in content {
            let salt = random()?;
            let digest = blake3::keyed_hash(&salt, part.text.as_bytes());
            let line = json!({
                "schema": KEPT_SCHEMA, "session_id": session, "event_id": hex::encode(&event.event_id), "name": part.name,
                "digest": digest.to_hex().as_str(), "salt": hex::encode(salt), "content": part.text,
            });
            lines.push_str(&format!("{line}\n"));
            event.payloads.push(v1::Commitment {
                name: part.name.to_owned(),
                algorithm: v1::CommitmentAlgorithm::Blake3Keyed.into(),
                digest: digest.as_bytes().to_vec(),
                size_bytes: part.text.len() as u64,
                media_type: media_type(&part.text).to_owned(),
                ..Default::default()
            });
        }
        append(&path, &lines).map_err(|source| ContentError::File { path: path.clone(), source })?;
        self.unsynced.insert(path);
        Ok(())
    }

    /// Syncs all written files. Call it before sending the events: a digest without its salt is useless.
    pub(crate) fn sync(&mut self) -> Result<(), ContentError> {
        for path in std::mem::take(&mut self.unsynced) {
            File::open(&path).and_then(|file| file.sync_all()).map_err(|source| ContentError::File { path, source })?;
        }
        Ok(())
    }
}

fn append(path: &Path, lines: &str) -> io::Result<()> {
    let mut file = File::options().create(true).append(true).mode(OWNER_ONLY_FILE).open(path)?;
    file.write_all(lines.as_bytes())
}

fn make_directory(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(OWNER_ONLY_DIRECTORY).create(path)
}

fn media_type(text: &str) -> &'static str {
    if matches!(text.trim_start().as_bytes().first(), Some(b'{' | b'[')) { "application/json" } else { "text/plain" }
}

fn random() -> Result<[u8; 32], ContentError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(ContentError::NoRandomness)?;
    Ok(bytes)
}
