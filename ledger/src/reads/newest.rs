//! Sessions by a filter, the newest first. Their ordinals are in the order of their first entries.
//! The lists of keys name the candidates where they can, and otherwise every session is one.

mod candidates;

use std::{collections::BTreeSet, ops::Range};

use proofline_proto::v1::{self, Dimension, Verdict, event::Body};

use self::candidates::{Candidate, Candidates};
use crate::crypto::hash::map_key;
use crate::entry;
use crate::ids::{EntryIndex, Position, TreeSize};
use crate::index::entry_keys::ParsedEntry;
use crate::limits::LOOKED_AT_MAX;
use crate::reads::completeness::{KeyIndex, KeyList};
use crate::reads::session_proof::{SessionAt, session_at, session_entries};
use crate::storage::person_sessions;
use crate::storage::row::{SessionHeadRow, decode};
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};

/// A page ends with the session in which it has read this many entries.
const READ_MAX: usize = 10_000;
/// A short page still looks at this many of a person's sessions, because other conditions may rule most out.
const LISTED_MIN: usize = 256;

/// What an overview reads of a long session.
const FIRST_ENTRIES: u64 = 100;
const LAST_ENTRIES: u64 = 400;

/// Returns a page of at most `limit` sessions as of `size`.
///
/// # Errors
/// [`StoreFault`] when the store fails or holds damaged rows.
pub fn find_sessions(
    store: &impl Store,
    request: &v1::FindSessionsRequest,
    limit: usize,
    size: TreeSize,
) -> Result<v1::FindSessionsResponse, StoreFault> {
    let filter = request.filter.clone().unwrap_or_default();
    let keys = [
        (Dimension::Tool, &filter.tool),
        (Dimension::Resource, &filter.resource),
    ];
    let keys: Vec<_> = keys
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(dimension, value)| map_key(*dimension, &request.tenant_id, value))
        .collect();

    // The key lists reach only as far as the index, so a search that needs them stops there.
    let size = if keys.is_empty() {
        size
    } else {
        size.min(KeyIndex::open(store)?.size())
    };
    let lists = keys
        .into_iter()
        .map(|key| KeyList::open(store, key))
        .collect::<Result<Vec<_>, _>>()?;

    let mut page = v1::FindSessionsResponse {
        size: size.0,
        ..Default::default()
    };
    if lists.iter().any(|list| list.count() == 0) {
        return Ok(page);
    }

    let mut search = Search {
        store,
        tenant: &request.tenant_id,
        filter: &filter,
        lists,
        size,
        read: 0,
        summaries_only: request.summaries_only,
    };
    let mut before = if request.before == 0 {
        u64::MAX
    } else {
        request.before
    };

    // A person's own list comes first. It lacks the sessions of earlier apply versions.
    if !filter.subjects.is_empty()
        && let Some(from) = person_sessions::listed_from(store)?
    {
        if let Some(next_before) = search.look_at_listed(from..before, limit, &mut page.sessions)? {
            return Ok(v1::FindSessionsResponse {
                next_before,
                ..page
            });
        }
        before = before.min(from);
    }
    if before == 0 {
        return Ok(page);
    }

    // Use the key lists for as long as they can tell which session is next.
    if let Some(mut candidates) =
        Candidates::open(store, &request.tenant_id, &filter, before, size)?
    {
        loop {
            let session = match candidates.next()? {
                Candidate::Session(session) => session,
                Candidate::End => return Ok(page),
                Candidate::Unknown => break,
            };

            before = session.binding.ordinal;
            page.sessions.extend(search.check(&session)?);
            if page.sessions.len() >= limit || search.read >= READ_MAX {
                return Ok(v1::FindSessionsResponse {
                    next_before: before,
                    ..page
                });
            }
        }
    }

    // Otherwise look at every session, from where the candidates ended.
    page.next_before = search.look_at_all(before, limit, &mut page.sessions)?;
    Ok(page)
}

struct Search<'a, S> {
    store: &'a S,
    tenant: &'a str,
    filter: &'a v1::SessionFilter,
    lists: Vec<KeyList<'a, S>>,
    size: TreeSize,
    read: usize,
    summaries_only: bool,
}

