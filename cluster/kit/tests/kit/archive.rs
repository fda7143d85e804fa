//! Receipts and archives of a running ledger, and the errors for altered files.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Output,
};

use proofline_kit::{Collector, Kit, expect, inputs::event, prelude::*, told};
use proofline_proto::logs::note_size;

const VERIFIED: i32 = 0;
const PROVEN_WRONG: i32 = 3;
const UNDECIDED: i32 = 4;

/// A ledger in which reading makes no entries, and an auditor's directory.
struct Auditor {
    kit: Kit,
    gateway: Collector,
}

impl Auditor {
    async fn from_entries(entries: usize) -> Self {
        let kit = Kit::with_apply_version(1);
        let gateway = kit.collector("gateway").await;
        let mut auditor = Self { kit, gateway };
        auditor.append(entries).await;
        auditor
    }

    /// Appends events, and publishes them.
    async fn append(&mut self, events: usize) {
        let events = (0..events).map(|n| event(&format!("s{}", n % 5))).collect();
        let request = self.gateway.sign(events);
        self.kit.repeat_through("gateway", request, &[0]).await;
        self.kit.publish();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.kit.plan().root.join(name)
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Output {
        self.kit
            .output(proofline_kit::program(program).args(arguments))
    }

    fn archive(&self) -> Output {
        let profile = self.kit.plan().profile("auditor");
        self.run(
            "proofline",
            &[
                "--profile",
                profile.to_str().unwrap(),
                "evidence",
                "archive",
                "export",
                "archive",
            ],
        )
    }

    fn check(&self) -> Output {
        self.run(
            "proofline",
            &[
                "evidence",
                "archive",
                "check",
                "archive",
                "--policy",
                "policy.txt",
            ],
        )
    }
}

/// Alters a byte in the middle of a file, and returns what was there.
fn alter(path: &Path) -> Vec<u8> {
    let original = fs::read(path).unwrap();
    let mut altered = original.clone();
    altered[original.len() / 2] ^= 1;
    fs::write(path, altered).unwrap();
    original
}

#[tokio::test]
async fn receipt_needs_a_checkpoint_to_be_proven() {
    let auditor = Auditor::from_entries(20).await;
    let profile = auditor.kit.plan().profile("auditor");
    let proven = auditor.run(
        "proofline",
        &[
            "--profile",
            profile.to_str().unwrap(),
            "evidence",
            "prove",
            "--receipt",
            "7",
            "--out",
            "7.cose-receipt",
        ],
    );
    expect(&proven, VERIFIED, "VERIFIED (cose-receipt)");
    let alone = [
        "7.cose-receipt",
        "--entry",
        "7.entry",
        "--policy",
        "policy.txt",
    ];
    let bound = [&alone[..], &["--consistent-with", "7.checkpoint"]].concat();
    for (program, first) in [
        ("proofline-verify", &[][..]),
        ("proofline", &["evidence", "verify"][..]),
    ] {
        let verify = |arguments: &[&str]| auditor.run(program, &[first, arguments].concat());
        expect(
            &verify(&alone),
            VERIFIED,
            "- the tree size, or that a quorum cosigned: only the log key signed",
        );
        expect(&verify(&bound), VERIFIED, "consistency");
        assert!(
            !told(&verify(&bound)).contains("only the log key signed"),
            "{}",
            told(&verify(&bound))
        );
        expect(
            &verify(&["7.cose-receipt", "--policy", "policy.txt"]),
            UNDECIDED,
            "--entry",
        );
    }
    let entry = alter(&auditor.path("7.entry"));
    expect(
        &auditor.run("proofline-verify", &alone),
        PROVEN_WRONG,
        "log-signature",
    );
    fs::write(auditor.path("7.entry"), entry).unwrap();
    alter(&auditor.path("7.checkpoint"));
    assert_ne!(
        auditor.run("proofline-verify", &bound).status.code(),
        Some(VERIFIED)
    );
}

#[tokio::test]
async fn archive_grows_and_names_altered_files() {
    let mut auditor = Auditor::from_entries(600).await;
    expect(&auditor.archive(), VERIFIED, "kept");
    expect(&auditor.check(), VERIFIED, "VERIFIED");
    let replayed = auditor.run(
        "proofline",
        &[
            "evidence",
            "replay",
            "--archive",
            "archive",
            "--policy",
            "policy.txt",
        ],
    );
    expect(
        &replayed,
        VERIFIED,
        "the log is what its submissions produce",
    );

    // A run that was interrupted left a whole bundle behind, a part of another, and no tile of it.
    auditor.append(300).await;
    fs::remove_file(auditor.path("archive/tile/0/001")).unwrap();
    for begun in [
        "archive/tile/0/.002.0badcafe.part",
        "archive/.checkpoint.0badcafe.part",
    ] {
        fs::write(auditor.path(begun), b"begun").unwrap();
    }
    expect(&auditor.check(), UNDECIDED, "tile/0/001 is missing");
    expect(&auditor.archive(), VERIFIED, "512");
    expect(&auditor.check(), VERIFIED, "VERIFIED");
    assert!(
        !auditor.path("archive/tile/0/.002.0badcafe.part").exists()
            && !auditor.path("archive/tile/0/002.p").exists()
    );

    // Three full bundles, and a part.
    let size = note_size(&fs::read(auditor.path("archive/checkpoint")).unwrap()).unwrap();
    let [bundle, tile] =
        ["entries", "0"].map(|level| format!("tile/{level}/003.p/{}", size - 3 * 256));
    for file in [
        "tile/entries/001",
        &bundle,
        "tile/0/000",
        &tile,
        "tile/1/000.p/3",
        "checkpoint",
    ] {
        let path = auditor.path("archive").join(file);
        let original = alter(&path);
        let checked = auditor.check();
        let named = if file == "checkpoint" { "error" } else { file };
        assert!(
            matches!(checked.status.code(), Some(PROVEN_WRONG | UNDECIDED)),
            "{file}: {}",
            told(&checked)
        );
        assert!(told(&checked).contains(named), "{file}: {}", told(&checked));
        fs::remove_file(&path).unwrap();
        expect(&auditor.check(), UNDECIDED, &format!("{file} is missing"));
        fs::write(&path, original).unwrap();
    }
    fs::write(auditor.path("archive/tile/0/004"), b"more").unwrap();
    expect(
        &auditor.check(),
        UNDECIDED,
        "tile/0/004 belongs to no archive of this size",
    );
    fs::remove_file(auditor.path("archive/tile/0/004")).unwrap();
    expect(&auditor.check(), VERIFIED, "VERIFIED");
}

#[tokio::test]
async fn two_runs_do_not_write_one_archive() {
    let auditor = Auditor::from_entries(20).await;
    expect(&auditor.archive(), VERIFIED, "kept");
    let held = File::options()
        .write(true)
        .open(auditor.path("archive/.lock"))
        .unwrap();
    held.try_lock().unwrap();
    expect(&auditor.archive(), 1, "in use by another run");
    expect(&auditor.check(), VERIFIED, "VERIFIED");
    drop(held);
    expect(&auditor.archive(), VERIFIED, "kept");
}

#[tokio::test]
async fn altered_archive_is_not_extended() {
    let mut auditor = Auditor::from_entries(300).await;
    expect(&auditor.archive(), VERIFIED, "kept");
    alter(&auditor.path("archive/tile/entries/000"));
    auditor.append(10).await;
    expect(&auditor.archive(), PROVEN_WRONG, "tile/");
    expect(&auditor.check(), PROVEN_WRONG, "tile/entries/000");
}

#[tokio::test]
async fn other_ledgers_archive_is_untouched() {
    let (one, other) = (
        Auditor::from_entries(20).await,
        Auditor::from_entries(20).await,
    );
    expect(&one.archive(), VERIFIED, "kept");
    let theirs = fs::read(one.path("archive/checkpoint")).unwrap();
    fs::rename(one.path("archive"), other.path("archive")).unwrap();
    // Two clusters with one name prove no misbehaviour.
    expect(&other.archive(), 1, "the archive of another log");
    assert_eq!(
        fs::read(other.path("archive/checkpoint")).unwrap(),
        theirs,
        "it is as it was"
    );
}

#[tokio::test]
async fn evidence_is_overwritten_only_on_request() {
    let auditor = Auditor::from_entries(5).await;
    let profile = auditor.kit.plan().profile("auditor");
    let prove = |rest: &[&str]| {
        auditor.run(
            "proofline",
            &[
                &["--profile", profile.to_str().unwrap(), "evidence", "prove"],
                rest,
            ]
            .concat(),
        )
    };
    expect(
        &prove(&["--index", "2", "--out", "a.tlog-proof"]),
        VERIFIED,
        "VERIFIED",
    );
    let first = fs::read(auditor.path("a.tlog-proof")).unwrap();
    expect(
        &prove(&["--index", "3", "--out", "a.tlog-proof"]),
        1,
        "a.tlog-proof exists already",
    );
    fs::write(auditor.path("3.checkpoint"), "somebody's").unwrap();
    expect(
        &prove(&["--receipt", "3", "--out", "3.cose-receipt"]),
        1,
        "3.checkpoint exists already",
    );
    assert_eq!(fs::read(auditor.path("a.tlog-proof")).unwrap(), first);
    expect(
        &prove(&["--index", "3", "--out", "a.tlog-proof", "--force"]),
        VERIFIED,
        "VERIFIED",
    );
    assert_ne!(fs::read(auditor.path("a.tlog-proof")).unwrap(), first);
}
