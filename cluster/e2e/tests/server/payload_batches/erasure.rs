//! Erasing an owner, an entry and a session on real nodes, with the command line.

use std::time::{Duration, Instant};

use super::*;
use crate::{
    archive::told,
    forgetting::{files, noise},
    succession::end_log,
};

fn database(world: &World, place: usize) -> Vec<Vec<u8>> {
    files(&directory(world, place, "db")).iter().filter_map(|path| fs::read(path).ok()).collect()
}

/// Returns a piece of a payload's ciphertext, which follows its key in the write-ahead log.
fn ciphertext(world: &World, place: usize, upload: &PayloadUpload) -> Vec<u8> {
    let key = [&upload.index.to_be_bytes()[..], &upload.digest].concat();
    let piece = |file: &Vec<u8>| file.windows(key.len()).position(|it| it == key).map(|at| file[at + 100..at + 132].to_vec());
    database(world, place).iter().find_map(piece).unwrap()
}

fn erase(world: &World, target: &str) -> PayloadState {
    let output = typed(world, "admin", &format!("payload erase {target} --ground secret {REGISTRARS} --output json"));
    expect(&output, 0, "");
    let result: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    PayloadState::Erased { by: EntryIndex(result["index"].as_str().unwrap().parse().unwrap()) }
}

/// Waits until every node reports that the files are rewritten, and returns the report.
async fn carried_out(world: &World, target: &str) -> String {
    let until = Instant::now() + Duration::from_secs(90);
    loop {
        let output = typed(world, "auditor", &format!("payload erasure {target}"));
        let report = told(&output);
        if output.status.success() && report.contains("destroyed at") && !report.contains("not written again") {
            return report;
        }
        assert!(Instant::now() < until, "{report}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn every_kind_of_erasure_reaches_the_files_of_every_node_and_is_proven_in_evidence() {
    let mut world = World::committing_every(200, 3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let mut drafts: Vec<_> = [("s", 0), ("s", 1), ("s", 1), ("t", 2), ("child", 3), ("s", 4)]
        .map(|(session, seed)| call(session, "Bash", noise(seed, 500)))
        .into();
    drafts[0].0.payloads[0].key_ref = content::owners_ref(["customer-7"]);
    drafts[4].0.session.as_mut().unwrap().parent_session_id = "t".to_owned();
    let uploads = append(&world, &mut gateway, drafts, &[0]).await;
    assert_eq!(upload(&world, 0, &uploads).await, [None; 6]);
    let mut pieces = Vec::new();
    for place in 0..3 {
        holds(&world, place, 6).await;
        pieces.push(uploads.iter().map(|upload| ciphertext(&world, place, upload)).collect::<Vec<_>>());
    }

    world.cluster.kill(2).unwrap();
    let targets = ["--subject customer-7".to_owned(), format!("--entry {}", uploads[1].index), "--session t".to_owned()];
    let [owner, entry, session] = targets.each_ref().map(|target| erase(&world, target));
    expect(&typed(&world, "auditor", "payload erasure --session child"), 7, "no answer");
    world.cluster.start_all().await.unwrap();
    for target in targets.iter().map(String::as_str).chain(["--session child"]) {
        assert!(carried_out(&world, target).await.contains("may exist until"), "relays have time left");
    }
    for (place, pieces) in pieces.iter().enumerate() {
        let files = database(&world, place);
        let on_disk: Vec<_> = pieces.iter().map(|piece| files.iter().any(|file| file.windows(32).any(|it| it == piece))).collect();
        assert_eq!(on_disk, [false, false, false, false, false, true], "node {place}");
    }
    expect(&typed(&world, "auditor", &format!("payload erasure --entry {}", uploads[5].index)), 0, "never erased");
    assert_eq!(read(&world, 2, &uploads).await, [owner, entry.clone(), entry, session.clone(), session, given(&uploads[5])]);
    let repeated = append(&world, &mut gateway, vec![call("s", "Bash", noise(1, 500))], &[0, 1, 2]).await;
    assert_eq!(upload(&world, 2, &[&uploads[..5], &repeated].concat()).await, [Some(Reason::PayloadErased); 6]);

    let before = accesses(&world).await.len();
    expect(&typed(&world, "auditor", "evidence export --agent agent-1 --depth 0 --payloads --out all.evidence.zip"), 0, "");
    assert_eq!(accesses(&world).await.len(), before + 2, "one for the entries, one for all payloads");
    let verify = ["evidence", "verify", "all.evidence.zip", "--policy", "policy.txt"];
    expect(&run(&world, "auditor", &verify), 0, "1 given as committed, 6 erased, 0 not included");
}

#[tokio::test]
async fn a_successor_erases_an_entry_and_a_session_of_the_ended_log() {
    let world = World::committing_every(200, 1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let uploads = append(&world, &mut gateway, ["s", "t", "u"].map(|session| call(session, "Bash", session)).into(), &[0]).await;
    upload(&world, 0, &uploads).await;
    let verified = entries(&world, 0, &uploads).await;
    end_log(&world);
    let targets = [format!("--entry {}", uploads[0].index), "--session t".to_owned()];
    let [entry, session] = targets.each_ref().map(|target| erase(&world, target));
    for target in &targets {
        carried_out(&world, target).await;
    }
    holds(&world, 0, 1).await;
    let items = client(&world, "auditor", 0).read_content(&verified, &ALL_KINDS, "").await.unwrap();
    assert_eq!(items.into_iter().map(|item| item.state).collect::<Vec<_>>(), [entry, session, given(&uploads[2])]);
    expect(&typed(&world, "auditor", "search u"), 0, "ended logs");
}
