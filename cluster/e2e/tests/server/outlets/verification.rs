//! A stream is tried out: an operator has a verification event sent, and sees what became of it.

use proofline_cluster::{ISSUER, Port, TENANT};
use proofline_kit::{eventually, prelude::*};
use proofline_proto::v1::{self, command::Action};
use serde_json::{Value, json};

use super::{
    AUDIENCE, deliveries, found, outside,
    receiver::{Receiver, Reply},
    register, stream,
};

#[tokio::test]
async fn verification_sends_state_in_a_signed_event() {
    let world = found(3, "").await;
    let receiver = Receiver::start(world.plan(), |_, _| Reply::status(202)).await;
    register(
        &world,
        stream("idp", receiver.url("idp"), v1::SigningAlgorithm::Rs256),
    )
    .await;
    register(
        &world,
        stream("other", receiver.url("other"), v1::SigningAlgorithm::Rs256),
    )
    .await;
    let signer = world.signer("alice");
    let asked = world.json(&[
        "cluster",
        "outlet",
        "verify",
        "idp",
        "--state",
        "try \"1\"",
        "--reason",
        "a new receiver",
        "--signer",
        &signer,
    ]);
    let index: u64 = asked["index"].as_str().unwrap().parse().unwrap();

    let got = receiver.received("idp", 1).await.remove(0);
    let keys = outside::key_set(world.plan(), world.node(0)).await;
    let (header, claims) = outside::security_event(&keys, &got, "RS256", AUDIENCE);
    assert_eq!(
        header,
        json!({ "typ": "secevent+jwt", "alg": "RS256", "kid": "ssf-rsa" })
    );
    let expected = json!({
        "iss": ISSUER, "aud": AUDIENCE, "iat": claims["iat"], "jti": claims["jti"],
        "sub_id": { "format": "opaque", "id": "idp" },
        "events": { "https://schemas.openid.net/secevent/ssf/event-type/verification": { "state": "try \"1\"" } },
    });
    assert_eq!(claims, expected);
    assert!(claims["iat"].is_u64());
    let delivery = deliveries(&world, 2, |found| found.len() == 1)
        .await
        .remove(0);
    assert_eq!(
        (
            delivery.result(),
            delivery.entry_index,
            delivery.containment_id
        ),
        (v1::DeliveryResult::Delivered, index, 0)
    );
    assert_eq!(claims["jti"], json!(delivery.jti));
    assert_eq!(
        receiver.so_far("other"),
        0,
        "one stream is verified, not all"
    );
    let listed = world.json(&["cluster", "outlet", "deliveries", "idp", "--tenant", TENANT]);
    assert_eq!(
        listed["deliveries"][0]["delivery"]["jti"],
        json!(delivery.jti)
    );
}

#[tokio::test]
async fn pending_verification_blocks_no_other_outlet() {
    let world = found(1, "").await;
    let receiver = Receiver::start(world.plan(), |_, _| Reply::status(202)).await;
    let unused = Port::any().unwrap();
    let down = unused.address().port();
    register(
        &world,
        stream(
            "down",
            format!("https://localhost:{down}/down"),
            v1::SigningAlgorithm::Eddsa,
        ),
    )
    .await;
    register(
        &world,
        stream("up", receiver.url("up"), v1::SigningAlgorithm::Eddsa),
    )
    .await;
    let verify = |id: &str| {
        let (outlet_id, state, reason) = (id.to_owned(), "s".to_owned(), "a test".to_owned());
        Action::VerifyOutlet(v1::VerifyOutlet {
            outlet_id,
            state,
            reason,
        })
    };
    world.command(&["alice"], verify("down")).await.unwrap();
    eventually("it is tried twice", async || {
        world
            .metric(0, "proofline_outlet_attempts_failed_total")
            .await
            >= 2
    })
    .await;
    world.command(&["alice"], verify("up")).await.unwrap();
    receiver.received("up", 1).await;
    let delivered = deliveries(&world, 0, |found| !found.is_empty()).await;
    assert_eq!(
        (delivered.len(), delivered[0].outlet_id.as_str()),
        (1, "up")
    );
    let list = v1::ListOutletsRequest {
        tenant_id: TENANT.to_owned(),
        ..Default::default()
    };
    let listed = world
        .control(0, "auditor")
        .list_outlets(list)
        .await
        .unwrap()
        .into_inner()
        .outlets;
    let down = listed
        .iter()
        .find(|it| it.outlet.as_ref().unwrap().outlet_id == "down")
        .unwrap();
    assert_eq!((down.state(), down.pending), (v1::OutletState::Active, 1));
}

#[tokio::test]
async fn metadata_names_only_served_endpoints() {
    let world = found(1, "").await;
    let metadata = proofline_cluster::http::get(
        world.plan(),
        world.node(0),
        "/.well-known/ssf-configuration",
    )
    .await
    .unwrap();
    let metadata: Value = serde_json::from_slice(&metadata.body).unwrap();
    let mut served = Vec::new();
    for (name, value) in metadata.as_object().unwrap() {
        assert!(
            !name.ends_with("_endpoint") && name != "authorization_schemes",
            "streams are registered and verified by operators: {name}"
        );
        if let Some(path) = value
            .as_str()
            .and_then(|url| url.strip_prefix(ISSUER))
            .filter(|path| !path.is_empty())
        {
            let answer = proofline_cluster::http::get(world.plan(), world.node(0), path)
                .await
                .unwrap();
            assert_eq!(answer.status, 200, "{name} {path}");
            served.push(name.as_str());
        }
    }
    assert_eq!(served, ["jwks_uri"]);
}
