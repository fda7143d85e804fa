//! `proofline event import audit`
//!
//! A lost record is a problem and a gap. Text that never was an audit record is only a problem.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io,
    path::PathBuf,
    time::Duration,
};

use anyhow::{Result, anyhow, bail, ensure};
use indicatif::{HumanCount, ProgressBar};
use proofline_client::SourceKey;
use proofline_ocsf::{OcsfMapping, RecordError as OcsfError};
use proofline_proto::v1;
use proofline_targets::{
    AuditMapping, AuditRecord, CredentialIds, Format, RecordError, Request, Stage,
};
use proofline_tools::ToolMap;
use proofline_traces::{InputPosition, replace_lone_surrogates};
use proofline_views::{Decimal, report::ingest::InputCounts};
use serde_json::Value;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout_at},
};

use super::{
    arguments::{AuditArguments, CredentialMode},
    reader::{EventOwner, ImportItem, ImportReader, ReadSummary},
};
use crate::{
    command::event::summary::row,
    input::{self, Damage, DocumentContent, InputItem, InputProblem, Layout},
};

const OCSF: &str = "ocsf";
const OTHER_CLASSES: &str = "other OCSF classes";
const FIRST_STAGES: &str = "first stages of requests";
const PROGRESS_RECORDS: u64 = 1_000;
/// How long a request waits for its response when the input pauses.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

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

    /// The requests that are recorded by themselves unless a response follows, by id.
    unanswered: BTreeMap<String, Vec<ImportItem>>,
    unanswered_until: Instant,
    /// An export may have the response first.
    answered: BTreeSet<String>,
    /// The id of the newest event, which stands for a position in standard input.
    last_id: Vec<u8>,

    records: u64,
    imported: BTreeMap<&'static str, Decimal>,
    skipped: BTreeMap<&'static str, Decimal>,
    without_agent: u64,
    gaps: u64,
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
            unanswered: BTreeMap::new(),
            unanswered_until: Instant::now(),
            answered: BTreeSet::new(),
            last_id: Vec::new(),
            records: 0,
            gaps: 0,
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
            let item = if self.unanswered.is_empty() {
                Some(self.input.recv().await?)
            } else {
                let item = timeout_at(self.unanswered_until, self.input.recv()).await;
                item.ok().flatten()
            };

            items = match item {
                Some(InputItem::Document {
                    place, document, ..
                }) => self.take_document(place, document),
                Some(InputItem::End { file, ended }) => self.end_file(file, ended),
                None => self.take_unanswered(),
            };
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
        rows.extend((self.gaps > 0).then(|| row("unreadable: gaps", self.gaps)));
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
        let records = match document {
            Ok(records) => records,
            Err(error) => return self.add_problem(file, place.line, &error),
        };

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
                Err(error) => items.extend(self.add_problem(file, place.line, &error)),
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

        match record? {
            AuditRecord::Skipped(reason) => Ok(self.skip(reason)),
            AuditRecord::Unreadable(error, remains) => {
                Err(Damage::error(error.to_string(), remains))
            }
            AuditRecord::Request(request) => self.take_request(&request),
            AuditRecord::Ocsf(record) => self.take_ocsf(record),
        }
    }

    fn take_request(&mut self, request: &Request) -> Result<Vec<ImportItem>> {
        if let Some(reason) = self.native.noise(request) {
            return Ok(self.skip(reason));
        }

        let format = request.format.name();
        let items = items(format, self.native.events(request)?);
        match &request.stage {
            Stage::Only => (),
            Stage::Request(id) if self.answered.contains(id) => return Ok(self.skip(FIRST_STAGES)),
            Stage::Request(id) => {
                self.is_file_silent = false;
                self.unanswered_until = Instant::now() + RESPONSE_TIMEOUT;
                let repeated = self.unanswered.insert(id.clone(), items);
                return Ok(repeated.map_or_else(Vec::new, |_| self.skip(FIRST_STAGES)));
            }
            Stage::Response(id) => {
                self.answered.insert(id.clone());
                if self.unanswered.remove(id).is_some() {
                    self.skip(FIRST_STAGES);
                }
            }
        }
        Ok(self.count(format, items))
    }

    fn take_unanswered(&mut self) -> Vec<ImportItem> {
        let requests = std::mem::take(&mut self.unanswered);
        self.imported.entry(Format::Vault.name()).or_default().0 += requests.len() as u64;
        requests.into_values().flatten().collect()
    }

    fn take_ocsf(&mut self, record: Value) -> Result<Vec<ImportItem>> {
        let events = self
            .ocsf
            .events(record.clone())
            .map_err(|error| match error {
                OcsfError::Own | OcsfError::NoClass => anyhow!(error),
                OcsfError::NoTime
                | OcsfError::NoResource
                | OcsfError::TooLong
                | OcsfError::Misformed(_) => {
                    Damage::error(error.to_string(), AuditRecord::remains(record))
                }
            })?;
        if events.is_empty() {
            return Ok(self.skip(OTHER_CLASSES));
        }

        let attributions = events.iter().flat_map(|it| &it.attribution);
        self.without_agent += attributions.filter(|it| it.agent.is_none()).count() as u64;
        Ok(self.count(OCSF, items(OCSF, events)))
    }

    fn count(&mut self, format: &'static str, items: Vec<ImportItem>) -> Vec<ImportItem> {
        self.is_file_silent = false;
        self.imported.entry(format).or_default().0 += 1;
        if let Some(last) = items.last() {
            self.last_id.clone_from(&last.event.event_id);
        }
        items
    }

    fn skip(&mut self, reason: &'static str) -> Vec<ImportItem> {
        self.is_file_silent &= reason == OTHER_CLASSES;
        self.skipped.entry(reason).or_default().0 += 1;
        Vec::new()
    }

    fn end_file(&mut self, file: usize, ended: Result<()>) -> Vec<ImportItem> {
        let is_named = self
            .files
            .get(file)
            .is_some_and(|it| self.named.contains(it));
        // A decompressor's error shows damage. After one of the system, another try may succeed.
        let is_damage = |error: &anyhow::Error| {
            let error = error.downcast_ref::<io::Error>();
            error.is_some_and(|it| it.raw_os_error().is_none())
        };

        let problem = match ended {
            Err(error) if is_damage(&error) => Some(Damage::error(format!("{error:#}"), "")),
            Err(error) => Some(error),
            Ok(()) => (self.is_file_silent && is_named)
                .then(|| anyhow!("it has no API Activity (class 6003), and no other audit record")),
        };
        let gap = problem.map_or_else(Vec::new, |error| self.add_problem(file, 0, &error));

        self.is_file_silent = true;
        self.refused.clear();
        gap
    }

    /// Returns the gap, if a record is lost.
    fn add_problem(&mut self, file: usize, line: u64, error: &anyhow::Error) -> Vec<ImportItem> {
        self.is_file_silent = false;
        self.problems.push(InputProblem {
            file: input::name(&self.files, file),
            line,
            span: String::new(),
            reason: format!("{error:#}"),
        });

        let gap = match error.downcast_ref::<Damage>() {
            Some(damage) if damage.remains.is_empty() => self.native.gap(&self.file_id(file)),
            Some(damage) => self.native.gap(&damage.remains),
            None => return Vec::new(),
        };
        self.gaps += 1;
        items("gap", vec![gap])
    }

    /// Tells a file that has lost its end from others, whatever its name.
    fn file_id(&self, file: usize) -> Vec<u8> {
        let hash = |path: &PathBuf| {
            let mut hasher = blake3::Hasher::new();
            hasher.update_reader(File::open(path).ok()?).ok()?;
            Some(hasher.finalize().as_bytes().to_vec())
        };
        let path = self.files.get(file).filter(|it| it.is_file());
        path.and_then(hash).unwrap_or_else(|| self.last_id.clone())
    }
}

fn items(format: &str, events: Vec<v1::Event>) -> Vec<ImportItem> {
    let item = |event: v1::Event| ImportItem {
        key: SourceKey::new(format, &[&event.event_id]),
        event,
        content: Vec::new(),
        first_release: None,
    };
    events.into_iter().map(item).collect()
}

fn parse(content: DocumentContent, _: InputPosition) -> Result<Vec<ParsedRecord>> {
    let DocumentContent::Json(text) = content else {
        bail!("it is not JSON")
    };

    let repaired = |_| serde_json::from_slice(&replace_lone_surrogates(text.as_bytes()));
    match serde_json::from_str(&text).or_else(repaired) {
        Ok(document) => Ok(proofline_targets::read(&document, |json| {
            replace_lone_surrogates(json).into_owned()
        })),
        Err(error) => {
            let reason = format!("the record that begins here is not valid JSON: {error}");
            Err(Damage::error(reason, text))
        }
    }
}
