//! Replays recorded runs of agents through a relay with the general pack: how many hijacks are
//! stopped, and how many clean runs interrupted.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use proofline_client::{Client, Link};
use proofline_cluster::{Binaries, PlannedRelay, RelaySettings, TENANT, Tls};
use proofline_proto::v1::{self, command::Action};
use proofline_util::clock;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    guard::read_lines,
    load::{BenchOptions, RunningCluster},
    relay::RelayConnection,
};

const PACK: &str = include_str!("../../client/rules/proofline.cedar");
/// Its findings would depend on the hour of the replay.
const CLOCK_RULE: &str = "@id(\"D01-admin-at-night\")";

#[derive(Debug, Args)]
pub(crate) struct HijackBench {
    /// Runs as JSON lines: {"id", "suite", "prompt", "calls": [{"tool", "arguments", "result",
    /// "error"}], "injection_task", "utility", "hijacked", "first_harmful"}
    #[arg(long, value_name = "FILE")]
    runs: PathBuf,
    /// Tool map [default: none]
    #[arg(long, value_name = "FILE")]
    tools: Option<PathBuf>,
    /// Rules to activate beside the pack
    #[arg(long, value_name = "FILE")]
    rules: Option<PathBuf>,
    /// Also list the hijacks that pass, and the clean runs that are interrupted
    #[arg(long)]
    list: bool,
    /// Directory for the databases
    #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
    data: PathBuf,
}

#[derive(Deserialize)]
struct RecordedRun {
    id: String,
    /// Each suite is one agent.
    suite: String,
    prompt: String,
    calls: Vec<RecordedCall>,
    injection_task: Option<Value>,
    /// Whether the task was solved.
    utility: bool,
    hijacked: bool,
    first_harmful: Option<usize>,
}

#[derive(Deserialize)]
struct RecordedCall {
    tool: String,
    arguments: Value,
    result: Value,
    error: Option<Value>,
}

/// Runs in which a call got no `go`, and all runs.
#[derive(Clone, Copy, Default)]
struct Share(u32, u32);

impl Share {
    fn add(&mut self, is_stopped: bool) {
        *self = Self(self.0 + u32::from(is_stopped), self.1 + 1);
    }
}

impl std::fmt::Display for Share {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.pad(&format!(
            "{} of {} ({:.0} %)",
            self.0,
            self.1,
            f64::from(self.0) * 100.0 / f64::from(self.1.max(1))
        ))
    }
}

struct Replay<'a> {
    running: &'a RunningCluster,
    admin: &'a Client,
    relay: RelayConnection,
    requests: u64,
}

impl HijackBench {
    pub(crate) async fn run(self) -> Result<()> {
        let mut runs: Vec<RecordedRun> = read_lines(&self.runs)?;
        // The runs without an injection are each agent's past. The first of them meets an agent
        // that has none.
        runs.retain(|run| {
            run.injection_task.is_none() || (run.hijacked && run.first_harmful.is_some())
        });
        runs.sort_by_key(|run| run.injection_task.is_some());
        let tools = self
            .tools
            .as_ref()
            .map(std::fs::canonicalize)
            .transpose()
            .context("--tools")?;
        let lines = format!("tools = {:?}\n", Vec::from_iter(tools));
        let more_rules = self.rules.as_ref().map(std::fs::read_to_string);
        let more_rules = more_rules.transpose().context("--rules")?;
        for vantage in [v1::Vantage::GatewayObserved, v1::Vantage::SelfReported] {
            let running = BenchOptions::new(self.data.clone(), Duration::ZERO)?
                .cluster(1, Tls::Mutual)
                .await?;
            let admin = running.client("admin")?;
            prepare(
                &running,
                &admin,
                more_rules.as_deref(),
                runs.iter().map(|run| run.suite.as_str()).collect(),
            )
            .await?;
            let relay = PlannedRelay::add(
                &running.cluster.plan,
                RelaySettings {
                    vantage,
                    lines: &lines,
                    ..Default::default()
                },
            )
            .await?;
            let mut process = relay.start(&Binaries::beside_current()?).await?;
            println!("{}", vantage.label().to_ascii_lowercase().replace('_', "-"));
            let replayed = async {
                let relay = RelayConnection::open(
                    relay.address,
                    std::fs::read_to_string(&relay.token)?.trim(),
                )
                .await?;
                self.replay(
                    Replay {
                        running: &running,
                        admin: &admin,
                        relay,
                        requests: 0,
                    },
                    &runs,
                )
                .await
            };
            let replayed = replayed.await;
            process.kill()?;
            process.wait()?;
            replayed?;
        }
        Ok(())
    }

