//! `credential`: gets an access token for the shell call that runs this process.

use std::{env, time::Duration};

use anyhow::{Context as _, Result, bail};
use clap::{Args, ValueEnum};
use proofline_text::text_file::read_text;
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    doctor::credentials::kubeconfigs,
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
    /// What to print [default: kubernetes if a client of Kubernetes asks, or if the audience is one
    /// of Kubernetes by its name or by your kubeconfig; else plain]
    #[arg(long, value_enum)]
    format: Option<TokenFormat>,
    /// Reach the relay through the proxy that HTTPS_PROXY names, as a sandbox may require
    #[arg(long)]
    use_proxy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TokenFormat {
    /// An ExecCredential, for a kubeconfig
    Kubernetes,
    /// The token alone
    Plain,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Answer {
    Token { token: String, expires: String },
    Refusal { error: String, message: String },
}

/// Returns the token, plain or as an `ExecCredential`.
///
/// # Errors
/// This process is of no running call, or the relay gives no token.
pub async fn run(arguments: &CredentialArguments) -> Result<String> {
    let mut why = "this process belongs to no shell call that Proofline has allowed".to_owned();

    for ticket in Ticket::own()? {
        match exchange(&ticket, arguments).await? {
            Answer::Token { token, expires } => return render(token, &expires, arguments),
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
    let remote = RemoteArguments::new(&ticket.relay, ticket.use_proxy || arguments.use_proxy);
    let relay = RelayClient::anonymous(&remote)?.with_token(ticket.secret.clone().into());

    let body = json!({ "audience": arguments.audience }).to_string();
    let calling = relay.call(Method::POST, "/v1/credential", body, TIMEOUT);
    let (status, answer) = calling.await?;

    // An error of the parser could quote a token.
    let answer = serde_json::from_slice(&answer).ok();
    answer.with_context(|| format!("the server at {} answered {status}", ticket.relay))
}

fn render(token: String, expires: &str, arguments: &CredentialArguments) -> Result<String> {
    // Some clients of Kubernetes do not say that they ask. Their JSON parser then quotes a plain
    // token in its error, which the model reads.
    let request = env::var("KUBERNETES_EXEC_INFO").ok();
    let is_kubernetes = match arguments.format {
        Some(format) => format == TokenFormat::Kubernetes,
        None => {
            let configs = kubeconfigs()
                .into_iter()
                .filter_map(|path| read_text(path).ok());
            request.is_some() || is_of_kubernetes(&arguments.audience, configs)
        }
    };
    if !is_kubernetes {
        return Ok(token);
    }

    let request = request
        .as_deref()
        .map(serde_json::from_str::<Value>)
        .transpose();
    let request = request.context("KUBERNETES_EXEC_INFO")?.unwrap_or_default();
    let version = request.get("apiVersion").and_then(Value::as_str);
    let credential = json!({
        "apiVersion": version.unwrap_or("client.authentication.k8s.io/v1"),
        "kind": "ExecCredential",
        "status": { "token": token, "expirationTimestamp": expires },
    });
    Ok(credential.to_string())
}

/// Returns whether the audience's name says so, or a kubeconfig asks for its tokens.
fn is_of_kubernetes(audience: &str, mut kubeconfigs: impl Iterator<Item = String>) -> bool {
    let name = audience.to_lowercase();
    let asks = |config: String| {
        let words = config.split(|it: char| it.is_whitespace() || "[],\"'".contains(it));
        let words: Vec<_> = words
            .filter(|word| !word.is_empty() && !word.starts_with('-'))
            .collect();
        words
            .windows(2)
            .any(|pair| pair == ["credential", audience])
    };
    name.contains("k8s") || name.contains("kube") || kubeconfigs.any(asks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audience_is_of_kubernetes_by_its_name_or_a_kubeconfig() {
        assert!(is_of_kubernetes("prod-K8s", std::iter::empty()));
        for config in [
            "args: [credential, prod]",
            "args:\n  - credential\n  - --use-proxy\n  - 'prod'",
            r#""args":["credential","prod"]"#,
        ] {
            let is = |audience| is_of_kubernetes(audience, [config.to_owned()].into_iter());
            assert!(is("prod") && !is("vault"), "{config}");
        }
    }
}
