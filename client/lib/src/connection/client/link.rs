//! The connection to one node.

use std::sync::Arc;

use proofline_proto::{
    logs,
    v1::{
        audit_client::AuditClient, browse_client::BrowseClient, cluster_client::ClusterClient,
        control_client::ControlClient, ingest_client::IngestClient, logs_client::LogsClient,
        payloads_client::PayloadsClient,
    },
};
use proofline_util::console;
use tonic::{
    Request, Status,
    metadata::BinaryMetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
    transport::Channel,
};

use crate::connection::{known_logs::KnownLogsCache, profile::Endpoint};

/// Maximum size of a received message: a page of a thousand large entries.
const RECEIVED_BYTES_MAX: usize = 80 << 20;
/// Maximum size of a sent message: a full batch.
const SENT_BYTES_MAX: usize = 8 << 20;

/// A channel that adds the client's known logs to each request.
pub type LogChannel = InterceptedService<Channel, LogMetadata>;

/// Adds the newest known log, the log being read and the named reader to the metadata of each
/// request.
#[derive(Clone, Debug)]
pub struct LogMetadata {
    known: Arc<KnownLogsCache>,
    log: Option<u32>,
    at_least: u32,
    reader: Option<BinaryMetadataValue>,
}

impl Interceptor for LogMetadata {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(
            logs::NEWEST_LOG,
            self.known.get().newest().max(self.at_least).into(),
        );
        if let Some(log) = self.log {
            request.metadata_mut().insert(logs::LOG, log.into());
        }
        if let Some(reader) = &self.reader {
            request
                .metadata_mut()
                .insert_bin(console::READER, reader.clone());
        }
        Ok(request)
    }
}

/// A connection to one node, with its services. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Link {
    pub(super) endpoint: Arc<str>,
    channel: Channel,
    pub(super) index: usize,
    known: Arc<KnownLogsCache>,
    pub(super) selection: Selection,
}

/// What sets a client apart from the others of its profile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Selection {
    /// The log that `Audit` reads; `None` is the newest.
    pub(super) log: Option<u32>,
    /// The person for whom a console calls.
    pub(super) reader: Option<BinaryMetadataValue>,
}

impl Link {
    pub(super) fn new(
        endpoint: &Endpoint,
        channel: Channel,
        index: usize,
        known: Arc<KnownLogsCache>,
    ) -> Self {
        Self {
            endpoint: endpoint.to_string().into(),
            channel,
            index,
            known,
            selection: Selection::default(),
        }
    }

    /// Returns the same connection for another client.
    pub(super) fn at(&self, index: usize, selection: &Selection) -> Self {
        Self {
            index,
            selection: selection.clone(),
            ..self.clone()
        }
    }

    /// A policy that names a successor keeps the client away from lost machines, even if it has
    /// never contacted the successor.
    fn with_metadata(&self) -> LogChannel {
        self.intercepted(None, self.known.of_policy)
    }

    /// A reader claims only the logs that it knows, so that it learns of the others from
    /// `LOG_ENDED`.
    fn for_reading(&self) -> LogChannel {
        self.intercepted(self.selection.log, 0)
    }

    fn intercepted(&self, log: Option<u32>, at_least: u32) -> LogChannel {
        let metadata = LogMetadata {
            known: Arc::clone(&self.known),
            log,
            at_least,
            reader: self.selection.reader.clone(),
        };
        InterceptedService::new(self.channel.clone(), metadata)
    }

    /// Returns the node's address.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Returns the `Ingest` client, for collectors.
    pub fn ingest_api(&self) -> IngestClient<LogChannel> {
        IngestClient::new(self.with_metadata())
            .max_decoding_message_size(RECEIVED_BYTES_MAX)
            .max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// Returns the `Audit` client, for auditors.
    pub fn audit_api(&self) -> AuditClient<LogChannel> {
        AuditClient::new(self.for_reading())
            .max_decoding_message_size(RECEIVED_BYTES_MAX)
            .max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// Returns the `Control` client, for operators.
    pub fn control_api(&self) -> ControlClient<LogChannel> {
        ControlClient::new(self.with_metadata())
            .max_decoding_message_size(RECEIVED_BYTES_MAX)
            .max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// Returns the `Payloads` client.
    pub fn payloads_api(&self) -> PayloadsClient<LogChannel> {
        PayloadsClient::new(self.with_metadata()).max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// Returns the `Browse` client, for unverified queries. It reads the same log as `Audit`.
    pub fn browse_api(&self) -> BrowseClient<LogChannel> {
        BrowseClient::new(self.intercepted(self.selection.log, self.known.of_policy))
            .max_decoding_message_size(RECEIVED_BYTES_MAX)
            .max_encoding_message_size(SENT_BYTES_MAX)
    }

    /// Returns the `Cluster` client.
    pub fn cluster_api(&self) -> ClusterClient<LogChannel> {
        ClusterClient::new(self.with_metadata()).max_decoding_message_size(RECEIVED_BYTES_MAX)
    }

    /// Returns the `Logs` client.
    pub fn logs_api(&self) -> LogsClient<LogChannel> {
        LogsClient::new(self.with_metadata())
            .max_decoding_message_size(RECEIVED_BYTES_MAX)
            .max_encoding_message_size(SENT_BYTES_MAX)
    }
}
