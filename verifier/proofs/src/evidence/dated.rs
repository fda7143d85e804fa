//! Any proof with its timestamps and its path to a later checkpoint: `.dated-proof`.

use proofline_proto::{logs, v1};
use prost::Message;

use super::attestations::{self, AttestedLog};
use super::{FormatError, checkpoint_in, decode_file, part, trust};
use crate::attestation::Attestations;
use crate::check::{CheckName, Checklist};
use crate::checkpoint::Checkpoint;
use crate::coordinate::EntryIndex;
use crate::entry::LogEntry;
use crate::hash::LogHash;
use crate::policy::Policy;
use crate::tree::{parse_path, verify_consistency};
use crate::trust::VerifiedCheckpoint;

const HEADER: &[u8] = b"proofline/dated-proof/v1\n";

/// The two parts of a file. Nothing is verified.
#[derive(Clone, Copy, Debug)]
pub struct DatedProof<'a> {
    dates: &'a [u8],
    /// A file of any other format, unchanged.
    pub proof: &'a [u8],
}

/// What the container adds to its proof.
#[derive(Debug)]
pub struct ProvenDates {
    /// The reader's policy, with the path from the proof's checkpoint to the end of its log.
    pub policy: Policy,
    /// When its checkpoints existed, according to outsiders.
    pub attestations: Attestations,
}

impl<'a> DatedProof<'a> {
    /// Returns the bytes of a file.
    pub fn encode(dates: &v1::ProofDates, proof: &[u8]) -> Vec<u8> {
        let dates = dates.encode_to_vec();
        [HEADER, &(dates.len() as u64).to_be_bytes(), &dates, proof].concat()
    }

    /// Returns `None` for a file of another format.
    pub fn split(file: &'a [u8]) -> Option<Self> {
        let (length, rest) = file.strip_prefix(HEADER)?.split_first_chunk()?;
        let (dates, proof) =
            rest.split_at_checked(usize::try_from(u64::from_be_bytes(*length)).ok()?)?;
        Some(Self { dates, proof })
    }

    /// Returns the proof in a file of this format, or else the file itself.
    pub fn proof_in(file: &'a [u8]) -> &'a [u8] {
        Self::split(file).map_or(file, |dated| dated.proof)
    }

    /// Checks everything but the proof itself.
    ///
    /// # Errors
    ///
    /// The checks, of which one did not pass.
    pub fn check(self, policy: &Policy) -> Result<ProvenDates, Checklist> {
        let checks = [
            CheckName::Format,
            CheckName::LogSignature,
            CheckName::Quorum,
            CheckName::Consistency,
        ];
        let mut checklist = Checklist::new(super::recognise(self.proof), &checks);
        self.run_checks(&mut checklist, policy).ok_or(checklist)
    }

    fn run_checks(self, checklist: &mut Checklist, policy: &Policy) -> Option<ProvenDates> {
        let own = checkpoint_in(self.proof).and_then(|note| Checkpoint::parse_note(&note).ok());
        let parsed = decode_file::<v1::ProofDates>("ProofDates", self.dates)
            .and_then(|dates| Ok((dates, part(own, "checkpoint")?)));
        let (dates, own) =
            checklist.record(CheckName::Format, |_| "a dated proof".to_owned(), parsed)?;

        let mut proven = Vec::new();
        for log in &dates.logs {
            let checkpoint = trust(checklist, &log.checkpoint, policy, None)?;
            let predecessor = if log.genesis.is_empty() {
                None
            } else {
                genesis(checklist, log, &checkpoint)?.predecessor
            };
            proven.push((checkpoint, predecessor));
        }

        // The policy's ends tie the earlier logs to the proof, and the path ties its own log.
        let ledger = logs::split(own.origin.as_str()).0;
        let is_one_history = proven
            .iter()
            .all(|(it, _)| logs::split(it.origin.as_str()).0 == ledger)
            && proven
                .is_sorted_by(|(one, _), (next, _)| one.end.is_some() && one.log() < next.log());
        let later = proven
            .iter()
            .find(|(it, _)| is_one_history && it.origin == own.origin);
        let (later, _) = checklist.record(
            CheckName::Format,
            |_| "a dated proof".to_owned(),
            part(later, "later checkpoint of the proof's history"),
        )?;
        let path = parse_path::<LogHash>(&dates.path)
            .and_then(|path| verify_consistency(own.head(), later.head(), &path).map(|()| path));
        let path = checklist.record(CheckName::Consistency, |_| String::new(), path)?;

        let attested: Vec<_> = proven
            .iter()
            .zip(&dates.logs)
            .map(|((checkpoint, predecessor), log)| AttestedLog {
                checkpoint,
                note: &log.checkpoint,
                predecessor: predecessor.as_deref(),
                registry: None,
            })
            .collect();
        let all = dates
            .logs
            .iter()
            .flat_map(|log| log.attestations.clone())
            .collect();
        let attestations = attestations::check(checklist, Ok(all), &attested, policy)?;

        let mut policy = policy.clone();
        if let Some(mut ended) = policy
            .ended(&own.origin)
            .filter(|it| it.last().size == later.size)
            .cloned()
        {
            ended.add_prefix(own.size, path);
            policy = policy.with_ended(ended);
        }
        Some(ProvenDates {
            policy,
            attestations,
        })
    }
}

fn genesis(
    checklist: &mut Checklist,
    log: &v1::DatedLog,
    checkpoint: &VerifiedCheckpoint,
) -> Option<v1::Genesis> {
    let index = EntryIndex(logs::first(checkpoint.log()));
    let included = parse_path::<LogHash>(&log.genesis_path)
        .and_then(|path| checkpoint.verify_inclusion(&log.genesis, index, &path));
    checklist.record(CheckName::Genesis, |()| String::new(), included)?;

    let genesis = match LogEntry::parse_at(&log.genesis, index).map(|entry| entry.body) {
        Ok(v1::entry_core::Body::Genesis(genesis)) => Ok(genesis),
        _ => Err(FormatError::Missing("genesis of this version")),
    };
    checklist.record(CheckName::Genesis, |_| String::new(), genesis)
}
