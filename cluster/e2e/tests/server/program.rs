//! The program `proofline-cluster` as people run it: what it says, how it ends, and what it leaves.

use std::{
    ffi::OsStr,
    fs,
    net::{SocketAddr, TcpListener},
    path::{Path, PathBuf},
    process::Stdio,
    sync::{LazyLock, Mutex},
    time::Duration,
};

use proofline_cluster::{Binaries, Port};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
};

static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
    Binaries::beside_current()
        .unwrap()
        .path("proofline-cluster")
});
/// The demo with its sample takes 100 seconds on a slow machine beside a compiler.
const IN_TIME: Duration = Duration::from_secs(480);

/// Returns the processes whose command line names a directory.
pub(crate) fn processes_of(directory: &Path) -> Vec<u32> {
    let name = directory.as_os_str().as_encoded_bytes();
    let is_of = |process: &u32| {
        let line = fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
        line.windows(name.len()).any(|part| part == name)
    };
    let all = fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.unwrap().file_name().to_str()?.parse().ok());
    all.filter(is_of).collect()
}

pub(crate) fn printed<'a>(said: &'a str, part: &str) -> &'a str {
    said.lines()
        .find(|line| line.contains(part))
        .expect("the command is printed")
}

/// Where the program keeps what is temporary, and its cluster. Whatever still runs there ends with
/// it.
pub(crate) struct Place {
    pub(crate) root: TempDir,
    /// The ports of its nodes, which another test could otherwise draw while they are stopped.
    ports: Mutex<Vec<Port>>,
}

/// Returns the addresses in the configurations of all nodes under a directory.
fn node_addresses(directory: &Path) -> Vec<SocketAddr> {
    let addresses = |path: PathBuf| {
        if path.extension() == Some(OsStr::new("toml"))
            && path
                .file_name()
                .unwrap()
                .as_encoded_bytes()
                .starts_with(b"node-")
        {
            return fs::read_to_string(path)
                .unwrap()
                .split('"')
                .filter_map(|value| value.parse().ok())
                .collect();
        }
        node_addresses(&path)
    };
    fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| !path.is_symlink())
        .flat_map(addresses)
        .collect()
}

impl Place {
    pub(crate) fn new() -> Self {
        Self {
            root: tempfile::tempdir().unwrap(),
            ports: Mutex::default(),
        }
    }

    /// The default directory of a cluster.
    fn cluster(&self) -> PathBuf {
        self.root.path().join("proofline/cluster")
    }

    fn keep_ports(&self) {
        self.ports.lock().unwrap().extend(
            node_addresses(self.root.path())
                .into_iter()
                .filter_map(Port::keep),
        );
    }

    /// Runs the program to its end, and returns its exit code and what it said.
    pub(crate) async fn run(&self, arguments: &[&str]) -> (Option<i32>, String) {
        self.keep_ports();
        let mut command = Command::new(&*PROGRAM);
        command
            .current_dir(self.root.path())
            .args(arguments)
            .env("TMPDIR", self.root.path())
            .env("XDG_STATE_HOME", self.root.path())
            .kill_on_drop(true);
        let output = tokio::time::timeout(IN_TIME, command.output())
            .await
            .expect("the program ends")
            .unwrap();
        let said =
            String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        (output.status.code(), said.into_owned())
    }

