//! The text format of a consistency proof, which shows that a newer checkpoint extends an older
//! one.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proofline_proto::logs;
use thiserror::Error;

use crate::check::{Outcome, Refusal};
use crate::checkpoint::{Checkpoint, parse_base64_hash, parse_decimal};
use crate::coordinate::TreeSize;
use crate::hash::{LogHash, TreeHash};
use crate::key::KeyName;
use crate::policy::Policy;
use crate::tree::{self, TreeError};
use crate::trust::{TrustError, VerifiedCheckpoint};

/// First line of a consistency proof of this version.
pub const CONSISTENCY_PROOF_HEADER: &str = "proofline/consistency-proof/v1";
/// Longest consistency proof that is parsed.
pub const CONSISTENCY_PROOF_BYTES_MAX: usize = 16 * 1024;

/// An error verifying that two checkpoints belong to one append-only log.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConsistencyError {
    /// The proof is not in the form of this version.
    #[error(
        "the consistency proof is malformed: it is the line {CONSISTENCY_PROOF_HEADER}, old SIZE, \
         new SIZE, and base64 hashes"
    )]
    Form,
    /// The other checkpoint is not trusted under the policy.
    #[error("the other checkpoint: {0}")]
    OtherCheckpoint(#[source] TrustError),
    /// The checkpoints are of two logs.
    #[error("the other checkpoint is of {other}, this one of {origin}")]
    OtherOrigin {
        /// Origin of this checkpoint.
        origin: KeyName,
        /// Origin of the other.
        other: KeyName,
    },
    /// The sizes differ and no proof was given.
    #[error("from size {older} to size {newer} a consistency proof is needed")]
    NoProof {
        /// Size of the older checkpoint.
        older: TreeSize,
        /// Size of the newer checkpoint.
        newer: TreeSize,
    },
    /// The proof is about other sizes.
    #[error("the proof leads from size {from} to {to}, the checkpoints have {older} and {newer}")]
    OtherSizes {
        /// Older size in the proof.
        from: TreeSize,
        /// Newer size in the proof.
        to: TreeSize,
        /// Size of the older checkpoint.
        older: TreeSize,
        /// Size of the newer checkpoint.
        newer: TreeSize,
    },
    /// The proof does not lead to the roots.
    #[error(transparent)]
    Tree(#[from] TreeError),
}

impl Refusal for ConsistencyError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Form
            | Self::NoProof { .. }
            | Self::OtherSizes { .. }
            | Self::OtherOrigin { .. } => Outcome::NotChecked,
            // Anyone with the key of an ended log can create such a note, so it does not prove the
            // evidence wrong.
            Self::OtherCheckpoint(TrustError::BeyondEnd { .. }) => Outcome::NotChecked,
            Self::OtherCheckpoint(error) => error.outcome(),
            Self::Tree(error) => error.outcome(),
        }
    }
}

/// A path from one tree size to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsistencyProof {
    /// Size of the older tree.
    pub older: TreeSize,
    /// Size of the newer tree.
    pub newer: TreeSize,
    /// The path of RFC 9162 section 2.1.4.
    pub path: Vec<LogHash>,
}

impl ConsistencyProof {
    /// Parses a consistency proof strictly.
    pub fn parse(bytes: &[u8]) -> Result<Self, ConsistencyError> {
        if bytes.len() > CONSISTENCY_PROOF_BYTES_MAX {
            return Err(ConsistencyError::Form);
        }
        Self::parse_text(bytes).ok_or(ConsistencyError::Form)
    }

    fn parse_text(bytes: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(bytes)
            .ok()?
            .strip_suffix('\n')?
            .split('\n');
        if lines.next()? != CONSISTENCY_PROOF_HEADER {
            return None;
        }
        let older = parse_decimal(lines.next()?.strip_prefix("old ")?)?;
        let newer = parse_decimal(lines.next()?.strip_prefix("new ")?)?;
        let path = lines.map(parse_base64_hash).collect::<Option<_>>()?;

        Some(Self {
            older: TreeSize(older),
            newer: TreeSize(newer),
            path,
        })
    }

    /// Returns the text of the proof.
    pub fn encode(&self) -> String {
        let mut text = format!(
            "{CONSISTENCY_PROOF_HEADER}\nold {}\nnew {}\n",
            self.older, self.newer
        );
        for hash in &self.path {
            text.push_str(&format!("{}\n", STANDARD.encode(hash.as_bytes())));
        }
        text
    }
}

