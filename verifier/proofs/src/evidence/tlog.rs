//! One entry in the log: `.tlog-proof`.

use crate::check::{CheckName, Checklist, EvidenceKind};
use crate::consistency::HeldCheckpoint;
use crate::entry::LogEntry;
use crate::evidence::{Checked, FormatError, ProvenEntry, begin, not_shown_by, trust};
use crate::policy::Policy;
use crate::tlog_proof::{TlogProof, TlogProofError};

/// Checks a `.tlog-proof` file.
pub fn check_tlog_proof(
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Checked<ProvenEntry> {
    let mut checklist = begin(
        EvidenceKind::TlogProof,
        &[CheckName::LogInclusion, CheckName::Entries],
        held,
    );
    let proven = run_checks(&mut checklist, file, policy, held);
    (checklist, proven)
}

fn run_checks(
    checklist: &mut Checklist,
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Option<ProvenEntry> {
    let parsed = TlogProof::parse(file)
        .and_then(|mut proof| Ok((proof.entry.take().ok_or(TlogProofError::NoEntry)?, proof)));
    let describe = |(_, proof): &(Vec<u8>, TlogProof)| {
        format!("tlog-proof of entry {}, {} bytes", proof.index, file.len())
    };
    let (entry, proof) = checklist.record(
        CheckName::Format,
        describe,
        parsed.map_err(FormatError::from),
    )?;

    let checkpoint = trust(checklist, proof.checkpoint.as_bytes(), policy, held)?;

    // The path rules out an entry that is not in the log at this index, byte for byte.
    let included = checkpoint.verify_inclusion(&entry, proof.index, &proof.path);
    checklist.record(
        CheckName::LogInclusion,
        |()| format!("entry {} of {}", proof.index, checkpoint.size),
        included,
    )?;

    let parsed = LogEntry::parse_at(&entry, proof.index);
    let parsed = checklist.record(
        CheckName::Entries,
        |entry| format!("canonical, and names index {}", entry.index),
        parsed,
    )?;

    checklist.not_proven.extend(not_shown_by(&parsed));
    Some(ProvenEntry {
        checkpoint,
        entry: parsed,
    })
}
