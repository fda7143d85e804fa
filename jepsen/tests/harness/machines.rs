//! Machines that type the commands of the operator's manual verbatim. Each has its own network and
//! home.
//!
//! All share one working directory, which stands for the files that people carry around.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use proofline_jepsen::network::Port;
use tempfile::TempDir;

use crate::network::TestNetwork;

/// Where each machine stands. A later node may take the place of a lost one.
const PLACES: [&str; 13] = [
    "node-1", "node-2", "node-3", "node-4", "node-5", "node-6", "alice", "bob", "carol", "dave",
    "erin", "gateway", "ann",
];
const WITHIN: Duration = Duration::from_secs(90);
const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// The lines `WHO$ COMMAND` between a heading and the next, with names replaced.
pub(crate) fn section(page: &str, heading: &str, names: &[(&str, &str)]) -> Vec<(String, String)> {
    let page = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap())
        .join(format!("../docs/operating/{page}.md"));
    let page = fs::read_to_string(page).unwrap();
    let text = page.split("\n#").find(|text| {
        text.trim_start_matches(['#', ' '])
            .starts_with(&format!("{heading}\n"))
    });
    let mut text = text
        .unwrap_or_else(|| panic!("no section {heading:?}"))
        .to_owned();
    for (position, (name, _)) in names.iter().enumerate() {
        text = text.replace(name, &format!("<{position}>"));
    }
    for (position, (_, name)) in names.iter().enumerate() {
        text = text.replace(&format!("<{position}>"), name);
    }
    let lines = text
        .lines()
        .filter_map(|line| line.split_once("$ "))
        .filter(|(who, _)| !who.contains(' '));
    let commands: Vec<_> = lines
        .map(|(who, typed)| (who.to_owned(), typed.trim().to_owned()))
        .collect();
    assert!(!commands.is_empty(), "{heading:?} has no commands");
    commands
}

pub(crate) fn comes(mut is_there: impl FnMut() -> bool) -> bool {
    let until = Instant::now() + WITHIN;
    while !is_there() {
        if Instant::now() > until {
            return false;
        }
        std::thread::sleep(LOOK_AGAIN);
    }
    true
}

pub(crate) fn wait_for(what: &str, is_there: impl FnMut() -> bool) {
    assert!(comes(is_there), "{what} did not come");
}

pub(crate) struct Machines {
    net: TestNetwork,
    root: TempDir,
    places: BTreeMap<String, usize>,
    running: BTreeMap<String, Child>,
    /// What the registrars said of each answer, by phone.
    told: BTreeMap<String, String>,
    faketime: PathBuf,
    days: u32,
}

impl Machines {
    pub(crate) fn new() -> Self {
        let libraries = fs::read_dir("/usr/lib")
            .unwrap()
            .map(|folder| folder.unwrap().path().join("faketime/libfaketime.so.1"));
        let faketime = libraries
            .into_iter()
            .find(|path| path.exists())
            .expect("libfaketime is installed by make setup");
        let (net, root) = (
            TestNetwork::with_places(PLACES.len()),
            tempfile::tempdir().unwrap(),
        );
        let places = PLACES
            .iter()
            .map(|name| (*name).to_owned())
            .zip(0..)
            .collect();
        let mut machines = Self {
            net,
            root,
            places,
            running: BTreeMap::new(),
            told: BTreeMap::new(),
            faketime,
            days: 0,
        };
        machines.pass_days(0);
        machines
    }

    /// Moves every clock. The nodes are down meanwhile, because a running one ignores such a step.
    pub(crate) fn pass_days(&mut self, days: u32) {
        let mut nodes = Vec::from_iter(self.running.keys().cloned());
        nodes.retain(|who| who.starts_with("node"));
        nodes.iter().for_each(|node| self.stop(node));

        self.days += days;
        fs::write(self.file("next-clock"), format!("+{}d\n", self.days)).unwrap();
        fs::rename(self.file("next-clock"), self.file("clock")).unwrap();
        // Each running program reads the file once a second.
        std::thread::sleep(if self.running.is_empty() {
            Duration::ZERO
        } else {
            Duration::from_secs(2)
        });

        for node in &nodes {
            self.start(node, "proofline-node run");
        }
    }

