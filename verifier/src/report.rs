//! The result of verifying a file, for people: its checks, and what it proves in words.

use std::fmt;

use proofline_proofs::{
    Check, CheckName, Checked, Checklist, Completeness, EvidenceKind, Integrity, NotProven, Outcome,
};

use proofline_text::terminal;

/// The value shown if no connector reported coverage.
pub(crate) const NO_COVERAGE: &str =
    "nobody who says so: what is not here may have happened unseen";

/// Name of the facts that say why an audit is not proven complete.
pub(crate) const UNPROVEN: &str = "not proven";

/// Name of the facts that list the payloads of a file.
pub(crate) const PAYLOAD: &str = "payload";

/// The facts that a brief report leaves out. They say neither what a file covers, nor a doubt.
const DETAILS: [&str; 17] = [
    "agent",
    "commitment",
    "contents",
    "cosigned by",
    "exported",
    "first entry",
    "initiator",
    "last entry",
    "links",
    "not followed",
    "origin",
    "pages",
    "policy",
    "root",
    "tree size",
    "verdicts",
    "window",
];

/// A value that the evidence proves, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fact {
    /// Its label.
    pub name: &'static str,
    /// Its value. May hold any text that a collector sent: escape it before printing.
    pub value: String,
}

/// The result of verifying one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The file's format; `None` if it was not recognised.
    pub kind: Option<EvidenceKind>,
    /// Every check that this kind of evidence needs, in the order in which they are made.
    pub checks: Vec<Check>,
    /// The completeness verdict.
    pub completeness: Completeness,
    /// The proven values; empty unless integrity is verified.
    pub facts: Vec<Fact>,
    /// Claims that remain unproven even if every check passes.
    pub not_proven: Vec<NotProven>,
    /// Warnings for the reader.
    pub warnings: Vec<String>,
    /// Whether a figure of an audit is not proven, although its period has ended.
    pub(crate) figures_unproven: bool,
    allows_incomplete: bool,
}

impl Report {
    /// Reports that a file could not be read at all.
    pub fn unreadable(reason: String) -> Self {
        let check = Check {
            name: CheckName::Format,
            outcome: Outcome::NotChecked,
            detail: reason,
        };
        Self::from(Checklist {
            kind: None,
            checks: vec![check],
            not_proven: Vec::new(),
        })
    }

    /// Reports on the checks of a file. `describe` adds what it proves, if all of them passed.
    pub(crate) fn build<T>(
        (checklist, proven): Checked<T>,
        describe: impl FnOnce(&mut Self, T),
    ) -> Self {
        let mut report = Self::from(checklist);
        if let Some(proven) = proven.filter(|_| report.integrity() == Integrity::Verified) {
            describe(&mut report, proven);
        }
        report
    }

    /// Returns the verdict over all checks: one failure proves the evidence wrong, one missing
    /// check leaves it undecided.
    pub fn integrity(&self) -> Integrity {
        Integrity::from_checks(&self.checks)
    }

    /// Returns the exit code of `proofline-verify`: that of the integrity, but 4 for a file that
    /// is incomplete, or has a figure that is not proven, or a commit time that is false.
    pub fn exit_code(&self) -> u8 {
        let is_unproven = self.facts.iter().any(|fact| fact.name == UNPROVEN);
        let is_partial = self.completeness == Completeness::Incomplete
            || self.figures_unproven
            || self.has_false_time();
        if is_unproven || (is_partial && !self.allows_incomplete) {
            Integrity::Undecided
        } else {
            self.integrity()
        }
        .exit_code()
    }

    /// Returns whether the file has payloads.
    pub fn has_payloads(&self) -> bool {
        self.facts.iter().any(|fact| fact.name == PAYLOAD)
    }

    /// Accepts missing entries, unproven figures and false times, unless the period of an audit is incomplete.
    pub fn allow_incomplete(&mut self) {
        self.allows_incomplete = true;
    }

