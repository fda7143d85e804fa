//! Runs the verifier's walk against a ledger: a first query fixes the window, and further ones fetch
//! the lists that the walk still lacks.

use std::collections::{BTreeSet, VecDeque};

use proofline_proto::{
    logs,
    units::DAY_NS,
    v1::{self, Dimension, event::Body},
};
use proofline_verifier::{
    AnswerError, AnswerSummary, EntryIndex, LogEntry, LogSegment, Policy, VerifiedPage,
    internal::{ProvenLists, WalkResult},
};
use prost::bytes::Bytes;

use super::{
    lineage::{Lineage, LineageError, TracedPage, log_at},
    list_fetcher::{ListFetcher, is_unserved, starts_that_fit},
};
use crate::connection::{client::Client, retry::CallError};

/// The entries and lists that a walk reads after its first query. They stay in memory.
const WALK_ENTRIES_MAX: u64 = 2_000_000;
const RESULT_PAGE_ENTRIES: usize = 500;
/// A session may have begun among lost entries unless its first surviving entry follows the report of
/// their loss by this much. A collector reports when it returns, which may be long after the restore.
const SESSION_CONTINUATION_NS: u64 = DAY_NS;

/// What a walk has received or found. All of it is verified.
#[derive(Clone, Debug)]
pub enum WalkPage {
    /// A page of the query that fixes the window. Not all of its entries belong to the result.
    Opening(TracedPage),
    /// A page with further lists, likewise.
    Lists(TracedPage),
    /// Entries of the result, each once, with their exact bytes. The last page has the graph.
    Result(VerifiedPage, Vec<Bytes>),
}

/// How far a finished walk reaches.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WalkSummary {
    /// The query, the counts and the extent.
    pub summary: AnswerSummary,
    /// The part of the window in each log.
    pub segments: Vec<LogSegment>,
    /// Where a limit or a log that is not served has cut the walk.
    pub gap: Option<String>,
    /// With a gap: the first log that nobody serves.
    pub missing_log: Option<u32>,
    /// Where the chosen depth stopped it.
    pub depth_note: Option<String>,
    /// The logs that ended in a loss within the window, or where links and outcomes were read.
    loss_logs: BTreeSet<u32>,
    /// The other logs of the window that ended in a loss. They precede its sessions' first entries.
    earlier_loss_logs: BTreeSet<u32>,
    /// The earliest commit time of a session's first entry that does not start a run.
    unannounced_start_ns: Option<u64>,
    /// The first query, as it was answered.
    pub(super) opening: v1::LineageQuestion,
    /// With its window and its horizon; `None` for every entry of a window.
    pub(super) query: Option<v1::WalkQuery>,
}

/// A walk in progress.
#[derive(Debug)]
pub struct Walk {
    query: v1::WalkQuery,
    /// `None` once it is answered.
    opening: Option<Lineage>,
    fetcher: ListFetcher,
    lists: ProvenLists,
    /// A tenant whose lists the caller may read.
    tenant: Option<String>,
    unannounced_start_ns: Option<u64>,
    summary: Option<WalkSummary>,
    result: Option<WalkResult>,
    /// Entries of the result that are still to be returned.
    ready: VecDeque<u64>,
    returned_pages: u64,
    is_done: bool,
}

