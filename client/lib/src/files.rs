//! Atomic writes, file locks and zip files.

pub(crate) mod lock;
pub(crate) mod zip;
