//! Logs that have a successor. They are stored as comments in the policy file, so other programs
//! see only the current log.
//!
//! A log may have ended because its key was stolen. So no signature counts for it any more, only
//! its final size and root.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proofline_proto::{logs, v1::MisdatedStretch};

use super::prefixes::{PrefixProofs, parse_last};
use super::{Policy, PolicyKey, PolicyLineError};
use crate::checkpoint::{Checkpoint, parse_base64_hash, parse_decimal};
use crate::coordinate::TreeSize;
use crate::hash::{LogHash, TreeHash as _};
use crate::key::{KeyName, SignatureType, VerifierKey};

/// First item of a line with an ended log.
pub(super) const ENDED: &str = "#proofline-ended";
/// The line that marks the ended log above it as restored from a backup. Earlier releases ignore it.
pub(super) const RESTORED: &str = "#proofline-restored";
/// A planned end closes with a state commitment and `LogEnded`. Neither carries a key.
const CLOSING_ENTRIES: u64 = 2;

/// The final size of a log, and whether it ended in a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    size: TreeSize,
    /// After a loss: the root of the map over all entries, which no entry holds.
    pub(crate) map_root: Option<[u8; 32]>,
    lost_entries: u64,
    /// No node survived, so nothing shows how far the log went.
    is_restored: bool,
    misdated: Option<MisdatedStretch>,
}

impl LogEnd {
    /// Returns the index after the last entry.
    pub fn size(&self) -> TreeSize {
        self.size
    }

    /// Returns whether the log ended because a majority of its nodes was lost.
    pub fn is_loss(&self) -> bool {
        self.map_root.is_some()
    }

    /// Returns the indexes of the entries that are known to be lost.
    pub fn lost(&self) -> Range<u64> {
        self.size.0..self.size.0.saturating_add(self.lost_entries)
    }

    /// Returns the index from which entries are lost, or may be because of a restore.
    pub fn lost_from(&self) -> Option<u64> {
        (self.is_restored || self.lost_entries > 0).then_some(self.size.0)
    }

    /// Describes the lost entries, if there may be any.
    pub fn lost_in_words(&self) -> Option<String> {
        let log = logs::log_of(self.size.0);
        let Some(last) = self.lost().next_back() else {
            return self.is_restored.then(|| {
                format!(
                    "log {log} was restored from a backup, and any later entries of it are lost"
                )
            });
        };

        Some(format!(
            "entries {} to {last} of log {log} are lost",
            self.size
        ))
    }

    /// Returns which of its entries are misdated, if the ledger's time was repaired at or after its
    /// end.
    pub fn misdated(&self) -> Option<MisdatedStretch> {
        self.misdated
    }

    /// Returns the end of the window for a query over the whole log.
    pub fn window_end(&self, is_by_key: bool) -> u64 {
        if is_by_key && !self.is_loss() {
            self.size.0.saturating_sub(CLOSING_ENTRIES)
        } else {
            self.size.0
        }
    }
}

/// A log that has ended, pinned by its size and root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedLog {
    key: VerifierKey,
    end: LogEnd,
    pub(super) proven: PrefixProofs,
}

impl EndedLog {
    /// Pins the log of a key at its last checkpoint.
    ///
    /// # Errors
    /// [`PolicyLineError::KeyRole`] unless the key is a log key of the checkpoint's origin.
    pub fn new(key: VerifierKey, last: Checkpoint) -> Result<Self, PolicyLineError> {
        if key.signature_type() != SignatureType::Ed25519 || key.name() != &last.origin {
            return Err(PolicyLineError::KeyRole {
                key: key.to_string(),
                role: "log",
            });
        }
        Ok(Self {
            key,
            end: LogEnd {
                size: last.size,
                map_root: None,
                lost_entries: 0,
                is_restored: false,
                misdated: None,
            },
            proven: PrefixProofs::new(last),
        })
    }

    /// Marks the end as the loss of a majority, with the root of the map that the registrars
    /// signed.
    pub fn after_loss(mut self, map_root: [u8; 32]) -> Self {
        self.end.map_root = Some(map_root);
        self
    }

    /// Marks the end as a repair of the ledger's time, if `misdated` is set.
    pub fn with_misdated(mut self, misdated: Option<MisdatedStretch>) -> Self {
        self.end.misdated = misdated.map(|stretch| MisdatedStretch {
            log: self.number(),
            ..stretch
        });
        self
    }

    /// Records that a log which ended in a loss once had this size.
    pub fn add_lost(&mut self, size: TreeSize) {
        if self.end.is_loss() && logs::log_of(size.0) == self.number() {
            self.end.lost_entries = self
                .end
                .lost_entries
                .max(size.0.saturating_sub(self.end.size.0));
        }
    }

    /// Records that a log which ended in a loss was restored from a backup.
    pub fn mark_restored(&mut self) {
        self.end.is_restored = self.end.is_loss();
    }

    /// Adds the consistency path from a size to the last checkpoint. It is verified whenever it is
    /// used.
    pub fn add_prefix(&mut self, size: TreeSize, path: Vec<LogHash>) {
        self.proven.paths.insert(size, path);
    }

