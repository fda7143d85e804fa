//! Backs up the payloads that the log commits to, so that an erasure still reaches them: each has a
//! key of its own, and the keys are kept apart. A run first destroys the keys of what the ledger
//! has erased, then repairs what is damaged, and then adds what it lacks.

mod check;
mod committed;
mod fate;
mod history;
mod holds;
mod legacy;
mod store;
mod summary;
mod upkeep;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use proofline_backup::{
    Manifests,
    payloads::{KeyState, Segment},
};
use proofline_proto::{content::PAYLOAD_READ_MAX, v1};
use proofline_util::clock;
use proofline_verifier::EntryIndex;
use thiserror::Error;
use tokio::sync::OnceCell;

pub use self::check::PayloadBackupCheck;
use self::{
    committed::{ArchivedEntries, CommittedPayload},
    fate::{Fate, NodeClaim},
    history::PayloadHistory,
    store::{PayloadStore, at},
};
use super::{Backup, unreadable::UnreadableObjects};
use crate::{TileArchive, TileArchiveError};
use proofline_client::{CallError, Client, PayloadError, PayloadState};

/// How long after its entry a payload may still be uploaded.
const UPLOAD_WINDOW: Duration = Duration::from_hours(7 * 24);
/// A segment is written once it has this much content.
const SEGMENT_BYTES: usize = 64 << 20;

type Result<T> = std::result::Result<T, PayloadBackupError>;

/// An error backing up payloads. What earlier runs saved stays usable.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum PayloadBackupError {
    /// No node answered, or the ledger refused.
    #[error(transparent)]
    Call(#[from] CallError),
    /// A payload could not be read.
    #[error(transparent)]
    Payload(#[from] PayloadError),
    /// The backup's entries cannot be read.
    #[error(transparent)]
    Archive(#[from] TileArchiveError),
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// New payloads were saved, but old entries could not be read.
    #[error(
        "the new payloads are saved, but erasures, expiry and repairs wait until the backup's old \
         entries can be read"
    )]
    UnreadableEntries(#[source] TileArchiveError),
    #[error("the new payloads are saved, but {0} files of old ones could not be read")]
    UnreadablePayloads(usize, #[source] io::Error),
    /// Every copy of the backup would have the keys, and no erasure would reach those.
    #[error("{0} is inside the backup: keep the keys where no old copy of them survives")]
    KeysInsideBackup(PathBuf),
    /// The bucket would keep sealed payloads after their erasure.
    #[error(
        "{0} is versioned or locked, so erased payloads could not be deleted there: name another \
         bucket or a directory with --payloads-to"
    )]
    VersionedBucket(String),
    /// A backup without payloads was given the keys of another.
    #[error(
        "{0} holds the keys of another backup: check the backup's address, or name a new directory"
    )]
    KeysInUse(PathBuf),
    /// The keys belong to another backup, or are gone.
    #[error(
        "{keys} does not hold the keys of {payloads}: check the path. Only if those keys are lost \
         for good, delete that folder and begin anew"
    )]
    OtherKeys {
        /// The directory of the keys.
        keys: PathBuf,
        /// The directory of the sealed files.
        payloads: PathBuf,
    },
}

/// What a run did with payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PayloadBackupReport {
    /// Payloads that it added.
    pub added: u64,
    /// Payloads that it made unreadable: erased, expired, or on request those of lost entries.
    pub destroyed: u64,
    /// Payloads that it keeps, and that the nodes do not know.
    pub missing: u64,
    /// Payloads that the nodes call erased or expired, which the backup's entries do not confirm.
    /// They keep their keys.
    pub unconfirmed: u64,
    /// Payloads that it keeps, and whose entries the ledger lost. No erasure reaches them.
    pub of_lost_entries: u64,
    /// Payloads that are not uploaded yet. The next run asks again.
    pub waiting: u64,
    /// Payloads that the backup lacks, and that the nodes could not give now. The next run asks
    /// again.
    pub unavailable: u64,
    /// Files of payloads and of keys that were damaged or missing, and that it repaired or
    /// replaced.
    pub repaired_files: u64,
    /// Size of the old files of payloads that it checked.
    pub reread_bytes: u64,
    /// Size of the segments of entries, old and new, that it read.
    pub read_segment_bytes: u64,
}

impl Backup {
    /// Like [`Self::has_payloads`].
    pub fn has_payloads(&self) -> Result<bool> {
        self.payloads.exist().map_err(at(&self.payloads.root))
    }

    /// Refuses places where an erasure would not reach the payloads or their keys, as
    /// [`Self::update_payloads`] does. Creates the directories.
    pub fn check_payload_places(&self, keys: &Path) -> Result<()> {
        let entries = Some(&*self.directory.root).filter(|root| root.is_dir());
        store::check_places(&self.payloads, entries, keys)
    }

