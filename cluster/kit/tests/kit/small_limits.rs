//! A few events get past limits that the kit has made small.

use proofline_kit::{Kit, inputs::run_started, prelude::*};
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
    kit.text(&["evidence", "replay"]);

    kit.entries().iter().any(|entry| {
        matches!(&entry.body, Some(v1::entry_core::Body::Containment(change)) if change.incomplete)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn containment_says_that_a_session_has_more_credentials_than_are_kept() {
    assert!(containment_is_incomplete(Kit::with_limits(&[(Limit::SessionUses, 2)])).await);
    assert!(!containment_is_incomplete(Kit::start()).await);
}

/// Returns whether the next log knows the ids of the first and of the last of 40 events.
async fn inherited(kit: Kit) -> Vec<bool> {
    let mut gateway = kit.collector("gateway").await;
    let events = (1..=40).map(|id| v1::Event {
        event_id: vec![id; 16],
        deduplicate: true,
        ..run_started("s")
    });
    let batch = gateway.sign(events.map(|event| event.encode_to_vec()).collect());
    kit.repeat_through("gateway", batch, &[0]).await;
    kit.end_log();

    let name = |id| v1::EventName {
        session_id: "s".to_owned(),
        event_id: vec![id; 16],
    };
    let request = v1::FindEventsRequest {
        collector_id: "gateway".to_owned(),
        events: vec![name(1), name(40)],
    };
    let found = kit
        .ingest(0, "gateway")
        .find_events(request)
        .await
        .unwrap()
        .into_inner();

    assert_eq!(found.whole_history, !found.indexes.contains(&0));
    found.indexes.iter().map(|index| *index != 0).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn successor_inherits_only_the_tail() {
    let small = Kit::with_limits(&[(Limit::RecentEntriesInherited, 20)]);
    assert_eq!(inherited(small).await, [false, true]);
    assert_eq!(inherited(Kit::start()).await, [true, true]);
}
