//! The summary of a file's section: title, the two verdicts, and one paragraph.

use crate::model::StateCounts;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{Completeness, LineageQuery, dimension_name};
use proofline_proto::v1::Dimension;

use super::timeline::{DisplayOptions, Initiator, TimelineRow};
use crate::describe::QuantityTally;
use crate::markup::{capitalised, count, safe, short};
use crate::report::{NO_COVERAGE, Report};
use crate::rfc3339::{day_in_words, time_of_day};
use crate::verify::facts::{LOST, STRETCH};

/// Maximum number of keys in a title.
const KEYS_MAX: usize = 3;
/// Maximum number of agents, of containments and of coverage gaps in the paragraph.
const NAMED_MAX: usize = 3;
/// Longest name in the paragraph, in characters.
const NAME_CHARACTERS: usize = 60;

/// Summary data accumulated from the entries of a file.
#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) quantities: QuantityTally,
    events: u64,
    pub(super) calls: StateCounts,
    pub(super) models: BTreeSet<String>,
    /// The other events that the ledger denied or held.
    pub(super) blocked_events: u64,
    /// The first and the last time, by the clocks of the collectors.
    happened: Option<(u64, u64)>,
    /// Event counts by agent and initiator.
    acted: BTreeMap<(String, Initiator), u64>,
    containments: Vec<String>,
    further_containments: u64,
    /// Containments that findings name.
    in_force: BTreeSet<u64>,
}

/// Returns the section's title, escaped.
pub(super) fn title(report: &Report, question: Option<&LineageQuery>) -> String {
    let parts = question.map_or_else(|| facts_text(report), query_text);
    safe(&capitalised(&parts))
}

fn facts_text(report: &Report) -> String {
    let named = |(fact, name): (&str, &str)| {
        let value = report
            .facts
            .iter()
            .find(|candidate| candidate.name == fact)?;
        Some(format!("{name} {}", value.value))
    };
    let parts: Vec<_> = [
        ("index", "entry"),
        ("session", "session"),
        ("tenant", "tenant"),
    ]
    .into_iter()
    .filter_map(named)
    .collect();
    parts.join(", ")
}

fn query_text(query: &LineageQuery) -> String {
    let mut parts: Vec<String> = match query.starts.len() {
        0 => vec!["all entries in a range".to_owned()],
        rules if rules > KEYS_MAX && asks_for_rules(query) => {
            vec![format!("findings of {rules} rules")]
        }
        _ => query
            .starts
            .iter()
            .take(KEYS_MAX)
            .map(|key| format!("{} {}", dimension_name(key.dimension), key.value))
            .collect(),
    };
    if query.starts.len() > KEYS_MAX && !asks_for_rules(query) {
        parts.push(format!("{} more", query.starts.len() - KEYS_MAX));
    }
    let tenants: BTreeSet<_> = query
        .starts
        .iter()
        .map(|key| key.tenant_id.as_str())
        .filter(|tenant| !tenant.is_empty())
        .collect();
    parts.extend(tenants.into_iter().map(|tenant| format!("tenant {tenant}")));
    parts.join(", ")
}

fn asks_for_rules(query: &LineageQuery) -> bool {
    !query.starts.is_empty()
        && query
            .starts
            .iter()
            .all(|key| key.dimension == Dimension::Rule)
}

/// Renders the two verdicts. A proven empty result is not shown as a success, because a misspelt id
/// gives the same result.
pub(super) fn badges(report: &Report, question: Option<&LineageQuery>, is_empty: bool) -> String {
    let nothing = question
        .filter(|_| is_empty && report.completeness == Completeness::Complete)
        .map(|question| {
            if question.starts.is_empty() {
                "Proven: no entries in this range."
            } else if asks_for_rules(question) {
                "Proven: no findings for these rules."
            } else {
                "Proven: no entry carries this id. Check its spelling."
            }
        });
    let (class, text) = match (nothing, report.completeness) {
        (Some(nothing), _) => ("open", nothing.to_owned()),
        (None, Completeness::Complete) => ("good", "Completeness: complete".to_owned()),
        (None, other) => ("open", format!("Completeness: {}", other.as_str())),
    };
    format!(
        "<p><span class=\"verdict good\">Integrity: {}</span><span class=\"verdict \
         {class}\">{text}</span></p>\n",
        report.integrity().as_str()
    )
}

