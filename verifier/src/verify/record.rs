//! Rebuilds the tables of a verified record, compares them with those of its file, and reports.

use proofline_proofs::{
    AnswerEntry, CheckName, Checklist, Checkpoint, Completeness, DisclosedPayloads, Disclosure,
    HeldCheckpoint, LogHash, LogSegment, Policy, ProvenBundle, ProvenRecord, RebuiltTables,
    TreeHash as _, VerifiedPage,
};
use proofline_proto::{logs, v1};
use proofline_text::evidence::Source;

use super::facts::{self, fact};
use crate::audit::{AUDIT_LAYOUT, Audit, AuditBuilder, Difference};
use crate::describe::grouped;
use crate::layout1;
use crate::model::SECOND_NS;
use crate::report::{Fact, Report, UNPROVEN};
use crate::rfc3339;

/// The warning on every file of layout 1.
const LAYOUT_1: &str = "the tables, the report and the figures of this file are those of release 0.3.0, which can be wrong about the access review (grants and sign-offs), approvals, denied calls that ran, containments in force, incidents, changed fields and gaps. Use the corrected figures, and the report and tables that this verifier writes";

/// The warning on every file of layout 1 or 2.
const LAYOUT_2: &str = "in a file of release 0.4.0 or earlier, \"proven\" does not cover outcomes and \
    confirmations that came after a log's end, a target's report that a blocked call ran, any limit \
    of a purpose but its tools, or the reach of sub-agents. Cancelled calls count as run, failed \
    payments as paid, and a call that was approved at its second report as blocked. Export it again";

/// The warning on every file of layout 1 to 4.
const LAYOUT_4: &str = "in a file of release 0.5.0 or earlier, `records_reached` and `amount_paid` of \
    an incident or a containment include what its subjects did after the release, and may omit calls \
    that another reporter saw. `records_reached` omits the records that left despite a block. A call \
    that only a later reporter was denied counts as run in the access review, and may be missing from \
    those that ran despite the block. Export it again";

/// An audit file whose proofs and signatures hold.
pub(super) struct AuditFile<'a> {
    pub(super) bytes: Source<'a>,
    pub(super) bundle: &'a ProvenBundle<'a>,
    pub(super) record: &'a ProvenRecord<'a>,
    pub(super) policy: &'a Policy,
    pub(super) held: Option<&'a HeldCheckpoint>,
}

/// What a report says of an audit, in the terms of the file's layout.
struct Summary {
    concerns: Vec<String>,
    figures: Vec<String>,
    entries: u64,
    segments: Vec<LogSegment>,
    caveats: Vec<String>,
    unproven: Vec<String>,
}

