//! The figures of an audit, and what in them needs attention.

use proofline_proofs::{Activity, ActivityClass};

use super::agents::{NOT_GRANTED, NOT_SIGNED_OFF, UNREGISTERED};
use super::approvals::{APPROVED, REFUSED, UNANSWERED, WITHDRAWN};
use super::calls::DENIED;
use super::contents::Audit;
use super::control::Topic;
use super::describe::grouped;
use super::responses::{BY_RULE, duration};
use super::table::{Table, joined};

/// Names in one line of what needs attention.
const NAMED_MAX: usize = 4;
/// An incident is due to be contained after this long.
const CONTAIN_WITHIN_S: u64 = 24 * 3_600;

/// One figure of an audit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Figure {
    /// What it counts.
    pub(crate) name: &'static str,
    /// The count.
    pub(crate) value: u64,
    /// Its parts. May hold any text that a collector sent: escape it before printing.
    pub(crate) detail: String,
    /// Whether the evidence proves that nothing is missing from it.
    pub(crate) is_proven: bool,
}

impl Audit {
    /// Returns one figure for each topic of the file.
    pub(crate) fn figures(&self) -> Vec<Figure> {
        let actions = self.scope.pack.then_some(Topic::Events);
        actions
            .into_iter()
            .chain(self.topics.iter().copied())
            .map(|topic| self.figure(topic))
            .collect()
    }

    pub(super) fn figure(&self, topic: Topic) -> Figure {
        let tables = &self.tables;
        let (name, value, detail) = match topic {
            Topic::Events => {
                let events = self
                    .proof
                    .activity
                    .values()
                    .fold(self.proof.other_events, |sum, tally| {
                        sum.saturating_add(tally.events)
                    });
                let counted = self.proof.activity.iter().filter(|(name, _)| {
                    Activity::parse(name).is_some_and(|it| it.class != ActivityClass::Other)
                });
                let actions = counted
                    .fold(0_u64, |sum, (_, tally)| sum.saturating_add(tally.events))
                    .max(self.proof.actions);
                (
                    "Actions",
                    actions,
                    format!("among {} events", grouped(events)),
                )
            }
            Topic::Agents => {
                let active = tables.agents.size() - tables.agents.count("last_entry", "");
                (
                    "Agents",
                    tables.agents.size(),
                    parts([
                        (active, "active"),
                        (tables.agents.count("stage", UNREGISTERED), UNREGISTERED),
                    ]),
                )
            }
            Topic::Access => {
                let (all, open) = (
                    tables.reviews.size(),
                    tables.reviews.count("decision", NOT_SIGNED_OFF),
                );
                (
                    "Access reviews signed off",
                    all - open,
                    format!("of {}", grouped(all)),
                )
            }
            Topic::Approvals => {
                let decisions = [APPROVED, REFUSED, WITHDRAWN, UNANSWERED]
                    .map(|decision| (tables.approvals.count("decision", decision), decision));
                ("Approvals", tables.approvals.size(), parts(decisions))
            }
            Topic::Refusals => {
                let late = tables
                    .refusals
                    .rows()
                    .filter(|row| row.get("verdict").contains(','))
                    .count() as u64;
                let (all, denied) = (
                    tables.refusals.size(),
                    tables.refusals.count("verdict", DENIED),
                );
                (
                    "Denied and held calls",
                    all,
                    parts([
                        (denied, DENIED),
                        (all - denied - late, "held"),
                        (late, "judged after they ran"),
                    ]),
                )
            }
            Topic::Findings => {
                let severities = ["critical", "high"]
                    .map(|severity| (tables.findings.count("severity", severity), severity));
                ("Findings", tables.findings.size(), parts(severities))
            }
            Topic::Containments => {
                let (all, by_rule) = (
                    tables.containments.size(),
                    tables.containments.count("ordered_by", BY_RULE),
                );
                let by_people = all - by_rule - tables.containments.count("ordered_by", "");
                (
                    "Containments",
                    all,
                    parts([
                        (by_rule, "by rule"),
                        (by_people, "by operator"),
                        (all - tables.containments.count("released", ""), "released"),
                    ]),
                )
            }
            Topic::Incidents => {
                let longest = tables
                    .incidents
                    .rows()
                    .filter_map(|row| row.number("seconds_to_contain"))
                    .max();
                let longest =
                    longest.map(|seconds| format!("longest time to contain {}", duration(seconds)));
                let open = Some(parts([(tables.incidents.count("closed", ""), "open")]))
                    .filter(|text| !text.is_empty());
                (
                    "Incidents",
                    tables.incidents.size(),
                    joined(open.into_iter().chain(longest)),
                )
            }
            Topic::Changes => {
                let categories = [
                    ("rules", "of rules"),
                    ("access", "of access"),
                    ("agents", "of agents"),
                ];
                let counts = categories
                    .map(|(category, label)| (tables.changes.count("category", category), label));
                let others =
                    tables.changes.size() - counts.iter().map(|(count, _)| count).sum::<u64>();
                (
                    "Changes",
                    tables.changes.size(),
                    parts(counts.into_iter().chain([(others, "other")])),
                )
            }
            Topic::Gaps => {
                let mut kinds: Vec<_> = tables.gaps.rows().map(|row| row.get("gap")).collect();
                kinds.dedup();
                ("Known gaps", tables.gaps.size(), joined(kinds))
            }
        };
        Figure {
            name,
            value,
            detail,
            is_proven: self.is_proven(topic),
        }
    }

