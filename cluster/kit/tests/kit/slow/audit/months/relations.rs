//! Queries, packs, containments and holds against a random story.

use std::collections::BTreeSet;

use proofline_kit::{AuditFile, expect, prelude::*, told};
use proofline_proto::{
    test_limits::{Limit, SmallLimits},
    v1::{self, event::Body},
};
use proofline_testing::quick_or_full;
use proptest::prelude::*;

use super::{
    json, number,
    oracle::{Activity, Query},
    sorted,
    story::{Story, intent},
};
use crate::interop;

const NO_TAIL: SmallLimits = &[(Limit::RecentEntriesInherited, 0)];

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(1, 4), max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_query_agrees_with_brute_force(seed: u64) {
        run(async {
            let mut story = Story::begin(seed, 5, &[]).await;
            story.play(90).await;
            compare_queries(&mut story);
        });
    }

    #[test]
    fn end_of_a_log_changes_no_answer(seed: u64) {
        run(across_ends(seed, 5));
    }

    #[test]
    fn earlier_apply_version_changes_no_answer(seed: u64) {
        run(across_ends(seed, 4));
    }

    #[test]
    fn containment_hold_and_scope_cover_one_set(seed: u64) {
        run(compare_coverage(seed, NO_TAIL));
    }

    #[test]
    fn full_list_frees_no_current_credential_and_no_payload(seed: u64) {
        run(compare_coverage(seed, &[(Limit::SessionUses, 1)]));
    }
}

fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Runtime::new().unwrap().block_on(test);
}

/// Ends the log twice. A ledger that begins under version 4 is raised in its last log.
async fn across_ends(seed: u64, version: u32) {
    let mut story = Story::begin(seed, version, NO_TAIL).await;
    for _ in 0..2 {
        let steps = 15 + story.below(20);
        story.play(steps).await;
        story.add_noise().await;
        story.stage.kit.end_log();
    }

    story.play(10).await;
    story.stage.kit.restart_ahead(std::time::Duration::ZERO);
    if version < 5 {
        story.stage.sign(
            "alice, bob",
            "cluster upgrade --yes --to 5 --draft --reason test",
        );
    }
    story.play(30).await;

    compare_queries(&mut story);
    compare_packs(&story);
    story.stage.kit.text(&["evidence", "replay"]);
}

fn options(query: &Query) -> String {
    let Query {
        option,
        value,
        direction,
        data,
        window,
    } = query;
    let to = if window.end == u64::MAX {
        String::new()
    } else {
        format!(" --to {}", window.end)
    };
    format!(
        "--tenant acme --{option} {value} --direction {direction} --data {data} --from {}{to}",
        window.start
    )
}

fn compare_queries(story: &mut Story) {
    for round in 0..quick_or_full(12, 200) {
        let query = story.query();
        let expected = story.oracle.answer(&query);

        let output = story.stage.run(
            "acme-auditor",
            &format!("lineage {} --format csv", options(&query)),
        );
        expect(&output, 0, "");
        assert_eq!(
            super::super::walks::indexes(&output),
            expected,
            "{query:?} of {:#?}",
            story.oracle
        );

        // The file of the same query verifies, and counts the same entries.
        if round % 6 == 0 {
            let line = format!(
                "evidence export {} --out ./walk.zip --force --empty-is-fine",
                options(&query)
            );
            expect(
                &story.stage.run("acme-auditor", &line),
                0,
                "completeness: complete",
            );
            assert_eq!(
                number(&AuditFile::read(&story.stage.path("walk.zip")).manifest["entries"]),
                expected.len() as u64
            );
            interop::assert_verifies(
                &story.stage.kit,
                "verify_evidence.py",
                "walk.zip",
                "complete",
            );
        }
    }
}

fn whole(option: &'static str, value: &str) -> Query {
    Query {
        option,
        value: value.to_owned(),
        direction: "down",
        data: "none",
        window: 0..u64::MAX,
    }
}

fn records_of(story: &Story, entries: &BTreeSet<u64>) -> u64 {
    let events = story
        .oracle
        .events
        .iter()
        .filter(|it| entries.contains(&it.index));
    events
        .map(|it| {
            if let Activity::Outcome { records, .. } = it.activity {
                records
            } else {
                0
            }
        })
        .sum()
}

