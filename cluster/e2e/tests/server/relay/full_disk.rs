//! A relay on a full disk refuses what it could not record, says so, and recovers without a
//! restart.

use std::{fs, io::Write as _, path::PathBuf, time::Instant};

use proofline_kit::{
    POLL_INTERVAL, TIMEOUT,
    inputs::{model_call, model_calls},
    prelude::*,
};
use proofline_proto::v1::OutcomeStatus;
use serde_json::{Value, json};

use super::RelayFixture;
use crate::damage::SmallDisk;

/// A relay whose data directory is a disk of 24 MiB.
struct OnSmallDisk {
    relayed: RelayFixture,
    filler: PathBuf,
    _disk: SmallDisk,
    _mount_point: tempfile::TempDir,
}

impl OnSmallDisk {
    async fn new() -> Self {
        let (mut relayed, mount_point) = (
            RelayFixture::with_one_node("").await,
            tempfile::tempdir().unwrap(),
        );
        let disk = SmallDisk::mount(mount_point.path(), 24);
        let config = fs::read_to_string(&relayed.relay.config).unwrap();
        fs::write(
            &relayed.relay.config,
            config.replace("\"data\"", &format!("{:?}", mount_point.path())),
        )
        .unwrap();
        relayed.restart().await;
        assert_eq!(
            relayed
                .call("POST", "/v1/events?wait=1", &model_calls(&["before"]))
                .await
                .0,
            200
        );
        Self {
            relayed,
            filler: mount_point.path().join("filler"),
            _disk: disk,
            _mount_point: mount_point,
        }
    }

    fn fill_until(&self, free_kib: u64) {
        let mut filler = fs::File::options()
            .create(true)
            .append(true)
            .open(&self.filler)
            .unwrap();
        while filler.write_all(&[1; 4_096]).is_ok() {}
        filler
            .set_len(filler.metadata().unwrap().len() - free_kib * 1_024)
            .unwrap();
    }
}

/// Events of 850 KB together.
fn large_events() -> Value {
    let mut event = model_call("large");
    event["model_call"]["error_type"] = "e".repeat(50_000).into();
    json!({ "events": vec![event; 17] })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn full_disk_stops_new_work_until_it_is_freed() {
    let small = OnSmallDisk::new().await;
    let relayed = &small.relayed;
    let ids: Vec<_> = (0..40).map(|number| format!("call-{number}")).collect();
    for id in &ids {
        assert_eq!(relayed.ask(id, "search").await.1["go"], true);
    }
    small.fill_until(300);
    let (status, refused) = relayed.call("POST", "/v1/events", &large_events()).await;
    assert_eq!(
        (status, &refused["retry"]),
        (507, &true.into()),
        "{refused}"
    );
    let (status, refused) = relayed.ask_within("refused", "search", 3_000).await;
    assert_eq!((status, &refused["go"]), (507, &false.into()), "{refused}");
    relayed
        .health_until(|status, health| {
            status == 503 && health["problems"][0]["cause"] == "disk_full"
        })
        .await;
    assert_eq!(relayed.metric("problem", ",cause=\"disk_full\"").await, 1);
    let report = async |id: &str| {
        let outcome = json!({ "status": "failed", "error_type": "e".repeat(20_000) });
        relayed
            .call("POST", &format!("/v1/ask/{id}/outcome"), &outcome)
            .await
            .0
    };
    assert_eq!(report(&ids[0]).await, 202, "the reserve is for outcomes");

    // With nothing left, writes of the database and of the lanes' journals fail.
    small.fill_until(0);
    let mut unreported = Vec::new();
    for id in &ids[1..] {
        match report(id).await {
            202 => {}
            507 => unreported.push(id),
            status => panic!("{status}"),
        }
    }
    assert!(!unreported.is_empty());

    fs::remove_file(&small.filler).unwrap();
    relayed.health_until(|status, _| status == 200).await;
    for id in unreported {
        assert_eq!(report(id).await, 202);
    }
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &model_calls(&["after"]))
            .await
            .0,
        200
    );
    relayed
        .until("every outcome is in the log", |it| {
            it.world.unresolved() == 0
        })
        .await;
    assert_eq!(
        relayed
            .logged_outcomes()
            .await
            .iter()
            .map(|it| it.status())
            .collect::<Vec<_>>(),
        [OutcomeStatus::Failed; 40]
    );
    assert_eq!(relayed.logged_models().await, ["before", "after"]);
    assert_eq!(relayed.ask("again", "search").await.1["go"], true);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn queue_that_filled_disk_drains_and_frees_it() {
    let mut small = OnSmallDisk::new().await;
    small.fill_until(8 * 1_024);
    let (relayed, mut taken) = (&mut small.relayed, vec!["before".to_owned()]);
    relayed.kill_node();
    loop {
        let name = format!("event-{}", taken.len());
        let mut event = model_call(&name);
        event["model_call"]["error_type"] = "e".repeat(50_000).into();
        match relayed
            .call("POST", "/v1/events", &json!({ "events": [event] }))
            .await
        {
            (202, _) => taken.push(name),
            (status, refused) => break assert_eq!(status, 507, "{refused}"),
        }
    }
    relayed.start_node().await;
    relayed.delivered().await;
    assert_eq!(relayed.logged_models().await, taken);
    let until = Instant::now() + TIMEOUT;
    while relayed.call("POST", "/v1/events", &large_events()).await.0 != 202 {
        assert!(Instant::now() < until, "the space stays taken");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
