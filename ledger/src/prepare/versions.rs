//! Refuses a submission that needs a later apply version than the log has, just as an older release
//! would refuse it.
//!
//! Genesis sets the first version, and a command raises it from the next entry on. Replay sees the
//! same versions at the same entries. [`Feature`] lists what each version adds.

use proofline_proto::{
    feature::Feature,
    v1::{self, AccessKind},
};
use prost::Message;

use crate::limits::{APPLY_VERSION, REASON_BYTES_MAX};
use crate::model::refusal::Refusal;
use crate::prepare::{PreparedEvent, PreparedItem};

/// Returns the first version that accepts an item other than a command.
fn needed(item: &PreparedItem) -> u32 {
    match item {
        PreparedItem::Access(prepared) => match prepared.access.kind() {
            AccessKind::PayloadBatchRead | AccessKind::PayloadSearch => {
                Feature::PayloadBatchAudit.version()
            }
            AccessKind::TenantRecord => Feature::EntryKinds.version(),
            AccessKind::Attestation => Feature::Attestations.version(),
            AccessKind::LogRead => Feature::ReadAudit.version(),
            AccessKind::Membership => Feature::MembershipAudit.version(),
            AccessKind::Lineage | AccessKind::EvidenceExport if names_link(&prepared.access) => {
                Feature::Relations.version()
            }
            AccessKind::Unspecified
            | AccessKind::Lineage
            | AccessKind::EvidenceExport
            | AccessKind::PayloadRead => 1,
        },
        PreparedItem::Batch(batch) if batch.events.iter().any(PreparedEvent::is_withheld) => {
            Feature::PrivacyCheck.version()
        }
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

fn names_link(access: &v1::AccessRecorded) -> bool {
    let is_link = |key: &v1::Key| key.dimension() == v1::Dimension::Link;
    v1::LineageQuestion::decode(access.question.as_slice())
        .is_ok_and(|query| query.starts.iter().any(is_link))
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
    let mut command = v1::Command {
        action: Some(action.clone()),
    };
    let needed_by_fields = command.strip_later_fields(in_force);
    check_in_force(needed_by_fields.max(declared), in_force)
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
