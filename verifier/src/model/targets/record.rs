//! What an entry says that a target saw.

use std::collections::BTreeMap;

use proofline_proofs::LogEntry;
use proofline_proto::v1::{self, ActionVerb, OutcomeStatus, event::Body};

use crate::model::{SECOND_NS, call};

/// Importers make sessions of their own, which hold no calls.
const IMPORT_SESSIONS: [&str; 2] = ["ocsf-", "target-"];
const ID_BYTES_MAX: usize = 256;
/// Begins the tag of a report that a request has ended. Its start follows, in nanoseconds.
pub const OPEN_SINCE_TAG: &str = "open-since:";

/// One access or one new credential. A name that the target did not give is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetRecord {
    /// The entry of the report.
    pub index: u64,
    /// When it happened, by the target's clock.
    pub unix_ns: u64,
    /// For the end of a request that stayed open, such as a watch: when that began.
    pub open_since_unix_ns: Option<u64>,
    /// The log that it came from.
    pub source: Source,
    /// The target's id of the request.
    pub request_id: String,
    /// The agent that the target names.
    pub agent: String,
    /// The user, role or service account.
    pub identity: v1::Principal,
    /// The credential that was shown.
    pub credential: String,
    /// The session of the entry.
    pub session: String,
    /// The URI of the resource, or what a new credential stands for.
    pub resource: String,
    /// The kind of access.
    pub verb: ActionVerb,
    /// How it ended at the target.
    pub status: OutcomeStatus,
    /// False if the URI names only an operation. In a reconciled access, also if a shell call made it.
    pub names_resource: bool,
    /// The credential that it created.
    pub issued: Option<Box<v1::Credential>>,

    pub(super) event_id: Vec<u8>,
    /// A walk up from its session reaches the issuer of its credential.
    pub(super) is_linked: bool,
    /// The sessions of agents that it may name.
    pub(super) named_sessions: Vec<String>,
}

/// One target's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    /// The collector that reports it.
    pub collector: String,
    /// Its format, such as `kubernetes`.
    pub format: String,
    /// The system of its resources.
    pub system: String,
}

/// The time of each source's newest record.
#[derive(Clone, Debug, Default)]
pub struct SourceTally(pub BTreeMap<Source, u64>);

/// Returns whether an id is that of a session which an importer made for a target's records.
pub fn is_import_session(id: &str) -> bool {
    IMPORT_SESSIONS.iter().any(|prefix| id.starts_with(prefix))
}

/// Returns whether an event is a target's report. Its verdict decided nothing.
pub fn is_report(event: &v1::Event) -> bool {
    event.vantage() == v1::Vantage::TargetObserved
        && matches!(
            event.body,
            Some(Body::DataAccess(_) | Body::CredentialUsed(_) | Body::CredentialIssued(_))
        )
}

/// Returns whether an id has the form of those that decisions give to access tokens.
pub fn is_token_id(id: &str) -> bool {
    id.split_once('-').is_some_and(|(index, random)| {
        index.parse::<u64>().is_ok()
            && random.len() == 16
            && random
                .bytes()
                .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
    })
}

impl TargetRecord {
    /// Returns whether the target carried the request out, as far as its log tells.
    pub fn is_served(&self) -> bool {
        !matches!(
            self.status,
            v1::OutcomeStatus::Denied | v1::OutcomeStatus::Failed
        )
    }

