//! The authority that a session accumulates: each credential adds to it, and only expiry removes
//! any.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1;
use proofline_verifier::{EntryIndex, LogEntry, model::call};
use v1::event::Body;

/// A credential that a session held.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldCredential {
    /// Its reported kind.
    pub kind: v1::CredentialKind,
    /// Its audience.
    pub audience: String,
    /// Its scopes.
    pub scopes: BTreeSet<String>,
    /// Its expiry, in nanoseconds since 1970; 0 if it has none.
    pub not_after_unix_ns: u64,
    /// The entry that issued it, when the session recorded that.
    pub issued: Option<EntryIndex>,
    /// The first and last entries that used it.
    pub used: Option<(EntryIndex, EntryIndex)>,
}

/// The accumulated authority of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authority {
    /// By credential id.
    pub credentials: BTreeMap<String, HeldCredential>,
    /// Every scope of any of them.
    pub scopes: BTreeSet<String>,
    /// Every audience of any of them.
    pub audiences: BTreeSet<String>,
    /// Tools that it meant to call.
    pub tools: BTreeSet<String>,
    /// Systems of the resources that it named.
    pub systems: BTreeSet<String>,
    /// Resources that it named, by URI.
    pub resources: BTreeSet<String>,
    /// Sessions that it spawned or handed work to.
    pub spawned: BTreeSet<String>,
}

/// Computes a session's authority from its entries.
pub fn authority_of<'a>(entries: impl IntoIterator<Item = &'a LogEntry>) -> Authority {
    let mut authority = Authority::default();
    for entry in entries {
        let Some(event) = &entry.event else { continue };

        if let Some(credential) = event.credential() {
            authority.used(entry.index, credential);
        }
        if let Some((grant, request)) = call::token(entry) {
            authority.granted(entry.index, grant, request);
        }
        for id in call::credentials(entry) {
            authority.used(
                entry.index,
                &v1::Credential {
                    credential_id: id.to_owned(),
                    ..Default::default()
                },
            );
        }

        match &event.body {
            Some(Body::CredentialIssued(issued)) => {
                if let Some(held) = issued
                    .credential
                    .as_ref()
                    .and_then(|credential| authority.hold(credential))
                {
                    held.issued.get_or_insert(entry.index);
                }
            }
            Some(Body::CredentialUsed(used)) => {
                if let Some(credential) = &used.credential {
                    authority.used(entry.index, credential);
                }
                if let Some(target) = &used.target {
                    authority.touch(target);
                }
            }
            Some(Body::ActionIntent(intent)) => {
                let names = intent.tool.iter().map(|tool| tool.name.clone());
                authority
                    .tools
                    .extend(names.filter(|name| !name.is_empty()));
                for resource in &intent.resources {
                    authority.touch(resource);
                }
            }
            Some(Body::ActionOutcome(outcome)) => outcome
                .accesses
                .iter()
                .filter_map(|access| access.resource.as_ref())
                .for_each(|resource| authority.touch(resource)),
            Some(Body::DataAccess(access)) => access
                .resource
                .iter()
                .for_each(|resource| authority.touch(resource)),
            Some(Body::SubAgentSpawned(spawned)) if !spawned.child_session_id.is_empty() => {
                authority.spawned.insert(spawned.child_session_id.clone());
            }
            Some(Body::HandedOff(handoff)) if !handoff.to_session_id.is_empty() => {
                authority.spawned.insert(handoff.to_session_id.clone());
            }
            Some(_) | None => (),
        }
    }
    authority
}

impl Authority {
    /// Merges a credential's reported attributes. One without an id cannot be told from others, and
    /// is ignored.
    fn hold(&mut self, credential: &v1::Credential) -> Option<&mut HeldCredential> {
        if credential.credential_id.is_empty() {
            return None;
        }

        self.scopes.extend(credential.scopes.iter().cloned());
        self.audiences
            .extend(Some(credential.audience.clone()).filter(|audience| !audience.is_empty()));

        let held = self
            .credentials
            .entry(credential.credential_id.clone())
            .or_default();
        held.kind = if credential.kind == 0 {
            held.kind
        } else {
            credential.kind()
        };
        held.scopes.extend(credential.scopes.iter().cloned());
        if !credential.audience.is_empty() {
            held.audience.clone_from(&credential.audience);
        }
        held.not_after_unix_ns = held.not_after_unix_ns.max(credential.not_after_unix_ns);
        Some(held)
    }

    fn granted(&mut self, index: EntryIndex, grant: &v1::TokenGrant, request: &v1::TokenRequest) {
        let token = v1::Credential {
            credential_id: grant.token_id.clone(),
            kind: v1::CredentialKind::OauthAccess.into(),
            audience: request.audience.clone(),
            scopes: request.scopes.clone(),
            not_after_unix_ns: grant.expires_unix_ns,
            ..Default::default()
        };
        if let Some(held) = self.hold(&token) {
            held.issued.get_or_insert(index);
        }
    }

    fn used(&mut self, index: EntryIndex, credential: &v1::Credential) {
        if let Some(held) = self.hold(credential) {
            held.used = Some((held.used.map_or(index, |(first, _)| first), index));
        }
    }

    fn touch(&mut self, resource: &v1::Resource) {
        self.resources
            .extend(Some(resource.uri.clone()).filter(|uri| !uri.is_empty()));
        self.systems
            .extend(Some(resource.system.clone()).filter(|system| !system.is_empty()));
    }
}
