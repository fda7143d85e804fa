//! No event that exceeds a limit of the ledger blocks the relay's queue or vanishes: it is refused
//! before the answer, or truncated.

use proofline_cluster::RelaySettings;
use proofline_kit::{
    Kit,
    inputs::{model_call, model_calls, span},
    prelude::*,
};
use proofline_proto::v1;
use serde_json::json;

use super::RelayFixture;

#[tokio::test(flavor = "multi_thread")]
async fn oversized_event_is_refused_report_is_cut() {
    let relayed = RelayFixture::without_rules("agent_within_s = 0");
    let long = json!({ "session": "long-1", "annotation": { "key": "note", "value": "x".repeat(61_000) } });
    let (status, refused) = relayed
        .call(
            "POST",
            "/v1/events",
            &json!({ "events": [model_call("refused-with-it"), long] }),
        )
        .await;
    assert_eq!(
        (status, &refused["error"], &refused["retry"]),
        (413, &"too_large".into(), &false.into()),
        "{refused}"
    );
    assert!(
        refused["message"]
            .as_str()
            .unwrap()
            .starts_with("event 1: the event has 61"),
        "{refused}"
    );
    assert!(
        refused["message"].as_str().unwrap().contains("60000"),
        "{refused}"
    );
    let many = json!({ "session": "long-1", "model_call": { "finish_reasons": vec!["stop"; 65] } });
    let (status, refused) = relayed
        .call("POST", "/v1/events", &json!({ "events": [many] }))
        .await;
    assert_eq!(
        (status, &refused["field"]),
        (413, &"model_call.finish_reasons".into()),
        "{refused}"
    );
    let (status, refused) = relayed
        .call(
            "POST",
            "/v1/ask",
            &json!({ "session": "s", "tool": "t", "call_id": "c".repeat(61_000) }),
        )
        .await;
    assert_eq!((status, &refused["go"]), (413, &false.into()), "{refused}");

    let traceback = "Traceback\n".repeat(7_000);
    assert_eq!(relayed.ask("a", "search").await.1["go"], true);
    let outcome = json!({ "status": "failed", "error_type": traceback });
    assert_eq!(
        relayed
            .call("POST", "/v1/ask/a/outcome?wait=1", &outcome)
            .await
            .0,
        200
    );
    let accesses = [json!({ "resource": { "uri": "crm://7" }, "verb": "resource_read" })];
    let own = json!({ "session": "own", "action_outcome": { "status": "timed_out", "error_type": traceback, "accesses": accesses } });
    assert_eq!(
        relayed
            .call(
                "POST",
                "/v1/events",
                &json!({ "events": [own, model_call("after")] })
            )
            .await
            .0,
        202
    );
    let (provider, model) = (
        "p".repeat(70_000),
        ("gen_ai.request.model", "from-telemetry"),
    );
    let chat = span(
        1,
        0,
        &[
            ("gen_ai.operation.name", "chat"),
            model,
            ("gen_ai.provider.name", &provider),
        ],
    );
    assert_eq!(relayed.export(&[chat]).await, (200, json!({})));

    relayed
        .health_until(|_, health| health["cut"] == 3 && health["waiting"] == 0)
        .await;
    assert_eq!(relayed.metric("cut_events_total", "").await, 3);
    assert_eq!(relayed.logged_models(), ["after", "from-telemetry"]);
    let outcomes = relayed.logged_outcomes();
    let statuses: Vec<_> = outcomes.iter().map(v1::ActionOutcome::status).collect();
    assert_eq!(
        statuses,
        [v1::OutcomeStatus::Failed, v1::OutcomeStatus::TimedOut]
    );
    assert!(
        outcomes
            .iter()
            .all(|it| it.error_type.starts_with("Traceback")
                && it.error_type.ends_with("[cut from 70000 bytes]"))
    );
    assert_eq!(
        outcomes[1].accesses[0].resource.as_ref().unwrap().uri,
        "crm://7"
    );
    assert_eq!(relayed.kit.unresolved(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn excess_values_refuse_call_but_cut_result() {
    let (relayed, many) = (RelayFixture::without_rules(""), json!(vec![1; 500_001]));
    let ask = async |id: &str, value: &serde_json::Value| {
        relayed
            .call(
                "POST",
                "/v1/ask",
                &json!({ "id": id, "session": "s", "tool": "t", "arguments": { "n": value } }),
            )
            .await
    };
    let (status, refused) = ask("a", &many).await;
    assert_eq!(
        (status, &refused["message"]),
        (413, &"the body has more than 500000 JSON values".into()),
        "{refused}"
    );
    assert_eq!(
        ask("b", &format!("\"{many}").into()).await.1["go"],
        true,
        "commas in a text are no values"
    );
    assert_eq!(
        relayed
            .call(
                "POST",
                "/v1/ask/b/outcome?wait=1",
                &json!({ "result": many, "status": "succeeded" })
            )
            .await
            .0,
        200
    );
    let outcome = relayed.logged_outcomes().remove(0);
    assert_eq!(
        (outcome.status(), outcome.error_type.as_str()),
        (
            v1::OutcomeStatus::Succeeded,
            "result [cut from 1000003 bytes]"
        )
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_is_delivered_up_to_the_quota() {
    let relayed = RelayFixture::beside(
        Kit::start(),
        RelaySettings {
            events_per_hour: 50,
            ..Default::default()
        },
    );
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &model_calls(&["first"]))
            .await
            .0,
        200
    );

    // More than two hours' worth, in case the hour ends during the test.
    assert_eq!(
        relayed
            .call("POST", "/v1/events", &model_calls(&["backlog"; 150]))
            .await
            .0,
        202
    );
    let health = relayed
        .health_until(|_, health| health["problems"][0]["cause"] == "quota_exceeded")
        .await;
    assert_eq!(health["ledger"], "refusing");
    assert_eq!(
        relayed.metric("problem", ",cause=\"quota_exceeded\"").await,
        1
    );
    assert!(relayed.logged_models().len() > 40, "{health}");
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn oversized_result_keeps_its_outcome() {
        let relayed = RelayFixture::without_rules("tools = [\"claude-code\"]");
        let padding = "x".repeat(25 << 20);
        let hook = async |moment: &str, member: &str, value: &str| {
            let mut call = json!({ "hook_event_name": moment, "session_id": "s", "tool_use_id": "1", "tool_name": "Read" });
            call["tool_input"] = json!({ "file_path": "/repo/notes.txt" });
            call[member] = value.into();
            relayed.call("POST", "/v1/hooks/claude-code", &call).await
        };
        let (status, denied) = hook("PreToolUse", "tool_input", &padding).await;
        assert_eq!(
            (status, &denied["hookSpecificOutput"]["permissionDecision"]),
            (200, &"deny".into()),
            "{denied}"
        );
        assert_eq!(hook("PreToolUse", "cwd", "/repo").await, (200, json!({})));
        assert_eq!(
            hook("PostToolUse", "tool_response", &padding).await,
            (200, json!({}))
        );
        assert_eq!(relayed.ask("a", "search").await.1["go"], true);
        assert_eq!(
            relayed
                .call(
                    "POST",
                    "/v1/ask/a/outcome?wait=1",
                    &json!({ "status": "succeeded", "result": padding })
                )
                .await
                .0,
            200
        );

        relayed
            .until("both outcomes are in the log", |it| {
                it.kit.unresolved() == 0
            })
            .await;
        let outcomes = relayed.logged_outcomes();
        let reported: Vec<_> = outcomes
            .iter()
            .map(|it| (it.status(), it.error_type.as_str()))
            .collect();
        assert_eq!(
            reported,
            [(
                v1::OutcomeStatus::Succeeded,
                "result [cut from 26214402 bytes]"
            ); 2]
        );
        assert_eq!(
            outcomes.iter().map(|it| it.accesses.len()).sum::<usize>(),
            1,
            "the file that was read: {outcomes:?}"
        );
        assert_eq!(relayed.metric("cut_events_total", "").await, 2);
    }
}
