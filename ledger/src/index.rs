//! What the key index is built from: the keys and kinds that an entry carries, and the queries over
//! them. `reads::completeness` builds the index and its proofs.

pub(crate) mod entry_keys;
pub(crate) mod entry_kinds;
pub(crate) mod link_keys;
pub(crate) mod postings;
pub(crate) mod query;
