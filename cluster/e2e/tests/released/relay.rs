//! The relay's directory and answers of a release, with today's nodes.

use std::{fs, path::Path, process::Child};

use proofline_cluster::{Binaries, PlannedRelay, http};
use proofline_kit::eventually;
use serde_json::{Value, json};

use crate::{
    NEWEST, Version, lacks, packages, released, released_programs, stored::StoredCluster, succeed,
    today,
};

/// What differs when the same is asked again in another session. Each must still be there.
const MAY_DIFFER: [&str; 8] = [
    "approval",
    "grant",
    "id",
    "index",
    "message",
    "wait",
    "contained",
    "token",
];

/// Killed when dropped.
pub(crate) struct Relay {
    pub(crate) process: Child,
    pub(crate) planned: PlannedRelay,
}

impl Relay {
    pub(crate) async fn start(stored: &StoredCluster, binaries: &Binaries) -> Self {
        Self::new(
            PlannedRelay::reopen(&stored.plan, |_| ()).unwrap().unwrap(),
            binaries,
        )
        .await
    }

    pub(crate) async fn new(planned: PlannedRelay, binaries: &Binaries) -> Self {
        Self {
            process: planned.start(binaries).await.unwrap(),
            planned,
        }
    }

    pub(crate) async fn post(&self, path: &str, body: &Value) -> Value {
        let token = fs::read_to_string(&self.planned.token).unwrap();
        let response = http::call(
            self.planned.address,
            "POST",
            path,
            token.trim(),
            &body.to_string(),
        )
        .await
        .unwrap();
        assert_eq!(
            response.status,
            200,
            "{path} {body}: {}",
            String::from_utf8_lossy(&response.body)
        );
        serde_json::from_slice(&response.body).unwrap()
    }

