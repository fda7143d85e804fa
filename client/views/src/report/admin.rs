//! The results of signed commands, of joining, and of changes to the cluster.

use proofline_joining::CaStep;
use proofline_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    checkpoint::EndedLogs,
    containment::Containment,
    json::{Decimal, Proto},
    rules::{changes::RuleChanges, simulation::SimulationResult},
};

/// What each member did when it was told that its system clock is right.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ClockAcceptance {
    pub nodes: Vec<Proto<v1::NodeClock>>,
}

/// A signed command that a node has acknowledged.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CommandResult {
    /// The entry that records the command.
    pub index: Decimal,
    /// Whether the entry was verified against the trust policy.
    pub proven: bool,
    /// The same as `proven`.
    pub covered: bool,
    /// The size of the checkpoint that proves it.
    pub checkpoint_size: Option<Decimal>,
    #[serde(flatten)]
    pub details: CommandDetails,
}

/// A signed command in a file, on its way to the next signer.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SignedCommandDocument {
    /// The name of the log that the command is for.
    pub origin: String,
    /// The command in words.
    pub summary: String,
    pub command: Proto<v1::Command>,
    /// RFC 3339.
    pub expires: String,
    /// The ids of the operators who have signed so far.
    pub signed_by: Vec<String>,
    /// The signed bytes in hex, from which every member above is derived.
    pub signed_command: String,
    #[serde(flatten)]
    pub details: CommandDetails,
}

// Flattened into both documents of a signed command. A command file never has these members.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct CommandDetails {
    /// The containment that a release ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Containment")]
    pub containment: Option<Containment>,
    /// The simulation that an activation of rules ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "SimulationResult")]
    pub simulation: Option<SimulationResult>,
    /// What an activation changes in the rules and tool maps. Absent if that could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "RuleChanges")]
    pub changes: Option<RuleChanges>,
    /// The origin of the log that follows an ended one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub successor: Option<String>,
    /// The hold that a release of its containment has also released.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Decimal")]
    pub released_hold: Option<Decimal>,
    /// After the release of a hold.
    #[serde(flatten)]
    pub waiting: crate::retention::WaitingErasures,
    /// The entries that quote an erased one, or may, and that the command does not cover. Each needs an
    /// erasure of its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quoted_by: Vec<Decimal>,
}

/// A containment that a command has just begun.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct NewContainment {
    pub containment: Containment,
    /// Whether the command's entry was verified against the trust policy.
    pub proven: bool,
    /// The size of the checkpoint that proves the command's entry. Null if `proven` is false.
    pub checkpoint_size: Option<Decimal>,
    /// The sessions that got work from its target, or used that credential, and are not stopped.
    /// Absent if that is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub continuing_sessions: Option<Vec<String>>,
    /// Absent if they could not be listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_calls: Option<crate::action::OpenCalls>,
    /// Only with `--with-identities`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uncovered_credentials: Option<UncoveredCredentials>,
    /// Each outlet that follows the tenant. Absent if they could not be listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outlets: Option<Vec<crate::containment::OutletNotification>>,
    /// Why it may stop nobody. Absent if nothing suggests that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_warning: Option<String>,
}

/// The credentials of a contained session that other sessions can still use.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct UncoveredCredentials {
    pub ids: Vec<String>,
    /// False if there may be more.
    pub complete: bool,
}

/// The public half of a key file.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct KeyReport {
    pub file: String,
    /// The public key, in hex.
    pub public_key: String,
}

/// A new key for access tokens.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct TokenKeyReport {
    pub file: String,
    /// The file with its public half, as a JWK.
    pub public_file: String,
    pub key_id: String,
}

/// The key files of a tenant.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct TenantKeyReport {
    pub tenant: String,
    pub files: Vec<TenantKeyFile>,
    /// The pseudonym keys that the ledger lists. Absent if it lists none, or was not asked.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listed: Vec<crate::Proto<proofline_proto::v1::ListedKey>>,
    /// The pseudonym that was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub pseudonym: Option<String>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct TenantKeyFile {
    /// `pseudonym`, `older_pseudonym` or `digest`.
    pub purpose: &'static str,
    pub file: String,
    /// The fingerprints of its keys, the current one first. Empty if the file does not exist.
    pub fingerprints: Vec<String>,
}

/// A new signing key for outlets.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct OutletKeyReport {
    pub file: String,
    pub key_id: String,
    /// Empty for an RSA key and for a shared secret.
    pub public_key: String,
}

/// The steps that a command of the certificate authority completed.
#[derive(Debug, Serialize, JsonSchema)]
pub struct CaReport {
    pub steps: Vec<CaStep>,
}

/// A genesis file.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct GenesisReport {
    pub file: String,
    /// The SHA-256 of the protobuf encoding of the genesis, in hex.
    pub sha256: String,
    pub genesis: Proto<v1::Genesis>,
}

/// A new request for access.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct JoinRequestReport {
    /// The request file.
    pub request: String,
    /// The request in words.
    pub summary: String,
    pub fingerprint: String,
    /// The directory of the keys.
    pub directory: String,
}

/// The file that was written from a registrar's answer: a client's profile, or a node's
/// configuration.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum JoinReport {
    Client {
        origin: String,
        /// The path of the client's profile.
        profile: String,
    },
    Node {
        origin: String,
        /// The path of the node's configuration file.
        configuration: String,
    },
}

/// The result for each request for access.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AdmissionReport {
    pub requests: Vec<Admission>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum Admission {
    Admitted {
        name: String,
        /// The path of the answer file for the requester.
        answer: String,
        fingerprint: String,
    },
    Pending {
        name: String,
        /// The path of the request file.
        request: String,
        /// Whom the request still waits for, in words.
        waits_for: &'static str,
    },
}

/// The voters after a change of membership.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct MembershipReport {
    /// The Raft ids of the voting nodes.
    pub voters: Vec<Decimal>,
}

/// Whether the nodes and witnesses are ready for the next log.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SuccessorReport {
    /// The name of the next log.
    pub origin: String,
    /// The public key of the next log, in hex.
    pub log_key: String,
    /// The same key, in the format of a trust policy.
    pub verifier_key: String,
    pub ready: bool,
    pub voters: Vec<Readiness>,
    pub witnesses: Vec<Readiness>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Readiness {
    pub name: String,
    /// Empty if it is ready.
    pub problem: String,
}

/// A trust policy that was derived from the log.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PolicyReport {
    /// The path of the new trust policy.
    pub file: String,
    /// The size of the checkpoint that it was derived from.
    pub size: Decimal,
    /// The root hash of that checkpoint, in hex.
    pub root: String,
    /// The names of the cosigners in the new trust policy.
    pub nodes: Vec<String>,
    /// Cosigners of the current trust policy that the new one lacks.
    pub left_out: Vec<String>,
    /// The size up to which the current trust policy covers the log.
    pub vouched: Decimal,
    /// The number of earlier sets of cosigners in the new trust policy.
    pub former_sets: Decimal,
    #[serde(flatten)]
    pub ended: EndedLogs,
}
