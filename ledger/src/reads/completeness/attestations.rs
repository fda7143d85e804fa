//! The timestamps and witnessed checkpoints that a log has recorded.

use proofline_proto::v1::{self, EntryKind, entry_core::Body};
use prost::Message as _;

use super::list::KeyList;
use crate::apply::note_size;
use crate::entry::damaged;
use crate::ids::{EntryIndex, TreeSize};
use crate::index::entry_keys::{Key, ParsedEntry};
use crate::index::entry_kinds::ALL_TENANTS;
use crate::reads::log_proof::LogTree;
use crate::storage::store::{Store, StoreFault};

/// Attestations on one page.
const PAGE_SIZE: u64 = 64;

/// An attestation, as its entry has it.
pub(super) struct RecordedAttestation {
    attester: String,
    attestation: v1::Attestation,
    /// The size of its checkpoint.
    pub(super) size: TreeSize,
}

impl RecordedAttestation {
    pub(super) fn read(store: &impl Store, index: u64) -> Result<Self, StoreFault> {
        let parse = |body| {
            let Body::AccessRecorded(access) = body else {
                return None;
            };
            let attestation = v1::Attestation::decode(access.question.as_slice()).ok()?;
            let size = TreeSize(note_size(&attestation.checkpoint)?);
            Some(Self {
                attester: access.reader,
                attestation,
                size,
            })
        };

        let body = ParsedEntry::read(store, index)?.core.body;
        body.and_then(parse)
            .ok_or_else(|| damaged(EntryIndex(index)))
    }
}

/// Opens the list of the entries that hold attestations.
pub(super) fn list<S: Store>(store: &S) -> Result<KeyList<'_, S>, StoreFault> {
    KeyList::open(
        store,
        Key::for_kind(ALL_TENANTS, EntryKind::Attestation).hash(),
    )
}

/// Returns a page of the attestations that were recorded at `from` or later, each with the proof
/// that its checkpoint is a prefix of the tree of `size`. Those of other trees are left out.
///
/// # Errors
/// [`StoreFault`] when the store fails, holds damaged rows, or has fewer entries.
pub fn attestations(
    store: &impl Store,
    from: EntryIndex,
    size: TreeSize,
) -> Result<v1::ListAttestationsResponse, StoreFault> {
    let mut list = list(store)?;
    let first = list.position_of(from.0)?;
    let end = list.count().min(first + PAGE_SIZE);

    let mut page = v1::ListAttestationsResponse::default();
    let mut tree = LogTree::new(store, size);
    for position in first..end {
        let recorded = RecordedAttestation::read(store, list.index(position)?)?;
        if recorded.size.log() != size.log() {
            continue;
        }

        if let Some(path) = tree.consistency_path(recorded.size)? {
            page.attestations.push(v1::ProvenAttestation {
                attestation: Some(recorded.attestation),
                path: path.iter().map(|hash| hash.0.to_vec()).collect(),
                attester: recorded.attester,
            });
        }
    }

    if end < list.count() {
        page.next_index = list.index(end)?;
    }
    Ok(page)
}