    /// Returns none unless a target observed the entry's event.
    pub fn all_of(entry: &LogEntry) -> Vec<Self> {
        let event = entry.event.as_ref();
        let Some(event) = event.filter(|it| it.vantage() == v1::Vantage::TargetObserved) else {
            return Vec::new();
        };
        let mut record = Self::without_body(entry, event);

        match &event.body {
            Some(Body::DataAccess(access)) => vec![record.with_access(access)],
            Some(Body::ActionOutcome(outcome)) => {
                let accesses = outcome.accesses.iter();
                accesses.map(|it| record.clone().with_access(it)).collect()
            }
            Some(Body::CredentialUsed(used)) => {
                if let Some(credential) = &used.credential {
                    record.is_linked &= record.credential == credential.credential_id;
                    record.credential.clone_from(&credential.credential_id);
                }
                vec![record.with_access(&v1::DataAccess {
                    resource: used.target.clone(),
                    ..Default::default()
                })]
            }
            Some(Body::CredentialIssued(v1::CredentialIssued {
                credential: Some(issued),
                ..
            })) => {
                record.source.system.clone_from(&issued.issuer);
                vec![Self {
                    resource: issued.audience.clone(),
                    verb: ActionVerb::CredentialRequest,
                    status: OutcomeStatus::Succeeded,
                    issued: Some(Box::new(issued.clone())),
                    ..record
                }]
            }
            _ => Vec::new(),
        }
    }

    /// Returns the latest time at which it may have happened. Some logs have only whole seconds.
    pub(super) fn latest_ns(&self) -> u64 {
        let mut units = [SECOND_NS, SECOND_NS / 1_000].into_iter();
        let unit = units.find(|unit| self.unix_ns.is_multiple_of(*unit));
        self.unix_ns.saturating_add(unit.map_or(0, |unit| unit - 1))
    }

    fn without_body(entry: &LogEntry, event: &v1::Event) -> Self {
        let attribution = event.attribution.clone().unwrap_or_default();
        let correlation = event.correlation.clone().unwrap_or_default();
        let collector = match &entry.body {
            v1::entry_core::Body::Event(recorded) => recorded.at.as_ref(),
            _ => None,
        };

        // An alias may be any text, and a node refuses a query for one that is no id.
        let session = call::session_id(entry);
        let own = Some(session).filter(|id| !is_import_session(id));
        let aliases = event.session.iter().flat_map(|it| &it.aliases);
        let named = aliases.map(|it| it.value.as_str()).chain(own);

        Self {
            index: entry.index.0,
            unix_ns: observed_ns(entry),
            source: Source {
                collector: collector.map_or_else(String::new, |it| it.collector_id.clone()),
                format: correlation.protocol,
                system: String::new(),
            },
            request_id: correlation.request_id,
            agent: entry.agent_id().to_owned(),
            identity: attribution.initiator.unwrap_or_default(),
            credential: attribution.credential.unwrap_or_default().credential_id,
            session: session.to_owned(),
            event_id: event.event_id.clone(),
            is_linked: !session.is_empty(),
            named_sessions: named.filter(|id| is_id(id)).map(str::to_owned).collect(),
            ..Self::default()
        }
    }

    fn with_access(mut self, access: &v1::DataAccess) -> Self {
        let resource = access.resource.clone().unwrap_or_default();
        let operation = resource
            .tags
            .iter()
            .find_map(|it| it.strip_prefix("operation:"));
        let api = resource
            .uri
            .strip_prefix("api://")
            .and_then(|it| it.split_once('/'));

        let mut tags = resource.tags.iter();
        let open_since_unix_ns = tags.find_map(|it| it.strip_prefix(OPEN_SINCE_TAG)?.parse().ok());

        self.source.system = resource.system;
        Self {
            open_since_unix_ns,
            names_resource: api.is_none_or(|(_, name)| Some(name) != operation),
            resource: resource.uri,
            verb: access.verb(),
            status: access.status(),
            ..self
        }
    }
}

impl SourceTally {
    /// Counts a record.
    pub fn add(&mut self, record: &TargetRecord) {
        let newest = self.0.entry(record.source.clone()).or_default();
        *newest = record.unix_ns.max(*newest);
    }

    /// Returns whether a collector has reported any record.
    pub fn has_collector(&self, id: &str) -> bool {
        self.0.keys().any(|source| source.collector == id)
    }
}

pub(super) fn is_id(text: &str) -> bool {
    (1..=ID_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

/// Returns when an event happened by its reporter's clock, or else its commit time.
pub(super) fn observed_ns(entry: &LogEntry) -> u64 {
    match entry.event.as_ref().map_or(0, |it| it.observed_unix_ns) {
        0 => entry.committed_unix_ns,
        unix_ns => unix_ns,
    }
}
