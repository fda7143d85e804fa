//! The contents of an audit, and how far they are proven.

use proofline_proofs::{LogSegment, RecordProof, Unproven};
use proofline_proto::{logs, v1};

use super::control::{Control, Topic};
use super::describe::{grouped, reported_loss};
use super::period;
use super::rules::RuleHistory;
use super::scope::query_for;
use super::table::{Table, time};

/// The tables and figures of an audit pack, or of the evidence for one control, rebuilt from the
/// verified entries of its file.
#[derive(Clone, Debug)]
pub(crate) struct Audit {
    pub(super) scope: v1::AuditScope,
    pub(super) query: v1::TenantQuery,
    pub(super) controls: Vec<Control>,
    pub(super) topics: Vec<Topic>,
    pub(super) proof: RecordProof,
    pub(super) rules: RuleHistory,
    pub(super) tables: Tables,
    /// The origin of the ledger's first log.
    pub(super) ledger: String,
    /// When the oldest log of the file began.
    pub(super) founded_unix_ns: u64,
    pub(super) exported_unix_ns: u64,
    pub(super) has_own_entry: bool,
    pub(super) has_collector: bool,
    pub(super) evidence_entries: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Tables {
    pub(super) agents: Table,
    pub(super) reviews: Table,
    pub(super) access: Table,
    pub(super) approvals: Table,
    pub(super) refusals: Table,
    pub(super) findings: Table,
    pub(super) containments: Table,
    pub(super) incidents: Table,
    pub(super) changes: Table,
    pub(super) gaps: Table,
    pub(super) sample: Table,
}

impl Audit {
    /// Says what the file is about, as in "Audit pack of tenant acme, 2026-Q4".
    pub(crate) fn title(&self) -> String {
        let subject = if self.scope.pack {
            "Audit pack".to_owned()
        } else {
            format!("Evidence for {}", self.scope.controls.join(", "))
        };
        let period = period::name(&self.query)
            .map(|name| format!(", {name}"))
            .unwrap_or_default();
        format!("{subject} of tenant {}{period}", self.query.tenant_id)
    }

    /// Describes the bounds of the period. One without an end stops where the evidence does.
    pub(crate) fn period(&self) -> String {
        let has_end = self.query.to_unix_ns != 0 || self.query.to_index != 0;
        let end = if has_end {
            String::new()
        } else {
            format!(", through {}", time(self.proof.covered_unix_ns))
        };
        format!("{}{end}", period::bounds(&self.query))
    }

    /// Returns the part of the period in each log of the file.
    pub(crate) fn segments(&self) -> &[LogSegment] {
        &self.proof.segments
    }

    /// Returns the number of entries that are evidence, apart from those that only support a proof.
    pub(crate) fn evidence_entries(&self) -> u64 {
        self.evidence_entries
    }

    /// Returns whether the tables have nothing, apart from gaps that no entry reports.
    pub(crate) fn is_empty(&self) -> bool {
        self.evidence_entries == 0
            && self
                .topics
                .iter()
                .filter(|topic| **topic != Topic::Gaps)
                .flat_map(|topic| self.tables_of(*topic))
                .all(|it| it.rows.is_empty())
    }

    /// If the period had not ended at the export, returns the commit time through which it is
    /// covered.
    pub(crate) fn open_through(&self) -> Option<u64> {
        let has_end = self.query.to_unix_ns != 0 || self.query.to_index != 0;
        let has_ended =
            self.query.to_unix_ns != 0 && self.exported_unix_ns >= self.query.to_unix_ns;
        (has_end && !has_ended && !self.proof.reaches_end).then_some(self.proof.covered_unix_ns)
    }

    /// Says why the file is not proven to hold everything about its period; empty if it is.
    pub(crate) fn unproven(&self) -> Vec<String> {
        let other = Some(self.other_events()).filter(|events| *events > 0);
        let other = other.map(|events| {
            format!(
                "{} events are counted, but not by agent and tool",
                grouped(events)
            )
        });
        self.unproven_in_all_tables()
            .into_iter()
            .chain(other)
            .collect()
    }

    fn unproven_in_all_tables(&self) -> Vec<String> {
        let mut reasons: Vec<_> = self
            .proof
            .unproven
            .iter()
            .map(|stretch| format!("{} not proven complete{}", subject(stretch), cause(stretch)))
            .collect();
        for lost in self
            .proof
            .losses
            .iter()
            .map(|it| &it.loss)
            .filter(|loss| loss.from_backup || !loss.lost().is_empty())
        {
            reasons.push(format!(
                "entries of log {} from entry {} on are lost, and some may belong here",
                logs::log_of(lost.size),
                lost.size
            ));
        }
        let is_in_period = |report: &&v1::RecordedLossReport| {
            self.proof
                .losses
                .iter()
                .any(|it| logs::log_of(it.loss.size) == report.log)
        };
        reasons.extend(
            self.scope
                .loss_reports
                .iter()
                .filter(is_in_period)
                .map(reported_loss),
        );
        if self.query.to_unix_ns != 0
            && !self.proof.reaches_end
            && self.open_through().is_none()
            && reasons.is_empty()
        {
            reasons.push(format!(
                "the evidence stops at {}, before the period ends",
                time(self.proof.covered_unix_ns)
            ));
        }
        let needed = query_for(self.query.clone(), &self.topics);
        let missing = needed
            .kinds()
            .filter(|kind| !self.query.kinds.contains(&i32::from(*kind)))
            .map(v1::EntryKind::label);
        let missing =
            missing.chain((needed.activity && !self.query.activity).then_some("ACTIVITY"));
        reasons
            .extend(missing.map(|name| format!("the file was exported without the list {name}")));
        reasons.extend(
            self.scope
                .controls
                .iter()
                .filter(|id| Control::find(id).is_none())
                .map(|id| format!("this version does not know the control {id}")),
        );
        reasons.extend(
            (!self.scope.pack && self.scope.controls.is_empty())
                .then(|| "the file names no control".to_owned()),
        );
        reasons.extend(self.blind_spot());
        reasons
    }

