//! The sign-in of a person or a CI job for one relay: its tokens on disk, and their renewal.
//!
//! Invariants: a token goes only to the relay that it was obtained for. One process at a time
//! refreshes, because a provider may take each refresh token only once.

use std::{
    env,
    fs::{self, File, TryLockError},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use proofline_oidc::{Claims, DeviceClient, GrantError, JobClient, Provider, Tokens};
use proofline_text::terminal::escape;
use proofline_util::clock;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{
    agent::state_directory,
    file_change::{FileChange, read},
    token::Token,
};

/// A token is renewed this long before it expires, or halfway through a shorter life.
const MARGIN_S: u64 = 60;
/// After a provider has not answered, a token that is still valid is used for this long.
const RETRY_S: u64 = 15;
const LOCK_POLL: Duration = Duration::from_millis(20);

/// The file with the sign-in for one relay.
#[derive(Clone, Debug)]
pub(crate) struct LoginFile {
    relay: String,
    path: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Login {
    client: LoginClient,
    token: String,
    /// For a job, the token with which it requests others.
    refresh_token: Option<String>,
    renew_at_s: u64,
    expires_at_s: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum LoginClient {
    Person(DeviceClient),
    Job(JobClient),
}

impl LoginFile {
    pub(crate) fn for_relay(relay: &str) -> Result<Self> {
        let relay = relay.trim_end_matches('/');
        let digest = hex::encode(Sha256::digest(relay).split_at(8).0);
        Ok(Self {
            relay: relay.to_owned(),
            path: state_directory()?.join(format!("login-{digest}.token")),
        })
    }

    pub(crate) fn exists(&self) -> bool {
        self.path.exists()
    }

    /// Has the person sign in with a browser, on any device.
    pub(crate) async fn sign_in(&self, client: DeviceClient) -> Result<()> {
        let provider = Provider::new(&client.issuer, None);
        let grant = client.begin(&provider).await?;
        let page = grant
            .verification_uri_complete
            .as_ref()
            .unwrap_or(&grant.verification_uri);
        eprintln!(
            "To sign in at {}, open\n  {}\nand confirm the code {}",
            escape(&client.issuer),
            escape(page),
            escape(&grant.user_code)
        );

        let tokens = client.finish(&provider, &grant).await?;
        if tokens.refresh_token.is_none() {
            eprintln!(
                "warning: the provider gave no refresh token, so the sign-in ends with its first \
                 token. Its administrator can allow `offline_access`"
            );
        }
        self.store(Some(&Login::for_person(&client, &tokens, None)?))
    }

    /// Signs a job of GitHub Actions in. Agents may hide the job's variables from their hooks.
    pub(crate) async fn sign_in_job(&self, audience: &str) -> Result<()> {
        let variable = |name| {
            env::var(name).with_context(|| {
                format!("{name} is not set: give the job the permission `id-token: write`")
            })
        };
        let client = JobClient {
            request_url: variable("ACTIONS_ID_TOKEN_REQUEST_URL")?,
            audience: audience.to_owned(),
        };
        let request_token = variable("ACTIONS_ID_TOKEN_REQUEST_TOKEN")?;

        self.store(Some(&Login::for_job(&client, &request_token).await?))
    }

    /// Deletes the tokens. Returns whether there were any.
    pub(crate) async fn sign_out(&self) -> Result<bool> {
        if !self.exists() {
            return Ok(false);
        }

        let _lock = self.lock().await?;
        self.store(None).map(|()| true)
    }

    /// Returns a token for the relay, and renews it first if it is due.
    pub(crate) async fn token(&self) -> Result<Token> {
        let login = self.load()?;
        if now_s() < login.renew_at_s {
            return Ok(login.token.into());
        }

        // Another process may have renewed it while this one waited.
        let _lock = self.lock().await?;
        let mut login = self.load()?;
        if now_s() >= login.renew_at_s {
            login = self.renewed(login).await?;
            self.store(Some(&login))?;
        }
        Ok(login.token.into())
    }

    /// Returns another token for one that the relay has called expired.
    pub(crate) async fn replace(&self, expired: &Token) -> Result<Token> {
        let _lock = self.lock().await?;
        let mut login = self.load()?;

        if login.token == expired.secret() {
            login.expires_at_s = 0;
            login = self.renewed(login).await?;
            self.store(Some(&login))?;
        }
        Ok(login.token.into())
    }

    async fn renewed(&self, login: Login) -> Result<Login> {
        let Some(refresh_token) = &login.refresh_token else {
            ensure!(
                now_s() < login.expires_at_s,
                "the sign-in has expired: {}",
                self.remedy()
            );
            return Ok(login);
        };

        match login.client.refresh(refresh_token).await {
            Ok(renewed) => Ok(renewed),
            Err(refusal @ GrantError::Refused { .. }) => bail!(
                "the sign-in has ended, because {refusal}: {}",
                self.remedy()
            ),
            Err(_) if now_s() < login.expires_at_s => Ok(Login {
                renew_at_s: login.expires_at_s.min(now_s() + RETRY_S),
                ..login
            }),
            Err(temporary) => bail!("cannot renew the sign-in: {temporary}"),
        }
    }

    pub(crate) fn remedy(&self) -> String {
        format!("run `proofline-guard login --relay {}`", self.relay)
    }

    fn load(&self) -> Result<Login> {
        let text = read(&self.path)?;
        let text = text.with_context(|| format!("nobody is signed in: {}", self.remedy()))?;

        // The parser's error could quote a token.
        let login = serde_json::from_str(&text).ok();
        login.with_context(|| format!("{} is damaged: {}", self.path.display(), self.remedy()))
    }

    fn store(&self, login: Option<&Login>) -> Result<()> {
        let text = login.map(serde_json::to_string).transpose()?;
        FileChange::new(self.path.clone(), text)?.apply()
    }

    /// The lock ends with the file.
    async fn lock(&self) -> Result<File> {
        let path = self.path.with_extension("lock");
        let context = || format!("cannot lock {}", path.display());
        let file = fs::OpenOptions::new()
            .create(true)
            .write(true)
            .truncate(false)
            .open(&path);
        let file = file.with_context(context)?;

        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) => tokio::time::sleep(LOCK_POLL).await,
                Err(TryLockError::Error(error)) => return Err(error).with_context(context),
            }
        }
    }
}

