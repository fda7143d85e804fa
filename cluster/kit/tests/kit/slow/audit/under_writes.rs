//! Every kind of export verifies offline, although an agent keeps working while it is made.

use std::{convert::Infallible, time::Duration};

use proofline_client::{Client, Collector, PayloadUpload, SourceEvent, commit_to};
use proofline_kit::{expect, prelude::*};
use proofline_proto::{
    content,
    v1::{self, event::Body},
};
use prost::Message as _;
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval},
};

use super::{AuditFile, COMPLETE, stage::Stage, verify};

const RULES: &str = r#"@id("no-drop") @containment("deny") @severity("low")
    forbid(principal, action, resource) when { context.tool == "drop" };"#;
/// The rate of the agent's calls, which keeps the log small.
const CALL_INTERVAL: Duration = Duration::from_millis(40);

fn call(stage: &Stage, tool: &str) -> v1::Event {
    let tool = Some(v1::Tool {
        name: tool.to_owned(),
        ..Default::default()
    });
    let intent = v1::ActionIntent {
        verb: v1::ActionVerb::ToolCall.into(),
        tool,
        action_digest: vec![1; 32],
        ..Default::default()
    };
    stage.event(["acme", "bot", "busy", ""], Body::ActionIntent(intent))
}

/// Repeats a call with new arguments, and publishes the index of the latest.
async fn work(
    mut collector: Collector,
    client: Client,
    mut event: v1::Event,
    latest: watch::Sender<u64>,
) -> Infallible {
    let mut ticks = interval(CALL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        ticks.tick().await;
        let content = format!(r#"{{"after": {}}}"#, *latest.borrow()).into_bytes();
        let commitment = commit_to(content::ARGUMENTS, "", &[1; 32], &content);
        getrandom::fill(&mut event.event_id).unwrap();
        event.payloads = vec![commitment.clone()];

        let events = vec![SourceEvent {
            event: event.encode_to_vec().into(),
            source: None,
        }];
        let index = collector.append(events).await.unwrap().receipts[0].first_index;
        let upload = PayloadUpload {
            index,
            digest: commitment.digest,
            salt: vec![1; 32],
            content,
        };
        assert_eq!(
            client
                .put_payloads("acme-gateway", vec![upload])
                .await
                .unwrap(),
            [Ok(())]
        );
        latest.send_replace(index);
    }
}

/// Waits for calls that began after now. One action at the edge of a population is in every proof,
/// so that would not be enough.
async fn more_calls(latest: &mut watch::Receiver<u64>) {
    latest.mark_unchanged();
    for _ in 0..4 {
        latest.changed().await.expect("the agent stopped");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_export_verifies_while_an_agent_works() {
    let mut stage = Stage::found(proofline_ledger::limits::APPLY_VERSION);
    stage.add_tenant("acme");
    stage.activate(RULES, "first");
    let (denied, _) = stage.append(&call(&stage, "drop")).await;

    let client = stage.kit.client("acme-gateway");
    let (sender, mut latest) = watch::channel(0);
    let agent = tokio::spawn(work(
        stage.take_collector("acme"),
        client,
        call(&stage, "lookup"),
        sender,
    ));
    let run = |line: &str| expect(&stage.run("admin", line), COMPLETE, "");

    more_calls(&mut latest).await;
    run("evidence checkpoint --out ./held");
    more_calls(&mut latest).await;
    let passed = *latest.borrow();

    let open = format!("audit --tenant acme --from 0 --to {}", stage.date(30));
    let sample = "--sample 3 --seed tulip";
    let exports = [
        (
            "held.zip",
            format!("{open} {sample} --payloads --consistent-with ./held"),
        ),
        ("open.zip", format!("{open} {sample}")),
        ("plain.zip", "audit --tenant acme --from 0".to_owned()),
        (
            "ended.zip",
            format!("audit --tenant acme --to {passed} {sample} --consistent-with ./held"),
        ),
        (
            "later.zip",
            format!("audit --tenant acme --from {passed} {sample} --consistent-with ./held"),
        ),
        (
            "events.zip",
            "evidence export --tenant acme --control EU-AI-ACT-12 --payloads --consistent-with \
             ./held"
                .to_owned(),
        ),
        (
            "findings.zip",
            "evidence export --tenant acme --control SOC2-CC7.2".to_owned(),
        ),
        (
            "session.zip",
            "evidence export --tenant acme --session busy --payloads --consistent-with ./held"
                .to_owned(),
        ),
        (
            "lineage.zip",
            "evidence export --tenant acme --agent bot --direction down".to_owned(),
        ),
        (
            "rule.zip",
            "evidence export --tenant acme --rule no-drop --direction none".to_owned(),
        ),
        (
            "window.zip",
            format!("evidence export --window --from {passed}"),
        ),
        (
            "entry.tlog-proof",
            format!("evidence prove --index {passed}"),
        ),
        (
            "busy.session-evidence",
            "evidence prove --tenant acme --session busy".to_owned(),
        ),
        (
            "busy.session-proof",
            "evidence prove --tenant acme --session busy --position 1".to_owned(),
        ),
    ];
    for (name, line) in exports {
        run(&format!("{line} --out ./{name}"));
        let held = if line.ends_with("--consistent-with ./held") {
            " --consistent-with ./held"
        } else {
            ""
        };
        expect(
            &verify(&stage, &format!("{name}{held}")),
            COMPLETE,
            "VERIFIED",
        );
    }

    run(&format!(
        "evidence prove --receipt {passed} --out ./call.cose-receipt"
    ));
    expect(
        &verify(
            &stage,
            "call.cose-receipt --entry call.entry --consistent-with ./call.checkpoint",
        ),
        COMPLETE,
        "VERIFIED",
    );
    run(&format!(
        "evidence decision export {denied} --out ./decision"
    ));
    run("evidence decision check ./decision --policy ./current.policy");
    run("evidence archive export ./archive");
    run("evidence archive check ./archive --policy ./current.policy");
    run("evidence replay --archive ./archive --policy ./current.policy");
    run("cluster backup ./backup --without-payloads");
    run("cluster backup ./backup --check --policy ./current.policy");

    let arguments = AuditFile::read(&stage.path("held.zip")).table("sample", "arguments");
    assert!(
        arguments.len() == 3 && arguments.iter().any(|cell| cell.contains("after")),
        "{arguments:?}"
    );

    // It has worked all the time.
    more_calls(&mut latest).await;
    agent.abort();
}
