//! A span or log record as parsed from its document, before any dialect is applied.

use std::borrow::Cow;

use crate::attribute::AttributeValue;

/// The id of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TraceId(pub [u8; 16]);

/// The id of a span within its trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpanId(pub [u8; 8]);

/// A position in the input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct InputPosition {
    /// A number that the caller gives each of its files.
    pub file: u32,
    /// The line, or the number of the message in a file without lines.
    pub line: u64,
}

/// Which side of a call a span is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SpanSide {
    #[default]
    Inside,
    Client,
    Server,
}

/// The status code of a span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SpanStatus {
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
pub(crate) struct RawSpan<'a> {
    pub(crate) trace: Option<TraceId>,
    pub(crate) id: Option<SpanId>,
    pub(crate) parent: Option<SpanId>,
    pub(crate) signal: Signal,
    pub(crate) is_traced: bool,
    pub(crate) side: SpanSide,
    pub(crate) start_unix_ns: u64,
    pub(crate) end_unix_ns: Option<u64>,
    pub(crate) ending: SpanStatus,
    /// Of a span, or of a log event.
    pub(crate) name: Cow<'a, str>,
    pub(crate) attributes: Vec<(&'a str, AttributeValue<'a>)>,
    pub(crate) events: Vec<(&'a str, Vec<(&'a str, AttributeValue<'a>)>)>,
    pub(crate) position: InputPosition,
}

impl RawSpan<'_> {
    /// Returns an attribute as text, empty when it is missing.
    pub(crate) fn text(&self, name: &str) -> String {
        let found = self.attributes.iter().find(|(known, _)| *known == name);
        found
            .and_then(|(_, value)| value.scalar())
            .unwrap_or_default()
            .into_owned()
    }
}
