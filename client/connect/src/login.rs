//! A person's sign-in for one relay: the device flow, the tokens on disk, and their refresh.
//!
//! Invariants: a token goes only to the relay that it was obtained for. One process at a time
//! refreshes, because a provider may take each refresh token only once.

use std::{
    fs::{self, File, TryLockError},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_oidc::{DeviceClient, GrantError, Provider, Tokens, check_secure};
use proofline_proto::{clock, terminal::escape};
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
    client: DeviceClient,
    token: String,
    refresh_token: Option<String>,
    renew_at_s: u64,
    expires_at_s: u64,
}

impl LoginFile {
    pub(crate) fn of(relay: &str) -> Result<Self> {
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
        check_secure(
            &self
                .relay
                .parse()
                .context("the relay's address is not a URL")?,
        )?;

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
        self.store(Some(&Login::new(client, tokens, None)?))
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

    async fn renewed(&self, login: Login) -> Result<Login> {
        let Some(refresh_token) = &login.refresh_token else {
            ensure!(
                now_s() < login.expires_at_s,
                "the sign-in has expired: {}",
                self.remedy()
            );
            return Ok(login);
        };

        let provider = Provider::new(&login.client.issuer, None);
        match login.client.refresh(&provider, refresh_token).await {
            Ok(tokens) => Login::new(login.client, tokens, login.refresh_token),
            Err(GrantError::Unreachable(_)) if now_s() < login.expires_at_s => Ok(Login {
                renew_at_s: login.expires_at_s.min(now_s() + RETRY_S),
                ..login
            }),
            Err(GrantError::Unreachable(error)) => Err(error.context("cannot renew the sign-in")),
            Err(refusal) => bail!(
                "the sign-in has ended, because {refusal}: {}",
                self.remedy()
            ),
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

impl Login {
    /// A provider that does not rotate refresh tokens sends none with a refresh.
    fn new(client: DeviceClient, tokens: Tokens, earlier: Option<String>) -> Result<Self> {
        let (token, claims) = client.token_for_relay(&tokens)?;
        let token = token.to_owned();

        // Its lifetime is counted from now, because this machine's clock may be wrong.
        let now = clock::since_epoch().as_secs_f64();
        let expiry = claims
            .time("exp")
            .context("the provider's token has no `exp`")?;
        let life = Duration::try_from_secs_f64(expiry - claims.time("iat").unwrap_or(now));
        let life_s = life.context("the provider's token has expired")?.as_secs();

        let expires_at_s = now_s().saturating_add(life_s);
        Ok(Self {
            client,
            token,
            refresh_token: tokens.refresh_token.or(earlier),
            renew_at_s: expires_at_s - MARGIN_S.min(life_s / 2),
            expires_at_s,
        })
    }
}

fn now_s() -> u64 {
    clock::since_epoch().as_secs()
}
