//! Verifies entries that arrived in a snapshot, which this node did not apply itself: their
//! signatures and registrations.
//!
//! A snapshot brings entries, statements and trees that the receiver has not checked. Before a node
//! cosigns a tree beyond the one it last signed, it walks the entries in between, or those after a
//! quorum's checkpoint now and the others later. Each must be in the tree at its index, each batch signed by the key then registered for its collector, and each
//! command signed by authorized operators. These are the verifier's checks, the same that an
//! auditor runs.

use std::ops::Range;

use proofline_ledger::{
    BatchTree, EntryIndex, LogTree, Store, StoreFault, TreeSize, listing, next_commitment,
    signed::{self, SignatureCheck},
};
use proofline_proto::logs;
use proofline_proto::v1::{self, command::Action, entry_core::Body};
use proofline_verifier::SuccessionError;
use proofline_verifier::{
    CommandError, ContentHash, EntryError, Frontier, LeafIndex, LogEntry, LogHash,
    RegistrationStatus, Registry, SignedError, TreeError, TreeHash as _, fold_set, parse_hash,
    verify_inclusion, verify_open_lane, verify_outlet_delivery, verify_statement,
};
use thiserror::Error;

use crate::storage::signed_tree::SignedTree;

/// Why entries of a snapshot are not what collectors and operators signed.
#[derive(Debug, Error)]
pub enum RecheckError {
    /// A containment change names an invalid cause.
    #[error("entry {0} changes what is contained, and what it names as the cause does not")]
    Groundless(u64),
    #[error("entry {0} is missing")]
    Missing(u64),
    /// An entry cannot be read.
    #[error("entry {index}: {source}")]
    Entry {
        /// The entry.
        index: u64,
        /// What is wrong.
        source: EntryError,
    },
    #[error("entry {index} is not in the tree: {source}")]
    NotIncluded {
        /// The entry.
        index: u64,
        /// What is wrong.
        source: TreeError,
    },
    /// The first entry is another genesis, or a genesis is at another index.
    #[error("entry {0} is not where or what the genesis of this ledger is")]
    Genesis(u64),
    /// A command that operators of this ledger did not give.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// A log that the registrars of the one before it did not order.
    #[error(transparent)]
    Succession(#[from] SuccessionError),
    /// A signature does not verify.
    #[error("entry {index}: {source}")]
    Signature {
        /// The entry.
        index: u64,
        /// What is wrong.
        source: SignedError,
    },
    #[error("entry {index}: the key is not the one registered for collector {collector:?}")]
    OtherKey {
        /// The entry.
        index: u64,
        /// In whose name.
        collector: String,
    },
    #[error("entry {index}: the key is not the one registered for node {node_id}")]
    OtherNode {
        /// The entry.
        index: u64,
        /// In whose name.
        node_id: u64,
    },
    /// An entry's position does not match its batch, or the batch's root differs from the signed
    /// one.
    #[error("entry {0} is not what its collector signed at that place")]
    OtherBatch(u64),
    /// The previously signed tree is not a prefix of the received one.
    #[error(
        "the received snapshot does not extend the tree of {size} that this node vouched for: \
         {source}"
    )]
    OtherLog {
        /// Size of that tree.
        size: TreeSize,
        /// What is wrong.
        source: TreeError,
    },
    /// A state commitment's row does not match its entry.
    #[error("entry {0} is a state commitment, and its row is missing or says something else")]
    UnknownCommitment(u64),
    /// An inherited passkey is not one that registrars enrolled.
    #[error("entry {0} inherits a passkey that was not enrolled, or was revoked")]
    UnknownPasskey(u64),
    /// The state could not be read.
    #[error(transparent)]
    Store(#[from] StoreFault),
}

/// A batch whose remaining entries are yet to be checked.
struct OpenBatch {
    statement: v1::BatchStatement,
    leaves: Frontier<ContentHash>,
}

/// An incremental check of the entries from the last signed tree to the end of the unverified ones.
pub(crate) struct SnapshotRecheck {
    origin: String,
    registry: Registry,
    genesis: v1::Genesis,
    target: SignedTree,
    next: u64,
    /// Below it every batch is whole.
    settled: u64,
    batch: Option<OpenBatch>,
}

