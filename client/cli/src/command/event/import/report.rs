//! The report of an import.

use std::time::Instant;

use anyhow::anyhow;
use indicatif::ProgressBar;
use proofline_verifier::escape;
use serde_json::json;

use super::reader::ReadSummary;
use crate::{
    command::event::summary::{AppendSummary, row},
    exit::Exit,
    input::InputProblem,
    output::{CommandOutput, merged, table},
};

/// Problems that are shown one by one.
const SHOWN_MAX: usize = 20;
#[derive(Default)]
pub(super) struct ImportReport {
    pub(super) read: ReadSummary,
    pub(super) appended: AppendSummary,
    pub(super) committed: u64,
    /// Events that a dry run printed.
    pub(super) shown: Option<u64>,
    problems: Vec<InputProblem>,
}

impl ImportReport {
    /// Records problems, and prints the first ones.
    pub(super) fn add_problems(&mut self, problems: Vec<InputProblem>, progress: &ProgressBar) {
        for problem in problems {
            if self.problems.len() < SHOWN_MAX {
                progress.suspend(|| anstream::eprintln!("warning: {}", escape(&problem.to_string())));
            } else if self.problems.len() == SHOWN_MAX {
                progress.suspend(|| anstream::eprintln!("warning: there are more; --output json lists them all"));
            }
            self.problems.push(problem);
        }
    }

    pub(super) fn table(&self, since: Instant) -> String {
        let seconds = since.elapsed().as_secs_f64();
        let mut rows = self.read.rows.clone();
        match self.shown {
            Some(events) => rows.push(row("events", events)),
            None => {
                rows.push(row("payloads committed to", self.committed));
                rows.extend(self.appended.rows());
            }
        }
        rows.push(["seconds".to_owned(), format!("{seconds:.2}")]);
        let events = self.shown.unwrap_or(self.appended.appended) as f64;
        rows.push(["events a second".to_owned(), format!("{:.0}", events / seconds.max(f64::MIN_POSITIVE))]);
        table(["WHAT", "COUNT"], rows)
    }

    pub(super) fn answer(&self, since: Instant) -> CommandOutput {
        let problem = |it: &InputProblem| json!({ "file": it.file, "line": it.line.to_string(), "span": it.span, "reason": it.reason });
        let json = json!({
            "committed_payloads": self.committed.to_string(),
            "summary": self.appended.json(),
            "problems": self.problems.iter().map(problem).collect::<Vec<_>>(),
            "milliseconds": since.elapsed().as_millis().to_string(),
        });
        let exit = if self.appended.rejected() > 0 { Exit::Failed } else { Exit::Done };
        CommandOutput::new("proofline.import/v1", merged(self.read.json.clone(), json), self.table(since))
            .with_note(self.notes())
            .with_exit(exit)
    }

    /// Returns the notes for the user.
    pub(super) fn notes(&self) -> String {
        self.read.notes.join("\n")
    }

    /// Ends with an error when a part of the input could not be read.
    pub(super) fn judge(&self, answer: CommandOutput) -> CommandOutput {
        match self.problems.len() {
            0 => answer,
            count if self.read.is_empty => answer.with_error(anyhow!("nothing was read; problems named above: {count}")),
            count => answer.with_error(anyhow!("everything was read but for the problems named above: {count}")),
        }
    }
}
