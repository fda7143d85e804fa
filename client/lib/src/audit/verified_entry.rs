//! Entries with inclusion proofs: an entry is accepted only under a checkpoint that the policy
//! trusts.

use proofline_proto::v1::{self, entry_core::Body};
use proofline_verifier::{
    EntryError, EntryIndex, LogEntry, LogHash, Outcome, Policy, Refusal as _, TreeError, TreeSize,
    TrustError, VerifiedCheckpoint, parse_path,
};
use thiserror::Error;

use crate::{
    admin::command::CommandReceipt,
    connection::{client::Client, refusal::Refusal, retry::CallError},
};

/// An error proving that an entry is in the log.
#[derive(Debug, Error)]
pub enum ProofError {
    /// No node returned the entry or its proof, or no published checkpoint covers it yet.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The caller may not read the entry, so it is neither proven nor refuted.
    #[error("entry {index} was not checked: this certificate may not read entries ({refusal})")]
    NotAllowed {
        /// The requested index.
        index: EntryIndex,
        /// The node's refusal.
        refusal: Refusal,
    },
    /// The checkpoint of the proof is not trusted under the policy.
    #[error("the checkpoint of {node} is not trusted: {source}")]
    Untrusted {
        /// The node's endpoint.
        node: String,
        /// The verification error.
        source: TrustError,
    },
    /// The response is not an entry with that index which this release can read.
    #[error("entry {index} from {node} cannot be used: {source}")]
    Entry {
        /// The node's endpoint.
        node: String,
        /// The requested index.
        index: EntryIndex,
        /// What is wrong.
        source: EntryError,
    },
    /// The path has hashes of the wrong length.
    #[error("the proof is malformed: {0}")]
    Path(#[from] TreeError),
    /// The returned entry is not in the checkpoint's tree.
    #[error(
        "NOT IN THE LOG: entry {index} as {node} gave it is not in the tree of {size} entries: \
         {source}"
    )]
    NotIncluded {
        /// The node's endpoint.
        node: String,
        /// The requested index.
        index: EntryIndex,
        /// Entries that the checkpoint covers.
        size: TreeSize,
        /// The proof error.
        source: TreeError,
    },
    /// The entry is not the command that was acknowledged with its index.
    #[error(
        "NOT IN THE LOG: {node} acknowledged the command as entry {index}, and entry {index} is \
         something else"
    )]
    OtherEntry {
        /// The node's endpoint.
        node: String,
        /// The entry's index.
        index: EntryIndex,
    },
}

impl ProofError {
    /// Returns whether this proves a node wrong, or leaves the matter undecided.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Untrusted { source, .. } => source.outcome(),
            Self::Entry { source, .. } => source.outcome(),
            Self::NotIncluded { .. } | Self::OtherEntry { .. } => Outcome::Failed,
            Self::Call(_) | Self::NotAllowed { .. } | Self::Path(_) => Outcome::NotChecked,
        }
    }
}

/// An entry that is in the log under a checkpoint that the policy trusts.
#[derive(Clone, Debug)]
pub struct ProvenEntry {
    /// Its exact bytes.
    pub exact: Vec<u8>,
    /// The parsed entry.
    pub entry: LogEntry,
    /// The tree that it is in.
    pub checkpoint: VerifiedCheckpoint,
    /// The signed note of that tree, to compare with the held checkpoint.
    pub note: Vec<u8>,
}

impl Client {
    /// Fetches an entry and proves that it is in the log; waits a little for one that was committed
    /// just now.
    pub async fn proven_entry(
        &self,
        policy: &Policy,
        index: EntryIndex,
    ) -> Result<ProvenEntry, ProofError> {
        let exact = self.entry(index).await?;
        self.prove(policy, index, exact).await
    }

    /// Proves that a command is in the log at the index that a node acknowledged. Until then the
    /// acknowledgement is unverified: a lying node could send one and do nothing.
    ///
    /// # Errors
    /// [`ProofError`]; [`ProofError::OtherEntry`] and [`ProofError::NotIncluded`] are proof that a
    /// node lied.
    pub async fn prove_command(
        &self,
        policy: &Policy,
        command: &v1::SignedCommand,
        committed: &CommandReceipt,
    ) -> Result<ProvenEntry, ProofError> {
        let index = committed.index;
        // Not every caller who may submit commands may read entries, so the response to a command
        // includes its entry.
        let exact = match &committed.entry {
            Some(exact) => exact.clone(),
            None => self
                .entry(index)
                .await
                .map_err(|error| unread(index, error))?,
        };
        let proven = self.prove_known(policy, index, exact).await?;
        match &proven.entry.body {
            Body::Command(found) if found == command => Ok(proven),
            _ => Err(ProofError::OtherEntry {
                node: self.link().endpoint().to_owned(),
                index,
            }),
        }
    }

