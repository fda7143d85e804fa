//! The demo: records an incident, queries its blast radius, and detects forged evidence offline. It
//! can end in a console.

mod audit;
mod console;
mod gateway;
mod incident;
mod replay;
mod target_log;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::SessionName;
use proofline_cluster::{Binaries, Cluster, Plan, TENANT, Tls};
use proofline_proto::v1::{self, command::Action};
use proofline_util::clock;
use proofline_verifier::EntryIndex;
use prost::Message as _;
use serde_json::Value;
use tokio::process::Command;

use self::{
    gateway::{COLLECTOR, Gateway},
    incident::{AGENT, CHILD_SESSION, SESSION, Scene},
};
use crate::{admin::Admin, lifecycle, sample};

const RETENTION_DAYS: u32 = 30;
const INCIDENT: &str = "4711";
const RULES_FILE: &str = "rules.cedar";
/// The default output directory.
const DEFAULT_DIRECTORY: &str = "proofline-demo";
const SESSION_FILE: &str = "db-helper.session-evidence";
const INCIDENT_FILE: &str = "incident.evidence.zip";
const FORGED_FILE: &str = "forged.session-evidence";
const PACK_FILE: &str = "month.audit.zip";
const POLICY_FILE: &str = "policy.txt";
const REPORT_FILE: &str = "report.html";

/// Runs the demo. The cluster is deleted at the end, unless it is in the directory to keep.
pub(crate) async fn run(keep: Option<PathBuf>) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let root = keep.as_deref().unwrap_or(temporary.path());
    let plan = Plan::create(&root.join("cluster"), 3, Tls::Mutual)?;
    let mut demo = Demo::start(plan, root.join("work"), keep.clone()).await?;
    demo.show_the_incident().await?;
    print_line!(
        "Next: `proofline-cluster demo --console` ends in a console with a month of sample \
         activity."
    );
    Ok(())
}

/// Runs the demo, adds the sample, and leaves the cluster and its console running. They are in the
/// directory to keep, or else in `home`.
pub(crate) async fn run_to_console(keep: Option<PathBuf>, home: &Path) -> Result<()> {
    let root = keep.as_deref().unwrap_or(home).join("cluster");
    let plan = if console::is_prepared(&root) {
        let plan = Plan::load(&root)?;
        print_line!(
            "The ledger of an earlier demo is in {}. Remove it to see the incident unfold again.",
            root.display()
        );
        lifecycle::ensure_running(&plan).await?;
        plan
    } else {
        let plan = Plan::create(&root, 3, Tls::Mutual)?;
        let _cleanup = CleanupGuard(&root);
        lifecycle::add_outlet_keys(&plan)?;

        let mut demo = Demo::start(plan.clone(), root.join("work"), keep.clone()).await?;
        demo.show_the_incident().await?;
        demo.add_the_sample().await?;

        console::prepare(&plan)?;
        lifecycle::leave_running(demo.cluster).await?;
        step(9, "The console");
        plan
    };

    console::open(&plan).await?;
    console::print_next_steps(&plan)
}

/// Removes a new cluster if its demo fails or is interrupted, so that the next one can begin.
struct CleanupGuard<'a>(&'a Path);

impl Drop for CleanupGuard<'_> {
    fn drop(&mut self) {
        if !console::is_prepared(self.0)
            && let Err(error) = fs::remove_dir_all(self.0)
        {
            eprintln!("cannot remove {}: {error}", self.0.display());
        }
    }
}

struct Demo {
    cluster: Cluster,
    binaries: Binaries,
    admin: Admin,
    /// Keys, rules and the journal of the collector.
    work: PathBuf,
    /// The output directory, with the files for an auditor.
    kept: PathBuf,
    /// Resources that an allowed action touched, and how many records came out of them.
    reached: BTreeSet<String>,
    records: u64,
    /// Attempts to send something out.
    egress_attempts: u32,
    /// Those of them that were denied.
    egress_denied: u32,
    /// The containments that the findings have named.
    contained: BTreeSet<u64>,
}

fn step(number: u8, title: &str) {
    print_line!("\n{number}. {title}");
}

