//! The figures of an audit.

use proofline_proofs::{Activity, ActivityClass};
use proofline_proto::risk::EXCEPTION_PREFIX;
use proofline_proto::v1::{IncidentStage, Severity, Verdict};

use super::tables::gap_label;
use super::{Audit, Difference};
use crate::control::Topic;
use crate::describe::{duration, grouped};
use crate::markup;
use crate::model::{ApprovalFate, stages, uncontained_ns};

/// One figure of an audit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Figure {
    /// What it counts.
    pub name: &'static str,
    /// The count.
    pub value: u64,
    /// Its parts. May hold any text that a collector sent: escape it before printing.
    pub detail: String,
    /// Whether the evidence proves that nothing is missing from it.
    pub is_proven: bool,
}

/// A figure's value and its detail.
type Count = (u64, String);

impl Audit {
    /// Returns a figure for each topic of the file, and then those of calls that should not have
    /// run.
    pub fn figures(&self) -> Vec<Figure> {
        let actions = self.scope.pack.then_some(Topic::Events);
        let topics = actions.iter().chain(&self.topics);
        let mut figures: Vec<_> = topics.map(|topic| self.figure(*topic)).collect();

        if self.topics.contains(&Topic::Refusals) {
            figures.push(self.ran_despite_block());
        }
        if self.topics.contains(&Topic::Access) {
            figures.push(self.calls_without_grant());
        }
        figures
    }

    pub(super) fn figure(&self, topic: Topic) -> Figure {
        let (name, (value, detail)) = match topic {
            Topic::Events => ("Actions", self.count_actions()),
            Topic::Agents => ("Agents", self.count_agents()),
            Topic::Access => ("Access reviews signed off", self.count_reviews()),
            Topic::Approvals => ("Approvals", self.count_approvals()),
            Topic::Refusals => ("Denied and held calls", self.count_refusals()),
            Topic::Findings => ("Findings", self.count_findings()),
            Topic::Containments => ("Containments", self.count_containments()),
            Topic::Incidents => ("Incidents", self.count_incidents()),
            Topic::Changes => ("Changes", self.count_changes()),
            Topic::Gaps => ("Known gaps", self.count_gaps()),
        };
        Figure {
            name,
            value,
            detail,
            is_proven: self.is_proven(topic),
        }
    }

    /// Returns the number of the period's events.
    pub(super) fn events(&self) -> u64 {
        let counted = self.proof.activity.values().map(|tally| tally.events);
        counted.fold(self.proof.other_events, u64::saturating_add)
    }

    fn ran_despite_block(&self) -> Figure {
        let mut details = self.calls.ran_totals().phrases();
        let unreported = self.targets.unreported_runs;
        if unreported > 0 {
            details.push(format!("{unreported} only in the logs of targets"));
        }

        Figure {
            name: "Ran despite the block",
            value: self.calls.ran.len() as u64,
            detail: details.join(", "),
            is_proven: self.is_proven(Topic::Refusals)
                && self.has_blocked_calls_that_ran()
                && !self.may_lack_runs_at_targets(),
        }
    }

    fn calls_without_grant(&self) -> Figure {
        let tools = self
            .agents
            .iter()
            .flat_map(|(_, agent)| agent.access.tools.values());
        let ran = tools
            .clone()
            .map(|uses| uses.ran())
            .fold(0, u64::saturating_add);
        let unjudged = self.unjudged_calls();

        Figure {
            name: "Calls without a grant",
            value: tools
                .map(|uses| uses.ungranted)
                .fold(0, u64::saturating_add),
            detail: joined([
                format!("of {} that ran", grouped(ran)),
                parts([(unjudged, "not judged")]),
            ]),
            is_proven: self.is_proven(Topic::Agents)
                && self.has_blocked_calls_that_ran()
                && !self.may_lack_runs_at_targets()
                && self.has_judged_calls()
                && unjudged == 0,
        }
    }

