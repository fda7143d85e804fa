//! Writes `.evidence.zip`: the result of a lineage query, with everything needed to verify its
//! signatures.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use proofline_proto::{durable::IfExists, logs, v1};
use proofline_verifier::{
    AnswerSummary, EVIDENCE_FORMAT, LogEnd, LogSegment, Manifest, Policy, TreeSize,
};
use prost::Message as _;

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
        mut progress: impl FnMut(u64),
    ) -> Result<ExportReport, EvidenceExportError> {
        if order.existing == IfExists::Kept && order.out.exists() {
            return Err(EvidenceExportError::Exists(order.out.clone()));
        }

        let mut answer = self.trace(policy, order.request.clone()).await?;
        let mut file = EvidenceFile::create(&order.out)?;
        let mut all = BTreeMap::<u32, LogDependencies>::new();
        let mut found = BTreeSet::new();
        while let Some(traced) = answer.next().await? {
            let size = checkpoint(&traced.page.checkpoint)?.size;
            let needs = all
                .entry(logs::log_of(size.0))
                .or_insert_with(|| LogDependencies::new(order.payloads));
            needs.notes.insert((size, traced.page.checkpoint.clone()));
            traced
                .verified
                .found
                .iter()
                .for_each(|found| needs.add(&found.entry));
            traced
                .verified
                .beside
                .iter()
                .for_each(|supporting| needs.add_collector(&supporting.entry));

            // Only the first and the last entry are needed.
            let indexes = traced
                .verified
                .found
                .iter()
                .map(|found| found.entry.index.0);
            found.extend(indexes.clone().min().into_iter().chain(indexes.max()));

            file.add(
                &format!("pages/{:06}.binpb", traced.verified.number),
                &traced.page.encode_to_vec(),
            )?;
            progress(traced.verified.found.len() as u64);
        }

        // A collector's loss report matters only if the answer passes the end of a log that ended
        // in a loss.
        let ends = answer
            .stretches()
            .iter()
            .filter_map(LogSegment::passed_end)
            .filter(LogEnd::is_loss);
        let lost: Vec<_> = ends.map(|end| logs::log_of(end.size().0)).collect();
        let summary = answer.finish().ok_or(EvidenceExportError::NoPage)?;
        let mut reports = if lost.is_empty() {
            Vec::new()
        } else {
            self.loss_reports_for(&summary.question.to_message())
                .await?
        };
        reports.retain(|report| lost.contains(&report.log));
        if !reports.is_empty() {
            file.add(
                "loss-reports.binpb",
                &v1::LossReportList { reports }.encode_to_vec(),
            )?;
        }

        self.add_payloads(&mut file, &mut all, &order.request.purpose)
            .await?;
        for (log, needs) in &all {
            self.of_log(*log).add_facts(&mut file, needs).await?;
        }

        self.add_activations(&mut all).await?;
        if let Some((first, last)) = found.first().zip(found.last()) {
            self.add_attestations(&mut file, &all, *first..=*last)
                .await?;
        }

        let starts = order
            .request
            .question
            .iter()
            .flat_map(|question| &question.starts);
        let tenant = starts
            .map(|key| key.tenant_id.as_str())
            .find(|tenant| !tenant.is_empty())
            .unwrap_or("*");
        let (size, note) = self
            .add_logs(&mut file, &all, tenant, order.consistent_with)
            .await?;
        // The verifier needs the whole query only if the answer spans several logs.
        if all.len() > 1 {
            file.add(
                "question.binpb",
                &summary.question.to_message().encode_to_vec(),
            )?;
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
