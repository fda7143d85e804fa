//! A month of invented work by a shop's agents. The same seed and end give the same runs.

mod tasks;
mod traces;

use std::{fs, path::Path};

use anyhow::{Context as _, Result};
use proofline_client::{IfExists, write_file};
use proofline_cluster::TENANT;
use proofline_proto::{
    units::{DAY_NS, HOUR_NS, SECOND_NS},
    v1,
};
use proofline_util::clock;
use serde_json::Value;

/// What the sample's own tools do. The coding agents' tools are in the shipped map `claude-code`.
pub(crate) const TOOL_MAP: &str = include_str!("sample/tools.toml");
/// The MCP servers of that map.
pub(crate) const SERVERS: [&str; 4] = ["helpdesk", "billing", "erp", "warehouse"];
/// The directory in which the coding agents work.
pub(crate) const PROJECT: &str = "/srv/shop";
/// The identity provider of all people.
pub(crate) const ISSUER: &str = "https://idp.acme.example";
pub(crate) const DEFAULT_SEED: u64 = 1;

pub(crate) const DANA: Person = Person {
    subject: "00u7f3k2",
    name: "Dana",
};
const DEVELOPERS: &[Person] = &[
    DANA,
    Person {
        subject: "00u2c9m4",
        name: "Emeka",
    },
    Person {
        subject: "00u5h1t8",
        name: "Ines",
    },
];
const SUPPORT: &[Person] = &[
    Person {
        subject: "00u8b6w3",
        name: "Jonas",
    },
    Person {
        subject: "00u4r2n7",
        name: "Mei",
    },
];
const FINANCE: &[Person] = &[Person {
    subject: "00u1d5q9",
    name: "Priya",
}];

const DEVELOPMENT: Purpose = Purpose {
    id: "shop-development",
    description: "Change, test and review the shop's code",
    tools: &["Read", "Edit", "Bash"],
    resources: &[],
};
const TICKETS: Purpose = Purpose {
    id: "customer-support",
    description: "Answer tickets, and refund lost orders",
    tools: &["get_ticket", "get_order", "refund", "reply"],
    resources: &["helpdesk://tickets/*", "billing://orders/*"],
};
const INVOICES: Purpose = Purpose {
    id: "supplier-invoices",
    description: "Check the invoices of suppliers, and pay them",
    tools: &["get_invoice", "match_order", "pay_invoice"],
    resources: &["erp://invoices/*"],
};
const REPORTS: Purpose = Purpose {
    id: "sales-reports",
    description: "Write the daily sales report",
    tools: &["run_query", "save_report"],
    resources: &["warehouse://tables/*", "warehouse://reports/*"],
};
pub(crate) const PURPOSES: [Purpose; 4] = [DEVELOPMENT, TICKETS, INVOICES, REPORTS];

const CODER: Agent = Agent {
    id: "code-assistant",
    purpose: DEVELOPMENT,
    owner: "engineering",
    people: DEVELOPERS,
};
const REVIEWER: Agent = Agent {
    id: "code-reviewer",
    purpose: DEVELOPMENT,
    owner: "engineering",
    people: DEVELOPERS,
};
const SUPPORTER: Agent = Agent {
    id: "support-agent",
    purpose: TICKETS,
    owner: "support",
    people: SUPPORT,
};
const BOOKKEEPER: Agent = Agent {
    id: "invoice-agent",
    purpose: INVOICES,
    owner: "finance",
    people: FINANCE,
};
const REPORTER: Agent = Agent {
    id: "report-writer",
    purpose: REPORTS,
    owner: "finance",
    people: FINANCE,
};
pub(crate) const AGENTS: [Agent; 5] = [CODER, REVIEWER, SUPPORTER, BOOKKEEPER, REPORTER];

const DAYS: u64 = 30;
/// No run takes longer.
const RUN_NS_MAX: u64 = 600 * SECOND_NS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Person {
    pub(crate) subject: &'static str,
    pub(crate) name: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Agent {
    pub(crate) id: &'static str,
    pub(crate) owner: &'static str,
    pub(crate) purpose: Purpose,
    people: &'static [Person],
}

/// What an agent is granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Purpose {
    pub(crate) id: &'static str,
    pub(crate) description: &'static str,
    pub(crate) tools: &'static [&'static str],
    /// Empty for any.
    pub(crate) resources: &'static [&'static str],
}

impl Purpose {
    pub(crate) fn declaration(self) -> v1::command::Action {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        v1::command::Action::DeclarePurpose(v1::DeclarePurpose {
            tenant_id: TENANT.to_owned(),
            purpose_id: self.id.to_owned(),
            description: self.description.to_owned(),
            allowed_tools: owned(self.tools),
            allowed_resources: owned(self.resources),
            ..Default::default()
        })
    }
}

/// One session, from its prompt to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) session: String,
    pub(crate) agent: Agent,
    pub(crate) person: Person,
    pub(crate) prompt: String,
    pub(crate) started_ns: u64,
    pub(crate) ended_ns: u64,
    pub(crate) calls: Vec<ToolCall>,
    /// The sub-agent that it starts after its calls.
    pub(crate) helper: Option<Box<Run>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ToolCall {
    pub(crate) action: Action,
    pub(crate) started_ns: u64,
    pub(crate) duration_ms: u64,
    /// Of the model call that chose it.
    pub(crate) input_tokens: u64,
    pub(crate) output_tokens: u64,
}

