//! Arguments of `proofline access join`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use proofline_joining::{Fingerprint, Role, SigningRole, parse_host};

use crate::arguments::VantageName;

pub(crate) const PEER_PORT: u16 = 7400;
pub(crate) const CLIENT_PORT: u16 = 7443;
pub(crate) const TILES_LISTEN: &str = "127.0.0.1:7480";

#[derive(Debug, Subcommand)]
pub(crate) enum JoinCommand {
    /// Request a certificate, a role and a profile for yourself
    #[command(after_help = "Examples:\n  \
                      proofline access join person ann --tenant acme\n  \
                      proofline access join person alice --signs registrar\n  \
                      proofline access join person rita --signs responder --person 00u7\n  \
                      proofline access join person fay --group finance --person 00u8 --tenant acme")]
    Person {
        /// Your name in the ledger [default: the account's]
        #[arg(env = "USER")]
        name: String,
        /// Role of your certificate, which decides what you may call, repeatable [default: auditor;
        /// with --signs all three, for every tenant]
        #[arg(long = "role", value_enum)]
        roles: Vec<RoleName>,
        /// Tenant whose records you need [default: with --signs all tenants]
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: Option<String>,
        /// Role of your signing key, which decides what you may sign, repeatable
        #[arg(long, value_enum)]
        signs: Vec<SigningRoleName>,
        /// Group for which you approve the calls whose rules name it, repeatable. Alone, it gives your
        /// certificate the role responder, and lets your key sign nothing else
        #[arg(long = "group", value_name = "GROUP", requires = "subject")]
        groups: Vec<String>,
        /// Your subject at the identity provider, as in events, or with --tenant your e-mail
        /// address: without it you cannot approve calls of agents
        #[arg(long = "person", default_value = "", hide_default_value = true)]
        subject: String,
        #[command(flatten)]
        place: JoinPaths,
    },
    /// Request a certificate and a registration for a collector
    #[command(after_help = "Example:\n  \
                      proofline access join collector gateway --tenant acme --vantage \
                      gateway-observed")]
    Collector {
        /// Collector id
        name: String,
        /// Tenant whose events it sends
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Where it observes events, repeatable
        #[arg(long = "vantage", value_enum, default_value = "self-reported")]
        vantages: Vec<VantageName>,
        /// Agent whose events it sends, repeatable
        #[arg(long = "agent", value_name = "AGENT_ID", default_value = "*")]
        agents: Vec<String>,
        /// It is a relay, so `admit` forbids it to mark events as history
        #[arg(long)]
        relay: bool,
        #[command(flatten)]
        place: JoinPaths,
    },
    /// Request a certificate, the role console and a profile for a shared console
    #[command(after_help = "Example:\n  \
                      proofline access join console team-console --dir /var/lib/proofline-console")]
    Console {
        /// Its name in the ledger
        name: String,
        /// Tenant that it serves, or '*' for all
        #[arg(long, default_value = "*")]
        tenant: String,
        #[command(flatten)]
        place: JoinPaths,
    },
    /// Request that this machine becomes a node of the cluster
    #[command(after_help = "Example:\n  proofline access join node node-4 --host node-4.example")]
    Node {
        /// Name of the node, which no node ever had [default: the machine's]
        #[arg(env = "PROOFLINE_NODE")]
        name: Option<String>,
        /// Host name or address at which the other nodes reach it [default: the machine's name]
        #[arg(long, env = "PROOFLINE_HOST", value_parser = parse_host)]
        host: Option<String>,
        /// Another name or address under which clients reach it, such as a load balancer's;
        /// repeatable
        #[arg(long = "alias", value_name = "HOST", value_parser = parse_host)]
        aliases: Vec<String>,
        /// Port for the other nodes
        #[arg(long, default_value_t = PEER_PORT)]
        peer_port: u16,
        /// Port for clients
        #[arg(long, default_value_t = CLIENT_PORT)]
        client_port: u16,
        /// Address for tiles, metrics and health checks
        #[arg(long, value_name = "ADDRESS", default_value = TILES_LISTEN)]
        tiles_listen: String,
        /// With --tls: the directory of the certificate for calls between nodes
        #[arg(long, value_name = "DIR", requires = "tls")]
        peer_tls: Option<PathBuf>,
        #[command(flatten)]
        place: JoinPaths,
    },
    /// Request a certificate and the auditor's role for a server of ended logs
    #[command(
        after_help = "Example:\n  proofline access join log-server shelf --host shelf.example"
    )]
    LogServer {
        /// Name of the server
        name: String,
        /// Host name or address at which readers reach it
        #[arg(long, env = "PROOFLINE_HOST")]
        host: String,
        #[command(flatten)]
        place: JoinPaths,
    },
    /// Check the fingerprint of the answer, and write the profile or the configuration
    #[command(after_help = "Examples:\n  \
                      proofline access join answer\n  \
                      proofline access join answer ann.answer\n  \
                      proofline access join answer --start\n  \
                      proofline access join answer nodes/node-1 --start")]
    Answer {
        /// Answer file, or a node's directory from `proofline access admit --nodes` [default: the
        /// answer in this directory that is for your keys]
        file: Option<PathBuf>,
        /// Fingerprint that the registrar told you [default: the command asks]
        #[arg(long)]
        fingerprint: Option<Fingerprint>,
        /// Directory of the keys [default: where `proofline access join` puts them]
        #[arg(long, value_name = "DIR", env = "PROOFLINE_DIR")]
        dir: Option<PathBuf>,
        /// For a node: write its files, but do not run `proofline-node init`
        #[arg(long)]
        no_init: bool,
        /// For a node: then start it, as a service if systemd has its unit, otherwise in the
        /// foreground
        #[arg(long, conflicts_with = "no_init")]
        start: bool,
        /// Install without a confirmation: only if nobody can have replaced the answer on its way,
        /// and a node has never run
        #[arg(long)]
        yes: bool,
    },
}

/// Paths for keys and requests.
#[derive(Debug, Args)]
pub(crate) struct JoinPaths {
    /// Directory for keys, profile and configuration [default: ~/.config/proofline; for a node
    /// /var/lib/proofline]
    #[arg(long, value_name = "DIR", env = "PROOFLINE_DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Request file to write [default: NAME.request]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Use a certificate of your own CA, which keeps tls.crt, tls.key and ca.crt in this directory
    #[arg(long, value_name = "DIR")]
    pub(crate) tls: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum RoleName {
    Auditor,
    Responder,
    Operator,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SigningRoleName {
    Registrar,
    Responder,
}

impl From<RoleName> for Role {
    fn from(name: RoleName) -> Self {
        match name {
            RoleName::Auditor => Self::Auditor,
            RoleName::Responder => Self::Responder,
            RoleName::Operator => Self::Operator,
        }
    }
}

impl From<SigningRoleName> for SigningRole {
    fn from(name: SigningRoleName) -> Self {
        match name {
            SigningRoleName::Registrar => Self::Registrar,
            SigningRoleName::Responder => Self::Responder,
        }
    }
}
