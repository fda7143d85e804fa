//! Errors in the input, with messages for users.

use thiserror::Error;

use crate::raw::InputPosition;

/// Why one span or log record cannot become an event.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SpanError {
    #[error("it has no {0}")]
    Missing(&'static str),
    #[error("{field} is not {bytes} bytes of hex that are not all zero: {found:?}")]
    Id {
        field: &'static str,
        bytes: usize,
        found: String,
    },
    #[error("{field} is not a {expected}: {found}")]
    Value {
        field: &'static str,
        expected: &'static str,
        found: String,
    },
    #[error("{what} has {bytes} bytes, and an id at most {max}: {begins:?}...")]
    LongId {
        what: &'static str,
        bytes: usize,
        max: usize,
        begins: String,
    },
    #[error("{what} has control characters: {found:?}")]
    Control { what: &'static str, found: String },
    #[error("its event would have {bytes} bytes, and the limit is {max}")]
    LongEvent { bytes: usize, max: usize },
    #[error("the ledger would reject its event: {0}")]
    Event(&'static str),
}

/// A span or log record that was skipped, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedSpan {
    pub place: InputPosition,
    /// The span's id and name, as far as they are there.
    pub span: String,
    pub fault: SpanError,
}

/// A document that cannot be parsed at all.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DocumentError {
    #[error("it is not JSON: {0}")]
    Json(String),
    #[error("it is not an OTLP message: {0}")]
    Protobuf(String),
    #[error("it has no resourceSpans; {0}")]
    NoTrace(String),
}