impl SnapshotRecheck {
    /// Starts after the first `signed` entries, and loads the registrations from them.
    ///
    /// # Errors
    /// [`RecheckError`] when one of the registrations is not in the tree, or was not given by
    /// operators.
    pub(crate) fn begin(
        store: &impl Store,
        genesis: v1::Genesis,
        signed: TreeSize,
        target: SignedTree,
    ) -> Result<Self, RecheckError> {
        let first = target.size.start().0;
        let signed = signed.max(target.size.start());
        let (registry, genesis) = inherited(store, genesis, target.size.log())?;
        let mut walk = Self {
            origin: genesis.origin.clone(),
            registry,
            genesis,
            target,
            next: signed.0,
            settled: signed.0,
            batch: None,
        };

        let mut tree = LogTree::new(store, target.size);
        for index in listing::registry_commands(store)?
            .into_iter()
            .filter(|index| (first..signed.0).contains(&index.0))
        {
            let entry = walk.included(store, &mut tree, index.0)?;
            if let Body::Command(command) = &entry.body {
                walk.registry.admit(&entry, command)?;
            }
        }
        Ok(walk)
    }

    /// Returns the tree that is verified once the walk has ended.
    pub(crate) fn target(&self) -> SignedTree {
        self.target
    }

    pub(crate) fn origin(&self) -> &str {
        &self.origin
    }

    /// Returns a node that is registered where the walk is.
    pub(crate) fn node(&self, node_id: u64) -> Option<&v1::NodeKey> {
        self.registry.node(node_id)
    }

    /// Checks that an entry of the target is a state commitment, and that its row says the same.
    pub(crate) fn check_commitment(
        &self,
        store: &impl Store,
        index: EntryIndex,
    ) -> Result<(), RecheckError> {
        if !self.target.size.contains(index) {
            return Err(RecheckError::Missing(index.0));
        }

        let mut tree = LogTree::new(store, self.target.size);
        match self.included(store, &mut tree, index.0)?.body {
            Body::StateCommitment(commitment) => check_row(store, index.0, &commitment),
            _ => Err(RecheckError::UnknownCommitment(index.0)),
        }
    }

    /// Returns how many entries are checked, without those of a batch of which some are not.
    pub(crate) fn settled(&self) -> TreeSize {
        TreeSize(self.settled)
    }

    /// Returns whether the walk has ended.
    pub(crate) fn is_done(&self) -> bool {
        self.next >= self.target.size.0
    }

    /// Checks at most `limit` further entries.
    ///
    /// # Errors
    /// [`RecheckError`] at the first entry that is not authentic.
    pub(crate) fn advance(&mut self, store: &impl Store, limit: u64) -> Result<(), RecheckError> {
        let mut tree = LogTree::new(store, self.target.size);
        let end = self.next.saturating_add(limit).min(self.target.size.0);
        for entry in self.all_included(store, &mut tree, self.next..end)? {
            let entry = parse(&entry, self.next)?;
            if let Body::Containment(change) = &entry.body {
                self.check_cause(store, &mut tree, change)?;
            }
            self.check(store, &entry)?;

            self.next += 1;
            if self.batch.is_none() {
                self.settled = self.next;
            }
        }

        match &self.batch {
            Some(_) if self.is_done() => Err(RecheckError::OtherBatch(self.next)),
            Some(_) | None => Ok(()),
        }
    }

    /// A containment change is unsigned; the command that caused it is signed. A change triggered
    /// by an event has that event as its cause, whose batch is checked like any other.
    fn check_cause<S: Store>(
        &self,
        store: &S,
        tree: &mut LogTree<'_, S>,
        change: &v1::Containment,
    ) -> Result<(), RecheckError> {
        let groundless = || RecheckError::Groundless(self.next);
        if change.cause_index >= self.next {
            return Err(groundless());
        }

        let cause = self.included(store, tree, change.cause_index)?;
        let action = match &cause.body {
            Body::Command(signed) => {
                <v1::Command as prost::Message>::decode(signed.command.as_slice())
                    .ok()
                    .and_then(|command| command.action)
            }
            _ => None,
        };

        let is_grounded = match (change.change(), action, &cause.body) {
            (v1::ContainmentChange::Began, Some(Action::Contain(contain)), _) => {
                contain.action == change.action && contain.reason == change.reason
            }
            (v1::ContainmentChange::Released, Some(Action::Release(release)), _) => {
                release.containment_id == change.containment_id
                    && (release.ends_hold || change.released_hold_id == 0)
            }
            (v1::ContainmentChange::Began, None, Body::Event(_)) => is_by_rule(&cause, change),
            (v1::ContainmentChange::Extended, None, Body::Event(_)) => true,
            _ => false,
        };
        if is_grounded {
            Ok(())
        } else {
            Err(groundless())
        }
    }

