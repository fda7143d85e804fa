//! The invariants across the end of a log, and a scenario's findings.

use std::{collections::BTreeMap, fmt};

/// A promise about the end of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Predicate {
    /// Every event is in a log, where its receipt says; after a loss, once its source was read
    /// again.
    NoneLost,
    /// No event is in the logs twice.
    NoneTwice,
    /// All nodes serve the same bytes of every log.
    Agreement,
    /// Each genesis names size and root of the log before it, whose last entry names the successor
    /// unless it ended in a loss.
    Chained,
    /// A session's first entry in a log names its last entry, size and root in the log before.
    SessionsGoOn,
    /// A containment, a seal, a hold and a collector's revocation hold in every later log.
    StillInForce,
    /// Without a fault no writer waits longer than 5 seconds, and none meets an error.
    ShortPause,
    /// The old log keeps all of the survivor's journal, committed or not.
    WholeJournal,
    /// The genesis reports exactly the entries as lost that a known checkpoint covers and the
    /// survivor lacks.
    LossReported,
    /// Actions are denied from a loss of entries until responders confirm, and only then.
    DeniedUntilConfirmed,
    /// Lost nodes that come back stop, and clients that know the successor take nothing from them.
    OldLogFenced,
    /// The new policy refuses checkpoints that the old log key and two old node keys forged.
    ForgeryRefused,
    /// A restored node has every entry that was acknowledged before the backup began, byte for byte
    /// and with its signature.
    BackupWhole,
    /// The log has a record of each backup.
    BackupRecorded,
    /// A later backup fetches only the new entries, and the bundle in which the last one ended.
    OnlyNewFetched,
}

/// The result of one scenario.
#[derive(Debug, Default)]
pub struct Findings {
    /// How often each predicate was checked.
    pub checked: BTreeMap<Predicate, u64>,
    /// The first violation of each predicate.
    pub broken: BTreeMap<Predicate, String>,
    /// What was counted and measured.
    pub figures: BTreeMap<&'static str, u64>,
    /// Why the scenario did not finish. That is not a pass.
    pub unfinished: Option<String>,
}

impl Findings {
    /// Returns whether the scenario finished with every predicate holding.
    pub fn holds(&self) -> bool {
        self.broken.is_empty() && self.unfinished.is_none()
    }

    pub(super) fn check(
        &mut self,
        predicate: Predicate,
        holds: bool,
        otherwise: impl FnOnce() -> String,
    ) {
        *self.checked.entry(predicate).or_default() += 1;
        if !holds {
            self.broken.entry(predicate).or_insert_with(otherwise);
        }
    }

    pub(super) fn count(&mut self, figure: &'static str, more: u64) {
        *self.figures.entry(figure).or_default() += more;
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let figures: Vec<_> = self
            .figures
            .iter()
            .map(|(name, value)| format!("{name}: {value}"))
            .collect();
        writeln!(
            out,
            "  {}\n  checked: {:?}",
            figures.join(", "),
            self.checked
        )?;
        self.broken
            .iter()
            .try_for_each(|(predicate, how)| writeln!(out, "  BROKEN {predicate:?}: {how}"))?;
        self.unfinished
            .iter()
            .try_for_each(|why| writeln!(out, "  UNFINISHED: {why}"))
    }
}
