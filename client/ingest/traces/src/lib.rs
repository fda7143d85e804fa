//! Reads OpenTelemetry traces and log events of AI agents as Proofline events. It opens no file and
//! no connection: documents go in, events and a summary come out.
//!
//! ```
//! use proofline_traces::{KnownIdentity, InputPosition, Pseudonyms, TraceSource, ToolMap, TraceAssembler, read_json};
//!
//! let line = r#"{"resourceSpans": [{"scopeSpans": [{"spans": [{
//!     "traceId": "0af7651916cd43dd8448eb211c80319c", "spanId": "b7ad6b7169203331", "name": "execute_tool pay",
//!     "startTimeUnixNano": "1750000000000000000", "endTimeUnixNano": "1750000001000000000",
//!     "attributes": [{"key": "gen_ai.agent.name", "value": {"stringValue": "payer"}}]
//! }]}]}]}"#;
//! let mut traces = TraceAssembler::default();
//! for span in read_json(line, InputPosition { file: 0, line: 1 })?.spans {
//!     traces.push(span);
//! }
//! let source = TraceSource {
//!     tenant_id: "acme".to_owned(),
//!     issuer: "https://idp.acme.example".to_owned(),
//!     vantage: proofline_proto::v1::Vantage::SelfReported,
//!     pseudonyms: Pseudonyms::AsGiven,
//!     tools: ToolMap::default(),
//!     own: KnownIdentity::default(),
//! };
//! for trace in traces.take_all() {
//!     let mapped = source.map(trace);
//!     assert_eq!(mapped.events.len(), 2, "what the agent meant to do, and how it ended");
//! }
//! # Ok::<(), proofline_traces::DocumentError>(())
//! ```

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod attribute;
mod attribution;
mod dialects;
mod error;
mod event;
mod first_release;
mod fold;
mod instance;
mod live;
mod log;
mod messages;
mod phase;
mod raw;
mod read;
mod span;
mod surrogates;
mod trace;
mod tree;
mod value;
mod zstd;

#[cfg(test)]
mod tests;

pub use dialects::{
    Dialect,
    fields::{FIELDS, Field, FieldRule, RuleScope},
    roles::{ACTS, RoleRule, SpanRole},
};
pub use error::{DocumentError, SkippedSpan, SpanError};
pub use event::{
    EventContent, KnownIdentity, MappedEvent, MappingSummary, TraceEvents, TraceSource,
};
pub use instance::{ExporterId, read_senders};
pub use live::{EmitMarker, FlushOutput, SpanBuffer, SpanTimeouts};
pub use phase::SpanPhase;
pub use proofline_tools::{Pseudonyms, ToolMap};
pub use raw::{InputPosition, SpanId, TraceId};
pub use read::{ParsedDocument, SignalCounts, read_json, read_protobuf};
pub use span::Span;
pub use surrogates::replace_lone_surrogates;
pub use trace::{Trace, TraceAssembler};
pub use zstd::ZstdFrames;
