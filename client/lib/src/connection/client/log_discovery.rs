//! Discovers successor logs, and selects the log to read.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use proofline_proto::{Reason, v1};
use tokio::{task::JoinSet, time::Instant};
use tonic::{Code, Response, Status};

use super::{Client, Link, link::Selection, topology::LinkList, with_timeout};
use crate::connection::{fault::Fault, known_logs::KnownLogs, refusal::Refusal, retry::CallError};

/// How long a survey waits for the other nodes after the first response.
pub(super) const SURVEY_GRACE_PERIOD: Duration = Duration::from_secs(1);

impl Client {
    /// Returns the cached list of logs, without making a request.
    pub fn known_logs(&self) -> Arc<KnownLogs> {
        self.ledger.logs.get()
    }

    /// Returns the number of the newest log that the client knows.
    pub fn newest_log(&self) -> u32 {
        self.known_logs().newest()
    }

    pub(crate) fn recall_logs(&self, copy: &std::path::Path) {
        self.ledger.logs.merge_file(copy);
    }

    /// Fetches the list of logs from one node, and from all nodes if it differs from the cache.
    /// Sign for [`KnownLogs::newest_origin`] of the result.
    pub async fn learn_logs(&self) -> Result<Arc<KnownLogs>, CallError> {
        let answer = self.for_newest_log().call(list).await?;
        if !self.ledger.logs.refresh(&answer) {
            self.survey(answer.logs.last().map(|log| log.origin.as_str()))
                .await;
        }
        if self.newest_log() > 0 {
            Box::pin(self.learn_members_if_due()).await;
        }
        Ok(self.known_logs())
    }

    /// Returns a client whose `Audit` calls read one log, even after it has ended. It tries the
    /// nodes, then the servers of that log.
    pub fn for_log(&self, log: u32) -> Self {
        self.selecting(&Selection {
            log: Some(log),
            ..self.link().selection.clone()
        })
    }

    /// Returns a client that reads whichever log is the newest, as a new client does.
    pub fn for_newest_log(&self) -> Self {
        self.selecting(&Selection {
            log: None,
            ..self.link().selection.clone()
        })
    }

    /// Returns a client whose calls name a person, and are limited to that person's tenants. The
    /// certificate needs the role CONSOLE.
    pub fn naming(&self, reader: &proofline_proto::v1::NamedReader) -> Self {
        let reader = Some(tonic::metadata::BinaryMetadataValue::from_bytes(
            &prost::Message::encode_to_vec(reader),
        ));
        self.selecting(&Selection {
            reader,
            ..self.link().selection.clone()
        })
    }

    /// Returns the log that [`Self::for_log`] selected.
    pub fn selected_log(&self) -> Option<u32> {
        self.link().selection.log
    }

    fn selecting(&self, selection: &Selection) -> Self {
        if *selection == self.link().selection {
            return self.clone();
        }
        if self.is_pinned {
            return Self {
                links: LinkList::fixed(self.link().at(0, selection)).into(),
                ..self.clone()
            };
        }
        // A server of an ended log must not become the preferred node of other clients.
        let current = match selection.log.filter(|log| *log < self.newest_log()) {
            Some(_) => Arc::new(AtomicUsize::new(
                self.ledger.current.load(Ordering::Relaxed),
            )),
            None => Arc::clone(&self.ledger.current),
        };
        Self {
            links: self.ledger.topology.links(selection).into(),
            current,
            ..self.clone()
        }
    }

    /// Updates the known logs from a refusal. `newest` is the newest log that the client knew when
    /// it sent the request.
    ///
    /// `LOG_ENDED` stays final only if the client already knew the successor. Otherwise it becomes
    /// a node-specific fault, so that the request is retried: with new metadata, or on a node that
    /// does not invent successors.
    pub(crate) async fn follow(&self, newest: u32, fault: Fault) -> Fault {
        let Fault::Refused(refusal) = &fault else {
            return fault;
        };
        match refusal.reason {
            Reason::LogEnded => {
                let successor = refusal.values.get("successor").map_or("", String::as_str);
                if !self.known_logs().has(successor) {
                    self.survey(Some(successor)).await;
                }
                if self.newest_log() != newest || !self.known_logs().has(successor) {
                    return Fault::Refused(Refusal {
                        code: Code::Unavailable,
                        ..refusal.clone()
                    });
                }
            }
            // A restore may have undone the log that it was signed for. No log has an empty origin,
            // so the nodes are asked although that log is settled.
            Reason::SignatureDoesNotVerify if newest > 0 => self.survey(Some("")).await,
            Reason::LogNotHere if !self.known_logs().is_settled() => self.survey(None).await,
            _ => (),
        }
        fault
    }

    /// Fetches the list of logs from every node, and tallies the responses. Stops early once a
    /// majority confirms the log `expected_origin`.
    async fn survey(&self, expected_origin: Option<&str>) {
        let requested_at = Instant::now();
        let mut surveyed = self.ledger.surveyed.lock().await;
        let is_clear = |logs: &KnownLogs| {
            logs.is_settled() && expected_origin.is_none_or(|origin| logs.has(origin))
        };
        // A survey that began while this one waited for the lock is recent enough.
        if surveyed.is_some_and(|began| began > requested_at) || is_clear(&self.known_logs()) {
            return;
        }

        let links = self.ledger.topology.nodes();
        let began = Instant::now();
        let nodes = links.len();
        let mut requests: JoinSet<_> = links
            .into_iter()
            .map(|link| with_timeout(self.retry.attempt, list(link)))
            .collect();

        let mut responses = Vec::new();
        let mut until = began + self.retry.attempt;
        while let Ok(Some(joined)) = tokio::time::timeout_at(until, requests.join_next()).await {
            let Ok(Ok(response)) = joined else { continue };
            responses.push(response.into_inner());
            until = until.min(Instant::now() + SURVEY_GRACE_PERIOD);
            if is_clear(&self.known_logs().weigh(&responses, nodes)) {
                break;
            }
        }

        self.ledger.logs.learn(&responses, nodes);
        *surveyed = Some(began);
    }
}

/// A log server has no `Logs` service.
async fn list(link: Link) -> Result<Response<v1::ListLogsResponse>, Status> {
    match link.logs_api().list_logs(v1::ListLogsRequest {}).await {
        Err(status) if status.code() == Code::Unimplemented => {
            Ok(Response::new(v1::ListLogsResponse::default()))
        }
        answer => answer,
    }
}
