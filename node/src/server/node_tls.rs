//! The certificates of a node, as each of its listeners and connections uses them.

use std::sync::Arc;

use proofline_proto::v1::Predecessor;

use crate::{
    config::TransportSecurity,
    error::NodeError,
    member::Member,
    net::{
        certificates::OwnCredentials,
        tls::{Credentials, Security, Transport},
    },
    succession::superseded,
};

/// The TLS settings of this node's listeners and outgoing connections.
pub(super) struct NodeTls {
    pub(super) transport: Transport,
    pub(super) peers: Security,
    pub(super) clients: Security,
    pub(super) tiles: Security,
    /// `None` without TLS.
    pub(super) own: Option<OwnCredentials>,
}

impl NodeTls {
    /// Returns how to call the client listeners of other nodes; `None` if the certificate for
    /// clients names no node.
    pub(super) fn as_client(&self) -> Option<Transport> {
        self.own.as_ref().map_or(Some(Transport::Plaintext), |own| {
            Transport::mutual(Arc::clone(&own.clients)).ok()
        })
    }

    /// Asks members which logs ended with a loss.
    pub(super) async fn losses(&self, members: Vec<Member>) -> Vec<Predecessor> {
        let Some(transport) = self.as_client() else {
            return Vec::new();
        };
        superseded::losses(&transport, members).await
    }

    pub(super) fn from_config(secured: &TransportSecurity) -> Result<Self, NodeError> {
        match secured {
            TransportSecurity::Loopback => Ok(Self {
                transport: Transport::Plaintext,
                peers: Security::Plaintext,
                clients: Security::Plaintext,
                tiles: Security::Plaintext,
                own: None,
            }),
            TransportSecurity::Mutual { peers, clients } => {
                let peers = Arc::new(Credentials::open(peers.clone())?);
                let clients = Arc::new(Credentials::open(clients.clone())?);
                Ok(Self {
                    transport: Transport::mutual(Arc::clone(&peers))?,
                    own: Some(OwnCredentials {
                        peers: Arc::clone(&peers),
                        clients: Arc::clone(&clients),
                    }),
                    peers: Security::Mutual(peers),
                    tiles: Security::Optional(Arc::clone(&clients)),
                    clients: Security::Renewing(clients),
                })
            }
        }
    }
}
