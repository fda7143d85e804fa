mod fake_ledger;
mod ownership;
mod proposals;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ed25519_dalek::SigningKey;
use proofline_testing::assert_error;
use tempfile::TempDir;

use super::*;
use crate::{BATCH_EVENTS_MAX, Endpoint, LaneName, Profile, RetryPolicy, SourceKey};
use fake_ledger::{FakeLedger, InjectedFault, ORIGIN};

/// A ledger that fails as planned, and a directory for journals.
struct World {
    ledger: FakeLedger,
    client: Client,
    directory: TempDir,
}

impl World {
    async fn new() -> Self {
        let ledger = FakeLedger::default();
        // Two nodes of one ledger.
        let endpoints = [ledger.serve().await, ledger.serve().await]
            .map(|it| Endpoint::parse(&format!("http://{it}")).unwrap());
        let directory = tempfile::tempdir().unwrap();
        let profile = Profile {
            path: directory.path().join("profile.toml"),
            origin: ORIGIN.to_owned(),
            endpoints: endpoints.to_vec(),
            policy: "unused".into(),
            tls: None,
        };
        let retry = RetryPolicy {
            within: Duration::from_secs(20),
            attempt: Duration::from_secs(10),
        };
        let client = Client::connect(&profile, retry).unwrap();
        Self {
            ledger,
            client,
            directory,
        }
    }

    fn collector(&self) -> Collector {
        self.collector_with(&self.client, [5; 32])
    }

    /// A collector that gives up at the first fault.
    fn hasty_collector(&self) -> Collector {
        let at_once = RetryPolicy {
            within: Duration::ZERO,
            attempt: Duration::from_secs(10),
        };
        self.collector_with(&self.client.with_retry(at_once), [5; 32])
    }

    fn collector_with(&self, client: &Client, key: [u8; 32]) -> Collector {
        let name = LaneName {
            origin: ORIGIN.to_owned(),
            collector_id: "gateway".to_owned(),
            lane: 0,
        };
        let signer = LaneSigner::new(name, Arc::new(SigningKey::from_bytes(&key)));
        Collector::open(
            client.clone(),
            signer,
            &self.directory.path().join("journal"),
        )
        .unwrap()
    }
}

fn events(names: &[&str]) -> Vec<SourceEvent> {
    let event = |name: &&str| SourceEvent {
        event: Bytes::copy_from_slice(name.as_bytes()),
        source: Some(SourceKey::new("test", &[name.as_bytes()])),
    };
    names.iter().map(event).collect()
}

#[tokio::test]
async fn append_returns_receipts() {
    let world = World::new().await;
    let mut collector = world.collector();
    let appended = collector.append(events(&["a", "b"])).await.unwrap();
    assert_eq!(
        (appended.events(), appended.known, collector.waiting()),
        (2, 0, 0)
    );
    collector.close().await.unwrap();
    assert_eq!(world.ledger.events(), ["a", "b"]);
    assert!(world.ledger.is_closed());
}

#[tokio::test]
async fn reread_source_appends_and_opens_nothing() {
    let world = World::new().await;
    let mut collector = world.collector();
    collector.append(events(&["a", "b", "a"])).await.unwrap();
    collector.close().await.unwrap();
    let calls = world.ledger.calls();
    let mut collector = world.collector();
    let appended = collector.append(events(&["a", "b"])).await.unwrap();
    collector.close().await.unwrap();
    assert_eq!((appended.events(), appended.known), (0, 2));
    assert_eq!(
        (world.ledger.events().len(), world.ledger.calls()),
        (2, calls)
    );
}

#[tokio::test]
async fn lost_responses_and_elections_never_duplicate() {
    let world = World::new().await;
    let mishaps = [
        InjectedFault::AnswerLost,
        InjectedFault::NoLeader,
        InjectedFault::AnswerLost,
        InjectedFault::AnswerLost,
    ];
    world.ledger.plan(mishaps.map(Some));
    let mut collector = world.collector();
    collector.append(events(&["a"])).await.unwrap();
    collector.append(events(&["b"])).await.unwrap();
    assert_eq!(world.ledger.events(), ["a", "b"]);
    assert_eq!(world.ledger.epoch(), 1);
}

