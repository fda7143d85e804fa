//! `proofline event import otlp`

use anyhow::Result;
use indicatif::ProgressBar;
use proofline_client::SourceKey;
use proofline_tools::ToolMap;
use proofline_traces::{KnownIdentity, MappedEvent, MappingSummary, TraceSource};
use proofline_verifier::escape;
use proofline_views::{Decimal, report::ingest::InputCounts};

use super::{
    arguments::OtlpArguments,
    reader::{EventOwner, FirstRelease, ImportItem, ImportReader, ReadSummary},
};
use crate::{command::event::summary::row, input::InputProblem, otlp::trace_stream::TraceStream};

/// Limit of skipped span kinds that are named.
const KINDS_MAX: usize = 8;

pub(super) struct OtlpReader {
    incoming: TraceStream,
    source: TraceSource,
    has_tool_map: bool,
    mapped: MappingSummary,
}

impl ImportReader for OtlpReader {
    type Arguments = OtlpArguments;

    async fn open(
        arguments: &OtlpArguments,
        EventOwner {
            tenant_id,
            issuer,
            pseudonyms,
            ..
        }: EventOwner,
        tools: ToolMap,
        progress: &ProgressBar,
    ) -> Result<Self> {
        Ok(Self {
            source: TraceSource {
                tenant_id,
                issuer,
                pseudonyms,
                vantage: arguments.vantage.into(),
                tools,
                own: KnownIdentity::default(),
            },
            incoming: TraceStream::open(&arguments.files, progress).await?,
            has_tool_map: !arguments.map.tools.is_empty(),
            mapped: MappingSummary::default(),
        })
    }

    async fn next(&mut self) -> Option<Vec<ImportItem>> {
        let mapped = self
            .source
            .map_keeping(self.incoming.next().await?, proofline_client::has_address);
        self.mapped += mapped.summary;
        self.incoming.report(mapped.troubles);

        let item = |mapped: MappedEvent| ImportItem {
            key: key(&mapped),
            first_release: Some(FirstRelease {
                key: first_key(&mapped),
                made_event: mapped.is_of_first_release,
            }),
            event: mapped.event,
            content: mapped.content,
        };
        Some(mapped.events.into_iter().map(item).collect())
    }

    fn take_problems(&mut self) -> Vec<InputProblem> {
        std::mem::take(&mut self.incoming.problems)
    }

    fn tally(&self, known: u64) -> ReadSummary {
        let rows = vec![
            row("traces", self.mapped.traces),
            row("spans", self.mapped.spans),
            row("spans of an unknown kind", self.mapped.left_out),
            row("spans that repeat a call", self.mapped.folded),
            row("events without an agent", self.mapped.without_agent),
        ];
        let counts = InputCounts::Otlp {
            traces: self.mapped.traces.into(),
            spans: self.mapped.spans.into(),
            unmapped_spans: self.mapped.left_out.into(),
            left_out_of_agents: self
                .mapped
                .left_out_of_agents
                .iter()
                .map(|(kind, count)| (kind.clone(), Decimal(*count)))
                .collect(),
            folded_spans: self.mapped.folded.into(),
            orphaned_spans: self.mapped.orphans.into(),
            events_without_agent: self.mapped.without_agent.into(),
        };
        ReadSummary {
            is_empty: self.mapped.traces == 0,
            rows,
            counts: Some(counts),
            notes: self.notes(known),
        }
    }
}

impl OtlpReader {
    fn notes(&self, known: u64) -> Vec<String> {
        let mut notes = Vec::new();
        let mapped = &self.mapped;

        if mapped.spans > 0 && mapped.spans == mapped.left_out {
            notes.push(format!(
                "note: none of the {} spans says what an agent did",
                mapped.spans
            ));
        }

        if !mapped.left_out_of_agents.is_empty() {
            let mut kinds: Vec<_> = mapped.left_out_of_agents.iter().collect();
            kinds.sort_by_key(|(what, count)| (std::cmp::Reverse(**count), *what));
            let more = kinds.len().saturating_sub(KINDS_MAX);
            let mut named: Vec<_> = kinds
                .iter()
                .take(KINDS_MAX)
                .map(|(what, count)| format!("{count} of {}", escape(what)))
                .collect();
            named.extend((more > 0).then(|| format!("{more} other kinds")));
            notes.push(format!(
                "note: some spans of agents were not imported: {}",
                named.join(", ")
            ));
        }

        if mapped.orphans > 0 && mapped.without_agent > 0 {
            notes.push(format!(
                "note: what some agents did has no agent, for the spans around are not in these \
                 files ({} are missing one): import the files of one trace together",
                mapped.orphans
            ));
        }

        if self.has_tool_map && known > 0 {
            notes.push(format!(
                "note: {known} events were in the log before, and stay as they were: a new \
                 --tools does not change them"
            ));
        }
        notes
    }
}

/// Returns the deduplication key of an event's source.
fn key(mapped: &MappedEvent) -> SourceKey {
    SourceKey::new(
        "trace",
        &[&mapped.trace.0, &mapped.span.0, mapped.moment.name()],
    )
}

/// Returns the key that the first release used. It mapped traces differently, and its events must
/// not be duplicated.
fn first_key(mapped: &MappedEvent) -> SourceKey {
    SourceKey::new(
        "otel",
        &[&mapped.trace.0, &mapped.span.0, mapped.moment.name()],
    )
}
