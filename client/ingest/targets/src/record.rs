//! What the readers of all formats give.

use proofline_proto::v1::{ActionVerb, OutcomeStatus};
use serde_json::Value;
use thiserror::Error;

/// One record of a log.
#[derive(Debug)]
pub enum AuditRecord {
    Request(Box<Request>),
    /// It is no request of its own, for this reason.
    Skipped(&'static str),
    /// Another crate reads these.
    Ocsf(Value),
    /// A record is lost, for this reason. Its remains tell it from others.
    Unreadable(RecordError, String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Kubernetes,
    Vault,
    CloudTrail,
}

/// A request to a target.
#[derive(Debug)]
pub struct Request {
    pub format: Format,
    /// The target's id. It may be the client's choice, and so need not be unique.
    pub(crate) id: String,
    pub(crate) unix_ns: u64,
    /// When a request ended that stayed open, such as a watch.
    pub(crate) ended_unix_ns: Option<u64>,
    pub stage: Stage,

    pub(crate) identity: Option<Identity>,
    pub(crate) credential: Option<String>,
    pub(crate) impersonated: Option<Identity>,

    pub(crate) operation: String,
    pub(crate) status: OutcomeStatus,
    /// A login has none.
    pub(crate) accesses: Vec<Access>,
    pub(crate) region: String,
    pub(crate) issued: Option<IssuedCredential>,

    /// Why it is skipped by default.
    pub(crate) noise: Option<&'static str>,
}

/// Whether another record may report the same request.
#[derive(Debug, PartialEq, Eq)]
pub enum Stage {
    Only,
    /// The target may never log a response to the request with this id.
    Request(String),
    /// It replaces the record of the request with this id.
    Response(String),
}

/// What a request did to one resource.
#[derive(Debug)]
pub(crate) struct Access {
    /// A path within the system; for CloudTrail, a whole name.
    pub(crate) name: String,
    /// The user whose pseudonym ends the name.
    pub(crate) user: Option<String>,
    pub(crate) verb: ActionVerb,
    /// Tells the id of its event from the others of the request.
    pub(crate) key: String,
}

#[derive(Debug)]
pub(crate) enum Identity {
    /// It may be a person.
    User(String),
    Service(String),
}

#[derive(Debug)]
pub(crate) struct IssuedCredential {
    pub(crate) id: String,
    /// What it stands for, named like a resource.
    pub(crate) source: String,
    pub(crate) expires_unix_ns: Option<u64>,
}

/// Why a record gives no event.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum RecordError {
    #[error("this is {0}, which the import does not read. Convert it to OCSF API Activity")]
    OtherFormat(&'static str),
    #[error(
        "it is no record of Kubernetes, Vault or CloudTrail, and no OCSF event: it has no class_uid"
    )]
    UnknownFormat,
    #[error("its {0} is missing or unreadable")]
    Field(&'static str),
    #[error("the record in its {0} is unreadable: {1}")]
    Envelope(&'static str, String),
    #[error("the ledger would reject its event ({0})")]
    Malformed(&'static str),
}

impl AuditRecord {
    /// Returns the text of an unreadable record, whichever order a wrapper gave its members.
    pub fn remains(mut record: Value) -> String {
        record.sort_all_objects();
        record.to_string()
    }
}

impl Access {
    pub(crate) fn new(name: String, verb: ActionVerb) -> Self {
        Self {
            key: name.clone(),
            name,
            user: None,
            verb,
        }
    }
}

impl Format {
    pub fn name(self) -> &'static str {
        match self {
            Self::Kubernetes => "kubernetes",
            Self::Vault => "vault",
            Self::CloudTrail => "cloudtrail",
        }
    }

    pub(crate) fn scheme(self) -> &'static str {
        match self {
            Self::Kubernetes => "k8s",
            Self::Vault => "vault",
            Self::CloudTrail => "aws",
        }
    }
}

impl Identity {
    pub(crate) fn name(&self) -> &str {
        let (Self::User(name) | Self::Service(name)) = self;
        name
    }
}
