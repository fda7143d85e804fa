//! Classifies database errors as corruption or disk failure, and holds the advice for a corrupted
//! node.

/// What an operator does with a node whose directory cannot be trusted any more.
pub(crate) const REPLACE: &str = "keep this directory for examination, remove the node from the \
                                  cluster, and rejoin it with an empty data directory, a new node \
                                  id and a new key";

/// The RocksDB message for a missing file; there is no error code for it.
const GONE: &str = "IO error: No such file or directory";

/// Returns whether the error means corruption: changed content, or a missing file. Anything else is
/// a disk failure, after which a restart may help.
pub(crate) fn is_damage(error: &rocksdb::Error) -> bool {
    match error.kind() {
        rocksdb::ErrorKind::Corruption => true,
        rocksdb::ErrorKind::IOError => error.as_ref().starts_with(GONE),
        _ => false,
    }
}
