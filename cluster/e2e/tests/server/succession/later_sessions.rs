//! A restore makes a session incomplete only if the session may have had entries before it.

use std::process::Command;

use proofline_client::{SourceEvent, write_key};
use proofline_cluster::{TENANT, Tls};
use proofline_kit::{
    World, expect, in_checkout,
    inputs::intent,
    prelude::*,
    succession::{collector, events, signer},
};
use proofline_proto::v1::ActionVerb;
use prost::Message as _;

use super::backup_keys::restore;

fn call(session: &str) -> Vec<SourceEvent> {
    let event = intent(session, ActionVerb::ToolCall, 0).encode_to_vec();
    vec![SourceEvent {
        event: event.into(),
        source: None,
    }]
}

/// Proposes a call from a script, which leaves its lane waiting for the outcome.
fn propose(world: &World, session: &str) {
    let line = format!(
        "event propose --collector gateway --key gateway.pem --session {session} --agent billing \
         --tenant {TENANT} --vantage gateway-observed --person 00u1 --tool search"
    );
    expect(&world.typed("gateway", &line), 0, "ALLOW");
}

/// Asserts that the table of calls, the export and both verifiers agree.
#[track_caller]
fn assert_completeness(world: &World, session: &str, completeness: &str) {
    let exit_code = if completeness == "complete" { 0 } else { 4 };
    let file = format!("{session}.zip");
    let ask = |line: &str| {
        world.typed(
            "auditor",
            &format!("{line} --session {session} --tenant {TENANT}"),
        )
    };

    expect(&ask("log calls"), exit_code, "");
    expect(
        &ask(&format!("evidence export --out {file}")),
        exit_code,
        "",
    );
    let verify = |option: &str| world.typed("auditor", &format!("evidence verify {file}{option}"));
    let stated = format!("completeness: {completeness}");
    expect(&verify(""), exit_code, &stated);
    expect(&verify(" --allow-incomplete"), 0, &stated);
    expect(&verify(" --require-complete"), exit_code, "");
    if exit_code == 0 {
        expect(&verify(""), 0, "used the same session id is unknown");
    }

    let mut python = Command::new(in_checkout("verifier/interop/run.sh"));
    python.args([
        "verify_evidence.py",
        &world.path(&file),
        "--policy",
        &world.path("all.policy"),
    ]);
    expect(
        &python.output().unwrap(),
        exit_code,
        &format!("{completeness:?}"),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn session_that_began_after_a_restore_is_complete() {
    let mut world = World::start(1, Tls::Mutual).await;
    let gateway_key = world.collector("gateway").await.key;
    write_key(world.path("gateway.pem").as_ref(), &gateway_key).unwrap();
    let spare_key = signer(&world, "spare").await;
    propose(&world, "before");
    expect(
        &world.typed("auditor", "cluster backup backup"),
        0,
        "verified",
    );
    propose(&world, "began-in-the-lost-part");

    restore(&mut world, "backup").await;
    for client in ["gateway", "spare"] {
        world.plan().add_client(client).unwrap();
    }
    let mut spare = collector(&world, &spare_key);
    for session in ["before", "after"] {
        spare.append(call(session)).await.unwrap();
    }
    assert_completeness(&world, "before", "incomplete");
    assert_completeness(&world, "after", "complete");

    // Once a collector reports lost events, only the start of a run shows that a session is new.
    propose(&world, "began-in-the-lost-part");
    spare.append(events("announced", 1)).await.unwrap();
    assert_completeness(&world, "began-in-the-lost-part", "incomplete");
    assert_completeness(&world, "announced", "complete");
}

#[tokio::test(flavor = "multi_thread")]
async fn collector_follows_a_restore_from_before_its_log_began() {
    let mut world = World::start(1, Tls::Mutual).await;
    let key = signer(&world, "gateway").await;
    let mut gateway = collector(&world, &key);
    gateway.append(events("kept", 1)).await.unwrap();
    expect(
        &world.typed("auditor", "cluster backup backup"),
        0,
        "verified",
    );
    world.end_log();
    gateway.append(events("undone", 2)).await.unwrap();
    drop(gateway);

    // This checkpoint is of a log that the restore undoes.
    let held = world.plan().profile("auditor").with_extension("held.json");
    let _ = std::fs::remove_file(held.with_file_name("admin.held.json"));
    let _ = std::fs::remove_file(held);
    restore(&mut world, "backup").await;
    world.plan().add_client("gateway").unwrap();

    let mut gateway = collector(&world, &key);
    gateway.append(events("after", 3)).await.unwrap();
    assert_eq!(gateway.lost_sources(), 1);
    let reports = format!("log query --rule built-in/events-lost --tenant {TENANT}");
    expect(&world.typed("auditor", &reports), 4, "built-in/events-lost");
}
