//! What the ledger has of one person, for an access request.
//!
//! Owners have no key in the index, so this reads all of the tenant's entries.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use proofline_client::PayloadState;
use proofline_ledger::{ErasureScope, Subject};
use proofline_proto::{
    UNREADABLE_TAG,
    content::{ContentKind, DroppedPayload},
    cut, v1,
};
use proofline_verifier::{EntryIndex, LogEntry, model::call};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{calls, connection::Connection, describe, json::Decimal, lineage::QueryResult, names};

/// The payloads that an erasure of a person would cover, and the records of theirs that calls named.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct PersonData {
    /// Oldest first.
    pub payloads: Vec<PersonPayload>,
    /// Oldest first. No erasure removes these from the log.
    pub records: Vec<PersonRecord>,
    /// The proof that no entry is missing. Null if one node reported them, without a proof.
    pub summary: Option<QueryResult>,
    /// The ended logs that nobody serves, whose entries are missing.
    pub unserved_logs: Vec<u32>,
    /// The entries that may have left out records of the person, because a result was cut or not read.
    pub cut_entries: Vec<Decimal>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PersonPayload {
    pub index: Decimal,
    /// RFC 3339.
    pub committed: String,
    /// The name of the payload.
    pub name: String,
    /// The issuer under which the entry names the person.
    pub issuer: String,
    /// `person` if it was made for them, and otherwise `owner`.
    pub role: &'static str,
    /// How many other people own a part of it.
    pub other_owners: Decimal,
    /// Whether it may hold other people's records: it has other owners, or comes from a call that
    /// names none. An export leaves it out.
    pub shared: bool,
    /// Only in an export, if it is not shared and still stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    #[serde(skip)]
    commitment: v1::Commitment,
}

/// A resource whose owner is the person.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PersonRecord {
    pub index: Decimal,
    /// RFC 3339.
    pub committed: String,
    pub agent: String,
    pub resource: String,
    /// The issuer of the person that the call was made for, and so of the owner.
    pub issuer: String,
}

impl PersonData {
    /// Without an issuer, it finds the subject under every issuer.
    pub async fn find(
        person: &v1::GetErasureRequest,
        purpose: &str,
        connection: &Connection,
    ) -> Result<Self> {
        let v1::GetErasureRequest {
            tenant_id,
            issuer,
            subject,
            ..
        } = person;
        let (mut spellings, _) = names::subjects(tenant_id, issuer, subject, connection).await?;
        spellings.push(subject.clone());
        let is_person = |of_issuer: &str, subject: &str| {
            (issuer.is_empty() || of_issuer == issuer) && spellings.iter().any(|it| it == subject)
        };

        let mut found = Self::default();
        let add = |entry: &LogEntry| {
            if let Some(event) = entry.event.as_ref().filter(|it| it.tenant_id == *tenant_id) {
                found.add(entry, event, is_person);
            }
        };
        let (summary, unserved_logs) =
            calls::scan_tenant(tenant_id, purpose, connection, add).await?;
        Ok(Self {
            summary,
            unserved_logs,
            ..found
        })
    }

    /// Returns the issuers under which entries name the person.
    pub fn issuers(&self) -> BTreeSet<&str> {
        let of_payloads = self.payloads.iter().map(|it| it.issuer.as_str());
        of_payloads
            .chain(self.records.iter().map(|it| it.issuer.as_str()))
            .collect()
    }

    /// Adds the text of each payload that is not shared. The log records the read.
    pub async fn read_own_content(
        &mut self,
        tenant: &str,
        purpose: &str,
        connection: &Connection,
    ) -> Result<()> {
        ensure!(
            self.issuers().len() <= 1,
            "this subject exists under several issuers, who may be different people: give --issuer"
        );

        let mut own = Vec::from_iter(self.payloads.iter_mut().filter(|it| !it.shared));
        let wanted = own
            .iter()
            .map(|it| (EntryIndex(it.index.0), it.commitment.clone()));
        let purpose = names::free_text(tenant, purpose, connection);
        let mut reader = connection
            .client
            .read_payloads(tenant, wanted.collect(), &purpose);

        while let Some((index, commitment, state)) = reader.next().await? {
            let first = own.partition_point(|it| it.index.0 < index.0);
            let payload = own
                .iter_mut()
                .skip(first)
                .find(|it| it.commitment == commitment);
            let payload = payload.context("a node sent a payload that was not asked for")?;
            match state {
                PayloadState::Given { content, .. } => {
                    payload.text = Some(String::from_utf8_lossy(&content).into_owned())
                }
                PayloadState::Unavailable(refusal) => {
                    anyhow::bail!("the payload of entry {index} is unavailable now: {refusal}")
                }
                _ => (),
            }
        }
        Ok(())
    }

