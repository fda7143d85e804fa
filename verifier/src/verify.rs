//! Verifies files, and reports what they prove.

mod answer;
mod basis;
mod earlier_control;
pub(crate) mod facts;
mod record;

use proofline_proofs::{
    Attestation, Attestations, BundleContents, Checked, Completeness, EventRun, EvidenceKind,
    HeldCheckpoint, LineageQuery, LogEntry, Moment, Policy, ProvenEntry, ProvenRows, ProvenSession,
    VerifiedPage, check_bundle, check_cose_receipt, check_inherited_rows, check_session_evidence,
    check_session_proof, check_tlog_proof, check_unrecognised,
    internal::{DatedProof, ProvenDates},
    recognise,
};
use proofline_proto::logs;
use proofline_text::evidence::Source;

use self::answer::AnswerTally;
pub(crate) use self::basis::{POLICY, TIME, TIME_DOUBT};
use self::facts::fact;
use crate::audit::Audit;
use crate::model::{RuleHistory, SECOND_NS, WatchCoverage};
use crate::report::{Fact, Report};

/// Rows of an `.inherited-rows` file that its report names.
const ROWS_NAMED_MAX: usize = 100;

/// What a report is about, beside its entries. Trust it only if integrity is verified.
#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) question: Option<LineageQuery>,
    pub(crate) audit: Option<Audit>,
    /// The activations of rules that the file has.
    pub(crate) rules: RuleHistory,
    pub(crate) attestations: Vec<Attestation>,
}

/// What the reader trusts, and what a container around the file has shown.
#[derive(Clone, Copy)]
struct Trust<'a> {
    policy: &'a Policy,
    dates: Option<&'a ProvenDates>,
}

impl<'a> Trust<'a> {
    fn from_policy(policy: &'a Policy) -> Self {
        Self {
            policy,
            dates: None,
        }
    }

    /// Returns the policy for the file's checks. Its report names the reader's own.
    fn for_checks(self) -> &'a Policy {
        self.dates.map_or(self.policy, |dates| &dates.policy)
    }

    /// Says who dates some entries, by the file's own attestations and those of its container.
    fn time_facts(self, entries: Vec<EventRun>, mut attestations: Attestations) -> Vec<Fact> {
        if let Some(dates) = self.dates {
            attestations
                .trusted
                .extend_from_slice(&dates.attestations.trusted);
            attestations.untrusted_timestamps += dates.attestations.untrusted_timestamps;
        }
        basis::time_facts(entries, &attestations)
    }
}

fn single(entry: &LogEntry) -> EventRun {
    EventRun::single(Moment::from_entry(entry))
}

/// Verifies a file of evidence, whose format it tells by its content. With `held`, the file's
/// checkpoint must also continue that one.
pub fn verify<'a>(
    file: impl Into<Source<'a>>,
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Report {
    verify_with_entries(file.into(), policy, held, &mut |_| ()).0
}

/// Returns the first and the last entry of a file, if it is verified and has any.
pub fn entry_span(file: &[u8], policy: &Policy) -> Option<std::ops::RangeInclusive<u64>> {
    let (mut first, mut last) = (u64::MAX, 0);
    verify_with_entries(file.into(), policy, None, &mut |entry| {
        (first, last) = (first.min(entry.index.0), last.max(entry.index.0))
    });
    (first <= last).then_some(first..=last)
}

/// Verifies a `.tlog-proof` file.
pub fn verify_tlog_proof(file: &[u8], policy: &Policy, held: Option<&HeldCheckpoint>) -> Report {
    verify_entry(
        check_tlog_proof(file, policy, held),
        Trust::from_policy(policy),
        &mut |_| (),
    )
}

