//! Reports on the verified answer to a lineage query.

use std::collections::BTreeSet;

use proofline_proofs::{
    AnswerExtent, Completeness, Direction, EventRun, LineageQuery, LogSegment, Manifest, Moment,
    Policy, ProvenAnswer, ProvenBundle, ProvenWalk, VerifiedPage,
};
use proofline_proto::v1::{DataLinks, Dimension};

use super::earlier_control;
use super::facts::{self, fact};
use crate::model::WatchCoverage;
use crate::report::{Fact, Report};
use crate::rfc3339;

/// The warning on every answer by key that an earlier release exported.
const WITHOUT_WALK: &str = "in a file of release 0.4.0 or earlier, \"complete\" covers only the entries that name \
    a key. It does not cover their outcomes, calls that inherited a credential, links from outside \
    the window or beyond the depth, tokens or stored data. Export it again";

const WITHOUT_ALL_HEIRS: &str = "this file may lack sessions that inherited the credential only \
    outside the window, and what they lead to. Export it again";

/// What the report needs of the pages.
#[derive(Default)]
pub(super) struct AnswerTally {
    watched: WatchCoverage,
    tenants: BTreeSet<String>,
    entries: Vec<EventRun>,
}

impl AnswerTally {
    pub(super) fn add(&mut self, page: &VerifiedPage) {
        for entry in page.found.iter().map(|found| &found.entry) {
            self.watched.add(entry);
            self.tenants
                .extend(entry.event.as_ref().map(|event| event.tenant_id.clone()));
            self.entries
                .push(EventRun::single(Moment::from_entry(entry)));
        }
    }
}

/// Adds the facts, the warnings and the completeness of an answer. Returns its entries' times.
pub(super) fn describe(
    report: &mut Report,
    bundle: &ProvenBundle<'_>,
    answer: &ProvenAnswer,
    walk: Option<&ProvenWalk>,
    policy: &Policy,
    mut tally: AnswerTally,
) -> Vec<EventRun> {
    let (manifest, question) = (&bundle.manifest, &answer.summary.question);
    report
        .facts
        .extend(facts::checkpoint_facts(&bundle.checkpoint));
    report
        .facts
        .extend(facts_of(manifest, answer, walk.is_some()));
    facts::add_segments(report, &answer.segments);
    report.facts.extend(facts::payload_facts(&bundle.payloads));

    tally.watched.read_at(manifest.exported_unix_ns);
    let is_of_session = question
        .starts
        .iter()
        .any(|key| key.dimension == Dimension::Session);
    report
        .facts
        .extend(facts::watch_facts(&tally.watched, is_of_session));

    report.warnings.extend(
        bundle
            .logs
            .iter()
            .flat_map(|log| log.registry.retired_keys_in(policy)),
    );
    report
        .warnings
        .extend(logs_outside(&answer.segments, policy));
    report.warnings.extend(earlier_control::warning(
        &manifest.asked,
        question,
        &tally.tenants,
    ));

    report.completeness = match &answer.summary.extent {
        AnswerExtent::Complete => Completeness::Complete,
        AnswerExtent::CutShort { .. } => Completeness::Incomplete,
    };
    describe_walk(report, answer, walk);
    if let Some(gap) = walk
        .and_then(|walk| walk.gap.as_ref())
        .or(answer.resource_gap.as_ref())
        .map(ToString::to_string)
        .or(manifest.known_gap().map(str::to_owned))
    {
        report.facts.retain(|fact| fact.name != "complete");
        report.facts.push(fact("incomplete", gap));
        report.completeness = Completeness::Incomplete;
    }

    // Even a complete answer cannot include entries that a log lost.
    for end in answer.segments.iter().filter_map(LogSegment::passed_end) {
        facts::add_loss(report, &end, &answer.loss_reports);
    }
    tally.entries
}

fn describe_walk(report: &mut Report, answer: &ProvenAnswer, walk: Option<&ProvenWalk>) {
    let Some(walk) = walk else {
        let is_by_key = !answer.summary.question.starts.is_empty();
        report
            .warnings
            .extend(is_by_key.then(|| WITHOUT_WALK.to_owned()));
        return;
    };

    if walk.has_skipped_heirs {
        report.warnings.push(WITHOUT_ALL_HEIRS.to_owned());
    }

    let data = match walk.query.data() {
        DataLinks::Unspecified => "stored data is not followed",
        DataLinks::Memory => {
            "memory records are followed, and later readers of other resources named"
        }
        DataLinks::All => "all stored data is followed",
    };
    let kinds: Vec<_> = answer
        .summary
        .question
        .kinds
        .iter()
        .map(|kind| proofline_proofs::dimension_name(*kind))
        .collect();
    report.facts.push(fact(
        "links",
        format!(
            "links and outcomes before entry {}; {data}",
            walk.query.horizon
        ),
    ));
    report.facts.extend(
        (!kinds.is_empty())
            .then(|| fact("not followed", format!("any kind but {}", kinds.join(", ")))),
    );
    report.facts.extend(
        walk.depth_note
            .iter()
            .map(|note| fact("not followed", note)),
    );
    report
        .facts
        .retain(|fact| walk.gap.is_none() || fact.name != "incomplete from");
}

/// Returns a warning about the ledger's logs that the answer does not cover.
fn logs_outside(stretches: &[LogSegment], policy: &Policy) -> Option<String> {
    let first = stretches.first()?;
    let last = stretches.last()?;
    let outside = (0..first.log()).chain(last.log() + 1..=policy.newest_log(last.origin.as_str())?);
    let outside: Vec<_> = outside.map(|log| format!("log {log}")).collect();
    (!outside.is_empty()).then(|| format!("the answer says nothing about {}", outside.join(", ")))
}

fn facts_of(manifest: &Manifest, answer: &ProvenAnswer, is_walk: bool) -> Vec<Fact> {
    let summary = &answer.summary;
    let query = &summary.question;
    let mut facts = vec![
        fact("asked", manifest.asked.clone()),
        fact(
            "exported",
            format!(
                "{} (a claim)",
                rfc3339::format_nanoseconds(manifest.exported_unix_ns)
            ),
        ),
        fact("question", describe_query(answer, is_walk)),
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

fn describe_query(answer: &ProvenAnswer, is_walk: bool) -> String {
    let query = &answer.summary.question;
    if query.starts.is_empty() {
        return "every entry of the window".to_owned();
    }
    let starts: Vec<_> = query.starts.iter().map(ToString::to_string).collect();
    let steps = match query.depth {
        proofline_proofs::DEPTH_MAX if is_walk => "to any depth".to_owned(),
        depth => format!("{depth} steps"),
    };
    let way = match query.direction {
        Direction::None => "nowhere further".to_owned(),
        Direction::Up => format!("up, {steps}"),
        Direction::Down => format!("down, {steps}"),
        Direction::Both => format!("up and down, {steps}"),
    };
    format!("from {}; {way}", starts.join(", "))
}

fn describe_window(query: &LineageQuery) -> String {
    let time = |name: &str, unix_ns: u64| match unix_ns {
        0 => String::new(),
        _ => format!(
            "; committed {name} {}",
            rfc3339::format_nanoseconds(unix_ns)
        ),
    };
    format!(
        "entries {} to {}, the last excluded{}{}",
        query.from,
        query.to,
        time("from", query.from_unix_ns),
        time("before", query.to_unix_ns)
    )
}
