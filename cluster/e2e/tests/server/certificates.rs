//! Certificates renewed for the same keys are uploaded to the nodes once, and fetched by each key's
//! holder.

use std::{fs, path::Path, process::Output, time::Instant};

use proofline_cluster::{
    Plan, Tls,
    authority::{Authority, Validity},
    http, spiffe,
};
use proofline_kit::{POLL_INTERVAL, TIMEOUT, World, eventually, prelude::*, program};

const NODES: usize = 3;

/// Signs a certificate for the key that lies beside `certificate`.
fn signed_anew(root: &Authority, certificate: &Path, identity: &str, days: u32) -> Vec<u8> {
    let key = fs::read_to_string(certificate.with_extension("key.pem")).unwrap();
    root.reissue(&key, &spiffe(identity), Validity::days(days))
        .unwrap()
        .certificate
        .into_bytes()
}

/// A cluster whose certificates end in five days, those of its nodes and those of its clients.
async fn ending_soon() -> World {
    let world = World::plan_of(NODES as u64, Tls::Mutual);
    let plan = world.plan();
    plan.add_client("reader").unwrap();
    for (certificate, authority, identity) in certificates(plan) {
        fs::write(
            &certificate,
            signed_anew(&authority, &certificate, &identity, 5),
        )
        .unwrap();
    }
    world.found().await
}

/// Every certificate of a plan, with its root and the identity that it names.
fn certificates(plan: &Plan) -> Vec<(std::path::PathBuf, Authority, String)> {
    let clients = ["admin", "reader"].map(|it| {
        (
            plan.profile(it).with_extension("pem"),
            plan.client_authority().unwrap(),
            it.to_owned(),
        )
    });
    let of_node = |name: &str| {
        let file = |side: &str| plan.root.join(format!("tls/{name}-{side}.pem"));
        let identity = format!("node/{name}");
        [
            (
                file("peer"),
                plan.peer_authority().unwrap(),
                identity.clone(),
            ),
            (file("client"), plan.client_authority().unwrap(), identity),
        ]
    };
    plan.nodes
        .iter()
        .flat_map(|node| of_node(&node.name))
        .chain(clients)
        .collect()
}

fn proofline(world: &World, identity: &str, arguments: &[&str]) -> (Option<i32>, String, String) {
    let mut command = program("proofline");
    let Output {
        status,
        stdout,
        stderr,
    } = command
        .arg("--profile")
        .arg(world.plan().profile(identity))
        .args(arguments)
        .output()
        .unwrap();
    (
        status.code(),
        String::from_utf8(stdout).unwrap(),
        String::from_utf8(stderr).unwrap(),
    )
}

/// Returns in how many days a certificate ends that a node uses now, by its metrics.
async fn days_left(world: &World, place: usize, certificate: &str) -> i64 {
    let metrics = world.metrics(place).await;
    let name = format!("proofline_certificate_ends_seconds{{certificate=\"{certificate}\"}} ");
    let line = metrics
        .lines()
        .find_map(|line| line.strip_prefix(&name))
        .unwrap_or_else(|| panic!("{metrics}"));
    line.parse::<i64>().unwrap() / 86_400
}

