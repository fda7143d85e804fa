//! What went wrong in the period of an audit, the gravest first.

use std::collections::BTreeSet;

use proofline_proto::built_in::PAID_ABOVE_AUTHORIZATION;
use proofline_proto::v1::{AgentState, FindingKind, IncidentStage, Verdict};

use super::reach::ReachQuery;
use super::tables::{gap_label, target, words};
use super::{Audit, Difference};
use crate::control::Topic;
use crate::describe::{duration, grouped};
use crate::markup::count;
use crate::model::fold::Fate;
use crate::model::targets::AccessClass;
use crate::model::{Agent, GapKind, Incident, Totals, stages, uncontained_ns};
use crate::rfc3339::day_in_words;

/// The most names in one line, and the most incidents with a line of their own.
const NAMED_MAX: usize = 4;

impl Audit {
    /// Says what went wrong and what it reached, the gravest first. The lines may hold any text
    /// that a collector sent: escape them before printing.
    pub fn concerns(&self) -> Vec<String> {
        let of = |topic: Topic, lines: Vec<String>| {
            lines
                .into_iter()
                .filter(move |_| self.topics.contains(&topic))
        };

        of(Topic::Refusals, self.blocked_calls_that_ran())
            .chain(of(Topic::Refusals, self.blocked_calls_that_were_tried()))
            .chain(of(Topic::Approvals, self.missing_approvers()))
            .chain(self.target_concerns())
            .chain(of(Topic::Refusals, self.denied_after_they_ran()))
            .chain(of(Topic::Findings, self.overpayments()))
            .chain(of(Topic::Refusals, self.outcomes_without_call()))
            .chain(self.calls_across_period())
            .chain(self.unenforced_rules())
            .chain(of(Topic::Incidents, self.incident_concerns()))
            .chain(of(Topic::Containments, self.containment_concerns()))
            .chain(of(Topic::Changes, self.waiting_erasures()))
            .chain(of(Topic::Access, self.access_concerns()))
            .chain(of(Topic::Gaps, self.gap_concerns()))
            .chain(of(Topic::Approvals, self.claim_concerns()))
            .chain(of(Topic::Changes, self.change_concerns()))
            .chain(of(Topic::Agents, self.agent_concerns()))
            .collect()
    }

    fn blocked_calls_that_ran(&self) -> Vec<String> {
        let totals = self.calls.ran_totals();
        let mut largest_first: Vec<_> = self.calls.ran.iter().collect();
        largest_first
            .sort_by_cached_key(|ran| std::cmp::Reverse(totals.share_of(&ran.tally.totals())));

        let calls = largest_first.into_iter().map(|ran| {
            let what = match &ran.call {
                Some(call) => format!("{} by {}", call.tool, call.agent),
                None => format!("a call in session {}", ran.session),
            };
            with_details(what, &ran.tally.totals().phrases())
        });

        let number = count(
            self.calls.ran.len() as u64,
            "denied or held call",
            "denied or held calls",
        );
        Vec::from_iter(listed(&format!("{number} ran anyway"), calls))
    }

    fn blocked_calls_that_were_tried(&self) -> Vec<String> {
        let attempts = self.folded.calls.attempts();
        let ends = attempts.filter_map(|it| Some(it.try_despite_block()?.index));
        let of_period = ends.filter(|index| *index >= self.proof.context.start.index);
        Vec::from_iter(listed(
            "Denied or held calls that failed or timed out, and may have had an effect",
            of_period.map(|index| format!("entry {index}")),
        ))
    }

    fn target_concerns(&self) -> Vec<String> {
        let classes = [
            (
                AccessClass::UnknownToken,
                "with a token that the ledger never granted",
            ),
            (AccessClass::AfterContainment, "after a containment"),
            (AccessClass::AfterDenial, "after a denial"),
            (AccessClass::NeverAsked, "that nobody asked for"),
            (AccessClass::BeyondCall, "beyond what a call named"),
        ];
        let lines = classes.into_iter().filter_map(|(class, label)| {
            let accesses = self.targets.accesses.iter().filter(|it| it.class == class);
            let number = count(accesses.clone().count() as u64, "access", "accesses");
            let resources: BTreeSet<_> = accesses.map(|it| it.record.resource.clone()).collect();
            listed(&format!("Targets recorded {number} {label}"), resources)
        });

        let gap =
            "The reconciliation with the targets' logs is incomplete, so its classes may be wrong";
        self.targets
            .has_gap
            .then(|| gap.to_owned())
            .into_iter()
            .chain(lines)
            .collect()
    }

