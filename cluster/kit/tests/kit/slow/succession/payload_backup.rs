//! A backup has every payload that the log commits to, or says which it lacks. An erasure reaches
//! all its copies.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
    time::Duration,
};

use proofline_backup::payloads::{KeyFile, SegmentName};
use proofline_client::PayloadUpload;
use proofline_cluster::TENANT;
use proofline_kit::{
    Collector, Kit, REGISTRARS,
    batches::{append_drafts, call, erase, for_tenant, upload},
    expect, files,
    payloads::holds,
    prelude::*,
    succession::Damage,
};

const PAYLOADS_MISSING: i32 = 18;
const DAY: Duration = Duration::from_hours(24);

struct PayloadBackup {
    kit: Kit,
    gateway: Collector,
    uploads: Vec<PayloadUpload>,
}

impl PayloadBackup {
    async fn start() -> Self {
        let kit = Kit::start();
        Self {
            gateway: kit.collector("gateway").await,
            kit,
            uploads: Vec::new(),
        }
    }

    /// Stores three payloads of a person.
    async fn add(&mut self, person: &str) {
        let of_person = |number| {
            let (mut event, content) =
                call(person, "search", format!("question {number} of {person}"));
            person.clone_into(
                &mut event
                    .attribution
                    .as_mut()
                    .unwrap()
                    .initiator
                    .as_mut()
                    .unwrap()
                    .subject,
            );
            (event, content)
        };
        let uploads = append_drafts(
            &self.kit,
            &mut self.gateway,
            (0..3).map(of_person).collect(),
            &[0],
        )
        .await;
        assert_eq!(upload(&self.kit, 0, &uploads).await, [None; 3]);
        self.uploads.extend(uploads);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.kit.plan().root.join(name)
    }

    /// Runs within this process, so by the kit's clock.
    fn update(&self) -> String {
        let (backup, keys) = (self.kit.path("backup"), self.kit.path("keys"));
        let output = self.kit.proofline_as(
            "auditor",
            &[
                "cluster",
                "backup",
                &backup,
                "--payloads",
                "--keys",
                &keys,
                "--reread",
                "all",
            ],
        );
        assert_eq!(output.exit_code, 0, "{output:?}");
        output.stdout
    }

    fn check(&self) -> Output {
        self.kit
            .typed("auditor", "cluster backup backup --check --keys keys")
    }

    fn rehearse(&self, backup: &str) -> Output {
        self.kit.recover(&format!(
            "rehearse --backup {backup} --payload-keys keys --temp-dir ."
        ))
    }

    fn copy_to(&self, name: &str) {
        assert!(
            Command::new("cp")
                .arg("-r")
                .arg(self.path("backup"))
                .arg(self.path(name))
                .status()
                .unwrap()
                .success()
        );
    }

    fn key_files(&self) -> Vec<KeyFile> {
        let keys = self.path("keys");
        SegmentName::all_in(&keys)
            .unwrap()
            .iter()
            .map(|segment| segment.read_keys(&keys).unwrap().unwrap())
            .collect()
    }

    /// Tries every key on every sealed file of a copy, and returns the entries whose payloads open.
    fn decryptable(&self, copy: &str) -> Vec<u64> {
        let sealed: Vec<_> = with_extension(&self.path(copy), "sealed")
            .iter()
            .map(|file| fs::read(file).unwrap())
            .collect();
        let mut opened = Vec::new();
        for keys in self.key_files() {
            opened.extend(
                keys.records()
                    .flat_map(|key| sealed.iter().filter_map(|file| key.open(file)))
                    .map(|payload| payload.index),
            );
        }
        opened.sort_unstable();
        opened
    }

    /// Returns the key of each payload, from the layout in the format reference.
    fn raw_key(&self, index: u64) -> Vec<u8> {
        let records: Vec<u8> = with_extension(&self.path("keys"), "key")
            .iter()
            .flat_map(|file| fs::read(file).unwrap())
            .collect();
        records
            .chunks(88)
            .find(|record| record[..8] == index.to_be_bytes())
            .unwrap()[52..84]
            .to_vec()
    }

