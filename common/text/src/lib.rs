//! Text from and for people: files that an editor saved, terminals and shells.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod evidence;
pub mod shell;
pub mod terminal;
pub mod text_file;
pub mod unicode;