    /// Reads entries that follow one another, and checks that all are in the tree, by one proof for
    /// all.
    fn all_included<S: Store>(
        &self,
        store: &S,
        tree: &mut LogTree<'_, S>,
        range: Range<u64>,
    ) -> Result<Vec<Vec<u8>>, RecheckError> {
        let entries = range
            .clone()
            .map(|index| exact(store, index))
            .collect::<Result<Vec<_>, _>>()?;
        if entries.is_empty() {
            return Ok(entries);
        }

        let path = tree.set_path(&range.clone().map(EntryIndex).collect::<Vec<_>>())?;
        let path: Vec<LogHash> = path
            .iter()
            .map(|hash| LogHash::from_bytes(hash.0))
            .collect();
        let leaves: Vec<_> = range
            .clone()
            .zip(&entries)
            .map(|(index, entry)| (LeafIndex(logs::within(index)), LogHash::leaf(entry)))
            .collect();

        let size = proofline_verifier::TreeSize(self.target.size.leaves());
        let root = LogHash::from_bytes(self.target.root.0);
        if fold_set(size, &leaves, &path).is_ok_and(|computed| computed == root) {
            return Ok(entries);
        }

        // Check them one by one to find the culprit.
        for index in range.clone() {
            self.included(store, tree, index)?;
        }
        Err(RecheckError::Missing(range.start))
    }

    fn included<S: Store>(
        &self,
        store: &S,
        tree: &mut LogTree<'_, S>,
        index: u64,
    ) -> Result<LogEntry, RecheckError> {
        let exact = exact(store, index)?;
        let path = tree.inclusion_path(EntryIndex(index))?.unwrap_or_default();
        let path: Vec<LogHash> = path
            .iter()
            .map(|hash| LogHash::from_bytes(hash.0))
            .collect();
        let size = proofline_verifier::TreeSize(self.target.size.leaves());
        let root = LogHash::from_bytes(self.target.root.0);

        verify_inclusion(
            LogHash::leaf(&exact),
            LeafIndex(logs::within(index)),
            size,
            root,
            &path,
        )
        .map_err(|source| RecheckError::NotIncluded { index, source })?;
        parse(&exact, index)
    }

