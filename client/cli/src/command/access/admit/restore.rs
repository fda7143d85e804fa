//! Admission of the first node after all were lost. The recovery order registers it, so nothing is
//! signed here.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use proofline_client::policy_of;
use proofline_joining::{JoinResponse, Member};

use super::{RequestFile, addresses, answer, placement};
use crate::backup_address;

pub(super) fn admit(
    asked: &[RequestFile],
    directory: &Path,
    node_id: Option<u64>,
) -> Result<JoinResponse> {
    let [asked] = asked else {
        bail!("one node restores a backup: admit the others once it runs")
    };
    let (peer_address, client_address) =
        addresses(&asked.request.wants).context("the request is not from a node")?;
    let backup = backup_address::open(directory)?;
    let found = backup
        .try_genesis()?
        .zip(backup.try_nodes()?.iter().map(|node| node.node_id).max());
    let (genesis, last_id) = found.with_context(|| {
        format!(
            "{} is not a backup, or `proofline cluster backup` never finished there",
            directory.display()
        )
    })?;
    let node_id = node_id.unwrap_or(last_id.saturating_add(1));
    let mut answer = answer(
        asked,
        &genesis.origin,
        &policy_of(&genesis)?.encode(),
        &[format!("https://{client_address}")],
    )?;
    answer.place = Some(placement(
        node_id,
        &genesis,
        vec![Member {
            node_id,
            name: asked.request.name.clone(),
            peer_address,
            client_address,
        }],
    ));
    Ok(answer)
}