    /// Lists what an auditor should look at first.
    pub(super) fn attention(&self) -> Vec<String> {
        let tables = &self.tables;
        let named = |table: &Table, column: &str, is_it: &dyn Fn(super::table::Row<'_>) -> bool| {
            let mut names: Vec<_> = table
                .rows()
                .filter(|row| is_it(*row))
                .map(|row| row.get(column).to_owned())
                .collect();
            names.dedup();
            names
        };
        let is_ownerless = |row: super::table::Row<'_>| {
            ![UNREGISTERED, "decommissioned"].contains(&row.get("stage"))
                && (row.get("business_owner").is_empty() || row.get("technical_owner").is_empty())
        };
        let lines = [
            (
                "Unregistered agents that were active",
                named(&tables.agents, "agent", &|row| {
                    row.get("stage") == UNREGISTERED
                }),
            ),
            (
                "Registered agents that lack an owner",
                named(&tables.agents, "agent", &is_ownerless),
            ),
            (
                "Agents that used tools which no purpose grants",
                named(&tables.access, "agent", &|row| {
                    row.get("finding") == NOT_GRANTED
                }),
            ),
            (
                "Agents whose access review is not signed off",
                named(&tables.reviews, "agent", &|row| {
                    row.get("decision") == NOT_SIGNED_OFF
                }),
            ),
            (
                "Denied calls that ran anyway, in sessions",
                named(&tables.findings, "session", &|row| {
                    row.get("rule") == "ASI10-went-on"
                }),
            ),
            (
                "Incidents that were not closed",
                named(&tables.incidents, "incident", &|row| {
                    row.get("closed").is_empty()
                }),
            ),
            (
                "Incidents that took more than 24 hours to contain",
                named(&tables.incidents, "incident", &|row| {
                    row.number("seconds_to_contain")
                        .is_some_and(|seconds| seconds > CONTAIN_WITHIN_S)
                }),
            ),
            (
                "Activations that removed or changed rules, in entries",
                named(&tables.changes, "entry", &|row| {
                    row.get("category") == "rules"
                        && ["removed:", "changed:"]
                            .iter()
                            .any(|verb| row.get("details").contains(verb))
                }),
            ),
            ("Gaps in the record", named(&tables.gaps, "gap", &|_| true)),
        ];
        let line = |(label, names): (&str, Vec<String>)| {
            let more = Some(names.len().saturating_sub(NAMED_MAX))
                .filter(|more| *more > 0)
                .map(|more| format!(" and {} more", grouped(more as u64)));
            (!names.is_empty()).then(|| {
                format!(
                    "{label}: {}{}",
                    joined(names.iter().take(NAMED_MAX)),
                    more.unwrap_or_default()
                )
            })
        };
        lines.into_iter().filter_map(line).collect()
    }
}

/// Joins the counts that are not zero, as in "3 approved, 1 refused".
fn parts<'a>(counts: impl IntoIterator<Item = (u64, &'a str)>) -> String {
    joined(
        counts
            .into_iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, label)| format!("{} {label}", grouped(count))),
    )
}