fn print_indented(line: &str) {
    print_line!("   {line}");
}

impl Demo {
    async fn start(plan: Plan, work: PathBuf, keep: Option<PathBuf>) -> Result<Self> {
        step(
            1,
            "Three nodes, each a process with its own key, certificate and disk",
        );

        let binaries = Binaries::beside_current()?;
        let started = Instant::now();
        let cluster = Cluster::new(plan, binaries.clone())
            .lasting()
            .bootstrap()
            .await?;
        let admin = Admin::from_plan(&cluster.plan)?;

        let kept = keep.unwrap_or_else(|| PathBuf::from(DEFAULT_DIRECTORY));
        fs::create_dir_all(&work)?;
        let demo = Self {
            cluster,
            binaries,
            admin,
            work,
            kept,
            reached: BTreeSet::new(),
            records: 0,
            egress_attempts: 0,
            egress_denied: 0,
            contained: BTreeSet::new(),
        };

        let leader = demo.leader().await?;
        print_indented(&format!(
            "ready after {:.1} s; node-{} leads, and any one of the three may fail",
            started.elapsed().as_secs_f64(),
            leader + 1
        ));
        Ok(demo)
    }

    async fn show_the_incident(&mut self) -> Result<()> {
        self.register().await?;
        self.play_scenes().await?;
        let seal = self.stop_the_agent().await?;
        self.show_blast_radius().await?;
        self.export(seal).await?;
        self.check_offline().await?;
        self.forge().await?;
        self.print_file_locations();
        Ok(())
    }

    async fn leader(&self) -> Result<usize> {
        let status = self.admin.client.send(&v1::ClusterStatusRequest {}).await?;
        self.cluster
            .plan
            .nodes
            .iter()
            .position(|node| node.node_id == status.leader_id)
            .context("the cluster has no leader")
    }

    async fn register(&self) -> Result<()> {
        step(
            2,
            "Operators sign who may write, which agents exist, and one rule; each command is an \
             entry of the log",
        );

        self.admin.set_retention(RETENTION_DAYS).await?;
        let index = Gateway::register(&self.admin, &self.work).await?;
        print_indented(&format!(
            "entry {}: the collector {COLLECTOR}, for tenant {TENANT}, by operator alice",
            index.0
        ));

        let agent = v1::RegisterAgent {
            tenant_id: TENANT.to_owned(),
            agent_id: AGENT.to_owned(),
            business_owner: "payments".to_owned(),
            technical_owner: "platform-ci".to_owned(),
            revocation_paths: vec!["idp:revoke-session".to_owned()],
            ..Default::default()
        };
        let index = self
            .admin
            .submit(&["alice"], Action::RegisterAgent(agent))
            .await?;
        print_indented(&format!(
            "entry {}: the agent {AGENT}, with a business owner, a technical owner and a way to \
             revoke it",
            index.0
        ));
        let index = self
            .admin
            .submit(&["alice"], incident::PURPOSE.declaration())
            .await?;
        print_indented(&format!(
            "entry {}: its purpose, {}, with the tools and files that it is meant to use",
            index.0,
            incident::PURPOSE.id
        ));

        let rules = self.work.join(RULES_FILE);
        fs::write(&rules, incident::RULE)?;
        let index = self.admin.activate(&[&text(&rules)], "demo").await?;
        print_indented(&format!(
            "entry {index}: a rule, by operators alice and bob: a sub-agent that sends data out \
             on a person's token is stopped"
        ));
        print_indented(
            "Nothing else is forbidden yet, so the ledger answers ALLOW, and remembers.",
        );
        Ok(())
    }

