//! Reads containments: their list, their changes, and which of them cover a subject.

use proofline_proto::v1;

use crate::commands::containment::cover_of_subject;
use crate::entry;
use crate::ids::{EntryIndex, TreeSize, UnixNanos};
use crate::model::target::target;
use crate::state::session::SessionCache;
use crate::storage::key;
use crate::storage::lists::{self, ListFilter, ListKind};
use crate::storage::row::{self, CaseRow, HeadRow};
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};

/// Returns the active containments that cover each subject of a tenant, using the same function as
/// verdicts.
pub fn containment_statuses(
    store: &impl Store,
    tenant: &str,
    subjects: &[v1::Target],
) -> Result<Vec<v1::ContainmentStatus>, StoreFault> {
    let head: HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
    let mut memory = RowCache::default();
    let mut sessions = SessionCache::for_log(TreeSize(head.size).log());
    let writes = WriteSet::new(store, &mut memory);

    let covering = |containment_id| {
        Ok(v1::CoveringContainment {
            containment_id,
            action: containment(store, containment_id)?.action,
        })
    };
    let status = |subject: &v1::Target| {
        let cover = cover_of_subject(
            &mut sessions,
            &writes,
            &target(subject.kind(), tenant, &subject.id),
        )?;
        let session = cover
            .sessions
            .first()
            .map(|id| sessions.find(&writes, &key::scoped(tenant, id)))
            .transpose()?
            .flatten();

        Ok(v1::ContainmentStatus {
            containments: cover
                .all
                .into_iter()
                .map(covering)
                .collect::<Result<_, StoreFault>>()?,
            // While nothing is contained, apply does not visit the ancestors at all.
            too_wide: cover.is_too_wide && head.contained > 0,
            ancestors: Vec::from_iter(cover.sessions.into_iter().skip(1).chain(cover.senders)),
            agent_id: session.map_or_else(String::new, |session| session.agent().to_owned()),
        })
    };

    subjects.iter().map(status).collect()
}

/// A containment change, as recorded in the log.
#[derive(Clone, Debug, PartialEq)]
pub struct ContainmentEntry {
    /// Its entry.
    pub index: EntryIndex,
    /// When it was committed.
    pub committed: UnixNanos,
    /// What changed.
    pub containment: v1::Containment,
}

/// Returns at most `limit` containment changes in the entries `from..to`.
pub fn containment_changes(
    store: &impl Store,
    from: EntryIndex,
    to: EntryIndex,
    limit: usize,
) -> Result<Vec<ContainmentEntry>, StoreFault> {
    let range = KeyRange {
        from: &key::entry(from),
        to: &key::entry(to),
    };
    let rows = store.scan(Table::ContainmentLog, range, Direction::Ascending, limit)?;
    rows.into_iter()
        .map(|row| containment_change(store, row.key))
        .collect()
}

fn containment_change(store: &impl Store, key: Vec<u8>) -> Result<ContainmentEntry, StoreFault> {
    let core = store
        .get(Table::Entries, &key)?
        .and_then(|entry| entry::parse(&entry))
        .map(|(_, core)| core);
    match core.map(|core| (core.index, core.committed_unix_ns, core.body)) {
        Some((index, committed, Some(v1::entry_core::Body::Containment(containment)))) => {
            Ok(ContainmentEntry {
                index: EntryIndex(index),
                committed: UnixNanos(committed),
                containment,
            })
        }
        Some(_) | None => Err(Table::ContainmentLog.damaged(&key)),
    }
}

/// Lists at most `limit` containments of a tenant, including global ones, by number, after `after`.
/// The tenant `*` lists all.
pub fn containments(
    store: &impl Store,
    tenant: &str,
    wanted: ListFilter,
    after: u64,
    limit: usize,
) -> Result<Vec<v1::ContainmentSummary>, StoreFault> {
    let found = match tenant {
        "*" => lists::page(
            store,
            ListKind::ContainmentsOfAll,
            &["*"],
            wanted,
            after,
            limit,
        )?,
        _ => lists::page(
            store,
            ListKind::Containments,
            &["*", tenant],
            wanted,
            after,
            limit,
        )?,
    };
    found
        .into_iter()
        .map(|(id, _)| containment(store, id))
        .collect()
}

fn containment(store: &impl Store, id: u64) -> Result<v1::ContainmentSummary, StoreFault> {
    let damaged = || Table::ContainmentCases.damaged(&id.to_be_bytes());
    let case: CaseRow =
        row::read(store, Table::ContainmentCases, &id.to_be_bytes())?.ok_or_else(damaged)?;
    Ok(case.summary(id))
}
