//! `proofline cluster status`

mod divergence;

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::Result;
use proofline_client::Link;
use proofline_proto::{logs, v1};
use proofline_verifier::escape;
use serde_json::json;

use self::divergence::Divergence;
use crate::{
    command::cluster::logs::{UNCONFIRMED, is_unconfirmed},
    connection::{Connection, ends_in},
    exit::Exit,
    form,
    output::{CommandOutput, facts, table},
};

/// Far longer than a node takes to publish the index of what it has applied.
const RECHECK_AFTER: Duration = Duration::from_millis(500);

pub(super) async fn run(connection: &Connection) -> Result<CommandOutput> {
    let call = |link: Link| async move { link.control_api().cluster_status(v1::ClusterStatusRequest {}).await };
    let mut status = connection.client.call(call).await?;
    let mut earlier = Vec::new();
    if Divergence::needs_recheck(&status.nodes) {
        tokio::time::sleep(RECHECK_AFTER).await;
        earlier = std::mem::replace(&mut status, connection.client.call(call).await?).nodes;
    }
    let health = ClusterHealth::of(&status, &earlier);
    let leader = status.nodes.iter().find(|node| node.node_id == status.leader_id).map_or("none", |node| node.name.as_str());
    let mut text = facts([
        ("origin", status.origin.clone()),
        ("state", health.in_words()),
        ("leader", leader.to_owned()),
        ("term", status.term.to_string()),
        ("may still fail", format!("{} of {} nodes", status.failure_tolerance, status.nodes.len())),
        ("apply version", version(&status)),
    ]);
    text.push('\n');
    let headings = ["NODE", "ROLE", "CLIENTS", "ENTRIES", "CHECKPOINT", "RAFT LOG", "CLOCK", "VERSION", "ERROR"];
    text.push_str(&table(headings, status.nodes.iter().map(row)));
    for line in unreached(&status.nodes) {
        text.push_str(&format!("\n{line}\n"));
    }
    let ending = CertificateExpiry::of(&status.nodes, SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
    if !ending.is_empty() {
        text.push('\n');
        text.extend(ending.iter().map(|of| format!("{}\n", escape(&of.in_words()))));
    }
    let ending: Vec<_> = ending.iter().map(CertificateExpiry::to_json).collect();
    let unconfirmed = logs::number(&status.origin) > 0 && is_unconfirmed(&connection.with_short_timeout()).await.unwrap_or_default();
    let mut json = json!({ "state": health.as_str(), "status": form::to_json("ClusterStatusResponse", &status)?, "ending": ending });
    if let Some(members) = json.as_object_mut().filter(|_| unconfirmed) {
        members.insert("unconfirmed".to_owned(), true.into());
        text.push_str(UNCONFIRMED);
    }
    if let (Some(members), ClusterHealth::Diverged(divergence)) = (json.as_object_mut(), &health) {
        members.insert("diverged".to_owned(), divergence.to_json());
    }
    let exit = if unconfirmed && health == ClusterHealth::Healthy { Exit::Degraded } else { health.exit() };
    Ok(CommandOutput::new("proofline.status/v1", json, text).with_exit(exit))
}

/// Lists the cluster's problems, the most severe first.
pub(crate) fn problems(status: &v1::ClusterStatusResponse, now_s: u64) -> Vec<String> {
    let health = Some(ClusterHealth::of(status, &[])).filter(|health| *health != ClusterHealth::Healthy).map(|health| health.in_words());
    health
        .into_iter()
        .chain(unreached(&status.nodes))
        .chain(CertificateExpiry::of(&status.nodes, now_s).iter().map(CertificateExpiry::in_words))
        .collect()
}

/// Describes the apply version in force, and what blocks an upgrade.
pub(crate) fn version(status: &v1::ClusterStatusResponse) -> String {
    let answering = status.nodes.iter().filter(|node| node.error.is_empty());
    let known = |node: &v1::NodeStatus| node.apply_version_known.max(1);
    let newest = answering.clone().map(known).max().unwrap_or_default();
    // The first release does not report it.
    let in_force = status.apply_version.max(1);
    let old: Vec<_> = answering.clone().filter(|node| known(node) < in_force).map(|node| node.name.as_str()).collect();
    if !old.is_empty() {
        return format!("{in_force}, WHICH {} DOES NOT KNOW: install a newer release there", old.join(", "));
    }
    let behind: Vec<_> = answering.filter(|node| known(node) < newest).map(|node| node.name.as_str()).collect();
    match (newest > in_force, behind.is_empty()) {
        (false, _) => in_force.to_string(),
        (true, true) => format!("{in_force}; every answering node supports {newest}"),
        (true, false) => format!("{in_force}; {} supports no later one, the others support {newest}", behind.join(", ")),
    }
}

/// Lists reachable nodes that cannot call other reachable nodes. They cannot lead, and nothing else shows it.
fn unreached(nodes: &[v1::NodeStatus]) -> impl Iterator<Item = String> {
    nodes.iter().filter(|node| node.error.is_empty()).flat_map(|node| {
        node.unreached.iter().filter_map(|of| {
            let called = nodes.iter().find(|other| other.node_id == of.node_id && other.error.is_empty())?;
            Some(format!("{} CANNOT CALL {}, so it cannot lead: {}", node.name, called.name, escape(&of.reason)))
        })
    })
}

/// Counts the entries of a log, and names it unless it is the first: a node may be a log behind.
fn count(size: u64) -> String {
    match logs::log_of(size) {
        0 => size.to_string(),
        log => format!("{} in log {log}", logs::within(size)),
    }
}

pub(crate) fn row(node: &v1::NodeStatus) -> [String; 9] {
    let answers = node.error.is_empty();
    let known = |value: String| if answers { value } else { "-".to_owned() };
    let role = node.role().as_str_name().trim_start_matches("NODE_ROLE_").to_ascii_lowercase();
    [
        node.name.clone(),
        known(role),
        node.client_address.clone(),
        known(count(node.tree_size)),
        known(count(node.checkpoint_size)),
        known(node.applied_log_index.to_string()),
        known(format!("{:+} ms", node.clock_offset_ms)),
        known(if node.commit.is_empty() { node.version.clone() } else { format!("{} ({})", node.version, node.commit) }),
        node.error.clone(),
    ]
}

/// A certificate or root that expires soon, as reported by any node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CertificateExpiry {
    seconds_left: u64,
    what: String,
    kind: String,
}

