//! Makes a table of calls from the log.
//!
//! Entries go to a temporary file, and are folded group by group once the last proof has passed. A query
//! with a limit first tries ever longer ends of the log. No call happened after its commit, so those that
//! began before such an end follow all that happened since. Invariant: a limited table has the first rows
//! of the whole one.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashSet},
    convert::Infallible,
    sync::Arc,
};

use anyhow::Result;
use proofline_client::ErrorKind;
use proofline_proto::{
    cut, logs,
    v1::{self, Dimension},
};
use proofline_verifier::{
    DEPTH_MAX, LogEntry,
    model::{
        call,
        fold::{Call, Calls},
    },
};

use super::{
    deciding::RuleCatalog,
    filter::{CallFilter, sub_agent_links},
    repeats::RepeatCounter,
    row::CallRow,
    rows::{CallRows, Candidates},
    scan::{read_served_logs, read_unproven},
    table::{CallTable, unserved_notice},
    targets::TargetNotes,
};
use crate::{
    connection::Connection,
    entry::command_of,
    error,
    lineage::{self, Completeness, QueryResult, Window, WindowBound},
    spool::SpooledEntries,
};

/// A query starts at the first of these that its filter has. They usually have the fewest entries.
const START_ORDER: [Dimension; 6] = [
    Dimension::Session,
    Dimension::Resource,
    Dimension::Rule,
    Dimension::Principal,
    Dimension::Tool,
    Dimension::Agent,
];

/// The first end that is tried has this many entries for each row. Each is longer by [`GROWTH`], and
/// none has more than that part of its log, which bounds the work that is wasted.
const ENTRIES_PER_ROW: u64 = 4;
const GROWTH: u64 = 8;

/// Which of the matching calls a table lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowLimit {
    All,
    Newest(usize),
    /// The same, and the others are counted.
    NewestWithTotal(usize),
}

/// A query for a tenant's calls.
#[derive(Clone, Copy)]
pub struct CallQuery<'a> {
    pub tenant: &'a str,
    pub filter: &'a CallFilter,
    pub limit: RowLimit,
    pub purpose: &'a str,
    pub connection: &'a Connection,
}

impl CallQuery<'_> {
    /// Without a key in the filter it reads every entry, and only a reader of all tenants gets a proof.
    /// `progress` is called for each entry.
    pub async fn run(self, progress: impl Fn()) -> Result<CallTable> {
        if let RowLimit::Newest(limit) = self.limit {
            for from_index in self.ends_to_try(limit).await? {
                let mut found =
                    Box::pin(FoundCalls::read(self, Some(from_index), &progress)).await?;
                let Some(since_ns) = found.since_ns else {
                    continue;
                };
                if self.filter.from_unix_ns.is_some_and(|from| since_ns < from) {
                    break;
                }
                if found.candidates(since_ns)?.order.len() <= limit {
                    continue;
                }

                // Any of its calls may continue an earlier one.
                let sessions = found.sessions(|_| true)?;
                Box::pin(found.read_sessions(sessions, &progress)).await?;
                let table = Box::pin(found.into_table(since_ns)).await?;
                if table.total.is_none() {
                    return Ok(table);
                }
            }
        }

        let mut found = Box::pin(FoundCalls::read(self, None, &progress)).await?;
        let sessions = found.unfinished_sessions()?;
        Box::pin(found.read_sessions(sessions, &progress)).await?;
        Box::pin(found.into_table(0)).await
    }

    /// Returns the first entry of each end of the log that is worth trying.
    async fn ends_to_try(self, limit: usize) -> Result<Vec<u64>> {
        // After a repair of time, an earlier log has later commits.
        let known = self.connection.client.learn_logs().await?;
        if self.start() == Some(Dimension::Session) || !known.repairs().is_empty() {
            return Ok(Vec::new());
        }

        let size = self.connection.published_size().await?;
        let shortest = (limit as u64)
            .saturating_add(16)
            .saturating_mul(ENTRIES_PER_ROW);
        let lengths = std::iter::successors(Some(shortest), |it| it.checked_mul(GROWTH));
        let lengths = lengths.take_while(|length| *length <= logs::within(size) / GROWTH);
        Ok(lengths.map(|length| size - length).collect())
    }

    fn start(self) -> Option<Dimension> {
        let has = |kind: &Dimension| self.filter.keys.iter().any(|(own, _)| own == kind);
        START_ORDER.into_iter().find(has)
    }
}

