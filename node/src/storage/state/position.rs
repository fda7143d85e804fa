use super::StoreError;
use crate::raft_types::{LogId, StoredMembership, leader_id};

/// How far the Raft log was applied, and the membership at that point.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedPosition {
    /// The last applied Raft entry.
    pub applied: Option<LogId>,
    /// The last applied membership.
    pub membership: StoredMembership,
}

/// The key of the last applied log id.
pub(super) const APPLIED: &[u8] = b"applied";
/// The key of the membership.
pub(super) const MEMBERSHIP: &[u8] = b"membership";

/// Term, leader and index, big-endian.
pub(super) fn encode_applied(log_id: &LogId) -> Vec<u8> {
    let LogId { leader_id, index } = log_id;
    [leader_id.term, leader_id.node_id, *index]
        .iter()
        .flat_map(|number| number.to_be_bytes())
        .collect()
}

fn decode_applied(row: &[u8]) -> Option<LogId> {
    let (term, rest) = row.split_first_chunk::<8>()?;
    let (leader, index) = rest.split_first_chunk::<8>()?;
    let leader = leader_id(u64::from_be_bytes(*term), u64::from_be_bytes(*leader));
    Some(LogId::new(
        leader,
        u64::from_be_bytes(index.try_into().ok()?),
    ))
}

impl AppliedPosition {
    /// Reads the two rows; a state that never applied anything has neither.
    pub(super) fn decode(
        applied: Option<&[u8]>,
        membership: Option<&[u8]>,
    ) -> Result<Self, StoreError> {
        let applied = match applied {
            Some(row) => {
                Some(decode_applied(row).ok_or(StoreError::PositionDamaged { what: "applied" })?)
            }
            None => None,
        };
        let membership = match membership {
            Some(row) => serde_json::from_slice(row)
                .map_err(|_| StoreError::PositionDamaged { what: "membership" })?,
            None => StoredMembership::default(),
        };
        Ok(Self {
            applied,
            membership,
        })
    }
}
