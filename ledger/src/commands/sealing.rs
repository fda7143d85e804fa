//! Seals sessions: the seal is the last entry of its session, and its position is the number of
//! entries before it.
//!
//! No outcome can follow it. So from apply version 7 a seal is refused while calls are open, unless it
//! is forced, which gives them up as unknown.

use crate::state::Tx;
use proofline_proto::{feature::Feature, v1};

use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::commands;
use crate::ids::EntryIndex;
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::state::log::{InSession, Log};
use crate::state::session::SessionCache;
use crate::storage::key::{self, RowKey};
use crate::storage::sets::Set;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// A seal looks at this many of the tenant's open calls that began during its session.
const COMPARED_MAX: usize = 10_000;
const PAGE_SIZE: usize = 256;

commands! { |tx, context|
    [1 Responder from 1] SealSession(request) of Tenant(&request.tenant_id), changes NoSigner =>
        seal(tx, request, context.index);
}

/// Seals a session by the command that becomes entry `index`.
fn seal(
    tx: &mut Tx<'_, '_>,
    request: &v1::SealSession,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    // Not `grow`, which writes the head row: a replay never sees a refusal.
    let Some(session) = tx.ledger.sessions.find(
        tx.writes,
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

    if Feature::KeptReports.is_in(tx.ledger.log.version) {
        let (first, last) = session.span();
        let open = OpenCalls::load(&tx.ledger.log, tx.writes, request, first, last)?;
        let is_idle = open.is_whole && open.rows.is_empty();
        if !is_idle && !request.force {
            return Err(Refusal::OpenCalls {
                count: open.is_whole.then_some(open.rows.len()),
            }
            .into());
        }
        for (table, key) in open.rows {
            tx.writes.remove(table, key);
        }
    }

    session.seal(index);
    Ok(())
}

/// The calls of a session that are allowed or await a confirmation, and have no outcome.
struct OpenCalls {
    rows: Vec<(Table, Vec<u8>)>,
    is_whole: bool,
}

impl OpenCalls {
    fn load(
        log: &Log,
        writes: &WriteSet<'_>,
        session: &v1::SealSession,
        first: EntryIndex,
        last: EntryIndex,
    ) -> Result<Self, StoreFault> {
        let tenant = key::text(&session.tenant_id);
        let prompts = key::join(&[&[Set::OpenPrompts as u8], &tenant]);

        let mut open = Self {
            rows: Vec::new(),
            is_whole: true,
        };
        for (table, prefix) in [(Table::Unresolved, tenant), (Table::Members, prompts)] {
            let [from, to] = [first, last].map(|it| key::join(&[&prefix, &key::entry(it)]));
            let keys = keys_between(writes, table, &from, &to)?;
            open.is_whole &= keys.len() < COMPARED_MAX;

            for key in keys {
                let index = key.last_chunk().copied().map(u64::from_be_bytes);
                let index = EntryIndex(index.ok_or_else(|| table.damaged(&key))?);
                let place = log.core(writes, index)?.and_then(|core| core.session);
                if place.is_some_and(|it| it.session_id == session.session_id) {
                    open.rows.push((table, key));
                }
            }
        }
        Ok(open)
    }
}

/// Returns the first keys of an inclusive range. Removed rows do not count towards the limit, since a
/// replay commits at other entries.
fn keys_between(
    writes: &WriteSet<'_>,
    table: Table,
    from: &RowKey,
    to: &RowKey,
) -> Result<Vec<Vec<u8>>, StoreFault> {
    let (mut found, mut from) = (Vec::new(), from.to_vec());
    loop {
        let page = writes.keys_from(table, &from, PAGE_SIZE)?;
        let Some(last) = page.last() else {
            return Ok(found);
        };
        from = [last, &[0][..]].concat();

        for key in page {
            if key[..] > to[..] || found.len() == COMPARED_MAX {
                return Ok(found);
            }
            if writes.has(table, &key)? {
                found.push(key);
            }
        }
    }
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
