//! Admission after the loss of a majority: the recovery order registers the new nodes, under a new
//! root for calls between nodes.
//!
//! `node/src/cli/recover/new_members.rs` is the other side of the plan's files.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{IfExists, policy_of, write_file};
use proofline_joining::{JoinResponse, Member, RequestedIdentity, RootStore, passphrase};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{Connection, command_file::CommandFile};
use prost::Message as _;
use serde::{Deserialize, Serialize};

use super::{
    AdmitArguments, Certifier, RequestFile, answer, confirm_requests, ensure_no_name_twice,
    new_log::{members, node_key},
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
struct Plan {
    order: CommandFile,
    survivor: Member,
    genesis: v1::Genesis,
    /// Every node that was ever registered.
    known: Vec<v1::NodeKey>,
}

impl Plan {
    fn read(directory: &Path) -> Result<Self> {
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
    let mut root_passphrase = None;
    let roots = arguments
        .roots
        .as_ref()
        .context("give the directory of the root keys as --roots")?;
    let mut roots = RootStore::open(roots, || {
        Ok(root_passphrase.insert(passphrase("the roots")?).to_string())
    })?;
    for file in &requests {
        roots
            .sign_unrecorded(&mut file.request.clone(), arguments.days)
            .with_context(|| file.path.display().to_string())?;
    }

    errln!("{}", recovery_order::in_words(&plan.order)?);
    confirm_requests(
        &requests,
        "End this log for good, and shut out the lost nodes?",
        arguments.yes,
    )?;

    let survivor = roots.replace_peer_root(
        &plan.survivor.name,
        arguments.days,
        root_passphrase.as_deref().map(String::as_str),
    )?;
    let certifier = Certifier::sign_with(roots, &mut requests, arguments.days)?;

    let highest = plan
        .known
        .iter()
        .map(|node| node.node_id)
        .fold(plan.survivor.node_id, u64::max);
    let new = members(&requests, highest + 1);
    let outcomes = requests
        .iter()
        .zip(&new)
        .map(|(file, own)| write_answer(file, &placed(file, own, &new, &plan)?));
    let outcomes = outcomes.collect::<Result<Vec<_>>>()?;

    let by_id = |Member {
                     node_id,
                     name,
                     peer_address,
                     client_address,
                 }| {
        (
            node_id,
            Addresses {
                name,
                peer_address,
                client_address,
            },
        )
    };
    let files = [
        (
            "members.json",
            serde_json::to_string_pretty(
                &new.iter().cloned().map(by_id).collect::<BTreeMap<_, _>>(),
            )?,
        ),
        (
            "peer-tls.pem",
            survivor.peer.context("the survivor is not a node")?,
        ),
        (
            "peers-root.pem",
            survivor.peers_root.context("the survivor is not a node")?,
        ),
    ];
    for (name, content) in files {
        let path = directory.join(name);
        write_file(&path, content.as_bytes(), IfExists::Replaced)
            .with_context(|| path.display().to_string())?;
    }

    let mut order = plan.order_with(
        requests
            .iter()
            .filter_map(|file| node_key(file, &new))
            .collect(),
    )?;
    signatories
        .iter()
        .try_for_each(|signatory| order.sign(signatory))?;
    let next = recovery_order::next_step(&order, &order_file);
    recovery_order::write(&order_file, order)?;
    certifier.record(&requests)?;

    let mut output = report(&requests, &outcomes);
    output.text.push_str(&next);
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
        let name = &file.request.name;
        let is_taken = known.iter().any(|node| {
            node.name.rsplit('/').next() == Some(name) || node.public_key == file.signing_key
        });
        ensure!(
            !is_taken,
            "an earlier node had the name or key of {name}: run `proofline access join node NAME` \
             with a new name"
        );
        asked.push(file);
    }
    ensure_no_name_twice(&asked)?;
    Ok(asked)
}

fn placed(file: &RequestFile, own: &Member, new: &[Member], plan: &Plan) -> Result<JoinResponse> {
    let members: Vec<_> = [&plan.survivor].into_iter().chain(new).cloned().collect();
    let endpoints: Vec<_> = members
        .iter()
        .map(|member| format!("https://{}", member.client_address))
        .collect();
    let mut answer = answer(
        file,
        &plan.genesis.origin,
        &policy_of(&plan.genesis)?.encode(),
        &endpoints,
    )?;
    answer.place = Some(placement(own.node_id, &plan.genesis, members));
    Ok(answer)
}
