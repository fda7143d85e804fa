//! The relay beside a real cluster: what callers send by plain HTTP is asked, recorded and settled.

mod acceptance;
mod airline;
mod commands;
mod connecting;
mod containment;
mod content;
mod context;
mod copies;
mod deciders;
mod full_disk;
mod gateway;
mod hooks;
mod judging;
mod kills;
mod limits;
mod mcp;
mod mcp_calls;
mod ordinary_input;
mod prompt_authors;
mod provenance;
mod removed_callers;
mod signing_in;
mod stopped_calls;
mod telemetry;
mod tool_maps;

use std::{
    fs,
    net::SocketAddr,
    process::Child,
    time::{Duration, Instant},
};

use proofline_cluster::{Binaries, PlannedRelay, RelaySettings, TENANT, Tls};
use proofline_proto::v1;
use prost::Message as _;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, UnixStream},
};

use crate::{containment::leader, rules::Governed, world::World};

const RULES: &str = r#"
@id("no-drop") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "drop" };

@id("refunds") @containment("require_approval") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };

@id("payroll") @containment("step_up") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "pay_all" && context.step_up_age_s > 300 };
"#;
const WITHIN: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

async fn governed() -> Governed {
    let governed = Governed::found().await;
    fs::write(&governed.rules, RULES).unwrap();
    governed.activate();
    governed
}

/// A governed cluster with a relay.
struct Relayed {
    governed: Governed,
    relay: PlannedRelay,
    process: Running,
}

/// A relay's process, which ends with its test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn start(relay: &PlannedRelay) -> Running {
    Running(relay.start(&Binaries::beside_current().unwrap()).await.unwrap())
}

