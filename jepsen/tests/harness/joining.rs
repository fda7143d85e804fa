//! Runs the commands of the documentation on joining verbatim. Each machine has its own network.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::{Duration, Instant},
};

use proofline_jepsen::network::Port;
use tempfile::TempDir;

use crate::{alone, network::TestNetwork};

/// Where each machine of the page stands.
const MACHINES: [&str; 8] = ["node-1", "node-2", "node-3", "node-4", "alice", "bob", "gateway", "ann"];
const FIRST_NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
const EVENT: &str = r#"{"session": {"session_id": "run-42"}, "attribution": {"initiator": {"kind": "human", "subject": "00u1"},
    "agent": {"agent_id": "billing-01"}}, "action_intent": {"verb": "tool_call", "tool": {"name": "refund"}}}"#;
const WITHIN: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// A line of the page.
#[derive(Clone, Debug)]
struct PageCommand {
    who: String,
    typed: String,
}

/// The commands below a heading, block by block.
fn blocks(heading: &str) -> Vec<Vec<PageCommand>> {
    let page = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../docs/operating/set-up-a-cluster.md");
    let page = fs::read_to_string(page).unwrap();
    let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap_or_else(|| panic!("no section {heading:?}"));
    let line = |line: &str| line.split_once('$').map(|(who, typed)| PageCommand { who: who.to_owned(), typed: typed.trim().to_owned() });
    let blocks = section.split("```\n").filter(|block| block.lines().next().is_some_and(|first| first.contains("$ ")));
    blocks.map(|block| block.lines().filter_map(line).collect()).collect()
}

struct Machines {
    net: TestNetwork,
    root: TempDir,
    running: BTreeMap<String, Child>,
    /// What the registrars said of each answer, by phone.
    told: BTreeMap<String, String>,
}