#[tokio::test]
async fn pipeline_survives_any_stream_break() {
    let world = World::new().await;
    let names: Vec<String> = (0..60).map(|number| format!("event-{number:02}")).collect();
    let plan = (0..200).map(|call| match call % 7 {
        3 => Some(InjectedFault::AnswerLost),
        5 => Some(InjectedFault::NoLeader),
        _ => None,
    });
    world.ledger.plan(plan);
    let mut collector = world.collector();
    let mut appended = AppendReport::default();
    for name in &names {
        appended.extend(collector.enqueue(events(&[name])).await.unwrap());
    }
    appended.extend(collector.flush().await.unwrap());
    assert_eq!(world.ledger.events(), names);
    let indexes: Vec<u64> = appended
        .receipts
        .iter()
        .map(|receipt| receipt.first_index)
        .collect();
    assert_eq!(indexes, (0..60).collect::<Vec<_>>());
}

#[tokio::test]
async fn unacknowledged_batch_is_resent_after_crash() {
    let world = World::new().await;
    let mut collector = world.hasty_collector();
    collector.append(events(&["a"])).await.unwrap();
    world.ledger.plan([Some(InjectedFault::NoLeader)]);
    let refused = collector.append(events(&["b"])).await.unwrap_err();
    assert!(refused.is_retryable());
    drop(collector);
    let mut collector = world.collector();
    let appended = collector.append(events(&["b", "c"])).await.unwrap();
    assert_eq!(
        (appended.known, appended.earlier.len(), appended.events()),
        (1, 1, 1)
    );
    assert_eq!(world.ledger.events(), ["a", "b", "c"]);
    assert_eq!(world.ledger.epoch(), 2, "each process opens a new epoch");
}

#[tokio::test]
async fn rereading_a_source_flushes_pending_batches() {
    let world = World::new().await;
    let mut collector = world.hasty_collector();
    world.ledger.plan([None, Some(InjectedFault::NoLeader)]);
    assert_error(collector.append(events(&["a"])).await, "GaveUp");
    drop(collector);
    let appended = world.collector().append(events(&["a"])).await.unwrap();
    assert_eq!((appended.known, appended.earlier.len()), (1, 1));
    assert_eq!(world.ledger.events(), ["a"]);
}

#[tokio::test]
async fn lost_response_does_not_cause_re_signing() {
    let world = World::new().await;
    let mut collector = world.hasty_collector();
    world.ledger.plan([None, Some(InjectedFault::AnswerLost)]);
    assert_error(collector.append(events(&["a"])).await, "GaveUp");
    drop(collector);
    world.ledger.take_over();
    let mut collector = world.collector();
    collector.recover().await.unwrap();
    assert_eq!(world.ledger.events(), ["a"]);
    assert_eq!(collector.waiting(), 0);
}

#[tokio::test]
async fn fenced_unaccepted_batch_is_signed_again() {
    let world = World::new().await;
    let mut collector = world.hasty_collector();
    world.ledger.plan([None, Some(InjectedFault::NoLeader)]);
    assert_error(collector.append(events(&["a"])).await, "GaveUp");
    drop(collector);
    world.ledger.take_over();
    let mut collector = world.collector();
    let appended = collector.append(events(&["b"])).await.unwrap();
    assert_eq!(appended.earlier.len(), 1);
    assert_eq!(world.ledger.events(), ["a", "b"]);
}

#[tokio::test]
async fn receipts_before_a_failure_are_returned_once() {
    let world = World::new().await;
    let mut collector = world.hasty_collector();
    world.ledger.plan([None, Some(InjectedFault::NoLeader)]);
    assert_error(collector.append(events(&["a"])).await, "GaveUp");
    assert_eq!(
        (collector.take_untold(), collector.waiting_events()),
        (AppendReport::default(), 1)
    );
    drop(collector);
    // The pending batch is signed again and accepted, and then the call fails.
    let mut collector = world.hasty_collector();
    world
        .ledger
        .plan([None, None, None, Some(InjectedFault::NoLeader)]);
    assert_error(collector.append(events(&["b", "c"])).await, "GaveUp");
    let untold = collector.take_untold();
    assert_eq!(
        (untold.earlier.len(), untold.receipts.len()),
        (1, 0),
        "it is of a process before"
    );
    assert_eq!(
        (collector.take_untold(), collector.waiting_events()),
        (AppendReport::default(), 2)
    );
    let appended = collector.flush().await.unwrap();
    assert_eq!(
        (appended.earlier.len(), collector.take_untold()),
        (1, AppendReport::default()),
        "a returned receipt counts as reported"
    );
    assert_eq!(world.ledger.events(), ["a", "b", "c"]);
}

