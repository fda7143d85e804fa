//! The data subject of a payload. It is determined by the entry alone, so an erasure can be matched
//! to what it destroyed without outside information.

use std::collections::BTreeSet;

use proofline_proto::{content, v1};
use smallvec::SmallVec;

use crate::limits::SUBJECTS_PER_EVENT_MAX;
use crate::model::event::is_identifier;
use crate::storage::key::{self, RowKey};

/// The prefix of a commitment's reference that names a subject.
const PREFIX: &str = "subject:";

/// A principal within a tenant, as a pseudonym.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// Tenant.
    pub tenant: String,
    /// The issuer of the pseudonym; may be empty.
    pub issuer: String,
    /// The pseudonym.
    pub subject: String,
}

impl Subject {
    /// Validates a subject; `None` if no event could name it.
    pub fn new(tenant: &str, issuer: &str, subject: &str) -> Option<Self> {
        is_subject(tenant, issuer, subject).then(|| Self {
            tenant: tenant.to_owned(),
            issuer: issuer.to_owned(),
            subject: subject.to_owned(),
        })
    }

    /// Returns the subject of an event's commitment: the one in its reference, or else the event's
    /// initiator. `None` if neither is named, or if the subject is beyond the event's limit of
    /// subjects.
    pub fn from_event(event: &v1::Event, commitment: &v1::Commitment) -> Option<Self> {
        let (issuer, subject) = names(event, commitment)?;
        let named = first_named(event).contains(&(issuer, subject));
        named.then(|| Self {
            tenant: event.tenant_id.clone(),
            issuer: issuer.to_owned(),
            subject: subject.to_owned(),
        })
    }

    /// Returns the owners that some of an event's commitments name. Their issuer is the
    /// initiator's.
    pub(crate) fn owners(event: &v1::Event, commitments: &[v1::Commitment]) -> BTreeSet<Self> {
        let Some(initiator) = event.initiator() else {
            return BTreeSet::new();
        };
        commitments
            .iter()
            .flat_map(content::owners)
            .filter_map(|owner| Self::new(&event.tenant_id, &initiator.issuer, &owner))
            .collect()
    }

    /// Returns the keys of rows about the first subjects that the commitments of an event name,
    /// each once.
    pub(crate) fn row_keys(event: &v1::Event) -> impl Iterator<Item = RowKey> {
        first_named(event)
            .into_iter()
            .map(|(issuer, subject)| row_key(&event.tenant_id, issuer, subject))
    }

    /// Returns the key of rows about the subject.
    pub fn key(&self) -> Vec<u8> {
        row_key(&self.tenant, &self.issuer, &self.subject).into_vec()
    }
}

fn row_key(tenant: &str, issuer: &str, subject: &str) -> RowKey {
    let [one, two, three] = [tenant, issuer, subject].map(key::length);
    key::join(&[
        &one,
        tenant.as_bytes(),
        &two,
        issuer.as_bytes(),
        &three,
        subject.as_bytes(),
    ])
}

fn is_subject(tenant: &str, issuer: &str, subject: &str) -> bool {
    is_identifier(tenant)
        && tenant != "*"
        && is_identifier(subject)
        && (issuer.is_empty() || is_identifier(issuer))
}

/// Returns issuer and subject of the first subjects that the commitments of an event name, each
/// once.
fn first_named(event: &v1::Event) -> SmallVec<(&str, &str), 4> {
    let mut found = SmallVec::new();
    for (issuer, subject) in event
        .payloads
        .iter()
        .filter_map(|commitment| names(event, commitment))
    {
        // Most events have payloads of one subject.
        let is_new = found.len() < SUBJECTS_PER_EVENT_MAX && !found.contains(&(issuer, subject));
        if is_new && is_subject(&event.tenant_id, issuer, subject) {
            found.push((issuer, subject));
        }
    }
    found
}

/// Returns issuer and subject as a commitment, or else the event, names them.
fn names<'e>(event: &'e v1::Event, commitment: &'e v1::Commitment) -> Option<(&'e str, &'e str)> {
    if let Some(named) = commitment.key_ref.strip_prefix(PREFIX) {
        return named.split_once(' ');
    }
    let initiator = event.attribution.as_ref()?.initiator.as_ref()?;
    Some((&initiator.issuer, &initiator.subject))
}
