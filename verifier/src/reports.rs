//! Reports on several files, as text or JSON. The caller reads the files and prints.

use std::fmt;

use proofline_proofs::Integrity;

use crate::report::Report;
use proofline_text::terminal::escape;

/// The report on one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileReport {
    /// Its name, as the reader gave it. Any text: escape it before printing.
    pub file: String,
    /// The report on its content.
    pub report: Report,
}

/// The reports on all files, in input order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileReports {
    files: Vec<FileReport>,
}

impl FileReports {
    /// Adds the report on a file and returns it with its name, to be printed as it comes.
    pub fn add(&mut self, file: String, report: Report) -> FileReport {
        let added = FileReport { file, report };
        self.files.push(added.clone());
        added
    }

    /// Returns the reports.
    pub fn files(&self) -> &[FileReport] {
        &self.files
    }

    /// Returns the worst verdict.
    pub fn integrity(&self) -> Integrity {
        self.files
            .iter()
            .map(|file| file.report.integrity())
            .max()
            .unwrap_or(Integrity::Undecided)
    }

    /// Returns the exit code of `proofline-verify`: that of the worst verdict, but at least 4 if a
    /// file is incomplete.
    pub fn exit_code(&self) -> u8 {
        match self.integrity() {
            Integrity::Verified => self
                .files
                .iter()
                .map(|file| file.report.exit_code())
                .max()
                .unwrap_or(0),
            other => other.exit_code(),
        }
    }

    /// Returns the line that counts the verdicts of several files; nothing for one.
    pub fn summary(&self) -> String {
        if self.files.len() < 2 {
            return String::new();
        }
        let count = |verdict| {
            self.files
                .iter()
                .filter(|file| file.report.integrity() == verdict)
                .count()
        };
        let (verified, wrong, undecided) = (
            count(Integrity::Verified),
            count(Integrity::ProvenWrong),
            count(Integrity::Undecided),
        );
        format!(
            "{} files: {verified} verified, {wrong} proven wrong, {undecided} could not be \
             decided\n",
            self.files.len()
        )
    }
}

/// The text report, followed by an empty line. Safe for terminals.
impl fmt::Display for FileReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: ", escape(&self.file))?;
        self.report.fmt(out)?;
        writeln!(out)
    }
}

/// All text reports, and the summary line.
impl fmt::Display for FileReports {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.iter().try_for_each(|file| file.fmt(out))?;
        out.write_str(&self.summary())
    }
}
