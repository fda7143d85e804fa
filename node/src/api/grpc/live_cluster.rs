//! How the server of an ended log calls the nodes of the newest one, and follows them as they are
//! replaced.

use std::{
    fs,
    path::PathBuf,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use arc_swap::ArcSwap;
use proofline_proto::{
    Reason,
    v1::{
        self, cluster_client::ClusterClient, control_client::ControlClient, logs_client::LogsClient,
    },
};
use proofline_util::durable;
use tonic::{Code, Response, Status, transport::Channel};
use tonic_types::StatusExt as _;

use super::status::retryable_status;
use crate::{
    member::Member,
    net::{
        certificates,
        tls::{AddressError, Transport},
    },
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);
const RENEWAL_INTERVAL: Duration = Duration::from_mins(1);

/// A client for the nodes of the newest log, with failover.
pub(crate) struct LiveClusterClient {
    transport: Transport,
    /// The voters as last learned, then the other nodes of the configuration.
    nodes: ArcSwap<Vec<(Member, Channel)>>,
    configured: Vec<Member>,
    /// Keeps the learned voters for the next start.
    cache: PathBuf,
    answered_last: AtomicUsize,
}

impl LiveClusterClient {
    pub(crate) fn new(
        transport: Transport,
        configured: Vec<Member>,
        cache: PathBuf,
    ) -> Result<Self, AddressError> {
        configured
            .iter()
            .try_for_each(|member| transport.channel_for_clients(member).map(drop))?;

        // Without the cache, the configured nodes name the others again.
        let learned = fs::read(&cache)
            .ok()
            .and_then(|text| serde_json::from_slice(&text).ok())
            .unwrap_or_default();

        let client = Self {
            transport,
            nodes: ArcSwap::default(),
            configured,
            cache,
            answered_last: AtomicUsize::new(0),
        };
        client.connect(learned);
        Ok(client)
    }

    fn connect(&self, mut members: Vec<Member>) {
        let others: Vec<_> = self
            .configured
            .iter()
            .filter(|member| !members.contains(member))
            .cloned()
            .collect();
        members.extend(others);

        let nodes = members.into_iter().filter_map(|member| {
            self.transport
                .channel_for_clients(&member)
                .ok()
                .map(|channel| (member, channel))
        });
        self.nodes.store(nodes.collect::<Vec<_>>().into());
        self.answered_last.store(0, Ordering::Relaxed);
    }

    /// Learns the voters, and announces `server` to each of them, for as long as it runs.
    pub(crate) async fn follow(&self, server: Option<&v1::LogServer>) {
        let mut voters = Vec::new();
        let mut last_refusal = None;

        loop {
            let ask = async |channel: Channel| {
                let mut node = ClusterClient::new(channel);
                let members = node
                    .list_members(v1::ListMembersRequest {})
                    .await?
                    .into_inner();
                let refusal = match server {
                    Some(server) => node
                        .announce_log_server(server.clone())
                        .await
                        .err()
                        .filter(|status| status.code() != Code::Unavailable),
                    None => None,
                };
                Ok::<_, Status>((members, refusal))
            };

            let nodes = self.nodes.load_full();
            let calls = nodes
                .iter()
                .map(|(_, channel)| tokio::time::timeout(ANNOUNCE_INTERVAL, ask(channel.clone())));
            let (lists, refusals): (Vec<_>, Vec<_>) = futures::future::join_all(calls)
                .await
                .into_iter()
                .flatten()
                .flatten()
                .unzip();

            // The same refusal is logged once, not in every round.
            let refusal = refusals
                .into_iter()
                .flatten()
                .next()
                .map(|status| status.message().to_owned());
            if refusal != last_refusal
                && let Some(refusal) = &refusal
            {
                tracing::warn!(refusal, "the nodes do not list this server");
            }
            last_refusal = refusal;

            let newest = lists.into_iter().max_by_key(|list| list.version);
            if let Some(newest) = newest.filter(|list| list.voters != voters) {
                voters = newest.voters;
                let member = |voter: &v1::Member| Member {
                    name: voter.name.clone(),
                    client_address: voter.client_address.clone(),
                    ..Member::default()
                };
                let members: Vec<_> = voters.iter().map(member).collect();

                if let Err(error) = serde_json::to_vec(&members)
                    .map_err(Into::into)
                    .and_then(|text| durable::replace(&self.cache, &text))
                {
                    tracing::warn!(%error, file = %self.cache.display(), "cannot keep the list of nodes for the next start");
                }
                self.connect(members);
            }

            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    /// Asks the nodes for a renewal of this server's certificate: regularly, and sooner while it has
    /// expired. Never returns.
    pub(crate) async fn keep_certificate(&self) {
        let Transport::Mutual { credentials, .. } = &self.transport else {
            return std::future::pending().await;
        };

        let mut last_error = None;
        loop {
            let renewing = certificates::renew_from(credentials, |key| self.renewals(key.to_vec()));
            let error = renewing.await.err();
            if let Some(reason) = error.as_ref().filter(|_| error != last_error) {
                tracing::warn!(
                    reason,
                    "there is a renewed certificate for this server, but it cannot be used"
                );
            }
            last_error = error;

            let is_valid = credentials.validity_problem().is_none();
            tokio::time::sleep(if is_valid {
                RENEWAL_INTERVAL
            } else {
                ANNOUNCE_INTERVAL
            })
            .await;
        }
    }

    async fn renewals(&self, key: Vec<u8>) -> Vec<v1::Certificate> {
        let nodes = self.nodes.load_full();
        let calls = nodes.iter().map(|(_, channel)| {
            let public_keys = vec![key.clone()];
            let mut node = ControlClient::new(channel.clone());
            tokio::time::timeout(REQUEST_TIMEOUT, async move {
                node.get_certificates(v1::GetCertificatesRequest { public_keys })
                    .await
            })
        });

        let answers = futures::future::join_all(calls).await.into_iter();
        let answers = answers.flatten().flatten();
        answers
            .flat_map(|it| it.into_inner().certificates)
            .collect()
    }

    pub(crate) async fn logs(&self) -> Result<v1::ListLogsResponse, Status> {
        self.call_with_failover(
            |mut node| async move { node.list_logs(v1::ListLogsRequest {}).await },
        )
        .await
    }

    pub(crate) async fn admit(
        &self,
        request: &v1::AdmitReaderRequest,
    ) -> Result<Vec<v1::RoleGrant>, Status> {
        Ok(self
            .call_with_failover(|mut node| async move { node.admit_reader(request.clone()).await })
            .await?
            .grants)
    }

    async fn call_with_failover<T, F>(
        &self,
        call: impl Fn(LogsClient<Channel>) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut problems = Vec::new();
        let first = self.answered_last.load(Ordering::Relaxed);
        let nodes = self.nodes.load_full();

        for (at, (Member { name, .. }, channel)) in nodes
            .iter()
            .enumerate()
            .cycle()
            .skip(first)
            .take(nodes.len())
        {
            match tokio::time::timeout(REQUEST_TIMEOUT, call(LogsClient::new(channel.clone())))
                .await
            {
                Ok(Ok(response)) => {
                    self.answered_last.store(at, Ordering::Relaxed);
                    return Ok(response.into_inner());
                }
                Ok(Err(status)) if refuses_collector(&status) => return Err(status),
                Ok(Err(status)) => problems.push(format!("{name}: {}", status.message())),
                Err(_) => problems.push(format!(
                    "{name}: no answer within {} s",
                    REQUEST_TIMEOUT.as_secs()
                )),
            }
        }

        Err(retryable_status(
            Reason::NotRecorded,
            format!(
                "the server of an ended log needs a node of the newest log. {}",
                problems.join("; ")
            ),
        ))
    }
}

/// Returns whether a node has refused the collector that is reading, rather than this server. That
/// answer is final, and belongs to the reader.
fn refuses_collector(status: &Status) -> bool {
    status.get_details_error_info().is_some_and(|info| {
        matches!(
            Reason::parse(&info.reason),
            Reason::CollectorRevoked | Reason::OtherCollector | Reason::UnknownCollector
        )
    })
}
