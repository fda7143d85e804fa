//! `proofline-guard`: what a laptop needs to have its coding agents guarded.

use std::{
    io::{self, Write as _},
    process::ExitCode,
};

use anyhow::Result;
use clap::{Parser, Subcommand};
use proofline_connect::command::{
    Outcome,
    connect::{self, ConnectArguments, NoLocalRelay},
    credential::{self, CredentialArguments},
    doctor::{self, DoctorArguments},
    filter::{self, FilterArguments},
    hook::{HookArguments, hook},
    login::{self, LoginArguments},
    settings::{self, SettingsArguments},
};
use proofline_text::terminal::escape;

#[derive(Debug, Parser)]
#[command(
    name = "proofline-guard",
    about = "Connects the coding agents of this machine to a relay",
    version
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Sign in with your company's identity provider
    #[command(after_help = "Example:\n  proofline-guard login --relay https://relay.acme.example")]
    Login(LoginArguments),
    /// Delete the tokens of a sign-in
    #[command(after_help = "Example:\n  proofline-guard logout --relay https://relay.acme.example")]
    Logout {
        /// URL of the relay
        #[arg(long, value_name = "URL", env = "PROOFLINE_RELAY")]
        relay: String,
    },
    /// Connect Claude Code, Codex or Gemini CLI, and test the connection
    #[command(
        after_help = "Exit code 6: the relay's administrator must add the caller first. Exit code 7: a check failed.\n\n\
        Example:\n  proofline-guard connect claude-code --relay https://relay.acme.example"
    )]
    Connect(ConnectArguments),
    /// Check the hooks, the relay and the rules, and report the installed coding agents
    #[command(after_help = "Exit code 7: a check failed.\n\nExample:\n  proofline-guard doctor")]
    Doctor(DoctorArguments),
    /// Print managed settings for all machines. They have no secret
    #[command(after_help = "Example:\n  \
        proofline-guard settings claude-code --relay https://relay.acme.example --program /usr/local/bin/proofline-guard")]
    Settings(SettingsArguments),
    /// Print an access token for the running shell call of a coding agent. For Kubernetes, it prints an
    /// ExecCredential
    #[command(
        after_help = "Exit code 1: the process belongs to no running, allowed call, or the relay gives no token.\n\n\
        Example:\n  vault write auth/jwt/login role=read jwt=\"$(proofline-guard credential vault)\""
    )]
    Credential(CredentialArguments),
    /// Answer a hook of a coding agent, as JSON on standard input
    #[command(after_help = "Exit codes:\n  \
        0  answered\n  \
        1  a prompt or the outcome of a call could not be reported\n  \
        2  the call must not run")]
    Hook(HookArguments),
    /// Run the privacy filter and the tool maps for a Python or Go collector, which starts this itself
    #[command(
        after_help = "Example:\n  proofline-guard filter --profile profile.toml --collector gateway --journals journals"
    )]
    Filter(FilterArguments),
}

/// An agent waits for the hook, so no threads are started.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    run(Arguments::parse().command)
        .await
        .unwrap_or_else(|error| {
            eprintln!("error: {}", escape(&format!("{error:#}")));
            ExitCode::FAILURE
        })
}

async fn run(command: Command) -> Result<ExitCode> {
    match command {
        Command::Login(arguments) => print(&login::login(&arguments).await?),
        Command::Logout { relay } => print(&login::logout(&relay).await?),
        Command::Connect(arguments) => conclude(&connect::run(arguments, NoLocalRelay).await?),
        Command::Doctor(arguments) => conclude(&doctor::run(arguments).await?),
        Command::Settings(arguments) => print(&settings::run(&arguments)?),
        Command::Credential(arguments) => print(&credential::run(&arguments).await?),
        Command::Hook(arguments) => Ok(hook(&arguments).await),
        Command::Filter(arguments) => filter::run(&arguments).map(|()| ExitCode::SUCCESS),
    }
}

fn conclude<R>(outcome: &Outcome<R>) -> Result<ExitCode> {
    let _success = print(&outcome.text)?;
    if !outcome.note.is_empty() {
        eprintln!("{}", outcome.note);
    }
    Ok(ExitCode::from(outcome.status as u8))
}

fn print(text: &str) -> Result<ExitCode> {
    writeln!(io::stdout(), "{}", text.trim_end())?;
    Ok(ExitCode::SUCCESS)
}
