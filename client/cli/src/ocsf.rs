//! The Open Cybersecurity Schema Framework, written ([`export`]) and read ([`activity`]). docs/SIEM.md has both tables.

pub(crate) mod activity;
pub(crate) mod export;
mod schema;
