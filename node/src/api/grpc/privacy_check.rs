//! The leader's check for secrets and e-mail addresses in the events of collectors that do not run
//! our privacy filter.
//!
//! A node cannot filter: the collector's signature covers the bytes, and nodes have no pseudonym
//! key. So the leader withholds such an event, and only its leaf, its length and the name of the
//! field enter Raft. The state machine never runs the check, so its patterns may change freely.

use std::sync::LazyLock;

use proofline_ledger::{ContentHash, TreeHash as _};
use proofline_privacy::{Redactor, has_address};
use proofline_proto::{
    peer::{CheckedBatch, WithheldEvent},
    v1, wire,
};
use prost::bytes::Bytes;

static REDACTOR: LazyLock<Redactor> = LazyLock::new(|| Redactor::default().strict());

/// Returns whether the collector has signed that our filter has read the batch.
pub(super) fn is_filtered(batch: &v1::Batch) -> bool {
    let first = batch.events.first();
    first.is_none_or(|event| v1::FilterMark::is_on(event))
}

/// Returns the batch without the events that hold a secret or an address; `None` if it has none.
pub(super) fn withhold(batch: &v1::Batch) -> Option<CheckedBatch> {
    let withheld = (0..).zip(&batch.events).filter_map(|(offset, event)| {
        Some(WithheldEvent {
            field: private_field(event)?,
            offset,
            leaf: ContentHash::leaf(event).0.to_vec(),
            bytes: event.len() as u64,
        })
    });
    let withheld: Vec<_> = withheld.collect();
    if withheld.is_empty() {
        return None;
    }

    let mut batch = batch.clone();
    for event in &withheld {
        let bytes = batch.events.get_mut(event.offset as usize);
        *bytes.expect("the offsets are those of this batch") = Bytes::new();
    }
    Some(CheckedBatch {
        batch: Some(batch),
        withheld,
    })
}

fn private_field(event: &[u8]) -> Option<String> {
    if !proofline_privacy::may_have_address(event) && !REDACTOR.may_match(event) {
        return None;
    }

    // A registrar has chosen the tenant's id, and the log has it already.
    wire::find_text("Event", event, &|name, text| {
        name != "tenant_id" && (has_address(text) || REDACTOR.redact(text) != text)
    })
}
