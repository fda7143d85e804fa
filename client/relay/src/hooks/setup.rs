//! Prints ready-to-paste hook settings for each agent, and what the hooks do not cover.

use std::path::{self, Path};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use proofline_proto::shell::quote;
use serde_json::{Value, json};

use super::dialect::CodingAgent;
use crate::remote::{RelayClient, RemoteArguments};

/// The agent's hook timeout. The hook times out earlier, because most agents run the call if a hook does not respond in time.
const HOOK_TIMEOUT_S: u64 = 30;

const CLAUDE_CODE: &str = "\
Paste it into ~/.claude/settings.json, or into the managed settings, which users cannot switch off.
The address contains the caller's token: make sure that no other user can read the file.

What still gets through:
- Claude Code before 2.1.295 runs a call if the relay does not answer
- some versions skip hooks in sub-agents, or ignore their answer
- `disableAllHooks`, `--bare` and an `allowedHttpHookUrls` without this address switch the hooks off
- commands that people type themselves";

const CODEX: &str = "\
Paste it into ~/.codex/config.toml, or into the managed requirements.toml, which users cannot switch off.
Then start Codex and trust the hooks with /hooks: until then they do not run.

What still gets through:
- hooks that the user has not trusted, or has switched off
- web searches and other tools that the provider runs
- versions without `onFailure` run a call if the hook does not answer in time";

const GEMINI_CLI: &str = "\
Paste it into ~/.gemini/settings.json, or into the system's settings.json.

What still gets through:
- Gemini CLI runs a call if the hook is killed or does not answer in time
- whether hooks run for sub-agents is not documented
- hooks of a project do not run in a folder that is not trusted, and users can switch hooks off";

/// The arguments of `proofline-relay setup`.
#[derive(Debug, Args)]
pub struct SetupArguments {
    /// Coding agent whose settings to print
    #[arg(value_enum, value_name = "AGENT")]
    pub agent: CodingAgent,
    /// The relay that its hooks ask.
    #[command(flatten)]
    pub relay: RemoteArguments,
}

/// Prints the settings to standard output, and everything else to standard error.
///
/// # Errors
/// The settings would not work: there is no token, or the relay's address is none.
pub fn setup(arguments: &SetupArguments) -> Result<()> {
    let is_socket = arguments.relay.relay.starts_with("unix:");
    ensure!(is_socket || arguments.relay.token_file.is_some(), "the hooks need the caller's token: --token-file FILE");
    let remote = RelayClient::new(&arguments.relay)?;
    let command = command(&std::env::current_exe()?, arguments)?;
    let (settings, notes) = match arguments.agent {
        CodingAgent::ClaudeCode => {
            // It calls HTTP itself, but not over a socket.
            let address = if is_socket { None } else { remote.address_with_token("hooks", arguments.agent.name()) };
            (claude_code(address.as_deref(), &command), CLAUDE_CODE)
        }
        CodingAgent::Codex => (codex(&command), CODEX),
        CodingAgent::GeminiCli => (gemini_cli(&command), GEMINI_CLI),
    };
    println!("{settings}");
    eprintln!("\n{notes}");
    Ok(())
}

/// What an agent gives to a shell.
fn command(program: &Path, arguments: &SetupArguments) -> Result<String> {
    let absolute = |path: &Path| path::absolute(path).map(|path| path.display().to_string()).with_context(|| path.display().to_string());
    let relay = match arguments.relay.relay.strip_prefix("unix:") {
        Some(socket) => format!("unix:{}", absolute(Path::new(socket))?),
        None => arguments.relay.relay.clone(),
    };
    let mut words = vec![absolute(program)?, "hook".to_owned(), arguments.agent.name().to_owned(), "--relay".to_owned(), relay];
    if let Some(file) = &arguments.relay.token_file {
        words.extend(["--token-file".to_owned(), absolute(file)?]);
    }
    Ok(words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" "))
}

/// A program that is not there, or is killed, blocks the call as well.
fn or_block(command: &str) -> String {
    format!("{command} || exit 2")
}

fn claude_code(address: Option<&str>, command: &str) -> String {
    let hook = |command: &str| match address {
        Some(address) => json!({ "type": "http", "url": address, "timeout": HOOK_TIMEOUT_S }),
        None => json!({ "type": "command", "command": command, "timeout": HOOK_TIMEOUT_S }),
    };
    let mut before = hook(&or_block(command));
    if let Some(members) = before.as_object_mut() {
        members.insert("onFailure".to_owned(), "block".into());
    }
    let report = group(&hook(command));
    let hooks = json!({ "UserPromptSubmit": report, "PreToolUse": group(&before), "PostToolUse": report, "PostToolUseFailure": report });
    pretty(&json!({ "hooks": hooks }))
}

