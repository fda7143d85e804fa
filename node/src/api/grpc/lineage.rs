//! Lineage queries. The access is recorded in the log first; then the response is streamed page by
//! page, at the reader's pace.

use std::{
    pin::Pin,
    time::{Duration, Instant},
};

use futures::Stream;
use proofline_ledger::{
    Lineage, LineageBasis, LineageFault, QuestionProblem, indexed_commitment,
    limits::ACCESS_QUESTION_BYTES_MAX, listing,
};
use proofline_proto::{
    Reason,
    v1::{AccessKind, Dimension, LineagePage, LineageQuestion, TraceLineageRequest},
};
use prost::Message as _;
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status};

use super::{
    OpenLog,
    access_log::check_purpose,
    authenticate,
    open_log::{CheckpointView, fault, page},
    status::{ask_by_index, beyond, beyond_commitment, malformed, refused, retryable_status},
};
use crate::{
    api::access::{Caller, Rpc, TenantScope},
    context::QueryPermit,
    raft::published::LatestCheckpoint,
    storage::state::{FrozenState, StateDb},
};

/// Timeout for a whole response: a held snapshot keeps compacted data on disk.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(900);
/// Pages that are made ahead of the reader.
pub(super) const PAGES_AHEAD: usize = 2;
/// How long a reader may leave a page unread.
pub(super) const SLOW_READER_TIMEOUT: Duration = Duration::from_secs(30);
/// Attempts to find a state and a checkpoint that match. They disagree only briefly.
const VIEW_ATTEMPTS_MAX: usize = 5;

pub(super) type LineagePageStream = Pin<Box<dyn Stream<Item = Result<LineagePage, Status>> + Send>>;

impl OpenLog {
    /// Runs a lineage query, after recording the access.
    pub(super) async fn trace_lineage(
        &self,
        request: Request<TraceLineageRequest>,
    ) -> Result<LineagePageStream, Status> {
        let (caller, request) = authenticate(request)?;
        let question = request.question.clone().ok_or_else(|| {
            malformed(
                Reason::MalformedQuestion,
                "the request has no query (field `question`)",
            )
        })?;
        let page_entries = page(request.page_entries)?;
        let kind = request.kind();
        if !matches!(kind, AccessKind::Lineage | AccessKind::EvidenceExport) {
            return Err(malformed(
                Reason::MalformedQuestion,
                "the kind must be LINEAGE or EVIDENCE_EXPORT",
            ));
        }
        check_purpose(&request.purpose)?;

        self.check_scope(&caller, &question)?;
        recordable(&question)?;
        if let Some(api) = self.live() {
            let _waiting = api.lineage_wait_limiter.admit(&caller.to_string())?;
            api.covered(&question).await?;
        }

        let permit = self.router.lineage_limiter().admit(&caller.to_string())?;
        let (resolved, to_record) = oneshot::channel();
        let (recorded, may_answer) = oneshot::channel();
        let (pages, receiver) = mpsc::channel(PAGES_AHEAD);
        let responder = LineageResponder {
            log: self.clone(),
            caller: caller.clone(),
            question,
            page_entries,
            resolved,
            may_answer,
            pages,
            _permit: permit,
        };
        tokio::task::spawn_blocking(move || responder.run(&Handle::current()));

        // The log records the query as the responder resolved it, and no page is sent before that.
        let question = to_record
            .await
            .map_err(|_| Status::internal("the query was interrupted"))??;
        self.record(&caller, kind, &request.purpose, question)
            .await?;

        // If the responder was interrupted, the receiver is gone and the page stream ends.
        drop(recorded.send(AccessLogged));
        Ok(Box::pin(ReceiverStream::new(receiver)))
    }

    /// Authorizes a query. A query about one tenant only ever reaches that tenant's entries.
    fn check_scope(&self, caller: &Caller, question: &LineageQuestion) -> Result<(), Status> {
        if question.starts.is_empty() {
            return self.check_role(caller, Rpc::TraceLineage, TenantScope::Everything);
        }
        self.check_keys(caller, Rpc::TraceLineage, &question.starts)
    }

