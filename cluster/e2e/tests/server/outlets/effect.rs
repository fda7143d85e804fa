//! `contain` and `contain effect` say what became of a containment at each outlet.

use super::*;

#[tokio::test]
async fn each_outlet_has_its_state() {
    let world = found(1, "").await;
    let accepting = Receiver::start(world.plan(), |_, _| Reply::status(202)).await;
    let refusing = Receiver::start(world.plan(), |_, _| refused("invalid_request")).await;
    let failing = Receiver::start(world.plan(), |_, _| Reply::status(503)).await;
    let rsa = v1::SigningAlgorithm::Rs256;
    for outlet in [
        stream("accepting", accepting.url("idp"), rsa),
        stream("refusing", refusing.url("idp"), rsa),
        webhook("failing", failing.url("hook")),
    ] {
        register(&world, outlet).await;
    }
    let states = |report: &Value| {
        let outlets = report["outlets"].as_array().unwrap().iter();
        Vec::from_iter(
            outlets.map(|it| format!("{} {}", it["outlet_id"], it["state"]).replace('"', "")),
        )
    };
    let effect = |id| states(&world.json_for_tenant(&["contain", "effect", id]));

    let mut gateway = world.collector("gateway").await;
    append(&world, &mut gateway, "run-42").await;
    revoke(&world, "run-42").await;
    deliveries(&world, 0, |found| found.len() == 2).await;
    register(&world, webhook("later", accepting.url("hook"))).await;
    assert_eq!(
        effect("1"),
        [
            "accepting delivered",
            "failing waiting",
            "later not_recorded",
            "refusing given_up"
        ]
    );

    let signer = world.signer("rita");
    let contain = [
        "contain", "agent", "agent-1", "--tenant", TENANT, "--reason", "test", "--signer", &signer,
    ];
    let said = world.text(&contain);
    assert!(
        said.contains("warning: outlet accepting cannot name the target"),
        "{said}"
    );
    assert!(!said.contains("outlet failing"), "{said}");
    assert_eq!(effect("2")[0], "accepting cannot_name_target");
}
