//! From one customer of the airline to every action on its reservations: complete by proof, and
//! verified where nothing is but the file, the policy and the verifier. What should be in it is
//! found by reading the whole log.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use proofline_cluster::TENANT;
use proofline_proto::v1;
use proofline_verifier::LogEntry;
use serde_json::Value;
use v1::event::Body;

use crate::gateway::{Gateway, data, rules, run};

const EVENTS: usize = 1_229 + 2 * 572 + 2 * 100;

impl Gateway {
    /// Waits until every node answers by key about `size` entries.
    async fn committed(&self, size: u64) {
        let until = Instant::now() + Duration::from_secs(60);
        loop {
            let status = self.status().await;
            if status.nodes.iter().all(|node| node.answered_size >= size) {
                return;
            }
            assert!(
                Instant::now() < until,
                "no commitment covers {size} entries: {status:?}"
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Reads the whole log, as a sceptic with time would, until every event is published.
    async fn events(&self) -> BTreeMap<u64, v1::Event> {
        let follow = v1::ReadEntriesRequest {
            follow: true,
            ..Default::default()
        };
        let call = |link: proofline_client::Link| async move {
            link.audit_api().read_entries(follow).await
        };
        let mut chunks = self.client().call(call).await.unwrap();
        let mut events = BTreeMap::new();
        while events.len() < EVENTS {
            let chunk = chunks.message().await.unwrap().unwrap();
            for (index, exact) in (chunk.first_index..).zip(chunk.entries) {
                events.extend(
                    LogEntry::parse(&exact)
                        .unwrap()
                        .event
                        .map(|event| (index, event)),
                );
            }
        }
        events
    }

    /// Exports an answer, carries it to a directory with nothing but the policy, and verifies it
    /// there.
    fn verified(&self, name: &str, question: &[&str]) -> Value {
        let elsewhere = self.root.path().join(name);
        std::fs::create_dir(&elsewhere).unwrap();
        let file = elsewhere.join("answer.evidence.zip").display().to_string();
        let mut export = self.proofline("admin");
        run(export
            .args([
                "evidence", "export", "--tenant", TENANT, "--reason", "matter 7", "--out", &file,
            ])
            .args(question));
        std::fs::copy(
            self.cluster.plan.root.join("policy.txt"),
            elsewhere.join("policy.txt"),
        )
        .unwrap();
        let mut verify = Command::new(self.binaries.path("proofline-verify"));
        verify.current_dir(&elsewhere).env_clear().args([
            "answer.evidence.zip",
            "--policy",
            "policy.txt",
            "--output",
            "json",
        ]);
        let report: Value =
            serde_json::from_str(&run(verify.args(["--report", "report.html"]))).unwrap();
        let html = std::fs::read_to_string(elsewhere.join("report.html")).unwrap();
        assert!(
            html.contains("complete") && !html.contains("<script"),
            "the page is for reading"
        );
        report["files"][0].clone()
    }
}

fn session(event: &v1::Event) -> &str {
    event.session.as_ref().map_or("", |it| &it.session_id)
}

fn resources(event: &v1::Event) -> BTreeSet<&str> {
    let named: Vec<&v1::Resource> = match event.body.as_ref() {
        Some(Body::ActionIntent(it)) => it.resources.iter().collect(),
        Some(Body::ActionOutcome(it)) => it
            .accesses
            .iter()
            .filter_map(|it| it.resource.as_ref())
            .collect(),
        Some(Body::DataAccess(it)) => it.resource.iter().collect(),
        _ => Vec::new(),
    };
    named.into_iter().map(|it| it.uri.as_str()).collect()
}

/// The id that an intent and its outcome share.
fn call_id(event: &v1::Event) -> &[u8] {
    match &event.body {
        Some(Body::ActionOutcome(outcome)) => &outcome.intent_event_id,
        _ => &event.event_id,
    }
}

fn fact<'a>(value: &'a Value, name: &str) -> &'a str {
    let found = value["facts"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["name"] == name);
    found.unwrap_or_else(|| panic!("no {name} in {value}"))["value"]
        .as_str()
        .unwrap()
}

#[tokio::test]
async fn with_recordings_customer_lineage_is_complete() {
    let world = Gateway::found("self-reported").await;
    run(world
        .import(data())
        .arg("--tools")
        .arg(rules().join("airline-tools.toml")));
    let events = world.events().await;
    world.committed(*events.keys().last().unwrap() + 1).await;
    let customers = || {
        events
            .values()
            .flat_map(resources)
            .filter(|uri| uri.starts_with("booking://customers/"))
    };
    let reservations_of = |sessions: &BTreeSet<&str>| -> BTreeSet<&str> {
        let there = events
            .values()
            .filter(|it| sessions.contains(session(it)))
            .flat_map(resources);
        there
            .filter(|uri| uri.starts_with("booking://reservations/"))
            .collect()
    };
    let sessions_of = |customer: &str| -> BTreeSet<&str> {
        events
            .values()
            .filter(|it| resources(it).contains(customer))
            .map(session)
            .collect()
    };
    let customer = customers()
        .max_by_key(|uri| (reservations_of(&sessions_of(uri)).len(), *uri))
        .unwrap();
    let sessions = sessions_of(customer);
    let reservations = reservations_of(&sessions);
    assert!(
        sessions.len() > 1 && reservations.len() > 1,
        "{customer}: {sessions:?} {reservations:?}"
    );

    // Everything that was done in sessions that touched the customer.
    let around = world.verified(
        "around",
        &[
            "--resource",
            customer,
            "--direction",
            "both",
            "--depth",
            "3",
        ],
    );
    assert_eq!(
        (&around["integrity"], &around["completeness"]),
        (&"verified".into(), &"complete".into()),
        "{around}"
    );
    let expected = events
        .values()
        .filter(|it| sessions.contains(session(it)))
        .count();
    assert_eq!(fact(&around, "entries"), expected.to_string());

    // Every action on the customer's reservations, by any agent.
    let mut question: Vec<&str> = vec!["--direction", "up", "--depth", "0"];
    question.extend(reservations.iter().flat_map(|uri| ["--resource", uri]));
    let actions = world.verified("actions", &question);
    assert_eq!(
        (&actions["integrity"], &actions["completeness"]),
        (&"verified".into(), &"complete".into()),
        "{actions}"
    );
    let calls: BTreeSet<_> = events
        .values()
        .filter(|it| !resources(it).is_disjoint(&reservations))
        .map(call_id)
        .collect();
    let of_calls = events.values().filter(|it| calls.contains(call_id(it)));
    assert_eq!(fact(&actions, "entries"), of_calls.count().to_string());

    // One byte of what was carried away.
    let file: PathBuf = world.root.path().join("actions/answer.evidence.zip");
    let mut bytes = std::fs::read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let mut verify = Command::new(world.binaries.path("proofline-verify"));
    let output = verify
        .arg(&file)
        .arg("--policy")
        .arg(world.cluster.plan.root.join("policy.txt"))
        .output()
        .unwrap();
    assert!(matches!(output.status.code(), Some(3 | 4)), "{output:?}");
}
