//! Verifies the registrations in a file: genesis, and the commands that registered and revoked
//! keys.

use proofline_proto::{logs, v1};
use thiserror::Error;
use v1::entry_core::Body;

use crate::check::{Outcome, Refusal};
use crate::completeness::{SetProofError, fold_set};
use crate::coordinate::EntryIndex;
use crate::entry::{EntryError, LogEntry};
use crate::evidence::verify_proven;
use crate::hash::{LogHash, TreeHash};
use crate::policy::{EndedLog, Policy};
use crate::registry::{CommandError, Registry};
use crate::tree::{TreeError, expect_root, parse_path};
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
    for registration in registrations {
        let index = EntryIndex(registration.index);
        verify_proven(registration, checkpoint)
            .map_err(|source| RegistrationError::NotIncluded { index, source })?;

        if let Some(previous) = proven
            .last()
            .map(|entry| entry.index)
            .filter(|previous| *previous >= index)
        {
            return Err(RegistrationError::IndexFalls { previous, index });
        }

        proven.push(
            LogEntry::parse_at(&registration.entry, index)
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
        .map(|indexed| {
            (
                checkpoint.size.leaf_of(indexed.index),
                LogHash::leaf(&indexed.entry),
            )
        })
        .collect();

    let computed = parse_path::<LogHash>(&registrations.log_path)
        .map_err(Into::into)
        .and_then(|path| fold_set(checkpoint.size.within_log(), &leaves, &path));
    let computed = computed.map_err(RegistrationError::SetNotIncluded)?;
    expect_root(computed, checkpoint.root)
        .map_err(|mismatch| RegistrationError::SetNotIncluded(mismatch.into()))?;

    let parse = |indexed: &v1::IndexedEntry| {
        let index = EntryIndex(indexed.index);
        LogEntry::parse_at(&indexed.entry, index)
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
    }) = proven
        .first()
        .filter(|first| logs::within(first.index.0) == 0)
    else {
        return Err(RegistrationError::NoGenesis);
    };

    // All authority derives from the operators in the genesis, so it must be the genesis of the log
    // that signed the checkpoint.
    if genesis.origin != checkpoint.origin.as_str() {
        return Err(RegistrationError::OtherOrigin {
            named: genesis.origin.clone(),
        });
    }
    if genesis.log_public_key != checkpoint.log_key.public_key() {
        return Err(RegistrationError::OtherLogKey);
    }

    // If the policy pins the end of the previous log, this one must continue exactly there. That
    // rules out a successor that drops or replaces the end of its predecessor.
    let is_continued = |ended: &EndedLog| {
        let last = ended.last();
        genesis.predecessor.as_ref().is_some_and(|predecessor| {
            predecessor.origin == last.origin.as_str()
                && predecessor.size == last.size.0
                && predecessor.root == last.root.as_bytes()
                && predecessor.misdated == ended.end().misdated()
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
            Body::ErasureDeferred(deferred) => registry.check_deferred(entry, deferred)?,
            // Unsigned. It counts only together with its order.
            Body::ErasureCarriedOut(_) => (),
            // Inherited keys carry no signatures, so only a successor log may have them.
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
            | Body::LogEnded(_)
            | Body::InheritedCollector(_)
            | Body::InheritedPasskey(_) => {
                return Err(RegistrationError::NoCommand { index: entry.index });
            }
        }
    }
    Ok(registry)
}