/// A sample adds valid entries to a file, and so does a pack to the evidence for one control.
fn compare_packs(story: &Story) {
    let (stage, events) = (&story.stage, &story.oracle.events);
    let agent = &story.oracle.sessions[0].agent;
    stage.sign(
        "rita",
        &format!("contain agent {agent} --tenant acme --reason test"),
    );
    let reach = story.oracle.answer(&whole("agent", agent));

    // The period begins in the middle, so that some of its outcomes are those of earlier calls.
    let from = events[events.len() / 3].index;
    let is_denied = |call| {
        events.iter().any(|it| {
            it.index == call && matches!(it.activity, Activity::Call { tool: "purge", .. })
        })
    };
    let ran: Vec<_> = events
        .iter()
        .filter_map(|it| match it.activity {
            Activity::Outcome { call, records } if it.index >= from && is_denied(call) => {
                Some(format!("{call}|{}|{records}", it.index))
            }
            _ => None,
        })
        .collect();

    // What ran despite a block is a part of the reach.
    let of_denied = events.iter().filter_map(|it| match it.activity {
        Activity::Outcome { call, .. } if reach.contains(&it.index) && is_denied(call) => {
            Some(it.index)
        }
        _ => None,
    });
    let (reached, despite_block) = (
        records_of(story, &reach),
        records_of(story, &of_denied.collect()),
    );

    let export = |line: &str| {
        let output = json(
            stage,
            "acme",
            &format!("{line} --from {from} --out ./pack.zip --force --allow-incomplete"),
        );
        let file = AuditFile::read(&stage.path("pack.zip"));
        assert_eq!(
            sorted(file.table("ran-despite-block", "entry|outcome_entry|records")),
            sorted(ran.clone()),
            "{line}"
        );

        let row = file
            .table(
                "containments",
                "records_reached|records_despite_block|reach",
            )
            .remove(0);
        assert_eq!(row, format!("{reached}|{despite_block}|complete"), "{line}");

        let figures = output["figures"].as_array().into_iter().flatten();
        (
            figures
                .filter(|it| it["proven"] == true)
                .map(|it| format!("{}: {}", it["name"], it["value"]))
                .collect::<BTreeSet<_>>(),
            file,
        )
    };
    export("evidence export --control EU-AI-ACT-14");
    let (plain, _) = export("audit");
    let (sampled, file) = export("audit --sample 100 --seed test");
    interop::assert_verifies(&stage.kit, "verify_audit.py", "pack.zip", "complete");
    assert!(plain.is_subset(&sampled), "{plain:?} became {sampled:?}");
    assert!(
        plain.contains(&format!("\"Ran despite the block\": \"{}\"", ran.len())),
        "{plain:?}"
    );

    let chains = events
        .iter()
        .filter(|it| it.index >= from && matches!(it.activity, Activity::Call { .. }))
        .map(|intent| {
            let outcome = events.iter().find(
                |it| matches!(it.activity, Activity::Outcome { call, .. } if call == intent.index),
            );
            format!(
                "{}|{}",
                intent.index,
                outcome.map_or(String::new(), |it| it.index.to_string())
            )
        });
    assert_eq!(
        file.table("sample", "entry|outcome_entry"),
        Vec::from_iter(chains)
    );
}

/// Contains a credential and an instance, and compares what is denied, kept and in scope.
async fn compare_coverage(seed: u64, limits: SmallLimits) {
    let mut story = Story::begin(seed, 5, limits).await;
    story.play(50).await;
    story.stage.kit.end_log();
    story.play(30).await;

    let credential = story.oracle.events[0].credential.clone().unwrap();
    let last = story.oracle.sessions.last().unwrap();
    let subjects = [
        ("credential", credential.clone()),
        ("instance", format!("{}/{}", last.agent, last.instance)),
    ];
    let (mut covered, mut in_scope) = (BTreeSet::new(), BTreeSet::new());
    story.stage.sign(
        "rita",
        "incident open case --tenant acme --title test --severity high",
    );
    for (option, value) in &subjects {
        story.stage.sign(
            "rita",
            &format!("contain {option} {value} --tenant acme --reason test --incident case"),
        );
        covered.extend(story.oracle.covered_by(option, value));
        in_scope.extend(story.oracle.answer(&whole(option, value)));
    }

    // The scope also follows hand-offs and tokens.
    let scope = json(&story.stage, "acme", "incident scope case");
    assert_eq!(number(&scope["records"]), records_of(&story, &in_scope));

    for session in 0..story.oracle.sessions.len() {
        let probe = story.event(session, Body::ActionIntent(intent("read", "file://0")));
        let is_denied = story.stage.append(&probe).await.1 == v1::Verdict::Deny;

        let signers = "--signer alice=./keys/alice.key.pem --signer bob=./keys/bob.key.pem";
        let line = format!(
            "payload erase --session run-{session} --without-sub-agents --tenant acme --ground test {signers}"
        );
        let erased = story.stage.run("admin", &line);
        let is_kept = !erased.status.success();
        assert!(
            !is_kept || told(&erased).contains("hold"),
            "{}",
            told(&erased)
        );

        let is_covered = covered.contains(&session);
        let is_named = scope["reached"]["session"]
            .as_array()
            .unwrap()
            .contains(&format!("run-{session}").into());
        assert!(is_named || !is_covered, "run-{session} in {scope}");
        if limits == NO_TAIL {
            assert_eq!(
                (is_denied, is_kept),
                (is_covered, is_covered),
                "run-{session} of {:#?}",
                story.oracle
            );
        } else {
            let is_current = story.oracle.credential_of(session).as_ref() == Some(&credential);
            assert!(
                [is_current, is_denied, is_covered, is_kept].is_sorted(),
                "run-{session} of {:#?}",
                story.oracle
            );
        }
    }
}
