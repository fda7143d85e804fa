//! Stores verified checkpoints, to detect a ledger that rewrites its history.
//!
//! One file holds the newest verified checkpoint of each log. Invariants: each was trusted under
//! the policy of its time and is consistent with all that were held before, and the file is
//! replaced atomically.

mod ended_logs;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use proofline_proto::{logs, v1};
use proofline_util::durable::{IfExists, write_file};
use proofline_util::file_lock::FileLock;
use proofline_verifier::{
    ConsistencyError, ConsistencyProof, HeldCheckpoint, LogHash, Outcome, Policy, Refusal as _,
    TreeError, TreeSize, TrustError, VerifiedCheckpoint, parse_path,
};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::time::Instant;

use crate::{
    audit::successor_policy::SHORT_RETRY,
    connection::{client::Client, refusal::Reason, retry::CallError},
};

const SCHEMA: &str = "proofline.held/v1";
/// How long lagging nodes get to catch up before a smaller checkpoint is reported as an error.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An error verifying a checkpoint against the held one.
#[derive(Debug, Error)]
pub enum HeldError {
    /// The file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The file has an unknown format.
    #[error("{path} is not a file of held checkpoints that this release can read: {why}")]
    Form {
        /// The file.
        path: PathBuf,
        /// The parse error.
        why: String,
    },
    /// The checkpoint is not trusted under the policy.
    #[error("the checkpoint is not trusted: {0}")]
    Untrusted(#[from] TrustError),
    /// The ledger's history contradicts the held checkpoint. Both checkpoints are kept as proof.
    #[error(
        "THE LOG WAS REWRITTEN: {source}; the checkpoint of size {shown} contradicts the one of \
         size {held}, kept in {kept}",
        shown = .shown.within_log(),
        held = .held.within_log()
    )]
    Rewritten {
        /// Size of the checkpoint that was held.
        held: TreeSize,
        /// Size of the checkpoint that contradicts it.
        shown: TreeSize,
        /// Where the contradicting checkpoint was written.
        kept: PathBuf,
        /// The consistency error.
        source: ConsistencyError,
    },
    /// Every responding node shows fewer entries than the log is known to have: they lag, or are
    /// withholding entries.
    #[error(
        "the ledger shows {shown} entries, but the checkpoint held in {path} covers {held}: the \
         answering nodes lag, or hide entries",
        shown = .shown.within_log(),
        held = .held.within_log()
    )]
    WentBack {
        /// Size of the checkpoint that is held.
        held: TreeSize,
        /// Size of the largest checkpoint shown.
        shown: TreeSize,
        /// The file.
        path: PathBuf,
    },
    /// The held checkpoint covers entries that did not survive, and the policy does not report all
    /// of them as lost.
    #[error(
        "ENTRIES ARE LOST: the checkpoint held in {path} has size {held}, the log survived up to \
         size {last}, and the policy reports fewer entries as lost; tell the operators, and run \
         `proofline cluster trust-policy --out FILE` for a policy that reports them all",
        held = .held.within_log(),
        last = .last.within_log()
    )]
    Lost {
        /// Size of the checkpoint that is held.
        held: TreeSize,
        /// Where the surviving log ends.
        last: TreeSize,
        /// The file.
        path: PathBuf,
    },
    /// The responding nodes show a log that is known to have a successor.
    #[error(
        "the answering nodes show log {shown}, but the ledger has gone on to log {known}: they \
         lag, or are lost machines that came back"
    )]
    Superseded {
        /// The log that was shown.
        shown: u32,
        /// The newest log of the policy, or of the held checkpoints.
        known: u32,
    },
    /// The consistency of the two checkpoints could not be determined.
    #[error("cannot compare with the checkpoint held in {path}: {source}")]
    Undecided {
        /// The file.
        path: PathBuf,
        /// The consistency error.
        source: ConsistencyError,
    },
    /// The ledger's proof is malformed.
    #[error("the consistency proof is malformed: {0}")]
    Proof(#[from] TreeError),
    /// No node returned a proof.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl HeldError {
    /// Returns whether this proves the ledger wrong, or leaves it undecided.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Untrusted(error) => error.outcome(),
            Self::Rewritten { .. } => Outcome::Failed,
            Self::File { .. }
            | Self::Form { .. }
            | Self::Undecided { .. }
            | Self::WentBack { .. }
            | Self::Lost { .. }
            | Self::Superseded { .. }
            | Self::Proof(_)
            | Self::Call(_) => Outcome::NotChecked,
        }
    }
}