    /// Pastes a command into a shell, and returns its output and its errors.
    pub(crate) async fn typed(&self, line: &str) -> (String, String) {
        self.keep_ports();
        let programs = [
            PROGRAM.parent().unwrap(),
            Path::new("/usr/bin"),
            Path::new("/bin"),
        ];
        let mut shell = Command::new("sh");
        shell
            .arg("-c")
            .arg(line)
            .env("PATH", std::env::join_paths(programs).unwrap())
            .env("HOME", self.root.path());
        shell.stdin(Stdio::null()).kill_on_drop(true);
        let done = tokio::time::timeout(IN_TIME, shell.output())
            .await
            .expect("the command ends")
            .unwrap();
        let texts = [done.stdout, done.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
        assert!(done.status.success(), "{line}: {texts:?}");
        texts.into()
    }

    /// Starts one node with its relay, and pastes the printed command that records an event.
    /// Returns what `up` said.
    async fn up_and_record(&self) -> String {
        let (code, said) = self.run(&["up", "--nodes", "1"]).await;
        assert_eq!(code, Some(0), "{said}");
        self.record(&said).await;
        said
    }

    async fn record(&self, said: &str) {
        let (recorded, _) = self.typed(printed(said, "curl ")).await;
        assert!(recorded.starts_with("{\"ids\":[\""), "{recorded}");
    }

    fn relay_address(&self) -> SocketAddr {
        fs::read_to_string(self.cluster().join("relay/address"))
            .unwrap()
            .parse()
            .unwrap()
    }

    /// Pastes the commands that `up` printed: one records a first event, one puts the shipped rules
    /// in force.
    async fn type_what_is_printed(&self, said: &str) {
        self.record(said).await;
        let (_, told) = self.typed(printed(said, "rules activate")).await;
        assert!(told.contains("judged, each by itself"), "{told}");
        let profile = self.cluster().join("clients/admin.toml");
        let (rules, _) = self
            .typed(&format!(
                "proofline --profile '{}' rules show",
                profile.display()
            ))
            .await;
        assert!(
            rules.contains("D01-admin-at-night") && rules.contains("code-ask-first"),
            "both packs are in force: {rules}"
        );
    }

    /// Runs a command on the cluster here, and checks how it ends and that it says these words.
    async fn expect(&self, arguments: &[&str], code: i32, words: &[&str]) {
        let (ended, said) = self.run(arguments).await;
        assert_eq!(ended, Some(code), "{arguments:?}: {said}");
        for part in words {
            assert!(
                said.contains(part),
                "{arguments:?} does not say {part:?}: {said}"
            );
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        for process in processes_of(self.root.path()) {
            drop(
                std::process::Command::new("kill")
                    .args(["-KILL", &process.to_string()])
                    .status(),
            );
        }
    }
}

#[tokio::test]
async fn demo_runs_and_leaves_only_evidence() {
    let place = Place::new();
    let promised = [
        "leads, and any one of the three may fail",
        "--- kill -9: node-",
        "later by the other two ---",
        "DENY   the helper wants to send the records to a paste site   [agent-unregistered, \
         helper-sends-out]",
        "the killed node is back",
        "DENY   the helper tries to send them once more   [agent-unregistered, contained, \
         helper-sends-out]",
        "Dana (00u7f3k2) -> build-fixer -> db-helper (registered by nobody) -> paste.example",
        "reached   file:///ci/build-4711.log, postgres://prod/customers: 48,112 customer records",
        "sent out  nothing: 2 of 2 attempts were denied",
        "VERIFIED, complete: ",
        "PROVEN WRONG",
        "The files are in proofline-demo.",
    ];
    // A second run writes the newer files.
    for _ in 0..2 {
        let (code, said) = place.run(&["demo"]).await;
        assert_eq!(code, Some(0), "{said}");
        let mut rest = said.as_str();
        for line in promised {
            rest = rest
                .split_once(line)
                .unwrap_or_else(|| panic!("{line:?} is missing, or out of order:\n{said}"))
                .1;
        }
        assert!(
            said.lines()
                .all(|line| line.chars().count() <= 130 || line.contains(" --policy ")),
            "{said}"
        );
        // The command that it ends with, as typed.
        let typed = said
            .lines()
            .find(|line| line.contains(" --policy "))
            .unwrap();
        let (verified, _) = place
            .typed(&format!(
                "cd '{}' && {}",
                place.root.path().display(),
                typed.trim()
            ))
            .await;
        assert!(verified.contains("VERIFIED"), "{verified}");
    }
    assert_eq!(processes_of(place.root.path()), [0_u32; 0], "nodes run on");
    let left: Vec<_> = fs::read_dir(place.root.path())
        .unwrap()
        .map(|it| it.unwrap().file_name())
        .collect();
    assert_eq!(left, ["proofline-demo"]);
    let files: std::collections::BTreeSet<_> =
        fs::read_dir(place.root.path().join("proofline-demo"))
            .unwrap()
            .map(|it| it.unwrap().file_name().into_string().unwrap())
            .collect();
    let expected = [
        "db-helper.session-evidence",
        "forged.session-evidence",
        "incident.evidence.zip",
        "policy.txt",
        "report.html",
    ];
    assert!(files.iter().eq(expected), "{files:?}");
}

fn said_by(program: &str, arguments: &[&OsStr]) -> String {
    let output = std::process::Command::new(Binaries::beside_current().unwrap().path(program))
        .args(arguments)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn interrupted_demo_leaves_nothing() {
    for (signal, code) in [("-TERM", 143), ("-INT", 130), ("-HUP", 129)] {
        let place = Place::new();
        let mut command = Command::new(&*PROGRAM);
        command
            .current_dir(place.root.path())
            .arg("demo")
            .env("TMPDIR", place.root.path())
            .stdout(Stdio::piped())
            .kill_on_drop(true);
        let mut demo = command.spawn().unwrap();
        let mut lines = BufReader::new(demo.stdout.take().unwrap()).lines();
        let begun = async {
            while !lines
                .next_line()
                .await
                .unwrap()
                .expect("it goes on")
                .contains("any one of the three may fail")
            {}
        };
        tokio::time::timeout(IN_TIME, begun)
            .await
            .expect("nodes are up");
        assert_eq!(processes_of(place.root.path()).len(), 3);
        assert!(
            Command::new("kill")
                .args([signal, &demo.id().unwrap().to_string()])
                .status()
                .await
                .unwrap()
                .success()
        );
        let ended = tokio::time::timeout(IN_TIME, demo.wait())
            .await
            .expect("it ends")
            .unwrap();
        assert_eq!(ended.code(), Some(code), "{signal}");
        assert_eq!(
            processes_of(place.root.path()),
            [0_u32; 0],
            "nodes run on after {signal}"
        );
        assert!(
            fs::read_dir(place.root.path()).unwrap().next().is_none(),
            "files are left after {signal}"
        );
    }
}

#[tokio::test]
async fn cluster_reports_status_until_stopped() {
    let place = Place::new();
    place
        .expect(&["status"], 1, &["there is no cluster in"])
        .await;
    place
        .expect(&["down"], 1, &["there is no cluster in"])
        .await;
    let (code, said) = place.run(&["up", "--nodes", "3"]).await;
    assert!(
        code == Some(0)
            && said.contains("3 nodes are ready")
            && said.contains("proofline cluster status"),
        "{said}"
    );
    place.type_what_is_printed(&said).await;
    assert_eq!(
        processes_of(&place.cluster()).len(),
        4,
        "the nodes and the relay outlive the program that started them"
    );
    place.expect(&["up"], 1, &["is running already"]).await;

    let relay = std::fs::read_to_string(place.cluster().join("relay-process")).unwrap();
    proofline_cluster::terminate(relay.parse().unwrap()).unwrap();
    proofline_kit::eventually("the relay has ended", async || {
        processes_of(&place.cluster()).len() == 3
    })
    .await;
    place
        .expect(&["status"], 7, &["The relay does not run"])
        .await;
    place.expect(&["up"], 0, &["3 nodes are ready"]).await;
    assert_eq!(processes_of(&place.cluster()).len(), 4);

    // A node counts a peer that started after it from its next probe on.
    let has_a_spare = async || place.run(&["status"]).await.1.contains("may lose 1 more");
    proofline_kit::eventually("all nodes reach each other", has_a_spare).await;
    place
        .expect(
            &["status"],
            0,
            &[
                "leader: node-",
                "may lose 1 more",
                "node-1",
                "node-2",
                "node-3",
            ],
        )
        .await;

    let version = said_by("proofline-node", &["--version".as_ref()]);
    let version = version.trim().trim_start_matches("proofline-node ");
    // `make` names the commit for the build and for the tests.
    let expected = std::env::var("PROOFLINE_VERSION");
    assert_eq!(
        version,
        expected.as_deref().unwrap_or(env!("CARGO_PKG_VERSION"))
    );
    let status = said_by(
        "proofline",
        &[
            "cluster".as_ref(),
            "status".as_ref(),
            "--profile".as_ref(),
            place.cluster().join("clients/admin.toml").as_ref(),
        ],
    );
    assert_eq!(status.matches(version).count(), 3, "{status}");

    place.expect(&["down"], 0, &["3 nodes stopped"]).await;
    assert_eq!(processes_of(&place.cluster()), [0_u32; 0]);
    place
        .expect(
            &["status"],
            7,
            &["0 of 3 processes run, and no node answers"],
        )
        .await;
    place.expect(&["down"], 0, &["0 nodes stopped"]).await;

    place
        .expect(&["up"], 0, &["again", "3 nodes are ready"])
        .await;
    proofline_kit::eventually("all nodes reach each other", has_a_spare).await;
    place
        .expect(&["down", "--remove"], 0, &["3 nodes stopped", "removed"])
        .await;
    assert!(!place.cluster().exists() && processes_of(&place.cluster()).is_empty());
}

#[tokio::test]
async fn dead_node_is_named_and_cluster_degraded() {
    let place = Place::new();
    place.expect(&["up"], 0, &["3 nodes are ready"]).await;
    let (_, before) = place.run(&["status"]).await;
    let leads = (1..=3)
        .find(|id| before.contains(&format!("leader: node-{id} ")))
        .expect("somebody leads");
    let victim = leads % 3 + 1;
    let processes = fs::read_to_string(place.cluster().join("processes")).unwrap();
    let process = processes.lines().nth(victim - 1).unwrap();
    assert!(
        std::process::Command::new("kill")
            .args(["-KILL", process])
            .status()
            .unwrap()
            .success()
    );
    let (code, said) = place.run(&["status"]).await;
    assert_eq!(code, Some(7), "{said}");
    let line = said
        .lines()
        .find(|line| line.trim_start().starts_with(&format!("node-{victim} ")))
        .unwrap();
    assert!(
        line.contains("does not answer") && said.contains("may lose 0 more"),
        "{said}"
    );
    assert_eq!(
        said.matches("does not answer").count(),
        1,
        "the other two do: {said}"
    );
    place.expect(&["down"], 0, &["2 nodes stopped"]).await;
}

#[tokio::test]
async fn concurrent_clusters_get_separate_relays() {
    let places = [(); 3].map(|()| Place::new());
    futures::future::join_all(places.iter().map(Place::up_and_record)).await;
    let addresses: std::collections::BTreeSet<_> =
        places.iter().map(Place::relay_address).collect();
    assert_eq!(addresses.len(), places.len(), "{addresses:?}");
}

#[tokio::test]
async fn relay_reuses_its_address_unless_taken() {
    let place = Place::new();
    place.up_and_record().await;
    place.expect(&["down"], 0, &[]).await;

    let (chosen, config) = (
        Port::any().unwrap().address(),
        place.cluster().join("relay/relay.toml"),
    );
    fs::write(
        &config,
        fs::read_to_string(&config)
            .unwrap()
            .replace(&place.relay_address().to_string(), &chosen.to_string()),
    )
    .unwrap();
    place.up_and_record().await;
    assert_eq!(place.relay_address(), chosen);
    place.expect(&["down"], 0, &[]).await;

    let _stranger = TcpListener::bind(chosen).unwrap();
    let said = place.up_and_record().await;
    assert!(
        said.contains(&format!("{chosen} is taken")) && place.relay_address() != chosen,
        "{said}"
    );
    assert!(
        said.contains(&format!(
            "export PROOFLINE_RELAY=http://{}\n",
            place.relay_address()
        )),
        "{said}"
    );
}

#[tokio::test]
async fn orphaned_relay_is_replaced() {
    let place = Place::new();
    place.up_and_record().await;
    // `down` stops what this file names.
    let (recorded, aside) = (
        place.cluster().join("relay-process"),
        place.root.path().join("aside"),
    );
    fs::rename(&recorded, &aside).unwrap();
    place.expect(&["down"], 0, &["1 node stopped"]).await;
    fs::rename(&aside, &recorded).unwrap();
    assert_eq!(processes_of(&place.cluster()).len(), 1, "the relay runs on");
    assert!(
        place.ports.lock().unwrap().len() >= 2,
        "the stopped node keeps its ports for clients and peers"
    );

    place.up_and_record().await;
    place.expect(&["down"], 0, &["1 node stopped"]).await;
    assert_eq!(processes_of(&place.cluster()), [0_u32; 0]);
}
