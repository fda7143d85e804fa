//! Who is calling: the configured callers, and the tokens of workloads and people.

pub(crate) mod caller;
pub(crate) mod claims;
pub(crate) mod identity_team;
pub(crate) mod listener;
pub(crate) mod registry;
pub(crate) mod tokens;
