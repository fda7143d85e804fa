//! Restores the payloads of a backup: all that can be read, and then counts what the log commits
//! to.

use std::{fmt, path::Path};

use proofline_backup::payloads::{PayloadCounts, Survey};
use proofline_ledger::{CommittedPayload, EntryIndex, listing};
use proofline_proto::{content::DroppedPayload, logs, v1};

use super::refuse;
use crate::{
    error::NodeError,
    payloads::{DecryptedPayload, DiskReserve, PutOutcome, Vault, VerifiedPayload},
    storage::{backup::BackupReader, data_dir::DataDir, state::StateStore},
};

/// Damaged files that the report names.
const NAMED_MAX: usize = 10;

/// What became of the payloads.
pub(super) enum RestoredPayloads {
    /// None was restored, for this reason.
    Skipped(&'static str),
    Counted {
        counts: PayloadCounts,
        damaged_files: Vec<String>,
    },
}

impl RestoredPayloads {
    /// Returns a command's report, as an error if payloads are missing.
    pub(super) fn conclude(&self, report: String) -> Result<String, NodeError> {
        match self {
            Self::Counted {
                counts:
                    PayloadCounts {
                        missing: missing @ 1..,
                        ..
                    },
                ..
            } => Err(NodeError::PayloadsMissing {
                missing: *missing,
                report,
            }),
            Self::Counted { .. } | Self::Skipped(_) => Ok(report),
        }
    }
}

impl fmt::Display for RestoredPayloads {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (
            PayloadCounts {
                readable,
                destroyed,
                not_uploaded,
                missing,
                first_missing,
            },
            damaged_files,
        ) = match self {
            Self::Skipped(reason) => return write!(out, "No payload is restored: {reason}."),
            Self::Counted {
                counts,
                damaged_files,
            } => (counts, damaged_files),
        };

        write!(
            out,
            "{readable} payloads are restored; {destroyed} are erased or expired, and \
             {not_uploaded} were not uploaded."
        )?;
        if *missing > 0 {
            let entries: Vec<_> = first_missing.iter().map(u64::to_string).collect();
            write!(
                out,
                "\nMISSING: {missing} more, first those of the entries {}.",
                entries.join(", ")
            )?;
        }
        for file in damaged_files.iter().take(NAMED_MAX) {
            write!(out, "\n{file} is damaged.")?;
        }
        write!(out, "\nRepeat any erasure after the backup.")
    }
}

/// The log is replayed first, so the store refuses whatever was erased or has expired.
pub(super) fn restore(
    backup: &BackupReader,
    dir: &DataDir,
    keys: Option<&Path>,
    reserve: DiskReserve,
) -> Result<RestoredPayloads, NodeError> {
    // Even without payloads: a backup run asks this node what has expired, and its clock may be wrong.
    let (store, _writer) = StateStore::open(dir)?;
    let vault = Vault::open(&dir.payloads(), reserve)?;
    vault
        .retention_clock()
        .start_at(listing::last_committed(&*store.view())?.0);
    vault.save_retention_clock()?;

    let files = &backup.payloads;
    let Some(keys) = keys else {
        let reason = if backup.payloads_elsewhere.is_some() || files.exist()? {
            "give the directory of their keys as --payload-keys"
        } else {
            "the backup has none"
        };
        return Ok(RestoredPayloads::Skipped(reason));
    };

    let survey = Survey::read(files, keys, |payloads| put(&vault, &store, payloads))?;
    let mut counts = PayloadCounts::default();
    for size in backup.sizes()?.split_off(backup.first_replayed as usize) {
        for index in logs::start(size)..size {
            count_entry(&vault, &store, &survey, EntryIndex(index), &mut counts)?;
        }
    }
    Ok(RestoredPayloads::Counted {
        counts,
        damaged_files: survey.damaged_files,
    })
}

/// A payload without a commitment is of an entry that the ledger lost.
fn put(
    vault: &Vault,
    store: &StateStore,
    payloads: Vec<v1::UploadedPayload>,
) -> Result<(), NodeError> {
    let mut verified = Vec::new();
    for v1::UploadedPayload {
        index,
        digest,
        salt,
        content,
    } in payloads
    {
        let committed = vault
            .entry_in_any_log(store, EntryIndex(index))?
            .and_then(|entry| CommittedPayload::of(&entry, &digest));
        verified.extend(committed.map(|committed| VerifiedPayload {
            committed,
            plain: DecryptedPayload {
                salt,
                content: content.into(),
            },
        }));
    }

    if vault
        .put_all(&*store.view(), &verified)?
        .contains(&PutOutcome::Full)
    {
        return refuse("the disk has no room for the payloads".to_owned());
    }
    Ok(())
}

fn count_entry(
    vault: &Vault,
    store: &StateStore,
    survey: &Survey,
    index: EntryIndex,
    counts: &mut PayloadCounts,
) -> Result<(), NodeError> {
    let Some(entry) = vault.entry_in_any_log(store, index)? else {
        return refuse(format!("the replay has left no entry {index}"));
    };

    let stored = CommittedPayload::all_of(&entry, |_, commitment| {
        DroppedPayload::of(commitment).is_none()
    });
    for payload in stored.iter().filter(|payload| payload.subject.is_some()) {
        if vault.is_wanted(&*store.view(), payload)? {
            survey.count(counts, index.0, &payload.commitment.digest);
        } else {
            counts.destroyed += 1;
        }
    }
    Ok(())
}