    fn count_actions(&self) -> Count {
        let is_call = |name: &str| {
            Activity::parse(name).is_some_and(|known| known.class != ActivityClass::Other)
        };
        let calls = self.proof.activity.iter().filter(|(name, _)| is_call(name));
        let counted = calls
            .map(|(_, tally)| tally.events)
            .fold(0, u64::saturating_add);

        let repeats = self.later_attempts().len() as u64;
        let start = self.proof.context.start.index;
        let counted_retries = count(self.folded.calls.attempts(), |it| {
            !self.has(Difference::WholeCalls)
                && it.first >= Some(start)
                && it.retried_request().is_some()
        });
        let details = [
            format!("among {}", markup::count(self.events(), "event", "events")),
            parts([
                (repeats, "more only continued a call"),
                (counted_retries, "of them the retry of an approved call"),
            ]),
        ];
        (
            counted.max(self.proof.actions).saturating_sub(repeats),
            joined(details),
        )
    }

    fn count_agents(&self) -> Count {
        let agents = self.agents.iter().map(|(_, agent)| agent);
        let active = count(agents.clone(), |agent| agent.last_event.is_some());
        let unregistered = count(agents.clone(), |agent| {
            agent.state.is_none() && !self.lacks_earlier_log()
        });
        (
            agents.count() as u64,
            parts([(active, "active"), (unregistered, "unregistered")]),
        )
    }

    fn count_reviews(&self) -> Count {
        let due = self
            .agents
            .iter()
            .filter(|(id, agent)| !id.is_empty() && agent.needs_review());
        let signed = count(due.clone(), |(_, agent)| agent.sign_off().is_some());
        (signed, format!("of {}", grouped(due.count() as u64)))
    }

    fn count_approvals(&self) -> Count {
        let requests = &self.approvals.requests;
        let with = |fate| {
            count(requests, |request| {
                ApprovalFate::at(request, self.end_ns()) == fate
            })
        };
        let used_before = count(requests, |it| {
            self.has(Difference::StatedRelations)
                && it.withdrawn_index != 0
                && it.used_by_index != 0
        });
        let fates = parts([
            (with(ApprovalFate::Used), "granted and used"),
            (with(ApprovalFate::Unused), "granted and not used"),
            (
                with(ApprovalFate::Confirmed),
                "confirmed by their own person",
            ),
            (with(ApprovalFate::Refused), "refused"),
            (used_before, "used and then withdrawn"),
            (with(ApprovalFate::Withdrawn) - used_before, "withdrawn"),
            (with(ApprovalFate::Expired), "expired"),
            (with(ApprovalFate::Waiting), "waiting"),
        ]);

        let claims = match self.approvals.claims.len() {
            0 => String::new(),
            1 => "1 unsigned claim is not counted".to_owned(),
            claims => format!("{claims} unsigned claims are not counted"),
        };
        let in_agent = match self.approvals.confirmations.len() {
            0 => String::new(),
            1 => "1 confirmation in the agent (self-reported) is not counted".to_owned(),
            calls => format!("{calls} confirmations in the agent (self-reported) are not counted"),
        };
        let scoped = match self.relations.scope_uses.len() as u64 {
            0 => String::new(),
            calls => format!(
                "their scopes allowed {}",
                markup::count(calls, "more call", "more calls")
            ),
        };
        let excepted = match self.excepted_calls() {
            0 => String::new(),
            calls => format!(
                "exceptions applied to {}{}",
                // The evidence for one control need not have every call with a finding.
                if self.scope.pack { "" } else { "at least " },
                markup::count(calls, "call", "calls")
            ),
        };
        (
            requests.len() as u64,
            joined([fates, scoped, excepted, claims, in_agent]),
        )
    }

    fn excepted_calls(&self) -> u64 {
        let start = self.proof.context.start.index;
        let is_exception = |id: &String| id.starts_with(EXCEPTION_PREFIX);

        count(&self.folded.calls.whole(), |call| {
            !call.is_self_test()
                && call
                    .first_reports()
                    .any(|it| it.index >= start && it.findings.iter().any(is_exception))
        })
    }

