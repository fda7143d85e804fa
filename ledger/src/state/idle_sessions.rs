//! Removes the sets of the sessions that had long been idle when their log ended.
//!
//! There may be millions, so the successor removes a few with each of its state commitments. A
//! session keeps all else: its binding, counters, taint, purpose, credential, calls and ties.
//!
//! Invariant: no verdict becomes milder. A session that returns counts what it accesses as new, and
//! reads as unread, and its facts say `overflow`.

use proofline_proto::feature::Feature;
use prost::Message;

use crate::limits::SESSION_IDLE_DAYS;
use crate::state::log::Log;
use crate::storage::fact_rows::{SessionCounts, TrackedRow};
use crate::storage::session_scope;
use crate::storage::sets::{self, Set};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The work of one commitment: sessions that it looks at, and members after which it stops early.
const SESSIONS_AT_ONCE: usize = 512;
const MEMBERS_AT_ONCE: usize = 2_048;

const FORGOTTEN: [Set; 6] = [
    Set::SessionResources,
    Set::SessionSystems,
    Set::SessionCredentials,
    Set::SessionScopes,
    Set::SessionReads,
    Set::SessionOutsideDevelopment,
];

const CURSOR: [u8; 1] = [Set::IdleSessionsCursor as u8];

/// The row of [`Set::IdleSessionsCursor`].
#[derive(Clone, PartialEq, Message)]
struct Cursor {
    /// The day on which the log ended.
    #[prost(uint32, tag = "1")]
    day: u32,
    /// The first key of a session that is still to be looked at.
    #[prost(bytes = "vec", tag = "2")]
    from: Vec<u8>,
}

/// Starts a pass over all sessions, as part of a successor's genesis.
pub(crate) fn begin(log: &Log, writes: &mut WriteSet<'_>) {
    if Feature::IdleSessionsForget.is_in(log.version) {
        let cursor = Cursor {
            day: log.now().day(),
            from: Vec::new(),
        };
        writes.put(Table::Members, CURSOR, &cursor);
    }
}

/// Continues the pass, if one is under way, as part of the next entry.
pub(crate) fn advance(writes: &mut WriteSet<'_>) -> Result<(), StoreFault> {
    let Some(mut cursor) = writes.read::<Cursor>(Table::Members, &CURSOR)? else {
        return Ok(());
    };

    let sessions = writes.keys_from(Table::SessionCounts, &cursor.from, SESSIONS_AT_ONCE)?;
    if sessions.is_empty() {
        writes.remove(Table::Members, CURSOR);
        return Ok(());
    }

    let mut removed = 0;
    for session in sessions {
        removed += forget_if_idle(writes, &session, cursor.day)?;
        cursor.from = [&session[..], &[0]].concat();
        if removed >= MEMBERS_AT_ONCE {
            break;
        }
    }
    writes.put(Table::Members, CURSOR, &cursor);
    Ok(())
}

/// Returns how many members it removed.
fn forget_if_idle(
    writes: &mut WriteSet<'_>,
    session: &[u8],
    day: u32,
) -> Result<usize, StoreFault> {
    let mut counts = TrackedRow::<SessionCounts>::read(writes, Table::SessionCounts, session)?;

    // A session of an earlier apply version has no date, so it counts as idle from now on.
    let active_day = *counts.now.active_day.get_or_insert(day);
    let is_due = day.saturating_sub(active_day) > SESSION_IDLE_DAYS
        && counts.now.forgotten_day < Some(active_day);

    let mut removed = 0;
    if is_due {
        let scope = session_scope::scope_key(session, &counts.now.scope);
        for set in FORGOTTEN {
            for member in sets::first_members(writes, set, &scope, usize::MAX)? {
                sets::remove(writes, set, &scope, member);
                removed += 1;
            }
        }
        counts.now.forgotten_day = Some(active_day);
    }

    if removed > 0 {
        counts.now.forgotten_turn = Some(counts.now.turn);
        counts.now.overcounts = true;
        counts.now.overflow = true;
    }
    counts.write(writes);
    Ok(removed)
}
