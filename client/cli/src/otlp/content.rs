//! Content that an import keeps outside the log, under salted digests. Removing a session's file
//! erases it without touching a proof.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use proofline_client::Content;
use proofline_proto::v1;
use proofline_util::durable;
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
        make_directory(directory).map_err(|source| ContentError::File {
            path: directory.to_owned(),
            source,
        })?;
        Ok(Self {
            directory: directory.to_owned(),
            unsynced: BTreeSet::new(),
        })
    }

    /// Keeps the content that an event commits to.
    pub(crate) fn keep(
        &mut self,
        event: &v1::Event,
        content: &[Content],
    ) -> Result<(), ContentError> {
        let session = event.session_id();
        let path = self.directory.join(format!("{}.jsonl", file_name(session)));
        let mut lines = String::new();
        for part in content {
            let line = json!({
                "schema": KEPT_SCHEMA, "session_id": session, "event_id": hex::encode(&event.event_id), "name": part.commitment().name,
                "digest": hex::encode(&part.commitment().digest), "salt": hex::encode(part.salt()),
                "content": String::from_utf8_lossy(part.bytes()),
            });
            lines.push_str(&format!("{line}\n"));
        }
        append(&path, &lines).map_err(|source| ContentError::File {
            path: path.clone(),
            source,
        })?;
        self.unsynced.insert(path);
        Ok(())
    }

    /// Syncs all written files. Call it before sending the events: a digest without its salt is
    /// useless.
    pub(crate) fn sync(&mut self) -> Result<(), ContentError> {
        for path in std::mem::take(&mut self.unsynced) {
            File::open(&path)
                .and_then(|file| file.sync_all())
                .and_then(|()| durable::sync_parent(&path))
                .map_err(|source| ContentError::File { path, source })?;
        }
        Ok(())
    }
}

fn append(path: &Path, lines: &str) -> io::Result<()> {
    let mut file = File::options()
        .create(true)
        .append(true)
        .mode(OWNER_ONLY_FILE)
        .open(path)?;
    file.write_all(lines.as_bytes())
}

fn make_directory(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(OWNER_ONLY_DIRECTORY)
        .create(path)
}
