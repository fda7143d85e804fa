//! The timeline table, with one row for each entry.

use crate::model::{Concern, State};
use std::cmp::Reverse;

use proofline_proofs::{DisclosedPayloads, LogEntry};
use proofline_proto::units::DAY_NS;
use proofline_proto::v1::{self, Verdict};
use v1::entry_core::Body;

use super::content::ContentRef;
use crate::describe;
use crate::markup::{safe, short};
use crate::model::{call, targets::is_report};
use crate::rfc3339::{day_and_time, day_in_words, time_of_day};

/// Longer ids are truncated here, and appear in full in the table of rules.
const RULE_CHARACTERS: usize = 40;

/// The principal on whose behalf an agent acts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Initiator {
    pub(super) issuer: String,
    subject: String,
}

/// One entry, prepared for display. Its text is not escaped yet.
#[derive(Clone, Debug)]
pub(super) struct TimelineRow {
    pub(super) index: u64,
    /// By the collector's clock; `None` if there is no such time, as for the ledger's own entries.
    pub(super) happened_unix_ns: Option<u64>,
    committed_unix_ns: u64,
    pub(super) agent: String,
    pub(super) initiator: Initiator,
    pub(super) session: String,
    pub(super) action: String,
    verdict: Verdict,
    pub(super) state: Option<State>,
    /// Most severe first.
    pub(super) findings: Vec<v1::Finding>,
    /// The digest of the rules that made them.
    pub(super) rule_set: Vec<u8>,
    pub(super) is_event: bool,
    pub(super) is_call: bool,
    pub(super) is_containment: bool,

    vantage: &'static str,
    records: u64,
    /// That of each report of the call.
    content: Vec<ContentRef>,
}

/// Optional details to show in all rows of a section.
#[derive(Clone, Copy, Debug)]
pub(super) struct DisplayOptions {
    /// The session, where there are several.
    pub(super) sessions: bool,
    /// The subject's issuer, if there are several.
    pub(super) issuers: bool,
}

impl Initiator {
    pub(super) fn html(&self, options: DisplayOptions) -> String {
        if options.issuers && !self.issuer.is_empty() {
            format!("{} ({})", safe(&self.subject), safe(&self.issuer))
        } else {
            safe(&self.subject)
        }
    }

    pub(super) fn is_named(&self) -> bool {
        !self.subject.is_empty()
    }
}

impl TimelineRow {
    pub(super) fn from_entry(entry: &LogEntry) -> Self {
        let event = entry.event.as_ref();
        let attribution = event.and_then(|event| event.attribution.as_ref());
        let agent = attribution
            .and_then(|attribution| attribution.agent.as_ref())
            .map(|agent| agent.agent_id.clone())
            .unwrap_or_default();
        let initiator = attribution.and_then(|attribution| attribution.initiator.as_ref());

        let mut findings = entry
            .decision
            .as_ref()
            .map(|decision| decision.findings.clone())
            .unwrap_or_default();
        findings.sort_by_key(|finding| Reverse(finding.severity));

        Self {
            index: entry.index.0,
            happened_unix_ns: event
                .map(|event| event.observed_unix_ns)
                .filter(|unix_ns| *unix_ns != 0),
            committed_unix_ns: entry.committed_unix_ns,
            agent,
            initiator: initiator
                .map(|principal| Initiator {
                    issuer: principal.issuer.clone(),
                    subject: principal.subject.clone(),
                })
                .unwrap_or_default(),
            session: entry
                .session
                .as_ref()
                .map(|place| place.session_id.clone())
                .unwrap_or_default(),
            action: describe::entry(entry),
            verdict: entry
                .decision
                .as_ref()
                .filter(|_| !event.is_some_and(is_report))
                .map_or(Verdict::Unspecified, v1::Decision::verdict),
            state: State::from_entry(entry, None, 0),
            findings,
            rule_set: entry
                .decision
                .iter()
                .flat_map(|decision| decision.rule_set_digest.clone())
                .collect(),
            is_event: event.is_some(),
            is_call: call::intent(entry).is_some(),
            is_containment: matches!(entry.body, Body::Containment(_)),
            vantage: event.map_or("", |event| describe::vantage(event.vantage())),
            records: event
                .and_then(|event| event.body.as_ref())
                .map_or(0, |body| describe::Quantities::from_body(body).records),
            content: Vec::from_iter(ContentRef::from_entry(entry)),
        }
    }