impl AuditFile<'_> {
    /// Makes the last check. Returns the audit if that passes.
    pub(super) fn verify(
        &self,
        mut checklist: Checklist,
        on_page: &mut dyn FnMut(&VerifiedPage),
    ) -> (Report, Option<Audit>) {
        let (audit, released) = self.rebuild(on_page);
        let summary = released
            .as_ref()
            .map_or_else(|| Summary::from_audit(&audit), Summary::from_layout_1);

        for check in &mut checklist.checks {
            match check.name {
                CheckName::Question => check.detail = audit.title(),
                CheckName::KeyRanges if !summary.unproven.is_empty() => {
                    "the lists that exist have no gap; the facts say what they do not cover"
                        .clone_into(&mut check.detail);
                }
                _ => (),
            }
        }

        let entries = summary.entries;
        let mut check =
            |rebuilt: RebuiltTables<'_>| self.record.check_tables(&mut checklist, rebuilt);
        let passes = match (self.record.scope.layout, &released) {
            (_, Some(released)) => check(RebuiltTables::Members {
                members: &mut released.members(),
                entries,
            }),
            (2..=AUDIT_LAYOUT, _) => check(RebuiltTables::Members {
                members: &mut audit.members(),
                entries,
            }),
            (0, _) => check(RebuiltTables::None),
            _ => check(RebuiltTables::UnknownLayout),
        };

        let mut report = Report::from(checklist);
        if !passes {
            return (report, None);
        }
        self.describe(&mut report, &audit, &summary);
        self.add_extent(&mut report, &audit, summary.unproven);
        report.figures_unproven = report.completeness == Completeness::Complete
            && audit.figures().iter().any(|figure| !figure.is_proven);
        if released.is_some() {
            add_corrections(&mut report, &audit, &summary.figures);
        }
        for (difference, warning) in [
            (Difference::StatedRelations, LAYOUT_2),
            (Difference::CallFold, LAYOUT_4),
        ] {
            report
                .warnings
                .extend((!audit.has(difference)).then(|| warning.to_owned()));
        }
        (report, Some(audit))
    }

    /// Reads the entries again: the tables need to know the sample, and what is proven. A file of
    /// layout 1 also gets the tables of that layout.
    fn rebuild(&self, on_page: &mut dyn FnMut(&VerifiedPage)) -> (Audit, Option<layout1::Audit>) {
        let (scope, proof) = (&self.record.scope, &self.record.proof);
        let exported_unix_ns = self.bundle.manifest.exported_unix_ns;
        let mut builder = AuditBuilder::new(
            scope.clone(),
            proof.clone(),
            self.record.coverage.clone(),
            &self.record.lists,
            exported_unix_ns,
        );
        builder.set_plain_calls_aside(|| self.record.pages().flatten().map(|(entry, _)| entry));
        let mut released = (scope.layout == layout1::AUDIT_LAYOUT)
            .then(|| layout1::AuditBuilder::new(scope.clone(), proof.clone()));

        for (entries, number) in self.record.pages().zip(0..) {
            let mut page = VerifiedPage {
                number,
                is_last: number + 1 == proof.pages,
                found: Vec::new(),
                beside: Vec::new(),
                nodes: Vec::new(),
                edges: Vec::new(),
            };
            for (entry, exact) in entries {
                let is_evidence = builder.add(&entry, &exact);
                let is_evidence = released
                    .as_mut()
                    .map_or(is_evidence, |released| released.add(&entry, &exact));
                let list = if is_evidence {
                    &mut page.found
                } else {
                    &mut page.beside
                };
                list.push(AnswerEntry {
                    entry,
                    leaf: LogHash::leaf(&exact),
                });
            }
            on_page(&page);
        }

        let payloads = DisclosedPayloads::open(self.bytes);
        let read = |index, commitment: &v1::Commitment| {
            payloads
                .as_ref()
                .map_or(Disclosure::Absent, |listed| listed.get(index, commitment))
        };
        (
            builder.finish(self.record.exact_entries(), &read),
            released.map(|released| released.finish(exported_unix_ns, &read)),
        )
    }

    fn describe(&self, report: &mut Report, audit: &Audit, summary: &Summary) {
        let bundle = self.bundle;
        report.facts.extend([
            fact("contents", audit.title()),
            fact("period", audit.period()),
        ]);
        let concerns = summary.concerns.iter().map(|line| fact("went wrong", line));
        let figures = summary.figures.iter().map(|figure| fact("figure", figure));
        report.facts.extend(concerns.chain(figures));
        report.facts.extend(self.sample_fact(audit));

        let exported = rfc3339::format_nanoseconds(bundle.manifest.exported_unix_ns);
        report
            .facts
            .extend(facts::checkpoint_facts(&bundle.checkpoint));
        report
            .facts
            .push(fact("exported", format!("{exported} (a claim)")));
        report.facts.push(fact("entries", summary.entries));
        facts::add_segments(report, &summary.segments);
        report.facts.extend(facts::payload_facts(&bundle.payloads));

        report.warnings.extend(
            bundle
                .logs
                .iter()
                .flat_map(|log| log.registry.retired_keys_in(self.policy)),
        );
        report.warnings.extend(summary.caveats.iter().cloned());

        let last = bundle.checkpoint.log();
        let newest = self
            .policy
            .newest_log(logs::split(bundle.checkpoint.origin.as_str()).0);
        if let Some(newest) = newest.filter(|newest| *newest > last) {
            report.warnings.push(format!(
                "the file ends with log {last}, and the ledger has gone on to log {newest}"
            ));
        }
    }

    /// Decides on completeness. `unproven` is what the file itself leaves open.
    fn add_extent(&self, report: &mut Report, audit: &Audit, mut unproven: Vec<String>) {
        // A policy may know of more lost entries than the successor's genesis does.
        if unproven.is_empty() {
            let ends = audit.segments().iter().filter_map(LogSegment::passed_end);
            unproven.extend(ends.filter_map(|end| end.lost_in_words()));
        }

        // An exporter could hide the end of a period by stopping early and calling it open. The
        // time of the export is only a claim, so the cosigners' clocks decide.
        let end_s = audit
            .scope()
            .query
            .as_ref()
            .map_or(0, |query| query.to_unix_ns.div_ceil(SECOND_NS));
        let mut cosigners = self.bundle.checkpoint.cosigners.iter();
        if audit.open_through().is_some()
            && end_s != 0
            && cosigners.any(|cosigner| cosigner.unix_s >= end_s)
        {
            unproven.push("the evidence stops before the period ends, although its checkpoint was cosigned after that".to_owned());
        }
        unproven.extend(self.misdated_edge(audit));

        report.completeness = match (unproven.is_empty(), audit.open_through()) {
            (false, _) => Completeness::Incomplete,
            (true, Some(_)) => Completeness::OpenEnded,
            (true, None) => Completeness::Complete,
        };
        if let Some(through) = audit.open_through().map(rfc3339::format_nanoseconds) {
            report.facts.push(fact(
                "open",
                format!("the period had not ended; it is covered through {through}"),
            ));
        }
        report
            .facts
            .extend(unproven.into_iter().map(|reason| fact(UNPROVEN, reason)));
    }

    /// Says why an edge of the period rests on a wrong commit time, if the policy or the
    /// cosignatures show that.
    fn misdated_edge(&self, audit: &Audit) -> Option<String> {
        let query = audit.scope().query.as_ref()?;
        let proof = audit.proof();
        for checkpoint in self.bundle.logs.iter().map(|log| &log.checkpoint) {
            let shown = proof.misdated_in(checkpoint.log());
            if query.clone().widened(checkpoint.misdated()) != query.clone().widened(shown) {
                return Some(format!(
                    "log {} has misdated entries that may belong here, and the file lacks their \
                     repair",
                    checkpoint.log()
                ));
            }
        }

        let next_unix_ns = proof.next_unix_ns.filter(|_| query.to_unix_ns != 0)?;
        let is_misdated = self.bundle.logs.last()?.checkpoint.predates(next_unix_ns);
        is_misdated.then(|| {
            "the entry that ends the period is dated after its own checkpoint, so the ledger's \
             time is wrong"
                .to_owned()
        })
    }

    /// Says what the sample was drawn from, and whether the reader's checkpoint fixed that.
    fn sample_fact(&self, audit: &Audit) -> Option<Fact> {
        let sample = audit.scope().sample.as_ref()?;
        let population = audit.population();
        let held = self
            .held
            .and_then(|held| Checkpoint::parse_note(&held.checkpoint).ok())
            .map(|checkpoint| checkpoint.size.0);
        let fixed = match held {
            Some(size) if size == sample.before_index => "your checkpoint fixes the population",
            Some(_) => "it was NOT drawn under your checkpoint",
            None => {
                "only a checkpoint from before the seed was chosen shows that nobody steered it \
                 (--consistent-with)"
            }
        };

        let drawn = audit.sampled();
        let unit = if audit.has(Difference::WholeCalls) {
            "calls"
        } else {
            "actions"
        };
        Some(Fact {
            name: "sample",
            value: format!(
                "{drawn} of {} {unit}, by the seed {:?}; {fixed}",
                grouped(population),
                sample.seed
            ),
        })
    }
}

