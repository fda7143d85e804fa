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

use super::status::again;
use crate::{
    context::{Answering, Readers},
    store::EndedLog,
};

const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// The state of a server of one ended log.
pub(crate) struct Shelf {
    pub(super) log: Arc<EndedLog>,
    pub(super) newest: Newest,
    pub(super) readers: Readers,
    pub(super) answering: Answering,
    pub(super) reading: Answering,
}

impl Shelf {
    pub(crate) fn new(log: EndedLog, newest: Newest) -> Self {
        Self { log: Arc::new(log), newest, readers: Readers::default(), answering: Answering::lineage(), reading: Answering::reading() }
    }
}

/// A client for the nodes of the newest log, with failover.
pub(crate) struct Newest {
    nodes: Vec<(String, Channel)>,
    answered_last: AtomicUsize,
}

impl Newest {
    pub(crate) fn new(nodes: Vec<(String, Channel)>) -> Self {
        Self { nodes, answered_last: AtomicUsize::new(0) }
    }

    pub(crate) async fn logs(&self) -> Result<v1::ListLogsResponse, Status> {
        self.ask(|mut node| async move { node.list_logs(v1::ListLogsRequest {}).await }).await
    }

    pub(crate) async fn admit(&self, request: &v1::AdmitReaderRequest) -> Result<Vec<v1::RoleGrant>, Status> {
        Ok(self.ask(|mut node| async move { node.admit_reader(request.clone()).await }).await?.grants)
    }

    async fn ask<T, F>(&self, call: impl Fn(LogsClient<Channel>) -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (mut problems, first) = (Vec::new(), self.answered_last.load(Ordering::Relaxed));
        for (at, (name, channel)) in self.nodes.iter().enumerate().cycle().skip(first).take(self.nodes.len()) {
            match tokio::time::timeout(ANSWER_WITHIN, call(LogsClient::new(channel.clone()))).await {
                Ok(Ok(answer)) => {
                    self.answered_last.store(at, Ordering::Relaxed);
                    return Ok(answer.into_inner());
                }
                Ok(Err(status)) => problems.push(format!("{name}: {}", status.message())),
                Err(_) => problems.push(format!("{name}: no answer within {} s", ANSWER_WITHIN.as_secs())),
            }
        }
        Err(again(Reason::NotRecorded, format!("the server of an ended log needs a node of the newest log. {}", problems.join("; "))))
    }
}
