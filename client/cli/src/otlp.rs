//! Telemetry for the import: grouped into traces ([`incoming`]), and content that stays outside the
//! log ([`content`]). `proofline-traces` maps it to events.

pub(crate) mod content;
pub(crate) mod trace_stream;
