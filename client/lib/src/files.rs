//! Atomic writes, file locks, text files and zip files.

pub(crate) mod atomic_write;
pub(crate) mod lock;
pub(crate) mod text;
pub(crate) mod zip;
