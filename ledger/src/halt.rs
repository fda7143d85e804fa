//! What ends a submission early: an answer that refuses it, or a local store that failed.

use crate::refusal::Refusal;
use crate::store::StoreFault;

/// Why something is not carried out. The two must not be mixed up: every replica refuses the same, but only one has the fault.
#[derive(Debug)]
pub(crate) enum Halt {
    /// The submission gets this answer.
    Refused(Refusal),
    /// There is no answer, and the replica must stop.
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
