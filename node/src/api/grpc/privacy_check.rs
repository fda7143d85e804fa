//! The leader's check for secrets and e-mail addresses in the events of collectors that do not run
//! our privacy filter.
//!
//! A node cannot filter: the collector's signature covers the bytes, and nodes have no pseudonym
//! key. So the leader withholds such an event, and only its leaf, its length and the name of the
//! field enter Raft. The state machine never runs the check, so its patterns may change freely.

use std::{collections::HashSet, sync::LazyLock};

use proofline_ledger::{ContentHash, TreeHash as _};
use proofline_privacy::{Redactor, has_address};
use proofline_proto::{
    packed,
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
    let mut harmless = HashSet::new();
    let withheld = (0..).zip(&batch.events).filter_map(|(offset, event)| {
        Some(WithheldEvent {
            field: private_field(event, &mut harmless)?,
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

/// `harmless` has the texts that were checked before: the events of a batch share most of theirs.
fn private_field<'a>(event: &'a [u8], harmless: &mut HashSet<&'a [u8]>) -> Option<String> {
    wire::find_text("Event", event, &mut |name, bytes| {
        // A registrar has chosen the tenant's id, and the log has it already.
        if name == "tenant_id" || harmless.contains(bytes) {
            return false;
        }

        let is_private = is_private(bytes);
        harmless.extend((!is_private).then_some(bytes));
        is_private
    })
    .or_else(|| {
        let is_private = &mut |_: &str, bytes: &[u8]| is_private(bytes);
        let field = wire::find_text("ActionOutcome", &packed::inflated(event)?, is_private)?;
        Some(format!("action_outcome.{field}"))
    })
}

fn is_private(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    has_address(&text) || REDACTOR.has_secret(&text)
}
