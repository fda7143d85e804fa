//! Lies in responses: the node replicates the log correctly, and serves something else.

use super::world::{CommandOutput, EVIL, EvilCluster, HONEST};

/// A session with four entries, published, followed by a containment.
async fn story(behaviour: &str) -> EvilCluster {
    let world = EvilCluster::committing_every(200, behaviour).await;
    world
        .append(HONEST, "run-1", &["look", "read", "pay"])
        .expect(0, "");
    world.suspend_with_proof(HONEST, "run-1");
    world.settled().await;
    world
}

/// Starts the first node again, with another lie, and waits until it has all that the others have.
async fn become_evil(world: &mut EvilCluster, behaviour: &str) {
    world.become_evil(behaviour).await;
    world.settled().await;
}

/// Everything that a reader asks, of one node: each ends well with an honest one.
fn questions(world: &EvilCluster) -> Vec<(&'static str, Vec<String>)> {
    let file = |name: &str| world.path(name).display().to_string();
    let of = |words: &[&str]| {
        words
            .iter()
            .map(|word| (*word).to_owned())
            .collect::<Vec<_>>()
    };
    vec![
        ("checkpoint", of(&["evidence", "checkpoint"])),
        ("entry", of(&["log", "show", "5"])),
        (
            "prove",
            of(&[
                "evidence",
                "prove",
                "--index",
                "5",
                "--force",
                "--out",
                &file("5.tlog-proof"),
            ]),
        ),
        (
            "session",
            of(&[
                "evidence",
                "prove",
                "--session",
                "run-1",
                "--force",
                "--out",
                &file("run-1.session-evidence"),
            ]),
        ),
        (
            "export",
            of(&[
                "evidence",
                "export",
                "--session",
                "run-1",
                "--force",
                "--out",
                &file("run-1.evidence.zip"),
            ]),
        ),
        ("replay", of(&["evidence", "replay"])),
        (
            "archive",
            of(&["evidence", "archive", "export", &file("archive")]),
        ),
    ]
}

fn ask(world: &EvilCluster, node_index: usize, name: &str) -> CommandOutput {
    let (_, arguments) = questions(world)
        .into_iter()
        .find(|(known, _)| *known == name)
        .unwrap();
    let _ = std::fs::remove_dir_all(world.path("archive"));
    world.ask(
        node_index,
        &arguments.iter().map(String::as_str).collect::<Vec<_>>(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn first_reader_detects_a_lying_node() {
    let mut world = story("none").await;
    for (name, _) in questions(&world) {
        println!("control: {name}");
        ask(&world, EVIL, name).expect(0, "");
    }

    become_evil(&mut world, "evil-forked-note").await;
    ask(&world, EVIL, "checkpoint").expect(
        3,
        "quorum \"nodes\" is not met by the cosignatures of [\"proofline.local/node-1\"]",
    );
    ask(&world, EVIL, "entry").expect(3, "is not met by the cosignatures of");

    become_evil(&mut world, "evil-forged-entry").await;
    ask(&world, EVIL, "entry").expect(3, "NOT IN THE LOG: entry 5 as http://");
    ask(&world, EVIL, "prove").expect(3, "");
    ask(&world, EVIL, "replay").expect(3, "PROVEN WRONG");
    ask(&world, EVIL, "archive").expect(3, "");

    become_evil(&mut world, "evil-swapped-entries").await;
    ask(&world, EVIL, "replay").expect(3, "PROVEN WRONG");
    ask(&world, EVIL, "archive").expect(3, "");

    become_evil(&mut world, "evil-short-answer").await;
    ask(&world, EVIL, "export").expect(3, "fails the check");

    become_evil(&mut world, "evil-short-session").await;
    // The entries of an unsealed session cannot show whether it continues, and the report says so.
    ask(&world, EVIL, "session").expect(
        0,
        "that the session ended here: it is not sealed, and entries may follow the last one shown",
    );
    // The question for everything around it is answered from the lists that are committed to.
    ask(&world, EVIL, "export").expect(0, "");
    world.accuses_nobody();
}

#[tokio::test(flavor = "multi_thread")]
async fn remembered_checkpoint_detects_a_rollback() {
    let mut world = story("evil-rewound-log").await;
    // What it shows from now on.
    ask(&world, EVIL, "checkpoint").expect(0, "");
    world.append(HONEST, "run-2", &["look"]).expect(0, "");
    world.suspend_with_proof(HONEST, "run-2");
    world.append(HONEST, "run-2", &["read"]).expect(0, "");
    ask(&world, HONEST, "checkpoint").expect(0, "");
    ask(&world, EVIL, "checkpoint").expect(4, "the ledger shows");
    ask(&world, EVIL, "replay").expect(4, "the answering nodes lag, or hide entries");
    // A client that queries more than one node gets the truth.
    world.ask_all(&["evidence", "checkpoint"]).expect(0, "");

    become_evil(&mut world, "evil-false-path").await;
    ask(&world, HONEST, "checkpoint").expect(0, "");
    // What is held is older than what is published from here on.
    world.append(HONEST, "run-3", &["look"]).expect(0, "");
    world.settled().await;
    // A path that proves nothing accuses the node that gave it, and not the log.
    world
        .ask_all(&["evidence", "checkpoint"])
        .expect(0, "extends the held checkpoint");
    world.accuses_nobody();
}

#[tokio::test(flavor = "multi_thread")]
async fn node_can_omit_items_from_unproven_lists() {
    let mut world = story("none").await;
    world.ask(EVIL, &["contain", "list"]).expect(0, "run-1");
    become_evil(&mut world, "evil-hidden-revoke").await;
    // Nothing proves that a list is whole: another node has to be asked, or the question put to the
    // lists that are committed to.
    let hidden = world.ask(EVIL, &["contain", "list"]);
    assert!(
        hidden.code == 0 && !hidden.out.contains("run-1"),
        "{hidden:?}"
    );
    world.ask(HONEST, &["contain", "list"]).expect(0, "run-1");
}
