//! A pending approval pages a responder, who runs the command in the message.

use proofline_cluster::TENANT;
use proofline_kit::{inputs::intent, prelude::*};
use proofline_ledger::ENGINE;
use proofline_proto::v1::{self, command::Action};
use serde_json::{Value, json};

use super::{
    deliveries, found, outside,
    receiver::{Receiver, Reply},
};

pub(super) const RULES: &str = r#"
@id("pays") @containment("require_approval") @severity("high") @description("A payment above 10")
forbid(principal, action == Action::"payment", resource) when { context.amount > 1000 };
@id("deletes") @containment("alert") @severity("high") @description("Something is deleted")
forbid(principal, action == Action::"resource_delete", resource);
"#;

#[tokio::test]
async fn webhook_notifies_and_its_command_approves() {
    let world = found(1, "").await;
    let receiver = Receiver::start(world.plan(), |_, _| Reply::status(200)).await;
    let rules = v1::ActivateRules {
        bundle: None,
        rules: RULES.to_owned(),
        engine: ENGINE.to_owned(),
        simulation_digest: vec![5; 32],
        denies_everything: false,
        reason: "a test".to_owned(),
    };
    world
        .command(&["alice", "bob"], Action::ActivateRules(rules))
        .await
        .unwrap();
    let key = |operator: &str| world.signer(operator);
    let (alice, bob, url) = (key("alice"), key("bob"), receiver.url("on-call"));
    let register = [
        "cluster",
        "outlet",
        "register",
        "webhook",
        "on-call",
        "--tenant",
        TENANT,
        "--endpoint",
        &url,
        "--key-id",
        "hook",
    ];
    let wanted = [
        "--approvals",
        "--findings-from",
        "high",
        "--signer",
        &alice,
        "--signer",
        &bob,
    ];
    world.json(&[register.as_slice(), &wanted].concat());

    let mut gateway = world.collector("gateway").await;
    let events = [
        intent("run-42", v1::ActionVerb::Payment, 5_000),
        intent("run-42", v1::ActionVerb::ResourceDelete, 0),
    ];
    let request = gateway.sign(events.iter().map(prost::Message::encode_to_vec).collect());
    let first = world
        .ingest(0, &gateway.id)
        .append(request)
        .await
        .unwrap()
        .into_inner()
        .first_index;

    let keys = outside::key_set(world.plan(), world.node(0)).await;
    let got = receiver.received("on-call", 2).await;
    let mut said: Vec<Value> = got
        .iter()
        .map(|it| outside::webhook(&keys, it, "hook"))
        .collect();
    said.sort_by_key(|it| it["type"].to_string());
    let [question, finding] = said.as_slice() else {
        panic!("{said:?}")
    };
    assert_eq!(
        (&question["type"], &finding["type"]),
        (&json!("approval.waits"), &json!("finding.recorded"))
    );
    assert_eq!(
        finding["data"]["entry_index"],
        json!((first + 1).to_string())
    );
    let text = question["data"]["text"].as_str().unwrap();
    assert!(
        text.contains("asks for an approval for u-1: books")
            && text.contains("A payment above 10 (pays)"),
        "{text}"
    );

    // As a paged responder would: the command from the message, with a reason and a key.
    let command = question["data"]["command"]
        .as_str()
        .unwrap()
        .replace("REASON", "known")
        .replace("NAME=KEY_FILE", &key("rita"));
    let typed: Vec<&str> = command.split(' ').skip(1).collect();
    world.json(&typed);
    let listed = world.json(&["approval", "list", "--tenant", TENANT]);
    assert_eq!(listed["approvals"], json!([]), "nothing waits any more");

    let got = receiver.received("on-call", 3).await;
    let answer = outside::webhook(&keys, &got[2], "hook");
    assert_eq!(answer["type"], "approval.answered");
    let text = answer["data"]["text"].as_str().unwrap();
    assert!(
        text.starts_with(&format!("rita approved request {first} "))
            && text.contains(": books. Reason: known."),
        "{text}"
    );

    deliveries(&world, 0, |found| found.len() >= 3).await;
    let sent = world.json(&[
        "cluster",
        "outlet",
        "deliveries",
        "on-call",
        "--tenant",
        TENANT,
    ]);
    assert_eq!(
        sent["deliveries"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|it| it["of_event"] == json!(true))
            .count(),
        2,
        "{sent}"
    );
}