/// The entries of a query.
struct FoundCalls<'a> {
    query: CallQuery<'a>,
    /// With the sessions of sub-agents.
    filter: CallFilter,
    entries: SpooledEntries,
    summary: Option<QueryResult>,
    unserved_logs: Vec<u32>,
    /// In an end of the log: no earlier entry was committed after this.
    since_ns: Option<u64>,
    has_cut: bool,
    /// The sessions whose first entry it has.
    begun_sessions: HashSet<String>,
}

impl<'a> FoundCalls<'a> {
    /// Reads the entries from an index on, or else those of the filter's period.
    async fn read(
        query: CallQuery<'a>,
        from_index: Option<u64>,
        progress: &impl Fn(),
    ) -> Result<Self> {
        let CallQuery {
            tenant,
            filter,
            purpose,
            connection,
            ..
        } = query;
        let start = query.start();
        let keys = start.into_iter().flat_map(|kind| {
            let values = filter.values(kind).iter();
            values.map(move |it| lineage::key(tenant, kind, it))
        });

        // An event can be committed long after it happened, so the window has no end.
        let window = Window {
            from: from_index
                .map(WindowBound::Index)
                .or(filter.from_unix_ns.map(WindowBound::UnixNs)),
            ..Window::default()
        };
        let mut question = window.entries_of(keys.collect());
        if start == Some(Dimension::Session) && !filter.without_sub_agents {
            question.set_direction(v1::LineageDirection::Down);
            (question.depth, question.kinds) = (DEPTH_MAX, vec![Dimension::Session.into()]);
        }

        let mut found = Self {
            query,
            filter: filter.clone(),
            entries: SpooledEntries::default(),
            summary: None,
            unserved_logs: Vec::new(),
            since_ns: None,
            has_cut: false,
            begun_sessions: HashSet::new(),
        };
        let mut children = BTreeMap::<_, BTreeSet<_>>::new();
        let add_links = |entry: &LogEntry| {
            for (parent, child) in
                sub_agent_links(entry).filter(|_| start == Some(Dimension::Session))
            {
                children
                    .entry(parent.to_owned())
                    .or_default()
                    .insert(child.to_owned());
            }
        };
        let mut add = |entry: &LogEntry, exact: &[u8]| {
            progress();
            if from_index.is_some_and(|from| entry.index.0 >= from) {
                found.since_ns = found
                    .since_ns
                    .into_iter()
                    .chain([entry.committed_unix_ns])
                    .min();
            }
            found.add(entry, exact)
        };

        let walk = lineage::walk_of(question);
        let traced =
            lineage::trace_reading(walk, purpose.to_owned(), connection, add_links, |page| {
                page.for_each(&mut add)
            });
        let mut traced = traced.await;

        let mut unserved_logs = Vec::new();
        if start.is_none() && traced.as_ref().is_err_and(error::is_unserved) {
            traced = read_served_logs(purpose, &mut unserved_logs, connection, &mut add).await;
        }
        found.summary = match traced {
            Err(refusal) if start.is_none() && error::kind(&refusal) == ErrorKind::Denied => {
                unserved_logs =
                    read_unproven(tenant, from_index.unwrap_or(0), connection, add).await?;
                None
            }
            traced => Some(traced?),
        };

        if let Some(summary) = &mut found.summary {
            summary.gap = unserved_notice(&unserved_logs).or(summary.gap.take());
        }
        let Ok(()) = found.filter.add_sub_agents(|parent| {
            Ok::<_, Infallible>(children.remove(parent).into_iter().flatten().collect())
        });
        Ok(Self {
            unserved_logs,
            ..found
        })
    }