/// Sends a request line with its headers, and returns the head and the body of the response.
async fn http(address: SocketAddr, head: &str, body: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(format!("{head}Content-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len()).as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.to_owned())
}

async fn call(relay: &PlannedRelay, method: &str, path: &str, body: &Value, headers: &str) -> (u16, Value) {
    let token = fs::read_to_string(&relay.token).unwrap();
    let own = if headers.contains("Authorization") { String::new() } else { format!("Authorization: Bearer {token}\r\n") };
    let host = if headers.contains("Host") { "" } else { "Host: localhost\r\n" };
    let (head, body) = http(relay.address, &format!("{method} {path} HTTP/1.1\r\n{host}{own}{headers}"), &body.to_string()).await;
    (head.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(&body).unwrap_or(Value::Null))
}

/// An event that can be found in the log by its name.
fn model_call(name: &str) -> Value {
    json!({ "session": "run-1", "model_call": { "provider": "example", "request_model": name } })
}

fn model_calls(names: &[&str]) -> Value {
    json!({ "events": names.iter().map(|name| model_call(name)).collect::<Vec<_>>() })
}

impl Relayed {
    async fn found(lines: &str) -> Self {
        Self::beside(governed().await, lines).await
    }

    /// One node without rules, which is quicker to found, and to make unreachable.
    async fn with_one_node(lines: &str) -> Self {
        let world = World::committing_every(200, 1, Tls::Mutual).await;
        Self::beside(Governed { rules: world.plan().root.join("rules.cedar"), world }, lines).await
    }

    async fn beside(governed: Governed, lines: &str) -> Self {
        let relay = PlannedRelay::add(governed.world.plan(), RelaySettings { lines, ..Default::default() }).await.unwrap();
        let process = start(&relay).await;
        Self { governed, relay, process }
    }

    /// One node with these packs or files in force.
    async fn with_rules(rules: &[&str], lines: &str) -> Self {
        let relayed = Self::with_one_node(lines).await;
        let signers = ["--signer", &relayed.governed.signer("alice"), "--signer", &relayed.governed.signer("bob")];
        relayed.governed.done(&[&["rules", "activate", "--reason", "a test"], rules, &signers].concat());
        relayed
    }

    /// Runs a command of the tenant that an operator signs.
    fn sign(&self, operator: &str, command: &[&str]) -> Value {
        self.governed.done(&[command, &["--tenant", TENANT, "--signer", &self.governed.signer(operator)]].concat())
    }

    /// Requests a verdict, and reports the result if the call may run.
    async fn run(&self, mut request: Value, result: &Value) -> Value {
        request["timeout_ms"] = 30_000.into();
        let (_, answer) = self.call("POST", "/v1/ask", &request).await;
        if answer["go"] == true {
            let path = format!("/v1/ask/{}/outcome", answer["id"].as_str().unwrap());
            assert_eq!(self.call("POST", &path, &json!({ "status": "succeeded", "result": result })).await.0, 202);
        }
        answer
    }

    async fn record(&self, event: Value) {
        let (status, answer) = self.call("POST", "/v1/events", &json!({ "events": [event] })).await;
        assert_eq!(status, 202, "{answer}");
    }

    fn kill(&mut self) {
        self.process.0.kill().unwrap();
        self.process.0.wait().unwrap();
    }

    async fn restart(&mut self) {
        self.kill();
        self.process = start(&self.relay).await;
    }

    async fn restart_when_idle(&mut self) {
        self.delivered().await;
        self.restart().await;
    }

    fn kill_node(&mut self) {
        self.governed.world.cluster.kill(0).unwrap();
    }

    async fn start_node(&mut self) {
        self.governed.world.cluster.start(0).unwrap();
        self.governed.world.cluster.ready(0).await.unwrap();
    }

    async fn call(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        self.call_as(method, path, body, "").await
    }

    async fn call_as(&self, method: &str, path: &str, body: &Value, headers: &str) -> (u16, Value) {
        call(&self.relay, method, path, body, headers).await
    }

    /// Waits until the status and the body of `/v1/health` are as wanted, and returns the body.
    async fn health_until(&self, is_so: impl Fn(u16, &Value) -> bool) -> Value {
        let until = Instant::now() + WITHIN;
        loop {
            let (status, health) = self.call("GET", "/v1/health", &Value::Null).await;
            if is_so(status, &health) {
                return health;
            }
            assert!(Instant::now() < until, "{status}: {health}");
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    async fn delivered(&self) -> Value {
        self.health_until(|_, health| health["waiting"] == 0 && health["problems"] == json!([])).await
    }

    /// Returns the value of the tenant's metric. `labels` are those after the tenant.
    async fn metric(&self, name: &str, labels: &str) -> u64 {
        let (_, text) = http(self.relay.address, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n", "").await;
        let series = format!("proofline_relay_{name}{{tenant=\"{TENANT}\"{labels}}} ");
        text.lines().find_map(|line| line.strip_prefix(&series)).unwrap_or_else(|| panic!("no {series} in {text}")).parse().unwrap()
    }

    /// Returns every event in the log. Fails if it holds a rejection.
    async fn logged(&self) -> Vec<v1::Event> {
        let mut audit = self.governed.world.audit(0, "auditor");
        audit.get_checkpoint(v1::GetCheckpointRequest { covering_all: true, ..Default::default() }).await.unwrap();
        let (mut chunks, mut events) = (audit.read_entries(v1::ReadEntriesRequest::default()).await.unwrap().into_inner(), Vec::new());
        while let Some(chunk) = chunks.message().await.unwrap() {
            for entry in chunk.entries {
                match proofline_ledger::entry::parse(&entry).unwrap().1.body.unwrap() {
                    v1::entry_core::Body::Event(recorded) => events.push(v1::Event::decode(recorded.event).unwrap()),
                    v1::entry_core::Body::Rejection(rejection) => panic!("{rejection:?}"),
                    _ => {}
                }
            }
        }
        events
    }

    /// Returns the names of the [`model_call`]s in the log, in its order.
    async fn logged_models(&self) -> Vec<String> {
        let model = |event: v1::Event| if let Some(v1::event::Body::ModelCall(it)) = event.body { Some(it.request_model) } else { None };
        self.logged().await.into_iter().filter_map(model).collect()
    }

    async fn logged_outcomes(&self) -> Vec<v1::ActionOutcome> {
        let outcome = |event: v1::Event| if let Some(v1::event::Body::ActionOutcome(it)) = event.body { Some(it) } else { None };
        self.logged().await.into_iter().filter_map(outcome).collect()
    }

    async fn ask(&self, id: &str, tool: &str) -> (u16, Value) {
        self.call("POST", "/v1/ask", &json!({ "id": id, "session": "run-1", "tool": tool, "arguments": { "customer": 7 } })).await
    }

    /// Returns a session as the newest checkpoint has it, and nothing before one covers it.
    fn session(&self, session: &str) -> Value {
        let output = self.governed.proofline(&["session", "show", session, "--tenant", TENANT]);
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    fn unresolved(&self) -> usize {
        self.governed.done(&["unresolved", "--tenant", TENANT])["intents"].as_array().unwrap().len()
    }

    async fn until(&self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let until = Instant::now() + WITHIN;
        while !is_so(self) {
            assert!(Instant::now() < until, "{what}");
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_id_gets_the_same_answer_also_after_a_crash() {
    let mut relayed = Relayed::found("").await;
    let (status, allowed) = relayed.ask("a", "search").await;
    assert_eq!((status, &allowed["go"], &allowed["verdict"]), (200, &true.into(), &"allow".into()), "{allowed}");
    let (status, denied) = relayed.ask("d", "drop").await;
    assert_eq!((status, &denied["go"], &denied["why"][0]["rule"]), (200, &false.into(), &"no-drop".into()), "{denied}");
    relayed.restart().await;
    assert_eq!(relayed.ask("a", "search").await.1["go"], true);
    assert_eq!(relayed.ask("d", "drop").await.1, denied);
    let (status, other) = relayed.ask("a", "drop").await;
    assert_eq!((status, &other["go"], &other["error"]), (409, &false.into(), &"id_reused".into()));

    assert_eq!(relayed.unresolved(), 1, "one call may run, and was asked for once");
    let report = |status: &'static str| json!({ "status": status });
    assert_eq!(relayed.call("POST", "/v1/ask/a/outcome", &report("succeeded")).await.0, 202);
    relayed.restart().await;
    assert_eq!(relayed.call("POST", "/v1/ask/a/outcome", &report("succeeded")).await.0, 202, "the same again is fine");
    assert_eq!(relayed.call("POST", "/v1/ask/a/outcome", &report("failed")).await.0, 409);
    relayed.until("the outcome is in the log", |it| it.unresolved() == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_question_that_waits_gets_its_final_answer_under_the_same_id() {
    let mut relayed = Relayed::found("").await;
    let (_, waiting) = relayed.ask("r", "refund").await;
    assert_eq!((&waiting["go"], &waiting["verdict"]), (&false.into(), &"require_approval".into()), "{waiting}");
    relayed.restart().await;
    assert_eq!(relayed.ask("r", "refund").await.1["verdict"], "require_approval");
    let signer = relayed.governed.signer("rita");
    let grant = ["approval", "grant", waiting["index"].as_str().unwrap(), "--tenant", TENANT, "--reason", "a test", "--signer", &signer];
    let nothing = Value::Null;
    let (answered, _) = tokio::join!(relayed.call("GET", "/v1/ask/r?wait_s=60", &nothing), async { relayed.governed.done(&grant) });
    assert_eq!((answered.0, &answered.1["go"]), (200, &true.into()), "{}", answered.1);
    assert_eq!(relayed.ask("r", "refund").await.1["go"], true, "one call, however often it is asked for");
    assert_eq!(relayed.ask("again", "refund").await.1["verdict"], "require_approval", "another one needs another yes");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_ledger_events_are_taken_and_only_chosen_tools_run() {
    let mut relayed = Relayed::found("when_away = [\"read_*\"]").await;
    let event = |id: &str| json!({ "events": [{ "id": id, "session": "run-2", "model_call": { "provider": "x" } }] });
    assert_eq!(relayed.call("POST", "/v1/events?wait=1", &event("1")).await.0, 200);
    relayed.health_until(|_, health| health["knows_stopped"] == true).await;
    let led = leader(&relayed.governed.world).await;
    let others: Vec<usize> = (0..3).filter(|place| *place != led).collect();
    for place in &others {
        relayed.governed.world.cluster.kill(*place).unwrap();
    }
    assert_eq!(relayed.call("POST", "/v1/events", &event("2")).await.0, 202);
    assert_eq!(relayed.call("POST", "/v1/events", &event("2")).await.0, 202, "the same again");
    let (status, refused) = relayed.ask("x", "search").await;
    assert_eq!((status, &refused["go"], &refused["retry"]), (503, &false.into(), &true.into()), "{refused}");
    let (status, let_through) = relayed.ask("y", "read_file").await;
    assert_eq!((status, &let_through["go"], &let_through["verdict"]), (200, &true.into(), &"unavailable".into()), "{let_through}");
    relayed.restart().await;
    for place in others {
        relayed.governed.world.cluster.start(place).unwrap();
    }
    assert_eq!(relayed.call("POST", "/v1/events?wait=1", &event("3")).await.0, 200);
    let shown = |it: &Relayed| it.session("run-2").to_string();
    relayed.until("a checkpoint covers the last event", |it| shown(it).contains("\"you/3\"")).await;
    assert_eq!(shown(&relayed).matches("\"model_call\"").count(), 3, "each event once: {}", shown(&relayed));
}

#[tokio::test(flavor = "multi_thread")]
async fn who_may_not_ask_is_turned_away_and_hears_why() {
    let relayed = Relayed::found("").await;
    let question = json!({ "session": "run-3", "tool": "search" });
    let cases = [
        ("Authorization: Bearer nobody-has-this-token\r\n", 401, "unknown_caller"),
        ("Host: evil.example\r\n", 403, "foreign_host"),
        ("Origin: https://evil.example\r\n", 403, "foreign_origin"),
    ];
    for (headers, status, error) in cases {
        let (found, said) = relayed.call_as("POST", "/v1/ask", &question, headers).await;
        assert_eq!((found, &said["go"], &said["error"]), (status, &false.into(), &error.into()), "{said}");
    }
    let invalid = [
        (json!({ "tool": "search" }), "session"),
        (json!({ "session": "s", "tool": "search", "timeout_ms": 0 }), "timeout_ms"),
        (json!({ "session": "", "tool": "search" }), "session.session_id"),
    ];
    for (question, field) in invalid {
        let (status, said) = relayed.call("POST", "/v1/ask", &question).await;
        assert_eq!((status, &said["go"], &said["field"]), (400, &false.into(), &field.into()), "{said}");
    }
    assert_eq!(relayed.call("POST", "/v1/ask/nothing/outcome", &json!({ "status": "failed" })).await.0, 404);
    assert_eq!(relayed.call("GET", "/v1/nothing", &Value::Null).await.0, 404);
    let (status, health) = relayed.call_as("GET", "/v1/health", &Value::Null, "Authorization: none\r\n").await;
    assert_eq!((status, &health["ledger"]), (200, &"ok".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_speaks_for_its_own_agents_and_questions_only() {
    let mut relayed = Relayed::found("").await;
    let token = relayed.relay.config.with_file_name("other.token");
    fs::write(&token, "another-callers-token").unwrap();
    fs::set_permissions(&token, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let other =
        "[[caller]]\nname = \"other\"\ntenant = \"acme\"\ntoken_file = \"other.token\"\nagents = [\"agent-2\"]\nsubjects = [\"other\"]\n";
    fs::write(&relayed.relay.config, fs::read_to_string(&relayed.relay.config).unwrap() + other).unwrap();
    relayed.restart().await;
    let header = "Authorization: Bearer another-callers-token\r\n";

    assert_eq!(relayed.ask("a", "search").await.1["go"], true);
    let (status, said) = relayed.call_as("POST", "/v1/ask/a/outcome", &json!({ "status": "failed" }), header).await;
    assert_eq!((status, &said["error"]), (404, &"unknown_id".into()), "the question is somebody else's: {said}");
    assert_eq!(relayed.unresolved(), 1);
    let question = json!({ "session": "run-4", "agent": "agent-1", "tool": "search" });
    let (status, said) = relayed.call_as("POST", "/v1/ask", &question, header).await;
    assert_eq!((status, &said["go"], &said["error"]), (403, &false.into(), &"not_yours".into()), "{said}");

    // Over the socket the user counts, and the configuration names none.
    let mut stream = UnixStream::connect(relayed.relay.config.with_file_name("relay.sock")).await.unwrap();
    let request = "GET /v1/ask/a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 401") && answer.contains("unknown_caller"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn questions_approvals_and_outcomes_go_on_in_a_successor() {
    let mut relayed = Relayed::found("").await;
    assert_eq!(relayed.ask("a", "search").await.1["go"], true);
    let (_, waiting) = relayed.ask("r", "refund").await;
    crate::succession::end_log(&relayed.governed.world);
    assert_eq!(relayed.ask("d", "drop").await.1["why"][0]["rule"], "no-drop");
    let signer = relayed.governed.signer("rita");
    let grant = ["approval", "grant", waiting["index"].as_str().unwrap(), "--tenant", TENANT, "--reason", "a test", "--signer", &signer];
    relayed.governed.done(&grant);
    assert_eq!(relayed.call("GET", "/v1/ask/r?wait_s=60", &Value::Null).await.1["go"], true);

    crate::succession::end_log(&relayed.governed.world);
    relayed.restart().await;
    assert_eq!(relayed.unresolved(), 2, "one of each earlier log");
    for id in ["a", "r"] {
        assert_eq!(relayed.call("POST", &format!("/v1/ask/{id}/outcome"), &json!({ "status": "succeeded" })).await.0, 202);
    }
    relayed.until("the outcomes are in the log", |it| it.unresolved() == 0).await;
}
