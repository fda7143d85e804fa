//! Forwards a person's token to the identity team's relay. People may control the machine that
//! their agent runs on, so a local check would only be self-reported.

use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::{
    body::Body,
    http::{Response, header},
};
use proofline_http::{Destination, Roots};

use crate::{
    config::IdentityTeamConfig,
    identity::registry::token,
    protocol::{
        request::SignInRequest,
        response::{ApiError, ErrorCode},
    },
};

const TIMEOUT: Duration = Duration::from_secs(5);

/// A client of the identity team's relay.
#[derive(Debug)]
pub(crate) struct IdentityTeamClient {
    address: String,
    token: String,
    http: reqwest::Client,
}

impl IdentityTeamClient {
    pub(crate) fn new(config: &IdentityTeamConfig) -> Result<Self> {
        let token =
            token(&config.token_file).with_context(|| config.token_file.display().to_string())?;
        let address = format!("{}/v1/sign-in", config.relay.trim_end_matches('/'));
        let url = address
            .parse()
            .with_context(|| format!("{:?} is not an address", config.relay))?;
        proofline_oidc::check_secure(&url)?;

        let http = proofline_http::client_builder(Destination::External, Roots::for_url(&address))?;
        Ok(Self {
            http: http.timeout(TIMEOUT).build()?,
            address,
            token,
        })
    }

    /// Forwards a sign-in, and returns that relay's response.
    pub(crate) async fn forward(
        &self,
        request: &SignInRequest,
    ) -> Result<Response<Body>, ApiError> {
        let sent = self
            .http
            .post(&self.address)
            .bearer_auth(&self.token)
            .json(request)
            .send()
            .await;

        let unreachable = |error: reqwest::Error| {
            let message = format!(
                "the relay of the identity team does not answer: {}",
                error.without_url()
            );
            ApiError::new(ErrorCode::IssuerAway, message)
        };
        let answer = sent.map_err(unreachable)?;
        let status = answer.status();
        let body = answer.bytes().await.map_err(unreachable)?;

        let mut response = Response::new(Body::from(body));
        *response.status_mut() = status;
        response.headers_mut().insert(
            header::CONTENT_TYPE,
            header::HeaderValue::from_static("application/json"),
        );
        Ok(response)
    }
}