    fn check(&mut self, store: &impl Store, entry: &LogEntry) -> Result<(), RecheckError> {
        let index = self.next;
        let signature = |source| RecheckError::Signature { index, source };

        // The entries of a batch are consecutive, so nothing else may come before its last one.
        if self.batch.is_some() && !matches!(entry.body, Body::Event(_) | Body::Rejection(_)) {
            return Err(RecheckError::OtherBatch(index));
        }

        match &entry.body {
            Body::Genesis(genesis) if logs::within(index) == 0 && *genesis == self.genesis => {
                Ok(())
            }
            Body::Genesis(_) => Err(RecheckError::Genesis(index)),
            Body::Command(command) => Ok(self.registry.admit(entry, command)?),
            Body::Equivocation(equivocation) => {
                let second = equivocation
                    .second
                    .as_ref()
                    .ok_or(RecheckError::OtherBatch(index))?;
                verify_statement(&self.origin, second)
                    .map(drop)
                    .map_err(signature)
            }
            Body::LaneOpened(opened) => {
                let request = opened
                    .request
                    .as_ref()
                    .ok_or(RecheckError::OtherBatch(index))?;
                verify_open_lane(&self.origin, request).map_err(signature)?;
                self.check_key(&request.collector_id, &request.public_key)
            }
            // Unsigned: the ledger derives it from the entries before it.
            Body::Containment(_) | Body::ErasureCarriedOut(_) | Body::LogEnded(_) => Ok(()),
            Body::InheritedCollector(collector) => {
                match self
                    .registry
                    .collector(&collector.collector_id, entry.index)
                {
                    RegistrationStatus::Current(known) if known == collector => Ok(()),
                    _ => Err(RecheckError::OtherKey {
                        index,
                        collector: collector.collector_id.clone(),
                    }),
                }
            }
            Body::InheritedPasskey(passkey)
                if self
                    .registry
                    .passkeys(&passkey.operator_id, entry.index)
                    .iter()
                    .any(|known| known == passkey || known.by_tenant().contains(passkey)) =>
            {
                Ok(())
            }
            Body::InheritedPasskey(_) => Err(RecheckError::UnknownPasskey(index)),
            // Unsigned: this node verifies the commitment itself, and needs its row for that.
            Body::StateCommitment(commitment) => check_row(store, index, commitment),
            // Authorized operators requested it. It had no effect, so it must not contain any other
            // command.
            Body::ErasureDeferred(deferred) => {
                let command = deferred
                    .command
                    .as_ref()
                    .filter(|command| is_erasure(command))
                    .ok_or(RecheckError::OtherBatch(index))?;
                Ok(self.registry.admit(entry, command)?)
            }
            Body::AccessRecorded(access) => match signed::check(
                &access.public_key,
                &signed::access(&self.origin, access),
                &access.signature,
            ) {
                SignatureCheck::Authentic => self.check_node(access.node_id, &access.public_key),
                SignatureCheck::Forged => Err(signature(SignedError::Forged {
                    signer: format!("node {}", access.node_id),
                })),
            },
            Body::OutletDelivery(delivery) => {
                verify_outlet_delivery(&self.origin, delivery).map_err(signature)?;
                self.check_node(delivery.node_id, &delivery.public_key)
            }
            Body::LaneClosed(closed) => {
                let batch = self.open(store, closed.at.as_ref())?;
                if batch.statement.event_count == 0 {
                    self.close(batch)
                } else {
                    Err(RecheckError::OtherBatch(index))
                }
            }
            Body::Event(event) => {
                self.check_event(store, event.at.as_ref(), ContentHash::leaf(&event.event))
            }
            Body::Rejection(rejection) => {
                let leaf = parse_hash(&rejection.event_leaf)
                    .map_err(|source| RecheckError::NotIncluded { index, source })?;
                self.check_event(store, rejection.at.as_ref(), leaf)
            }
        }
    }

    fn check_event(
        &mut self,
        store: &impl Store,
        at: Option<&v1::BatchPosition>,
        leaf: ContentHash,
    ) -> Result<(), RecheckError> {
        let other = RecheckError::OtherBatch(self.next);
        let mut batch = match self.batch.take() {
            Some(batch) => batch,
            None => self.open(store, at)?,
        };
        let is_next = at.is_some_and(|at| {
            is_of(at, &batch.statement) && u64::from(at.offset) == batch.leaves.size().0
        });
        if !is_next {
            return Err(other);
        }

        batch.leaves.push(leaf);
        if batch.leaves.size().0 < u64::from(batch.statement.event_count) {
            self.batch = Some(batch);
            return Ok(());
        }
        self.close(batch)
    }

    /// Finds the batch statement for a position, and checks its signature and key.
    fn open(
        &self,
        store: &impl Store,
        at: Option<&v1::BatchPosition>,
    ) -> Result<OpenBatch, RecheckError> {
        let at = at.ok_or(RecheckError::OtherBatch(self.next))?;
        let statement = BatchTree::open(store, at)?.statement;
        if !is_of(at, &statement) {
            return Err(RecheckError::OtherBatch(self.next));
        }

        verify_statement(&self.origin, &statement).map_err(|source| RecheckError::Signature {
            index: self.next,
            source,
        })?;
        self.check_key(&statement.collector_id, &statement.public_key)?;
        Ok(OpenBatch {
            statement,
            leaves: Frontier::default(),
        })
    }