    pub(super) fn check_keys(
        &self,
        caller: &Caller,
        rpc: Rpc,
        keys: &[proofline_proto::v1::Key],
    ) -> Result<(), Status> {
        keys.iter().try_for_each(|start| {
            if start.dimension() == Dimension::Collector {
                // A collector belongs to one tenant permanently, as does every entry that carries
                // its id.
                let known = listing::collector(&*self.registry(), &start.value).map_err(fault)?;
                let tenant = known
                    .and_then(|collector| collector.registration)
                    .map(|registration| registration.tenant_id);
                return self.check_role(caller, rpc, TenantScope::OwnerTenant(tenant.as_deref()));
            }

            let scope = if start.tenant_id.is_empty() {
                TenantScope::Everything
            } else {
                TenantScope::Tenant(&start.tenant_id)
            };
            self.check_role(caller, rpc, scope)
        })
    }

    /// A time window is proven by the entries on either side, which may be another tenant's.
    /// Callers who may not see them must query by index.
    fn check_window(&self, caller: &Caller, resolved: &LineageQuestion) -> Result<(), Status> {
        if resolved.from_unix_ns == 0 && resolved.to_unix_ns == 0 {
            return Ok(());
        }

        let access = self.check_role(caller, Rpc::TraceLineage, TenantScope::Everything);
        access.map_err(|status| {
            if status.code() == Code::PermissionDenied {
                ask_by_index(resolved)
            } else {
                status
            }
        })
    }
}

/// Encodes a query, unless it is too large to record.
fn recordable(question: &LineageQuestion) -> Result<Vec<u8>, Status> {
    let exact = question.encode_to_vec();
    if exact.len() <= ACCESS_QUESTION_BYTES_MAX {
        return Ok(exact);
    }
    let message = format!(
        "the query has {} bytes, and the limit is {ACCESS_QUESTION_BYTES_MAX}",
        exact.len()
    );
    Err(malformed(Reason::MalformedQuestion, message))
}

/// Signals that the access is recorded in the log.
struct AccessLogged;

/// Produces the response to one lineage query, on a blocking thread.
struct LineageResponder {
    log: OpenLog,
    caller: Caller,
    question: LineageQuestion,
    page_entries: usize,
    /// Receives the exact bytes of the query to record, or the error.
    resolved: oneshot::Sender<Result<Vec<u8>, Status>>,
    may_answer: oneshot::Receiver<AccessLogged>,
    pages: mpsc::Sender<Result<LineagePage, Status>>,
    _permit: QueryPermit,
}

