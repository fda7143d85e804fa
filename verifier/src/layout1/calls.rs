//! The tables of denied and held calls, and of findings. A call that several sources report has one
//! row.

use std::collections::BTreeSet;

use proofline_proofs::{LogEntry, is_unasked};
use proofline_proto::v1::{self, FindingKind, Verdict};

use super::describe::words;
use super::table::{Call, Column, Style, Table, joined, optional};

pub(super) const DENIED: &str = "denied";

const REFUSAL_COLUMNS: [Column; 9] = [
    ("entry", Style::Number),
    ("committed", Style::Time),
    ("observed", Style::Hidden),
    ("agent", Style::Text),
    ("person", Style::Text),
    ("session", Style::Hidden),
    ("action", Style::Text),
    ("verdict", Style::Label),
    ("rules", Style::Text),
];

const FINDING_COLUMNS: [Column; 12] = [
    ("entry", Style::Number),
    ("committed", Style::Time),
    ("observed", Style::Hidden),
    ("agent", Style::Text),
    ("person", Style::Hidden),
    ("session", Style::Text),
    ("action", Style::Text),
    ("rule", Style::Text),
    ("severity", Style::Label),
    ("match", Style::Hidden),
    ("verdict", Style::Label),
    ("containment", Style::Hidden),
];

#[derive(Debug, Default)]
pub(super) struct Calls {
    refusals: Vec<[String; REFUSAL_COLUMNS.len()]>,
    findings: Vec<[String; FINDING_COLUMNS.len()]>,
    /// By the entry of the call's first report.
    refused: BTreeSet<u64>,
    found: BTreeSet<(u64, String)>,
}

impl Calls {
    pub(super) fn add_refusal(&mut self, entry: &LogEntry) {
        if self.refused.insert(first_report(entry)) {
            let Call {
                index,
                committed,
                observed,
                agent,
                person,
                session,
                action,
            } = Call::from_entry(entry);
            self.refusals.push([
                index,
                committed,
                observed,
                agent,
                person,
                session,
                action,
                verdict(entry),
                deciding_rules(entry),
            ]);
        }
    }

    pub(super) fn add_findings(&mut self, entry: &LogEntry) {
        for finding in rule_findings(entry) {
            if self
                .found
                .insert((first_report(entry), finding.rule_id.clone()))
            {
                let Call {
                    index,
                    committed,
                    observed,
                    agent,
                    person,
                    session,
                    action,
                } = Call::from_entry(entry);
                let (rule, severity, kind) = (
                    finding.rule_id.clone(),
                    words(finding.severity().label()),
                    words(finding.kind().label()),
                );
                let containment = optional(Some(finding.containment_id).filter(|id| *id != 0));
                self.findings.push([
                    index,
                    committed,
                    observed,
                    agent,
                    person,
                    session,
                    action,
                    rule,
                    severity,
                    kind,
                    verdict(entry),
                    containment,
                ]);
            }
        }
    }

    pub(super) fn tables(self) -> (Table, Table) {
        (
            Table::new(
                "refusals",
                "Denied and held calls",
                &REFUSAL_COLUMNS,
                self.refusals,
            ),
            Table::new("findings", "Findings", &FINDING_COLUMNS, self.findings),
        )
    }
}

fn first_report(entry: &LogEntry) -> u64 {
    entry.same_call_as().unwrap_or(entry.index).0
}

pub(super) fn rule_findings(entry: &LogEntry) -> impl Iterator<Item = &v1::Finding> {
    entry
        .decision
        .iter()
        .flat_map(|decision| &decision.findings)
        .filter(|finding| finding.kind() != FindingKind::BuiltIn)
}

/// Names the rules that matched, and the built-in checks that deny.
pub(super) fn deciding_rules(entry: &LogEntry) -> String {
    let findings = entry
        .decision
        .iter()
        .flat_map(|decision| &decision.findings);
    let decides = |finding: &&v1::Finding| match finding.kind() {
        FindingKind::BuiltIn => finding.severity() == v1::Severity::Critical,
        FindingKind::ObserveOnly => false,
        FindingKind::Unspecified
        | FindingKind::Match
        | FindingKind::RuleError
        | FindingKind::Approved => true,
    };
    joined(findings.filter(decides).map(|finding| &finding.rule_id))
}

/// Names the verdict. One on a call that had already run stopped nothing, and says so.
pub(super) fn verdict(entry: &LogEntry) -> String {
    let verdict = match entry
        .decision
        .as_ref()
        .map_or(Verdict::Unspecified, v1::Decision::verdict)
    {
        Verdict::Unspecified => return "history".to_owned(),
        Verdict::Allow => "allowed",
        Verdict::Deny => DENIED,
        Verdict::RequireApproval => "needs approval",
        Verdict::StepUp => "needs sign-in",
    };
    let is_late = entry.same_call_as().is_none() && entry.event.as_ref().is_some_and(is_unasked);
    if is_late {
        format!("{verdict}, after it ran")
    } else {
        verdict.to_owned()
    }
}