    /// Counts the signed approvals of each granted request again, against the rules of that time.
    fn missing_approvers(&self) -> Vec<String> {
        let mut lacking = Vec::new();
        for request in self
            .approvals
            .requests
            .iter()
            .filter(|it| it.verdict() == Verdict::Allow)
        {
            let rules = request
                .rules
                .iter()
                .filter_map(|id| self.rules.rule_at(request.resolved_index, id));
            for (group, needed) in rules
                .filter(|it| !it.only_observes())
                .flat_map(|it| &it.quorum)
            {
                let is_first = |it: &&proofline_proto::v1::Approver| {
                    let first = request.approvers.iter().find(|other| {
                        other.operator_id == it.operator_id || other.subject == it.subject
                    });
                    first == Some(*it)
                };
                let members = request
                    .approvers
                    .iter()
                    .filter(is_first)
                    .filter(|it| it.group == *group);
                if members.count() < *needed {
                    lacking.push(format!(
                        "request {}, which needed {needed} of {group}",
                        request.intent_index
                    ));
                }
            }
        }
        Vec::from_iter(listed(
            "Granted without enough approvers in this file",
            lacking,
        ))
    }

    fn overpayments(&self) -> Vec<String> {
        let rows = self
            .calls
            .findings
            .iter()
            .filter(|row| row.finding.rule_id == PAID_ABOVE_AUTHORIZATION);
        let payments = rows.map(|row| {
            format!(
                "session {} in entry {}",
                row.call.session, row.call.at.index
            )
        });
        Vec::from_iter(listed("Paid more than was authorized", payments))
    }

    fn outcomes_without_call(&self) -> Vec<String> {
        let rows = self.relations.unmatched.iter().filter(|row| row.shows_run);
        let outcomes = rows.map(|row| {
            with_details(
                format!("entry {}", row.cells.at.index),
                &row.quantities.phrases(),
            )
        });
        Vec::from_iter(listed(
            "Reported as run, for a self-test or an unknown call",
            outcomes,
        ))
    }

    /// The table of calls has the calls that began in the period, with the outcomes that it has. So an
    /// outcome in a later period than its call is in neither table.
    fn calls_across_period(&self) -> Vec<String> {
        if !self.has_calls_table() {
            return Vec::new();
        }
        let start = self.proof.context.start.index;
        let calls = self.folded.calls.whole();
        let (own, earlier): (Vec<_>, Vec<_>) = calls
            .iter()
            .filter(|call| !call.is_self_test())
            .partition(|call| call.first_reports().any(|it| it.index >= start));

        let open = own.iter().filter_map(|call| {
            let attempt = self.folded.calls.attempt_of(call.reports.last()?.index)?;
            let is_open = attempt.ends.is_empty() && attempt.fate() == Fate::Ran;
            is_open.then_some(format!("entry {}", call.first?))
        });
        let late = earlier.iter().filter(|it| it.first.is_some());
        let late = late.filter_map(|call| {
            let end = call.ends.iter().find(|it| it.index >= start)?;
            let entry = format!("entry {}", end.index);
            Some(with_details(entry, &call.totals().phrases()))
        });

        let unknown =
            self.plain.unknown + own.iter().filter(|it| it.is_outcome_unknown()).count() as u64;

        let lines = [
            listed("Calls that had no outcome when the period ended", open),
            (unknown > 0).then(|| {
                format!(
                    "{} ended with the outcome `unknown`",
                    count(unknown, "call", "calls")
                )
            }),
            listed(
                "Outcomes of earlier calls, which the table of calls leaves out",
                late,
            ),
        ];
        lines.into_iter().flatten().collect()
    }

    fn denied_after_they_ran(&self) -> Vec<String> {
        let calls = self
            .calls
            .refusals()
            .filter(|call| call.is_unasked)
            .map(|call| {
                format!(
                    "{} by {} in entry {}",
                    call.action, call.agent, call.at.index
                )
            });
        Vec::from_iter(listed(
            "Reported only after they ran, and the rules would have stopped them",
            calls,
        ))
    }

    /// Findings, refusals and approvals all say little about a time in which rules stopped nothing.
    fn unenforced_rules(&self) -> Vec<String> {
        let has = |topic| self.topics.contains(&topic);
        if !(has(Topic::Findings) || has(Topic::Refusals) || has(Topic::Approvals)) {
            return Vec::new();
        }

        // A file with the table of gaps names these times among its gaps.
        let without_rules = self
            .gaps
            .iter()
            .filter(|gap| gap.kind == GapKind::NoRules && !has(Topic::Gaps))
            .map(|gap| day_in_words(gap.from_unix_ns));
        let lines = [
            self.observing_concern(),
            listed(
                "No rules were in force for a time that began on",
                without_rules,
            ),
        ];
        lines.into_iter().flatten().collect()
    }

