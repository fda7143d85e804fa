//! Checkpoints under a policy: from a signed note to a tree head that may be relied on.

use std::collections::BTreeSet;

use ed25519_dalek::Signature;
use proofline_proto::logs;
use thiserror::Error;

use crate::check::{Outcome, Refusal};
use crate::checkpoint::{Checkpoint, CheckpointError, cosignature_signed_bytes};
use crate::coordinate::{LeafIndex, TreeSize};
use crate::hash::{LogHash, TreeHash};
use crate::key::{KeyId, KeyName, VerifierKey};
use crate::note::{NoteSignature, SignedNote};
use crate::policy::{EndedLog, LogEnd, Policy, Quorum};
use crate::tree::{self, TreeError, TreeHead};

/// An error verifying a checkpoint against a policy.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TrustError {
    /// It cannot be read.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error("the policy names no log with origin {origin}")]
    UnknownOrigin {
        /// The checkpoint's origin.
        origin: KeyName,
    },
    /// A key of the log's name signed, but not one that the policy holds.
    #[error("{origin} signed with key {id}, which the policy does not hold")]
    UnknownLogKey {
        /// The log.
        origin: KeyName,
        /// The key it signed with.
        id: KeyId,
    },
    /// The log did not sign.
    #[error("no signature of the log {origin}")]
    NotSignedByLog {
        /// The log.
        origin: KeyName,
    },
    #[error("the signature of {name} with key {id} does not verify")]
    Forged {
        /// The key's name.
        name: KeyName,
        /// The key's id.
        id: KeyId,
    },
    /// Too few witnesses of the policy cosigned.
    #[error("quorum {quorum:?} is not met by the cosignatures of {cosigned:?}")]
    QuorumNotMet {
        /// The required quorum.
        quorum: String,
        /// The witnesses that cosigned.
        cosigned: Vec<String>,
    },
    /// Too few witnesses of the policy cosigned, but keys that it does not hold signed too.
    #[error(
        "quorum {quorum:?} is not met by the cosignatures of {cosigned:?}; the policy does not \
         hold the keys of {unknown:?}"
    )]
    QuorumNotKnown {
        /// The required quorum.
        quorum: String,
        /// The witnesses that cosigned.
        cosigned: Vec<String>,
        /// The other signers, as their unverified signature lines name them.
        unknown: Vec<String>,
    },
    /// The cosigners have since been replaced, and nothing proves that they cosigned before that.
    #[error(
        "former nodes cosigned this checkpoint of size {size}, and the policy does not prove it a \
         prefix of their last one (size {last}); `proofline cluster trust-policy --for FILE` adds \
         the proof, if there is one",
        size = .size.within_log(),
        last = .last.within_log()
    )]
    FormerNodes {
        /// Size of the checkpoint.
        size: TreeSize,
        /// Size of the checkpoint at which they were replaced.
        last: TreeSize,
    },
    /// A later log of the same ledger signed than any that the policy names.
    #[error(
        "the ledger continues in log {origin}, which the policy does not name; `proofline cluster \
         trust-policy --out FILE` checks the change, says whether entries were lost, and writes \
         the policy to use from now on"
    )]
    UnknownSuccessor {
        /// The later log.
        origin: KeyName,
    },
    /// The log has ended, and nothing shows that this checkpoint is from its history.
    #[error(
        "the log has ended at size {last}, and the policy does not prove this checkpoint of size \
         {size} a prefix of it; `proofline evidence prove --renew FILE --out NEW` adds the proof to \
         a copy of the file, and `proofline cluster trust-policy --for FILE` to a policy",
        size = .size.within_log(),
        last = .last.within_log()
    )]
    EndedLog {
        /// Size of the checkpoint.
        size: TreeSize,
        /// The log's final size.
        last: TreeSize,
    },
    /// The checkpoint goes beyond the planned end of its log, or has another root at the end.
    #[error(
        "the log has ended at size {last}, and this checkpoint of size {size} is not part of it",
        size = .size.within_log(),
        last = .last.within_log()
    )]
    BeyondEnd {
        /// Size of the checkpoint.
        size: TreeSize,
        /// The log's final size.
        last: TreeSize,
    },
    /// The checkpoint goes beyond what survived the loss of a majority.
    #[error(
        "ENTRIES ARE LOST: the log survived up to size {last}, and this checkpoint has size \
         {size}; the entries between were lost, or were written by lost machines that came back",
        size = .size.within_log(),
        last = .last.within_log()
    )]
    Lost {
        /// Size of the checkpoint.
        size: TreeSize,
        /// The size of the surviving log.
        last: TreeSize,
    },
}

