//! Checks the timestamps and witnessed checkpoints of a file: docs/reference/formats.md, section
//! 23.

use proofline_proto::{logs, v1};
use thiserror::Error;

use crate::attestation::{Attestation, Attestations, Attester, is_own_node};
use crate::check::{CheckName, Checklist, Outcome, Refusal};
use crate::checkpoint::{Checkpoint, CheckpointError};
use crate::coordinate::TreeSize;
use crate::evidence::{FormatError, part};
use crate::hash::{LogHash, TreeHash as _};
use crate::note::SignedNote;
use crate::policy::Policy;
use crate::registry::Registry;
use crate::timestamp::{TimestampError, TimestampToken};
use crate::tree::{TreeError, parse_path, verify_consistency};
use crate::trust::{TrustError, UnverifiedCheckpoint, VerifiedCheckpoint};

#[derive(Debug, Error)]
enum AttestationError {
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error("an attested checkpoint cannot be read: {0}")]
    Checkpoint(#[from] CheckpointError),
    #[error("an attested checkpoint is of {0}, which is no log of the file")]
    OtherLog(String),
    #[error("the attested checkpoint of size {0} is no prefix of the file's: {1}")]
    NotPrefix(TreeSize, #[source] TreeError),
    #[error("the timestamp of the checkpoint of size {0}: {1}")]
    Timestamp(TreeSize, #[source] TimestampError),
    #[error("the witnessed checkpoint of size {0}: {1}")]
    Cosignature(TreeSize, #[source] TrustError),
}

impl Refusal for AttestationError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Format(_) | Self::Checkpoint(_) => Outcome::NotChecked,
            Self::Timestamp(_, error) => error.outcome(),
            Self::OtherLog(_) | Self::NotPrefix(..) | Self::Cosignature(..) => Outcome::Failed,
        }
    }
}

/// A log of a file, under a trusted checkpoint.
pub(super) struct AttestedLog<'a> {
    pub(super) checkpoint: &'a VerifiedCheckpoint,
    pub(super) note: &'a [u8],
    /// As its proven genesis names it.
    pub(super) predecessor: Option<&'a v1::Predecessor>,
    pub(super) registry: Option<&'a Registry>,
}

/// Returns the attestations that the reader trusts, with the cosignatures of outside witnesses on
/// the file's own checkpoints. An attestation only adds to what a file proves, so the checklist
/// mentions them only if one is wrong.
pub(super) fn check(
    checklist: &mut Checklist,
    attestations: Result<Vec<v1::ProvenAttestation>, FormatError>,
    logs: &[AttestedLog<'_>],
    policy: &Policy,
) -> Option<Attestations> {
    let mut checker = AttestationChecker {
        logs,
        policy,
        found: Attestations::default(),
    };
    let added = attestations
        .map_err(AttestationError::from)
        .and_then(|all| checker.add_all(all));
    match added {
        Ok(()) => Some(checker.found),
        Err(error) => checklist.record(CheckName::Consistency, |_| String::new(), Err(error)),
    }
}

struct AttestationChecker<'a> {
    logs: &'a [AttestedLog<'a>],
    policy: &'a Policy,
    found: Attestations,
}

impl AttestationChecker<'_> {
    fn add_all(
        &mut self,
        attestations: Vec<v1::ProvenAttestation>,
    ) -> Result<(), AttestationError> {
        for proven in attestations {
            self.add(proven)?;
        }
        self.logs
            .iter()
            .try_for_each(|log| self.add_cosignatures(log.note))
    }

    fn add(&mut self, proven: v1::ProvenAttestation) -> Result<(), AttestationError> {
        let attestation = part(proven.attestation, "attestation")?;
        let note = SignedNote::parse(&attestation.checkpoint).map_err(CheckpointError::from)?;
        let attested = Checkpoint::parse_text(note.text())?;
        let size = attested.size;

        // An attestation dates only what its checkpoint holds, so that must be this history.
        let log = self
            .logs
            .iter()
            .find(|log| log.checkpoint.origin == attested.origin)
            .ok_or_else(|| AttestationError::OtherLog(attested.origin.to_string()))?;
        parse_path::<LogHash>(&proven.path)
            .and_then(|path| verify_consistency(attested.head(), log.checkpoint.head(), &path))
            .map_err(|error| AttestationError::NotPrefix(size, error))?;

        if attestation.timestamp_token.is_empty() {
            return self.add_cosignatures(&attestation.checkpoint);
        }

        let text = note.text().as_bytes();
        let token = TimestampToken::verify(&attestation.timestamp_token, text)
            .map_err(|error| AttestationError::Timestamp(size, error))?;
        match token.check_chain(self.policy.timestamp_roots()) {
            Ok(()) => self.found.trusted.push(Attestation {
                attester: Attester::Authority(token.authority().to_owned()),
                first_index: self.first_linked(size),
                checkpoint: attested,
                unix_ns: token.latest_unix_ns(),
                token: attestation.timestamp_token,
            }),
            Err(_) => self.found.untrusted_timestamps += 1,
        }
        Ok(())
    }

    /// Adds the cosignatures of the policy's witnesses that are not the ledger's own nodes.
    fn add_cosignatures(&mut self, note: &[u8]) -> Result<(), AttestationError> {
        let unverified = UnverifiedCheckpoint::parse(note)?;
        let size = unverified.checkpoint.size;
        let cosigners = unverified
            .verify_cosignatures(self.policy)
            .map_err(|error| AttestationError::Cosignature(size, error))?;

        for cosigner in cosigners {
            // Without a registry, only the policy can tell a witness from a node.
            let registries = self.logs.iter().filter_map(|log| log.registry);
            let can_tell =
                registries.clone().next().is_some() || self.policy.group("nodes").is_some();
            if !can_tell || is_own_node(&cosigner.name, self.policy, registries) {
                continue;
            }

            // A cosignature has whole seconds, so it may have been made up to a second later.
            self.found.trusted.push(Attestation {
                attester: Attester::Witness(cosigner.name),
                first_index: self.first_linked(size),
                checkpoint: unverified.checkpoint.clone(),
                unix_ns: cosigner
                    .unix_s
                    .saturating_add(1)
                    .saturating_mul(1_000_000_000),
                token: Vec::new(),
            });
        }
        Ok(())
    }

    /// Returns the first index of the oldest log that a checkpoint commits to. A genesis names the
    /// root of its predecessor, so the checkpoint also dates that log.
    fn first_linked(&self, size: TreeSize) -> u64 {
        let log_of = |number: u32| self.logs.iter().find(|log| log.checkpoint.log() == number);
        let continues = |number: u32| {
            let named = log_of(number)?.predecessor?;
            let earlier = &log_of(number.checked_sub(1)?)?.checkpoint;
            (named.size == earlier.size.0 && named.root == earlier.root.as_bytes()).then_some(())
        };

        // The tree of size 0 does not hold the genesis.
        let mut oldest = logs::log_of(size.0);
        while size.within_log().0 > 0 && continues(oldest).is_some() {
            oldest -= 1;
        }
        logs::first(oldest)
    }
}
