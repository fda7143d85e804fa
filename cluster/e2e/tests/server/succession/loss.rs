//! The refusals of `proofline-node recover`. The fault harness tests the losses themselves.

use ed25519_dalek::SigningKey;
use proofline_cluster::Tls;
use proofline_kit::{REGISTRARS, TIMEOUT, World, expect, prelude::*};
use proofline_proto::v1::{self, command::Action};

/// Node 3 misses that Erin takes Bob's place as a registrar. An archive has it.
async fn with_a_lagging_survivor() -> World {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    world
        .published(2, world.append_through(&mut gateway, &[0, 1, 2]).await + 1)
        .await;
    expect(
        &world.recover("plan --config node-3.toml --reason fire --out plan"),
        1,
        "in use by another process",
    );
    world.cluster.kill(2).unwrap();
    expect(
        &world.typed("admin", "access keys generate keys/erin.key.pem"),
        0,
        "",
    );
    let key: SigningKey = proofline_client::read_key(&world.plan().operator_key("erin")).unwrap();
    let (public_key, roles) = (
        key.verifying_key().to_bytes().to_vec(),
        vec![v1::OperatorRole::Registrar.into()],
    );
    let operator = Some(v1::OperatorKey {
        operator_id: "erin".to_owned(),
        public_key,
        roles,
        subject: String::new(),
        groups: Vec::new(),
    });
    world
        .command(
            &["alice", "bob"],
            Action::RegisterOperator(v1::RegisterOperator {
                operator,
                ..Default::default()
            }),
        )
        .await
        .unwrap();
    let revoke = Action::RevokeOperator(v1::RevokeOperator {
        operator_id: "bob".to_owned(),
        reason: "left".to_owned(),
    });
    let size = world.command(&["alice", "erin"], revoke).await.unwrap() + 1;
    tokio::join!(world.published(0, size), world.published(1, size));
    expect(
        &world.typed("auditor", "evidence archive export archive"),
        0,
        "",
    );
    let prove = format!("evidence prove --index {} --out lost.tlog-proof", size - 1);
    expect(&world.typed("auditor", &prove), 0, "");
    world.cluster.stop_all().await.unwrap();
    world
}

#[tokio::test]
async fn recovery_needs_newest_state_and_a_new_root() {
    let mut world = with_a_lagging_survivor().await;
    let plan =
        |more: &str| world.recover(&format!("plan --config node-3.toml --reason fire {more}"));
    expect(&plan("--survivor node-1 --out other"), 1, "node-1 is newer");
    expect(
        &plan("--checkpoint policy.txt --out other"),
        1,
        "policy.txt is not a checkpoint",
    );
    expect(
        &plan("--profile clients/auditor.toml --out other"),
        0,
        "LOST: ",
    );
    for out in ["by-bob", "by-erin"] {
        expect(
            &plan(&format!("--archive archive --out {out}")),
            0,
            "2 lost entries register or revoke operators",
        );
    }

    let begin = |world: &World, plan: &str| {
        world.recover(&format!("begin --config node-3.toml --plan {plan}"))
    };
    expect(&begin(&world, "by-erin"), 1, "two registrars must sign");
    expect(
        &world.typed(
            "admin",
            &format!("cluster logs sign by-bob/order --yes {REGISTRARS}"),
        ),
        0,
        "",
    );
    expect(
        &world.typed(
            "admin",
            &format!(
                "cluster logs sign by-erin/order --yes {}",
                REGISTRARS.replace("bob", "erin")
            ),
        ),
        0,
        "",
    );
    expect(
        &begin(&world, "by-erin"),
        1,
        "the lost machines could come back",
    );
    let survivor = world.node(2).clone();
    world.cluster.plan.new_peer_root(&survivor).unwrap();
    expect(&begin(&world, "by-bob"), 1, "\"bob\"");
    // The second run is the retry after a crash.
    for _ in 0..2 {
        expect(&begin(&world, "by-erin"), 0, "every call is denied");
    }

    world.cluster.start_all().await.unwrap();
    expect(
        &world.typed("auditor", "cluster trust-policy --out policy-2.txt"),
        0,
        "",
    );
    let renew = "evidence prove --renew lost.tlog-proof --out lost.dated-proof";
    expect(&world.typed("auditor", renew), 1, "is lost");

    world.cluster.start(0).unwrap();
    let ended = world.cluster.take(0).unwrap().ended(TIMEOUT).await.unwrap();
    assert_eq!(ended.code(), Some(17));
}
