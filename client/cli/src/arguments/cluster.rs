//! Arguments of the commands for nodes, the cluster and command files.

use std::{path::PathBuf, time::Duration};

use clap::Subcommand;

use super::{SignerFile, registry::signer, seconds};

#[derive(Debug, Subcommand)]
pub(crate) enum MembershipCommand {
    /// Add a node: it catches up and fetches payloads before it votes. Register its key first
    #[command(
        after_help = "Example:\n  proofline membership add 4 --peer-address node-4.example:7400 --client-address node-4.example:7443"
    )]
    Add {
        /// Raft id of the node: one that no node ever had
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        node_id: u64,
        /// host:port at which the other nodes reach it
        #[arg(long, value_name = "ADDRESS")]
        peer_address: String,
        /// host:port at which clients reach it
        #[arg(long, value_name = "ADDRESS")]
        client_address: String,
        /// Name in the peer certificate [default: node-<NODE_ID>]
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        name: String,
        /// Seconds that the node may take to catch up and to fetch payloads
        #[arg(long, value_name = "SECONDS", default_value = "86400", value_parser = seconds)]
        within: Duration,
        /// Continue even if acknowledged payloads may be lost
        #[arg(long)]
        lose_payloads: bool,
    },
    /// Remove nodes, once the others have their payloads. Then stop each, and retire its key
    #[command(after_help = "Example:\n  proofline membership remove 3")]
    Remove {
        /// Raft ids of the nodes
        #[arg(required = true, value_name = "NODE_ID")]
        node_ids: Vec<u64>,
        /// Seconds that the other nodes may take to fetch the payloads
        #[arg(long, value_name = "SECONDS", default_value = "600", value_parser = seconds)]
        within: Duration,
        /// Continue even if acknowledged payloads may be lost
        #[arg(long)]
        lose_payloads: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum CommandFileCommand {
    /// Show a command and who has signed it
    #[command(after_help = "Example:\n  proofline command show node-4.command")]
    Show {
        /// File that --sign-to wrote
        file: PathBuf,
    },
    /// Show a command, and add your signature; works offline
    #[command(after_help = "Example:\n  proofline command sign node-4.command --signer bob=bob.key.pem")]
    Sign {
        /// File that --sign-to wrote; your signature is added to it
        file: PathBuf,
        /// Operator id and signing key file
        #[arg(long, value_name = "OPERATOR=KEYFILE", value_parser = signer)]
        signer: SignerFile,
        /// Sign without a confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Submit a command that has all its signatures
    #[command(after_help = "Example:\n  proofline command submit node-4.command")]
    Submit {
        /// File that --sign-to wrote
        file: PathBuf,
    },
}

const GENESIS_HELP: &str = "\
The plan is a TOML file with public keys only; `proofline keys show FILE` prints one.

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
  proofline genesis create genesis.toml --out genesis.bin --policy ledger.policy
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
    #[command(after_help = "Example:\n  proofline genesis show genesis.bin")]
    Show {
        /// Genesis file
        file: PathBuf,
    },
}
