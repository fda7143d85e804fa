//! The health of the cluster, as one node reports it.

pub mod clients;
mod divergence;
pub mod logs;
pub mod redundancy;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::Result;
use proofline_ledger::limits::{APPLY_VERSION, APPLY_VERSION_FINAL};
use proofline_proto::{logs as log_numbers, v1};
use proofline_verifier::escape;
use schemars::JsonSchema;
use serde::Serialize;

pub use self::divergence::Divergence;
use self::divergence::DivergentPair;
use crate::{
    basis::WithBasis,
    clock::{SECOND_NS, now_ns},
    connection::Connection,
    describe::ends_in,
    error::could_not_check,
    json::Proto,
};

/// Far longer than a node takes to publish the index of what it has applied.
const RECHECK_AFTER: Duration = Duration::from_millis(500);

/// The nodes of the cluster, and its health.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ClusterStatus {
    /// `ok`, `degraded`, `no_leader`, `no_quorum` or `diverged`.
    state: &'static str,
    pub status: Proto<v1::ClusterStatusResponse>,
    /// Certificates that expire soon, the earliest first.
    pub ending: Vec<CertificateExpiry>,
    /// Clients that will be shut out, a pause of retention, rules that only observe, and where one
    /// more lost key or disk would be too many. They change neither `state` nor the exit code.
    pub warnings: Vec<String>,
    /// Present if entries were lost, and every action is denied until the recovery is confirmed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unconfirmed: bool,
    /// Present if `unconfirmed` could not be read: why. The exit code is then not 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_unchecked: Option<String>,
    /// Pairs of nodes with different states.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    diverged: Vec<DivergentPair>,
    #[serde(skip)]
    pub health: ClusterHealth,
}

/// Fetches the status, a second time if only that can show whether nodes have diverged.
pub async fn status(connection: &Connection) -> Result<WithBasis<ClusterStatus>> {
    let request = v1::ClusterStatusRequest {};
    let mut status = connection.client.send(&request).await?;
    let mut earlier = Vec::new();
    if Divergence::needs_recheck(&status.nodes) {
        tokio::time::sleep(RECHECK_AFTER).await;
        let later = connection.client.send(&request).await?;
        earlier = std::mem::replace(&mut status, later).nodes;
    }

    let health = ClusterHealth::from_status(&status, &earlier);
    let diverged = if let ClusterHealth::Diverged(divergence) = &health {
        divergence.pairs()
    } else {
        Vec::new()
    };
    let ending = CertificateExpiry::soonest(&status.nodes, now_ns() / SECOND_NS);
    let mut warnings = clients::warnings(&status.clients, now_ns() / SECOND_NS);
    // A node of an earlier release answers without the clients, while the others count them.
    let is_named = |kind: &str| kind == clients::AT_RISK && !status.clients.is_empty();
    warnings.extend(list_problems(&status.nodes, |problem| {
        is_warning(problem) && !is_named(&problem.kind)
    }));
    if !connection.is_development() {
        warnings.extend(status.redundancy.iter().flat_map(redundancy::warnings));
    }

    // The further requests fail when the status is needed most, so they do not end the command.
    let quick = connection.with_short_timeout();
    let unconfirmed = match log_numbers::number(&status.origin) {
        0 => Ok(false),
        _ => logs::is_unconfirmed(&quick).await,
    };
    let recovery_unchecked = unconfirmed
        .as_ref()
        .err()
        .map(|error| could_not_check("whether an unconfirmed recovery denies every action", error));

    match crate::rules::activated(None, &quick)
        .await
        .and_then(|rules| rules.parse())
    {
        Ok(set) => warnings.extend(set.and_then(|set| set.observing_notice())),
        Err(error) => warnings.push(could_not_check("whether the rules only observe", &error)),
    }

    Ok(connection.reported(ClusterStatus {
        state: health.as_str(),
        ending: ending.into_iter().collect(),
        warnings,
        unconfirmed: unconfirmed.unwrap_or(false),
        recovery_unchecked,
        diverged,
        status: Proto(status),
        health,
    }))
}

