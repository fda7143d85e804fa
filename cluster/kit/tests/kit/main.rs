//! The node, relays and the command line together in one process, and a few smoke tests of three
//! real nodes.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod abuse;
mod access;
mod archive;
mod bystanders;
mod calls;
mod clients;
mod collectors;
mod console_role;
mod containment_reach;
mod discovery;
mod drill;
mod governing;
mod handed_work;
mod interop;
mod later_release;
mod lineage;
mod membership;
mod newest_calls;
mod operating;
mod payload_batches;
mod payloads;
mod privacy;
mod publishing;
mod reads;
mod relay;
mod released_packs;
mod releases;
mod rule_changes;
mod rule_mistakes;
mod rules;
mod saved_files;
mod shipped_rules;
mod slow;
mod small_limits;
mod smoke;
mod standing_erasures;
mod tenant_passkeys;
mod time;
mod upgrade_checks;
mod verifying;
mod witness;
