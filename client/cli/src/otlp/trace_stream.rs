//! From files to traces.
//!
//! A trace is emitted after the last document that has a part of it. Files are therefore read
//! twice, first to find where each trace ends, so that only open traces are in memory. Input that
//! cannot be read twice, such as a pipe, emits a trace after an idle timeout.

use std::{
    collections::{HashMap, VecDeque},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use indicatif::ProgressBar;
use proofline_traces::{
    InputPosition, ParsedDocument, SignalCounts, SkippedSpan, Trace, TraceAssembler, TraceId,
    read_json, read_protobuf,
};
use tokio::sync::mpsc;

use crate::input::{DocumentContent, InputItem, InputProblem, Layout, read};

/// Idle time after which a trace counts as complete: exporters send every few seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that a span may wait for its parent.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(60);
const TICK: Duration = Duration::from_secs(1);

/// When a trace is emitted.
enum FlushPolicy {
    /// After the document with this number.
    After(HashMap<u64, Vec<TraceId>>),
    /// After an idle timeout. Only time spent waiting for the input counts.
    Idle {
        waited: Duration,
        touched: HashMap<TraceId, Duration>,
    },
}

/// A stream of complete traces.
pub(crate) struct TraceStream {
    files: Vec<PathBuf>,
    input: mpsc::Receiver<InputItem<ParsedDocument>>,
    traces: TraceAssembler,
    ready: VecDeque<Trace>,
    flush_policy: FlushPolicy,
    /// Of the file that is being read.
    signals: SignalCounts,
    has_agents: bool,
    has_ended: bool,
    pub(crate) problems: Vec<InputProblem>,
}

impl TraceStream {
    /// Begins to read.
    ///
    /// # Errors
    /// A file is not there, or cannot be opened; nothing was read then.
    pub(crate) async fn open(files: &[PathBuf], progress: &ProgressBar) -> Result<Self> {
        let is_file = |path: &PathBuf| {
            path.metadata()
                .map(|metadata| metadata.is_file())
                .with_context(|| path.display().to_string())
        };
        let are_files = files
            .iter()
            .filter(|path| path.as_path() != Path::new("-"))
            .map(is_file)
            .collect::<Result<Vec<_>>>()?;
        let flush_policy =
            if are_files.len() == files.len() && are_files.into_iter().all(|is_file| is_file) {
                FlushPolicy::After(ends(files, progress).await?)
            } else {
                FlushPolicy::Idle {
                    waited: Duration::ZERO,
                    touched: HashMap::new(),
                }
            };

        Ok(Self {
            files: files.to_owned(),
            input: read(files, Layout::Json, parse)?,
            traces: TraceAssembler::default(),
            ready: VecDeque::new(),
            flush_policy,
            signals: SignalCounts::default(),
            has_agents: false,
            has_ended: false,
            problems: Vec::new(),
        })
    }

    /// Returns the next trace, or `None` at the end. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<Trace> {
        loop {
            if let Some(trace) = self.ready.pop_front() {
                return Some(trace);
            }
            if self.has_ended {
                return None;
            }

            let waiting = IdleTimer {
                since: Instant::now(),
                flush_policy: &mut self.flush_policy,
            };
            let read = tokio::time::timeout(TICK, self.input.recv()).await;
            drop(waiting);
            match read {
                Ok(Some(read)) => self.take(read),
                Ok(None) => {
                    self.has_ended = true;
                    self.ready.extend(self.traces.take_all());
                }
                Err(_) => self.take_idle(),
            }
        }
    }

    fn take(&mut self, read: InputItem<ParsedDocument>) {
        match read {
            InputItem::Document {
                number,
                place,
                document,
            } => {
                match document {
                    Ok(document) => self.take_document(document),
                    Err(error) => {
                        self.problems
                            .push(self.problem(place, String::new(), format!("{error:#}")))
                    }
                }

                if let FlushPolicy::After(ends) = &mut self.flush_policy {
                    let whole = ends.remove(&number).unwrap_or_default();
                    self.ready.extend(
                        whole
                            .into_iter()
                            .filter_map(|trace| self.traces.take(trace)),
                    );
                }
            }
            InputItem::End { file, ended } => {
                let place = InputPosition {
                    file: u32::try_from(file).unwrap_or(u32::MAX),
                    line: 0,
                };
                let signals = std::mem::take(&mut self.signals);
                let has_agents = std::mem::take(&mut self.has_agents);
                let has_problems = self
                    .problems
                    .iter()
                    .any(|problem| problem.file == self.name(place));

                match ended {
                    Err(error) => {
                        self.problems
                            .push(self.problem(place, String::new(), format!("{error:#}")))
                    }
                    Ok(()) if !has_agents && signals.spans == 0 && !has_problems => {
                        self.problems.push(self.problem(
                            place,
                            String::new(),
                            format!("there is no trace in it: {}", has(signals)),
                        ));
                    }
                    Ok(()) => (),
                }
            }
        }
    }

    fn take_document(&mut self, document: ParsedDocument) {
        self.signals += document.signals;
        self.has_agents |= !document.spans.is_empty();
        self.report(document.troubles);
        for span in document.spans {
            if let FlushPolicy::Idle { waited, touched } = &mut self.flush_policy {
                touched.insert(span.trace(), *waited);
            }
            self.traces.push(span);
        }
    }

    fn take_idle(&mut self) {
        let FlushPolicy::Idle { waited, touched } = &mut self.flush_policy else {
            return;
        };
        let is_due = |trace: &TraceId, since: &Duration| {
            let idle = waited.saturating_sub(*since);
            idle >= ORPHAN_TIMEOUT
                || (idle >= IDLE_TIMEOUT && self.traces.waiting(*trace).next().is_none())
        };
        let due: Vec<TraceId> = touched
            .iter()
            .filter(|(trace, since)| is_due(trace, since))
            .map(|(trace, _)| *trace)
            .collect();

        for trace in due {
            touched.remove(&trace);
            self.ready.extend(self.traces.take_early(trace));
        }
    }

    /// Records problems of single spans.
    pub(crate) fn report(&mut self, troubles: Vec<SkippedSpan>) {
        let problems: Vec<_> = troubles
            .into_iter()
            .map(|skipped| self.problem(skipped.place, skipped.span, skipped.fault.to_string()))
            .collect();
        self.problems.extend(problems);
    }

    fn problem(&self, place: InputPosition, span: String, reason: String) -> InputProblem {
        InputProblem {
            file: self.name(place),
            line: place.line,
            span,
            reason,
        }
    }

    fn name(&self, place: InputPosition) -> String {
        crate::input::name(&self.files, place.file as usize)
    }
}

