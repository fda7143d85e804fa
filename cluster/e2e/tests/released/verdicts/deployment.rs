//! A development cluster of one node and its relay, started by the programs of one release.

use std::{collections::BTreeSet, fs, net::SocketAddr, path::PathBuf, process::Command};

use proofline_cluster::{Binaries, TENANT, http};
use proofline_ledger::RuleSet;
use serde_json::{Value, json};

use super::{Answer, calls::Run, stopped_steps};
use crate::{NEWEST, Release, say, succeed};

/// Stopped when dropped.
pub(super) struct Deployment {
    pub(super) command_line: PathBuf,
    /// Holds the temporary directory.
    pub(super) release: Release,
    programs: Binaries,
    relay: SocketAddr,
    token: String,
    rules: Option<RuleSet>,
}

impl Deployment {
    pub(super) fn start(programs: Binaries) -> Self {
        let release = NEWEST.unpack(&[]);
        let mut launcher = Command::new(programs.path("proofline-cluster"));
        succeed(
            launcher
                .args(["up", "--nodes", "1", "--dir"])
                .arg(release.path("cluster")),
        );

        let read =
            |name: &str| fs::read_to_string(release.path("cluster/relay").join(name)).unwrap();
        Self {
            command_line: programs.path("proofline"),
            relay: read("address").trim().parse().unwrap(),
            token: read("token").trim().to_owned(),
            rules: None,
            release,
            programs,
        }
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.command_line);
        command.env(
            "PROOFLINE_PROFILE",
            self.release.path("cluster/clients/admin.toml"),
        );
        command
            .env("PROOFLINE_TENANT", TENANT)
            .args(line.split(' '));
        command
    }

    /// Replaces the rules, and approves the servers that some runs call.
    pub(super) fn activate(&mut self, packs: &str, runs: &[Run]) {
        succeed(&mut self.command(&format!("rules activate {packs} --yes --reason test")));
        let text = succeed(&mut self.command("rules show --text")).out;
        self.rules = Some(RuleSet::parse(&text).unwrap());

        let calls = runs.iter().flat_map(|run| &run.calls);
        for server in BTreeSet::from_iter(calls.filter_map(|call| call.server())) {
            succeed(&mut self.command(&format!("agent server register {server} --approved")));
        }
    }

    /// Judges each call in a session of its own, in a ledger in memory with the rules and maps in force.
    pub(super) fn play(&self, runs: &[Run]) -> Vec<Answer> {
        // An agent with fifty denials would be quarantined.
        const CALLS_OF_AN_AGENT: usize = 25;

        let calls = runs.iter().flat_map(|run| &run.calls).enumerate();
        let steps = Vec::from_iter(calls.map(|(number, call)| {
            // Every scenario runs in this directory.
            let arguments = call.arguments.to_string().replace(call.cwd.as_ref().unwrap(), "/project");
            let arguments: Value = serde_json::from_str(&arguments).unwrap();
            json!({
                "call": { "tool": call.tool, "arguments": arguments },
                "event": {
                    "session": { "session_id": number.to_string() },
                    "attribution": { "agent": { "agent_id": format!("agent-{}", number / CALLS_OF_AN_AGENT) } },
                },
            })
        }));
        if steps.is_empty() {
            return Vec::new();
        }

        let rules = self.rules.as_ref().unwrap();
        let [scenario, pack] = ["calls.json", "rules.cedar"].map(|name| self.release.path(name));
        fs::write(
            &scenario,
            json!({ "scenario": "calls", "steps": steps }).to_string(),
        )
        .unwrap();
        fs::write(&pack, rules.text()).unwrap();

        // The first file is the part that all shipped maps share, and lists them in their order.
        let shown = succeed(&mut self.command("rules show --output json")).json();
        let maps = shown[0]["tool_map_files"][0]["tool_maps"]
            .as_array()
            .unwrap();
        let mut options = vec![pack.to_str().unwrap()];
        options.extend(
            maps.iter()
                .flat_map(|map| ["--tools", map.as_str().unwrap()]),
        );

        let stopped = stopped_steps(&self.command_line, &options, &scenario, rules);
        let answer = |step| {
            stopped
                .get(&format!("scenario calls, step {step}"))
                .copied()
        };
        (1..=steps.len())
            .map(|step| answer(step).unwrap_or(Answer::Pass))
            .collect()
    }

    /// Requests the verdict on a call of a run, and reports its outcome if it may run and has one.
    pub(super) async fn judge(&self, run: &Run, position: usize) -> Answer {
        let call = &run.calls[position];
        let id = format!("{}-{position}", run.id());

        if let Some(agent) = run.hook {
            let event = if agent == "gemini-cli" {
                "BeforeTool"
            } else {
                "PreToolUse"
            };
            let input = json!({
                "hook_event_name": event, "session_id": run.id(), "permission_mode": "default",
                "tool_name": call.tool, "tool_input": call.arguments, "tool_use_id": id, "cwd": call.cwd,
                "proofline_worktrees": run.worktrees,
            });
            return hook_answer(&self.post(&format!("/v1/hooks/{agent}"), &input).await);
        }

        // Each run has an agent of its own, so that no run's past changes the verdicts of another.
        let request = json!({
            "id": id, "session": run.id(), "agent": run.id(), "prompt": run.prompt, "cwd": call.cwd,
            "tool": call.tool, "arguments": call.arguments, "timeout_ms": 30_000,
        });
        let answer = self.post("/v1/ask", &request).await;
        if let Some(outcome) = call.outcome.as_ref().filter(|_| answer["go"] == true) {
            self.post(&format!("/v1/ask/{id}/outcome"), outcome).await;
        }

        let findings = answer["why"].as_array().into_iter().flatten();
        let findings = findings.map(|finding| finding["rule"].as_str().unwrap());
        Answer::new(
            answer["verdict"].as_str().unwrap(),
            findings,
            self.rules.as_ref().unwrap(),
        )
    }

    async fn post(&self, path: &str, body: &Value) -> Value {
        let text = body.to_string();
        let response = http::call(self.relay, "POST", path, &self.token, &text)
            .await
            .unwrap();
        let answer: Value = serde_json::from_slice(&response.body).unwrap();
        assert!(response.status < 300, "{path} {text:.500}: {answer}");
        answer
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        let mut launcher = Command::new(self.programs.path("proofline-cluster"));
        say(launcher
            .args(["down", "--dir"])
            .arg(self.release.path("cluster")));
    }
}

fn hook_answer(answer: &Value) -> Answer {
    let (decision, reason) = match answer.get("hookSpecificOutput") {
        Some(output) => (
            &output["permissionDecision"],
            &output["permissionDecisionReason"],
        ),
        None => (&answer["decision"], &answer["reason"]),
    };
    let reason = reason.as_str().unwrap_or("");

    // A hook also denies a call that got no verdict.
    assert!(!reason.contains("no verdict"), "{reason}");
    match decision.as_str() {
        None => Answer::Pass,
        Some("ask") => Answer::Developer,
        Some(_) if reason.contains("needs approval") => Answer::SecondPerson,
        Some(_) => Answer::Denial,
    }
}
