//! Sign-in at an OpenID Connect provider.

use anyhow::{Context as _, Result, bail, ensure};
use proofline_oidc::{Attempt, ClaimError, CodeFlow, Verifier};

use crate::config::SignIn;

/// What the provider says of a person.
pub(super) struct Identity {
    pub(super) subject: String,
    pub(super) name: Option<String>,
    pub(super) groups: Vec<String>,
}

pub(super) struct Provider {
    flow: CodeFlow,
    subject_claim: String,
    groups_claim: String,
}

impl Provider {
    pub(super) fn new(settings: SignIn, redirect_uri: String) -> Result<Self> {
        let file = &settings.client_secret_file;
        let secret = proofline_client::read_text(file)
            .with_context(|| format!("cannot read {}", file.display()))?;
        ensure!(!secret.trim().is_empty(), "{} is empty", file.display());

        Ok(Self {
            flow: CodeFlow {
                verifier: Verifier::new(&settings.issuer, None, settings.ca_file.as_deref())?,
                client_id: settings.client_id,
                client_secret: secret.trim().to_owned(),
                redirect_uri,
                scopes: settings.scopes,
            },
            subject_claim: settings.subject_claim,
            groups_claim: settings.groups_claim,
        })
    }

    /// Returns the address at the provider to which the browser goes.
    pub(super) async fn begin(&self) -> Result<(String, Attempt)> {
        self.flow.begin().await
    }

    /// Redeems the code that the browser has brought back.
    pub(super) async fn finish(&self, code: &str, attempt: &Attempt) -> Result<Identity> {
        let needed = [self.subject_claim.as_str(), &self.groups_claim];
        let claims = self.flow.finish(code, attempt, &needed).await?;

        let groups = match claims.values(&self.groups_claim) {
            Err(ClaimError::Missing(name)) => bail!(
                "the ID token has no claim {name:?}: you are in no group, or the identity provider \
                 does not send the groups"
            ),
            groups => groups?,
        };
        let name = claims.text("name").or(claims.text("preferred_username"));

        Ok(Identity {
            subject: claims.subject(&self.subject_claim)?,
            name: name.map(str::to_owned),
            groups,
        })
    }
}
