//! The privacy filter that every event passes before it is signed, with the tenants' keys.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

pub use proofline_filter::{KeyError, KeyFile, KeyReport, Spellings, TenantKeys, lacking_keys};
use proofline_filter::{NameError, TenantFilter};
pub use proofline_privacy::{
    EventFilter, PatternError, PseudonymKey, REDACTION_MARK, Redactor, addresses, check_outlet,
    filter_free_text, has_address, has_pseudonym, key_digests,
};
use proofline_proto::v1;
use thiserror::Error;
use tokio::time::Instant;
use tonic::Code;

use crate::connection::{client::Client, retry::CallError};

/// How often a collector that signs batches asks for its tenant's keys and the apply version.
const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// An error of the privacy filter. The event must not be sent.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum PrivacyError {
    /// The tenant's keys cannot be read or written.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// An address was given, and there is no key to compute its pseudonym.
    #[error(
        "the log has e-mail addresses as pseudonyms, and there is no pseudonym key in {path}: \
         copy that file from the tenant's relay or importer, or run `proofline access keys tenant \
         --add FILE`"
    )]
    NoKey {
        /// Where the key is expected.
        path: PathBuf,
    },
    /// The ledger could not say which keys the tenant has, or under which names it knows a session.
    #[error("the privacy filter cannot ask the ledger: {0}")]
    Call(#[from] CallError),
}

impl PrivacyError {
    /// Returns whether a retry may succeed.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Call(call) if call.is_retryable())
    }
}

/// A [`TenantFilter`] that asks the ledger under which names it knows sessions and agents. Cheap to
/// clone.
#[derive(Clone, Debug, derive_more::Deref)]
pub struct Privacy {
    client: Client,
    #[deref]
    filter: TenantFilter,
    /// When the ledger was last asked for the tenant's keys.
    asked: Arc<Mutex<Option<Instant>>>,
}

impl Privacy {
    /// Creates a filter with the keys of the client's profile. `own_directory` is the program's
    /// own: it may hold an older `pseudonym.key`, and takes new keys if the profile's directory is
    /// read-only.
    pub fn new(client: &Client, own_directory: &Path) -> Self {
        Self::with_keys(
            client,
            TenantKeys::from_profile(client.profile_path()).with_own_directory(own_directory),
        )
    }

    /// Creates a filter with the given keys.
    pub fn with_keys(client: &Client, keys: TenantKeys) -> Self {
        Self {
            client: client.clone(),
            filter: TenantFilter::new(keys),
            asked: Arc::default(),
        }
    }

    /// Replaces the redactor.
    pub fn with_redactor(self, redactor: Redactor) -> Self {
        Self {
            filter: self.filter.with_redactor(redactor),
            ..self
        }
    }

    /// Asks the ledger which keys the collector's tenant has, and runs [`TenantFilter::check_keys`].
    /// A collector does this before it opens a lane.
    ///
    /// # Errors
    /// [`PrivacyError`] if the ledger does not respond, or lists other keys.
    pub async fn fetch_key_list(&self, collector_id: &str) -> Result<(), PrivacyError> {
        *self.asked.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        let request = v1::GetCollectorHeadRequest {
            collector_id: collector_id.to_owned(),
            lane: 0,
        };
        Ok(self.filter.check_keys(&self.client.send(&request).await?)?)
    }

    /// Asks the ledger once if this program has no pseudonym key, because it may then have to create
    /// one. Call it before [`TenantFilter::filter`].
    pub async fn prepare_keys(&self, collector_id: &str, tenant: &str) -> Result<(), PrivacyError> {
        if self.has_checked_keys() || self.has_pseudonym_key(tenant)? {
            return Ok(());
        }
        // Boxed, so that this rare path does not enlarge the future of every append.
        Box::pin(self.fetch_key_list(collector_id)).await
    }

    /// Repeats [`Self::fetch_key_list`] in the background if that is due, so that a running program
    /// learns of an upgrade, and of keys that others have created.
    pub(crate) fn refresh_key_list(&self, collector_id: &str) {
        let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        if asked.is_some_and(|asked| asked.elapsed() < KEY_CHECK_INTERVAL) {
            return;
        }
        *asked = Some(Instant::now());

        let collector_id = collector_id.to_owned();
        let quiet = Self {
            client: self.client.quiet(),
            ..self.clone()
        };
        tokio::spawn(async move {
            if let Err(error) = quiet.fetch_key_list(&collector_id).await {
                tracing::debug!(%error, "the tenant's keys were not checked; will retry");
            }
        });
    }

    /// Runs [`TenantFilter::filter_names_with`], and returns whether the event changed. It asks the
    /// ledger only if a name needs filtering, and then once. After an error the event is unchanged.
    ///
    /// # Errors
    /// [`PrivacyError`] if the key cannot be read or written, or the ledger does not respond.
    pub async fn filter_names(
        &self,
        collector_id: &str,
        event: &mut v1::Event,
    ) -> Result<bool, PrivacyError> {
        let mut answers: Vec<(v1::GetSessionBindingRequest, v1::GetSessionBindingResponse)> =
            Vec::new();
        loop {
            let filtered = self
                .filter
                .filter_names_with(collector_id, event, &|request| {
                    let (_, response) = answers.iter().find(|(sent, _)| sent == request)?;
                    Some(response.clone())
                });
            match filtered {
                Ok(is_changed) => return Ok(is_changed),
                Err(NameError::Key(error)) => return Err(error.into()),
                Err(NameError::Unanswered(request)) => {
                    let response = self.client.session_binding(&request).await?;
                    answers.push((*request, response));
                }
            }
        }
    }
}

impl Client {
    /// Returns what a session is bound to.
    pub async fn session_binding(
        &self,
        request: &v1::GetSessionBindingRequest,
    ) -> Result<v1::GetSessionBindingResponse, CallError> {
        match self.send(request).await {
            // The ledger rejects the event of another tenant, or with an invalid id, and says why.
            Err(CallError::Refused(refusal)) if is_without_binding(refusal.code) => {
                Ok(v1::GetSessionBindingResponse::default())
            }
            response => response,
        }
    }
}

fn is_without_binding(code: Code) -> bool {
    matches!(code, Code::PermissionDenied | Code::InvalidArgument)
}
