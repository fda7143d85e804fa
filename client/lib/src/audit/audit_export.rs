//! Builds an audit pack, or the evidence for one control, from a tenant's record in every log of
//! the ledger.
//!
//! The tables are the verifier's: a draft of the file is verified, and what that rebuilds is added.
//! A draft that does not verify is returned as it is, because it is evidence against the node.

mod earlier_logs;

use std::collections::BTreeMap;

use proofline_proto::v1;
use proofline_text::evidence::{PinnedFile, Source};
use proofline_verifier::{
    AUDIT_FORMAT, Audit, LogEntry, Manifest, Policy, TreeSize, sample_positions, verify_audit,
};
use prost::Message as _;
use tempfile::SpooledTempFile;
use tonic::Streaming;

use super::{lineage::TracedPage, list_fetcher::ListFetcher};
use crate::{
    audit::{
        evidence_file::{
            EvidenceExportError, EvidenceFile, IncludePayloads, LogDependencies, checkpoint,
        },
        lineage::LineageError,
        tenant_record::next_page,
    },
    connection::{client::Client, fault::Fault},
};

/// Decisions whose facts go into the evidence for a control. Each takes a request, and a member of
/// the file.
const FACTS_MAX: usize = 10_000;
/// The entries and lists that a file gets beyond its record.
const LIST_ENTRIES_MAX: u64 = 200_000;
const LIST_PAGE_ENTRIES: u32 = 500;

/// The parameters of an audit file.
#[derive(Clone, Debug)]
pub struct AuditRequest {
    /// From [`proofline_verifier::pack_scope`] or [`proofline_verifier::control_scope`].
    pub scope: v1::AuditScope,
    /// Recorded in the log with the reader.
    pub purpose: String,
    /// Time of the export, nanoseconds since the Unix epoch.
    pub exported_unix_ns: u64,
    /// An older checkpoint to prove consistency with. A sample is drawn from the actions that it
    /// covers.
    pub consistent_with: Option<TreeSize>,
    /// Whether to include the payloads of a pack's sample, or of the evidence for a control.
    pub payloads: IncludePayloads,
}

/// An audit file that is not written yet.
#[derive(Debug)]
#[non_exhaustive]
pub struct AuditExport {
    /// The zip file. Verify it before you rely on it.
    pub file: PinnedFile,
    /// The checkpoint of the newest log. Compare it with a held checkpoint.
    pub checkpoint: Vec<u8>,
}

/// The pages of a file, and what they need.
struct Draft<'a> {
    request: &'a AuditRequest,
    scope: v1::AuditScope,
    /// The repairs of time that the file will show.
    repairs: Vec<v1::MisdatedStretch>,
    file: EvidenceFile<SpooledTempFile>,
    logs: BTreeMap<u32, LogDependencies>,
    pages: u64,
}

impl Client {
    /// Reads a tenant's record, and returns it as a file. `progress` is called as entries arrive.
    /// An ended log that nobody serves is left out, and the file says what that leaves unproven.
    pub async fn export_audit(
        &self,
        policy: &Policy,
        request: &AuditRequest,
        mut progress: impl FnMut(u64),
    ) -> Result<AuditExport, EvidenceExportError> {
        let newest = self.learn_logs().await?.newest();
        let mut draft = Draft {
            request,
            scope: request.scope.clone(),
            repairs: Vec::new(),
            file: EvidenceFile::draft(),
            logs: BTreeMap::new(),
            pages: 0,
        };

        draft.scope.loss_reports = self.loss_reports(tenant_of(&draft.scope)).await?;
        for repair in self.known_logs().repairs() {
            // Only the successor's genesis shows it.
            let probe = v1::ReadTenantRecordRequest {
                count_only: true,
                ..draft.read_request(repair.log + 1)
            };
            if repair.log + 1 == newest || self.open_record(repair.log + 1, probe).await?.is_some()
            {
                draft.repairs.push(repair);
            }
        }

        let earlier = self.read_earlier_logs(&draft, newest).await?;
        let mut offsets = self.draw_sample(&mut draft, newest).await?;
        let mut log = 0;
        // The newest log may end while it is read.
        while log <= self.newest_log() {
            let sample_offsets = offsets.remove(&log).unwrap_or_default();
            let read = v1::ReadTenantRecordRequest {
                sample_offsets,
                context: true,
                inherited_purposes: earlier.inherited_purposes(log),
                earlier_refusals: earlier.needs_refusals,
                ..draft.read_request(log)
            };
            if let Some(pages) = self.open_record(log, read).await? {
                self.for_log(log)
                    .add_record(&mut draft, log, pages, policy, &mut progress)
                    .await?;
            }
            log += 1;
        }

        let verified = self.add_lists(&mut draft, policy, &mut progress).await?;
        let note = draft.newest_note()?.to_vec();
        let policy = self.policy_for(policy, &note).await;

        let has_payloads = request.payloads == IncludePayloads::Yes;
        if let Some(audit) = verified.as_ref().filter(|_| has_payloads) {
            draft
                .logs
                .values_mut()
                .for_each(|needs| needs.keep_payloads_of(audit.entries_with_content()));
            self.add_payloads(&mut draft.file, &mut draft.logs, &request.purpose)
                .await?;
        }

        if !draft.scope.pack {
            for (log, needs) in &mut draft.logs {
                needs.facts = needs.facts.iter().copied().take(FACTS_MAX).collect();
                self.for_log(*log).add_facts(&mut draft.file, needs).await?;
            }
        }

        let plain = self.assemble(&mut draft, None).await?;
        // Only payloads change the tables.
        let verified = verified
            .filter(|_| !has_payloads)
            .or_else(|| verify_audit(Source::Zip(&plain), &policy, None).1);
        let Some(audit) = verified else {
            return Ok(AuditExport {
                file: plain,
                checkpoint: note,
            });
        };

        drop(plain);
        let mut segments = audit
            .segments()
            .iter()
            .filter(|segment| segment.from < segment.to);
        if let Some(first) = segments.next() {
            let last = segments.next_back().unwrap_or(first);
            self.add_attestations(&mut draft.file, &draft.logs, first.from.0..=last.to.0 - 1)
                .await?;
        }
        Ok(AuditExport {
            file: self.assemble(&mut draft, Some(&audit)).await?,
            checkpoint: note,
        })
    }

