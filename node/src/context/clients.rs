//! Says which clients will be shut out, from the calls that all nodes have seen, the roles in the
//! ledger, and the uploaded renewals.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use proofline_ledger::{StoreFault, listing};
use proofline_proto::v1::{ClientStatus, Role};
use proofline_util::user_agent;
use tokio_util::sync::CancellationToken;

use super::NodeContext;
use crate::{
    net::{
        certificates::EXPIRY_WARNING_WINDOW,
        tls::{PresentedCertificate, RENEWAL_GRACE},
    },
    storage::client_table::ROWS_MAX,
    time::{nanos, unix_ns},
};

const REVIEW_INTERVAL: Duration = Duration::from_secs(30);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection lasts an hour. Whoever still shows the old certificate after twice that time could
/// not install the renewal.
const INSTALL_TIMEOUT: Duration = Duration::from_hours(2);
/// A short-lived certificate is at risk only in this last part of its life.
const WARNING_DIVISOR: u64 = 4;

impl NodeContext {
    /// Reviews the clients and saves their table, regularly and at shutdown.
    pub(crate) async fn keep_clients(self, shutdown: CancellationToken) {
        while !shutdown.is_cancelled() {
            let round = async {
                if let Err(error) = self.review_clients().await {
                    tracing::warn!(%error, "cannot check which clients will be shut out");
                }
                tokio::time::sleep(REVIEW_INTERVAL).await;
            };
            shutdown.run_until_cancelled(round).await;

            let table = self.client_table.clone();
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || table.save()).await {
                tracing::warn!(%error, "cannot save the table of clients");
            }
        }
    }

    /// Learns the calls that the other nodes have seen, and returns the holders of roles: first
    /// those at risk, and last those without a known call.
    pub(crate) async fn review_clients(&self) -> io::Result<Vec<ClientStatus>> {
        let mut others = self.peers.members();
        others.remove(&self.peers.node_id());
        let calls = others
            .into_keys()
            .map(|node| tokio::time::timeout(PEER_TIMEOUT, self.peers.clients(node)));
        let answers = futures::future::join_all(calls).await;
        let told = Vec::from_iter(answers.into_iter().flatten().flatten().flatten());

        let node = self.clone();
        let judging = tokio::task::spawn_blocking(move || node.judge_clients(told));
        let clients = judging
            .await
            .map_err(io::Error::other)?
            .map_err(io::Error::other)?;

        let at_risk = clients.iter().filter(|client| client.at_risk).cloned();
        self.clients_at_risk.send_replace(at_risk.collect());
        Ok(clients)
    }

    /// Returns the table, with the renewals that this node has. Blocks on disk I/O.
    pub(crate) fn own_clients(&self) -> Vec<ClientStatus> {
        let mut clients = self.client_table.all();
        clients.truncate(ROWS_MAX);
        for client in &mut clients {
            let key = client.public_key_sha256.as_slice().try_into().ok();
            let renewal = key.and_then(|key| self.certificates.client_expiry(key));
            client.renewal_not_after_unix_s = renewal.unwrap_or(0);
        }
        clients
    }

    /// Returns the roles of each holder, for any tenant. Blocks on disk I/O.
    pub(crate) fn roles_by_holder(&self) -> Result<BTreeMap<String, BTreeSet<Role>>, StoreFault> {
        let state = self.state.view();
        let mut roles = BTreeMap::<_, BTreeSet<_>>::new();
        for grant in listing::grants(&*state, &[], usize::MAX)?.0 {
            let role = grant.role();
            roles.entry(grant.spiffe_id).or_default().insert(role);
        }

        let collectors = listing::collectors(&*state, "", usize::MAX)?.into_iter();
        let active = collectors.filter(|collector| collector.revoked_at_index == 0);
        for registration in active.filter_map(|collector| collector.registration) {
            let held = roles.entry(registration.spiffe_id).or_default();
            held.insert(Role::Collector);
        }

        // A collector on a listener without TLS needs no name.
        roles.remove("");
        Ok(roles)
    }

    fn judge_clients(&self, told: Vec<ClientStatus>) -> Result<Vec<ClientStatus>, StoreFault> {
        let mut roles = self.roles_by_holder()?;
        let now_ns = unix_ns();

        // A client asks every node, so one that has its renewal is enough.
        let mut renewals = BTreeMap::<Vec<u8>, u64>::new();
        for client in told {
            let known = renewals.entry(client.public_key_sha256.clone());
            let known = known.or_default();
            *known = client.renewal_not_after_unix_s.max(*known);
            self.client_table.merge(client);
        }

        // A node that is still applying its log does not know every holder yet.
        let is_current = self.readiness().is_ok();
        let has_role = |holder: &str| !is_current || roles.contains_key(holder);
        self.client_table.prune(has_role, now_ns);

        let numbers = |held: &BTreeSet<Role>| held.iter().map(|role| i32::from(*role)).collect();
        let mut clients = self.own_clients();
        clients.retain(|client| roles.contains_key(&client.spiffe_id));
        for client in &mut clients {
            let elsewhere = renewals.get(&client.public_key_sha256).copied();
            let renewal = elsewhere.unwrap_or(0).max(client.renewal_not_after_unix_s);
            client.roles = roles.get(&client.spiffe_id).map_or_else(Vec::new, numbers);
            forecast(client, renewal, now_ns / 1_000_000_000);
        }
        clients.sort_by_key(|client| (!client.at_risk, client.shut_out_unix_s));

        for client in &clients {
            roles.remove(&client.spiffe_id);
        }
        clients.extend(roles.into_iter().map(|(spiffe_id, held)| ClientStatus {
            spiffe_id,
            roles: numbers(&held),
            ..ClientStatus::default()
        }));
        clients.truncate(2 * ROWS_MAX);
        Ok(clients)
    }
}

