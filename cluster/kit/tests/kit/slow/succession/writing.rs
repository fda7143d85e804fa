//! Collectors over the end of a log.

use std::fs;

use proofline_kit::{
    Kit, TIMEOUT, expect,
    inputs::{event, run_started},
    prelude::*,
    status::reason,
    succession::{collector, events, signer},
};
use proofline_proto::{
    logs,
    v1::{self, command::Action},
};
use prost::Message as _;

#[tokio::test(flavor = "multi_thread")]
async fn batch_in_an_archived_log_is_not_re_signed() {
    let mut kit = Kit::start();
    let signer = signer(&kit, "gateway").await;
    let mut gateway = collector(&kit, &signer);
    gateway
        .enqueue([events("s", 1), events("s", 2)].concat())
        .await
        .unwrap();
    let asking = kit.client("gateway");
    let head = async || {
        let request = v1::GetCollectorHeadRequest {
            collector_id: "gateway".to_owned(),
            lane: 0,
        };
        asking
            .ingest_api()
            .get_collector_head(request)
            .await
            .unwrap()
            .into_inner()
            .last
            .unwrap_or_default()
    };
    tokio::time::timeout(TIMEOUT, async { while head().await.sequence == 0 {} })
        .await
        .unwrap();
    kit.end_log();
    gateway.enqueue(events("s", 3)).await.unwrap();
    assert_eq!(
        gateway.waiting(),
        2,
        "one that the old log took, and one that it did not"
    );
    drop(gateway);
    kit.stop_node();
    fs::rename(
        kit.plan().root.join("node-1/logs/0"),
        kit.plan().root.join("cold"),
    )
    .unwrap();
    kit.start_node();
    expect(&kit.typed("admin", "cluster logs list"), 0, "NOBODY");

    let done = collector(&kit, &signer)
        .append((1..=3).flat_map(|source| events("s", source)).collect())
        .await
        .unwrap();
    let sent: Vec<_> = done
        .earlier
        .iter()
        .chain(&done.receipts)
        .map(|it| (logs::log_of(it.first_index), it.events.len()))
        .collect();
    assert_eq!((done.known, sent), (3, vec![(1, 1)]));
}

#[tokio::test]
async fn old_client_gets_receipts_and_a_hint() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let accepted = gateway.sign(vec![event("s")]);
    let index = kit
        .repeat_through("gateway", accepted.clone(), &[0])
        .await
        .first_index;
    let successor = kit.end_log();

    assert_eq!(
        kit.repeat_through("gateway", accepted, &[0])
            .await
            .first_index,
        index
    );
    let refusals = [
        kit.ingest(0, "gateway")
            .append(gateway.sign(vec![event("s")]))
            .await
            .unwrap_err(),
        kit.audit(0, "auditor")
            .get_checkpoint(v1::GetCheckpointRequest::default())
            .await
            .unwrap_err(),
        kit.command(
            &["alice"],
            Action::RevokeCollector(v1::RevokeCollector::default()),
        )
        .await
        .unwrap_err(),
    ];
    for refusal in refusals {
        assert_eq!(reason(&refusal), "LOG_ENDED");
        assert!(
            refusal.message().contains(&successor)
                && refusal.message().contains("Upgrade this program"),
            "{refusal}"
        );
    }
    expect(
        &kit.typed("admin", "cluster node remove 1"),
        1,
        "keeps log 0",
    );
}

#[tokio::test]
async fn false_loss_report_is_rejected() {
    let kit = Kit::start();
    let mut gateway = collector(&kit, &signer(&kit, "gateway").await);
    kit.end_log();
    for log in [0, 1, 7] {
        let body = Some(v1::event::Body::LossReport(v1::LossReport {
            log,
            acknowledged_sequence: 9,
            ..Default::default()
        }));
        let attribution = Some(v1::Attribution {
            unattributed: v1::UnattributedReason::SystemInternal.into(),
            ..Default::default()
        });
        let report = v1::Event {
            body,
            attribution,
            session: None,
            ..run_started("s")
        };
        gateway
            .append(vec![proofline_client::SourceEvent {
                event: report.encode_to_vec().into(),
                source: None,
            }])
            .await
            .unwrap();
    }
    let entries = String::from_utf8(
        kit.typed("auditor", "log tail --once --from 0 --output json")
            .stdout,
    )
    .unwrap();
    assert_eq!(
        entries
            .lines()
            .filter(|line| line.contains("rejection") && line.contains("loss_report"))
            .count(),
        3,
        "{entries}"
    );
    assert!(!entries.contains("built-in/events-lost"));
}