/// How a checkpoint compares with the held one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// None was held.
    First,
    /// It is of the same size, and the same root; or it is of an ended log, and not older.
    Same,
    /// It extends the held checkpoint, and replaces it.
    Grew {
        /// Size before, which may be one of an earlier log.
        from: TreeSize,
    },
    /// It is older than the one that is held, and of the same log.
    Older {
        /// Size of the one that is held.
        held: TreeSize,
    },
}

/// A file of checkpoints, one for each log.
#[derive(Clone, Debug)]
pub struct HeldCheckpoints {
    path: PathBuf,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct HeldFile {
    schema: String,
    checkpoints: BTreeMap<String, String>,
    /// The `.tlog-proof` of each planned end that was followed, in that order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    ends: Vec<String>,
}

impl HeldCheckpoints {
    /// Refers to the file, which is created with the first checkpoint.
    pub fn at(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
        }
    }

    /// Returns the held checkpoint of a log, as a signed note.
    pub fn newest(&self, origin: &str) -> Result<Option<String>, HeldError> {
        Ok(self.read()?.checkpoints.remove(origin))
    }

    /// Verifies a checkpoint under the policy and compares it with the held one. On return, the
    /// newer of the two is on disk. A planned change of logs is followed and recorded, and the held
    /// checkpoint of an ended log must be consistent with its end; [`Self::unproven`] lists those
    /// that could not be checked.
    ///
    /// # Errors
    /// [`HeldError`]; [`HeldError::Rewritten`] proves that the ledger rewrote its history.
    pub async fn compare(
        &self,
        client: &Client,
        policy: &Policy,
        note: &[u8],
    ) -> Result<(VerifiedCheckpoint, Comparison), HeldError> {
        let policy = &client
            .with_path(self.follow(client, policy).await?, note)
            .await;
        let shown = policy.verify_checkpoint(note)?;
        let earlier = self.compare_ended(client, policy, &shown).await?;

        if shown.end.is_some() {
            let comparison = earlier
                .filter(|held| *held > shown.size)
                .map_or(Comparison::Same, |held| Comparison::Older { held });
            return Ok((shown, comparison));
        }

        let client = &client.for_log(shown.log());
        loop {
            let held = self.newest(&shown.origin.to_string())?;
            let comparison = match &held {
                None => earlier.map_or(Comparison::First, |from| Comparison::Grew { from }),
                Some(held) => {
                    self.compare_with(held, &shown, note, policy, client)
                        .await?
                }
            };

            // If another process replaced the held checkpoint meanwhile, the comparison is repeated
            // with that one.
            let is_newer = matches!(comparison, Comparison::First | Comparison::Grew { .. });
            if !is_newer || self.replace(&shown, held.as_deref(), note)? == ReplaceResult::Done {
                return Ok((shown, comparison));
            }
        }
    }

