//! What may have had an effect is never shown as stopped, waiting or complete.

use proofline_kit::{AuditFile, Console, Kit, expect, told};
use proofline_proto::v1::{self, OutcomeStatus, event::Body};

use super::judgements::Scene;

fn verified(scene: &Scene) -> String {
    told(&scene.stage.run("admin", "evidence verify ./pack.zip"))
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_call_that_failed_or_timed_out_may_have_had_an_effect() {
    use OutcomeStatus::{Cancelled, Denied, Failed, TimedOut};

    let mut scene = Scene::on(Kit::start());
    for (number, status, is_by_telemetry, is_in_doubt) in [
        (1, Cancelled, false, false),
        (2, Denied, false, false),
        (3, Failed, true, false),
        (4, Failed, false, true),
        (5, TimedOut, false, true),
    ] {
        let session = format!("s{number}");
        scene.fill(&session, 1).await;
        scene.sign("rita", &format!("contain suspend {session} --reason test"));

        let mut intent = scene.intent(&session, "pay", "db://a");
        intent.unasked = is_by_telemetry;
        scene.append(&intent).await;
        let outcome = scene.outcome(&intent, |it| it.set_status(status));
        let ended = scene.append(&outcome).await;

        let effect = scene.run(&format!("contain effect {number}"));
        let line = format!("may have had an effect: entry {ended}");
        expect(&effect, if is_in_doubt { 4 } else { 0 }, "");
        assert_eq!(told(&effect).contains(&line), is_in_doubt, "{effect:?}");

        scene.pack();
        let report = verified(&scene);
        let doubts = report.lines().find(|it| it.contains("had an effect"));
        let is_listed = doubts.is_some_and(|it| it.contains(&format!("entry {ended}")));
        assert_eq!(is_listed, is_in_doubt, "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pack_counts_the_calls_with_an_unknown_outcome() {
    use OutcomeStatus::{Succeeded, Unknown};

    let mut scene = Scene::on(Kit::start());
    for statuses in [
        &[Unknown][..],
        &[Unknown, Succeeded],
        &[Succeeded],
        &[Unknown],
    ] {
        let intent = scene.intent("s", "list", "db://a");
        scene.append(&intent).await;
        for status in statuses {
            scene
                .append(&scene.outcome(&intent, |it| it.set_status(*status)))
                .await;
        }
    }

    expect(&scene.run("audit --from 0 --calls --out ./pack.zip"), 0, "");
    let report = verified(&scene);
    assert!(
        report.contains("2 calls ended with the outcome"),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn held_call_that_ran_no_longer_waits() {
    let mut scene = Scene::on(Kit::start());
    let intents = ["ran", "served", "waiting"].map(|it| scene.intent(it, "deploy", "db://a"));
    for intent in &intents {
        scene.append(intent).await;
    }
    scene.append(&scene.outcome(&intents[0], |_| ())).await;

    let access = v1::DataAccess {
        resource: Some(v1::Resource {
            uri: "db://a".to_owned(),
            ..Default::default()
        }),
        records: 1,
        ..Default::default()
    };
    let mut report = scene.event("served", Body::DataAccess(access));
    report.set_vantage(v1::Vantage::TargetObserved);
    scene.append(&report).await;

    let states = scene.pack().table("approvals", "state");
    assert_eq!(states, ["expired", "expired", "waiting"]);

    let pending = told(&scene.run("approval list"));
    assert!(
        pending.contains("waiting") && !pending.contains("served"),
        "{pending}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_report_leaves_only_the_reach_of_its_session_open() {
    let mut scene = Scene::on(Kit::start());
    for session in ["sealed", "other"] {
        let intent = scene.intent(session, "list", "db://a");
        scene.append(&intent).await;
        scene.append(&scene.outcome(&intent, |_| ())).await;
        scene.sign("rita", &format!("contain suspend {session} --reason test"));
    }
    scene.sign("rita", "session seal sealed --reason test");
    let late = scene.intent("sealed", "list", "db://a");
    let receipt = scene.stage.try_append(&late).await;
    assert_ne!(receipt.events[0].rejection, 0);

    let reaches = scene.pack().table("containments", "reach");
    assert_eq!(reaches, ["at least", "complete"]);

    // This control's file has no gaps.
    let export = "evidence export --control CSF-RS.MI-01 --from 0 --out ./control.zip";
    expect(&scene.run(export), 0, "");
    let control = AuditFile::read(&scene.stage.path("control.zip"));
    assert_eq!(control.table("containments", "reach"), ["at least"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn console_previews_hand_offs_and_doubts_an_unknown_target() {
    let mut scene = Scene::on(Kit::start());
    let hand_off = Body::HandedOff(v1::HandedOff {
        to_session_id: "receiver".to_owned(),
        ..Default::default()
    });
    scene.append(&scene.event("sender", hand_off)).await;
    scene.fill("receiver", 1).await;

    let console = Console::start(&scene.stage.kit, "acme").await;
    let preview = console.page("/decide?do=suspend&id=sender").await;
    assert!(preview.contains("2 sessions"), "{preview}");

    for (number, agent, is_unknown) in [(1, "sender-agent", false), (2, "sneder-agent", true)] {
        let line = format!("contain agent {agent} --reason test");
        scene.sign("rita", &line);
        let page = console
            .page(&format!("/incident?containment={number}"))
            .await;
        assert_eq!(page.contains("may stop nobody"), is_unknown, "{page}");
    }
}
