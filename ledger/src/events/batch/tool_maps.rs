//! The ledger allows no call that the tool maps in force have not read.
//!
//! Rules see a call only as a map describes it, so without the map `rm -rf /` looks like any other
//! call of a tool. A proposal therefore names the digest of the maps that read it.
//!
//! An intent without a digest may be a mere report, which must not be lost. It is recorded and
//! judged, but gets no ALLOW. A relay's request is known to be a proposal, and is sent back instead.

use proofline_format::NO_TOOL_MAPS;
use proofline_proto::{feature::Feature, v1};
use v1::{RequestKind, event::Body};

use super::collector::CollectorRegistration;
use crate::events::requests::RequestMatch;
use crate::model::event::{is_request, is_unasked};
use crate::state::Ledger;

/// Whether the maps in force have read an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MapReading {
    /// They have, or need not.
    Sufficient,
    /// It is recorded, but cannot be allowed.
    Missing,
    /// It is rejected, and its collector asks again.
    Stale,
}

pub(super) fn check(
    ledger: &Ledger,
    collector: &CollectorRegistration<'_>,
    event: &v1::Event,
    request: &RequestMatch,
) -> MapReading {
    let kind = event.request.as_ref().map(|request| request.kind());
    let is_new_call = matches!(event.body, Some(Body::ActionIntent(_)))
        && !is_unasked(event)
        && !matches!(request, RequestMatch::Repeat(_))
        && kind != Some(RequestKind::FailOpenCall);
    if !is_new_call || collector.is_map_exempt || !Feature::MapsInForce.is_in(ledger.log.version) {
        return MapReading::Sufficient;
    }

    let in_force = ledger.tool_maps.map_or(NO_TOOL_MAPS, |digest| digest.0);
    match event.tool_maps_digest.as_slice() {
        named if named == in_force => MapReading::Sufficient,
        [] if in_force == NO_TOOL_MAPS => MapReading::Sufficient,
        [] if !is_request(event) => MapReading::Missing,
        _ => MapReading::Stale,
    }
}