impl ClusterStatus {
    /// Describes what needs attention although the cluster works.
    pub fn cautions(&self) -> Vec<String> {
        let tenants = self.status.tenants_without_retention.iter();
        let kept = tenants.map(|it| {
            format!("tenant {it} stores content without a retention, so it is never deleted")
        });
        self.warnings.iter().cloned().chain(kept).collect()
    }

    /// Describes what is wrong with the cluster, the most severe first.
    pub fn problems(&self) -> Vec<String> {
        let health = (self.health != ClusterHealth::Healthy).then(|| self.health.in_words());
        health
            .into_iter()
            .chain(
                self.unconfirmed
                    .then(|| "every call is denied until the recovery is confirmed".to_owned()),
            )
            .chain(self.recovery_unchecked.clone())
            .chain(node_problems(&self.status.nodes))
            .chain(unreached(&self.status.nodes))
            .chain(self.ending.iter().map(CertificateExpiry::in_words))
            .collect()
    }
}

/// Describes the apply version in force, and what blocks an upgrade.
pub fn version(status: &v1::ClusterStatusResponse) -> String {
    let answering = status.nodes.iter().filter(|node| node.error.is_empty());
    // The first release does not report it.
    let in_force = status.apply_version.max(1);

    // A draft is no upgrade to suggest.
    let known = |node: &v1::NodeStatus| match node.apply_version_known.max(1) {
        known @ ..=APPLY_VERSION => known.min(APPLY_VERSION_FINAL.max(in_force)),
        later => later,
    };
    let newest = answering.clone().map(known).max().unwrap_or_default();

    let old: Vec<_> = answering
        .clone()
        .filter(|node| known(node) < in_force)
        .map(|node| node.name.as_str())
        .collect();
    if !old.is_empty() {
        return format!(
            "{in_force}, WHICH {} DOES NOT KNOW: install a newer release there",
            old.join(", ")
        );
    }

    let behind: Vec<_> = answering
        .filter(|node| known(node) < newest)
        .map(|node| node.name.as_str())
        .collect();
    match (newest > in_force, behind.is_empty()) {
        (false, _) => in_force.to_string(),
        (true, true) => format!("{in_force}; every answering node supports {newest}"),
        (true, false) => format!(
            "{in_force}; {} supports no later one, the others support {newest}",
            behind.join(", ")
        ),
    }
}

/// Lists the problems that the nodes report, without warnings.
pub fn node_problems(nodes: &[v1::NodeStatus]) -> Vec<String> {
    list_problems(nodes, |problem| !is_warning(problem))
        .iter()
        .map(|line| escape(line))
        .collect()
}

/// An effect that this release does not know is no warning.
fn is_warning(problem: &v1::HealthProblem) -> bool {
    problem.effect() == v1::HealthEffect::Warning
}

/// Gives each message one line, after the nodes that report it.
fn list_problems(
    nodes: &[v1::NodeStatus],
    is_listed: impl Fn(&v1::HealthProblem) -> bool,
) -> Vec<String> {
    let mut names = BTreeMap::<&str, Vec<&str>>::new();
    for node in nodes {
        for problem in node.problems.iter().filter(|problem| is_listed(problem)) {
            names.entry(&problem.message).or_default().push(&node.name);
        }
    }

    names
        .into_iter()
        .map(|(message, names)| format!("{}: {message}", names.join(", ")))
        .collect()
}

/// Lists reachable nodes that cannot call other reachable nodes. They cannot lead, and nothing else
/// shows it.
pub fn unreached(nodes: &[v1::NodeStatus]) -> impl Iterator<Item = String> {
    nodes
        .iter()
        .filter(|node| node.error.is_empty())
        .flat_map(|node| {
            node.unreached.iter().filter_map(|peer| {
                let called = nodes
                    .iter()
                    .find(|other| other.node_id == peer.node_id && other.error.is_empty())?;
                Some(format!(
                    "{} CANNOT CALL {}, so it cannot lead: {}",
                    node.name,
                    called.name,
                    escape(&peer.reason)
                ))
            })
        })
}

/// Counts the entries of a log, and names it unless it is the first: a node may be a log behind.
fn count(size: u64) -> String {
    match log_numbers::log_of(size) {
        0 => size.to_string(),
        log => format!("{} in log {log}", log_numbers::within(size)),
    }
}