impl<S: Store> Search<'_, S> {
    /// Adds the listed sessions of the filter's persons. Returns the ordinal at which the page ends, if it does.
    fn look_at_listed(
        &mut self,
        ordinals: Range<u64>,
        limit: usize,
        found: &mut Vec<v1::SessionOverview>,
    ) -> Result<Option<u64>, StoreFault> {
        let most = limit.max(LISTED_MIN);
        let listed = person_sessions::newest(
            self.store,
            self.tenant,
            &self.filter.subjects,
            ordinals,
            most,
        )?;

        for (looked_at, (ordinal, id)) in (1..).zip(listed) {
            if let Some(session) = session_at(self.store, self.tenant, &id, self.size)? {
                found.extend(self.check(&session)?);
            }
            if found.len() >= limit || self.read >= READ_MAX || looked_at == most {
                return Ok(Some(ordinal));
            }
        }
        Ok(None)
    }

    /// Adds sessions from those before an ordinal. Returns the ordinal at which the page ends, or 0.
    fn look_at_all(
        &mut self,
        mut before: u64,
        limit: usize,
        found: &mut Vec<v1::SessionOverview>,
    ) -> Result<u64, StoreFault> {
        let mut looked_at = 0;
        while before > 0 && looked_at < LOOKED_AT_MAX {
            // The first scan fills the page if all match. Each further one doubles the total.
            let count = limit.max(looked_at).clamp(1, LOOKED_AT_MAX - looked_at);
            let range = KeyRange {
                from: &0_u64.to_be_bytes(),
                to: &before.to_be_bytes(),
            };
            let rows = self
                .store
                .scan(Table::SessionHeads, range, Direction::Descending, count)?;

            for row in &rows {
                let head: SessionHeadRow = decode(Table::SessionHeads, &row.key, &row.value)?;
                found.extend(self.look_at(&head)?);
                before = row.key.last_chunk().copied().map_or(0, u64::from_be_bytes);
                if found.len() >= limit || self.read >= READ_MAX {
                    return Ok(before);
                }
            }

            if rows.len() < count {
                return Ok(0);
            }
            looked_at += count;
        }
        Ok(before)
    }

    fn look_at(
        &mut self,
        head: &SessionHeadRow,
    ) -> Result<Option<v1::SessionOverview>, StoreFault> {
        if head.last_index < self.size.start().0 {
            return Ok(None);
        }

        let position = self
            .entry(EntryIndex(head.last_index))?
            .core
            .session
            .filter(|position| position.tenant_id == self.tenant);
        let Some(position) = position else {
            return Ok(None);
        };
        session_at(self.store, self.tenant, &position.session_id, self.size)?
            .map_or(Ok(None), |session| self.check(&session))
    }

    /// Tests the cheap conditions first.
    fn check(&mut self, session: &SessionAt) -> Result<Option<v1::SessionOverview>, StoreFault> {
        let filter = self.filter;
        let summary = session.summary();
        let is_of_person = filter.subjects.is_empty()
            || summary
                .initiator
                .as_ref()
                .is_some_and(|initiator| filter.subjects.contains(&initiator.subject));
        if !is_of_person || !(filter.agent_id.is_empty() || filter.agent_id == summary.agent_id) {
            return Ok(None);
        }

        for list in &mut self.lists {
            let is_listed = |index: EntryIndex| {
                let position = list.position_of(index.0)?;
                Ok(position < list.count() && list.index(position)? == index.0)
            };
            if !any(self.store, session, is_listed)? {
                return Ok(None);
            }
        }

        let first = indexes(self.store, session, 0, 1)?
            .next()
            .unwrap_or(session.last);
        let first_unix_ns = happened(&self.entry(first)?);
        let last_unix_ns = happened(&self.entry(session.last)?);
        if last_unix_ns < filter.from_unix_ns
            || (filter.to_unix_ns != 0 && first_unix_ns >= filter.to_unix_ns)
        {
            return Ok(None);
        }

        let store = self.store;
        let has_verdict = |index| {
            Ok(self
                .entry(index)?
                .core
                .decision
                .is_some_and(|decision| decision.verdict == filter.verdict))
        };
        if filter.verdict != 0 && !any(store, session, has_verdict)? {
            return Ok(None);
        }

        let overview = if self.summaries_only {
            v1::SessionOverview::default()
        } else {
            self.overview(session)?
        };
        Ok(Some(v1::SessionOverview {
            session: Some(summary),
            first_unix_ns,
            last_unix_ns,
            ..overview
        }))
    }

    /// Summarizes a session. Of a long one it reads only the beginning and the end.
    fn overview(&mut self, session: &SessionAt) -> Result<v1::SessionOverview, StoreFault> {
        let resumes = session.size.saturating_sub(LAST_ENTRIES).max(FIRST_ENTRIES);
        let mut found = v1::SessionOverview {
            partial: resumes > FIRST_ENTRIES,
            ..Default::default()
        };
        let mut open = BTreeSet::new();
        let mut vantages = BTreeSet::new();

        for (from, count) in [(0, FIRST_ENTRIES), (resumes, LAST_ENTRIES)]
            .into_iter()
            .filter(|(from, _)| *from < session.size)
        {
            if found.partial {
                // Their outcomes may be among the entries that are skipped.
                open.clear();
            }

            for index in indexes(self.store, session, from, count)? {
                let ParsedEntry {
                    core,
                    event: Some(event),
                } = self.entry(index)?
                else {
                    continue;
                };

                let decision = core.decision.unwrap_or_default();
                vantages.insert(event.vantage);
                if found.purpose.is_empty() {
                    purpose(&event).clone_into(&mut found.purpose);
                }

                match event.body {
                    Some(Body::ActionIntent(_)) if decision.same_call_as != 0 => {}
                    Some(Body::ActionIntent(_)) if event.history => {}
                    Some(Body::ActionIntent(_)) if decision.verdict() != Verdict::Allow => {
                        found.refused += 1
                    }
                    Some(Body::ActionIntent(_)) => drop(open.insert(event.event_id)),
                    Some(Body::ActionOutcome(outcome)) => {
                        open.remove(&outcome.intent_event_id);
                    }
                    Some(Body::RunStarted(_)) => found.outcome = 0,
                    Some(Body::RunEnded(run)) => found.outcome = run.status,
                    _ => {}
                }
            }
        }

        Ok(v1::SessionOverview {
            unresolved: open.len() as u64,
            vantages: vantages.into_iter().collect(),
            ..found
        })
    }

    fn entry(&mut self, index: EntryIndex) -> Result<ParsedEntry, StoreFault> {
        self.read += 1;
        let found =
            entry::entry(self.store, index)?.and_then(|exact| ParsedEntry::parse(exact.into()));
        found.ok_or_else(|| entry::damaged(index))
    }
}

