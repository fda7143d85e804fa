//! Layout 1 of audit files, which release 0.3.0 wrote. It is only verified, and several of its
//! figures are wrong: the model has the right ones.
//!
//! **This module is frozen:** one changed letter would turn the files that auditors keep into
//! forgeries. So it has its own texts, stylesheet, escaping, rule descriptions and control
//! mappings, and takes only data and dates from the rest of the crate.
//! `cluster/e2e/tests/conventions/audit_layout.rs` checks both.

mod agents;
mod approvals;
mod builder;
mod calls;
mod chain;
mod changes;
pub(crate) mod charts;
mod contents;
mod control;
mod describe;
mod escape;
mod excerpt;
mod figures;
mod gaps;
pub(crate) mod period;
mod report;
mod responses;
mod rules;
mod sample;
mod scope;
mod table;

pub(crate) use self::builder::AuditBuilder;
pub(crate) use self::contents::Audit;
pub(crate) use self::describe::change;
pub(crate) use self::report::STYLE;
pub(crate) use self::responses::duration;
pub(crate) use self::scope::AUDIT_LAYOUT;
