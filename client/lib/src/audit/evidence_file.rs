//! An evidence file that is being written, and what its entries need beside them: checkpoints,
//! registrations, facts and payloads.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Seek, Write},
    mem,
    path::{Path, PathBuf},
};

use proofline_proto::v1::{self, command::Action, disclosed_payload::State, entry_core::Body};
use proofline_proto::{Reason, logs};
use proofline_text::evidence::PinnedFile;
use proofline_util::durable::{AtomicFile, Readers, spool_directory};
use proofline_verifier::{
    Checkpoint, CheckpointError, ConsistencyProof, EntryIndex, LogEntry, LogHash, Manifest,
    ManifestMember, SignedNote, TreeError, TreeHash as _, TreeSize, action_of, parse_path,
};
use prost::Message as _;
use tempfile::{SpooledTempFile, spooled_tempfile_in};
use thiserror::Error;
use zip::{ZipWriter, result::ZipError, write::SimpleFileOptions};

use crate::{
    audit::{lineage::LineageError, multi_proof::LogSet, proof_export::ExportError},
    connection::{client::Client, retry::CallError},
    ingest::payload::{PayloadError, PayloadRead, PayloadReader, PayloadState},
};

/// The most operators that a node accepts in one request for registrations.
const PASSKEY_OPERATORS_PER_REQUEST: usize = 100;
/// A larger draft goes into a temporary file without a name.
const DRAFT_MEMORY_BYTES_MAX: usize = 8 << 20;