    /// Notes a duplicate report of this call, with its verdict if that differs.
    pub(super) fn add_duplicate(&mut self, by: &Self) {
        let verdict = if by.verdict == self.verdict {
            String::new()
        } else {
            by.state
                .map_or_else(String::new, |state| format!(", {state}"))
        };
        self.action += &format!(
            "; also reported by {} (entry {}{verdict})",
            by.vantage, by.index
        );
        self.content.extend(by.content.iter().cloned());
    }

    /// Returns whether two rows have the same actor, action, verdict and findings.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let same_actor = self.agent == other.agent && self.initiator == other.initiator;
        same_actor
            && self.state == other.state
            && self.action == other.action
            && self.findings == other.findings
    }

    /// The observed time, or the commit time for the ledger's own entries.
    fn time(&self) -> u64 {
        self.happened_unix_ns.unwrap_or(self.committed_unix_ns)
    }

    pub(super) fn day_and_time(&self) -> String {
        day_and_time(self.time())
    }

    pub(super) fn state_html(&self) -> String {
        self.state.map_or_else(String::new, |state| {
            let class = match state.concern() {
                Concern::Grave => "deny",
                Concern::Open => "wait",
                Concern::None => "note",
            };
            format!("<span class=\"{class}\">{state}</span>")
        })
    }

    /// Returns the group header: day, agent and initiator. Consecutive rows with the same header
    /// are listed under it.
    fn group(&self, options: DisplayOptions) -> String {
        let session = if options.sessions && !self.session.is_empty() {
            format!(", session {}", safe(&self.session))
        } else {
            String::new()
        };
        let agent = if self.agent.is_empty() {
            String::new()
        } else {
            format!(", {}", safe(&self.agent))
        };
        let initiator = if self.initiator.is_named() {
            format!(" on behalf of {}", self.initiator.html(options))
        } else {
            String::new()
        };
        format!("{}{session}{agent}{initiator}", day_in_words(self.time()))
    }

    fn html(&self) -> String {
        let committed = if self.committed_unix_ns / DAY_NS == self.time() / DAY_NS {
            time_of_day(self.committed_unix_ns)
        } else {
            day_and_time(self.committed_unix_ns)
        };
        let records = match self.records {
            0 => String::new(),
            1 => " (1 record)".to_owned(),
            many => format!(" ({} records)", describe::grouped(many)),
        };
        format!(
            "<tr><td class=\"n\">{}</td><td class=\"t\">{}</td><td \
             class=\"t\">{committed}</td><td>{}</td><td class=\"t\">{}</td><td \
             class=\"t\">{}</td></tr>",
            self.index,
            self.happened_unix_ns.map(time_of_day).unwrap_or_default(),
            safe(&self.action) + &records,
            self.state_html(),
            self.most_severe_finding()
        )
    }

    /// Returns the most severe finding and the number of others. Informational findings appear only
    /// in the table of rules.
    fn most_severe_finding(&self) -> String {
        let mut findings = self
            .findings
            .iter()
            .filter(|finding| finding.severity() != v1::Severity::Info);
        match (findings.next(), findings.count()) {
            (None, _) => String::new(),
            (Some(first), 0) => short(&first.rule_id, RULE_CHARACTERS),
            (Some(first), more) => format!("{} +{more}", short(&first.rule_id, RULE_CHARACTERS)),
        }
    }
}

/// Renders the timeline; `further` is the number of omitted entries.
pub(super) fn timeline(
    rows: &[TimelineRow],
    further: u64,
    options: DisplayOptions,
    payloads: Option<&DisclosedPayloads<'_>>,
) -> String {
    let mut body = String::new();
    let mut group = String::new();
    for row in rows {
        let own = row.group(options);
        if group != own {
            body += &format!("<tr><th class=\"day\" colspan=\"6\">{own}</th></tr>");
            group = own;
        }

        body += &row.html();
        if let Some(payloads) = payloads {
            let stored = row
                .content
                .iter()
                .find(|content| row.content.len() > 1 && content.is_in(payloads));
            body.extend(
                stored
                    .or(row.content.first())
                    .map(|content| content.html(payloads)),
            );
        }
    }

    let more = match further {
        0 => String::new(),
        _ => format!("<p class=\"note\">{further} more entries in the file are not shown.</p>"),
    };
    format!(
        "<h2>Timeline</h2><p class=\"note\">Times are in UTC. <em>Observed</em> is the time that \
         the collector reported; <em>Committed</em> is the time that the ledger recorded the \
         entry, by the cluster's clock.</p><table \
         class=\"timeline\"><thead><tr><th>Entry</th><th>Observed</th><th>Committed</\
         th><th>Action</th><th>State</th><th>Findings</th></tr></thead><tbody>{body}</tbody></\
         table>{more}\n"
    )
}
