//! The first line of a history.

use proofline_util::clock;
use serde::{Deserialize, Serialize};

use super::{fault::Fault, value::NodeId};

/// The first line of a history, which describes the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunHeader {
    /// Of this format: 1.
    pub version: u32,
    /// Seeds all random choices.
    pub seed: u64,
    /// Name of the log.
    pub origin: String,
    /// The tenant that the workloads write for.
    pub tenant: String,
    /// Voters at the beginning.
    pub nodes: Vec<NodeId>,
    /// Faults that the schedule holds: each must be seen, or the run proves nothing.
    pub scheduled: Vec<Fault>,
    /// The wall-clock start time, for display only.
    pub began_unix_ns: u64,
    /// What was tested: the revision of the sources, say.
    pub subject: String,
}

impl RunHeader {
    /// Begins the header of a run that starts now.
    pub fn now(
        seed: u64,
        origin: &str,
        tenant: &str,
        nodes: Vec<NodeId>,
        scheduled: Vec<Fault>,
        subject: &str,
    ) -> Self {
        let began = clock::since_epoch().as_nanos();
        Self {
            version: 1,
            seed,
            origin: origin.to_owned(),
            tenant: tenant.to_owned(),
            nodes,
            scheduled,
            began_unix_ns: u64::try_from(began).unwrap_or(u64::MAX),
            subject: subject.to_owned(),
        }
    }
}
