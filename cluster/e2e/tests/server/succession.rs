//! Ending a log, and continuing in its successor.

mod backup;
mod backup_keys;
mod later_sessions;
mod loss;
mod nodes;
mod reading;
mod writing;
