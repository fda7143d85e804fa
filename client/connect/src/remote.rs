//! The relay's HTTP client, for hooks and proxies that run as the agent's user.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use clap::Args;
use proofline_http::{Destination, Roots};
use proofline_oidc::EXPIRED;
use proofline_text::text_file::read_text;
use reqwest::{
    Method, RequestBuilder, StatusCode,
    header::{self, HeaderMap},
};
use serde_json::Value;

use crate::{agent::Agent, hook::StatusError, login::LoginFile, status::HookStatus, token::Token};

pub(crate) const ADDRESS: &str = "http://127.0.0.1:7460";
/// In the request of a hook it asks for a ticket, and in the response it has the ticket.
pub const TICKET_HEADER: &str = "proofline-ticket";
const STATUS_TIMEOUT: Duration = Duration::from_secs(30);

/// How to reach the relay.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Connection to the relay")]
pub struct RemoteArguments {
    /// Address of the relay: `http://HOST:PORT` or `unix:PATH`
    #[arg(long, value_name = "ADDRESS", env = "PROOFLINE_RELAY", default_value = ADDRESS)]
    pub relay: String,
    /// File with the caller's token; PROOFLINE_TOKEN can hold the token itself. A Unix socket needs
    /// none, and neither does a person who has run `proofline-guard login`
    #[arg(long, value_name = "FILE", env = "PROOFLINE_TOKEN_FILE")]
    pub token_file: Option<PathBuf>,
    /// Reach the relay through the proxy that HTTPS_PROXY names
    #[arg(long)]
    pub use_proxy: bool,
}

/// An HTTP client of a relay that runs as another process.
#[derive(Clone, Debug)]
pub struct RelayClient {
    http: reqwest::Client,
    base: String,
    token: TokenSource,
}

/// Files are read for each request, because their tokens may be renewed.
#[derive(Clone, Debug)]
enum TokenSource {
    None,
    Given(Token),
    File(PathBuf),
    Login(LoginFile),
}

impl RemoteArguments {
    pub(crate) fn new(relay: &str, use_proxy: bool) -> Self {
        Self {
            relay: relay.to_owned(),
            token_file: None,
            use_proxy,
        }
    }
}

impl RelayClient {
    /// The first call connects.
    ///
    /// # Errors
    /// The address is none, or the token cannot be read.
    pub fn new(arguments: &RemoteArguments) -> Result<Self> {
        let token = match (std::env::var("PROOFLINE_TOKEN"), &arguments.token_file) {
            (Ok(token), _) if !token.is_empty() => TokenSource::Given(token.into()),
            (_, Some(file)) => read_token(file).map(|_| TokenSource::File(file.clone()))?,
            (_, None) => match LoginFile::for_relay(&arguments.relay) {
                Ok(login) if login.exists() => TokenSource::Login(login),
                // Without a home there is no sign-in, and the relay may know the Unix user.
                Ok(_) | Err(_) => TokenSource::None,
            },
        };
        Ok(Self {
            token,
            ..Self::anonymous(arguments)?
        })
    }

    /// A client that sends no token.
    pub(crate) fn anonymous(arguments: &RemoteArguments) -> Result<Self> {
        let relay = &arguments.relay;
        let destination = if arguments.use_proxy {
            Destination::External
        } else {
            Destination::Internal
        };
        let http = proofline_http::client_builder(destination, Roots::for_url(relay))?;

        let (http, base) = match relay.split_once(':') {
            #[cfg(unix)]
            Some(("unix", path)) => (http.unix_socket(PathBuf::from(path)), "http://localhost"),
            Some(("http" | "https", rest)) if rest.starts_with("//") => {
                (http, relay.trim_end_matches('/'))
            }
            _ => bail!("{relay:?} is neither http://HOST:PORT nor unix:PATH"),
        };

        Ok(Self {
            http: http.build()?,
            base: base.to_owned(),
            token: TokenSource::None,
        })
    }

