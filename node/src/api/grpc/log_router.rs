//! Routes each `Audit` request to the log that it addresses.

use std::sync::Arc;

use proofline_proto::{
    Reason, logs,
    v1::{self, audit_server::Audit},
};
use tonic::{Request, Response, Status, service::Routes};

use super::{
    Api, ArchivedLogServer, CLIENT_MESSAGE_BYTES_MAX, OpenLog,
    audit::CheckpointStream,
    caller,
    entry_stream::EntryChunkStream,
    lineage::LineagePageStream,
    status::{log_ended, log_not_here, malformed},
};
use crate::{api::access::Caller, context::QueryLimiter};

/// Routes reads to the logs that this process serves.
#[derive(Clone)]
pub(crate) enum LogRouter {
    /// A member of the cluster: the newest log, and the ended ones that it keeps.
    Node(Arc<Api>),
    /// A server of one ended log.
    Archive(Arc<ArchivedLogServer>),
}

impl LogRouter {
    pub(crate) fn services(self) -> Routes {
        let audit = v1::audit_server::AuditServer::new(self.clone()).max_decoding_message_size(CLIENT_MESSAGE_BYTES_MAX);
        Routes::new(audit)
            .add_service(v1::browse_server::BrowseServer::new(self.clone()))
            .add_service(v1::logs_server::LogsServer::new(self))
    }

    /// Opens a log for one call: the newest one here, unless `log` names another.
    pub(crate) async fn open(&self, log: Option<u32>, caller: Option<&Caller>) -> Result<OpenLog, Status> {
        let own = match self {
            Self::Node(api) => api.state.view().log(),
            Self::Archive(shelf) => shelf.log.size.log(),
        };
        let log = log.unwrap_or(own);
        let (ended, grants) = match (self, caller) {
            (Self::Node(_), _) if log == own => (None, Vec::new()),
            (Self::Node(api), _) => (Some(api.ended_log(log).await?), Vec::new()),
            (Self::Archive(_), _) if log != own => return Err(log_not_here(log)),
            (Self::Archive(shelf), None) => (Some(Arc::clone(&shelf.log)), Vec::new()),
            (Self::Archive(shelf), Some(caller)) => {
                let request = v1::AdmitReaderRequest { log, reader: caller.to_string(), ..Default::default() };
                (Some(Arc::clone(&shelf.log)), shelf.newest.admit(&request).await?)
            }
        };
        Ok(OpenLog { router: self.clone(), log, ended, grants })
    }

    pub(super) async fn open_for<T: Sync>(&self, request: &Request<T>) -> Result<OpenLog, Status> {
        let number = |name: &'static str| {
            let read = request.metadata().get(name).map(|given| given.to_str().ok().and_then(|text| text.parse::<u32>().ok()));
            read.map(|it| it.ok_or_else(|| malformed(Reason::Malformed, format!("the metadata {name} must be the number of a log"))))
                .transpose()
        };
        let (mut log, known) = (number(logs::LOG)?, number(logs::NEWEST_LOG)?.unwrap_or(0));
        if let Self::Node(api) = self {
            // A response from one log would look complete to a caller that knows no other.
            if known < api.state.view().log() {
                return Err(log_ended(&api.newest_origin()));
            }
            log = log.or(Some(known));
        }
        self.open(log, Some(&caller(request)?)).await
    }

    pub(super) fn node(&self) -> Result<&Api, Status> {
        match self {
            Self::Node(api) => Ok(api),
            Self::Archive(_) => Err(Status::unimplemented("this server only reads an ended log: ask a node")),
        }
    }

    /// Returns the concurrency limiter for lineage queries.
    pub(super) fn lineage_limiter(&self) -> &QueryLimiter {
        match self {
            Self::Node(api) => &api.lineage_limiter,
            Self::Archive(shelf) => &shelf.lineage_limiter,
        }
    }

    /// Returns the concurrency limiter for sequential reads of a log.
    pub(super) fn read_limiter(&self) -> &QueryLimiter {
        match self {
            Self::Node(api) => &api.read_limiter,
            Self::Archive(shelf) => &shelf.read_limiter,
        }
    }
}

macro_rules! pass_on {
    ($($call:ident($request:ident) -> $answer:ty;)*) => {
        #[tonic::async_trait]
        impl Audit for LogRouter {
            type WatchCheckpointsStream = CheckpointStream;
            type ReadEntriesStream = EntryChunkStream;
            type TraceLineageStream = LineagePageStream;

            $(async fn $call(&self, request: Request<v1::$request>) -> Result<Response<$answer>, Status> {
                self.open_for(&request).await?.$call(request).await
            })*
        }
    };
}

pass_on! {
    watch_checkpoints(WatchCheckpointsRequest) -> CheckpointStream;
    read_entries(ReadEntriesRequest) -> EntryChunkStream;
    trace_lineage(TraceLineageRequest) -> LineagePageStream;
    get_checkpoint(GetCheckpointRequest) -> v1::GetCheckpointResponse;
    get_entry(GetEntryRequest) -> v1::GetEntryResponse;
    list_sessions(ListSessionsRequest) -> v1::ListSessionsResponse;
    list_session(ListSessionRequest) -> v1::ListSessionResponse;
    get_inclusion_proof(GetInclusionProofRequest) -> v1::GetInclusionProofResponse;
    get_receipt(GetReceiptRequest) -> v1::GetReceiptResponse;
    get_consistency_proof(GetConsistencyProofRequest) -> v1::GetConsistencyProofResponse;
    get_session_proof(GetSessionProofRequest) -> v1::GetSessionProofResponse;
    get_facts(GetFactsRequest) -> v1::GetFactsResponse;
    get_registrations(GetRegistrationsRequest) -> v1::GetRegistrationsResponse;
}
