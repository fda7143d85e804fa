//! Two programs verify files; they are one verifier.

use std::{fs, path::PathBuf, process::Output};

use proofline_client::{ProofError, ProvenReader};
use proofline_kit::{Kit, in_checkout, prelude::*};
use proofline_verifier::{Checkpoint, EntryIndex, LogHash, TreeHash as _};

const POLICY: &str = "two-of-three.policy";

fn run(program: &str, first: &[&str], files: &[String], form: &str) -> Output {
    let vectors = in_checkout("verifier/vectors");
    let mut command = proofline_kit::program(program);
    command
        .current_dir(vectors)
        .args(first)
        .args(files)
        .args(["--policy", POLICY, "--output", form])
        .output()
        .unwrap()
}

/// The vectors of every kind, good and bad, and a file that is not there.
fn files() -> Vec<String> {
    let vectors: Vec<PathBuf> = fs::read_dir(in_checkout("verifier/vectors"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| {
            path.extension().is_some_and(|kind| {
                kind.to_str().unwrap().ends_with("-proof") || kind == "session-evidence"
            })
        })
        .collect();
    let mut names: Vec<String> = vectors
        .iter()
        .map(|path| path.file_name().unwrap().to_str().unwrap().to_owned())
        .collect();
    names.sort();
    names.push("missing.tlog-proof".to_owned());
    assert!(names.len() > 50);
    names
}

#[test]
fn cli_verify_matches_the_verifier() {
    let files = files();
    for (of_verifier, of_command_line) in [("human", "table"), ("json", "json")] {
        let verifier = run("proofline-verify", &[], &files, of_verifier);
        let command_line = run(
            "proofline",
            &["evidence", "verify"],
            &files,
            of_command_line,
        );
        assert_eq!(
            String::from_utf8_lossy(&command_line.stdout),
            String::from_utf8_lossy(&verifier.stdout)
        );
        assert_eq!(
            (command_line.status.code(), verifier.status.code()),
            (Some(3), Some(3))
        );
        assert!(!verifier.stdout.is_empty());
    }
}

#[tokio::test]
async fn reader_returns_only_checkpointed_entries() {
    let kit = Kit::start();
    kit.append_through(&mut kit.collector("gateway").await, &[0])
        .await;
    kit.publish();
    let client = kit.client("admin");
    let trusted = Checkpoint::parse_note(&client.checkpoint().await.unwrap()).unwrap();
    let of_another_history = Checkpoint {
        root: LogHash::empty(),
        ..trusted.clone()
    };
    for from in (0..trusted.size.0).map(EntryIndex) {
        assert_eq!(
            ProvenReader::new(&client, from, trusted.clone())
                .next()
                .await
                .unwrap()
                .unwrap()
                .first,
            from
        );
        let refused = ProvenReader::new(&client, from, of_another_history.clone())
            .next()
            .await;
        assert!(
            matches!(refused, Err(ProofError::NotIncluded { .. })),
            "{refused:?}"
        );
    }
}
