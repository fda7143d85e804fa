//! From files to traces.
//!
//! A trace is emitted after the last document that has a part of it. Files are therefore read twice, first to find where each trace ends,
//! so that only open traces are in memory. Input that cannot be read twice, such as a pipe, emits a trace after an idle timeout.

use std::{
    collections::{HashMap, VecDeque},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use indicatif::ProgressBar;
use proofline_traces::{Document, Place, Signals, Trace, TraceId, Traces, Trouble, read_json, read_protobuf};
use tokio::sync::mpsc;

use crate::input::{Content, Problem, Read, read};

/// Idle time after which a trace counts as complete: exporters send every few seconds.
const WHOLE_AFTER: Duration = Duration::from_secs(5);
/// Time that a span may wait for its parent.
const ORPHANED_AFTER: Duration = Duration::from_secs(60);
const TICK: Duration = Duration::from_secs(1);

/// When a trace is emitted.
enum Taking {
    /// After the document with this number.
    After(HashMap<u64, Vec<TraceId>>),
    /// After an idle timeout. Only time spent waiting for the input counts.
    Quiet { waited: Duration, touched: HashMap<TraceId, Duration> },
}

/// A stream of complete traces.
pub(crate) struct Incoming {
    files: Vec<PathBuf>,
    input: mpsc::Receiver<Read<Document>>,
    traces: Traces,
    ready: VecDeque<Trace>,
    taking: Taking,
    /// Of the file that is being read.
    signals: Signals,
    has_agents: bool,
    has_ended: bool,
    pub(crate) problems: Vec<Problem>,
}

impl Incoming {
    /// Begins to read.
    ///
    /// # Errors
    /// A file is not there, or cannot be opened; nothing was read then.
    pub(crate) async fn open(files: &[PathBuf], progress: &ProgressBar) -> Result<Self> {
        let is_file = |path: &PathBuf| path.metadata().map(|it| it.is_file()).with_context(|| path.display().to_string());
        let are_files = files.iter().filter(|path| path.as_path() != Path::new("-")).map(is_file).collect::<Result<Vec<_>>>()?;
        let taking = if are_files.len() == files.len() && are_files.into_iter().all(|it| it) {
            Taking::After(ends(files, progress).await?)
        } else {
            Taking::Quiet { waited: Duration::ZERO, touched: HashMap::new() }
        };
        Ok(Self {
            files: files.to_owned(),
            input: read(files, parse)?,
            traces: Traces::default(),
            ready: VecDeque::new(),
            taking,
            signals: Signals::default(),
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
            let waiting = Waiting { since: Instant::now(), taking: &mut self.taking };
            let read = tokio::time::timeout(TICK, self.input.recv()).await;
            drop(waiting);
            match read {
                Ok(Some(read)) => self.take(read),
                Ok(None) => {
                    self.has_ended = true;
                    self.ready.extend(self.traces.take_all());
                }
                Err(_) => self.take_quiet(),
            }
        }
    }

    fn take(&mut self, read: Read<Document>) {
        match read {
            Read::Document { number, place, document } => {
                match document {
                    Ok(document) => self.take_document(document),
                    Err(error) => self.problems.push(self.problem(place, String::new(), format!("{error:#}"))),
                }
                if let Taking::After(ends) = &mut self.taking {
                    let whole = ends.remove(&number).unwrap_or_default();
                    self.ready.extend(whole.into_iter().filter_map(|trace| self.traces.take(trace)));
                }
            }
            Read::End { file, ended } => {
                let place = Place { file: u32::try_from(file).unwrap_or(u32::MAX), line: 0 };
                let signals = std::mem::take(&mut self.signals);
                let has_agents = std::mem::take(&mut self.has_agents);
                let has_problems = self.problems.iter().any(|it| it.file == self.name(place));
                match ended {
                    Err(error) => self.problems.push(self.problem(place, String::new(), format!("{error:#}"))),
                    Ok(()) if !has_agents && signals.spans == 0 && !has_problems => {
                        self.problems.push(self.problem(place, String::new(), format!("there is no trace in it: {}", has(signals))));
                    }
                    Ok(()) => (),
                }
            }
        }
    }

    fn take_document(&mut self, document: Document) {
        self.signals += document.signals;
        self.has_agents |= !document.spans.is_empty();
        self.report(document.troubles);
        for span in document.spans {
            if let Taking::Quiet { waited, touched } = &mut self.taking {
                touched.insert(span.trace(), *waited);
            }
            self.traces.push(span);
        }
    }

    fn take_quiet(&mut self) {
        let Taking::Quiet { waited, touched } = &mut self.taking else { return };
        let is_due = |trace: &TraceId, since: &Duration| {
            let quiet = waited.saturating_sub(*since);
            quiet >= ORPHANED_AFTER || (quiet >= WHOLE_AFTER && self.traces.waiting(*trace).next().is_none())
        };
        let due: Vec<TraceId> = touched.iter().filter(|(trace, since)| is_due(trace, since)).map(|(trace, _)| *trace).collect();
        for trace in due {
            touched.remove(&trace);
            self.ready.extend(self.traces.take_early(trace));
        }
    }

    /// Records problems of single spans.
    pub(crate) fn report(&mut self, troubles: Vec<Trouble>) {
        let problems: Vec<_> = troubles.into_iter().map(|it| self.problem(it.place, it.span, it.fault.to_string())).collect();
        self.problems.extend(problems);
    }

    fn problem(&self, place: Place, span: String, reason: String) -> Problem {
        Problem { file: self.name(place), line: place.line, span, reason }
    }

    fn name(&self, place: Place) -> String {
        crate::input::name(&self.files, place.file as usize)
    }
}

/// Adds its lifetime to the idle time, also when the future is cancelled.
struct Waiting<'a> {
    since: Instant,
    taking: &'a mut Taking,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if let Taking::Quiet { waited, .. } = self.taking {
            *waited += self.since.elapsed();
        }
    }
}

/// Says what a file without a trace has instead.
fn has(signals: Signals) -> String {
    let parts = [
        (signals.log_records, "log records, none of which says what an agent did"),
        (signals.metrics, "metrics"),
        (signals.profiles, "profiles"),
    ];
    let parts: Vec<_> = parts.iter().filter(|(count, _)| *count > 0).map(|(_, what)| *what).collect();
    if parts.is_empty() { "it is empty".to_owned() } else { format!("it has {}", parts.join(", ")) }
}

/// Finds the last document of each trace.
async fn ends(files: &[PathBuf], progress: &ProgressBar) -> Result<HashMap<u64, Vec<TraceId>>> {
    progress.set_message("looking where each trace ends");
    let mut input = read(files, parse)?;
    let mut last: HashMap<TraceId, u64> = HashMap::new();
    while let Some(read) = input.recv().await {
        let Read::Document { number, document: Ok(document), .. } = read else { continue };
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

fn parse(content: Content, place: Place) -> Result<Document> {
    Ok(match content {
        Content::Json(text) => read_json(&text, place)?,
        Content::Protobuf(bytes) => read_protobuf(&bytes, place)?,
    })
}
