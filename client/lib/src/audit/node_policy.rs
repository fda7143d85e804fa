//! Derives a ledger's current trust policy: its log key, and a majority of the nodes that are
//! registered and not retired.
//!
//! The log is read, whole or by a list that is proven complete, and must match a checkpoint that a
//! policy already trusts. Every command in it must be validly signed by this ledger's operators. A
//! node's own view of the registry is never requested.

mod following;
mod listed;
mod over_time;

use std::collections::BTreeMap;

use proofline_proto::logs;
use proofline_proto::v1::{self, entry_core::Body};
use proofline_verifier::{
    Checkpoint, CommandError, EndedLog, EntryError, EntryIndex, Frontier, KeyName, LogEntry,
    LogHash, Outcome, Policy, Refusal as _, Registry, SuccessionError, TreeHash as _, TreeHead,
    TreeSize, TrustError,
};
use thiserror::Error;

pub use self::over_time::PolicyOverTime;
use crate::{
    admin::genesis::{GenesisPolicyError, policy_of_nodes},
    audit::{
        checkpoint_store::HeldError,
        entries::{EntryReader, ReadMode},
    },
    connection::{client::Client, retry::CallError},
};

/// An error deriving a policy from the log.
#[derive(Debug, Error)]
pub enum PolicyDerivationError {
    /// No node returned the entries.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The response is not a valid entry with that index.
    #[error("entry {index} cannot be decoded: {source}")]
    Entry {
        /// The entry's index.
        index: EntryIndex,
        /// What is wrong with it.
        source: EntryError,
    },
    #[error("the first entry is not a genesis entry")]
    NoGenesis,
    /// A command in the log is not one that operators of this ledger could give.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The returned entries do not match the checkpoint.
    #[error("NOT THE LOG: the {size} entries that were given are not those of the checkpoint")]
    OtherTree {
        /// Number of entries returned.
        size: TreeSize,
    },
    /// The nodes' keys do not form a valid policy.
    #[error(transparent)]
    Policy(#[from] GenesisPolicyError),
    /// The newest checkpoint is not trusted, and a change of nodes does not explain that.
    #[error("the checkpoint is not trusted: {0}")]
    Untrusted(#[from] TrustError),
    /// The nodes of the present policy are gone, and no checkpoint that they cosigned was found.
    #[error(
        "found no checkpoint of this log that the present policy trusts; give an old checkpoint \
         or evidence file with --for"
    )]
    NoAnchor,
    /// The log contradicts a checkpoint that the present policy trusts.
    #[error(
        "THE LOG WAS REWRITTEN, OR THE CHECKPOINT FORGED: the log does not begin with the \
         checkpoint of size {size} that the present policy trusts"
    )]
    Contradicted {
        /// Size of the checkpoint.
        size: TreeSize,
    },
    /// A checkpoint that was given is of another log, or beyond this one, or forged.
    #[error(
        "the log does not begin with the checkpoint of size {size}, so the new policy cannot \
         trust it"
    )]
    NoPrefix {
        /// Size of the checkpoint.
        size: TreeSize,
    },
    /// No node returned a consistency proof to the last checkpoint of a former set.
    #[error(transparent)]
    Path(Box<HeldError>),
    /// A log is not the successor that the registrars of the log before it ordered.
    #[error(transparent)]
    Succession(#[from] SuccessionError),
    /// Registrars can replace a log and its nodes, but not the witnesses that a reader requires.
    #[error(
        "the external witnesses of the present policy have not cosigned the newest log: have them \
         learn its key, or take them out of it"
    )]
    Unwitnessed,
}

impl PolicyDerivationError {
    /// Returns whether this proves the ledger, or the queried node, wrong.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Entry { source, .. } => source.outcome(),
            Self::Command(error) => error.outcome(),
            Self::Succession(error) => error.outcome(),
            Self::Untrusted(error) => error.outcome(),
            Self::NoGenesis | Self::OtherTree { .. } | Self::Contradicted { .. } => Outcome::Failed,
            Self::Call(_)
            | Self::Policy(_)
            | Self::NoAnchor
            | Self::Unwitnessed
            | Self::NoPrefix { .. }
            | Self::Path(_) => Outcome::NotChecked,
        }
    }
}

impl Client {}

/// The node registry, replayed from the entries read so far.
#[derive(Debug, Default)]
struct RegistryReplay {
    /// The log that is being read.
    log: u32,
    tree: Frontier<LogHash>,
    /// Set instead of `tree` while only some entries are read, each with its inclusion proof.
    proven: Option<TreeHead<LogHash>>,
    known: Option<(v1::Genesis, Registry)>,
    /// Each set of nodes that a command replaced: the tree that ends with the command, and the
    /// policy of the set.
    replaced: Vec<(Checkpoint, Policy)>,
    /// Each log that was read to its end, with the policy of its last nodes.
    ended: Vec<(EndedLog, Policy)>,
    /// The entry before the one that is being read, if it is `LogEnded`.
    closing: Option<v1::LogEnded>,
    /// The sizes whose roots are wanted, with the root once the size is reached.
    roots: BTreeMap<TreeSize, Option<LogHash>>,
}

impl RegistryReplay {
    async fn read(
        &mut self,
        client: &Client,
        size: TreeSize,
        read: impl Fn(u64),
    ) -> Result<(), PolicyDerivationError> {
        let mut entries = EntryReader::new(
            client.for_newest_log(),
            EntryIndex(self.size().0),
            ReadMode::Until(EntryIndex(size.0)),
        );
        while let Some(run) = entries.next().await? {
            run.entries.iter().try_for_each(|entry| self.take(entry))?;
            read(run.entries.len() as u64);
        }
        Ok(())
    }

