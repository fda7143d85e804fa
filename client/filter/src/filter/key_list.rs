//! Keeps a collector to the one set of pseudonym keys that its tenant has.
//!
//! A person whom two keys name has two pseudonyms, and an erasure or a containment finds only one.
//! So the ledger lists each tenant's keys. A collector compares its own with that list before it
//! signs anything, and names the key that it uses in its lanes and batches.

use proofline_privacy::PseudonymKey;
use proofline_proto::{feature::Feature, v1};

use super::TenantFilter;
use crate::keys::KeyError;

/// What the ledger last said of the collector's tenant.
#[derive(Clone)]
pub(super) struct LedgerKeys {
    tenant: String,
    list: v1::PseudonymKeyList,
    takes_marks: bool,
}

impl LedgerKeys {
    fn has_keys(&self) -> bool {
        self.list.used_before_list || self.list.in_use().next().is_some()
    }
}

impl TenantFilter {
    /// Takes the ledger's answer to `GetCollectorHead`. Only the first one can refuse the keys, so
    /// that a program which serves keeps running.
    ///
    /// # Errors
    /// [`KeyError::Unlisted`] if the tenant has other keys. The collector must then sign nothing.
    pub fn check_keys(&self, head: &v1::GetCollectorHeadResponse) -> Result<(), KeyError> {
        let registration = head.registration.as_ref();
        let ledger = LedgerKeys {
            tenant: registration.map_or_else(String::new, |it| it.tenant_id.clone()),
            list: head.pseudonym_keys.clone().unwrap_or_default(),
            takes_marks: Feature::PrivacyCheck.is_in(head.apply_version),
        };

        // An older collector may have served with its key before the ledger listed any.
        if !self.has_checked_keys() && !head.predates_key_list {
            self.check_listed(&ledger)?;
        }
        self.cache().ledger = Some(ledger);
        Ok(())
    }

    /// Returns whether [`Self::check_keys`] has succeeded.
    pub fn has_checked_keys(&self) -> bool {
        self.cache().ledger.is_some()
    }

    /// Returns whether this program has a pseudonym key of a tenant, without creating one.
    ///
    /// # Errors
    /// [`KeyError`] if a file exists and cannot be read.
    pub fn has_pseudonym_key(&self, tenant: &str) -> Result<bool, KeyError> {
        Ok(self.cache().pseudonym_keys.contains_key(tenant)
            || !self.keys.pseudonym_keys(tenant)?.is_empty())
    }

    /// Loads both keys of a tenant, or creates them if it has none.
    ///
    /// # Errors
    /// [`KeyError::Missing`] if the tenant may have keys, and this program lacks one of them.
    pub fn load_keys(&self, tenant: &str) -> Result<(), KeyError> {
        self.pseudonym_keys(tenant)?;
        if self.keys.digest_key(tenant)?.is_none() && !self.may_create_keys(tenant) {
            let path = self.keys.report(tenant)?.digest.path;
            return Err(KeyError::Missing { path });
        }
        self.digest_key(tenant).map(drop)
    }

    /// Like [`Self::load_keys`], but creates none below apply version 7. The ledger then knows only of
    /// the keys of relays, so each of several collectors would create its own.
    ///
    /// # Errors
    /// [`KeyError::Missing`] if this program lacks a key that it may not create.
    pub fn load_or_list_keys(&self, tenant: &str) -> Result<(), KeyError> {
        let has_no_list = |it: &LedgerKeys| it.tenant == tenant && !it.takes_marks;
        let has_no_list = self.cache().ledger.as_ref().is_some_and(has_no_list);
        if has_no_list && !self.has_pseudonym_key(tenant)? {
            let path = self.keys.report(tenant)?.pseudonym.path;
            return Err(KeyError::Missing { path });
        }
        self.load_keys(tenant)
    }

    /// Returns the mark for a batch that has passed this filter; `None` until the ledger takes marks.
    pub fn mark(&self) -> Option<v1::FilterMark> {
        let cache = self.cache();
        let ledger = cache.ledger.as_ref().filter(|it| it.takes_marks)?;
        let keys = cache.pseudonym_keys.get(&ledger.tenant);
        let current = keys.and_then(|keys| keys.first());
        Some(v1::FilterMark {
            pseudonym_key: current.map_or_else(Vec::new, |key| key.fingerprint_bytes().into()),
        })
    }

    /// Returns the fingerprints of the keys that the ledger lists, and that this program lacks.
    pub fn lacking_keys(&self) -> Vec<String> {
        let cache = self.cache();
        let Some(ledger) = &cache.ledger else {
            return Vec::new();
        };
        let own = cache.pseudonym_keys.get(&ledger.tenant);
        lacking_keys(&ledger.list, own.map_or(&[], |keys| keys))
    }

    pub(super) fn create_keys(&self, tenant: &str) -> Result<Vec<PseudonymKey>, KeyError> {
        if !self.may_create_keys(tenant) {
            let path = self.keys.report(tenant)?.pseudonym.path;
            return Err(KeyError::Missing { path });
        }

        // Both, because the tenant's next relay will need a copy of both.
        self.keys.ensure_digest_key(tenant)?;
        self.keys.ensure_pseudonym_keys(tenant)
    }

    /// The ledger rejects the events of any other tenant, so their keys do not matter.
    fn may_create_keys(&self, tenant: &str) -> bool {
        let cache = self.cache();
        let ledger = cache.ledger.as_ref();
        ledger.is_some_and(|it| it.tenant != tenant || !it.has_keys())
    }

    fn check_listed(&self, ledger: &LedgerKeys) -> Result<(), KeyError> {
        let Some(newest) = ledger.list.in_use().last() else {
            return Ok(());
        };
        if !self.has_pseudonym_key(&ledger.tenant)? {
            return Ok(());
        }

        let own = self.pseudonym_keys(&ledger.tenant)?;
        let is_listed = |key: &&PseudonymKey| {
            let mut listed = ledger.list.in_use();
            listed.any(|it| it.fingerprint == key.fingerprint_bytes())
        };
        match own.first().filter(|current| !is_listed(current)) {
            None => Ok(()),
            Some(current) => Err(KeyError::Unlisted {
                path: self.keys.report(&ledger.tenant)?.pseudonym.path,
                fingerprint: current.fingerprint(),
                listed: describe(newest),
            }),
        }
    }
}

/// Describes each key that the ledger lists for a tenant, and that is not among `own`.
pub fn lacking_keys(list: &v1::PseudonymKeyList, own: &[PseudonymKey]) -> Vec<String> {
    let is_own = |listed: &v1::ListedKey| {
        own.iter()
            .any(|key| listed.fingerprint == key.fingerprint_bytes())
    };
    let lacking = list.in_use().filter(|it| !is_own(it)).map(describe);
    let unlisted = list
        .overflowed
        .then(|| "(more than the ledger lists)".to_owned());
    lacking.chain(unlisted).collect()
}

fn describe(key: &v1::ListedKey) -> String {
    let fingerprint = hex::encode(&key.fingerprint);
    match key.collector_id.as_str() {
        "" => format!("{fingerprint} (registered in entry {})", key.index),
        collector => format!("{fingerprint} (of collector {collector})"),
    }
}
