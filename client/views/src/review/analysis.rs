//! Compliance and incident analyses over a set of entries. They make no requests, and rely only on
//! the entries. Pass verified entries: all of a session, or all of a key.

mod access;
mod authority;
mod coverage;
mod numbering;
mod purpose_proposal;
#[cfg(test)]
mod tests;

pub use access::{AccessReview, PurposeDeclared, Usage, review_access};
pub use authority::{Authority, HeldCredential, authority_of};
pub use coverage::{Coverage, coverage_of};
pub use numbering::{CollectorNumbering, EpochNumbering, SILENCE_MAX_NS, numbering_of};
pub use purpose_proposal::{agent_entries, propose_purpose};
