//! Nodes that have their checkpoints cosigned by the witness program.

use std::{
    io::{BufRead as _, BufReader},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Stdio},
};

use ed25519_dalek::SigningKey;
use proofline_cluster::Tls;
use proofline_kit::{Collector, TIMEOUT, World, expect, prelude::*, program};
use proofline_proto::v1;
use proofline_verifier::Policy;

/// The real program, killed when dropped.
struct Process {
    child: Child,
    key: String,
    at: SocketAddr,
}

impl Process {
    fn start(policy: &Path, root: &Path, listen: &str) -> Self {
        let key = root.join("witness.key.pem");
        if !key.exists() {
            proofline_client::write_key(&key, &SigningKey::from_bytes(&[2; 32])).unwrap();
        }
        let mut command = program("proofline-witness");
        command
            .args(["--name", "witness.example/w1", "--listen", listen])
            .arg("--policy")
            .arg(policy);
        command
            .arg("--key")
            .arg(&key)
            .arg("--data")
            .arg(root.join("witness"))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let first = |of: &mut dyn std::io::Read| {
            let mut line = String::new();
            BufReader::new(of).read_line(&mut line).unwrap();
            line.trim().to_owned()
        };
        let key = first(child.stdout.as_mut().unwrap());
        let url = first(child.stderr.as_mut().unwrap());
        let at = url
            .split("http://")
            .nth(1)
            .unwrap()
            .trim_end_matches('/')
            .parse()
            .unwrap();
        Self { child, key, at }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

struct Witnessed {
    world: World,
    witness: Option<Process>,
    asks_for_witness: Policy,
    directory: PathBuf,
}

impl Witnessed {
    async fn found() -> Self {
        let world = World::plan_of(3, Tls::Off);
        let plan = world.plan();
        let directory = world.directory.path().to_owned();
        let witness = Process::start(&plan.policy(), &directory, "127.0.0.1:0");
        let lines = format!(
            "keys = \"outlets\"\n\n[[witnesses]]\nkey = \"{}\"\nurl = \"http://{}/\"\n",
            witness.key, witness.at
        );
        plan.configure_outlets(&lines).unwrap();
        let policy = std::fs::read_to_string(plan.policy()).unwrap();
        let log = policy
            .lines()
            .find(|line| line.starts_with("log "))
            .unwrap();
        let asks = format!("{log}\nwitness w1 {}\nquorum w1\n", witness.key);
        let world = world.found().await;
        Self {
            world,
            witness: Some(witness),
            asks_for_witness: Policy::parse(asks.as_bytes()).unwrap(),
            directory,
        }
    }

    /// Waits until a node publishes a checkpoint of at least `size` entries which has, or has not,
    /// what the policy asks for.
    async fn published(&self, place: usize, size: u64, is_witnessed: bool) -> u64 {
        let mut notes = self
            .world
            .audit(place, "auditor")
            .watch_checkpoints(v1::WatchCheckpointsRequest {})
            .await
            .unwrap()
            .into_inner();
        let reached = async {
            while let Some(note) = notes.message().await.unwrap() {
                let text = std::str::from_utf8(&note.checkpoint).unwrap();
                let found = text.lines().nth(1).unwrap().parse::<u64>().unwrap();
                if found >= size
                    && self
                        .asks_for_witness
                        .verify_checkpoint(&note.checkpoint)
                        .is_ok()
                        == is_witnessed
                {
                    return found;
                }
            }
            panic!("the stream of checkpoints ended");
        };
        tokio::time::timeout(TIMEOUT, reached)
            .await
            .expect("published in time")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_uses_witness_and_survives_its_loss() {
    let mut it = Witnessed::found().await;
    let mut gateway = it.world.collector("gateway").await;
    let first = it.published(0, 1, true).await;

    // Without its witness the cluster publishes, and says so in its checkpoints.
    let listen = it.witness.take().unwrap().at.to_string();
    let size = it.world.append_through(&mut gateway, &[0]).await + 1;
    assert!(size > first);
    it.published(1, size, false).await;

    // The witness is behind now; its memory says where the proof must begin.
    it.witness = Some(Process::start(
        &it.world.plan().policy(),
        &it.directory,
        &listen,
    ));
    let witnessed = appended_until_witnessed(&it, &mut gateway, 0).await;
    assert!(witnessed > size);

    // Another leader knows nothing of the witness yet, and learns it from its answer.
    let led = it.world.leader().await;
    it.world.cluster.kill(led).unwrap();
    let other = (led + 1) % 3;
    let size = it.world.append_through(&mut gateway, &[other]).await + 1;
    assert!(size > witnessed);
    appended_until_witnessed(&it, &mut gateway, other).await;
}

/// Appends until the checkpoint that follows is witnessed: a witness that failed is left in peace
/// for some seconds.
async fn appended_until_witnessed(it: &Witnessed, gateway: &mut Collector, place: usize) -> u64 {
    let reached = async {
        loop {
            let size = it.world.append_through(gateway, &[place]).await + 1;
            let mut notes = it
                .world
                .audit(place, "auditor")
                .watch_checkpoints(v1::WatchCheckpointsRequest {})
                .await
                .unwrap()
                .into_inner();
            while let Some(note) = notes.message().await.unwrap() {
                let found = std::str::from_utf8(&note.checkpoint)
                    .unwrap()
                    .lines()
                    .nth(1)
                    .unwrap()
                    .parse::<u64>()
                    .unwrap();
                if found < size {
                    continue;
                }
                if it
                    .asks_for_witness
                    .verify_checkpoint(&note.checkpoint)
                    .is_ok()
                {
                    return found;
                }
                break;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, reached)
        .await
        .expect("witnessed in time")
}

#[tokio::test(flavor = "multi_thread")]
async fn log_ends_only_if_witness_knows_next_key() {
    let mut it = Witnessed::found().await;
    let admin = |line: &str| it.world.run("admin", &line.split(' ').collect::<Vec<_>>());
    let prepared = admin("cluster logs prepare --output json");
    expect(&prepared, 7, "");
    let prepared: serde_json::Value = serde_json::from_slice(&prepared.stdout).unwrap();
    let [key, verifier_key] =
        ["log_key", "verifier_key"].map(|name| prepared[name].as_str().unwrap());
    let end = format!(
        "cluster logs end --reason year --log-key {key} --signer alice=keys/alice.key.pem --signer \
         bob=keys/bob.key.pem"
    );
    expect(&admin(&end), 1, "give each witness the verifier key");

    let (listen, policy) = (
        it.witness.take().unwrap().at.to_string(),
        it.directory.join("both.policy"),
    );
    std::fs::write(
        &policy,
        format!("log {verifier_key}\n{}", it.asks_for_witness.encode()),
    )
    .unwrap();
    it.witness = Some(Process::start(&policy, &it.directory, &listen));
    expect(&admin(&end), 0, "log 1 has begun");
    expect(
        &admin("evidence checkpoint --out next.checkpoint"),
        0,
        "log-1-",
    );
    let note = std::fs::read(it.world.plan().root.join("next.checkpoint")).unwrap();
    Policy::parse(&std::fs::read(policy).unwrap())
        .unwrap()
        .verify_checkpoint(&note)
        .unwrap();
}
