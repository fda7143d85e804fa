//! Batches of events: whether a collector may add them, what is decided on each, and what the state learns from it.

pub(crate) mod batch;
pub(crate) mod decision;
pub(crate) mod facts;
pub(crate) mod notices;
mod quota;
