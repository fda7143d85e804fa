//! Finds what is known to keep an agent's hooks from running or from blocking, in its settings
//! files and in the environment.

use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::Value;

use super::{
    Check,
    sources::{Environment, Owner, Source, sources},
};
use crate::{
    agent::{Agent, Locations, own_name},
    codex_trust,
    document::{Document, lookup},
    file_change::read,
    hook::{Hook, NAME, OR_BLOCK},
    install::{groups, handlers},
    settings::{CODEX_TERMINAL, destinations},
};

const HOOKS: &str = "Hooks";

/// The settings files that exist. Later ones take precedence.
pub(super) struct Layers {
    agent: Agent,
    layers: Vec<Layer>,
    environment: Environment,
    /// The file in which the user has told Gemini CLI not to trust the project.
    distrusted_in: Option<PathBuf>,
}

struct Layer {
    file: PathBuf,
    owner: Owner,
    value: Value,
    /// Why the agent may skip the file.
    doubt: Option<String>,
}

/// One of Proofline's hooks in a file.
struct InstalledHook<'a> {
    layer: &'a Layer,
    group: &'a Value,
    handler: &'a Value,
    /// Of the group and the handler.
    position: (usize, usize),
    hook: Hook,
}

impl Layers {
    pub(super) fn read(locations: &Locations, environment: Environment) -> Result<Self> {
        let agent = locations.agent;
        let mut layers = Vec::new();
        for Source { file, owner, doubt } in sources(locations, &environment)? {
            let Some(text) = read(&file)? else { continue };
            let value = Document::of_file(agent.format(), &file, Some(&text))?.value()?;

            let json_error = serde_json::from_str::<Value>(text.trim_start_matches('\u{feff}'))
                .err()
                .filter(|_| agent == Agent::ClaudeCode);
            let doubt = json_error
                .map(|error| format!("it is not plain JSON: {error}"))
                .or(doubt);
            layers.push(Layer {
                file,
                owner,
                value,
                doubt,
            });
        }

        let distrusted_in = distrusted_in(locations, &environment)?;
        Ok(Self {
            agent,
            layers,
            environment,
            distrusted_in,
        })
    }

    /// Returns the hook before a call, and what is wrong with the settings.
    pub(super) fn check(&self) -> (Option<Hook>, Vec<Check>) {
        let agent = self.agent;
        let reconnect = format!("Run `{} connect {}`", own_name(), agent.name());
        let Some(installed) = self.find(agent.before_call()) else {
            let detail = format!(
                "Neither the user's nor the managed settings have a `{}` hook of Proofline. \
                 {reconnect}",
                agent.before_call()
            );
            return (None, vec![Check::failed(HOOKS, detail)]);
        };

        let file = installed.layer.file.display();
        let in_file = installed
            .faults(agent)
            .into_iter()
            .map(|fault| format!("The hook in {file} {fault}. {reconnect}"));
        let mut checks: Vec<_> = in_file
            .chain(self.switched_off(&installed))
            .map(|detail| Check::failed(HOOKS, detail))
            .collect();
        if checks.is_empty() {
            checks.push(Check::passed(
                HOOKS,
                format!("Installed in {file}; no known setting or variable switches it off"),
            ));
        }

        for event in agent
            .events()
            .iter()
            .filter(|event| self.find(event).is_none())
        {
            let gap = if agent.blocking_events().contains(event) {
                "the commands that it would stop run"
            } else {
                "the record is incomplete"
            };
            checks.push(Check::warning(
                HOOKS,
                format!("There is no `{event}` hook, so {gap}. {reconnect}"),
            ));
        }

        if matches!(&installed.hook, Hook::Http { url, .. } if !url.contains("/v1/hooks/")) {
            checks.push(Check::warning(
                "Token",
                format!(
                    "It is in the hook's address, which the model reads when the hook fails. \
                     {reconnect}"
                ),
            ));
        }

        if destinations(agent)
            .iter()
            .all(|path| self.setting(path).is_none_or(|(value, _)| value == "none"))
        {
            checks.push(Check::warning(
                "Telemetry",
                "Not configured, so model calls are not recorded, and runs without hooks go \
                 unnoticed",
            ));
        }

        (Some(installed.hook), checks)
    }