    /// Fetches the newest checkpoint, verifies it, and compares it with the held one. If a node
    /// shows an older one, tries every node: published checkpoints never shrink.
    ///
    /// # Errors
    /// [`HeldError`]; [`HeldError::WentBack`] when no node shows as many entries as the log is
    /// known to have.
    pub async fn newest_of(
        &self,
        client: &Client,
        policy: &Policy,
    ) -> Result<(Vec<u8>, VerifiedCheckpoint, Comparison), HeldError> {
        let until = Instant::now() + CATCH_UP_TIMEOUT.min(client.retry().within);
        loop {
            match self.newest_shown(client, policy).await {
                // A lagging node soon catches up.
                Err(HeldError::WentBack { .. } | HeldError::Superseded { .. })
                    if Instant::now() < until =>
                {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
                shown => return shown,
            }
        }
    }

    /// Tries each node at most once, until one shows a checkpoint that is not older than the held
    /// one.
    async fn newest_shown(
        &self,
        client: &Client,
        policy: &Policy,
    ) -> Result<(Vec<u8>, VerifiedCheckpoint, Comparison), HeldError> {
        let others = client.each_node().map(|node| node.with_retry(SHORT_RETRY));
        let mut behind: Option<(TreeSize, TreeSize)> = None;
        let mut superseded = None;

        for node in std::iter::once(client.clone()).chain(others) {
            let shown = match self.shown_by(&node, policy).await {
                Ok((_, shown, Comparison::Older { held })) => (shown.size, held),
                Err(HeldError::WentBack { held, shown, .. }) => (shown, held),
                Err(error @ HeldError::Superseded { .. }) => {
                    superseded = Some(error);
                    continue;
                }
                Ok(newest) => return Ok(newest),
                // An additional node that does not respond is not evidence of withholding.
                Err(HeldError::Call(_)) if behind.is_some() || superseded.is_some() => continue,
                Err(error) => return Err(error),
            };
            behind = behind.max(Some(shown));
        }

        let (shown, held) = behind.unwrap_or((TreeSize(0), TreeSize(0)));
        Err(superseded
            .filter(|_| behind.is_none())
            .unwrap_or(HeldError::WentBack {
                held,
                shown,
                path: self.path.clone(),
            }))
    }

    /// Compares as [`Self::compare`] does, and refuses a checkpoint that is older than the one that
    /// is held.
    ///
    /// # Errors
    /// [`HeldError`]; [`HeldError::WentBack`] for an older one.
    pub async fn compare_newest(
        &self,
        client: &Client,
        policy: &Policy,
        note: &[u8],
    ) -> Result<VerifiedCheckpoint, HeldError> {
        match self.compare(client, policy, note).await? {
            (shown, Comparison::Older { held }) => Err(HeldError::WentBack {
                held,
                shown: shown.size,
                path: self.path.clone(),
            }),
            (shown, Comparison::First | Comparison::Same | Comparison::Grew { .. }) => Ok(shown),
        }
    }

    async fn shown_by(
        &self,
        client: &Client,
        policy: &Policy,
    ) -> Result<(Vec<u8>, VerifiedCheckpoint, Comparison), HeldError> {
        let note = client.checkpoint().await?;
        if client.selected_log().is_none() {
            self.check_newest_log(&self.follow(client, policy).await?, &note)?;
        }
        let (shown, comparison) = self.compare(client, policy, &note).await?;
        Ok((note, shown, comparison))
    }

    async fn compare_with(
        &self,
        held: &str,
        shown: &VerifiedCheckpoint,
        note: &[u8],
        policy: &Policy,
        client: &Client,
    ) -> Result<Comparison, HeldError> {
        let undecided = |source| HeldError::Undecided {
            path: self.path.clone(),
            source,
        };
        let before = match policy.verify_checkpoint(held.as_bytes()) {
            Ok(VerifiedCheckpoint { size, .. }) | Err(TrustError::FormerNodes { size, .. }) => size,
            Err(source) => return Err(undecided(ConsistencyError::OtherCheckpoint(source))),
        };
        let older = before.min(shown.size);
        let newer = before.max(shown.size);
        let verified = if older == newer {
            HeldCheckpoint {
                checkpoint: held.as_bytes().to_vec(),
                proof: None,
            }
            .verify_with(shown, policy)
            .map(drop)
        } else {
            let verify = |proof| {
                HeldCheckpoint {
                    checkpoint: held.as_bytes().to_vec(),
                    proof: Some(proof),
                }
                .verify_with(shown, policy)
                .map(drop)
            };
            match proven_by_any(client, older, newer, verify).await {
                // Every responding node is behind the held checkpoint.
                Err(HeldError::Call(error)) if shown.size == older && is_behind(&error) => {
                    return Err(HeldError::WentBack {
                        held: newer,
                        shown: older,
                        path: self.path.clone(),
                    });
                }
                verified => verified?,
            }
        };

        match verified {
            Ok(_) if older == newer => Ok(Comparison::Same),
            Ok(_) if shown.size == newer => Ok(Comparison::Grew { from: before }),
            Ok(_) => Ok(Comparison::Older { held: before }),
            Err(source) if source.outcome() == Outcome::Failed => Err(HeldError::Rewritten {
                held: before,
                shown: shown.size,
                kept: self.keep(shown.size, note)?,
                source,
            }),
            Err(source) => Err(undecided(source)),
        }
    }

    /// Saves a contradicting checkpoint next to the held one: together they are the proof.
    fn keep(&self, size: TreeSize, note: &[u8]) -> Result<PathBuf, HeldError> {
        let mut path = self.path.clone().into_os_string();
        path.push(format!(".contradiction-{size}"));
        let path = PathBuf::from(path);
        write_file(&path, note, IfExists::Replaced).map_err(|source| HeldError::File {
            path: path.clone(),
            source,
        })?;
        Ok(path)
    }

    fn read(&self) -> Result<HeldFile, HeldError> {
        let form = |why: String| HeldError::Form {
            path: self.path.clone(),
            why,
        };
        let text = match fs::read_to_string(&self.path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(HeldFile {
                    schema: SCHEMA.to_owned(),
                    checkpoints: BTreeMap::new(),
                    ends: Vec::new(),
                });
            }
            Err(source) => {
                return Err(HeldError::File {
                    path: self.path.clone(),
                    source,
                });
            }
        };
        let written: HeldFile =
            serde_json::from_str(&text).map_err(|error| form(error.to_string()))?;
        if written.schema == SCHEMA {
            Ok(written)
        } else {
            Err(form(format!("its schema is {:?}", written.schema)))
        }
    }

