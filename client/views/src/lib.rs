//! The read layer: turns the ledger's responses into typed values, which the CLI and the console
//! render.
//!
//! A read takes a [`Connection`] and returns a [`WithBasis`]: the value, and whether it was
//! verified against the trust policy or only reported by one node. Nothing here prints, or knows of
//! terminals or HTML.
//!
//! A type that implements [`Document`] is what `--output json` prints. Its JSON and its schema are
//! both derived from the type, and [`schemas`] lists them all. A field may be added to a document;
//! renaming, removing or retyping one takes a new version.
//!
//! Errors are [`anyhow::Error`]s around the client library's typed errors, which [`error`]
//! classifies.

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

pub mod access;
pub mod action;
pub mod agent;
pub mod approval;
mod basis;
pub mod calls;
pub mod checkpoint;
pub mod clock;
pub mod cluster;
pub mod collector;
pub mod command_file;
pub mod command_names;
pub mod connection;
pub mod containment;
pub mod content;
pub mod describe;
pub mod enrolment;
pub mod entry;
pub mod error;
pub mod incident;
mod json;
pub mod lineage;
pub mod names;
pub mod outlet;
pub mod passkey;
pub mod period;
pub mod registry;
pub mod report;
pub mod retention;
pub mod review;
pub mod rules;
mod schema;
pub mod search;
pub mod session;
mod spool;
pub mod targets;
pub mod temporary_store;
pub mod token_key;

pub use basis::{Basis, WithBasis};
pub use connection::{Connection, HeldSizes, Listing};
pub use json::{Decimal, Document, NamedMessage, Proto};
pub use schema::schemas;
