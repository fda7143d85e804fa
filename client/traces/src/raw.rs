//! A span or log record as parsed from its document, before any dialect is applied.

use std::borrow::Cow;

use crate::attribute::Any;

/// The id of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TraceId(pub [u8; 16]);

/// The id of a span within its trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpanId(pub [u8; 8]);

/// A position in the input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// A number that the caller gives each of its files.
    pub file: u32,
    /// The line, or the number of the message in a file without lines.
    pub line: u64,
}

/// Which side of a call a span is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    #[default]
    Inside,
    Client,
    Server,
}

/// The status code of a span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    #[default]
    Unset,
    Failed,
}

/// Whether a record is a span, or a log event beside them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Signal {
    #[default]
    Span,
    Log,
}

/// A span or log record as parsed from its document.
#[derive(Clone, Debug, Default)]
pub(crate) struct Raw<'a> {
    pub(crate) trace: Option<TraceId>,
    pub(crate) id: Option<SpanId>,
    pub(crate) parent: Option<SpanId>,
    pub(crate) signal: Signal,
    pub(crate) is_traced: bool,
    pub(crate) side: Side,
    pub(crate) start_unix_ns: u64,
    pub(crate) end_unix_ns: Option<u64>,
    pub(crate) ending: Ending,
    /// Of a span, or of a log event.
    pub(crate) name: Cow<'a, str>,
    pub(crate) attributes: Vec<(&'a str, Any<'a>)>,
    pub(crate) events: Vec<(&'a str, Vec<(&'a str, Any<'a>)>)>,
    pub(crate) place: Place,
}

impl Raw<'_> {
    /// Returns an attribute as text, empty when it is missing.
    pub(crate) fn text(&self, name: &str) -> String {
        let found = self.attributes.iter().find(|(known, _)| *known == name);
        found.and_then(|(_, value)| value.scalar()).unwrap_or_default().into_owned()
    }
}