    /// Looks only in the user's and the administrator's files: the hook is going to be run, and
    /// anybody can write a project's.
    fn find(&self, event: &str) -> Option<InstalledHook<'_>> {
        let mut layers: Vec<_> = self
            .layers
            .iter()
            .rev()
            .filter(|layer| layer.owner != Owner::Project)
            .collect();
        layers.sort_by_key(|layer| layer.doubt.is_some());

        layers.into_iter().find_map(|layer| {
            groups(&layer.value, event)
                .iter()
                .enumerate()
                .rev()
                .find_map(|(group_index, group)| {
                    handlers(group)
                        .iter()
                        .enumerate()
                        .find_map(|(handler_index, handler)| {
                            Some(InstalledHook {
                                layer,
                                group,
                                handler,
                                position: (group_index, handler_index),
                                hook: Hook::of_handler(self.agent, handler)?,
                            })
                        })
                })
        })
    }

    /// Returns the value in force.
    fn setting(&self, path: &[impl AsRef<str>]) -> Option<(&Value, &Layer)> {
        self.layers
            .iter()
            .rev()
            .find_map(|layer| Some((lookup(&layer.value, path)?, layer)))
    }

    /// Returns the values that may be in force: those of files that the agent may skip, down to the
    /// first of one that it reads.
    fn possible_values(&self, path: &[&str]) -> Vec<(&Value, &Layer)> {
        let mut values = Vec::new();
        for layer in self.layers.iter().rev() {
            let Some(value) = lookup(&layer.value, path) else {
                continue;
            };
            values.push((value, layer));
            if layer.doubt.is_none() {
                break;
            }
        }
        values
    }

    /// Describes a setting if it may have a value that switches the hook off.
    fn switch(&self, path: &[&str], is_off: impl Fn(&Value, Owner) -> bool) -> Option<String> {
        let (value, layer) = self
            .possible_values(path)
            .into_iter()
            .find(|(value, layer)| is_off(value, layer.owner))?;
        Some(format!(
            "`{}` is {value} in {}, which switches the hook off",
            path.join("."),
            layer.file.display()
        ))
    }

    fn switched_off(&self, installed: &InstalledHook<'_>) -> Vec<String> {
        let is_users = installed.layer.owner == Owner::User;
        let is_false = |value: &Value, _: Owner| *value == false;
        let excludes_users = |value: &Value, owner: Owner| {
            *value == true && is_users && owner == Owner::Administrator
        };

        let mut found = match self.agent {
            Agent::ClaudeCode => vec![
                self.switch(&["disableAllHooks"], |value, owner| {
                    *value == true && (is_users || owner == Owner::Administrator)
                }),
                self.switch(&["allowManagedHooksOnly"], excludes_users),
                self.plugin_only_hooks().filter(|_| is_users),
                self.claude_mode("CLAUDE_CODE_SIMPLE"),
                self.claude_mode("CLAUDE_CODE_SAFE_MODE")
                    .filter(|_| is_users),
                self.claude_mode("CLAUDE_CODE_RESTRICTED")
                    .filter(|_| is_users),
                self.forbidden_url(&installed.hook),
            ],
            Agent::Codex => vec![
                self.switch(&["features", "hooks"], is_false),
                self.switch(&["features", "codex_hooks"], is_false),
                self.switch(&["allow_managed_hooks_only"], excludes_users),
                self.distrust(installed).filter(|_| is_users),
                self.setting(CODEX_TERMINAL)
                    .is_none_or(|(value, _)| *value != false)
                    .then(|| {
                        "`features.unified_exec_tty` is not false, so Codex can type commands into \
                         a shell without a hook"
                            .to_owned()
                    }),
            ],
            Agent::GeminiCli => {
                vec![
                    self.switch(&["hooksConfig", "enabled"], is_false),
                    self.untrusted_folder(),
                    self.disabled_by_name(installed),
                ]
            }
        };

        let Layer { file, doubt, .. } = installed.layer;
        found.push(
            doubt
                .as_ref()
                .map(|doubt| format!("The agent may ignore {}, because {doubt}", file.display())),
        );
        found.into_iter().flatten().collect()
    }

    /// Describes a variable that puts Claude Code into a mode without the hook. Settings files can
    /// set variables too.
    fn claude_mode(&self, variable: &str) -> Option<String> {
        let is_on = |text: &str| {
            ["1", "true", "yes", "on"]
                .iter()
                .any(|word| text.trim().eq_ignore_ascii_case(word))
        };
        if self
            .environment
            .get(variable)
            .is_some_and(|value| is_on(&value.to_string_lossy()))
        {
            return Some(format!("{variable} is set, which switches the hook off"));
        }
        self.switch(&["env", variable], |value, _| {
            value
                .as_str()
                .map_or_else(|| is_on(&value.to_string()), is_on)
        })
    }

    /// The lists of several files add up, and Claude Code takes an invalid value for `true`.
    fn plugin_only_hooks(&self) -> Option<String> {
        const KEY: &str = "strictPluginOnlyCustomization";
        let mut is_below_list = false;

        for layer in self
            .layers
            .iter()
            .rev()
            .filter(|layer| layer.owner == Owner::Administrator)
        {
            let Some(value) = layer.value.get(KEY) else {
                continue;
            };
            let locks_hooks = match value {
                Value::Array(surfaces) => surfaces.iter().any(|surface| surface == "hooks"),
                _ if is_below_list => return None,
                other => *other != false,
            };
            if locks_hooks {
                return Some(format!(
                    "`{KEY}` is {value} in {}, which switches the hook off",
                    layer.file.display()
                ));
            }
            if layer.doubt.is_none() && !value.is_array() {
                return None;
            }
            is_below_list |= layer.doubt.is_none();
        }
        None
    }

    fn disabled_by_name(&self, installed: &InstalledHook<'_>) -> Option<String> {
        let own_name = Value::from(NAME);
        let names = [
            installed.handler.get("name"),
            installed.handler.get("command"),
            Some(&own_name),
        ];
        let disables = |layer: &&Layer| {
            let disabled =
                lookup(&layer.value, &["hooksConfig", "disabled"]).and_then(Value::as_array);
            disabled
                .is_some_and(|disabled| names.iter().flatten().any(|name| disabled.contains(name)))
        };
        self.layers.iter().find(disables).map(|layer| {
            format!(
                "`hooksConfig.disabled` lists the hook in {}",
                layer.file.display()
            )
        })
    }

    fn untrusted_folder(&self) -> Option<String> {
        let is = |name: &str, expected: &str| {
            self.environment
                .get(name)
                .is_some_and(|value| value == expected)
        };
        let cause =
            if is("GEMINI_RESTRICTED_MODE", "true") || is("GEMINI_CLI_TRUST_WORKSPACE", "false") {
                "the environment".to_owned()
            } else {
                let asks = self.possible_values(&["security", "folderTrust", "enabled"]);
                let is_asked = asks.last().is_none_or(|(_, layer)| layer.doubt.is_some())
                    || asks.iter().any(|(value, _)| **value != false);
                self.distrusted_in
                    .as_ref()
                    .filter(|_| is_asked && !is("GEMINI_CLI_TRUST_WORKSPACE", "true"))?
                    .display()
                    .to_string()
            };
        Some(format!(
            "Gemini CLI runs no hooks in a folder that it does not trust, and {cause} marks this \
             one so"
        ))
    }

    fn forbidden_url(&self, hook: &Hook) -> Option<String> {
        let Hook::Http { url, .. } = hook else {
            return None;
        };
        let (_, layer) = self.setting(&["allowedHttpHookUrls"])?;
        let mut patterns = self
            .layers
            .iter()
            .filter_map(|layer| layer.value.get("allowedHttpHookUrls")?.as_array())
            .flatten();
        let is_allowed = patterns.any(|pattern| {
            pattern
                .as_str()
                .is_some_and(|pattern| matches_pattern(pattern, url))
        });
        (!is_allowed).then(|| {
            format!(
                "`allowedHttpHookUrls` in {} does not list the relay",
                layer.file.display()
            )
        })
    }

    fn distrust(&self, installed: &InstalledHook<'_>) -> Option<String> {
        let event = self.agent.before_call();
        let (group, handler) = installed.position;
        let state_path = codex_trust::state_path(&installed.layer.file, event, group, handler);
        let state = lookup(&installed.layer.value, &state_path);

        let member = |name: &str| state.and_then(|state| state.get(name));
        let fault = if member("enabled").is_some_and(|enabled| *enabled == false) {
            "has disabled"
        } else if member("trusted_hash")
            .is_none_or(|digest| *digest != codex_trust::digest(event, installed.handler))
        {
            "does not trust"
        } else {
            return None;
        };
        Some(format!(
            "Codex {fault} the hook, and skips it without a word. Run `proofline connect codex`"
        ))
    }
}

