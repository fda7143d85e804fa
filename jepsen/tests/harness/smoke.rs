//! Short runs of real faults on a real cluster.

use std::{
    collections::BTreeSet,
    fs,
    process::{Command, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;

use crate::alone;

/// Faults of processes, disks, files, the network and the relay, few enough to come within a
/// minute.
const FAULTS: &str = "kill-leader,pause,power-loss,bit-flip,isolate-leader,slow-network,relay-oversized,relay-old-copy,relay-disk-full";

/// Runs the harness, which must pass. Returns a directory with the results in `run`, and the
/// output.
fn run(arguments: &[&str]) -> (TempDir, String) {
    let _alone = alone();
    let root = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_proofline-jepsen"));
    command
        .arg("run")
        .args(arguments)
        .arg("--out")
        .arg(root.path().join("run"))
        .stdin(Stdio::null());
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned()
        + &String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        // The directory is looked at afterwards: everything is in it.
        panic!("{said}\nkept: {}", root.keep().display());
    }
    (root, said)
}

#[test]
#[ignore = "needs root"]
fn guarantees_hold_through_a_minute_of_faults() {
    let (root, said) = run(&["--seed", "20", "--for", "60s", "--faults", FAULTS]);
    let directory = root.path().join("run");
    let verdict: Value =
        serde_json::from_slice(&fs::read(directory.join("verdict.json")).unwrap()).unwrap();
    assert_eq!(verdict["ruling"], "holds", "{said}");
    assert!(
        verdict["measures"]["acknowledged"].as_u64().unwrap() > 100,
        "it had work: {said}"
    );
    for fault in FAULTS.split(',') {
        assert!(
            verdict["faults"][fault]["seen"].as_u64().unwrap() > 0,
            "{fault} was seen: {said}"
        );
    }
    assert!(
        verdict["second_opinion"]["linearizable"].as_u64().unwrap() > 0,
        "somebody else's checker was asked: {said}"
    );
    assert!(
        !directory.join("disks").exists(),
        "disks of a run without a fault are not kept"
    );
}

#[test]
#[ignore = "needs root"]
fn every_helix_target_gets_a_damage_verdict() {
    // Three disks are damaged, so the learner never stops.
    let (root, said) = run(&[
        "--seed",
        "1",
        "--for",
        "10s",
        "--faults",
        "helix",
        "--learner",
    ]);
    let history = fs::read_to_string(root.path().join("run/history.jsonl")).unwrap();
    let judged: BTreeSet<u64> = history
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["what"].clone())
        .filter(|what| what["mark"] == "damage-noticed" || what["mark"] == "damage-harmless")
        .map(|what| what["node"].as_u64().unwrap())
        .collect();
    assert_eq!(judged, BTreeSet::from([1, 2, 3, 4]), "{said}");
}
