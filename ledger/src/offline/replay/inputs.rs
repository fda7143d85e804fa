//! The work of a replay that needs no state, so that any thread can do it ahead.

use std::sync::Arc;

use proofline_proto::v1::{self, entry_core::Body};
use prost::bytes::Bytes;

use crate::entry;
use crate::ids::UnixNanos;
use crate::prepare::{PreparedBatch, PreparedEvent};

/// An entry, parsed and hashed for [`crate::Replay::push_parsed`].
#[derive(Debug)]
pub struct ReplayEntry {
    pub(super) exact: Bytes,
    pub(super) time: UnixNanos,
    /// `None` if the entry cannot be read.
    pub(super) body: Option<Body>,
    pub(super) event: Option<PreparedEvent>,
}

impl ReplayEntry {
    /// Parses the exact bytes of an entry. The replay reports one that cannot be read.
    pub fn parse(exact: Bytes) -> Self {
        let v1::EntryCore {
            committed_unix_ns,
            body,
            ..
        } = entry::parse(&exact)
            .map(|(_, core)| core)
            .unwrap_or_default();

        let event = if let Some(Body::Event(recorded)) = &body {
            Some(PreparedEvent::new(recorded.event.clone()))
        } else {
            None
        };

        Self {
            exact,
            time: UnixNanos(committed_unix_ns),
            body,
            event,
        }
    }
}

#[derive(Debug)]
pub(super) struct Signature {
    pub(super) statement: v1::BatchStatement,
    /// The origin under which the signature is known to cover the statement.
    pub(super) verified_for: Option<Arc<str>>,
}

/// The signatures of batches, for [`crate::Replay::sign_with_checked`].
#[derive(Debug)]
pub struct CheckedSignatures(pub(super) Vec<Signature>);

impl CheckedSignatures {
    /// Verifies statements of the log `origin`. The replay checks one again if it fails here, or
    /// differs from what its entries give.
    pub fn check(statements: Vec<v1::BatchStatement>, origin: &str) -> Self {
        let origin = Arc::<str>::from(origin);
        let check = |statement: v1::BatchStatement| {
            let is_valid =
                PreparedBatch::with_statement(statement.clone(), Vec::new(), &origin).is_ok();
            Signature {
                statement,
                verified_for: is_valid.then(|| Arc::clone(&origin)),
            }
        };
        Self(statements.into_iter().map(check).collect())
    }
}