/// Returns a node's name, role, address, entries, checkpoint, Raft index, clock offset, version and
/// error.
pub fn row(node: &v1::NodeStatus) -> [String; 9] {
    let answers = node.error.is_empty();
    let known = |value: String| if answers { value } else { "-".to_owned() };
    let role = node.role().label().to_ascii_lowercase();

    [
        node.name.clone(),
        known(role),
        node.client_address.clone(),
        known(count(node.tree_size)),
        known(count(node.checkpoint_size)),
        known(node.applied_log_index.to_string()),
        known(format!("{:+} ms", node.clock_offset_ms)),
        known(if node.commit.is_empty() {
            node.version.clone()
        } else {
            format!("{} ({})", node.version, node.commit)
        }),
        node.error.clone(),
    ]
}

/// A certificate or a root that expires soon.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct CertificateExpiry {
    #[serde(skip)]
    seconds_left: u64,
    /// A SPIFFE id, `peers' root` or `clients' root`.
    what: String,
    /// `peer_tls` or `client_tls` if a node uses it, `kept` if it was uploaded to a node, or
    /// `root`.
    kind: String,
    /// Whole days until it expires. 0 if it has expired, or expires within a day.
    days_left: u64,
}

impl CertificateExpiry {
    /// Lists each once, the earliest first, even if several nodes report it or one node uses what
    /// others store for it.
    fn soonest(nodes: &[v1::NodeStatus], now_s: u64) -> BTreeSet<Self> {
        let all = || nodes.iter().flat_map(|node| &node.ending);
        let is_used = |kept: &v1::EndingCertificate| {
            all().any(|other| {
                other.kind != kept.kind
                    && (&other.what, other.not_after_unix_s) == (&kept.what, kept.not_after_unix_s)
            })
        };
        let expiry = |certificate: &v1::EndingCertificate| {
            let seconds_left = certificate.not_after_unix_s.saturating_sub(now_s);
            Self {
                seconds_left,
                what: certificate.what.clone(),
                kind: certificate.kind.clone(),
                days_left: seconds_left / 86_400,
            }
        };

        all()
            .filter(|certificate| certificate.kind != "kept" || !is_used(certificate))
            .map(expiry)
            .collect()
    }

    pub fn in_words(&self) -> String {
        let when = ends_in(self.seconds_left);
        match self.kind.as_str() {
            "root" => format!("the {} {when}", self.what),
            "kept" => format!("the certificate of {} {when}", self.what),
            kind => format!("the {kind} certificate of {} {when}", self.what),
        }
    }
}

/// The health of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterHealth {
    Healthy,
    NoLeader,
    /// Fewer than a majority respond, even if the node that was called still reports a leader.
    NoQuorum(Vec<String>),
    /// These nodes do not respond.
    Degraded(Vec<String>),
    /// All nodes respond, and these report a problem.
    Unhealthy(Vec<String>),
    Diverged(Divergence),
}

impl ClusterHealth {
    /// `earlier` is the previous status, if it was fetched twice.
    fn from_status(status: &v1::ClusterStatusResponse, earlier: &[v1::NodeStatus]) -> Self {
        if let Some(divergence) = Divergence::find(&status.nodes, earlier) {
            return Self::Diverged(divergence);
        }

        let missing: Vec<_> = status
            .nodes
            .iter()
            .filter(|node| !node.error.is_empty())
            .map(|node| node.name.clone())
            .collect();
        let has_problem =
            |node: &&v1::NodeStatus| node.problems.iter().any(|problem| !is_warning(problem));
        let unhealthy: Vec<_> = status
            .nodes
            .iter()
            .filter(has_problem)
            .map(|node| node.name.clone())
            .collect();

        match status.leader_id {
            _ if missing.len() * 2 >= status.nodes.len() => Self::NoQuorum(missing),
            0 => Self::NoLeader,
            _ if !missing.is_empty() => Self::Degraded(missing),
            _ if !unhealthy.is_empty() => Self::Unhealthy(unhealthy),
            _ => Self::Healthy,
        }
    }