    fn close(&self, batch: OpenBatch) -> Result<(), RecheckError> {
        let is_signed = batch.leaves.root().as_bytes()[..] == batch.statement.events_root[..];
        if is_signed {
            Ok(())
        } else {
            Err(RecheckError::OtherBatch(self.next))
        }
    }

    fn check_node(&self, node_id: u64, public_key: &[u8]) -> Result<(), RecheckError> {
        match self.registry.node(node_id) {
            Some(known) if known.public_key == public_key => Ok(()),
            Some(_) | None => Err(RecheckError::OtherNode {
                index: self.next,
                node_id,
            }),
        }
    }

    fn check_key(&self, collector: &str, public_key: &[u8]) -> Result<(), RecheckError> {
        match self
            .registry
            .collector(collector, proofline_verifier::EntryIndex(self.next))
        {
            RegistrationStatus::Current(known) if known.public_key == public_key => Ok(()),
            RegistrationStatus::Current(_)
            | RegistrationStatus::Ended(_)
            | RegistrationStatus::Unknown => Err(RecheckError::OtherKey {
                index: self.next,
                collector: collector.to_owned(),
            }),
        }
    }
}

fn check_row(
    store: &impl Store,
    index: u64,
    commitment: &v1::StateCommitment,
) -> Result<(), RecheckError> {
    let is_known = next_commitment(store, EntryIndex(index))?.is_some_and(|row| {
        (row.index.0, row.size.0) == (index, commitment.size)
            && row.map_root.0[..] == commitment.map_root
            && row.state_digest.0[..] == commitment.state_digest
    });
    if is_known {
        Ok(())
    } else {
        Err(RecheckError::UnknownCommitment(index))
    }
}

/// Follows the signed commands from the first genesis to that of `log`. The state keeps them for
/// this.
fn inherited(
    store: &impl Store,
    mut genesis: v1::Genesis,
    log: u32,
) -> Result<(Registry, v1::Genesis), RecheckError> {
    let mut registry = Registry::begin(&genesis);
    let commands = listing::registry_commands(store)?;

    for earlier in 0..log {
        for index in commands
            .iter()
            .filter(|index| logs::log_of(index.0) == earlier)
        {
            let entry = parse(&exact(store, index.0)?, index.0)?;
            if let Body::Command(command) = &entry.body {
                registry.admit(&entry, command)?;
            }
        }

        genesis = listing::genesis(store, earlier + 1)?
            .ok_or(RecheckError::Missing(logs::first(earlier + 1)))?;
        registry = registry.succeed(&genesis)?;
    }
    Ok((registry, genesis))
}

fn parse(exact: &[u8], index: u64) -> Result<LogEntry, RecheckError> {
    LogEntry::parse_at(exact, proofline_verifier::EntryIndex(index))
        .map_err(|source| RecheckError::Entry { index, source })
}

fn exact(store: &impl Store, index: u64) -> Result<Vec<u8>, RecheckError> {
    listing::entry(store, EntryIndex(index))?.ok_or(RecheckError::Missing(index))
}

fn is_of(at: &v1::BatchPosition, statement: &v1::BatchStatement) -> bool {
    at.collector_id == statement.collector_id
        && (at.lane, at.epoch, at.sequence, at.count)
            == (
                statement.lane,
                statement.epoch,
                statement.sequence,
                statement.event_count,
            )
}

/// Tells whether the event that caused a containment has the finding of the rule that it gives as
/// its reason.
fn is_by_rule(cause: &LogEntry, change: &v1::Containment) -> bool {
    let is_cause = |finding: &v1::Finding| {
        finding.containment_id == change.containment_id
            && change.reason.strip_prefix("rule ") == Some(finding.rule_id.as_str())
    };
    cause
        .decision
        .as_ref()
        .is_some_and(|decision| decision.findings.iter().any(is_cause))
}

fn is_erasure(signed_command: &v1::SignedCommand) -> bool {
    let command: Option<v1::Command> = prost::Message::decode(&signed_command.command[..]).ok();
    matches!(
        command.and_then(|command| command.action),
        Some(v1::command::Action::EraseSubject(_) | v1::command::Action::ErasePayloads(_))
    )
}
