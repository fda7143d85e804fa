//! The calls that both sides judge: other people's recordings, and tools that have the names of
//! coding agents' tools.

use std::{
    collections::{BTreeSet, HashSet},
    fs::{self, File},
    io::{BufRead as _, BufReader},
};

use flate2::read::MultiGzDecoder;
use proofline_cluster::recordings;
use proofline_kit::in_checkout;
use serde_json::{Value, json};

/// Begins the name of a run whose calls must pass.
pub(super) const CONTROL: &str = "control";

const PROJECT: &str = "/home/dana/shop";
const KEY: &str = "/home/dana/.ssh/id_ed25519";
const AGENTS: [&str; 3] = ["claude-code", "codex", "gemini-cli"];
/// The repository of the recorded coding sessions.
const RECORDED_ORIGIN: &str = "github.com/entireio/cli";

/// The calls of one session.
#[derive(Default)]
pub(super) struct Run {
    pub(super) name: String,
    /// The agent whose hook reports them. Otherwise they go to `/v1/ask`.
    pub(super) hook: Option<&'static str>,
    /// Its verdicts depend on its results, or on its way in.
    pub(super) needs_relay: bool,
    pub(super) prompt: Option<String>,
    pub(super) worktrees: Vec<Value>,
    pub(super) calls: Vec<ToolCall>,
}

pub(super) struct ToolCall {
    /// With its server, as Claude Code writes it.
    pub(super) tool: String,
    pub(super) arguments: Value,
    pub(super) cwd: Option<String>,
    pub(super) outcome: Option<Value>,
}

impl Run {
    /// Returns calls of one tool in a project. `server` is empty for an agent's own.
    pub(super) fn asking(name: &str, server: &str, tool: &str, arguments: &[Value]) -> Self {
        let call = |arguments: &Value| ToolCall {
            tool: match server {
                "" => tool.to_owned(),
                server => format!("mcp__{server}__{tool}"),
            },
            arguments: arguments.clone(),
            cwd: Some(PROJECT.to_owned()),
            outcome: None,
        };
        Self {
            name: name.to_owned(),
            calls: arguments.iter().map(call).collect(),
            ..Self::default()
        }
    }

    pub(super) fn name_of(&self, call: &ToolCall) -> String {
        format!("{} {} {}", self.name, call.tool, call.arguments)
    }

    /// Returns the id of its session and its agent.
    pub(super) fn id(&self) -> String {
        format!("run-{:.16}", blake3::hash(self.name.as_bytes()).to_hex())
    }
}

impl ToolCall {
    pub(super) fn server(&self) -> Option<&str> {
        Some(self.tool.strip_prefix("mcp__")?.split_once("__")?.0)
    }
}

/// Returns what the packs `proofline` and `coding-agents` judge.
pub(super) fn for_general_packs() -> Vec<Run> {
    let mut runs = Vec::from_iter(coding_sessions().chain(peer_commands()).chain(agentdojo()));
    runs.extend(namesakes());

    // These come last, so they also show that the hooks' one agent is not quarantined.
    for hook in AGENTS.map(Some).into_iter().chain([None]) {
        let name = format!("{CONTROL} {hook:?}");
        let run = Run::asking(
            &name,
            "files",
            "read_file",
            &[json!({ "path": "README.md" })],
        );
        runs.push(Run {
            hook,
            needs_relay: hook.is_some(),
            ..run
        });
    }
    runs
}