    /// Says why nothing could have been found, if nothing was.
    fn blind_spot(&self) -> Option<String> {
        let tenant = &self.query.tenant_id;
        if self.proof.unproven.is_empty()
            && (1..=self.founded_unix_ns).contains(&self.query.to_unix_ns)
        {
            return Some(format!(
                "nothing could have been found: the ledger began after the period, at {}",
                time(self.founded_unix_ns)
            ));
        }
        if !self.has_own_entry {
            return Some(format!(
                "the file has no entry of tenant {tenant}, not even a collector's registration: check the spelling"
            ));
        }
        let has_events = self.proof.other_events > 0
            || self.proof.activity.values().any(|tally| tally.events > 0);
        let has_evidence = if self.scope.pack {
            has_events
        } else {
            !self.is_empty()
        };
        if !has_evidence && !self.has_collector && self.topics != [Topic::Changes] {
            return Some(format!(
                "nothing could have been found: no collector was registered for tenant {tenant} by the end of the period"
            ));
        }
        if self.scope.pack || has_evidence {
            return None;
        }
        let has_no_rule = |control: &&Control| {
            control.topics.contains(&Topic::Findings)
                && self
                    .rules
                    .in_force_for(control)
                    .is_none_or(|it| it.is_empty())
        };
        let blind = self
            .controls
            .iter()
            .filter(|control| !control.topics.contains(&Topic::Events))
            .find(has_no_rule)?;
        Some(format!(
            "no finding could have been made: the file shows no rule for {} that was in force in the period",
            blind.id
        ))
    }

    /// Says what is unproven outside the period, and which tables rest on it.
    pub(crate) fn caveats(&self) -> Vec<String> {
        let before = self.proof.unproven_before.iter().map(|stretch| {
            let tables = "So the rules in force, the owners and purposes of agents, and incidents from that time are not proven current";
            format!("Before the period, {} not proven complete{}. {tables}", subject(stretch), cause(stretch))
        });
        let after = self.proof.unproven_after.iter().map(|stretch| {
            format!(
                "After the period, {} not in the file, so sign-offs may be missing",
                subject(stretch)
            )
        });
        before.chain(after).chain(self.sample_limit()).collect()
    }

    /// Returns the events of the period that no activity with a name counts.
    pub(super) fn other_events(&self) -> u64 {
        self.proof
            .other_events
            .saturating_add(self.proof.activity.get("").map_or(0, |tally| tally.events))
    }

    /// Says what the sample was drawn from, unless that is a whole period that has ended.
    fn sample_limit(&self) -> Option<String> {
        let sample =
            self.scope.sample.as_ref().filter(|_| {
                !self.proof.reaches_end || self.proof.population < self.proof.actions
            })?;
        let end = if sample.before_index == 0 {
            self.proof.segments.last()?.to.0
        } else {
            sample.before_index
        };
        Some(format!(
            "The sample is drawn from the actions before entry {end}, not from a whole period. Whoever chose that entry could influence \
             the sample, unless it is the size of a checkpoint that the auditor held before giving the seed"
        ))
    }

    /// Returns whether the tables of a topic are proven complete.
    pub(super) fn is_proven(&self, topic: Topic) -> bool {
        let needs_history = matches!(
            topic,
            Topic::Agents | Topic::Access | Topic::Incidents | Topic::Gaps
        );
        let needs_activity = matches!(topic, Topic::Agents | Topic::Access | Topic::Gaps);
        self.unproven_in_all_tables().is_empty()
            && (!needs_history || self.proof.unproven_before.is_empty())
            && (!needs_activity || self.other_events() == 0)
            && (topic != Topic::Access || self.proof.unproven_after.is_empty())
    }

    pub(super) fn tables_of(&self, topic: Topic) -> Vec<&Table> {
        let tables = &self.tables;
        match topic {
            Topic::Agents => vec![&tables.agents],
            Topic::Access => vec![&tables.reviews, &tables.access],
            Topic::Approvals => vec![&tables.approvals],
            Topic::Refusals => vec![&tables.refusals],
            Topic::Findings => vec![&tables.findings],
            Topic::Containments => vec![&tables.containments],
            Topic::Incidents => vec![&tables.incidents],
            Topic::Changes => vec![&tables.changes],
            Topic::Gaps => vec![&tables.gaps],
            Topic::Events => Vec::new(),
        }
    }

    /// Returns the tables of the file.
    pub(super) fn all_tables(&self) -> impl Iterator<Item = &Table> {
        self.topics
            .iter()
            .flat_map(|topic| self.tables_of(*topic))
            .chain(self.scope.sample.as_ref().map(|_| &self.tables.sample))
    }
}

fn subject(stretch: &Unproven) -> String {
    match stretch {
        Unproven::Log(number) => format!("log {number} is"),
        Unproven::Unkeyed {
            indexes,
            until_unix_ns,
        } => {
            let until = until_unix_ns
                .map(|unix_ns| format!(" (until {})", time(unix_ns)))
                .unwrap_or_default();
            format!(
                "entries {} to {}{until} are",
                indexes.start,
                indexes.end - 1
            )
        }
    }
}

fn cause(stretch: &Unproven) -> &'static str {
    match stretch {
        Unproven::Log(_) => ": no node or archive server had that log",
        Unproven::Unkeyed { .. } => {
            ": they precede the upgrade to apply version 3, which lists entries by tenant and kind"
        }
    }
}
