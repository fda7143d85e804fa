//! The policy of a ledger as it stands now: its log key, and a majority of the nodes that are registered and not retired.
//!
//! The whole log is read, and must be the tree of a checkpoint that a policy trusts already; every command in it must be one
//! that operators of this ledger could give. What a node says of the registry by itself is not asked for.

mod over_time;

use std::collections::BTreeMap;

use proofline_proto::v1::{self, entry_core::Body};
use proofline_verifier::{
    CommandError, EntryError, EntryIndex, Frontier, LogEntry, LogHash, Outcome, Policy, Refusal as _, Registry, TreeHash as _, TreeHead,
    TreeSize, TrustError, VerifiedCheckpoint,
};
use thiserror::Error;

pub use self::over_time::PolicyOverTime;
use crate::{
    call::CallError,
    client::Client,
    entries::{EntryReader, Reading},
    genesis::{GenesisPolicyError, policy_of_nodes},
    held::HeldError,
};

/// Why the log gives no policy.
#[derive(Debug, Error)]
pub enum RegisteredError {
    /// No node gave the entries.
    #[error(transparent)]
    Call(#[from] CallError),
    /// What was given is no entry of that index.
    #[error("entry {index} cannot be decoded: {source}")]
    Entry {
        /// Which.
        index: EntryIndex,
        /// What is wrong with it.
        source: EntryError,
    },
    /// The first entry is not the genesis.
    #[error("the first entry is not a genesis entry")]
    NoGenesis,
    /// A command in the log is not one that operators of this ledger could give.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// What was given is another tree than the one of the checkpoint.
    #[error("NOT THE LOG: the {size} entries that were given are not those of the checkpoint")]
    OtherTree {
        /// Entries that were given.
        size: TreeSize,
    },
    /// The nodes make no policy.
    #[error(transparent)]
    Policy(#[from] GenesisPolicyError),
    /// The newest checkpoint is not trusted, and a change of nodes does not explain that.
    #[error("the checkpoint is not trusted: {0}")]
    Untrusted(#[from] TrustError),
    /// The nodes of the present policy are gone, and no checkpoint that they cosigned was found.
    #[error("found no checkpoint of this log that the present policy trusts; give an old checkpoint or evidence file with --for")]
    NoAnchor,
    /// The log contradicts a checkpoint that the present policy trusts.
    #[error(
        "THE LOG WAS REWRITTEN, OR THE CHECKPOINT FORGED: the log does not begin with the checkpoint of size {size} that the present policy trusts"
    )]
    Contradicted {
        /// Size of the checkpoint.
        size: TreeSize,
    },
    /// A checkpoint that was given is of another log, or beyond this one, or forged.
    #[error("the log does not begin with the checkpoint of size {size}, so the new policy cannot trust it")]
    NoPrefix {
        /// Size of the checkpoint.
        size: TreeSize,
    },
    /// No node gave a path to the last checkpoint of a former set.
    #[error(transparent)]
    Path(Box<HeldError>),
}

impl RegisteredError {
    /// Returns whether this proves the ledger, or the node that was asked, wrong.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Entry { source, .. } => source.outcome(),
            Self::Command(error) => error.outcome(),
            Self::Untrusted(error) => error.outcome(),
            Self::NoGenesis | Self::OtherTree { .. } | Self::Contradicted { .. } => Outcome::Failed,
            Self::Call(_) | Self::Policy(_) | Self::NoAnchor | Self::NoPrefix { .. } | Self::Path(_) => Outcome::NotChecked,
        }
    }
}

impl Client {
    /// Reads the log up to a checkpoint and returns the policy of the nodes that are registered there. Tells how many entries
    /// came.
    ///
    /// # Errors
    /// [`RegisteredError`].
    pub async fn registered_policy(&self, checkpoint: &VerifiedCheckpoint, read: impl Fn(u64)) -> Result<Policy, RegisteredError> {
        let mut registrations = Registrations::default();
        registrations.read(self, checkpoint.size, read).await?;
        registrations.policy(checkpoint.head())
    }
}

/// What the entries so far say of nodes.
#[derive(Debug, Default)]
struct Registrations {
    tree: Frontier<LogHash>,
    known: Option<(v1::Genesis, Registry)>,
    /// Each set of nodes that a command replaced, with the tree that ends with the command.
    replaced: Vec<(TreeHead<LogHash>, Vec<v1::NodeKey>)>,
    /// The sizes whose roots are wanted, with the root once the size is reached.
    roots: BTreeMap<TreeSize, Option<LogHash>>,
}

impl Registrations {
    async fn read(&mut self, client: &Client, size: TreeSize, read: impl Fn(u64)) -> Result<(), RegisteredError> {
        let mut entries = EntryReader::new(client.clone(), EntryIndex(0), Reading::Until(EntryIndex(size.0)));
        while let Some(run) = entries.next().await? {
            run.entries.iter().try_for_each(|entry| self.take(entry))?;
            read(run.entries.len() as u64);
        }
        Ok(())
    }

    fn take(&mut self, exact: &[u8]) -> Result<(), RegisteredError> {
        let index = EntryIndex(self.tree.size().0);
        self.tree.push(LogHash::leaf(exact));
        if let Some(root) = self.roots.get_mut(&self.tree.size()) {
            *root = Some(self.tree.root());
        }
        let entry = LogEntry::parse_at(exact, index).map_err(|source| RegisteredError::Entry { index, source })?;
        match (&mut self.known, &entry.body) {
            (None, Body::Genesis(genesis)) => self.known = Some((genesis.clone(), Registry::begin(genesis))),
            (None, _) => return Err(RegisteredError::NoGenesis),
            (Some((_, registry)), Body::Command(command)) => {
                let before: Vec<_> = registry.nodes().cloned().collect();
                registry.admit(&entry, command)?;
                if !registry.nodes().eq(&before) {
                    self.replaced.push((TreeHead { size: self.tree.size(), root: self.tree.root() }, before));
                }
            }
            // Nothing else registers anybody.
            (Some(_), _) => (),
        }
        Ok(())
    }

    fn policy(&self, head: TreeHead<LogHash>) -> Result<Policy, RegisteredError> {
        let read = TreeHead { size: self.tree.size(), root: self.tree.root() };
        if read != head {
            return Err(RegisteredError::OtherTree { size: read.size });
        }
        let (genesis, registry) = self.known.as_ref().ok_or(RegisteredError::NoGenesis)?;
        Ok(policy_of_nodes(genesis, registry.nodes())?)
    }
}

#[cfg(test)]
mod tests;
