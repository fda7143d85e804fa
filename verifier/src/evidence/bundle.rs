//! The `.evidence.zip` format: the answer to a query or the record of an audit, with everything
//! needed to verify its signatures.

mod archive;
mod disclosed;
mod earlier_control;
mod entries;
mod logs;
mod manifest;
mod members;
mod pages;
mod payloads;
mod record;

use std::collections::BTreeSet;

use proofline_proto::v1;

use crate::audit::Audit;
use crate::completeness::{
    AnswerExtent, AnswerSummary, Direction, LineageQuery, LogSegment, VerifiedPage,
};
use crate::consistency::{ConsistencyProof, HeldCheckpoint};
use crate::coverage::WatchCoverage;
use crate::evidence::{FormatError, begin, facts, part, trust};
use crate::policy::Policy;
use crate::report::{
    CheckName, Completeness, EvidenceKind, Fact, NotProven, Outcome, Refusal as _, Report,
};
use crate::rfc3339;
use crate::trust::VerifiedCheckpoint;

pub(crate) use archive::ArchiveError;
pub(crate) use disclosed::DisclosedPayloads;
use entries::EntryVerifier;
use logs::BundleLog;
pub use manifest::{AUDIT_FORMAT, EVIDENCE_FORMAT, Manifest, ManifestError, ManifestMember};
use members::{BundleMembers, MemberError};
use pages::PageVerifier;
use payloads::PayloadVerifier;
use record::AuditFile;

const CHECKS: [CheckName; 24] = [
    CheckName::Members,
    CheckName::Origin,
    CheckName::RegistrationsInclusion,
    CheckName::Genesis,
    CheckName::CommandSignatures,
    CheckName::PageOrder,
    CheckName::Question,
    CheckName::EntriesInclusion,
    CheckName::Entries,
    CheckName::Commitment,
    CheckName::WindowBounds,
    CheckName::KeysMap,
    CheckName::KeyRanges,
    CheckName::PageEntries,
    CheckName::KeysCarried,
    CheckName::Walk,
    CheckName::Statements,
    CheckName::BatchSignatures,
    CheckName::BatchInclusion,
    CheckName::CollectorKeys,
    CheckName::CollectorScope,
    CheckName::Facts,
    CheckName::Payloads,
    CheckName::Manifest,
];

const NOT_PROVEN: [NotProven; 7] = [
    NotProven::RegistrationsComplete,
    NotProven::EventsTrue,
    NotProven::KeysClaimed,
    NotProven::DecisionsRight,
    NotProven::UnsentEvents,
    NotProven::BehindWindow,
    NotProven::Asked,
];

/// Verifies an `.evidence.zip` file, and passes each page to a callback as soon as it is verified.
/// Trust the pages only if the report says that integrity is verified.
#[must_use]
pub fn verify_evidence(
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
    on_page: &mut dyn FnMut(&VerifiedPage),
) -> Report {
    verify_answer(file, policy, held, on_page).0
}