/// An error exporting an evidence file.
#[derive(Debug, Error)]
pub enum EvidenceExportError {
    /// The lineage query failed.
    #[error(transparent)]
    Lineage(#[from] LineageError),
    /// The data needed to verify the signatures could not be fetched.
    #[error(transparent)]
    Export(#[from] ExportError),
    /// A call failed.
    #[error(transparent)]
    Call(#[from] CallError),
    /// A payload could not be read.
    #[error(transparent)]
    Payload(#[from] PayloadError),
    /// The checkpoint of a proof is malformed.
    #[error("a checkpoint cannot be read: {0}")]
    Checkpoint(#[from] CheckpointError),
    /// A proof is malformed.
    #[error(transparent)]
    Path(#[from] TreeError),
    /// The file could not be written.
    #[error("{path}: {source}")]
    File {
        /// The output path.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The file already exists.
    #[error("{0} exists already")]
    Exists(PathBuf),
    /// The result has no page.
    #[error("the ledger's answer has no page")]
    NoPage,
    /// The registrations have no proof under the result's checkpoint.
    #[error("the registrations cannot be proven under the checkpoint of the answer")]
    Registrations,
}

/// Whether to include payloads in an evidence file. Reading them is recorded, once for each tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncludePayloads {
    /// Include only their commitments.
    No,
    /// Include those that the ledger has, and proofs of erasure for the erased ones.
    Yes,
}

impl IncludePayloads {
    /// Returns who may read the file: content is for its owner alone.
    pub const fn readers(self) -> Readers {
        match self {
            Self::Yes => Readers::Owner,
            Self::No => Readers::Default,
        }
    }
}

/// The members so far, and their list for the manifest.
pub(super) struct EvidenceFile<W: Write + Seek> {
    path: PathBuf,
    archive: ZipWriter<W>,
    members: Vec<ManifestMember>,
}

impl EvidenceFile<AtomicFile> {
    /// Creates a temporary file next to `path`.
    pub(super) fn create(path: &Path, readers: Readers) -> Result<Self, EvidenceExportError> {
        let archive =
            ZipWriter::new(AtomicFile::create_export(path, readers).map_err(file_error(path))?);
        Ok(Self {
            path: path.to_owned(),
            archive,
            members: Vec::new(),
        })
    }
}

impl EvidenceFile<SpooledTempFile> {
    pub(super) fn draft() -> Self {
        Self {
            path: spool_directory(),
            archive: ZipWriter::new(spool()),
            members: Vec::new(),
        }
    }

    /// Returns a file with the same members, without compressing them again.
    pub(super) fn fork(&mut self) -> Result<Self, EvidenceExportError> {
        let mut copy = || -> Result<_, ZipError> {
            let mut own = mem::replace(&mut self.archive, ZipWriter::new(spool())).finish()?;
            let mut copy = spool();
            own.rewind()?;
            io::copy(&mut own, &mut copy)?;

            self.archive = ZipWriter::new_append(own)?;
            ZipWriter::new_append(copy)
        };
        Ok(Self {
            archive: copy().map_err(|error| file_error(&self.path)(error.into()))?,
            path: self.path.clone(),
            members: self.members.clone(),
        })
    }

    /// Like [`Self::finish`], and opens the result for a verifier.
    pub(super) fn finish_pinned(
        self,
        format: &str,
        manifest: Manifest,
    ) -> Result<PinnedFile, EvidenceExportError> {
        PinnedFile::new(self.finish(format, manifest)?).map_err(file_error(&spool_directory()))
    }
}

fn spool() -> SpooledTempFile {
    spooled_tempfile_in(DRAFT_MEMORY_BYTES_MAX, spool_directory())
}

impl<W: Write + Seek> EvidenceFile<W> {
    pub(super) fn add(&mut self, name: &str, bytes: &[u8]) -> Result<(), EvidenceExportError> {
        self.members.push(ManifestMember::new(name, bytes));
        self.write(name, bytes).map_err(file_error(&self.path))
    }

    fn write(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.archive.start_file(name, SimpleFileOptions::DEFAULT)?;
        self.archive.write_all(bytes)
    }

    /// Adds the manifest, with the list of members, and ends the zip file.
    pub(super) fn finish(
        mut self,
        format: &str,
        manifest: Manifest,
    ) -> Result<W, EvidenceExportError> {
        self.members.sort_by(|one, other| one.name.cmp(&other.name));
        let manifest = Manifest {
            members: mem::take(&mut self.members),
            ..manifest
        }
        .encode_as(format);
        self.write("manifest.json", manifest.as_bytes())
            .map_err(file_error(&self.path))?;
        self.archive
            .finish()
            .map_err(|error| file_error(&self.path)(error.into()))
    }
}

/// What the pages of a result need from one log.
#[derive(Debug)]
pub(super) struct LogDependencies {
    /// The checkpoints of the pages, each with its size.
    pub(super) notes: BTreeSet<(TreeSize, Vec<u8>)>,
    /// Erasures and activations of rules, which go among the registrations.
    commands: BTreeSet<EntryIndex>,
    /// The digests of the rule sets that made a finding.
    rule_sets: BTreeSet<Vec<u8>>,
    pub(super) collectors: BTreeSet<String>,
    /// Those who signed a command with a passkey.
    passkey_operators: BTreeSet<String>,
    pub(super) facts: BTreeSet<EntryIndex>,
    wants_payloads: IncludePayloads,
    /// By entry and digest: tenant and commitment.
    pub(super) payloads: BTreeMap<(EntryIndex, Vec<u8>), (String, v1::Commitment)>,
}

impl LogDependencies {
    pub(super) fn new(wants_payloads: IncludePayloads) -> Self {
        Self {
            notes: BTreeSet::new(),
            commands: BTreeSet::new(),
            rule_sets: BTreeSet::new(),
            collectors: BTreeSet::new(),
            passkey_operators: BTreeSet::new(),
            facts: BTreeSet::new(),
            wants_payloads,
            payloads: BTreeMap::new(),
        }
    }

    pub(super) fn newest(&self) -> Result<&(TreeSize, Vec<u8>), EvidenceExportError> {
        self.notes.last().ok_or(EvidenceExportError::NoPage)
    }

    pub(super) fn add_collector(&mut self, entry: &LogEntry) {
        if let Body::Event(recorded) = &entry.body {
            self.collectors
                .extend(recorded.at.as_ref().map(|at| at.collector_id.clone()));
        }
    }

    pub(super) fn add(&mut self, entry: &LogEntry) {
        self.add_collector(entry);
        if let Body::Command(command) = &entry.body {
            self.passkey_operators.extend(
                command
                    .signatures
                    .iter()
                    .filter(|signature| signature.passkey.is_some())
                    .map(|signature| signature.operator_id.clone()),
            );
        }

        // Facts are kept where a rule found something.
        let is_by_rule = |finding: &v1::Finding| finding.kind() != v1::FindingKind::BuiltIn;
        let decision = entry.decision.as_ref().filter(|decision| {
            decision.findings.iter().any(is_by_rule) && !decision.facts_digest.is_empty()
        });
        self.facts.extend(decision.map(|_| entry.index));
        self.rule_sets
            .extend(decision.map(|decision| decision.rule_set_digest.clone()));

        if let (IncludePayloads::Yes, Some(event)) = (self.wants_payloads, &entry.event) {
            let wanted = |commitment: &v1::Commitment| {
                (
                    (entry.index, commitment.digest.clone()),
                    (event.tenant_id.clone(), commitment.clone()),
                )
            };
            self.payloads.extend(event.payloads.iter().map(wanted));
        }
    }

    /// Forgets the payloads of all other entries.
    pub(super) fn keep_payloads_of(&mut self, entries: &[EntryIndex]) {
        let entries: BTreeSet<_> = entries.iter().collect();
        self.payloads
            .retain(|(index, _), _| entries.contains(index));
    }
}

impl Client {
    /// A checkpoint of an ended log is linked to the end of that log, which a policy names. No path
    /// leads from one log to another.
    fn sizes_to_link(&self, held: TreeSize, size: TreeSize) -> Option<(TreeSize, TreeSize)> {
        match self.known_logs().end(logs::log_of(held.0)) {
            Some(end) => (held.0 <= end.size).then_some((held, TreeSize(end.size))),
            None => (logs::log_of(held.0) == logs::log_of(size.0))
                .then(|| (held.min(size), held.max(size))),
        }
    }

    async fn link_text(
        &self,
        older: TreeSize,
        newer: TreeSize,
    ) -> Result<String, EvidenceExportError> {
        let path = if older == newer {
            Vec::new()
        } else {
            self.for_log(logs::log_of(older.0))
                .consistency(older, newer)
                .await?
                .1
        };
        Ok(ConsistencyProof { older, newer, path }.encode())
    }

    /// Adds the checkpoint and the registrations of each log, and the proof from a held checkpoint.
    /// Returns the newest checkpoint.
    pub(super) async fn add_logs(
        &self,
        file: &mut EvidenceFile<impl Write + Seek>,
        all: &BTreeMap<u32, LogDependencies>,
        tenant: &str,
        held: Option<TreeSize>,
    ) -> Result<(TreeSize, Vec<u8>), EvidenceExportError> {
        let newest = all
            .values()
            .next_back()
            .ok_or(EvidenceExportError::NoPage)?
            .newest()?
            .clone();

        for (log, needs) in all {
            let folder = if *log == logs::log_of(newest.0.0) {
                String::new()
            } else {
                format!("logs/{log}/")
            };
            let client = self.for_log(*log);
            let (size, note) = needs.newest()?;
            file.add(&format!("{folder}checkpoint"), note)?;

            // The log grew while it was queried, so each older checkpoint of a page needs a proof
            // that it is a prefix.
            let others: BTreeSet<TreeSize> = needs
                .notes
                .iter()
                .rev()
                .skip(1)
                .map(|(older, _)| *older)
                .collect();
            for older in others {
                file.add(
                    &format!("prefixes/{older}"),
                    client.link_text(older, *size).await?.as_bytes(),
                )?;
            }

            file.add(
                &format!("{folder}registrations.binpb"),
                &client
                    .registrations(needs, tenant, *size)
                    .await?
                    .encode_to_vec(),
            )?;
        }

        if let Some((older, newer)) = held.and_then(|held| self.sizes_to_link(held, newest.0)) {
            file.add(
                "consistency-proof",
                self.link_text(older, newer).await?.as_bytes(),
            )?;
        }
        Ok(newest)
    }

    /// Adds the commands that activated the rules behind the findings, so that a report can
    /// describe those. It leaves out what the caller may not read, and what is in a log that the
    /// file lacks.
    pub(super) async fn add_activations(
        &self,
        all: &mut BTreeMap<u32, LogDependencies>,
    ) -> Result<(), EvidenceExportError> {
        let mut wanted: BTreeSet<_> = all
            .values()
            .flat_map(|needs| needs.rule_sets.clone())
            .collect();
        if wanted.is_empty() {
            return Ok(());
        }

        let activations = match self.send(&v1::GetRulesRequest::default()).await {
            Ok(rules) => rules.activations,
            Err(error) if error.is_retryable() => return Err(error.into()),
            Err(_) => return Ok(()),
        };

        for activation in activations {
            let index = EntryIndex(activation.activated_index);
            let Some(needs) = all.get_mut(&logs::log_of(index.0)) else {
                continue;
            };
            if index.0 >= needs.newest()?.0.0 || !wanted.remove(&activation.digest) {
                continue;
            }

            let exact = match self.tlog_proof(index).await {
                Ok(proof) => proof.entry,
                Err(crate::ExportError::Call(error)) if error.is_retryable() => {
                    return Err(error.into());
                }
                Err(_) => None,
            };
            let entry = exact.and_then(|exact| LogEntry::parse(&exact).ok());
            if let Some(Action::ActivateRules(rules)) = entry.as_ref().and_then(action_of) {
                let parts = rules
                    .bundle
                    .into_iter()
                    .flat_map(|bundle| bundle.part_indexes);
                needs.commands.extend(parts.map(EntryIndex).chain([index]));
            }
        }
        Ok(())
    }

    /// Adds the facts of the selected log's decisions.
    pub(super) async fn add_facts(
        &self,
        file: &mut EvidenceFile<impl Write + Seek>,
        needs: &LogDependencies,
    ) -> Result<(), EvidenceExportError> {
        for index in &needs.facts {
            let request = v1::GetFactsRequest { index: index.0 };
            // Facts may have expired, or be hidden from this caller: the report lists the missing
            // ones.
            match self.send(&request).await {
                Ok(answer) => file.add(&format!("facts/{index}.binpb"), &answer.facts)?,
                Err(error) if error.is_retryable() => return Err(error.into()),
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Reads the payloads of a result. For an erased payload, adds the erasure to the dependencies
    /// of its log.
    pub(super) async fn add_payloads(
        &self,
        file: &mut EvidenceFile<impl Write + Seek>,
        all: &mut BTreeMap<u32, LogDependencies>,
        purpose: &str,
    ) -> Result<(), EvidenceExportError> {
        let mut by_tenant = BTreeMap::<String, Vec<_>>::new();
        for ((index, _), (tenant, commitment)) in all
            .values_mut()
            .flat_map(|needs| std::mem::take(&mut needs.payloads))
        {
            by_tenant
                .entry(tenant)
                .or_default()
                .push((index, commitment));
        }

        let mut list = v1::PayloadList::default();
        for (tenant, wanted) in by_tenant {
            let mut reader = Some(self.read_payloads(&tenant, wanted.clone(), purpose));
            for (index, commitment) in wanted {
                let state = match self
                    .next_payload(&mut reader, index, &commitment, purpose)
                    .await?
                {
                    PayloadRead::Given { salt, content } => {
                        file.add(
                            &format!("payloads/{index}-{}", hex::encode(&commitment.digest)),
                            &content,
                        )?;
                        State::Salt(salt)
                    }
                    PayloadRead::Erased { by } if self.add_erasure(all, by).await? => {
                        State::ErasedBy(by.0)
                    }
                    PayloadRead::Erased { .. } | PayloadRead::NotHeld(_) => continue,
                };
                list.payloads.push(v1::DisclosedPayload {
                    index: index.0,
                    digest: commitment.digest,
                    state: Some(state),
                });
            }
        }

        list.payloads
            .sort_by(|one, other| (one.index, &one.digest).cmp(&(other.index, &other.digest)));
        if !list.payloads.is_empty() {
            file.add("payloads.binpb", &list.encode_to_vec())?;
        }
        Ok(())
    }

    /// Adds the entries that prove an erasure to the dependencies of their logs: its command, and the
    /// entry that carried out a deferred one. Returns whether the file's checkpoints cover them.
    async fn add_erasure(
        &self,
        all: &mut BTreeMap<u32, LogDependencies>,
        by: EntryIndex,
    ) -> Result<bool, EvidenceExportError> {
        let known = all.get(&logs::log_of(by.0));
        if known.is_some_and(|needs| needs.commands.contains(&by)) {
            return Ok(true);
        }
        // An erasure after the checkpoint cannot be proven under it.
        let newest = known.and_then(|needs| needs.notes.last());
        if newest.is_some_and(|(size, _)| by.0 >= size.0) {
            return Ok(false);
        }

        let entry = LogEntry::parse(&self.entry(by).await?).ok();
        let order = match entry.map(|entry| entry.body) {
            Some(Body::Command(_)) => by,
            Some(Body::ErasureCarriedOut(done)) => EntryIndex(done.order_index),
            _ => return Ok(false),
        };

        for index in [order, by] {
            let needs = all
                .entry(logs::log_of(index.0))
                .or_insert_with(|| LogDependencies::new(IncludePayloads::No));
            if needs.notes.is_empty() {
                let note = self.tlog_proof(index).await?.checkpoint.into_bytes();
                needs.notes.insert((checkpoint(&note)?.size, note));
            }
            if index.0 >= needs.newest()?.0.0 {
                return Ok(false);
            }
            needs.commands.insert(index);
        }
        Ok(true)
    }

    /// Takes a payload from the batch read. It is read by itself, with retries, if it was
    /// unavailable.
    async fn next_payload(
        &self,
        reader: &mut Option<PayloadReader>,
        index: EntryIndex,
        commitment: &v1::Commitment,
        purpose: &str,
    ) -> Result<PayloadRead, PayloadError> {
        if let Some(batch) = reader {
            match batch
                .next()
                .await
                .map(|next| next.map(|(_, _, state)| state))
            {
                Ok(Some(PayloadState::Given { salt, content })) => {
                    return Ok(PayloadRead::Given { salt, content });
                }
                Ok(Some(PayloadState::Erased { by })) => return Ok(PayloadRead::Erased { by }),
                Ok(Some(PayloadState::Expired)) => {
                    return Ok(PayloadRead::NotHeld(Reason::PayloadExpired));
                }
                Ok(Some(PayloadState::Dropped(_))) => {
                    return Ok(PayloadRead::NotHeld(Reason::PayloadDropped));
                }
                Ok(Some(PayloadState::NeverUploaded)) => {
                    return Ok(PayloadRead::NotHeld(Reason::PayloadNotUploaded));
                }
                Ok(Some(PayloadState::Unavailable(_)) | None) => (),
                Err(error) => return Err(error),
            }
        }
        self.payload(index, commitment, purpose).await
    }

    /// Fetches the registrations and other commands that a result depends on, and proves them under
    /// its checkpoint.
    async fn registrations(
        &self,
        needs: &LogDependencies,
        tenant: &str,
        size: TreeSize,
    ) -> Result<v1::Registrations, EvidenceExportError> {
        let genesis = self.tlog_proof(EntryIndex(logs::start(size.0))).await?;
        let newest = checkpoint(genesis.checkpoint.as_bytes())?;
        let mut set = LogSet::new(size);
        let mut entries = BTreeMap::from([(genesis.index.0, genesis.entry.unwrap_or_default())]);
        set.add_path(genesis.index.0, newest.size, &genesis.path);
        let mut largest = newest.size;

        for index in &needs.commands {
            let command = self.tlog_proof(*index).await?;
            let newer = checkpoint(command.checkpoint.as_bytes())?.size;
            largest = largest.max(newer);
            set.add_path(index.0, newer, &command.path);
            entries.insert(index.0, command.entry.unwrap_or_default());
        }

        let of_collectors = needs
            .collectors
            .iter()
            .map(|id| v1::GetRegistrationsRequest {
                collector_id: id.clone(),
                ..Default::default()
            });
        // Without an event there is no collector to query, but commands have signers too.
        let of_operators = v1::GetRegistrationsRequest {
            tenant_id: tenant.to_owned(),
            ..Default::default()
        };
        let mut requests: Vec<_> = if needs.collectors.is_empty() {
            vec![of_operators.clone()]
        } else {
            of_collectors.collect()
        };

        let signers: Vec<_> = needs.passkey_operators.iter().cloned().collect();
        let of_passkeys = |some: &[String]| v1::GetRegistrationsRequest {
            passkey_operator_ids: some.to_vec(),
            ..of_operators.clone()
        };
        requests.extend(
            signers
                .chunks(PASSKEY_OPERATORS_PER_REQUEST)
                .map(of_passkeys),
        );

        for request in requests {
            let answer = self.send(&request).await?;
            let newer = checkpoint(&answer.checkpoint)?.size;
            largest = largest.max(newer);
            for registration in answer
                .registrations
                .into_iter()
                .filter(|registration| registration.index < size.0)
            {
                set.add_path(
                    registration.index,
                    newer,
                    &parse_path::<LogHash>(&registration.log_path)?,
                );
                entries.insert(registration.index, registration.entry);
            }
        }

        // The paths may be for a larger tree than the file's. A consistency proof supplies the
        // right edge of the smaller tree, which a complete tree does not need.
        if size < largest && !size.within_log().0.is_power_of_two() {
            let (newer, path) = self.consistency(size, TreeSize(0)).await?;
            set.add_consistency(newer, &path);
        }

        let listed: BTreeSet<u64> = entries.keys().copied().collect();
        let proof = set
            .proof(&listed)
            .ok_or(EvidenceExportError::Registrations)?;
        Ok(v1::Registrations {
            entries: entries
                .into_iter()
                .map(|(index, entry)| v1::IndexedEntry {
                    index,
                    entry: entry.into(),
                })
                .collect(),
            log_path: proof.iter().map(|hash| hash.as_bytes().to_vec()).collect(),
        })
    }

    /// Fetches a consistency proof, and the newer size that it leads to.
    pub(super) async fn consistency(
        &self,
        first: TreeSize,
        second: TreeSize,
    ) -> Result<(TreeSize, Vec<LogHash>), EvidenceExportError> {
        let request = v1::GetConsistencyProofRequest {
            first_size: first.0,
            second_size: second.0,
        };
        let answer = self.send(&request).await?;
        Ok((
            TreeSize(answer.second_size),
            parse_path::<LogHash>(&answer.path)?,
        ))
    }
}

pub(super) fn checkpoint(note: &[u8]) -> Result<Checkpoint, CheckpointError> {
    Checkpoint::parse_text(SignedNote::parse(note)?.text())
}

pub(super) fn file_error(path: &Path) -> impl FnOnce(io::Error) -> EvidenceExportError + '_ {
    |source| EvidenceExportError::File {
        path: path.to_owned(),
        source,
    }
}
