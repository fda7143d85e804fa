//! Entries in a table, a line each: who did what, for whom, and what the ledger decided.

use std::cmp::Reverse;

use jiff::Timestamp;
use proofline_proto::v1::{self, event};

use super::{DecodedEntry, outcome, verdict};
use crate::output::lines;

const COLUMNS: usize = 6;
const HEADINGS: [&str; COLUMNS] = ["ENTRY", "HAPPENED", "AGENT", "FOR", "ACTION", "VERDICT"];
/// Column shares of a narrow line. Indexes and times are short, and useless when truncated.
const SHARES: [usize; COLUMNS] = [4, 4, 1, 1, 2, 1];
const NS_PER_HOUR: u64 = 3_600_000_000_000;

/// What the table shows of one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EntryRow {
    pub(crate) index: u64,
    happened_unix_ns: u64,
    agent: String,
    initiator: String,
    action: String,
    verdict: String,
}

impl DecodedEntry {
    /// When an event happened, by the clock of its collector; when anything else was committed.
    pub(crate) fn happened_unix_ns(&self) -> u64 {
        self.event.as_ref().map_or(self.core.committed_unix_ns, |event| event.observed_unix_ns)
    }

    /// What the ledger decided about an event.
    pub(crate) fn verdict(&self) -> Option<v1::Verdict> {
        self.core.decision.as_ref().map(v1::Decision::verdict)
    }

    pub(crate) fn entry_row(&self) -> EntryRow {
        let by = self.event.as_ref().and_then(|event| event.attribution.as_ref());
        EntryRow {
            index: self.index.0,
            happened_unix_ns: self.happened_unix_ns(),
            agent: by.and_then(|by| by.agent.as_ref()).map(|agent| agent.agent_id.clone()).unwrap_or_default(),
            initiator: by.and_then(|by| by.initiator.as_ref()).map(|initiator| initiator.subject.clone()).unwrap_or_default(),
            action: self.action(),
            verdict: self.gravest(),
        }
    }

    /// Describes the action, its resource and its amount.
    pub(crate) fn action(&self) -> String {
        match self.event.as_ref().and_then(|event| event.body.as_ref()) {
            Some(event::Body::ActionIntent(it)) => {
                let tool = it.tool.as_ref().map(|tool| tool.name.clone()).filter(|name| !name.is_empty());
                phrase(tool.unwrap_or_else(|| verb(it.verb())), it.resources.iter(), it.amount_minor)
            }
            Some(event::Body::ActionOutcome(it)) => {
                let resources = it.accesses.iter().filter_map(|access| access.resource.as_ref());
                phrase(format!("outcome: {}", outcome(it.status(), &it.error_type)), resources, it.amount_minor)
            }
            Some(event::Body::DataAccess(it)) => phrase(verb(it.verb()), it.resource.iter(), 0),
            Some(event::Body::CredentialUsed(it)) => phrase(format!("{} {}", self.kind(), self.what()), it.target.iter(), 0),
            _ => format!("{} {}", self.kind(), self.what()).trim_end().to_owned(),
        }
    }

    /// Returns the findings of an event.
    pub(crate) fn findings(&self) -> &[v1::Finding] {
        self.core.decision.as_ref().map_or(&[][..], |decision| decision.findings.as_slice())
    }

    pub(crate) fn most_severe_finding(&self) -> Option<&v1::Finding> {
        self.findings().iter().min_by_key(|finding| Reverse(finding.severity))
    }

    /// Formats the verdict with the most severe finding, and the count of the others.
    fn gravest(&self) -> String {
        let Some(decision) = &self.core.decision else { return String::new() };
        let verdict = verdict(decision.verdict());
        // The findings of a call are recorded at its first report.
        if decision.same_call_as != 0 {
            return format!("{verdict} (the call of entry {})", decision.same_call_as);
        }
        match (self.most_severe_finding(), decision.findings.len()) {
            (None, _) => verdict.to_owned(),
            (Some(gravest), 1) => format!("{verdict} {}", gravest.rule_id),
            (Some(gravest), all) => format!("{verdict} {} +{}", gravest.rule_id, all - 1),
        }
    }
}

fn verb(verb: v1::ActionVerb) -> String {
    verb.as_str_name().trim_start_matches("ACTION_VERB_").to_ascii_lowercase().replace('_', " ")
}

/// Names the first record, how many more there are, and the money. Events do not say in which currency that is.
fn phrase<'a>(what: String, mut resources: impl Iterator<Item = &'a v1::Resource>, amount_minor: u64) -> String {
    let first = resources.next().map(|resource| format!(" {}", resource.uri)).unwrap_or_default();
    let more = Some(resources.count()).filter(|more| *more > 0).map(|more| format!(" +{more}")).unwrap_or_default();
    let amount = Some(amount_minor).filter(|amount| *amount > 0).map(|amount| format!(", {amount} minor units")).unwrap_or_default();
    format!("{what}{first}{more}{amount}")
}