impl LineageResponder {
    fn run(self, runtime: &Handle) {
        let Self {
            log,
            caller,
            question,
            page_entries,
            resolved,
            may_answer,
            pages,
            _permit,
        } = self;

        let until = Instant::now() + RESPONSE_TIMEOUT;
        let CheckpointView {
            state,
            is_unsigned: unsigned,
            ..
        } = match log.view() {
            Ok(view) => view,
            Err(status) => return drop(resolved.send(Err(status))),
        };
        let consistent = ConsistentView::new(&log, &state);
        let begun = consistent.as_ref().map_err(Clone::clone).and_then(|view| {
            let basis = LineageBasis {
                note: view.published.note.clone(),
                size: view.published.size,
                commitment: view.commitment,
                page_entries,
            };
            let lineage = Lineage::begin(&view.frozen, question, basis).map_err(lineage_status)?;
            log.check_window(&caller, lineage.question())
                .map(|()| lineage)
        });
        let mut lineage = match begun {
            Ok(lineage) => lineage,
            Err(status) => return drop(resolved.send(Err(status))),
        };

        // Nothing is sent to the reader unless the access is in the log.
        let query = lineage.question().clone();
        let exact = recordable(&query);
        let may_be_recorded = exact.is_ok();
        if resolved.send(exact).is_err() || !may_be_recorded || may_answer.blocking_recv().is_err()
        {
            return;
        }

        loop {
            // Stop if the caller's role was revoked, or the reader disconnected.
            let mut denied = None;
            let mut may_continue = || {
                let access = log
                    .check_scope(&caller, &query)
                    .and_then(|()| log.check_window(&caller, &query));
                denied = access.and_then(|()| check_deadline(until)).err();
                denied.is_none() && !pages.is_closed()
            };

            let next = if may_continue() {
                lineage.next_page(&mut may_continue)
            } else {
                Err(LineageFault::Stopped)
            };
            let page = match next {
                Ok(Some(page)) => Ok(page),
                Ok(None) => return,
                Err(error) => Err(denied.unwrap_or_else(|| lineage_status(error))),
            };

            let is_end = page.is_err();
            let page = page.map(|page| LineagePage { unsigned, ..page });
            let sent =
                runtime.block_on(tokio::time::timeout(SLOW_READER_TIMEOUT, pages.send(page)));
            if is_end || !matches!(sent, Ok(Ok(()))) {
                return;
            }
        }
    }
}

pub(super) fn check_deadline(until: Instant) -> Result<(), Status> {
    if Instant::now() < until {
        return Ok(());
    }

    let message = format!(
        "the query took longer than {} s: narrow it",
        RESPONSE_TIMEOUT.as_secs()
    );
    Err(refused(Reason::AnswerTooLong, message))
}

/// A frozen state, and the checkpoint under which it is read.
pub(super) struct ConsistentView<'a> {
    pub(super) frozen: FrozenState<'a>,
    pub(super) published: LatestCheckpoint,
    pub(super) commitment: Option<proofline_ledger::CommitmentAt>,
}

impl<'a> ConsistentView<'a> {
    pub(super) fn new(log: &OpenLog, state: &'a StateDb) -> Result<Self, Status> {
        for _ in 0..VIEW_ATTEMPTS_MAX {
            let published = log.view()?.published;
            let frozen = state.frozen();
            let commitment = indexed_commitment(&frozen).map_err(fault)?;

            // The checkpoint was taken first: a commitment that was written since may lie beyond
            // it.
            let is_covered = log.ended.is_some()
                || commitment.is_none_or(|commitment| commitment.index.0 < published.size.0);
            if is_covered && listing::head(&frozen).map_err(fault)?.size >= published.size {
                return Ok(Self {
                    frozen,
                    published,
                    commitment,
                });
            }
        }

        Err(retryable_status(
            Reason::NothingCommitted,
            "the state is being replaced",
        ))
    }
}

pub(super) fn lineage_status(error: LineageFault) -> Status {
    let message = error.to_string();
    match error {
        LineageFault::Question(QuestionProblem::BeyondCommitment { covered, .. }) => {
            beyond_commitment(covered)
        }
        LineageFault::Question(QuestionProblem::BeyondCheckpoint { covered, .. }) => {
            beyond(covered)
        }
        LineageFault::Question(
            QuestionProblem::TooManyStarts(_)
            | QuestionProblem::TooDeep(_)
            | QuestionProblem::NoKey(_)
            | QuestionProblem::Repeated(_)
            | QuestionProblem::UnknownWord
            | QuestionProblem::Backwards { .. }
            | QuestionProblem::EdgeTwice,
        ) => malformed(Reason::MalformedQuestion, message),
        LineageFault::NothingCommitted => retryable_status(Reason::NothingCommitted, message),
        // Never delivered: a denied caller gets the denial instead, and otherwise the reader is
        // gone.
        LineageFault::Stopped => Status::cancelled(message),
        LineageFault::TooWide => refused(Reason::LineageTooWide, message),
        LineageFault::Store(error) => fault(error),
    }
}
