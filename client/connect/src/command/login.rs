//! `login` and `logout`

use anyhow::{Context as _, Result, bail};
use clap::Args;
use proofline_oidc::{DeviceClient, check_secure};
use proofline_text::terminal::escape;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;

use crate::{
    agent::Agent,
    device,
    login::LoginFile,
    remote::{RelayClient, RemoteArguments},
};

const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

#[derive(Debug, Args)]
pub struct LoginArguments {
    /// URL of the relay, exactly as the hooks have it
    #[arg(long, value_name = "URL", env = "PROOFLINE_RELAY")]
    pub relay: String,
    /// Identity provider, if the relay offers several [default: the first]
    #[arg(long, value_name = "URL")]
    pub issuer: Option<String>,
    /// Sign in as the running job of GitHub Actions, with tokens for this audience
    #[arg(long, value_name = "AUDIENCE", conflicts_with = "issuer")]
    pub github_actions: Option<String>,
    /// Reach the relay through the proxy that HTTPS_PROXY names
    #[arg(long)]
    pub use_proxy: bool,
}

#[derive(Deserialize)]
struct LoginOptions {
    clients: Vec<DeviceClient>,
}

/// Returns the clients with which a relay lets people sign in. Earlier releases have none.
pub(super) async fn offered_clients(relay: &RelayClient) -> Result<Vec<DeviceClient>> {
    let (status, body) = relay
        .call(Method::GET, "/v1/login", Vec::new(), TIMEOUT)
        .await?;
    if status == StatusCode::NOT_FOUND {
        return Ok(Vec::new());
    }

    let options: LoginOptions = serde_json::from_slice(&body)
        .with_context(|| format!("the server is not a relay: it answered {status}"))?;
    Ok(options.clients)
}

/// Signs the person in, and returns what to tell them.
///
/// # Errors
/// The relay offers no sign-in, the person does not finish it, or the relay does not admit them.
pub async fn login(arguments: &LoginArguments) -> Result<String> {
    let (relay, caller) = sign_in(arguments).await?;
    if let Err(error) = device::report(&relay).await {
        eprintln!("warning: the coding agents of this machine are not reported: {error:#}");
    }
    Ok(format!("Signed in as the caller {}.\n", escape(&caller)))
}

/// Returns a client with the new token, and the name that the relay has for the person.
pub(super) async fn sign_in(arguments: &LoginArguments) -> Result<(RelayClient, String)> {
    let relay =
        RelayClient::anonymous(&RemoteArguments::new(&arguments.relay, arguments.use_proxy))?;
    check_secure(&arguments.relay.parse().context("--relay is not a URL")?)?;

    let file = LoginFile::for_relay(&arguments.relay)?;
    match &arguments.github_actions {
        Some(audience) => file.sign_in_job(audience).await?,
        None => {
            file.sign_in(chosen_client(&relay, arguments).await?)
                .await?
        }
    }
    let relay = relay.with_token(file.token().await?);

    // A sign-in that the relay refuses would only block every call.
    let path = format!("/v1/hooks/{}", Agent::ClaudeCode.name());
    let (status, answer) = relay.call(Method::GET, &path, Vec::new(), TIMEOUT).await?;
    let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
    let text = |name| answer.get(name).and_then(Value::as_str);
    let Some(caller) = text("caller") else {
        let message = text("message").unwrap_or(status.as_str());
        if !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            bail!("you are signed in, but the relay cannot check that now: {message}");
        }

        file.sign_out().await?;
        bail!("the relay does not admit you: {message}");
    };
    Ok((relay, caller.to_owned()))
}

async fn chosen_client(relay: &RelayClient, arguments: &LoginArguments) -> Result<DeviceClient> {
    let mut clients = offered_clients(relay).await?.into_iter();
    let wanted = arguments.issuer.as_ref();
    let client = clients.find(|client| wanted.is_none_or(|issuer| *issuer == client.issuer));
    client.context(
        "the relay offers no such sign-in: its administrator must add a [[caller]] with `claims` \
         and `client_id`",
    )
}

/// Deletes the tokens for a relay, and returns what to tell the person.
///
/// # Errors
/// Their file cannot be deleted.
pub async fn logout(relay: &str) -> Result<String> {
    Ok(if LoginFile::for_relay(relay)?.sign_out().await? {
        "Signed out. Hooks that name this relay block every call until the next sign-in.\n"
    } else {
        "Nobody was signed in for this relay.\n"
    }
    .to_owned())
}
