//! The contents of verified evidence, as names and values for display.

use std::collections::BTreeMap;

use proofline_proofs::{
    Completeness, LogEnd, LogEntry, LogSegment, PayloadList, PayloadStatus, VerifiedCheckpoint,
};
use proofline_proto::{logs, v1};

use crate::describe::{self, entry_kind, event_kind, reported_loss};
use crate::model::{CoverageGap, WatchCoverage};
use crate::report::{Fact, NO_COVERAGE, Report};
use crate::rfc3339;

/// Name of the fact that describes the segment of one log among several.
pub(crate) const STRETCH: &str = "stretch";
/// Name of the fact that says which entries were lost.
pub(crate) const LOST: &str = "lost";
/// Maximum number of gaps listed; the rest are counted.
const GAPS_MAX: usize = 20;

pub(super) fn fact(name: &'static str, value: impl ToString) -> Fact {
    Fact {
        name,
        value: value.to_string(),
    }
}

/// Describes a checkpoint.
pub(super) fn checkpoint_facts(checkpoint: &VerifiedCheckpoint) -> Vec<Fact> {
    let cosigners: Vec<_> = checkpoint
        .cosigners
        .iter()
        .map(|cosigner| {
            format!(
                "{} at {}",
                cosigner.name,
                rfc3339::format_seconds(cosigner.unix_s)
            )
        })
        .collect();
    vec![
        fact("origin", &checkpoint.origin),
        fact("tree size", checkpoint.size.within_log()),
        fact("root", checkpoint.root),
        fact(
            "cosigned by",
            if cosigners.is_empty() {
                "nobody".to_owned()
            } else {
                cosigners.join(", ")
            },
        ),
    ]
}

/// Reports the segment of each log, and any missing signatures. Segments are omitted for a ledger
/// with one log.
pub(super) fn add_segments(report: &mut Report, stretches: &[LogSegment]) {
    report.facts.extend(
        stretches
            .iter()
            .filter(|segment| segment.is_one_of_several())
            .map(|segment| fact(STRETCH, segment)),
    );
    report
        .warnings
        .extend(stretches.iter().filter_map(misdated_warning));

    let unsigned = stretches.iter().filter(|segment| segment.is_unsigned);
    let missing = |segment: &LogSegment| {
        format!(
            "log {} was served from tiles: the collectors' signatures are missing",
            segment.log()
        )
    };
    report.warnings.extend(unsigned.map(missing));
}

fn misdated_warning(segment: &LogSegment) -> Option<String> {
    let stretch = segment
        .end?
        .misdated()
        .filter(|_| segment.from < segment.to)?;
    let after = rfc3339::format_nanoseconds(stretch.after_unix_ns);
    let until = rfc3339::format_nanoseconds(stretch.until_unix_ns);
    Some(format!(
        "in log {}, commit times after {after} are wrong: those entries were written between then \
         and {until}",
        segment.log()
    ))
}

/// Reports lost entries that may have belonged into a file. Call it once completeness is set. A
/// collector's report needs no proof here: it can only make a file incomplete.
pub(super) fn add_loss(report: &mut Report, end: &LogEnd, reported: &[v1::RecordedLossReport]) {
    let reported = reported
        .iter()
        .filter(|report| end.is_loss() && report.log == logs::log_of(end.size().0))
        .map(reported_loss);
    let losses: Vec<_> = end.lost_in_words().into_iter().chain(reported).collect();
    if losses.is_empty() && end.is_loss() {
        let size = end.size();
        report.warnings.push(format!(
            "a majority of the nodes was lost at size {size}; no checkpoint that was found covers \
             a later entry"
        ));
    }

    for lost in losses {
        report
            .warnings
            .push(format!("{lost}, and some of them may belong here"));
        report.facts.push(fact(LOST, lost));
        report.completeness = Completeness::Incomplete;
    }
}

/// Describes one entry.
pub(super) fn entry_facts(entry: &LogEntry) -> Vec<Fact> {
    let mut facts = vec![
        fact("index", entry.index),
        fact(
            "committed",
            rfc3339::format_nanoseconds(entry.committed_unix_ns),
        ),
        fact("entry", entry_kind(&entry.body)),
    ];

    if let Some(location) = &entry.session {
        facts.push(fact("tenant", &location.tenant_id));
        facts.push(fact("session", &location.session_id));
        facts.push(fact("position", location.position));
    }
    if let Some(event) = &entry.event {
        facts.extend(event_facts(event));
    }
    if let Some(decision) = &entry.decision {
        facts.push(fact("verdict", verdict(decision)));
        facts.extend(
            decision
                .findings
                .iter()
                .map(|finding| fact("finding", &finding.rule_id)),
        );
        facts.extend(approval(decision));
    }

    let action = describe::entry(entry);
    if action != entry_kind(&entry.body) {
        facts.push(fact("action", action));
    }
    facts
}

/// Says why a call is allowed although rules hold it.
fn approval(decision: &v1::Decision) -> Option<Fact> {
    let rules: Vec<_> = decision
        .findings
        .iter()
        .filter(|finding| finding.kind() == v1::FindingKind::Approved)
        .map(|finding| finding.rule_id.as_str())
        .collect();
    let text = format!("given in an earlier entry, for {}", rules.join(", "));
    (!rules.is_empty()).then(|| fact("approval", text))
}

