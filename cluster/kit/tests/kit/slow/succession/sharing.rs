//! Ended logs in a shared directory: the node's disk stays small, and no fault of the mount loses or
//! hides an entry.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, Output},
    time::Duration,
};

use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{Kit, REGISTRARS, Relay, eventually, expect, prelude::*, program, told};
use serde_json::{Value, json};

const MONTH: Duration = Duration::from_hours(31 * 24);

struct Shelf {
    kit: Kit,
    relay: Relay,
}

impl Shelf {
    fn with(settings: &str) -> Self {
        let mut kit = Kit::start();
        fs::create_dir(kit.path("shared")).unwrap();
        let config = kit.plan().config(&kit.plan().nodes[0]);
        let own = fs::read_to_string(&config).unwrap();
        let shared = kit.path("shared");
        fs::write(
            &config,
            format!("shared_logs = {shared:?}\n{settings}\n{own}"),
        )
        .unwrap();
        kit.restart_ahead(Duration::ZERO);

        let relay = kit.add_relay(RelaySettings {
            lines: "content = \"all\"",
            ..RelaySettings::default()
        });
        Self { kit, relay }
    }

    /// Records a call whose arguments have the text `secret of SESSION`, and returns its entry.
    async fn call(&self, session: &str) -> String {
        let request = json!({
            "session": session, "tool": "lookup", "timeout_ms": 30_000,
            "arguments": { "note": format!("secret of {session}") },
        });
        let answer = self.relay.call("POST", "/v1/ask", &request).await.1;
        assert_eq!(answer["verdict"], "allow", "{answer}");

        let is_found = async || self.found().contains(&session.to_owned());
        eventually("its payload is stored", is_found).await;
        answer["index"].as_str().unwrap().to_owned()
    }

    /// Returns the sessions whose secrets a search finds.
    fn found(&self) -> Vec<String> {
        let line = ["search", "secret of", "--tenant", TENANT, "--output=json"];
        let output = self.kit.proofline(&line);
        let is_incomplete = output.stderr.contains("does not serve an ended log");
        assert_eq!(output.exit_code, if is_incomplete { 4 } else { 0 });

        let result: Value = serde_json::from_str(&output.stdout).unwrap();
        let session = |it: &Value| it["session"].as_str().unwrap().to_owned();
        result["matches"]
            .as_array()
            .unwrap()
            .iter()
            .map(session)
            .collect()
    }

    /// Returns the exit code of the table of calls, and its number of rows.
    fn calls(&self) -> (Option<i32>, usize) {
        let line = format!("log calls --tool lookup --tenant {TENANT} --output json");
        let output = self.kit.typed("auditor", &line);
        let table: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", told(&output)));
        (
            output.status.code(),
            table["calls"].as_array().map_or(0, Vec::len),
        )
    }

    fn back_up(&self) {
        expect(
            &self.kit.typed(
                "auditor",
                "cluster backup backup --payloads --keys keys-of-backup",
            ),
            0,
            "",
        );
    }

    fn recover(&self, line: &str) -> Output {
        let mut command = program("proofline-node");
        command.current_dir(&self.kit.plan().root).arg("recover");
        command.args(line.split(' ')).output().unwrap()
    }

    fn has_own_copy(&self) -> bool {
        Path::new(&self.kit.path("node-1/logs/0")).exists()
    }

    /// Returns the finished copies of all logs.
    fn copies(&self) -> Vec<PathBuf> {
        let children = |path: PathBuf| {
            fs::read_dir(path)
                .into_iter()
                .flatten()
                .map(|it| it.unwrap().path())
        };
        let folders = children(self.kit.path("shared").into()).flat_map(children);
        folders.filter(|it| it.join("done").exists()).collect()
    }

    fn problems(&self) -> String {
        let status = self.kit.typed("admin", "cluster status --output json");
        let status: Value = serde_json::from_slice(&status.stdout).unwrap();
        status["status"]["nodes"][0]["problems"].to_string()
    }

    async fn until_problem(&self, words: &str) {
        eventually(words, async || self.problems().contains(words)).await;
    }

    async fn until_whole(&self, calls: usize) {
        let is_whole =
            async || !self.problems().contains("shared_logs") && self.calls() == (Some(0), calls);
        eventually("every log is served", is_whole).await;
    }

