//! The commands of the certificate authority, for `proofline ca`. Renewals reuse the holders'
//! existing keys.

mod renewal;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use proofline_client::{Client, IfExists, write_file};
use schemars::JsonSchema;
use serde::Serialize;

use self::renewal::Renewal;
use crate::{IssuanceRecord, JoinRequest, RootStore, new_passphrase, parse_host, passphrase};

const DAY_S: i64 = 86_400;

/// A command of the certificate authority.
#[derive(Debug, Subcommand)]
pub enum CaCommand {
    /// Make the two root keys: one for clients, one for calls between nodes
    #[command(after_help = "Example:\n  proofline ca init --domain ledger.example")]
    Init {
        /// Trust domain, with which every SPIFFE id in a certificate begins
        #[arg(long)]
        domain: String,
        /// Encrypt the root keys with a passphrase
        #[arg(long)]
        passphrase: bool,
        /// Directory for the root keys: keep it off the machines of the ledger
        #[arg(
            long,
            env = "PROOFLINE_ROOTS",
            default_value = "roots",
            value_name = "DIR"
        )]
        roots: PathBuf,
    },
    /// Add certificates to requests, which a registrar then admits
    #[command(after_help = "Example:\n  proofline ca sign gateway.request ann.request")]
    Sign {
        /// Requests that `proofline access join` made
        #[arg(required = true, value_name = "REQUEST")]
        requests: Vec<PathBuf>,
        /// Days that the certificates are valid
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..=825))]
        days: u32,
        #[command(flatten)]
        roots: RootsArgument,
    },
    /// Renew the certificates that expire soon; their holders fetch the new ones from the cluster.
    /// Fails if it cannot renew a node. Needs a profile whose certificate has the role operator
    #[command(after_help = "Examples:\n  \
                      proofline ca renew\n  \
                      proofline ca renew --out renewed\n  \
                      proofline ca renew --alias node-1=ledger.example --alias \
                      node-2=ledger.example")]
    Renew {
        /// Renew certificates that expire within this many days
        #[arg(long, default_value_t = 30, value_name = "DAYS")]
        ending_within: u32,
        /// Also renew this node's certificates now, with one more host name or address: a load
        /// balancer's, or its new one; repeatable
        #[arg(long = "alias", value_name = "NODE=HOST", value_parser = node_and_host)]
        aliases: Vec<(String, String)>,
        /// Also write the certificates into this directory, for holders whose own have expired;
        /// then no node has to respond
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
        /// Days that the new certificates are valid
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..=825))]
        days: u32,
        #[command(flatten)]
        roots: RootsArgument,
    },
    /// Stop renewing a holder's certificates; `proofline access remove --roots` does this too
    #[command(after_help = "Example:\n  proofline ca remove bob")]
    Remove {
        /// Name or SPIFFE id
        name: String,
        #[command(flatten)]
        roots: RootsArgument,
    },
    /// After the loss of a majority: replace the root for calls between nodes, and certify only the
    /// survivor under it
    #[command(
        after_help = "Example:\n  proofline ca new-peer-root --survivor node-1 --out for-node-1"
    )]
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
        #[command(flatten)]
        roots: RootsArgument,
    },
    /// List the certificates, and when they expire
    #[command(after_help = "Example:\n  proofline ca list")]
    List {
        #[command(flatten)]
        roots: RootsArgument,
    },
}

#[derive(Debug, Args)]
pub struct RootsArgument {
    /// Directory of the root keys
    #[arg(
        long,
        env = "PROOFLINE_ROOTS",
        default_value = "roots",
        value_name = "DIR"
    )]
    roots: PathBuf,
}

/// One step that a command completed: a line of its output.
#[derive(Debug, Serialize, JsonSchema, derive_more::Display)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum CaStep {
    /// The root keys were created.
    #[display("the root keys of {domain} are in {directory}")]
    RootsCreated { domain: String, directory: String },
    /// A request got its certificates.
    #[display("{request}  {name}, {summary}, fingerprint {fingerprint}")]
    Signed {
        request: String,
        name: String,
        summary: String,
        fingerprint: String,
    },
    /// A certificate was renewed.
    #[display("renewed  {spiffe_id}")]
    Renewed { spiffe_id: String },
    /// A node received the renewed certificates, and stored this many.
    #[display("{endpoint}: took {stored}")]
    Published { endpoint: String, stored: String },
    /// A node did not receive them.
    #[display("{endpoint}: {error}")]
    NotPublished { endpoint: String, error: String },
    /// A file was written.
    #[display("wrote {file}")]
    Written { file: String },
    /// A certificate that was issued earlier.
    #[display("{days_left:>4} days left  {spiffe_id}")]
    Certificate { spiffe_id: String, days_left: i64 },
    /// A certificate that is no longer renewed.
    #[display("{days_left:>4} days left  {spiffe_id}, removed: it is not renewed")]
    Removed { spiffe_id: String, days_left: i64 },
    /// The certificate of the caller's profile was replaced.
    #[display("installed the certificate of this profile")]
    Installed,
    /// What the user should do next.
    #[display("next: {instruction}")]
    Next { instruction: String },
}

