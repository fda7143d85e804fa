//! How far an audit is proven complete, and why not further.

use proofline_proofs::Unproven;
use proofline_proto::{logs, v1};

use super::Audit;
use super::tables::time;
use crate::control::{Control, Topic, query_for};
use crate::describe::{grouped, reported_loss};
use crate::model::{Gaps, call::BlockedCall};

impl Audit {
    /// If the period had not ended at the export, returns the commit time through which it is
    /// covered.
    pub fn open_through(&self) -> Option<u64> {
        let has_ended = (1..=self.exported_unix_ns).contains(&self.query.to_unix_ns);
        (self.has_end() && !has_ended && !self.proof.reaches_end)
            .then_some(self.proof.covered_unix_ns)
    }

    /// Says why the file is not proven to hold everything about its period; empty if it is.
    pub fn unproven(&self) -> Vec<String> {
        let mut reasons = self.unproven_in_all_tables();
        if self.other_events() > 0 {
            let events = grouped(self.other_events());
            reasons.push(format!(
                "{events} events are counted, but not by agent and tool"
            ));
        }
        reasons
    }

    /// Says what else is unproven, and which figures rest on it.
    pub fn caveats(&self) -> Vec<String> {
        let mut caveats = Vec::new();
        for stretch in &self.proof.unproven_before {
            caveats.push(format!(
                "Before the period, {}. So the rules in force, the owners and purposes of agents, and incidents from that time are not proven current",
                not_complete(stretch)
            ));
        }
        for stretch in &self.proof.unproven_after {
            caveats.push(format!(
                "After the period, {} not in the file, so sign-offs may be missing",
                subject(stretch)
            ));
        }
        caveats.extend(self.sample_limit());

        if self.proof.unproven.is_empty() {
            caveats.extend(self.missing_context().map(str::to_owned));
        }
        caveats
    }

    /// Returns whether the main table of a topic is proven complete.
    pub(super) fn is_proven(&self, topic: Topic) -> bool {
        let context = &self.proof.context;
        let has_history = self.proof.unproven_before.is_empty();
        let has_activity = has_history && self.other_events() == 0;

        let has_times = context.has_start_time && context.has_end_time;

        let has_its_entries = match topic {
            Topic::Agents => has_activity,
            Topic::Access => has_activity && self.proof.unproven_after.is_empty(),
            Topic::Gaps => has_activity && has_times && Gaps::shows_silences(context),
            Topic::Incidents => has_history && context.has_end_time,
            Topic::Approvals => {
                has_times
                    && context.has_earlier_approvals
                    && self.has_kinds(&[v1::EntryKind::ScopeUse])
            }
            Topic::Findings => self.has_kinds(&[v1::EntryKind::Excess]),
            Topic::Containments => context.has_earlier_containments,
            Topic::Refusals | Topic::Changes | Topic::Events => true,
        };
        has_its_entries && self.unproven_in_all_tables().is_empty()
    }

    /// Returns the number of calls whose grant the file does not show.
    pub(super) fn unjudged_calls(&self) -> u64 {
        let tools = self
            .agents
            .iter()
            .flat_map(|(_, agent)| agent.access.tools.values());
        // A first report in an earlier log may have been blocked too, and then nothing counts it.
        let lacks_first_report = |call: &BlockedCall| {
            call.first_report < self.proof.context.start.index
                && logs::log_of(call.first_report) < logs::log_of(call.at.index)
        };
        let calls = self.calls.ran.iter().map(|ran| ran.call.as_ref());
        let absent = calls.filter(|call| call.is_none_or(lacks_first_report));
        tools
            .map(|uses| uses.unjudged)
            .fold(absent.count() as u64, u64::saturating_add)
    }

    /// Returns the events of the period that no activity with a name counts.
    fn other_events(&self) -> u64 {
        let unnamed = self.proof.activity.get("").map_or(0, |tally| tally.events);
        self.proof.other_events.saturating_add(unnamed)
    }

    fn missing_context(&self) -> impl Iterator<Item = &'static str> {
        let context = &self.proof.context;
        let lacks = |topic, is_shown: bool| self.topics.contains(&topic) && !is_shown;
        let has_outcomes = context.has_blocked_calls_that_ran;