    fn size(&self) -> TreeSize {
        TreeSize(logs::first(self.log) + self.proven.map_or(self.tree.size(), |head| head.size).0)
    }

    fn head(&self) -> TreeHead<LogHash> {
        self.proven.unwrap_or_else(|| TreeHead {
            size: self.tree.size(),
            root: self.tree.root(),
        })
    }

    fn take(&mut self, exact: &[u8]) -> Result<(), PolicyDerivationError> {
        let parsed = LogEntry::parse(exact);
        if let Ok(LogEntry {
            body: Body::Genesis(next),
            ..
        }) = &parsed
        {
            self.begin(next)?;
        }

        let index = EntryIndex(self.size().0);
        let placed = |entry: LogEntry| {
            if entry.index == index {
                Ok(entry)
            } else {
                Err(EntryError::Index {
                    named: entry.index,
                    actual: index,
                })
            }
        };
        let entry = parsed
            .and_then(placed)
            .map_err(|source| PolicyDerivationError::Entry { index, source })?;

        self.tree.push(LogHash::leaf(exact));
        let size = self.size();
        if let Some(root) = self.roots.get_mut(&size) {
            *root = Some(self.tree.root());
        }
        self.apply(&entry)
    }

    /// Applies the entry with which the tree now ends.
    fn apply(&mut self, entry: &LogEntry) -> Result<(), PolicyDerivationError> {
        if self.closing.is_some() {
            return Err(
                SuccessionError::Mismatch("an entry follows the one that ends the log").into(),
            );
        }

        match (&mut self.known, &entry.body) {
            (None, _) => return Err(PolicyDerivationError::NoGenesis),
            // A passkey registers nobody, and the entry that enrolled it may not have been read.
            (Some(_), Body::Command(command)) if command.is_signed_by_passkeys_only() => (),
            (Some((genesis, registry)), Body::Command(command)) => {
                let before: Vec<_> = registry.nodes().cloned().collect();
                registry.admit(entry, command)?;
                if !registry.nodes().eq(&before) {
                    let origin =
                        KeyName::parse(&genesis.origin).map_err(GenesisPolicyError::from)?;
                    let nodes = policy_of_nodes(genesis, &before)?;
                    self.replaced.push((
                        Checkpoint {
                            origin,
                            size: self.size(),
                            root: self.head().root,
                        },
                        nodes,
                    ));
                }
            }
            (Some(_), Body::LogEnded(closing)) => self.closing = Some(closing.clone()),
            // Nothing else registers operators or nodes.
            (Some(_), _) => (),
        }
        Ok(())
    }

    /// Applies a genesis. Unless it is the first entry read, it must continue exactly what was read
    /// before it.
    fn begin(&mut self, next: &v1::Genesis) -> Result<(), PolicyDerivationError> {
        let Some((genesis, registry)) = self.known.take() else {
            self.known = Some((next.clone(), Registry::begin(next)));
            return Ok(());
        };

        let policy = policy_of_nodes(&genesis, registry.nodes())?;
        self.known = Some((next.clone(), registry.succeed(next)?));

        // The successor must continue exactly the entries that were read, or it could drop some.
        let before = next
            .predecessor
            .as_deref()
            .ok_or(SuccessionError::NoOrder)?;
        let last = Checkpoint::parse_note(&before.checkpoint).map_err(TrustError::from)?;
        if (last.size, last.root) != (self.size(), self.head().root) {
            return Err(PolicyDerivationError::OtherTree {
                size: self.head().size,
            });
        }

        let key = policy
            .logs()
            .first()
            .ok_or(PolicyDerivationError::NoGenesis)?
            .key
            .clone();
        let mut ended = EndedLog::new(key, last)
            .map_err(GenesisPolicyError::from)?
            .with_misdated(before.misdated);
        // A planned end is announced by the old log's last entry, and cosigned by its nodes. After
        // a loss there is only the registrars' order.
        match (before.loss(), self.closing.take()) {
            (Some(loss), _) => {
                ended = ended.after_loss(
                    loss.map_root[..]
                        .try_into()
                        .map_err(|_| SuccessionError::Mismatch("the order has no map root"))?,
                );
                ended.add_lost(TreeSize(loss.lost().end));
                if loss.from_backup {
                    ended.mark_restored();
                }
            }
            (None, Some(closing))
                if closing.log_public_key == next.log_public_key
                    && closing.misdated == before.misdated =>
            {
                drop(policy.verify_checkpoint(&before.checkpoint)?)
            }
            (None, _) => {
                return Err(SuccessionError::Mismatch(
                    "the last entry of that log does not name it",
                )
                .into());
            }
        }
        self.ended.push((ended, policy));
        self.log += 1;
        self.tree = Frontier::default();
        self.proven = None;
        Ok(())
    }

    fn policy(&self, head: TreeHead<LogHash>) -> Result<Policy, PolicyDerivationError> {
        let read = self.head();
        if read != head {
            return Err(PolicyDerivationError::OtherTree { size: read.size });
        }
        let (genesis, registry) = self
            .known
            .as_ref()
            .ok_or(PolicyDerivationError::NoGenesis)?;
        Ok(policy_of_nodes(genesis, registry.nodes())?)
    }
}

#[cfg(test)]
mod tests;