impl CertificateExpiry {
    /// The earliest first, without duplicates. A certificate that one node uses and others store counts once.
    fn of(nodes: &[v1::NodeStatus], now_s: u64) -> BTreeSet<Self> {
        let all = || nodes.iter().flat_map(|node| &node.ending);
        let is_used = |kept: &v1::EndingCertificate| {
            all().any(|of| of.kind != kept.kind && (&of.what, of.not_after_unix_s) == (&kept.what, kept.not_after_unix_s))
        };
        let ending = |of: &v1::EndingCertificate| Self {
            seconds_left: of.not_after_unix_s.saturating_sub(now_s),
            what: of.what.clone(),
            kind: of.kind.clone(),
        };
        all().filter(|of| of.kind != "kept" || !is_used(of)).map(ending).collect()
    }

    fn in_words(&self) -> String {
        let when = ends_in(self.seconds_left);
        match self.kind.as_str() {
            "root" => format!("the {} {when}", self.what),
            "kept" => format!("the certificate of {} {when}", self.what),
            kind => format!("the {kind} certificate of {} {when}", self.what),
        }
    }

    fn to_json(&self) -> serde_json::Value {
        json!({ "what": self.what, "kind": self.kind, "days_left": self.seconds_left / 86_400 })
    }
}

/// The health of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ClusterHealth {
    Healthy,
    NoLeader,
    /// Fewer than a majority respond, even if the node that was called still reports a leader.
    NoQuorum(Vec<String>),
    Degraded(Vec<String>),
    Diverged(Divergence),
}

