//! Reads the audit logs of systems that agents act on: docs/guides/check-target-logs.md.
//!
//! [`read`] takes the records out of a document, and [`AuditMapping`] turns each into events.
//!
//! Invariants: a record is read by itself, so order and delay do not matter, and neither does its
//! wrapper. Only the fields that a reader names leave it. The id of an event stays what earlier
//! releases gave it.

mod cloudtrail;
mod envelope;
mod fields;
mod kubernetes;
mod mapping;
mod record;
mod vault;

pub use envelope::{LIST_MEMBERS, read};
pub use mapping::{AuditMapping, CredentialIds};
pub use record::{AuditRecord, Format, RecordError, Request, Stage};
