//! Admission of a node to a running cluster, optionally as the replacement of a lost one.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{Fault, IfExists, Link, MembershipError, Reason, write_file};
use proofline_joining::{Fingerprint, Member, NodePlacement, RequestedIdentity};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::decode_canonical;
use proofline_views::Connection;
use prost::Message as _;

use super::{AdmitArguments, RequestFile, addresses};
use crate::progress;

/// Timeout for copying the state to the new node.
const CATCH_UP_TIMEOUT: Duration = Duration::from_hours(24);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The new node, and the cluster that it joins.
pub(super) struct NewNode {
    node_id: u64,
    name: String,
    addresses: (String, String),
    lost: Option<u64>,
    nodes: Vec<v1::NodeStatus>,
}

impl NewNode {
    /// Chooses the node's id. Commands that another registrar already signed take precedence.
    pub(super) async fn of(asked: &[RequestFile], arguments: &AdmitArguments, connection: &Connection) -> Result<Self> {
        let of = asked.iter().find_map(|it| Some((it, addresses(&it.request.wants)?)));
        let (asked, addresses) = of.context("none of the requests is from a node")?;
        let call = |link: Link| async move { link.control_api().cluster_status(v1::ClusterStatusRequest {}).await };
        let status = connection.client.call(call).await?;
        let (mut signed_id, mut signed_lost) = (None, None);
        for command in &asked.request.commands {
            let signed: v1::SignedCommand = decode_canonical("SignedCommand", &hex::decode(command)?)?;
            match v1::Command::decode(&signed.command[..])?.action {
                Some(Action::RegisterNode(it)) => signed_id = it.node.map(|node| node.node_id),
                Some(Action::RetireNode(it)) => signed_lost = Some(it.node_id),
                _ => (),
            }
        }
        let lost = arguments.in_place_of.or(signed_lost);
        let logs = connection.client.known_logs();
        let lost_before = (0..logs.newest()).filter_map(|log| logs.end(log)?.loss()).flat_map(|loss| loss.lost_nodes);
        let highest = status.nodes.iter().map(|node| node.node_id).chain(lost).chain(lost_before).max().unwrap_or_default();
        if let Some(lost) = lost {
            let answers = status.nodes.iter().any(|node| node.node_id == lost && node.error.is_empty());
            ensure!(!answers, "node {lost} still answers: stop it for good before you replace it");
        }
        Ok(Self {
            node_id: signed_id.or(arguments.node_id).unwrap_or(highest + 1),
            name: asked.request.name.clone(),
            addresses,
            lost,
            nodes: status.nodes,
        })
    }

    /// Retires the lost node first: a checkpoint needs a majority of the registered nodes.
    pub(super) fn actions(&self, file: &RequestFile) -> Vec<Action> {
        let retire = |node_id| Action::RetireNode(v1::RetireNode { node_id, reason: format!("replaced by {}", self.name) });
        let node = v1::NodeKey { node_id: self.node_id, name: file.cosigner_name(), public_key: file.signing_key.clone() };
        self.lost.map(retire).into_iter().chain([Action::RegisterNode(v1::RegisterNode { node: Some(node) })]).collect()
    }

    pub(super) async fn place(&self, file: &RequestFile, connection: &Connection) -> Result<NodePlacement> {
        ensure!(matches!(file.request.wants, RequestedIdentity::Node { .. }), "the request is not from a node");
        let call = |link: Link| async move { link.audit_api().get_entry(v1::GetEntryRequest { index: 0 }).await };
        let entry = connection.client.of_log(0).call(call).await.context("a new node needs the genesis of the first log")?.entry;
        let core: v1::EntryCore = decode_canonical("EntryCore", &v1::Entry::decode(&entry[..])?.core)?;
        let Some(v1::entry_core::Body::Genesis(genesis)) = core.body else { anyhow::bail!("entry 0 is not a genesis entry") };
        let members = self.nodes.iter().filter(|node| Some(node.node_id) != self.lost).map(|node| Member {
            node_id: node.node_id,
            name: node.name.clone(),
            peer_address: node.peer_address.clone(),
            client_address: node.client_address.clone(),
        });
        let (peer_address, client_address) = self.addresses.clone();
        let own = Member { node_id: self.node_id, name: self.name.clone(), peer_address, client_address };
        Ok(NodePlacement {
            node_id: self.node_id,
            founds: false,
            log_public_key: hex::encode(&genesis.log_public_key),
            genesis: hex::encode(genesis.encode_to_vec()),
            members: members.chain([own]).collect(),
        })
    }
}

