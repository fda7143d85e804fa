//! Seals sessions: the seal is the last entry of its session, and its position is the number of
//! entries before it.

use proofline_proto::v1;

use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::commands;
use crate::ids::EntryIndex;
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::state::Ledger;
use crate::state::log::InSession;
use crate::state::session::SessionCache;
use crate::storage::key;
use crate::storage::store::StoreFault;
use crate::storage::writes::WriteSet;

commands! { |ledger, writes, context|
    [1 Responder from 1] SealSession(request) of Tenant(&request.tenant_id), changes NoSigner =>
        seal(ledger, writes, request, context.index);
}

/// Seals a session by the command that becomes entry `index`.
fn seal(
    ledger: &mut Ledger,
    writes: &WriteSet<'_>,
    request: &v1::SealSession,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    // Not `grow`, which writes the head row: a replay never sees a refusal.
    let Some(session) = ledger.sessions.find(
        writes,
        &key::scoped(&request.tenant_id, &request.session_id),
    )?
    else {
        return Err(Refusal::UnknownSubject {
            what: "session",
            name: request.session_id.clone(),
        }
        .into());
    };
    if session.is_sealed() {
        return Err(Refusal::AlreadyDone {
            what: "session",
            name: request.session_id.clone(),
            state: "sealed",
        }
        .into());
    }

    session.seal(index);
    Ok(())
}

/// Returns the session that the entry of the command belongs to.
pub(crate) fn in_session<'a>(
    sessions: &'a mut SessionCache,
    writes: &WriteSet<'_>,
    request: &'a v1::SealSession,
) -> Result<Option<InSession<'a>>, StoreFault> {
    let session = sessions.grow(
        writes,
        &key::scoped(&request.tenant_id, &request.session_id),
    )?;
    Ok(session.map(|session| InSession {
        tenant: &request.tenant_id,
        id: &request.session_id,
        session,
    }))
}