impl CaCommand {
    /// Runs the command, and passes each completed step to `report`. A renewal calls `connect`,
    /// and so does signing for a node while a recovery is pending.
    ///
    /// # Errors
    /// The root keys or a request cannot be read, a file cannot be written, or a node did not get
    /// the renewed certificates. The steps that were reported before stay done.
    pub async fn run(
        self,
        connect: impl FnOnce() -> Result<Client>,
        mut report: impl FnMut(CaStep),
    ) -> Result<()> {
        match self {
            Self::Init {
                domain,
                passphrase: has_passphrase,
                roots,
            } => {
                let chosen = has_passphrase
                    .then(|| new_passphrase("the roots"))
                    .transpose()?;
                RootStore::create(&roots, &domain, chosen.as_deref().map(String::as_str))?;

                report(CaStep::RootsCreated {
                    domain,
                    directory: roots.display().to_string(),
                });
                let instruction = "`proofline access join` on each machine and for each person, \
                                   then `proofline access admit`"
                    .to_owned();
                report(CaStep::Next { instruction });
            }
            Self::Sign {
                requests,
                days,
                roots,
            } => {
                let mut store = open(&roots)?;
                let read = requests
                    .iter()
                    .map(|path| JoinRequest::read(path))
                    .collect::<Result<Vec<_>>>()?;
                if read.iter().any(|request| request.keys.peer.is_some()) {
                    store.follow_recoveries(connect).await?;
                }

                for (path, mut request) in requests.into_iter().zip(read) {
                    store
                        .sign(&mut request, days)
                        .with_context(|| path.display().to_string())?;
                    request.write(&path, IfExists::Replaced)?;

                    let summary = request.summary();
                    let fingerprint = request.fingerprint().to_string();
                    report(CaStep::Signed {
                        request: path.display().to_string(),
                        name: request.name,
                        summary,
                        fingerprint,
                    });
                }
            }
            Self::Renew {
                ending_within,
                aliases,
                out,
                days,
                roots,
            } => {
                let renewal = Renewal {
                    ending_within,
                    days,
                    aliases,
                    out,
                };
                renewal.run(&connect()?, open(&roots)?, &mut report).await?;
            }
            Self::Remove { name, roots } => {
                let record = open(&roots)?
                    .remove(&name)?
                    .with_context(|| format!("these roots signed for nobody named {name:?}"))?;
                report(describe(record));
            }
            Self::NewPeerRoot {
                survivor,
                out,
                days,
                roots,
            } => new_peer_root(&survivor, &out, days, &roots, report)?,
            Self::List { roots } => {
                let store = open(&roots)?;
                store
                    .issued()?
                    .into_iter()
                    .map(describe)
                    .for_each(&mut report);

                for recovery in store.pending()? {
                    let instruction = format!(
                        "if the recovery in {} has begun, `proofline ca renew` adds its \
                         certificates to this list",
                        recovery.directory().display()
                    );
                    report(CaStep::Next { instruction });
                }
            }
        }
        Ok(())
    }
}

fn node_and_host(text: &str) -> Result<(String, String)> {
    let (node, host) = text
        .split_once('=')
        .context("write NODE=HOST, such as node-1=ledger.example")?;
    Ok((node.to_owned(), parse_host(host)?))
}

fn describe(issue: IssuanceRecord) -> CaStep {
    let now_s = time::OffsetDateTime::now_utc().unix_timestamp();
    let days_left = (issue.not_after_unix_s - now_s) / DAY_S;
    let spiffe_id = issue.spiffe_id;

    if issue.removed {
        CaStep::Removed {
            spiffe_id,
            days_left,
        }
    } else {
        CaStep::Certificate {
            spiffe_id,
            days_left,
        }
    }
}

fn new_peer_root(
    survivor: &str,
    out: &Path,
    days: u32,
    roots: &RootsArgument,
    mut report: impl FnMut(CaStep),
) -> Result<()> {
    let mut store = open(roots)?;

    std::fs::create_dir_all(out).with_context(|| out.display().to_string())?;
    let made = store.replace_peer_root(survivor, days)?;
    for (name, pem) in [
        ("peers-root.pem".to_owned(), made.peers_root),
        (format!("{survivor}.peer-tls.pem"), made.peer),
    ] {
        let path = out.join(name);
        write_file(
            &path,
            pem.context("the survivor is not a node")?.as_bytes(),
            IfExists::Replaced,
        )
        .with_context(|| path.display().to_string())?;
        report(CaStep::Written {
            file: path.display().to_string(),
        });
    }

    let instruction = format!(
        "on {survivor}, copy them over `roots` and `certificate` of [peer_tls], then run \
         `proofline-node recover begin`"
    );
    report(CaStep::Next { instruction });
    Ok(())
}

fn open(RootsArgument { roots }: &RootsArgument) -> Result<RootStore> {
    RootStore::open(roots, || Ok(passphrase("the roots")?.to_string()))
}
