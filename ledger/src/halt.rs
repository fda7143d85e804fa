//! The errors that end a submission early: a refusal, or a local store failure.

use crate::refusal::Refusal;
use crate::store::StoreFault;

/// Why a submission was not applied. The two must stay distinct: a refusal is deterministic across replicas, but a store fault is local.
#[derive(Debug)]
pub(crate) enum Halt {
    /// The submission is refused.
    Refused(Refusal),
    /// There is no outcome, and the replica must stop.
    Store(StoreFault),
}

impl From<Refusal> for Halt {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<StoreFault> for Halt {
    fn from(fault: StoreFault) -> Self {
        Self::Store(fault)
    }
}
