use proofline_ledger::Outcome;
use serde::{Deserialize, Serialize};

/// The result of applying one Raft entry: one outcome per item of the group, none for Raft's own
/// entries.
///
/// It passes from the state machine to the proposer, within one process. Raft requires its types to
/// be serializable, but outcomes never cross the network, so nothing is serialized.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcomes {
    #[serde(skip)]
    of_items: Vec<Outcome>,
}

impl Outcomes {
    /// Takes the outcomes of one group.
    pub fn new(outcomes: Vec<Outcome>) -> Self {
        Self { of_items: outcomes }
    }

    /// Returns the outcomes, in the order of the group's items.
    pub fn as_slice(&self) -> &[Outcome] {
        &self.of_items
    }

    /// Returns the outcomes by value, so that the proposer need not clone them.
    pub fn into_vec(self) -> Vec<Outcome> {
        self.of_items
    }
}
