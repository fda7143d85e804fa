//! Parses documents into spans: OTLP as JSON or protobuf in any wrapper, Jaeger's format, and spans
//! as SDKs print them.

mod ids;
mod json;
mod protobuf;

use std::collections::BTreeSet;

use crate::{
    error::{SkippedSpan, SpanError},
    instance::ExporterId,
    raw::{InputPosition, RawSpan, Signal},
    span::{ResourceContext, Span, shown},
};

pub use json::read_json;
pub use protobuf::read_protobuf;

/// The contents of one document.
#[derive(Debug, Default)]
pub struct ParsedDocument {
    pub spans: Vec<Span>,
    /// The spans that could not be parsed. They do not affect the others.
    pub troubles: Vec<SkippedSpan>,
    pub signals: SignalCounts,
    /// The processes that sent it, with or without spans.
    pub instances: BTreeSet<ExporterId>,
}

/// The number of records of each signal in a document.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SignalCounts {
    pub spans: u64,
    pub log_records: u64,
    /// Resources with metrics, which are skipped.
    pub metrics: u64,
    /// Resources with profiles, which are skipped.
    pub profiles: u64,
}

impl SignalCounts {
    /// Tells whether there was any telemetry at all.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl std::ops::AddAssign for SignalCounts {
    fn add_assign(&mut self, other: Self) {
        self.spans += other.spans;
        self.log_records += other.log_records;
        self.metrics += other.metrics;
        self.profiles += other.profiles;
    }
}

impl ParsedDocument {
    /// Takes a span, or what is wrong with it.
    fn take(
        &mut self,
        raw: Result<RawSpan<'_>, (InputPosition, SpanError)>,
        around: &ResourceContext,
    ) {
        let (signal, span) = match raw {
            Ok(raw) => {
                let span = Span::from_raw(&raw, around);
                (
                    raw.signal,
                    span.map_err(|fault| SkippedSpan {
                        place: raw.position,
                        span: shown(raw.id, &raw.name),
                        fault,
                    }),
                )
            }
            Err((place, fault)) => (
                Signal::Span,
                Err(SkippedSpan {
                    place,
                    span: String::new(),
                    fault,
                }),
            ),
        };
        match signal {
            Signal::Span => self.signals.spans += 1,
            Signal::Log => self.signals.log_records += 1,
        }
        match span {
            // Most log records tell of something else than agents.
            Ok(span) if signal == Signal::Log && !span.is_relevant() => (),
            Ok(span) => self.spans.push(span),
            // Dropping a log record that is not about agents loses nothing.
            Err(_) if signal == Signal::Log => (),
            Err(trouble) => self.troubles.push(trouble),
        }
    }
}
