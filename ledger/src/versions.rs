//! Apply versions: by which rules the ledger judges and writes.
//!
//! Genesis names the first one, and a command raises it, from the next entry on. Replay meets the same versions at the same entries,
//! so what was written before stays what it was, byte for byte. What a version brought is refused until it is in force, as a release
//! refuses it that does not know it: commands as their rows say, everything else as it is listed here.

use proofline_proto::v1::{self, AccessKind};

use crate::limits::{APPLY_VERSION, REASON_BYTES_MAX};
use crate::prepare::PreparedItem;
use crate::refusal::Refusal;

/// Returns from which version on the ledger takes an item, commands apart.
fn needed(item: &PreparedItem) -> u32 {
    match item {
        PreparedItem::Access(of) => match of.access.kind() {
            AccessKind::LogRead | AccessKind::Membership => 2,
            AccessKind::Unspecified | AccessKind::Lineage | AccessKind::EvidenceExport | AccessKind::PayloadRead => 1,
        },
        // The row of each command says it.
        PreparedItem::Command(_)
        | PreparedItem::Batch(_)
        | PreparedItem::OpenLane(_)
        | PreparedItem::Genesis(_)
        | PreparedItem::Checkpoint(_)
        | PreparedItem::Delivery(_)
        | PreparedItem::Commitment(_)
        | PreparedItem::Refused(_) => 1,
    }
}

/// Refuses what a later version than the one in force brought.
pub(crate) fn check(item: &PreparedItem, in_force: u32) -> Result<(), Refusal> {
    check_in_force(needed(item), in_force)
}

/// Refuses what a version brought that is not in force yet.
pub(crate) fn check_in_force(needed: u32, in_force: u32) -> Result<(), Refusal> {
    if needed <= in_force { Ok(()) } else { Err(Refusal::LaterVersion { needed, in_force }) }
}

/// Checks a command that raises the version. Whoever leads has asked every member first whether it knows the new one.
pub(crate) fn check_raise(it: &v1::RaiseApplyVersion, in_force: u32) -> Result<(), Refusal> {
    if it.reason.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed("the reason is too long"));
    }
    if it.to > APPLY_VERSION {
        return Err(Refusal::UnknownVersion { asked: it.to, known: APPLY_VERSION });
    }
    if it.to <= in_force {
        return Err(Refusal::AlreadyDone { what: "apply version", name: it.to.to_string(), state: "in force, or an earlier one" });
    }
    Ok(())
}
