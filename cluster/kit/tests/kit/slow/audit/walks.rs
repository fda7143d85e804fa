//! What a walk costs, and what it says when it is cut.

use std::{collections::BTreeSet, process::Output};

use proofline_client::WalkPage;
use proofline_kit::{Console, Kit, expect, lineage, prelude::*, succession::policy};
use proofline_proto::{
    test_limits::Limit,
    v1::{self, Dimension, LineageDirection, event::Body},
};
use proofline_verifier::{AnswerVerifier, internal::ProvenLists};

use super::judgements::Scene;
use crate::interop;

/// Returns the entries in the CSV of a query.
pub(super) fn indexes(output: &Output) -> BTreeSet<u64> {
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines()
        .filter_map(|line| line.split('"').nth(1)?.parse().ok())
        .collect()
}

/// Plays three nested sessions with `filler` calls each, under a credential that only the first
/// names. Then the last reads `db://late`. Returns that call, and its outcome after more filler.
async fn nested(scene: &mut Scene, filler: usize) -> [u64; 2] {
    for (session, parent) in [("top", ""), ("middle", "top"), ("bottom", "middle")] {
        let mut first = scene.event(session, Body::RunStarted(v1::RunStarted::default()));
        parent.clone_into(&mut first.session.as_mut().unwrap().parent_session_id);
        first.attribution.as_mut().unwrap().credential =
            parent.is_empty().then(|| v1::Credential {
                credential_id: "key".to_owned(),
                ..Default::default()
            });
        scene.append(&first).await;
        scene.fill(session, filler).await;
    }

    let late = scene.intent("bottom", "read", "db://late");
    let call = scene.append(&late).await;
    scene.fill("bottom", filler).await;
    [
        call,
        scene
            .append(&scene.outcome(&late, |it| it.records = 7))
            .await,
    ]
}

fn query(
    dimension: Dimension,
    value: &str,
    direction: LineageDirection,
    entry: u64,
) -> v1::WalkQuery {
    let start = v1::Key {
        dimension: dimension.into(),
        ..lineage::session(value)
    };
    let question = v1::LineageQuestion {
        starts: vec![start],
        direction: direction.into(),
        depth: 32,
        from_index: entry,
        to_index: entry + 1,
        ..Default::default()
    };
    v1::WalkQuery {
        question: Some(question),
        ..Default::default()
    }
}

/// Counts the lists and the entries that a node looks up for each of some queries with one answer.
async fn lookups(version: u32, filler: usize) -> Vec<usize> {
    let mut scene = Scene::on(Kit::with_apply_version(version));
    let answer = nested(&mut scene, filler).await;
    let kit = &scene.stage.kit;
    let _publishing = kit.keep_publishing();

    let mut counts = Vec::new();
    for query in [
        query(Dimension::Session, "top", LineageDirection::Down, answer[0]),
        query(
            Dimension::Agent,
            "top-agent",
            LineageDirection::Down,
            answer[0],
        ),
        query(
            Dimension::Credential,
            "key",
            LineageDirection::Unspecified,
            answer[0],
        ),
        query(
            Dimension::Credential,
            "key",
            LineageDirection::Up,
            answer[0],
        ),
        query(
            Dimension::Resource,
            "db://late",
            LineageDirection::Up,
            answer[0],
        ),
    ] {
        let mut walk = kit
            .client("admin")
            .walk(
                policy(kit),
                query,
                v1::TraceLineageRequest {
                    page_entries: 1_000,
                    ..lineage::about(Vec::new())
                },
            )
            .await
            .unwrap();
        let (mut count, mut found) = (0, Vec::new());
        while let Some(page) = walk.next().await.unwrap() {
            match page {
                WalkPage::Opening(it) | WalkPage::Lists(it) => {
                    count += it.page.entries.len() + it.page.ranges.len()
                }
                WalkPage::Result(it, _) => {
                    found.extend(it.found.iter().map(|found| found.entry.index.0))
                }
            }
        }
        assert_eq!((found, walk.finish().unwrap().gap), (answer.to_vec(), None));
        counts.push(count);
    }
    counts
}

#[tokio::test(flavor = "multi_thread")]
async fn lookups_follow_the_answer_only_with_link_keys() {
    let (small, large, unlinked) = (
        lookups(5, 2).await,
        lookups(5, 40).await,
        lookups(4, 40).await,
    );
    assert_eq!(small, large);
    assert!(
        large
            .iter()
            .zip(&unlinked)
            .all(|(linked, unlinked)| 2 * linked < *unlinked),
        "{large:?} and {unlinked:?}"
    );
}