impl Summary {
    fn from_audit(audit: &Audit) -> Self {
        let figures = audit.figures().into_iter();
        Self {
            concerns: audit.concerns(),
            figures: figures
                .map(|one| figure(one.name, one.value, &one.detail, one.is_proven))
                .collect(),
            entries: audit.evidence_entries(),
            segments: audit.segments().to_vec(),
            caveats: audit.caveats(),
            unproven: audit.unproven(),
        }
    }

    fn from_layout_1(audit: &layout1::Audit) -> Self {
        let figures = audit.figures().into_iter();
        Self {
            concerns: Vec::new(),
            figures: figures
                .map(|one| figure(one.name, one.value, &one.detail, one.is_proven))
                .collect(),
            entries: audit.evidence_entries(),
            segments: audit.segments().to_vec(),
            caveats: audit.caveats(),
            unproven: audit.unproven(),
        }
    }
}

fn figure(name: &str, value: u64, detail: &str, is_proven: bool) -> String {
    let detail = if detail.is_empty() {
        String::new()
    } else {
        format!(" ({detail})")
    };
    let proof = if is_proven { "proven" } else { "NOT PROVEN" };
    format!("{name}: {}{detail}; {proof}", grouped(value))
}

/// Warns of a file of layout 1, and adds the figures that differ from those that it `stated`.
fn add_corrections(report: &mut Report, audit: &Audit, stated: &[String]) {
    report.warnings.push(LAYOUT_1.to_owned());

    let corrected = Summary::from_audit(audit)
        .figures
        .into_iter()
        .filter(|figure| !stated.contains(figure));
    report
        .facts
        .extend(corrected.map(|figure| fact("corrected", figure)));
}
