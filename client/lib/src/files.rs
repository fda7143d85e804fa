//! Atomic writes, file locks and zip files.
