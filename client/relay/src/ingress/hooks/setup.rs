//! Prints ready-to-paste hook settings for each agent, and what the hooks do not cover.

use anyhow::{Result, ensure};
use clap::Args;
use proofline_connect::{Agent, Hook, RelayClient, RemoteArguments, Settings, Token};

const CLAUDE_CODE: &str = "\
Merge it into ~/.claude/settings.json, or into the managed settings, which users cannot switch off.
Over HTTP it contains the caller's token: make sure that no other user can read the file.";

const CODEX: &str = "\
Merge it into /etc/codex/requirements.toml, which needs no further step, and which users cannot switch off.
In ~/.codex/config.toml, Codex skips the hooks without a word until you trust them with /hooks.
A file may have only one [features] table.";

const GEMINI_CLI: &str =
    "Merge it into ~/.gemini/settings.json, or into the system's settings.json.";

/// The arguments of `proofline-relay setup`.
#[derive(Debug, Args)]
pub struct SetupArguments {
    /// Coding agent whose settings to print
    #[arg(value_enum, value_name = "AGENT")]
    pub agent: Agent,
    /// The relay that its hooks ask.
    #[command(flatten)]
    pub relay: RemoteArguments,
}

/// Prints the settings to standard output, and everything else to standard error.
///
/// # Errors
/// The settings would not work: there is no token, or the relay's address is none.
pub fn setup(arguments: &SetupArguments) -> Result<()> {
    let agent = arguments.agent;
    let RemoteArguments {
        relay, token_file, ..
    } = &arguments.relay;

    let is_socket = relay.starts_with("unix:");
    ensure!(
        is_socket || token_file.is_some(),
        "the hooks need the caller's token: give --token-file FILE, or let `proofline connect` \
         make one"
    );
    // The client is built only to check the address and the token.
    RelayClient::new(&arguments.relay)?;

    let hook = match token_file {
        // Claude Code can send a hook over HTTP itself, but not over a Unix socket.
        Some(file) if agent == Agent::ClaudeCode && !is_socket => {
            Hook::http(agent, relay, &Token::read(file)?)
        }
        _ => Hook::command(
            agent,
            &std::env::current_exe()?,
            relay,
            token_file.as_deref(),
        )?,
    };
    let settings = Settings {
        agent,
        hook,
        telemetry: None,
    };
    println!("{}", settings.to_text()?.trim());

    let instructions = match agent {
        Agent::ClaudeCode => CLAUDE_CODE,
        Agent::Codex => CODEX,
        Agent::GeminiCli => GEMINI_CLI,
    };
    eprintln!(
        "\n{instructions}\nThen run `proofline doctor {}`: without rules in force, every call is \
         allowed.",
        agent.name()
    );
    eprintln!(
        "\nWhat still gets through:\n- {}",
        agent.limits().join("\n- ")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_without_a_token_are_refused() {
        let relay = RemoteArguments {
            relay: "http://127.0.0.1:7460".to_owned(),
            token_file: None,
            use_proxy: false,
        };
        let error = setup(&SetupArguments {
            agent: Agent::GeminiCli,
            relay,
        })
        .unwrap_err();
        assert!(error.to_string().contains("--token-file"), "{error}");
    }
}
