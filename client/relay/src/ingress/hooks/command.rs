//! The hook command that agents run for a prompt, and before and after a tool call. It forwards the
//! hook to the relay, and fails closed if it gets no verdict.

use std::{
    io::{self, Read as _, Write as _},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use clap::Args;
use http::Method;
use serde_json::{Map, Value};

use super::{dialect::CodingAgent, local_facts};
use crate::ingress::remote::{RelayClient, RemoteArguments};

/// Longer than the relay's authorization timeout, and shorter than the agent's hook timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The only exit code on which agents block a call. They show the reason to the model.
const EXIT_BLOCK: u8 = 2;
/// The exit code of a hook that only reports: agents continue, and show the reason to the user.
const EXIT_WARN: u8 = 1;

/// The arguments of `proofline-relay hook`.
#[derive(Debug, Args)]
pub struct HookArguments {
    /// Coding agent that calls the hook
    #[arg(value_enum, value_name = "AGENT")]
    pub agent: CodingAgent,
    /// Read no hook, and print what the relay knows of the caller, as JSON. `proofline doctor`
    /// explains it
    #[arg(long)]
    pub status: bool,
    /// The relay that answers it.
    #[command(flatten)]
    pub relay: RemoteArguments,
}

/// Answers one hook, whose JSON comes on standard input. The answer goes to standard output, a
/// failure to standard error.
pub async fn hook(arguments: &HookArguments) -> ExitCode {
    // The read may block, since nothing else runs in this process.
    let mut input = Vec::new();
    let read = if arguments.status {
        Ok(0)
    } else {
        io::stdin()
            .read_to_end(&mut input)
            .context("standard input")
    };
    let input = Bytes::from(input);

    let entry_point = std::env::var("CLAUDE_CODE_ENTRYPOINT").ok();
    let answered = match read {
        Ok(_) => {
            answer(
                arguments,
                local_facts::add_to(input.clone(), entry_point.as_deref()),
            )
            .await
        }
        Err(error) => Err(error),
    };

    match answered {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("Proofline: {error:#}");

            // Input that is cut off before it names its event blocks too.
            let must_block = arguments.agent.blocking_event_in(&input).is_some();
            ExitCode::from(if must_block { EXIT_BLOCK } else { EXIT_WARN })
        }
    }
}

async fn answer(arguments: &HookArguments, input: Bytes) -> Result<()> {
    let path = format!("/v1/hooks/{}", arguments.agent.name());
    let method = if arguments.status {
        Method::GET
    } else {
        Method::POST
    };
    let (status, answer) = RelayClient::new(&arguments.relay)?
        .call(method, &path, input, REQUEST_TIMEOUT)
        .await?;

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

    let mut output = io::stdout().lock();
    output
        .write_all(&answer)
        .and_then(|()| output.flush())
        .context("standard output")
}
