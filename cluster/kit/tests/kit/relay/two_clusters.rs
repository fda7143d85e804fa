//! One relay with a tenant in each of two clusters.

use std::{fs, net::TcpListener};

use proofline_cluster::{RelaySettings, spiffe};
use proofline_kit::{Kit, Relay, model_names, prelude::*};
use serde_json::{Value, json};

/// Registers a collector for `globex`, and returns the relay's tables for that tenant.
fn second_tenant(kit: &Kit, token: &str) -> String {
    let (key, id) = (kit.path("globex.key.pem"), spiffe("globex"));
    kit.text(&["access", "keys", "generate", &key]);
    for line in [
        format!("collector register relay --key {key} --spiffe-id {id}"),
        format!("role grant {id} collector"),
    ] {
        let line = format!(
            "access {line} --tenant globex --signer {}",
            kit.signer("alice")
        );
        kit.text(&line.split(' ').collect::<Vec<_>>());
    }

    let profile = kit.plan().add_client("globex").unwrap();
    fs::write(
        &profile,
        fs::read_to_string(&profile).unwrap()
            + &format!("\n[collector]\nid = 'relay'\nkey = {key:?}\n"),
    )
    .unwrap();
    format!(
        "[[tenant]]\nid = 'globex'\nprofile = {profile:?}\n\
         [[caller]]\nname = 'them'\ntenant = 'globex'\ntoken_file = {:?}\nagents = ['a']\nsubjects = ['b']\n",
        super::token_file(kit, token)
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_of_one_cluster_leaves_the_other_tenant_alone() {
    let (healthy, mut failing, token) = (Kit::start(), Kit::start(), "x".repeat(32));
    let relay = healthy.plan_relay(RelaySettings::default());
    fs::write(
        &relay.config,
        fs::read_to_string(&relay.config).unwrap() + &second_tenant(&failing, &token),
    )
    .unwrap();
    let relay = Relay::start(relay);

    let globex = format!("Authorization: Bearer {token}\r\n");
    let event =
        |model| json!({ "events": [{ "session": "s", "model_call": { "request_model": model } }] });
    let request = json!({ "session": "s", "tool": "read", "timeout_ms": 30_000 });
    assert_eq!(
        relay.call_as("POST", "/v1/ask", &request, &globex).await.1["go"],
        true
    );

    // It accepts connections and never answers, so the other tenant's requests hang meanwhile.
    failing.stop_node();
    let silent = TcpListener::bind(failing.plan().nodes[0].client).unwrap();
    let queued = event("queued");
    assert_eq!(
        relay
            .call_as("POST", "/v1/events", &queued, &globex)
            .await
            .0,
        202
    );
    let hanging = async {
        tokio::join!(
            relay.call_as("POST", "/v1/ask", &request, &globex),
            relay.call_as("POST", "/v1/events?wait=1", &queued, &globex)
        )
    };
    let working = async {
        for _ in 0..20 {
            assert_eq!(relay.run(request.clone(), &Value::Null).await["go"], true);
        }
        assert_eq!(
            relay
                .call("POST", "/v1/events?wait=1", &event("direct"))
                .await
                .0,
            200
        );
        assert_eq!(relay.call("GET", "/v1/health", &Value::Null).await.0, 200);
    };
    tokio::select! {
        answers = hanging => panic!("{answers:?}"),
        () = working => (),
    }

    drop(silent);
    failing.start_node();
    relay.delivered().await;
    assert_eq!(model_names(healthy.events()), ["direct"]);
    assert_eq!(model_names(failing.events()), ["queued", "queued"]);
}
