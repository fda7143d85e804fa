//! Records the leader's state commitment: the map root and the state digest.
//!
//! It is only a claim. Each node verifies it independently before cosigning a tree that covers it.

use proofline_proto::v1::entry_core::Body;
use prost::Message;

use crate::apply_error::ApplyError;
use crate::ids::EntryIndex;
use crate::key;
use crate::log::EntryDraft;
use crate::prepare::PreparedCommitment;
use crate::refusal::Refusal;
use crate::state::Ledger;
use crate::store::{Store, Table};
use crate::writes::WriteSet;

/// Records a commitment that covers existing entries and advances past the previous one. If the log is ending, its last entry follows.
pub(crate) fn commit<S: Store>(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_, S>,
    prepared: &PreparedCommitment,
) -> Result<EntryIndex, ApplyError> {
    let (said, committed) = (&prepared.commitment, ledger.log.committed);
    if said.size <= committed || said.size > ledger.log.size().0 {
        return Err(Refusal::CommitmentOutOfPlace { size: said.size, committed, tree_size: ledger.log.size() }.into());
    }
    ledger.log.committed = said.size;
    writes.put_bytes(Table::StateCommitments, key::entry(ledger.log.next()), said.encode_to_vec());
    let index = ledger.log.append(writes, EntryDraft::of(Body::StateCommitment(said.clone())));
    if let Some(end) = ledger.log.end.clone() {
        ledger.log.append(writes, EntryDraft::of(Body::LogEnded(end)));
    }
    Ok(index)
}
