//! How state is stored: the key-value interface, the keys and rows of its tables, and the write set
//! of one apply.

pub(crate) mod agent_sets;
pub(crate) mod fact_rows;
pub(crate) mod key;
pub(crate) mod lists;
pub(crate) mod person_sessions;
pub(crate) mod prefixes;
pub(crate) mod row;
pub(crate) mod row_buffer;
pub(crate) mod row_map;
pub(crate) mod scan;
pub(crate) mod session_scope;
pub(crate) mod sets;
pub(crate) mod store;
pub(crate) mod writes;
