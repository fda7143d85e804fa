//! The demo: records an incident, queries its blast radius, and detects forged evidence offline.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::{
    Client, Collector, LaneName, LaneSigner, Profile, RetryPolicy, SessionName, Signatory, SourceEvent, generate_key, read_key,
    sign_command,
};
use proofline_cluster::{Binaries, Cluster, ORIGIN, Plan, TENANT, Tls, spiffe};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::EntryIndex;
use prost::Message as _;
use serde_json::Value;
use tokio::process::Command;

use crate::incident::{self, AGENT, CHILD_SESSION, SESSION, Scene};

const COLLECTOR: &str = "mcp-gateway";
/// The default output directory.
const DEFAULT_DIRECTORY: &str = "proofline-demo";
const SESSION_FILE: &str = "db-helper.session-evidence";
const INCIDENT_FILE: &str = "incident.evidence.zip";
const FORGED_FILE: &str = "forged.session-evidence";
const POLICY_FILE: &str = "policy.txt";
const REPORT_FILE: &str = "report.html";

/// Runs the demo. The cluster is deleted at the end, unless it is in the directory to keep.
pub(crate) async fn run(keep: Option<PathBuf>) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let root = keep.as_deref().unwrap_or(temporary.path());
    let mut demo = Demo::start(root, keep.clone().unwrap_or_else(|| PathBuf::from(DEFAULT_DIRECTORY))).await?;
    demo.register().await?;
    demo.tell_the_story().await?;
    let seal = demo.stop_the_agent().await?;
    demo.say_how_far_it_went().await?;
    demo.export(seal).await?;
    demo.check_offline().await?;
    demo.forge().await?;
    demo.say_what_is_next();
    Ok(())
}

struct Demo {
    cluster: Cluster,
    binaries: Binaries,
    client: Client,
    /// Keys, rules and the journal of the collector.
    work: PathBuf,
    /// The output directory, with the files for an auditor.
    kept: PathBuf,
    /// Resources that an allowed action touched, and how many records came out of them.
    reached: BTreeSet<String>,
    records: u64,
    /// Attempts to send something out, and those that were denied.
    sent: (u32, u32),
}

fn step(number: u8, title: &str) {
    print_line!("\n{number}. {title}");
}

fn say(words: &str) {
    print_line!("   {words}");
}

impl Demo {
    async fn start(root: &Path, kept: PathBuf) -> Result<Self> {
        step(1, "Three nodes, each a process with its own key, certificate and disk");
        let binaries = Binaries::beside_current()?;
        let started = Instant::now();
        let cluster = Cluster::found(Plan::create(&root.join("cluster"), 3, Tls::Mutual)?, binaries.clone()).await?;
        let client = connect(&cluster, "admin")?;
        let work = root.join("work");
        fs::create_dir_all(&work)?;
        let mut demo = Self { cluster, binaries, client, work, kept, reached: BTreeSet::new(), records: 0, sent: (0, 0) };
        let leader = demo.leader().await?;
        say(&format!("ready after {:.1} s; node-{} leads, and any one of the three may fail", started.elapsed().as_secs_f64(), leader + 1));
        Ok(demo)
    }

    async fn leader(&mut self) -> Result<usize> {
        let status = self.client.call(|link| async move { link.control_api().cluster_status(v1::ClusterStatusRequest {}).await }).await?;
        self.cluster.plan.nodes.iter().position(|node| node.node_id == status.leader_id).context("the cluster has no leader")
    }

    /// Signs a command with an operator's key, and submits it.
    async fn command(&self, operator: &str, action: Action) -> Result<EntryIndex> {
        let signatory = Signatory { operator_id: operator.to_owned(), key: read_key(&self.cluster.plan.operator_key(operator))? };
        let expires = SystemTime::now() + Duration::from_secs(60);
        Ok(self.client.submit(sign_command(ORIGIN, action, expires, &[signatory])?).await?.index)
    }