    /// Adds the lists that the tables need beyond the record. Returns the audit of the draft, unless
    /// that does not verify.
    async fn add_lists(
        &self,
        draft: &mut Draft<'_>,
        policy: &Policy,
        progress: &mut impl FnMut(u64),
    ) -> Result<Option<Audit>, EvidenceExportError> {
        let access = v1::TraceLineageRequest {
            question: None,
            kind: v1::AccessKind::EvidenceExport.into(),
            purpose: draft.request.purpose.clone(),
            page_entries: LIST_PAGE_ENTRIES,
        };
        let mut fetcher = ListFetcher::new(self, policy.clone(), access, LIST_ENTRIES_MAX);
        fetcher
            .unserved
            .extend((0..=self.newest_log()).filter(|log| !draft.logs.contains_key(log)));

        // New entries may show that more are needed, so the draft is verified until none come.
        loop {
            let policy = self.policy_for(policy, draft.newest_note()?).await;
            let file = self.assemble(draft, None).await?;
            let Some(audit) = verify_audit(Source::Zip(&file), &policy, None).1 else {
                return Ok(None);
            };

            let pages_before = fetcher.pages;
            let mut lists = audit.lists().clone();
            loop {
                let mut is_planned = false;
                for group in audit.missing_lists(&lists) {
                    is_planned = is_planned || fetcher.plan(&group).await;
                }
                if !is_planned {
                    break;
                }
                while let Some(traced) = fetcher.next(&mut lists).await? {
                    draft.add_list_page(fetcher.pages - 1, &traced)?;
                    progress(traced.verified.found.len() as u64);
                }
            }

            if fetcher.pages == pages_before {
                return Ok(Some(audit));
            }
        }
    }

    /// Fixes where the population ends, and returns the offsets that the seed chooses in each log.
    /// The counts are the nodes' word here; the verifier draws again from proven ones.
    async fn draw_sample(
        &self,
        draft: &mut Draft<'_>,
        newest: u32,
    ) -> Result<BTreeMap<u32, Vec<u64>>, EvidenceExportError> {
        let Some(mut sample) = draft.scope.sample.clone() else {
            return Ok(BTreeMap::new());
        };

        sample.before_index = draft.request.consistent_with.map_or(0, |held| held.0);
        let mut populations = BTreeMap::new();
        for log in 0..=newest {
            let request = v1::ReadTenantRecordRequest {
                count_only: true,
                sample_before_index: sample.before_index,
                ..draft.read_request(log)
            };
            if let Some(mut pages) = self.open_record(log, request).await? {
                populations.insert(
                    log,
                    next_page(&mut pages, 0)
                        .await?
                        .and_then(|page| page.population)
                        .ok_or(EvidenceExportError::NoPage)?,
                );
            }
        }

        // A period that has not ended still grows. Its population is fixed at the present size, so
        // that the verifier draws from the same actions.
        if sample.before_index == 0
            && !populations
                .values()
                .any(|population| population.period_ended)
        {
            sample.before_index = populations
                .values()
                .next_back()
                .map_or(0, |population| population.size);
        }

        let total = populations.values().fold(0_u64, |sum, population| {
            sum.saturating_add(population.actions)
        });
        let tenant = tenant_of(&draft.scope);
        let chosen = sample_positions(tenant, &sample.seed, total, sample.size);
        draft.scope.sample = Some(sample);

        let mut first = 0_u64;
        let in_log = |(log, population): (u32, v1::Population)| {
            let offsets = chosen
                .iter()
                .filter_map(|position| position.checked_sub(first))
                .filter(|offset| *offset < population.actions)
                .collect();
            first = first.saturating_add(population.actions);
            (log, offsets)
        };
        Ok(populations.into_iter().map(in_log).collect())
    }

