//! `proofline connect` and `proofline doctor` in a home of their own, and a relay that follows its
//! configuration.

use std::{fs, path::PathBuf, time::Instant};

use proofline_kit::{POLL_INTERVAL, TIMEOUT, prelude::*, program};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::RelayFixture;

struct User {
    home: TempDir,
    /// What tells the commands of the relay.
    variable: (&'static str, String),
}

impl User {
    fn with_cluster(relayed: &RelayFixture) -> Self {
        Self::new((
            "PROOFLINE_PROFILE",
            relayed.world.plan().profile("admin").display().to_string(),
        ))
    }

    fn new(variable: (&'static str, String)) -> Self {
        Self {
            home: tempfile::tempdir().unwrap(),
            variable,
        }
    }

    /// Returns the JSON document of a command that must end with this code.
    fn run(&self, code: i32, line: &str) -> Value {
        let mut command = program("proofline");
        command
            .args(["--output", "json"])
            .args(line.split(' '))
            .current_dir(self.home.path())
            .env_clear();
        let output = command
            .env("HOME", self.home.path())
            .env("USER", "dana")
            .env(self.variable.0, &self.variable.1)
            .output()
            .unwrap();
        let [printed, said] =
            [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        assert_eq!(output.status.code(), Some(code), "{line}: {printed}{said}");
        serde_json::from_str(&printed).unwrap()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }
}

fn failure(report: &Value) -> &str {
    let failed: Vec<_> = report["checks"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|check| check["status"] == "failed")
        .collect();
    assert_eq!(failed.len(), 1, "{report}");
    failed[0]["detail"].as_str().unwrap()
}

/// Waits until the relay's status for a token is as wanted.
async fn status_until(relayed: &RelayFixture, token: &str, is_so: impl Fn(u16, &Value) -> bool) {
    let until = Instant::now() + TIMEOUT;
    loop {
        let (code, status) = relayed
            .call_as(
                "GET",
                "/v1/hooks/codex",
                &Value::Null,
                &format!("Authorization: Bearer {}\r\n", token.trim()),
            )
            .await;
        if is_so(code, &status) {
            return;
        }
        assert!(Instant::now() < until, "{code}: {status}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_agent_connects_and_disconnects() {
    let relayed =
        RelayFixture::with_one_node("tools = [\"claude-code\", \"codex\", \"gemini-cli\"]").await;
    let (user, config) = (
        User::with_cluster(&relayed),
        fs::read_to_string(&relayed.relay.config).unwrap(),
    );
    assert_eq!(
        user.run(0, "connect codex --dry-run")["changes"]
            .as_array()
            .unwrap()
            .len(),
        4
    );
    assert!(
        user.run(1, "connect codex")["message"]
            .as_str()
            .unwrap()
            .contains("--yes")
    );
    assert_eq!(
        fs::read_dir(user.home.path()).unwrap().count(),
        0,
        "nothing is written without consent"
    );
    assert!(
        failure(&user.run(7, "connect codex --yes --no-rules")).contains("No rules are in force")
    );

    for (agent, settings) in [
        ("codex", ".codex/config.toml"),
        ("claude-code", ".claude/settings.json"),
        ("gemini-cli", ".gemini/settings.json"),
    ] {
        let report = user.run(0, &format!("connect {agent} --yes"));
        assert!(
            report["checks"]
                .as_array()
                .unwrap()
                .iter()
                .any(|it| it["name"] == "Self-test" && it["status"] == "ok"),
            "{report}"
        );
        let token =
            fs::read_to_string(user.path(&format!(".config/proofline/agents/{agent}.token")))
                .unwrap();
        for text in [
            report.to_string(),
            fs::read_to_string(user.path(settings)).unwrap(),
            fs::read_to_string(&relayed.relay.config).unwrap(),
        ] {
            assert!(!text.contains(token.trim()), "{text}");
        }
        assert_eq!(
            user.run(0, &format!("connect {agent}"))["changes"],
            json!([])
        );
        user.run(0, &format!("doctor {agent}"));

        user.run(0, &format!("connect {agent} --undo --yes"));
        assert!(!user.path(settings).exists());
        assert_eq!(fs::read_to_string(&relayed.relay.config).unwrap(), config);
        status_until(&relayed, &token, |code, _| code == 401).await;
        assert!(failure(&user.run(7, &format!("doctor {agent}"))).contains("proofline connect"));
    }
    relayed
        .until("no call of a self-test stays open", |it| {
            it.world.unresolved() == 0
        })
        .await;
    assert!(
        relayed
            .logged_outcomes()
            .await
            .iter()
            .all(|it| it.status().label() == "CANCELLED")
    );

    let printed = user.run(0, "connect claude-code --print --yes");
    let settings: Value = serde_json::from_str(printed["settings"].as_str().unwrap()).unwrap();
    assert_eq!(
        settings["hooks"]["PreToolUse"][0]["hooks"][0]["url"],
        format!("http://{}/v1/hooks/claude-code", relayed.relay.address)
    );
    assert!(!user.path(".claude/settings.json").exists());
    user.run(2, "connect codex --print");
}

#[tokio::test(flavor = "multi_thread")]
async fn managed_relay_adds_caller_without_restart() {
    let mut relayed = RelayFixture::ruled(1, "").await;
    let user = User::new((
        "PROOFLINE_RELAY",
        format!("http://{}", relayed.relay.address),
    ));
    let line = "connect gemini-cli --yes --tenant acme";
    let report = user.run(6, line);
    assert!(
        !user.path(".gemini").exists(),
        "hooks that the relay refuses would block every call"
    );
    let caller = report["instructions"]
        .as_str()
        .unwrap()
        .split("\n\n")
        .find(|part| part.starts_with("[[caller]]"))
        .unwrap();
    let config = format!(
        "{}\n{caller}\n",
        fs::read_to_string(&relayed.relay.config).unwrap()
    );
    fs::write(&relayed.relay.config, &config).unwrap();
    let token = fs::read_to_string(user.path(".config/proofline/agents/gemini-cli.token")).unwrap();
    status_until(&relayed, &token, |code, _| code == 200).await;
    assert!(
        failure(&user.run(7, line)).contains("coding-agents"),
        "these rules allow a forced push"
    );

    // The hook's own tool map applies, although the configuration has none.
    relayed.world.activate(&["coding-agents"]);
    assert!(user.run(0, "doctor").to_string().contains("Tool map"));

    fs::write(
        &relayed.relay.config,
        config.replace("vantage =", "tools = [\"codex\"]\nvantage ="),
    )
    .unwrap();
    status_until(&relayed, &token, |_, status| status["has_tool_map"] == true).await;
    let unreadable = format!("nonsense\n{config}");
    for (wrong, expected) in [
        (&unreadable, "relay.toml"),
        (
            &config.replace("vantage =", "lanes = 3\nvantage ="),
            "need a restart",
        ),
    ] {
        fs::write(&relayed.relay.config, wrong).unwrap();
        status_until(&relayed, &token, |_, status| {
            status["config_error"]
                .as_str()
                .is_some_and(|error| error.contains(expected) && !error.contains("nonsense"))
        })
        .await;
    }
    relayed.kill();
    assert!(failure(&user.run(7, "doctor")).contains("does not answer"));
}

#[tokio::test(flavor = "multi_thread")]
async fn connect_reports_the_device_and_installs_a_service() {
    let relayed = RelayFixture::with_one_node("tools = [\"claude-code\"]").await;
    let user = User::with_cluster(&relayed);
    for agent in [".cursor", ".config/opencode"] {
        fs::create_dir_all(user.path(agent)).unwrap();
    }

    user.run(0, "connect claude-code --yes --service");
    let unit = user.path(".config/systemd/user/proofline-cluster.service");
    let start = format!(
        "proofline-cluster\" up --dir {:?}",
        relayed.world.plan().root
    );
    assert!(fs::read_to_string(&unit).unwrap().contains(&start));

    relayed.delivered().await;
    let coverage = user.run(0, "review coverage --tenant acme");
    let [device] = coverage["devices"].as_array().unwrap().as_slice() else {
        panic!("{coverage}");
    };
    assert_eq!(
        json!([device["guarded"], device["unknown"], device["unguarded"]]),
        json!([["claude-code"], ["cursor"], ["opencode"]])
    );

    user.run(0, "connect claude-code --undo --yes --service");
    assert!(!unit.exists());
}

#[test]
fn managed_settings_have_no_secret_and_fit_each_system() {
    let command_for = |path: &str| {
        let arguments = [
            "settings",
            "claude-code",
            "--relay",
            "https://relay.acme.example/",
            "--program",
            path,
        ];
        let printed = program("proofline-guard")
            .args(arguments)
            .output()
            .unwrap()
            .stdout;
        let settings: Value = serde_json::from_slice(&printed).unwrap();
        settings["hooks"]["PreToolUse"][0]["hooks"][0]["command"].clone()
    };
    let rest = "hook claude-code --relay https://relay.acme.example || exit 2";

    assert_eq!(
        command_for("/opt/a b/proofline-guard"),
        format!("'/opt/a b/proofline-guard' {rest}")
    );
    let windows = r"C:\Program Files\Proofline\proofline-guard.exe";
    let rest = "hook claude-code --relay 'https://relay.acme.example'";
    assert_eq!(
        command_for(windows),
        format!("& '{windows}' {rest}; if ($LASTEXITCODE -ne 0) {{ exit 2 }}")
    );
}