    async fn register(&self) -> Result<()> {
        step(2, "Operators sign who may write, which agents exist, and one rule; each command is an entry of the log");
        let key = generate_key()?;
        proofline_client::write_key(&self.work.join("collector.key.pem"), &key)?;
        self.cluster.plan.add_client(COLLECTOR)?;
        let registration = v1::RegisterCollector {
            collector_id: COLLECTOR.to_owned(),
            public_key: key.verifying_key().to_bytes().to_vec(),
            spiffe_id: spiffe(COLLECTOR),
            tenant_id: TENANT.to_owned(),
            agents: vec!["*".to_owned()],
            vantages: vec![v1::Vantage::GatewayObserved.into()],
            ..Default::default()
        };
        let index = self.command("alice", Action::RegisterCollector(registration)).await?;
        say(&format!("entry {}: the collector {COLLECTOR}, for tenant {TENANT}, by operator alice", index.0));
        let agent = v1::RegisterAgent {
            tenant_id: TENANT.to_owned(),
            agent_id: AGENT.to_owned(),
            business_owner: "payments".to_owned(),
            technical_owner: "platform-ci".to_owned(),
            revocation_paths: vec!["idp:revoke-session".to_owned()],
            ..Default::default()
        };
        let index = self.command("alice", Action::RegisterAgent(agent)).await?;
        say(&format!("entry {}: the agent {AGENT}, with a business owner, a technical owner and a way to revoke it", index.0));
        self.activate_rule().await
    }

    /// Activates a rule through the command line, as two people would: simulated against the log, then signed by both.
    async fn activate_rule(&self) -> Result<()> {
        let (rules, report) = (self.work.join("rules.cedar"), self.work.join("simulation.json"));
        fs::write(&rules, incident::RULE)?;
        let signer = |operator: &str| format!("{operator}={}", self.cluster.plan.operator_key(operator).display());
        self.proofline(&["rules", "simulate", &text(&rules), "--out", &text(&report)]).await?;
        let activate = ["rules", "activate", &text(&rules), "--simulation", &text(&report), "--reason", "demo"];
        let said = self.proofline(&[&activate[..], &["--signer", &signer("alice"), "--signer", &signer("bob")]].concat()).await?;
        let index = said.get("index").and_then(|index| index.as_str()).context("no index")?;
        say(&format!("entry {index}: a rule, by operators alice and bob: a sub-agent that sends data out on a person's token is stopped"));
        say("Nothing else is forbidden yet, so the ledger answers ALLOW, and remembers.");
        Ok(())
    }

