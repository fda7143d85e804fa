//! Administration from the command line: two signers, and membership changes.

use std::{
    path::{Path, PathBuf},
    process::Output,
    time::Instant,
};

use proofline_cluster::{TENANT, Tls};
use proofline_kit::{TIMEOUT, World, inputs::event, prelude::*, program, told};

/// Exit code of `proofline` for what is not allowed.
const DENIED: i32 = 6;

fn proofline(arguments: &[&str]) -> Output {
    program("proofline").args(arguments).output().unwrap()
}

fn done(arguments: &[&str]) -> String {
    let output = proofline(arguments);
    assert!(output.status.success(), "{arguments:?}: {}", told(&output));
    told(&output)
}

/// Runs `proofline cluster node`, and repeats it as an operator would while the leader changes.
pub(crate) fn change_membership(world: &World, arguments: &[&str]) -> String {
    let (profile, until) = (world.plan().profile("admin"), Instant::now() + TIMEOUT);
    loop {
        let output =
            proofline(&[&["--profile", text(&profile), "cluster", "node"], arguments].concat());
        let said = told(&output);
        if output.status.success() {
            return said;
        }
        let is_passing = ["may still take effect", "has no leader"]
            .iter()
            .any(|words| said.contains(words));
        assert!(
            is_passing && Instant::now() < until,
            "{arguments:?}: {said}"
        );
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// One operator's half of the work, each in a process that sees one key only.
struct TwoPersons<'a> {
    world: &'a World,
    file: PathBuf,
}

impl<'a> TwoPersons<'a> {
    fn new(world: &'a World, name: &str) -> Self {
        Self {
            world,
            file: world.plan().root.join(name),
        }
    }

    fn profile(&self) -> PathBuf {
        self.world.plan().profile("admin")
    }

    fn signer(&self, operator: &str) -> String {
        format!(
            "{operator}={}",
            self.world.plan().operator_key(operator).display()
        )
    }

    fn begin(&self, command: &[&str]) {
        let (profile, signer) = (self.profile(), self.signer("alice"));
        done(
            &[
                &["--profile", text(&profile)],
                command,
                &["--signer", &signer, "--sign-to", text(&self.file)],
            ]
            .concat(),
        );
    }

    fn submit(&self) -> Output {
        proofline(&[
            "--profile",
            text(&self.profile()),
            "access",
            "command",
            "submit",
            text(&self.file),
        ])
    }

    /// Needs no profile and no connection.
    fn sign_second(&self) {
        done(&[
            "access",
            "command",
            "sign",
            text(&self.file),
            "--signer",
            &self.signer("bob"),
            "--yes",
        ]);
    }
}

#[tokio::test]
async fn operators_change_nodes_without_sharing_keys() {
    let mut world = World::start(3, Tls::Mutual).await;
    let (node, key) = world.cluster.add_node().unwrap();
    world.cluster.start(3).unwrap();
    let register = TwoPersons::new(&world, "register.command");
    let id = node.node_id.to_string();
    register.begin(&[
        "cluster",
        "node",
        "register",
        &key.name,
        "--node-id",
        &id,
        "--public-key",
        &hex::encode(&key.public_key),
    ]);

    let shown = done(&["access", "command", "show", text(&register.file)]);
    assert!(
        shown.contains(&key.name) && shown.contains("alice"),
        "{shown}"
    );
    let alone = register.submit();
    assert_eq!(alone.status.code(), Some(DENIED), "{}", told(&alone));
    register.sign_second();
    let committed = register.submit();
    assert!(committed.status.success(), "{}", told(&committed));

    let (peer, client) = (node.peer.to_string(), node.client.to_string());
    let add = [
        "add",
        &id,
        "--peer-address",
        &peer,
        "--client-address",
        &client,
    ];
    assert!(change_membership(&world, &add).contains("1, 2, 3, 4"));
    let removed = change_membership(&world, &["remove", "4"]);
    assert!(
        removed.contains("1, 2, 3") && !removed.contains('4'),
        "{removed}"
    );

    let retire = TwoPersons::new(&world, "retire.command");
    retire.begin(&["cluster", "node", "retire", "4", "--reason", "tried out"]);
    retire.sign_second();
    assert!(retire.submit().status.success());
}

#[tokio::test]
async fn evidence_right_after_a_seal_is_complete() {
    let world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    world
        .ingest(0, "gateway")
        .append(gateway.sign(vec![event("s")]))
        .await
        .unwrap();
    let (profile, out) = (
        world.plan().profile("admin"),
        world.plan().root.join("s.session-evidence"),
    );
    let seal = TwoPersons::new(&world, "unused").signer("rita");
    let admin = ["--profile", text(&profile)];
    done(
        &[
            &admin[..],
            &[
                "session", "seal", "s", "--tenant", TENANT, "--reason", "closed", "--signer", &seal,
            ],
        ]
        .concat(),
    );
    let proven = done(
        &[
            &admin[..],
            &[
                "evidence",
                "prove",
                "--session",
                "s",
                "--tenant",
                TENANT,
                "--out",
                text(&out),
            ],
        ]
        .concat(),
    );
    assert!(proven.contains("completeness: complete"), "{proven}");
}

#[tokio::test]
async fn tail_waits_for_the_covering_checkpoint() {
    let world = World::start(1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;

    for appended in 1..=3 {
        world.append_through(&mut gateway, &[0]).await;
        assert_eq!(
            world
                .text(&["log", "tail", "--once", "--from", "0", "--session", "s"])
                .lines()
                .count(),
            appended
        );
    }
}
