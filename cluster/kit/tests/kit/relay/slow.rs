//! Tests that take long, which the suite `slow` runs.

pub(crate) mod deciders;
pub(crate) mod judging;
pub(crate) mod outcomes;
pub(crate) mod outlines;
pub(crate) mod prompt_authors;
pub(crate) mod shared_calls;
pub(crate) mod tool_maps;
pub(crate) mod two_relays;

use super::*;
