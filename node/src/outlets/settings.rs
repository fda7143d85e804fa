use std::{path::PathBuf, time::Duration};

use proofline_ledger::{Endpoint, Scheme};
use proofline_proto::v1::{Outlet, WebhookFormat, outlet::Kind};

use super::keys::KeyDirectory;
use crate::net::http_client::{Connections, HttpClient};

/// Whether an endpoint on this machine may be reached without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlaintextPolicy {
    /// No: the node is secured, and so is what it sends.
    Refused,
    /// Yes, on loopback: the node was started for development.
    Loopback,
}

/// The outlet configuration of a node.
#[derive(Clone, Debug)]
pub struct OutletSettings {
    /// Directory of keys and tokens; without one nothing is sent.
    pub keys: Option<PathBuf>,
    /// The issuer whose metadata this node serves.
    pub issuer: Option<String>,
    /// Roots that receivers' certificates are checked with, instead of the system's.
    pub roots: Option<PathBuf>,
    /// Delay before the first retry. Later delays scale with it.
    pub retry_first: Duration,
    /// How long a stream's message is retried.
    pub give_up_after: Duration,
    /// Timeout of one attempt, from the DNS lookup to the end of the response.
    pub timeout: Duration,
    /// Whether plaintext is allowed.
    pub plaintext: PlaintextPolicy,
}

impl OutletSettings {
    pub(super) fn post(&self) -> Result<HttpClient, String> {
        HttpClient::new(self.roots.as_deref(), self.timeout, Connections::Close)
    }

    pub(super) fn keys(&self) -> Result<KeyDirectory<'_>, String> {
        self.keys
            .as_deref()
            .map(KeyDirectory)
            .ok_or_else(|| "no directory of outlet keys is configured".to_owned())
    }

    /// Returns the id of each outlet that lacks something on this node, with the problem. Reads the
    /// files that sending would read.
    pub fn problems(&self, outlets: &[Outlet]) -> Vec<(String, String)> {
        let roots = if outlets.is_empty() {
            None
        } else {
            self.post().err()
        };
        let problem = |outlet: &Outlet| {
            self.check(outlet)
                .err()
                .or_else(|| roots.clone())
                .or_else(|| self.notice(outlet))
        };
        outlets
            .iter()
            .filter_map(|outlet| Some((outlet.outlet_id.clone(), problem(outlet)?)))
            .collect()
    }

    pub(super) fn check(&self, outlet: &Outlet) -> Result<(), String> {
        let keys = self.keys()?;
        match &outlet.kind {
            Some(Kind::SharedSignals(stream)) => {
                keys.signing(&stream.key_id, stream.algorithm())?;
                keys.token(outlet)?;
            }
            Some(Kind::Webhook(webhook)) if webhook.format() == WebhookFormat::Unspecified => {
                keys.webhook_key(&webhook.key_id)?;
            }
            Some(Kind::Webhook(_)) | None => (),
        }

        let endpoint = keys.url(outlet)?;
        match (
            Endpoint::parse(&endpoint).map(|url| url.scheme),
            self.plaintext,
        ) {
            (Some(Scheme::Https), _) | (Some(Scheme::HttpLoopback), PlaintextPolicy::Loopback) => {
                Ok(())
            }
            (Some(Scheme::HttpLoopback), PlaintextPolicy::Refused) => {
                Err("the endpoint has no TLS, but this node requires it".to_owned())
            }
            (None, _) => Err("the endpoint is not a valid URL".to_owned()),
        }
    }

    /// Reports a stream whose tokens name another issuer than this node's metadata: receivers would
    /// not find its keys.
    fn notice(&self, outlet: &Outlet) -> Option<String> {
        match (&outlet.kind, &self.issuer) {
            (Some(Kind::SharedSignals(stream)), Some(issuer)) if stream.issuer == *issuer => None,
            (Some(Kind::SharedSignals(stream)), Some(issuer)) => Some(format!(
                "the configuration of this node has the issuer {issuer}, but the stream has {}",
                stream.issuer
            )),
            (Some(Kind::SharedSignals(_)), None) => {
                Some("the configuration of this node has no issuer".to_owned())
            }
            (Some(Kind::Webhook(_)) | None, _) => None,
        }
    }
}