impl Machines {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        MACHINES.iter().for_each(|name| fs::create_dir(root.path().join(name)).unwrap());
        Self { net: TestNetwork::of(MACHINES.len()), root, running: BTreeMap::new(), told: BTreeMap::new() }
    }

    fn home(&self, who: &str) -> PathBuf {
        self.root.path().join(who)
    }

    fn command(&self, who: &str, typed: &str) -> Command {
        let programs = std::env::current_exe().unwrap().parent().unwrap().parent().unwrap().to_owned();
        let home = self.home(who);
        let place = MACHINES.iter().position(|name| *name == who).unwrap();
        let mut command = Command::new("sh");
        // There is no user at the terminal: flags answer its prompts.
        let answers = match typed {
            typed if typed.starts_with("proofline access admit") => " --yes".to_owned(),
            typed if typed.starts_with("proofline access join answer") => format!(" --fingerprint {}", self.told[who]),
            _ => String::new(),
        };
        command.arg("-c").arg(format!("exec {}{answers}", typed.replace("/etc/proofline", ".")));
        command.current_dir(&home).env_clear().env("PATH", format!("{}:/usr/bin:/bin", programs.display())).env("HOME", &home);
        if who.starts_with("node") {
            command.env("PROOFLINE_DIR", ".").env("PROOFLINE_NODE", who).env("PROOFLINE_HOST", Port(place).address().to_string());
        }
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn start(&self, who: &str, typed: &str) -> Child {
        let mut command = self.command(who, typed);
        let place = MACHINES.iter().position(|name| *name == who).unwrap();
        self.net.namespaces[place].inside(|| command.spawn().unwrap()).unwrap()
    }

    fn run(&mut self, who: &str, typed: &str) {
        if typed.starts_with("proofline-node run") {
            let log = fs::File::create(self.home(who).join("node.log")).unwrap();
            let mut command = self.command(who, typed);
            command.stdout(log.try_clone().unwrap()).stderr(log);
            let place = MACHINES.iter().position(|name| *name == who).unwrap();
            let child = self.net.namespaces[place].inside(|| command.spawn().unwrap()).unwrap();
            self.running.insert(who.to_owned(), child);
            return;
        }
        let output = self.start(who, typed).wait_with_output().unwrap();
        self.hear(who, typed, &output);
    }

    /// Notes the fingerprints that a registrar reads out.
    fn hear(&mut self, who: &str, typed: &str, output: &Output) {
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{who}$ {typed}\n{said}{}", String::from_utf8_lossy(&output.stderr));
        for line in said.lines() {
            if let [name, file, fingerprint] = line.split_whitespace().collect::<Vec<_>>()[..]
                && file.ends_with(".answer")
            {
                self.told.insert(name.to_owned(), fingerprint.to_owned());
            }
        }
    }

    /// Sends requests to the registrars, and answers to whom they are for.
    fn send(&self) {
        for from in MACHINES {
            for file in fs::read_dir(self.home(from)).unwrap().map(|file| file.unwrap().path()) {
                let name = file.file_stem().unwrap().to_string_lossy().into_owned();
                let to = match file.extension().and_then(|it| it.to_str()) {
                    // Alice's signatures are passed to Bob; his are not sent back.
                    Some("request") if from == "alice" => vec!["bob"],
                    Some("request") if from != "bob" || name == "bob" => vec!["alice"],
                    Some("answer") if name != from => vec![name.as_str()],
                    _ => Vec::new(),
                };
                for to in to {
                    let there = self.home(to).join(file.file_name().unwrap());
                    // What a registrar has signed is not replaced by what was sent to her.
                    if from == "alice" || !there.exists() {
                        fs::copy(&file, there).unwrap();
                    }
                }
            }
        }
    }

    /// Types a section, and returns how many commands it has: one that is the same on every machine counts once.
    fn type_section(&mut self, heading: &str) -> usize {
        let blocks = blocks(heading);
        for block in &blocks {
            for PageCommand { who, typed } in block {
                let machines: Vec<&str> = match who.as_str() {
                    "each-node" => FIRST_NODES.to_vec(),
                    "everybody" => FIRST_NODES.into_iter().chain(["alice", "bob"]).collect(),
                    one => vec![one],
                };
                machines.iter().for_each(|machine| self.run(machine, typed));
            }
            self.send();
        }
        blocks.iter().map(Vec::len).sum()
    }

    fn wait_for(&self, what: &str, is_there: impl Fn() -> bool) {
        let until = Instant::now() + WITHIN;
        while !is_there() {
            assert!(Instant::now() < until, "{what} did not come");
            std::thread::sleep(LOOK_AGAIN);
        }
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

#[test]
fn everybody_joins_by_the_commands_of_the_page() {
    let _alone = alone();
    let mut machines = Machines::new();
    fs::write(machines.home("gateway").join("event.json"), EVENT).unwrap();
    let founding = machines.type_section("A new ledger on empty machines");
    machines.wait_for("a leader", || machines.start("alice", "proofline cluster status").wait_with_output().unwrap().status.success());
    let first_event = founding + machines.type_section("A collector, and its first event");
    assert!(first_event <= 15, "{first_event} commands up to the first event");
    assert_eq!(machines.type_section("Somebody who reads"), 4, "three of them are the reader's own");

    // What the keeper of the roots renews, a node takes without a restart.
    let certificate = machines.home("node-1").join("node-1.tls.pem");
    let before = fs::read_to_string(&certificate).unwrap();
    machines.run("alice", "proofline ca renew --ending-within 100 --profile .config/proofline/profile.toml");
    machines.wait_for("the renewed certificate", || fs::read_to_string(&certificate).unwrap() != before);
    machines.run("ann", "proofline session list --tenant acme");

    let lost = machines.running.remove("node-3").unwrap();
    proofline_cluster::terminate(lost.id()).unwrap();
    assert!(lost.wait_with_output().unwrap().status.success(), "a node stops in order");
    let blocks = blocks("A node in place of a lost one");
    assert!(blocks.iter().map(Vec::len).sum::<usize>() <= 5);
    for PageCommand { who, typed } in blocks[0].iter().chain(&blocks[1]) {
        machines.run(who, typed);
        machines.send();
    }
    // The second registrar's command stays until the node is a member.
    let mut waiting = machines.command("bob", &blocks[2][0].typed);
    let said = fs::File::create(machines.home("bob").join("said")).unwrap();
    waiting.stderr(said);
    let bob = MACHINES.iter().position(|name| *name == "bob").unwrap();
    let waiting = machines.net.namespaces[bob].inside(|| waiting.spawn().unwrap()).unwrap();
    let heard = || {
        let said = fs::read_to_string(machines.home("bob").join("said")).unwrap();
        said.split_once("(fingerprint ").and_then(|(_, rest)| rest.split_once(')')).map(|(fingerprint, _)| fingerprint.to_owned())
    };
    machines.wait_for("the answer for node 4", || heard().is_some());
    let fingerprint = heard().unwrap();
    machines.told.insert("node-4".to_owned(), fingerprint);
    machines.send();
    for PageCommand { who, typed } in &blocks[3] {
        machines.run(who, typed);
    }
    let output = waiting.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", fs::read_to_string(machines.home("bob").join("said")).unwrap());
    let status = machines.start("bob", "proofline cluster status").wait_with_output().unwrap();
    let status = String::from_utf8_lossy(&status.stdout).into_owned();
    assert!(status.contains("node-4") && !status.contains("node-3") && status.contains("1 of 3 nodes"), "{status}");
}
