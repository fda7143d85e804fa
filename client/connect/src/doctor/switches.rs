//! Finds the settings and variables that are known to switch an agent's hooks off.

use serde_json::Value;

use super::{
    layers::{InstalledHook, Layer, Layers},
    sources::Owner,
};
use crate::{
    agent::Agent,
    codex_trust,
    document::lookup,
    hook::{Hook, NAME},
    settings::CODEX_TERMINAL,
};

impl Layers {
    pub(super) fn switched_off(&self, installed: &InstalledHook<'_>) -> Vec<String> {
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
    use super::*;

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
