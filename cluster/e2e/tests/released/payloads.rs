//! Payload batches with nodes of earlier releases, and erasures of what those stored.

use std::time::{Duration, Instant};

use proofline_client::{Client, PayloadUpload, Profile, RetryPolicy, commit_to};
use proofline_cluster::{Plan, Tls};
use proofline_ledger::limits::APPLY_VERSION;
use serde_json::json;

use crate::{
    Version,
    mixed::{Mixed, release_with_a_key},
    today,
};

/// Appends 20 events of a session, and uploads their payloads through one node.
async fn store(mixed: &Mixed, session: &str, node: &Client) {
    let contents: Vec<_> = (0..20).map(|n| format!("call {n}").into_bytes()).collect();
    let commitments: Vec<_> = contents
        .iter()
        .map(|content| commit_to("prompt", "", &[1; 32], content))
        .collect();
    let event = |it: &proofline_proto::v1::Commitment| {
        let payload = json!({ "name": it.name, "algorithm": "blake3_keyed", "digest": hex::encode(&it.digest), "size_bytes": it.size_bytes });
        let attribution = json!({ "initiator": { "kind": "human", "subject": "u" }, "agent": { "agent_id": "a" } });
        format!(
            "{}\n",
            json!({ "session": { "session_id": session }, "attribution": attribution, "run_started": {}, "payloads": [payload] })
        )
    };
    std::fs::write(
        mixed.release.path("events.jsonl"),
        commitments.iter().map(event).collect::<String>(),
    )
    .unwrap();
    let appended = mixed.done(&today("proofline"), "append events.jsonl");
    let first: u64 = appended["summary"]["first_index"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let uploads = (first..).zip(commitments).zip(contents);
    let uploads = uploads.map(|((index, it), content)| PayloadUpload {
        index,
        digest: it.digest,
        salt: vec![1; 32],
        content,
    });
    assert_eq!(
        node.put_payloads("gateway", uploads.collect())
            .await
            .unwrap(),
        vec![Ok(()); 20]
    );
}

async fn wait_until_it_has(node: &Client, payloads: u64) {
    let until = Instant::now() + Duration::from_secs(60);
    while node.retention("acme").await.unwrap().payloads != payloads {
        assert!(Instant::now() < until, "{:?}", node.retention("acme").await);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

for_each_release!(async batches_on_old_nodes_stay_erasable, exhaustive);
async fn batches_on_old_nodes_stay_erasable(version: Version) {
    let (release, new) = (release_with_a_key(version), today("proofline"));
    let plan = Plan::create(&release.path("cluster"), 3, Tls::Mutual).unwrap();
    plan.begin_under(version.apply_version()).unwrap();
    let client = Client::connect(
        &Profile::load(&plan.profile("admin")).unwrap(),
        RetryPolicy::default(),
    )
    .unwrap();
    let nodes = [0, 1, 2].map(|place| client.pinned(place).unwrap());
    let old_node = release.program("proofline-node");
    let mut mixed = Mixed::of_old_nodes(plan, release, &old_node).await;
    store(&mixed, "through-old", &nodes[1]).await;
    if version < Version::V0_3 {
        for line in [
            "search call",
            "payload erase --session through-old --ground secret --signer ALICE --signer BOB",
        ] {
            let refused = mixed.run(&new, line);
            assert!(
                refused.out.contains("release 0.3.0"),
                "{}{}",
                refused.out,
                refused.err
            );
        }
    }

    // A new node without payloads repairs from old ones, and needs one of them for each majority.
    mixed.cluster.stop(0).await.unwrap();
    std::fs::remove_dir_all(mixed.cluster.plan.root.join("node-1/payloads")).unwrap();
    mixed.cluster.start_all().await.unwrap();
    wait_until_it_has(&nodes[0], 20).await;
    store(&mixed, "through-new", &nodes[0]).await;

    mixed.cluster.stop_all().await.unwrap();
    mixed.cluster.start_all().await.unwrap();
    if version.apply_version() < APPLY_VERSION {
        let raised = mixed.raise_apply_version();
        assert_eq!(raised.code, Some(0), "{raised:?}");
    }
    for node in &nodes {
        wait_until_it_has(node, 40).await;
    }
    mixed.done(
        &new,
        "payload erase --session through-old --ground secret --signer ALICE --signer BOB",
    );
    for node in &nodes {
        wait_until_it_has(node, 20).await;
    }
    mixed.done(&new, "replay");
    mixed.cluster.stop_all().await.unwrap();
}
