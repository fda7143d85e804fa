//! The segment of one log that an answer or a session covers.

use std::fmt;

use proofline_proto::logs;

use crate::coordinate::EntryIndex;
use crate::key::KeyName;
use crate::policy::LogEnd;
use crate::trust::VerifiedCheckpoint;

/// The part of one log that evidence covers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogSegment {
    /// The log.
    pub origin: KeyName,
    /// First index that is covered.
    pub from: EntryIndex,
    /// The index after the last one that is covered.
    pub to: EntryIndex,
    /// Entries of the evidence that are in this log.
    pub entries: u64,
    /// The log was served from tiles, so the collectors' signatures are missing.
    pub is_unsigned: bool,
    /// How the log ended, if the policy says that it did.
    pub end: Option<LogEnd>,
    /// The query extends beyond the end of this log, so it also covers any entries that were lost
    /// there.
    pub passes_end: bool,
    /// The log ended in a loss before the sessions of the query began, so `passes_end` is unset.
    pub(crate) precedes_sessions: bool,
}

impl LogSegment {
    pub(crate) fn new(under: &VerifiedCheckpoint, from: EntryIndex, to: EntryIndex) -> Self {
        Self {
            origin: under.origin.clone(),
            from,
            to,
            entries: 0,
            is_unsigned: false,
            end: under.end,
            passes_end: false,
            precedes_sessions: false,
        }
    }

    /// Returns the number of the log.
    pub fn log(&self) -> u32 {
        logs::number(self.origin.as_str())
    }

    /// Returns whether the ledger is known to have other logs.
    pub fn is_one_of_several(&self) -> bool {
        self.log() > 0 || self.end.is_some()
    }

    /// Returns the end of the log, if the query extends beyond it.
    pub fn passed_end(&self) -> Option<LogEnd> {
        self.end.filter(|_| self.passes_end)
    }
}

impl fmt::Display for LogSegment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "log {}: {} of the entries {} to {}, the last excluded",
            self.log(),
            self.entries,
            self.from,
            self.to
        )?;
        if self.precedes_sessions {
            out.write_str(
                "; it ended in a loss before the session's first entry, and whether the lost entries \
                 used the same session id is unknown",
            )?;
        }
        if self.is_unsigned {
            out.write_str("; signatures are missing")?;
        }
        Ok(())
    }
}
