//! The nodes' behaviour when a log ends.

use std::{fs, sync::Arc};

use ed25519_dalek::SigningKey;
use proofline_cluster::{TENANT, Tls};
use proofline_kit::{
    REGISTRARS, World, channel, expect,
    inputs::event,
    payloads::{Given, commit, destroyed_everywhere, get, holds, put},
    prelude::*,
    status::reason,
};
use proofline_proto::v1::{self, command::Action, logs_client::LogsClient};
use proofline_verifier::{KeyName, SignatureType, VerifierKey};
use proofline_witness::Witness;
use tokio::net::TcpListener;

#[tokio::test]
async fn archived_log_payloads_stay_and_are_erasable() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let early = commit(&world, &mut gateway, b"uploaded before the end", &[0, 1, 2]).await;
    let late = commit(&world, &mut gateway, b"uploaded after it", &[0, 1, 2]).await;
    put(&world, 0, &early).await.unwrap();
    for _ in 0..proofline_ledger::limits::RECENT_ENTRIES_INHERITED / 1_000 {
        world
            .repeat_through("gateway", gateway.sign(vec![event("s"); 1_000]), &[0, 1, 2])
            .await;
    }
    world.end_log();
    for place in 0..3 {
        world.logged(place, "are swept from the state").await;
    }
    put(&world, 1, &late).await.unwrap();
    for place in 0..3 {
        holds(&world, place, 2).await;
    }

    world.cluster.stop_all().await.unwrap();
    for gone in [
        "node-1/logs",
        "node-2/logs",
        "node-3/logs",
        "node-3/payloads",
        "node-3/log-keys",
    ] {
        drop(fs::remove_dir_all(world.plan().root.join(gone)));
    }
    world.cluster.start_all().await.unwrap();
    holds(&world, 2, 2).await;
    let swept = get(
        &world,
        0,
        &Given {
            index: late.index + 1,
            digest: late.digest.clone(),
            content: Vec::new(),
        },
    )
    .await
    .unwrap_err();
    assert!(
        swept.message().contains("no node has this payload"),
        "the entry is still there: {swept}"
    );
    for given in [&early, &late] {
        assert_eq!(get(&world, 2, given).await.unwrap().content, given.content);
    }

    let erased = world.typed(
        "admin",
        &format!(
            "payload erase --tenant {TENANT} --person u-1 --ground asked {REGISTRARS} --output \
             json"
        ),
    );
    expect(&erased, 0, "");
    let request = v1::GetErasureRequest {
        tenant_id: TENANT.to_owned(),
        subject: "u-1".to_owned(),
        ..Default::default()
    };
    assert_eq!(
        reason(&get(&world, 0, &early).await.unwrap_err()),
        "PAYLOAD_ERASED"
    );
    let by = world
        .payloads(0, "auditor")
        .get_erasure(request)
        .await
        .unwrap()
        .into_inner()
        .erased_by;
    assert!(
        destroyed_everywhere(&world, by)
            .await
            .nodes
            .iter()
            .all(|node| node.keys == 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn log_ends_only_if_witness_knows_new_key() {
    let mut world = World::start(1, Tls::Off).await;
    let (key, name, root) = (
        SigningKey::from_bytes(&[2; 32]),
        "witness.example/w1",
        world.plan().root.clone(),
    );
    let socket = TcpListener::bind("127.0.0.1:0")
        .await
        .unwrap()
        .into_std()
        .unwrap();
    let serve = |policy: &str, data: &str| {
        let opened = Witness::open(policy.as_bytes(), name, key.clone(), &root.join(data)).unwrap();
        tokio::spawn(proofline_witness::serve(
            Arc::new(opened),
            TcpListener::from_std(socket.try_clone().unwrap()).unwrap(),
        ))
    };
    let policy = fs::read_to_string(world.plan().policy()).unwrap();
    let ignorant = serve(&policy, "first");
    let public = VerifierKey::new(
        KeyName::parse(name).unwrap(),
        SignatureType::CosignatureV1,
        key.verifying_key().as_bytes(),
    )
    .unwrap();
    let line = format!(
        "witnesses = [{{ key = \"{public}\", url = \"http://{}\" }}]",
        socket.local_addr().unwrap()
    );
    world.cluster.stop_all().await.unwrap();
    world.plan().configure(world.node(0), &line).unwrap();
    world.cluster.start_all().await.unwrap();

    let mut logs = LogsClient::new(channel(world.plan(), world.node(0), None));
    let prepared = logs
        .prepare_successor(v1::PrepareSuccessorRequest::default())
        .await
        .unwrap()
        .into_inner();
    let v1::PrepareSuccessorResponse {
        successor_origin,
        log_public_key,
        ..
    } = prepared;
    let log = VerifierKey::new(
        KeyName::parse(&successor_origin).unwrap(),
        SignatureType::Ed25519,
        &log_public_key,
    )
    .unwrap();
    let end = format!(
        "cluster logs end --log-key {} --reason due {REGISTRARS}",
        hex::encode(&log_public_key)
    );
    let order = Action::EndLog(v1::EndLog {
        successor_origin,
        log_public_key,
        reason: "due".to_owned(),
        ..Default::default()
    });
    let request = v1::SubmitCommandRequest {
        command: Some(world.signed(&["alice", "bob"], order)),
    };
    let mut control =
        v1::control_client::ControlClient::new(channel(world.plan(), world.node(0), None));
    let refusal = control.submit_command(request).await.unwrap_err();
    assert!(
        reason(&refusal) == "SUCCESSOR_NOT_READY" && refusal.message().contains(name),
        "{refusal}"
    );

    ignorant.abort();
    drop(ignorant.await);
    serve(&format!("log {log}\n{policy}"), "second");
    expect(&world.typed("admin", &end), 0, "");
    let ended = logs
        .list_logs(v1::ListLogsRequest {})
        .await
        .unwrap()
        .into_inner()
        .logs
        .remove(0)
        .end
        .unwrap();
    assert!(String::from_utf8_lossy(&ended.checkpoint).contains(name));

    // A recovery asks the witness by itself.
    world.cluster.stop_all().await.unwrap();
    let planned =
        world.recover("plan --config node-1.toml --insecure-loopback --reason drill --out plan");
    expect(&planned, 0, "witness witness.example/w1: ");
    assert!(
        !String::from_utf8_lossy(&planned.stdout).contains("NOT COMPARED"),
        "{planned:?}"
    );
}