impl InstalledHook<'_> {
    fn faults(&self, agent: Agent) -> Vec<String> {
        let mut faults = Vec::new();
        if let Some(matcher) = self
            .group
            .get("matcher")
            .filter(|matcher| !matches!(matcher.as_str(), Some("" | "*" | ".*")))
        {
            faults.push(format!("runs only for the tools {matcher}"));
        }
        if let Some(condition) = self.handler.get("if") {
            faults.push(format!("runs only if {condition}"));
        }
        if self
            .handler
            .get("async")
            .is_some_and(|is_async| *is_async == true)
        {
            faults.push("is `async`, so it cannot block a call".to_owned());
        }

        let blocks = match agent {
            Agent::ClaudeCode | Agent::Codex => self
                .handler
                .get("onFailure")
                .is_some_and(|action| action == "block"),
            Agent::GeminiCli => self
                .handler
                .get("command")
                .and_then(Value::as_str)
                .is_some_and(|command| command.ends_with(OR_BLOCK)),
        };
        if !blocks {
            faults.push("lets a call run when it fails".to_owned());
        }
        faults
    }
}

/// Of the folders in Gemini CLI's list that contain the project, the one with the longest path
/// decides.
fn distrusted_in(locations: &Locations, environment: &Environment) -> Result<Option<PathBuf>> {
    if locations.agent != Agent::GeminiCli {
        return Ok(None);
    }
    let file = environment
        .path("GEMINI_CLI_TRUSTED_FOLDERS_PATH")
        .unwrap_or_else(|| locations.settings.with_file_name("trustedFolders.json"));
    let folders =
        Document::of_file(locations.agent.format(), &file, read(&file)?.as_deref())?.value()?;

    let applies = |(folder, level): &(&String, &Value)| {
        let folder = Path::new(folder);
        locations.project.starts_with(
            folder
                .parent()
                .filter(|_| *level == "TRUST_PARENT")
                .unwrap_or(folder),
        )
    };
    let deciding = folders
        .as_object()
        .into_iter()
        .flatten()
        .filter(applies)
        .max_by_key(|(folder, _)| folder.len());
    Ok(deciding
        .is_some_and(|(_, level)| level == "DO_NOT_TRUST")
        .then_some(file))
}

/// A star stands for any text.
fn matches_pattern(pattern: &str, text: &str) -> bool {
    let Some((literal, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let Some(text) = text.strip_prefix(literal) else {
        return false;
    };
    (0..=text.len())
        .filter_map(|start| text.get(start..))
        .any(|tail| matches_pattern(rest, tail))
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt as _};

    use tempfile::TempDir;

    use super::*;
    use crate::{doctor::CheckState, install::Installation, settings::Settings};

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

            let (_, checks) = Layers::read(&self.locations, environment).unwrap().check();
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

        let (_, checks) = Layers::read(&home.locations, Environment(Default::default()))
            .unwrap()
            .check();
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
        assert!(
            matches!(home.failures("").as_slice(), [only] if only.contains("others than root"))
        );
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
    fn pattern_matches_the_whole_url() {
        assert!(matches_pattern(
            "http://127.0.0.1:*/v1/*",
            "http://127.0.0.1:7460/v1/hooks/claude-code"
        ));
        assert!(!matches_pattern(
            "https://*.example",
            "https://relay.example/v1/hooks/claude-code"
        ));
    }
}
