//! Admission of a node to a running cluster, optionally as the replacement of a lost one.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::{Fault, MembershipError, Reason};
use proofline_joining::{Fingerprint, Member, NodePlacement};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::decode_canonical;
use proofline_views::Connection;
use prost::Message as _;

use super::{AdmitArguments, RequestFile, addresses, placement};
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
    genesis: v1::Genesis,
    is_registered: bool,
}

impl NewNode {
    /// Chooses the node's id, and fails if the ledger would refuse the node. Commands that another
    /// registrar already signed take precedence.
    pub(super) async fn plan(
        files: &[RequestFile],
        arguments: &AdmitArguments,
        connection: &Connection,
    ) -> Result<Self> {
        let node_request = files
            .iter()
            .find_map(|file| Some((file, addresses(&file.request.wants)?)));
        let (file, addresses) = node_request.context("none of the requests is from a node")?;

        let status = connection.client.send(&v1::ClusterStatusRequest {}).await?;

        let mut signed_id = None;
        let mut signed_lost = None;
        for command in &file.request.commands {
            let signed: v1::SignedCommand =
                decode_canonical("SignedCommand", &hex::decode(command)?)?;
            match v1::Command::decode(&signed.command[..])?.action {
                Some(Action::RegisterNode(register)) => {
                    signed_id = register.node.map(|node| node.node_id)
                }
                Some(Action::RetireNode(retire)) => signed_lost = Some(retire.node_id),
                _ => (),
            }
        }
        let lost = arguments.in_place_of.or(signed_lost);

        // An id is never used twice, so the ids of lost and retired nodes count too.
        let logs = connection.client.known_logs();
        let lost_before = (0..logs.newest())
            .filter_map(|log| logs.end(log)?.loss())
            .flat_map(|loss| loss.lost_nodes);
        let v1::GetAdmissionInputsResponse {
            genesis,
            nodes,
            retired,
        } = connection
            .client
            .send(&v1::GetAdmissionInputsRequest {})
            .await?;
        let registered = nodes.iter().chain(&retired).map(|node| node.node_id);
        let highest = status
            .nodes
            .iter()
            .map(|node| node.node_id)
            .chain(lost)
            .chain(lost_before)
            .chain(registered)
            .max();

        // An earlier attempt may have registered it.
        let own = nodes
            .iter()
            .find(|node| node.public_key == file.signing_key && node.name == file.cosigner_name());
        let node_id = own
            .map(|node| node.node_id)
            .or(signed_id)
            .or(arguments.node_id)
            .unwrap_or(highest.unwrap_or_default() + 1);

        let conflicts = |node: &&v1::NodeKey| {
            Some(*node) != own
                && (node.node_id == node_id
                    || node.name == file.cosigner_name()
                    || node.public_key == file.signing_key)
        };
        if let Some(other) = nodes.iter().chain(&retired).find(conflicts) {
            bail!(
                "node {}, {}, has had this id, name or key: a new node needs new ones",
                other.node_id,
                other.name
            );
        }

        if let Some(lost) = lost {
            let is_reachable = status
                .nodes
                .iter()
                .any(|node| node.node_id == lost && node.error.is_empty());
            ensure!(
                !is_reachable,
                "node {lost} still answers: stop it for good before you replace it"
            );
            ensure!(
                nodes.is_empty()
                    || nodes
                        .iter()
                        .chain(&retired)
                        .any(|node| node.node_id == lost),
                "there is no node {lost}"
            );
        }

        let genesis = genesis.context("a new node needs the genesis of the first log")?;
        let name = file.request.name.clone();
        let is_registered = own.is_some();
        Ok(Self {
            node_id,
            name,
            addresses,
            lost,
            nodes: status.nodes,
            genesis,
            is_registered,
        })
    }

    /// Retires the lost node first: a checkpoint needs a majority of the registered nodes.
    pub(super) fn actions(&self, file: &RequestFile) -> Vec<Action> {
        let retire = |node_id| {
            Action::RetireNode(v1::RetireNode {
                node_id,
                reason: format!("replaced by {}", self.name),
            })
        };
        let node = v1::NodeKey {
            node_id: self.node_id,
            name: file.cosigner_name(),
            public_key: file.signing_key.clone(),
        };
        let register = (!self.is_registered)
            .then_some(Action::RegisterNode(v1::RegisterNode { node: Some(node) }));
        self.lost.map(retire).into_iter().chain(register).collect()
    }

    pub(super) fn place(&self) -> NodePlacement {
        let members = self
            .nodes
            .iter()
            .filter(|node| Some(node.node_id) != self.lost && node.node_id != self.node_id)
            .map(|node| Member {
                node_id: node.node_id,
                name: node.name.clone(),
                peer_address: node.peer_address.clone(),
                client_address: node.client_address.clone(),
            });

        let (peer_address, client_address) = self.addresses.clone();
        let own = Member {
            node_id: self.node_id,
            name: self.name.clone(),
            peer_address,
            client_address,
        };
        placement(self.node_id, &self.genesis, members.chain([own]).collect())
    }
}

/// Removes the lost node, waits until the new one runs, and adds it as a member.
pub(super) async fn wait(
    new_node: &NewNode,
    answer: &Path,
    fingerprint: &Fingerprint,
    connection: &Connection,
) -> Result<()> {
    errln!(
        "{} is admitted. Copy {} to it, and run `proofline access join answer --start` there \
         (fingerprint {fingerprint}). This command waits for the node, and then makes it a \
         member. If you interrupt it, run it again",
        new_node.name,
        answer.display()
    );

    let (peer_address, client_address) = new_node.addresses.clone();
    let member = v1::Member {
        node_id: new_node.node_id,
        peer_address,
        client_address,
        name: new_node.name.clone(),
    };
    let catch_up_within_s = u32::try_from(CATCH_UP_TIMEOUT.as_secs())?;

    // While the lost node is a voter, the new one would have to check the whole log first.
    let is_member = |lost: &u64| new_node.nodes.iter().any(|node| node.node_id == *lost);
    if let Some(lost) = new_node.lost.filter(is_member) {
        let remove = v1::ChangeMembershipRequest {
            remove: vec![lost],
            catch_up_within_s,
            ..Default::default()
        };
        connection
            .client
            .change_membership(remove, CATCH_UP_TIMEOUT)
            .await?;
    }

    let progress = progress::counter("attempts");
    progress.set_message("waiting for the node to start");
    let add = v1::ChangeMembershipRequest {
        add: vec![member],
        catch_up_within_s,
        ..Default::default()
    };
    while let Err(error) = connection
        .client
        .change_membership(add.clone(), CATCH_UP_TIMEOUT)
        .await
    {
        ensure!(is_unreachable(&error), error);
        progress.inc(1);
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    progress.finish_and_clear();

    connection.client.learn_members().await;
    errln!("clients follow by themselves; witnesses and offline verifiers need a new trust policy");
    errln!(
        "next: proofline cluster trust-policy --out with-{}.policy",
        new_node.name
    );
    Ok(())
}

fn is_unreachable(error: &MembershipError) -> bool {
    matches!(error, MembershipError::Refused { fault: Fault::Refused(refusal), .. } if refusal.reason == Reason::MemberUnreachable)
}
