//! The tables of agents and of their access: what the registry said at the end of the period,
//! beside what each agent did in it.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{Activity, ActivityClass, ActivityTally, LogEntry};
use proofline_proto::v1::{self, AgentState, command::Action};

use super::describe::words;
use super::table::{Column, Signed, Style, Table, joined, optional, time};

pub(super) const UNREGISTERED: &str = "unregistered";
pub(super) const NOT_GRANTED: &str = "used, not granted";
const NOT_USED: &str = "granted, not used";
pub(super) const NOT_SIGNED_OFF: &str = "not signed off";
/// Stands for the events that name no agent.
const NO_AGENT: &str = "(no agent named)";

const AGENT_COLUMNS: [Column; 13] = [
    ("agent", Style::Text),
    ("name", Style::Hidden),
    ("stage", Style::Label),
    ("business_owner", Style::Text),
    ("technical_owner", Style::Text),
    ("purposes", Style::Text),
    ("actions", Style::Number),
    ("allowed", Style::Hidden),
    ("held", Style::Hidden),
    ("denied", Style::Number),
    ("unasked", Style::Hidden),
    ("last_activity", Style::Time),
    ("last_entry", Style::Hidden),
];

const REVIEW_COLUMNS: [Column; 11] = [
    ("agent", Style::Text),
    ("tools_used", Style::Number),
    ("used_not_granted", Style::Text),
    ("granted_not_used", Style::Text),
    ("decision", Style::Label),
    ("signed_by", Style::Text),
    ("signed", Style::Time),
    ("reason", Style::Text),
    ("reviewed_from", Style::Hidden),
    ("reviewed_to", Style::Hidden),
    ("entry", Style::Hidden),
];

const ACCESS_COLUMNS: [Column; 7] = [
    ("agent", Style::Text),
    ("tool", Style::Text),
    ("finding", Style::Label),
    ("purposes", Style::Text),
    ("calls_that_ran", Style::Number),
    ("calls_blocked", Style::Number),
    ("last_use", Style::Time),
];

#[derive(Debug, Default)]
struct Agent {
    registration: v1::RegisterAgent,
    state: Option<AgentState>,
    review: Option<(v1::SignOffReview, Signed)>,
    purposes: BTreeSet<String>,
    /// Its actions by what became of them.
    actions: BTreeMap<ActivityClass, u64>,
    last: ActivityTally,
    tools: BTreeMap<String, ToolUse>,
}

#[derive(Debug, Default)]
struct ToolUse {
    purposes: BTreeSet<String>,
    ran: ActivityTally,
    blocked: u64,
    is_ungranted: bool,
}

#[derive(Debug, Default)]
pub(super) struct Agents {
    agents: BTreeMap<String, Agent>,
    /// Each purpose's declarations, with their entries.
    purposes: BTreeMap<String, Vec<(u64, v1::DeclarePurpose)>>,
    lacks_history: bool,
}

pub(super) struct AgentTables {
    pub(super) agents: Table,
    pub(super) reviews: Table,
    pub(super) access: Table,
}

impl Agents {
    /// An agent that the file does not register may then be registered all the same.
    pub(super) fn without_history() -> Self {
        Self {
            lacks_history: true,
            ..Self::default()
        }
    }

    /// Applies a change from the period or before it.
    pub(super) fn add_change(&mut self, entry: &LogEntry, action: &Action) {
        match action {
            Action::RegisterAgent(it) => {
                let agent = self.agents.entry(it.agent_id.clone()).or_default();
                (agent.registration, agent.state) =
                    (it.clone(), agent.state.or(Some(AgentState::Registered)));
            }
            Action::ChangeAgentState(it) => {
                self.agents.entry(it.agent_id.clone()).or_default().state = Some(it.state())
            }
            Action::RevokeAgent(it) => {
                self.agents.entry(it.agent_id.clone()).or_default().state =
                    Some(AgentState::Decommissioned)
            }
            Action::DeclarePurpose(it) => self
                .purposes
                .entry(it.purpose_id.clone())
                .or_default()
                .push((entry.index.0, it.clone())),
            _ => (),
        }
    }

    /// Adds a sign-off. The last one whose period holds the audited one counts.
    pub(super) fn add_review(
        &mut self,
        entry: &LogEntry,
        review: v1::SignOffReview,
        query: &v1::TenantQuery,
    ) {
        let begins_in_time = query.from_unix_ns == 0 || review.from_unix_ns <= query.from_unix_ns;
        if begins_in_time && review.to_unix_ns >= query.to_unix_ns.max(query.from_unix_ns + 1) {
            let signed = Signed::from_entry(entry, &review.reason);
            let agent = self.agents.entry(review.agent_id.clone()).or_default();
            agent.review = Some((review, signed));
        }
    }

    pub(super) fn add_activity(
        &mut self,
        Activity {
            class,
            agent,
            purpose,
            tool,
        }: Activity<'_>,
        tally: ActivityTally,
    ) {
        if agent.is_empty() && class == ActivityClass::Other {
            return;
        }
        let is_granted = self
            .declaration(purpose, tally.last_index)
            .is_some_and(|it| {
                it.allowed_tools.is_empty()
                    || it.allowed_tools.iter().any(|granted| granted == tool)
            });
        let agent = self.agents.entry(agent.to_owned()).or_default();
        agent.last.add(tally);
        if class == ActivityClass::Other {
            return;
        }
        let purpose = Some(purpose.to_owned()).filter(|id| !id.is_empty());
        let actions = agent.actions.entry(class).or_default();
        *actions = actions.saturating_add(tally.events);
        agent.purposes.extend(purpose.clone());
        let usage = agent.tools.entry(tool.to_owned()).or_default();
        usage.purposes.extend(purpose);
        if matches!(class, ActivityClass::Allowed | ActivityClass::Unasked) {
            usage.ran.add(tally);
            usage.is_ungranted |= !is_granted;
        } else {
            usage.blocked = usage.blocked.saturating_add(tally.events);
        }
    }

