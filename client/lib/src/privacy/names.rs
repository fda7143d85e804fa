//! Filters the names that bind a session: session ids and the initiator.
//!
//! The ledger rejects an event whose initiator is not its session's, and a renamed session would
//! lose its history and its containments. So a session keeps the spelling under which the ledger
//! knows it, and only a new one gets the current pseudonym.

use std::collections::HashMap;

use proofline_privacy::{rename_initiator, session_ids};
use proofline_proto::v1;
use tonic::Code;

use super::{Privacy, PrivacyError};
use crate::connection::retry::CallError;

/// The cache holds between this many sessions and twice as many.
const CACHED_SESSIONS: usize = 8_192;

/// What the ledger knows of a session.
#[derive(Clone, Debug, Default)]
pub(super) struct SessionBinding {
    is_known: bool,
    initiator: Option<v1::Principal>,
}

/// Bindings by tenant and session id. When the newer half is full, the older is dropped.
#[derive(Default)]
pub(super) struct BindingCache {
    newer: HashMap<(String, String), SessionBinding>,
    older: HashMap<(String, String), SessionBinding>,
}

impl BindingCache {
    fn get(&mut self, key: &(String, String)) -> Option<SessionBinding> {
        if let Some(binding) = self.older.remove(key) {
            self.insert(key.clone(), binding);
        }
        self.newer.get(key).cloned()
    }

    fn insert(&mut self, key: (String, String), binding: SessionBinding) {
        if self.newer.len() >= CACHED_SESSIONS {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, binding);
    }
}

impl Privacy {
    /// Filters the session ids and the initiator of an event that has passed [`Self::filter`], and
    /// returns whether it changed. It asks the ledger only if one of them needs filtering, and then
    /// once for each session. After an error the event is unchanged.
    ///
    /// # Errors
    /// [`PrivacyError`] if the key cannot be read or written, or the ledger does not respond.
    pub async fn filter_names(
        &self,
        collector_id: &str,
        event: &mut v1::Event,
    ) -> Result<bool, PrivacyError> {
        let initiator = event.initiator().cloned();
        let initiator = initiator.filter(|principal| {
            self.would_change(&principal.issuer) || self.would_change(&principal.subject)
        });
        if initiator.is_none() && !session_ids(event).any(|id| self.would_change(id)) {
            return Ok(false);
        }

        let tenant = event.tenant_id.as_str();
        let mut filtered = event.clone();
        for id in session_ids(&mut filtered).filter(|id| self.would_change(id)) {
            *id = self.session_id(collector_id, tenant, id).await?;
        }

        if let Some(initiator) = initiator {
            let bound = match &filtered.session {
                Some(session) => {
                    self.binding(collector_id, tenant, &session.session_id)
                        .await?
                        .initiator
                }
                None => None,
            };
            self.filter_initiator(&mut filtered, &initiator, bound.as_ref())?;
        }

        let is_changed = filtered != *event;
        *event = filtered;
        Ok(is_changed)
    }

    async fn session_id(
        &self,
        collector_id: &str,
        tenant: &str,
        id: &str,
    ) -> Result<String, PrivacyError> {
        let spellings = self.spellings(tenant, "", id)?;
        for spelling in spellings.all() {
            if self.binding(collector_id, tenant, spelling).await?.is_known {
                return Ok(spelling.to_owned());
            }
        }
        Ok(spellings.current().to_owned())
    }

    fn filter_initiator(
        &self,
        event: &mut v1::Event,
        given: &v1::Principal,
        bound: Option<&v1::Principal>,
    ) -> Result<(), PrivacyError> {
        let issuer = match bound.filter(|bound| bound.issuer == given.issuer) {
            Some(bound) => bound.issuer.clone(),
            None => self.pseudonym(&event.tenant_id, &given.issuer)?,
        };

        if given.kind() != v1::PrincipalKind::Agent && self.would_change(&given.subject) {
            let spellings = self.spellings(&event.tenant_id, &given.issuer, &given.subject)?;
            let kept =
                bound.and_then(|bound| spellings.all().find(|spelling| *spelling == bound.subject));
            rename_initiator(
                event,
                spellings.current(),
                kept.unwrap_or(spellings.current()),
            );
        }

        if let Some(initiator) = event
            .attribution
            .as_mut()
            .and_then(|attribution| attribution.initiator.as_mut())
        {
            initiator.issuer = issuer;
        }
        Ok(())
    }

    async fn binding(
        &self,
        collector_id: &str,
        tenant: &str,
        session_id: &str,
    ) -> Result<SessionBinding, PrivacyError> {
        let key = (tenant.to_owned(), session_id.to_owned());
        if let Some(binding) = self.cache().bindings.get(&key) {
            return Ok(binding);
        }
        let binding = self.fetch_binding(collector_id, tenant, session_id).await?;
        self.cache().bindings.insert(key, binding.clone());
        Ok(binding)
    }

    async fn fetch_binding(
        &self,
        collector_id: &str,
        tenant: &str,
        session_id: &str,
    ) -> Result<SessionBinding, PrivacyError> {
        let collector_id = collector_id.to_owned();
        let tenant_id = tenant.to_owned();
        let session_id = session_id.to_owned();
        let request = &v1::GetSessionBindingRequest {
            collector_id,
            tenant_id,
            session_id,
            ..Default::default()
        };
        let response = self.client.session_binding(request).await?;
        Ok(SessionBinding {
            is_known: response.known,
            initiator: response.initiator,
        })
    }
}

impl crate::Client {
    /// Returns what a session is bound to. Nodes before release 0.3.0 cannot say, so there every
    /// session counts as new.
    ///
    /// # Errors
    /// [`CallError`].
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
    matches!(
        code,
        Code::Unimplemented | Code::PermissionDenied | Code::InvalidArgument
    )
}
