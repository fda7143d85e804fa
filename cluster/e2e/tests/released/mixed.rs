//! Programs of the newest release among today's: one old node in a cluster, an old witness, an old
//! command line.

use std::{
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};

use proofline_cluster::{Binaries, Cluster, Plan, Tls, http};
use proofline_ledger::limits::APPLY_VERSION;
use serde_json::Value;

use crate::{NEWEST, Release, Said, released, say, today};

/// Where the node of the earlier release stands.
const OLD: usize = 2;

pub(crate) struct Mixed {
    pub(crate) cluster: Cluster,
    pub(crate) release: Arc<Release>,
}

impl Mixed {
    /// The same for another caller, without the processes.
    pub(crate) fn caller(&self) -> Self {
        Self {
            cluster: Cluster::new(
                self.cluster.plan.clone(),
                Binaries::beside_current().unwrap(),
            ),
            release: Arc::clone(&self.release),
        }
    }

    pub(crate) fn run(&self, program: &Path, line: &str) -> Said {
        say(&mut self.command(program, line))
    }

    pub(crate) fn command(&self, program: &Path, line: &str) -> Command {
        let plan = &self.cluster.plan;
        let word = |word: &str| match word {
            "ALICE" | "BOB" | "RITA" => format!(
                "{}={}",
                word.to_lowercase(),
                plan.operator_key(&word.to_lowercase()).display()
            ),
            _ => word.to_owned(),
        };
        let mut command = Command::new(program);
        command
            .args(line.split(' ').map(word))
            .args(["--output", "json"])
            .current_dir(self.release.path(""));
        command
            .env("PROOFLINE_PROFILE", plan.profile("admin"))
            .env("PROOFLINE_TENANT", "acme");
        command
            .env("PROOFLINE_COLLECTOR", "gateway")
            .env("PROOFLINE_COLLECTOR_KEY", self.release.path("new.key.pem"));
        command
    }

    /// Runs a command that is to succeed, and returns what it said.
    pub(crate) fn done(&self, program: &Path, line: &str) -> Value {
        let said = self.run(program, line);
        assert_eq!(
            said.code,
            Some(0),
            "{} {line}: {}{}",
            program.display(),
            said.out,
            said.err
        );
        said.json().remove(0)
    }

    /// Tries to raise the log to the newest apply version, which may be a draft.
    pub(crate) fn raise_apply_version(&self) -> Said {
        let line = format!(
            "cluster upgrade --to {APPLY_VERSION} --draft --yes --signer ALICE --signer BOB"
        );
        self.run(&today("proofline"), &line)
    }

    /// Appends an event of a session, and returns the verdicts.
    fn append(&self, program: &Path, session: &str) -> Value {
        self.append_in(0, program, session)
    }

    /// The same in another lane: one process at a time uses one.
    pub(crate) fn append_in(&self, lane: u32, program: &Path, session: &str) -> Value {
        let event = serde_json::json!({
            "session": { "session_id": session },
            "attribution": { "initiator": { "kind": "human", "subject": "u" }, "agent": { "agent_id": "a" } },
            "run_started": {},
        });
        let file = format!("event-{lane}.jsonl");
        std::fs::write(self.release.path(&file), event.to_string()).unwrap();
        self.done(program, &format!("event append --lane {lane} {file}"))["summary"]["verdicts"]
            .clone()
    }

    fn leader(&self) -> usize {
        let status = self.done(&today("proofline"), "cluster status");
        status["status"]["leader_id"]
            .as_str()
            .unwrap()
            .parse::<usize>()
            .unwrap()
            - 1
    }