        [
            (
                lacks(Topic::Refusals, has_outcomes) || lacks(Topic::Access, has_outcomes),
                "More blocked calls may have run: the file has no list of them for the whole period. A log keeps that list from apply version 4 on",
            ),
            (
                has_outcomes && [Topic::Refusals, Topic::Access].into_iter().any(|topic| lacks(topic, self.has_blocked_calls_that_ran())),
                "More blocked calls may have run: an outcome names an unknown call, or the file lacks what a refused session did after a log's end",
            ),
            (
                [Topic::Refusals, Topic::Access].into_iter().any(|topic| lacks(topic, !self.omits_target_logs())),
                "More blocked calls may have run: only a pack reads the logs of targets. Export one with `proofline audit`",
            ),
            (
                lacks(Topic::Access, self.has_judged_calls()),
                "Some calls are judged by their tool alone. From apply version 5 on, the ledger records which calls exceeded any limit of a purpose, paid above their authorization or did not run, and which blocked ones a target saw run",
            ),
            (
                !self.missing_for_earlier_calls(self.lists()).is_empty(),
                "The table of calls lacks some that began before the period and ended in it, so its sums may be too low",
            ),
            (
                !self.has_whole_reaches(),
                "The file lacks entries of what some contained subjects reached. Their rows say \"at least\"; `proofline incident scope` reads further",
            ),
            (
                lacks(Topic::Access, self.unjudged_calls() == 0),
                "For some calls, the file does not show which grant was in force",
            ),
            (
                lacks(Topic::Approvals, context.has_earlier_approvals),
                "The file may lack approval requests from the two days before the period",
            ),
            (
                [Topic::Containments, Topic::Agents].into_iter().any(|topic| lacks(topic, context.has_earlier_containments)),
                "The file may lack containments that began before the period and were in force in it",
            ),
            (
                lacks(Topic::Gaps, Gaps::shows_silences(context)),
                "The file has too few events to show every day on which nothing was recorded",
            ),
            (
                !(context.has_start_time && context.has_end_time),
                "The file does not show the time of an entry that bounds the period, so silences, delays and expiries may be longer or more. Give the bounds as times",
            ),
        ]
        .into_iter()
        .filter_map(|(applies, caveat)| applies.then_some(caveat))
    }

    fn unproven_in_all_tables(&self) -> Vec<String> {
        let mut reasons: Vec<_> = self.proof.unproven.iter().map(not_complete).collect();
        reasons.extend(self.losses());

        let stops_early =
            self.query.to_unix_ns != 0 && !self.proof.reaches_end && self.open_through().is_none();
        if stops_early && reasons.is_empty() {
            let end = time(self.proof.covered_unix_ns);
            reasons.push(format!(
                "the evidence stops at {end}, before the period ends"
            ));
        }

        let needed = query_for(self.query.clone(), &self.topics);
        let missing = needed
            .kinds()
            .filter(|kind| !self.query.kinds.contains(&i32::from(*kind)))
            .map(v1::EntryKind::label)
            .chain((needed.activity && !self.query.activity).then_some("ACTIVITY"));
        reasons
            .extend(missing.map(|name| format!("the file was exported without the list {name}")));

        let unknown = self
            .scope
            .controls
            .iter()
            .filter(|id| Control::find(id).is_none());
        reasons.extend(unknown.map(|id| format!("this version does not know the control {id}")));
        if !self.scope.pack && self.scope.controls.is_empty() {
            reasons.push("the file names no control".to_owned());
        }

        reasons.extend(self.blind_spot());
        reasons
    }

    fn losses(&self) -> impl Iterator<Item = String> {
        let losses = self.proof.losses.iter().map(|period| &period.loss);
        let known = losses
            .clone()
            .filter(|loss| loss.from_backup || !loss.lost().is_empty())
            .map(|loss| {
                let log = logs::log_of(loss.size);
                format!(
                    "entries of log {log} from entry {} on are lost, and some may belong here",
                    loss.size
                )
            });

        let is_in_period = move |report: &&v1::RecordedLossReport| {
            losses
                .clone()
                .any(|loss| logs::log_of(loss.size) == report.log)
        };
        known.chain(
            self.scope
                .loss_reports
                .iter()
                .filter(is_in_period)
                .map(reported_loss),
        )
    }

    /// Says why nothing could have been found, if nothing was.
    fn blind_spot(&self) -> Option<String> {
        let tenant = &self.query.tenant_id;
        if self.proof.unproven.is_empty()
            && (1..=self.founded_unix_ns).contains(&self.query.to_unix_ns)
        {
            let founded = time(self.founded_unix_ns);
            return Some(format!(
                "nothing could have been found: the ledger began after the period, at {founded}"
            ));
        }
        if !self.has_own_entry {
            return Some(format!(
                "the file has no entry of tenant {tenant}, not even a collector's registration: check the spelling"
            ));
        }

        let has_evidence = if self.scope.pack {
            self.events() > 0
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

        let is_blind = |control: &&Control| {
            let topics = control.topics();
            topics.contains(&Topic::Findings)
                && !topics.contains(&Topic::Events)
                && self.rules_for(control).unwrap_or(0) == 0
        };
        let blind = self.controls.iter().find(is_blind)?;
        Some(format!(
            "no finding could have been made: the file shows no rule for {} that was in force in the period",
            blind.id
        ))
    }

    /// Counts the rules for a control that were in force; `None` if the text of a set is unknown.
    pub(super) fn rules_for(&self, control: &Control) -> Option<usize> {
        let (rules, is_known) = self.rules.since(self.proof.context.start.index);
        let relevant = rules
            .iter()
            .filter(|(id, rule)| control.takes_coded(id, &rule.codes));
        is_known.then(|| relevant.count())
    }

    /// Says what the sample was drawn from, unless that is a whole period that has ended.
    fn sample_limit(&self) -> Option<String> {
        let is_partial = !self.proof.reaches_end || self.proof.population < self.proof.actions;
        let end = match self
            .scope
            .sample
            .as_ref()
            .filter(|_| is_partial)?
            .before_index
        {
            0 => self.proof.segments.last()?.to.0,
            index => index,
        };
        Some(format!(
            "The sample is drawn from the actions before entry {end}, not from a whole period. Whoever chose that entry could influence the sample, unless it is the size of a checkpoint that the auditor held before giving the seed"
        ))
    }
}

fn not_complete(stretch: &Unproven) -> String {
    let cause = match stretch {
        Unproven::Log(_) => "no node or archive server had that log",
        Unproven::Unkeyed { .. } => {
            "they precede the upgrade to apply version 3, which lists entries by tenant and kind"
        }
    };
    format!("{} not proven complete: {cause}", subject(stretch))
}

fn subject(stretch: &Unproven) -> String {
    match stretch {
        Unproven::Log(number) => format!("log {number} is"),
        Unproven::Unkeyed {
            indexes,
            until_unix_ns,
        } => {
            let until = until_unix_ns
                .map_or_else(String::new, |unix_ns| format!(" (until {})", time(unix_ns)));
            format!(
                "entries {} to {}{until} are",
                indexes.start,
                indexes.end - 1
            )
        }
    }
}
