//! Readers of a ledger that lost its majority.

use std::fs;

use proofline_cluster::Tls;
use proofline_kit::{
    Collector, REGISTRARS, World, eventually, expect, files,
    inputs::event,
    prelude::*,
    succession::{audit, file},
};
use proofline_proto::logs::note_size;

use super::{DONE, UNDECIDED};

const FAILED: i32 = 1;

/// Continues the ledger from one node, whose operators know of these checkpoints.
async fn continue_from(world: &mut World, place: usize, known: &str) {
    world.cluster.stop_all().await.unwrap();
    let config = format!("--config node-{}.toml", place + 1);
    expect(
        &world.recover(&format!("plan {config} --reason fire --out plan{known}")),
        DONE,
        "",
    );
    expect(
        &world.typed(
            "admin",
            &format!("cluster logs sign plan/order --yes {REGISTRARS}"),
        ),
        DONE,
        "",
    );
    let survivor = world.node(place).clone();
    world.cluster.plan.new_peer_root(&survivor).unwrap();
    expect(
        &world.recover(&format!("begin {config} --plan plan")),
        DONE,
        "",
    );
    world.cluster.start_all().await.unwrap();
}

#[tokio::test]
async fn shorter_history_needs_a_loss_notice() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    world.append_through(&mut gateway, &[0, 1, 2]).await;
    audit(
        &world,
        "evidence checkpoint --held away.json --out oldest.checkpoint",
        DONE,
        "",
    );
    world
        .published(2, world.append_through(&mut gateway, &[0, 1, 2]).await + 1)
        .await;
    world.cluster.kill(2).unwrap();
    let lost = world.append_through(&mut gateway, &[0, 1]).await;
    audit(
        &world,
        &format!("evidence prove --index {lost} --out lost.tlog-proof"),
        DONE,
        "",
    );
    audit(&world, "evidence archive export tiles", DONE, "");
    // One reader sees more than the operators will find.
    audit(
        &world,
        &format!(
            "log show {} --held ahead.json",
            world.append_through(&mut gateway, &[0, 1]).await
        ),
        DONE,
        "",
    );
    audit(
        &world,
        "evidence checkpoint --held ahead.json --out ahead.checkpoint",
        DONE,
        "",
    );
    let [known, ahead] = ["tiles/checkpoint", "ahead.checkpoint"].map(|it| {
        format!(
            "to {} of log 0 are lost",
            note_size(&file(&world, it)).unwrap() - 1
        )
    });

    // If the survivor was the leader, it may hold an uncommitted entry in the place of a lost one.
    // Only the archive shows that.
    let sources = " --checkpoint tiles/checkpoint --archive tiles";
    continue_from(&mut world, 2, sources).await;

    for line in [
        "evidence checkpoint",
        "log show 1",
        "lineage --session s TENANT",
        "log tail --once",
        "evidence archive export tiles",
        "evidence prove --index 1 --out 1.proof",
    ] {
        audit(&world, line, UNDECIDED, "proofline cluster trust-policy");
    }
    audit(
        &world,
        "cluster trust-policy --held none.json --out new.policy",
        DONE,
        &known,
    );
    audit(
        &world,
        "cluster trust-policy --held ahead.json --out ahead.policy",
        DONE,
        &ahead,
    );
    fs::write(world.plan().policy(), file(&world, "new.policy")).unwrap();
    audit(&world, "evidence checkpoint", DONE, &known);
    audit(
        &world,
        "evidence checkpoint --held away.json",
        DONE,
        "extends the held checkpoint",
    );
    audit(
        &world,
        "evidence checkpoint --held ahead.json",
        UNDECIDED,
        "ENTRIES ARE LOST",
    );
    audit(
        &world,
        "cluster trust-policy --held ahead.json --out again.policy",
        DONE,
        &ahead,
    );
    audit(
        &world,
        "evidence verify lost.tlog-proof",
        UNDECIDED,
        "ENTRIES ARE LOST",
    );
    audit(&world, &format!("log show {lost}"), FAILED, "is lost");

    audit(&world, "lineage --session s TENANT", UNDECIDED, &known);
    audit(
        &world,
        "lineage --session s TENANT --from 1000000000000",
        UNDECIDED,
        "links or outcomes may be among the lost entries",
    );
    audit(
        &world,
        "evidence export --session s TENANT --out s.zip --consistent-with oldest.checkpoint",
        UNDECIDED,
        &known,
    );
    let said = audit(
        &world,
        "evidence verify s.zip --consistent-with oldest.checkpoint",
        UNDECIDED,
        "completeness: incomplete",
    );
    assert!(said.contains("log 0: 2 of"), "{said}");
    audit(
        &world,
        "evidence verify s.zip --consistent-with ahead.checkpoint",
        UNDECIDED,
        "ENTRIES ARE LOST",
    );
    audit(
        &world,
        "evidence prove --session s TENANT --out s.session-evidence",
        UNDECIDED,
        "completeness: incomplete",
    );
    audit(&world, "evidence archive export tiles", DONE, "lost/0");
    for line in [
        "session show s TENANT",
        "log tail --once --from 0",
        "evidence replay",
        "evidence archive check tiles",
        "evidence replay --archive tiles",
    ] {
        audit(&world, line, DONE, &known);
    }
    assert!(
        note_size(&file(&world, "tiles/lost/0/checkpoint")).unwrap() > lost,
        "the only copy of the lost entries is kept"
    );
}

