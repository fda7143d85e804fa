//! The nonces and responses of a lane's recent openings, which make opening a lane idempotent.

use proofline_proto::v1;

use crate::ids::Epoch;
use crate::limits::OPENINGS_KEPT;
use crate::prepare::PreparedOpenLane;
use crate::storage::key;
use crate::storage::row::OpeningRow;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Looks up the nonce among the lane's most recent openings.
pub(super) fn original_response(
    writes: &WriteSet<'_>,
    open: &PreparedOpenLane,
    current: Epoch,
) -> Result<Option<v1::OpenLaneResponse>, StoreFault> {
    for epoch in (current.0.saturating_sub(OPENINGS_KEPT - 1)..=current.0).rev() {
        let key = key::lane_epoch(open.collector(), open.lane, Epoch(epoch));
        let row: Option<OpeningRow> = writes.read(Table::LaneNonces, &key)?;
        if let Some(row) = row.filter(|row| row.nonce == open.request.nonce) {
            return Ok(row.answer);
        }
    }
    Ok(None)
}

/// Stores the response with its nonce, evicting the oldest.
pub(super) fn remember_opening(
    writes: &mut WriteSet<'_>,
    open: &PreparedOpenLane,
    answer: &v1::OpenLaneResponse,
) {
    let key = |epoch| key::lane_epoch(open.collector(), open.lane, Epoch(epoch));
    let row = OpeningRow {
        nonce: open.request.nonce.clone(),
        answer: Some(answer.clone()),
    };
    writes.put(Table::LaneNonces, key(answer.epoch), &row);

    if let Some(old @ 1..) = answer.epoch.checked_sub(OPENINGS_KEPT) {
        writes.remove(Table::LaneNonces, key(old));
    }
}
