//! Telemetry, for the import: gathered into traces ([`incoming`]), and what stays outside the log ([`content`]). What it means is the
//! business of `proofline-traces`.

pub(crate) mod content;
pub(crate) mod incoming;