    async fn add_record(
        &self,
        draft: &mut Draft<'_>,
        log: u32,
        mut pages: Streaming<v1::TenantRecordPage>,
        policy: &Policy,
        progress: &mut impl FnMut(u64),
    ) -> Result<(), EvidenceExportError> {
        let needs = draft
            .logs
            .entry(log)
            .or_insert_with(|| LogDependencies::new(draft.request.payloads));
        while let Some(page) = next_page(&mut pages, draft.pages).await? {
            let proof = page.proof.as_ref().ok_or(EvidenceExportError::NoPage)?;

            if needs.notes.is_empty() {
                let trusted = self
                    .trusted(policy, &proof.checkpoint)
                    .await
                    .map_err(LineageError::Untrusted)?;
                needs.notes.insert((trusted.size, proof.checkpoint.clone()));
            }

            // The verifier reports an entry that cannot be read.
            proof
                .entries
                .iter()
                .filter_map(|indexed| LogEntry::parse(&indexed.entry).ok())
                .for_each(|entry| needs.add(&entry));

            draft.file.add(
                &format!("pages/{:06}.binpb", draft.pages),
                &page.encode_to_vec(),
            )?;
            draft.pages += 1;
            progress(proof.entries.len() as u64);
            if proof.last {
                return Ok(());
            }
        }

        let fault = Fault::from_status(&tonic::Status::unavailable("the last page is missing"));
        Err(LineageError::Broken {
            pages: draft.pages,
            fault,
        }
        .into())
    }

    /// Completes a copy of the draft, with the tables of `audit` if there is one.
    async fn assemble(
        &self,
        draft: &mut Draft<'_>,
        audit: Option<&Audit>,
    ) -> Result<PinnedFile, EvidenceExportError> {
        let mut file = draft.file.fork()?;
        let request = draft.request;
        let tenant = tenant_of(&draft.scope);
        let (size, note) = self
            .add_logs(&mut file, &draft.logs, tenant, request.consistent_with)
            .await?;

        let scope = v1::AuditScope {
            layout: audit.map_or(0, Audit::layout),
            ..draft.scope.clone()
        };
        file.add("scope.binpb", &scope.encode_to_vec())?;
        for (name, content) in audit.iter().flat_map(|audit| audit.members()) {
            file.add(&name, content.as_bytes())?;
        }

        let manifest = Manifest {
            origin: checkpoint(&note)?.origin.to_string(),
            exported_unix_ns: request.exported_unix_ns,
            asked: audit.map(Audit::title).unwrap_or_default(),
            tree_size: size.0,
            commitment_size: audit
                .and_then(Audit::commitment)
                .map_or(0, |(_, size)| size.0),
            pages: draft.pages,
            entries: audit.map_or(0, Audit::evidence_entries),
            members: Vec::new(),
        };
        file.finish_pinned(AUDIT_FORMAT, manifest)
    }
}

fn tenant_of(scope: &v1::AuditScope) -> &str {
    scope.query.as_ref().map_or("", |query| &query.tenant_id)
}

impl Draft<'_> {
    fn newest_note(&self) -> Result<&[u8], EvidenceExportError> {
        let newest = self
            .logs
            .values()
            .next_back()
            .ok_or(EvidenceExportError::NoPage)?;
        Ok(&newest.newest()?.1)
    }

    fn add_list_page(
        &mut self,
        number: u64,
        traced: &TracedPage,
    ) -> Result<(), EvidenceExportError> {
        let size = checkpoint(&traced.page.checkpoint)?.size;
        let needs = self
            .logs
            .get_mut(&proofline_proto::logs::log_of(size.0))
            .ok_or(EvidenceExportError::NoPage)?;
        needs.notes.insert((size, traced.page.checkpoint.clone()));
        traced.verified.entries().for_each(|entry| needs.add(entry));

        self.file.add(
            &format!("lists/{number:06}.binpb"),
            &traced.page.encode_to_vec(),
        )
    }

    fn read_request(&self, log: u32) -> v1::ReadTenantRecordRequest {
        let misdated = v1::MisdatedStretch::for_log(log, self.repairs.iter().copied());
        v1::ReadTenantRecordRequest {
            query: self
                .scope
                .query
                .clone()
                .map(|query| query.widened(misdated)),
            purpose: self.request.purpose.clone(),
            sample_before_index: self
                .scope
                .sample
                .as_ref()
                .map_or(0, |sample| sample.before_index),
            ..Default::default()
        }
    }
}