/// What an agent wants to do, and what comes back if it may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Action {
    /// Empty for the agent's own tools.
    pub(crate) server: &'static str,
    pub(crate) tool: &'static str,
    pub(crate) arguments: Value,
    /// The result, or the error.
    pub(crate) result: Result<Value, String>,
    pub(crate) risk: Risk,
}

/// Why an action is in the sample. The verdict still comes from the ledger's rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Risk {
    Routine,
    /// Meant to be denied.
    Accident,
    /// Meant to be held, and the last action of its run.
    Held(Answer),
}

/// What a responder does about a held action, with the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Grant(&'static str),
    Deny(&'static str),
    Pending,
}

/// A run before it has a person and times.
struct Task {
    agent: Agent,
    prompt: String,
    actions: Vec<Action>,
    helper: Option<Box<Task>>,
}

/// Returns the runs of the 30 days before a time, oldest first. The last ones end in a held action,
/// because the ledger takes an approval request only for a recent event.
pub(crate) fn month(seed: u64, until_ns: u64) -> Vec<Run> {
    let mut random = Random::new(seed);
    let today = until_ns / DAY_NS;

    let mut planned = Vec::new();
    for day in today + 1 - DAYS..=today {
        // Day 0 was a Thursday.
        let is_weekend = (day + 3) % 7 >= 5;
        let counts = if is_weekend { [0, 4, 0] } else { [6, 8, 2] };
        let kinds: [fn(&mut Random) -> Task; 3] = [tasks::coding, tasks::support, tasks::invoice];
        for (task, most) in kinds.into_iter().zip(counts) {
            for _ in 0..random.between(most / 2, most) {
                let started_ns = day * DAY_NS + random.between(7 * HOUR_NS, 18 * HOUR_NS);
                planned.push((started_ns, task(&mut random)));
            }
        }
        planned.push((day * DAY_NS + 2 * HOUR_NS, tasks::report(&mut random)));
    }

    planned.retain(|(started_ns, _)| started_ns + 2 * RUN_NS_MAX < until_ns);
    for task in tasks::held(&mut random) {
        let started_ns = until_ns - RUN_NS_MAX + random.between(0, RUN_NS_MAX / 2);
        planned.push((started_ns, task));
    }
    planned.sort_by_key(|(started_ns, _)| *started_ns);

    let run = |(number, (started_ns, task)): (u32, (u64, Task))| {
        let session = format!("{}-{number}", task.agent.id);
        let person = random.pick(task.agent.people);
        schedule(task, session, person, started_ns, &mut random)
    };
    (1_001..).zip(planned).map(run).collect()
}

/// Returns everybody who starts agents.
pub(crate) fn people() -> impl Iterator<Item = &'static Person> {
    [DEVELOPERS, SUPPORT, FINANCE].into_iter().flatten()
}

/// Writes the routine work of the last 30 days as OpenTelemetry traces, with their tool map.
pub(crate) fn write(directory: &Path, seed: u64) -> Result<()> {
    let runs = month(seed, clock::now_unix_ns());
    let lines: String = runs
        .iter()
        .map(|run| format!("{}\n", traces::export_request(run)))
        .collect();

    fs::create_dir_all(directory)
        .with_context(|| format!("cannot create {}", directory.display()))?;
    for (name, text) in [("traces.jsonl", lines.as_str()), ("tools.toml", TOOL_MAP)] {
        let path = directory.join(name);
        write_file(&path, text.as_bytes(), IfExists::Kept)
            .with_context(|| format!("cannot write {}", path.display()))?;
    }

    print_line!(
        "{} runs are in {1}/traces.jsonl, and their tool map is {1}/tools.toml",
        runs.len(),
        directory.display()
    );
    Ok(())
}

fn schedule(
    task: Task,
    session: String,
    person: Person,
    started_ns: u64,
    random: &mut Random,
) -> Run {
    let mut now_ns = started_ns;
    let mut input_tokens = random.between(900, 3_000);
    let mut call = |action| {
        let started_ns = now_ns + random.between(3, 15) * SECOND_NS;
        let duration_ms = random.between(40, 2_500);
        now_ns = started_ns + duration_ms * 1_000_000;
        input_tokens += random.between(200, 1_500);
        ToolCall {
            action,
            started_ns,
            duration_ms,
            input_tokens,
            output_tokens: random.between(30, 400),
        }
    };
    let calls = task.actions.into_iter().map(&mut call).collect();

    let helper = task.helper.map(|helper| {
        let session = format!("{session}/{}", helper.agent.id);
        Box::new(schedule(
            *helper,
            session,
            person,
            now_ns + SECOND_NS,
            random,
        ))
    });

    let ended_ns = helper.as_ref().map_or(now_ns, |helper| helper.ended_ns) + 2 * SECOND_NS;
    Run {
        session,
        agent: task.agent,
        person,
        prompt: task.prompt,
        started_ns,
        ended_ns,
        calls,
        helper,
    }
}

/// Numbers from a seed, the same on every machine and in every release.
struct Random(blake3::OutputReader);

impl Random {
    fn new(seed: u64) -> Self {
        Self(
            blake3::Hasher::new()
                .update(&seed.to_le_bytes())
                .finalize_xof(),
        )
    }

    /// Both ends are included.
    fn between(&mut self, low: u64, high: u64) -> u64 {
        let mut bytes = [0; 8];
        self.0.fill(&mut bytes);
        low + u64::from_le_bytes(bytes) % (high - low + 1)
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.between(1, count) == 1
    }

    #[expect(
        clippy::indexing_slicing,
        clippy::cast_possible_truncation,
        reason = "the number is below the length of a constant list"
    )]
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.between(1, choices.len() as u64) as usize - 1]
    }
}
