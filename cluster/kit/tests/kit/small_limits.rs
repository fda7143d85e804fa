//! A few events get past limits that the kit has made small.

use std::fs;

use proofline_kit::{Kit, inputs::run_started, prelude::*, succession::append_batch};
use proofline_proto::{test_limits::Limit, v1};
use prost::Message as _;

/// Contains a session that has used three credentials, and returns whether any was left out.
async fn containment_is_incomplete(mut kit: Kit) -> bool {
    let mut gateway = kit.collector("gateway").await;
    kit.stop_node();
    kit.start_node();

    let events = ["a", "b", "c"].map(|id| {
        let mut event = run_started("s");
        event.attribution.as_mut().unwrap().credential = Some(v1::Credential {
            credential_id: id.to_owned(),
            ..Default::default()
        });
        event.encode_to_vec()
    });
    kit.repeat_through("gateway", gateway.sign(events.into()), &[0])
        .await;
    kit.sign(
        "rita",
        &["contain", "suspend", "s", "--with-identities", "--reason=x"],
    );
    kit.text(&["replay"]);

    kit.entries().iter().any(|entry| {
        matches!(&entry.body, Some(v1::entry_core::Body::Containment(change)) if change.incomplete)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn containment_says_that_a_session_has_more_credentials_than_are_kept() {
    assert!(containment_is_incomplete(Kit::with_limits(&[(Limit::SessionUses, 2)])).await);
    assert!(!containment_is_incomplete(Kit::start()).await);
}

/// Returns whether the node still has an early entry and a late one when their log has moved away.
async fn inherited(mut kit: Kit) -> [bool; 2] {
    append_batch(&kit, "gateway", 40).await;
    kit.end_log();

    kit.stop_node();
    fs::rename(kit.path("node-1/logs"), kit.path("cold")).unwrap();
    kit.start_node();
    ["10", "40"].map(|index| {
        kit.proofline(&["log", "show", index, "--timeout=1"])
            .exit_code
            == 0
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn successor_inherits_only_the_tail() {
    let small = Kit::with_limits(&[(Limit::RecentEntriesInherited, 20)]);
    assert_eq!(inherited(small).await, [false, true]);
    assert_eq!(inherited(Kit::start()).await, [true, true]);
}
