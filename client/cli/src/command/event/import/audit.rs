//! `proofline event import audit`

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use indicatif::{HumanCount, ProgressBar};
use proofline_client::SourceKey;
use proofline_ocsf::OcsfMapping;
use proofline_proto::v1;
use proofline_targets::{AuditMapping, AuditRecord, CredentialIds, RecordError};
use proofline_tools::ToolMap;
use proofline_traces::InputPosition;
use proofline_views::{Decimal, report::ingest::InputCounts};
use serde_json::Value;
use tokio::sync::mpsc;

use super::{
    arguments::{AuditArguments, CredentialMode},
    reader::{EventOwner, ImportItem, ImportReader, ReadSummary},
};
use crate::{
    command::event::summary::row,
    input::{self, DocumentContent, InputItem, InputProblem, Layout},
};

const OCSF: &str = "ocsf";
const OTHER_CLASSES: &str = "other OCSF classes";
const PROGRESS_RECORDS: u64 = 1_000;

type ParsedRecord = Result<AuditRecord, RecordError>;

pub(super) struct AuditReader {
    files: Vec<PathBuf>,
    /// The files that were not found in a directory, where empty ones are usual.
    named: BTreeSet<PathBuf>,
    input: mpsc::Receiver<InputItem<Vec<ParsedRecord>>>,
    native: AuditMapping,
    ocsf: OcsfMapping,
    progress: ProgressBar,

    /// Whether the current file has had nothing but OCSF events of other classes.
    is_file_silent: bool,
    /// The other formats that the current file was refused for.
    refused: BTreeSet<&'static str>,
    problems: Vec<InputProblem>,

    records: u64,
    imported: BTreeMap<&'static str, Decimal>,
    skipped: BTreeMap<&'static str, Decimal>,
    without_agent: u64,
}

impl ImportReader for AuditReader {
    type Arguments = AuditArguments;

    async fn open(
        arguments: &AuditArguments,
        owner: EventOwner,
        _: ToolMap,
        progress: &ProgressBar,
    ) -> Result<Self> {
        let mut files = Vec::new();
        for path in &arguments.files {
            files.extend(input::expand(path)?);
        }
        ensure!(
            !files.is_empty(),
            "there is no file to import in that directory"
        );

        let ocsf = OcsfMapping {
            tenant_id: owner.tenant_id.clone(),
            issuer: owner.issuer.clone(),
            pseudonyms: owner.pseudonyms.clone(),
            keeps: proofline_client::has_address,
            agent_from: arguments.agent_from.clone(),
            renamed: arguments.rename.clone(),
        };
        let native = AuditMapping {
            digest_key: owner.digest_key()?,
            tenant_id: owner.tenant_id,
            system: arguments.system.clone(),
            issuer: owner.issuer,
            renamed: arguments.rename.clone(),
            pseudonyms: owner.pseudonyms,
            keeps: proofline_client::has_address,
            credentials: match arguments.credentials {
                CredentialMode::Digest => CredentialIds::Digest,
                CredentialMode::AsGiven => CredentialIds::AsGiven,
            },
            skipped: arguments.skip.clone(),
            kept: arguments.keep.clone(),
        };

        Ok(Self {
            input: input::read(&files, Layout::AuditLog, parse)?,
            files,
            named: arguments.files.iter().cloned().collect(),
            native,
            ocsf,
            progress: progress.clone(),
            is_file_silent: true,
            refused: BTreeSet::new(),
            problems: Vec::new(),
            records: 0,
            imported: BTreeMap::new(),
            skipped: BTreeMap::new(),
            without_agent: 0,
        })
    }

    fn check(&self, registered: &v1::RegisterCollector) -> Result<()> {
        let id = &registered.collector_id;
        ensure!(
            registered.tenant_id == self.native.tenant_id,
            "collector {id:?} is registered for tenant {:?}",
            registered.tenant_id
        );
        ensure!(
            registered
                .vantages()
                .any(|vantage| vantage == v1::Vantage::TargetObserved),
            "collector {id:?} may not report for targets: use one that is registered with \
             --vantage target-observed"
        );
        Ok(())
    }

    async fn next(&mut self) -> Option<Vec<ImportItem>> {
        // Noise does not return, or a steady flow of it would keep a partial batch waiting.
        let mut items = Vec::new();
        while items.is_empty() && self.problems.is_empty() {
            match self.input.recv().await? {
                InputItem::Document {
                    place, document, ..
                } => items = self.take_document(place, document),
                InputItem::End { file, ended } => self.end_file(file, ended),
            }
        }
        Some(items)
    }

    fn take_problems(&mut self) -> Vec<InputProblem> {
        std::mem::take(&mut self.problems)
    }

