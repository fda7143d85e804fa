//! Hand-offs that begin a session. What covers the sender then covers the receiver, if both run for
//! one person.
//!
//! A receiver that began earlier may serve others, so it is not covered. Senders are no ancestors:
//! they pass on no facts and widen no erasure, and too many of them deny nothing.

use proofline_proto::v1;
use prost::Message;

use super::ancestors::parents;
use crate::limits::{sessions_above_max, spawners_max};
use crate::model::event::is_identifier;
use crate::state::session::{SessionCache, SessionClaim};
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
    let key = sets::hand_off_senders(&key::scoped(tenant, receiver));
    let Some(row) = writes.read::<SendersRow>(Table::Members, &key)? else {
        return Ok(Vec::new());
    };
    let mut person_of = |id: &str| {
        let session = sessions.find(writes, &key::scoped(tenant, id))?;
        Ok::<_, StoreFault>(session.map(|it| it.initiator().map(v1::Principal::key)))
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

/// Returns the further sessions that hand-offs lead up to from a session and its `ancestors`: the
/// nearest, as far as the limit goes.
pub(super) fn above(
    sessions: &mut SessionCache,
    writes: &WriteSet<'_>,
    claim: SessionClaim<'_>,
    ancestors: &[String],
) -> Result<Vec<String>, StoreFault> {
    let mut found = Vec::new();
    let mut next = 0;
    while let Some(id) = ancestors.iter().chain(&found).nth(next).cloned() {
        let mut above = senders(sessions, writes, claim.tenant, &id)?;
        if next >= ancestors.len() {
            above.extend(parents(sessions, writes, claim, &id)?);
        }
        next += 1;

        for id in above {
            if found.len() == sessions_above_max() {
                return Ok(found);
            }
            if !ancestors.contains(&id) && !found.contains(&id) {
                found.push(id);
            }
        }
    }
    Ok(found)
}