    fn has_anywhere(&self, bytes: &[u8]) -> bool {
        let all = ["keys", "backup", "yesterday"]
            .into_iter()
            .flat_map(|name| files(&self.path(name)));
        all.into_iter().any(|file| {
            fs::read(file)
                .unwrap()
                .windows(bytes.len())
                .any(|window| window == bytes)
        })
    }
}

fn with_extension(under: &Path, extension: &str) -> Vec<PathBuf> {
    files(under)
        .into_iter()
        .filter(|file| file.extension().is_some_and(|found| found == extension))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn old_copy_restores_all_but_erased_payloads() {
    let mut backup = PayloadBackup::start().await;
    backup.add("ann").await;
    backup.add("ben").await;
    backup.update();
    backup.copy_to("yesterday");

    let mut indexes: Vec<_> = backup.uploads.iter().map(|upload| upload.index).collect();
    assert_eq!(backup.decryptable("yesterday"), indexes);
    let erased = indexes.remove(1);
    let key = backup.raw_key(erased);
    assert!(backup.has_anywhere(&key));

    // As a run leaves it that is killed before it renames a key file.
    fs::copy(
        &with_extension(&backup.path("keys"), "key")[0],
        backup.path("keys/.segment-9-0.key.0.part"),
    )
    .unwrap();
    backup.add("cid").await;
    erase(&backup.kit, &format!("--entry {erased}"));
    assert!(backup.update().contains("3 added, 1 destroyed"));

    assert_eq!(backup.decryptable("yesterday"), indexes);
    assert!(!backup.has_anywhere(&key));
    expect(
        &backup.rehearse("yesterday"),
        0,
        "5 payloads are restored; 1 are erased or expired",
    );
    expect(
        &backup.rehearse("backup"),
        0,
        "8 payloads are restored; 1 are erased or expired",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_destroyed_on_expiry_not_clock_jump() {
    let mut backup = PayloadBackup::start().await;
    backup.kit.sign_as_registrars(&[
        "payload",
        "retention",
        "set",
        "30",
        "--tenant",
        TENANT,
        "--reason",
        "law",
    ]);
    backup.add("ann").await;
    backup.update();
    backup.copy_to("yesterday");

    backup.kit.restart_ahead(45 * DAY);
    backup.add("ben").await;
    assert!(backup.update().contains("3 added, 0 destroyed"));
    assert_eq!(backup.decryptable("yesterday").len(), 3);

    // Nobody has corrected the clock in time.
    backup.kit.advance(4 * DAY);
    holds(&backup.kit, 0, 3).await;
    assert!(backup.update().contains("0 added, 3 destroyed"));
    assert_eq!(backup.decryptable("yesterday"), [0; 0]);
    assert_eq!(backup.decryptable("backup").len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_is_detected_counted_and_repaired() {
    let mut backup = PayloadBackup::start().await;
    for person in ["ann", "ben"] {
        backup.add(person).await;
        backup.update();
    }

    for (directory, extension) in [("backup", "sealed"), ("keys", "key")] {
        for (damage, restored) in [
            (Damage::Removed, 3),
            (Damage::Truncated, 4),
            (Damage::MiddleBit, 5),
        ] {
            let mut whole = with_extension(&backup.path(directory), extension);
            whole.sort_by_key(|file| file.metadata().unwrap().len());
            let (file, of_three) = (
                whole.last().unwrap(),
                backup
                    .key_files()
                    .iter()
                    .all(|keys| keys.live().count() == 3),
            );
            damage.apply(file);

            assert!(
                matches!(backup.check().status.code(), Some(3 | 4)),
                "{extension} {damage:?}"
            );
            let saved = if of_three {
                format!("{restored} payloads are restored")
            } else {
                "MISSING".to_owned()
            };
            expect(&backup.rehearse("backup"), PAYLOADS_MISSING, &saved);

            backup.update();
            expect(&backup.check(), 0, "6 decrypted, 0 lacking");
        }
    }

    for damage in [Damage::Removed, Damage::MiddleBit] {
        damage.apply(&backup.path("backup/payloads/inventory"));
        assert!(
            matches!(backup.check().status.code(), Some(3 | 4)),
            "{damage:?}"
        );
        expect(&backup.rehearse("backup"), 0, "6 payloads are restored");
        backup.update();
        expect(&backup.check(), 0, "6 decrypted, 0 lacking");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn erasure_destroys_key_despite_damaged_file() {
    let mut backup = PayloadBackup::start().await;
    backup.add("ann").await;
    backup.update();
    backup.copy_to("yesterday");

    Damage::Truncated.apply(&with_extension(&backup.path("backup"), "sealed")[0]);
    erase(&backup.kit, &format!("--entry {}", backup.uploads[2].index));
    backup.update();
    assert_eq!(
        backup.decryptable("yesterday"),
        [backup.uploads[0].index, backup.uploads[1].index]
    );
    expect(&backup.check(), 0, "2 decrypted, 0 lacking");
}

/// Each person's session has another combination of hold, erasure and age. The truth is in the table.
#[tokio::test(flavor = "multi_thread")]
async fn keys_go_exactly_with_erasures_and_expiries_that_no_hold_stops() {
    let mut backup = PayloadBackup::start().await;
    let is_kept = [
        ("held", true),
        ("released", false),
        ("contained", true),
        ("erased-but-held", true),
        ("expired", false),
        ("erased", false),
        ("recent", true),
    ];
    let run = |kit: &Kit, line: &str, operators: &[&str]| {
        let signers: Vec<_> = operators
            .iter()
            .map(|name| format!("--signer={}", kit.signer(name)))
            .collect();
        let words: Vec<_> = line
            .split(' ')
            .chain(signers.iter().map(String::as_str))
            .collect();
        kit.proofline(&words).exit_code
    };
    let registrars = ["alice", "bob"];
    assert_eq!(
        run(
            &backup.kit,
            "payload retention set 30 --tenant acme --reason law",
            &registrars
        ),
        0
    );
    for (person, _) in &is_kept[..5] {
        backup.add(person).await;
    }

    // The containment places hold 1.
    assert_eq!(
        run(
            &backup.kit,
            "contain suspend contained --tenant acme --reason x",
            &["rita"]
        ),
        0
    );
    for session in ["held", "released", "erased-but-held"] {
        let line =
            format!("payload hold place session {session} --tenant acme --matter x --authority y");
        assert_eq!(run(&backup.kit, &line, &["rita"]), 0);
    }
    assert_eq!(
        run(
            &backup.kit,
            "payload hold release 3 --reason over",
            &["rita", "sam"]
        ),
        0
    );

    backup.kit.advance(20 * DAY);
    for (person, _) in &is_kept[5..] {
        backup.add(person).await;
    }
    assert!(backup.update().contains("21 added, 0 destroyed"));
    backup.copy_to("yesterday");

    backup.kit.end_log();
    for session in ["erased", "erased-but-held"] {
        let line = format!("payload erase --session {session} --tenant acme --ground secret");
        run(&backup.kit, &line, &registrars);
    }
    assert!(backup.update().contains("0 added, 3 destroyed"));

    backup.kit.advance(15 * DAY);
    assert_eq!(
        run(
            &backup.kit,
            "payload retention set 31 --tenant acme --reason law",
            &registrars
        ),
        0
    );
    holds(&backup.kit, 0, 12).await;
    assert!(backup.update().contains("0 added, 6 destroyed"));

    let of_person = backup.uploads.chunks(3).zip(is_kept);
    let kept: Vec<_> = of_person
        .filter(|(_, (_, is_kept))| *is_kept)
        .flat_map(|(uploads, _)| uploads.iter().map(|upload| upload.index))
        .collect();
    assert_eq!(backup.decryptable("yesterday"), kept);
}

#[tokio::test(flavor = "multi_thread")]
async fn run_reads_old_entries_only_if_it_cannot_trust_its_summary() {
    let mut backup = PayloadBackup::start().await;
    let (address, keys) = (backup.kit.path("backup"), backup.kit.path("keys"));
    let summary = backup.path("keys/history-summary");

    // Returns the bytes of entries that the run which destroys a person's keys reads.
    let erase_and_run = |backup: &PayloadBackup, person: &str| -> u64 {
        let erasure = ["payload", "erase", "--session", person, "--ground", "test"];
        backup
            .kit
            .sign_as_registrars(&[&erasure[..], &["--tenant", TENANT]].concat());

        let run = backup
            .kit
            .json(&["cluster", "backup", &address, "--payloads", "--keys", &keys]);
        assert_eq!(run["payloads"]["destroyed"], "3", "{run}");
        run["payloads"]["read_segment_bytes"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()
    };

    for person in ["first", "second", "third", "fourth"] {
        backup.add(person).await;
    }
    backup.update();
    for number in 0..40 {
        backup.add(&format!("kept-{number}")).await;
    }
    backup.kit.end_log();
    backup.update();

    let whole = erase_and_run(&backup, "first");
    let older = fs::read(&summary).unwrap();
    let routine = erase_and_run(&backup, "second");
    assert!(routine < whole / 2, "{routine} of {whole}");

    // As after runs of a release that keeps no summary.
    backup.kit.end_log();
    fs::write(&summary, &older).unwrap();
    assert!(erase_and_run(&backup, "third") < whole / 2);

    let mut damaged = older;
    *damaged.last_mut().unwrap() ^= 1;
    fs::write(&summary, damaged).unwrap();
    assert!(erase_and_run(&backup, "fourth") > whole);
    assert_eq!(backup.decryptable("backup").len(), 120);
}

#[tokio::test(flavor = "multi_thread")]
async fn order_that_waited_reaches_the_backup_and_spares_later_payloads() {
    let mut backup = PayloadBackup::start().await;
    backup.add("ann").await;
    let suspend = ["contain", "suspend", "ann", "--reason", "a test"];
    backup.kit.sign("rita", &suspend);
    let erase = format!("payload erase --person ann --ground request {REGISTRARS}");
    expect(&for_tenant(&backup.kit, "admin", &erase), 1, "hold 1");
    backup.add("ann").await;
    backup.update();
    let indexes: Vec<_> = backup.uploads.iter().map(|upload| upload.index).collect();
    assert_eq!(backup.decryptable("backup"), indexes);

    let release = ["contain", "release", "1", "--reason", "harmless"];
    let second = ["--signer", &backup.kit.signer("sam")];
    backup.kit.sign("rita", &[&release[..], &second].concat());
    backup.update();
    assert_eq!(backup.decryptable("backup"), indexes[3..]);
    expect(&backup.rehearse("backup"), 0, "");
}

#[tokio::test]
async fn erasure_and_expiry_reach_payloads_whose_turn_is_far() {
    let mut backup = PayloadBackup::start().await;
    for session in ["a", "b", "c", "d"] {
        let drafts = (0..600).map(|number| call(session, "search", format!("{number}")));
        let uploads = append_drafts(&backup.kit, &mut backup.gateway, drafts.collect(), &[0]).await;
        assert!(
            upload(&backup.kit, 0, &uploads)
                .await
                .iter()
                .all(Option::is_none)
        );
    }
    let live = |backup: &PayloadBackup| {
        backup.update();
        backup
            .key_files()
            .iter()
            .map(|it| it.live().count())
            .sum::<usize>()
    };
    assert_eq!([live(&backup), live(&backup)], [2_400; 2]);

    // The turn has come to the second thousand.
    erase(&backup.kit, "--session a");
    assert_eq!(live(&backup), 1_800);

    let retention = format!("payload retention set 1 --reason test {REGISTRARS}");
    expect(&for_tenant(&backup.kit, "admin", &retention), 0, "");
    assert_eq!(live(&backup), 1_800);
    backup.kit.advance(3 * DAY);
    backup.add("later").await;
    proofline_kit::eventually("the payloads expire", async || live(&backup) < 1_800).await;
    assert_eq!(live(&backup), 3);
}