impl Client {
    /// Walks from the starts of a query over sessions, credentials, tokens and stored data, in all
    /// logs. Each call comes with its outcome. Without starts, it returns every entry of the window.
    ///
    /// `access` gives the kind and the purpose that the log records with each query of a node.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn walk(
        &self,
        policy: Policy,
        query: v1::WalkQuery,
        access: v1::TraceLineageRequest,
    ) -> Result<Walk, CallError> {
        let mut opening = opening_query(&query, access.kind());
        let mut fetcher = ListFetcher::new(self, policy.clone(), access.clone(), WALK_ENTRIES_MAX);

        if !opening.starts.is_empty()
            && let Some(log) = self.last_unserved(&opening).await?
        {
            fetcher.unserved.insert(log);
            (opening.from_index, opening.from_unix_ns) = (logs::first(log + 1), 0);
        }

        let tenant = opening
            .starts
            .iter()
            .map(|key| &key.tenant_id)
            .find(|id| !id.is_empty())
            .cloned();
        let request = v1::TraceLineageRequest {
            question: Some(opening),
            ..access
        };
        Ok(Walk {
            query,
            opening: Some(self.query(policy, request).await?),
            fetcher,
            lists: ProvenLists::default(),
            tenant,
            unannounced_start_ns: None,
            summary: None,
            result: None,
            ready: VecDeque::new(),
            returned_pages: 0,
            is_done: false,
        })
    }

    /// Returns what collectors have reported as lost where a walk has read, or where one of its
    /// sessions may have begun.
    pub async fn loss_reports_of(
        &self,
        walk: &WalkSummary,
    ) -> Result<Vec<v1::RecordedLossReport>, CallError> {
        let start_ns = walk
            .unannounced_start_ns
            .filter(|_| !walk.earlier_loss_logs.is_empty());
        if walk.loss_logs.is_empty() && start_ns.is_none() {
            return Ok(Vec::new());
        }

        let query = walk.summary.question.to_message();
        let mut relevant = Vec::new();
        for report in self.loss_reports_for(&query).await? {
            let is_relevant = match start_ns {
                _ if walk.loss_logs.contains(&report.log) => true,
                Some(start_ns) if walk.earlier_loss_logs.contains(&report.log) => {
                    self.may_be_continued_at(start_ns, &report).await
                }
                _ => false,
            };
            relevant.extend(is_relevant.then_some(report));
        }
        Ok(relevant)
    }

    /// Returns whether a session that a loss cut may continue at a time. It may, if the report cannot be
    /// read.
    async fn may_be_continued_at(&self, unix_ns: u64, report: &v1::RecordedLossReport) -> bool {
        let exact = self.entry(EntryIndex(report.index)).await;
        let entry = exact.ok().and_then(|it| LogEntry::parse(&it).ok());
        entry
            .is_none_or(|it| unix_ns.saturating_sub(it.committed_unix_ns) < SESSION_CONTINUATION_NS)
    }

    /// Returns the newest log of a window that nobody serves, apart from the window's last.
    async fn last_unserved(&self, query: &v1::LineageQuestion) -> Result<Option<u32>, CallError> {
        let known = self.learn_logs().await?;
        let first = logs::log_of(query.from_index).max(log_at(&known, query.from_unix_ns));
        let last = match (query.to_index, query.to_unix_ns) {
            (0, 0) => known.newest(),
            (0, unix_ns) => log_at(&known, unix_ns),
            (index, _) => logs::log_of(index - 1).min(known.newest()),
        };

        for log in (first..last).rev() {
            if self
                .for_log(log)
                .checkpoint()
                .await
                .is_err_and(|error| is_unserved(&error))
            {
                return Ok(Some(log));
            }
        }
        Ok(None)
    }
}

/// Returns the query that fixes the window. It lets the node go from session to session, which saves
/// a round trip for each level, unless that could put bystanders into a file.
fn opening_query(query: &v1::WalkQuery, kind: v1::AccessKind) -> v1::LineageQuestion {
    let mut opening = query.question.clone().unwrap_or_default();
    let is_identity = |key: &v1::Key| {
        matches!(
            key.dimension(),
            Dimension::Agent | Dimension::Principal | Dimension::Credential
        )
    };
    let is_private =
        kind == v1::AccessKind::EvidenceExport && opening.starts.iter().any(is_identity);
    let has_sessions =
        opening.kinds.is_empty() || opening.kinds().any(|kind| kind == Dimension::Session);
    if is_private || !has_sessions {
        opening.depth = 0;
    }
    opening.kinds = Vec::from_iter((opening.depth > 0).then_some(Dimension::Session.into()));

    // No entry has the key of an instance, and an empty list fixes a window as well as any.
    opening.starts = starts_that_fit(opening.starts.into_iter());
    if let Some(instance) = query
        .instances
        .first()
        .filter(|_| opening.starts.is_empty())
    {
        (opening.starts, opening.depth) = (vec![instance.clone()], 0);
    }
    opening
}

