//! Gateways that ask before they act: the one of the client library's examples, and the one of the
//! page for collectors.

use std::{
    fs,
    path::PathBuf,
    process::Stdio,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

use proofline_client::{ProposalResult, write_key};
use proofline_cluster::{Binaries, TENANT, Tls};
use proofline_kit::{
    POLL_INTERVAL, TIMEOUT, World, in_checkout,
    inputs::{PAYMENT_RULES, intent},
    prelude::*,
    program,
    status::reason,
};
use proofline_proto::v1::{self, ApprovalState};
use tokio::process::Command;
use tonic::Code;

#[path = "../../../../client/lib/examples/gateway.rs"]
#[allow(dead_code, clippy::print_stdout, clippy::print_stderr)]
mod gateway;

use gateway::{Call, Gateway, NotRun};

const RULES: &str = r#"
@id("no-drop") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "drop" };

@id("refunds") @containment("require_approval") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };
"#;

/// A cluster with rules, and a collector with a profile, a key file and journals as
/// `proofline access join` leaves them.
struct Guarded {
    world: World,
    key: PathBuf,
}

impl Guarded {
    async fn found(nodes: u64) -> Self {
        let world = World::start(nodes, Tls::Mutual).await;
        world.activate(&[&world.write("rules.cedar", RULES)]);
        let collector = world.collector("gateway").await;
        let profile = world.plan().profile("gateway");
        let key = profile.with_file_name("gateway.signing-key.pem");
        write_key(&key, &collector.key).unwrap();
        let own = format!(
            "\n[collector]\n\
             id = \"gateway\"\n\
             key = \"gateway.signing-key.pem\"\n\
             tenant = \"{TENANT}\"\n\
             vantage = \"gateway-observed\"\n"
        );
        fs::write(&profile, fs::read_to_string(&profile).unwrap() + &own).unwrap();
        Self { world, key }
    }

    fn profile(&self) -> PathBuf {
        self.world.plan().profile("gateway")
    }

    fn gateway(&self) -> Gateway {
        Gateway::open(
            &self.profile(),
            "gateway",
            &self.key,
            TENANT,
            &self.profile().with_file_name("journals"),
        )
        .unwrap()
    }

    async fn kill_the_leader(&mut self) {
        let led = self.world.leader().await;
        self.world.cluster.kill(led).unwrap();
    }

