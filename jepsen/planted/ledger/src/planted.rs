//! Which bug was chosen, and what bugs remember. Changed sources ask `planted!(Name)`.

use std::sync::{
    OnceLock,
    atomic::{AtomicU64, Ordering},
};

use crate::{TreeSize, UnixNanos};

/// Tells whether this bug was chosen.
#[macro_export]
macro_rules! planted {
    ($bug:ident) => {
        $crate::planted::is_chosen($crate::planted::Bug::$bug)
    };
}

/// The variable of the environment that names the bug.
pub const VARIABLE: &str = "PROOFLINE_PLANTED_BUG";
/// The value of a program that is to be right: the control.
pub const NONE: &str = "none";

static CHOSEN: OnceLock<Option<Bug>> = OnceLock::new();
/// Containments before the group that is applied, and before the one in front of it.
static KNOWN: [AtomicU64; 2] = [AtomicU64::new(0), AtomicU64::new(0)];
static OPENED_AT: OnceLock<TreeSize> = OnceLock::new();

macro_rules! bugs {
    ($($bug:ident = $name:literal,)*) => {
        /// A bug that can be planted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Bug {
            $(#[doc = $name] $bug,)*
        }

        /// All of them, by name.
        pub const BUGS: &[(&str, Bug)] = &[$(($name, Bug::$bug),)*];
    };
}

bugs! {
    AcknowledgedBeforeFsync = "acknowledged-before-fsync",
    AcknowledgedBeforeQuorum = "acknowledged-before-quorum",
    LostLeadCalledRefused = "lost-lead-called-refused",
    StartWithoutChecks = "start-without-checks",
    DuplicatesForgotten = "duplicates-forgotten",
    ExactlyOnceWithoutEpoch = "exactly-once-without-epoch",
    OpeningForgetsHead = "opening-forgets-head",
    CascadeOneLevel = "cascade-one-level",
    RevokeSeenAtAdmission = "revoke-seen-at-admission",
    SnapshotWithoutContainment = "snapshot-without-containment",
    CheckpointUnchecked = "checkpoint-unchecked",
    ProofOfOlderTree = "proof-of-older-tree",
    SpawnOutsideSession = "spawn-outside-session",
    SessionRootLags = "session-root-lags",
    TimeOfLocalClock = "time-of-local-clock",
    WatcherStartsLate = "watcher-starts-late",
    EquivocationUnrecorded = "equivocation-unrecorded",
    DeposedLeaderAnswers = "deposed-leader-answers",
    StandsUnasked = "stands-unasked",
    AnyDirectory = "any-directory",
    VersionForgotten = "version-forgotten",
    FilterSkipsStoredKeys = "filter-skips-stored-keys",
    MapForgetsStoredLists = "map-forgets-stored-lists",
    LaneHeadsLeftBehind = "lane-heads-left-behind",
    EndedLogAcknowledges = "ended-log-acknowledges",
    ContainmentsLeftBehind = "containments-left-behind",
    SessionBeginsAnew = "session-begins-anew",
    UncommittedJournalDropped = "uncommitted-journal-dropped",
    BackupUnrecorded = "backup-unrecorded",
    RestoredWithoutSignatures = "restored-without-signatures",
    NewerCheckpointIgnored = "newer-checkpoint-ignored",
    RecoveryUnconfirmedAllows = "recovery-unconfirmed-allows",
    LostNodeRunsOn = "lost-node-runs-on",
    EvilForkedNote = "evil-forked-note",
    EvilForkedFollowers = "evil-forked-followers",
    EvilRewoundLog = "evil-rewound-log",
    EvilShortSession = "evil-short-session",
    EvilShortAnswer = "evil-short-answer",
    EvilForgedEvent = "evil-forged-event",
    EvilForgedEntry = "evil-forged-entry",
    EvilSwappedEvents = "evil-swapped-events",
    EvilSwappedEntries = "evil-swapped-entries",
    EvilDroppedRevoke = "evil-dropped-revoke",
    EvilDroppedBatch = "evil-dropped-batch",
    EvilUnappliedRevoke = "evil-unapplied-revoke",
    EvilHiddenRevoke = "evil-hidden-revoke",
    EvilFalsePath = "evil-false-path",
    EvilForgedHistory = "evil-forged-history",
}

/// Chooses the bug that the environment names, before anything else runs; [`NONE`] chooses none.
///
/// # Errors
/// What is wrong with the name.
pub fn choose() -> Result<Option<Bug>, String> {
    let name = std::env::var(VARIABLE)
        .map_err(|_| format!("{VARIABLE} names no bug; give one of: {}", names()))?;
    let known = BUGS
        .iter()
        .find(|(known, _)| *known == name)
        .map(|(_, bug)| *bug);
    if known.is_none() && name != NONE {
        return Err(format!(
            "no bug is called {name:?}; {VARIABLE} takes one of: {}",
            names()
        ));
    }
    CHOSEN
        .set(known)
        .map_err(|_| "a bug was chosen before".to_owned())?;
    Ok(known)
}

fn names() -> String {
    [NONE]
        .into_iter()
        .chain(BUGS.iter().map(|(name, _)| *name))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Tells whether this bug was chosen.
pub fn is_chosen(bug: Bug) -> bool {
    CHOSEN.get().copied().flatten() == Some(bug)
}

/// Returns whether this node accepts unsigned batches.
pub fn takes_forgeries() -> bool {
    is_chosen(Bug::EvilForgedEvent) || is_chosen(Bug::EvilSwappedEvents)
}

/// Notes how many containments there were when a group began.
pub fn group_begins(containments: u64) {
    let [before, now] = &KNOWN;
    before.store(now.swap(containments, Ordering::SeqCst), Ordering::SeqCst);
}

/// Tells whether a containment was there when events of this group were admitted, one group
/// earlier.
pub fn was_known(containment: u64) -> bool {
    containment <= KNOWN[0].load(Ordering::SeqCst)
}

/// Notes how long the log was when this process opened it.
pub fn opened(size: TreeSize) {
    OPENED_AT.get_or_init(|| size);
}

/// Tells whether an entry was made since this process opened the log.
pub fn is_since_start(index: u64) -> bool {
    OPENED_AT.get().is_none_or(|at| index >= at.0)
}

/// Returns the time of this machine.
pub fn local_time() -> UnixNanos {
    UnixNanos(
        u64::try_from(
            std::time::UNIX_EPOCH
                .elapsed()
                .unwrap_or_default()
                .as_nanos(),
        )
        .unwrap_or(u64::MAX),
    )
}

/// Waits here to be killed, if the file in `PROOFLINE_PLANTED_WAIT_AT` names this step. Removing
/// the file tells the harness.
pub fn step(name: &str) {
    let Some(file) = std::env::var_os("PROOFLINE_PLANTED_WAIT_AT") else {
        return;
    };
    if std::fs::read_to_string(&file).is_ok_and(|step| step == name)
        && std::fs::remove_file(file).is_ok()
    {
        loop {
            std::thread::park();
        }
    }
}
