//! A call with several outcomes counts once in the totals of commands and packs.

use proofline_kit::{Kit, expect, prelude::*};
use proofline_proto::{
    test_limits::Limit,
    v1::{
        self,
        OutcomeStatus::{self, Cancelled, Failed, Succeeded, TimedOut, Unknown},
        event::Body,
    },
};
use serde_json::{Value, json};

use super::judgements::Scene;

/// An outcome's status, records and cents.
type Report = (OutcomeStatus, u64, u64);

/// The two outcomes of a call, and the records and cents that it counts with.
const CALLS: [(Report, Report, [u64; 2]); 8] = [
    ((TimedOut, 0, 5_000), (Succeeded, 0, 5_000), [0, 5_000]),
    ((TimedOut, 0, 5_000), (Succeeded, 0, 3_000), [0, 3_000]),
    ((Succeeded, 1, 3_000), (TimedOut, 0, 5_000), [1, 3_000]),
    ((Unknown, 7, 200), (TimedOut, 7, 200), [7, 200]),
    ((Failed, 10, 0), (Succeeded, 600, 0), [600, 0]),
    ((Failed, 10, 900), (Succeeded, 0, 0), [10, 0]),
    ((Cancelled, 0, 900), (Failed, 4, 900), [4, 0]),
    // The agent paid twice under one permission.
    ((Succeeded, 2, 100), (Succeeded, 3, 100), [5, 200]),
];

impl Scene {
    /// Returns one reporter's intent of the call `id`.
    pub(super) fn intent_via(
        &self,
        protocol: &str,
        session: &str,
        tool: &str,
        id: &str,
    ) -> v1::Event {
        let mut intent = self.intent(session, tool, "db://a");
        intent.correlation = Some(v1::Correlation {
            protocol: protocol.to_owned(),
            ..Default::default()
        });
        if let Some(Body::ActionIntent(call)) = &mut intent.body {
            id.clone_into(&mut call.tool.as_mut().unwrap().call_id);
        }
        intent
    }

    async fn report(&mut self, intent: &v1::Event, (status, records, cents): Report) -> u64 {
        let outcome = self.outcome(intent, |it| {
            it.set_status(status);
            (it.records, it.amount_minor) = (records, cents);
            "EUR".clone_into(&mut it.currency);
        });
        self.append(&outcome).await
    }

    /// Returns the records and cents of a session's blast radius.
    pub(super) fn radius(&self, session: &str) -> Value {
        let output = self.run(&format!("session blast-radius {session} --output json"));
        expect(&output, 0, "");

        let radius: Value = serde_json::from_slice(&output.stdout).unwrap();
        json!([radius["records"], radius["amount_minor"]])
    }
}

/// Runs each of the calls twice in a session of its own, with a step between the outcomes.
async fn check_totals(kit: Kit, between: impl FnOnce(&mut Scene)) {
    let mut scene = Scene::on(kit);
    let mut late = Vec::new();
    for (number, (first, second, _)) in CALLS.into_iter().enumerate() {
        for uri in ["db://a", "db://b"] {
            let intent = scene.intent(&format!("s{number}"), "pay", uri);
            scene.append(&intent).await;
            scene.report(&intent, first).await;
            late.push((intent, second));
        }
    }

    between(&mut scene);
    for (intent, second) in late {
        scene.report(&intent, second).await;
    }

    for (number, (first, second, counted)) in CALLS.into_iter().enumerate() {
        assert_eq!(
            scene.radius(&format!("s{number}")),
            json!(counted.map(|it| (2 * it).to_string())),
            "{first:?}, {second:?}"
        );
    }

    scene.sign("rita", "contain person dana@acme --reason test");
    assert_eq!(
        scene
            .pack()
            .table("containments", "records_reached|amount_paid"),
        ["1254|228.00 EUR"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn call_counts_with_the_most_that_its_outcomes_report() {
    check_totals(Kit::start(), |_| ()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_counts_once_under_apply_version_4() {
    check_totals(Kit::with_apply_version(4), |_| ()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_counts_once_across_an_upgrade() {
    check_totals(Kit::with_apply_version(4), |scene| {
        scene
            .stage
            .sign("alice, bob", "cluster upgrade --yes --reason test");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_counts_once_across_the_end_of_a_log() {
    let kit = Kit::with_limits(&[(Limit::RecentEntriesInherited, 0)]);
    check_totals(kit, |scene| {
        scene.stage.kit.end_log();
    })
    .await;
}

/// Plays one call that a hook and a proxy report. Each outcome names one of them, and its records.
async fn report_twice(scene: &mut Scene, tool: &str, id: &str, outcomes: [(usize, u64); 2]) {
    let mut intents = Vec::new();
    for protocol in ["hook", "mcp"] {
        let intent = scene.intent_via(protocol, tool, tool, id);
        scene.append(&intent).await;
        intents.push(intent);
    }

    for (reporter, records) in outcomes {
        scene
            .report(&intents[reporter], (Succeeded, records, 0))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reporter_that_saw_most_counts_in_any_order() {
    for version in [4, 5] {
        let mut scene = Scene::on(Kit::with_apply_version(version));
        for tool in ["read", "purge"] {
            report_twice(&mut scene, tool, "a", [(0, 0), (1, 1_000)]).await;
            report_twice(&mut scene, tool, "b", [(1, 0), (0, 100)]).await;
            report_twice(&mut scene, tool, "c", [(0, 10), (1, 10)]).await;
            report_twice(&mut scene, tool, "d", [(1, 1), (0, 1)]).await;
            assert_eq!(scene.radius(tool), json!(["1111", "0"]), "{version}");
        }

        scene.sign("rita", "contain person dana@acme --reason test");
        let pack = scene.pack();
        assert_eq!(
            pack.table("ran-despite-block", "records"),
            ["1000", "100", "10", "1"],
            "{version}"
        );
        assert_eq!(
            pack.table("containments", "records_reached|records_despite_block"),
            ["2222|1111"],
            "{version}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_of_a_blocked_call_counts_like_its_reach() {
    let rows = CALLS.map(|(_, _, [records, cents])| match cents {
        0 => format!("{records}|"),
        _ => format!("{records}|{}.00 EUR", cents / 100),
    });

    for version in [4, 5] {
        let mut scene = Scene::on(Kit::with_apply_version(version));
        for (first, second, _) in CALLS {
            let intent = scene.intent("run", "purge", "db://a");
            scene.append(&intent).await;
            scene.report(&intent, first).await;
            scene.report(&intent, second).await;
        }
        scene.sign("rita", "contain suspend run --reason test");

        let pack = scene.pack();
        assert_eq!(pack.table("ran-despite-block", "records|amount"), rows);
        assert_eq!(
            pack.table("containments", "records_despite_block|amount_paid"),
            ["627|114.00 EUR"]
        );
        let figure = scene.figure("Ran despite the block");
        assert!(figure.contains("627 records, 114.00 EUR paid"), "{figure}");
    }
}