    fn tally(&self, _: u64) -> ReadSummary {
        let note = "note: some OCSF records name no agent. If another attribute does, give it \
                    with --agent-from, and try that with --dry-run first: a second import skips \
                    the records that were imported, so they stay without an agent";

        let mut rows = vec![row("records read", self.records)];
        rows.extend(
            self.imported
                .iter()
                .map(|(format, count)| row(&format!("taken: {format}"), count.0)),
        );
        rows.extend(
            self.skipped
                .iter()
                .map(|(reason, count)| row(&format!("skipped: {reason}"), count.0)),
        );
        rows.extend(
            (self.without_agent > 0).then(|| row("events without an agent", self.without_agent)),
        );

        ReadSummary {
            is_empty: self.imported.is_empty(),
            rows,
            counts: Some(InputCounts::Audit {
                records: self.records.into(),
                taken: self.imported.clone(),
                skipped: self.skipped.clone(),
                activities: self.imported.get(OCSF).copied().unwrap_or_default(),
                records_of_other_classes: self
                    .skipped
                    .get(OTHER_CLASSES)
                    .copied()
                    .unwrap_or_default(),
                events_without_agent: self.without_agent.into(),
            }),
            notes: Vec::from_iter((self.without_agent > 0).then(|| note.to_owned())),
        }
    }
}

impl AuditReader {
    fn take_document(
        &mut self,
        place: InputPosition,
        document: Result<Vec<ParsedRecord>>,
    ) -> Vec<ImportItem> {
        let file = place.file as usize;
        let records = document.unwrap_or_else(|error| {
            self.add_problem(file, place.line, &error);
            Vec::new()
        });

        let mut items = Vec::new();
        for record in records {
            if self.records.is_multiple_of(PROGRESS_RECORDS) {
                self.progress.set_message(format!(
                    "{} records read, file {} of {}",
                    HumanCount(self.records),
                    file + 1,
                    self.files.len()
                ));
            }
            self.records += 1;

            match self.take_record(record) {
                Ok(taken) => items.extend(taken),
                Err(error) => self.add_problem(file, place.line, &error),
            }
        }
        items
    }

    fn take_record(&mut self, record: ParsedRecord) -> Result<Vec<ImportItem>> {
        // A file of another format is named once, and not for each of its lines.
        if let Err(RecordError::OtherFormat(name)) = &record
            && !self.refused.insert(name)
        {
            return Ok(self.skip("further records of a refused format"));
        }

        let (format, events) = match record? {
            AuditRecord::Skipped(reason) => return Ok(self.skip(reason)),
            AuditRecord::Request(request) => match self.native.noise(&request) {
                Some(reason) => return Ok(self.skip(reason)),
                None => (request.format.name(), self.native.events(&request)?),
            },
            AuditRecord::Ocsf(record) => {
                let events = self.ocsf.events(record)?;
                if events.is_empty() {
                    return Ok(self.skip(OTHER_CLASSES));
                }

                let attributions = events.iter().flat_map(|it| &it.attribution);
                self.without_agent += attributions.filter(|it| it.agent.is_none()).count() as u64;
                (OCSF, events)
            }
        };

        self.is_file_silent = false;
        self.imported.entry(format).or_default().0 += 1;
        let item = |event: v1::Event| ImportItem {
            key: SourceKey::of(format, &[&event.event_id]),
            event,
            content: Vec::new(),
            first_release: None,
        };
        Ok(events.into_iter().map(item).collect())
    }

    fn skip(&mut self, reason: &'static str) -> Vec<ImportItem> {
        self.is_file_silent &= reason == OTHER_CLASSES;
        self.skipped.entry(reason).or_default().0 += 1;
        Vec::new()
    }

    fn end_file(&mut self, file: usize, ended: Result<()>) {
        let is_named = self
            .files
            .get(file)
            .is_some_and(|it| self.named.contains(it));
        if let Err(error) = ended {
            self.add_problem(file, 0, &error);
        } else if self.is_file_silent && is_named {
            self.add_problem(
                file,
                0,
                &anyhow!("it has no API Activity (class 6003), and no other audit record"),
            );
        }

        self.is_file_silent = true;
        self.refused.clear();
    }

    fn add_problem(&mut self, file: usize, line: u64, error: &anyhow::Error) {
        self.is_file_silent = false;
        self.problems.push(InputProblem {
            file: input::name(&self.files, file),
            line,
            span: String::new(),
            reason: format!("{error:#}"),
        });
    }
}

fn parse(content: DocumentContent, _: InputPosition) -> Result<Vec<ParsedRecord>> {
    let DocumentContent::Json(text) = content else {
        bail!("it is not JSON")
    };

    let repaired =
        |_| serde_json::from_slice(&proofline_traces::replace_lone_surrogates(text.as_bytes()));
    let document: Value = serde_json::from_str(&text)
        .or_else(repaired)
        .context("the record that begins here is not valid JSON")?;
    Ok(proofline_targets::read(&document))
}
