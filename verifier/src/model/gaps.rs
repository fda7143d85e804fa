//! Gaps: what went unrecorded, unwatched or undecided, by the log's own account.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{Activity, ActivityClass, LogEntry, RecordContext, RecordProof};
use proofline_proto::logs;
use proofline_proto::relayed::is_lost_directory;
use proofline_proto::v1::{self, entry_core::Body, event::Body as EventBody};

use super::watch::{Watch, WatchState};
use super::{HOUR_NS, call};

/// A longer time without any event of a tenant is a gap.
pub const SILENCE_NS: u64 = 24 * HOUR_NS;

/// The kinds of gaps, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum GapKind {
    /// A log lost entries, or a collector says so.
    Lost,
    /// A collector signed two batches with one number.
    Equivocation,
    /// The nodes' clocks were wrong.
    Misdated,
    /// The period begins before the ledger does.
    NotFounded,
    /// No event was recorded for more than [`SILENCE_NS`].
    Silence,
    /// No rule was active.
    NoRules,
    /// A call ran while the ledger was unreachable.
    Undecided,
    /// Calls are known only from telemetry or an import.
    Unasked,
    /// A connector fell silent during a session.
    Unwatched,
    /// A collector dropped events.
    Dropped,
    /// The ledger rejected events.
    Rejected,
}

/// One gap.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gap {
    /// Its kind.
    pub kind: GapKind,
    /// Its start; 0 if that is not known.
    pub from_unix_ns: u64,
    /// Its end; 0 if it has none.
    pub to_unix_ns: u64,
    /// What it is about, such as `collector relay-1`.
    pub subject: String,
    /// The number of events, calls or entries.
    pub count: Option<u64>,
    /// The reason, the tool or the connector, depending on its kind.
    pub detail: String,
    /// The entry that reports it.
    pub index: Option<u64>,
    /// The sessions of rejected events. The empty id stands for those that name none.
    pub sessions: BTreeSet<String>,
}

impl Gap {
    fn new(kind: GapKind, subject: String, from_unix_ns: u64, to_unix_ns: u64) -> Self {
        Self {
            kind,
            from_unix_ns,
            to_unix_ns,
            subject,
            count: None,
            detail: String::new(),
            index: None,
            sessions: BTreeSet::new(),
        }
    }

    fn for_all_agents(kind: GapKind, from_unix_ns: u64, to_unix_ns: u64) -> Self {
        Self::new(kind, "all agents".to_owned(), from_unix_ns, to_unix_ns)
    }
}

/// The gaps of a tenant in some period.
#[derive(Clone, Debug, Default)]
pub struct Gaps {
    gaps: Vec<Gap>,
    /// The position of each gap that a later entry may extend or end.
    open: BTreeMap<(GapKind, String, String), usize>,
    /// The event id and the tool of the newest call.
    last_call: Option<(Vec<u8>, String)>,
}

impl Gaps {
    /// Adds the next entry of the period.
    pub fn add(&mut self, entry: &LogEntry) {
        let reported = |kind, subject| Gap {
            index: Some(entry.index.0),
            ..Gap::new(kind, subject, entry.committed_unix_ns, 0)
        };
        let collector =
            |id: Option<&String>| format!("collector {}", id.map_or("", String::as_str));

        match (&entry.body, &entry.event) {
            (Body::Rejection(rejection), _) if rejection.is_gap() => self.add_rejection(Gap {
                count: Some(1),
                sessions: [rejection.session_id.clone()].into(),
                detail: rejection
                    .reason()
                    .label()
                    .to_ascii_lowercase()
                    .replace('_', " "),
                ..reported(
                    GapKind::Rejected,
                    collector(rejection.at.as_ref().map(|at| &at.collector_id)),
                )
            }),
            (Body::Equivocation(twice), _) => {
                let id = twice.second.as_ref().map(|second| &second.collector_id);
                self.gaps
                    .push(reported(GapKind::Equivocation, collector(id)));
            }
            (Body::Event(recorded), Some(event)) => {
                let collector = || collector(recorded.at.as_ref().map(|at| &at.collector_id));
                let in_session = |kind| Gap {
                    from_unix_ns: event.observed_unix_ns,
                    ..reported(kind, format!("session {}", call::session_id(entry)))
                };

                match &event.body {
                    _ if is_lost_directory(event) => self.gaps.push(Gap {
                        from_unix_ns: event.observed_unix_ns,
                        to_unix_ns: entry.committed_unix_ns,
                        detail: "its directory was replaced, with any events that waited there"
                            .to_owned(),
                        ..reported(GapKind::Dropped, collector())
                    }),
                    Some(EventBody::Heartbeat(heartbeat)) if heartbeat.dropped_since_last > 0 => {
                        self.gaps.push(Gap {
                            count: Some(heartbeat.dropped_since_last),
                            ..reported(GapKind::Dropped, collector())
                        })
                    }
                    Some(EventBody::LossReport(report)) => self.gaps.push(Gap {
                        detail: format!("reported for log {}", report.log),
                        ..reported(GapKind::Lost, collector())
                    }),
                    Some(EventBody::ActionIntent(intent)) => {
                        self.last_call =
                            Some((event.event_id.clone(), call::tool_name(intent).to_owned()));
                    }
                    Some(EventBody::PolicyDecision(outside)) => {
                        self.add_decision(outside, in_session(GapKind::Undecided))
                    }
                    Some(EventBody::Annotation(annotation)) => {
                        self.add_watch(annotation, in_session(GapKind::Unwatched))
                    }
                    _ => (),
                }
            }
            _ => (),
        }
    }

