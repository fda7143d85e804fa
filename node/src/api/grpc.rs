//! The gRPC services for clients and for peers. Handlers are stateless: they parse, authorize the
//! caller, and submit or read.

mod access_log;
mod approvals;
mod archived_log;
mod audit;
mod browse;
mod certificates;
mod checked_majority;
mod clock;
mod cluster;
mod containment;
mod control;
mod decisions;
mod ended_logs;
mod entry_stream;
mod forward_stream;
mod forwarded_request;
mod ingest;
mod lineage;
mod live_cluster;
mod log_router;
mod logs;
mod membership;
mod open_log;
mod outlet;
mod own_entry;
mod payloads;
mod peer;
mod pending_members;
mod privacy_check;
mod receipt;
mod repair_survey;
mod service;
mod shared_keys;
mod status;
mod submit;
mod submitter;
mod tenant_record;
mod tokens;
mod version;
mod window;

use proofline_ledger::Refusal;
use proofline_proto::{Reason, peer::peer_server::PeerServer, v1};
use tonic::{Request, Status};

pub(crate) use self::access_log::PURPOSE;
use self::peer::PeerService;
pub(crate) use self::{
    archived_log::ArchivedLogServer,
    live_cluster::LiveClusterClient,
    log_router::LogRouter,
    open_log::OpenLog,
    status::{certificate_expired, log_not_here, request_timed_out},
};
pub use crate::context::{ForwardLimiter, NodeContext, QueryLimiter, RecentReaderCache};
use crate::{
    api::access::{AccessError, Caller, Rpc, TenantScope, check_role},
    net::tls,
};

/// Longest message that a client may send: a batch of 4 MiB and its frame.
const CLIENT_MESSAGE_BYTES_MAX: usize = 5 << 20;
/// Longest message between nodes: one append, which the Raft log's reader limits, and its frame.
const PEER_MESSAGE_BYTES_MAX: usize = 64 << 20;

impl NodeContext {
    /// Makes the public services.
    pub(crate) fn public(&self) -> tonic::service::Routes {
        LogRouter::Node(std::sync::Arc::new(self.clone()))
            .services()
            .add_service(
                v1::ingest_server::IngestServer::new(self.clone())
                    .max_decoding_message_size(CLIENT_MESSAGE_BYTES_MAX),
            )
            .add_service(
                v1::control_server::ControlServer::new(self.clone())
                    .max_decoding_message_size(CLIENT_MESSAGE_BYTES_MAX),
            )
            .add_service(
                v1::payloads_server::PayloadsServer::new(self.clone())
                    .max_decoding_message_size(CLIENT_MESSAGE_BYTES_MAX),
            )
    }

    /// Makes the service that other nodes call.
    pub fn between_nodes(&self) -> PeerServer<PeerService> {
        PeerServer::new(PeerService::new(self.clone()))
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX)
    }

    fn check_role(&self, caller: &Caller, rpc: Rpc, scope: TenantScope<'_>) -> Result<(), Status> {
        self.check_begun()?;
        Ok(check_role(&self.state.view(), caller, rpc, scope)?)
    }

    /// Checks the caller's role for the tenant that a request names.
    fn check_tenant(&self, caller: &Caller, rpc: Rpc, tenant: &str) -> Result<(), Status> {
        self.check_role(caller, rpc, TenantScope::Tenant(tenant))
    }

    /// A node without the genesis entry knows no roles yet, which must not look like a denial.
    fn check_begun(&self) -> Result<(), Status> {
        if self.has_begun() {
            Ok(())
        } else {
            Err(status::refusal_status(&Refusal::NotBegun))
        }
    }
}

/// Splits a request into its caller and its message.
fn authenticate<T>(request: Request<T>) -> Result<(Caller, T), Status> {
    Ok((caller(&request)?, request.into_inner()))
}

/// Returns the caller, as authenticated by the listener.
fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    let caller = request
        .extensions()
        .get::<tls::Caller>()
        .and_then(Caller::from_connection);
    let caller = caller.ok_or_else(|| {
        Status::unauthenticated(
            "the client certificate carries no SPIFFE id: it needs one with a path, and must not \
             have keyCertSign or cRLSign",
        )
    })?;

    // A console may name the person for whom it calls.
    let Some(named) = request.metadata().get_bin(proofline_util::console::READER) else {
        return Ok(caller);
    };
    let encoded = named
        .to_bytes()
        .map_err(|error| format!("the named reader is not valid: {error}"));
    encoded
        .and_then(|encoded| caller.naming(&encoded))
        .map_err(|problem| status::malformed(Reason::Malformed, problem))
}

impl From<AccessError> for Status {
    fn from(denied: AccessError) -> Self {
        match denied {
            AccessError::LacksRole { .. } => status::denied(Reason::LacksRole, denied.to_string()),
            AccessError::OtherCollector { .. } => {
                status::denied(Reason::OtherCollector, denied.to_string())
            }
            AccessError::UnknownCollector(_) => {
                status::unknown(Reason::UnknownCollector, denied.to_string())
            }
            AccessError::Store(fault) => status::fault_status(&fault),
        }
    }
}
