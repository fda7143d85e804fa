//! The names that public types had in earlier releases.
//!
//! Enums and tuple structs are re-exported, because a type alias cannot stand in for them in
//! imports and patterns.

#[doc(hidden)]
pub use crate::{
    DocumentError as Unreadable, ExporterId as Instance, RuleScope as On, SpanError as Fault,
    SpanPhase as Moment, SpanRole as Act,
};

#[doc(hidden)]
#[deprecated(note = "renamed to `RoleRule`")]
pub type Sign = crate::RoleRule;

#[doc(hidden)]
#[deprecated(note = "renamed to `FieldRule`")]
pub type Row = crate::FieldRule;

#[doc(hidden)]
#[deprecated(note = "renamed to `EventContent`")]
pub type Content = crate::EventContent;

#[doc(hidden)]
#[deprecated(note = "renamed to `TraceEvents`")]
pub type Events = crate::TraceEvents;

#[doc(hidden)]
#[deprecated(note = "renamed to `MappedEvent`")]
pub type Mapped = crate::MappedEvent;

#[doc(hidden)]
#[deprecated(note = "renamed to `KnownIdentity`")]
pub type Own = crate::KnownIdentity;

#[doc(hidden)]
#[deprecated(note = "renamed to `TraceSource`")]
pub type Source = crate::TraceSource;

#[doc(hidden)]
#[deprecated(note = "renamed to `MappingSummary`")]
pub type Summary = crate::MappingSummary;

#[doc(hidden)]
#[deprecated(note = "renamed to `SkippedSpan`")]
pub type Trouble = crate::SkippedSpan;

#[doc(hidden)]
#[deprecated(note = "renamed to `SpanBuffer`")]
pub type Live = crate::SpanBuffer;

#[doc(hidden)]
#[deprecated(note = "renamed to `EmitMarker`")]
pub type Mark = crate::EmitMarker;

#[doc(hidden)]
#[deprecated(note = "renamed to `SpanTimeouts`")]
pub type Patience = crate::SpanTimeouts;

#[doc(hidden)]
#[deprecated(note = "renamed to `FlushOutput`")]
pub type Taken = crate::FlushOutput;

#[doc(hidden)]
#[deprecated(note = "renamed to `InputPosition`")]
pub type Place = crate::InputPosition;

#[doc(hidden)]
#[deprecated(note = "renamed to `ParsedDocument`")]
pub type Document = crate::ParsedDocument;

#[doc(hidden)]
#[deprecated(note = "renamed to `SignalCounts`")]
pub type Signals = crate::SignalCounts;

#[doc(hidden)]
#[deprecated(note = "renamed to `TraceAssembler`")]
pub type Traces = crate::TraceAssembler;