/// Waits until the new node runs, adds it as a member, and removes the lost one.
pub(super) async fn wait(new_node: &NewNode, answer: &Path, fingerprint: &Fingerprint, connection: &Connection) -> Result<()> {
    anstream::eprintln!(
        "{} is admitted. Copy {} to it, run `proofline access join answer` there (fingerprint {fingerprint}), and start it. This command waits for \
         the node, and then makes it a member. If you interrupt it, run it again",
        new_node.name,
        answer.display()
    );
    let (peer_address, client_address) = new_node.addresses.clone();
    let member = v1::Member { node_id: new_node.node_id, peer_address, client_address, name: new_node.name.clone() };
    let catch_up_within_s = u32::try_from(CATCH_UP_TIMEOUT.as_secs())?;
    let progress = progress::counter("attempts");
    progress.set_message("waiting for the node to start");
    let add = v1::ChangeMembershipRequest { add: vec![member], catch_up_within_s, ..Default::default() };
    while let Err(error) = connection.client.change_membership(add.clone(), CATCH_UP_TIMEOUT).await {
        ensure!(is_unreachable(&error), error);
        progress.inc(1);
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    progress.finish_and_clear();
    if let Some(lost) = new_node.lost {
        let remove = v1::ChangeMembershipRequest { remove: vec![lost], catch_up_within_s, ..Default::default() };
        connection.client.change_membership(remove, CATCH_UP_TIMEOUT).await?;
    }
    let lost = new_node.nodes.iter().find(|node| Some(node.node_id) == new_node.lost).map(|node| node.client_address.as_str());
    if !update_profile(&connection.profile.path, &new_node.addresses.1, lost)? {
        anstream::eprintln!("add https://{} to the endpoints of {}", new_node.addresses.1, connection.profile.path.display());
    }
    anstream::eprintln!(
        "next: write a trust policy with the key of the new node, for every reader: `proofline cluster trust-policy --out FILE`"
    );
    Ok(())
}

/// Replaces the lost node by the new one in the caller's profile. Returns `false` if that would drop comments from the file.
fn update_profile(path: &Path, new: &str, lost: Option<&str>) -> Result<bool> {
    let text = fs::read_to_string(path)?;
    let endpoint = |address: &str| format!("https://{address}");
    if let Some(lost) = lost.map(endpoint).filter(|lost| text.contains(lost.as_str())) {
        write_file(path, text.replace(&lost, &endpoint(new)).as_bytes(), IfExists::Replaced)?;
        return Ok(true);
    }
    let mut profile: toml::Table = toml::from_str(&text)?;
    let endpoints = profile.get_mut("endpoints").and_then(toml::Value::as_array_mut).filter(|_| !text.contains('#'));
    let Some(endpoints) = endpoints else { return Ok(false) };
    if !endpoints.iter().any(|it| it.as_str() == Some(&endpoint(new))) {
        endpoints.push(endpoint(new).into());
        write_file(path, toml::to_string(&profile)?.as_bytes(), IfExists::Replaced)?;
    }
    Ok(true)
}

fn is_unreachable(error: &MembershipError) -> bool {
    matches!(error, MembershipError::Refused { fault: Fault::Refused(refusal), .. } if refusal.reason == Reason::MemberUnreachable)
}
