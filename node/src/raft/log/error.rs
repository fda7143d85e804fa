use std::{io, path::PathBuf};

use thiserror::Error;

use crate::{
    failure::damage::{REPLACE, is_damage},
    raft_types::{LogId, Vote},
};

/// Why the Raft log could not be opened, read or written. `exit.rs` maps each to an exit code.
#[derive(Debug, Error)]
pub enum RaftLogError {
    /// The database found bytes that it did not write.
    #[error("the Raft log is damaged ({reason}); {REPLACE}")]
    Corrupted {
        /// The database's error.
        reason: String,
    },
    /// A record does not match its own checksum or layout.
    #[error("Raft log record {index} is damaged ({damage}); {REPLACE}")]
    RecordDamaged {
        /// Raft log index of the record.
        index: u64,
        /// What is wrong with it.
        damage: RecordDamage,
    },
    /// A record does not name its predecessor.
    #[error("Raft log record {index} does not follow the record before it; {REPLACE}")]
    ChainBroken {
        /// Raft log index of the record.
        index: u64,
    },
    /// A record is missing between others.
    #[error("the Raft log has no record {missing}, but later ones; {REPLACE}")]
    Hole {
        /// Raft log index of the first missing record.
        missing: u64,
    },
    /// There is a Raft log, but no high-water file.
    #[error("{path} is missing, so the Raft log may be incomplete; {REPLACE}")]
    MarkMissing {
        /// The high-water file.
        path: PathBuf,
    },
    /// Both the Raft log and the high-water file are missing, though the node was initialised with
    /// them.
    #[error(
        "{path} and the Raft log next to it are missing, so this node's votes and \
         acknowledgements are lost; {REPLACE}"
    )]
    Gone {
        /// The high-water file.
        path: PathBuf,
    },
    /// No slot of the high-water file can be read.
    #[error("both slots of {path} are damaged, so the Raft log may be incomplete; {REPLACE}")]
    MarkDamaged {
        /// The high-water file.
        path: PathBuf,
    },
    /// The Raft log holds another record where the mark was set.
    #[error("record {mark} of the Raft log is not the one that was marked as durable; {REPLACE}")]
    MarkContradicted {
        /// Log id of the mark.
        mark: LogId,
    },
    #[error(
        "the Raft log ends at {}, but {mark} was acknowledged: the disk lost records; {REPLACE}",
        show(last)
    )]
    Regressed {
        /// Log id that was acknowledged.
        mark: LogId,
        /// Last log id that is there.
        last: Option<LogId>,
    },
    /// The Raft log holds an older vote than the mark: this node could vote twice in one term.
    #[error(
        "the vote in the Raft log is {}, but {mark} was promised: the disk lost it; {REPLACE}",
        show(stored)
    )]
    VoteRegressed {
        /// Vote that was promised.
        mark: Vote,
        /// Vote that is there.
        stored: Option<Vote>,
    },
    /// The state ends before the first record that the Raft log still has.
    #[error(
        "the state ends at {}, but the Raft log begins after {purged}: the disk lost state; \
         {REPLACE}",
        show(applied)
    )]
    StateBehind {
        /// Last log id that the state covers.
        applied: Option<LogId>,
        /// Last log id that was purged.
        purged: LogId,
    },
    /// A file operation failed.
    #[error("{action} {path} failed: {source}")]
    File {
        /// The operation.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A database operation failed.
    #[error("{action} the Raft log failed: {source}")]
    Database {
        /// The operation.
        action: &'static str,
        /// The database's error.
        source: rocksdb::Error,
    },
    /// The state could not be made durable, so the records that it covers must stay.
    #[error("the state could not be flushed before the Raft log was purged: {reason}")]
    StateNotFlushed {
        /// The state store's error.
        reason: String,
    },
    /// Raft appended an entry that does not follow the last one.
    #[error("cannot append entry {got}: the next one is {expected}")]
    OutOfOrder {
        /// Next free Raft log index.
        expected: u64,
        /// Index of the entry.
        got: u64,
    },
    /// Raft named an index that the log does not hold.
    #[error("entry {0} is not in the Raft log")]
    NotInLog(u64),
    /// A membership could not be encoded.
    #[error("the membership of entry {index} cannot be encoded: {source}")]
    Payload {
        /// Raft log index of the entry.
        index: u64,
        /// The encoder's error.
        source: serde_json::Error,
    },
    #[error("the Raft log's writer thread could not be started: {source}")]
    Thread {
        /// The operating system's error.
        source: io::Error,
    },
    /// The writer thread has ended: the node shuts down, or a write failed before.
    #[error("the Raft log accepts no more writes")]
    Stopped,
}

impl RaftLogError {
    /// Classifies a database error as corruption or disk failure.
    pub(super) fn database(action: &'static str, source: rocksdb::Error) -> Self {
        if is_damage(&source) {
            return Self::Corrupted {
                reason: source.into_string(),
            };
        }
        Self::Database { action, source }
    }
}

fn show(value: &Option<impl ToString>) -> String {
    value
        .as_ref()
        .map_or_else(|| "nothing".to_owned(), ToString::to_string)
}

/// What is wrong with a record.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum RecordDamage {
    /// Its end is missing.
    #[error("too short")]
    Short,
    /// Its hash is not the hash of its bytes.
    #[error("the checksum does not match")]
    Checksum,
    /// Another version wrote it.
    #[error("unknown version")]
    Version,
    /// It is intact, but stored under another key.
    #[error("it carries another index")]
    Misplaced,
    /// It is intact, but carries something unknown.
    #[error("unknown payload")]
    Payload,
}
