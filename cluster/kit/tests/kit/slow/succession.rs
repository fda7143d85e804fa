//! Ending a log, and continuing in its successor.

mod answers;
mod backup;
mod backup_content;
mod buckets;
mod payload_backup;
mod reading;
mod segments;
mod serving;
mod sharing;
mod writing;
