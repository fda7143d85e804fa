//! What is wrong with an input, for whoever reads about it.

use thiserror::Error;

use crate::raw::Place;

/// Why one span or log record cannot become an event.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Fault {
    #[error("it has no {0}")]
    Missing(&'static str),
    #[error("{field} is not {bytes} bytes of hex that are not all zero: {found:?}")]
    Id { field: &'static str, bytes: usize, found: String },
    #[error("{field} is no {expected}: {found}")]
    Value { field: &'static str, expected: &'static str, found: String },
    #[error("{what} has {bytes} bytes, and an id at most {max}: {begins:?}...")]
    LongId { what: &'static str, bytes: usize, max: usize, begins: String },
    #[error("{what} has control characters: {found:?}")]
    Control { what: &'static str, found: String },
    #[error("its event would have {bytes} bytes, at most {max} are taken")]
    LongEvent { bytes: usize, max: usize },
    #[error("the ledger would reject its event: {0}")]
    Event(&'static str),
}

/// A span or log record that was left out, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    pub place: Place,
    /// The span's id and name, as far as they are there.
    pub span: String,
    pub fault: Fault,
}

/// Why a document gives nothing at all.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Unreadable {
    #[error("it is no JSON: {0}")]
    Json(String),
    #[error("it is no OTLP message: {0}")]
    Protobuf(String),
    #[error("it has no resourceSpans; {0}")]
    NoTrace(String),
}
