//! A credential leads to the sessions that inherited it, whenever they did.

use std::collections::BTreeSet;

use proofline_kit::{Kit, expect, prelude::*, told};
use proofline_proto::v1::{self, event::Body};

use super::{judgements::Scene, walks::indexes};
use crate::interop;

/// Appends a call. The parent and the credential may be empty.
async fn call(scene: &mut Scene, session: &str, parent: &str, credential: &str) -> u64 {
    let mut event = scene.intent(session, "read", "db://a");
    parent.clone_into(&mut event.session.as_mut().unwrap().parent_session_id);
    event.attribution.as_mut().unwrap().credential =
        (!credential.is_empty()).then(|| v1::Credential {
            credential_id: credential.to_owned(),
            ..Default::default()
        });
    scene.append(&event).await
}

/// Plays a family of sessions, in which `early` inherits `key` before the window and `late` after
/// it. `between` runs just before the window. Returns the window's options, and its entries that
/// are above the credential.
async fn play(scene: &mut Scene, between: fn(&mut Scene)) -> (String, BTreeSet<u64>) {
    // The credential passes through `middle`, which has no event with it.
    call(scene, "top", "", "").await;
    call(scene, "middle", "top", "").await;
    call(scene, "top", "", "key").await;
    call(scene, "early", "middle", "").await;
    call(scene, "bystander", "top", "other").await;
    between(scene);

    let from = call(scene, "early", "middle", "other").await;
    let mut above = BTreeSet::from([from, call(scene, "top", "", "").await]);
    for next in ["early", "late", "bystander"] {
        let sender = format!("before-{next}");
        let handoff = Body::HandedOff(v1::HandedOff {
            to_session_id: next.to_owned(),
            ..Default::default()
        });

        let own = call(scene, &sender, "", "").await;
        let handed = scene.append(&scene.event(&sender, handoff)).await;
        if next != "bystander" {
            above.extend([own, handed]);
        }
    }

    let spawn = Body::SubAgentSpawned(v1::SubAgentSpawned {
        child_session_id: "late".to_owned(),
        child_agent_id: "late-agent".to_owned(),
        ..Default::default()
    });
    let to = scene.append(&scene.event("top", spawn)).await;
    call(scene, "late", "", "").await;
    (format!("--from {from} --to {to}"), above)
}

async fn assert_heirs_are_followed(version: u32, between: fn(&mut Scene)) {
    let mut scene = Scene::on(Kit::with_apply_version(version));
    let (window, above) = play(&mut scene, between).await;
    let options = format!("--credential key --direction up {window}");

    let output = scene.run(&format!("lineage {options} --format csv"));
    expect(&output, 0, "");
    assert_eq!(indexes(&output), above);

    let export = scene.run(&format!("evidence export {options} --out ./heirs.zip"));
    expect(&export, 0, "completeness: complete");
    assert!(!told(&export).contains("Export it again"));
    interop::assert_verifies(
        &scene.stage.kit,
        "verify_evidence.py",
        "heirs.zip",
        "complete",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn window_hides_no_heir_across_a_logs_end() {
    assert_heirs_are_followed(5, |scene| {
        scene.stage.kit.end_log();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn window_hides_no_heir_without_link_keys() {
    assert_heirs_are_followed(4, |_| ()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn window_hides_no_heir_across_an_upgrade() {
    assert_heirs_are_followed(4, |scene| {
        let upgrade = "cluster upgrade --yes --to 5 --reason test";
        scene.stage.sign("alice, bob", upgrade);
    })
    .await;
}