impl LoginClient {
    async fn refresh(&self, refresh_token: &str) -> Result<Login, GrantError> {
        match self {
            Self::Person(client) => {
                let provider = Provider::new(&client.issuer, None);
                let tokens = client.refresh(&provider, refresh_token).await?;
                Ok(Login::for_person(client, &tokens, Some(refresh_token))?)
            }
            Self::Job(client) => Login::for_job(client, refresh_token).await,
        }
    }
}

impl Login {
    /// A provider that does not rotate refresh tokens sends none with a refresh.
    fn for_person(client: &DeviceClient, tokens: &Tokens, earlier: Option<&str>) -> Result<Self> {
        let token = client.token_for_relay(tokens)?;
        let refresh_token = tokens.refresh_token.as_deref().or(earlier);
        let client = LoginClient::Person(client.clone());
        Self::new(client, token, refresh_token, tokens.expires_in_s())
    }

    async fn for_job(client: &JobClient, request_token: &str) -> Result<Self, GrantError> {
        let token = client.token(request_token).await?;
        let client = LoginClient::Job(client.clone());
        Ok(Self::new(client, &token, Some(request_token), None)?)
    }

    fn new(
        client: LoginClient,
        token: &str,
        refresh_token: Option<&str>,
        expires_in_s: Option<f64>,
    ) -> Result<Self> {
        let claims = Claims::unverified(token)
            .map_err(|why| anyhow!("the provider's token is not valid: {why}"))?;
        let expiry = claims
            .time("exp")
            .context("the provider's token has no `exp`")?;

        // Each may be wrong: this machine's clock may be off, Entra ID dates `iat` early, and
        // `expires_in` may be that of another token.
        let estimates = [
            Some(expiry - clock::since_epoch().as_secs_f64()),
            claims.time("iat").map(|issued| expiry - issued),
            expires_in_s,
        ];
        let lives_s = estimates
            .into_iter()
            .filter_map(|seconds| Some(Duration::try_from_secs_f64(seconds?).ok()?.as_secs()));
        let (shortest_s, longest_s) = lives_s
            .clone()
            .min()
            .zip(lives_s.max())
            .context("the provider's token has expired")?;

        // Between the two, the relay decides whether the token is still valid.
        Ok(Self {
            client,
            token: token.to_owned(),
            refresh_token: refresh_token.map(str::to_owned),
            renew_at_s: now_s().saturating_add(shortest_s - MARGIN_S.min(shortest_s / 2)),
            expires_at_s: now_s().saturating_add(longest_s),
        })
    }
}

fn now_s() -> u64 {
    clock::since_epoch().as_secs()
}
