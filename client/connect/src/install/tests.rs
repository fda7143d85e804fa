use std::{fs, os::unix::fs::PermissionsExt as _};

use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::{settings::Telemetry, token::Token};

const TOKEN: &str = "the-callers-own-secret-token";

struct Home {
    _directory: TempDir,
    locations: Locations,
}

impl Home {
    fn new(agent: Agent, text: Option<&str>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let [settings, state, managed, project] =
            ["settings", "state", "etc", "project"].map(|name| directory.path().join(name));
        text.into_iter()
            .for_each(|text| fs::write(&settings, text).unwrap());
        Self {
            _directory: directory,
            locations: Locations {
                agent,
                settings,
                state,
                managed,
                project,
            },
        }
    }

    fn plan(&self) -> Result<Installation> {
        let (agent, relay) = (self.locations.agent, "http://127.0.0.1:7460");
        let hook = Hook::command(
            agent,
            Path::new("/opt/my tools/proofline-relay"),
            relay,
            Some(Path::new("/t")),
        )
        .unwrap();
        let telemetry = Some(Telemetry::new(relay, &Token::from(TOKEN.to_owned())));
        Installation::connect(
            &self.locations,
            &Settings {
                agent,
                hook,
                telemetry,
            },
            None,
        )
    }

    fn connect(&self) -> Installation {
        apply(self.plan().unwrap())
    }

    fn undo(&self) {
        apply(Installation::undo(&self.locations).unwrap());
    }

    fn text(&self) -> Option<String> {
        read(&self.locations.settings).unwrap()
    }

    fn edit(&self, change: impl Fn(String) -> String) {
        fs::write(&self.locations.settings, change(self.text().unwrap())).unwrap();
    }

    fn value(&self) -> Value {
        Document::parse(self.locations.agent.format(), &self.text().unwrap())
            .unwrap()
            .value()
            .unwrap()
    }
}

fn apply(installation: Installation) -> Installation {
    installation.record.apply().unwrap();
    installation.settings.apply().unwrap();
    installation
}

#[test]
fn install_keeps_lines_and_undo_restores_bytes() {
    let json = "\u{feff}{\r\n\
                \t// mine\r\n\
                \t\"z\": 1,\r\n\
                \t\"hooks\": {\r\n\
                \t\t\"Stop\": [],\r\n\
                \t},\r\n\
                }\r\n";
    let cases = [
        (Agent::ClaudeCode, None),
        (Agent::ClaudeCode, Some("")),
        (Agent::GeminiCli, Some(json)),
        (Agent::Codex, None),
        (
            Agent::Codex,
            Some("\u{feff}# mine\r\nmodel = \"m\"\r\n\r\n[features]\r\nother = true # why\r\n"),
        ),
        (
            Agent::Codex,
            Some(
                "hooks = { PreToolUse = [{ hooks = [{ command = \"lint\" }] }] }\n\
                 features.other = true\n",
            ),
        ),
    ];
    for (agent, before) in cases {
        let home = Home::new(agent, before);
        home.connect();
        let after = home.text().unwrap();
        for line in before
            .unwrap_or("")
            .trim_start_matches('\u{feff}')
            .split_inclusive('\n')
            .filter(|line| !line.starts_with("hooks = "))
        {
            assert!(after.contains(line), "{line:?} is not in {after}");
        }
        assert!(!after.contains(TOKEN), "{after}");
        for event in agent.events() {
            assert!(
                Hook::from_handler(
                    agent,
                    &groups(&home.value(), event).last().unwrap()["hooks"][0]
                )
                .is_some(),
                "{event}: {after}"
            );
        }
        assert!(
            home.connect().settings.is_empty(),
            "connecting again changes nothing: {after}"
        );
        home.undo();
        assert_eq!(home.text().as_deref(), before);
    }
}