    fn observing_concern(&self) -> Option<String> {
        let observing = self.rules.observing_since(self.proof.context.start.index);
        let would_be_stopped: BTreeSet<_> = self
            .calls
            .findings
            .iter()
            .filter(|row| row.finding.kind() == FindingKind::ObserveOnly)
            .filter(|row| row.call.verdict == Verdict::Allow)
            .filter(|row| observing.contains(row.finding.rule_id.as_str()))
            .map(|row| row.call.at.index)
            .collect();

        let rules = count(observing.len() as u64, "rule", "rules");
        let mut label = format!("{rules} only observed for all or part of the period");
        if self.topics.contains(&Topic::Findings) {
            let events = would_be_stopped.len() as u64;
            let events = count(events, "matching event", "matching events");
            label = format!("{label}, and let {events} pass");
        }
        listed(&label, observing.iter().map(|id| (*id).to_owned()))
    }

    fn incident_concerns(&self) -> Vec<String> {
        let mut incidents = self.open_incidents();
        incidents.sort_by_key(|incident| std::cmp::Reverse(incident.summary.severity));

        let described = incidents
            .iter()
            .take(NAMED_MAX)
            .map(|incident| self.describe_incident(incident));
        let others = incidents
            .iter()
            .skip(NAMED_MAX)
            .map(|incident| incident.summary.incident_id.clone());
        described
            .chain(listed("Further incidents", others))
            .collect()
    }

    fn describe_incident(&self, incident: &Incident) -> String {
        let summary = &incident.summary;
        let mut facts = self.reached(&self.incident_reach(incident));

        let uncontained = uncontained_ns(summary, self.end_ns()).map(duration);
        facts.extend(
            uncontained.map(|time| match incident.step(IncidentStage::Contained) {
                Some(_) => format!("was marked contained after {time}"),
                None => format!("was still not marked contained after {time}"),
            }),
        );

        let missed: Vec<_> = stages(summary, self.end_ns())
            .filter(|status| status.late_ns.is_some())
            .map(|status| words(status.stage.label()))
            .collect();
        if !missed.is_empty() {
            let deadlines = count(missed.len() as u64, "deadline", "deadlines");
            facts.push(with_details(format!("missed {deadlines}"), &missed));
        }
        if incident.step(IncidentStage::Closed).is_none() {
            facts.push("was not closed".to_owned());
        }

        let about = [words(summary.severity().label()), summary.title.clone()];
        format!(
            "{} {}",
            with_details(format!("Incident {}", summary.incident_id), &about),
            facts.join("; ")
        )
    }

    fn containment_concerns(&self) -> Vec<String> {
        let has_incident = |id| {
            self.topics.contains(&Topic::Incidents)
                && self.incidents.for_containment(id).next().is_some()
        };
        let subjects = self
            .containments
            .since(self.proof.context.start.index)
            .filter(|known| !has_incident(known.summary.containment_id))
            .filter_map(|known| {
                let reached = self.reached(&self.containment_reach([known]));
                Some(with_details(target(known.subject()?), &reached))
            });

        let label = if self.topics.contains(&Topic::Incidents) {
            "Contained without an incident"
        } else {
            "Contained"
        };
        Vec::from_iter(listed(label, subjects))
    }

    /// Says what some subjects reached, and in which period.
    fn reached(&self, query: &ReachQuery<'_>) -> Vec<String> {
        let Some(reach) = self.reach_of(query) else {
            return vec!["has an unknown reach".to_owned()];
        };
        let phrase = |intro: &str, totals: &Totals, rest: &str| {
            let phrases = totals.phrases();
            (!phrases.is_empty()).then(|| format!("{intro} {}{rest}", phrases.join(" and ")))
        };

        let phrases = if self.has(Difference::ReachPeriods) {
            let period = match query.released.and_then(|it| it.released) {
                Some(at) => format!(
                    " from its first entry until the release on {}",
                    day_in_words(at.unix_ns)
                ),
                None => " from its first entry until the end of the period".to_owned(),
            };
            [
                phrase("reached at least", &reach.allowed, &period),
                phrase("of that,", &reach.despite_block, " despite a block"),
            ]
        } else {
            [
                phrase("reached at least", &reach.allowed, ""),
                phrase("despite a block reached", &reach.despite_block, ""),
            ]
        };
        phrases.into_iter().flatten().collect()
    }

    fn waiting_erasures(&self) -> Vec<String> {
        let requests = self.erasures.waiting().map(|request| {
            let day = day_in_words(request.at.unix_ns);
            format!("{} since {day} ({})", request.target, request.next_step())
        });
        Vec::from_iter(listed(
            "Erasures that were requested and not done",
            requests,
        ))
    }