    pub(crate) fn with_token(self, token: Token) -> Self {
        Self {
            token: TokenSource::Given(token),
            ..self
        }
    }

    pub(crate) fn has_token(&self) -> bool {
        !matches!(self.token, TokenSource::None)
    }

    /// Asks how the relay would treat this caller's hooks.
    pub(crate) async fn status(&self, agent: Agent) -> Result<HookStatus, StatusError> {
        let path = format!("/v1/hooks/{}", agent.name());
        let answer = self
            .call(Method::GET, &path, Bytes::new(), STATUS_TIMEOUT)
            .await;
        let (_, body) = answer.map_err(StatusError::Other)?;

        let answer = serde_json::from_slice(&body);
        let answer = answer.with_context(|| format!("the server at {} is not a relay", self.base));
        HookStatus::from_answer(answer.map_err(StatusError::Other)?)
    }

    /// Sends one request, and returns status and body of the answer.
    ///
    /// # Errors
    /// The relay cannot be reached, or does not answer in time.
    pub async fn call(
        &self,
        method: Method,
        path: &str,
        body: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<(StatusCode, Bytes)> {
        let calling = self.call_with(method, path, HeaderMap::new(), body.into(), timeout);
        calling.await.map(|(status, _, body)| (status, body))
    }

    /// Like [`Self::call`], with further headers in both directions.
    pub(crate) async fn call_with(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
        timeout: Duration,
    ) -> Result<(StatusCode, HeaderMap, Bytes)> {
        let request = || {
            self.http
                .request(method.clone(), format!("{}{path}", self.base))
                .timeout(timeout)
                .headers(headers.clone())
                .header(header::CONTENT_TYPE, "application/json")
                .body(body.clone())
        };

        let token = match &self.token {
            TokenSource::None => return self.send(request()).await,
            TokenSource::Given(token) => token.clone(),
            TokenSource::File(file) => read_token(file)?.into(),
            TokenSource::Login(login) => login.token().await?,
        };
        let answer = self.send(request().bearer_auth(token.secret())).await?;

        // The relay has done nothing for a caller that it refuses, so the retry is safe.
        if let TokenSource::Login(login) = &self.token
            && says_token_expired(&answer.2)
        {
            let token = login.replace(&token).await?;
            return self.send(request().bearer_auth(token.secret())).await;
        }
        Ok(answer)
    }

    async fn send(&self, request: RequestBuilder) -> Result<(StatusCode, HeaderMap, Bytes)> {
        let answer = request.send().await.with_context(|| {
            format!(
                "the relay at {} does not answer{}",
                self.base,
                self.remedy()
            )
        })?;
        Ok((
            answer.status(),
            answer.headers().clone(),
            answer.bytes().await?,
        ))
    }

    /// Only the relay of a development cluster is the user's own to start.
    fn remedy(&self) -> &'static str {
        if self.base.starts_with("http://127.0.0.1:") {
            " (if it belongs to a development cluster, `proofline-cluster up` starts it)"
        } else {
            ""
        }
    }
}

/// Before a call, the refusal has the form of the agent's denial, and so has no error code.
fn says_token_expired(answer: &[u8]) -> bool {
    let Ok(answer) = serde_json::from_slice::<Value>(answer) else {
        return false;
    };
    let refusal = format!("refuses the token: {EXPIRED}");

    [
        "/message",
        "/reason",
        "/hookSpecificOutput/permissionDecisionReason",
    ]
    .into_iter()
    .filter_map(|pointer| answer.pointer(pointer)?.as_str())
    .map(|message| message.trim_start_matches("Proofline: "))
    .any(|message| message.starts_with("caller ") && message.contains(&refusal))
}

fn read_token(file: &Path) -> Result<String> {
    let text = read_text(file).with_context(|| file.display().to_string())?;
    Ok(text.trim().to_owned())
}