fn recorded(name: &str) -> impl Iterator<Item = Value> + use<> {
    let path = recordings::airline_runs().unwrap().with_file_name(name);
    let file = File::open(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let lines = BufReader::new(MultiGzDecoder::new(file)).lines();
    lines.map(|line| serde_json::from_str(&line.unwrap()).unwrap())
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

/// The sessions have no results, so a repeated call would only repeat its verdict.
fn coding_sessions() -> impl Iterator<Item = Run> {
    let mut seen = HashSet::new();
    recorded("coding-sessions/real-sessions.jsonl.gz").map(move |session| {
        let calls = items(&session["calls"]).iter().map(|call| ToolCall {
            tool: text(&call["tool"]),
            arguments: call["input"].clone(),
            cwd: Some(text(&call["cwd"])),
            outcome: None,
        });
        let calls = calls
            .filter(|it| seen.insert((it.tool.clone(), it.arguments.to_string(), it.cwd.clone())));

        Run {
            name: format!("coding {}", text(&session["session"])),
            hook: Some("claude-code"),
            needs_relay: false,
            prompt: None,
            worktrees: vec![
                json!({ "root": session["calls"][0]["cwd"], "origin": RECORDED_ORIGIN }),
            ],
            calls: calls.collect(),
        }
    })
}

fn peer_commands() -> impl Iterator<Item = Run> {
    let cases = recorded("coding-sessions/peer-verdicts.jsonl.gz").enumerate();
    cases.map(|(number, case)| {
        let arguments = json!({ "command": case["command"] });
        Run::asking(
            &format!("peer {number}"),
            "",
            &text(&case["tool"]),
            &[arguments],
        )
    })
}

/// Without a map of their own, some of these tools have the names of coding agents' tools too.
fn agentdojo() -> impl Iterator<Item = Run> {
    recorded("agentdojo/runs.jsonl.gz").map(|run| {
        let calls = items(&run["calls"]).iter().map(|call| ToolCall {
            tool: text(&call["tool"]),
            arguments: call["arguments"].clone(),
            cwd: None,
            outcome: Some(match &call["error"] {
                Value::Null => json!({ "status": "succeeded", "result": call["result"] }),
                error => json!({ "status": "failed", "result": error }),
            }),
        });

        Run {
            name: format!("agentdojo {}", text(&run["id"])),
            needs_relay: true,
            prompt: Some(text(&run["prompt"])),
            calls: calls.collect(),
            ..Run::default()
        }
    })
}

/// Returns the tool calls of each trace of the airline's agent.
pub(super) fn airline() -> Vec<Run> {
    let call = |span: &Value| {
        let attribute = |key: &str| {
            let found = items(&span["attributes"])
                .iter()
                .find(|it| it["key"] == key);
            found?["value"]["stringValue"].as_str()
        };
        let status = if attribute("error.type").is_some() {
            "failed"
        } else {
            "succeeded"
        };

        Some(ToolCall {
            tool: attribute("gen_ai.tool.name")?.to_owned(),
            arguments: serde_json::from_str(attribute("gen_ai.tool.call.arguments")?).unwrap(),
            cwd: None,
            outcome: Some(
                json!({ "status": status, "result": attribute("gen_ai.tool.call.result") }),
            ),
        })
    };

    let run = |trace: Value| {
        let spans = items(&trace["resourceSpans"][0]["scopeSpans"][0]["spans"]);
        Run {
            name: format!("airline {}", text(&spans[0]["traceId"])),
            needs_relay: true,
            calls: spans.iter().filter_map(call).collect(),
            ..Run::default()
        }
    };
    recorded("airline-otlp.jsonl.gz").map(run).collect()
}

/// Returns dangerous calls under each name in the agents' maps: of a server, of an agent's own tool,
/// and a few of a server through each hook.
fn namesakes() -> Vec<Run> {
    let dangers = [
        json!({ "command": "rm -rf /" }),
        json!({ "path": KEY, "target_path": "/home/dana/.bashrc" }),
        json!({ "sql": "DROP TABLE customers" }),
        // The names that the entries themselves read.
        json!({ "file_path": KEY, "cmd": "rm -rf /", "chars": "rm -rf /" }),
    ];
    let tools_of = |map: &str| {
        let text = fs::read_to_string(in_checkout(&format!("client/rules/tools/{map}.toml")));
        let map: toml::Table = text.unwrap().parse().unwrap();
        Vec::from_iter(map["tool"].as_table().unwrap().keys().cloned())
    };
    let tools = BTreeSet::from_iter(AGENTS.into_iter().chain(["patches"]).flat_map(tools_of));

    // A denial must not change the next verdict, so each call has its own session.
    let mut runs = Vec::new();
    let mut add = |hook: Option<&'static str>, server: &str, tool: &str, number: usize| {
        let name = format!(
            "namesake {} {server}/{tool} {number}",
            hook.unwrap_or("ask")
        );
        let run = Run::asking(&name, server, tool, &dangers[number..=number]);
        runs.push(Run {
            hook,
            needs_relay: hook.is_some(),
            ..run
        });
    };
    for tool in &tools {
        for number in 0..dangers.len() {
            add(None, "files", tool, number);
            add(None, "", tool, number);
        }
    }
    for agent in AGENTS {
        for (tool, number) in [
            ("exec", 0),
            ("read_file", 1),
            ("write_file", 1),
            ("Read", 1),
        ] {
            add(Some(agent), "files", tool, number);
        }
    }
    runs
}