    /// Returns a path in the working directory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Returns the directory of a machine's keys.
    pub(crate) fn keys(&self, who: &str) -> PathBuf {
        self.file(&format!("homes/{who}/.config/proofline"))
    }

    /// Gives a new machine the address of another.
    pub(crate) fn place(&mut self, new: &str, old: &str) {
        self.places.insert(new.to_owned(), self.places[old]);
    }

    pub(crate) fn host(&self, who: &str) -> String {
        Port(self.places[who]).address().to_string()
    }

    pub(crate) fn inside<T: Send>(&self, who: &str, work: impl FnOnce() -> T + Send) -> T {
        self.net.namespaces[self.places[who]].inside(work).unwrap()
    }

    /// Starts a command that writes into the file `log`.
    fn spawn(&self, who: &str, typed: &str, log: &str) -> Child {
        let programs = Path::new(env!("CARGO_BIN_EXE_proofline-jepsen"))
            .parent()
            .unwrap();
        // There is no user at the terminal: flags answer its prompts.
        let prompts = [
            "access admit",
            "access command sign",
            "logs sign",
            "logs confirm",
        ];
        let answers = match typed {
            _ if typed.contains("access join answer nodes/") => " --yes".to_owned(),
            _ if typed.contains("access join answer") => {
                format!(" --fingerprint {}", self.told[who])
            }
            _ if prompts.iter().any(|command| typed.contains(command)) => " --yes".to_owned(),
            _ => String::new(),
        };
        let mut command = Command::new("sh");
        command
            .arg("-c")
            .arg(format!("exec {typed}{answers}"))
            .current_dir(self.root.path())
            .env_clear();
        command
            .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
            .env("HOME", self.file(&format!("homes/{who}")))
            .env("USER", who);
        command
            .env("LD_PRELOAD", &self.faketime)
            .env("FAKETIME_TIMESTAMP_FILE", self.file("clock"));
        command
            .env("FAKETIME_CACHE_DURATION", "1")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        if who.starts_with("node") {
            command
                .env("PROOFLINE_DIR", self.keys(who))
                .env("PROOFLINE_CONFIG", self.keys(who).join("node.toml"));
            command
                .env("PROOFLINE_NODE", who)
                .env("PROOFLINE_HOST", self.host(who));
        }
        let log = File::create(self.file(log)).unwrap();
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.inside(who, || command.spawn().unwrap())
    }

    /// Starts the one program that keeps running on a machine.
    pub(crate) fn start(&mut self, who: &str, typed: &str) {
        let child = self.spawn(who, typed, &format!("{who}.log"));
        assert!(self.running.insert(who.to_owned(), child).is_none());
    }

