//! The change from one log to its successor on a running node. Recovery from a lost majority is in
//! `cli::recover`.

pub(crate) mod copies;
pub(crate) mod planned;
pub(crate) mod sharing;
pub(crate) mod superseded;