    /// Makes the exit code 4 unless the file is proven to hold every entry within its scope.
    pub fn require_complete(&mut self) {
        if self.completeness != Completeness::Complete && self.integrity() == Integrity::Verified {
            self.facts.push(Fact {
                name: UNPROVEN,
                value: "completeness, which --require-complete asks for".to_owned(),
            });
        }
    }

    /// Returns the first check that failed, else the first that could not be made.
    pub fn decisive_check(&self) -> Option<&Check> {
        let first = |outcome| self.checks.iter().find(|check| check.outcome == outcome);
        first(Outcome::Failed).or_else(|| first(Outcome::NotChecked))
    }
}

/// A report without facts, which claims no completeness yet.
impl From<Checklist> for Report {
    fn from(checklist: Checklist) -> Self {
        let completeness = match checklist.kind {
            Some(EvidenceKind::SessionEvidence | EvidenceKind::Evidence) => Completeness::Unknown,
            _ => Completeness::NotClaimed,
        };
        Self {
            kind: checklist.kind,
            checks: checklist.checks,
            completeness,
            facts: Vec::new(),
            not_proven: checklist.not_proven,
            warnings: Vec::new(),
            figures_unproven: false,
            allows_incomplete: false,
        }
    }
}

/// The text report. Safe for terminals: control and bidirectional characters from the evidence are
/// escaped. The alternate form, `{:#}`, is brief: the verdict, what it covers, and any doubt.
impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.map_or("unrecognised", EvidenceKind::as_str);
        writeln!(
            out,
            "{} ({kind}); completeness: {}",
            self.integrity().as_str().to_uppercase(),
            self.completeness.as_str()
        )?;

        let is_brief = out.alternate();
        let is_detail = |fact: &&Fact| is_brief && DETAILS.contains(&fact.name);
        for fact in self.facts.iter().filter(|fact| !is_detail(fact)) {
            // Scripts read the full form, so its words stay.
            let value = match fact.value.as_str() {
                NO_COVERAGE if is_brief => "unknown: calls that no connector saw would be missing",
                value => value,
            };
            let line = format!("  {:<16} {}", fact.name, terminal::escape(value));
            writeln!(out, "{}", line.trim_end())?;
        }

        let checks = if is_brief {
            Vec::from_iter(self.decisive_check())
        } else {
            writeln!(out, "checks")?;
            self.checks.iter().collect()
        };
        for check in checks {
            let line = format!(
                "  {:<11} {:<24} {}",
                check.outcome.as_str(),
                check.name.as_str(),
                terminal::escape(&check.detail)
            );
            writeln!(out, "{}", line.trim_end())?;
        }

        for warning in &self.warnings {
            writeln!(out, "warning: {}", terminal::escape(warning))?;
        }

        if is_brief {
            return writeln!(out, "--details shows each check, and what is not proven");
        }
        if self.not_proven.is_empty() {
            return Ok(());
        }
        writeln!(out, "not proven")?;
        self.not_proven
            .iter()
            .try_for_each(|claim| writeln!(out, "  - {}", claim.sentence()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brief_report_keeps_the_failed_check_and_every_doubt() {
        let mut report = Report::unreadable("cut short".to_owned());
        report.warnings.push("an old layout".to_owned());
        for name in ["root", "session", "incomplete", "a later doubt"] {
            let value = format!("<{name}>");
            report.facts.push(Fact { name, value });
        }

        let brief = format!("{report:#}");
        for kept in [
            "cut short",
            "old layout",
            "<session>",
            "<incomplete>",
            "<a later",
        ] {
            assert!(brief.contains(kept), "{brief}");
        }
        assert!(!brief.contains("<root>") && report.to_string().contains("<root>"));
    }

    #[test]
    fn empty_values_leave_no_trailing_space() {
        let mut report = Report::unreadable(String::new());
        report.facts.push(Fact {
            name: "tenant",
            value: String::new(),
        });

        let text = report.to_string();
        assert!(!text.contains(" \n"), "{text:?}");
    }
}