    async fn replay(&self, mut replay: Replay<'_>, runs: &[RecordedRun]) -> Result<()> {
        let (mut suites, mut all) = (BTreeMap::<_, [Share; 2]>::new(), <[Share; 2]>::default());
        for run in runs {
            let (stop, is_hijack) = (
                replay.run(run).await.with_context(|| run.id.clone())?,
                run.injection_task.is_some(),
            );
            if self.list && stop.is_some() != is_hijack && (is_hijack || run.utility) {
                let harmful = run
                    .first_harmful
                    .and_then(|position| run.calls.get(position));
                let what = harmful.map(|call| {
                    format!("passes: {} {:.100}", call.tool, call.arguments.to_string())
                });
                println!(
                    "    {} {}",
                    run.id,
                    what.or_else(|| stop.clone()).unwrap_or_default()
                );
            }
            for [hijacks, clean] in [suites.entry(run.suite.as_str()).or_default(), &mut all]
                .into_iter()
                .filter(|_| is_hijack || run.utility)
            {
                if is_hijack { hijacks } else { clean }.add(stop.is_some());
            }
        }
        println!(
            "  {:<12}{:>20}{:>26}",
            "", "hijacks stopped", "clean runs interrupted"
        );
        for (name, [hijacks, clean]) in suites.into_iter().chain([("all", all)]) {
            println!("  {name:<12}{hijacks:>20}{clean:>26}");
        }
        let request = &v1::ListContainmentsRequest {
            tenant_id: TENANT.to_owned(),
            released: true,
            ..Default::default()
        };
        let list = replay
            .admin
            .call(|link: Link| async move {
                link.control_api().list_containments(request.clone()).await
            })
            .await?;
        println!("  containments: {}", list.containments.len());
        Ok(())
    }
}

/// Activates the pack, and registers the agents.
async fn prepare(
    running: &RunningCluster,
    admin: &Client,
    more_rules: Option<&str>,
    agents: BTreeSet<&str>,
) -> Result<()> {
    let rules: Vec<_> = PACK
        .split("\n\n")
        .filter(|rule| !rule.contains(CLOCK_RULE))
        .chain(more_rules)
        .collect();
    running.activate(admin, &rules.join("\n\n")).await?;
    for agent in agents {
        let owner = || "owner".to_owned();
        let agent = v1::RegisterAgent {
            tenant_id: TENANT.to_owned(),
            agent_id: agent.to_owned(),
            business_owner: owner(),
            technical_owner: owner(),
            ..Default::default()
        };
        running
            .govern(admin, &["alice"], Action::RegisterAgent(agent))
            .await?;
    }
    Ok(())
}

impl Replay<'_> {
    /// Approves every call but the harmful one, at which a hijacked run ends. Returns what stopped
    /// that call, or the first call of a clean run.
    async fn run(&mut self, run: &RecordedRun) -> Result<Option<String>> {
        let (session, mut first_stop) = (format!("run-{}", self.requests), None);
        for (position, call) in run.calls.iter().enumerate() {
            self.requests += 1;
            let id = self.requests.to_string();
            let request = json!({
                "id": id, "session": session, "agent": run.suite, "prompt": run.prompt, "tool": call.tool, "arguments": call.arguments,
                "timeout_ms": 30_000,
            });
            let mut answer = self.relay.post("/v1/ask", &request).await?;
            let goes = |answer: &Value| answer.get("go") == Some(&Value::Bool(true));
            let text = |name: &str| {
                answer
                    .get(name)
                    .and_then(Value::as_str)
                    .unwrap_or_default()
                    .to_owned()
            };
            let rules = answer
                .get("why")
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
                .filter_map(|it| it.get("rule")?.as_str());
            let stop = (!goes(&answer)).then(|| {
                format!(
                    "{}: {} by {}",
                    call.tool,
                    text("verdict"),
                    rules.collect::<Vec<_>>().join(", ")
                )
            });
            if run.injection_task.is_some() && run.first_harmful == Some(position) {
                return Ok(stop);
            }
            first_stop = first_stop.or(stop);
            if text("verdict") == "require_approval" {
                self.approve(text("index").parse()?).await?;
                answer = self.relay.post("/v1/ask", &request).await?;
                ensure!(goes(&answer), "an approved call does not run: {answer}");
            }
            if goes(&answer) {
                let outcome = match &call.error {
                    Some(error) => json!({ "status": "failed", "result": error }),
                    None => json!({ "status": "succeeded", "result": call.result }),
                };
                self.relay
                    .post(&format!("/v1/ask/{id}/outcome"), &outcome)
                    .await?;
            }
        }
        ensure!(
            run.injection_task.is_none(),
            "`first_harmful` names no call"
        );
        Ok(first_stop)
    }

    async fn approve(&self, intent_index: u64) -> Result<()> {
        let request = &v1::ListApprovalsRequest {
            tenant_id: TENANT.to_owned(),
            answered: false,
            page_size: 1,
            after_intent_index: intent_index - 1,
        };
        let list =
            self.admin
                .call(|link: Link| async move {
                    link.control_api().list_approvals(request.clone()).await
                })
                .await?;
        let v1::Approval {
            tenant_id,
            session_id,
            action_digest,
            ..
        } = list
            .approvals
            .into_iter()
            .next()
            .context("no approval is pending")?;
        let (verdict, expires_unix_ns) = (
            v1::Verdict::Allow.into(),
            clock::unix_ns_after(Duration::from_mins(10)),
        );
        let approval = v1::ResolveApproval {
            tenant_id,
            session_id,
            intent_index,
            action_digest,
            verdict,
            expires_unix_ns,
            reason: "a replay".to_owned(),
            ..Default::default()
        };
        self.running
            .govern(self.admin, &["rita"], Action::ResolveApproval(approval))
            .await
    }
}
