//! Files that an earlier release exported: today's programs say at least what it said, and end as
//! it did.

use std::{path::Path, process::Command};

use proofline_cluster::{Plan, Tls};
use proofline_verifier::Policy;

use crate::mixed::{Mixed, release_with_a_key};
use crate::{Said, Version, assert_says_as_much, assert_says_as_much_except, say, succeed, today};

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
        Version::V0_5 => &[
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

/// Removes the warnings that a released file must get in addition to its own.
fn without_warnings_of_release(version: Version, file: &str, mut said: Said) -> Said {
    let mut output = said.json().remove(0);
    let is_old_pack = version == Version::V0_3 && file.ends_with(".audit.zip");

    for (release, is_due) in [
        (
            "release 0.4.0",
            version <= Version::V0_4 && file.ends_with(".zip"),
        ),
        ("release 0.3.0", is_old_pack),
        ("release 0.5.0", file.ends_with(".audit.zip")),
    ] {
        if is_due {
            let warnings = output["files"][0]["warnings"].as_array_mut().unwrap();
            let position = warnings
                .iter()
                .position(|it| it.as_str().unwrap().contains(release));
            warnings.remove(
                position.unwrap_or_else(|| panic!("{file} has no warning about {release}")),
            );
        }
    }
    said.out = output.to_string();
    said
}

for_each_release!(released_evidence_gets_the_same_verdict);
fn released_evidence_gets_the_same_verdict(version: Version) {
    for (file, policy, is_verified) in files(version) {
        let mut old = verify(version, &version.program("proofline-verify"), file, policy);
        assert_eq!(
            old.code == Some(0),
            *is_verified,
            "{file}, {policy}: {old:?}"
        );

        // The releases called the ledger's own nodes witnesses.
        old.out = old.out.replace(
            "witnesses of the policy cosigned",
            "cosigners of the policy signed",
        );

        let new = verify(version, &today("proofline-verify"), file, policy);
        let new = without_warnings_of_release(version, file, new);

        // Scripts go by the name of what is not proven. Its sentence is for people.
        assert_says_as_much_except(&old, &new, &["sentence"], file);
    }
}

for_each_release!(timestamps_verify_as_before, since 0.4);
fn timestamps_verify_as_before(version: Version) {
    for (file, policy, _) in files(version) {
        let [old, new] = [
            version.program("proofline-verify"),
            today("proofline-verify"),
        ]
        .map(|program| {
            succeed(
                Command::new(program)
                    .args([file, "--policy", policy, "--output", "json"])
                    .args(["--timestamp-roots", "timestamp-roots.pem"])
                    .current_dir(version.folder()),
            )
        });
        let new = without_warnings_of_release(version, file, new);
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
    let (old, new) = (release.program("proofline"), today("proofline"));
    let run = |program: &Path, command: &str, archive: &str| {
        succeed(
            Command::new(program)
                .args(command.split(' '))
                .args([archive, "-o", "json", "--policy"])
                .arg(version.file("policy.txt"))
                .current_dir(release.path("")),
        )
    };

    // Release 0.4.0 cannot read its own backup as an archive.
    let for_old = if version == Version::V0_4 {
        run(&old, "backup backup --to-archive", "converted");
        "converted"
    } else {
        paths[0]
    };

    for command in ["archive-check", "replay --archive"] {
        let before = run(&old, command, for_old);
        for path in paths {
            assert_says_as_much(&before, &run(&new, command, path), path);
        }
    }
}

/// Releases before 0.5.0 leave them undecided, although they know their entries and most of their
/// members.
#[tokio::test(flavor = "multi_thread")]
async fn released_verifiers_call_no_new_file_forged() {
    let release = release_with_a_key(Version::V0_4);
    let plan = Plan::create(&release.path("cluster"), 1, Tls::Off).unwrap();
    plan.begin_under(4).unwrap();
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
        mixed.done(&today("proofline-verify"), &line);

        for version in Version::ALL {
            let said = mixed.run(&version.program("proofline-verify"), &line);
            let expected = match version {
                Version::V0_5 if !export.starts_with("audit") => 0,
                _ => 4,
            };
            assert_eq!(said.code, Some(expected), "{version:?}, {export}: {said:?}");
        }
    }
}
