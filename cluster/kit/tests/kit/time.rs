//! What expires when the clock moves ahead.

use std::time::Duration;

use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{
    Kit, eventually, files,
    inputs::{RULES, noise},
    outcomes,
    payloads::{commit, directory, holds, put},
    prelude::*,
};
use proofline_proto::v1::OutcomeStatus;
use proofline_util::clock;
use serde_json::{Value, json};

const MONTH: Duration = Duration::from_hours(30 * 24);

#[tokio::test]
async fn node_relay_and_cli_share_the_clock() {
    let kit = Kit::start();
    let relay = kit.add_relay(RelaySettings::default());
    let month_ahead = clock::unix_ns_after(MONTH);

    kit.advance(MONTH);
    assert_eq!(relay.ask("a", "search").await.1["go"], true);
    assert!(kit.entries().last().unwrap().committed_unix_ns >= month_ahead);
    assert!(kit.events()[0].observed_unix_ns >= month_ahead);

    // The ledger refuses a command that has expired by its clock.
    kit.sign(
        "rita",
        &["contain", "agent", "agent-1", "--reason", "a test"],
    );
    assert_eq!(relay.ask("b", "search").await.1["verdict"], "deny");
}

#[tokio::test]
async fn unused_approval_expires() {
    let kit = Kit::start();
    kit.activate(&[&kit.write("rules.cedar", RULES)]);
    let relay = kit.add_relay(RelaySettings::default());

    for (session, wait, verdict) in [
        ("soon", Duration::from_secs(60), "allow"),
        ("late", MONTH, "require_approval"),
    ] {
        let refund = json!({ "session": session, "tool": "refund", "arguments": {} });
        let held = relay.run(refund.clone(), &Value::Null).await;
        assert_eq!(held["verdict"], "require_approval", "{held}");
        kit.approve(&held);

        kit.advance(wait);
        assert_eq!(
            relay.run(refund, &Value::Null).await["verdict"],
            verdict,
            "{session}"
        );
    }
}

#[tokio::test]
async fn unreported_call_gets_an_unknown_outcome() {
    let kit = Kit::start();
    let relay = kit.add_relay(RelaySettings::default());
    assert_eq!(relay.ask("a", "search").await.1["go"], true);
    assert_eq!(kit.unresolved(), 1);

    kit.advance(MONTH);
    eventually("the call has an outcome", async || kit.unresolved() == 0).await;
    assert_eq!(outcomes(kit.events())[0].status(), OutcomeStatus::Unknown);
}

#[tokio::test]
async fn idle_node_purges_expired_payloads_in_a_week() {
    const BYTES: u64 = 200_000;
    let kit = Kit::start();
    kit.sign_as_registrars(&[
        "payload",
        "retention",
        "set",
        "29",
        "--tenant",
        TENANT,
        "--reason",
        "law",
    ]);
    let mut gateway = kit.collector("gateway").await;
    for seed in 0..10 {
        let given = commit(
            &kit,
            &mut gateway,
            &noise(seed, BYTES.try_into().unwrap()),
            &[0],
        )
        .await;
        put(&kit, 0, &given).await.unwrap();
    }

    let stored_bytes = || {
        let data = files(&directory(&kit, 0, "db")).into_iter().filter(|file| {
            file.extension()
                .is_some_and(|it| it == "sst" || it == "log")
        });
        data.filter_map(|file| Some(file.metadata().ok()?.len()))
            .sum::<u64>()
    };
    assert!(stored_bytes() > 10 * BYTES);

    kit.advance(MONTH);
    holds(&kit, 0, 0).await;
    kit.advance(Duration::from_hours(6 * 24));
    eventually("no payload is left in a file", async || {
        stored_bytes() < BYTES
    })
    .await;
}