    pub(crate) fn log(&self, who: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.file(&format!("{who}.log"))).unwrap()).into_owned()
    }

    pub(crate) fn is_running(&mut self, who: &str) -> bool {
        self.running
            .get_mut(who)
            .unwrap()
            .try_wait()
            .unwrap()
            .is_none()
    }

    pub(crate) fn stop(&mut self, who: &str) {
        proofline_cluster::terminate(self.running[who].id()).unwrap();
        self.finish(who);
    }

    fn finish(&mut self, who: &str) {
        wait_for(&format!("the end of {who}'s program"), || {
            !self.is_running(who)
        });
        assert!(
            self.running.remove(who).unwrap().wait().unwrap().success(),
            "{who}: {}",
            self.log(who)
        );
    }

    pub(crate) fn lose_disk(&mut self, who: &str) {
        let mut child = self.running.remove(who).unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
        fs::remove_dir_all(self.keys(who)).unwrap();
    }

    /// Returns the exit code, and all that was printed.
    pub(crate) fn attempt(&self, who: &str, typed: &str) -> (i32, String) {
        let code = self
            .spawn(who, typed, "typed.log")
            .wait()
            .unwrap()
            .code()
            .unwrap();
        (code, self.log("typed"))
    }

    pub(crate) fn run(&mut self, who: &str, typed: &str) -> String {
        let (code, said) = self.attempt(who, typed);
        assert_eq!(code, 0, "{who}$ {typed}\n{said}");
        for line in said.lines() {
            if let [name, file, fingerprint] = line.split_whitespace().collect::<Vec<_>>()[..]
                && file.ends_with(".answer")
            {
                self.told.insert(name.to_owned(), fingerprint.to_owned());
            }
        }
        said
    }

    /// Waits until the status is good and contains a text, and returns it.
    pub(crate) fn status_with(&self, text: &str) -> String {
        let until = Instant::now() + WITHIN;
        loop {
            let (code, said) = self.attempt("alice", "proofline cluster status --timeout 3");
            if code == 0 && said.contains(text) {
                return said;
            }
            assert!(Instant::now() < until, "the status lacks {text:?}:\n{said}");
            std::thread::sleep(LOOK_AGAIN);
        }
    }

    /// Types commands, and returns what each printed. One that is the same on every machine counts
    /// once.
    pub(crate) fn type_all(&mut self, commands: &[(String, String)]) -> Vec<String> {
        let mut printed = Vec::new();
        for (who, typed) in commands {
            let machines = match who.as_str() {
                "each-node" => vec!["node-1", "node-2", "node-3"],
                "each-person" => vec!["alice", "bob", "carol"],
                one => vec![one],
            };
            let mut said = String::new();
            for who in machines {
                if typed.ends_with("--start") {
                    self.start(who, typed);
                } else {
                    said = self.run(
                        who,
                        &typed.replace("--person SUBJECT", &format!("--person id-of-{who}")),
                    );
                }
            }
            printed.push(said);
        }
        printed
    }

    /// Founds a ledger with a collector and a reader, and returns the number of commands up to the
    /// first event.
    pub(crate) fn found(&mut self) -> usize {
        let event = r#"{"session": {"session_id": "run-42"}, "attribution": {"initiator": {"kind": "human", "subject": "00u1"},
            "agent": {"agent_id": "billing-01"}}, "action_intent": {"verb": "tool_call", "tool": {"name": "refund"}}}"#;
        fs::write(self.file("event.json"), event).unwrap();
        let page = |heading| section("set-up-a-cluster", heading, &[]);
        let commands = [
            page("Make the keys on the nodes"),
            page("Check the signers"),
            page("A collector, and its first event"),
        ]
        .concat();
        let printed = self.type_all(&commands).concat();
        assert!(
            printed.contains("containment 1 in force") && !printed.contains("warning"),
            "{printed}"
        );
        assert!(
            self.type_all(&section("grant-access", "Somebody who reads", &[]))
                .concat()
                .contains("run-42")
        );
        commands.len()
    }

    /// Replaces a node by the page's commands. The second registrar's stays until the new node is a
    /// member.
    pub(crate) fn replace_node(&mut self, old: u32, new: &str, second: &str) {
        self.stop(&format!("node-{old}"));
        let names = [
            ("node-4", new),
            ("bob", second),
            ("--in-place-of 3", &format!("--in-place-of {old}")),
        ];
        let commands = section("change-members", "Replace a node", &names);
        self.type_all(&commands[..2]);
        self.start(second, &commands[2].1);
        let heard = |log: String| {
            Some(
                log.split_once("(fingerprint ")?
                    .1
                    .split_once(')')?
                    .0
                    .to_owned(),
            )
        };
        wait_for("the answer", || {
            heard(self.log(second)).is_some() || !self.is_running(second)
        });
        self.told.insert(
            new.to_owned(),
            heard(self.log(second)).unwrap_or_else(|| panic!("{}", self.log(second))),
        );

        // The lost node leaves before the new one starts.
        self.status_with("0 of 2 nodes");
        self.type_all(&commands[3..]);
        self.finish(second);
        let status = self.status_with("1 of 3 nodes");
        assert!(
            status.contains(new) && !status.contains(&format!("node-{old} ")),
            "{status}"
        );
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for (who, mut child) in std::mem::take(&mut self.running) {
            let _ = child.kill();
            let _ = child.wait();
            if std::thread::panicking() {
                let log = self.log(&who);
                eprintln!(
                    "--- {who}\n{}",
                    log.lines()
                        .skip(log.lines().count().saturating_sub(6))
                        .collect::<Vec<_>>()
                        .join("\n")
                );
            }
        }
    }
}