/// Like [`verify_evidence`], but also returns the tables and figures if the file is a verified
/// audit pack, or the evidence for a control.
#[must_use]
pub fn verify_audit(
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> (Report, Option<Audit>) {
    match verify_answer(file, policy, held, &mut |_| ()) {
        (report, Some(Subject::Audit(audit))) => (report, Some(*audit)),
        (report, Some(Subject::Query(_)) | None) => (report, None),
    }
}

/// What a verified file is about.
pub(crate) enum Subject {
    Query(LineageQuery),
    Audit(Box<Audit>),
}

/// Like [`verify_evidence`], but also returns the subject.
pub(super) fn verify_answer(
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
    on_page: &mut dyn FnMut(&VerifiedPage),
) -> (Report, Option<Subject>) {
    let mut report = begin(EvidenceKind::Evidence, &CHECKS, held);
    report.completeness = Completeness::Unknown;
    report.not_proven.extend(NOT_PROVEN);
    // A check that does not pass ends the walk early.
    let subject = walk(&mut report, file, policy, held, on_page);
    (report.conclude(), subject)
}

fn walk(
    report: &mut Report,
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
    on_page: &mut dyn FnMut(&VerifiedPage),
) -> Option<Subject> {
    let describe = |members: &BundleMembers<'_>| {
        let format = if members.is_audit {
            AUDIT_FORMAT
        } else {
            EVIDENCE_FORMAT
        };
        format!(
            "{format}, {} members, {} bytes",
            members.manifest.members.len(),
            file.len()
        )
    };

    let members = report.record_check(CheckName::Format, describe, BundleMembers::open(file))?;
    let (note, own_proof) = report.record_check(
        CheckName::Format,
        |_| describe(&members),
        beginning(&members),
    )?;

    // A consistency proof that the reader gives takes precedence over the one in the file.
    let held = held.map(|held| HeldCheckpoint {
        checkpoint: held.checkpoint.clone(),
        proof: held.proof.clone().or(own_proof),
    });
    let checkpoint = trust(report, &note, policy, held.as_ref())?;

    report.record_check(
        CheckName::Members,
        |()| "every member is the one that the manifest names".to_owned(),
        members.check(),
    )?;
    report.record_check(
        CheckName::Origin,
        |()| checkpoint.origin.to_string(),
        check_origin(&members, &checkpoint),
    )?;

    let logs = BundleLog::all(report, &members, &checkpoint, policy)?;
    let disclosed = match PayloadVerifier::open(&members, logs.iter().flat_map(|log| &log.commands))
    {
        Ok(disclosed) => disclosed,
        Err(error) => {
            // An unreadable list is a format error, not a payload mismatch.
            let check = if error.outcome() == Outcome::Failed {
                CheckName::Payloads
            } else {
                CheckName::Format
            };
            return report.record_check(check, |_: &Subject| String::new(), Err(error));
        }
    };

    let entries = EntryVerifier::new(&members, disclosed);
    if members.is_audit {
        let file = AuditFile {
            bytes: file,
            members: &members,
            logs: &logs,
            policy,
            held: held.as_ref(),
        };
        return file
            .verify(report, entries, on_page)
            .map(|audit| Subject::Audit(Box::new(audit)));
    }

    let answer = logs::expected(report, &members, &checkpoint, policy)?;
    let reported = logs::readable(report, members.loss_reports())?;

    let mut watched = WatchCoverage::default();
    let mut tenants = BTreeSet::new();
    let mut on_page = |page: &VerifiedPage| {
        page.found
            .iter()
            .for_each(|found| watched.add(&found.entry));
        tenants.extend(
            page.found
                .iter()
                .filter_map(|found| Some(found.entry.event.as_ref()?.tenant_id.clone())),
        );
        on_page(page);
    };
    let pages = PageVerifier::new(&members, &logs, answer, entries).verify(report, &mut on_page)?;

    let counted = check_counts(&members, &checkpoint, &pages.summary);
    report.record_check(
        CheckName::Manifest,
        |()| "sizes, pages and entries are those of the file".to_owned(),
        counted,
    )?;

    report.facts.extend(facts::of_checkpoint(&checkpoint));
    report
        .facts
        .extend(facts_of(&members.manifest, &pages.summary));
    facts::add_segments(report, &pages.stretches);
    report.facts.extend(pages.entries.payloads.facts());

    watched.read_at(members.manifest.exported_unix_ns);
    let is_of_session = pages
        .summary
        .question
        .starts
        .iter()
        .any(|key| key.dimension == v1::Dimension::Session);
    report
        .facts
        .extend(facts::of_watch(&watched, is_of_session));

    report.warnings.extend(
        logs.iter()
            .flat_map(|log| log.registry.retired_keys_in(policy)),
    );
    report
        .warnings
        .extend(logs_outside(&pages.stretches, policy));
    report.warnings.extend(earlier_control::warning(
        &members.manifest.asked,
        &pages.summary.question,
        &tenants,
    ));
    report.not_proven.extend(pages.entries.not_proven());

    report.completeness = match &pages.summary.extent {
        AnswerExtent::Complete => Completeness::Complete,
        AnswerExtent::CutShort { .. } => Completeness::Incomplete,
    };
    if let Some(gap) = pages.resource_gap {
        report.facts.retain(|fact| fact.name != "complete");
        report.facts.push(Fact {
            name: "incomplete",
            value: gap,
        });
        report.completeness = Completeness::Incomplete;
    }

    // Even a complete answer cannot include entries that a log lost.
    pages
        .stretches
        .iter()
        .filter_map(LogSegment::passed_end)
        .for_each(|end| facts::add_loss(report, &end, &reported.reports));
    Some(Subject::Query(pages.summary.question))
}

pub(super) fn checkpoint_in(file: &[u8]) -> Option<Vec<u8>> {
    BundleMembers::open(file).ok()?.read("checkpoint").ok()?
}