#[tokio::test]
async fn journal_behind_its_lane_is_detected() {
    let world = World::new().await;
    let (journal, copy) = (
        world.directory.path().join("journal"),
        world.directory.path().join("copy"),
    );
    let mut collector = world.hasty_collector();
    assert!(
        !collector.is_behind_its_lane().await.unwrap(),
        "nobody has used the lane"
    );
    collector.append(events(&["a"])).await.unwrap();
    assert!(
        !collector.is_behind_its_lane().await.unwrap(),
        "everything came from here"
    );
    assert!(
        std::process::Command::new("cp")
            .arg("-r")
            .args([&journal, &copy])
            .status()
            .unwrap()
            .success()
    );
    world.ledger.plan([Some(InjectedFault::AnswerLost)]);
    assert_error(collector.append(events(&["b"])).await, "GaveUp");
    assert!(
        !collector.is_behind_its_lane().await.unwrap(),
        "what has no answer was written down before it was sent"
    );
    drop(collector);
    for (of, what) in [
        (Some(copy), "a copy, of the same epoch"),
        (None, "a new journal"),
    ] {
        std::fs::remove_dir_all(&journal).unwrap();
        if let Some(copy) = of {
            std::fs::rename(copy, &journal).unwrap();
        }
        assert!(
            world.collector().is_behind_its_lane().await.unwrap(),
            "{what}"
        );
    }
}

#[tokio::test]
async fn failed_call_is_retried_before_next_batch() {
    let world = World::new().await;
    let mut collector = world.hasty_collector();
    collector.append(events(&["a"])).await.unwrap();
    world.ledger.plan([Some(InjectedFault::AnswerLost)]);
    assert_error(collector.append(events(&["b"])).await, "GaveUp");
    collector.append(events(&["c"])).await.unwrap();
    assert_eq!(world.ledger.events(), ["a", "b", "c"]);
    assert_eq!(
        world.ledger.epoch(),
        1,
        "the chain continues: nothing was fenced"
    );
}

#[tokio::test]
async fn taken_over_lane_needs_explicit_recovery() {
    let world = World::new().await;
    let mut collector = world.collector();
    collector.append(events(&["a"])).await.unwrap();
    world.ledger.take_over();
    for _ in 0..2 {
        let refused = collector.append(events(&["b"])).await.unwrap_err();
        assert!(
            matches!(refused, AppendError::TakenOver { .. }) && !refused.is_retryable(),
            "{refused}"
        );
    }
    assert_eq!(world.ledger.epoch(), 2);
    collector.recover().await.unwrap();
    assert_eq!(world.ledger.events(), ["a", "b"]);
}

#[tokio::test]
async fn broken_pipeline_resumes_without_new_events() {
    let world = World::new().await;
    world.ledger.plan([
        None,
        None,
        Some(InjectedFault::NoLeader),
        Some(InjectedFault::AnswerLost),
        Some(InjectedFault::NoLeader),
    ]);
    let mut collector = world.collector();
    let mut appended = AppendReport::default();
    for name in ["a", "b", "c"] {
        appended.extend(collector.enqueue(events(&[name])).await.unwrap());
    }
    while appended.receipts.len() < 3 {
        appended.extend(collector.drive().await.unwrap());
    }
    assert_eq!(world.ledger.events(), ["a", "b", "c"]);
    assert_eq!(collector.waiting(), 0);
}

#[tokio::test]
async fn drive_is_cancel_safe() {
    let world = World::new().await;
    world
        .ledger
        .plan((0..40).map(|call| (call % 3 == 1).then_some(InjectedFault::AnswerLost)));
    let mut collector = world.collector();
    let mut appended = AppendReport::default();
    for number in 0..10 {
        appended.extend(
            collector
                .enqueue(events(&[&format!("event-{number}")]))
                .await
                .unwrap(),
        );
    }
    let mut polls = 0;
    while collector.waiting() > 0 {
        // Each future is polled a few times, one more than the last, and dropped wherever it stands
        // then.
        polls = (polls + 1) % 50;
        let mut left = polls;
        let few_polls = std::future::poll_fn(|context| {
            left -= i32::from(left > 0);
            if left == 0 {
                std::task::Poll::Ready(())
            } else {
                context.waker().wake_by_ref();
                std::task::Poll::Pending
            }
        });
        tokio::select! {
            biased;
            driven = collector.drive() => appended.extend(driven.unwrap()),
            () = few_polls => tokio::task::yield_now().await,
        }
    }
    let indexes: Vec<u64> = appended
        .receipts
        .iter()
        .map(|receipt| receipt.first_index)
        .collect();
    assert_eq!(indexes, (0..10).collect::<Vec<_>>());
}