    fn access_concerns(&self) -> Vec<String> {
        let with_purpose = self
            .agents
            .iter()
            .filter(|(_, agent)| !agent.access.purposes.is_empty());
        let ungranted = with_purpose.flat_map(|(id, agent)| {
            let tools = agent
                .access
                .tools
                .iter()
                .filter(|(_, uses)| uses.ungranted > 0);
            tools.map(move |(tool, uses)| {
                format!(
                    "{tool} by {id} ({})",
                    count(uses.ungranted, "call", "calls")
                )
            })
        });

        let lacks_purpose = |agent: &Agent| {
            agent.access.purposes.is_empty()
                && agent.access.tools.values().any(|uses| uses.ungranted > 0)
        };
        let is_unreviewed = |agent: &Agent| agent.needs_review() && agent.sign_off().is_none();
        [
            listed("Used without a grant", ungranted),
            self.agents_that("Agents that acted without any purpose", lacks_purpose),
            self.agents_that(
                "Agents whose access review is not signed off",
                is_unreviewed,
            ),
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    fn gap_concerns(&self) -> Vec<String> {
        let mut silences: Vec<_> = self
            .gaps
            .iter()
            .filter(|gap| gap.kind == GapKind::Silence)
            .collect();
        silences.sort_by_key(|gap| std::cmp::Reverse(gap.to_unix_ns - gap.from_unix_ns));
        let silences = silences.into_iter().map(|gap| {
            format!(
                "{} from {}",
                duration(gap.to_unix_ns - gap.from_unix_ns),
                day_in_words(gap.from_unix_ns)
            )
        });

        let others = self.gaps.iter().filter(|gap| gap.kind != GapKind::Silence);
        let mut others: Vec<_> = others.map(|gap| gap_label(gap.kind).to_owned()).collect();
        others.dedup();

        // A period of a day or less is too short for a silence.
        let is_short_and_empty = self.query.activity
            && self.proof.unproven.is_empty()
            && self.events() == 0
            && self.gaps.iter().all(|gap| gap.kind != GapKind::Silence);

        let lines = [
            is_short_and_empty.then(|| "No event was recorded in the period".to_owned()),
            listed("Nothing was recorded for", silences),
            listed("Gaps in the record", others),
        ];
        lines.into_iter().flatten().collect()
    }

    fn claim_concerns(&self) -> Vec<String> {
        let claims = self
            .approvals
            .claims
            .iter()
            .map(|claim| format!("{} in entry {}", claim.agent, claim.at.index));
        Vec::from_iter(listed(
            "Decisions on approvals that an agent reported and nobody signed",
            claims,
        ))
    }

    fn change_concerns(&self) -> Vec<String> {
        let of = |category| {
            self.changes
                .rows
                .iter()
                .filter(move |change| change.category == category && change.replaces)
        };
        let rules = of("rules").map(|change| change.at.index.to_string());
        let access =
            of("access").map(|change| format!("{} in entry {}", change.subject, change.at.index));

        let lines = [
            listed(
                "Activations that removed or changed rules, in entries",
                rules,
            ),
            listed("Grants that were changed", access),
        ];
        lines.into_iter().flatten().collect()
    }

    fn agent_concerns(&self) -> Vec<String> {
        let is_unregistered = |agent: &Agent| agent.state.is_none() && !self.lacks_earlier_log();
        let lacks_owner = |agent: &Agent| {
            let owners = [
                &agent.registration.business_owner,
                &agent.registration.technical_owner,
            ];
            agent
                .state
                .is_some_and(|state| state != AgentState::Decommissioned)
                && owners.iter().any(|owner| owner.is_empty())
        };

        let lines = [
            self.agents_that("Unregistered agents that were active", is_unregistered),
            self.agents_that("Registered agents that lack an owner", lacks_owner),
        ];
        lines.into_iter().flatten().collect()
    }

    fn agents_that(&self, label: &str, applies: impl Fn(&Agent) -> bool) -> Option<String> {
        let agents = self
            .agents
            .iter()
            .filter(|(id, agent)| !id.is_empty() && applies(agent));
        listed(label, agents.map(|(id, _)| id.to_owned()))
    }
}

fn with_details(text: String, details: &[String]) -> String {
    if details.is_empty() {
        text
    } else {
        format!("{text} ({})", details.join(", "))
    }
}

/// Names the first few, and counts the rest; `None` if there are none.
fn listed(label: &str, names: impl IntoIterator<Item = String>) -> Option<String> {
    let mut names = names.into_iter();
    let first: Vec<_> = names.by_ref().take(NAMED_MAX).collect();
    let more = match names.count() {
        0 => String::new(),
        more => format!(" and {} more", grouped(more as u64)),
    };
    (!first.is_empty()).then(|| format!("{label}: {}{more}", first.join(", ")))
}