    fn count_refusals(&self) -> Count {
        let later = self.later_attempts();
        let refusals = self
            .calls
            .refusals()
            .filter(|it| !later.contains(&it.at.index));
        let late = count(refusals.clone(), |call| call.is_unasked);
        let denied = count(refusals.clone(), |call| {
            !call.is_unasked && call.verdict == Verdict::Deny
        });

        let left = count(refusals.clone(), |call| {
            !call.is_unasked && call.awaits_confirmation
        });

        let all = refusals.count() as u64;
        (
            all,
            parts([
                (denied, "denied"),
                (all - denied - late - left, "held"),
                (left, "left to a confirmation in the agent"),
                (late, "judged after they ran"),
            ]),
        )
    }

    fn count_findings(&self) -> Count {
        let findings = &self.calls.findings;
        let with = |severity| count(findings, |found| found.finding.severity() == severity);
        (
            findings.len() as u64,
            parts([
                (with(Severity::Critical), "critical"),
                (with(Severity::High), "high"),
            ]),
        )
    }

    fn count_containments(&self) -> Count {
        let all = self.containments.since(self.proof.context.start.index);
        let detail = parts([
            (count(all.clone(), |known| known.is_by_rule()), "by rule"),
            (
                count(all.clone(), |known| known.summary.order.is_some()),
                "by operator",
            ),
            (
                count(all.clone(), |known| known.released.is_some()),
                "released",
            ),
            (
                count(all.clone(), |known| known.released.is_none()),
                "in force at the end",
            ),
        ]);
        (all.count() as u64, detail)
    }

    fn count_incidents(&self) -> Count {
        let incidents = self.open_incidents();
        let without = |stage| count(&incidents, |incident| incident.step(stage).is_none());
        let all_stages = incidents
            .iter()
            .flat_map(|incident| stages(&incident.summary, self.end_ns()));
        let missed = count(all_stages, |status| status.late_ns.is_some());

        let counts = parts([
            (without(IncidentStage::Closed), "open"),
            (without(IncidentStage::Contained), "not contained"),
            (
                missed,
                if missed == 1 {
                    "deadline missed"
                } else {
                    "deadlines missed"
                },
            ),
        ]);
        let longest = incidents
            .iter()
            .filter_map(|incident| uncontained_ns(&incident.summary, self.end_ns()))
            .max();
        let longest = longest.map(|ns| format!("longest time uncontained {}", duration(ns)));
        (
            incidents.len() as u64,
            joined([counts].into_iter().chain(longest)),
        )
    }

    fn count_changes(&self) -> Count {
        let changes = &self.changes.rows;
        let of = |category| count(changes, |change| change.category == category);
        let named = [
            (of("rules"), "of rules"),
            (of("access"), "of access"),
            (of("agents"), "of agents"),
        ];

        let all = changes.len() as u64;
        let others = all - named.iter().map(|(count, _)| count).sum::<u64>();
        (all, parts(named.into_iter().chain([(others, "other")])))
    }

    fn count_gaps(&self) -> Count {
        let mut kinds: Vec<_> = self.gaps.iter().map(|gap| gap_label(gap.kind)).collect();
        kinds.dedup();
        (self.gaps.len() as u64, kinds.join(", "))
    }
}

fn count<T>(all: impl IntoIterator<Item = T>, is_counted: impl Fn(&T) -> bool) -> u64 {
    all.into_iter().filter(is_counted).count() as u64
}

/// Joins the counts that are not zero, as in "3 denied, 1 held".
fn parts<'a>(counts: impl IntoIterator<Item = (u64, &'a str)>) -> String {
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    joined(counts.map(|(count, label)| format!("{} {label}", grouped(count))))
}

fn joined(texts: impl IntoIterator<Item = String>) -> String {
    let texts: Vec<_> = texts.into_iter().filter(|text| !text.is_empty()).collect();
    texts.join(", ")
}
