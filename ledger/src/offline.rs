//! Runs the state machine outside a node: to audit a log, or to try rules before they are in force.

pub(crate) mod rehearsal;
pub(crate) mod replay;
pub(crate) mod simulation;
pub(crate) mod volume;
