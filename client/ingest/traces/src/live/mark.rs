//! Persistent markers of emitted spans, so that after a crash the rest is emitted and nothing is
//! emitted twice.

use crate::{
    raw::{Signal, SpanId, TraceId},
    span::DeferredLink,
};

/// Records that a span's events were emitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EmitMarker {
    pub(super) trace: TraceId,
    pub(super) span: SpanId,
    pub(super) signal: Signal,
    pub(super) untold: DeferredLink,
}

const NOTHING: u8 = 0;
const CALLER: u8 = 1;
const AGENT: u8 = 2;

impl EmitMarker {
    /// Returns a key, which begins with the trace, and a value. A later mark of the same key
    /// counts.
    pub fn to_bytes(&self) -> (Vec<u8>, Vec<u8>) {
        let signal = [u8::from(self.signal == Signal::Log)];
        let (kind, session) = match &self.untold {
            DeferredLink::Nothing => (NOTHING, ""),
            DeferredLink::Caller => (CALLER, ""),
            DeferredLink::Agent(session) => (AGENT, session.as_str()),
        };
        (
            [&self.trace.0[..], &self.span.0, &signal].concat(),
            [&[kind], session.as_bytes()].concat(),
        )
    }

    /// Reads what [`Self::to_bytes`] wrote.
    pub fn from_bytes(key: &[u8], value: &[u8]) -> Option<Self> {
        let (trace, rest) = key.split_first_chunk()?;
        let (span, signal) = rest.split_first_chunk()?;
        let signal = match signal {
            [0] => Signal::Span,
            [1] => Signal::Log,
            _ => return None,
        };
        let untold = match value.split_first()? {
            (&NOTHING, []) => DeferredLink::Nothing,
            (&CALLER, []) => DeferredLink::Caller,
            (&AGENT, session) => DeferredLink::Agent(String::from_utf8(session.to_vec()).ok()?),
            _ => return None,
        };
        Some(Self {
            trace: TraceId(*trace),
            span: SpanId(*span),
            signal,
            untold,
        })
    }
}
