//! The logs in an evidence file, each with a trusted checkpoint and its registry.

use proofline_proto::{logs, v1};

use super::members::{BundleMembers, MemberError, QUESTION};
use crate::check::{CheckName, Checklist};
use crate::checkpoint::Checkpoint;
use crate::completeness::SpanVerifier;
use crate::consistency::{ConsistencyError, ConsistencyProof};
use crate::entry::LogEntry;
use crate::evidence::{FormatError, decode_file, part, registrations, trust};
use crate::policy::Policy;
use crate::registry::Registry;
use crate::tree::verify_consistency;
use crate::trust::VerifiedCheckpoint;

/// One log of a file.
#[derive(Clone, Debug)]
pub struct ProvenLog {
    /// The checkpoint under which its entries are proven.
    pub checkpoint: VerifiedCheckpoint,
    pub(super) note: Vec<u8>,
    /// Its operators, collectors and nodes, as far as the file shows them.
    pub registry: Registry,
    /// The entries that the registry comes from. The first is the genesis.
    pub commands: Vec<LogEntry>,
}

impl ProvenLog {
    /// Runs the checkpoint, genesis and command checks for every log of a file, oldest first.
    pub(super) fn all(
        checklist: &mut Checklist,
        members: &BundleMembers<'_>,
        newest: &VerifiedCheckpoint,
        policy: &Policy,
    ) -> Option<Vec<Self>> {
        let initial_checks = checklist.checks.clone();
        let mut all = Vec::new();
        for log in members.earlier.iter().copied().map(Some).chain([None]) {
            // Reset the checks, so that one that passed for an earlier log is not reported as
            // passed if this log fails before it.
            checklist.checks.clone_from(&initial_checks);

            let (note, registrations) = readable(checklist, read(members, log))?;
            let checkpoint = trust(checklist, &note, policy, None)?;

            // The policy may trust other logs too. A checkpoint in the folder of an earlier log
            // must be of that log, and of the same ledger.
            let is_earlier = |log: u32| {
                log < newest.log()
                    && logs::split(checkpoint.origin.as_str())
                        == (logs::split(newest.origin.as_str()).0, log)
            };
            if let Some(log) = log.filter(|log| !is_earlier(*log)) {
                return checklist.record(
                    CheckName::Origin,
                    |_| String::new(),
                    Err(MemberError::OtherLog {
                        log,
                        origin: checkpoint.origin,
                    }),
                );
            }

            // The registry is rebuilt from proven entries, from the genesis on. That rules out a
            // key that the log never registered, but not a revocation that the file leaves out.
            let proven = registrations::verify_set(&registrations, &checkpoint);
            let commands = checklist.record(
                CheckName::RegistrationsInclusion,
                |entries| format!("{} entries", entries.len()),
                proven,
            )?;

            let genesis = registrations::genesis(&commands, &checkpoint, policy);
            let genesis = checklist.record(
                CheckName::Genesis,
                |_| "names this origin and the policy's log key".to_owned(),
                genesis,
            )?;

            let registry = registrations::replay(genesis, &commands);
            let registry = checklist.record(
                CheckName::CommandSignatures,
                |_| "operators with the role signed each command".to_owned(),
                registry,
            )?;

            all.push(Self {
                checkpoint,
                note,
                registry,
                commands,
            });
        }
        Some(all)
    }

    /// Returns the repair of time with which the log began, if it did.
    pub(super) fn repair_before(&self) -> Option<v1::MisdatedStretch> {
        self.predecessor()?.misdated
    }

    /// Returns the log that this one continues, as its genesis names it.
    pub(super) fn predecessor(&self) -> Option<&v1::Predecessor> {
        let v1::entry_core::Body::Genesis(genesis) = &self.commands.first()?.body else {
            return None;
        };
        genesis.predecessor.as_deref()
    }

    /// Returns the log that the checkpoint of a page names.
    pub(super) fn from_page<'a>(logs: &'a [Self], page: &v1::LineagePage) -> Option<&'a Self> {
        let own = Checkpoint::parse_note(&page.checkpoint).ok()?;
        logs.iter().find(|log| log.checkpoint.origin == own.origin)
    }

    /// Verifies an older checkpoint of this log with a consistency proof. A log grows while it is
    /// queried, so the parts of an answer have different checkpoints.
    pub(super) fn prefix(
        &self,
        older: Checkpoint,
        proof: &[u8],
    ) -> Result<VerifiedCheckpoint, ConsistencyError> {
        let proof = ConsistencyProof::parse(proof)?;
        let newer = &self.checkpoint;
        if (proof.older, proof.newer) != (older.size, newer.size) {
            return Err(ConsistencyError::OtherSizes {
                from: proof.older,
                to: proof.newer,
                older: older.size,
                newer: newer.size,
            });
        }
        verify_consistency(older.head(), newer.head(), &proof.path)?;

        // A prefix of a trusted tree needs no signatures of its own.
        Ok(VerifiedCheckpoint {
            size: older.size,
            root: older.root,
            cosigners: Vec::new(),
            ..newer.clone()
        })
    }
}

/// Returns the verifier for the answer that a file claims to hold.
pub(super) fn expected(
    checklist: &mut Checklist,
    members: &BundleMembers<'_>,
    newest: &VerifiedCheckpoint,
    policy: &Policy,
) -> Option<SpanVerifier> {
    let read = || {
        members
            .read(QUESTION)?
            .map(|bytes| decode_file::<v1::LineageQuestion>("LineageQuestion", &bytes))
            .transpose()
    };
    let Some(mut query) = readable(checklist, read())? else {
        return Some(SpanVerifier::for_one_log(newest.log()));
    };

    let span = logs::log_of(query.from_index)..=logs::log_of(query.to_index);
    // The pages prove which index a time bound resolves to.
    for (unix_ns, index) in [
        (query.from_unix_ns, &mut query.from_index),
        (query.to_unix_ns, &mut query.to_index),
    ] {
        if unix_ns != 0 {
            *index = 0;
        }
    }

    Some(SpanVerifier::new(
        policy,
        newest.origin.as_str(),
        query,
        span,
    ))
}

fn read(
    members: &BundleMembers<'_>,
    log: Option<u32>,
) -> Result<(Vec<u8>, v1::Registrations), FormatError> {
    let folder = log.map(|log| format!("logs/{log}/")).unwrap_or_default();
    let note = part(members.read(&format!("{folder}checkpoint"))?, "checkpoint")?;
    let registrations = part(
        members.read(&format!("{folder}registrations.binpb"))?,
        "registrations",
    )?;
    Ok((note, decode_file("Registrations", &registrations)?))
}

/// Records a format error in the checklist. A success leaves the detail of the format check as it
/// is.
pub(super) fn readable<T>(checklist: &mut Checklist, read: Result<T, FormatError>) -> Option<T> {
    if read.is_ok() {
        read.ok()
    } else {
        checklist.record(CheckName::Format, |_| String::new(), read)
    }
}