    /// Has the session `old` in log 0, of which only the shared directory has a copy, and `new` in log 1.
    async fn with_a_moved_log() -> Self {
        let shelf = Self::with("delete_own_copies = true");
        shelf.call("old").await;
        shelf.kit.end_log();
        shelf.call("new").await;

        eventually("it is shared", async || shelf.copies().len() == 1).await;
        assert!(shelf.has_own_copy(), "no backup has it");
        shelf.back_up();
        eventually("it is deleted", async || !shelf.has_own_copy()).await;
        shelf
    }
}

fn largest_table(copy: &Path) -> PathBuf {
    let files = fs::read_dir(copy).unwrap().map(|it| it.unwrap().path());
    let tables = files.filter(|it| it.extension().is_some_and(|it| it == "sst"));
    tables
        .max_by_key(|it| it.metadata().unwrap().len())
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_empty_or_damaged_mount_is_named_and_stops_no_verdict() {
    let mut shelf = Shelf::with_a_moved_log().await;
    let (shared, away) = (shelf.kit.path("shared"), shelf.kit.path("away"));
    shelf.until_whole(2).await;
    expect(&shelf.kit.typed("auditor", "evidence replay"), 0, "");

    fs::rename(&shared, &away).unwrap();
    shelf.until_problem("mount it").await;
    shelf.kit.restart_ahead(Duration::ZERO);
    shelf.call("meanwhile").await;
    assert_eq!(shelf.calls(), (Some(4), 2));
    assert_eq!(shelf.found(), ["meanwhile", "new", "old"]);

    // Without a name, a reader of one tenant gets no proof, and still learns what is missing.
    shelf.kit.plan().add_client("tenant").unwrap();
    let reader = proofline_cluster::spiffe("tenant");
    shelf
        .kit
        .sign("alice", &["access", "role", "grant", &reader, "auditor"]);
    for reader in ["auditor", "tenant"] {
        let table = shelf
            .kit
            .typed(reader, &format!("log calls --tenant {TENANT}"));
        expect(&table, 4, "2 calls");
        expect(&table, 4, "nobody serves log 0");
    }

    fs::create_dir(&shared).unwrap();
    shelf.until_problem("lacks the file").await;
    fs::rename(&away, &shared).unwrap();
    shelf.until_whole(3).await;
    assert_eq!(shelf.found(), ["meanwhile", "new", "old"]);

    let copy = shelf.copies().remove(0);
    fs::remove_file(largest_table(&copy)).unwrap();
    shelf.kit.restart_ahead(Duration::ZERO);
    shelf.until_problem("recover shared-log").await;
    assert!(!shelf.problems().contains("delete"), "it is the only copy");
    assert_eq!(shelf.calls(), (Some(4), 2));

    let rebuild = "shared-log --log 0 --backup backup --shared-logs shared";
    expect(&shelf.recover(rebuild), 0, "Log 0 is in shared");
    expect(&shelf.recover(rebuild), 0, "nothing was rebuilt");
    shelf.until_problem("delete that folder").await;
    fs::remove_dir_all(copy).unwrap();
    shelf.until_whole(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn intact_copy_returns_after_any_error_of_its_mount() {
    let shelf = Shelf::with_a_moved_log().await;
    let table = largest_table(&shelf.copies().remove(0));
    let (bytes, away) = (fs::read(&table).unwrap(), shelf.kit.path("away"));
    fs::rename(&table, &away).unwrap();

    // The file is missing, cannot be opened, or reads as zeros.
    let faults: [(&dyn Fn(), _); 3] = [
        (&|| (), "keep that folder"),
        (&|| symlink(&table, &table).unwrap(), "repair its mount"),
        (
            &|| fs::write(&table, vec![0; bytes.len()]).unwrap(),
            "keep that folder",
        ),
    ];
    for (inject, advice) in faults {
        inject();
        shelf.kit.advance(MONTH);
        shelf.until_problem(advice).await;
        assert!(!shelf.problems().contains("delete"), "{}", shelf.problems());
        assert_eq!(shelf.calls(), (Some(4), 1));

        fs::rename(&away, &table).unwrap();
        shelf.until_whole(2).await;
        fs::rename(&table, &away).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_returns_after_a_read_of_its_open_files_has_failed() {
    let mut shelf = Shelf::with_a_moved_log().await;
    shelf.kit.restart_ahead(Duration::ZERO);
    let is_open = async || shelf.kit.proofline(&["log", "show", "0"]).exit_code == 0;
    eventually("the log is open", is_open).await;

    let mut tables = proofline_kit::files(&shelf.copies().remove(0));
    tables.retain(|it| it.extension().is_some_and(|it| it == "sst"));
    let contents = Vec::from_iter(tables.iter().map(|it| fs::read(it).unwrap()));
    let overwrite = |with: fn(&[u8]) -> Vec<u8>| {
        for (table, bytes) in tables.iter().zip(&contents) {
            fs::write(table, with(bytes)).unwrap();
        }
    };

    overwrite(|bytes| vec![0; bytes.len()]);
    let query = format!("log query --session old --tenant {TENANT} --timeout 1");
    assert!(!shelf.kit.typed("auditor", &query).status.success());
    shelf.until_problem("keep that folder").await;

    overwrite(<[u8]>::to_vec);
    shelf.until_whole(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn monthly_check_finds_a_flipped_bit_across_restarts() {
    let mut shelf = Shelf::with_a_moved_log().await;
    let checked = shelf.kit.path("node-1/shared-logs-checked");
    eventually("the pass is stored", async || Path::new(&checked).exists()).await;

    let table = largest_table(&shelf.copies().remove(0));
    let mut bytes = fs::read(&table).unwrap();
    bytes[10] ^= 1;
    fs::write(&table, &bytes).unwrap();

    shelf.kit.restart_ahead(MONTH);
    shelf.until_problem("has failed a check").await;
}

/// Makes a file undeletable until it is dropped.
struct Immutable(PathBuf);

impl Immutable {
    fn set(&self, flag: &str) -> bool {
        let status = Command::new("chattr").arg(flag).arg(&self.0).status();
        status.unwrap().success()
    }
}

impl Drop for Immutable {
    fn drop(&mut self) {
        self.set("-i");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn undeletable_unfinished_copy_stops_no_sharing() {
    let mut shelf = Shelf::with("delete_own_copies = true");
    shelf.call("old").await;
    shelf.kit.end_log();
    shelf.call("new").await;
    eventually("it is shared", async || shelf.copies().len() == 1).await;

    // As if the node had been killed before it finished the copy.
    shelf.kit.stop_node();
    let copy = shelf.copies().remove(0);
    fs::remove_file(copy.join("done")).unwrap();
    let table = Immutable(largest_table(&copy));
    assert!(table.set("+i"));
    shelf.kit.start_node();

    shelf.back_up();
    eventually("it is deleted", async || !shelf.has_own_copy()).await;
    shelf.until_whole(2).await;
    assert!(table.0.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn mount_that_fails_before_any_log_has_ended_is_named() {
    let shelf = Shelf::with("delete_own_copies = true");
    let shared = shelf.kit.path("shared");
    let plan = shelf.kit.plan();
    let seen = plan
        .config(&plan.nodes[0])
        .with_file_name(&plan.nodes[0].name)
        .join("shared-logs");
    eventually("the node knows the marker", async || seen.exists()).await;

    fs::rename(&shared, shelf.kit.path("away")).unwrap();
    fs::create_dir(&shared).unwrap();
    shelf.until_problem("lacks the file").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hanging_mount_stops_no_verdict_and_no_containment() {
    let mut shelf = Shelf::with_a_moved_log().await;

    // Opening a named pipe blocks until somebody writes to it.
    let done = shelf.copies().remove(0).join("done");
    let names = fs::read(&done).unwrap();
    fs::remove_file(&done).unwrap();
    assert!(
        Command::new("mkfifo")
            .arg(&done)
            .status()
            .unwrap()
            .success()
    );
    shelf.kit.restart_ahead(Duration::ZERO);

    shelf.call("meanwhile").await;
    shelf
        .kit
        .sign("rita", &["contain", "suspend", "new", "--reason", "test"]);
    shelf.until_problem("does not answer").await;
    assert_eq!(shelf.calls(), (Some(4), 2));

    let pipe = fs::File::options().write(true).open(&done).unwrap();
    fs::remove_file(&done).unwrap();
    fs::write(&done, names).unwrap();
    drop(pipe);
    shelf.until_whole(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_with_a_cut_list_of_files_is_not_finished() {
    let mut shelf = Shelf::with_a_moved_log().await;
    let done = shelf.copies().remove(0).join("done");
    let names = fs::read_to_string(&done).unwrap();

    for kept in [0, names.find('\n').unwrap() + 1] {
        fs::write(&done, &names[..kept]).unwrap();
        shelf.kit.restart_ahead(Duration::ZERO);
        shelf.until_problem("no intact copy").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn own_copy_stays_until_an_intact_one_is_shared() {
    let shelf = Shelf::with("delete_own_copies = true\nlog_end_due_entries = 20");
    for number in 0..5 {
        shelf.call(&format!("s{number}")).await;
    }
    shelf.until_problem("log_end_due").await;
    shelf.kit.end_log();
    assert!(!shelf.problems().contains("log_end_due"));
    eventually("it is shared", async || shelf.copies().len() == 1).await;

    // Only a read of every row finds this.
    let copy = shelf.copies().remove(0);
    let table = largest_table(&copy);
    let mut bytes = fs::read(&table).unwrap();
    bytes[10] ^= 1;
    fs::write(&table, &bytes).unwrap();

    shelf.back_up();
    eventually("it is deleted", async || !shelf.has_own_copy()).await;
    assert_eq!(shelf.copies().len(), 2);
    assert_eq!(fs::read(&table).unwrap(), bytes, "nothing is overwritten");
    shelf.until_problem("delete that folder").await;
    assert!(!shelf.problems().contains("remove the node"));
    assert_eq!(shelf.calls(), (Some(0), 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_of_the_last_log_has_every_payload_that_no_log_erased() {
    let shelf = Shelf::with("");
    let erase = |session: &str| {
        let line = format!(
            "payload erase --session {session} --ground test --tenant {TENANT} {REGISTRARS}"
        );
        expect(&shelf.kit.typed("admin", &line), 0, "");
    };
    for session in ["kept", "held", "erased-first", "erased-last"] {
        shelf.call(session).await;
    }
    shelf
        .kit
        .sign("rita", &["contain", "suspend", "held", "--reason", "test"]);
    shelf.back_up();

    // Runs without payloads leave the keys of the erased ones.
    erase("erased-first");
    shelf.kit.end_log();
    shelf.kit.end_log();
    erase("erased-last");
    let keys = shelf.kit.path("keys-of-backup");
    let copied = Command::new("cp")
        .args(["-r", &keys, &format!("{keys}.old")])
        .status();
    assert!(copied.unwrap().success());
    let payloads = shelf.kit.path("backup/payloads");
    let copied = Command::new("cp")
        .args(["-r", &payloads, &shelf.kit.path("payloads.old")])
        .status();
    assert!(copied.unwrap().success());
    shelf.back_up();
    fs::remove_dir_all(&payloads).unwrap();
    fs::rename(shelf.kit.path("payloads.old"), &payloads).unwrap();
    eventually("both are shared", async || shelf.copies().len() == 2).await;
    assert!(shelf.has_own_copy(), "deletion is off by default");

    let rehearse = "rehearse --backup backup --payload-keys keys-of-backup.old --last-log";
    let without = shelf.recover(rehearse);
    expect(&without, 0, "So are 2 of the ended logs");
    assert!(told(&without).contains("Nobody serves log 0, 1"));

    // With the shared logs, their entries in the backup are not read.
    for log in [0, 1] {
        fs::remove_dir_all(shelf.kit.path(&format!("backup/segments/{log}"))).unwrap();
    }
    let with = shelf.recover(&format!("{rehearse} --shared-logs shared"));
    expect(&with, 0, "So are 2 of the ended logs");
    expect(&shelf.recover(rehearse), 1, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_warns_if_the_shared_directory_is_ahead_or_unreadable() {
    let shelf = Shelf::with("");
    shelf.call("old").await;
    shelf.back_up();
    let rehearse = |shared: &str| {
        shelf.recover(&format!(
            "rehearse --backup backup --payload-keys keys-of-backup --last-log --shared-logs {shared}"
        ))
    };
    let current = rehearse("shared");
    expect(&current, 0, "");
    assert!(!told(&current).contains("continued"), "{}", told(&current));

    shelf.kit.end_log();
    eventually("it is shared", async || shelf.copies().len() == 1).await;
    expect(&rehearse("shared"), 0, "Look for a newer backup");
    expect(&rehearse("unmounted"), 0, "could not check whether");
}