/// Returns the logs whose ends the segments pass, and that ended in a loss.
fn passed_losses(segments: &[LogSegment]) -> BTreeSet<u32> {
    let is_loss = |segment: &&LogSegment| segment.passed_end().is_some_and(|end| end.is_loss());
    segments
        .iter()
        .filter(is_loss)
        .map(LogSegment::log)
        .collect()
}

/// Returns whether an entry is its session's first in a log, and does not say that a run starts.
fn is_unannounced_start(entry: &LogEntry) -> bool {
    let body = entry.event.as_ref().and_then(|event| event.body.as_ref());
    entry.session.as_ref().is_some_and(|it| it.position.0 == 0)
        && !matches!(body, Some(Body::RunStarted(_)))
}

impl Walk {
    /// Returns the next page, or `None` after the last.
    ///
    /// # Errors
    ///
    /// [`LineageError`]. Nothing after an error may be trusted.
    pub async fn next(&mut self) -> Result<Option<WalkPage>, LineageError> {
        while !self.is_done {
            if !self.ready.is_empty() || self.result.is_some() {
                return Ok(Some(self.result_page()));
            }

            if let Some(opening) = &mut self.opening {
                match opening.next().await? {
                    Some(traced) => return Ok(Some(self.add_opening(traced))),
                    None => self.fix_window(),
                }
            } else if let Some(traced) = self.fetcher.next(&mut self.lists).await? {
                let answered = traced.page.question.as_ref().map_or(0, |it| it.to_index);
                self.query.horizon = self.query.horizon.max(answered);
                return Ok(Some(WalkPage::Lists(traced)));
            } else {
                self.advance().await?;
            }
        }
        Ok(None)
    }

    /// Returns the summary; `None` if no page arrived, or [`Self::next`] has not returned the last.
    pub fn finish(self) -> Option<WalkSummary> {
        self.summary.filter(|_| self.is_done)
    }

    fn starts(&self) -> &[v1::Key] {
        self.query.question.as_ref().map_or(&[], |it| &it.starts)
    }

    fn is_by_key(&self) -> bool {
        !self.starts().is_empty() || !self.query.instances.is_empty()
    }

    fn add_opening(&mut self, traced: TracedPage) -> WalkPage {
        let checkpoint = self
            .opening
            .as_ref()
            .and_then(Lineage::page_checkpoint)
            .expect("a page has come");
        self.lists.add(&traced.page, &traced.verified, checkpoint);

        let mut events = traced
            .verified
            .found
            .iter()
            .filter_map(|found| found.entry.event.as_ref());
        self.tenant = self
            .tenant
            .take()
            .or_else(|| Some(events.next()?.tenant_id.clone()));

        let starts_ns = traced
            .verified
            .entries()
            .filter(|entry| is_unannounced_start(entry))
            .map(|entry| entry.committed_unix_ns);
        self.unannounced_start_ns = starts_ns.chain(self.unannounced_start_ns).min();

        // The entries of the starts belong to every result, so they need not wait for the rest.
        let of_starts = traced.page.ranges.iter().filter(|range| {
            range
                .key
                .as_ref()
                .is_some_and(|key| self.starts().contains(key))
        });
        let listed: BTreeSet<_> = of_starts.flat_map(|range| &range.indexes).collect();
        let found = traced.verified.entries().map(|entry| entry.index.0);
        self.ready = found
            .filter(|index| !self.is_by_key() || listed.contains(index))
            .collect();
        WalkPage::Opening(traced)
    }

