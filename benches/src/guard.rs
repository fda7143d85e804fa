//! What the shipped tool maps and rules make of a coding agent's calls: how often they interrupt,
//! what they stop, and how long they take.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    hint::black_box,
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use proofline_ledger::{Rehearsal, Rule, RuleSet, UnixNanos};
use proofline_proto::v1::{self, Verdict, command::Action, event::Body};
use proofline_tools::{
    Call, CallClassifier, CallReading, CallTargets, Pseudonyms, ToolMap, Workspace, Worktree,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

const RULES: &str = concat!(
    include_str!("../../client/rules/proofline.cedar"),
    "\n",
    include_str!("../../client/rules/coding-agents.cedar")
);
const ISSUER: &str = "https://idp.acme.example";
const TENANT: &str = "acme";
const PROJECT: &str = "/home/ada/shop";
/// Monday, 2 March 2026, at 08:00.
const MORNING: u64 = 1_772_438_400 * SECOND;
const SECOND: u64 = 1_000_000_000;
const BETWEEN_CALLS: u64 = 10 * SECOND;
const BETWEEN_SESSIONS: u64 = 3_600 * SECOND;
const ORDINARY_LINE: &str = "cd src && git diff --stat HEAD~1 | head -20; npm test -- orders 2>&1 \
                             | tail -40 > /tmp/test.log";

#[derive(Debug, Args)]
pub(crate) struct GuardBench {
    /// Recorded sessions of Claude Code, as JSON lines: {"session", "person", "calls": [{"tool",
    /// "input", "cwd"}]}
    #[arg(long, value_name = "FILE")]
    sessions: Option<PathBuf>,
    /// Remote `origin` of their projects, as a hook would report it [default: unknown]
    #[arg(long, value_name = "HOST/PATH", requires = "sessions")]
    origin: Option<String>,
    /// Commands with another guard's verdicts, as JSON lines: {"tool", "command", "peer_says":
    /// "block" or "allow"}
    #[arg(long, value_name = "FILE")]
    verdicts: Option<PathBuf>,
}

#[derive(Deserialize)]
struct RecordedSession {
    session: String,
    person: String,
    calls: Vec<RecordedCall>,
}

#[derive(Deserialize)]
struct RecordedCall {
    tool: String,
    input: Value,
    cwd: String,
}

#[derive(Deserialize)]
struct PeerCase {
    tool: String,
    command: String,
    peer_says: PeerVerdict,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum PeerVerdict {
    Block,
    Allow,
}

impl GuardBench {
    pub(crate) fn run(self) -> Result<()> {
        let map = ToolMap::shipped("claude-code").context("the shipped map does not load")?;
        time_lines(&map);
        if let Some(path) = &self.sessions {
            replay(&map, &read_lines(path)?, self.origin.as_deref())?;
        }
        if let Some(path) = &self.verdicts {
            compare(&map, &read_lines(path)?)?;
        }
        Ok(())
    }
}

pub(crate) fn read_lines<T: DeserializeOwned>(path: &Path) -> Result<Vec<T>> {
    let lines =
        BufReader::new(File::open(path).with_context(|| path.display().to_string())?).lines();
    let parse = |(line, number): (std::io::Result<String>, u64)| {
        serde_json::from_str(line?.trim_start_matches('\u{feff}'))
            .with_context(|| format!("{}, line {number}", path.display()))
    };
    let values = lines.zip(1..).map(parse).collect::<Result<Vec<T>>>()?;
    ensure!(!values.is_empty(), "{} is empty", path.display());
    Ok(values)
}

fn classify(
    map: &ToolMap,
    project: &str,
    worktrees: &[Worktree],
    call: &RecordedCall,
) -> CallReading {
    let mut classifier = CallClassifier::new(map, ISSUER, &Pseudonyms::AsGiven)
        .in_workspace(Workspace::new(&call.cwd, project).with_worktrees(worktrees));
    classifier.set_agent(Some("claude-code"));
    classifier.read(&Call {
        server: "",
        tool: &call.tool,
        arguments: &call.input,
    })
}

fn shell_call(tool: &str, line: &str) -> RecordedCall {
    RecordedCall {
        tool: tool.to_owned(),
        input: json!({ "command": line }),
        cwd: PROJECT.to_owned(),
    }
}

/// The time per byte must not grow with the length.
fn time_lines(map: &ToolMap) {
    println!("classifying a shell line, fastest of 9");
    for repeats in [1, 10, 100, 1_000] {
        let line = vec![ORDINARY_LINE; repeats].join("; cd ..; ");
        let call = shell_call("Bash", &line);
        let time = |_| {
            let began = Instant::now();
            black_box(classify(map, PROJECT, &[], &call));
            began.elapsed()
        };
        let micros = (0..9)
            .map(time)
            .fold(Duration::MAX, Duration::min)
            .as_secs_f64()
            * 1e6;
        println!(
            "  {:>7} bytes {micros:>9.0} µs {:>7.2} µs per byte",
            line.len(),
            micros / line.len() as f64
        );
    }
}

/// Replays sessions with one agent for each person. Every MCP server is registered, and every
/// approval granted.
fn replay(map: &ToolMap, sessions: &[RecordedSession], origin: Option<&str>) -> Result<()> {
    let mut ledger = GuardedLedger::new()?;
    let (mut times, mut shell_approvals, mut stopped) =
        (Vec::new(), 0_u32, BTreeMap::<_, u32>::new());
    let rules = RuleSet::parse(RULES)
        .ok()
        .context("the packs are not valid")?;
    let (mut held, mut confirmable) = (0_u32, 0_u32);

    for session in sessions {
        ledger.rehearsal.wait(BETWEEN_SESSIONS);
        let project = session.calls.first().map_or("", |call| &call.cwd);
        let worktree = origin.map(|origin| json!({ "root": project, "origin": origin }));
        let worktrees: Vec<Worktree> = serde_json::from_value(worktree.into_iter().collect())?;
        for call in &session.calls {
            let began = Instant::now();
            let intent = classify(map, project, &worktrees, call);
            let (index, receipt) = ledger.propose(&session.person, &session.session, &intent)?;
            let is_shell = call.tool == "Bash";
            times.extend(is_shell.then(|| began.elapsed()));
            if receipt.verdict() == Verdict::RequireApproval {
                let ids = receipt
                    .findings
                    .iter()
                    .map(|finding| finding.rule_id.as_str());
                let holding = ids.filter(|id| rules.rule(id).is_some_and(Rule::stops));
                held += 1;
                confirmable += u32::from(rules.allows_confirmation(holding));
                shell_approvals += u32::from(is_shell);

                ledger.approve(&session.session, index, &receipt)?;
                let (_, retried) = ledger.propose(&session.person, &session.session, &intent)?;
                ensure!(
                    retried.verdict() == Verdict::Allow,
                    "an approved call of {} got {}",
                    session.session,
                    retried.verdict().label()
                );
            }
            if receipt.verdict() != Verdict::Allow {
                let rules: Vec<_> = receipt
                    .findings
                    .iter()
                    .map(|finding| finding.rule_id.as_str())
                    .collect();
                *stopped
                    .entry((
                        receipt.verdict().label(),
                        format!("{}: {}", rules.join(" "), call.tool),
                    ))
                    .or_default() += 1;
            }
        }
    }
    times.sort_unstable();
    let micros = |percent: usize| {
        times
            .get(times.len() * percent / 100)
            .map(Duration::as_micros)
            .context("there is no shell call")
    };
    println!(
        "{} sessions, {} calls",
        sessions.len(),
        sessions
            .iter()
            .map(|session| session.calls.len())
            .sum::<usize>()
    );
    println!(
        "  map and rules, for a shell call: p50 {} µs, p99 {} µs",
        micros(50)?,
        micros(99)?
    );
    let percent = f64::from(shell_approvals) * 100.0 / times.len() as f64;
    println!(
        "  {shell_approvals} of {} shell calls need approval ({percent:.2} %)",
        times.len()
    );
    println!("  {held} calls are held, and the developer may confirm {confirmable} of them");
    for ((verdict, rules), count) in stopped {
        println!("  {count:>5} {verdict} {rules}");
    }
    Ok(())
}

/// Judges each command as the first call of a new agent.
fn compare(map: &ToolMap, cases: &[PeerCase]) -> Result<()> {
    let mut ledger = GuardedLedger::new()?;
    for (expected, label) in [
        (PeerVerdict::Block, "must block: stopped"),
        (PeerVerdict::Allow, "must allow: allowed"),
    ] {
        let (mut agreed, mut all) = (0_u32, 0_u32);
        for (number, case) in cases
            .iter()
            .enumerate()
            .filter(|(_, case)| case.peer_says == expected)
        {
            let (name, intent) = (
                format!("case-{number}"),
                classify(map, PROJECT, &[], &shell_call(&case.tool, &case.command)),
            );
            let is_allowed = ledger.propose(&name, &name, &intent)?.1.verdict() == Verdict::Allow;
            (agreed, all) = (
                agreed + u32::from(is_allowed == (expected == PeerVerdict::Allow)),
                all + 1,
            );
        }
        println!("{label} {agreed} of {all}");
    }
    Ok(())
}

/// A ledger in memory with the shipped rules.
struct GuardedLedger {
    rehearsal: Rehearsal,
    servers: BTreeSet<String>,
    /// The targets that each person's agent was allowed to use.
    used: BTreeSet<(String, String)>,
    events: u128,
}

impl GuardedLedger {
    fn new() -> Result<Self> {
        Ok(Self {
            rehearsal: Rehearsal::new(UnixNanos(MORNING), RULES)?,
            servers: BTreeSet::new(),
            used: BTreeSet::new(),
            events: 0,
        })
    }

    /// Appends an intent, and its outcome if it is allowed.
    fn propose(
        &mut self,
        person: &str,
        session: &str,
        call: &CallReading,
    ) -> Result<(u64, v1::EventReceipt)> {
        let intent = &call.meaning.intent;
        let server = intent.tool.as_ref().map_or("", |tool| &tool.server_id);
        if !server.is_empty() && self.servers.insert(server.to_owned()) {
            self.register(server)?;
        }
        self.rehearsal.wait(BETWEEN_CALLS);
        let event = v1::Event {
            provenance: self.provenance(person, &call.targets),
            ..self.event(person, session, Body::ActionIntent(intent.clone()))
        };
        let (index, receipt) = self.rehearsal.append(&event)?;
        ensure!(
            receipt.rejection() == v1::RejectionReason::Unspecified,
            "a call of {session} was rejected: {:?}",
            receipt.rejection()
        );
        if receipt.verdict() == Verdict::Allow {
            let targets = call
                .targets
                .targets
                .iter()
                .filter(|target| !target.is_incidental);
            self.used.extend(targets.filter_map(|target| {
                Some((person.to_owned(), target.baseline_name()?.to_owned()))
            }));
            let status = v1::OutcomeStatus::Succeeded.into();
            let outcome = Body::ActionOutcome(v1::ActionOutcome {
                intent_event_id: event.event_id,
                status,
                ..Default::default()
            });
            let outcome = self.event(person, session, outcome);
            self.rehearsal.append(&outcome)?;
        }
        Ok((index.0, receipt))
    }

    /// The recordings have neither prompts nor results. So every session counts as having read free
    /// text, and only earlier use vouches.
    fn provenance(&self, person: &str, call: &CallTargets) -> Option<v1::Provenance> {
        let flags = call
            .targets
            .iter()
            .filter(|target| !target.is_incidental)
            .take(64)
            .map(|target| {
                let is_used = target
                    .baseline_name()
                    .is_some_and(|name| self.used.contains(&(person.to_owned(), name.to_owned())));
                let origin = if is_used {
                    v1::ValueOrigin::UsedBefore
                } else {
                    v1::ValueOrigin::Nowhere
                };
                v1::TargetOrigin {
                    argument: target.argument.clone(),
                    origin: origin.into(),
                    source_event_id: Vec::new(),
                }
            });
        let provenance = v1::Provenance {
            targets: flags.collect(),
            read_free_text: true,
            unsourced_local: call
                .targets
                .iter()
                .all(|target| target.is_incidental || target.sends_nothing),
        };
        (call.has_destination
            || provenance
                .targets
                .iter()
                .any(|target| !target.origin().is_trusted()))
        .then_some(provenance)
    }

    fn register(&mut self, server: &str) -> Result<()> {
        self.rehearsal
            .govern(Action::RegisterServer(v1::RegisterServer {
                tenant_id: TENANT.to_owned(),
                server_id: server.to_owned(),
                name: server.to_owned(),
                business_owner: "u-1".to_owned(),
                technical_owner: "u-2".to_owned(),
                approved: true,
            }))?;
        Ok(())
    }

    fn approve(
        &mut self,
        session: &str,
        intent_index: u64,
        receipt: &v1::EventReceipt,
    ) -> Result<()> {
        self.rehearsal
            .govern(Action::ResolveApproval(v1::ResolveApproval {
                tenant_id: TENANT.to_owned(),
                session_id: session.to_owned(),
                intent_index,
                action_digest: receipt.action_digest.clone(),
                verdict: Verdict::Allow.into(),
                expires_unix_ns: self.rehearsal.now().0 + 1_800 * SECOND,
                reason: "part of the task".to_owned(),
                ..Default::default()
            }))?;
        Ok(())
    }

    fn event(&mut self, person: &str, session: &str, body: Body) -> v1::Event {
        self.events += 1;
        let kind = v1::PrincipalKind::Human.into();
        v1::Event {
            event_id: self.events.to_be_bytes().to_vec(),
            tenant_id: TENANT.to_owned(),
            observed_unix_ns: self.rehearsal.now().0,
            vantage: v1::Vantage::SelfReported.into(),
            session: Some(v1::SessionRef {
                session_id: session.to_owned(),
                ..Default::default()
            }),
            attribution: Some(v1::Attribution {
                initiator: Some(v1::Principal {
                    kind,
                    issuer: ISSUER.to_owned(),
                    subject: person.to_owned(),
                    ..Default::default()
                }),
                agent: Some(v1::Agent {
                    agent_id: format!("agent-{person}"),
                    ..Default::default()
                }),
                ..Default::default()
            }),
            body: Some(body),
            ..Default::default()
        }
    }
}