    /// Proves that an entry which came with another response is in the log. This needs no role.
    pub async fn prove(
        &self,
        policy: &Policy,
        index: EntryIndex,
        exact: Vec<u8>,
    ) -> Result<ProvenEntry, ProofError> {
        let proven = self.prove_known(policy, index, exact).await?;
        LogEntry::parse(&proven.exact).map_err(|source| self.unreadable(index, source))?;
        Ok(proven)
    }

    /// Like [`Self::prove`], but passes over the fields that a later release has added.
    pub(crate) async fn prove_known(
        &self,
        policy: &Policy,
        index: EntryIndex,
        exact: Vec<u8>,
    ) -> Result<ProvenEntry, ProofError> {
        let request = v1::GetInclusionProofRequest { index: index.0 };
        let log = self.for_entry(index).await?;
        let v1::GetInclusionProofResponse {
            log_path,
            checkpoint: note,
            ..
        } = log.published(&request).await?;
        log.check_inclusion(
            policy,
            v1::ProvenEntry {
                index: index.0,
                entry: exact,
                log_path,
            },
            note,
        )
        .await
    }

    /// Proves an entry of this client's own collector, which needs no role. Waits for a checkpoint
    /// that covers it. Fields that a later release has added are only in the exact bytes.
    ///
    /// # Errors
    /// [`ProofError`]; [`ProofError::NotAllowed`] for any other entry.
    pub async fn proven_own_entry(
        &self,
        policy: &Policy,
        index: EntryIndex,
    ) -> Result<ProvenEntry, ProofError> {
        let (proven, note) = self
            .own_entry(index)
            .await
            .map_err(|error| unread(index, error))?;
        self.for_entry(index)
            .await?
            .check_inclusion(policy, proven, note)
            .await
    }

    /// Fetches an entry of this client's own collector, with its path and the checkpoint. Nothing
    /// is verified.
    pub(crate) async fn own_entry(
        &self,
        index: EntryIndex,
    ) -> Result<(v1::ProvenEntry, Vec<u8>), CallError> {
        let request = v1::ProveOwnEntryRequest {
            index: index.0,
            ..Default::default()
        };
        let response = self.for_entry(index).await?.send(&request).await?;

        // The proof is checked at the index that was requested, whichever the node names. A missing
        // entry fails that check.
        let proven = v1::ProvenEntry {
            index: index.0,
            ..response.entry.unwrap_or_default()
        };
        Ok((proven, response.checkpoint))
    }

    async fn check_inclusion(
        &self,
        policy: &Policy,
        proven: v1::ProvenEntry,
        note: Vec<u8>,
    ) -> Result<ProvenEntry, ProofError> {
        let index = EntryIndex(proven.index);
        let exact = proven.entry;
        let node = || self.link().endpoint().to_owned();

        let checkpoint =
            self.trusted(policy, &note)
                .await
                .map_err(|source| ProofError::Untrusted {
                    node: node(),
                    source,
                })?;

        let path = parse_path::<LogHash>(&proven.log_path)?;
        checkpoint
            .verify_inclusion(&exact, index, &path)
            .map_err(|source| ProofError::NotIncluded {
                node: node(),
                index,
                size: checkpoint.size.within_log(),
                source,
            })?;

        let entry = LogEntry::parse_known_at(&exact, index)
            .map_err(|source| self.unreadable(index, source))?;
        Ok(ProvenEntry {
            exact,
            entry,
            checkpoint,
            note,
        })
    }

    fn unreadable(&self, index: EntryIndex, source: EntryError) -> ProofError {
        ProofError::Entry {
            node: self.link().endpoint().to_owned(),
            index,
            source,
        }
    }
}

fn unread(index: EntryIndex, error: CallError) -> ProofError {
    match error {
        CallError::Refused(refusal) if refusal.is_denial() => {
            ProofError::NotAllowed { index, refusal }
        }
        CallError::Refused(_) | CallError::GaveUp { .. } => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::Reason;

    #[test]
    fn access_denied_is_neither_proven_nor_refuted() {
        let refusal = |code, reason| {
            CallError::Refused(Refusal {
                code,
                reason,
                message: String::new(),
                values: Default::default(),
                retry_after: None,
            })
        };
        let denied = unread(
            EntryIndex(4),
            refusal(Code::PermissionDenied, Reason::LacksRole),
        );
        assert!(
            matches!(
                &denied,
                ProofError::NotAllowed {
                    index: EntryIndex(4),
                    ..
                }
            ),
            "{denied}"
        );
        assert_eq!(denied.outcome(), Outcome::NotChecked);
        let missing = unread(
            EntryIndex(4),
            refusal(Code::OutOfRange, Reason::BeyondCheckpoint),
        );
        assert!(matches!(missing, ProofError::Call(_)), "{missing}");
    }
}
