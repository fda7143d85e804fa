//! The privacy filter that every event passes before it is signed, with the tenants' keys.

mod keys;
mod names;
mod spellings;

use std::{
    collections::HashMap,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

pub use proofline_privacy::{
    EventFilter, PatternError, PseudonymKey, REDACTION_MARK, Redactor, addresses, has_address,
    key_digests,
};
use proofline_proto::v1;
use thiserror::Error;

use self::names::BindingCache;
pub use self::{
    keys::{KeyFile, KeyReport, TenantKeys},
    spellings::Spellings,
};
use crate::connection::{client::Client, profile::ProfileError, retry::CallError};

/// An error of the privacy filter. The event must not be sent.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum PrivacyError {
    /// A key file cannot be read or written.
    #[error("cannot use the key file {path}: {source}")]
    KeyFile {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A key file has a line that is no key, or has no key.
    #[error("{path}, line {line}: expected a key of 64 hex digits; restore the file from a copy")]
    KeyForm {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
    },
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
    /// The profile, which says where the keys are, cannot be read.
    #[error(transparent)]
    Profile(Box<ProfileError>),
    /// The ledger could not say under which names it knows a session.
    #[error("cannot look up the session: {0}")]
    Call(#[from] CallError),
}

impl PrivacyError {
    /// Returns whether a retry may succeed.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Call(call) if call.is_retryable())
    }
}

/// Filters events: secrets are redacted, and user names in home paths and e-mail addresses become
/// pseudonyms.
///
/// Cheap to clone. A tenant's keys are read or created when they are first needed, and then kept
/// until the program ends.
#[derive(Clone, Debug)]
pub struct Privacy {
    client: Client,
    keys: TenantKeys,
    redactor: Redactor,
    cache: Arc<Mutex<Cache>>,
}

#[derive(Default, derive_more::Debug)]
#[debug("Cache {{ .. }}")]
struct Cache {
    pseudonym_keys: HashMap<String, Arc<[PseudonymKey]>>,
    digest_keys: HashMap<String, [u8; 32]>,
    bindings: BindingCache,
}

impl Privacy {
    /// Creates a filter with the keys of the client's profile. `own_directory` is the program's
    /// own: it may hold an older `pseudonym.key`, and takes new keys if the profile's directory is
    /// read-only.
    #[must_use]
    pub fn new(client: &Client, own_directory: &Path) -> Self {
        Self::with_keys(
            client,
            TenantKeys::of_profile(client.profile_path()).with_own_directory(own_directory),
        )
    }

    /// Creates a filter with the given keys.
    #[must_use]
    pub fn with_keys(client: &Client, keys: TenantKeys) -> Self {
        Self {
            client: client.clone(),
            keys,
            redactor: Redactor::default(),
            cache: Arc::default(),
        }
    }

    /// Replaces the redactor.
    #[must_use]
    pub fn with_redactor(self, redactor: Redactor) -> Self {
        Self { redactor, ..self }
    }

    /// Returns the redactor.
    #[must_use]
    pub fn redactor(&self) -> &Redactor {
        &self.redactor
    }

    /// Returns the key for the digests of a tenant's arguments, and creates it if it is missing.
    ///
    /// # Errors
    /// [`PrivacyError`] if the file cannot be read or written.
    pub fn digest_key(&self, tenant: &str) -> Result<[u8; 32], PrivacyError> {
        if let Some(key) = self.cache().digest_keys.get(tenant) {
            return Ok(*key);
        }
        let key = self.keys.ensure_digest_key(tenant)?;
        Ok(*self
            .cache()
            .digest_keys
            .entry(tenant.to_owned())
            .or_insert(key))
    }

    /// Describes a tenant's key files. Creates nothing.
    ///
    /// # Errors
    /// [`PrivacyError`] if a file exists and cannot be read.
    pub fn key_report(&self, tenant: &str) -> Result<KeyReport, PrivacyError> {
        self.keys.report(tenant)
    }

    /// Returns the subject that the filter gives to an address. A subject that needs no filtering
    /// is returned as it is.
    ///
    /// # Errors
    /// [`PrivacyError`] if the key cannot be read or written.
    pub fn pseudonym(&self, tenant: &str, address: &str) -> Result<String, PrivacyError> {
        if !self.would_change(address) {
            return Ok(address.to_owned());
        }
        Ok(self.spellings(tenant, "", address)?.current().to_owned())
    }

    /// Returns `false` if neither [`Self::filter`] nor [`Self::filter_names`] can change an event.
    /// It does not decode the event.
    #[must_use]
    pub fn may_change(&self, encoded_event: &[u8]) -> bool {
        self.probe().may_change(encoded_event) || proofline_privacy::may_have_digest(encoded_event)
    }

    /// Filters every string of an event except the names that bind its session, keys the digests of
    /// its commands' operands, and returns whether it changed. Call [`Self::filter_names`]
    /// afterwards.
    ///
    /// # Errors
    /// [`PrivacyError`] if the key is needed, and cannot be read or written.
    pub fn filter(&self, event: &mut v1::Event) -> Result<bool, PrivacyError> {
        // First, because a pattern for secrets could mask a plain digest, and so give different
        // commands the same name.
        let had_digests = proofline_privacy::key_digests(event, |tenant| self.digest_key(tenant))?;
        if !self.probe().would_change(event) {
            return Ok(had_digests);
        }

        let keys = self.pseudonym_keys(&event.tenant_id)?;
        Ok(keys
            .first()
            .is_some_and(|current| EventFilter::new(&self.redactor, current.clone()).filter(event)))
    }

    /// Whether something changes does not depend on the key, so clean events need none.
    fn probe(&self) -> EventFilter {
        EventFilter::new(&self.redactor, PseudonymKey::new([0; 32]))
    }

    fn would_change(&self, name: &str) -> bool {
        self.probe().id(name) != name
    }

    fn spellings(&self, tenant: &str, issuer: &str, name: &str) -> Result<Spellings, PrivacyError> {
        Ok(
            Spellings::of_id(&self.redactor, &self.pseudonym_keys(tenant)?, name)
                .with_imported(&self.pseudonym_keys(tenant)?, issuer),
        )
    }

    /// Returns at least one key, the current one first.
    fn pseudonym_keys(&self, tenant: &str) -> Result<Arc<[PseudonymKey]>, PrivacyError> {
        if let Some(keys) = self.cache().pseudonym_keys.get(tenant) {
            return Ok(Arc::clone(keys));
        }
        let keys = self.keys.ensure_pseudonym_keys(tenant)?.into();
        Ok(Arc::clone(
            self.cache()
                .pseudonym_keys
                .entry(tenant.to_owned())
                .or_insert(keys),
        ))
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
