//! Files and databases in the data directory: the replicated state, its snapshots, and the keys.
//! The Raft log is in `raft::log`.

pub(crate) mod archive;
pub(crate) mod backup;
pub mod backup_records;
pub mod client_table;
pub mod data_dir;
pub mod directories;
pub mod history;
pub mod last_backup;
pub mod log_keys;
pub(crate) mod pending_members;
pub mod shared_keys;
pub mod signed_tree;
pub(crate) mod sst;
pub mod state;