    /// Returns the number of the log.
    pub fn number(&self) -> u32 {
        logs::log_of(self.end.size.0)
    }

    /// Returns the key that the log had.
    pub fn key(&self) -> &VerifierKey {
        &self.key
    }

    /// Returns its last checkpoint.
    pub fn last(&self) -> &Checkpoint {
        &self.proven.last
    }

    /// Returns where and how it ended.
    pub fn end(&self) -> LogEnd {
        self.end
    }

    /// Returns whether a checkpoint is the last one, or is proven to be a prefix of it.
    pub fn proves(&self, checkpoint: &Checkpoint) -> bool {
        self.proven.proves(checkpoint)
    }

    pub(super) fn parse(items: &[&str]) -> Result<Self, PolicyLineError> {
        let [key, size, root, how @ ..] = items else {
            return Err(PolicyLineError::EndedForm);
        };
        let key = VerifierKey::parse(key)?;
        let last = parse_last(key.name().clone(), size, root).ok_or(PolicyLineError::EndedForm)?;
        let mut ended = Self::new(key, last)?;

        match how {
            [] => {}
            ["lost", entries, map_root] => {
                ended.end.lost_entries = parse_decimal(entries)
                    .filter(|count| *count < logs::SPAN)
                    .ok_or(PolicyLineError::EndedForm)?;
                ended.end.map_root = Some(
                    *parse_base64_hash(map_root)
                        .ok_or(PolicyLineError::EndedForm)?
                        .as_bytes(),
                );
            }
            ["misdated", after, until] => {
                let (after_unix_ns, until_unix_ns) = parse_decimal(after)
                    .zip(parse_decimal(until))
                    .ok_or(PolicyLineError::EndedForm)?;
                ended.end.misdated = Some(MisdatedStretch {
                    log: ended.number(),
                    after_unix_ns,
                    until_unix_ns,
                });
            }
            _ => return Err(PolicyLineError::EndedForm),
        }
        Ok(ended)
    }

    pub(super) fn encode(&self) -> String {
        let loss = self
            .end
            .map_root
            .map(|root| format!(" lost {} {}", self.end.lost_entries, STANDARD.encode(root)));
        let repair = self.end.misdated.map(|stretch| {
            format!(
                " misdated {} {}",
                stretch.after_unix_ns, stretch.until_unix_ns
            )
        });
        let restore = self.end.is_restored.then(|| format!("{RESTORED}\n"));

        format!(
            "{ENDED} {} {}{}\n{}{}",
            self.key,
            self.proven.encode_last(),
            loss.or(repair).unwrap_or_default(),
            restore.unwrap_or_default(),
            self.proven.encode_lines()
        )
    }
}

impl Policy {
    /// Returns the policy with this ended log, replacing any earlier record for the same origin.
    pub fn with_ended(mut self, ended: EndedLog) -> Self {
        self.lines
            .ended
            .retain(|known| known.last().origin != ended.last().origin);
        self.lines.ended.push(ended);
        self.lines.ended.sort_by_key(EndedLog::number);
        self
    }

    /// Returns the ended log with this origin.
    pub fn ended(&self, origin: &KeyName) -> Option<&EndedLog> {
        self.lines
            .ended
            .iter()
            .find(|ended| &ended.last().origin == origin)
    }

    /// Returns how a log ended. Its misdated stretch includes what repairs in later logs say about
    /// it.
    pub(crate) fn end_of(&self, ended: &EndedLog) -> LogEnd {
        let repairs = self
            .ended_logs(ended.key.name().as_str())
            .filter_map(|log| log.end.misdated);
        LogEnd {
            misdated: MisdatedStretch::for_log(ended.number(), repairs),
            ..ended.end
        }
    }

    /// Returns the ended logs of the ledger that an origin belongs to.
    pub fn ended_logs<'a>(&'a self, origin: &'a str) -> impl Iterator<Item = &'a EndedLog> {
        self.lines
            .ended
            .iter()
            .filter(move |ended| is_same_ledger(ended.key.name().as_str(), origin))
    }

    /// Returns the number of the newest log that the policy knows of the ledger that an origin
    /// belongs to.
    pub fn newest_log(&self, origin: &str) -> Option<u32> {
        self.log_keys()
            .map(|key| key.name().as_str())
            .filter(|known| is_same_ledger(known, origin))
            .map(logs::number)
            .max()
    }

    /// Returns the keys of all logs, ended or not.
    pub(crate) fn log_keys(&self) -> impl Iterator<Item = &VerifierKey> {
        self.logs()
            .iter()
            .map(|log| &log.key)
            .chain(self.lines.ended.iter().map(EndedLog::key))
    }

    /// Replaces a log with its successor. Witnesses and quorum are unchanged.
    pub(crate) fn with_successor(mut self, ended: EndedLog, key: VerifierKey) -> Self {
        self.lines
            .logs
            .retain(|log| log.key.name() != ended.key.name() && log.key != key);
        self.lines.logs.push(PolicyKey { key, url: None });
        self.with_ended(ended)
    }
}

fn is_same_ledger(one: &str, other: &str) -> bool {
    logs::split(one).0 == logs::split(other).0
}