/// Leaves a batch in the Raft log of the leader alone, and stops all nodes. Returns that node.
async fn leave_uncommitted(world: &mut World, collector: &mut Collector) -> usize {
    let marker = "never-committed";
    let batch = collector.sign(vec![event(marker)]);

    // A leader that has already missed its followers refuses the batch.
    for _ in 0..10 {
        let leader = world.leader().await;
        let mut ingest = world.ingest(leader, &collector.id);
        for follower in [1, 2] {
            world.cluster.kill((leader + follower) % 3).unwrap();
        }

        let journal = world.path(&format!("node-{}/journal", leader + 1));
        let is_written = || {
            let mut contents = files(journal.as_ref()).into_iter().flat_map(fs::read);
            contents.any(|bytes| String::from_utf8_lossy(&bytes).contains(marker))
        };
        tokio::select! {
            answer = ingest.append(batch.clone()) => drop(answer.unwrap_err()),
            () = eventually("the batch is written", async || is_written()) => (),
        }

        world.cluster.kill(leader).unwrap();
        if is_written() {
            return leader;
        }
        world.cluster.start_all().await.unwrap();
    }
    panic!("no leader wrote the batch");
}

#[tokio::test]
async fn uncommitted_entry_does_not_replace_an_archived_one() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let mut unanswered = world.collector("unanswered").await;
    let survivor = leave_uncommitted(&mut world, &mut unanswered).await;

    let majority = [1, 2].map(|follower| (survivor + follower) % 3);
    for place in majority {
        world.cluster.start(place).unwrap();
    }
    let lost = world.append_through(&mut gateway, &majority).await;
    for _ in 0..3 {
        let last = world.append_through(&mut gateway, &majority).await;
        for place in majority {
            world.published(place, last + 1).await;
        }
    }
    audit(&world, "evidence archive export tiles", DONE, "");

    let plan = format!(
        "plan --config node-{}.toml --reason fire --out doubtful --checkpoint tiles/checkpoint",
        survivor + 1
    );
    expect(
        &world.recover(&plan),
        DONE,
        "may differ from the longer log",
    );

    continue_from(&mut world, survivor, " --archive tiles").await;
    let set_aside = file(&world, "plan/set-aside");
    assert!(String::from_utf8_lossy(&set_aside).contains("never-committed"));

    audit(
        &world,
        "cluster trust-policy --out new.policy",
        DONE,
        "are lost",
    );
    fs::write(world.plan().policy(), file(&world, "new.policy")).unwrap();
    audit(&world, &format!("log show {lost}"), FAILED, "is lost");
}

#[tokio::test]
async fn survivor_answers_fully_unserved_log_fails() {
    let mut world = World::start(1, Tls::Mutual).await;
    world
        .append_through(&mut world.collector("gateway").await, &[0])
        .await;
    audit(&world, "evidence checkpoint --held away.json", DONE, "");
    world.end_log();
    continue_from(&mut world, 0, "").await;
    assert!(
        !audit(
            &world,
            "cluster trust-policy --out new.policy",
            DONE,
            "after the loss of a majority"
        )
        .contains("LOST")
    );
    fs::write(world.plan().policy(), file(&world, "new.policy")).unwrap();
    world.end_log();
    audit(
        &world,
        "evidence export --session s TENANT --out s.zip",
        DONE,
        "4 logs without a gap",
    );
    audit(&world, "evidence archive export tiles", DONE, "");

    world.cluster.stop_all().await.unwrap();
    fs::rename(
        world.plan().root.join("node-1/logs/0"),
        world.plan().root.join("cold"),
    )
    .unwrap();
    world.cluster.start_all().await.unwrap();
    for line in [
        "evidence checkpoint",
        "log query --session s TENANT --from 1000000000000",
        "evidence archive export tiles",
        "cluster trust-policy --out next.policy",
    ] {
        audit(&world, line, DONE, "");
    }
    for window in ["", " --from 1000000000000"] {
        let line = format!("lineage --session s TENANT{window}");
        audit(
            &world,
            &line,
            UNDECIDED,
            "lacks entries of log 0 for session \"s\"",
        );
    }
    let listed = audit(
        &world,
        "session list TENANT",
        UNDECIDED,
        "nobody serves log 0",
    );
    assert!(!listed.contains("has no sessions"), "{listed}");
    for line in ["session show s TENANT", "log show 1", "evidence replay"] {
        assert!(audit(&world, line, UNDECIDED, "LOG_NOT_HERE").contains("after 1 attempt"));
    }

    // A reader who last saw log 0 can work, and is compared once that log is back.
    audit(
        &world,
        "log show 3000000000000 --held away.json",
        DONE,
        "warning: nobody serves log 0",
    );
    audit(
        &world,
        "cluster trust-policy --held away.json --out away.policy",
        DONE,
        "warning: nobody serves log 0",
    );
    audit(
        &world,
        "evidence checkpoint --held away.json",
        UNDECIDED,
        "warning: nobody serves log 0",
    );
    fs::rename(
        world.plan().root.join("cold"),
        world.plan().root.join("node-1/logs/0"),
    )
    .unwrap();
    audit(&world, "evidence checkpoint --held away.json", DONE, "");
}