impl ClusterHealth {
    /// `earlier` is the previous status, if it was fetched twice.
    fn of(status: &v1::ClusterStatusResponse, earlier: &[v1::NodeStatus]) -> Self {
        if let Some(divergence) = Divergence::find(&status.nodes, earlier) {
            return Self::Diverged(divergence);
        }
        let missing: Vec<_> = status.nodes.iter().filter(|node| !node.error.is_empty()).map(|node| node.name.clone()).collect();
        match status.leader_id {
            _ if missing.len() * 2 >= status.nodes.len() => Self::NoQuorum(missing),
            0 => Self::NoLeader,
            _ if missing.is_empty() => Self::Healthy,
            _ => Self::Degraded(missing),
        }
    }

    fn as_str(&self) -> &'static str {
        match self {
            Self::Healthy => "ok",
            Self::NoLeader => "no_leader",
            Self::NoQuorum(_) => "no_quorum",
            Self::Degraded(_) => "degraded",
            Self::Diverged(_) => "diverged",
        }
    }

    fn in_words(&self) -> String {
        match self {
            Self::Healthy => "ok".to_owned(),
            Self::NoLeader => "NO LEADER: writes are refused".to_owned(),
            Self::NoQuorum(nodes) => format!("NO QUORUM: writes are refused; no answer from {}", nodes.join(", ")),
            Self::Degraded(nodes) => format!("DEGRADED: no answer from {}", nodes.join(", ")),
            Self::Diverged(divergence) => format!("DIVERGED: {divergence}"),
        }
    }

    fn exit(&self) -> Exit {
        match self {
            Self::Healthy => Exit::Done,
            Self::NoLeader | Self::NoQuorum(_) => Exit::Unreachable,
            Self::Degraded(_) => Exit::Degraded,
            Self::Diverged(_) => Exit::ProvenWrong,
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
        ClusterHealth::of(&v1::ClusterStatusResponse { leader_id: 1, nodes, ..Default::default() }, &[])
    }

    #[test]
    fn nodes_that_lag_behind_are_no_divergence() {
        assert_eq!(health(vec![node(7, 1, ""), node(6, 2, ""), node(7, 1, "")]), ClusterHealth::Healthy);
    }

    #[test]
    fn two_roots_of_one_size_are_proof_that_a_node_is_wrong() {
        let health = health(vec![node(7, 1, ""), node(7, 2, ""), node(7, 1, "unreachable")]);
        assert_eq!((health.as_str(), health.exit()), ("diverged", Exit::ProvenWrong));
    }

    #[test]
    fn a_node_that_does_not_answer_degrades_the_cluster() {
        assert_eq!(health(vec![node(7, 1, ""), node(7, 1, ""), node(0, 2, "unreachable")]).exit(), Exit::Degraded);
    }

    #[test]
    fn what_ends_is_told_once_the_earliest_first() {
        let ending =
            |what: &str, kind: &str, end| v1::EndingCertificate { what: what.to_owned(), kind: kind.to_owned(), not_after_unix_s: end };
        let (root, gateway) = (ending("peers' root", "root", 3 * 86_400), ending("spiffe://a/gateway", "kept", 200_000));
        let own = ending("spiffe://a/node/node-1", "peer_tls", 50);
        let kept = ending("spiffe://a/node/node-1", "kept", 50);
        let nodes = [vec![root.clone(), gateway.clone(), own], vec![root, gateway, kept]];
        let nodes = nodes.map(|ending| v1::NodeStatus { ending, ..Default::default() });
        let told: Vec<_> = CertificateExpiry::of(&nodes, 100).iter().map(CertificateExpiry::in_words).collect();
        let expected = [
            "the peer_tls certificate of spiffe://a/node/node-1 HAS ENDED",
            "the certificate of spiffe://a/gateway ends in 2 days",
            "the peers' root ends in 2 days",
        ];
        assert_eq!(told, expected);
    }

    #[test]
    fn a_leader_without_a_majority_is_no_quorum() {
        let health = health(vec![node(7, 1, ""), node(0, 2, "unreachable"), node(0, 3, "unreachable")]);
        assert_eq!(health.exit(), Exit::Unreachable);
    }
}