fn event_facts(event: &v1::Event) -> Vec<Fact> {
    let attribution = event.attribution.as_ref();
    let initiator = attribution
        .and_then(|attribution| attribution.initiator.as_ref())
        .map(|initiator| {
            fact(
                "initiator",
                format!("{} {}", initiator.issuer, initiator.subject),
            )
        });
    let agent = attribution
        .and_then(|attribution| attribution.agent.as_ref())
        .map(|agent| fact("agent", &agent.agent_id));
    let kind = event
        .body
        .as_ref()
        .map(|body| fact("event", event_kind(body)));
    [kind, initiator, agent].into_iter().flatten().collect()
}

/// Describes a whole session.
pub(super) fn session_facts(members: &[LogEntry]) -> Vec<Fact> {
    let mut facts = Vec::new();
    if let Some(location) = members.first().and_then(|member| member.session.as_ref()) {
        facts.push(fact("tenant", &location.tenant_id));
        facts.push(fact("session", &location.session_id));
    }
    facts.push(fact("entries", members.len()));

    for (name, member) in [
        ("first entry", members.first()),
        ("last entry", members.last()),
    ] {
        let value = member.map(|entry| {
            format!(
                "{} at {}",
                entry.index,
                rfc3339::format_nanoseconds(entry.committed_unix_ns)
            )
        });
        facts.extend(value.map(|value| fact(name, value)));
    }

    let mut verdicts = BTreeMap::<String, u64>::new();
    for decision in members.iter().filter_map(|member| member.decision.as_ref()) {
        *verdicts.entry(verdict(decision)).or_default() += 1;
    }
    let verdicts: Vec<_> = verdicts
        .iter()
        .map(|(verdict, count)| format!("{count} {verdict}"))
        .collect();
    facts.push(fact("verdicts", verdicts.join(", ")));
    facts
}

/// Describes connector coverage and its gaps. If the query was for a session (`is_of_session`), a
/// lack of any coverage is reported too.
pub(super) fn watch_facts(watched: &WatchCoverage, is_of_session: bool) -> Vec<Fact> {
    let time = rfc3339::format_nanoseconds;
    let mut facts = Vec::new();
    let mut gaps = Vec::new();

    // Connectors are listed only if the file is about a single session.
    let is_one = watched.sessions().nth(1).is_none();
    for (session, stretches) in watched.sessions() {
        gaps.extend(
            watched
                .gaps(session)
                .into_iter()
                .map(|gap| (&session.1, gap)),
        );

        let mut connectors = BTreeMap::new();
        for interval in stretches.iter().filter(|_| is_one) {
            let (from, to) = connectors
                .entry(&interval.connector)
                .or_insert((interval.from_unix_ns, interval.to_unix_ns));
            (*from, *to) = (
                (*from).min(interval.from_unix_ns),
                (*to).max(interval.to_unix_ns),
            );
        }
        let describe_connector =
            |((collector, name), (from, to)): (&(String, String), (u64, u64))| {
                fact(
                    "watched by",
                    format!("{name} ({collector}), {} to {}", time(from), time(to)),
                )
            };
        facts.extend(connectors.into_iter().map(describe_connector));
    }

    if is_of_session && watched.sessions().next().is_none() {
        facts.push(fact("watched by", NO_COVERAGE));
    }

    let describe_gap = |(session, gap): &(&String, CoverageGap)| {
        let until = gap
            .to_unix_ns
            .map_or_else(|| "on".to_owned(), |to| format!("to {}", time(to)));
        fact(
            "nobody watched",
            format!("{session}, from {} {until}", time(gap.from_unix_ns)),
        )
    };
    facts.extend(gaps.iter().take(GAPS_MAX).map(describe_gap));
    if gaps.len() > GAPS_MAX {
        facts.push(fact(
            "nobody watched",
            format!("{} more times", gaps.len() - GAPS_MAX),
        ));
    }
    facts
}

/// Names the first payloads of a file, and counts the rest.
pub(super) fn payload_facts(payloads: &PayloadList) -> Vec<Fact> {
    let named = payloads
        .first
        .iter()
        .map(|(index, name, status)| match status {
            PayloadStatus::Given { bytes } => {
                format!("entry {index}, {name:?}: {bytes} bytes as committed")
            }
            PayloadStatus::ErasedBy(by) => {
                format!("entry {index}, {name:?}: payload erased at index {by}")
            }
        });

    let more = payloads.total.saturating_sub(payloads.first.len() as u64);
    let more = (more > 0).then(|| format!("{more} more"));
    named
        .chain(more)
        .map(|value| fact(crate::report::PAYLOAD, value))
        .collect()
}

pub(crate) fn verdict(decision: &v1::Decision) -> String {
    let name = v1::Verdict::try_from(decision.verdict).map(|verdict| verdict.label().to_owned());
    name.unwrap_or_else(|_| format!("verdict {}", decision.verdict))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_approved_call_mentions_an_approval() {
        let with = |kind: v1::FindingKind| v1::Decision {
            findings: vec![v1::Finding {
                rule_id: "refund".to_owned(),
                kind: kind.into(),
                ..v1::Finding::default()
            }],
            ..v1::Decision::default()
        };

        assert_eq!(approval(&with(v1::FindingKind::Match)), None);
        assert_eq!(
            approval(&with(v1::FindingKind::Approved))
                .expect("it has an approval")
                .value,
            "given in an earlier entry, for refund"
        );
    }
}
