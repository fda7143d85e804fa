//! The credentials and agent instances that a session has used, in bounded lists.

use proofline_proto::v1;

use super::OpenSession;
use crate::ids::SessionOrdinal;
use crate::limits::{reported_credentials_max, session_uses_max};
use crate::storage::key;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The digests that a session keeps. One that was dropped only makes an event a link again.
const IDENTITY_DIGESTS_MAX: usize = 8;

impl OpenSession {
    /// Returns the credentials and agent instances that the session used.
    pub(crate) fn uses(&self) -> impl Iterator<Item = (v1::TargetKind, &str)> {
        let credentials = self
            .uses
            .credentials
            .iter()
            .map(|id| (v1::TargetKind::Credential, id.as_str()));
        credentials.chain(
            self.uses
                .instances
                .iter()
                .map(|id| (v1::TargetKind::AgentInstance, id.as_str())),
        )
    }

    /// Returns the credentials that the session claims to have used.
    pub(crate) fn reported_uses(&self) -> impl Iterator<Item = (v1::TargetKind, &str)> {
        self.uses
            .reported_credentials
            .iter()
            .map(|id| (v1::TargetKind::Credential, id.as_str()))
    }

    /// Records a credential that a self-reported event names.
    pub(crate) fn record_reported_use(
        &mut self,
        writes: &mut WriteSet<'_>,
        credential_id: &String,
    ) {
        let reported = &mut self.uses.reported_credentials;
        if reported.contains(credential_id) || self.uses.credentials.contains(credential_id) {
            return;
        }

        if reported.len() >= reported_credentials_max() {
            reported.remove(0);
        }
        reported.push(credential_id.clone());
        self.write_uses(writes);
    }

    /// Returns the issuers of the session's tokens, each from the first event that named one.
    pub(crate) fn issuers(&self) -> &std::collections::BTreeMap<String, String> {
        &self.uses.issuers
    }

    /// Records credentials and agent instances up to the limit, and returns those that are new to
    /// the session.
    pub(crate) fn record_uses<'a>(
        &mut self,
        writes: &mut WriteSet<'_>,
        shown: &'a [(v1::TargetKind, String)],
        tokens: impl Iterator<Item = (&'a String, &'a String)>,
    ) -> Vec<&'a (v1::TargetKind, String)> {
        let mut added = Vec::new();
        let mut is_new = false;
        for identity in shown {
            let (kind, id) = identity;
            let known = if *kind == v1::TargetKind::Credential {
                &mut self.uses.credentials
            } else {
                &mut self.uses.instances
            };
            if known.contains(id) {
                continue;
            }
            if known.len() < session_uses_max() {
                known.push(id.clone());
                added.push(identity);
                is_new = true;
            } else {
                is_new |= !self.uses.incomplete;
                self.uses.incomplete = true;
            }
        }

        for (id, issuer) in tokens {
            if !self.uses.issuers.contains_key(id) && self.uses.credentials.contains(id) {
                self.uses.issuers.insert(id.clone(), issuer.clone());
                is_new = true;
            }
        }

        if is_new {
            self.write_uses(writes);
        }
        added
    }

    /// Returns whether the session used more identities than are stored.
    pub(crate) fn shows_more(&self) -> bool {
        self.uses.incomplete
    }

    /// Returns the cached containments of the session's identities, if they were looked up in
    /// `generation`.
    pub(crate) fn shared(&self, generation: u64) -> Option<Vec<u64>> {
        self.shared
            .as_ref()
            .filter(|(at, _)| *at == generation)
            .map(|(_, cases)| cases.clone())
    }

    /// Caches a lookup, until the containments or the session's identities change.
    pub(crate) fn keep_shared(&mut self, generation: u64, cases: Vec<u64>) {
        self.shared = Some((generation, cases));
    }

    /// Makes room in full lists for the identities that an event shows, by dropping the oldest.
    /// A contained one goes last, or a session could escape by naming others.
    pub(crate) fn make_room(
        &mut self,
        writes: &mut WriteSet<'_>,
        event: &v1::Event,
        shown: &[(v1::TargetKind, String)],
        is_contained: impl Fn(&WriteSet<'_>, v1::TargetKind, &str) -> Result<bool, StoreFault>,
    ) -> Result<(), StoreFault> {
        use v1::TargetKind::{AgentInstance, Credential};

        let uses = &mut self.uses;
        let is_observed = event.vantage() != v1::Vantage::SelfReported;
        let named = event.credential();
        let named = named.map_or("", |credential| &credential.credential_id);
        let mut has_changed = is_observed && !named.is_empty() && named != uses.current_credential;
        if has_changed {
            named.clone_into(&mut uses.current_credential);
        }

        let lists = if is_observed {
            [
                Some((
                    Credential,
                    &mut uses.credentials,
                    session_uses_max(),
                    &[][..],
                )),
                Some((
                    AgentInstance,
                    &mut uses.instances,
                    session_uses_max(),
                    &[][..],
                )),
            ]
        } else {
            [
                Some((
                    Credential,
                    &mut uses.reported_credentials,
                    reported_credentials_max(),
                    &uses.credentials[..],
                )),
                None,
            ]
        };
        for (kind, list, limit, known_elsewhere) in lists.into_iter().flatten() {
            let shown = shown.iter().filter(|it| it.0 == kind).map(|(_, id)| id);
            let new = shown
                .clone()
                .filter(|id| !list.contains(id) && !known_elsewhere.contains(id))
                .count();

            for _ in limit..list.len() + new {
                let mut ranks = Vec::new();
                for (position, id) in list.iter().enumerate() {
                    let is_in_use =
                        *id == uses.current_credential || shown.clone().any(|it| it == id);
                    ranks.push((is_in_use, is_contained(writes, kind, id)?, position));
                }
                let Some((.., position)) = ranks.into_iter().min() else {
                    break;
                };

                let evicted = list.remove(position);
                if is_observed {
                    uses.issuers.remove(&evicted);
                    uses.incomplete = true;
                }
                has_changed = true;
            }
        }

        if has_changed {
            self.write_uses(writes);
        }
        Ok(())
    }

    /// Records the digest of an event's parent, attribution and vantage. Returns whether it is new.
    pub(crate) fn record_identity(&mut self, writes: &mut WriteSet<'_>, digest: &[u8]) -> bool {
        let known = &mut self.uses.identity_digests;
        if known.iter().any(|known| known == digest) {
            return false;
        }

        if known.len() >= IDENTITY_DIGESTS_MAX {
            known.remove(0);
        }
        known.push(digest.to_vec());
        self.write_uses(writes);
        true
    }

    fn write_uses(&mut self, writes: &mut WriteSet<'_>) {
        self.shared = None;
        let key = key::session_head(SessionOrdinal(self.binding.ordinal));
        writes.put(Table::SessionUses, key, &self.uses);
    }
}
