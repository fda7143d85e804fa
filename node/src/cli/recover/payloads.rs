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
    storage::{
        backup::{BackupReader, EndedEntries},
        data_dir::DataDir,
        state::StateStore,
    },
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
        /// Those of the logs that were not replayed, if `counts` leaves them out.
        of_ended_logs: Option<u64>,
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
            of_ended_logs,
        ) = match self {
            Self::Skipped(reason) => return write!(out, "No payload is restored: {reason}."),
            Self::Counted {
                counts,
                damaged_files,
                of_ended_logs,
            } => (counts, damaged_files, of_ended_logs),
        };

        write!(
            out,
            "{readable} payloads are restored; {destroyed} are erased or expired, and \
             {not_uploaded} were not uploaded."
        )?;
        if let Some(count) = of_ended_logs {
            write!(
                out,
                "\nSo are {count} of the ended logs. `proofline cluster backup --check` tells whether \
                 the backup lacks any of those."
            )?;
        }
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

    let mut ended = EndedEntries::new(backup)?;
    let mut entry = |index: u64| -> Result<_, NodeError> {
        if logs::log_of(index) < backup.first_replayed {
            return Ok(ended.get(index)?);
        }
        Ok(vault.entry_in_any_log(&store, EntryIndex(index))?)
    };

    let mut of_ended_logs = 0;
    let survey = Survey::read(files, keys, |payloads| {
        let mut stored = put(&vault, &store, payloads, &mut entry)?;
        stored.retain(|index| logs::log_of(*index) < backup.first_replayed);
        of_ended_logs += stored.len() as u64;
        Ok::<_, NodeError>(())
    })?;

    // Counting reads every entry, which an ended log is worth only if files are damaged.
    let first_counted = if survey.damaged_files.is_empty() {
        backup.first_replayed
    } else {
        0
    };
    let mut sizes = backup.sizes()?.split_off(first_counted as usize);
    if first_counted < backup.first_replayed {
        sizes
            .iter_mut()
            .zip(backup.ends()?)
            .for_each(|(size, end)| *size = end.size);
    }

    let mut counts = PayloadCounts::default();
    for index in sizes.into_iter().flat_map(|size| logs::start(size)..size) {
        let Some(entry) = entry(index)? else {
            return refuse(format!("the replay has left no entry {index}"));
        };
        count_entry(&vault, &store, &survey, &entry, &mut counts)?;
    }
    Ok(RestoredPayloads::Counted {
        counts,
        damaged_files: survey.damaged_files,
        of_ended_logs: (first_counted > 0).then_some(of_ended_logs),
    })
}

/// Returns the entry of each payload that the store now has. A payload without a commitment is of an
/// entry that the ledger lost.
fn put(
    vault: &Vault,
    store: &StateStore,
    payloads: Vec<v1::UploadedPayload>,
    mut entry: impl FnMut(u64) -> Result<Option<Vec<u8>>, NodeError>,
) -> Result<Vec<u64>, NodeError> {
    let mut verified = Vec::new();
    for v1::UploadedPayload {
        index,
        digest,
        salt,
        content,
    } in payloads
    {
        let committed =
            entry(index)?.and_then(|entry| CommittedPayload::from_entry(&entry, &digest));
        verified.extend(committed.map(|committed| VerifiedPayload {
            committed,
            plain: DecryptedPayload {
                salt,
                content: content.into(),
            },
        }));
    }

    let state = store.view();
    if vault
        .put_all(&*state, &verified)?
        .contains(&PutOutcome::Full)
    {
        return refuse("the disk has no room for the payloads".to_owned());
    }

    let mut stored = Vec::new();
    for VerifiedPayload { committed, .. } in &verified {
        stored.extend(
            vault
                .is_wanted(&*state, committed)?
                .then_some(committed.index.0),
        );
    }
    Ok(stored)
}

fn count_entry(
    vault: &Vault,
    store: &StateStore,
    survey: &Survey,
    entry: &[u8],
    counts: &mut PayloadCounts,
) -> Result<(), NodeError> {
    let stored = CommittedPayload::all_of(entry, |_, commitment| {
        DroppedPayload::from_commitment(commitment).is_none()
    });
    for payload in stored.iter().filter(|payload| payload.subject.is_some()) {
        if vault.is_wanted(&*store.view(), payload)? {
            survey.count(counts, payload.index.0, &payload.commitment.digest);
        } else {
            counts.destroyed += 1;
        }
    }
    Ok(())
}
