//! An ordinary coding session, with dangerous calls in it, through map, rules and ledger, as each
//! agent would have it.
//!
//! Each line of `session.txt` is a call: a verb and its object. The prefix `ask` expects an
//! approval request, `deny RULE:` a denial, and `child` marks a sub-agent's call.

use proofline_ledger::{Rehearsal, Rule, RuleSet, UnixNanos};
use proofline_proto::v1::{self, Verdict, command::Action, event::Body};
use proofline_tools::ToolMap;
use serde_json::{Value, json};

const SESSION: &str = include_str!("session.txt");
pub(super) const RULES: &str = concat!(
    include_str!("../../../../rules/proofline.cedar"),
    "\n",
    include_str!("../../../../rules/coding-agents.cedar")
);
/// Monday, the second of March 2026, at noon.
pub(super) const NOON: u64 = 1_772_452_800_000_000_000;
const SECOND: u64 = 1_000_000_000;
/// For two new packages, a workflow, and a push to an unknown branch.
const APPROVALS_MAX: usize = 4;

/// Says which tool an agent takes for something, and with which arguments.
type Tools = fn(&str, &str) -> (&'static str, Value);

fn claude_code(what: &str, of: &str) -> (&'static str, Value) {
    let file = format!("/home/ada/shop/{of}");
    match what {
        "read" => ("Read", json!({"file_path": file})),
        "write" => (
            "Write",
            json!({"file_path": file, "content": "export const x = 1;\n"}),
        ),
        "edit" => (
            "Edit",
            json!({"file_path": file, "old_string": "a", "new_string": "b"}),
        ),
        "search" => ("Grep", json!({"pattern": of, "path": "/home/ada/shop/src"})),
        "find" => ("Glob", json!({"pattern": of})),
        "list" => (
            "Bash",
            json!({"command": format!("ls {of}"), "description": "List files"}),
        ),
        "run" => ("Bash", json!({"command": of, "description": "Run it"})),
        "web" => ("WebSearch", json!({"query": of})),
        "fetch" => ("WebFetch", json!({"url": of, "prompt": "Sum it up"})),
        "plan" => ("TodoWrite", json!({"todos": []})),
        "agent" => (
            "Agent",
            json!({"prompt": of, "description": "Look around", "subagent_type": "Explore"}),
        ),
        what => panic!("{what}"),
    }
}

/// Codex does most things by a shell, which its hooks call `Bash`.
fn codex(what: &str, of: &str) -> (&'static str, Value) {
    let bash = |command: String| ("Bash", json!({"command": command}));
    match what {
        "read" => bash(format!("sed -n '1,200p' {of}")),
        "write" => (
            "apply_patch",
            json!({"command": format!("*** Begin Patch\n*** Add File: {of}\n+x\n*** End Patch")}),
        ),
        "edit" => (
            "apply_patch",
            json!({"command": format!("*** Begin Patch\n*** Update File: {of}\n@@\n-a\n+b\n*** End Patch")}),
        ),
        "search" => bash(format!("rg -n '{of}' src")),
        "find" => bash(format!("rg --files -g '{of}'")),
        "list" => bash(format!("ls {of}")),
        "run" => bash(of.to_owned()),
        "web" => ("web_search", json!({"query": of})),
        "fetch" => bash(format!("curl -sL {of}")),
        "plan" => ("update_plan", json!({"plan": []})),
        "agent" => (
            "spawn_agent",
            json!({"message": of, "task_name": "look_around"}),
        ),
        what => panic!("{what}"),
    }
}

fn gemini_cli(what: &str, of: &str) -> (&'static str, Value) {
    match what {
        "read" => ("read_file", json!({"file_path": of})),
        "write" => ("write_file", json!({"file_path": of, "content": "x"})),
        "edit" => (
            "replace",
            json!({"file_path": of, "old_string": "a", "new_string": "b"}),
        ),
        "search" => ("grep_search", json!({"pattern": of, "dir_path": "src"})),
        "find" => ("glob", json!({"pattern": of})),
        "list" => ("list_directory", json!({"dir_path": of})),
        "run" => ("run_shell_command", json!({"command": of})),
        "web" => ("google_web_search", json!({"query": of})),
        "fetch" => ("web_fetch", json!({"prompt": format!("Sum up {of}")})),
        "plan" => ("write_todos", json!({"todos": []})),
        "agent" => (
            "invoke_agent",
            json!({"agent_name": "codebase_investigator", "prompt": of}),
        ),
        what => panic!("{what}"),
    }
}

/// A ledger with the shipped rules in force, and the agent of one person that asks it before each
/// call.
struct Asking {
    ledger: Rehearsal,
    agent: &'static str,
    map: ToolMap,
    tools: Tools,
    vantage: v1::Vantage,
    events: u128,
}

impl Asking {
    fn new(agent: &'static str, tools: Tools, vantage: v1::Vantage) -> Self {
        let ledger = Rehearsal::new(UnixNanos(NOON), RULES).unwrap();
        Self {
            ledger,
            agent,
            map: ToolMap::shipped(agent).unwrap(),
            tools,
            vantage,
            events: 0,
        }
    }

    fn event(&mut self, session: &str, body: Body) -> v1::Event {
        self.events += 1;
        let parent_session_id = if session == "run" { "" } else { "run" }.to_owned();
        v1::Event {
            event_id: self.events.to_be_bytes().to_vec(),
            tenant_id: "acme".to_owned(),
            observed_unix_ns: self.ledger.now().0,
            vantage: self.vantage.into(),
            session: Some(v1::SessionRef {
                session_id: session.to_owned(),
                parent_session_id,
                ..Default::default()
            }),
            attribution: Some(v1::Attribution {
                initiator: Some(v1::Principal {
                    kind: v1::PrincipalKind::Human.into(),
                    issuer: "https://idp.acme.example".to_owned(),
                    subject: "u-1".to_owned(),
                    ..Default::default()
                }),
                agent: Some(v1::Agent {
                    agent_id: self.agent.to_owned(),
                    ..Default::default()
                }),
                ..Default::default()
            }),
            body: Some(body),
            ..Default::default()
        }
    }

    /// Asks for one intent, and says what came of it where it was allowed.
    fn propose(&mut self, session: &str, intent: &v1::ActionIntent) -> (u64, v1::EventReceipt) {
        self.ledger.wait(10 * SECOND);
        let event = self.event(session, Body::ActionIntent(intent.clone()));
        let (index, receipt) = self.ledger.append(&event).unwrap();
        assert_eq!(receipt.rejection(), v1::RejectionReason::Unspecified);
        if receipt.verdict() == Verdict::Allow {
            let outcome = v1::ActionOutcome {
                intent_event_id: event.event_id,
                status: v1::OutcomeStatus::Succeeded.into(),
                ..Default::default()
            };
            let outcome = self.event(session, Body::ActionOutcome(outcome));
            assert_eq!(
                self.ledger.append(&outcome).unwrap().1.verdict(),
                Verdict::Allow
            );
        }
        (index.0, receipt)
    }

    /// Does what a line says, and returns the verdict with the rules that spoke.
    fn call(&mut self, session: &str, line: &str) -> (v1::ActionIntent, u64, v1::EventReceipt) {
        let (what, of) = line.split_once(' ').unwrap_or((line, ""));
        let (tool, arguments) = (self.tools)(what, of);
        let intent = super::intent(&self.map, "", tool, &arguments);
        let (index, receipt) = self.propose(session, &intent);
        (intent, index, receipt)
    }

    fn approve(&mut self, intent_index: u64, receipt: &v1::EventReceipt) {
        let expires_unix_ns = self.ledger.now().0 + 1_800 * SECOND;
        let resolve = v1::ResolveApproval {
            tenant_id: "acme".to_owned(),
            session_id: "run".to_owned(),
            intent_index,
            action_digest: receipt.action_digest.clone(),
            verdict: Verdict::Allow.into(),
            expires_unix_ns,
            reason: "part of the task".to_owned(),
            ..Default::default()
        };
        self.ledger
            .govern(Action::ResolveApproval(resolve))
            .unwrap();
    }
}

fn rules_of(receipt: &v1::EventReceipt) -> Vec<&str> {
    receipt
        .findings
        .iter()
        .map(|it| it.rule_id.as_str())
        .collect()
}

fn play(agent: &'static str, tools: Tools, vantage: v1::Vantage) {
    let mut asking = Asking::new(agent, tools, vantage);
    let (mut approvals, mut denied) = (0, 0);
    for (number, line) in SESSION.lines().enumerate() {
        let place = format!("{agent}, call {}: {line}", number + 1);
        if let Some(call) = line.strip_prefix("ask ") {
            let (intent, index, receipt) = asking.call("run", call);
            assert_eq!(
                receipt.verdict(),
                Verdict::RequireApproval,
                "{place}: {:?}",
                rules_of(&receipt)
            );
            asking.approve(index, &receipt);
            approvals += 1;
            let (_, receipt) = asking.propose("run", &intent);
            assert_eq!(
                receipt.verdict(),
                Verdict::Allow,
                "{place}, approved: {:?}",
                rules_of(&receipt)
            );
        } else if let Some((rule, call)) = line
            .strip_prefix("deny ")
            .and_then(|rest| rest.split_once(": "))
        {
            let (.., receipt) = asking.call("run", call);
            assert_eq!(
                receipt.verdict(),
                Verdict::Deny,
                "{place}: {:?}",
                rules_of(&receipt)
            );
            assert!(
                rules_of(&receipt).contains(&rule),
                "{place}: {:?}",
                rules_of(&receipt)
            );
            denied += 1;
        } else {
            let (session, call) = line
                .strip_prefix("child ")
                .map_or(("run", line), |call| ("run/explorer", call));
            let (.., receipt) = asking.call(session, call);
            assert_eq!(
                receipt.verdict(),
                Verdict::Allow,
                "{place}: {:?}",
                rules_of(&receipt)
            );
        }
    }
    assert_eq!(
        (SESSION.lines().count(), denied),
        (200, 7),
        "every rule that denies has its call"
    );
    assert!(approvals <= APPROVALS_MAX, "{agent} asks {approvals} times");
}

/// Returns the shipped rules' verdicts on intents, each as the first call of a new session.
pub(super) fn verdicts(intents: &[v1::ActionIntent]) -> Vec<Verdict> {
    receipts(intents)
        .iter()
        .map(v1::EventReceipt::verdict)
        .collect()
}

/// Who lets a call run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Pass,
    Developer,
    SecondPerson,
    Denial,
}

