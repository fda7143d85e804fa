//! Audit packs, and the evidence for one control: tables, figures and a report, all rebuilt from a
//! tenant's verified record.
//!
//! Invariant: they depend on the file alone, and not on the policy or the clock, so a verifier can
//! compare them with those in the file byte for byte.
//!
//! **This module is layout 1, and is frozen:** one changed letter would turn the files that
//! auditors keep into forgeries. So it has its own texts, stylesheet, escaping, rule descriptions
//! and control mappings, and takes only data and dates from the rest of the crate.
//! `cluster/e2e/tests/conventions/audit_layout.rs` checks both. Other output needs a new
//! [`AUDIT_LAYOUT`] beside this one.

mod agents;
mod approvals;
mod builder;
mod calls;
mod chain;
mod changes;
mod charts;
mod contents;
mod control;
mod describe;
mod escape;
mod excerpt;
mod figures;
mod gaps;
mod period;
mod report;
mod responses;
mod rules;
mod sample;
mod scope;
mod table;

pub(crate) use self::builder::AuditBuilder;
pub use self::contents::Audit;
pub use self::figures::Figure;
pub(crate) use self::report::{REPORT_NAME, STYLE};
pub use self::scope::AUDIT_LAYOUT;
pub(crate) use self::scope::{control_query, pack_query};
