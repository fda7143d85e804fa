//! Filters events with their tenants' keys.

mod key_list;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use proofline_privacy::{EventFilter, PseudonymKey, Redactor};
use proofline_proto::v1;

use self::key_list::LedgerKeys;
pub use self::key_list::lacking_keys;
use crate::{
    keys::{KeyError, TenantKeys},
    recent::Recent,
    spellings::Spellings,
};

/// Filters events: secrets are redacted, and user names in home paths and e-mail addresses become
/// pseudonyms.
///
/// Cheap to clone. A tenant's keys are read when they are first needed, and then kept until the
/// program ends. A pseudonym key is created only after [`Self::check_keys`] has found that the tenant
/// has none.
#[derive(Clone, Debug)]
pub struct TenantFilter {
    keys: TenantKeys,
    redactor: Redactor,
    cache: Arc<Mutex<Cache>>,
}

#[derive(Default, derive_more::Debug)]
#[debug("Cache {{ .. }}")]
pub(crate) struct Cache {
    pseudonym_keys: HashMap<String, Arc<[PseudonymKey]>>,
    ledger: Option<LedgerKeys>,
    digest_keys: HashMap<String, [u8; 32]>,
    pub(crate) bindings: Recent<v1::GetSessionBindingRequest, v1::GetSessionBindingResponse>,
    /// By pseudonym, the ids that [`TenantFilter::remember_shared_ids`] has seen.
    pub(crate) shared_ids: Recent<String, String>,
}

impl TenantFilter {
    /// Creates a filter with the built-in patterns.
    pub fn new(keys: TenantKeys) -> Self {
        Self {
            keys,
            redactor: Redactor::default(),
            cache: Arc::default(),
        }
    }

    /// Replaces the redactor.
    pub fn with_redactor(self, redactor: Redactor) -> Self {
        Self { redactor, ..self }
    }

    /// Returns the redactor.
    pub fn redactor(&self) -> &Redactor {
        &self.redactor
    }

    /// Returns the key for the digests of a tenant's arguments, and creates it if it is missing.
    ///
    /// # Errors
    /// [`KeyError`] if the file cannot be read or written.
    pub fn digest_key(&self, tenant: &str) -> Result<[u8; 32], KeyError> {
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

    /// Returns the subject that the filter gives to an address. A subject that needs no filtering
    /// is returned as it is.
    ///
    /// # Errors
    /// [`KeyError`] if the key cannot be read or written.
    pub fn pseudonym(&self, tenant: &str, address: &str) -> Result<String, KeyError> {
        if !self.would_change(address) {
            return Ok(address.to_owned());
        }
        Ok(self.spellings(tenant, "", address)?.current().to_owned())
    }

    /// Returns `false` if neither [`Self::filter`] nor [`Self::filter_names_with`] can change an event.
    /// It does not decode the event.
    pub fn may_change(&self, encoded_event: &[u8]) -> bool {
        let may_change = |bytes: &[u8]| {
            self.probe().may_change(bytes) || proofline_privacy::may_have_digest(bytes)
        };
        may_change(encoded_event)
            || proofline_proto::packed::inflated(encoded_event).is_some_and(|it| may_change(&it))
    }

    /// Filters every string of an event except the names that bind its session, keys the digests of
    /// its commands' operands, and returns whether it changed. Call [`Self::filter_names_with`]
    /// afterwards.
    ///
    /// # Errors
    /// [`KeyError`] if the key is needed, and cannot be read or written.
    pub fn filter(&self, event: &mut v1::Event) -> Result<bool, KeyError> {
        if event.is_packed() && event.unpack_accesses().is_ok() {
            let has_changed = self.filter(event);
            event.pack_accesses();
            return has_changed;
        }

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
    pub(crate) fn probe(&self) -> EventFilter {
        EventFilter::new(&self.redactor, PseudonymKey::new([0; 32]))
    }

    pub(crate) fn would_change(&self, name: &str) -> bool {
        self.probe().id(name) != name
    }

    pub(crate) fn spellings(
        &self,
        tenant: &str,
        issuer: &str,
        name: &str,
    ) -> Result<Spellings, KeyError> {
        Ok(
            Spellings::for_id(&self.redactor, &self.pseudonym_keys(tenant)?, name)
                .with_imported(&self.pseudonym_keys(tenant)?, issuer),
        )
    }

    /// Returns at least one pseudonym key of a tenant, the current one first.
    ///
    /// # Errors
    /// [`KeyError`] if the file cannot be read, or is missing and may not be created.
    pub fn pseudonym_keys(&self, tenant: &str) -> Result<Arc<[PseudonymKey]>, KeyError> {
        if let Some(keys) = self.cache().pseudonym_keys.get(tenant) {
            return Ok(Arc::clone(keys));
        }
        let keys = match self.keys.pseudonym_keys(tenant)? {
            keys if keys.is_empty() => self.create_keys(tenant)?.into(),
            keys => keys.into(),
        };
        Ok(Arc::clone(
            self.cache()
                .pseudonym_keys
                .entry(tenant.to_owned())
                .or_insert(keys),
        ))
    }

    pub(crate) fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
