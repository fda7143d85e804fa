//! The findings with which the ledger denies an event by itself.

use proofline_proto::built_in::{RECOVERY_UNCONFIRMED, SELF_TEST, UNREADABLE_CALL};

pub(super) const AGENT_DECOMMISSIONED: &str = "built-in/agent-decommissioned";
pub(super) const AGENT_SUSPENDED: &str = "built-in/agent-suspended";
pub(super) const CONTAINED: &str = "built-in/contained";
pub(super) const LINEAGE_TOO_WIDE: &str = "built-in/lineage-too-wide";

pub(crate) const BUILT_IN_DENIALS: [&str; 7] = [
    AGENT_DECOMMISSIONED,
    AGENT_SUSPENDED,
    CONTAINED,
    RECOVERY_UNCONFIRMED,
    LINEAGE_TOO_WIDE,
    SELF_TEST,
    UNREADABLE_CALL,
];
