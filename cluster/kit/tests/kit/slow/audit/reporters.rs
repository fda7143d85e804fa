//! If one of a call's two reporters saw all of it, the totals are those of what really ran: whatever
//! the other says, in any order, and on either side of a containment and of a log's end.

use proofline_kit::{Kit, expect, prelude::*};
use proofline_proto::v1::{self, OutcomeStatus, Vantage};
use proofline_testing::quick_or_full;
use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::{Value, json};

use super::judgements::Scene;

/// What a reporter says of a call.
#[derive(Clone, Copy, Debug)]
enum View {
    EveryRun,
    BareSuccess,
    /// With the amount that was asked for, in this currency.
    Timeout(&'static str),
    Nothing,
}

#[derive(Clone, Debug)]
struct Call {
    /// The records and the euros of each time that it ran.
    runs: Vec<(u64, u64)>,
    tool: &'static str,
    views: [View; 2],
    second_vantage: Vantage,
    /// Whether its second report follows the containment.
    is_contained: bool,
    /// Orders its outcomes among all others.
    delays: [u8; 4],
}

prop_compose! {
    fn call()(
        runs in vec((1..500_u64, 1..10_u64), 1..=2),
        tool in select(vec!["pay", "pay", "purge"]),
        views in select(vec![View::EveryRun, View::BareSuccess, View::Timeout("EUR"), View::Timeout("USD"), View::Nothing])
            .prop_map(|other| [View::EveryRun, other])
            .prop_shuffle(),
        second_vantage in select(vec![Vantage::GatewayObserved, Vantage::SelfReported]),
        is_contained in any::<bool>(),
        delays in any::<[u8; 4]>(),
    ) -> Call {
        Call { runs, tool, views, second_vantage, is_contained, delays }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(1, 8), max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn totals_are_those_of_what_ran(calls in vec(call(), 30)) {
        for version in [4, 5, 6] {
            tokio::runtime::Runtime::new().unwrap().block_on(async {
                let mut scene = Scene::on(Kit::with_apply_version(version));
                play(&mut scene, &calls).await;
                compare(&scene, &calls);
            });
        }
    }
}

/// Plays each call in a session of its own.
async fn play(scene: &mut Scene, calls: &[Call]) {
    let mut contained = Vec::new();
    let mut outcomes = Vec::new();
    for (number, call) in calls.iter().enumerate() {
        let [first, mut second] = ["hook", "mcp"]
            .map(|protocol| scene.intent_via(protocol, &format!("s{number}"), call.tool, "call"));
        second.set_vantage(call.second_vantage);

        let reporters = [&first, &second].into_iter().zip(call.views);
        let reports = reporters.flat_map(|(intent, view)| outcomes_of(scene, call, intent, view));
        outcomes.extend(call.delays.into_iter().zip(reports));

        scene.append(&first).await;
        if call.is_contained {
            contained.push(second);
        } else {
            scene.append(&second).await;
        }
    }

    scene.sign("rita", "contain person dana@acme --reason test");
    for intent in contained {
        scene.append(&intent).await;
    }

    outcomes.sort_by_key(|(delay, _)| *delay);
    for (position, (_, outcome)) in outcomes.iter().enumerate() {
        if position == outcomes.len() / 2 {
            scene.stage.kit.end_log();
        }
        scene.append(outcome).await;
    }
}

fn outcomes_of(scene: &Scene, call: &Call, intent: &v1::Event, view: View) -> Vec<v1::Event> {
    let outcome = |status, (records, euros): (u64, u64), currency: &str| v1::Event {
        vantage: intent.vantage,
        ..scene.outcome(intent, |it| {
            it.set_status(status);
            (it.records, it.amount_minor) = (records, euros * 100);
            currency.clone_into(&mut it.currency);
        })
    };
    let success = |run| outcome(OutcomeStatus::Succeeded, run, "EUR");

    match view {
        View::EveryRun => call.runs.iter().copied().map(success).collect(),
        View::BareSuccess => vec![success((0, 0))],
        View::Timeout(currency) => vec![outcome(OutcomeStatus::TimedOut, (1, 90), currency)],
        View::Nothing => Vec::new(),
    }
}

fn truth(calls: &[Call]) -> (u64, u64) {
    let runs = calls.iter().flat_map(|call| &call.runs);
    runs.fold((0, 0), |sum, run| (sum.0 + run.0, sum.1 + run.1))
}

fn compare(scene: &Scene, calls: &[Call]) {
    for (number, call) in calls.chunks(1).enumerate() {
        let (records, euros) = truth(call);
        assert_eq!(
            scene.radius(&format!("s{number}")),
            json!([records.to_string(), (euros * 100).to_string()]),
            "{call:?}"
        );
    }

    let pack = scene.pack();
    let cell = |column| pack.table("containments", column).remove(0);
    let count = |column| cell(column).parse::<u64>().unwrap();
    let (records, euros) = truth(calls);
    assert_eq!(count("records_reached"), records);
    assert_eq!(cell("amount_paid"), format!("{euros}.00 EUR"));

    let output = scene.run("contain effect 1 --output json");
    expect(&output, 0, "");
    let effect: Value = serde_json::from_slice(&output.stdout).unwrap();
    let listed = |name: &str| effect[name].as_array().map_or(0, Vec::len);
    assert_eq!(
        listed("carried_out") + listed("ran_afterwards"),
        calls.len()
    );
}
