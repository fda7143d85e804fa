//! The state machine on an ordered map: chains, commands, sessions, proofs, replay.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    unreachable_pub
)]

mod approval_scope;
mod approver_groups;
mod approver_pseudonyms;
mod bounded_state;
mod bundles;
mod canonical;
mod chains;
mod checkpoints;
mod commands;
mod completeness;
mod confirmations;
mod containment;
mod context;
mod contract;
mod daily_limits;
mod deciding;
mod duplicates;
mod evidence;
mod facts;
mod forgetting;
mod governing;
mod hand_offs;
mod kept_reports;
mod listing_costs;
mod listings;
mod lists;
mod mistakes;
mod notices;
mod outlets;
mod passkeys;
mod pinned;
mod proofs;
mod read_costs;
mod received_index;
mod replays;
mod row_cache;
mod rules;
mod second_report;
mod second_version;
mod series;
mod session_search;
mod sessions;
mod standing_erasures;
mod starting_state;
mod succession;
mod tenant_exceptions;
mod third_version;
mod time_repair;
mod tool_maps;
mod versions;
mod world;