/// Describes a call that arrives now.
pub(crate) fn client_call(certificate: &PresentedCertificate, agent: Option<&str>) -> ClientStatus {
    let (release, apply_version_known) = agent.and_then(user_agent::parse).unwrap_or(("", 0));
    ClientStatus {
        spiffe_id: certificate.holder.as_str().to_owned(),
        last_call_unix_ns: unix_ns(),
        release: release.to_owned(),
        apply_version_known,
        public_key_sha256: certificate.key.to_vec(),
        not_before_unix_s: certificate.not_before_unix_s,
        not_after_unix_s: certificate.not_after_unix_s,
        ..ClientStatus::default()
    }
}

/// Fills in when a client is shut out, given the expiry of the newest certificate for its key.
fn forecast(client: &mut ClientStatus, newest_unix_s: u64, now_s: u64) {
    let presented = client.not_after_unix_s;
    let renewal = Some(newest_unix_s).filter(|newest| *newest > presented);

    // A client that does not tell its release may never ask, or only while it can connect.
    let fetched = client.renewal_fetched_unix_ns;
    let is_stuck =
        fetched != 0 && client.last_call_unix_ns.saturating_sub(fetched) > nanos(INSTALL_TIMEOUT);
    let reachable = renewal.filter(|_| !client.release.is_empty() && !is_stuck);
    let shut_out = reachable.map_or(presented, |renewal| {
        renewal.min(presented.saturating_add(RENEWAL_GRACE.as_secs()))
    });

    let life = presented.saturating_sub(client.not_before_unix_s);
    let warning = EXPIRY_WARNING_WINDOW.as_secs().min(life / WARNING_DIVISOR);
    client.renewal_not_after_unix_s = renewal.unwrap_or(0);
    client.shut_out_unix_s = shut_out;
    client.at_risk = shut_out.saturating_sub(now_s) <= warning;
}

#[cfg(test)]
mod tests {
    use proofline_proto::units::DAY_NS;

    use super::*;

    const DAY_S: u64 = 86_400;

    /// Returns the day from which the holder of a certificate for days 0 to 90 is shut out, and
    /// whether that is near.
    fn on_day(today: u64, renewed_until: u64, client: &ClientStatus) -> (u64, bool) {
        let mut client = ClientStatus {
            not_after_unix_s: 90 * DAY_S,
            ..client.clone()
        };
        forecast(&mut client, renewed_until * DAY_S, today * DAY_S);
        (client.shut_out_unix_s / DAY_S, client.at_risk)
    }

    #[test]
    fn renewal_helps_only_a_client_that_can_get_it() {
        let old = ClientStatus::default();
        let new = ClientStatus {
            release: "proofline/0.6.0".to_owned(),
            ..ClientStatus::default()
        };
        let stuck = ClientStatus {
            renewal_fetched_unix_ns: 70 * DAY_NS,
            last_call_unix_ns: 79 * DAY_NS,
            ..new.clone()
        };

        assert_eq!(on_day(70, 0, &new), (90, false));
        assert_eq!(on_day(80, 0, &new), (90, true));
        assert_eq!(on_day(80, 150, &new), (150, false));
        assert_eq!(on_day(140, 150, &new), (150, true));
        assert_eq!(on_day(480, 550, &new), (490, true));
        assert_eq!(on_day(80, 150, &old), (90, true));
        assert_eq!(on_day(80, 150, &stuck), (90, true));
    }

    #[test]
    fn fresh_short_lived_certificate_is_no_risk() {
        let client = ClientStatus {
            not_before_unix_s: 82 * DAY_S,
            ..ClientStatus::default()
        };
        assert_eq!(on_day(85, 0, &client), (90, false));
        assert_eq!(on_day(89, 0, &client), (90, true));
    }
}
