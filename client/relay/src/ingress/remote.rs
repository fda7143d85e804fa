//! The relay's HTTP client, for its own commands: hooks and proxies that run as the agent's user.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use clap::Args;
use http::{Method, StatusCode, header};
use proofline_http::{Destination, Roots};

const ADDRESS: &str = "http://127.0.0.1:7460";

/// How to reach the relay.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Connection to the relay")]
pub struct RemoteArguments {
    /// Address of the relay: `http://HOST:PORT` or `unix:PATH`
    #[arg(long, value_name = "ADDRESS", env = "PROOFLINE_RELAY", default_value = ADDRESS)]
    pub relay: String,
    /// File with the caller's token; PROOFLINE_TOKEN can hold the token itself. A Unix socket needs
    /// none
    #[arg(long, value_name = "FILE", env = "PROOFLINE_TOKEN_FILE")]
    pub token_file: Option<PathBuf>,
}

/// An HTTP client of a relay that runs as another process.
#[derive(Clone, Debug)]
pub(crate) struct RelayClient {
    http: reqwest::Client,
    base: String,
    token: Option<String>,
}

impl RelayClient {
    /// Reads the token. The first call connects.
    pub(crate) fn new(arguments: &RemoteArguments) -> Result<Self> {
        let http = proofline_http::client_builder(
            Destination::Internal,
            Roots::for_url(&arguments.relay),
        )?;
        let (http, base) = match arguments.relay.strip_prefix("unix:") {
            Some(path) => (
                http.unix_socket(PathBuf::from(path)),
                "http://localhost".to_owned(),
            ),
            None if arguments.relay.starts_with("http://")
                || arguments.relay.starts_with("https://") =>
            {
                (http, arguments.relay.trim_end_matches('/').to_owned())
            }
            None => bail!(
                "{:?} is neither http://HOST:PORT nor unix:PATH",
                arguments.relay
            ),
        };

        let token = match (std::env::var("PROOFLINE_TOKEN"), &arguments.token_file) {
            (Ok(token), _) if !token.is_empty() => Some(token),
            (_, Some(file)) => Some(
                proofline_client::read_text(file)
                    .with_context(|| file.display().to_string())?
                    .trim()
                    .to_owned(),
            ),
            (_, None) => None,
        };

        Ok(Self {
            http: http.build()?,
            base,
            token,
        })
    }

    /// Sends one request, and returns status and body of the answer.
    ///
    /// # Errors
    /// The relay cannot be reached, or does not answer in time.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        body: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<(StatusCode, Bytes)> {
        let mut request = self
            .http
            .request(method, format!("{}{path}", self.base))
            .timeout(timeout);
        request = request
            .header(header::CONTENT_TYPE, "application/json")
            .body(body.into());
        if let Some(token) = &self.token {
            request = request.bearer_auth(token);
        }

        let answer = request.send().await.with_context(|| {
            format!(
                "the relay at {} does not answer{}",
                self.base,
                self.remedy()
            )
        })?;
        Ok((answer.status(), answer.bytes().await?))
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