/// Walks lists with valid proofs, whose windows stop before one entry and go on after it. Returns
/// the entries that were read, and whether the walk is complete.
async fn walk_without(kit: &Kit, query: &v1::WalkQuery, hidden: u64) -> (BTreeSet<u64>, bool) {
    let (mut lists, mut read) = (ProvenLists::default(), BTreeSet::new());
    loop {
        let result = lists.walk(query).unwrap();
        let mut missing = result
            .missing
            .iter()
            .filter(|it| it.window != (hidden..hidden + 1));
        // The first answer shows that the entries are linked, so it must be one of the window.
        let Some(list) = missing
            .clone()
            .find(|it| it.window.end - it.window.start == 1)
            .or_else(|| missing.next())
        else {
            return (read, result.gap().is_none());
        };

        let mut start = list.key.to_message();
        let mut question = v1::LineageQuestion::default();
        if list.key.dimension == Dimension::ParentSession {
            start.set_dimension(Dimension::Session);
            question.set_direction(LineageDirection::Down);
        }
        question.starts = vec![start];
        question.from_index = list.window.start + u64::from(list.window.start == hidden);
        question.to_index = if (question.from_index..list.window.end).contains(&hidden) {
            hidden
        } else {
            list.window.end
        };

        let request = v1::TraceLineageRequest {
            question: Some(question),
            ..lineage::about(Vec::new())
        };
        let page = lineage::ask(kit, 0, "admin", request)
            .await
            .unwrap()
            .remove(0);
        let checkpoint = policy(kit).verify_checkpoint(&page.checkpoint).unwrap();
        let verified = AnswerVerifier::new(checkpoint.clone(), &page.checkpoint)
            .push(&page)
            .unwrap();
        read.extend(verified.found.iter().map(|found| found.entry.index.0));
        lists.add(&page, &verified, &checkpoint);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn withholding_any_entry_or_link_is_noticed() {
    let mut scene = Scene::on(Kit::start());
    let [call, outcome] = nested(&mut scene, 0).await;
    let kit = &scene.stage.kit;

    for query in [
        query(Dimension::Session, "top", LineageDirection::Down, call),
        query(Dimension::Credential, "key", LineageDirection::Up, call),
    ] {
        let query = v1::WalkQuery {
            horizon: outcome + 1,
            all_heirs: true,
            ..query
        };

        let (read, is_complete) = walk_without(kit, &query, outcome + 1).await;
        assert!(is_complete && read.len() == 5, "{read:?}");
        for hidden in read {
            let (read, is_complete) = walk_without(kit, &query, hidden).await;
            assert!(!read.contains(&hidden) && !is_complete, "entry {hidden}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn walk_that_its_limit_cuts_says_where() {
    let mut scene = Scene::on(Kit::with_limits(&[(Limit::WalkEntries, 2)]));
    let [call, _] = nested(&mut scene, 1).await;

    let options = format!("--session top --direction down --from {call}");
    for line in [
        format!("lineage {options}"),
        format!("evidence export {options} --out ./cut.zip"),
    ] {
        expect(
            &scene.run(&line),
            4,
            "lacks entries of log 0 for session \"middle\"",
        );
    }

    interop::assert_verifies(
        &scene.stage.kit,
        "verify_evidence.py",
        "cut.zip",
        "incomplete",
    );

    let contained =
        scene.run("contain suspend top --reason test --signer rita=./keys/rita.key.pem");
    expect(&contained, 4, "whether work that it handed on continues");
    assert_eq!(scene.pack().table("containments", "reach"), ["at least"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_chosen_depth_stops_a_walk() {
    let mut scene = Scene::on(Kit::start());
    let mut entries = BTreeSet::new();
    for step in 0..36 {
        let handoff = v1::HandedOff {
            to_session_id: format!("run-{}", step + 1),
            ..Default::default()
        };
        entries.insert(
            scene
                .append(&scene.event(&format!("run-{step}"), Body::HandedOff(handoff)))
                .await,
        );
    }

    assert_eq!(
        indexes(&scene.run("lineage --session run-0 --direction down --format csv")),
        entries
    );
    expect(
        &scene.run("lineage --session run-0 --direction down --depth 3"),
        0,
        "depth 3 stops at session \"run-3\"",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn page_of_a_resource_shows_that_its_denied_call_ran() {
    let mut scene = Scene::on(Kit::start());
    let denied = scene.intent("run", "purge", "db://payroll");
    scene.append(&denied).await;
    scene
        .append(&scene.outcome(&denied, |it| it.records = 900))
        .await;

    let console = Console::start(&scene.stage.kit, "acme").await;
    let page = console
        .page("/lineage?resource=db://payroll&direction=none&depth=0")
        .await;
    assert!(page.contains("900 records"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_report_finds_its_outcome_across_the_upgrade_and_the_end_of_a_log() {
    let mut scene = Scene::on(Kit::with_apply_version(6));
    let mut calls = Vec::new();
    for step in 0..3 {
        let first = scene.intent("busy", "read", &format!("db://{step}"));
        calls.push((scene.append(&first).await, first));
        scene.fill("busy", 70).await;
        match step {
            0 => drop(scene.stage.kit.upgrade()),
            1 => drop(scene.stage.kit.end_log()),
            _ => (),
        }
    }

    for (step, (index, first)) in calls.into_iter().enumerate() {
        let uri = format!("db://{step}");
        let mut again = scene.intent("busy", "read", &uri);
        again.observed_unix_ns = first.observed_unix_ns;
        again.set_vantage(v1::Vantage::SelfReported);
        again.correlation.get_or_insert_default().protocol = "hook".to_owned();
        let repeated = scene.append(&again).await;
        let outcome = scene.append(&scene.outcome(&again, |_| ())).await;

        for report in [index, repeated] {
            let options = format!("--resource {uri} --from {report} --to {}", report + 1);
            let found = scene.run(&format!("log query {options} --format csv"));
            expect(&found, 0, "");
            assert_eq!(indexes(&found), BTreeSet::from([report, outcome]), "{step}");

            expect(
                &scene.run(&format!(
                    "evidence export {options} --out ./call.zip --force"
                )),
                0,
                "",
            );
            interop::assert_verifies(
                &scene.stage.kit,
                "verify_evidence.py",
                "call.zip",
                "complete",
            );
        }
    }
}
