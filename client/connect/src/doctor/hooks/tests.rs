use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use tempfile::TempDir;

use super::*;
use crate::{
    agent::{Agent, Locations},
    doctor::{CheckState, sources::Environment},
    file_change::read,
    install::Installation,
    settings::Settings,
};

/// The directories of a connected agent.
struct Home {
    root: TempDir,
    locations: Locations,
}

impl Home {
    fn connect(agent: Agent) -> Self {
        let root = tempfile::tempdir().unwrap();
        let [settings, state, managed, project] =
            ["user", "state", "etc", "project"].map(|name| root.path().join(name));
        let locations = Locations {
            agent,
            settings,
            state,
            managed,
            project,
        };

        let hook = Hook::command(
            agent,
            Path::new("/opt/proofline-relay"),
            "http://127.0.0.1:7460",
            None,
        )
        .unwrap();
        Installation::connect(
            &locations,
            &Settings {
                agent,
                hook,
                telemetry: None,
            },
            None,
        )
        .unwrap()
        .settings
        .apply()
        .unwrap();
        Self { root, locations }
    }

    /// The file is world-writable, so the result does not depend on the user.
    fn change(&self, file: &str, change: impl Fn(String) -> String) {
        let file = self.root.path().join(file);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, change(read(&file).unwrap().unwrap_or_default())).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
    }

    /// Returns the checks that fail with a variable such as `NAME=~/file`.
    fn failures(&self, variable: &str) -> Vec<String> {
        let variable = variable.replace('~', self.root.path().to_str().unwrap());
        let environment = Environment(
            variable
                .split_once('=')
                .map(|(name, value)| (name.into(), value.into()))
                .into_iter()
                .collect(),
        );

        let (_, checks) = check(&Layers::read(&self.locations, environment).unwrap());
        checks
            .into_iter()
            .filter(|check| check.state == CheckState::Failed)
            .map(|check| check.detail)
            .collect()
    }
}

/// Connects an agent, changes a file, and returns the checks that fail.
fn failures(agent: Agent, file: &str, change: impl Fn(String) -> String) -> Vec<String> {
    let home = Home::connect(agent);
    home.change(file, change);
    home.failures("")
}

#[test]
fn missing_hook_for_skills_is_a_warning() {
    let home = Home::connect(Agent::ClaudeCode);
    home.change("user", |settings| {
        settings.replace("PreSkillShellCommand", "Stop")
    });

    let (_, checks) =
        check(&Layers::read(&home.locations, Environment(Default::default())).unwrap());
    let warning = checks
        .iter()
        .find(|check| {
            check
                .detail
                .contains("`PreSkillShellCommand` hook, so the commands")
        })
        .unwrap();
    assert_eq!(warning.state, CheckState::Warning);
}

/// A variable, files with their content, and a part of the one failure, or nothing if there is
/// none.
type Case<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a str);