#[tokio::test]
async fn drive_stays_pending_when_idle() {
    let world = World::new().await;
    let mut collector = world.collector();
    collector.append(events(&["a"])).await.unwrap();
    tokio::select! {
        biased;
        driven = collector.drive() => panic!("{driven:?}"),
        () = std::future::ready(()) => {}
    }
}

#[tokio::test]
async fn pipeline_notices_a_takeover() {
    let world = World::new().await;
    let mut collector = world.collector();
    collector.enqueue(events(&["a"])).await.unwrap();
    collector.flush().await.unwrap();
    world.ledger.take_over();
    collector.enqueue(events(&["b"])).await.unwrap();
    assert!(matches!(
        collector.flush().await,
        Err(AppendError::TakenOver { .. })
    ));
}

#[tokio::test]
async fn ledger_that_lost_its_epochs_is_noticed() {
    let world = World::new().await;
    let mut collector = world.collector();
    collector.append(events(&["a"])).await.unwrap();
    collector.close().await.unwrap();
    world.ledger.forget();
    let refused = world.collector().append(events(&["b"])).await.unwrap_err();
    assert!(
        matches!(refused, AppendError::EpochNotNew { .. }),
        "{refused}"
    );
}

#[tokio::test]
async fn lost_acknowledged_batch_is_detected_once() {
    let world = World::new().await;
    let mut collector = world.collector();
    collector.append(events(&["a"])).await.unwrap();
    collector.append(events(&["b"])).await.unwrap();
    world.ledger.forget_newest();
    drop(collector);
    let mut collector = world.collector();
    let lost = collector.append(events(&["c"])).await.unwrap_err();
    let AppendError::AcknowledgedAndLost {
        acknowledged_sequence,
        sequence,
        ..
    } = lost
    else {
        panic!("{lost}")
    };
    assert_eq!((acknowledged_sequence.0, sequence.0), (2, 1));
    // The loss is reported once; appends continue, also after a restart.
    collector.append(events(&["c"])).await.unwrap();
    drop(collector);
    world.collector().append(events(&["d"])).await.unwrap();
    assert_eq!(world.ledger.events(), ["a", "c", "d"]);
}

#[tokio::test]
async fn oversized_event_fails_before_signing() {
    let world = World::new().await;
    let mut collector = world.collector();
    let long = SourceEvent {
        event: vec![0; EVENT_BYTES_MAX + 1].into(),
        source: None,
    };
    let refused = collector
        .append([events(&["a"]), vec![long]].concat())
        .await
        .unwrap_err();
    assert!(matches!(
        refused,
        AppendError::EventTooLarge { place: 1, .. }
    ));
    assert_eq!((collector.waiting(), world.ledger.calls()), (0, 0));
}

#[tokio::test]
async fn events_are_split_at_the_batch_limit() {
    let world = World::new().await;
    let mut collector = world.collector();
    let many = (0..BATCH_EVENTS_MAX + 1)
        .map(|_| SourceEvent {
            event: Bytes::from_static(b"x"),
            source: None,
        })
        .collect();
    let appended = collector.append(many).await.unwrap();
    assert_eq!(
        appended
            .receipts
            .iter()
            .map(|receipt| receipt.events.len())
            .collect::<Vec<_>>(),
        [BATCH_EVENTS_MAX, 1]
    );
}

#[tokio::test]
async fn new_key_re_signs_undelivered_batches() {
    let world = World::new().await;
    let mut collector = world.hasty_collector();
    world.ledger.plan([
        None,
        Some(InjectedFault::AnswerLost),
        None,
        Some(InjectedFault::NoLeader),
    ]);
    assert_error(collector.append(events(&["a"])).await, "GaveUp");
    assert_error(collector.append(events(&["b"])).await, "GaveUp");
    drop(collector);
    world.ledger.register(
        SigningKey::from_bytes(&[6; 32])
            .verifying_key()
            .to_bytes()
            .to_vec(),
    );
    let mut collector = world.collector_with(&world.client, [6; 32]);
    collector.append(events(&["c"])).await.unwrap();
    assert_eq!(world.ledger.events(), ["a", "b", "c"]);
    assert_eq!(collector.waiting(), 0);
}