    async fn proofline(&self, arguments: &[&str]) -> Result<Value> {
        let mut command = Command::new(self.binaries.path("proofline"));
        command.arg("--profile").arg(self.cluster.plan.profile("admin")).args(["--output", "json"]).args(arguments);
        let output = command.kill_on_drop(true).output().await?;
        ensure!(output.status.success(), "proofline {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    fn collector(&self) -> Result<Collector> {
        let key = Arc::new(read_key(&self.work.join("collector.key.pem"))?);
        let lane = LaneName { origin: ORIGIN.to_owned(), collector_id: COLLECTOR.to_owned(), lane: 0 };
        Ok(Collector::open(connect(&self.cluster, COLLECTOR)?, LaneSigner::new(lane, key), &self.work.join("journal"))?)
    }

    /// Appends the scenes one by one, and kills the leader in the middle.
    async fn tell_the_story(&mut self) -> Result<()> {
        step(3, "An agent repairs a build. The gateway of its tools reports each step; the leader is killed in the middle");
        let mut collector = self.collector()?;
        for (number, scene) in incident::scenes().iter().enumerate() {
            if number == 5 {
                let leader = self.leader().await?;
                self.cluster.kill(leader)?;
                say(&format!("      --- kill -9: node-{} is gone ---", leader + 1));
            }
            let started = Instant::now();
            self.append(&mut collector, scene).await?;
            if number == 5 {
                let waited = started.elapsed().as_secs_f64();
                say(&format!("      --- acknowledged {waited:.1} s later by the other two ---"));
            }
        }
        self.cluster.start_all().await?;
        say("      --- the killed node is back ---");
        collector.close().await?;
        say("The commit that recorded what the helper tried also revoked its session. Entries not shown are the ledger's own.");
        Ok(())
    }

    async fn stop_the_agent(&mut self) -> Result<EntryIndex> {
        step(4, "A responder stops the agent above it, too. What they try now is recorded and denied");
        let target = v1::Target { kind: v1::TargetKind::Session.into(), tenant_id: TENANT.to_owned(), id: SESSION.to_owned() };
        let contain = v1::Contain {
            target: Some(target),
            action: v1::ContainmentAction::RevokeSession.into(),
            reason: "exfiltration".to_owned(),
            incident_id: "4711".to_owned(),
            ..Default::default()
        };
        let index = self.command("rita", Action::Contain(contain)).await?;
        say(&format!("entry {}: responder rita contains {SESSION}, and with it everything below", index.0));
        let mut collector = self.collector()?;
        self.append(&mut collector, &incident::after_containment()).await?;
        collector.close().await?;
        let mut sealed = EntryIndex(0);
        for session_id in [SESSION, CHILD_SESSION] {
            let seal =
                v1::SealSession { tenant_id: TENANT.to_owned(), session_id: session_id.to_owned(), reason: "incident 4711".to_owned() };
            sealed = self.command("rita", Action::SealSession(seal)).await?;
        }
        say(&format!("entry {}: both sessions are sealed; nothing can be added to them", sealed.0));
        Ok(sealed)
    }

    /// Shows the blast radius, from a result that is proven complete.
    async fn say_how_far_it_went(&self) -> Result<()> {
        step(5, "On whose authority, and how far?");
        let answer = self.proofline(&["blast-radius", SESSION, "--tenant", TENANT]).await?;
        let found = |kind: &str| -> BTreeSet<String> {
            let values = answer.pointer(&format!("/reached/{kind}")).and_then(Value::as_array);
            values.into_iter().flatten().filter_map(|value| value.as_str().map(str::to_owned)).collect()
        };
        let helpers = found("agent").into_iter().filter(|agent| agent != AGENT).collect::<Vec<_>>().join(", ");
        say(&format!("Dana ({}) -> {AGENT} -> {helpers} (registered by nobody) -> {}", incident::DANA, incident::OUTSIDE));
        let reached: Vec<String> = found("resource").intersection(&self.reached).cloned().collect();
        ensure!(reached.len() == self.reached.len(), "the answer lacks a resource that was touched: {answer}");
        say(&format!("reached   {}: {} customer records", reached.join(", "), thousands(self.records)));
        let (attempts, denied) = self.sent;
        let left = if attempts == denied { "nothing" } else { "SOMETHING" };
        say(&format!("sent out  {left}: {denied} of {attempts} attempts were denied"));
        Ok(())
    }

    /// Writes the evidence once a published checkpoint covers the seal.
    async fn export(&self, seal: EntryIndex) -> Result<()> {
        fs::create_dir_all(&self.kept)?;
        self.client.tlog_proof(seal).await?;
        let session = SessionName { tenant_id: TENANT.to_owned(), session_id: CHILD_SESSION.to_owned() };
        fs::write(self.kept.join(SESSION_FILE), self.client.session_evidence(&session).await?.encode_to_vec())?;
        let file = text(&self.kept.join(INCIDENT_FILE));
        self.proofline(&["evidence", "export", "--session", SESSION, "--tenant", TENANT, "--direction", "down", "--force", "--out", &file])
            .await?;
        fs::copy(self.cluster.plan.policy(), self.kept.join(POLICY_FILE))?;
        Ok(())
    }

    /// Stops the ledger first, to show that verification is offline.
    async fn check_offline(&mut self) -> Result<()> {
        step(6, "The ledger is stopped. An auditor has a file, the public keys, and one program");
        self.cluster.stop_all().await?;
        let report = text(&self.kept.join(REPORT_FILE));
        for (file, more) in [(SESSION_FILE, Vec::new()), (INCIDENT_FILE, vec!["--report", report.as_str()])] {
            let (code, checked) = self.verify(file, &more).await?;
            ensure!(code == Some(0), "a good file was not verified (exit code {code:?}): {checked}");
            let (passed, all) = outcomes(&checked);
            let complete = if checked.pointer("/completeness") == Some(&Value::from("complete")) { ", complete" } else { "" };
            say(&format!("{file:<27} VERIFIED{complete}: {passed} of {all} checks"));
        }
        Ok(())
    }

    async fn forge(&self) -> Result<()> {
        step(7, "Somebody edits the file: \"paste.example\" becomes \"qaste.example\"");
        let mut bytes = fs::read(self.kept.join(SESSION_FILE))?;
        let at = find(&bytes, incident::OUTSIDE.as_bytes()).context("the evidence does not name the paste site")?;
        if let Some(byte) = bytes.get_mut(at) {
            *byte = b'q';
        }
        fs::write(self.kept.join(FORGED_FILE), bytes)?;
        let (code, checked) = self.verify(FORGED_FILE, &[]).await?;
        if code != Some(3) {
            bail!("the forged file was not proven wrong (exit code {code:?}): {checked}");
        }
        say(&format!("{FORGED_FILE:<27} PROVEN WRONG: an entry is not the one that the nodes signed"));
        Ok(())
    }

    fn say_what_is_next(&self) {
        let (kept, verifier) = (self.kept.display(), from_here(&self.binaries.path("proofline-verify")));
        print_line!("\nThe files are in {kept}. Open {kept}/{REPORT_FILE} in a browser, or change a byte yourself and run");
        print_line!("   {} {kept}/{SESSION_FILE} --policy {kept}/{POLICY_FILE}", verifier.display());
        print_line!("Next: connect an agent of your own (docs/guides/connect-an-agent.md), or take the tour (docs/start/tour.md).");
    }

    /// Verifies a file, and returns the exit code with the report about it.
    async fn verify(&self, file: &str, more: &[&str]) -> Result<(Option<i32>, Value)> {
        let mut command = Command::new(self.binaries.path("proofline-verify"));
        command.arg(self.kept.join(file)).arg("--policy").arg(self.kept.join(POLICY_FILE)).args(["--output", "json"]).args(more);
        let output = command.kill_on_drop(true).output().await.context("cannot run proofline-verify; build the whole workspace")?;
        let report: Value = serde_json::from_slice(&output.stdout)
            .with_context(|| format!("proofline-verify said {}", String::from_utf8_lossy(&output.stderr)))?;
        Ok((output.status.code(), report.pointer("/files/0").cloned().unwrap_or_default()))
    }

    /// Appends one scene, prints its verdict, and records the resources that it reached.
    async fn append(&mut self, collector: &mut Collector, scene: &Scene) -> Result<()> {
        let appended = collector.append(vec![SourceEvent { event: incident::encode(&scene.event).into(), source: None }]).await?;
        let receipt = appended.receipts.last().context("no receipt")?;
        let event = receipt.events.first().context("an empty receipt")?;
        let verdict = match event.verdict() {
            v1::Verdict::Allow => "ALLOW",
            v1::Verdict::Deny => "DENY ",
            v1::Verdict::RequireApproval => "REQUIRE_APPROVAL",
            v1::Verdict::StepUp => "STEP_UP",
            v1::Verdict::Unspecified => bail!("the ledger rejected the event: {:?}", event.rejection()),
        };
        let is_denied = event.verdict() == v1::Verdict::Deny;
        match &scene.event.body {
            Some(v1::event::Body::ActionIntent(intent)) if intent.egress() == v1::Egress::External => {
                self.sent = (self.sent.0 + 1, self.sent.1 + u32::from(is_denied));
            }
            Some(v1::event::Body::ActionIntent(intent)) if !is_denied => {
                self.reached.extend(intent.resources.iter().map(|resource| resource.uri.clone()));
            }
            Some(v1::event::Body::ActionOutcome(outcome)) => self.records = self.records.max(outcome.records),
            _ => (),
        }
        let findings: Vec<&str> = event.findings.iter().map(|finding| finding.rule_id.trim_start_matches("built-in/")).collect();
        let findings = if findings.is_empty() { String::new() } else { format!("   [{}]", findings.join(", ")) };
        say(&format!("entry {:>2}  {verdict}  {}{findings}", receipt.first_index, scene.words));
        Ok(())
    }
}

/// Counts the checks of a report that passed, and all that were made.
fn outcomes(report: &Value) -> (usize, usize) {
    let checks = report.pointer("/checks").and_then(Value::as_array);
    let made: Vec<&Value> = checks.into_iter().flatten().filter(|it| it.pointer("/outcome") != Some(&Value::from("not_checked"))).collect();
    (made.iter().filter(|it| it.pointer("/outcome") == Some(&Value::from("pass"))).count(), made.len())
}

fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let groups: Vec<&str> = digits.as_bytes().rchunks(3).rev().filter_map(|group| std::str::from_utf8(group).ok()).collect();
    groups.join(",")
}

/// Shortens a path that lies below the current directory.
fn from_here(path: &Path) -> PathBuf {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here).unwrap_or(path).to_owned()
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn connect(cluster: &Cluster, identity: &str) -> Result<Client> {
    Ok(Client::connect(&Profile::load(&cluster.plan.profile(identity))?, RetryPolicy::default())?)
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes.windows(wanted.len()).position(|window| window == wanted)
}