    fn add(&mut self, entry: &LogEntry, exact: &[u8]) -> Result<()> {
        let of_event = entry.event.as_ref().map(|it| &it.tenant_id);
        let tenant = of_event.or(entry.session.as_ref().map(|it| &it.tenant_id));
        let command = command_of(entry);
        let tenant = tenant
            .map(String::as_str)
            .or(command.as_ref().and_then(|it| it.tenant_id()));
        if tenant != Some(self.query.tenant) {
            return Ok(());
        }

        let begun = entry.session.as_ref().filter(|it| it.is_first);
        self.begun_sessions
            .extend(begun.map(|it| it.session_id.clone()));

        self.has_cut |= has_cut_resources(entry, &self.filter.prefixes);
        self.entries.push(entry, exact)
    }

    fn add_gap(&mut self, gap: String) {
        if let Some(summary) = &mut self.summary {
            summary.gap.get_or_insert(gap);
        }
    }

    /// Returns the sessions that may have further entries of a call. Another reporter may name another
    /// tool, rule or person, and an answer names none of them. Any part of a call, even its outcome, may
    /// precede the period.
    fn unfinished_sessions(&mut self) -> Result<BTreeSet<String>> {
        let (start, has_period) = (self.query.start(), self.filter.from_unix_ns.is_some());
        if self.summary.is_none() || (start.is_none() && !has_period) {
            return Ok(BTreeSet::new());
        }

        let has_whole_sessions = start == Some(Dimension::Session) && !has_period;
        self.sessions(|attempt| {
            let first = attempt.first_report();
            !has_whole_sessions
                || first.is_some_and(|it| it.guards_session(&attempt.session).is_some())
        })
    }

    /// Returns the sessions of some of the attempts that may match, and those of their guards.
    fn sessions(&mut self, is_wanted: impl Fn(&Call) -> bool) -> Result<BTreeSet<String>> {
        let (mut sessions, mut has_lost) = (BTreeSet::new(), false);
        self.entries.for_each_group(&(0..u64::MAX), |group, _| {
            for attempt in Calls::from_iter(group)
                .attempts()
                .filter(|it| is_wanted(it))
            {
                if let Some(first) = attempt.first_report() {
                    let head = head_in(group, first.index).map(|(_, head)| head);
                    if !head.is_some_and(|it| self.filter.may_match(&it)) {
                        continue;
                    }
                    sessions.extend(first.guards_session(&attempt.session).map(str::to_owned));
                }
                has_lost |= attempt.session.is_empty() && attempt.reports.is_empty();
                sessions.insert(attempt.session.clone());
            }
            Ok(())
        })?;

        // A resource that only an outcome names leads to its call only through the session.
        if has_lost && self.query.start() == Some(Dimension::Resource) {
            self.add_gap("an outcome has no session, so its call cannot be found".to_owned());
        }
        sessions.remove("");
        Ok(sessions)
    }

    async fn read_sessions(
        &mut self,
        mut sessions: BTreeSet<String>,
        progress: &impl Fn(),
    ) -> Result<()> {
        let CallQuery {
            tenant,
            purpose,
            connection,
            ..
        } = self.query;
        // Without a key, it has every entry of a session that began in what it has read.
        if self.query.start().is_none() {
            sessions.retain(|it| !self.begun_sessions.contains(it));
        }
        if sessions.is_empty() {
            return Ok(());
        }

        let period = self.filter.from_unix_ns;
        // Without a key or an end of the log, it has every entry of the period already.
        let is_period_read = self.query.start().is_none() && self.since_ns.is_none();
        if is_period_read && period == Some(0) {
            return Ok(());
        }
        let window = Window {
            to: period.filter(|_| is_period_read).map(WindowBound::UnixNs),
            ..Window::default()
        };
        let keys = sessions
            .iter()
            .map(|id| lineage::key(tenant, Dimension::Session, id));
        let walk = lineage::walk_of(window.entries_of(keys.collect()));
        let result = lineage::trace(walk, purpose.to_owned(), connection, |page| {
            page.for_each(|entry, exact| {
                progress();
                self.add(entry, exact)
            })
        });

        let result = result.await?;
        if result.completeness() != Completeness::Complete {
            self.add_gap(result.detail());
        }
        Ok(())
    }