impl Summary {
    pub(super) fn add(&mut self, row: &TimelineRow) {
        if row.is_containment {
            if self.containments.len() < NAMED_MAX {
                self.containments.push(row.action.clone());
            } else {
                self.further_containments += 1;
            }
        }
        if !row.is_event {
            return;
        }

        self.events += 1;
        if let Some(at) = row.happened_unix_ns {
            let (from, to) = self.happened.unwrap_or((at, at));
            self.happened = Some((from.min(at), to.max(at)));
        }
        *self
            .acted
            .entry((row.agent.clone(), row.initiator.clone()))
            .or_default() += 1;
        self.in_force.extend(
            row.findings
                .iter()
                .map(|finding| finding.containment_id)
                .filter(|id| *id != 0),
        );
    }

    /// Returns whether the subjects are those of several issuers.
    pub(super) fn has_issuers(&self) -> bool {
        let issuers: BTreeSet<_> = self
            .acted
            .keys()
            .map(|(_, initiator)| initiator.issuer.as_str())
            .filter(|issuer| !issuer.is_empty())
            .collect();
        issuers.len() > 1
    }

    /// Returns the paragraph.
    pub(super) fn paragraph(
        &self,
        report: &Report,
        question: Option<&LineageQuery>,
        options: DisplayOptions,
    ) -> String {
        let mut sentences = Vec::new();
        if self.events > 0 {
            sentences.push(format!("{}{}.", self.who(options), self.when()));
            let quantities = self.quantities.phrases();
            sentences.extend((!quantities.is_empty()).then(|| {
                format!(
                    "The events report <strong>{}</strong>.",
                    quantities.join(" and ")
                )
            }));
            sentences.push(self.verdicts());
            let models = Vec::from_iter(self.models.iter().map(|it| short(it, NAME_CHARACTERS)));
            sentences.extend(
                (!models.is_empty())
                    .then(|| format!("The agents reported these models: {}.", models.join(", "))),
            );
            sentences.push(self.contained());
        } else {
            sentences.push("The file contains no agent events.".to_owned());
        }

        sentences.push(extent(report).to_owned());
        sentences.extend(
            report
                .facts
                .iter()
                .filter(|fact| fact.name == STRETCH)
                .map(|fact| format!("From {}.", safe(&fact.value))),
        );
        if question.is_some_and(LineageQuery::has_time) {
            sentences.push(
                "The query filters by commit time: events that occurred in this period but were \
                 committed later are not included."
                    .to_owned(),
            );
        }
        if self.events > 0 {
            sentences.extend(unwatched(report));
        }

        format!("<p class=\"lead\">{}</p>\n", sentences.join(" "))
    }

    fn who(&self, options: DisplayOptions) -> String {
        let mut acted: Vec<_> = self.acted.iter().collect();
        acted.sort_by_key(|(_, count)| Reverse(**count));
        let describe = |((agent, initiator), _): &(&(String, Initiator), &u64)| {
            let agent = match agent.as_str() {
                "" => "an unidentified agent".to_owned(),
                name => format!("agent <strong>{}</strong>", short(name, NAME_CHARACTERS)),
            };
            let initiator = if initiator.is_named() {
                format!("<strong>{}</strong>", initiator.html(options))
            } else {
                "an unidentified initiator".to_owned()
            };
            format!("{agent} acted for {initiator}")
        };

        let mut parts: Vec<String> = acted.iter().take(NAMED_MAX).map(describe).collect();
        if acted.len() > NAMED_MAX {
            parts.push(format!(
                "and {} more (see the timeline)",
                acted.len() - NAMED_MAX
            ));
        }
        let text = parts.join(", ");
        text.strip_prefix('a')
            .map_or_else(|| text.clone(), |rest| format!("A{rest}"))
    }