    fn fix_window(&mut self) {
        let opening = self
            .opening
            .take()
            .expect("only the opening query fixes the window");
        let segments = opening.stretches().to_vec();
        let Some(summary) = opening.finish() else {
            self.is_done = true;
            return;
        };
        self.is_done = !self.is_by_key();

        let asked = self.query.question.get_or_insert_default();
        if let Some(tenant) = self
            .tenant
            .as_ref()
            .filter(|_| (asked.to_index, asked.to_unix_ns) != (0, 0))
        {
            self.fetcher.plan_probe(tenant);
        }

        // Nothing shows where a time lies in a log that is not served, so all of that log counts.
        asked.from_index = match self.fetcher.unserved.first() {
            None => summary.question.from.0,
            Some(_) if asked.from_unix_ns == 0 => asked.from_index,
            Some(log) => logs::first(*log),
        };
        asked.to_index = summary.question.to.0;
        (asked.from_unix_ns, asked.to_unix_ns) = (0, 0);
        self.query.horizon = summary
            .commitment
            .map_or(0, |(_, size)| size.0)
            .max(asked.to_index);

        self.summary = Some(WalkSummary {
            loss_logs: passed_losses(&segments),
            earlier_loss_logs: BTreeSet::new(),
            unannounced_start_ns: self.unannounced_start_ns,
            opening: summary.question.to_message(),
            summary,
            segments,
            gap: None,
            missing_log: None,
            depth_note: None,
            query: None,
        });
    }

    /// Walks the lists so far. If no more can be fetched, that is the result.
    async fn advance(&mut self) -> Result<(), AnswerError> {
        let result = self.lists.walk(&self.query).map_err(|error| AnswerError {
            page: 0,
            fault: error.into(),
        })?;

        // Other queries leave it unset, because a verifier that does not know it refuses the file.
        if result.has_skipped_heirs {
            self.query.all_heirs = true;
            return Ok(());
        }
        if self.fetcher.plan(&result.missing).await {
            return Ok(());
        }

        let cause = if self.fetcher.budget == 0 {
            ": it has reached its limit, so narrow the query by depth or kind"
        } else if !self.fetcher.unserved.is_empty() {
            ": no node or archive server has that log (`proofline cluster logs list`)"
        } else {
            ""
        };
        let walk = self.summary.as_mut().expect("the window is fixed");
        walk.summary.pages += self.fetcher.pages;
        walk.gap = result
            .summarize(&mut walk.summary, &mut walk.segments)
            .map(|gap| gap + cause);
        walk.missing_log = walk
            .gap
            .as_ref()
            .and(self.fetcher.unserved.first().copied());

        let loss_logs = &passed_losses(&walk.segments) | &result.loss_logs;
        walk.earlier_loss_logs = &walk.loss_logs - &loss_logs;
        walk.loss_logs = loss_logs;

        walk.depth_note = result.depth_note();
        walk.query = Some(self.query.clone());

        self.ready = result.shown.iter().copied().collect();
        self.result = Some(result);
        Ok(())
    }

    fn result_page(&mut self) -> WalkPage {
        let taken = std::iter::from_fn(|| self.ready.pop_front())
            .filter_map(|index| self.lists.take(index));
        let (found, exact) = taken.take(RESULT_PAGE_ENTRIES).unzip();

        let graph = self.result.take_if(|_| self.ready.is_empty());
        self.is_done = graph.is_some();
        let (nodes, edges) = graph.map(|it| (it.nodes, it.edges)).unwrap_or_default();

        // A window has no links to follow, and may be a whole log.
        if !self.is_by_key() {
            self.lists.forget_taken();
        }

        let page = VerifiedPage {
            number: self.returned_pages,
            is_last: self.is_done,
            found,
            beside: Vec::new(),
            nodes,
            edges,
        };
        self.returned_pages += 1;
        WalkPage::Result(page, exact)
    }
}
