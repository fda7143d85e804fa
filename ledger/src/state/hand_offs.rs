//! Hand-offs that begin a session. What covers the sender then covers the receiver, if both run for
//! one person.
//!
//! A receiver that began earlier may serve others, so it is not covered. Senders are no ancestors:
//! they pass on no facts and widen no erasure, and too many of them deny nothing.

use proofline_proto::v1;
use prost::Message;

use crate::limits::spawners_max;
use crate::model::event::is_identifier;
use crate::state::session::SessionCache;
use crate::storage::row::SessionRow;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;
use crate::storage::{key, sets};

/// A row of [`sets::Set::HandOffSenders`].
#[derive(Clone, PartialEq, Message)]
struct SendersRow {
    #[prost(string, repeated, tag = "1")]
    senders: Vec<String>,
}

/// Records an event that hands off to a session which has not begun.
pub(crate) fn record_hand_off(
    sessions: &mut SessionCache,
    writes: &mut WriteSet<'_>,
    event: &v1::Event,
    hand_off: &v1::HandedOff,
) -> Result<(), StoreFault> {
    let sender = event.session_id().to_owned();
    if event.history || sender.is_empty() || !is_identifier(&hand_off.to_session_id) {
        return Ok(());
    }
    let receiver = key::scoped(&event.tenant_id, &hand_off.to_session_id);
    if sessions.find(writes, &receiver)?.is_some() {
        return Ok(());
    }

    let key = sets::hand_off_senders(&receiver);
    let mut row: SendersRow = writes.read(Table::Members, &key)?.unwrap_or_default();
    if row.senders.len() < spawners_max() && !row.senders.contains(&sender) {
        row.senders.push(sender);
        writes.put(Table::Members, key, &row);
    }
    Ok(())
}

/// Returns the sessions whose hand-offs began a session, for its person. Until it begins its person
/// is unknown, and all senders count.
pub(crate) fn senders(
    sessions: &mut SessionCache,
    writes: &WriteSet<'_>,
    tenant: &str,
    receiver: &str,
) -> Result<Vec<String>, StoreFault> {
    senders_by(writes, tenant, receiver, |id| {
        let session = sessions.find(writes, &key::scoped(tenant, id))?;
        Ok(session.map(|it| it.initiator().map(v1::Principal::key)))
    })
}

/// Like [`senders`], from the rows alone.
pub(crate) fn stored_senders(
    writes: &WriteSet<'_>,
    tenant: &str,
    receiver: &str,
) -> Result<Vec<String>, StoreFault> {
    senders_by(writes, tenant, receiver, |id| {
        let row = writes.read::<SessionRow>(Table::Sessions, &key::scoped(tenant, id))?;
        Ok(row.map(|it| it.initiator.as_ref().map(v1::Principal::key)))
    })
}

/// `person_of` gives `None` for a session that has not begun.
fn senders_by(
    writes: &WriteSet<'_>,
    tenant: &str,
    receiver: &str,
    mut person_of: impl FnMut(&str) -> Result<Option<Option<String>>, StoreFault>,
) -> Result<Vec<String>, StoreFault> {
    let key = sets::hand_off_senders(&key::scoped(tenant, receiver));
    let Some(row) = writes.read::<SendersRow>(Table::Members, &key)? else {
        return Ok(Vec::new());
    };

    let person = person_of(receiver)?;
    let mut found = Vec::new();
    for sender in row.senders {
        if person.is_none() || person == person_of(&sender)? {
            found.push(sender);
        }
    }
    Ok(found)
}
