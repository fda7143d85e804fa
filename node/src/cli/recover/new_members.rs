//! The files of a plan through which `proofline access admit --recovers` adds new nodes and a new
//! peer root.
//!
//! ```text
//! nodes.binpb, survivor.json                   from `recover plan`
//! members.json, peers-root.pem, peer-tls.pem   from `access admit`
//! ```

use std::{collections::BTreeMap, fs, io, path::Path};

use proofline_ledger::{cosigners, listing};
use proofline_proto::v1;
use proofline_util::durable;
use prost::Message as _;

use super::refuse;
use crate::{
    config::{Config, TransportSecurity},
    error::NodeError,
    member::Member,
    net::tls::{Credentials, TlsFiles},
    storage::{archive, state::StateDb},
};

pub(super) fn write(plan: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let path = plan.join(name);
    let written = fs::create_dir_all(plan).and_then(|()| durable::replace(&path, content));
    written.map_err(|error| {
        io::Error::new(
            error.kind(),
            format!("cannot write {}: {error}", path.display()),
        )
    })
}

/// Writes what a registrar needs to admit nodes without a cluster.
pub(super) fn write_inputs(plan: &Path, config: &Config, state: &StateDb) -> Result<(), NodeError> {
    let inputs = v1::GetAdmissionInputsResponse {
        genesis: Some(config.genesis.clone()),
        nodes: cosigners(state)?,
        retired: listing::retired_nodes(state)?,
    };
    write(plan, "nodes.binpb", &inputs.encode_to_vec())?;

    let own = config
        .members
        .iter()
        .filter(|member| member.node_id == config.node_id);
    let own: BTreeMap<u64, Member> = own.map(|member| (member.node_id, member.into())).collect();
    let own = serde_json::to_vec_pretty(&own).map_err(io::Error::from)?;
    Ok(write(plan, "survivor.json", &own)?)
}

/// Returns the addresses of the new nodes in the order.
pub(super) fn read(
    plan: &Path,
    loss: &v1::Loss,
    own: u64,
) -> Result<BTreeMap<u64, Member>, NodeError> {
    let path = plan.join("members.json");
    let new = loss
        .nodes
        .iter()
        .map(|node| node.node_id)
        .filter(|node_id| *node_id != own);
    if new.clone().next().is_none() {
        return Ok(BTreeMap::new());
    }

    match serde_json::from_slice::<BTreeMap<u64, Member>>(&archive::read(&path)?) {
        Ok(members) if members.keys().copied().eq(new) => Ok(members),
        _ => refuse(format!(
            "{} does not list the new nodes of the order: copy the whole plan from the registrars",
            path.display()
        )),
    }
}

/// Replaces the node's peer root and certificate by those in the plan, if it has them.
pub(super) fn install_peer_root(plan: &Path, config: &Config) -> Result<(), NodeError> {
    let TransportSecurity::Mutual { peers, .. } = &config.security else {
        return Ok(());
    };
    let new = TlsFiles {
        certificate: plan.join("peer-tls.pem"),
        key: peers.key.clone(),
        roots: plan.join("peers-root.pem"),
    };
    if !new.roots.try_exists()? {
        return Ok(());
    }

    // Fails unless the certificate is for this node's key.
    Credentials::open(new.clone())?;
    for (from, to) in [
        (&new.certificate, &peers.certificate),
        (&new.roots, &peers.roots),
    ] {
        if let Err(error) = durable::renew(to, &archive::read(from)?) {
            return refuse(format!("cannot replace {}: {error}", to.display()));
        }
    }
    Ok(())
}
