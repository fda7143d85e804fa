//! What was unfinished when release 0.7.0 stopped: half an approval, a day's total, and an erasure
//! that waits for a hold. They last a day, so the nodes run on the day of the recording.

use proofline_cluster::{Binaries, Cluster};
use proofline_kit::libfaketime;
use proofline_util::clock;
use serde_json::{Value, json};

use crate::{Version, relay::Relay, stored::StoredCluster, today};

/// Two hours after the last entry.
const RESUMED_UNIX_S: u64 = 1_799_562_800;

async fn start_on_that_day(stored: &StoredCluster) -> Cluster {
    let behind = clock::system_since_epoch().as_secs() - RESUMED_UNIX_S;
    let (library, offset) = (libfaketime(), format!("-{behind}"));
    let environment = [
        ("LD_PRELOAD", library.as_str()),
        ("FAKETIME", &offset),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];

    let mut cluster = Cluster::new(stored.plan.clone(), Binaries::beside_current().unwrap());
    let node = today("proofline-node").display().to_string();
    for place in 0..stored.plan.nodes.len() {
        cluster.start_program(place, &node, &environment).unwrap();
    }
    cluster.start_all().await.unwrap();
    cluster
}

fn entries_of_calls(stored: &StoredCluster, filter: &str) -> Vec<Value> {
    let table = stored.answer(&format!("log calls {filter}"));
    let calls = table["calls"].as_array().unwrap().iter();
    calls.map(|call| call["index"].clone()).collect()
}

async fn refund(relay: &Relay, id: &str, customer: u32, amount: u32) -> Value {
    let request = json!({
        "id": id, "session": "run-50", "tool": "refund", "timeout_ms": 30_000,
        "arguments": { "customer": customer, "amount": amount },
    });
    relay.post("/v1/ask", &request).await
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_total_and_erasure_continue() {
    let stored = StoredCluster::unpack(Version::V0_7, &[]).await;
    let mut cluster = start_on_that_day(&stored).await;
    let relay = Relay::start(&stored, &Binaries::beside_current().unwrap()).await;

    let of_dana = entries_of_calls(&stored, "--person dana@acme.example");
    assert_eq!(of_dana, ["640", "633", "617"]);
    // An event's own list has 64 resources, and the others are packed.
    for customer in [0, 63, 64, 99] {
        let filter = format!("--resource crm://customers/c{customer}");
        assert_eq!(entries_of_calls(&stored, &filter), ["645"]);
    }

    // Fay has approved already.
    assert_eq!(refund(&relay, "p-2", 8, 600).await["go"], false);
    stored.approve("633", "fred");
    assert_eq!(refund(&relay, "p-2", 8, 600).await["go"], true);

    // With the 700 euros from before, this one exceeds the 2,000 of a day.
    assert_eq!(refund(&relay, "p-5", 9, 701).await["verdict"], "deny");
    assert_eq!(refund(&relay, "p-6", 9, 500).await["verdict"], "allow");

    stored.answer("payload get 616 --name prompt --out held.txt");
    stored.answer(
        "payload hold release 1 --reason closed --signer rita=cluster/keys/rita.key.pem \
         --signer sam=cluster/keys/sam.key.pem",
    );
    let read = stored.ask(
        &today("proofline"),
        "payload get 616 --name prompt --out erased.txt",
    );
    assert!(read.json()[0]["erased_by"].is_string(), "{read:?}");

    drop(relay);
    cluster.stop_all().await.unwrap();
}
