//! No change to the model may reach a cell, a word or an exported list of a released layout. The
//! verifier rebuilds every table of a pack from its lists, so these packs then fail.
//!
//! `proofline audit` of release 0.7.0 wrote them, in layouts 5 and 6, from the random and the staged
//! histories of `slow/audit`. Beside each is its policy, and what the verifier of 0.7.0 said of it.

use std::{fs, path::Path, process::Command};

use proofline_kit::{AuditFile, files, in_checkout, program};
use serde_json::{Value, json};

/// Returns the exit code, and the outcome of each check.
fn verdict(pack: &Path) -> Value {
    let mut verify = program("proofline-verify");
    verify.arg(pack).args(["--output", "json", "--policy"]);
    let output = verify
        .arg(pack.with_file_name("policy.txt"))
        .output()
        .unwrap();

    let report = serde_json::from_slice::<Value>(&output.stdout).unwrap()["files"][0].take();
    let checks = report["checks"].as_array().unwrap().iter();
    let checks = Vec::from_iter(checks.map(|check| json!([check["name"], check["outcome"]])));
    json!({ "exit_code": report["exit_code"], "checks": checks })
}

#[test]
fn packs_of_the_release_get_its_verdict() {
    let directory = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--no-same-owner", "--file"])
        .arg(in_checkout("cluster/kit/releases/0.7.0-packs.tar.gz"))
        .current_dir(&directory);
    assert!(tar.status().unwrap().success());

    let mut packs = files(directory.path());
    packs.retain(|file| file.extension().is_some_and(|it| it == "zip"));
    assert!(packs.len() >= 30, "{packs:?}");

    for pack in &packs {
        let recorded = fs::read(pack.with_extension("json")).unwrap();
        let recorded: Value = serde_json::from_slice(&recorded).unwrap();
        assert_eq!(verdict(pack), recorded, "{}", pack.display());
    }

    // Otherwise the loop proves nothing about cells.
    let mut changed = AuditFile::read(&packs[0]);
    changed.members.get_mut("tables/changes.csv").unwrap()[0] ^= 1;
    changed.write(&packs[0]);
    assert_eq!(verdict(&packs[0])["exit_code"], 3);
}
