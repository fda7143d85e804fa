//! The connection to one node.

use std::sync::Arc;

use proofline_proto::{
    logs,
    v1::{
        audit_client::AuditClient, browse_client::BrowseClient, control_client::ControlClient, ingest_client::IngestClient,
        logs_client::LogsClient, payloads_client::PayloadsClient,
    },
};
use tonic::{
    Request, Status,
    service::{Interceptor, interceptor::InterceptedService},
    transport::Channel,
};

use crate::{known_logs::Memory, profile::Endpoint};

/// Longest message that is taken: a page of a thousand large entries.
const RECEIVED_BYTES_MAX: usize = 80 << 20;
/// Longest message that is sent: a full batch.
const SENT_BYTES_MAX: usize = 8 << 20;

/// A channel whose calls say which logs the client knows.
pub type LogChannel = InterceptedService<Channel, LogMetadata>;

/// Adds the newest log that the client knows to each call, and the log that it reads.
#[derive(Clone, Debug)]
pub struct LogMetadata {
    known: Arc<Memory>,
    log: Option<u32>,
    at_least: u32,
}

impl Interceptor for LogMetadata {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(logs::NEWEST_LOG, self.known.get().newest().max(self.at_least).into());
        if let Some(log) = self.log {
            request.metadata_mut().insert(logs::LOG, log.into());
        }
        Ok(request)
    }
}

/// A connection to one node, with its services. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Link {
    pub(super) endpoint: Arc<str>,
    channel: Channel,
    pub(super) place: usize,
    known: Arc<Memory>,
    /// The log that `Audit` reads; `None` is the newest.
    pub(super) log: Option<u32>,
}

impl Link {
    pub(super) fn new(endpoint: &Endpoint, channel: Channel, place: usize, known: Arc<Memory>) -> Self {
        Self { endpoint: endpoint.to_string().into(), channel, place, known, log: None }
    }

    /// Returns the same connection for another client.
    pub(super) fn at(&self, place: usize, log: Option<u32>) -> Self {
        Self { place, log, ..self.clone() }
    }

    /// A policy that names a successor keeps even a client that has never met it away from lost machines.
    fn with_metadata(&self) -> LogChannel {
        InterceptedService::new(
            self.channel.clone(),
            LogMetadata { known: Arc::clone(&self.known), log: None, at_least: self.known.of_policy },
        )
    }

    /// A reader claims only the logs that it knows, so that `LOG_ENDED` tells it of the others.
    fn for_reading(&self) -> LogChannel {
        InterceptedService::new(self.channel.clone(), LogMetadata { known: Arc::clone(&self.known), log: self.log, at_least: 0 })
    }

    /// Returns the node's address.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Returns the service for collectors.
    #[must_use]
    pub fn ingest_api(&self) -> IngestClient<LogChannel> {
        IngestClient::new(self.with_metadata()).max_decoding_message_size(RECEIVED_BYTES_MAX).max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// The same without the metadata that names a log.
    #[deprecated(note = "knows nothing of successor logs: use `ingest_api`")]
    #[must_use]
    pub fn ingest(&self) -> IngestClient<Channel> {
        IngestClient::new(self.channel.clone()).max_decoding_message_size(RECEIVED_BYTES_MAX).max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// Returns the service for auditors.
    #[must_use]
    pub fn audit_api(&self) -> AuditClient<LogChannel> {
        AuditClient::new(self.for_reading()).max_decoding_message_size(RECEIVED_BYTES_MAX).max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// The same without the metadata that names a log.
    #[deprecated(note = "knows nothing of successor logs: use `audit_api`")]
    #[must_use]
    pub fn audit(&self) -> AuditClient<Channel> {
        AuditClient::new(self.channel.clone()).max_decoding_message_size(RECEIVED_BYTES_MAX).max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// Returns the service for operators.
    #[must_use]
    pub fn control_api(&self) -> ControlClient<LogChannel> {
        ControlClient::new(self.with_metadata()).max_decoding_message_size(RECEIVED_BYTES_MAX).max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// The same without the metadata that names a log.
    #[deprecated(note = "knows nothing of successor logs: use `control_api`")]
    #[must_use]
    pub fn control(&self) -> ControlClient<Channel> {
        ControlClient::new(self.channel.clone()).max_decoding_message_size(RECEIVED_BYTES_MAX).max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// Returns the service for payloads.
    #[must_use]
    pub fn payloads_api(&self) -> PayloadsClient<LogChannel> {
        PayloadsClient::new(self.with_metadata()).max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// The same without the metadata that names a log.
    #[deprecated(note = "knows nothing of successor logs: use `payloads_api`")]
    #[must_use]
    pub fn payloads(&self) -> PayloadsClient<Channel> {
        PayloadsClient::new(self.channel.clone()).max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// Returns the service for looking around without proofs.
    #[must_use]
    pub fn browse_api(&self) -> BrowseClient<LogChannel> {
        BrowseClient::new(self.with_metadata()).max_decoding_message_size(RECEIVED_BYTES_MAX).max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// Returns the service for the logs of the ledger.
    #[must_use]
    pub fn logs_api(&self) -> LogsClient<LogChannel> {
        LogsClient::new(self.with_metadata()).max_decoding_message_size(RECEIVED_BYTES_MAX).max_encoding_message_size(SENT_BYTES_MAX)
    }
}