/// Lays entries out under their headings, in lines of at most `width` characters; nothing without entries.
pub(crate) fn entry_table(rows: Vec<EntryRow>, width: usize) -> String {
    let happened = || rows.iter().map(|row| row.happened_unix_ns);
    let span = happened().max().unwrap_or_default() - happened().min().unwrap_or_default();
    let form = if span < NS_PER_HOUR { "%d %b %H:%M:%S" } else { "%d %b %H:%M" };
    let cells = rows.into_iter().map(|row| {
        let time = Timestamp::from_nanosecond(i128::from(row.happened_unix_ns));
        let happened = time.map_or_else(|_| row.happened_unix_ns.to_string(), |time| time.strftime(form).to_string());
        [row.index.to_string(), happened, row.agent, row.initiator, row.action, row.verdict]
    });
    lines(HEADINGS, SHARES, cells, width)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    const NS_PER_MINUTE: u64 = 60_000_000_000;
    /// 2026-12-21T15:35:26Z.
    const AFTERNOON: u64 = 1_797_867_326_000_000_000;

    fn finding((rule, severity): &(&str, v1::Severity)) -> v1::Finding {
        v1::Finding { rule_id: (*rule).to_owned(), severity: (*severity).into(), ..Default::default() }
    }

    fn refund(index: u64, observed_unix_ns: u64, rules: &[(&str, v1::Severity)]) -> DecodedEntry {
        let resource = v1::Resource { uri: "crm://customers/7".to_owned(), ..Default::default() };
        let intent = v1::ActionIntent {
            tool: Some(v1::Tool { name: "refund".to_owned(), ..Default::default() }),
            resources: vec![resource.clone(), resource],
            amount_minor: 12_900,
            ..Default::default()
        };
        let attribution = v1::Attribution {
            initiator: Some(v1::Principal { subject: "00u1".to_owned(), ..Default::default() }),
            agent: Some(v1::Agent { agent_id: "support\u{202e}".to_owned(), ..Default::default() }),
            ..Default::default()
        };
        let body = Some(event::Body::ActionIntent(intent));
        let event = v1::Event { observed_unix_ns, attribution: Some(attribution), body, ..Default::default() };
        let core = v1::EntryCore {
            index,
            decision: Some(v1::Decision {
                verdict: v1::Verdict::Deny.into(),
                findings: rules.iter().map(finding).collect(),
                ..Default::default()
            }),
            body: Some(v1::entry_core::Body::Event(v1::RecordedEvent { at: None, event: event.encode_to_vec().into() })),
            ..Default::default()
        };
        DecodedEntry::new(&v1::Entry { core: core.encode_to_vec().into(), session_root: Vec::new() }.encode_to_vec()).unwrap()
    }

    #[test]
    fn a_line_says_who_did_what_to_which_record_and_the_gravest_finding() {
        let rules = [("a-note", v1::Severity::Low), ("no-refunds", v1::Severity::Critical), ("z-late", v1::Severity::Critical)];
        let table = entry_table(vec![refund(7, AFTERNOON, &rules).entry_row(), refund(8, AFTERNOON + NS_PER_MINUTE, &[]).entry_row()], 200);
        let lines: Vec<_> = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(
            lines,
            [
                "ENTRY HAPPENED AGENT FOR ACTION VERDICT",
                "7 21 Dec 15:35:26 support\\u{202e} 00u1 refund crm://customers/7 +1, 12900 minor units DENY no-refunds +2",
                "8 21 Dec 15:36:26 support\\u{202e} 00u1 refund crm://customers/7 +1, 12900 minor units DENY",
            ]
        );
    }

    #[test]
    fn seconds_are_shown_where_all_happened_within_an_hour() {
        let rows = |apart: u64| vec![refund(7, AFTERNOON, &[]).entry_row(), refund(8, AFTERNOON + apart, &[]).entry_row()];
        assert!(entry_table(rows(59 * NS_PER_MINUTE), 100).contains("15:35:26  "));
        assert!(entry_table(rows(60 * NS_PER_MINUTE), 100).contains("21 Dec 15:35  "));
    }

    #[test]
    fn each_entry_has_one_line_that_fits_with_its_index_and_time_whole() {
        let long = "a-rule-with-a-name-that-is-longer-than-any-terminal-is-wide-and-then-some-more-behind-it-all";
        let rows = vec![refund(123_456, AFTERNOON, &[(long, v1::Severity::High)]).entry_row()];
        for width in [80, 100, 140] {
            let table = entry_table(rows.clone(), width);
            assert_eq!(table.lines().count(), 2, "{table}");
            assert!(table.lines().all(|line| line.chars().count() <= width), "{table}");
            assert!(table.contains("123456  21 Dec 15:35:26  ") && table.contains('…'), "{table}");
        }
        assert_eq!(entry_table(Vec::new(), 100), "");
    }
}
