//! Nodes that begin without the keys which every node has, and get them from another one.

use std::{fs, os::unix::fs::PermissionsExt as _, path::PathBuf, time::Duration};

use proofline_cluster::{OutletKeyKind, Plan, PlannedNode, Tls};
use proofline_kit::{World, peer::member, prelude::*};
use proofline_proto::v1::{self, command::Action};

/// Gives a node places of its own for the keys that the nodes of a plan share, and returns its log
/// key and a key of an outlet there.
fn apart(plan: &Plan, node: &PlannedNode) -> [PathBuf; 2] {
    let text = fs::read_to_string(plan.config(node)).unwrap();
    let own = format!("own-{}", node.name);
    let moved = text
        .replace("\"keys/log.key.pem\"", &format!("\"{own}/log.key.pem\""))
        .replace("\"outlets\"", &format!("\"{own}/outlets\""));
    fs::write(plan.config(node), moved).unwrap();
    ["log.key.pem", "outlets/hook.key.pem"].map(|file| plan.root.join(&own).join(file))
}

fn is_as(file: &PathBuf, original: PathBuf) {
    assert_eq!(
        fs::read_to_string(file).unwrap(),
        fs::read_to_string(original).unwrap(),
        "{}",
        file.display()
    );
    assert_eq!(
        fs::metadata(file).unwrap().permissions().mode() & 0o777,
        0o600,
        "{}",
        file.display()
    );
}

#[tokio::test]
async fn shared_keys_go_to_members_only() {
    let world = World::plan_of(3, Tls::Mutual);
    let plan = world.plan();
    plan.add_outlet_key("hook", OutletKeyKind::Ed25519).unwrap();
    let given: Vec<_> = plan.nodes[1..]
        .iter()
        .flat_map(|node| apart(plan, node))
        .collect();
    let mut world = world.found().await;
    let originals = [
        world.plan().root.join("keys/log.key.pem"),
        world.plan().outlet_keys().join("hook.key.pem"),
    ];
    given
        .iter()
        .zip(originals.iter().cycle())
        .for_each(|(file, original)| is_as(file, original.clone()));

    let (node, key) = world.cluster.add_node().unwrap();
    let files = apart(world.plan(), &node);
    world.cluster.start(3).unwrap();
    world
        .logged(3, "no key is registered for this node id")
        .await;
    assert!(
        files.iter().all(|file| !file.exists()),
        "a node whose key nobody registered gets nothing"
    );
    world
        .command(
            &["alice", "bob"],
            Action::RegisterNode(v1::RegisterNode { node: Some(key) }),
        )
        .await
        .unwrap();
    world.logged(3, "serving").await;
    files
        .iter()
        .zip(originals)
        .for_each(|(file, original)| is_as(file, original));

    let change = v1::ChangeMembershipRequest {
        add: vec![member(
            node.node_id,
            &node.peer.to_string(),
            &node.client.to_string(),
        )],
        ..Default::default()
    };
    let admin = world.client("admin");
    assert_eq!(
        admin
            .change_membership(change, Duration::from_secs(30))
            .await
            .unwrap(),
        [1, 2, 3, 4]
    );
    let mut gateway = world.collector("gateway").await;
    let last = world.append_through(&mut gateway, &[3]).await;
    world.published(3, last + 1).await;
}

#[tokio::test]
async fn nodes_without_log_key_report_it_and_can_stop() {
    let mut world = World::plan_of(2, Tls::Mutual);
    let plan = world.plan();
    for node in &plan.nodes {
        apart(plan, node);
    }
    for place in 0..2 {
        world
            .cluster
            .initialise(world.node(place), &["--bootstrap"])
            .unwrap();
        world.cluster.start(place).unwrap();
    }
    for place in 0..2 {
        world.logged(place, "this node has no log key itself").await;
    }
    for place in 0..2 {
        world.cluster.stop(place).await.unwrap();
    }
}

#[tokio::test]
async fn node_does_not_join_without_the_settings_of_a_member() {
    let mut world = World::plan_of(2, Tls::Mutual);
    let plan = world.plan();
    let [log_key, _] = apart(plan, &plan.nodes[1]);
    let config = plan.config(&plan.nodes[1]);
    let whole = fs::read_to_string(&config).unwrap();
    fs::write(&config, whole.replace("\nissuer =", "\n# issuer =")).unwrap();

    for place in 0..2 {
        world
            .cluster
            .initialise(world.node(place), &["--bootstrap"])
            .unwrap();
        world.cluster.start(place).unwrap();
    }
    world
        .logged(1, "has outlets.issuer, and this node's has not")
        .await;
    assert!(!log_key.exists());

    world.cluster.kill(1).unwrap();
    fs::write(&config, whole).unwrap();
    world.cluster.start(1).unwrap();
    world.logged(1, "serving").await;
}
