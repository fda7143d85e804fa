//! Admission after the loss of a majority: the recovery order registers the new nodes, under a new
//! root for calls between nodes.
//!
//! `node/src/cli/recover/new_members.rs` is the other side of the plan's files.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{IfExists, Signatory, policy_of, write_file};
use proofline_joining::{Member, RequestedIdentity};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{Connection, command_file::CommandFile};
use prost::Message as _;
use serde::{Deserialize, Serialize};

use super::{
    AdmissionResult, AdmitArguments, Certifier, RequestFile, answer, confirm_requests,
    ensure_no_name_twice,
    new_log::{members, node_key},
    own_profile::OwnProfile,
    placement, report, write_answer,
};
use crate::{
    command::{recovery_order, signing::signatories_if_any},
    output::CommandOutput,
};

/// A member in the plan's files, which list them by id.
#[derive(Deserialize, Serialize)]
struct Addresses {
    name: String,
    peer_address: String,
    client_address: String,
}

/// What `recover plan` wrote.
pub(super) struct Plan {
    directory: PathBuf,
    order: CommandFile,
    survivor: Member,
    genesis: v1::Genesis,
    /// Every node that was ever registered.
    known: Vec<v1::NodeKey>,
}

impl Plan {
    pub(super) fn read(directory: &Path) -> Result<Self> {
        let unreadable = |name: &str| {
            format!(
                "{} is not what this release's `recover plan` writes",
                directory.join(name).display()
            )
        };
        let read = |name: &str| fs::read(directory.join(name)).with_context(|| unreadable(name));
        let order = recovery_order::read(&directory.join("order"))?;
        let inputs = v1::GetAdmissionInputsResponse::decode(&read("nodes.binpb")?[..])
            .with_context(|| unreadable("nodes.binpb"))?;
        let own = serde_json::from_slice::<BTreeMap<u64, Addresses>>(&read("survivor.json")?)
            .ok()
            .and_then(|mut own| own.pop_first());
        let (
            node_id,
            Addresses {
                name,
                peer_address,
                client_address,
            },
        ) = own.with_context(|| unreadable("survivor.json"))?;
        Ok(Self {
            directory: directory.to_owned(),
            order,
            survivor: Member {
                node_id,
                name,
                peer_address,
                client_address,
            },
            genesis: inputs.genesis.with_context(|| unreadable("nodes.binpb"))?,
            known: [inputs.nodes, inputs.retired].concat(),
        })
    }

    pub(super) fn successor(&self) -> Result<&str> {
        Ok(&self
            .order
            .end_log()
            .context("the order does not end a log")?
            .successor_origin)
    }

    pub(super) fn confirm(
        &self,
        requests: &[RequestFile],
        arguments: &AdmitArguments,
    ) -> Result<()> {
        errln!("{}", recovery_order::in_words(&self.order)?);
        confirm_requests(
            requests,
            "End this log for good, and shut out the lost nodes?",
            arguments.yes,
        )
    }

    /// Returns the endpoints of the survivor and the new nodes.
    pub(super) fn endpoints(&self, requests: &[RequestFile]) -> Vec<String> {
        [&self.survivor]
            .into_iter()
            .chain(&self.new_members(requests))
            .map(|member| format!("https://{}", member.client_address))
            .collect()
    }

    /// Writes the answers of the new nodes, adds them to the order, and signs that.
    pub(super) fn add_and_sign(
        self,
        requests: &[RequestFile],
        signatories: &[Signatory],
    ) -> Result<Vec<AdmissionResult>> {
        let new = self.new_members(requests);
        let all = [std::slice::from_ref(&self.survivor), &new].concat();
        let policy = policy_of(&self.genesis)?.encode();
        let endpoints = self.endpoints(requests);

        let mut outcomes = Vec::new();
        let mut addresses = BTreeMap::new();
        for (file, member) in requests.iter().zip(new.clone()) {
            let Member {
                node_id,
                name,
                peer_address,
                client_address,
            } = member;
            addresses.insert(
                node_id,
                Addresses {
                    name,
                    peer_address,
                    client_address,
                },
            );

            let mut answer = answer(file, &self.genesis.origin, &policy, &endpoints)?;
            answer.place = Some(placement(node_id, &self.genesis, all.clone()));
            outcomes.push(write_answer(file, &answer)?);
        }
        self.write("members.json", &serde_json::to_string_pretty(&addresses)?)?;

        let path = self.directory.join("order");
        let keys = requests.iter().filter_map(|file| node_key(file, &new));
        let mut order = self.order_with(keys.collect())?;
        signatories
            .iter()
            .try_for_each(|signatory| order.sign(signatory))?;
        recovery_order::write(&path, order)?;
        Ok(outcomes)
    }

