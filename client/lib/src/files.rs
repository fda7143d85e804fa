//! Atomic writes, file locks and zip files.

pub(crate) mod atomic_write;
pub(crate) mod lock;
pub(crate) mod zip;
