//! The history of keys and roles by log index, rebuilt from genesis and the signed commands that
//! follow it.

mod commands;

mod succession;

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::{logs, v1};
use thiserror::Error;
use v1::command::Action;

use self::commands::carry_out;
pub(crate) use self::commands::{CommandObject, command_names};
pub use self::commands::{command_authority, command_in_words};
pub use self::succession::SuccessionError;
use crate::canonical::{CanonicalError, decode_canonical, decode_known};
use crate::check::{Outcome, Refusal};
use crate::coordinate::EntryIndex;
use crate::entry::LogEntry;
use crate::passkey;
use crate::policy::Policy;
use crate::signed::{SignedError, verify_command_signature};
use crate::signer::Signer;

/// A command in the log was not validly authorized by this ledger's operators.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CommandError {
    /// Not a canonical command of this version.
    #[error("entry {index}: {source}")]
    Canonical {
        /// Entry of the command.
        index: EntryIndex,
        /// The cause.
        source: CanonicalError,
    },
    /// No action that this version knows.
    #[error("entry {index}: the command names no action of this version")]
    NoAction {
        /// Entry of the command.
        index: EntryIndex,
    },
    /// A signer that is not registered in the file.
    #[error("entry {index}: nothing in the file registers operator {operator:?}")]
    UnknownOperator {
        /// Entry of the command.
        index: EntryIndex,
        /// The signer.
        operator: String,
    },
    /// Signed for another ledger.
    #[error("entry {index}: the command was signed for {named:?}")]
    OtherOrigin {
        /// Entry of the command.
        index: EntryIndex,
        /// The origin in the command.
        named: String,
    },
    /// Committed when it was no longer valid.
    #[error("entry {index}: the command expired before it was committed")]
    Expired {
        /// Entry of the command.
        index: EntryIndex,
    },
    /// A signature does not verify.
    #[error("entry {index}: {source}")]
    Signature {
        /// Entry of the command.
        index: EntryIndex,
        /// The cause.
        source: SignedError,
    },
    /// A signer whose key was revoked.
    #[error("entry {index}: operator {operator:?} was revoked by entry {at}")]
    OperatorRevoked {
        /// Entry of the command.
        index: EntryIndex,
        /// The signer.
        operator: String,
        /// The revoking entry.
        at: EntryIndex,
    },
    /// A signer used a key that is not the registered one.
    #[error("entry {index}: the key is not the one registered for operator {operator:?}")]
    OtherKey {
        /// Entry of the command.
        index: EntryIndex,
        /// The signer.
        operator: String,
    },
    /// A signer lacks the required role, or a passkey signed beyond its commands, tenants or time
    /// limit.
    #[error(
        "entry {index}: operator {operator:?} does not hold the role that the command needs, or \
         not with this key"
    )]
    RoleMissing {
        /// Entry of the command.
        index: EntryIndex,
        /// The signer.
        operator: String,
    },
    /// Too few different keys signed.
    #[error("entry {index}: the command needs {needed} signers, it has {signers}")]
    TooFewSigners {
        /// Entry of the command.
        index: EntryIndex,
        /// Number of distinct keys that signed.
        signers: usize,
        /// Number of distinct keys required.
        needed: usize,
    },
}

impl Refusal for CommandError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Canonical { .. } | Self::NoAction { .. } | Self::UnknownOperator { .. } => {
                Outcome::NotChecked
            }
            Self::OtherOrigin { .. }
            | Self::Expired { .. }
            | Self::Signature { .. }
            | Self::OperatorRevoked { .. }
            | Self::OtherKey { .. }
            | Self::RoleMissing { .. }
            | Self::TooFewSigners { .. } => Outcome::Failed,
        }
    }
}

/// The registration status of a name at an index.
#[derive(Debug)]
pub enum RegistrationStatus<'a, T> {
    /// Nothing in the file registers it before the index.
    Unknown,
    /// It was revoked by this entry.
    Ended(EntryIndex),
    /// The current registration.
    Current(&'a T),
}

/// The registrations of one kind of name, each valid after its entry until the next one of the same
/// name.
#[derive(Clone, Debug)]
struct RegistrationHistory<T>(BTreeMap<String, Vec<(EntryIndex, Option<T>)>>);

impl<T> RegistrationHistory<T> {
    fn change(&mut self, name: String, by: EntryIndex, to: Option<T>) {
        self.0.entry(name).or_default().push((by, to));
    }