#[tokio::test]
async fn renewed_certificates_need_no_restart() {
    let world = ending_soon().await;
    world
        .grant("reader", proofline_proto::v1::Role::Auditor, "*")
        .await;
    let reader = world.plan().profile("reader").with_extension("pem");
    let before = fs::read(&reader).unwrap();
    let (code, said, warned) = proofline(&world, "admin", &["cluster", "status"]);
    assert_eq!(code, Some(0), "{said}{warned}");
    for name in ["node-1", "node-2", "node-3"] {
        for kind in ["peer_tls", "client_tls"] {
            let line = format!(
                "the {kind} certificate of {} ends in 4 days",
                spiffe(&format!("node/{name}"))
            );
            assert!(said.contains(&line), "{line}: {said}");
        }
    }
    assert!(
        warned.contains("the certificate of this profile ends in 4 days"),
        "{warned}"
    );

    let admin = world.client("admin");
    let all = certificates(world.plan());
    let renewed: Vec<_> = all
        .iter()
        .map(|(file, root, identity)| signed_anew(root, file, identity, 90))
        .collect();
    for told in admin.publish_certificates(renewed.clone()).await {
        assert_eq!(
            (told.taken, told.refused.len(), &told.fault),
            (all.len() as u32, 0, &None),
            "{told:?}"
        );
    }
    for place in 0..NODES {
        for certificate in ["peer", "client"] {
            assert!(
                (89..=90).contains(&days_left(&world, place, certificate).await),
                "{place} {certificate}"
            );
        }
    }
    assert_eq!(
        fs::read(&reader).unwrap(),
        before,
        "nobody has come with that key"
    );
    world.client("reader").checkpoint().await.unwrap();
    let until = Instant::now() + TIMEOUT;
    while fs::read(&reader).unwrap() == before {
        assert!(
            Instant::now() < until,
            "a client renews its certificate by itself"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    world.client("reader").checkpoint().await.unwrap();
    let (code, _, warned) = proofline(&world, "admin", &["cluster", "status"]);
    assert_eq!(
        (code, warned.as_str()),
        (Some(0), ""),
        "a command renews the certificate of its profile"
    );
    let (code, said, warned) = proofline(&world, "admin", &["cluster", "status"]);
    assert!(
        code == Some(0) && !said.contains("ends in") && warned.is_empty(),
        "{said}{warned}"
    );
}

#[tokio::test]
async fn mismatched_or_older_certificate_is_ignored() {
    let world = ending_soon().await;
    let plan = world.plan();
    let (admin, own) = (
        world.client("admin"),
        plan.profile("admin").with_extension("pem"),
    );
    let files: Vec<_> = certificates(plan)
        .into_iter()
        .map(|(file, ..)| file)
        .collect();
    let read = || {
        files
            .iter()
            .map(|file| fs::read(file).unwrap())
            .collect::<Vec<_>>()
    };
    let before = read();
    let (clients, stranger) = (
        plan.client_authority().unwrap(),
        Authority::new("somebody else").unwrap(),
    );
    let other_key = clients
        .issue(&spiffe("node/node-1"), Validity::days(90))
        .unwrap();
    let key = fs::read_to_string(own.with_extension("key.pem")).unwrap();
    let given = vec![
        signed_anew(&stranger, &own, "admin", 90),
        b"nothing".to_vec(),
        clients
            .reissue(&key, &spiffe("admin"), Validity::expired())
            .unwrap()
            .certificate
            .into_bytes(),
        other_key.certificate.into_bytes(),
        signed_anew(&clients, &own, "admin", 2),
        signed_anew(&clients, &own, "admin", 1),
    ];
    for told in admin.publish_certificates(given).await {
        assert_eq!((told.taken, told.fault), (2, None));
        let reasons = [
            "certificate 1: it was not signed by a root",
            "certificate 2: it has no PEM",
            "certificate 3: it was not signed by a root",
            "certificate 6: this node has one",
        ];
        assert_eq!(told.refused.len(), reasons.len(), "{:?}", told.refused);
        for (refused, reason) in told.refused.iter().zip(reasons) {
            assert!(refused.starts_with(reason), "{refused}");
        }
    }
    assert_eq!(
        admin.renew_certificate().await.unwrap(),
        None,
        "what a node has ends earlier"
    );
    // Under another name the same key would be another identity.
    let renamed = signed_anew(&clients, &own, "auditor", 90);
    assert!(
        admin
            .publish_certificates(vec![renamed])
            .await
            .iter()
            .all(|told| told.taken == 1)
    );
    assert_eq!(admin.renew_certificate().await.unwrap(), None);
    assert_eq!(read(), before);
}

#[tokio::test]
async fn combined_certificate_file_keeps_its_key() {
    let world = ending_soon().await;
    let (file, root, identity) = certificates(world.plan()).remove(1);
    let key = fs::read_to_string(file.with_extension("key.pem")).unwrap();
    let together = fs::read_to_string(&file).unwrap() + &key;
    fs::write(&file, &together).unwrap();
    for told in world
        .client("admin")
        .publish_certificates(vec![signed_anew(&root, &file, &identity, 90)])
        .await
    {
        assert_eq!((told.taken, &told.fault), (1, &None), "{told:?}");
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), together);
}

#[tokio::test]
async fn node_with_expired_certificate_is_no_spare() {
    let world = World::start(NODES as u64, Tls::Mutual).await;
    let tolerance = async || world.status(0).await.failure_tolerance;

    // The two certificates of the second node.
    for (file, root, identity) in &certificates(world.plan())[2..4] {
        eventually("a node may fail", async || tolerance().await == 1).await;
        let valid = fs::read(file).unwrap();
        let key = fs::read_to_string(file.with_extension("key.pem")).unwrap();
        let expired = root.reissue(&key, &spiffe(identity), Validity::expired());
        fs::write(file, expired.unwrap().certificate).unwrap();

        eventually("the node reports its certificate", async || {
            let problems = &world.status(0).await.nodes[1].problems;
            problems.iter().any(|it| it.kind == "certificate_invalid")
        })
        .await;
        assert_eq!(tolerance().await, 0);
        if file.ends_with("node-2-peer.pem") {
            let ready = http::get(world.plan(), world.node(1), "/readyz").await;
            assert_eq!(ready.unwrap().status, 503);
        }
        fs::write(file, valid).unwrap();
    }
}
