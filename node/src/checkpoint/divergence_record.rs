//! Persists the reason why this node stopped after it diverged from the others.
//!
//! Only the running process can know: past state digests are not stored. After a restart by a
//! supervisor, the node would find nothing wrong, accept the commitment and cosign what it had
//! refuted. So a marker file in the data directory fails every later start. For a diverged tree it
//! also holds the signed checkpoints, which together show who signed both.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use proofline_util::durable;
use serde::{Deserialize, Serialize};

use crate::failure::Failure;

const FILE: &str = "contradiction";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ContradictionMarker {
    what: ContradictionKind,
    reason: String,
    /// Signed notes; files of earlier releases have none.
    #[serde(default)]
    checkpoints: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ContradictionKind {
    Map,
    State,
    Tree,
    Ended,
    History,
}

/// Writes the marker file, if the failure is a contradiction.
///
/// On return: the marker is durable. A crash before that loses it, as if the contradiction had not
/// been found yet.
fn write_marker(root: &Path, failure: &Failure) -> io::Result<()> {
    let (what, reason, checkpoints) = match failure {
        Failure::OtherMap { reason } => (ContradictionKind::Map, reason, &[][..]),
        Failure::OtherState { reason } => (ContradictionKind::State, reason, &[][..]),
        Failure::Diverged {
            reason,
            checkpoints,
        } => (ContradictionKind::Tree, reason, &checkpoints[..]),
        Failure::FalseHistory { reason } => (ContradictionKind::History, reason, &[][..]),
        Failure::LogEnded { successor } => (ContradictionKind::Ended, successor, &[][..]),
        Failure::DiskFailed { .. }
        | Failure::StorageDamaged { .. }
        | Failure::PayloadsDamaged { .. }
        | Failure::DirectoryReplaced { .. }
        | Failure::TaskEnded { .. }
        | Failure::OtherGenesis { .. }
        | Failure::GenesisRefused { .. } => return Ok(()),
    };
    let note = ContradictionMarker {
        what,
        reason: reason.clone(),
        checkpoints: checkpoints.to_vec(),
    };
    durable::replace(&root.join(FILE), &serde_json::to_vec_pretty(&note)?)
}

/// Records why the process exits.
pub(crate) async fn record(root: PathBuf, failure: Failure) {
    let noted = tokio::task::spawn_blocking(move || write_marker(&root, &failure)).await;
    if let Err(error) = noted.unwrap_or_else(|ended| Err(io::Error::other(ended))) {
        tracing::error!(%error, "cannot record why this node stops: do not start it again, and replace it");
    }
}

/// Fails if there is a marker file, even an unreadable one.
///
/// # Errors
/// The failure that ended this node before.
pub(crate) fn check(root: &Path) -> Result<(), Failure> {
    let noted = match fs::read(root.join(FILE)) {
        Ok(bytes) => {
            serde_json::from_slice::<ContradictionMarker>(&bytes).map_err(|error| error.to_string())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => Err(error.to_string()),
    };
    Err(match noted {
        Ok(ContradictionMarker {
            what: ContradictionKind::Map,
            reason,
            ..
        }) => Failure::OtherMap { reason },
        Ok(ContradictionMarker {
            what: ContradictionKind::State,
            reason,
            ..
        }) => Failure::OtherState { reason },
        Ok(ContradictionMarker {
            what: ContradictionKind::History,
            reason,
            ..
        }) => Failure::FalseHistory { reason },
        Ok(ContradictionMarker {
            what: ContradictionKind::Ended,
            reason,
            ..
        }) => Failure::LogEnded { successor: reason },
        Ok(ContradictionMarker {
            what: ContradictionKind::Tree,
            reason,
            checkpoints,
        }) => Failure::Diverged {
            reason,
            checkpoints,
        },
        Err(error) => Failure::StorageDamaged {
            reason: format!("cannot read the record of why this node ended: {error}"),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn divergence_is_reported_at_every_start() {
        let root = tempfile::tempdir().unwrap();
        check(root.path()).unwrap();
        for failure in [
            Failure::OtherMap {
                reason: "map".to_owned(),
            },
            Failure::OtherState {
                reason: "state".to_owned(),
            },
            Failure::Diverged {
                reason: "tree".to_owned(),
                checkpoints: vec!["shown\n".to_owned(), "own\n".to_owned()],
            },
        ] {
            write_marker(root.path(), &failure).unwrap();
            assert_eq!(check(root.path()).unwrap_err(), failure);
            assert_eq!(
                check(root.path()).unwrap_err(),
                failure,
                "telling it does not take it away"
            );
        }
    }

    #[test]
    fn record_of_an_earlier_release_is_read() {
        let root = tempfile::tempdir().unwrap();
        fs::write(
            root.path().join(FILE),
            br#"{"what":"tree","reason":"tree"}"#,
        )
        .unwrap();
        assert_eq!(
            check(root.path()).unwrap_err(),
            Failure::Diverged {
                reason: "tree".to_owned(),
                checkpoints: Vec::new()
            }
        );
    }

    #[test]
    fn only_divergence_is_recorded_damage_is_caught() {
        let root = tempfile::tempdir().unwrap();
        write_marker(
            root.path(),
            &Failure::DiskFailed {
                action: "writing",
                reason: "full".to_owned(),
            },
        )
        .unwrap();
        check(root.path()).unwrap();
        fs::write(root.path().join(FILE), b"{").unwrap();
        assert!(matches!(
            check(root.path()).unwrap_err(),
            Failure::StorageDamaged { .. }
        ));
    }
}
