//! A ledger whose time a release has left in the future.

use std::{fs, path::Path};

use proofline_cluster::{Plan, Tls};
use proofline_kit::eventually;

use crate::{
    Version,
    mixed::{Mixed, release_with_a_key},
    today,
};

const REGISTRARS: &str = "--signer ALICE --signer BOB";

#[tokio::test(flavor = "multi_thread")]
async fn old_verifier_refuses_a_time_repair() {
    let version = Version::V0_3;
    let release = release_with_a_key(version);
    let (old, new, old_node) = (
        release.program("proofline"),
        today("proofline"),
        release.program("proofline-node"),
    );
    let plan = Plan::create(&release.path("cluster"), 1, Tls::Mutual).unwrap();
    plan.begin_under(version.apply_version()).unwrap();
    let mut mixed = Mixed::of_old_nodes(plan, release, &old_node).await;
    mixed.append_in(0, &old, "right");

    mixed.cluster.stop_all().await.unwrap();
    let library = proofline_kit::libfaketime();
    let year_ahead = [
        ("LD_PRELOAD", library.as_str()),
        ("FAKETIME", "+365d"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    mixed
        .cluster
        .start_program(0, old_node.to_str().unwrap(), &year_ahead)
        .unwrap();
    mixed.cluster.ready(0).await.unwrap();
    mixed.append_in(0, &old, "misdated");
    mixed.cluster.stop_all().await.unwrap();

    mixed.cluster.start_all().await.unwrap();
    assert_eq!(mixed.run(&new, "status").code, Some(7));
    mixed.done(&new, &format!("cluster upgrade {REGISTRARS}"));
    mixed.done(
        &new,
        &format!("cluster clock repair --reason wrong {REGISTRARS}"),
    );
    eventually("the cluster is healthy", async || {
        mixed.run(&new, "status").code == Some(0)
    })
    .await;
    mixed.append_in(0, &new, "repaired");
    mixed.done(&new, "evidence replay");

    mixed.done(&new, "cluster trust-policy --out new.policy");
    mixed.done(&new, "evidence export --window --from 1d --out all.zip");
    mixed.done(
        &new,
        "evidence export --window --from 1000000000000 --out successor.zip",
    );

    // Also with a policy that it can read.
    let policy = fs::read_to_string(mixed.release.path("new.policy")).unwrap();
    let plain: Vec<_> = policy
        .lines()
        .map(|line| line.split(" misdated ").next().unwrap())
        .collect();
    fs::write(mixed.release.path("plain.policy"), plain.join("\n") + "\n").unwrap();
    let accepts = |program: &Path, file: &str, policy: &str| {
        mixed
            .run(program, &format!("verify {file} --policy {policy}"))
            .code
            == Some(0)
    };
    for file in ["all.zip", "successor.zip"] {
        assert!(accepts(&new, file, "new.policy"), "{file}");
        assert!(
            !accepts(&old, file, "new.policy") && !accepts(&old, file, "plain.policy"),
            "{file}"
        );
    }
}
