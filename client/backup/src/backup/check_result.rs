//! What a check of a backup found, in either layout.

use proofline_verifier::{Checkpoint, TrustError};

/// The result of verifying a whole backup.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct BackupCheck {
    /// The newest checkpoint of each log that is intact.
    pub checkpoints: Vec<Checkpoint>,
    /// Files of those logs.
    pub files: u64,
    /// Files that are missing, relative to the backup.
    pub missing: Vec<String>,
    /// Damaged files. For a log without an inventory, only the first damaged or missing file is
    /// listed.
    pub damaged: Vec<String>,
    /// The id in its manifest; 0 if it has none.
    pub backup_id: u64,
    /// When the last verified entry was committed. Unknown for a backup in tiles.
    pub last_committed_unix_ns: Option<u64>,
    /// The policy knows a log after its last, so `missing` names the next manifest.
    pub lacks_known_log: bool,
    /// A segment beyond the last manifest: a run was interrupted, or its manifest is gone.
    pub continuation: Option<String>,
    /// The first entry of an intact log that a later release wrote. Only the fields that this
    /// release knows were checked.
    pub first_later_entry: Option<u64>,
    /// The first intact log whose checkpoint the policy does not trust, and why.
    pub untrusted: Option<(u32, TrustError)>,
}
