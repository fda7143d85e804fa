//! Rules judge a call by the records that its session has read.

use proofline_kit::{in_checkout, prelude::*};
use serde_json::{Value, json};

use super::RelayFixture;

#[tokio::test(flavor = "multi_thread")]
async fn read_record_still_applies_after_a_restart() {
    let map = in_checkout("client/rules/airline-tools.toml");
    let mut relayed = RelayFixture::with_rules(&["airline"], &format!("tools = [{map:?}]"));
    let call = |tool: &str, arguments: Value| json!({ "id": tool, "session": "s", "subject": "u7", "tool": tool, "arguments": arguments });
    let flights = |number: &str| json!([{ "flight_number": number, "date": "2027-01-01" }]);
    let mut record = json!({ "reservation_id": "R1", "user_id": "u7", "cabin": "basic_economy", "insurance": "no", "flights": flights("A1") });
    let id = || json!({ "reservation_id": "R1" });
    relayed
        .run(
            call("get_user_details", json!({ "user_id": "u7" })),
            &json!({}),
        )
        .await;
    relayed
        .run(call("get_reservation_details", id()), &record)
        .await;
    relayed
        .record(json!({ "session": "s", "run_ended": {} }))
        .await;
    relayed.restart_when_idle().await;
    let change =
        json!({ "reservation_id": "R1", "cabin": "basic_economy", "flights": flights("B2") });
    assert_eq!(
        relayed
            .run(call("update_reservation_flights", change), &record)
            .await["why"][0]["rule"],
        "basic-changed"
    );
    let held = relayed.run(call("cancel_reservation", id()), &record).await;
    assert_eq!(held["why"][0]["rule"], "cancel-policy");
    relayed.kit.sign(
        "rita",
        &[
            "approval",
            "grant",
            held["index"].as_str().unwrap(),
            "--reason",
            "booked today",
        ],
    );
    assert_eq!(
        relayed
            .call("GET", "/v1/ask/cancel_reservation?wait_s=30", &Value::Null)
            .await
            .1["go"],
        true
    );
    relayed.restart_when_idle().await;
    record["status"] = "cancelled".into();
    assert_eq!(
        relayed
            .call(
                "POST",
                "/v1/ask/cancel_reservation/outcome",
                &json!({ "status": "succeeded", "result": record })
            )
            .await
            .0,
        202
    );
    assert_eq!(
        relayed
            .run(call("update_reservation_baggages", id()), &record)
            .await["why"][0]["rule"],
        "after-cancel"
    );
}
