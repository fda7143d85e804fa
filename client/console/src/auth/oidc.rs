//! Sign-in at an OpenID Connect provider: the authorization code flow with PKCE.

use std::{
    fs,
    sync::Mutex,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use openidconnect::{
    AdditionalClaims, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointMaybeSet,
    EndpointNotSet, EndpointSet, HttpRequest, HttpResponse, IdToken, IssuerUrl, Nonce,
    PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, Scope, TokenResponse as _,
    core::{
        CoreAuthenticationFlow, CoreClient, CoreGenderClaim, CoreJweContentEncryptionAlgorithm,
        CoreJwsSigningAlgorithm, CoreProviderMetadata,
    },
};
use proofline_http::{Destination, Roots};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    config::{self, SignIn},
    reader::locked,
};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Anybody can begin a sign-in, and that must not load the provider.
const METADATA_TTL: Duration = Duration::from_mins(5);

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;
type Token = IdToken<
    OtherClaims,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm,
>;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct OtherClaims(Map<String, Value>);

impl AdditionalClaims for OtherClaims {}

/// The secrets that tie the provider's answer to the browser that asked.
pub(super) struct Attempt {
    pub(super) state: String,
    pub(super) nonce: String,
    pub(super) verifier: String,
}

/// What a verified ID token says.
pub(super) struct Identity {
    pub(super) subject: String,
    pub(super) name: Option<String>,
    pub(super) groups: Vec<String>,
}

pub(super) struct Provider {
    settings: SignIn,
    secret: ClientSecret,
    redirect: RedirectUrl,
    http: reqwest::Client,
    metadata: Mutex<Option<(Instant, CoreProviderMetadata)>>,
}

impl Provider {
    pub(super) fn new(settings: SignIn, redirect: String) -> Result<Self> {
        let read = |path: &std::path::Path| {
            fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
        };
        let secret = read(&settings.client_secret_file)?
            .trim_start_matches('\u{feff}')
            .trim()
            .to_owned();
        ensure!(
            !secret.is_empty(),
            "{} is empty",
            settings.client_secret_file.display()
        );

        let http = proofline_http::client_builder(
            Destination::External,
            Roots::of_file(settings.ca_file.as_deref()),
        )?
        .timeout(TIMEOUT)
        .build()?;

        let secret = ClientSecret::new(secret);
        let redirect = RedirectUrl::new(redirect)?;
        Ok(Self {
            settings,
            secret,
            redirect,
            http,
            metadata: Mutex::default(),
        })
    }

    /// Returns a function that makes the library's requests.
    fn transport(
        &self,
    ) -> impl Fn(HttpRequest) -> futures::future::BoxFuture<'static, std::io::Result<HttpResponse>> + use<>
    {
        let http = self.http.clone();
        move |request| {
            let http = http.clone();
            let send = async move {
                config::check_secure(&request.uri().to_string().parse()?)?;
                let received = http.execute(request.try_into()?).await?;

                let mut response = HttpResponse::default();
                *response.status_mut() = received.status();
                *response.headers_mut() = received.headers().clone();
                *response.body_mut() = received.bytes().await?.into();
                anyhow::Ok(response)
            };
            Box::pin(async { send.await.map_err(std::io::Error::other) })
        }
    }

    /// Fetches the provider's endpoints and keys, unless it did so within `max_age`.
    async fn client(&self, max_age: Duration) -> Result<Client> {
        let known = locked(&self.metadata)
            .clone()
            .filter(|(at, _)| at.elapsed() < max_age);
        let metadata = match known {
            Some((_, metadata)) => metadata,
            None => {
                let issuer = &self.settings.issuer;
                let found = CoreProviderMetadata::discover_async(
                    IssuerUrl::new(issuer.clone())?,
                    &self.transport(),
                )
                .await;
                let found = found.with_context(|| {
                    format!("cannot read the configuration of the identity provider {issuer}")
                })?;
                locked(&self.metadata)
                    .insert((Instant::now(), found))
                    .1
                    .clone()
            }
        };

        let id = ClientId::new(self.settings.client_id.clone());
        Ok(
            CoreClient::from_provider_metadata(metadata, id, Some(self.secret.clone()))
                .set_redirect_uri(self.redirect.clone()),
        )
    }

    /// Returns the address at the provider to which the browser goes.
    pub(super) async fn begin(&self) -> Result<(String, Attempt)> {
        let client = self.client(METADATA_TTL).await?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let request = client.authorize_url(
            CoreAuthenticationFlow::AuthorizationCode,
            CsrfToken::new_random,
            Nonce::new_random,
        );
        let scopes = self
            .settings
            .scopes
            .iter()
            .filter(|scope| *scope != "openid")
            .cloned()
            .map(Scope::new);
        let (address, state, nonce) = request
            .add_scopes(scopes)
            .set_pkce_challenge(challenge)
            .url();

        let attempt = Attempt {
            state: state.into_secret(),
            nonce: nonce.secret().clone(),
            verifier: verifier.into_secret(),
        };
        Ok((address.into(), attempt))
    }

    /// Redeems the code, and verifies the ID token: signature, issuer, audience, expiry and nonce.
    pub(super) async fn finish(&self, code: &str, attempt: Attempt) -> Result<Identity> {
        let client = self.client(METADATA_TTL).await?;
        let transport = self.transport();
        let request = client.exchange_code(AuthorizationCode::new(code.to_owned()))?;
        let response = request
            .set_pkce_verifier(PkceCodeVerifier::new(attempt.verifier))
            .request_async(&transport)
            .await;
        let response = response.context("the identity provider did not accept the code")?;
        let token: Token = response
            .id_token()
            .context("the identity provider sent no ID token")?
            .to_string()
            .parse()?;

        // The metadata is fetched again, because the provider may have changed its keys.
        let client = self.client(Duration::ZERO).await?;
        let claims = token
            .claims(&client.id_token_verifier(), &Nonce::new(attempt.nonce))
            .context("the ID token is not valid")?;

        let name = claims
            .name()
            .and_then(|name| name.get(None))
            .map(|name| name.to_string());
        let name = name.or_else(|| claims.preferred_username().map(|name| name.to_string()));
        Ok(Identity {
            subject: claims.subject().to_string(),
            name,
            groups: groups(&claims.additional_claims().0, &self.settings.groups_claim)?,
        })
    }
}

fn groups(claims: &Map<String, Value>, name: &str) -> Result<Vec<String>> {
    match claims.get(name) {
        Some(Value::String(one)) => Ok(vec![one.clone()]),
        Some(many) => serde_json::from_value(many.clone())
            .with_context(|| format!("the claim {name:?} is not a list of names")),
        None => bail!(
            "the ID token has no claim {name:?}: you are in no group, or the identity provider \
             does not send the groups"
        ),
    }
}
