//! The response file for a join request. It contains no secrets.

use std::{fs, path::Path};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{IfExists, write_file};
use serde::{Deserialize, Serialize};

use crate::{
    fingerprint::Fingerprint,
    request::{Certificates, RequestedIdentity},
};

const SCHEMA: &str = "proofline.answer/v1";
const FILE_BYTES_MAX: u64 = 4 << 20;

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Raft id.
    pub node_id: u64,
    /// Name, as in its certificate.
    pub name: String,
    /// Address for the other nodes.
    pub peer_address: String,
    /// Address for clients.
    pub client_address: String,
}

/// A node's id and membership in its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePlacement {
    /// Its Raft id.
    pub node_id: u64,
    /// Whether this node bootstraps the ledger.
    pub founds: bool,
    /// The first entry, in hex.
    pub genesis: String,
    /// Public half of the log key, in hex.
    pub log_public_key: String,
    /// All nodes, itself included.
    pub members: Vec<Member>,
}

/// The response to a join request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinResponse {
    schema: String,
    /// Name of the requester.
    pub name: String,
    /// The identity that was requested and granted.
    pub wants: RequestedIdentity,
    /// Name of the log.
    pub origin: String,
    /// The log's trust policy.
    pub policy: String,
    /// Client endpoints of the nodes.
    pub endpoints: Vec<String>,
    /// Certificates and roots.
    pub certificates: Certificates,
    /// Set only for a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<NodePlacement>,
}

impl JoinResponse {
    /// Creates a response.
    pub fn new(
        name: String,
        wants: RequestedIdentity,
        origin: String,
        policy: String,
        endpoints: Vec<String>,
        certificates: Certificates,
    ) -> Self {
        Self {
            schema: SCHEMA.to_owned(),
            name,
            wants,
            origin,
            policy,
            endpoints,
            certificates,
            place: None,
        }
    }

    /// Reads a response, and returns it with its fingerprint.
    ///
    /// # Errors
    /// When the file is not a valid response.
    pub fn read(path: &Path) -> Result<(Self, Fingerprint)> {
        let shown_path = || path.display().to_string();
        ensure!(
            fs::metadata(path).with_context(shown_path)?.len() <= FILE_BYTES_MAX,
            "{} is too long to be an answer",
            shown_path()
        );
        let answer: Self = serde_json::from_str(&proofline_client::read_text(path)?)
            .with_context(|| format!("{} is not an answer to a request", shown_path()))?;
        ensure!(
            answer.schema == SCHEMA,
            "{} is not an answer of the form {SCHEMA}",
            shown_path()
        );
        let fingerprint = answer.fingerprint()?;
        Ok((answer, fingerprint))
    }

    /// Writes the response, replacing any existing file, and returns its fingerprint.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write(&self, path: &Path) -> Result<Fingerprint> {
        let mut text = serde_json::to_vec_pretty(self)?;
        text.push(b'\n');
        write_file(path, &text, IfExists::Replaced).with_context(|| path.display().to_string())?;
        self.fingerprint()
    }

    /// Covers the content, not the file's formatting.
    fn fingerprint(&self) -> Result<Fingerprint> {
        Ok(Fingerprint::from_bytes(&serde_json::to_vec(self)?))
    }
}
