//! `credential`: gets an access token for the shell call that runs this process.

use std::{env, time::Duration};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    remote::{RelayClient, RemoteArguments},
    ticket::Ticket,
};

/// Longer than the relay waits for the ledger.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The arguments of `credential`.
#[derive(Debug, Args)]
pub struct CredentialArguments {
    /// Audience of the token, as a tool map names it in [shell_token.AUDIENCE]
    #[arg(value_name = "AUDIENCE")]
    audience: String,
    /// Reach the relay through the proxy that HTTPS_PROXY names, as a sandbox may require
    #[arg(long)]
    use_proxy: bool,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Answer {
    Token { token: String, expires: String },
    Refusal { error: String, message: String },
}

/// Returns the token: as an `ExecCredential` if a client of Kubernetes asks, and else plain.
///
/// # Errors
/// This process is of no running call, or the relay gives no token.
pub async fn run(arguments: &CredentialArguments) -> Result<String> {
    let mut why = "this process belongs to no shell call that Proofline has allowed".to_owned();

    for ticket in Ticket::own()? {
        match exchange(&ticket, arguments).await? {
            Answer::Token { token, expires } => return render(token, &expires),
            Answer::Refusal { error, message } => {
                why = message;
                if error != "already_reported" {
                    break;
                }
                ticket.remove();
            }
        }
    }
    bail!("no token for {}: {why}", arguments.audience)
}

async fn exchange(ticket: &Ticket, arguments: &CredentialArguments) -> Result<Answer> {
    let remote = RemoteArguments::of(&ticket.relay, ticket.use_proxy || arguments.use_proxy);
    let relay = RelayClient::anonymous(&remote)?.with_token(ticket.secret.clone().into());

    let body = json!({ "audience": arguments.audience }).to_string();
    let calling = relay.call(Method::POST, "/v1/credential", body, TIMEOUT);
    let (status, answer) = calling.await?;

    // An error of the parser could quote a token.
    let answer = serde_json::from_slice(&answer).ok();
    answer.with_context(|| format!("the server at {} answered {status}", ticket.relay))
}

fn render(token: String, expires: &str) -> Result<String> {
    let Ok(request) = env::var("KUBERNETES_EXEC_INFO") else {
        return Ok(token);
    };
    let request: Value = serde_json::from_str(&request).context("KUBERNETES_EXEC_INFO")?;

    let credential = json!({
        "apiVersion": request.get("apiVersion"),
        "kind": "ExecCredential",
        "status": { "token": token, "expirationTimestamp": expires },
    });
    Ok(credential.to_string())
}