fn indexes(
    store: &impl Store,
    session: &SessionAt,
    from: u64,
    count: u64,
) -> Result<impl Iterator<Item = EntryIndex>, StoreFault> {
    Ok(session_entries(
        store,
        session,
        Position(from),
        usize::try_from(count).unwrap_or(usize::MAX),
    )?
    .into_iter()
    .map(|(index, _)| index))
}

fn any(
    store: &impl Store,
    session: &SessionAt,
    mut predicate: impl FnMut(EntryIndex) -> Result<bool, StoreFault>,
) -> Result<bool, StoreFault> {
    for from in (0..session.size).step_by(LOOKED_AT_MAX) {
        for index in indexes(store, session, from, LOOKED_AT_MAX as u64)? {
            if predicate(index)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn happened(entry: &ParsedEntry) -> u64 {
    entry
        .event
        .as_ref()
        .map_or(entry.core.committed_unix_ns, |event| event.observed_unix_ns)
}

fn purpose(event: &v1::Event) -> &str {
    match (&event.attribution, &event.body) {
        (Some(attribution), _) if !attribution.purpose_id.is_empty() => &attribution.purpose_id,
        (_, Some(Body::IntentDeclared(intent))) => &intent.declared_purpose,
        (_, Some(Body::ActionIntent(intent))) => &intent.declared_purpose,
        (_, Some(Body::RunStarted(run))) => &run.workflow,
        _ => "",
    }
}
