//! JSON reports: schema `proofline.verify/v1`, described in docs/reference/formats.md. Every 64-bit
//! number is a string.

use proofline_proofs::{Check, Completeness, EvidenceKind, Integrity, NotProven, Outcome};
use serde_json::{Value, json};

use crate::report::Fact;
use crate::reports::{FileReport, FileReports};

/// Name and version of the document.
pub const VERIFY_SCHEMA: &str = "proofline.verify/v1";

impl FileReports {
    /// Returns the document about all files.
    pub fn to_json(&self) -> Value {
        let files: Vec<Value> = self.files().iter().map(FileReport::to_json).collect();
        json!({ "schema": VERIFY_SCHEMA, "exit_code": self.exit_code(), "files": files })
    }
}

impl FileReport {
    /// Returns the part of the document that is about this file.
    pub fn to_json(&self) -> Value {
        let of = &self.report;
        let check = |check: &Check| json!({ "name": check.name.as_str(), "outcome": outcome(check.outcome), "detail": check.detail });
        let fact = |fact: &Fact| json!({ "name": fact.name, "value": fact.value });
        let open =
            |claim: &NotProven| json!({ "name": claim.as_str(), "sentence": claim.sentence() });
        json!({
            "file": self.file,
            "kind": of.kind.map(EvidenceKind::as_str),
            "exit_code": of.exit_code(),
            "integrity": integrity(of.integrity()),
            "completeness": completeness(of.completeness),
            "checks": of.checks.iter().map(check).collect::<Vec<_>>(),
            "facts": of.facts.iter().map(fact).collect::<Vec<_>>(),
            "not_proven": of.not_proven.iter().map(open).collect::<Vec<_>>(),
            "warnings": of.warnings,
        })
    }
}

fn outcome(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Passed => "pass",
        Outcome::Failed => "fail",
        Outcome::NotChecked => "not_checked",
    }
}

fn integrity(integrity: Integrity) -> &'static str {
    match integrity {
        Integrity::Verified => "verified",
        Integrity::ProvenWrong => "proven_wrong",
        Integrity::Undecided => "undecided",
    }
}

fn completeness(completeness: Completeness) -> &'static str {
    match completeness {
        Completeness::NotClaimed => "not_claimed",
        Completeness::Unknown => "unknown",
        Completeness::OpenEnded => "open_ended",
        Completeness::Incomplete => "incomplete",
        Completeness::Complete => "complete",
    }
}
