//! However a request is repeated, its call has one token, and none after a containment.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    time::Duration,
};

use proofline_kit::prelude::*;
use proofline_testing::quick_or_full;
use proptest::{collection::vec, prelude::*, strategy::ValueTree as _, test_runner::TestRunner};
use serde_json::{Value, json};

use super::{Site, assert_no_token};

/// Two of these pass the lifetime, and one leaves time for a slow machine.
const PAUSE_S: u64 = 31;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// The first request for a call, or its retry.
    Ask {
        call: usize,
        relay: usize,
    },
    /// The same request reaches both relays at once.
    Race {
        call: usize,
    },
    Pause,
    Contain,
    Restart {
        relay: usize,
        wipes: bool,
    },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..3_usize, 0..2_usize).prop_map(|(call, relay)| Step::Ask { call, relay }),
        2 => (0..3_usize).prop_map(|call| Step::Race { call }),
        4 => Just(Step::Pause),
        1 => Just(Step::Contain),
        1 => (0..2_usize, any::<bool>()).prop_map(|(relay, wipes)| Step::Restart { relay, wipes }),
    ]
}

/// What the agent of one history has seen.
#[derive(Default)]
struct Truth {
    /// For each call, its first claims and the pauses since.
    tokens: BTreeMap<usize, (Value, u64)>,
    is_contained: bool,
    repeated: usize,
    refused: usize,
}

impl Truth {
    fn check(&mut self, call: usize, claims: Option<Value>, answer: &Value) {
        match (self.tokens.get(&call), claims) {
            (_, Some(_)) if self.is_contained => panic!("a token after the containment: {answer}"),
            (Some((first, pauses)), Some(claims)) => {
                assert!(claims == *first && *pauses < 2, "{first} became {claims}");
                self.repeated += 1;
            }
            (None, Some(claims)) => drop(self.tokens.insert(call, (claims, 0))),
            (None, None) => assert!(self.is_contained, "no token: {answer}"),
            (Some(_), None) => self.refused += 1,
        }
    }
}

/// The calls have arguments, none, and an id of the agent.
fn request(session: &str, call: usize) -> Value {
    let id = format!("{session}-{call}");
    match call {
        0 => json!({ "session": session, "id": id }),
        1 => json!({ "session": session, "id": id, "arguments": null }),
        _ => json!({ "session": session, "id": id, "call_id": id }),
    }
}

