//! The report of an import.

use std::time::Instant;

use anyhow::anyhow;
use indicatif::ProgressBar;
use proofline_verifier::escape;
use proofline_views::report::ingest::{ImportProblem, ImportResult, InputCounts};

use super::{history::HistoryMarker, reader::ReadSummary};
use crate::{
    command::event::summary::{AppendSummary, row},
    exit::Exit,
    input::InputProblem,
    output::{CommandOutput, table},
};

/// Problems that are shown one by one.
const SHOWN_MAX: usize = 20;
/// Problems that are kept for the JSON output. The rest are only counted.
const LISTED_MAX: usize = 100_000;

#[derive(Default)]
pub(super) struct ImportReport {
    pub(super) read: ReadSummary,
    pub(super) appended: AppendSummary,
    pub(super) committed: u64,
    /// Events that a dry run printed.
    pub(super) shown: Option<u64>,
    history_events: u64,
    problems: Vec<InputProblem>,
    problem_count: usize,
}

impl ImportReport {
    /// Records problems, and prints the first ones.
    pub(super) fn add_problems(&mut self, problems: Vec<InputProblem>, progress: &ProgressBar) {
        for problem in problems {
            if self.problems.len() < SHOWN_MAX {
                progress.suspend(|| errln!("warning: {}", escape(&problem.to_string())));
            } else if self.problems.len() == SHOWN_MAX {
                progress.suspend(|| {
                    errln!("warning: there are more; --output json lists up to {LISTED_MAX}")
                });
            }
            self.problem_count += 1;
            self.problems
                .extend((self.problem_count <= LISTED_MAX).then_some(problem));
        }
    }

    pub(super) fn add_history(&mut self, history: &HistoryMarker) {
        self.history_events = history.marked();
        self.read.notes.extend(history.warning());
    }

    pub(super) fn table(&self, since: Instant) -> String {
        let seconds = since.elapsed().as_secs_f64();
        let mut rows = self.read.rows.clone();
        match self.shown {
            Some(events) => rows.push(row("events", events)),
            // A verdict on a target's report decides nothing.
            None if matches!(self.read.counts, Some(InputCounts::Audit { .. })) => {
                let appended = self.appended.rows().into_iter();
                rows.extend(appended.filter(|[name, _]| !name.starts_with("verdict ")));
            }
            None => {
                rows.push(row("payloads committed to", self.committed));
                rows.extend(self.appended.rows());
            }
        }
        rows.extend(
            (self.history_events > 0).then(|| row("marked as history", self.history_events)),
        );
        rows.push(["seconds".to_owned(), format!("{seconds:.2}")]);
        let events = self.shown.unwrap_or(self.appended.appended) as f64;
        rows.push([
            "events a second".to_owned(),
            format!("{:.0}", events / seconds.max(f64::MIN_POSITIVE)),
        ]);
        table(["WHAT", "COUNT"], rows)
    }

    pub(super) fn answer(&self, since: Instant) -> CommandOutput {
        let problem = |problem: &InputProblem| ImportProblem {
            file: problem.file.clone(),
            line: problem.line.into(),
            span: problem.span.clone(),
            reason: problem.reason.clone(),
        };
        let result = ImportResult {
            input: self.read.counts.clone(),
            committed_payloads: self.committed.into(),
            history_events: self.history_events.into(),
            summary: self.appended.counts(),
            problems: self.problems.iter().map(problem).collect(),
            milliseconds: u64::try_from(since.elapsed().as_millis())
                .unwrap_or(u64::MAX)
                .into(),
        };

        let exit = if self.appended.rejected() > 0 {
            Exit::Failed
        } else {
            Exit::Done
        };
        CommandOutput::new(self.table(since), result)
            .with_note(self.notes())
            .with_exit(exit)
    }

    /// Returns the notes for the user.
    pub(super) fn notes(&self) -> String {
        self.read.notes.join("\n")
    }

    /// Ends with an error when a part of the input could not be read.
    pub(super) fn judge(&self, answer: CommandOutput) -> CommandOutput {
        match self.problem_count {
            0 => answer,
            count if self.read.is_empty => {
                answer.with_error(anyhow!("nothing was read; problems named above: {count}"))
            }
            count => answer.with_error(anyhow!(
                "everything was read but for the problems named above: {count}"
            )),
        }
    }
}
