//! Tests that need a leader that stays, and so run one at a time.

pub(crate) mod cut_off;
pub(crate) mod membership;
