//! Keeps secrets and personal names out of what is stored.
//!
//! [`Redactor`] masks secrets in content, which is erasable. [`EventFilter`] cleans the strings of
//! an event, which stay in the log for ever. Both are deterministic, take linear time, and do no
//! I/O: keys are arguments.
//!
//! ```
//! use proofline_privacy::Redactor;
//!
//! let redactor = Redactor::default();
//! assert_eq!(redactor.redact("mysql -u root -phunter2 shop"), "mysql -u root -p[REDACTED:password] shop");
//! assert_eq!(redactor.redact("TOKEN=/bin/evil; $TOKEN"), "TOKEN=/bin/evil; $TOKEN");
//! ```

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod address;
mod digest;
mod fields;
mod filter;
mod free_text;
mod home;
mod payload;
mod pseudonym;
mod redact;
mod text;

pub use address::{addresses, has_address};
pub use digest::{DIGEST_BYTES, key_digests, may_have_digest, with_digest};
pub use filter::{
    EventFilter, agent_ids, rename_agents, rename_initiator, session_ids, shared_ids,
};
pub use free_text::{SECRET_REMAINDER, check_outlet, filter_free_text};
pub use payload::{PAYLOAD_BYTES_MAX, cut_text};
pub use pseudonym::{PseudonymKey, has_pseudonym};
pub use redact::{PatternError, REDACTION_MARK, Redactor};
