//! `proofline event import ocsf`

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use indicatif::ProgressBar;
use proofline_client::SourceKey;
use proofline_ocsf::OcsfMapping;
use proofline_proto::v1;
use proofline_tools::ToolMap;
use proofline_traces::InputPosition;
use proofline_views::report::ingest::InputCounts;
use serde_json::Value;
use tokio::sync::mpsc;

use super::{
    arguments::OcsfArguments,
    reader::{EventOwner, ImportItem, ImportReader, ReadSummary},
};
use crate::{
    command::event::summary::row,
    input::{self, DocumentContent, InputItem, InputProblem},
};

pub(super) struct OcsfReader {
    files: Vec<PathBuf>,
    input: mpsc::Receiver<InputItem<Value>>,
    mapping: OcsfMapping,
    /// Whether the current file has given neither an event nor a problem.
    is_file_silent: bool,
    problems: Vec<InputProblem>,
    activities: u64,
    of_other_classes: u64,
    without_agent: u64,
}

impl ImportReader for OcsfReader {
    type Arguments = OcsfArguments;

    async fn open(
        arguments: &OcsfArguments,
        EventOwner {
            tenant_id,
            issuer,
            pseudonyms,
        }: EventOwner,
        _: ToolMap,
        _: &ProgressBar,
    ) -> Result<Self> {
        for path in arguments
            .files
            .iter()
            .filter(|path| *path != Path::new("-"))
        {
            path.metadata()
                .with_context(|| path.display().to_string())?;
        }
        Ok(Self {
            files: arguments.files.clone(),
            input: input::read(&arguments.files, parse)?,
            mapping: OcsfMapping {
                tenant_id,
                issuer,
                pseudonyms,
                keeps: proofline_client::has_address,
                agent_from: arguments.agent_from.clone(),
                renamed: arguments.rename.clone(),
            },
            is_file_silent: true,
            problems: Vec::new(),
            activities: 0,
            of_other_classes: 0,
            without_agent: 0,
        })
    }

    fn check(&self, registered: &v1::RegisterCollector) -> Result<()> {
        let id = &registered.collector_id;
        ensure!(
            registered.tenant_id == self.mapping.tenant_id,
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
        let (file, line, items) = match self.input.recv().await? {
            InputItem::Document {
                place, document, ..
            } => {
                let items = document.and_then(|record| self.items(record));
                self.is_file_silent &= items.as_ref().is_ok_and(Vec::is_empty);
                (place.file as usize, place.line, items)
            }
            InputItem::End { file, ended } => {
                let was_silent = std::mem::replace(&mut self.is_file_silent, true);
                (
                    file,
                    0,
                    ended.and(if was_silent {
                        Err(anyhow!("it has no API Activity (class 6003)"))
                    } else {
                        Ok(Vec::new())
                    }),
                )
            }
        };
        Some(items.unwrap_or_else(|error| {
            self.problems.push(InputProblem {
                file: input::name(&self.files, file),
                line,
                span: String::new(),
                reason: format!("{error:#}"),
            });
            Vec::new()
        }))
    }

    fn take_problems(&mut self) -> Vec<InputProblem> {
        std::mem::take(&mut self.problems)
    }

    fn tally(&self, _: u64) -> ReadSummary {
        let note = "note: some records name no agent. If another attribute does, give it with \
                    --agent-from, and try that with --dry-run first: a second import skips the \
                    records that were imported, so they stay without an agent";
        ReadSummary {
            is_empty: self.activities == 0,
            rows: vec![
                row("API activities", self.activities),
                row("records of other classes", self.of_other_classes),
                row("events without an agent", self.without_agent),
            ],
            counts: Some(InputCounts::Ocsf {
                activities: self.activities.into(),
                records_of_other_classes: self.of_other_classes.into(),
                events_without_agent: self.without_agent.into(),
            }),
            notes: (self.without_agent > 0)
                .then(|| note.to_owned())
                .into_iter()
                .collect(),
        }
    }
}

impl OcsfReader {
    fn items(&mut self, record: Value) -> Result<Vec<ImportItem>> {
        let events = self.mapping.events(record)?;
        self.activities += u64::from(!events.is_empty());
        self.of_other_classes += u64::from(events.is_empty());
        self.without_agent += events
            .iter()
            .filter(|event| {
                event
                    .attribution
                    .as_ref()
                    .is_none_or(|attribution| attribution.agent.is_none())
            })
            .count() as u64;

        let item = |event: v1::Event| ImportItem {
            key: SourceKey::of("ocsf", &[&event.event_id]),
            event,
            content: Vec::new(),
            first_release: None,
        };
        Ok(events.into_iter().map(item).collect())
    }
}

fn parse(content: DocumentContent, _: InputPosition) -> Result<Value> {
    match content {
        DocumentContent::Json(text) => Ok(serde_json::from_str(&text)?),
        DocumentContent::Protobuf(_) => bail!("it is not JSON"),
    }
}
