//! Agents, the relay and nodes are killed at any moment: what was answered is in the log once, and
//! nothing ran without its ALLOW.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::{Duration, Instant},
};

use proofline_cluster::TENANT;
use proofline_kit::{POLL_INTERVAL, TIMEOUT, in_checkout, prelude::*};
use serde_json::Value;

use super::RelayFixture;

const AGENTS: usize = 3;
/// `PROOFLINE_KILLS_S` asks for more.
const SECONDS: u64 = 20;
/// Times between two kills, in milliseconds, in an order of their own.
const PAUSES_MS: [u64; 7] = [300, 1_100, 90, 700, 1_900, 450, 1_300];

/// A Python process that keeps its own count of what ran.
struct Agent {
    name: String,
    files: PathBuf,
    relayed: (String, PathBuf),
    process: Child,
}

impl Agent {
    fn start(name: String, files: &Path, relayed: &(String, PathBuf)) -> Self {
        let package = in_checkout("client/python");
        let mut command = Command::new("python3");
        command
            .arg(package.join("tests/restarting_agent.py"))
            .arg(&name)
            .arg(files);
        command
            .env("PYTHONPATH", package.join("src"))
            .env("PYTHONDONTWRITEBYTECODE", "1");
        command
            .env("PROOFLINE_RELAY", &relayed.0)
            .env("PROOFLINE_TOKEN_FILE", &relayed.1);
        Self {
            name,
            files: files.to_owned(),
            relayed: relayed.clone(),
            process: command.spawn().unwrap(),
        }
    }

    fn kill_and_start(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        *self = Self::start(self.name.clone(), &self.files, &self.relayed);
    }

    fn lines(&self, kind: &str) -> Vec<String> {
        let text = fs::read_to_string(self.files.join(format!("{}.{kind}", self.name)))
            .unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_lose_nothing_and_let_nothing_through() {
    let mut relayed = RelayFixture::ruled(3, "").await;
    let files = tempfile::tempdir().unwrap();
    let address = (
        format!("http://{}", relayed.relay.address),
        relayed.relay.token.clone(),
    );
    let mut agents: Vec<Agent> = (0..AGENTS)
        .map(|number| Agent::start(format!("agent-{number}"), files.path(), &address))
        .collect();
    let seconds = std::env::var("PROOFLINE_KILLS_S").map_or(SECONDS, |text| text.parse().unwrap());
    let until = Instant::now() + Duration::from_secs(seconds);
    let mut kills = 0;
    for (turn, pause) in PAUSES_MS.iter().cycle().enumerate() {
        // A slow machine gets more time, until enough has happened to judge.
        let count = |kind| {
            agents
                .iter()
                .map(|agent| agent.lines(kind).len())
                .min()
                .unwrap()
        };
        if Instant::now() >= until
            && (count("answered") > 3 && count("ran") > 1 || Instant::now() >= until + 2 * TIMEOUT)
        {
            break;
        }
        // The time between two kills is what is tried here.
        tokio::time::sleep(Duration::from_millis(*pause)).await;
        match turn % 5 {
            0 | 2 => relayed.restart().await,
            1 | 3 => agents[turn % AGENTS].kill_and_start(),
            _ => {
                let place = turn / 5 % 3;
                relayed.world.cluster.kill(place).unwrap();
                tokio::time::sleep(Duration::from_millis(*pause)).await;
                relayed.world.cluster.start(place).unwrap();
            }
        }
        kills += 1;
    }
    fs::write(files.path().join("stop"), "").unwrap();
    let ended = Instant::now() + TIMEOUT;
    for agent in &mut agents {
        let status = loop {
            if let Some(status) = agent.process.try_wait().unwrap() {
                break status;
            }
            assert!(Instant::now() < ended, "an agent hangs");
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        assert!(status.success(), "an agent ended by itself: {status}");
    }
    let ended = Instant::now() + 2 * TIMEOUT;
    while relayed.world.unresolved() > 0 {
        let log =
            fs::read_to_string(relayed.relay.config.with_extension("log")).unwrap_or_default();
        let left = relayed
            .world
            .json(&["review", "unresolved", "--tenant", TENANT]);
        if Instant::now() > ended {
            let intent = &left["intents"][0];
            let shown = relayed
                .world
                .session(intent["session_id"].as_str().unwrap());
            let entries = shown["entries"].as_array().unwrap();
            let of =
                |entry: &&Value| entry["core"]["event"]["event"]["event_id"] == intent["event_id"];
            let id = &entries.iter().find(of).unwrap()["core"]["event"]["event"]["correlation"]["request_id"];
            for entry in entries
                .iter()
                .filter(|entry| entry.to_string().contains(id.as_str().unwrap()))
            {
                println!("{entry}");
            }
        }
        assert!(
            Instant::now() < ended,
            "outcomes are missing: {left}\n{}",
            log.lines().rev().take(40).collect::<Vec<_>>().join("\n")
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    let (mut answered, mut ran) = (0, 0);
    for agent in &agents {
        let answers = agent.lines("answered");
        let last = answers
            .last()
            .and_then(|line| line.split(' ').next())
            .unwrap();
        relayed
            .until("a checkpoint covers the last answer", |it| {
                logged(it, &agent.name).contains_key(last)
            })
            .await;
        let logged = logged(&relayed, &agent.name);
        for line in answers {
            let (id, said) = line.split_once(' ').unwrap();
            let found = logged
                .get(id)
                .unwrap_or_else(|| panic!("{id} was answered {said}, and is not in the log"));
            let verdict = if said == "go" { "allow" } else { "deny" };
            assert_eq!(found, &[verdict], "{id} is one call");
            assert_eq!(
                logged.get(&format!("{id}-event")).map(Vec::len),
                Some(1),
                "the event of {id}"
            );
            answered += 1;
        }
        let calls = agent.lines("ran");
        for id in &calls {
            assert_eq!(logged[id], ["allow"], "{id} ran");
        }
        assert_eq!(
            calls.iter().collect::<BTreeSet<_>>().len(),
            calls.len(),
            "a call ran twice"
        );
        ran += calls.len();
    }
    println!("{kills} kills in {seconds} s: {answered} questions answered, {ran} calls ran");
    assert!(
        answered > 10 && ran > 5,
        "too little happened: {answered} answers, {ran} calls"
    );
}

/// Returns the verdicts on the first reports in a session, by their callers' ids.
fn logged(relayed: &RelayFixture, session: &str) -> BTreeMap<String, Vec<String>> {
    let shown = relayed.world.session(session);
    let mut logged = BTreeMap::<String, Vec<String>>::new();
    let entries = shown["entries"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    for entry in entries {
        let core = &entry["core"];
        let event = &core["event"]["event"];
        if event["action_outcome"] != Value::Null || core["decision"]["same_call_as"] != Value::Null
        {
            continue;
        }
        let id = event["correlation"]["request_id"]
            .as_str()
            .unwrap_or_else(|| panic!("no id: {entry}"));
        let verdict = core["decision"]["verdict"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        logged
            .entry(id.trim_start_matches("you/").to_owned())
            .or_default()
            .push(verdict);
    }
    logged
}
