//! Apply versions, which fix how the ledger evaluates and writes entries.
//!
//! Genesis sets the first one, and a command raises it from the next entry on. Replay sees the same
//! versions at the same entries, so earlier entries stay identical byte for byte. A feature is
//! refused until its version is active, just as an older release would refuse it. Commands declare
//! their version in their rows, new fields of commands and events in their protobuf comments, and
//! all other items here.

use proofline_proto::v1::{self, AccessKind};

use crate::limits::{APPLY_VERSION, REASON_BYTES_MAX};
use crate::prepare::PreparedItem;
use crate::refusal::Refusal;

/// Returns the first version that accepts an item other than a command.
fn needed(item: &PreparedItem) -> u32 {
    match item {
        PreparedItem::Access(of) => match of.access.kind() {
            AccessKind::PayloadBatchRead | AccessKind::PayloadSearch | AccessKind::TenantRecord => {
                3
            }
            AccessKind::LogRead | AccessKind::Membership => 2,
            AccessKind::Unspecified
            | AccessKind::Lineage
            | AccessKind::EvidenceExport
            | AccessKind::PayloadRead => 1,
        },
        // Each command declares its own version.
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

/// Refuses an item that needs a later version than the active one.
pub(crate) fn check(item: &PreparedItem, in_force: u32) -> Result<(), Refusal> {
    check_in_force(needed(item), in_force)
}

/// Refuses a command whose row, or one of whose fields, needs a later version than the active one.
pub(crate) fn check_command(
    action: &v1::command::Action,
    declared: u32,
    in_force: u32,
) -> Result<(), Refusal> {
    check_in_force(
        v1::Command {
            action: Some(action.clone()),
        }
        .strip_later_fields(in_force)
        .max(declared),
        in_force,
    )
}

/// Refuses a feature whose version is not active yet.
pub(crate) fn check_in_force(needed: u32, in_force: u32) -> Result<(), Refusal> {
    if needed <= in_force {
        Ok(())
    } else {
        Err(Refusal::LaterVersion { needed, in_force })
    }
}

/// Checks a command that raises the version. The leader has already checked that every member
/// supports the new one.
pub(crate) fn check_raise(request: &v1::RaiseApplyVersion, in_force: u32) -> Result<(), Refusal> {
    if request.reason.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed("the reason is too long"));
    }
    if request.to > APPLY_VERSION {
        return Err(Refusal::UnknownVersion {
            asked: request.to,
            known: APPLY_VERSION,
        });
    }
    if request.to <= in_force {
        return Err(Refusal::AlreadyDone {
            what: "apply version",
            name: request.to.to_string(),
            state: "in force, or an earlier one",
        });
    }
    Ok(())
}
