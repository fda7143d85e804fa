//! A cluster of the newest release, with its relay, is upgraded under load, and then raised to
//! today's apply version if that is later.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use proofline_client::{Client, Profile, RetryPolicy};
use proofline_cluster::{Binaries, Plan, PlannedRelay, RelaySettings, Tls, http, terminate};
use proofline_ledger::limits::APPLY_VERSION;
use proofline_proto::v1;
use prost::bytes::Bytes;
use serde_json::json;

use crate::{
    NEWEST,
    mixed::{Mixed, release_with_a_key},
    relay::Relay,
    released, released_programs, today,
};

const IN_TIME: Duration = Duration::from_secs(60);

/// Counts the events that one writer had acknowledged.
#[derive(Default)]
struct Load {
    acknowledged: AtomicU64,
    is_stopped: AtomicBool,
}

impl Load {
    fn count(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    async fn progresses(&self) {
        let (count, until) = (self.count(), Instant::now() + IN_TIME);
        while self.count() < count + 2 {
            assert!(Instant::now() < until, "the load stalls");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

async fn all_progress(loads: &[(&str, Arc<Load>)]) {
    for (_, load) in loads {
        load.progresses().await;
    }
}

/// Records events one by one, and repeats each under its id until the relay takes it.
async fn report_through(relay: PlannedRelay, load: Arc<Load>) {
    let token = fs::read_to_string(&relay.token).unwrap();
    while !load.is_stopped.load(Ordering::Relaxed) {
        let event = json!({ "events": [{ "id": format!("e-{}", load.count()), "session": "relayed", "model_call": { "provider": "p" } }] });
        let until = Instant::now() + IN_TIME;
        loop {
            let response = http::call(
                relay.address,
                "POST",
                "/v1/events?wait=1",
                &token,
                &event.to_string(),
            )
            .await;
            if response
                .as_ref()
                .is_ok_and(|it| matches!(it.status, 200 | 202))
            {
                break;
            }
            assert!(Instant::now() < until, "{response:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        load.acknowledged.fetch_add(1, Ordering::Relaxed);
    }
}

async fn entries(plan: &Plan) -> Vec<Bytes> {
    let client = Client::connect(
        &Profile::load(&plan.profile("auditor")).unwrap(),
        RetryPolicy::default(),
    )
    .unwrap();
    let read = client.call(|link| async move {
        link.audit_api()
            .read_entries(v1::ReadEntriesRequest::default())
            .await
    });
    let (mut chunks, mut entries) = (read.await.unwrap(), Vec::new());
    while let Some(chunk) = chunks.message().await.unwrap() {
        entries.extend(chunk.entries);
    }
    entries
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_works_under_load() {
    let release = release_with_a_key();
    let (old, new, node) = (
        released("proofline"),
        today("proofline"),
        released("proofline-node"),
    );
    let plan = Plan::create(&release.path("cluster"), 3, Tls::Mutual).unwrap();
    plan.begin_under(NEWEST.apply_version()).unwrap();
    let mut mixed = Mixed::with_old_nodes(plan.clone(), release, &node).await;
    let can_be_raised = NEWEST.apply_version() < APPLY_VERSION;
    if can_be_raised {
        let early = mixed.raise_apply_version();
        assert_ne!(
            early.code,
            Some(0),
            "nodes of the earlier release do not know the version: {early:?}"
        );
    }

    let (caller, load) = (mixed.caller(), Arc::new(Load::default()));
    let mut loads = vec![("direct", Arc::clone(&load))];
    let mut writers = vec![tokio::task::spawn_blocking(move || {
        while !load.is_stopped.load(Ordering::Relaxed) {
            caller.append_in(1, &old, "direct");
            load.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
    })];

    let planned = PlannedRelay::add(&plan, RelaySettings::default()).await;
    let mut relay = Relay::new(planned.unwrap(), &released_programs()).await;
    let load = Arc::new(Load::default());
    loads.push(("relayed", Arc::clone(&load)));
    writers.push(tokio::spawn(report_through(relay.planned.clone(), load)));

    all_progress(&loads).await;
    mixed.done(&new, "contain suspend other --reason before --signer RITA");
    mixed.done(&new, "evidence checkpoint");
    let before = entries(&plan).await;
    assert!(before.len() > 3, "{} entries", before.len());

    for index in 0..3 {
        mixed.cluster.stop(index).await.unwrap();
        mixed.cluster.start(index).unwrap();
        mixed.cluster.ready(index).await.unwrap();
        all_progress(&loads).await;
    }

    terminate(relay.process.id()).unwrap();
    relay.process.wait().unwrap();
    relay.process = relay
        .planned
        .start(&Binaries::beside_current().unwrap())
        .await
        .unwrap();
    all_progress(&loads).await;

    assert_eq!(
        mixed.done(&new, "cluster status")["status"]["apply_version"],
        NEWEST.apply_version()
    );
    if can_be_raised {
        let raised = mixed.raise_apply_version();
        assert_eq!(raised.code, Some(0), "{raised:?}");
        all_progress(&loads).await;
    }
    loads
        .iter()
        .for_each(|(_, load)| load.is_stopped.store(true, Ordering::Relaxed));
    for writer in writers {
        writer.await.unwrap();
    }

    for (session, load) in loads {
        let until = Instant::now() + IN_TIME;
        let shown = || {
            mixed.done(&new, &format!("session show {session}"))["session"]["entries"]
                .as_str()
                .unwrap()
                .parse::<u64>()
                .unwrap()
        };
        // What is shown is what a checkpoint covers.
        while shown() < load.count() {
            assert!(Instant::now() < until, "events of {session} are missing");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(
            shown(),
            load.count(),
            "each event of {session} is there once"
        );
    }
    assert_eq!(
        mixed.done(&new, "cluster status")["status"]["apply_version"],
        APPLY_VERSION
    );
    assert!(
        entries(&plan).await.starts_with(&before),
        "an old entry has changed"
    );
    mixed.done(&new, "evidence replay");

    // There is a way back only if the log was not raised.
    drop(relay);
    mixed.cluster.stop(0).await.unwrap();
    mixed
        .cluster
        .start_program(0, node.to_str().unwrap(), &[])
        .unwrap();
    if can_be_raised {
        assert!(
            !mixed
                .cluster
                .take(0)
                .unwrap()
                .ended(IN_TIME)
                .await
                .unwrap()
                .success()
        );
        let log = fs::read_to_string(mixed.cluster.log(&plan.nodes[0])).unwrap();
        let reason = format!("apply version {APPLY_VERSION}");
        assert!(log.contains(&reason), "{log}");
    } else {
        mixed.cluster.ready(0).await.unwrap();
    }
}