/// Verifies a `.cose-receipt` file about the exact bytes of an entry.
///
/// If `held` gives a checkpoint at least as new as the receipt's tree, it authenticates the tree
/// size and adds its cosignatures.
pub fn verify_cose_receipt(
    file: &[u8],
    entry: Option<&[u8]>,
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Report {
    Report::build(
        check_cose_receipt(file, entry, policy, held),
        |report, receipt| {
            report
                .facts
                .extend([fact("origin", receipt.origin), fact("root", receipt.root)]);
            report.facts.extend(facts::entry_facts(&receipt.entry));
            report.facts.extend(basis::time_facts(
                vec![single(&receipt.entry)],
                &Attestations::default(),
            ));
        },
    )
}

/// Verifies an `.evidence.zip` file, and passes each page to a callback as soon as it is verified.
/// Trust the pages only if the report says that integrity is verified.
pub fn verify_evidence(
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
    on_page: &mut dyn FnMut(&VerifiedPage),
) -> Report {
    verify_bundle(file.into(), Trust::from_policy(policy), held, on_page).0
}

/// Like [`verify_evidence`], but also returns the tables and figures if the file is a verified
/// audit pack, or the evidence for a control.
pub fn verify_audit<'a>(
    file: impl Into<Source<'a>>,
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> (Report, Option<Audit>) {
    let (report, contents) =
        verify_bundle(file.into(), Trust::from_policy(policy), held, &mut |_| ());
    (report, contents.audit)
}

/// Like [`verify`], but also passes the file's entries to a callback. Trust them only if integrity
/// is verified.
pub(crate) fn verify_with_entries(
    file: Source<'_>,
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
    on_entry: &mut dyn FnMut(&LogEntry),
) -> (Report, Contents) {
    let Source::Whole(file) = file else {
        return verify_zip(file, Trust::from_policy(policy), held, on_entry);
    };

    let dates = match DatedProof::split(file)
        .map(|dated| dated.check(policy))
        .transpose()
    {
        Ok(dates) => dates,
        Err(checklist) => return (Report::from(checklist), Contents::default()),
    };

    let trust = Trust {
        policy,
        dates: dates.as_ref(),
    };
    let (report, mut contents) = verify_proof(DatedProof::proof_in(file), trust, held, on_entry);
    contents.attestations.extend(
        dates
            .into_iter()
            .flat_map(|dates| dates.attestations.trusted),
    );
    (report, contents)
}

fn verify_proof(
    file: &[u8],
    trust: Trust<'_>,
    held: Option<&HeldCheckpoint>,
    on_entry: &mut dyn FnMut(&LogEntry),
) -> (Report, Contents) {
    let policy = trust.for_checks();
    let report = match recognise(file) {
        Some(EvidenceKind::TlogProof) => {
            verify_entry(check_tlog_proof(file, policy, held), trust, on_entry)
        }
        Some(EvidenceKind::SessionProof) => {
            verify_entry(check_session_proof(file, policy, held), trust, on_entry)
        }
        Some(EvidenceKind::SessionEvidence) => {
            verify_session(check_session_evidence(file, policy, held), trust, on_entry)
        }
        Some(EvidenceKind::CoseReceipt) => verify_cose_receipt(file, None, policy, held),
        Some(EvidenceKind::InheritedRows) => {
            Report::build(check_inherited_rows(file, policy, held), add_rows)
        }
        Some(EvidenceKind::Evidence) => return verify_zip(file.into(), trust, held, on_entry),
        None => Report::from(check_unrecognised()),
    };
    (report, Contents::default())
}

fn verify_zip(
    file: Source<'_>,
    trust: Trust<'_>,
    held: Option<&HeldCheckpoint>,
    on_entry: &mut dyn FnMut(&LogEntry),
) -> (Report, Contents) {
    verify_bundle(file, trust, held, &mut |page| {
        page.found.iter().for_each(|found| on_entry(&found.entry));
    })
}

fn verify_bundle(
    file: Source<'_>,
    trust: Trust<'_>,
    held: Option<&HeldCheckpoint>,
    on_page: &mut dyn FnMut(&VerifiedPage),
) -> (Report, Contents) {
    let verified = report_on_bundle(file, trust, held, on_page);
    match file.failure() {
        Some(reason) => (Report::unreadable(reason.to_owned()), Contents::default()),
        None => verified,
    }
}

fn report_on_bundle(
    file: Source<'_>,
    trust: Trust<'_>,
    held: Option<&HeldCheckpoint>,
    on_page: &mut dyn FnMut(&VerifiedPage),
) -> (Report, Contents) {
    let policy = trust.for_checks();
    let mut tally = AnswerTally::default();
    let (checklist, bundle) = check_bundle(file, policy, held, &mut |page| {
        tally.add(page);
        on_page(page);
    });
    let Some((bundle, walk)) = bundle else {
        return (Report::from(checklist), Contents::default());
    };

    let mut contents = Contents::default();
    let (mut report, entries) = match &bundle.contents {
        BundleContents::Answer(answer) => {
            let mut report = Report::from(checklist);
            contents.question = Some(answer.summary.question.clone());
            let entries =
                answer::describe(&mut report, &bundle, answer, walk.as_ref(), policy, tally);
            (report, entries)
        }
        BundleContents::Record(proven) => {
            let file = record::AuditFile {
                bytes: file,
                bundle: &bundle,
                record: proven,
                policy,
                held,
            };
            let (report, audit) = file.verify(checklist, on_page);
            let Some(audit) = audit else {
                return (report, contents);
            };
            (report, contents.audit.insert(audit).dated_entries())
        }
    };

    let registries: Vec<_> = bundle.logs.iter().map(|log| &log.registry).collect();
    report
        .facts
        .extend(trust.time_facts(entries, bundle.attestations.clone()));
    report
        .facts
        .push(basis::policy_fact(trust.policy, &registries));

    for command in bundle.logs.iter().flat_map(|log| &log.commands) {
        contents.rules.add(command);
    }
    contents.attestations = bundle.attestations.trusted;
    (report, contents)
}

fn verify_entry(
    checked: Checked<ProvenEntry>,
    trust: Trust<'_>,
    on_entry: &mut dyn FnMut(&LogEntry),
) -> Report {
    Report::build(checked, |report, proven| {
        report
            .facts
            .extend(facts::checkpoint_facts(&proven.checkpoint));
        report.facts.extend(facts::entry_facts(&proven.entry));

        let witnesses = basis::witnesses(&proven.checkpoint, trust.policy, &[]);
        report
            .facts
            .extend(trust.time_facts(vec![single(&proven.entry)], witnesses));
        on_entry(&proven.entry);
    })
}

fn verify_session(
    checked: Checked<ProvenSession>,
    trust: Trust<'_>,
    on_entry: &mut dyn FnMut(&LogEntry),
) -> Report {
    let policy = trust.policy;
    Report::build(checked, |report, session| {
        let checkpoint = &session.checkpoint;
        report.warnings.extend(
            session
                .registries
                .iter()
                .flat_map(|registry| registry.retired_keys_in(policy)),
        );
        report.facts.extend(facts::checkpoint_facts(checkpoint));
        report.facts.extend(facts::session_facts(&session.members));
        facts::add_segments(report, &session.segments);

        let mut watched = WatchCoverage::default();
        for member in &session.members {
            watched.add(member);
            on_entry(member);
        }
        for cosigner in &checkpoint.cosigners {
            watched.read_at(cosigner.unix_s.saturating_mul(SECOND_NS));
        }
        report.facts.extend(facts::watch_facts(&watched, true));

        add_session_extent(report, &session, policy);

        let witnesses = basis::witnesses(checkpoint, policy, &session.registries);
        report
            .facts
            .extend(trust.time_facts(session.members.iter().map(single).collect(), witnesses));
        report.facts.push(basis::policy_fact(
            policy,
            &Vec::from_iter(&session.registries),
        ));
    })
}

fn add_session_extent(report: &mut Report, session: &ProvenSession, policy: &Policy) {
    let checkpoint = &session.checkpoint;
    report.completeness = match session.seal {
        Some(_) => Completeness::Complete,
        None => Completeness::OpenEnded,
    };
    if session.seal.is_none() && checkpoint.end.is_some() {
        report.warnings.push(format!(
            "the session was open when log {} ended, and the file says nothing of later logs",
            checkpoint.log()
        ));
    }

    // Entries of the session may be among those that a log lost while the session was open.
    let first_log = session.segments.first().map_or(0, |segment| segment.log());
    let open_during = first_log..session.seal.map_or(u32::MAX, |seal| logs::log_of(seal.0));
    for ended in policy.ended_logs(checkpoint.origin.as_str()) {
        if open_during.contains(&ended.number()) {
            facts::add_loss(report, &ended.end(), &session.loss_reports);
        }
    }
}

fn add_rows(report: &mut Report, proven: ProvenRows) {
    let ProvenRows {
        checkpoint,
        predecessor,
        rows,
    } = proven;
    report.facts.extend(facts::checkpoint_facts(&checkpoint));
    report
        .facts
        .push(fact("inherited from", predecessor.origin));
    report.facts.push(fact(
        "rows",
        format!("{} of {}", rows.len(), predecessor.rows),
    ));

    for row in rows.iter().take(ROWS_NAMED_MAX) {
        let name = format!("{}, key {}", row.table, row.key.escape_ascii());
        report
            .facts
            .push(fact("row", format!("{name}: {} bytes", row.value.len())));
    }
}
