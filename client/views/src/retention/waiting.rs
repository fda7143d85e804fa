//! Erasures that a hold has deferred, and that were neither carried out nor withdrawn.

use std::time::Duration;

use anyhow::{Context as _, Result};
use proofline_proto::v1;
use proofline_verifier::{
    EntryIndex, EntryKinds, LogEntry,
    model::{ErasureRequest, ErasureTarget, call},
};
use schemars::JsonSchema;
use serde::Serialize;

use super::holds;
use crate::{
    connection::{Connection, Listing},
    describe,
    error::in_one_line,
    json::Decimal,
};

const PURPOSE: &str = "the erasures that wait";
/// A log from before apply version 3 is read whole, which may take far longer.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The erasures that were requested and not done, as one node reports them.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct WaitingErasures {
    /// Oldest first. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting_erasures: Vec<WaitingErasure>,
    /// Why more may wait. Absent if all were read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_erasures_unknown: Option<String>,
}

/// An erasure that a hold has deferred.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct WaitingErasure {
    /// The entry that deferred it.
    pub index: Decimal,
    /// RFC 3339.
    pub requested: String,
    /// A person, sessions or an entry, in words.
    pub target: String,
    pub ground: String,
    /// The hold that deferred it. Others may cover its payloads too.
    pub hold_id: Decimal,
    /// Whether the ledger carries it out when its last hold ends. Otherwise it needs new signatures.
    pub standing: bool,
    pub next_step: String,
    #[serde(skip)]
    erases: ErasureTarget,
}

impl WaitingErasures {
    /// Reads those of a tenant. The log records the read, unless the tenant has never had a hold.
    pub async fn read(tenant: &str, connection: &Connection) -> Self {
        let read = tokio::time::timeout(READ_TIMEOUT, Self::try_read(tenant, connection)).await;
        let read = read
            .context("the nodes did not answer in time")
            .and_then(|it| it);
        read.unwrap_or_else(|error| Self::unknown(&error))
    }

    /// Reads those of the tenant whose hold an entry has released.
    pub async fn after_release(index: u64, connection: &Connection) -> Self {
        let tenant = async {
            let exact = connection
                .with_short_timeout()
                .client
                .entry(EntryIndex(index))
                .await?;
            let tenant = EntryKinds::from_entry(&LogEntry::parse(&exact)?, &exact).tenant;
            tenant.filter(|it| it != "*").context(
                "the hold was not one tenant's, so run `proofline payload hold list` for each",
            )
        };
        match tenant.await {
            Ok(tenant) => Self::read(&tenant, connection).await,
            Err(error) => Self::unknown(&error),
        }
    }

    /// Keeps those that would erase payloads of a person, a session or an entry. `subjects` are the
    /// spellings of the person.
    pub async fn concerning(
        mut self,
        asked: &v1::GetErasureRequest,
        subjects: &[String],
        connection: &Connection,
    ) -> Self {
        let mut sessions = vec![asked.session_id.clone()];
        let mut people: Vec<_> = subjects
            .iter()
            .map(|it| (asked.issuer.clone(), it.clone()))
            .collect();
        if !self.waiting_erasures.is_empty() && asked.subject.is_empty() {
            match owners(asked, connection).await {
                Ok((session, person)) => {
                    sessions.push(session);
                    people.extend(person.map(|it| (it.issuer, it.subject)));
                }
                Err(error) => self.waiting_erasures_unknown = Some(in_one_line(&error)),
            }
        }

        self.waiting_erasures.retain(|it| match &it.erases {
            ErasureTarget::Person { issuer, subject } => {
                people.contains(&(issuer.clone(), subject.clone()))
            }
            ErasureTarget::Sessions(ids) => sessions.iter().any(|id| ids.contains(id)),
            ErasureTarget::Entry { index, session } => {
                *index == asked.entry_index || session.as_ref() == Some(&asked.session_id)
            }
        });
        self
    }

    /// Describes each with its next step, and what is unknown. The lines are not escaped.
    pub fn lines(&self) -> Vec<String> {
        let describe = |it: &WaitingErasure| {
            format!(
                "NOT ERASED: {} was requested at {} (entry {}, {}). Next: {}",
                it.target, it.requested, it.index, it.ground, it.next_step
            )
        };
        let unknown = self.waiting_erasures_unknown.iter();
        let unknown =
            unknown.map(|why| format!("warning: could not check whether an erasure waits: {why}"));
        self.waiting_erasures
            .iter()
            .map(describe)
            .chain(unknown)
            .collect()
    }

    fn unknown(error: &anyhow::Error) -> Self {
        Self {
            waiting_erasures: Vec::new(),
            waiting_erasures_unknown: Some(in_one_line(error)),
        }
    }

    async fn try_read(tenant: &str, connection: &Connection) -> Result<Self> {
        if holds(tenant, Listing::All, connection)
            .await?
            .holds
            .is_empty()
        {
            return Ok(Self::default());
        }

        let quick = connection.with_short_timeout();
        let (requests, unserved) = quick.client.erasure_requests(tenant, PURPOSE).await?;
        for log in &unserved {
            connection.skip_log(*log);
        }
        Ok(Self {
            waiting_erasures: requests.waiting().map(WaitingErasure::from).collect(),
            waiting_erasures_unknown: unserved
                .first()
                .map(|log| format!("nobody serves log {log}")),
        })
    }
}

impl From<&ErasureRequest> for WaitingErasure {
    fn from(request: &ErasureRequest) -> Self {
        Self {
            index: request.at.index.into(),
            requested: describe::time(request.at.unix_ns),
            target: request.target.to_string(),
            ground: request.ground.clone(),
            hold_id: request.hold_id.into(),
            standing: request.is_standing,
            next_step: request.next_step(),
            erases: request.target.clone(),
        }
    }
}

/// Returns the session and the person of the entry or the session that is asked for.
async fn owners(
    asked: &v1::GetErasureRequest,
    connection: &Connection,
) -> Result<(String, Option<v1::Principal>)> {
    let exact = match asked.entry_index {
        0 => {
            let name = proofline_client::SessionName {
                tenant_id: asked.tenant_id.clone(),
                session_id: asked.session_id.clone(),
            };
            let first = connection
                .client
                .session(&name)
                .await?
                .members
                .into_iter()
                .next();
            first.context("the session has no entry")?.entry
        }
        index => connection.client.entry(EntryIndex(index)).await?,
    };

    let entry = LogEntry::parse(&exact)?;
    let session = call::session_id(&entry).to_owned();
    Ok((
        session,
        entry.event.and_then(|it| it.attribution?.initiator),
    ))
}