    /// Takes the others away until the old node asks for votes, and brings them back with longer
    /// timeouts. It loses only if its log is behind.
    async fn let_the_old_one_lead(&mut self) {
        for _ in 0..30 {
            if self.leader() == OLD {
                return;
            }
            let others = (0..self.cluster.plan.nodes.len()).filter(|place| *place != OLD);
            others
                .clone()
                .for_each(|place| self.cluster.kill(place).unwrap());
            let old = self.cluster.plan.nodes[OLD].clone();
            let until = Instant::now() + Duration::from_secs(30);
            while http::get(&self.cluster.plan, &old, "/readyz")
                .await
                .is_ok_and(|answer| answer.status == 200)
            {
                assert!(Instant::now() < until, "it still names a leader");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            self.start_patient(&others.collect::<Vec<_>>()).await;
        }
        panic!("the node of the earlier release was never elected");
    }

    /// Starts today's nodes with the longest heartbeat interval, so that the old node campaigns
    /// first. Their files are then restored.
    async fn start_patient(&mut self, places: &[usize]) {
        let plan = self.cluster.plan.clone();
        let mut configs = Vec::new();
        for &place in places {
            let path = plan.config(&plan.nodes[place]);
            configs.push((std::fs::read(&path).unwrap(), path));
            plan.configure(&plan.nodes[place], "raft_heartbeat_ms = 1000")
                .unwrap();
            self.cluster.start(place).unwrap();
        }

        for &place in places {
            self.cluster.ready(place).await.unwrap();
        }
        for (config, path) in configs {
            std::fs::write(path, config).unwrap();
        }
    }
}

/// A witness, killed when dropped.
struct Witness {
    process: Child,
    name: String,
    address: String,
}

impl Witness {
    fn start(program: &Path, plan: &Plan, release: &Release) -> Self {
        let mut command = Command::new(program);
        command
            .args([
                "--name",
                "witness.example/w1",
                "--listen",
                "127.0.0.1:0",
                "--policy",
            ])
            .arg(plan.policy());
        command
            .arg("--key")
            .arg(release.path("new.key.pem"))
            .arg("--data")
            .arg(release.path("witness"));
        let mut process = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut name, mut listens) = (String::new(), String::new());
        BufReader::new(process.stdout.take().unwrap())
            .read_line(&mut name)
            .unwrap();
        BufReader::new(process.stderr.take().unwrap())
            .read_line(&mut listens)
            .unwrap();
        let address = listens
            .trim()
            .trim_start_matches("listening on ")
            .trim_end_matches('/')
            .to_owned();
        Self {
            process,
            name: name.trim().to_owned(),
            address,
        }
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Mixed {
    /// Starts a cluster whose collector `gateway` is registered; `old` is the program of one node
    /// of the earlier release.
    pub(crate) async fn found(plan: Plan, release: Release, old: Option<&Path>) -> Self {
        Self::with(plan, release, |place| old.filter(|_| place == OLD)).await
    }

    /// The same with nodes of the earlier release alone.
    pub(crate) async fn with_old_nodes(plan: Plan, release: Release, program: &Path) -> Self {
        Self::with(plan, release, |_| Some(program)).await
    }

    async fn with<'p>(
        plan: Plan,
        release: Release,
        program: impl Fn(usize) -> Option<&'p Path>,
    ) -> Self {
        let mut cluster = Cluster::new(plan, Binaries::beside_current().unwrap());
        for (place, node) in cluster.plan.nodes.clone().iter().enumerate() {
            cluster.initialise(node, &["--bootstrap"]).unwrap();
            if let Some(program) = program(place) {
                cluster
                    .start_program(place, program.to_str().unwrap(), &[])
                    .unwrap();
            }
        }
        cluster.start_all().await.unwrap();
        let mixed = Self {
            cluster,
            release: Arc::new(release),
        };
        let register = "access collector register gateway --key new.key.pem --vantage self-reported --signer ALICE";
        mixed.done(
            &released("proofline"),
            &format!("{register} --spiffe-id spiffe://proofline.local/admin"),
        );
        mixed
    }
}

/// Has the old command line make a key for the collector.
pub(crate) fn release_with_a_key() -> Release {
    let release = NEWEST.unpack(&[]);
    let made = say(Command::new(released("proofline"))
        .args(["access", "keys", "generate"])
        .arg(release.path("new.key.pem")));
    assert_eq!(made.code, Some(0), "{}", made.err);
    release
}

#[tokio::test(flavor = "multi_thread")]
async fn mixed_cluster_runs_upgrades_and_downgrades() {
    let release = release_with_a_key();
    let (old, new) = (released("proofline"), today("proofline"));
    let plan = Plan::create(&release.path("cluster"), 3, Tls::Mutual).unwrap();
    plan.begin_under(NEWEST.apply_version()).unwrap();
    let node = released("proofline-node");
    let mut mixed = Mixed::found(plan, release, Some(&node)).await;
    mixed.append(&old, "s");
    mixed.append(&new, "s");

    mixed.let_the_old_one_lead().await;
    mixed.append(&new, "s");
    mixed.done(&old, "contain suspend s --reason tried --signer RITA");
    assert_eq!(mixed.append(&new, "s")["DENY"], "1");
    mixed.done(&new, "session seal s --reason closed --signer RITA");
    for (program, out) in [
        (&old, "old.session-evidence"),
        (&new, "new.session-evidence"),
    ] {
        mixed.done(program, &format!("evidence prove --session s --out {out}"));
        mixed.done(
            program,
            &format!(
                "evidence verify {out} --policy {}",
                mixed.cluster.plan.policy().display()
            ),
        );
        mixed.done(program, "evidence replay");
    }
    // The tree of a checkpoint is that of each node that signed it.
    let checkpoint = mixed.done(&new, "evidence checkpoint");
    assert_eq!(
        checkpoint["cosigners"].as_array().unwrap().len(),
        3,
        "{checkpoint}"
    );

    mixed.cluster.stop(OLD).await.unwrap();
    mixed.cluster.start_all().await.unwrap();
    mixed.append(&old, "another");
    let status = mixed.done(&new, "cluster status");
    assert_eq!(status["state"], "ok", "{status}");

    // Until the log is raised there is a way back, also for a directory that today's node wrote
    // from the start.
    mixed.cluster.stop_all().await.unwrap();
    (0..3).for_each(|place| {
        mixed
            .cluster
            .start_program(place, node.to_str().unwrap(), &[])
            .unwrap()
    });
    mixed.cluster.start_all().await.unwrap();
    mixed.append(&old, "back");
    mixed.done(
        &old,
        "evidence prove --session s --out back.session-evidence",
    );
    mixed.done(&old, "evidence replay");
    mixed.cluster.stop_all().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn old_witness_cosigns_for_new_nodes() {
    let release = release_with_a_key();
    let plan = Plan::create(&release.path("cluster"), 3, Tls::Off).unwrap();
    plan.begin_under(NEWEST.apply_version()).unwrap();
    let witness = Witness::start(&released("proofline-witness"), &plan, &release);
    for node in &plan.nodes {
        let path = plan.config(node);
        let told = format!(
            "\n[[witnesses]]\nkey = \"{}\"\nurl = \"{}\"\n",
            witness.name, witness.address
        );
        std::fs::write(&path, std::fs::read_to_string(&path).unwrap() + &told).unwrap();
    }
    let mut mixed = Mixed::found(plan, release, None).await;
    let new = today("proofline");
    mixed.append(&new, "s");
    let checkpoint = mixed.done(&new, "evidence checkpoint");
    assert!(
        checkpoint["checkpoint"]
            .as_str()
            .unwrap()
            .contains("witness.example/w1"),
        "{checkpoint}"
    );
    mixed.cluster.stop_all().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn released_node_that_lost_its_disk_at_once_cannot_return() {
    let release = NEWEST.unpack(&[]);
    let plan = Plan::create(&release.path("cluster"), 3, Tls::Mutual).unwrap();
    plan.begin_under(NEWEST.apply_version()).unwrap();
    let mut cluster = Cluster::new(plan.clone(), Binaries::beside_current().unwrap());
    for node in &plan.nodes {
        cluster.initialise(node, &["--bootstrap"]).unwrap();
    }
    (0..OLD).for_each(|place| cluster.start(place).unwrap());
    cluster.ready(0).await.unwrap();

    let (program, node) = (released("proofline-node"), &plan.nodes[OLD]);
    let program = program.to_str().unwrap();
    cluster.start_program(OLD, program, &[]).unwrap();
    cluster.ready(OLD).await.unwrap();
    let mixed = Mixed {
        cluster,
        release: Arc::new(release),
    };
    proofline_kit::eventually("the leader counts it", async || {
        mixed.run(&today("proofline"), "cluster status").json()[0]["status"]["failure_tolerance"]
            == 1
    })
    .await;
    let mut cluster = mixed.cluster;

    cluster.kill(OLD).unwrap();
    std::fs::remove_dir_all(plan.root.join(&node.name)).unwrap();
    cluster.initialise(node, &["--bootstrap"]).unwrap();
    cluster.start_program(OLD, program, &[]).unwrap();

    let mut process = cluster.take(OLD).unwrap();
    process.ended(proofline_kit::TIMEOUT).await.unwrap();
    let log = std::fs::read_to_string(cluster.log(node)).unwrap();
    assert!(log.contains("had another data directory"), "{log}");
}
