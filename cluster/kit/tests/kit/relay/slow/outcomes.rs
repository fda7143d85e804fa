//! An acknowledged outcome reaches the log once, and before its session's next intent.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::PathBuf,
};

use futures::future::join_all;
use proofline_kit::{inputs::RULES, prelude::*};
use proofline_proto::v1::{self, event::Body};
use serde_json::{Value, json};

use super::RelayFixture;

/// A journal record's length, two checksums and end mark.
const FRAME_BYTES: usize = 4 + 4 + 16 + 1;

impl RelayFixture {
    fn only_journal(&self) -> PathBuf {
        self.config
            .with_file_name("data/acme/lanes/lane-63/journal")
    }

    /// Returns the offset after each record of the only authorization lane.
    fn record_ends(&self) -> Vec<usize> {
        let journal = fs::read(self.only_journal()).unwrap();
        let next_end = |start: &usize| {
            let length = journal.get(*start..*start + 4)?.try_into().unwrap();
            Some(start + FRAME_BYTES + u32::from_be_bytes(length) as usize)
        };
        std::iter::successors(Some(0), next_end).skip(1).collect()
    }

    /// Stops the relay, and leaves only the first bytes of that lane's journal.
    fn lose_power(&mut self, kept_bytes: usize) {
        self.relay.stop();
        let journal = File::options().write(true).open(self.only_journal());
        journal.unwrap().set_len(kept_bytes as u64).unwrap();
    }

    async fn allow(&self, session: &str, id: &str) {
        let request =
            json!({ "id": id, "session": session, "tool": "search", "timeout_ms": 30_000 });
        let (_, answer) = self.call("POST", "/v1/ask", &request).await;
        assert_eq!(answer["go"], true, "{answer}");
    }

    async fn report_failure(&self, id: &str, query: &str) {
        let path = format!("/v1/ask/{id}/outcome{query}");
        let (status, answer) = self
            .call(
                "POST",
                &path,
                &json!({ "status": "failed", "duration_ms": 812.0 }),
            )
            .await;
        assert!(matches!(status, 200 | 202), "{answer}");
    }

    /// Returns the log of each session: `None` for an intent, and the status of an outcome.
    fn sessions(&self) -> BTreeMap<String, Vec<Option<v1::OutcomeStatus>>> {
        let mut sessions = BTreeMap::<_, Vec<_>>::new();
        for event in self.kit.events() {
            let step = match event.body {
                Some(Body::ActionIntent(_)) => None,
                Some(Body::ActionOutcome(outcome)) => Some(outcome.status()),
                _ => continue,
            };
            let session = event.session.unwrap().session_id;
            sessions.entry(session).or_default().push(step);
        }
        sessions
    }
}