/// Reads the checkpoint, and the consistency proof where there is one.
fn beginning(
    members: &BundleMembers<'_>,
) -> Result<(Vec<u8>, Option<ConsistencyProof>), FormatError> {
    let note = part(members.read("checkpoint")?, "checkpoint")?;
    let proof = members
        .read("consistency-proof")?
        .map(|text| ConsistencyProof::parse(&text))
        .transpose();
    Ok((
        note,
        proof.map_err(|_| FormatError::Missing("consistency proof of this version"))?,
    ))
}

fn check_origin(
    members: &BundleMembers<'_>,
    checkpoint: &VerifiedCheckpoint,
) -> Result<(), MemberError> {
    if members.manifest.origin == checkpoint.origin.as_str() {
        Ok(())
    } else {
        Err(MemberError::OtherOrigin {
            manifest: members.manifest.origin.clone(),
            checkpoint: checkpoint.origin.clone(),
        })
    }
}

/// Returns a warning about the ledger's logs that the answer does not cover.
fn logs_outside(stretches: &[LogSegment], policy: &Policy) -> Option<String> {
    let first = stretches.first()?;
    let last = stretches.last()?;
    let outside = (0..first.log()).chain(last.log() + 1..=policy.newest_log(last.origin.as_str())?);
    let outside: Vec<_> = outside.map(|log| format!("log {log}")).collect();
    (!outside.is_empty()).then(|| format!("the answer says nothing about {}", outside.join(", ")))
}

fn check_counts(
    members: &BundleMembers<'_>,
    checkpoint: &VerifiedCheckpoint,
    summary: &AnswerSummary,
) -> Result<(), MemberError> {
    let manifest = &members.manifest;
    let commitment_size = summary.commitment.map_or(0, |(_, size)| size.0);
    let counts = [
        ("tree_size", manifest.tree_size, checkpoint.size.0),
        ("commitment_size", manifest.commitment_size, commitment_size),
        ("pages", manifest.pages, summary.pages),
        ("entries", manifest.entries, summary.entries),
    ];
    let differs = counts.into_iter().find(|(_, named, found)| named != found);
    differs.map_or(Ok(()), |(what, named, found)| {
        Err(MemberError::Count { what, named, found })
    })
}

fn facts_of(manifest: &Manifest, summary: &AnswerSummary) -> Vec<Fact> {
    let fact = |name, value: String| Fact { name, value };
    let query = &summary.question;
    let mut facts = vec![
        fact("asked", manifest.asked.clone()),
        fact(
            "exported",
            format!(
                "{} (a claim)",
                rfc3339::of_nanoseconds(manifest.exported_unix_ns)
            ),
        ),
        fact("question", describe_query(query)),
        fact("window", describe_window(query)),
    ];

    facts.extend(summary.commitment.map(|(index, size)| {
        fact(
            "commitment",
            format!("entry {index}, over {} entries", size.within_log()),
        )
    }));
    facts.push(fact("pages", summary.pages.to_string()));
    facts.push(fact("entries", summary.entries.to_string()));

    facts.push(match &summary.extent {
        AnswerExtent::Complete => fact(
            "complete",
            format!(
                "all of the window, up to entry {}",
                query.to.0.saturating_sub(1)
            ),
        ),
        AnswerExtent::CutShort {
            list: Some(key),
            from,
        } => fact(
            "incomplete from",
            format!("position {from} of the list of {key}"),
        ),
        AnswerExtent::CutShort { list: None, from } => {
            fact("incomplete from", format!("entry {from}"))
        }
    });
    facts
}

fn describe_query(query: &LineageQuery) -> String {
    if query.starts.is_empty() {
        return "every entry of the window".to_owned();
    }
    let starts: Vec<_> = query.starts.iter().map(ToString::to_string).collect();
    let way = match query.direction {
        Direction::None => "nowhere further".to_owned(),
        Direction::Up => format!("up, {} steps", query.depth),
        Direction::Down => format!("down, {} steps", query.depth),
        Direction::Both => format!("up and down, {} steps", query.depth),
    };
    format!("from {}; {way}", starts.join(", "))
}

fn describe_window(query: &LineageQuery) -> String {
    let time = |name: &str, unix_ns: u64| match unix_ns {
        0 => String::new(),
        _ => format!("; committed {name} {}", rfc3339::of_nanoseconds(unix_ns)),
    };
    format!(
        "entries {} to {}, the last excluded{}{}",
        query.from,
        query.to,
        time("from", query.from_unix_ns),
        time("before", query.to_unix_ns)
    )
}
