//! The table of gaps: what the log itself says went unrecorded, unwatched or undecided.

use std::collections::BTreeMap;

use proofline_proofs::{Activity, ActivityClass, LogEntry, RecordProof, Unproven};
use proofline_proto::logs;
use proofline_proto::v1::{TenantQuery, entry_core::Body, event::Body as EventBody};

use super::describe::{count, lost_batches, words};
use super::rules::RuleHistory;
use super::table::{Call, Column, Style, Table, optional, time};
use crate::model::{Watch, WatchState};

const COLUMNS: [Column; 7] = [
    ("gap", Style::Label),
    ("from", Style::Time),
    ("to", Style::Time),
    ("subject", Style::Text),
    ("count", Style::Number),
    ("details", Style::Text),
    ("entry", Style::Number),
];

/// The kinds of gaps, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum GapKind {
    Lost,
    Equivocation,
    Misdated,
    NotFounded,
    NoRules,
    Undecided,
    Unasked,
    Unwatched,
    Dropped,
    Rejected,
}

impl GapKind {
    fn label(self) -> &'static str {
        match self {
            Self::Lost => "entries lost",
            Self::Equivocation => "collector signed twice",
            Self::Misdated => "entries misdated",
            Self::NotFounded => "time before the ledger began",
            Self::NoRules => "no rules in force",
            Self::Undecided => "ran without a decision",
            Self::Unasked => "reported after it ran",
            Self::Unwatched => "nobody watched",
            Self::Dropped => "events dropped",
            Self::Rejected => "events rejected",
        }
    }
}

#[derive(Debug)]
struct Gap {
    kind: GapKind,
    from_unix_ns: u64,
    to_unix_ns: u64,
    subject: String,
    count: Option<u64>,
    details: String,
    index: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Gaps {
    rows: Vec<Gap>,
    /// The row of each collector and reason of rejection, and of each session that nobody watches.
    open: BTreeMap<(GapKind, String, String), usize>,
    /// The latest call so far, with its event id.
    last_call: Option<(Vec<u8>, String)>,
}

impl Gaps {
    /// Reads an entry of the period.
    pub(super) fn add(&mut self, entry: &LogEntry) {
        let now = entry.committed_unix_ns;
        let gap = |kind, subject, count, details| Gap {
            kind,
            from_unix_ns: now,
            to_unix_ns: 0,
            subject,
            count,
            details,
            index: Some(entry.index.0),
        };
        let session = || {
            format!(
                "session {}",
                optional(entry.session.as_ref().map(|place| &place.session_id))
            )
        };
        let event = entry
            .event
            .as_ref()
            .and_then(|event| Some((event, event.body.as_ref()?)));
        match (&entry.body, event) {
            (Body::Rejection(rejection), _) if rejection.is_gap() => {
                let collector = format!(
                    "collector {}",
                    optional(rejection.at.as_ref().map(|at| &at.collector_id))
                );
                let key = (
                    GapKind::Rejected,
                    collector.clone(),
                    words(rejection.reason().label()),
                );
                if let Some(row) = self.open.get(&key).and_then(|at| self.rows.get_mut(*at)) {
                    (row.to_unix_ns, row.count) = (now, row.count.map(|count| count + 1));
                } else {
                    self.rows
                        .push(gap(GapKind::Rejected, collector, Some(1), key.2.clone()));
                    self.open.insert(key, self.rows.len() - 1);
                }
            }
            (Body::Equivocation(twice), _) => {
                let collector = format!(
                    "collector {}",
                    optional(twice.second.as_ref().map(|second| &second.collector_id))
                );
                self.rows.push(gap(
                    GapKind::Equivocation,
                    collector,
                    None,
                    "the second batch was refused".to_owned(),
                ));
            }
            (Body::Event(recorded), Some((_, EventBody::Heartbeat(heartbeat))))
                if heartbeat.dropped_since_last > 0 =>
            {
                let collector = format!(
                    "collector {}",
                    optional(recorded.at.as_ref().map(|at| &at.collector_id))
                );
                self.rows.push(gap(
                    GapKind::Dropped,
                    collector,
                    Some(heartbeat.dropped_since_last),
                    "since its last heartbeat".to_owned(),
                ));
            }
            (Body::Event(recorded), Some((_, EventBody::LossReport(report)))) => {
                let collector = format!(
                    "collector {}",
                    optional(recorded.at.as_ref().map(|at| &at.collector_id))
                );
                self.rows
                    .push(gap(GapKind::Lost, collector, None, lost_batches(report)));
            }
            (_, Some((event, EventBody::ActionIntent(_)))) => {
                self.last_call = Some((event.event_id.clone(), Call::from_entry(entry).action))
            }
            (_, Some((event, EventBody::PolicyDecision(outside))))
                if outside.engine == "proofline-relay" && outside.policy_id == "when_away" =>
            {
                let call = self
                    .last_call
                    .as_ref()
                    .filter(|(id, _)| *id == outside.intent_event_id)
                    .map_or("a call", |(_, action)| action);
                let details = format!(
                    "{call} by {}, while the ledger was unreachable",
                    entry.agent_id()
                );
                self.rows.push(Gap {
                    from_unix_ns: event.observed_unix_ns,
                    ..gap(GapKind::Undecided, session(), Some(1), details)
                });
            }
            (_, Some((event, EventBody::Annotation(annotation)))) => {
                let Some(watch) = Watch::from_annotation(annotation) else {
                    return;
                };
                let key = (GapKind::Unwatched, session(), String::new());
                if let Some(row) = self.open.remove(&key).and_then(|at| self.rows.get_mut(at)) {
                    row.to_unix_ns = watch.since_unix_ns.max(row.from_unix_ns);
                }
                if watch.state == WatchState::Lost {
                    let details = format!("connector {} fell silent", watch.connector);
                    self.rows.push(Gap {
                        from_unix_ns: event.observed_unix_ns,
                        ..gap(GapKind::Unwatched, session(), None, details)
                    });
                    self.open.insert(key, self.rows.len() - 1);
                }
            }
            _ => (),
        }
    }

