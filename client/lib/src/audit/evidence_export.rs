//! Writes `.evidence.zip`: the result of a lineage query, with everything needed to verify its
//! signatures.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use proofline_proto::{logs, v1};
use proofline_util::durable::IfExists;
use proofline_verifier::{AnswerSummary, EVIDENCE_FORMAT, Manifest, Policy, TreeSize};
use prost::Message as _;

use super::walk::{WalkPage, WalkSummary};
use crate::{
    audit::evidence_file::{
        EvidenceExportError, EvidenceFile, IncludePayloads, LogDependencies, checkpoint, file_error,
    },
    connection::client::Client,
};

/// The parameters of an evidence export.
#[derive(Clone, Debug)]
pub struct EvidenceRequest {
    /// The lineage query.
    pub request: v1::TraceLineageRequest,
    /// A description of the query.
    pub asked: String,
    /// Time of the export, nanoseconds since the Unix epoch.
    pub exported_unix_ns: u64,
    /// An older checkpoint to prove consistency with.
    pub consistent_with: Option<TreeSize>,
    /// The file.
    pub out: PathBuf,
    /// What to do if the file exists.
    pub existing: IfExists,
    /// Whether payloads go into the file.
    pub payloads: IncludePayloads,
}

/// The result of an evidence export.
#[derive(Clone, Debug)]
pub struct ExportReport {
    /// Summary of the query result.
    pub summary: AnswerSummary,
    /// The signed checkpoint under which everything is proven (the newest, if there are several
    /// logs). Compare it with a held checkpoint.
    pub checkpoint: Vec<u8>,
}

impl Client {
    /// Runs a lineage query, and writes the result with everything needed to verify its signatures.
    /// `progress` is called as entries arrive. On success the file is durable; after an error, any
    /// previous file is unchanged and no new one exists.
    ///
    /// # Errors
    /// [`EvidenceExportError`]; for a rejected page, it names the failed check.
    pub async fn export_evidence(
        &self,
        policy: Policy,
        order: &EvidenceRequest,
        progress: impl FnMut(u64),
    ) -> Result<ExportReport, EvidenceExportError> {
        let query = v1::WalkQuery {
            question: order.request.question.clone(),
            ..Default::default()
        };
        self.export_walk(policy, query, order, progress).await
    }

    /// Like [`Self::export_evidence`], with `query` in place of the one in `order`.
    ///
    /// # Errors
    ///
    /// [`EvidenceExportError`].
    pub async fn export_walk(
        &self,
        policy: Policy,
        query: v1::WalkQuery,
        order: &EvidenceRequest,
        mut progress: impl FnMut(u64),
    ) -> Result<ExportReport, EvidenceExportError> {
        if order.existing == IfExists::Kept && order.out.exists() {
            return Err(EvidenceExportError::Exists(order.out.clone()));
        }

        let mut walk = self.walk(policy, query, order.request.clone()).await?;
        let mut file = EvidenceFile::create(&order.out, order.payloads.readers())?;
        let mut all = BTreeMap::<u32, LogDependencies>::new();
        let mut found = BTreeSet::new();
        let (mut pages, mut list_pages) = (0, 0);
        while let Some(page) = walk.next().await? {
            let (folder, count, traced) = match page {
                WalkPage::Opening(traced) => ("pages", &mut pages, traced),
                WalkPage::Lists(traced) => ("lists", &mut list_pages, traced),
                WalkPage::Result(result, _) => {
                    for shown in &result.found {
                        all.entry(logs::log_of(shown.entry.index.0))
                            .and_modify(|needs| needs.add(&shown.entry));
                    }
                    // Only the first and the last entry are needed.
                    let indexes = result.found.iter().map(|found| found.entry.index.0);
                    found.extend(indexes.clone().min().into_iter().chain(indexes.max()));
                    continue;
                }
            };

            let size = checkpoint(&traced.page.checkpoint)?.size;
            let needs = all
                .entry(logs::log_of(size.0))
                .or_insert_with(|| LogDependencies::new(order.payloads));
            needs.notes.insert((size, traced.page.checkpoint.clone()));
            for included in traced.verified.found.iter().chain(&traced.verified.beside) {
                needs.add_collector(&included.entry);
            }

            file.add(
                &format!("{folder}/{count:06}.binpb"),
                &traced.page.encode_to_vec(),
            )?;
            *count += 1;
            progress(traced.verified.found.len() as u64);
        }

        let walk = walk.finish().ok_or(EvidenceExportError::NoPage)?;
        let reports = self.loss_reports_of(&walk).await?;
        let WalkSummary {
            summary,
            opening,
            query,
            ..
        } = walk;
        if let Some(query) = query {
            file.add("walk.binpb", &query.encode_to_vec())?;
        }

        if !reports.is_empty() {
            file.add(
                "loss-reports.binpb",
                &v1::LossReportList { reports }.encode_to_vec(),
            )?;
        }

        self.add_payloads(&mut file, &mut all, &order.request.purpose)
            .await?;
        for (log, needs) in &all {
            self.for_log(*log).add_facts(&mut file, needs).await?;
        }

        self.add_activations(&mut all).await?;
        if let Some((first, last)) = found.first().zip(found.last()) {
            self.add_attestations(&mut file, &all, *first..=*last)
                .await?;
        }

        let starts = opening.starts.iter();
        let tenant = starts
            .map(|key| key.tenant_id.as_str())
            .find(|tenant| !tenant.is_empty())
            .unwrap_or("*");
        let (size, note) = self
            .add_logs(&mut file, &all, tenant, order.consistent_with)
            .await?;
        // The verifier needs the whole query only if the answer spans several logs.
        if all.len() > 1 {
            file.add("question.binpb", &opening.encode_to_vec())?;
        }

        let manifest = Manifest {
            origin: checkpoint(&note)?.origin.to_string(),
            exported_unix_ns: order.exported_unix_ns,
            asked: order.asked.clone(),
            tree_size: size.0,
            commitment_size: summary.commitment.map_or(0, |(_, size)| size.0),
            pages: summary.pages,
            entries: summary.entries,
            members: Vec::new(),
        };
        file.finish(EVIDENCE_FORMAT, manifest)?
            .finish(&order.out, order.existing)
            .map_err(file_error(&order.out))?;
        Ok(ExportReport {
            summary,
            checkpoint: note,
        })
    }
}