/// A checkpoint that the user saved earlier, with a proof that it is consistent with the checkpoint
/// in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldCheckpoint {
    /// The signed note.
    pub checkpoint: Vec<u8>,
    /// The path between the two sizes; not needed when they are equal. From an ended log: the path
    /// to its last checkpoint.
    pub proof: Option<ConsistencyProof>,
}

impl HeldCheckpoint {
    /// Checks that this checkpoint and a verified one belong to one append-only log; either may be
    /// the older. They may belong to two logs of a ledger, if the policy pins the earlier log and
    /// all logs between them.
    pub fn verify_with(
        &self,
        other: &VerifiedCheckpoint,
        policy: &Policy,
    ) -> Result<TreeSize, ConsistencyError> {
        let other = other.to_checkpoint();
        let verified = self.verify_with_head(&other, policy);

        // Of all failures, only one can still be resolved: the policy does not trust the held
        // checkpoint, because the nodes or the log that signed it have been replaced.
        let (Err(ConsistencyError::OtherCheckpoint(error)), Ok(held)) =
            (&verified, Checkpoint::parse_note(&self.checkpoint))
        else {
            return verified;
        };

        // A trusted checkpoint from after the replacement authenticates all of its prefixes. One
        // that is not a prefix proves nothing wrong: anyone with the retired keys can create it.
        let later = match (error, policy.ended(&held.origin)) {
            (TrustError::FormerNodes { last, .. }, _) if *last <= other.size => &other,
            (TrustError::EndedLog { .. }, Some(ended))
                if is_pinned_between(&held, &other, policy) =>
            {
                match &self.proof {
                    Some(proof) if proof.newer == other.size => &other,
                    Some(_) => ended.last(),
                    None => return verified,
                }
            }
            _ => return verified,
        };

        // A path that does not verify therefore leaves the original error, and is not reported as a
        // fork.
        match self.verify_path(&held, later) {
            Err(ConsistencyError::Tree(_)) => verified,
            linked => linked,
        }
    }

    /// As [`HeldCheckpoint::verify_with`], for a tree that the log key signed and that the end of
    /// its log allows; returns the size of this checkpoint.
    pub(crate) fn verify_with_head(
        &self,
        other: &Checkpoint,
        policy: &Policy,
    ) -> Result<TreeSize, ConsistencyError> {
        let held = policy
            .verify_checkpoint(&self.checkpoint)
            .map_err(ConsistencyError::OtherCheckpoint)?
            .to_checkpoint();

        // A trusted checkpoint of an ended log is a prefix of the end that the policy pins. The
        // policy itself then links the two checkpoints, and no path is needed.
        if is_pinned_between(&held, other, policy) {
            Ok(held.size)
        } else {
            self.verify_path(&held, other)
        }
    }

    fn verify_path(
        &self,
        held: &Checkpoint,
        other: &Checkpoint,
    ) -> Result<TreeSize, ConsistencyError> {
        if held.origin != other.origin {
            return Err(ConsistencyError::OtherOrigin {
                origin: other.origin.clone(),
                other: held.origin.clone(),
            });
        }

        let (older, newer) = if held.size <= other.size {
            (held, other)
        } else {
            (other, held)
        };

        // The sizes come from the checkpoints, never from the proof, which nobody signed.
        let path = match &self.proof {
            _ if older.size == newer.size => &[][..],
            None => {
                return Err(ConsistencyError::NoProof {
                    older: older.size,
                    newer: newer.size,
                });
            }
            Some(proof) if (proof.older, proof.newer) != (older.size, newer.size) => {
                return Err(ConsistencyError::OtherSizes {
                    from: proof.older,
                    to: proof.newer,
                    older: older.size,
                    newer: newer.size,
                });
            }
            Some(proof) => &proof.path[..],
        };

        tree::verify_consistency(older.head(), newer.head(), path)?;
        Ok(held.size)
    }
}

/// Returns whether two checkpoints are of one ledger, and the policy pins the log of the older one
/// and each log before the newer one's.
fn is_pinned_between(one: &Checkpoint, other: &Checkpoint, policy: &Policy) -> bool {
    let (older, newer) = if one.size <= other.size {
        (one, other)
    } else {
        (other, one)
    };
    let (ledger, first) = logs::split(older.origin.as_str());
    let (other_ledger, last) = logs::split(newer.origin.as_str());

    let is_same_history = older.origin == newer.origin || (ledger == other_ledger && first < last);
    let is_pinned = |log: u32| policy.ended_logs(ledger).any(|ended| ended.number() == log);
    is_same_history && policy.ended(&older.origin).is_some() && (first..last).all(is_pinned)
}
