//! Entries in a table, a line each: who did what, for whom, and what the ledger decided.

use jiff::Timestamp;
use proofline_proto::units::HOUR_NS;
use proofline_verifier::{
    LogEntry,
    model::{State, fold::WholeCalls},
};
use proofline_views::clock::now_ns;
use proofline_views::entry::DecodedEntry;

use super::whole_lines;

const COLUMNS: usize = 7;
const HEADINGS: [&str; COLUMNS] = [
    "ENTRY", "HAPPENED", "AGENT", "PERSON", "EVENT", "VERDICT", "STATE",
];

/// What the table shows of one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EntryRow {
    pub(crate) index: u64,
    happened_unix_ns: u64,
    agent: String,
    initiator: String,
    action: String,
    verdict: String,
    state: Option<State>,
}

impl From<&DecodedEntry> for EntryRow {
    fn from(entry: &DecodedEntry) -> Self {
        let by = entry.attribution();
        Self {
            index: entry.index(),
            happened_unix_ns: entry.happened_unix_ns(),
            agent: by
                .and_then(|by| by.agent.as_ref())
                .map(|agent| agent.agent_id.clone())
                .unwrap_or_default(),
            initiator: by
                .and_then(|by| by.initiator.as_ref())
                .map(|initiator| initiator.subject.clone())
                .unwrap_or_default(),
            action: entry.action(),
            verdict: verdict_cell(entry),
            state: None,
        }
    }
}

impl EntryRow {
    /// Adds the label that the entry has among these calls.
    pub(crate) fn labelled(self, entry: &LogEntry, calls: Option<&WholeCalls>) -> Self {
        let call = calls.and_then(|it| it.containing(self.index));
        Self {
            state: State::from_entry(entry, call, now_ns()),
            ..self
        }
    }
}

/// Formats the verdict with its access token, the most severe finding, and the number of other
/// findings.
fn verdict_cell(entry: &DecodedEntry) -> String {
    let Some(verdict) = entry.verdict_label() else {
        return String::new();
    };
    let verdict = match entry.token() {
        Some(token) => format!("{verdict} {token}"),
        None => verdict.to_owned(),
    };

    match (
        entry.same_call_as(),
        entry.most_severe_finding(),
        entry.findings().len(),
    ) {
        (Some(first), ..) => format!("{verdict} (the call of entry {first})"),
        (None, None, _) => verdict,
        (None, Some(finding), 1) => format!("{verdict} {}", finding.rule_id),
        (None, Some(finding), all) => format!("{verdict} {} +{}", finding.rule_id, all - 1),
    }
}

/// Lays entries out under their headings; nothing without entries.
pub(crate) fn entry_table(rows: Vec<EntryRow>) -> String {
    let happened = || rows.iter().map(|row| row.happened_unix_ns);
    let span = happened().max().unwrap_or_default() - happened().min().unwrap_or_default();
    let form = if span < HOUR_NS {
        "%Y-%m-%d %H:%M:%S"
    } else {
        "%Y-%m-%d %H:%M"
    };
    let cells = rows.into_iter().map(|row| {
        let time = Timestamp::from_nanosecond(i128::from(row.happened_unix_ns));
        let happened = time.map_or_else(
            |_| row.happened_unix_ns.to_string(),
            |time| time.strftime(form).to_string(),
        );
        [
            row.index.to_string(),
            happened,
            row.agent,
            row.initiator,
            row.action,
            row.verdict,
            row.state.map_or_else(String::new, |it| it.to_string()),
        ]
    });
    whole_lines(HEADINGS, cells)
}

#[cfg(test)]
mod tests {
    use proofline_proto::v1::{self, event};
    use prost::Message as _;

    use super::*;

    const NS_PER_MINUTE: u64 = 60_000_000_000;
    /// 2026-12-21T15:35:26Z.
    const AFTERNOON: u64 = 1_797_867_326_000_000_000;

    fn finding((rule, severity): &(&str, v1::Severity)) -> v1::Finding {
        v1::Finding {
            rule_id: (*rule).to_owned(),
            severity: (*severity).into(),
            ..Default::default()
        }
    }

    fn refund(index: u64, observed_unix_ns: u64, rules: &[(&str, v1::Severity)]) -> EntryRow {
        let resource = v1::Resource {
            uri: "crm://customers/7".to_owned(),
            ..Default::default()
        };
        let intent = v1::ActionIntent {
            tool: Some(v1::Tool {
                name: "refund".to_owned(),
                ..Default::default()
            }),
            resources: vec![resource.clone(), resource],
            amount_minor: 12_900,
            ..Default::default()
        };
        let attribution = v1::Attribution {
            initiator: Some(v1::Principal {
                subject: "00u1".to_owned(),
                ..Default::default()
            }),
            agent: Some(v1::Agent {
                agent_id: "support\u{202e}".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let body = Some(event::Body::ActionIntent(intent));
        let event = v1::Event {
            observed_unix_ns,
            attribution: Some(attribution),
            body,
            ..Default::default()
        };
        let core = v1::EntryCore {
            committed_unix_ns: u64::MAX,
            index,
            decision: Some(v1::Decision {
                verdict: v1::Verdict::Deny.into(),
                findings: rules.iter().map(finding).collect(),
                ..Default::default()
            }),
            body: Some(v1::entry_core::Body::Event(v1::RecordedEvent {
                at: None,
                event: event.encode_to_vec().into(),
            })),
            ..Default::default()
        };
        (&DecodedEntry::new(
            &v1::Entry {
                core: core.encode_to_vec().into(),
                session_root: Vec::new(),
            }
            .encode_to_vec(),
        )
        .unwrap())
            .into()
    }

    #[test]
    fn row_shows_actor_action_and_worst_finding() {
        let rules = [
            ("a-note", v1::Severity::Low),
            ("no-refunds", v1::Severity::Critical),
            ("z-late", v1::Severity::Critical),
        ];
        let table = entry_table(vec![
            refund(7, AFTERNOON, &rules),
            refund(8, AFTERNOON + NS_PER_MINUTE, &[]),
        ]);
        let lines: Vec<_> = table
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        assert_eq!(
            lines,
            [
                "ENTRY HAPPENED AGENT PERSON EVENT VERDICT STATE",
                "7 2026-12-21 15:35:26 support\\u{202e} 00u1 refund crm://customers/7 +1, 12900 minor \
                 units DENY no-refunds +2",
                "8 2026-12-21 15:36:26 support\\u{202e} 00u1 refund crm://customers/7 +1, 12900 minor \
                 units DENY",
            ]
        );
    }

    #[test]
    fn seconds_are_shown_within_one_hour() {
        let rows = |apart: u64| vec![refund(7, AFTERNOON, &[]), refund(8, AFTERNOON + apart, &[])];
        assert!(entry_table(rows(59 * NS_PER_MINUTE)).contains("15:35:26  "));
        assert!(entry_table(rows(60 * NS_PER_MINUTE)).contains("2026-12-21 15:35  "));
    }

    #[test]
    fn long_rule_is_not_cut() {
        let long = "a-rule-with-a-name-that-is-longer-than-any-terminal-is-wide-and-then-some-more-behind-it-all";
        let rows = vec![refund(123_456, AFTERNOON, &[(long, v1::Severity::High)])];
        let table = entry_table(rows);
        assert_eq!(table.lines().count(), 2, "{table}");
        assert!(table.contains(long) && !table.contains('…'), "{table}");
        assert_eq!(entry_table(Vec::new()), "");
    }
}