fn codex(command: &str) -> String {
    let hook = |event: &str, command: &str, more: &str| {
        // A text in JSON is one in TOML, too.
        let command = Value::from(command);
        format!("[[hooks.{event}]]\n[[hooks.{event}.hooks]]\ntype = \"command\"\ncommand = {command}\ntimeout = {HOOK_TIMEOUT_S}\n{more}")
    };
    let before = hook("PreToolUse", &or_block(command), "onFailure = \"block\"\n");
    format!("{}\n{before}\n{}", hook("UserPromptSubmit", command, ""), hook("PostToolUse", command, "").trim_end())
}

fn gemini_cli(command: &str) -> String {
    let hook = |command: &str| json!({ "name": "proofline", "type": "command", "command": command, "timeout": HOOK_TIMEOUT_S * 1_000 });
    let report = group(&hook(command));
    pretty(&json!({ "hooks": { "BeforeAgent": report, "BeforeTool": group(&hook(&or_block(command))), "AfterTool": report } }))
}

/// Hooks without a matcher run for every tool.
fn group(hook: &Value) -> Value {
    json!([{ "hooks": [hook] }])
}

fn pretty(value: &Value) -> String {
    format!("{value:#}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(agent: CodingAgent, relay: &str, token_file: Option<&str>) -> SetupArguments {
        SetupArguments { agent, relay: RemoteArguments { relay: relay.to_owned(), token_file: token_file.map(Into::into) } }
    }

    #[test]
    fn a_command_works_in_every_directory_and_with_any_path() {
        let of = arguments(CodingAgent::Codex, "http://127.0.0.1:7460", Some("/home/dana/own token"));
        let expected = "/opt/proofline-relay hook codex --relay http://127.0.0.1:7460 --token-file '/home/dana/own token'";
        assert_eq!(command(Path::new("/opt/proofline-relay"), &of).unwrap(), expected);
        let here = std::env::current_dir().unwrap();
        let over_socket = command(Path::new("/opt/proofline-relay"), &arguments(CodingAgent::Codex, "unix:relay.sock", None)).unwrap();
        assert!(over_socket.ends_with(&quote(&format!("unix:{}/relay.sock", here.display()))), "{over_socket}");
    }

    #[test]
    fn settings_have_the_form_of_their_agent_and_block_before_a_call_only() {
        let claude_code: Value = serde_json::from_str(&claude_code(Some("http://127.0.0.1:7460/hooks/t/claude-code"), "hook")).unwrap();
        let hook = |event: &str| &claude_code["hooks"][event][0]["hooks"][0];
        assert_eq!((&hook("PreToolUse")["type"], &hook("PreToolUse")["onFailure"]), (&"http".into(), &"block".into()));
        assert_eq!((&hook("PostToolUse")["onFailure"], hook("PostToolUseFailure")), (&Value::Null, hook("PostToolUse")));
        assert_eq!(hook("UserPromptSubmit"), hook("PostToolUse"));

        let codex: toml::Table = toml::from_str(&codex(r#"'a "b"' hook"#)).unwrap();
        let hook = |event: &str| &codex["hooks"][event][0]["hooks"][0];
        assert_eq!(hook("PreToolUse")["command"].as_str(), Some(r#"'a "b"' hook || exit 2"#));
        assert_eq!(hook("PreToolUse")["onFailure"].as_str(), Some("block"));
        assert_eq!(hook("PostToolUse")["command"].as_str(), Some(r#"'a "b"' hook"#));
        assert_eq!(hook("UserPromptSubmit"), hook("PostToolUse"));

        let gemini_cli: Value = serde_json::from_str(&gemini_cli("hook")).unwrap();
        let hook = |event: &str| &gemini_cli["hooks"][event][0]["hooks"][0];
        assert_eq!(hook("BeforeTool")["command"], "hook || exit 2");
        assert_eq!(hook("BeforeTool")["timeout"], 30_000);
        assert_eq!(hook("AfterTool")["command"], "hook");
        assert_eq!(hook("BeforeAgent"), hook("AfterTool"));
    }

    #[test]
    fn settings_without_a_token_are_refused() {
        let error = setup(&arguments(CodingAgent::GeminiCli, "http://127.0.0.1:7460", None)).unwrap_err();
        assert!(error.to_string().contains("--token-file"), "{error}");
    }
}
