//! The errors that end a submission early: a refusal, or a local store failure.

use crate::model::refusal::Refusal;
use crate::storage::store::StoreFault;

/// Why a submission was not applied. The two must stay distinct: a refusal is deterministic across
/// replicas, but a store fault is local.
#[derive(Debug)]
pub(crate) enum ApplyError {
    /// The submission is refused.
    Refused(Refusal),
    /// There is no outcome, and the replica must stop.
    Store(StoreFault),
}

impl From<Refusal> for ApplyError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<StoreFault> for ApplyError {
    fn from(fault: StoreFault) -> Self {
        Self::Store(fault)
    }
}