    /// Updates the payloads of the entries that [`Self::update`] has saved. `keys` is a directory
    /// outside the backup, of which no old copy may be kept. `progress` is called for each payload
    /// that is added.
    pub async fn update_payloads(
        &self,
        client: &Client,
        keys: &Path,
        purpose: &str,
        progress: impl Fn(),
    ) -> Result<PayloadBackupReport> {
        self.check_payload_places(keys)?;
        // A bucket has no locks, but every run has the keys.
        let _lock = TileArchive::at(keys).lock()?;

        let files = self.payloads.clone();
        let has_inventory = files.inventory().map_err(at(&files.root))?.is_some();
        let store = PayloadStore::open(files, keys)?;
        let entries = self.archived_entries(client.newest_log())?;
        let mut run = PayloadRun {
            client,
            purpose,
            store,
            entries,
            destroys_lost: self.destroys_lost_payloads,
            history: OnceCell::new(),
            unreadable: UnreadableObjects::default(),
            unreadable_entries: OnceLock::new(),
            retention_time: OnceCell::new(),
            report: PayloadBackupReport::default(),
        };

        // The inventory is first saved after the import, so an interrupted one is repeated.
        if !has_inventory {
            run.import_groups(&run.legacy_groups()?)?;
        }

        // A damaged legacy file fails the run only at its end: it must not keep the keys of erased
        // payloads alive in the segments, or keep new payloads out of the backup.
        let legacy = run.destroy_legacy_keys().await;
        run.maintain_segments(self.reread_bytes).await?;
        run.add_missing(&progress).await?;
        legacy?;

        run.store.repaired.iter().for_each(|file| {
            tracing::warn!(
                file,
                "a damaged or missing file of the payloads was repaired"
            )
        });

        if let Some(error) = run.unreadable_entries.into_inner() {
            return Err(PayloadBackupError::UnreadableEntries(error));
        }
        if let Some((files, error)) = run.unreadable.finish() {
            return Err(PayloadBackupError::UnreadablePayloads(files.len(), error));
        }
        Ok(PayloadBackupReport {
            read_segment_bytes: run.entries.read_bytes(),
            repaired_files: run.store.repaired.len() as u64,
            ..run.report
        })
    }

    /// `newest_log` is only for a backup in tiles.
    fn archived_entries(&self, newest_log: u32) -> Result<ArchivedEntries> {
        let Some(objects) = self.segments() else {
            return Ok(ArchivedEntries::open(self.archive(), newest_log)?);
        };
        let manifest = Manifests::read(&**objects).and_then(|found| found.newest(&**objects));
        let logs = manifest
            .map_err(at(&self.directory.root))?
            .unwrap_or_default()
            .logs;
        Ok(ArchivedEntries::from_segments(Arc::clone(objects), logs))
    }
}

struct PayloadRun<'a> {
    client: &'a Client,
    purpose: &'a str,
    store: PayloadStore,
    entries: ArchivedEntries,
    destroys_lost: bool,
    /// Read on first use. `None` if that failed.
    history: OnceCell<Option<PayloadHistory>>,
    unreadable: UnreadableObjects,
    /// The first failure to read entries.
    unreadable_entries: OnceLock<TileArchiveError>,
    retention_time: OnceCell<u64>,
    report: PayloadBackupReport,
}

