//! An erasure reaches every copy of a backup.

use std::fs;

use proofline_cluster::TENANT;
use proofline_kit::{
    Kit, REGISTRARS, expect, files,
    payloads::{commit, put},
    prelude::*,
};

#[tokio::test(flavor = "multi_thread")]
async fn erasure_reaches_old_backup_copies() {
    let kit = Kit::start();
    let (mut gateway, root) = (kit.collector("gateway").await, &kit.plan().root);
    let update = || {
        kit.typed(
            "auditor",
            "cluster backup backup --payloads --keys backup-keys",
        )
    };
    let rehearse = |backup: &str| {
        kit.recover(&format!(
            "rehearse --backup {backup} --payload-keys backup-keys --temp-dir ."
        ))
    };
    let early = commit(&kit, &mut gateway, b"a private prompt", &[0]).await;
    let late = commit(&kit, &mut gateway, b"another private prompt", &[0]).await;
    put(&kit, 0, &early).await.unwrap();
    expect(
        &kit.typed(
            "auditor",
            "cluster backup backup --payloads --keys backup/keys",
        ),
        1,
        "inside the backup",
    );
    expect(&update(), 0, "1 added, 0 destroyed, 1 not uploaded yet");
    put(&kit, 0, &late).await.unwrap();
    expect(&update(), 0, "1 added, 0 destroyed, 0 not uploaded yet");
    expect(
        &kit.typed("auditor", "cluster backup backup"),
        1,
        "give --payloads",
    );
    expect(
        &kit.typed(
            "auditor",
            "cluster backup backup --payloads --keys other-keys",
        ),
        1,
        "does not hold the keys",
    );
    for file in files(&root.join("backup")) {
        assert!(
            !String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("private prompt"),
            "{}",
            file.display()
        );
        assert_eq!(
            std::os::unix::fs::MetadataExt::mode(&file.metadata().unwrap()) & 0o077,
            0,
            "{}",
            file.display()
        );
    }
    assert!(
        std::process::Command::new("cp")
            .current_dir(root)
            .args(["-r", "backup", "old-copy"])
            .status()
            .unwrap()
            .success()
    );
    expect(&rehearse("old-copy"), 0, "2 payloads are restored");

    expect(
        &kit.typed(
            "admin",
            &format!("payload erase --tenant {TENANT} --person u-1 --ground asked {REGISTRARS}"),
        ),
        0,
        "",
    );
    expect(&update(), 0, "0 added, 2 destroyed");
    for backup in ["backup", "old-copy"] {
        expect(&rehearse(backup), 0, "0 payloads are restored");
    }
    fs::remove_dir_all(root.join("old-copy/segments")).unwrap();
    expect(&rehearse("old-copy"), 1, "is damaged or missing");
    assert!(!fs::read_dir(root).unwrap().any(|file| {
        file.unwrap()
            .file_name()
            .to_string_lossy()
            .contains("rehearsal")
    }));
}