    /// Returns the calls that happened since a time, and match or may match once the targets are known.
    fn candidates(&mut self, since_ns: u64) -> Result<Candidates> {
        let mut candidates = Candidates::default();
        self.entries
            .for_each_group(&(0..u64::MAX), |group, exact| {
                for call in Calls::from_iter(group).whole() {
                    let first = call.first_reports().next();
                    let Some((position, head)) = first.and_then(|it| head_in(group, it.index))
                    else {
                        continue;
                    };
                    if head.happened_unix_ns.0 < since_ns || !self.filter.may_match(&head) {
                        continue;
                    }

                    let row = head.with(call);
                    if let Some(exact) = exact.get(position).filter(|_| self.filter.may_list(&row))
                    {
                        candidates.push(row, exact)?;
                    }
                }
                Ok(())
            })?;

        candidates
            .order
            .sort_unstable_by_key(|(position, _)| *position);
        Ok(candidates)
    }

    async fn into_table(mut self, since_ns: u64) -> Result<CallTable> {
        let CallQuery {
            tenant,
            purpose,
            connection,
            limit,
            ..
        } = self.query;
        if self.has_cut {
            self.add_gap("some calls list only a part of their resources".to_owned());
        }
        let mut rows = self.candidates(since_ns)?;
        drop(self.entries);

        rows.rules =
            RuleCatalog::from_digests(std::mem::take(&mut rows.unclear_rule_sets), connection)
                .await;
        if let Some((Reverse((oldest_ns, _)), _)) = rows.order.last() {
            let sessions = rows.sessions.iter();
            rows.targets =
                TargetNotes::load(*oldest_ns, sessions, tenant, purpose, connection).await?;
        }

        let (listed_max, counted_max) = match limit {
            RowLimit::All => (usize::MAX, usize::MAX),
            RowLimit::Newest(limit) => (limit, limit),
            RowLimit::NewestWithTotal(limit) => (limit, usize::MAX),
        };
        let (mut total, mut late, mut has_more) = (0, 0, false);
        let (mut listed, mut repeats, mut seen) =
            (Vec::new(), RepeatCounter::default(), BTreeSet::new());
        for (position, span) in &rows.order {
            let (row, _) = rows.row(*span)?;
            if !self.filter.matches(&row) {
                continue;
            }
            has_more = total >= listed_max;
            if total == counted_max {
                break;
            }

            total += 1;
            repeats.add(&row);
            if !has_more {
                listed.push((*position, *span));
                late += usize::from(row.is_late());
                seen.extend(rows.targets.seen_reports(&row));
            }
        }

        let oldest = listed.last().filter(|_| has_more);
        let listed_since_unix_ns = oldest.map(|(Reverse((unix_ns, _)), _)| (*unix_ns).into());
        let targets = rows.targets.report_on(&seen).filter(|_| !listed.is_empty());
        rows.order = listed;
        Ok(CallTable {
            calls: CallRows(Arc::new(rows)),
            total: (!has_more || counted_max == usize::MAX).then(|| total.into()),
            listed_since_unix_ns,
            possible_repeats: repeats.finish().into(),
            summary: self.summary,
            targets,
            unserved_logs: self.unserved_logs,
            by_risk: None,
            late,
        })
    }
}

/// Returns the position of a call's first report in its group, and its head.
fn head_in(group: &[LogEntry], index: u64) -> Option<(usize, CallRow)> {
    let position = group.binary_search_by_key(&index, |it| it.index.0).ok()?;
    Some((position, CallRow::head(group.get(position)?)?))
}

/// Returns whether an entry may have left out a resource that begins with one of the prefixes.
fn has_cut_resources(entry: &LogEntry, prefixes: &[String]) -> bool {
    let asked = call::intent(entry).into_iter().flat_map(|it| &it.resources);
    let accesses = call::outcome(entry).into_iter().flat_map(|it| &it.accesses);
    asked
        .chain(accesses.flat_map(|it| &it.resource))
        .any(|it| prefixes.iter().any(|prefix| cut::may_hide(it, prefix)))
}
