//! Event batches: admission, the decision on each event, and the resulting state updates.
//!
//! Start at [`batch`], which admits a batch and lists the steps for each event. [`facts`] computes
//! what rules see, and [`decision`] turns that into a verdict.
//!
//! Every replica runs this code, and old entries must replay byte for byte. So a change of
//! behaviour, even in which of two failing checks comes first, needs a new apply version.

pub(crate) mod batch;
pub(crate) mod collector_memory;
pub(crate) mod decision;
pub(crate) mod denials;
pub(crate) mod duplicates;
pub(crate) mod facts;
pub(crate) mod loss_reports;
pub(crate) mod notices;
mod quota;
mod requests;
pub(crate) mod running_calls;
pub(crate) mod tokens;
