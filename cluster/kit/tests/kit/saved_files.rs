//! What a user names may have been saved by an editor, or may be unreadable. Neither gives a wrong
//! result.

use std::{fs, os::unix::fs::symlink};

use proofline_kit::{Kit, expect, prelude::*, program, succession::append_batch};

/// Returns a text as editors and shells on Windows save it.
fn saved_forms(text: &str) -> [Vec<u8>; 4] {
    let crlf = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{crlf}");
    [
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.into(),
        crlf.into(),
        text.trim_end().into(),
    ]
}

#[test]
fn proof_policy_and_profile_work_as_editors_save_them() {
    let kit = Kit::start();
    kit.text(&[
        "evidence",
        "prove",
        "--index",
        "0",
        "--out",
        &kit.path("0.tlog-proof"),
    ]);
    let verify =
        || kit.output(program("proofline-verify").args(["0.tlog-proof", "--policy", "policy.txt"]));

    for name in ["0.tlog-proof", "policy.txt", "clients/admin.toml"] {
        let path = kit.path(name);
        for saved in saved_forms(&fs::read_to_string(&path).unwrap()) {
            fs::write(&path, saved).unwrap();
            expect(&verify(), 0, "VERIFIED");
            kit.text(&["evidence", "verify", &kit.path("0.tlog-proof")]);
        }
    }
}

#[test]
fn node_reads_utf_16_and_refuses_latin_1() {
    let mut kit = Kit::start();
    kit.stop_node();
    let path = kit.path("node-1.toml");
    let text = fs::read_to_string(&path).unwrap();

    fs::write(&path, [b"# donn\xe9es\n", text.as_bytes()].concat()).unwrap();
    let refused = kit.output(program("proofline-node").args(["init", "--config", &path]));
    expect(&refused, 1, "UTF-8");

    fs::write(&path, &saved_forms(&text)[0]).unwrap();
    kit.start_node();
    kit.text(&["cluster", "status"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_replays_like_its_archive_and_unlisted_logs_are_an_error() {
    let kit = Kit::start();
    append_batch(&kit, "gateway", 5).await;
    fs::copy(kit.path("policy.txt"), kit.path("first.policy")).unwrap();
    kit.end_log();
    for line in [
        "cluster trust-policy --out all.policy",
        "cluster backup backup",
        "cluster backup backup --to-archive tiles --policy all.policy",
    ] {
        expect(&kit.typed("auditor", line), 0, "");
    }

    let replay = |archive, policy| {
        kit.typed(
            "auditor",
            &format!("evidence replay -o json --archive {archive} --policy {policy}"),
        )
    };
    let expected = String::from_utf8(replay("tiles", "all.policy").stdout).unwrap();
    for path in ["tiles", "backup", "backup/archive"] {
        expect(&replay(path, "all.policy"), 0, &expected);
        expect(
            &kit.typed(
                "auditor",
                &format!("evidence archive check {path} --policy all.policy"),
            ),
            0,
            "",
        );
    }

    // Unlike a missing permission, a loop of links stops root too.
    fs::remove_dir_all(kit.path("tiles/log")).unwrap();
    symlink("log", kit.path("tiles/log")).unwrap();
    expect(&replay("tiles", "first.policy"), 1, "symbolic links");
}
