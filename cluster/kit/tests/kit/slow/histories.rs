//! Whatever happens to two relays and their node, the log has each acknowledged event once and in
//! order, and containment holds.

use std::time::Duration;

use proofline_cluster::RelaySettings;
use proofline_kit::{Kit, Relay, inputs::model_call, model_names, prelude::*};
use proofline_testing::quick_or_full;
use proptest::{collection::vec, prelude::*};
use serde_json::{Value, json};

const RELAYS: [&str; 2] = ["east", "west"];

/// The number is that of a relay.
#[derive(Clone, Copy, Debug)]
enum Step {
    Record(usize),
    Call(usize),
    RestartRelay(usize),
    RestartNode,
    EndLog,
    PassHours(u64),
    Contain,
}

fn step() -> impl Strategy<Value = Step> {
    let relay = || 0..RELAYS.len();
    prop_oneof![
        8 => relay().prop_map(Step::Record),
        6 => relay().prop_map(Step::Call),
        3 => relay().prop_map(Step::RestartRelay),
        1 => Just(Step::RestartNode),
        1 => Just(Step::EndLog),
        2 => (1..31 * 24_u64).prop_map(Step::PassHours),
        1 => Just(Step::Contain),
    ]
}

async fn check(steps: Vec<Step>) {
    let mut kit = Kit::start();
    let mut relays: [Relay; 2] = RELAYS.map(|name| {
        kit.add_relay(RelaySettings {
            name,
            ..Default::default()
        })
    });
    let mut acknowledged = Vec::new();
    let mut is_contained = false;

    for (number, step) in steps.into_iter().enumerate() {
        match step {
            Step::Record(relay) => {
                let name = format!("{}-{number}", RELAYS[relay]);
                relays[relay].record(model_call(&name)).await;
                acknowledged.push(name);
            }
            Step::Call(relay) => {
                let call =
                    json!({ "session": format!("s{number}"), "agent": "caller", "tool": "search" });
                let answer = relays[relay].run(call, &Value::Null).await;
                assert_eq!(
                    answer["verdict"],
                    if is_contained { "deny" } else { "allow" },
                    "step {number}: {answer}"
                );
            }
            Step::RestartRelay(relay) => relays[relay].restart(),
            Step::RestartNode => {
                kit.stop_node();
                kit.start_node();
            }
            Step::EndLog => drop(kit.end_log()),
            Step::PassHours(hours) => kit.advance(Duration::from_hours(hours)),
            Step::Contain if is_contained => {}
            Step::Contain => {
                kit.sign(
                    "rita",
                    &["contain", "agent", "caller", "--reason", "a test"],
                );
                is_contained = true;
            }
        }
    }

    for relay in &relays {
        relay.delivered().await;
    }
    let logged = model_names(kit.events());
    for relay in RELAYS {
        let own = |names: &[String]| {
            names
                .iter()
                .filter(|name| name.starts_with(relay))
                .cloned()
                .collect::<Vec<_>>()
        };
        assert_eq!(own(&logged), own(&acknowledged));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(3, 8), max_shrink_iters: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn events_are_logged_once_and_containment_holds(steps in vec(step(), 1..30)) {
        tokio::runtime::Runtime::new().unwrap().block_on(check(steps));
    }
}