impl Refusal for TrustError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Checkpoint(error) => error.outcome(),
            Self::UnknownOrigin { .. }
            | Self::UnknownLogKey { .. }
            | Self::QuorumNotKnown { .. }
            | Self::FormerNodes { .. }
            | Self::UnknownSuccessor { .. }
            | Self::EndedLog { .. }
            | Self::Lost { .. } => Outcome::NotChecked,
            Self::NotSignedByLog { .. }
            | Self::Forged { .. }
            | Self::QuorumNotMet { .. }
            | Self::BeyondEnd { .. } => Outcome::Failed,
        }
    }
}

/// A cosignature that verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cosigner {
    /// Name of the witness in the policy.
    pub name: String,
    /// When it cosigned, in seconds since the Unix epoch, by its own clock.
    pub unix_s: u64,
}

/// A tree head that is trusted under a policy. Created only by [`Policy::verify_checkpoint`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifiedCheckpoint {
    /// The log.
    pub origin: KeyName,
    /// The index after the last entry. In the first log that is the number of entries.
    pub size: TreeSize,
    /// Root of the log tree at that size.
    pub root: LogHash,
    /// The log key of the policy that signed; of an ended log, the key that it had.
    pub log_key: VerifierKey,
    /// The witnesses of the policy that cosigned.
    pub cosigners: Vec<Cosigner>,
    /// How the log ended, if the policy says that it did.
    pub end: Option<LogEnd>,
}

impl VerifiedCheckpoint {
    /// Returns the number of the log.
    pub fn log(&self) -> u32 {
        logs::log_of(self.size.0)
    }

    /// Returns which entries of the log are misdated, according to the policy.
    pub fn misdated(&self) -> Option<proofline_proto::v1::MisdatedStretch> {
        self.end?.misdated()
    }

    /// Returns whether most cosigners had signed well before a commit time. An entry with that time
    /// is misdated, so it proves no time.
    pub fn predates(&self, committed_unix_ns: u64) -> bool {
        const SKEW_MAX_S: u64 = 300;
        let earlier = self.cosigners.iter().filter(|cosigner| {
            cosigner.unix_s.saturating_add(SKEW_MAX_S) < committed_unix_ns / 1_000_000_000
        });
        2 * earlier.count() > self.cosigners.len()
    }

    /// Returns origin, size and root.
    pub fn to_checkpoint(&self) -> Checkpoint {
        Checkpoint {
            origin: self.origin.clone(),
            size: self.size,
            root: self.root,
        }
    }

    /// Returns size and root of the log's own tree.
    pub fn head(&self) -> TreeHead<LogHash> {
        TreeHead {
            size: self.size.within_log(),
            root: self.root,
        }
    }

    /// Checks that the exact bytes of an entry are in the log at an index.
    ///
    /// # Errors
    /// [`TreeError`], always a proof that they are not what the path says.
    pub fn verify_inclusion(
        &self,
        entry: &[u8],
        index: impl Into<LeafIndex>,
        path: &[LogHash],
    ) -> Result<(), TreeError> {
        tree::verify_inclusion(
            LogHash::leaf(entry),
            self.size.leaf_of(index.into().0),
            self.size.within_log(),
            self.root,
            path,
        )
    }
}

/// A note whose text is a checkpoint; nothing is verified yet.
pub(crate) struct UnverifiedCheckpoint {
    note: SignedNote,
    pub(crate) checkpoint: Checkpoint,
}

impl UnverifiedCheckpoint {
    pub(crate) fn parse(note: &[u8]) -> Result<Self, CheckpointError> {
        let note = SignedNote::parse(note)?;
        let checkpoint = Checkpoint::parse_text(note.text())?;
        Ok(Self { note, checkpoint })
    }