    /// Appends the scenes one by one, and kills the leader in the middle.
    async fn play_scenes(&mut self) -> Result<()> {
        step(
            3,
            "An agent repairs a build. The gateway of its tools reports each step; the leader is \
             killed in the middle",
        );

        let mut gateway = Gateway::open(&self.cluster.plan, &self.work)?;
        for (number, scene) in incident::scenes().iter().enumerate() {
            if number == 5 {
                let leader = self.leader().await?;
                self.cluster.kill(leader)?;
                print_indented(&format!(
                    "      --- kill -9: node-{} is gone ---",
                    leader + 1
                ));
            }

            let started = Instant::now();
            self.append(&mut gateway, scene).await?;
            if number == 5 {
                let waited = started.elapsed().as_secs_f64();
                print_indented(&format!(
                    "      --- acknowledged {waited:.1} s later by the other two ---"
                ));
            }
        }

        self.cluster.start_all().await?;
        print_indented("      --- the killed node is back ---");
        gateway.close().await?;
        print_indented(
            "The commit that recorded what the helper tried also revoked its session. Entries not \
             shown are the ledger's own.",
        );
        Ok(())
    }

    async fn stop_the_agent(&mut self) -> Result<EntryIndex> {
        step(
            4,
            "A responder stops the agent above it, too. What they try now is recorded and denied",
        );

        let target = v1::Target {
            kind: v1::TargetKind::Session.into(),
            tenant_id: TENANT.to_owned(),
            id: SESSION.to_owned(),
        };
        let contain = v1::Contain {
            target: Some(target),
            action: v1::ContainmentAction::RevokeSession.into(),
            reason: "exfiltration".to_owned(),
            incident_id: INCIDENT.to_owned(),
            ..Default::default()
        };
        let index = self
            .admin
            .submit(&["rita"], Action::Contain(contain))
            .await?;
        print_indented(&format!(
            "entry {}: responder rita contains {SESSION}, and with it everything below",
            index.0
        ));

        let mut gateway = Gateway::open(&self.cluster.plan, &self.work)?;
        self.append(&mut gateway, &incident::after_containment())
            .await?;
        gateway.close().await?;

        let mut sealed = EntryIndex(0);
        for session_id in [SESSION, CHILD_SESSION] {
            let seal = v1::SealSession {
                tenant_id: TENANT.to_owned(),
                session_id: session_id.to_owned(),
                reason: format!("incident {INCIDENT}"),
                force: false,
            };
            sealed = self
                .admin
                .submit(&["rita"], Action::SealSession(seal))
                .await?;
        }
        print_indented(&format!(
            "entry {}: both sessions are sealed; nothing can be added to them",
            sealed.0
        ));
        Ok(sealed)
    }

    /// Shows the blast radius, from a result that is proven complete.
    async fn show_blast_radius(&self) -> Result<()> {
        step(5, "On whose authority, and how far?");

        let radius = self
            .admin
            .run(&["session", "blast-radius", SESSION, "--tenant", TENANT])
            .await?;
        let found = |kind: &str| -> BTreeSet<String> {
            let values = radius
                .pointer(&format!("/reached/{kind}"))
                .and_then(Value::as_array);
            values
                .into_iter()
                .flatten()
                .filter_map(|value| value.as_str().map(str::to_owned))
                .collect()
        };

        let helpers = found("agent")
            .into_iter()
            .filter(|agent| agent != AGENT)
            .collect::<Vec<_>>()
            .join(", ");
        print_indented(&format!(
            "Dana ({}) -> {AGENT} -> {helpers} (registered by nobody) -> {}",
            sample::DANA.subject,
            incident::OUTSIDE
        ));

        let reached: Vec<String> = found("resource")
            .intersection(&self.reached)
            .cloned()
            .collect();
        ensure!(
            reached.len() == self.reached.len(),
            "the answer lacks a resource that was touched: {radius}"
        );
        print_indented(&format!(
            "reached   {}: {} customer records",
            reached.join(", "),
            proofline_verifier::model::grouped(self.records)
        ));

        let attempts = self.egress_attempts;
        let denied = self.egress_denied;
        let left = if attempts == denied {
            "nothing"
        } else {
            "SOMETHING"
        };
        print_indented(&format!(
            "sent out  {left}: {denied} of {attempts} attempts were denied"
        ));
        Ok(())
    }