#[test]
fn undo_keeps_later_user_changes() {
    let home = Home::new(
        Agent::ClaudeCode,
        Some(r#"{"env": {"OTEL_LOGS_EXPORTER": "console", "A": "1"}}"#),
    );
    home.connect();
    home.edit(|text| {
        text.replacen('{', r#"{"model": "m","#, 1)
            .replace("http/protobuf", "http/json")
    });
    home.undo();
    let env = json!({ "OTEL_LOGS_EXPORTER": "console", "A": "1", "OTEL_EXPORTER_OTLP_LOGS_PROTOCOL": "http/json" });
    assert_eq!(home.value(), json!({ "model": "m", "env": env }));
}

#[test]
fn later_user_hook_stays_trusted_in_codex() {
    let home = Home::new(Agent::Codex, Some("[features]\nunified_exec_tty = true\n"));
    home.connect();
    assert_eq!(home.value()["features"]["unified_exec_tty"], false);
    let key = |group| {
        codex_trust::state_path(&home.locations.settings, "PreToolUse", group, 0)[2].clone()
    };
    home.edit(|text| {
        format!(
            "{text}[[hooks.PreToolUse]]\n\
             hooks = [{{ command = \"lint\" }}]\n\
             [hooks.state.{:?}]\n\
             trusted_hash = \"x\"\n",
            key(1)
        )
    });
    home.undo();
    let hooks = json!({ "PreToolUse": [{ "hooks": [{ "command": "lint" }] }], "state": { key(0): { "trusted_hash": "x" } } });
    assert_eq!(
        home.value(),
        json!({ "features": { "unified_exec_tty": true }, "hooks": hooks })
    );
}

#[test]
fn replaces_pasted_hooks_keeps_other_telemetry() {
    let pasted = json!([{ "hooks": [{ "type": "http", "url": format!("http://127.0.0.1:7460/hooks/{TOKEN}/claude-code") }] }]);
    let env = json!({ "OTEL_EXPORTER_OTLP_ENDPOINT": "https://otel.example" });
    let home = Home::new(
        Agent::ClaudeCode,
        Some(&json!({ "hooks": { "PreToolUse": pasted }, "env": env }).to_string()),
    );
    assert_eq!(
        home.connect().other_telemetry.as_deref(),
        Some("env.OTEL_EXPORTER_OTLP_ENDPOINT")
    );
    assert_eq!(
        (
            groups(&home.value(), "PreToolUse").len(),
            &home.value()["env"]
        ),
        (1, &env)
    );
    assert!(!home.text().unwrap().contains(TOKEN));
}

#[test]
fn malformed_file_is_reported_and_untouched() {
    let cases = [
        (Agent::ClaudeCode, "{\n\"a\": 1\n\"b\": 2}", "line 2"),
        (Agent::ClaudeCode, "[]", "expected an object"),
        (
            Agent::GeminiCli,
            r#"{"hooks": {"BeforeTool": 7}}"#,
            "`hooks.BeforeTool` must be a list",
        ),
        (Agent::Codex, "a = 1\nb = secret\n", "line 2"),
        (Agent::Codex, "hooks = 1", "`hooks` must be a table"),
    ];
    for (agent, text, expected) in cases {
        let error = format!("{:#}", Home::new(agent, Some(text)).plan().unwrap_err());
        assert!(
            error.contains(expected) && error.contains("settings") && !error.contains("secret"),
            "{error}"
        );
    }
}

#[test]
fn symlink_mode_and_concurrent_edit_survive() {
    let home = Home::new(Agent::ClaudeCode, None);
    let target = home.locations.settings.with_file_name("dotfile");
    fs::write(&target, "{}").unwrap();
    fs::set_permissions(&target, fs::Permissions::from_mode(0o640)).unwrap();
    std::os::unix::fs::symlink(&target, &home.locations.settings).unwrap();
    let planned = home.plan().unwrap();
    home.edit(|_| "{ }".to_owned());
    assert!(
        planned
            .settings
            .apply()
            .unwrap_err()
            .to_string()
            .contains("has changed")
    );
    home.connect();
    assert!(
        home.locations.settings.is_symlink()
            && fs::read_to_string(&target).unwrap().contains("PreToolUse")
    );
    assert_eq!(
        fs::metadata(&target).unwrap().permissions().mode() & 0o777,
        0o640
    );
}