    /// Finds the signature of a log key of the policy. An invalid signature by any such key rejects
    /// the note.
    pub(crate) fn verify_log<'a>(&self, policy: &'a Policy) -> Result<&'a VerifierKey, TrustError> {
        let origin = &self.checkpoint.origin;
        let keys: Vec<_> = policy
            .log_keys()
            .filter(|key| key.name() == origin)
            .collect();

        let mut signed_by = None;
        for &key in &keys {
            if let Some(line) = self.line_of(key) {
                verify(key, self.note.text().as_bytes(), line, &line.signature)?;
                signed_by = Some(key);
            }
        }

        // After a loss the old key signs nothing: the policy names the last checkpoint itself.
        let pinned = policy
            .ended(origin)
            .filter(|ended| ended.last() == &self.checkpoint)
            .map(EndedLog::key);
        let other_key = self
            .note
            .signatures()
            .iter()
            .find(|line| &line.name == origin);
        let successor = || {
            self.note
                .signatures()
                .iter()
                .find_map(|line| policy.unknown_successor(&line.name))
        };

        // Without a signature of a known key, the error tells a policy that may be out of date,
        // which leaves the evidence undecided, from a note that the log did not sign.
        match (signed_by.or(pinned), other_key) {
            (Some(key), _) => Ok(key),
            (None, _) if let Some(error) = successor() => Err(error),
            (None, _) if keys.is_empty() => Err(TrustError::UnknownOrigin {
                origin: origin.clone(),
            }),
            (None, Some(line)) => Err(TrustError::UnknownLogKey {
                origin: origin.clone(),
                id: line.id,
            }),
            (None, None) => Err(TrustError::NotSignedByLog {
                origin: origin.clone(),
            }),
        }
    }

    /// Verifies the cosignatures that the policy has keys for. An invalid one rejects the note.
    pub(crate) fn verify_cosignatures(&self, policy: &Policy) -> Result<Vec<Cosigner>, TrustError> {
        let mut cosigners = Vec::new();
        for (name, witness) in policy.witnesses() {
            if let Some(line) = self.line_of(&witness.key) {
                let unix_s = self.verify_cosignature(&witness.key, line)?;
                cosigners.push(Cosigner {
                    name: name.to_owned(),
                    unix_s,
                });
            }
        }
        Ok(cosigners)
    }

    /// Verifies the cosignatures, and checks the quorum.
    pub(crate) fn verify_quorum(&self, policy: &Policy) -> Result<Vec<Cosigner>, TrustError> {
        let cosigners = self.verify_cosignatures(policy)?;

        // The keys of an ended log may have leaked since, so cosignatures prove nothing here. Only
        // the end that the policy pins counts.
        if policy.ended(&self.checkpoint.origin).is_some() {
            return policy.check_end(&self.checkpoint).map(|()| cosigners);
        }

        let cosigned: BTreeSet<&str> = cosigners
            .iter()
            .map(|cosigner| cosigner.name.as_str())
            .collect();
        match policy.quorum() {
            Quorum::Of(quorum) if !policy.is_met_by(&cosigned) => self
                .verify_former(policy)?
                .ok_or_else(|| self.quorum_error(policy, quorum, &cosigned)),
            Quorum::Of(_) | Quorum::NotAsked => Ok(cosigners),
        }
    }

    /// Looks for a former set that served at this size, and of which a majority cosigned.
    fn verify_former(&self, policy: &Policy) -> Result<Option<Vec<Cosigner>>, TrustError> {
        let Checkpoint { origin, size, .. } = &self.checkpoint;
        let mut unproven = None;
        for set in policy
            .former()
            .iter()
            .filter(|set| &set.last().origin == origin && *size <= set.last().size)
        {
            let mut cosigners = Vec::new();
            for (key, line) in set
                .nodes()
                .iter()
                .filter_map(|key| Some((key, self.line_of(key)?)))
            {
                cosigners.push(Cosigner {
                    name: key.name().to_string(),
                    unix_s: self.verify_cosignature(key, line)?,
                });
            }

            if cosigners.len() <= set.nodes().len() / 2 {
                continue;
            }

            // Retired keys can still sign a new tree of an old size. So a majority counts only for
            // a tree that is proven to be a prefix of the set's last checkpoint.
            if set.proves(&self.checkpoint) {
                return Ok(Some(cosigners));
            }
            unproven.get_or_insert(TrustError::FormerNodes {
                size: *size,
                last: set.last().size,
            });
        }
        unproven.map_or(Ok(None), Err)
    }

    fn verify_cosignature(
        &self,
        key: &VerifierKey,
        line: &NoteSignature,
    ) -> Result<u64, TrustError> {
        let forged = || TrustError::Forged {
            name: line.name.clone(),
            id: line.id,
        };
        let (time, signature) = line.signature.split_first_chunk::<8>().ok_or_else(forged)?;
        let unix_s = u64::from_be_bytes(*time);
        // C2SP: the time must fit a signed 64-bit number.
        i64::try_from(unix_s).map_err(|_| forged())?;

        verify(
            key,
            &cosignature_signed_bytes(unix_s, self.note.text()),
            line,
            signature,
        )?;
        Ok(unix_s)
    }

    /// Tells a quorum that was missed from one that this policy cannot judge: unknown signers may
    /// be nodes that joined after it was written.
    fn quorum_error(&self, policy: &Policy, quorum: &str, cosigned: &BTreeSet<&str>) -> TrustError {
        let cosigned = cosigned.iter().map(ToString::to_string).collect();
        let is_known = |line: &NoteSignature| {
            let mut keys = policy
                .logs()
                .iter()
                .chain(policy.witnesses().map(|(_, witness)| witness));
            keys.any(|known| line.is_by(&known.key)) || line.name == self.checkpoint.origin
        };
        let unknown: Vec<_> = self
            .note
            .signatures()
            .iter()
            .filter(|line| !is_known(line))
            .map(|line| format!("{}+{}", line.name, line.id))
            .collect();

        if unknown.is_empty() {
            TrustError::QuorumNotMet {
                quorum: quorum.to_owned(),
                cosigned,
            }
        } else {
            TrustError::QuorumNotKnown {
                quorum: quorum.to_owned(),
                cosigned,
                unknown,
            }
        }
    }

    fn line_of(&self, key: &VerifierKey) -> Option<&NoteSignature> {
        self.note.signatures().iter().find(|line| line.is_by(key))
    }

    pub(crate) fn verified(
        self,
        policy: &Policy,
        log_key: VerifierKey,
        cosigners: Vec<Cosigner>,
    ) -> VerifiedCheckpoint {
        let Checkpoint { origin, size, root } = self.checkpoint;
        VerifiedCheckpoint {
            end: policy.ended(&origin).map(|ended| policy.end_of(ended)),
            origin,
            size,
            root,
            log_key,
            cosigners,
        }
    }
}