    /// Adds a time without any rule.
    pub fn add_time_without_rules(&mut self, from_unix_ns: u64, to_unix_ns: u64) {
        self.gaps.push(Gap::for_all_agents(
            GapKind::NoRules,
            from_unix_ns,
            to_unix_ns,
        ));
    }

    /// Adds the part of the period that precedes the ledger.
    pub fn add_time_before_ledger(&mut self, from_unix_ns: u64, to_unix_ns: u64) {
        self.gaps.push(Gap::for_all_agents(
            GapKind::NotFounded,
            from_unix_ns,
            to_unix_ns,
        ));
    }

    /// Adds what no single entry shows.
    pub fn add_record(&mut self, proof: &RecordProof, query: &v1::TenantQuery) {
        for lost in &proof.losses {
            let subject = format!("log {}", logs::log_of(lost.loss.size));
            let cause = if lost.loss.from_backup {
                "restored from a backup"
            } else {
                "majority lost"
            };
            self.gaps.push(Gap {
                count: Some(lost.loss.lost().count() as u64)
                    .filter(|known| *known > 0 || !lost.loss.from_backup),
                detail: cause.to_owned(),
                ..Gap::new(
                    GapKind::Lost,
                    subject,
                    lost.since_unix_ns,
                    lost.loss.at_unix_ns,
                )
            });
        }

        for stretch in &proof.misdated {
            let begins_in_time = query.to_unix_ns == 0 || stretch.after_unix_ns < query.to_unix_ns;
            if begins_in_time && query.from_unix_ns <= stretch.until_unix_ns {
                let subject = format!("log {}", stretch.log);
                self.gaps.push(Gap::new(
                    GapKind::Misdated,
                    subject,
                    stretch.after_unix_ns,
                    stretch.until_unix_ns,
                ));
            }
        }

        // Where entries may be missing, their absence is no silence.
        if query.activity && proof.unproven.is_empty() {
            self.add_silences(&proof.context);
        }
        self.add_unasked(proof);
    }

    /// Returns whether a record shows every silence: none fits among events that it only counts.
    pub fn shows_silences(context: &RecordContext) -> bool {
        let mut runs = context.events.iter();
        runs.all(|run| run.last.unix_ns.saturating_sub(run.first.unix_ns) <= SILENCE_NS)
    }

    /// Returns the gaps, the gravest kind first.
    pub fn into_sorted(mut self) -> Vec<Gap> {
        self.gaps.sort_by_key(|gap| gap.kind);
        self.gaps
    }

    fn add_silences(&mut self, context: &RecordContext) {
        let ends = context.events.iter().map(|run| run.last);
        let starts = context.events.iter().map(|run| run.first);

        for (from, to) in [context.start]
            .into_iter()
            .chain(ends)
            .zip(starts.chain([context.end]))
        {
            if to.unix_ns.saturating_sub(from.unix_ns) > SILENCE_NS {
                self.gaps.push(Gap::for_all_agents(
                    GapKind::Silence,
                    from.unix_ns,
                    to.unix_ns,
                ));
            }
        }
    }

    fn add_unasked(&mut self, proof: &RecordProof) {
        let mut by_agent = BTreeMap::new();
        for (name, tally) in &proof.activity {
            let Some(activity) =
                Activity::parse(name).filter(|known| known.class == ActivityClass::Unasked)
            else {
                continue;
            };

            let gap = by_agent.entry(activity.agent).or_insert_with(|| {
                Gap::new(GapKind::Unasked, format!("agent {}", activity.agent), 0, 0)
            });
            gap.count = Some(gap.count.unwrap_or(0).saturating_add(tally.events));
            gap.to_unix_ns = gap.to_unix_ns.max(tally.last_unix_ns);
        }
        self.gaps.extend(by_agent.into_values());
    }

    /// All rejections of one collector for one reason are one gap.
    fn add_rejection(&mut self, gap: Gap) {
        let key = (gap.kind, gap.subject.clone(), gap.detail.clone());
        let at = *self.open.entry(key).or_insert(self.gaps.len());
        match self.gaps.get_mut(at) {
            Some(known) => {
                known.to_unix_ns = gap.from_unix_ns;
                known.sessions.extend(gap.sessions);
                known.count = known.count.map(|count| count + 1);
            }
            None => self.gaps.push(gap),
        }
    }

    fn add_decision(&mut self, outside: &v1::PolicyDecision, gap: Gap) {
        if outside.engine != "proofline-relay" || outside.policy_id != "when_away" {
            return;
        }

        let call = self
            .last_call
            .as_ref()
            .filter(|(id, _)| *id == outside.intent_event_id);
        let detail = call.map_or("", |(_, tool)| tool).to_owned();
        self.gaps.push(Gap {
            count: Some(1),
            detail,
            ..gap
        });
    }

    /// Any report of coverage ends the session's gap, and one of a lost connector begins another.
    fn add_watch(&mut self, annotation: &v1::Annotation, gap: Gap) {
        let Some(watch) = Watch::from_annotation(annotation) else {
            return;
        };

        let key = (gap.kind, gap.subject.clone(), String::new());
        if let Some(ended) = self.open.remove(&key).and_then(|at| self.gaps.get_mut(at)) {
            ended.to_unix_ns = watch.since_unix_ns.max(ended.from_unix_ns);
        }
        if watch.state == WatchState::Lost {
            self.open.insert(key, self.gaps.len());
            self.gaps.push(Gap {
                detail: watch.connector,
                ..gap
            });
        }
    }
}
