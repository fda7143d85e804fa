//! The JSON bodies of requests and responses, and the readers that bound their size.

pub(crate) mod body_budget;
pub(crate) mod compression;
mod gemini_parts;
pub(crate) mod json_scan;
pub(crate) mod report_body;
pub(crate) mod request;
pub(crate) mod response;