impl Policy {
    /// Verifies a checkpoint: a log of the policy signed it, and the cosignatures meet the quorum.
    /// A majority of a [former set](crate::FormerSet) counts if the policy proves the checkpoint a
    /// prefix of that set's last one. Of an [ended log](EndedLog) only the last checkpoint and its
    /// proven prefixes count, regardless of cosigners.
    pub fn verify_checkpoint(&self, note: &[u8]) -> Result<VerifiedCheckpoint, TrustError> {
        self.verify_parsed(UnverifiedCheckpoint::parse(note)?)
    }

    /// As [`Self::verify_checkpoint`], for witnesses of other logs: the text may have extension
    /// lines, which the signatures cover.
    ///
    /// # Errors
    /// [`TrustError`] when the checkpoint is not trusted.
    pub fn verify_extended(&self, note: &SignedNote) -> Result<VerifiedCheckpoint, TrustError> {
        self.verify_parsed(UnverifiedCheckpoint {
            checkpoint: Checkpoint::parse_extended(note.text())?,
            note: note.clone(),
        })
    }

    fn verify_parsed(
        &self,
        unverified: UnverifiedCheckpoint,
    ) -> Result<VerifiedCheckpoint, TrustError> {
        let log_key = unverified.verify_log(self)?.clone();
        let cosigners = unverified.verify_quorum(self)?;
        Ok(unverified.verified(self, log_key, cosigners))
    }

    /// Refuses a tree of an ended log unless it is proven to be a prefix of that log.
    pub(crate) fn check_end(&self, checkpoint: &Checkpoint) -> Result<(), TrustError> {
        let Some(ended) = self
            .ended(&checkpoint.origin)
            .filter(|ended| !ended.proves(checkpoint))
        else {
            return Ok(());
        };

        let size = checkpoint.size;
        let last = ended.last().size;
        if size > last && ended.end().is_loss() {
            Err(TrustError::Lost { size, last })
        } else if size >= last {
            Err(TrustError::BeyondEnd { size, last })
        } else if self
            .former()
            .iter()
            .any(|set| set.last().size <= last && set.proves(checkpoint))
        {
            // It is a prefix of a former set's last checkpoint, which the policy places before the
            // end.
            Ok(())
        } else {
            Err(TrustError::EndedLog { size, last })
        }
    }

    /// Returns the error for an origin that names a later log of a ledger than the policy knows.
    pub(crate) fn unknown_successor(&self, origin: &KeyName) -> Option<TrustError> {
        (self.newest_log(origin.as_str())? < logs::number(origin.as_str())).then(|| {
            TrustError::UnknownSuccessor {
                origin: origin.clone(),
            }
        })
    }
}

/// Verifies one key's cosignature on a checkpoint, regardless of any policy, and returns its
/// timestamp.
///
/// # Errors
/// [`TrustError`]; also when the key did not cosign.
pub fn verify_cosigned_by(note: &[u8], key: &VerifierKey) -> Result<u64, TrustError> {
    let unverified = UnverifiedCheckpoint::parse(note)?;
    let missing = || TrustError::QuorumNotMet {
        quorum: key.name().to_string(),
        cosigned: Vec::new(),
    };
    unverified.verify_cosignature(key, unverified.line_of(key).ok_or_else(missing)?)
}

fn verify(
    key: &VerifierKey,
    message: &[u8],
    line: &NoteSignature,
    signature: &[u8],
) -> Result<(), TrustError> {
    let forged = || TrustError::Forged {
        name: line.name.clone(),
        id: line.id,
    };
    let signature = Signature::from_slice(signature).map_err(|_| forged())?;
    key.ed25519()
        .verify_strict(message, &signature)
        .map_err(|_| forged())
}