impl PayloadRun<'_> {
    /// Keeps a failure to read entries for the end of the run, and returns `None` for it.
    fn defer_unreadable<T>(&self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(PayloadBackupError::Archive(error)) => {
                self.unreadable_entries.get_or_init(|| error);
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Fetches the payloads of new entries and of those that are awaited, unless the backup has a
    /// record of them.
    async fn add_missing(&mut self, progress: &impl Fn()) -> Result<()> {
        let inventory = &self.store.inventory;
        let (next_index, awaited) = (
            inventory.next_index,
            BTreeSet::from_iter(
                inventory
                    .waiting
                    .iter()
                    .chain(&inventory.unavailable)
                    .copied(),
            ),
        );
        let is_due = |index: u64| index >= next_index || awaited.contains(&index);

        let known = self.recorded(is_due)?;

        let (mut wanted, mut reached) = (Vec::new(), 0);
        let mut has_gap = false;
        for bundle in self.entries.bundles.clone() {
            if bundle.end > next_index || awaited.range(bundle.clone()).next().is_some() {
                let payloads = self.entries.payloads(&bundle).map_err(Into::into);
                let Some(payloads) = self.defer_unreadable(payloads)? else {
                    has_gap |= bundle.end > next_index;
                    continue;
                };

                let is_missing = |payload: &CommittedPayload| {
                    is_due(payload.index)
                        && !known.contains(&(payload.index, payload.commitment.digest.clone()))
                };
                wanted.extend(payloads.into_iter().filter(is_missing));
                self.store
                    .inventory
                    .waiting
                    .retain(|index| !bundle.contains(index));
                self.store
                    .inventory
                    .unavailable
                    .retain(|index| !bundle.contains(index));
            }

            // The next run must come back to entries that no run has read.
            if !has_gap {
                reached = bundle.end;
            }
            if wanted.len() >= PAYLOAD_READ_MAX / 2 {
                self.fetch(std::mem::take(&mut wanted), &awaited, reached, progress)
                    .await?;
            }
        }
        self.fetch(wanted, &awaited, reached, progress).await
    }

    /// Returns entry and digest of the payloads that have a record, among the wanted entries.
    fn recorded(&self, is_wanted: impl Fn(u64) -> bool) -> Result<BTreeSet<(u64, Vec<u8>)>> {
        let mut known = BTreeSet::new();
        for name in self.store.segments.keys() {
            let keys = self.read_keys(name)?;
            let wanted = keys.records().filter(|record| is_wanted(record.index));
            known.extend(wanted.map(|record| (record.index, record.digest.to_vec())));
        }
        Ok(known)
    }

    /// Reads and seals payloads, and then records that the entries before `reached` are done.
    async fn fetch(
        &mut self,
        wanted: Vec<CommittedPayload>,
        awaited: &BTreeSet<u64>,
        reached: u64,
        progress: &impl Fn(),
    ) -> Result<()> {
        let mut by_tenant = BTreeMap::<String, Vec<CommittedPayload>>::new();
        for payload in wanted {
            by_tenant
                .entry(payload.tenant.clone())
                .or_default()
                .push(payload);
        }
        for (tenant, wanted) in by_tenant {
            self.fetch_of_tenant(&tenant, wanted, awaited, progress)
                .await?;
        }

        let (known, inventory) = (self.client.known_logs(), &mut self.store.inventory);
        for indexes in [&mut inventory.waiting, &mut inventory.unavailable] {
            indexes.retain(|index| !known.is_beyond_end(*index));
            indexes.sort_unstable();
            indexes.dedup();
        }
        inventory.next_index = inventory.next_index.max(reached);
        self.store.save_inventory()
    }

    async fn fetch_of_tenant(
        &mut self,
        tenant: &str,
        wanted: Vec<CommittedPayload>,
        awaited: &BTreeSet<u64>,
        progress: &impl Fn(),
    ) -> Result<()> {
        let oldest_awaited = clock::now_unix_ns()
            .saturating_sub(u64::try_from(UPLOAD_WINDOW.as_nanos()).unwrap_or(u64::MAX));
        let commitments = wanted
            .iter()
            .map(|payload| (EntryIndex(payload.index), payload.commitment.clone()))
            .collect();
        let (mut reader, mut segment) = (
            self.client.read_payloads(tenant, commitments, self.purpose),
            Segment::default(),
        );

        // A node records the read before it gives a payload, so it knows all entries of the backup.
        let times = wanted.iter().map(|payload| payload.committed_unix_ns);
        let known = v1::PayloadSegment {
            tenant_id: tenant.to_owned(),
            kept_at: self.entries.end(),
            oldest_unix_ns: times.min().unwrap_or(0),
            ..Default::default()
        };

        for payload in wanted {
            let index = payload.index;
            let digest = payload.commitment.digest.clone();
            let added = match reader.next().await?.map(|(_, _, state)| state) {
                Some(PayloadState::Given { salt, content }) => {
                    self.report.added += 1;
                    progress();
                    segment.add(&v1::UploadedPayload {
                        index,
                        digest,
                        salt,
                        content,
                    })
                }
                Some(state @ (PayloadState::Erased { .. } | PayloadState::Expired)) => {
                    let claim = match state {
                        PayloadState::Expired => NodeClaim::Expired,
                        _ => NodeClaim::Erased,
                    };
                    if self.judge(&payload, claim).await? == Fate::Destroyed {
                        segment.add_absent(index, &digest, KeyState::Destroyed)
                    } else {
                        self.store.inventory.waiting.push(index);
                        self.report.unconfirmed += 1;
                        Ok(())
                    }
                }
                // No run gives up on a payload that it is the first to ask for: its clock may have
                // jumped.
                Some(PayloadState::NeverUploaded)
                    if payload.committed_unix_ns > oldest_awaited || !awaited.contains(&index) =>
                {
                    self.store.inventory.waiting.push(index);
                    self.report.waiting += 1;
                    Ok(())
                }
                Some(PayloadState::NeverUploaded | PayloadState::Dropped(_)) => {
                    segment.add_absent(index, &digest, KeyState::NeverUploaded)
                }
                Some(PayloadState::Unavailable(_)) | None => {
                    self.store.inventory.unavailable.push(index);
                    self.report.unavailable += 1;
                    Ok(())
                }
            };
            added.map_err(at(&self.store.files.root))?;

            if segment.sealed.len() >= SEGMENT_BYTES {
                self.store
                    .add(std::mem::take(&mut segment), known.clone())?;
            }
        }
        self.store.add(segment, known)
    }
}
