//! `proofline-cluster certificates`: manages the root keys and issues certificates. Renewals reuse the holders' existing keys.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Subcommand;
use proofline_client::{Client, IfExists, Profile, RetryPolicy, write_file};
use proofline_joining::{JoinRequest, RootStore, new_passphrase, passphrase};

const DAY_S: i64 = 86_400;

#[derive(Debug, Subcommand)]
pub(crate) enum CertificatesCommand {
    /// Make the two root keys: one for clients, one for calls between nodes
    #[command(after_help = "Example:\n  proofline-cluster certificates init --domain ledger.example")]
    Init {
        /// Trust domain, with which every SPIFFE id in a certificate begins
        #[arg(long)]
        domain: String,
        /// Encrypt the root keys with a passphrase
        #[arg(long)]
        passphrase: bool,
        /// Directory for the root keys: keep it off the machines of the ledger
        #[arg(long, env = "PROOFLINE_ROOTS", default_value = "roots", value_name = "DIR")]
        roots: PathBuf,
    },
    /// Add certificates to requests, which a registrar then admits
    #[command(after_help = "Example:\n  proofline-cluster certificates sign gateway.request ann.request")]
    Sign {
        /// Requests that `proofline join` made
        #[arg(required = true, value_name = "REQUEST")]
        requests: Vec<PathBuf>,
        /// Days that the certificates are valid
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..=825))]
        days: u32,
        #[arg(long, env = "PROOFLINE_ROOTS", default_value = "roots", value_name = "DIR", help = "Directory of the root keys")]
        roots: PathBuf,
    },
    /// Renew the certificates that expire soon; their holders fetch the new ones from the cluster
    #[command(after_help = "Example:\n  proofline-cluster certificates renew --profile ~/.config/proofline/profile.toml")]
    Renew {
        /// Profile of an operator
        #[arg(long, env = "PROOFLINE_PROFILE", value_name = "FILE")]
        profile: PathBuf,
        /// Renew certificates that expire within this many days
        #[arg(long, default_value_t = 30, value_name = "DAYS")]
        ending_within: u32,
        /// Days that the new certificates are valid
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..=825))]
        days: u32,
        #[arg(long, env = "PROOFLINE_ROOTS", default_value = "roots", value_name = "DIR", help = "Directory of the root keys")]
        roots: PathBuf,
    },
    /// After the loss of a majority: replace the root for calls between nodes, and certify only the survivor under it
    #[command(after_help = "Example:\n  proofline-cluster certificates new-peer-root --survivor node-1 --out for-node-1")]
    NewPeerRoot {
        /// Name of the surviving node
        #[arg(long, value_name = "NODE")]
        survivor: String,
        /// Directory for the two files that the survivor needs; neither is secret
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Days that its certificate is valid
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..=825))]
        days: u32,
        #[arg(long, env = "PROOFLINE_ROOTS", default_value = "roots", value_name = "DIR", help = "Directory of the root keys")]
        roots: PathBuf,
    },
    /// List the certificates, and when they expire
    #[command(after_help = "Example:\n  proofline-cluster certificates list")]
    List {
        #[arg(long, env = "PROOFLINE_ROOTS", default_value = "roots", value_name = "DIR", help = "Directory of the root keys")]
        roots: PathBuf,
    },
}

pub(crate) async fn run(command: CertificatesCommand) -> Result<()> {
    match command {
        CertificatesCommand::Init { domain, passphrase: has_passphrase, roots } => {
            let chosen = has_passphrase.then(|| new_passphrase("the roots")).transpose()?;
            RootStore::create(&roots, &domain, chosen.as_deref().map(String::as_str))?;
            print_line!("the root keys of {domain} are in {}", roots.display());
            print_line!("next: `proofline join` on each machine and for each person, then `proofline admit`");
        }
        CertificatesCommand::Sign { requests, days, roots } => {
            let keeper = open(&roots)?;
            for path in requests {
                let mut request = JoinRequest::read(&path)?;
                keeper.sign(&mut request, days).with_context(|| path.display().to_string())?;
                request.write(&path, IfExists::Replaced)?;
                print_line!("{}  {}, {}, fingerprint {}", path.display(), request.name, request.summary(), request.fingerprint());
            }
        }
        CertificatesCommand::Renew { profile, ending_within, days, roots } => renew(&profile, ending_within, days, &roots).await?,
        CertificatesCommand::NewPeerRoot { survivor, out, days, roots } => new_peer_root(&survivor, &out, days, &roots)?,
        CertificatesCommand::List { roots } => {
            let now = time::OffsetDateTime::now_utc().unix_timestamp();
            for issue in open(&roots)?.issued()? {
                print_line!("{:>4} days left  {}", (issue.not_after_unix_s - now) / DAY_S, issue.spiffe_id);
            }
        }
    }
    Ok(())
}

/// An unreachable node does not get the certificates: repeating the command uploads them again.
async fn renew(profile: &Path, ending_within: u32, days: u32, roots: &Path) -> Result<()> {
    let keeper = open(roots)?;
    let client = Client::connect(&Profile::load(profile)?, RetryPolicy::default())?;
    let renewed = keeper.renew(ending_within, days)?;
    for it in &renewed {
        print_line!("renewed  {}", it.spiffe_id);
    }
    // Include earlier renewals too: a node may have been unreachable then.
    let certificates = keeper.renewed()?.into_iter().map(String::into_bytes).collect();
    let mut missed = 0;
    for node in client.publish_certificates(certificates).await {
        match &node.fault {
            Some(fault) => {
                missed += 1;
                print_line!("{}: {fault}", node.endpoint);
            }
            None => print_line!("{}: took {}", node.endpoint, node.taken),
        }
    }
    ensure!(missed == 0, "{missed} nodes did not get the certificates: repeat the command when they run");
    Ok(())
}

fn new_peer_root(survivor: &str, out: &Path, days: u32, roots: &Path) -> Result<()> {
    let mut typed = None;
    let mut keeper = RootStore::open(roots, || Ok(typed.insert(passphrase("the roots")?).to_string()))?;
    std::fs::create_dir_all(out).with_context(|| out.display().to_string())?;
    let made = keeper.replace_peer_root(survivor, days, typed.as_deref().map(String::as_str))?;
    for (name, pem) in [("peers-root.pem".to_owned(), made.peers_root), (format!("{survivor}.peer-tls.pem"), made.peer)] {
        let path = out.join(name);
        write_file(&path, pem.context("the survivor is not a node")?.as_bytes(), IfExists::Replaced)
            .with_context(|| path.display().to_string())?;
        print_line!("wrote {}", path.display());
    }
    print_line!("next: on {survivor}, copy them over `roots` and `certificate` of [peer_tls], then run `proofline-node recover begin`");
    Ok(())
}

fn open(roots: &Path) -> Result<RootStore> {
    RootStore::open(roots, || Ok(passphrase("the roots")?.to_string()))
}