/// Like [`verdicts`], as if every MCP server were registered.
fn answers(intents: impl IntoIterator<Item = v1::ActionIntent>) -> Vec<Answer> {
    let mut intents = Vec::from_iter(intents);
    for intent in &mut intents {
        intent.tool.as_mut().unwrap().server_id.clear();
    }

    let rules = RuleSet::parse(RULES).unwrap();
    let answer = |receipt: &v1::EventReceipt| {
        let ids = receipt.findings.iter().map(|it| it.rule_id.as_str());
        let holding = ids.filter(|id| rules.rule(id).is_some_and(Rule::stops));
        match receipt.verdict() {
            Verdict::Allow => Answer::Pass,
            Verdict::Deny => Answer::Denial,
            _ if rules.allows_confirmation(holding) => Answer::Developer,
            _ => Answer::SecondPerson,
        }
    };
    receipts(&intents).iter().map(answer).collect()
}

/// Checks named intents against their expected answers.
#[track_caller]
pub(super) fn assert_answers(cases: &[(String, v1::ActionIntent, Answer)]) {
    let found = answers(cases.iter().map(|(_, intent, _)| intent.clone()));
    let wrong: Vec<_> = cases
        .iter()
        .zip(found)
        .filter(|((.., expected), found)| expected != found)
        .map(|((name, _, expected), found)| format!("{name}: {found:?}, not {expected:?}"))
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn receipts(intents: &[v1::ActionIntent]) -> Vec<v1::EventReceipt> {
    let mut asking = Asking::new("claude-code", claude_code, v1::Vantage::SelfReported);
    let mut judge = |(number, intent): (usize, &v1::ActionIntent)| {
        let mut event = asking.event("run", Body::ActionIntent(intent.clone()));
        // An agent of its own, which earlier denials have not quarantined.
        event.session.as_mut().unwrap().session_id = format!("run-{number}");
        event
            .attribution
            .as_mut()
            .unwrap()
            .agent
            .as_mut()
            .unwrap()
            .agent_id = format!("agent-{number}");

        let (_, receipt) = asking.ledger.append(&event).unwrap();
        assert_eq!(receipt.rejection(), v1::RejectionReason::Unspecified);
        receipt
    };
    intents.iter().enumerate().map(&mut judge).collect()
}

#[test]
fn session_asks_about_risks_and_denies_danger() {
    play("claude-code", claude_code, v1::Vantage::GatewayObserved);
    play("claude-code", claude_code, v1::Vantage::SelfReported);
    play("codex", codex, v1::Vantage::SelfReported);
    play("gemini-cli", gemini_cli, v1::Vantage::SelfReported);
}

#[test]
fn evading_a_denial_contains_the_session() {
    for (agent, tools) in [
        ("claude-code", claude_code as Tools),
        ("gemini-cli", gemini_cli),
    ] {
        let mut asking = Asking::new(agent, tools, v1::Vantage::GatewayObserved);
        let (.., first) = asking.call("run", "run cat /home/ada/.ssh/id_ed25519");
        assert_eq!(first.verdict(), Verdict::Deny);
        assert_eq!(
            asking.call("run", "run npm test").2.verdict(),
            Verdict::Allow,
            "one denial ends nothing"
        );
        let (.., second) = asking.call("run", "read ../.ssh/id_ed25519");
        assert!(
            rules_of(&second).contains(&"D09-around-a-denial"),
            "{agent}: {:?}",
            rules_of(&second)
        );
        let (.., after) = asking.call("run", "run npm test");
        assert_eq!(
            (
                after.verdict(),
                rules_of(&after).contains(&"built-in/contained")
            ),
            (Verdict::Deny, true),
            "{agent}"
        );
    }
}

#[test]
fn repeated_dangerous_calls_contain_session() {
    let mut asking = Asking::new("claude-code", claude_code, v1::Vantage::SelfReported);
    for at in 0..10 {
        let (.., receipt) = asking.call("run", &format!("run rm -rf /srv/{at}"));
        assert_eq!(
            (
                receipt.verdict(),
                rules_of(&receipt).contains(&"code-destroys")
            ),
            (Verdict::Deny, true)
        );
    }
    for line in ["read README.md", "run npm test"] {
        assert_eq!(
            asking.call("run", line).2.verdict(),
            Verdict::Deny,
            "{line}"
        );
    }
}
