//! Verifies the registrations in a file: genesis, and the commands that registered and revoked
//! keys.

use proofline_proto::{logs, v1};
use thiserror::Error;
use v1::entry_core::Body;

use crate::completeness::{SetProofError, fold_set};
use crate::coordinate::EntryIndex;
use crate::entry::{EntryError, LogEntry};
use crate::evidence::verify_proven;
use crate::hash::{LogHash, TreeHash};
use crate::policy::{EndedLog, Policy};
use crate::registry::{CommandError, Registry};
use crate::report::{Outcome, Refusal};
use crate::tree::{TreeError, parse_path};
use crate::trust::VerifiedCheckpoint;

/// An error verifying the registrations of a file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum RegistrationError {
    #[error("entry {index}: {source}")]
    NotIncluded {
        index: EntryIndex,
        source: TreeError,
    },
    #[error("the registrations: {0}")]
    SetNotIncluded(#[source] SetProofError),
    #[error("entry {index}: {source}")]
    Entry {
        index: EntryIndex,
        source: EntryError,
    },
    #[error("entry {index} is out of order: it follows entry {previous}")]
    IndexFalls {
        previous: EntryIndex,
        index: EntryIndex,
    },
    #[error("the registrations do not begin with the genesis entry")]
    NoGenesis,
    #[error("the genesis entry is of {named:?}")]
    OtherOrigin { named: String },
    #[error(
        "the genesis entry names another log key than the one of the policy that signed the \
         checkpoint"
    )]
    OtherLogKey,
    #[error(
        "the genesis entry does not continue the log before it where the policy says that it ended"
    )]
    OtherPredecessor,
    #[error("entry {index} is not a command")]
    NoCommand { index: EntryIndex },
    #[error(transparent)]
    Command(#[from] CommandError),
}

impl Refusal for RegistrationError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Entry { source, .. } => source.outcome(),
            Self::Command(error) => error.outcome(),
            Self::NoGenesis => Outcome::NotChecked,
            Self::NotIncluded { .. }
            | Self::SetNotIncluded(_)
            | Self::IndexFalls { .. }
            | Self::OtherOrigin { .. }
            | Self::OtherLogKey
            | Self::OtherPredecessor
            | Self::NoCommand { .. } => Outcome::Failed,
        }
    }
}

/// Verifies the inclusion of each registration at its index, and parses it. Indexes must be
/// strictly increasing.
pub(super) fn verify(
    registrations: &[v1::ProvenEntry],
    checkpoint: &VerifiedCheckpoint,
) -> Result<Vec<LogEntry>, RegistrationError> {
    let mut proven: Vec<LogEntry> = Vec::with_capacity(registrations.len());
    for one in registrations {
        let index = EntryIndex(one.index);
        verify_proven(one, checkpoint)
            .map_err(|source| RegistrationError::NotIncluded { index, source })?;
        if let Some(previous) = proven
            .last()
            .map(|entry| entry.index)
            .filter(|previous| *previous >= index)
        {
            return Err(RegistrationError::IndexFalls { previous, index });
        }
        proven.push(
            LogEntry::parse_at(&one.entry, index)
                .map_err(|source| RegistrationError::Entry { index, source })?,
        );
    }
    Ok(proven)
}

/// Verifies the registrations of an evidence file with one set proof. Indexes must be strictly
/// increasing.
pub(super) fn verify_set(
    registrations: &v1::Registrations,
    checkpoint: &VerifiedCheckpoint,
) -> Result<Vec<LogEntry>, RegistrationError> {
    let leaves: Vec<_> = registrations
        .entries
        .iter()
        .map(|one| {
            (
                checkpoint.size.leaf_of(one.index),
                LogHash::leaf(&one.entry),
            )
        })
        .collect();
    let computed = parse_path::<LogHash>(&registrations.log_path)
        .map_err(Into::into)
        .and_then(|path| fold_set(checkpoint.size.within_log(), &leaves, &path));
    let computed = computed.map_err(RegistrationError::SetNotIncluded)?;
    if computed != checkpoint.root {
        let mismatch = TreeError::RootMismatch {
            computed: computed.to_string(),
            expected: checkpoint.root.to_string(),
        };
        return Err(RegistrationError::SetNotIncluded(mismatch.into()));
    }
    let parse = |one: &v1::IndexedEntry| {
        let index = EntryIndex(one.index);
        LogEntry::parse_at(&one.entry, index)
            .map_err(|source| RegistrationError::Entry { index, source })
    };
    registrations.entries.iter().map(parse).collect()
}

/// Finds the genesis entry, and checks that it is of this ledger and names the log key that the
/// policy trusts.
pub(super) fn genesis<'a>(
    proven: &'a [LogEntry],
    checkpoint: &VerifiedCheckpoint,
    policy: &Policy,
) -> Result<&'a v1::Genesis, RegistrationError> {
    let Some(LogEntry {
        body: Body::Genesis(genesis),
        ..
    }) = proven.first().filter(|it| logs::within(it.index.0) == 0)
    else {
        return Err(RegistrationError::NoGenesis);
    };
    if genesis.origin != checkpoint.origin.as_str() {
        return Err(RegistrationError::OtherOrigin {
            named: genesis.origin.clone(),
        });
    }
    if genesis.log_public_key != checkpoint.log_key.public_key() {
        return Err(RegistrationError::OtherLogKey);
    }
    let is_continued = |ended: &EndedLog| {
        let last = ended.last();
        genesis.predecessor.as_ref().is_some_and(|it| {
            it.origin == last.origin.as_str()
                && it.size == last.size.0
                && it.root == last.root.as_bytes()
                && it.misdated == ended.end().misdated()
        })
    };
    let before = policy
        .ended_logs(&genesis.origin)
        .find(|ended| ended.number() + 1 == checkpoint.log());
    if before.is_none_or(is_continued) {
        Ok(genesis)
    } else {
        Err(RegistrationError::OtherPredecessor)
    }
}

/// Replays the commands after the genesis entry, checking each against the registry built so far.
pub(super) fn replay(
    genesis: &v1::Genesis,
    proven: &[LogEntry],
) -> Result<Registry, RegistrationError> {
    let mut registry = Registry::begin(genesis);
    for entry in proven.iter().skip(1) {
        match &entry.body {
            Body::Command(command) => registry.admit(entry, command)?,
            Body::InheritedCollector(collector) if genesis.predecessor.is_some() => {
                registry.inherit(entry.index, collector)
            }
            Body::InheritedPasskey(passkey) if genesis.predecessor.is_some() => {
                registry.inherit_passkey(entry.index, passkey)
            }
            Body::Event(_)
            | Body::Genesis(_)
            | Body::Rejection(_)
            | Body::Equivocation(_)
            | Body::LaneOpened(_)
            | Body::LaneClosed(_)
            | Body::Containment(_)
            | Body::OutletDelivery(_)
            | Body::StateCommitment(_)
            | Body::AccessRecorded(_)
            | Body::ErasureDeferred(_)
            | Body::LogEnded(_)
            | Body::InheritedCollector(_)
            | Body::InheritedPasskey(_) => {
                return Err(RegistrationError::NoCommand { index: entry.index });
            }
        }
    }
    Ok(registry)
}
