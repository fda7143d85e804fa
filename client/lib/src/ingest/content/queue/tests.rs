//! The ledger is unreachable in these tests, so everything stays in the queue.

use super::*;
use crate::{Endpoint, Profile, RetryPolicy};

fn open(directory: &Path) -> ContentQueue {
    let endpoints = vec![Endpoint::parse("http://127.0.0.1:1").unwrap()];
    let profile = Profile {
        path: directory.join("profile.toml"),
        origin: "example".to_owned(),
        endpoints,
        policy: "unused".into(),
        tls: None,
    };
    let limits = ContentLimits {
        bytes: 2 << 10,
        ..ContentLimits::default()
    };
    ContentQueue::open(
        &Client::connect(&profile, RetryPolicy::default()).unwrap(),
        "gateway",
        directory,
        limits,
    )
    .unwrap()
}

fn content(number: u8) -> Content {
    Content::verbatim("note", "text/plain", [number; 32], vec![number; 600])
}

fn event(commitment: v1::Commitment) -> Bytes {
    v1::Event {
        payloads: vec![commitment],
        ..Default::default()
    }
    .encode_to_vec()
    .into()
}

fn receipt(first_index: u64, rejection: i32) -> v1::AppendResponse {
    v1::AppendResponse {
        first_index,
        events: vec![v1::EventReceipt {
            rejection,
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn scheduled(queue: &ContentQueue, priority: Priority) -> Vec<u64> {
    queue
        .shared
        .state()
        .next_batch(priority, u64::MAX)
        .0
        .into_iter()
        .map(|(_, index)| index)
        .collect()
}

#[tokio::test]
async fn full_queue_still_takes_approval_content() {
    let directory = tempfile::tempdir().unwrap();
    let queue = open(directory.path());
    let reasons = [1, 2, 3].map(|number| {
        DroppedPayload::from_commitment(&queue.push("a", content(number)))
            .map(|dropped| dropped.reason)
    });
    assert_eq!(reasons, [None, None, Some(DropReason::QueueFull)]);
    for _ in 0..2 {
        queue.push_for_approval("a", &content(3), 7);
    }
    assert_eq!(
        (scheduled(&queue, Priority::Approval), queue.stats().dropped),
        (vec![7], [(DropReason::QueueFull, 1)].into())
    );
}

#[tokio::test]
async fn orphan_content_is_destroyed_rest_scheduled() {
    let directory = tempfile::tempdir().unwrap();
    let queue = open(directory.path());
    queue.claim(&[event(queue.push("a", content(1)))], &receipt(5, 0));
    queue.claim(&[event(queue.push("a", content(2)))], &receipt(6, 1));
    let (early, _never_sent) = (queue.mark(), queue.push("a", content(3)));
    queue.discard_unclaimed(early);
    assert_eq!(queue.stats().waiting, 2);
    queue.discard_unclaimed(queue.mark());
    assert_eq!(
        (queue.stats().waiting, scheduled(&queue, Priority::Normal)),
        (1, vec![5])
    );
}

#[tokio::test]
async fn quota_usage_survives_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let queue = open(directory.path());
    let registration = Some(v1::RegisterCollector {
        payload_bytes_per_hour: 1_700,
        ..Default::default()
    });
    queue.set_quota(&v1::GetCollectorHeadResponse {
        registration,
        payload_bytes_used: 1_000,
        apply_version: 3,
        ..Default::default()
    });
    let admitted = [1, 2].map(|number| {
        let mut event = event(content(number).commitment);
        queue.admit(&mut event, "a");
        v1::Event::decode(event).unwrap().payloads[0].size_bytes
    });
    assert_eq!(admitted, [600, 0]);
}

/// With one thread, and no await, the aborted tasks of the first queue cannot have ended.
#[tokio::test]
async fn directory_is_free_as_soon_as_the_queue_is_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let first = open(directory.path());
    drop(first.push("a", content(1)));
    drop(first);

    assert_eq!(open(directory.path()).stats().waiting, 1);
}