    /// Waits for an approval request, and returns its entry.
    async fn asked(&self) -> String {
        let until = Instant::now() + TIMEOUT;
        loop {
            let waiting = self.world.json(&["approval", "list", "--tenant", TENANT]);
            if let Some(asked) = waiting["approvals"][0]["intent_index"].as_str() {
                return asked.to_owned();
            }
            assert!(Instant::now() < until, "nobody asks");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn grant(&self, intent: &str) {
        let signer = self.world.signer("rita");
        self.world.json(&[
            "approval", "grant", intent, "--tenant", TENANT, "--reason", "a test", "--signer",
            &signer,
        ]);
    }

    /// Waits until a node knows of so many intents that were allowed and have no outcome.
    async fn unresolved(&self, expected: usize) {
        let until = Instant::now() + TIMEOUT;
        let count = || {
            self.world
                .json(&["review", "unresolved", "--tenant", TENANT])["intents"]
                .as_array()
                .unwrap()
                .len()
        };
        while count() != expected {
            assert!(Instant::now() < until, "{} intents are unresolved", count());
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn call(tool: &str) -> Call {
    Call {
        session: "run-42".to_owned(),
        agent: "billing-01".to_owned(),
        subject: "00u1".to_owned(),
        tool: tool.to_owned(),
        arguments: r#"{"customer":7}"#.to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn allowed_call_runs_once_despite_leader_kill() {
    let mut guarded = Guarded::found(3).await;
    let (gateway, ran) = (guarded.gateway(), AtomicU32::new(0));
    let run = async || Ok::<_, String>(ran.fetch_add(1, Ordering::Relaxed));
    let denied = gateway.guarded(&call("drop"), Duration::ZERO, run()).await;
    let Err(NotRun::Refused(why)) = denied else {
        panic!("{denied:?}")
    };
    assert!(
        matches!(*why, ProposalResult::Denied(of) if of.receipt.findings.iter().any(|it| it.rule_id == "no-drop"))
    );
    assert_eq!(
        ran.load(Ordering::Relaxed),
        0,
        "what is denied does not run"
    );

    gateway
        .guarded(&call("search"), Duration::ZERO, run())
        .await
        .unwrap()
        .unwrap();
    guarded.kill_the_leader().await;
    // An election may outlast the gateway's timeout. The call must not run then.
    let until = Instant::now() + TIMEOUT;
    while let Err(not_run) = gateway
        .guarded(&call("search"), Duration::ZERO, run())
        .await
    {
        assert!(
            matches!(not_run, NotRun::NoVerdict(_)) && Instant::now() < until,
            "{not_run:?}"
        );
    }
    assert_eq!(ran.load(Ordering::Relaxed), 2);
    gateway.close().await.unwrap();
    guarded.unresolved(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_stores_redacted_arguments_and_results() {
    let guarded = Guarded::found(1).await;
    let gateway = guarded.gateway();
    let with = |tool: &str| Call {
        arguments: format!(r#"{{"url":"postgres://app:hunter2@db/{tool}"}}"#),
        ..call(tool)
    };
    gateway
        .guarded(&with("drop"), Duration::ZERO, async { Ok::<_, String>("") })
        .await
        .unwrap_err();
    gateway
        .guarded(&with("search"), Duration::ZERO, async {
            Ok::<_, String>("three rows")
        })
        .await
        .unwrap()
        .unwrap();
    gateway.close().await.unwrap();
    let shown = guarded
        .world
        .json(&["session", "show", "run-42", "--tenant", TENANT])
        .to_string();
    assert!(
        ["@db/drop", "@db/search", "three rows"]
            .iter()
            .all(|text| shown.contains(text))
            && !shown.contains("hunter2"),
        "{shown}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_shows_and_allows_exactly_one_call() {
    let mut guarded = Guarded::found(3).await;
    let (gateway, ran) = (guarded.gateway(), AtomicU32::new(0));
    let run = async || Ok::<_, String>(ran.fetch_add(1, Ordering::Relaxed));
    let refund = call("refund");
    let approving = async {
        let asked = guarded.asked().await;
        let index: u64 = asked.parse().unwrap();
        for place in 0..3 {
            guarded.world.published(place, index + 1).await;
        }
        let seen = guarded.world.plan().root.join("arguments.json");
        guarded.world.json(&[
            "payload",
            "get",
            &asked,
            "--out",
            seen.to_str().unwrap(),
            "--reason",
            "approval",
        ]);
        assert_eq!(fs::read_to_string(seen).unwrap(), refund.arguments);
        assert_eq!(ran.load(Ordering::Relaxed), 0, "it waits");
        guarded.kill_the_leader().await;
        guarded.grant(&asked);
    };
    let (called, ()) = tokio::join!(gateway.guarded(&refund, TIMEOUT, run()), approving);
    called.unwrap().unwrap();
    assert_eq!(ran.load(Ordering::Relaxed), 1);
    let again = gateway.guarded(&refund, Duration::ZERO, run()).await;
    assert!(
        matches!(again, Err(NotRun::Refused(why)) if matches!(*why, ProposalResult::ApprovalNeeded(_))),
        "a yes is good once"
    );
    gateway.close().await.unwrap();
    assert_eq!(ran.load(Ordering::Relaxed), 1);
    guarded.unresolved(0).await;
}

/// The gateway in shell, as the page for collectors has it.
fn in_shell() -> String {
    let page = in_checkout("docs/guides/write-a-collector.md");
    let page = fs::read_to_string(page).unwrap();
    let section = page
        .split("\n## ")
        .find(|section| section.starts_with("In a shell"))
        .unwrap();
    section
        .split("```sh\n")
        .nth(1)
        .unwrap()
        .split("```")
        .next()
        .unwrap()
        .to_owned()
}

impl Guarded {
    /// Calls a tool through the gateway in shell: it adds a line to the file `ran`, and ends with
    /// exit code 5.
    fn call_in_shell(&self, tool: &str) -> Command {
        let programs = Binaries::beside_current()
            .unwrap()
            .path("proofline")
            .parent()
            .unwrap()
            .to_owned();
        let mut command = Command::new("sh");
        command
            .arg("-c")
            .arg(in_shell() + "guarded \"$@\"\n")
            .arg("sh")
            .args([tool, r#"{"customer": 7}"#]);
        command
            .args(["sh", "-c", "echo ran | tee -a ran; exit 5"])
            .current_dir(self.profile().parent().unwrap());
        command
            .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
            .env("PROOFLINE_PROFILE", self.profile());
        command.envs([
            ("SESSION", "run-43"),
            ("AGENT", "billing-01"),
            ("SUBJECT", "00u1"),
        ]);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        command
    }

    fn ran(&self) -> usize {
        fs::read_to_string(self.profile().with_file_name("ran"))
            .map_or(0, |lines| lines.lines().count())
    }
}

#[tokio::test]
async fn shell_gateway_behaves_the_same() {
    let mut guarded = Guarded::found(3).await;
    let denied = guarded.call_in_shell("drop").output().await.unwrap();
    let said = String::from_utf8_lossy(&denied.stderr).into_owned();
    assert_eq!(
        (denied.status.code(), denied.stdout.len(), guarded.ran()),
        (Some(6), 0, 0),
        "{said}"
    );
    assert!(said.contains("no-drop"), "{said}");

    let allowed = guarded.call_in_shell("search").output().await.unwrap();
    let said = String::from_utf8_lossy(&allowed.stderr).into_owned();
    assert_eq!(
        (
            allowed.status.code(),
            allowed.stdout.as_slice(),
            guarded.ran()
        ),
        (Some(5), b"ran\n".as_slice(), 1),
        "{said}"
    );

    let waiting = guarded.call_in_shell("refund").spawn().unwrap();
    let asked = guarded.asked().await;
    guarded.kill_the_leader().await;
    assert_eq!(guarded.ran(), 1, "it waits");
    guarded.grant(&asked);
    let approved = waiting.wait_with_output().await.unwrap();
    let said = String::from_utf8_lossy(&approved.stderr).into_owned();
    assert_eq!(
        (approved.status.code(), guarded.ran()),
        (Some(5), 2),
        "{said}"
    );
    guarded.unresolved(0).await;
}

#[tokio::test]
async fn another_process_can_report_by_permit() {
    let guarded = Guarded::found(1).await;
    let profile = guarded.profile();
    let proofline = |arguments: &[&str]| {
        let mut command = program("proofline");
        command
            .arg("--profile")
            .arg(&profile)
            .args(["--output", "json"])
            .args(arguments)
            .output()
            .unwrap()
    };
    let ask = |tool| {
        proofline(&[
            "event",
            "propose",
            "--session",
            "run-44",
            "--agent",
            "billing-01",
            "--person",
            "00u1",
            "--tool",
            tool,
        ])
    };
    let allowed = ask("search");
    let said: serde_json::Value = serde_json::from_slice(&allowed.stdout).unwrap();
    assert_eq!(
        (allowed.status.code(), &said["go"]),
        (Some(0), &true.into())
    );
    guarded.unresolved(1).await;
    let permit = said["permit"].as_str().unwrap();
    assert!(
        proofline(&["event", "outcome", permit, "succeeded"])
            .status
            .success()
    );
    guarded.unresolved(0).await;
    assert_eq!(
        proofline(&["event", "outcome", permit, "failed"])
            .status
            .code(),
        Some(1),
        "it has an outcome"
    );

    let unknown = ask("refund");
    let said: serde_json::Value = serde_json::from_slice(&unknown.stdout).unwrap();
    assert_eq!(
        (unknown.status.code(), &said["go"], &said["verdict"]),
        (Some(8), &false.into(), &"require_approval".into())
    );
    let said = String::from_utf8_lossy(&unknown.stderr).into_owned();
    assert!(
        said.contains("--arguments"),
        "nobody can approve what nobody knows: {said}"
    );
}

#[tokio::test]
async fn collector_sees_its_approvals_on_any_node() {
    let world = World::start(3, Tls::Mutual).await;
    let (mut gateway, other) = (
        world.collector("gateway").await,
        world.collector("other").await,
    );
    world.activate(&[&world.write("rules.cedar", PAYMENT_RULES)]);
    let payment = || intent("s-1", v1::ActionVerb::Payment, 5_000);
    let asked = world.propose(0, &mut gateway, payment()).await.index;
    let ask = |place: usize, of: &str, index: u64, wait_ms: u32| {
        let request = v1::AwaitApprovalsRequest {
            collector_id: of.to_owned(),
            intent_indexes: vec![index],
            wait_ms,
        };
        let mut ingest = world.ingest(place, of);
        async move {
            ingest
                .await_approvals(request)
                .await
                .map(|answer| answer.into_inner().states().collect::<Vec<_>>())
        }
    };
    assert_eq!(
        ask(0, "gateway", asked, 0).await.unwrap(),
        [ApprovalState::Waiting]
    );
    let stranger = ask(0, &other.id, asked, 0).await.unwrap_err();
    assert_eq!(
        (stranger.code(), reason(&stranger).as_str()),
        (Code::NotFound, "UNKNOWN_SUBJECT")
    );

    for place in [1, 2] {
        world.published(place, asked + 1).await;
    }
    let signer = world.signer("rita");
    let granting = async {
        let index = asked.to_string();
        tokio::task::yield_now().await;
        world.json(&[
            "approval", "grant", &index, "--tenant", TENANT, "--reason", "a test", "--signer",
            &signer,
        ]);
    };
    let (one, other, ()) = tokio::join!(
        ask(1, "gateway", asked, 25_000),
        ask(2, "gateway", asked, 25_000),
        granting
    );
    // A wait that times out answers with the state from before it.
    assert_eq!(
        (one.unwrap(), other.unwrap()),
        (vec![ApprovalState::Granted], vec![ApprovalState::Granted])
    );
    let used = world.propose(1, &mut gateway, payment()).await;
    assert_eq!(used.verdict(), v1::Verdict::Allow);
    assert_eq!(
        ask(1, "gateway", asked, 25_000).await.unwrap(),
        [ApprovalState::Used]
    );
    let no_intent = ask(1, "gateway", used.index, 0).await.unwrap_err();
    assert_eq!(
        no_intent.code(),
        Code::NotFound,
        "it needed no approval any more"
    );
}