async fn play(site: &mut Site, session: &str, steps: &[Step]) -> Truth {
    let mut truth = Truth::default();
    site.ask(0, &json!({ "session": session, "tool": "lookup" }))
        .await;

    for step in steps {
        let (call, answers) = match *step {
            Step::Ask { call, relay } => {
                (call, vec![site.ask(relay, &request(session, call)).await])
            }
            Step::Race { call } => {
                let request = request(session, call);
                let (one, other) = tokio::join!(site.ask(0, &request), site.ask(1, &request));
                (call, vec![one, other])
            }
            Step::Pause => {
                site.kit.advance(Duration::from_secs(PAUSE_S));
                truth
                    .tokens
                    .values_mut()
                    .for_each(|(_, pauses)| *pauses += 1);
                continue;
            }
            Step::Contain => {
                if !std::mem::replace(&mut truth.is_contained, true) {
                    site.kit
                        .sign("rita", &["contain", "suspend", session, "--reason", "odd"]);
                }
                continue;
            }
            Step::Restart { relay, wipes } => {
                let relay = &mut site.relays[relay];
                relay.stop();
                if wipes {
                    fs::remove_dir_all(relay.config.with_file_name("data")).unwrap();
                }
                relay.restart();
                continue;
            }
        };

        for answer in answers {
            let claims = match answer.get("token") {
                Some(_) => Some(site.claims(&answer).await),
                None => None,
            };
            truth.check(call, claims, &answer);
        }
    }
    truth
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_extend_nothing_and_get_nothing_after_a_containment() {
    let mut site = Site::start(&["first", "second"], "");
    let mut runner = TestRunner::deterministic();
    let (mut seen, mut repeated, mut refused) = (BTreeSet::new(), 0, 0);

    let histories = quick_or_full(8, 24);
    for number in 0..histories {
        let steps = vec(step(), 6..16).new_tree(&mut runner).unwrap().current();
        println!("{steps:?}");
        let truth = play(&mut site, &format!("s{number}"), &steps).await;

        let ids = truth.tokens.values().map(|(claims, _)| &claims["jti"]);
        seen.extend(ids.map(|id| id.as_str().unwrap().to_owned()));
        repeated += truth.repeated;
        refused += truth.refused;
    }

    assert_eq!(seen, site.granted().into_iter().collect());
    assert!(
        repeated > histories * 40 / 24 && refused > histories * 10 / 24,
        "{repeated} and {refused} show too little"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_stop_reaches_a_retry_on_either_relay() {
    let site = Site::start(&["first", "second"], "");
    let stops = [
        ("rita", "contain credential TOKEN"),
        ("rita", "contain person PERSON"),
        ("rita", "contain suspend PARENT"),
        ("alice", "agent state agent-1 suspended"),
    ];
    let register = "agent register agent-1 --business-owner finance --technical-owner platform \
                    --revocation-path idp:revoke";
    site.kit
        .sign("alice", &register.split(' ').collect::<Vec<_>>());

    for (number, (signer, command)) in stops.into_iter().enumerate() {
        let (parent, person) = (format!("p{number}"), format!("00u{number}"));
        site.ask(
            0,
            &json!({ "session": parent, "subject": person, "tool": "lookup" }),
        )
        .await;
        let request =
            json!({ "id": parent, "session": format!("{parent}/child"), "parent_session": parent });
        let claims = site.claims(&site.ask(0, &request).await).await;

        let command = command
            .replace("TOKEN", claims["jti"].as_str().unwrap())
            .replace("PERSON", &person)
            .replace("PARENT", &parent);
        let words: Vec<_> = command.split(' ').chain(["--reason", "odd"]).collect();
        let signer = site.kit.signer(signer);
        let terms = ["--tenant", "acme", "--signer", &signer];
        let ran = site.kit.proofline(&[&words[..], &terms].concat());

        // The containment of a token leaves its session running, and says so.
        let is_token = command.contains("credential");
        assert_eq!(
            ran.exit_code,
            if is_token { 4 } else { 0 },
            "{}",
            ran.stderr
        );

        let retry = site.ask(0, &request).await;
        if is_token {
            assert_no_token(&retry, "contained");
        } else {
            super::assert_refused(&retry, "was stopped");
        }
        let moved = site.ask(1, &request).await;
        assert!(
            moved["verdict"].is_string() && moved.get("token").is_none(),
            "{command}: {moved}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_running_call_gets_its_token_again() {
    let mut site = Site::start(&["relay"], "");
    let request = json!({ "id": "q" });
    let first = site.claims(&site.ask(0, &request).await).await;

    // A synced write follows the call's record, which is not synced by itself.
    site.relays[0]
        .record(json!({ "session": "other", "run_started": {} }))
        .await;
    site.relays[0].restart();
    assert_eq!(site.claims(&site.ask(0, &request).await).await, first);

    let outcome = json!({ "status": "succeeded" });
    site.relays[0]
        .call("POST", "/v1/ask/q/outcome", &outcome)
        .await;
    super::assert_refused(&site.ask(0, &request).await, "new id");
}

#[tokio::test(flavor = "multi_thread")]
async fn call_that_a_hook_saw_first_gets_one_token() {
    let site = Site::start(&["first", "second"], "");
    let hook = json!({
        "hook_event_name": "PreToolUse", "session_id": "s", "tool_use_id": "call-1",
        "tool_name": "read_orders", "tool_input": { "customer": 7 },
    });
    site.relays[0]
        .call("POST", "/v1/hooks/claude-code", &hook)
        .await;

    let request = json!({ "id": "q", "call_id": "call-1" });
    let first = site.claims(&site.ask(0, &request).await).await;
    site.kit.advance(Duration::from_secs(PAUSE_S));
    assert_eq!(site.claims(&site.ask(1, &request).await).await, first);

    let repeats = site
        .kit
        .entries()
        .into_iter()
        .filter_map(|core| core.decision);
    assert_eq!(
        repeats
            .filter(|decision| decision.same_call_as != 0)
            .count(),
        2
    );
}