    /// Returns how many entries the session `queued` has, once everything that waited is in the
    /// log: events keep their order.
    async fn queued_entries(&self, stored: &StoredCluster) -> Value {
        let event = json!({ "events": [{ "session": "after-queued", "model_call": { "request_model": "small" } }] });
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

/// A relay explains no denial until it has parsed the rules, which takes seconds on a busy machine.
async fn wait_for_explanations(relay: &Relay, recorded: &str) {
    let mut exchanges = recorded
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let explained = exchanges
        .find(|it| it["answer"]["verdict"] == "deny" && it["answer"]["explanation"].is_string());
    let Some(mut request) = explained.map(|mut exchange| exchange["request"].take()) else {
        return;
    };
    request["timeout_ms"] = 30_000.into();

    let mut attempts = 0;
    eventually("the relay explains a denial", async || {
        attempts += 1;
        request["id"] = format!("early-{attempts}").into();
        request["session"] = request["id"].clone();
        relay.post("/v1/ask", &request).await["explanation"].is_string()
    })
    .await;
}

/// Sends the recorded requests again, with new ids and in new sessions.
async fn assert_answers_as_recorded(relay: &Relay, stored: &StoredCluster) {
    let recorded = fs::read_to_string(stored.release.version.file("relay-answers.jsonl")).unwrap();
    assert!(recorded.lines().count() >= 8);
    wait_for_explanations(relay, &recorded).await;

    let mut previous = Value::Null;
    for line in recorded
        .replace("\"q-", "\"again-q-")
        .replace("\"id\":\"p-", "\"id\":\"again-p-")
        .replace("\"run-", "\"again-run-")
        .lines()
    {
        let exchange: Value = serde_json::from_str(line).unwrap();
        let (mut request, old) = (exchange["request"].clone(), &exchange["answer"]);
        if old.get("contained").is_some() {
            let session = request["session"].as_str().unwrap();
            stored.answer(&format!(
                "contain suspend {session} --reason again --signer rita=cluster/keys/rita.key.pem"
            ));
        }
        if previous["id"] == old["id"] && previous["verdict"] == "require_approval" {
            for approver in ["fay", "fred"] {
                stored.approve(previous["index"].as_str().unwrap(), approver);
            }
        }

        let new = if request.get("tool").is_some() {
            // The default is too short for a busy machine.
            request["timeout_ms"] = 30_000.into();
            relay.post("/v1/ask", &request).await
        } else {
            relay
                .post(
                    &format!("/v1/ask/{}/outcome?wait=1", old["id"].as_str().unwrap()),
                    &request,
                )
                .await
        };
        assert_eq!(
            lacks(old, &new, &[&MAY_DIFFER[..], &["explanation"]].concat()),
            [""; 0],
            "{request}"
        );
        assert!(
            new["explanation"].is_string() || old.get("explanation").is_none(),
            "was {old}, is {new}"
        );
        assert!(
            MAY_DIFFER
                .iter()
                .all(|field| old[field].is_string() == new[field].is_string()),
            "was {old}, is {new}"
        );
        previous = new;
    }
}

for_each_release!(async new_relay_drains_old_queue, since 0.2, exhaustive);
async fn new_relay_drains_old_queue(version: Version) {
    let stored = StoredCluster::unpack(version, &[]).await;
    let binaries = Binaries::beside_current().unwrap();
    let mut cluster = stored.start(binaries.clone()).await;
    assert!(
        stored.ask(&today("proofline"), "session show queued").code != Some(0),
        "no node has seen these events"
    );
    assert_eq!(
        Relay::start(&stored, &binaries)
            .await
            .queued_entries(&stored)
            .await,
        "3"
    );

    let relay = Relay::start(&stored, &binaries).await;
    assert_eq!(relay.queued_entries(&stored).await, "3");
    if version >= Version::V0_4 {
        // The release left this call without an outcome.
        relay
            .post(
                "/v1/ask/q-9/outcome?wait=1",
                &json!({ "status": "succeeded" }),
            )
            .await;
        assert_eq!(
            stored.answer("session show run-46")["session"]["entries"],
            "2"
        );
    }
    drop(relay);
    cluster.stop_all().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn new_relay_serves_released_callers() {
    let packages = packages::Released::build();
    let stored = StoredCluster::unpack(NEWEST, &[]).await;
    let binaries = Binaries::beside_current().unwrap();
    let mut cluster = stored.start(binaries.clone()).await;
    let relay = Relay::start(&stored, &binaries).await;

    assert_answers_as_recorded(&relay, &stored).await;
    for session in packages.run_agents(&relay.planned) {
        // An allowed call with its outcome, a denied call, and a recorded event.
        relay.queued_entries(&stored).await;
        assert_eq!(
            stored.answer(&format!("session show {session}"))["session"]["entries"],
            "4",
            "{session}"
        );
    }
    drop(relay);
    cluster.stop_all().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn released_relay_works_with_new_nodes() {
    let stored = StoredCluster::unpack(NEWEST, &[]).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    let relay = Relay::start(&stored, &released_programs()).await;
    assert_eq!(relay.queued_entries(&stored).await, "3");
    assert_answers_as_recorded(&relay, &stored).await;
    drop(relay);
    cluster.stop_all().await.unwrap();
}

/// Stops a development cluster when dropped.
struct Up<'a>(&'a Path);

impl Up<'_> {
    fn run(&self, program: &Path, command: &str) -> String {
        succeed(
            std::process::Command::new(program)
                .args([command, "--dir"])
                .arg(self.0),
        )
        .out
    }
}

impl Drop for Up<'_> {
    fn drop(&mut self) {
        self.run(&today("proofline-cluster"), "down");
    }
}

for_each_release!(async dev_cluster_starts_old_data_status_is_readable, since 0.2, exhaustive);
async fn dev_cluster_starts_old_data_status_is_readable(version: Version) {
    let stored = StoredCluster::unpack(version, &[]).await;
    let up = Up(&stored.plan.root);
    assert!(
        up.run(&today("proofline-cluster"), "up")
            .contains("3 nodes are ready")
    );
    assert!(
        up.run(&released("proofline-cluster"), "status")
            .contains("node-3")
    );
}
