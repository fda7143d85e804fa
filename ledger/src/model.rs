//! The terms in which the ledger decides, and the checks of them that need no state.

pub(crate) mod act;
pub(crate) mod apply_error;
pub(crate) mod endpoint;
pub(crate) mod erasure_scope;
pub(crate) mod event;
pub(crate) mod listener;
pub(crate) mod outcome;
pub(crate) mod purpose;
pub(crate) mod refusal;
pub(crate) mod subject;
pub(crate) mod target;
