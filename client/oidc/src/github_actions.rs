//! The tokens of a job of GitHub Actions. Each lasts minutes, and the job can request more.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use crate::{
    provider::{Provider, secure_url},
    response::{GrantError, send},
};

/// Where a job requests its tokens.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JobClient {
    pub request_url: String,
    /// The `aud` of the token that the relay wants.
    pub audience: String,
}

#[derive(Deserialize)]
struct JobToken {
    value: String,
}

impl JobClient {
    /// Requests a new token.
    ///
    /// # Errors
    /// [`GrantError::Refused`] once the job has ended.
    pub async fn token(&self, request_token: &str) -> Result<String, GrantError> {
        let mut url = secure_url(&self.request_url)?;
        url.query_pairs_mut()
            .append_pair("audience", &self.audience);

        let request = Provider::new(&self.request_url, None).request(Method::GET, url.as_str())?;
        let token: JobToken = send(request.bearer_auth(request_token)).await?;
        Ok(token.value)
    }
}
