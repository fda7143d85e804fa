//! Who is calling: the configured callers, and the tokens of workloads and people.

pub(crate) mod caller;
pub(crate) mod identity_team;
pub(crate) mod tokens;