    /// Returns the status that applied to the entry at `index`. A change takes effect only after
    /// its own entry, so a command cannot authorize itself.
    fn before(&self, name: &str, index: EntryIndex) -> RegistrationStatus<'_, T> {
        let latest = self
            .0
            .get(name)
            .and_then(|changes| changes.iter().rev().find(|(by, _)| *by < index));
        match latest {
            None => RegistrationStatus::Unknown,
            Some((by, None)) => RegistrationStatus::Ended(*by),
            Some((_, Some(registered))) => RegistrationStatus::Current(registered),
        }
    }
}

/// The operators, collectors and nodes registered by genesis and the commands applied so far.
#[derive(Clone, Debug)]
pub struct Registry {
    origin: String,
    log_public_key: Vec<u8>,
    /// Nonce and bytes of each command that changed the operators, so that none can be replayed as
    /// a lost command.
    operator_commands: BTreeSet<(Vec<u8>, Vec<u8>)>,
    operators: RegistrationHistory<v1::OperatorKey>,
    /// All passkeys of an operator after each change.
    passkeys: RegistrationHistory<Vec<v1::RegisterPasskey>>,
    collectors: RegistrationHistory<v1::RegisterCollector>,
    nodes: BTreeMap<u64, v1::NodeKey>,
    retired: Vec<(EntryIndex, v1::NodeKey)>,
}

impl Registry {
    /// Creates the registry from the genesis entry.
    pub fn begin(genesis: &v1::Genesis) -> Self {
        let mut registry = Self {
            origin: genesis.origin.clone(),
            log_public_key: genesis.log_public_key.clone(),
            operator_commands: BTreeSet::new(),
            operators: RegistrationHistory(BTreeMap::new()),
            passkeys: RegistrationHistory(BTreeMap::new()),
            collectors: RegistrationHistory(BTreeMap::new()),
            nodes: genesis
                .nodes
                .iter()
                .map(|node| (node.node_id, node.clone()))
                .collect(),
            retired: Vec::new(),
        };

        let index = EntryIndex(logs::first(logs::number(&genesis.origin)));
        for operator in &genesis.operators {
            registry
                .operators
                .change(operator.operator_id.clone(), index, Some(operator.clone()));
        }
        registry
    }

    /// Verifies and applies the command in an entry. Entries must be passed in log order.
    ///
    /// # Errors
    /// [`CommandError`] unless operators who were authorized at that index signed it.
    pub fn admit(
        &mut self,
        entry: &LogEntry,
        command: &v1::SignedCommand,
    ) -> Result<(), CommandError> {
        let action = self.authorised(entry, command)?;
        self.apply_operator_command(&action, command);
        carry_out(self, action, entry.index);
        Ok(())
    }

    /// Like [`Self::admit`], but passes over the fields that a later release has added to the
    /// command. The signatures cover them.
    pub fn admit_known(
        &mut self,
        entry: &LogEntry,
        command: &v1::SignedCommand,
    ) -> Result<(), CommandError> {
        let decoded = decode_known("Command", &command.command).map(|(known, _)| known);
        let committed_unix_ns = Some(entry.committed_unix_ns);
        let action = self.signed_as(entry.index, committed_unix_ns, command, decoded)?;
        self.apply_operator_command(&action, command);
        carry_out(self, action, entry.index);
        Ok(())
    }

    /// Registers a collector that a successor log inherited, from the entry that says so.
    pub fn inherit(&mut self, index: EntryIndex, collector: &v1::RegisterCollector) {
        self.collectors.change(
            collector.collector_id.clone(),
            index,
            Some(collector.clone()),
        );
    }

    /// Registers a passkey that a successor log inherited, from the entry that says so.
    pub fn inherit_passkey(&mut self, index: EntryIndex, registration: &v1::RegisterPasskey) {
        self.change_passkey(
            &registration.operator_id,
            credential_id(registration),
            registration.tenant_id.as_deref(),
            index,
            Some(registration.clone()),
        );
    }

    /// Replaces or removes one passkey of an operator, in one tenant or else in all.
    fn change_passkey(
        &mut self,
        operator: &str,
        id: &[u8],
        tenant: Option<&str>,
        by: EntryIndex,
        to: Option<v1::RegisterPasskey>,
    ) {
        let latest = self
            .passkeys
            .0
            .get(operator)
            .and_then(|changes| changes.last()?.1.as_ref());

        let others = latest.into_iter().flatten().filter_map(|registration| {
            let mut kept = registration.clone();
            if credential_id(registration) != id {
                return Some(kept);
            }

            let changed = tenant?;
            kept.tenants.retain(|it| it.tenant_id != changed);
            (!kept.tenants.is_empty()).then_some(kept)
        });
        let all = others.chain(to).collect();
        self.passkeys.change(operator.to_owned(), by, Some(all));
    }

