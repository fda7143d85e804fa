//! The relay's directory and answers of release 0.2.0, under today's relay and under its own, with today's nodes.

use std::{fs, path::Path, process::Child};

use proofline_cluster::{Binaries, PlannedRelay, http};
use serde_json::Value;

use crate::{Version, lacks, packages, stored::StoredCluster, succeed, today};

/// What differs when the same is asked again in another session. Each must still be there.
const MAY_DIFFER: [&str; 5] = ["id", "index", "message", "wait", "contained"];

/// Killed when dropped.
struct Relay {
    process: Child,
    planned: PlannedRelay,
}

impl Relay {
    async fn start(stored: &StoredCluster, binaries: &Binaries) -> Self {
        let planned = PlannedRelay::reopen(&stored.plan, |_| ()).unwrap().unwrap();
        Self { process: planned.start(binaries).await.unwrap(), planned }
    }

    async fn post(&self, path: &str, body: &Value) -> Value {
        let token = fs::read_to_string(&self.planned.token).unwrap();
        let response = http::call(self.planned.address, "POST", path, token.trim(), &body.to_string()).await.unwrap();
        assert_eq!(response.status, 200, "{path} {body}: {}", String::from_utf8_lossy(&response.body));
        serde_json::from_slice(&response.body).unwrap()
    }

    /// Returns how many entries the session `queued` has, once everything that waited is in the log: events keep their order.
    async fn queued_entries(&self, stored: &StoredCluster) -> Value {
        let event = serde_json::json!({ "events": [{ "session": "after-queued", "model_call": { "request_model": "small" } }] });
        self.post("/v1/events?wait=1", &event).await;
        stored.answer("session show queued")["session"]["entries"].take()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// Sends the recorded requests again, with new ids and in new sessions.
async fn assert_answers_as_recorded(relay: &Relay, stored: &StoredCluster) {
    let recorded = fs::read_to_string(Version::V0_2.file("relay-answers.jsonl")).unwrap();
    assert_eq!(recorded.lines().count(), 8);
    for line in recorded.replace("\"q-", "\"again-q-").replace("\"run-", "\"again-run-").lines() {
        let exchange: Value = serde_json::from_str(line).unwrap();
        let (mut request, old) = (exchange["request"].clone(), &exchange["answer"]);
        if old.get("contained").is_some() {
            let session = request["session"].as_str().unwrap();
            stored.answer(&format!("contain suspend {session} --reason again --signer rita=cluster/keys/rita.key.pem"));
        }
        let new = if request.get("tool").is_some() {
            // The default is too short for a busy machine.
            request["timeout_ms"] = 30_000.into();
            relay.post("/v1/ask", &request).await
        } else {
            relay.post(&format!("/v1/ask/{}/outcome?wait=1", old["id"].as_str().unwrap()), &request).await
        };
        assert_eq!(lacks(old, &new, &MAY_DIFFER), [""; 0], "{request}");
        assert!(MAY_DIFFER.iter().all(|field| old[field].is_string() == new[field].is_string()), "was {old}, is {new}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn todays_relay_delivers_what_waited_once_and_serves_the_old_callers() {
    let packages = packages::Released::build();
    let stored = StoredCluster::unpack(Version::V0_2, &[]).await;
    let binaries = Binaries::beside_current().unwrap();
    let mut cluster = stored.start(binaries.clone()).await;
    assert!(stored.ask(&today("proofline"), "session show queued").code != Some(0), "no node has seen these events");
    assert_eq!(Relay::start(&stored, &binaries).await.queued_entries(&stored).await, "3");

    let relay = Relay::start(&stored, &binaries).await;
    assert_eq!(relay.queued_entries(&stored).await, "3");
    assert_answers_as_recorded(&relay, &stored).await;
    for session in packages.run_agents(&relay.planned) {
        // An allowed call with its outcome, a denied call, and a recorded event.
        relay.queued_entries(&stored).await;
        assert_eq!(stored.answer(&format!("session show {session}"))["session"]["entries"], "4", "{session}");
    }
    drop(relay);
    cluster.stop_all().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_relay_works_with_todays_nodes() {
    let stored = StoredCluster::unpack(Version::V0_2, &[]).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    let relay = Relay::start(&stored, &Binaries::in_directory(Version::V0_2.programs())).await;
    assert_eq!(relay.queued_entries(&stored).await, "3");
    assert_answers_as_recorded(&relay, &stored).await;
    drop(relay);
    cluster.stop_all().await.unwrap();
}

/// Stops a development cluster when dropped.
struct Up<'a>(&'a Path);

impl Up<'_> {
    fn run(&self, program: &Path, command: &str) -> String {
        succeed(std::process::Command::new(program).args([command, "--dir"]).arg(self.0)).out
    }
}

impl Drop for Up<'_> {
    fn drop(&mut self) {
        self.run(&today("proofline-cluster"), "down");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn todays_development_cluster_starts_it_and_the_old_one_reads_its_status() {
    let stored = StoredCluster::unpack(Version::V0_2, &[]).await;
    let up = Up(&stored.plan.root);
    assert!(up.run(&today("proofline-cluster"), "up").contains("3 nodes are ready"));
    assert!(up.run(&Version::V0_2.program("proofline-cluster"), "status").contains("node-3"));
}