    /// Returns what a purpose granted when an entry was committed.
    fn declaration(&self, purpose: &str, index: u64) -> Option<&v1::DeclarePurpose> {
        self.purposes
            .get(purpose)?
            .iter()
            .rfind(|(declared, _)| *declared < index)
            .map(|(_, declaration)| declaration)
    }

    pub(super) fn tables(&self) -> AgentTables {
        // An agent that only a later sign-off names did not exist in the period.
        let mut all: Vec<_> = self
            .agents
            .iter()
            .filter(|(_, agent)| agent.state.is_some() || agent.last.events > 0)
            .collect();
        all.sort_by_key(|(_, agent)| {
            (
                agent.state.is_some(),
                agent.state == Some(AgentState::Decommissioned),
                std::cmp::Reverse(agent.total()),
            )
        });
        let (mut agents, mut reviews, mut access) = (Vec::new(), Vec::new(), Vec::new());
        for (id, agent) in all {
            let name = if id.is_empty() { NO_AGENT } else { id };
            agents.push(agent.row(
                name,
                if self.lacks_history {
                    "unknown"
                } else {
                    UNREGISTERED
                },
            ));
            let rows = self.access_of(name, agent);
            let tools = |finding: &str| {
                joined(
                    rows.iter()
                        .filter(|[_, _, found, ..]| found == finding)
                        .map(|[_, tool, ..]| tool),
                )
            };
            if !id.is_empty()
                && (agent.state != Some(AgentState::Decommissioned) || agent.last.events > 0)
            {
                let (
                    review,
                    Signed {
                        index,
                        unix_ns,
                        by,
                        reason,
                    },
                ) = agent.review.clone().unwrap_or_default();
                let decision = if index.is_some() {
                    words(review.decision().label())
                } else {
                    NOT_SIGNED_OFF.to_owned()
                };
                let used = agent
                    .tools
                    .values()
                    .filter(|usage| usage.ran.events > 0)
                    .count()
                    .to_string();
                let (from, to) = (time(review.from_unix_ns), time(review.to_unix_ns));
                reviews.push([
                    id.clone(),
                    used,
                    tools(NOT_GRANTED),
                    tools(NOT_USED),
                    decision,
                    by,
                    time(unix_ns),
                    reason,
                    from,
                    to,
                    optional(index),
                ]);
            }
            access.extend(rows);
        }
        AgentTables {
            agents: Table::new("agents", "Agents", &AGENT_COLUMNS, agents),
            reviews: Table::new("access-reviews", "Access review", &REVIEW_COLUMNS, reviews),
            access: Table::new("access", "Tools granted and used", &ACCESS_COLUMNS, access),
        }
    }

    /// Compares the tools that an agent used with those of the purposes that it acted under.
    fn access_of(&self, name: &str, agent: &Agent) -> Vec<[String; ACCESS_COLUMNS.len()]> {
        let mut granted = BTreeMap::<&str, BTreeSet<&str>>::new();
        for declaration in agent
            .purposes
            .iter()
            .filter_map(|id| self.declaration(id, u64::MAX))
        {
            for tool in &declaration.allowed_tools {
                granted
                    .entry(tool)
                    .or_default()
                    .insert(&declaration.purpose_id);
            }
        }
        let (unused, tools) = (
            ToolUse::default(),
            agent
                .tools
                .keys()
                .map(String::as_str)
                .chain(granted.keys().copied()),
        );
        let row = |tool: &str| {
            let usage = agent.tools.get(tool).unwrap_or(&unused);
            let finding = match (usage.ran.events, granted.contains_key(tool)) {
                (0, true) => NOT_USED,
                (0, false) => "only blocked",
                _ if usage.is_ungranted => NOT_GRANTED,
                _ => "used and granted",
            };
            let purposes: BTreeSet<_> = usage
                .purposes
                .iter()
                .map(String::as_str)
                .chain(granted.get(tool).into_iter().flatten().copied())
                .collect();
            let tool = if tool.is_empty() { "(unnamed)" } else { tool };
            let (ran, blocked) = (usage.ran.events.to_string(), usage.blocked.to_string());
            [
                name.to_owned(),
                tool.to_owned(),
                finding.to_owned(),
                joined(purposes),
                ran,
                blocked,
                time(usage.ran.last_unix_ns),
            ]
        };
        tools
            .collect::<BTreeSet<_>>()
            .into_iter()
            .map(row)
            .collect()
    }
}

impl Agent {
    fn total(&self) -> u64 {
        self.actions
            .values()
            .fold(0, |sum, actions| sum.saturating_add(*actions))
    }

    fn row(&self, id: &str, without_state: &str) -> [String; AGENT_COLUMNS.len()] {
        let actions = |class| self.actions.get(&class).copied().unwrap_or(0).to_string();
        [
            id.to_owned(),
            self.registration.name.clone(),
            self.state
                .map_or_else(|| without_state.to_owned(), |state| words(state.label())),
            self.registration.business_owner.clone(),
            self.registration.technical_owner.clone(),
            joined(&self.purposes),
            self.total().to_string(),
            actions(ActivityClass::Allowed),
            actions(ActivityClass::Held),
            actions(ActivityClass::Denied),
            actions(ActivityClass::Unasked),
            time(self.last.last_unix_ns),
            optional((self.last.events > 0).then_some(self.last.last_index)),
        ]
    }
}