    /// Replaces the held checkpoint, unless another process did so since it was compared.
    fn replace(
        &self,
        with: &VerifiedCheckpoint,
        compared: Option<&str>,
        note: &[u8],
    ) -> Result<ReplaceResult, HeldError> {
        let origin = with.origin.to_string();
        let note = std::str::from_utf8(note).map_err(|error| HeldError::Form {
            path: self.path.clone(),
            why: error.to_string(),
        })?;

        // Released when it goes out of scope.
        let _lock = self.lock()?;
        let mut written = self.read()?;
        if written.checkpoints.get(&origin).map(String::as_str) != compared {
            return Ok(ReplaceResult::ChangedMeanwhile);
        }

        written.checkpoints.insert(origin, note.to_owned());
        self.write(&written).map_err(|source| HeldError::File {
            path: self.path.clone(),
            source,
        })?;
        Ok(ReplaceResult::Done)
    }

    fn lock(&self) -> Result<FileLock, HeldError> {
        let path = self.beside("lock");
        FileLock::acquire(&path).map_err(|source| HeldError::File { path, source })
    }

    /// A crash leaves the old file or the new one.
    fn write(&self, written: &HeldFile) -> io::Result<()> {
        let mut document = serde_json::to_vec_pretty(written)?;
        document.push(b'\n');
        write_file(&self.path, &document, IfExists::Replaced)
    }

    fn beside(&self, ending: &str) -> PathBuf {
        let mut path = self.path.clone().into_os_string();
        path.push(".");
        path.push(ending);
        path.into()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplaceResult {
    Done,
    ChangedMeanwhile,
}

/// Tries each node for a valid consistency proof. One invalid path does not prove a contradiction,
/// or a lying node could accuse the whole ledger. The checkpoints count as contradictory only if no
/// node has a valid path.
async fn proven_by_any(
    client: &Client,
    older: TreeSize,
    newer: TreeSize,
    verify: impl Fn(ConsistencyProof) -> Result<(), ConsistencyError>,
) -> Result<Result<(), ConsistencyError>, HeldError> {
    let first = verify(consistency_proof(client, older, newer).await?);
    if first.is_ok() {
        return Ok(first);
    }

    for node in client.each_node() {
        match consistency_proof(&node.with_retry(SHORT_RETRY), older, newer)
            .await
            .map(&verify)
        {
            Ok(Ok(())) => {
                tracing::warn!(%older, %newer, "one node returned an invalid consistency proof; another returned a valid one");
                return Ok(Ok(()));
            }
            Ok(Err(_)) | Err(HeldError::Call(_) | HeldError::Proof(_)) => (),
            Err(error) => return Err(error),
        }
    }
    Ok(first)
}

/// Fetches the consistency proof between two sizes. Skips nodes that have not published the newer
/// size yet.
pub(crate) async fn consistency_proof(
    client: &Client,
    older: TreeSize,
    newer: TreeSize,
) -> Result<ConsistencyProof, HeldError> {
    let client = client.for_log(logs::log_of(newer.0));
    let request = v1::GetConsistencyProofRequest {
        first_size: older.0,
        second_size: newer.0,
    };
    let mut answer = client.send(&request).await;
    for node in client.each_node() {
        if !answer.as_ref().is_err_and(is_behind) {
            break;
        }
        answer = node.send(&request).await;
    }

    Ok(ConsistencyProof {
        older,
        newer,
        path: parse_path::<LogHash>(&answer?.path)?,
    })
}

fn is_behind(error: &CallError) -> bool {
    error.has_reason(Reason::BeyondCheckpoint)
}

#[cfg(test)]
mod tests;
