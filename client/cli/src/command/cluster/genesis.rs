//! `proofline cluster genesis`

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Subcommand;
use proofline_client::{IfExists, policy_of, write_file};
use proofline_ledger::{check_genesis, limits::APPLY_VERSION_FINAL};
use proofline_proto::v1;
use proofline_verifier::{decode_canonical, escape_json};
use proofline_views::{Proto, report::admin::GenesisReport};
use prost::Message as _;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use crate::{
    genesis::check_callers,
    output::{CommandOutput, facts},
};

const GENESIS_HELP: &str = "\
The plan is a TOML file with public keys only; `proofline access keys show FILE` prints one.

  origin         = \"ledger.example/agents\"     # name of the log; permanent
  log_public_key = \"8a88...\"                   # 64 hex digits

  [[operators]]                                # at least two registrars, held by different people
  id         = \"alice\"
  public_key = \"3d40...\"
  roles      = [\"registrar\"]                   # role of the signing key: registrar, responder

  [[nodes]]                                    # the first nodes
  id         = 1
  name       = \"ledger.example/node-1\"         # name on its cosignatures, as in trust policies
  public_key = \"071d...\"

  [[grants]]                                   # the first client certificates
  spiffe_id  = \"spiffe://ledger.example/admin\"
  role       = \"operator\"                      # role of the certificate: operator, responder, auditor
  tenant     = \"*\"                             # * for all tenants

  [[grants]]                                   # the role operator cannot read entries
  spiffe_id  = \"spiffe://ledger.example/admin\"
  role       = \"auditor\"
  tenant     = \"*\"

Example:
  proofline cluster genesis create genesis.toml --out genesis.bin --policy ledger.policy
  sha256sum genesis.bin                        # must be identical on every node";

#[derive(Debug, Subcommand)]
pub(crate) enum GenesisCommand {
    /// Make the genesis file of a new ledger, and the trust policy for its auditors
    #[command(after_help = GENESIS_HELP)]
    Create {
        /// Plan (TOML): signing keys of operators, nodes, and roles of client certificates
        plan: PathBuf,
        /// New genesis file
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// New trust policy file for auditors: it requires the log key and a majority of the nodes
        #[arg(long, value_name = "FILE")]
        policy: Option<PathBuf>,
    },
    /// Show the content of a genesis file
    #[command(after_help = "Example:\n  proofline cluster genesis show genesis.bin")]
    Show {
        /// Genesis file
        file: PathBuf,
    },
}

/// The plan file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct GenesisPlan {
    origin: String,
    log_public_key: String,
    /// Set it for nodes of a release that does not support the newest version.
    apply_version: Option<u32>,
    operators: Vec<Operator>,
    nodes: Vec<Node>,
    #[serde(default)]
    grants: Vec<Grant>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Operator {
    id: String,
    public_key: String,
    roles: Vec<OperatorRole>,
    /// The person's subject in events. Without one they cannot approve.
    #[serde(default)]
    subject: String,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum OperatorRole {
    Registrar,
    Responder,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Node {
    id: u64,
    name: String,
    public_key: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Grant {
    spiffe_id: String,
    role: Role,
    tenant: String,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Role {
    Auditor,
    Responder,
    Operator,
}

pub(super) fn run(command: GenesisCommand) -> Result<CommandOutput> {
    match command {
        GenesisCommand::Create { plan, out, policy } => create(&plan, &out, policy.as_deref()),
        GenesisCommand::Show { file } => {
            let bytes = fs::read(&file).with_context(|| file.display().to_string())?;
            let genesis: v1::Genesis =
                decode_canonical("Genesis", &bytes).with_context(|| file.display().to_string())?;
            check_genesis(&genesis).with_context(|| file.display().to_string())?;
            show(&genesis, &file)
        }
    }
}

fn create(plan: &Path, out: &Path, policy: Option<&Path>) -> Result<CommandOutput> {
    let text = proofline_client::read_text(plan).with_context(|| plan.display().to_string())?;
    let genesis = genesis(toml::from_str(&text).with_context(|| plan.display().to_string())?)?;

    // Validate now: a node would only reject it at its first start.
    check_genesis(&genesis)?;
    let auditor_policy = policy_of(&genesis)?.encode();
    check_callers(&genesis)?;
    genesis
        .operators
        .iter()
        .filter_map(crate::command::access::operator::clear_subject_warning)
        .for_each(|line| errln!("{line}"));

    write_new(out, &genesis.encode_to_vec())?;
    if let Some(path) = policy {
        write_new(path, auditor_policy.as_bytes())?;
    }
    show(&genesis, out)
}

fn genesis(plan: GenesisPlan) -> Result<v1::Genesis> {
    let operator = |operator: Operator| -> Result<v1::OperatorKey> {
        let public_key = public_key(&operator.public_key)
            .with_context(|| format!("operator {:?}", operator.id))?;
        Ok(v1::OperatorKey {
            operator_id: operator.id,
            public_key,
            roles: operator
                .roles
                .into_iter()
                .map(|role| role.to_proto().into())
                .collect(),
            subject: operator.subject,
            groups: Vec::new(),
        })
    };
    let node = |node: Node| -> Result<v1::NodeKey> {
        let public_key =
            public_key(&node.public_key).with_context(|| format!("node {:?}", node.name))?;
        Ok(v1::NodeKey {
            node_id: node.id,
            name: node.name,
            public_key,
        })
    };
    let grant = |grant: Grant| v1::RoleGrant {
        spiffe_id: grant.spiffe_id,
        role: grant.role.to_proto().into(),
        tenant_id: grant.tenant,
    };

    let apply_version = plan.apply_version.unwrap_or(APPLY_VERSION_FINAL);
    ensure!(
        (1..=APPLY_VERSION_FINAL).contains(&apply_version),
        "apply_version is {apply_version}: give 1 to {APPLY_VERSION_FINAL}, or leave it out"
    );

    Ok(v1::Genesis {
        origin: plan.origin,
        predecessor: None,
        apply_version,
        log_public_key: public_key(&plan.log_public_key).context("log_public_key")?,
        operators: plan
            .operators
            .into_iter()
            .map(operator)
            .collect::<Result<_>>()?,
        nodes: plan.nodes.into_iter().map(node).collect::<Result<_>>()?,
        grants: plan.grants.into_iter().map(grant).collect(),
    })
}

fn public_key(text: &str) -> Result<Vec<u8>> {
    let bytes = hex::decode(text)?;
    if bytes.len() == 32 {
        Ok(bytes)
    } else {
        bail!("an Ed25519 public key has 32 bytes: 64 hex digits")
    }
}

pub(super) fn write_new(path: &Path, content: &[u8]) -> Result<()> {
    write_file(path, content, IfExists::Kept).with_context(|| path.display().to_string())
}

fn show(genesis: &v1::Genesis, file: &Path) -> Result<CommandOutput> {
    let sha256 = hex::encode(Sha256::digest(genesis.encode_to_vec()));
    let responders = genesis
        .operators
        .iter()
        .filter(|operator| operator.roles.contains(&v1::OperatorRole::Responder.into()))
        .count();
    let mut text = facts([
        ("file", file.display().to_string()),
        ("SHA-256", sha256.clone()),
        ("origin", genesis.origin.clone()),
        ("operators", genesis.operators.len().to_string()),
        (
            "may seal",
            if responders == 0 {
                "nobody, until a responder key is registered".to_owned()
            } else {
                responders.to_string()
            },
        ),
        ("nodes", genesis.nodes.len().to_string()),
    ]);

    let whole = Proto(genesis.clone());
    text.push_str(&format!(
        "\n{}\n",
        escape_json(&serde_json::to_string_pretty(&whole)?)
    ));
    Ok(CommandOutput::new(
        text,
        GenesisReport {
            file: file.display().to_string(),
            sha256,
            genesis: whole,
        },
    ))
}

impl OperatorRole {
    fn to_proto(self) -> v1::OperatorRole {
        match self {
            Self::Registrar => v1::OperatorRole::Registrar,
            Self::Responder => v1::OperatorRole::Responder,
        }
    }
}

impl Role {
    fn to_proto(self) -> v1::Role {
        match self {
            Self::Auditor => v1::Role::Auditor,
            Self::Responder => v1::Role::Responder,
            Self::Operator => v1::Role::Operator,
        }
    }
}

#[cfg(test)]
mod tests;
