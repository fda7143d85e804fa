//! Routes each `Audit` request to the log that it addresses.

use std::sync::Arc;

use proofline_proto::v1;
use tonic::{Status, service::Routes};

use super::{ArchivedLogServer, CLIENT_MESSAGE_BYTES_MAX, NodeContext};
use crate::context::QueryLimiter;

/// Routes reads to the logs that this process serves.
#[derive(Clone)]
pub(crate) enum LogRouter {
    /// A member of the cluster: the newest log, and the ended ones that it keeps.
    Node(Arc<NodeContext>),
    /// A server of one ended log.
    Archive(Arc<ArchivedLogServer>),
}

impl LogRouter {
    pub(crate) fn services(self) -> Routes {
        let audit = v1::audit_server::AuditServer::new(self.clone())
            .max_decoding_message_size(CLIENT_MESSAGE_BYTES_MAX);
        Routes::new(audit)
            .add_service(v1::browse_server::BrowseServer::new(self.clone()))
            .add_service(v1::cluster_server::ClusterServer::new(self.clone()))
            .add_service(v1::logs_server::LogsServer::new(self))
    }

    pub(super) fn node(&self) -> Result<&NodeContext, Status> {
        match self {
            Self::Node(api) => Ok(api),
            Self::Archive(_) => Err(Status::unimplemented(
                "this server only reads an ended log: ask a node",
            )),
        }
    }

    /// Returns the concurrency limiter for lineage queries.
    pub(super) fn lineage_limiter(&self) -> &QueryLimiter {
        match self {
            Self::Node(api) => &api.lineage_limiter,
            Self::Archive(archive) => &archive.lineage_limiter,
        }
    }

    /// Returns the concurrency limiter for sequential reads of a log.
    pub(super) fn read_limiter(&self) -> &QueryLimiter {
        match self {
            Self::Node(api) => &api.read_limiter,
            Self::Archive(archive) => &archive.read_limiter,
        }
    }
}