    fn as_str(&self) -> &'static str {
        match self {
            Self::Healthy => "ok",
            Self::NoLeader => "no_leader",
            Self::NoQuorum(_) => "no_quorum",
            Self::Degraded(_) | Self::Unhealthy(_) => "degraded",
            Self::Diverged(_) => "diverged",
        }
    }

    pub fn in_words(&self) -> String {
        match self {
            Self::Healthy => "ok".to_owned(),
            Self::NoLeader => "NO LEADER: writes are refused".to_owned(),
            Self::NoQuorum(nodes) => format!(
                "NO QUORUM: writes are refused; no answer from {}",
                nodes.join(", ")
            ),
            Self::Degraded(nodes) => format!("DEGRADED: no answer from {}", nodes.join(", ")),
            Self::Unhealthy(nodes) => format!("DEGRADED: a problem on {}", nodes.join(", ")),
            Self::Diverged(divergence) => format!("DIVERGED: {divergence}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(size: u64, root: u8, error: &str) -> v1::NodeStatus {
        let name = format!("node-{root}");
        v1::NodeStatus {
            node_id: root.into(),
            name,
            tree_size: size,
            log_root: vec![root; 32],
            error: error.to_owned(),
            ..Default::default()
        }
    }

    fn health(nodes: Vec<v1::NodeStatus>) -> ClusterHealth {
        ClusterHealth::from_status(
            &v1::ClusterStatusResponse {
                leader_id: 1,
                nodes,
                ..Default::default()
            },
            &[],
        )
    }

    #[test]
    fn lagging_nodes_are_not_divergent() {
        assert_eq!(
            health(vec![node(7, 1, ""), node(6, 2, ""), node(7, 1, "")]),
            ClusterHealth::Healthy
        );
    }

    #[test]
    fn two_roots_at_one_size_prove_divergence() {
        let health = health(vec![
            node(7, 1, ""),
            node(7, 2, ""),
            node(7, 1, "unreachable"),
        ]);
        assert_eq!(health.as_str(), "diverged");
    }

    #[test]
    fn unreachable_node_degrades_the_cluster() {
        assert_eq!(
            health(vec![
                node(7, 1, ""),
                node(7, 1, ""),
                node(0, 2, "unreachable")
            ])
            .as_str(),
            "degraded"
        );
    }

    #[test]
    fn any_problem_but_a_warning_degrades_the_cluster() {
        let with = |effect: i32| {
            let problems = vec![v1::HealthProblem {
                effect,
                ..Default::default()
            }];
            health(vec![
                node(7, 1, ""),
                v1::NodeStatus {
                    problems,
                    ..node(6, 2, "")
                },
            ])
            .as_str()
        };
        assert_eq!(
            [1, 2, 3, 99].map(with),
            ["ok", "degraded", "degraded", "degraded"]
        );
    }

    #[test]
    fn expiries_are_listed_once_earliest_first() {
        let ending = |what: &str, kind: &str, end| v1::EndingCertificate {
            what: what.to_owned(),
            kind: kind.to_owned(),
            not_after_unix_s: end,
        };
        let (root, gateway) = (
            ending("peers' root", "root", 3 * 86_400),
            ending("spiffe://a/gateway", "kept", 200_000),
        );
        let own = ending("spiffe://a/node/node-1", "peer_tls", 50);
        let kept = ending("spiffe://a/node/node-1", "kept", 50);
        let nodes = [
            vec![root.clone(), gateway.clone(), own],
            vec![root, gateway, kept],
        ];
        let nodes = nodes.map(|ending| v1::NodeStatus {
            ending,
            ..Default::default()
        });
        let told: Vec<_> = CertificateExpiry::soonest(&nodes, 100)
            .iter()
            .map(CertificateExpiry::in_words)
            .collect();
        let expected = [
            "the peer_tls certificate of spiffe://a/node/node-1 HAS ENDED",
            "the certificate of spiffe://a/gateway ends in 2 days",
            "the peers' root ends in 2 days",
        ];
        assert_eq!(told, expected);
    }

    #[test]
    fn leader_without_a_majority_is_no_quorum() {
        let health = health(vec![
            node(7, 1, ""),
            node(0, 2, "unreachable"),
            node(0, 3, "unreachable"),
        ]);
        assert_eq!(health.as_str(), "no_quorum");
    }
}
