//! Prompts, arguments and results as erasable payloads.
//!
//! [`ContentPolicy`] redacts and cuts content, and commits to it. [`ContentQueue`] stores it until
//! its event is in the log, and then uploads it in batches. Invariant: no event and no verdict
//! waits for content. What does not fit is dropped, and its commitment says so.

mod policy;
mod queue;
mod sealed_store;
mod shares;

pub use policy::{
    AUTOMATIC_PROMPT, Content, ContentError, ContentPolicy, RESULT_BYTES_MAX, owner_tags,
};
pub(crate) use policy::{PAYLOAD_BYTES_MAX, name_owners};
pub use queue::{ContentLimits, ContentQueue, ContentStats, QueueMark};
pub use sealed_store::{RecordId, SealedStore, SealingKey};