fn failed_calls(count: usize) -> Vec<Option<v1::OutcomeStatus>> {
    [None, Some(v1::OutcomeStatus::Failed)].repeat(count)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_verdict_follows_the_last_outcome_of_its_session() {
    const CALLS: usize = 6;
    let mut relayed = RelayFixture::without_rules("");
    let sessions: Vec<_> = (0..12).map(|number| format!("run-{number}")).collect();

    for round in 0..3 {
        let id = |session: &str, call: usize| format!("{session}-{round}-{call}");
        let run = async |session: &String| {
            relayed.allow(session, &id(session, 0)).await;
            for call in 1..CALLS {
                relayed.report_failure(&id(session, call - 1), "").await;
                relayed.allow(session, &id(session, call)).await;
            }
        };
        join_all(sessions.iter().map(run)).await;

        // The last outcomes are left to the next process.
        relayed.kit.stop_node();
        for session in &sessions {
            relayed.report_failure(&id(session, CALLS - 1), "").await;
        }
        relayed.relay.stop();
        relayed.kit.start_node();
        relayed.relay.restart();
    }
    relayed.delivered().await;

    let expected = sessions.into_iter().map(|id| (id, failed_calls(3 * CALLS)));
    assert_eq!(relayed.sessions(), expected.collect());
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cut_neither_loses_nor_repeats_an_outcome() {
    let mut relayed = RelayFixture::without_rules("lanes = 1");
    let mut expected = BTreeMap::new();

    // The journal is synced up to the last intent. Its receipt follows, then a batch and a receipt
    // for each outcome.
    for (delivered, kept_records) in [(0, 0), (0, 1), (1, 0), (2, 2), (3, 0), (3, 1), (3, 4)] {
        let ids = ["a", "b", "c"].map(|name| format!("{name}-{delivered}-{kept_records}"));
        for id in &ids {
            relayed.allow(id, id).await;
            expected.insert(id.clone(), failed_calls(1));
        }
        let last_intent = relayed.record_ends().len() - 2;

        for id in &ids[..delivered] {
            relayed.report_failure(id, "?wait=1").await;
        }
        relayed.kit.stop_node();
        for id in &ids[delivered..] {
            relayed.report_failure(id, "").await;
        }

        // The first record that is lost is torn.
        relayed.lose_power(relayed.record_ends()[last_intent + kept_records] + 9);
        relayed.kit.start_node();
        relayed.relay.restart();
        relayed.delivered().await;

        relayed.report_failure(&ids[2], "").await;
        assert_eq!(relayed.sessions(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cut_during_a_batch_of_intents_leaves_the_directory_current() {
    let mut relayed = RelayFixture::without_rules("lanes = 1");
    relayed.allow("alone", "alone").await;

    let last_batch = |ends: Vec<usize>| (ends[ends.len() - 3], ends[ends.len() - 2]);
    let (start, end) = last_batch(relayed.record_ends());
    let lone_bytes = end - start;

    for round in 0.. {
        let ids: Vec<_> = (0..16).map(|call| format!("{round}-{call}")).collect();
        join_all(ids.iter().map(|id| relayed.allow("shared", id))).await;

        let (start, end) = last_batch(relayed.record_ends());
        if end - start > 2 * lone_bytes {
            relayed.lose_power(start);
            break;
        }
    }

    relayed.relay.restart();
    relayed.allow("after", "after").await;
    let (status, _) = relayed.call("GET", "/v1/health", &Value::Null).await;
    assert_eq!(status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_payment_that_ran_has_the_amount_of_its_intent() {
    let mut relayed = RelayFixture::without_rules("tools = [\"log:shop\"]");
    let tool = |name| {
        format!(
            "[tool.{name}]\n\
             amount = {{ paid = \"arguments.amount\", minor_units = 100, currency = \"EUR\" }}\n"
        )
    };
    let tools = ["drop", "refund", "pay_all"];
    let map = relayed.kit.write("shop.toml", &tools.map(tool).concat());
    let rules = relayed.kit.write("rules.cedar", RULES);
    relayed.kit.activate(&[&rules, "--tools", &map]);
    relayed.relay.restart();

    let mut expected = Vec::new();
    for tool in tools {
        for (status, paid) in [("succeeded", 250_000), ("failed", 0)] {
            let id = format!("{tool}-{status}");
            let request = json!({
                "id": id, "session": id, "tool": tool, "arguments": { "amount": 2_500 },
                "timeout_ms": 30_000,
            });
            let (_, answer) = relayed.call("POST", "/v1/ask", &request).await;
            assert!(
                answer["go"] == false && answer["index"].is_string(),
                "{answer}"
            );

            let path = format!("/v1/ask/{id}/outcome?wait=1");
            relayed
                .call("POST", &path, &json!({ "status": status }))
                .await;
            expected.push((paid, "EUR".to_owned()));
        }
    }
    relayed.delivered().await;

    let paid = relayed
        .kit
        .events()
        .into_iter()
        .filter_map(|event| match event.body {
            Some(Body::ActionOutcome(outcome)) => Some((outcome.amount_minor, outcome.currency)),
            _ => None,
        });
    assert_eq!(paid.collect::<Vec<_>>(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_outcome_is_an_error() {
    let relayed = RelayFixture::without_rules("");
    let rules = relayed.kit.write("rules.cedar", RULES);
    relayed.kit.activate(&[&rules]);

    for (tool, may_run) in [("drop", false), ("list", true)] {
        let request = json!({ "id": tool, "session": tool, "tool": tool, "timeout_ms": 30_000 });
        let (_, answer) = relayed.call("POST", "/v1/ask", &request).await;
        assert_eq!(answer["go"], may_run, "{answer}");
        relayed.kit.sign(
            "rita",
            &["session", "seal", tool, "--reason", "over", "--force"],
        );

        let report = json!({ "status": "succeeded" });
        let path = format!("/v1/ask/{tool}/outcome?wait=1");
        let (status, answer) = relayed.call("POST", &path, &report).await;
        assert_eq!(status, 422, "{answer}");
        assert!(answer.to_string().contains("sealed"), "{answer}");
    }
}
