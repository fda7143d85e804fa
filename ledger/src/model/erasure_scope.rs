//! What an erasure can name. A payload is erased if any of its scopes is.

use std::ops::Range;

use proofline_proto::v1;

use crate::ids::EntryIndex;
use crate::model::subject::Subject;
use crate::storage::key;

/// Begins the keys of rows that are not about a data subject. No tenant is this long.
pub(crate) const NO_SUBJECT: [u8; 2] = [u8::MAX; 2];
/// The key of the row that holds the entry which raised the apply version to 3.
pub(crate) const UPGRADE_KEY: [u8; 3] = [u8::MAX, u8::MAX, 0];

/// A set of payloads that one erasure destroys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ErasureScope {
    /// The payloads of a data subject.
    Subject(Subject),
    /// The payloads that name a subject as an owner.
    Owner(Subject),
    /// The payloads of a session.
    Session {
        /// Tenant.
        tenant: String,
        /// The session.
        session: String,
    },
    /// The payloads of a session that have one digest.
    Content {
        /// Tenant.
        tenant: String,
        /// The session.
        session: String,
        /// The digest.
        digest: Vec<u8>,
    },
    /// The payloads of an entry.
    Entry {
        /// Tenant.
        tenant: String,
        /// The entry.
        index: EntryIndex,
    },
}

impl ErasureScope {
    /// Returns the scopes that a command erases.
    pub fn from_command(command: &v1::ErasePayloads) -> Vec<Self> {
        let tenant = || command.tenant_id.clone();
        let sessions = command.session_ids.iter();
        if command.entry_index == 0 {
            return sessions
                .map(|session| Self::Session {
                    tenant: tenant(),
                    session: session.clone(),
                })
                .collect();
        }

        let contents = sessions.flat_map(|session| {
            command.digests.iter().map(move |digest| Self::Content {
                tenant: tenant(),
                session: session.clone(),
                digest: digest.clone(),
            })
        });
        let quotes = command.quotes.iter().map(|quote| Self::Content {
            tenant: tenant(),
            session: quote.session_id.clone(),
            digest: quote.digest.clone(),
        });
        contents
            .chain(quotes)
            .chain([Self::Entry {
                tenant: tenant(),
                index: EntryIndex(command.entry_index),
            }])
            .collect()
    }

    /// Returns the scopes by which the erasure of a person covers a payload of an event.
    pub fn for_people(event: &v1::Event, commitment: &v1::Commitment) -> Vec<Self> {
        let subject = Subject::from_event(event, commitment).map(Self::Subject);
        let owners = Subject::owners(event, std::slice::from_ref(commitment));
        subject
            .into_iter()
            .chain(owners.into_iter().map(Self::Owner))
            .collect()
    }

    /// Returns the tenant.
    pub fn tenant(&self) -> &str {
        match self {
            Self::Subject(subject) | Self::Owner(subject) => &subject.tenant,
            Self::Session { tenant, .. }
            | Self::Content { tenant, .. }
            | Self::Entry { tenant, .. } => tenant,
        }
    }

    /// Returns the key of rows about the scope.
    pub fn key(&self) -> Vec<u8> {
        match self {
            Self::Subject(subject) => subject.key(),
            Self::Owner(subject) => [&NO_SUBJECT[..], &[1], &subject.key()].concat(),
            Self::Session { tenant, session } => session_key(tenant, session).into_vec(),
            Self::Content {
                tenant,
                session,
                digest,
            } => [&NO_SUBJECT[..], &[3], &key::scoped(tenant, session), digest].concat(),
            Self::Entry { tenant, index } => [
                &NO_SUBJECT[..],
                &[4],
                &key::text(tenant),
                &key::entry(*index),
            ]
            .concat(),
        }
    }

    /// Returns the entries whose payloads an erasure of this scope covers. Content stays erased
    /// when a call is repeated afterwards.
    pub(crate) fn covered(&self, erasure: EntryIndex, owners_from: u64) -> Range<u64> {
        match self {
            Self::Subject(_) | Self::Session { .. } | Self::Entry { .. } => 0..erasure.0,
            Self::Owner(_) => owners_from..erasure.0,
            Self::Content { .. } => 0..u64::MAX,
        }
    }
}

/// Returns the key of [`ErasureScope::Session`].
pub(crate) fn session_key(tenant: &str, session: &str) -> key::RowKey {
    key::join(&[
        &NO_SUBJECT,
        &[2],
        &key::length(tenant),
        tenant.as_bytes(),
        &key::length(session),
        session.as_bytes(),
    ])
}
