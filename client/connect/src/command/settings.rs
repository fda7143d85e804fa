//! `settings`: the file that an administrator gives to every machine.

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_oidc::check_secure;

use crate::{agent::Product, cursor, hook::Hook, settings::Settings};

#[derive(Debug, Args)]
pub struct SettingsArguments {
    /// Coding agent whose settings to print
    #[arg(value_enum, value_name = "AGENT")]
    agent: Product,
    /// URL of the relay
    #[arg(long, value_name = "URL", env = "PROOFLINE_RELAY")]
    relay: String,
    /// Where the machines have proofline-guard. A path of Windows gives hooks for PowerShell
    /// [default: where this one is]
    #[arg(long, value_name = "PATH")]
    program: Option<String>,
    /// Let the hooks reach the relay through the proxy that HTTPS_PROXY names
    #[arg(long)]
    use_proxy: bool,
}

/// Returns settings that are the same for everybody, and have no secret.
///
/// # Errors
/// The relay's address would not protect a token.
pub fn run(arguments: &SettingsArguments) -> Result<String> {
    let relay = arguments.relay.trim_end_matches('/');
    check_secure(&relay.parse().context("--relay is not a URL")?)?;

    let program = match &arguments.program {
        Some(program) => program.clone(),
        None => std::env::current_exe()?.display().to_string(),
    };
    let agent = arguments.agent.agent();
    let hook = Hook::from_words(agent, &program, relay, None).through_proxy(arguments.use_proxy);

    if let (Product::Cursor, Hook::Command(command)) = (arguments.agent, &hook) {
        return Ok(format!("{:#}", cursor::settings(command)));
    }
    let settings = Settings {
        agent,
        hook,
        telemetry: None,
    };
    settings.to_text()
}
