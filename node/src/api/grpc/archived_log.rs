//! Serves an ended log without Raft. The nodes of the newest log authorize its readers, and record their accesses.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use proofline_proto::{
    Reason,
    v1::{self, logs_client::LogsClient},
};
use tonic::{Response, Status, transport::Channel};

use super::status::retryable_status;
use crate::{
    context::{QueryLimiter, RecentReaderCache},
    storage::state::EndedLog,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// The state of a server of one ended log.
pub(crate) struct ArchivedLogServer {
    pub(super) log: Arc<EndedLog>,
    pub(super) newest: LiveClusterClient,
    pub(super) readers: RecentReaderCache,
    pub(super) lineage_limiter: QueryLimiter,
    pub(super) read_limiter: QueryLimiter,
}

impl ArchivedLogServer {
    pub(crate) fn new(log: EndedLog, newest: LiveClusterClient) -> Self {
        Self {
            log: Arc::new(log),
            newest,
            readers: RecentReaderCache::default(),
            lineage_limiter: QueryLimiter::lineage(),
            read_limiter: QueryLimiter::reading(),
        }
    }
}

/// A client for the nodes of the newest log, with failover.
pub(crate) struct LiveClusterClient {
    nodes: Vec<(String, Channel)>,
    answered_last: AtomicUsize,
}

impl LiveClusterClient {
    pub(crate) fn new(nodes: Vec<(String, Channel)>) -> Self {
        Self { nodes, answered_last: AtomicUsize::new(0) }
    }

    pub(crate) async fn logs(&self) -> Result<v1::ListLogsResponse, Status> {
        self.call_with_failover(|mut node| async move { node.list_logs(v1::ListLogsRequest {}).await }).await
    }

    pub(crate) async fn admit(&self, request: &v1::AdmitReaderRequest) -> Result<Vec<v1::RoleGrant>, Status> {
        Ok(self.call_with_failover(|mut node| async move { node.admit_reader(request.clone()).await }).await?.grants)
    }

    async fn call_with_failover<T, F>(&self, call: impl Fn(LogsClient<Channel>) -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (mut problems, first) = (Vec::new(), self.answered_last.load(Ordering::Relaxed));
        for (at, (name, channel)) in self.nodes.iter().enumerate().cycle().skip(first).take(self.nodes.len()) {
            match tokio::time::timeout(REQUEST_TIMEOUT, call(LogsClient::new(channel.clone()))).await {
                Ok(Ok(answer)) => {
                    self.answered_last.store(at, Ordering::Relaxed);
                    return Ok(answer.into_inner());
                }
                Ok(Err(status)) => problems.push(format!("{name}: {}", status.message())),
                Err(_) => problems.push(format!("{name}: no answer within {} s", REQUEST_TIMEOUT.as_secs())),
            }
        }
        Err(retryable_status(
            Reason::NotRecorded,
            format!("the server of an ended log needs a node of the newest log. {}", problems.join("; ")),
        ))
    }
}
