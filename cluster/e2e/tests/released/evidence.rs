//! Files that any release exported: today's programs say at least what the released ones say, and end
//! as they do.

use std::{path::Path, process::Command};

use proofline_cluster::{Plan, Tls};
use proofline_verifier::Policy;

use crate::mixed::{Mixed, release_with_a_key};
use crate::{
    NEWEST, Said, Version, assert_says_as_much, assert_says_as_much_except, released, say, succeed,
    today,
};

/// Each file with a policy for it, and whether that verifies it.
fn files(version: Version) -> &'static [(&'static str, &'static str, bool)] {
    match version {
        Version::V0_1 => &[
            ("run-42.evidence.zip", "policy.txt", true),
            ("run-45.evidence.zip", "policy.txt", true),
            ("run-42.session-evidence", "policy.txt", true),
            ("1.tlog-proof", "policy.txt", true),
            ("1.cose-receipt", "policy.txt", true),
            // A content and its salt are no evidence.
            ("erased.jsonl", "policy.txt", false),
        ],
        Version::V0_2 => &[
            ("run-42.evidence.zip", "policy.txt", true),
            ("run-42.evidence.zip", "policy-log-0.txt", true),
            ("two-logs.evidence.zip", "policy.txt", true),
        ],
        Version::V0_3 | Version::V0_4 => &[
            ("run-42.evidence.zip", "policy.txt", true),
            ("run-42.evidence.zip", "policy-log-0.txt", true),
            ("two-logs.evidence.zip", "policy.txt", true),
            ("year.audit.zip", "policy.txt", true),
        ],
        Version::V0_5 | Version::V0_6 | Version::V0_7 => &[
            ("run-42.evidence.zip", "policy.txt", true),
            ("run-42.evidence.zip", "policy-log-0.txt", true),
            ("two-logs.evidence.zip", "policy.txt", true),
            ("year.audit.zip", "policy.txt", true),
            ("run-42.dated-proof", "policy-log-0.txt", true),
        ],
    }
}

fn verify(version: Version, program: &Path, file: &str, policy: &str) -> Said {
    let mut command = Command::new(program);
    command
        .arg(version.file(file))
        .arg("--policy")
        .arg(version.file(policy))
        .args(["--output", "json"]);
    if file.ends_with(".cose-receipt") {
        command
            .arg("--entry")
            .arg(version.file("1.entry"))
            .arg("--consistent-with")
            .arg(version.file("1.checkpoint"));
    }
    say(&mut command)
}

for_each_release!(released_evidence_gets_the_same_verdict);
fn released_evidence_gets_the_same_verdict(version: Version) {
    for (file, policy, is_verified) in files(version) {
        let old = verify(version, &released("proofline-verify"), file, policy);
        assert_eq!(
            old.code == Some(0),
            *is_verified,
            "{file}, {policy}: {old:?}"
        );

        let new = verify(version, &today("proofline-verify"), file, policy);

        // Scripts go by the name of what is not proven. Its sentence is for people.
        assert_says_as_much_except(&old, &new, &["sentence"], file);
    }
}

for_each_release!(timestamps_verify_as_before, since 0.4);
fn timestamps_verify_as_before(version: Version) {
    for (file, policy, _) in files(version) {
        let [old, new] = [released("proofline-verify"), today("proofline-verify")].map(|program| {
            succeed(
                Command::new(program)
                    .args([file, "--policy", policy, "--output", "json"])
                    .args(["--timestamp-roots", "timestamp-roots.pem"])
                    .current_dir(version.folder()),
            )
        });
        assert_says_as_much_except(&old, &new, &["sentence"], file);
    }
}

for_each_release!(stored_checkpoint_is_still_trusted);
fn stored_checkpoint_is_still_trusted(version: Version) {
    let (note, policy) = match version {
        Version::V0_1 => ("last.checkpoint", "policy.txt"),
        _ => ("log-0.checkpoint", "policy-log-0.txt"),
    };
    let read = |name| std::fs::read(version.file(name)).unwrap();
    Policy::parse(&read(policy))
        .unwrap()
        .verify_checkpoint(&read(note))
        .unwrap();
}

for_each_release!(archive_is_checked_and_replayed_as_before);
fn archive_is_checked_and_replayed_as_before(version: Version) {
    let (packed, paths): (_, &[&str]) = match version {
        Version::V0_1 => ("archive", &["archive"]),
        _ => ("backup", &["backup/archive", "backup"]),
    };
    let release = version.unpack(&[packed]);
    let (old, new) = (released("proofline"), today("proofline"));
    let run = |program: &Path, command: &str, archive: &str| {
        succeed(
            Command::new(program)
                .args(command.split(' '))
                .args([archive, "-o", "json", "--policy"])
                .arg(version.file("policy.txt"))
                .current_dir(release.path("")),
        )
    };

    for command in ["evidence archive check", "evidence replay --archive"] {
        let before = run(&old, command, paths[0]);
        for path in paths {
            assert_says_as_much(&before, &run(&new, command, path), path);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_verifier_accepts_new_files_of_its_apply_version() {
    let release = release_with_a_key();
    let plan = Plan::create(&release.path("cluster"), 1, Tls::Off).unwrap();
    plan.begin_under(NEWEST.apply_version()).unwrap();
    let mixed = Mixed::found(plan, release, None).await;
    let new = today("proofline");
    mixed.append_in(0, &new, "s");

    for export in [
        "evidence export --session s",
        "evidence prove --session s --dated",
        "audit --from 0",
    ] {
        mixed.done(&new, &format!("{export} --out file --force"));
        let line = format!("file --policy {}", mixed.cluster.plan.policy().display());
        mixed.done(&released("proofline-verify"), &line);
    }
}