    /// Records a command that changes the operators. Returns false for any other command, and for a
    /// duplicate.
    fn apply_operator_command(&mut self, action: &Action, command: &v1::SignedCommand) -> bool {
        matches!(
            action,
            Action::RegisterOperator(_)
                | Action::RevokeOperator(_)
                | Action::RegisterPasskey(_)
                | Action::RevokePasskey(_)
        ) && self
            .operator_commands
            .insert((command.nonce.clone(), command.command.clone()))
    }

    /// Checks that a deferred command is an erasure, and was authorized at its entry.
    pub(crate) fn check_deferred(
        &self,
        entry: &LogEntry,
        deferred: &v1::ErasureDeferred,
    ) -> Result<(), CommandError> {
        match self.authorised(entry, &deferred.command.clone().unwrap_or_default())? {
            Action::EraseSubject(_) | Action::ErasePayloads(_) => Ok(()),
            _ => Err(CommandError::NoAction { index: entry.index }),
        }
    }

    /// Returns a command's action, if operators who were authorized at that index signed it.
    pub(crate) fn authorised(
        &self,
        entry: &LogEntry,
        command: &v1::SignedCommand,
    ) -> Result<Action, CommandError> {
        self.signed(entry.index, Some(entry.committed_unix_ns), command)
    }

    /// Like [`Self::authorised`]. Without a commit time, expiry is not checked, and no passkey may
    /// sign.
    fn signed(
        &self,
        index: EntryIndex,
        committed_unix_ns: Option<u64>,
        command: &v1::SignedCommand,
    ) -> Result<Action, CommandError> {
        let decoded = decode_canonical("Command", &command.command);
        self.signed_as(index, committed_unix_ns, command, decoded)
    }

    fn signed_as(
        &self,
        index: EntryIndex,
        committed_unix_ns: Option<u64>,
        command: &v1::SignedCommand,
        decoded: Result<v1::Command, CanonicalError>,
    ) -> Result<Action, CommandError> {
        // The signatures cover the origin and the expiry. That rules out a command that was signed
        // for another log, or held back and committed late.
        if command.origin != self.origin {
            return Err(CommandError::OtherOrigin {
                index,
                named: command.origin.clone(),
            });
        }
        if committed_unix_ns.is_some_and(|committed| command.expires_unix_ns <= committed) {
            return Err(CommandError::Expired { index });
        }

        let decoded = decoded.map_err(|source| CommandError::Canonical { index, source })?;
        let action = decoded.action.ok_or(CommandError::NoAction { index })?;
        let (role, needed) = command_authority(&action);

        // Every signature must be valid and by a key that was authorized at this index. One that is
        // not rejects the command, even if the others would be enough.
        let mut signers = BTreeSet::new();
        for signature in &command.signatures {
            let verified = match &signature.passkey {
                Some(assertion) => {
                    let may_sign = |registration: &v1::RegisterPasskey| {
                        committed_unix_ns.is_some_and(|committed| {
                            passkey::may_sign(registration, &action, command, committed)
                        })
                    };
                    let (registration, passkey) =
                        self.enrolled(index, signature, assertion, may_sign)?;
                    if !may_sign(registration) {
                        return Err(CommandError::RoleMissing {
                            index,
                            operator: signature.operator_id.clone(),
                        });
                    }
                    passkey::verify_assertion(passkey, command, signature, assertion)
                }
                None => {
                    self.check_signer(index, signature, &action, role)?;
                    verify_command_signature(command, signature)
                }
            };
            verified.map_err(|source| CommandError::Signature { index, source })?;
            signers.insert(&signature.public_key);
        }

        // Nobody approves for a group without signing.
        let has_signed = |id: &str| command.signatures.iter().any(|it| it.operator_id == id);
        if let Action::ResolveApproval(answer) = &action
            && let Some(absent) = answer
                .approvers
                .iter()
                .find(|it| !has_signed(&it.operator_id))
        {
            let operator = absent.operator_id.clone();
            return Err(CommandError::RoleMissing { index, operator });
        }

        // Distinct keys are counted, so that one signer cannot meet a two-person rule by signing
        // twice.
        if signers.len() < needed {
            return Err(CommandError::TooFewSigners {
                index,
                signers: signers.len(),
                needed,
            });
        }

        Ok(action)
    }