    /// Writes the evidence once a published checkpoint covers the seal.
    async fn export(&self, seal: EntryIndex) -> Result<()> {
        fs::create_dir_all(&self.kept)?;
        self.admin.client.tlog_proof(seal).await?;
        let session = SessionName {
            tenant_id: TENANT.to_owned(),
            session_id: CHILD_SESSION.to_owned(),
        };
        let evidence = self.admin.client.session_evidence(&session).await?;
        fs::write(self.kept.join(SESSION_FILE), evidence.encode_to_vec())?;

        let file = text(&self.kept.join(INCIDENT_FILE));
        self.admin
            .run(&[
                "evidence",
                "export",
                "--session",
                SESSION,
                "--tenant",
                TENANT,
                "--direction",
                "down",
                "--force",
                "--out",
                &file,
            ])
            .await?;
        fs::copy(self.cluster.plan.policy(), self.kept.join(POLICY_FILE))?;
        Ok(())
    }

    /// Stops the ledger first, to show that verification is offline.
    async fn check_offline(&mut self) -> Result<()> {
        step(
            6,
            "The ledger is stopped. An auditor has a file, the public keys, and one program",
        );
        self.cluster.stop_all().await?;

        let report = text(&self.kept.join(REPORT_FILE));
        for (file, more) in [
            (SESSION_FILE, Vec::new()),
            (INCIDENT_FILE, vec!["--report", report.as_str()]),
        ] {
            let (code, checked) = self.verify(file, &more).await?;
            ensure!(
                code == Some(0),
                "a good file was not verified (exit code {code:?}): {checked}"
            );

            let (passed, all) = outcomes(&checked);
            let complete = if checked.pointer("/completeness") == Some(&Value::from("complete")) {
                ", complete"
            } else {
                ""
            };
            print_indented(&format!(
                "{file:<27} VERIFIED{complete}: {passed} of {all} checks"
            ));
        }
        Ok(())
    }

    async fn forge(&self) -> Result<()> {
        step(
            7,
            "Somebody edits the file: \"paste.example\" becomes \"qaste.example\"",
        );

        let mut bytes = fs::read(self.kept.join(SESSION_FILE))?;
        let offset = find(&bytes, incident::OUTSIDE.as_bytes())
            .context("the evidence does not name the paste site")?;
        if let Some(byte) = bytes.get_mut(offset) {
            *byte = b'q';
        }
        fs::write(self.kept.join(FORGED_FILE), bytes)?;

        let (code, checked) = self.verify(FORGED_FILE, &[]).await?;
        if code != Some(3) {
            bail!("the forged file was not proven wrong (exit code {code:?}): {checked}");
        }
        print_indented(&format!(
            "{FORGED_FILE:<27} PROVEN WRONG: an entry is not the one that the nodes signed"
        ));
        Ok(())
    }

    fn print_file_locations(&self) {
        let kept = self.kept.display();
        let verifier = from_here(&self.binaries.path("proofline-verify"));

        print_line!(
            "\nThe files are in {kept}. Open {kept}/{REPORT_FILE} in a browser, or change a byte \
             yourself and run"
        );
        print_line!(
            "   {} {kept}/{SESSION_FILE} --policy {kept}/{POLICY_FILE}",
            verifier.display()
        );
    }

    async fn add_the_sample(&mut self) -> Result<()> {
        step(
            8,
            "The ledger starts again, and gets the shipped rules and a month of sample activity",
        );
        self.cluster.start_all().await?;
        replay::register(&self.admin).await?;
        Gateway::exempt(&self.admin).await?;

        self.admin
            .activate(
                &[
                    &text(&self.work.join(RULES_FILE)),
                    "proofline",
                    "coding-agents",
                ],
                "after the incident",
            )
            .await?;

        let runs = sample::month(sample::DEFAULT_SEED, clock::now_unix_ns());
        print_indented(&format!(
            "{} runs of {} agents for {} people: invented, and recorded now with earlier times",
            runs.len(),
            sample::AGENTS.len(),
            sample::people().count()
        ));

        let mut gateway = Gateway::open(&self.cluster.plan, &self.work)?;
        let replay::Tally {
            calls,
            denied,
            answered,
            pending,
        } = replay::play(&runs, &mut gateway, &self.admin).await?;
        gateway.close().await?;
        print_indented(&format!(
            "{} calls: {denied} denied, {answered} answered by a responder, {pending} waiting for \
             you",
            proofline_verifier::model::grouped(calls)
        ));

        target_log::import(&self.admin, &self.work).await?;
        print_indented(&format!(
            "a cluster's own log shows one access that no agent reported, by {}",
            target_log::ACCOUNT
        ));

        audit::open_incident(&self.admin, self.contained.iter().copied().collect()).await?;
        let pack = self.kept.join(PACK_FILE);
        audit::review_and_export(&self.admin, &text(&pack)).await?;
        print_indented(&format!(
            "registrar bob has reviewed each agent's access; this month's audit pack is {}",
            pack.display()
        ));
        Ok(())
    }

