//! The hook command that agents run for a prompt, and before and after a tool call. It forwards the
//! hook to the relay, and fails closed if it gets no verdict.

use std::{
    io::{self, Read as _, Write as _},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bytes::Bytes;
use clap::Args;
use reqwest::{
    Method,
    header::{HeaderMap, HeaderValue},
};
use serde_json::{Map, Value};

use crate::{
    agent::Agent,
    auto_mode::{AGENT_VERSION_HEADER, VERSION_VARIABLE},
    device,
    hook::EXIT_BLOCK,
    local_facts,
    login::LoginFile,
    remote::{RelayClient, RemoteArguments, TICKET_HEADER},
    ticket::Ticket,
};

/// Longer than the relay's authorization timeout, and shorter than the agent's hook timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const TOTAL_TIMEOUT: Duration = Duration::from_secs(27);
/// The exit code of a hook that only reports: agents continue, and show the reason to the user.
const EXIT_WARN: u8 = 1;
/// How a relay of any release begins to refuse a request without a token.
const NO_TOKEN: &str = "the request has no token";

/// The arguments of `hook`.
#[derive(Debug, Args)]
pub struct HookArguments {
    /// Coding agent that calls the hook
    #[arg(value_enum, value_name = "AGENT")]
    pub agent: Agent,
    /// Read no hook, and print what the relay knows of the caller, as JSON. `proofline doctor`
    /// explains it
    #[arg(long)]
    pub status: bool,
    /// Read no hook, and report which coding agents are installed. `doctor` does that, and the hook
    /// repeats it daily
    #[arg(long, conflicts_with = "status")]
    pub report_device: bool,
    /// The relay that answers it.
    #[command(flatten)]
    pub relay: RemoteArguments,
}

/// Answers one hook, whose JSON comes on standard input. The answer goes to standard output, a
/// failure to standard error.
pub async fn hook(arguments: &HookArguments) -> ExitCode {
    // The read may block, since nothing else runs in this process.
    let mut input = Vec::new();
    let read = if arguments.status || arguments.report_device {
        Ok(0)
    } else {
        io::stdin()
            .read_to_end(&mut input)
            .context("standard input")
    };
    let input = Bytes::from(input);

    // Input that is cut off before it names its event blocks too.
    let must_block = arguments.agent.blocking_event_in(&input).is_some();

    // The renewal of a sign-in counts towards the time.
    let answering = async {
        read?;
        answer(arguments, input, must_block).await
    };
    let answered = tokio::time::timeout(TOTAL_TIMEOUT, answering).await;
    let answered = answered.unwrap_or_else(|_| Err(anyhow!("no answer in time")));

    match answered {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("Proofline: {error:#}");
            ExitCode::from(if must_block { EXIT_BLOCK } else { EXIT_WARN })
        }
    }
}

async fn answer(arguments: &HookArguments, input: Bytes, is_before_call: bool) -> Result<()> {
    let relay = RelayClient::new(&arguments.relay)?;
    if arguments.report_device {
        device::report(&relay).await?;
        return print(b"{}");
    }

    let entry_point = std::env::var("CLAUDE_CODE_ENTRYPOINT").ok();
    let input = local_facts::add_to(input, entry_point.as_deref()).await;
    let path = format!("/v1/hooks/{}", arguments.agent.name());
    let method = if arguments.status {
        Method::GET
    } else {
        Method::POST
    };
    let mut headers = HeaderMap::new();
    headers.insert(TICKET_HEADER, HeaderValue::from_static("wanted"));
    if let Ok(Ok(version)) = std::env::var(VERSION_VARIABLE).map(HeaderValue::try_from) {
        headers.insert(AGENT_VERSION_HEADER, version);
    }
    let calling = relay.call_with(method, &path, headers, input.clone(), REQUEST_TIMEOUT);
    let (status, headers, answer) = calling.await?;

    // The relay does not know under which address the person would have to sign in.
    let address = &arguments.relay.relay;
    let may_sign_in = !relay.has_token() && !arguments.status && !address.starts_with("unix:");
    if may_sign_in && String::from_utf8_lossy(&answer).contains(NO_TOKEN) {
        bail!(
            "{NO_TOKEN}: {}, or give --token-file",
            LoginFile::for_relay(address)?.remedy()
        );
    }

    // Agents treat output that is not JSON as no decision.
    let members: Option<Map<String, Value>> = serde_json::from_slice(&answer).ok();
    let members = members.with_context(|| {
        format!(
            "the server at {} is not a relay: it answered {status}",
            arguments.relay.relay
        )
    })?;
    let message = members
        .get("message")
        .and_then(Value::as_str)
        .unwrap_or(status.as_str());
    ensure!(status.is_success() || arguments.status, "{message}");

    // Without its ticket the call still runs, and gets no token.
    if let Some(secret) = headers.get(TICKET_HEADER)
        && let Err(error) = Ticket::store(secret.as_bytes(), &input, &arguments.relay)
    {
        eprintln!("Proofline: this call will get no access token: {error:#}");
    }
    print(&answer)?;

    // Not before a call, whose verdict must not wait. A failure shows as a silent device.
    if !is_before_call && device::is_due() {
        drop(device::report(&relay).await);
    }
    Ok(())
}

fn print(answer: &[u8]) -> Result<()> {
    let mut output = io::stdout().lock();
    output
        .write_all(answer)
        .and_then(|()| output.flush())
        .context("standard output")
}