/// Adds its lifetime to the idle time, also when the future is cancelled.
struct IdleTimer<'a> {
    since: Instant,
    flush_policy: &'a mut FlushPolicy,
}

impl Drop for IdleTimer<'_> {
    fn drop(&mut self) {
        if let FlushPolicy::Idle { waited, .. } = self.flush_policy {
            *waited += self.since.elapsed();
        }
    }
}

/// Says what a file without a trace has instead.
fn has(signals: SignalCounts) -> String {
    let parts = [
        (
            signals.log_records,
            "log records, none of which says what an agent did",
        ),
        (signals.metrics, "metrics"),
        (signals.profiles, "profiles"),
    ];
    let parts: Vec<_> = parts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(_, what)| *what)
        .collect();
    if parts.is_empty() {
        "it is empty".to_owned()
    } else {
        format!("it has {}", parts.join(", "))
    }
}

/// Finds the last document of each trace.
async fn ends(files: &[PathBuf], progress: &ProgressBar) -> Result<HashMap<u64, Vec<TraceId>>> {
    progress.set_message("looking where each trace ends");
    let mut input = read(files, Layout::Json, parse)?;
    let mut last: HashMap<TraceId, u64> = HashMap::new();
    while let Some(read) = input.recv().await {
        let InputItem::Document {
            number,
            document: Ok(document),
            ..
        } = read
        else {
            continue;
        };
        last.extend(document.spans.iter().map(|span| (span.trace(), number)));
        progress.tick();
    }
    progress.set_message("");

    let mut ends: HashMap<u64, Vec<TraceId>> = HashMap::new();
    for (trace, number) in last {
        ends.entry(number).or_default().push(trace);
    }
    ends.values_mut().for_each(|traces| traces.sort_unstable());
    Ok(ends)
}

fn parse(content: DocumentContent, place: InputPosition) -> Result<ParsedDocument> {
    Ok(match content {
        DocumentContent::Json(text) => read_json(&text, place)?,
        DocumentContent::Protobuf(bytes) => read_protobuf(&bytes, place)?,
    })
}