    /// Verifies a file, and returns the exit code with the report about it.
    async fn verify(&self, file: &str, more: &[&str]) -> Result<(Option<i32>, Value)> {
        let mut command = Command::new(self.binaries.path("proofline-verify"));
        command
            .arg(self.kept.join(file))
            .arg("--policy")
            .arg(self.kept.join(POLICY_FILE))
            .args(["--output", "json"])
            .args(more);

        let output = command
            .kill_on_drop(true)
            .output()
            .await
            .context("cannot run proofline-verify; build the whole workspace")?;
        let report: Value = serde_json::from_slice(&output.stdout).with_context(|| {
            format!(
                "proofline-verify said {}",
                String::from_utf8_lossy(&output.stderr)
            )
        })?;
        Ok((
            output.status.code(),
            report.pointer("/files/0").cloned().unwrap_or_default(),
        ))
    }

    /// Appends one scene, prints its verdict, and records the resources that it reached.
    async fn append(&mut self, gateway: &mut Gateway, scene: &Scene) -> Result<()> {
        let (index, receipt) = gateway.append_one(scene.report.clone()).await?;
        let verdict = match receipt.verdict() {
            v1::Verdict::Allow => "ALLOW",
            v1::Verdict::Deny => "DENY ",
            v1::Verdict::RequireApproval => "REQUIRE_APPROVAL",
            v1::Verdict::StepUp => "STEP_UP",
            v1::Verdict::Unspecified => {
                bail!("the ledger rejected the event: {:?}", receipt.rejection())
            }
        };

        let is_denied = receipt.verdict() == v1::Verdict::Deny;
        match &scene.report.event.body {
            Some(v1::event::Body::ActionIntent(intent))
                if intent.egress() == v1::Egress::External =>
            {
                self.egress_attempts += 1;
                self.egress_denied += u32::from(is_denied);
            }
            Some(v1::event::Body::ActionIntent(intent)) if !is_denied => {
                self.reached
                    .extend(intent.resources.iter().map(|resource| resource.uri.clone()));
            }
            Some(v1::event::Body::ActionOutcome(outcome)) => {
                self.records = self.records.max(outcome.records)
            }
            _ => (),
        }

        self.contained.extend(
            receipt
                .findings
                .iter()
                .map(|finding| finding.containment_id)
                .filter(|id| *id != 0),
        );

        let findings: Vec<&str> = receipt
            .findings
            .iter()
            .map(|finding| finding.rule_id.trim_start_matches("built-in/"))
            .collect();
        let findings = if findings.is_empty() {
            String::new()
        } else {
            format!("   [{}]", findings.join(", "))
        };
        print_indented(&format!(
            "entry {:>2}  {verdict}  {}{findings}",
            index.0, scene.words
        ));
        Ok(())
    }
}

/// Counts the checks of a report that passed, and all that were made.
fn outcomes(report: &Value) -> (usize, usize) {
    let checks = report.pointer("/checks").and_then(Value::as_array);
    let made: Vec<&Value> = checks
        .into_iter()
        .flatten()
        .filter(|check| check.pointer("/outcome") != Some(&Value::from("not_checked")))
        .collect();
    let passed = made
        .iter()
        .filter(|check| check.pointer("/outcome") == Some(&Value::from("pass")))
        .count();
    (passed, made.len())
}

/// Shortens a path that lies below the current directory.
fn from_here(path: &Path) -> PathBuf {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here).unwrap_or(path).to_owned()
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes
        .windows(wanted.len())
        .position(|window| window == wanted)
}
