//! Reads a backup that `proofline cluster backup` wrote. A replay checks every entry, signature and
//! state commitment on the way.

mod replay;

use std::{
    io,
    path::{Path, PathBuf},
};

use proofline_payload_backup::BackupFiles;
use proofline_proto::{logs, v1};
use prost::Message;

use super::archive::read;

pub(crate) struct BackupReader {
    pub(crate) root: PathBuf,
    /// Of each log, in order. There is at least one.
    pub(crate) heads: Vec<v1::BackupHead>,
}

fn damaged(path: &Path) -> io::Error {
    io::Error::other(format!("{} is damaged", path.display()))
}

fn decoded<T: Message + Default>(path: &Path) -> io::Result<T> {
    T::decode(&read(path)?[..]).map_err(|_| damaged(path))
}

impl BackupReader {
    pub(crate) fn open(root: &Path) -> io::Result<Self> {
        let paths = (0..)
            .map(|log| root.join(logs::backup_head(log)))
            .take_while(|path| path.exists());
        let heads: Vec<_> = paths.map(|path| decoded(&path)).collect::<Result<_, _>>()?;
        if heads.is_empty() {
            let message = format!(
                "{} is not a backup, or `proofline cluster backup` never finished there",
                root.display()
            );
            return Err(io::Error::other(message));
        }
        Ok(Self {
            root: root.to_owned(),
            heads,
        })
    }

    pub(crate) fn archive(&self) -> PathBuf {
        self.root.join("archive")
    }

    pub(crate) fn genesis(&self) -> io::Result<v1::Genesis> {
        decoded(&self.root.join("genesis.bin"))
    }

    /// Returns where each log of the backup ends.
    pub(crate) fn sizes(&self) -> io::Result<Vec<u64>> {
        let size = |(log, head): (u32, &v1::BackupHead)| {
            let unreadable = format!(
                "{} is damaged: its checkpoint cannot be read",
                self.root.join(logs::backup_head(log)).display()
            );
            logs::note_size(&head.checkpoint).ok_or_else(|| io::Error::other(unreadable))
        };
        (0..).zip(&self.heads).map(size).collect()
    }

    pub(crate) fn payloads(&self) -> BackupFiles {
        BackupFiles {
            root: self.root.clone(),
        }
    }

    /// Checks that a directory holds the keys of this backup's payloads.
    pub(crate) fn check_payload_keys(&self, keys: &Path) -> io::Result<()> {
        if !self.payloads().exist() {
            return Err(io::Error::other(format!(
                "{} was made without --payloads",
                self.root.display()
            )));
        }
        if !self.payloads().belong_to(keys)? {
            return Err(io::Error::other(format!(
                "{} does not hold the keys of this backup",
                keys.display()
            )));
        }
        Ok(())
    }
}