    fn when(&self) -> String {
        let Some((from, to)) = self.happened else {
            return String::new();
        };
        let first = day_in_words(from);
        let last = day_in_words(to);
        let begin = time_of_day(from);
        let end = time_of_day(to);
        let time = if first == last {
            format!("on {first}, {begin} to {end}")
        } else {
            format!("from {first}, {begin}, to {last}, {end}")
        };
        format!(" {time} (UTC, as reported by the collectors)")
    }

    fn verdicts(&self) -> String {
        let recorded = format!(
            "The ledger recorded {}",
            count(self.events, "event", "events")
        );
        let calls = match self.calls.total() {
            0 => "no call".to_owned(),
            total => format!(
                "{}: <strong>{}</strong>",
                count(total, "call", "calls"),
                self.calls
            ),
        };
        match self.blocked_events {
            0 => format!("{recorded}, with {calls}."),
            others => format!(
                "{recorded}, with {calls}. It denied or held <strong>{}</strong>.",
                count(others, "other event", "other events")
            ),
        }
    }

    fn contained(&self) -> String {
        if let (true, Some(first)) = (self.containments.is_empty(), self.in_force.first()) {
            return format!("Containment {first} was in effect.");
        }
        if self.containments.is_empty() {
            return "No containment is recorded in this file.".to_owned();
        }
        let actions: Vec<_> = self
            .containments
            .iter()
            .map(|action| safe(action))
            .collect();
        let further = if self.further_containments > 0 {
            format!("; and {} more", self.further_containments)
        } else {
            String::new()
        };
        format!("Containment actions: {}{further}.", actions.join("; "))
    }
}

fn extent(report: &Report) -> &'static str {
    match report.completeness {
        Completeness::Incomplete if report.facts.iter().any(|fact| fact.name == LOST) => {
            "The record is unaltered, but <strong>not known to be complete</strong>: the ledger \
             lost entries."
        }
        Completeness::Complete => "The record is complete and unaltered.",
        Completeness::OpenEnded => {
            "The record is unaltered, and complete up to its last entry. The session is open: more \
             may follow."
        }
        Completeness::Incomplete => {
            "The record is unaltered, but <strong>not complete</strong>: the results are truncated."
        }
        Completeness::NotClaimed | Completeness::Unknown => {
            "The record is unaltered. It makes no claim of completeness."
        }
    }
}

/// Describes the coverage gaps in the report's facts.
fn unwatched(report: &Report) -> Vec<String> {
    let values = |name: &'static str| {
        report
            .facts
            .iter()
            .filter(move |fact| fact.name == name)
            .map(|fact| fact.value.as_str())
    };
    let silence = |value: &str| format!("Monitoring gap: {}.", safe(&in_seconds(value)));
    let mut sentences: Vec<_> = values("nobody watched")
        .take(NAMED_MAX)
        .map(silence)
        .collect();
    if values("nobody watched").count() > NAMED_MAX {
        sentences.push("The appendix lists more monitoring gaps.".to_owned());
    }
    if values("watched by").any(|value| value == NO_COVERAGE) {
        sentences.push(
            "No connector reported monitoring coverage, so actions may be missing.".to_owned(),
        );
    }
    sentences
}

/// Removes fractional seconds from the timestamps in a fact.
fn in_seconds(fact: &str) -> String {
    let mut parts = fact.split('.');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |shown, part| match part.split_at_checked(9) {
        Some((digits, rest))
            if rest.starts_with('Z') && digits.bytes().all(|byte| byte.is_ascii_digit()) =>
        {
            shown + rest
        }
        _ => shown + "." + part,
    })
}

#[cfg(test)]
mod tests {
    use super::in_seconds;

    #[test]
    fn only_fractions_of_seconds_are_cut() {
        assert_eq!(
            in_seconds("run.1, from 2023-11-14T22:13:20.000000007Z on"),
            "run.1, from 2023-11-14T22:13:20Z on"
        );
    }
}