    /// Checks that the signer was a registered operator at this index, with this key and this role.
    /// A signature names its own key, so without this check anyone could sign.
    fn check_signer(
        &self,
        index: EntryIndex,
        by: &v1::CommandSignature,
        action: &Action,
        role: v1::OperatorRole,
    ) -> Result<(), CommandError> {
        let operator = by.operator_id.clone();
        match self.operators.before(&operator, index) {
            RegistrationStatus::Unknown => Err(CommandError::UnknownOperator { index, operator }),
            RegistrationStatus::Ended(at) => Err(CommandError::OperatorRevoked {
                index,
                operator,
                at,
            }),
            RegistrationStatus::Current(known) if known.public_key != by.public_key => {
                Err(CommandError::OtherKey { index, operator })
            }
            RegistrationStatus::Current(known)
                if !Signer::from_key(known, role).may_sign(action) =>
            {
                Err(CommandError::RoleMissing { index, operator })
            }
            RegistrationStatus::Current(_) => Ok(()),
        }
    }

    /// Finds the passkey that an assertion names, among those that its operator had at an index. Of
    /// its registrations for several tenants, it returns one that `may_sign`, if there is one.
    fn enrolled(
        &self,
        index: EntryIndex,
        by: &v1::CommandSignature,
        assertion: &v1::PasskeyAssertion,
        may_sign: impl Fn(&v1::RegisterPasskey) -> bool,
    ) -> Result<(&v1::RegisterPasskey, &v1::Passkey), CommandError> {
        let operator = by.operator_id.clone();
        match self.passkeys.before(&operator, index) {
            RegistrationStatus::Unknown => Err(CommandError::UnknownOperator { index, operator }),
            RegistrationStatus::Ended(at) => Err(CommandError::OperatorRevoked {
                index,
                operator,
                at,
            }),
            RegistrationStatus::Current(all) => {
                let found = all
                    .iter()
                    .filter(|registration| credential_id(registration) == assertion.credential_id)
                    .max_by_key(|registration| may_sign(registration));
                found
                    .and_then(|registration| Some((registration, registration.passkey.as_ref()?)))
                    .ok_or(CommandError::OtherKey { index, operator })
            }
        }
    }

    /// Looks up the passkeys that an operator had when an entry was committed.
    pub fn passkeys(&self, operator: &str, at: EntryIndex) -> &[v1::RegisterPasskey] {
        match self.passkeys.before(operator, at) {
            RegistrationStatus::Current(all) => all,
            RegistrationStatus::Unknown | RegistrationStatus::Ended(_) => &[],
        }
    }

    /// Looks up what was registered for a collector when an entry was committed.
    pub fn collector(
        &self,
        id: &str,
        at: EntryIndex,
    ) -> RegistrationStatus<'_, v1::RegisterCollector> {
        self.collectors.before(id, at)
    }

    /// Returns the key of a node that was registered and not retired as of the last command that
    /// was admitted.
    pub fn node(&self, id: u64) -> Option<&v1::NodeKey> {
        self.nodes.get(&id)
    }

    /// Returns the nodes that were registered and not retired as of the last command that was
    /// admitted, in the order of their ids.
    pub fn nodes(&self) -> impl Iterator<Item = &v1::NodeKey> {
        self.nodes.values()
    }

    /// Returns the operators that were registered and not revoked as of the last command that was
    /// admitted, in the order of their ids.
    pub fn operators(&self) -> impl Iterator<Item = &v1::OperatorKey> {
        self.operators
            .0
            .values()
            .filter_map(|changes| changes.last()?.1.as_ref())
    }

    /// Returns whether a key is that of a node, current or retired.
    pub(crate) fn has_node_key(&self, public_key: &[u8]) -> bool {
        let retired = self.retired.iter().map(|(_, node)| node);
        self.nodes()
            .chain(retired)
            .any(|node| node.public_key == public_key)
    }

    /// Names the keys of the policy that belong to nodes which the file shows as retired.
    pub fn retired_keys_in(&self, policy: &Policy) -> Vec<String> {
        let mut warnings = Vec::new();
        for (name, witness) in policy.witnesses() {
            for (at, node) in self
                .retired
                .iter()
                .filter(|(_, node)| node.public_key == witness.key.public_key())
            {
                warnings.push(format!(
                    "the policy's cosigner {name} holds the key of node {}, which entry {at} \
                     retired",
                    node.node_id
                ));
            }
        }
        warnings
    }
}

fn credential_id(registration: &v1::RegisterPasskey) -> &[u8] {
    registration
        .passkey
        .as_ref()
        .map_or(&[], |passkey| &passkey.credential_id)
}