    fn survivor_key(&self) -> Option<&[u8]> {
        Some(
            &self
                .order
                .end_log()?
                .loss
                .as_ref()?
                .nodes
                .first()?
                .public_key,
        )
    }

    fn new_members(&self, requests: &[RequestFile]) -> Vec<Member> {
        let highest = self
            .known
            .iter()
            .map(|node| node.node_id)
            .fold(self.survivor.node_id, u64::max);
        members(requests, highest + 1)
    }

    fn write(&self, name: &str, content: &str) -> Result<()> {
        let path = self.directory.join(name);
        write_file(&path, content.as_bytes(), IfExists::Replaced)
            .with_context(|| path.display().to_string())
    }

    /// Returns the order with more nodes, and without signatures.
    fn order_with(self, nodes: Vec<v1::NodeKey>) -> Result<CommandFile> {
        let mut end = self
            .order
            .end_log()
            .context("the order does not end a log")?
            .clone();
        end.loss
            .as_mut()
            .context("the order names no loss")?
            .nodes
            .extend(nodes);
        let command = v1::Command {
            action: Some(Action::EndLog(end)),
        }
        .encode_to_vec();
        CommandFile::new(v1::SignedCommand {
            command,
            signatures: Vec::new(),
            ..self.order.into_signed()
        })
    }
}

pub(super) fn admit(
    directory: &Path,
    arguments: &AdmitArguments,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    let plan = Plan::read(directory)?;
    let order_file = directory.join("order");
    let has_one_node = plan
        .order
        .end_log()
        .and_then(|end| end.loss.as_ref())
        .is_some_and(|loss| loss.nodes.len() == 1);
    ensure!(
        has_one_node && plan.order.signers().is_empty(),
        "this plan is admitted or signed already. To change it, run `proofline-node recover plan` \
         again; otherwise {}",
        recovery_order::next_step(&plan.order, &order_file).trim_end()
    );

    let mut requests = new_nodes(arguments, &plan.known)?;
    let signatories = signatories_if_any(&arguments.signers, connect)?;
    let roots = arguments.open_roots()?;
    for file in &requests {
        roots
            .check_name(&file.request)
            .with_context(|| file.path.display().to_string())?;
    }
    let survivor = roots.survivor(&plan.survivor.name, plan.survivor_key())?;
    let profile = OwnProfile::prepare(arguments, Some(&roots), &plan.genesis)?;
    let certifier = Certifier::sign(Some(roots.for_recovery()?), &mut requests, arguments)?;

    plan.confirm(&requests, arguments)?;
    let pending = certifier.roots().expect("the certifier was given roots");
    pending.save_pending(plan.successor()?)?;

    let survivor = pending.certify_survivor(survivor, arguments.days)?;
    for (name, pem) in [
        ("peer-tls.pem", survivor.peer),
        ("peers-root.pem", survivor.peers_root),
    ] {
        plan.write(name, &pem.context("the survivor is not a node")?)?;
    }

    let endpoints = plan.endpoints(&requests);
    let outcomes = plan.add_and_sign(&requests, &signatories)?;
    certifier.record(&requests)?;

    let mut output = report(&requests, &outcomes);
    if let Some(profile) = profile {
        output.text += &profile.install(endpoints, Some(pending), arguments)?;
    }
    output.text += &recovery_order::next_step(&recovery_order::read(&order_file)?, &order_file);
    Ok(output)
}

/// Reads the requests of new nodes. The printed command names `*.request`, which also matches
/// earlier requests, or nothing.
fn new_nodes(arguments: &AdmitArguments, known: &[v1::NodeKey]) -> Result<Vec<RequestFile>> {
    let mut asked = Vec::new();
    for path in arguments
        .requests
        .iter()
        .filter(|path| *path != Path::new("*.request"))
    {
        let file = RequestFile::read(path)?;
        if !matches!(file.request.wants, RequestedIdentity::Node { .. })
            || file.request.certificates.is_some()
        {
            errln!(
                "skipped {}: it is not from a node, or was certified before",
                path.display()
            );
            continue;
        }
        ensure_unused(&file, known)?;
        asked.push(file);
    }
    ensure_no_name_twice(&asked)?;
    Ok(asked)
}

pub(super) fn ensure_unused(file: &RequestFile, known: &[v1::NodeKey]) -> Result<()> {
    let name = &file.request.name;
    let is_taken = known.iter().any(|node| {
        node.name.rsplit('/').next() == Some(name) || node.public_key == file.signing_key
    });
    ensure!(
        !is_taken,
        "an earlier node had the name or key of {name}: give the new node another name"
    );
    Ok(())
}