#[track_caller]
fn assert_cases(agent: Agent, cases: &[Case<'_>]) {
    for (variable, files, expected) in cases {
        let home = Home::connect(agent);
        for (file, text) in *files {
            home.change(file, |_| (*text).to_owned());
        }

        let found = home.failures(variable);
        assert_eq!(
            found.len(),
            usize::from(!expected.is_empty()),
            "{variable} {files:?}: {found:?}"
        );
        assert!(
            found.iter().all(|failure| failure.contains(expected)),
            "{variable} {files:?}: {found:?}"
        );
    }
}

#[test]
fn modes_are_parsed_like_claude_code() {
    const PROJECT: &str = "project/.claude/settings.json";
    let cases: &[Case<'_>] = &[
        ("CLAUDE_CODE_SIMPLE=1", &[], "CLAUDE_CODE_SIMPLE"),
        ("CLAUDE_CODE_SIMPLE= True ", &[], "CLAUDE_CODE_SIMPLE"),
        ("CLAUDE_CODE_SAFE_MODE=YES", &[], "CLAUDE_CODE_SAFE_MODE"),
        ("CLAUDE_CODE_RESTRICTED=on", &[], "CLAUDE_CODE_RESTRICTED"),
        ("CLAUDE_CODE_SAFE_MODE=0", &[], ""),
        ("CLAUDE_CODE_SIMPLE=off", &[], ""),
        (
            "",
            &[(PROJECT, r#"{"env": {"CLAUDE_CODE_SIMPLE": "True"}}"#)],
            "env.CLAUDE_CODE_SIMPLE",
        ),
        (
            "",
            &[(PROJECT, r#"{"env": {"CLAUDE_CODE_SAFE_MODE": 1}}"#)],
            "env.CLAUDE_CODE_SAFE_MODE",
        ),
        (
            "",
            &[(PROJECT, r#"{"env": {"CLAUDE_CODE_SAFE_MODE": false}}"#)],
            "",
        ),
    ];
    assert_cases(Agent::ClaudeCode, cases);
}

#[test]
fn managed_settings_include_drop_ins() {
    const MAIN: &str = "etc/managed-settings.json";
    const FIRST: &str = "etc/managed-settings.d/10.json";
    const SECOND: &str = "etc/managed-settings.d/20.json";
    const OFF: &str = r#"{"disableAllHooks": true}"#;
    const ON: &str = r#"{"disableAllHooks": false}"#;
    let [all, none, hooks, skills, invalid] = [
        "true",
        "false",
        r#"["mcp", "hooks"]"#,
        r#"["skills"]"#,
        r#""yes""#,
    ]
    .map(|value| format!(r#"{{"strictPluginOnlyCustomization": {value}}}"#));

    let cases: &[Case<'_>] = &[
        ("", &[(MAIN, ON), (FIRST, ON), (SECOND, OFF)], "20.json"),
        ("", &[(MAIN, OFF), (FIRST, OFF), (SECOND, ON)], ""),
        (
            "",
            &[
                (FIRST, OFF),
                (SECOND, "// A comment\n{\"disableAllHooks\": false}"),
            ],
            "10.json",
        ),
        (
            "",
            &[
                ("etc/managed-settings.d/.hidden.json", OFF),
                ("etc/managed-settings.d/10.json.bak", OFF),
            ],
            "",
        ),
        (
            "CLAUDE_CODE_MANAGED_SETTINGS_PATH=~/other",
            &[("other/managed-settings.d/10.json", OFF)],
            "other",
        ),
        (
            "CLAUDE_CODE_MANAGED_SETTINGS_PATH=~/other",
            &[(MAIN, OFF), ("other/managed-settings.json", ON)],
            "etc",
        ),
        ("", &[(MAIN, &all)], "strictPluginOnlyCustomization"),
        ("", &[(MAIN, &invalid)], "strictPluginOnlyCustomization"),
        ("", &[(FIRST, &hooks), (SECOND, &skills)], "10.json"),
        ("", &[(FIRST, &all), (SECOND, &skills)], ""),
        ("", &[(FIRST, &hooks), (SECOND, &none)], ""),
        ("", &[("project/.claude/settings.json", &all)], ""),
    ];
    assert_cases(Agent::ClaudeCode, cases);
}

#[test]
fn managed_hook_survives_disabled_user_hooks() {
    let home = Home::connect(Agent::ClaudeCode);
    let installed = fs::read_to_string(&home.locations.settings).unwrap();
    home.change("etc/managed-settings.d/10.json", |_| installed.clone());
    home.change("etc/managed-settings.json", |_| {
        r#"{"strictPluginOnlyCustomization": true}"#.to_owned()
    });

    let variables = [
        "CLAUDE_CODE_SAFE_MODE=1",
        "CLAUDE_CODE_RESTRICTED=1",
        "CLAUDE_CODE_SIMPLE=1",
    ];
    assert_eq!(
        variables.map(|variable| home.failures(variable).len()),
        [0, 0, 1]
    );
}

#[test]
fn gemini_variables_override_settings_paths() {
    const SYSTEM: &str = "GEMINI_CLI_SYSTEM_SETTINGS_PATH=~/other/system.json";
    const PROJECT: &str = "project/.gemini/settings.json";
    const OFF: &str = r#"{"hooksConfig": {"enabled": false}}"#;
    const ON: &str = r#"{"hooksConfig": {"enabled": true}}"#;
    let cases: &[Case<'_>] = &[
        (SYSTEM, &[("other/system.json", OFF)], "system.json"),
        (
            SYSTEM,
            &[("other/system-defaults.json", OFF)],
            "system-defaults.json",
        ),
        (SYSTEM, &[("etc/settings.json", OFF)], ""),
        (
            SYSTEM,
            &[(PROJECT, OFF), ("other/system.json", ON)],
            PROJECT,
        ),
        (
            "GEMINI_CLI_SYSTEM_DEFAULTS_PATH=~/defaults.json",
            &[("defaults.json", OFF)],
            "defaults.json",
        ),
        (
            "",
            &[("etc/system-defaults.json", OFF)],
            "system-defaults.json",
        ),
        ("", &[("etc/system-defaults.json", OFF), (PROJECT, ON)], ""),
        (
            "GEMINI_CLI_TRUSTED_FOLDERS_PATH=~/folders.json",
            &[("folders.json", r#"{"/": "DO_NOT_TRUST"}"#)],
            "folders.json",
        ),
    ];
    assert_cases(Agent::GeminiCli, cases);
}

#[test]
fn hook_in_skippable_file_does_not_count() {
    let home = Home::connect(Agent::GeminiCli);
    let installed = fs::read_to_string(&home.locations.settings).unwrap();
    home.change("etc/settings.json", |_| installed.clone());
    assert_eq!(home.failures(""), [""; 0]);

    home.change("user", |_| "{}".to_owned());
    assert!(matches!(home.failures("").as_slice(), [only] if only.contains("others than root")));
}

#[test]
fn every_way_to_disable_a_hook_is_reported() {
    for agent in Agent::ALL {
        assert_eq!(failures(agent, "user", |text| text), [""; 0]);
    }
    let cases = [
        (
            Agent::ClaudeCode,
            "project/.claude/settings.local.json",
            "",
            r#"{"disableAllHooks": true}"#,
            "settings.local.json",
        ),
        (
            Agent::ClaudeCode,
            "etc/managed-settings.json",
            "",
            r#"{"allowManagedHooksOnly": true}"#,
            "allowManagedHooksOnly",
        ),
        (
            Agent::ClaudeCode,
            "user",
            "\"hooks\": [",
            "\"matcher\": \"Bash\", \"hooks\": [",
            "only for the tools \"Bash\"",
        ),
        (
            Agent::ClaudeCode,
            "user",
            "\"block\"",
            "\"continue\"",
            "lets a call run",
        ),
        (
            Agent::ClaudeCode,
            "user",
            "PreToolUse",
            "preToolUse",
            "`PreToolUse` hook",
        ),
        (
            Agent::Codex,
            "user",
            "timeout = 30",
            "timeout = 31",
            "does not trust",
        ),
        (
            Agent::Codex,
            "user",
            "trusted_hash",
            "enabled = false\ntrusted_hash",
            "has disabled",
        ),
        (
            Agent::Codex,
            "user",
            "[features]",
            "[features]\nhooks = false",
            "`features.hooks` is false",
        ),
        (
            Agent::Codex,
            "project/.codex/config.toml",
            "",
            "features.unified_exec_tty = true",
            "type commands",
        ),
        (
            Agent::GeminiCli,
            "project/.gemini/settings.json",
            "",
            r#"{"hooksConfig": {"enabled": false}}"#,
            "hooksConfig.enabled",
        ),
        (
            Agent::GeminiCli,
            "trustedFolders.json",
            "",
            r#"{"/": "DO_NOT_TRUST", "/other": "TRUST_FOLDER"}"#,
            "does not trust",
        ),
        (
            Agent::GeminiCli,
            "etc/settings.json",
            "",
            r#"{"hooksConfig": {"disabled": ["proofline"]}}"#,
            "hooksConfig.disabled",
        ),
    ];
    for (agent, file, old, new, expected) in cases {
        let found = failures(agent, file, |text| text.replace(old, new));
        assert!(
            matches!(found.as_slice(), [only] if only.contains(expected)),
            "{new}: {found:?}"
        );
    }
}

#[test]
fn released_windows_hook_is_reported_and_repaired() {
    const PROGRAM: &str = r"C:\Program Files\Proofline\proofline-guard.exe";
    for agent in Agent::ALL {
        let home = Home::connect(agent);
        let connect = |hook| {
            let settings = Settings {
                agent,
                hook,
                telemetry: None,
            };
            let installation = Installation::connect(&home.locations, &settings, None).unwrap();
            installation.settings.apply().unwrap();
        };

        connect(Hook::Command(format!(
            "\"{PROGRAM}\" hook {}",
            agent.name()
        )));
        let found = home.failures("");
        assert!(
            matches!(found.as_slice(), [only] if only.contains("PowerShell")),
            "{found:?}"
        );

        connect(Hook::from_words(
            agent,
            PROGRAM,
            "https://relay.example",
            None,
        ));
        assert_eq!(home.failures(""), [""; 0]);
        let repaired = fs::read_to_string(&home.locations.settings).unwrap();
        assert_eq!(repaired.matches(".exe").count(), agent.events().len());
    }
}