    /// Adds what no single entry shows. `founded_unix_ns` is when the oldest log of the file began.
    pub(super) fn table(
        mut self,
        proof: &RecordProof,
        rules: &RuleHistory,
        query: &TenantQuery,
        founded_unix_ns: u64,
    ) -> Table {
        let mut add = |kind, (from_unix_ns, to_unix_ns), subject, count, details| {
            self.rows.push(Gap {
                kind,
                from_unix_ns,
                to_unix_ns,
                subject,
                count,
                details,
                index: None,
            });
        };
        for lost in &proof.losses {
            let (loss, indexes) = (&lost.loss, lost.loss.lost());
            let known = match indexes.end - indexes.start {
                0 => "no entry is known to be lost".to_owned(),
                entries => format!(
                    "{} of all tenants, from entry {}",
                    count(entries, "entry", "entries"),
                    indexes.start
                ),
            };
            let cause = if loss.from_backup {
                "restored from a backup, and whatever followed it is lost"
            } else {
                "a majority of the nodes was lost"
            };
            add(
                GapKind::Lost,
                (lost.since_unix_ns, loss.at_unix_ns),
                format!("log {}", logs::log_of(loss.size)),
                None,
                format!("{cause}; {known}"),
            );
        }
        let end_unix_ns = if query.to_unix_ns == 0 {
            u64::MAX
        } else {
            query.to_unix_ns
        };
        for stretch in proof.misdated.iter().filter(|stretch| {
            query.from_unix_ns <= stretch.until_unix_ns && stretch.after_unix_ns < end_unix_ns
        }) {
            let details = "the nodes' clocks were wrong: all entries of this time count for the period, and their times and durations are false";
            add(
                GapKind::Misdated,
                (stretch.after_unix_ns, stretch.until_unix_ns),
                format!("log {}", stretch.log),
                None,
                details.to_owned(),
            );
        }
        let lacks_log = proof
            .unproven_before
            .iter()
            .chain(&proof.unproven)
            .any(|stretch| matches!(stretch, Unproven::Log(_)));
        if !lacks_log && (1..founded_unix_ns).contains(&query.from_unix_ns) {
            let times = (query.from_unix_ns, founded_unix_ns.min(end_unix_ns));
            add(
                GapKind::NotFounded,
                times,
                "all agents".to_owned(),
                None,
                "nothing was recorded at that time".to_owned(),
            );
        }
        for (from, to) in rules
            .without_rules()
            .iter()
            .filter(|_| founded_unix_ns < end_unix_ns)
        {
            let times = (
                from.unwrap_or(founded_unix_ns.max(query.from_unix_ns)),
                to.unwrap_or(0),
            );
            add(
                GapKind::NoRules,
                times,
                "all agents".to_owned(),
                None,
                "only containments and agent states could deny a call".to_owned(),
            );
        }
        let mut unasked = BTreeMap::<&str, (u64, u64)>::new();
        for (activity, tally) in proof
            .activity
            .iter()
            .filter_map(|(name, tally)| Some((Activity::parse(name)?, tally)))
        {
            if activity.class == ActivityClass::Unasked {
                let (calls, last) = unasked.entry(activity.agent).or_default();
                (*calls, *last) = (
                    calls.saturating_add(tally.events),
                    tally.last_unix_ns.max(*last),
                );
            }
        }
        for (agent, (calls, last)) in unasked {
            add(
                GapKind::Unasked,
                (0, last),
                format!("agent {agent}"),
                Some(calls),
                "known only from telemetry or an import".to_owned(),
            );
        }
        self.rows.sort_by_key(|gap| gap.kind);
        let cells = |gap: Gap| {
            [
                gap.kind.label().to_owned(),
                time(gap.from_unix_ns),
                time(gap.to_unix_ns),
                gap.subject,
                optional(gap.count),
                gap.details,
                optional(gap.index),
            ]
        };
        Table::new("gaps", "Gaps", &COLUMNS, self.rows.into_iter().map(cells))
    }
}