    fn add(&mut self, entry: &LogEntry, event: &v1::Event, is_person: impl Fn(&str, &str) -> bool) {
        let is_theirs = |it: &&Subject| is_person(&it.issuer, &it.subject);
        let committed = || describe::time(entry.committed_unix_ns);

        // The arguments of a held call are stored for its approver, even if they were dropped at first.
        let may_be_stored = |it: &&v1::Commitment| {
            DroppedPayload::from_commitment(it).is_none() || call::is_blocked(entry)
        };
        for commitment in event.payloads.iter().filter(may_be_stored) {
            let scopes = ErasureScope::for_people(event, commitment);
            let (mut subjects, mut owners) = (Vec::new(), Vec::new());
            for scope in &scopes {
                match scope {
                    ErasureScope::Owner(owner) => owners.push(owner),
                    ErasureScope::Subject(subject) => subjects.push(subject),
                    _ => (),
                }
            }

            let as_subject = subjects.iter().copied().find(is_theirs);
            let Some(person) = as_subject.or(owners.iter().copied().find(is_theirs)) else {
                continue;
            };
            let other_owners = owners.iter().filter(|it| !is_theirs(it)).count();
            let is_of_call = matches!(
                ContentKind::from_event(event, commitment),
                Some(ContentKind::Arguments | ContentKind::Result)
            );
            self.payloads.push(PersonPayload {
                index: entry.index.into(),
                committed: committed(),
                name: commitment.name.clone(),
                issuer: person.issuer.clone(),
                role: as_subject.map_or("owner", |_| "person"),
                other_owners: other_owners.into(),
                shared: other_owners > 0
                    || (owners.is_empty() && is_of_call)
                    || has_unowned_records(entry),
                text: None,
                commitment: commitment.clone(),
            });
        }

        let issuer = event.initiator().map_or("", |it| &it.issuer);
        let is_owned = |resource: &v1::Resource| {
            let mut owners = resource
                .tags
                .iter()
                .filter_map(|it| it.strip_prefix("owner:"));
            owners.any(|owner| is_person(issuer, owner))
        };
        let may_hide_records = |it: &v1::Resource| {
            may_lack_owners(it) || (cut::is_placeholder(&it.uri) && is_owned(it))
        };
        if resources(entry).any(may_hide_records) {
            self.cut_entries.push(entry.index.into());
        }

        for resource in resources(entry) {
            if is_owned(resource) {
                self.records.push(PersonRecord {
                    index: entry.index.into(),
                    committed: committed(),
                    agent: entry.agent_id().to_owned(),
                    resource: resource.uri.clone(),
                    issuer: issuer.to_owned(),
                });
            }
        }
    }
}

fn resources(entry: &LogEntry) -> impl Iterator<Item = &v1::Resource> {
    let accesses = call::outcome(entry).into_iter().flat_map(|it| &it.accesses);
    let asked = call::intent(entry).into_iter().flat_map(|it| &it.resources);
    asked.chain(accesses.flat_map(|it| &it.resource))
}

/// Returns whether a resource stands for a result that was not read, or has lost some of its tags.
/// A placeholder with all tags of a long list still names each owner.
fn may_lack_owners(resource: &v1::Resource) -> bool {
    let is_unread = cut::is_placeholder(&resource.uri) && resource.uri.contains('?');
    let is_mark = |tag: &String| tag == UNREADABLE_TAG || cut::is_placeholder(tag);
    let is_unreadable_value = resource.uri.starts_with(UNREADABLE_TAG);
    is_unread || (resource.tags.iter().any(is_mark) && !is_unreadable_value)
}

/// Returns whether a call names a resource whose owner its map does not know.
fn has_unowned_records(entry: &LogEntry) -> bool {
    resources(entry).any(|it| {
        !it.uri.starts_with("tool:") && !it.tags.iter().any(|tag| tag.starts_with("owner:"))
    })
}
